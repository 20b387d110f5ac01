"""What ``/healthz`` checks on a member of a cluster: the catalog, and the streams assigned to it.

A server has caught up when it could take over each of its streams; brief exceptions are left to
:mod:`pubsub.jetstream.replicas.lag_watch`. The texts begin as those of nats-server 2.15 do
(``server/monitor.go``, ``healthz``).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pubsub.health import conditions as health
from pubsub.health.conditions import HealthProblem, classified
from pubsub.steps import for_each

if TYPE_CHECKING:
    from pubsub.jetstream.clustered import ClusteredJetStream
    from pubsub.steps import Steps

__all__ = ["absence_problem", "meta_problem", "stream_problems"]


def meta_problem(cluster: ClusteredJetStream) -> HealthProblem | None:
    """Why this server is no current member of the meta group."""
    meta, is_late = cluster.meta, cluster.lag.is_meta_late()
    if meta.is_stopped:
        return health.JETSTREAM_OFF.problem("JetStream meta layer apply error")
    if meta.problem or (meta.log is not None and meta.log.problem):
        return health.WRITE_FAILED.problem("JetStream meta layer write error")
    if not is_late:
        return None
    if meta.group is None and meta.membership is not None:
        return health.JETSTREAM_OFF.problem("JetStream meta layer is not running")
    if meta.group is None or not meta.leader:
        text = "JetStream has not established contact with a meta leader"
        # Neither routes nor other servers help one that was removed, or is suspended otherwise.
        return (health.JETSTREAM_OFF if cluster.is_suspended else health.NO_META_LEADER).problem(
            text
        )
    if not (meta.is_current and meta.group.is_current):
        return health.CATCHING_UP.problem("JetStream is not current with the meta leader")
    return health.CATCHING_UP.problem("JetStream is still recovering meta layer")


def absence_problem(cluster: ClusteredJetStream) -> HealthProblem | None:
    """The warning about members that have been offline for long."""
    text = cluster.absences.warning()
    return health.MEMBER_OFFLINE.problem(text) if text else None


def stream_problems(
    cluster: ClusteredJetStream, account: str, stream: str
) -> Steps[Sequence[HealthProblem]]:
    """Check the streams of this server: all, those of an account, or one."""
    homes, catalog = cluster.homes, cluster.meta.catalog
    keys = dict.fromkeys([(account, stream)] if stream else [])
    if not stream:
        # after a start, the catalog may have streams of which the server has nothing yet
        for owner in [account] if account else [*catalog.accounts]:
            keys.update({(owner, name): None for name in catalog.account(owner).records})
            yield
        keys.update({(each.account, each.name): None for each in homes})
    problems: list[HealthProblem] = []

    def check(key: tuple[str, str]) -> None:
        if account in ("", key[0]) and (problem := _problem(cluster, *key)) is not None:
            problems.append(problem)

    yield from for_each(keys, check)
    return problems


def _problem(cluster: ClusteredJetStream, account: str, name: str) -> HealthProblem | None:
    home, is_late = cluster.homes.find(account, name), cluster.lag.is_late(account, name)
    known = cluster.homes.problem(home) if home is not None else None
    replica = home.replica if home is not None else None
    if known is not None and (replica is None or known.text != replica.health.problem):
        known = classified(known, health.REPLICA_FAILED)
        return known if is_late or known.condition is not health.CATCHING_UP else None
    if replica is None:
        return health.CATCHING_UP.problem("stream not found", account, name) if is_late else None
    if home is not None and home.record is not None and home.record.founding:
        return None
    return replica.health.check(cluster.lag, is_late)
