"""``/raftz``: the Raft groups of this server, by account and name.

Names and order are those of nats-server 2.15 (``Raftz`` in ``server/monitor.go``). Its queues
between threads do not exist here, and the entries of all groups share one log, so ``wal`` has only
their indexes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.config.durations import format_nanoseconds
from pubsub.consensus.interfaces import server_of
from pubsub.jetstream.catalog.info import peer_id
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.replicas.info import group_name
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import nanoseconds

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import IGroup
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.clustered import ClusteredJetStream
    from pubsub.steps import Steps

__all__ = ["raftz"]

_META = "_meta_"
_QUEUES = ("ipq_proposal_len", "ipq_entry_len", "ipq_resp_len", "ipq_apply_len")


def raftz(cluster: ClusteredJetStream, account: str, wanted: str) -> Steps[dict[str, Any]]:
    """The groups of one account.

    :param account: ``""`` for the system account, which has the meta group.
    :param wanted: the name of a group; ``""`` for all.
    """
    meta, groups = cluster.meta, {}
    if meta.host is None:
        return {}
    site = cluster.homes.site()
    account = account or site.system_account

    def add(name: str, group: IGroup | None, catching_up: bool) -> None:
        if group is not None and wanted in ("", name):
            since = site.now() - round((site.clock.seconds() - group.leader_changed) * 1e9)
            groups[name] = _group(meta, group, catching_up, since, site.system_account)

    if account == site.system_account:
        add(_META, meta.group, not meta.is_known)
    for replica in cluster.homes.replicas(account):
        add(group_name(replica), replica.group, replica.recovery.busy)
        yield
    return {account: groups} if groups else {}


def _peer_id(meta: MetaGroup, replica: int) -> str:
    name = meta.name_of(server_of(replica))
    return peer_id(name) if name else f"{server_of(replica):08x}"


def _group(
    meta: MetaGroup, group: IGroup, catching_up: bool, since: int, traffic: str
) -> dict[str, Any]:
    """``RaftzGroup``."""
    voters, (base, last) = group.members.voters, group.log_range
    return {
        "id": peer_id(meta.name),
        "state": "LEADER" if group.leader == group.replica else "FOLLOWER",
        "size": len(voters),
        "quorum_needed": len(voters) // 2 + 1,
        **omit_empty(observer=group.replica not in voters, paused=group.is_paused),
        "committed": group.committed,
        "applied": group.applied.index,
        **omit_empty(
            catching_up=catching_up,
            leader=group.leader and _peer_id(meta, group.leader),
            leader_since=group.leads and render_moment(since),
        ),
        "ever_had_leader": bool(group.leader or group.applied.index),
        "term": group.term,
        **omit_empty(voted_for=group.vote and _peer_id(meta, group.vote)),
        "pterm": group.last_term,
        "pindex": last,
        "system_account": True,
        "traffic_account": traffic,
        **dict.fromkeys(_QUEUES, 0),
        "wal": {"messages": last - base, "first_seq": base + 1, "last_seq": last},
        "peers": _peers(meta, group),
    }


def _peers(meta: MetaGroup, group: IGroup) -> dict[str, Any]:
    """``RaftzGroupPeer`` by id. A voter stands for its server, which may have a learner, too."""
    return {
        _peer_id(meta, each.replica): {
            "name": meta.name_of(server_of(each.replica)),
            "known": each.is_voter,
            **omit_empty(
                last_replicated_index=group.leads and group.committed - each.lag,
                last_seen=each.silence is not None
                and format_nanoseconds(nanoseconds(each.silence)),
            ),
        }
        for each in sorted(group.followers(), key=lambda each: each.is_voter)
        if server_of(each.replica) != meta.server
    }
