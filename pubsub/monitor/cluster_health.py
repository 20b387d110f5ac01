"""What ``/healthz`` checks on a member of a cluster: the catalog, and the streams assigned to it.

A server is healthy only when it could take over each of its streams. So a rolling restart that
waits for ``/healthz`` never takes a second replica away while the first one is behind. The texts
begin as those of nats-server 2.15 do (``server/monitor.go``, ``healthz``).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pubsub.steps import for_each
from pubsub.store_interfaces import StoreProblem

if TYPE_CHECKING:
    from pubsub.jetstream.clustered import ClusteredJetStream
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.steps import Steps

__all__ = ["meta_error", "replica_error", "stream_problems"]


def meta_error(cluster: ClusteredJetStream) -> str:
    """Why this server is no current member of the meta group; ``""`` if it is one."""
    meta = cluster.meta
    if meta.is_stopped:
        return "JetStream meta layer apply error"
    if meta.problem or (meta.log is not None and meta.log.problem):
        return "JetStream meta layer write error"
    if meta.group is None and meta.membership is not None:
        return "JetStream meta layer is not running"
    if meta.group is None or not meta.leader:
        return "JetStream has not established contact with a meta leader"
    if not (meta.is_current and meta.group.is_current):
        return "JetStream is not current with the meta leader"
    return "" if cluster.homes.is_open else "JetStream is still recovering meta layer"


def replica_error(replica: Replica) -> str:
    """Why a replica could not lead its stream at once; ``""`` if it could."""
    group, problem = replica.group, replica.problem
    if replica.recovery.busy:
        return f"stream catching up: {problem}"
    if replica.store is not None and replica.store.write_error:
        return f"stream write error: {problem}"
    if group is None:
        return f"group node missing{problem and ': '}{problem}"
    if problem or not group.leader:
        return f"group node unhealthy: {problem or 'its group has no leader'}"
    if group.replica not in group.members.voters:
        return "stream catching up: the replica does not vote yet"
    return "" if group.is_current else "group node unhealthy: the replica is behind its leader"


def stream_problems(
    cluster: ClusteredJetStream, account: str, stream: str
) -> Steps[Sequence[StoreProblem]]:
    """Check the streams of this server: all, those of an account, or one."""
    homes, catalog = cluster.homes, cluster.meta.catalog
    keys = dict.fromkeys([(account, stream)] if stream else [])
    if not stream:
        # after a start, the catalog may have streams of which the server has nothing yet
        for owner in [account] if account else [*catalog.accounts]:
            keys.update({(owner, name): None for name in catalog.account(owner).records})
            yield
        keys.update({(each.account, each.name): None for each in homes})
    problems: list[StoreProblem] = []

    def check(key: tuple[str, str]) -> None:
        if account in ("", key[0]) and (problem := _problem(cluster, *key)) is not None:
            problems.append(problem)

    yield from for_each(keys, check)
    return problems


def _problem(cluster: ClusteredJetStream, account: str, name: str) -> StoreProblem | None:
    home, record = cluster.homes.find(account, name), cluster.meta.catalog.find(account, name)
    known = cluster.homes.problem(home) if home is not None else None
    replica = home.replica if home is not None else None
    if known is not None and (replica is None or known.text != replica.problem):
        return known
    me, text = cluster.meta.server, ""
    if record is None or record.founding or me not in record.wanted:
        return known
    if replica is not None:
        text = replica_error(replica) or _losses(replica)
    elif record.group or home is None or (me in record.present and not home.is_released):
        text = "stream not found"
    return StoreProblem(text, account, name) if text else None


def _losses(replica: Replica) -> str:
    """Not after a restart: a startup probe would fail on all servers, and for ever."""
    lost = replica.store.lost if replica.store is not None and replica.recovery.has_lost else ()
    if not lost:
        return ""
    return (
        f"no replica has {len(lost)} of its messages, which its info lists; "
        "restart this server to acknowledge that"
    )
