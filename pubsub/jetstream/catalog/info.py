"""Describes the meta group as nats-server does: in ``/jsz``, ``/varz``, statistics and events."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.consensus.interfaces import server_of
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.names import HASH_LENGTH
from pubsub.values.digests import short_hash
from pubsub.wire.gojson import omit_empty

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.meta import MetaGroup

__all__ = ["meta_cluster", "meta_replicas", "peer_id", "quorum", "voters"]

_SECOND = 1_000_000_000


def peer_id(name: str) -> str:
    """The id by which nats-server's API names a server."""
    return short_hash(name, HASH_LENGTH).decode()


def voters(meta: MetaGroup) -> set[int]:
    """The servers that vote, as far as this one knows."""
    members = meta.group.members if meta.group is not None else None
    return {*map(server_of, members.voters + members.outgoing)} if members is not None else set()


def quorum(meta: MetaGroup) -> int:
    """The number of servers that a change needs."""
    return len(voters(meta) or meta.reports) // 2 + 1


def meta_replicas(meta: MetaGroup) -> list[dict[str, Any]]:
    """``PeerInfo`` of all servers but the leader, by name. Only the leader knows their lag."""
    group, voting = meta.group, voters(meta)
    # a voter stands for its server, which may have a successor among the learners
    others = sorted(group.followers(), key=lambda each: each.is_voter) if group is not None else ()
    followers = {server_of(each.replica): each for each in others}
    replicas = []
    for key, server in meta.catalog.servers.items():
        follower, is_own = followers.get(key), key == meta.server
        is_current = meta.is_current if is_own else follower is not None and follower.is_current
        silence = follower.silence if follower is not None else None
        if key != meta.leader:
            replicas.append(
                {
                    "name": server.name,
                    "current": is_current and meta.is_online(key),
                    **omit_empty(offline=not meta.is_online(key)),
                    "active": round((silence or 0.0) * _SECOND),
                    **omit_empty(lag=follower.lag if follower is not None else 0),
                    "peer": peer_id(server.name),
                    **omit_empty(pending=key not in voting),
                }
            )
    return sorted(replicas, key=lambda replica: str(replica["name"]))


def meta_cluster(meta: MetaGroup, *, brief: bool = False) -> dict[str, Any]:
    """``MetaClusterInfo``.

    :param brief: as in statistics, where only the leader lists the replicas.
    """
    leader, stored = meta.name_of(meta.leader), meta.stored
    entries = meta.position.index - stored.entry if meta.position is not None else 0
    return {
        **omit_empty(
            name=meta.cluster,
            leader=leader,
            peer=leader and peer_id(leader),
            replicas=[] if brief and not meta.leads else meta_replicas(meta),
        ),
        "cluster_size": len(meta.catalog.servers.keys() | meta.reports.keys()),
        "quorum_needed": quorum(meta),
        "pending": meta.pending,
        "pending_requests": meta.pending,
        "pending_infos": 0,
        "snapshot": {
            "pending_entries": max(entries, 0),
            "pending_size": meta.applied_bytes - stored.applied_bytes,
            "last_time": render_moment(stored.time),
            **omit_empty(last_duration=stored.duration),
        },
    }
