"""The metrics of replication: the meta group, the Raft log, and each replica of this server.

The metrics of streams and consumers come from their leaders alone, so that sums count each once.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from pubsub.consensus.interfaces import server_of
from pubsub.monitor.metrics.streams import ACCOUNT_LABELS, account_labels
from pubsub.monitor.metrics.table import (
    COUNTER,
    GAUGE,
    SERVER,
    Labelled,
    Metric,
    MetricGroup,
    field_of,
)
from pubsub.steps import for_each
from pubsub.values.levels import LEVEL

if TYPE_CHECKING:
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.monitor.metrics.table import Rows, Scrape
    from pubsub.state.interfaces import IServerState

__all__ = ["FOLLOWERS", "REPLICAS", "REPLICATION"]


def _replicas(state: IServerState) -> Sequence[Replica]:
    cluster = state.jetstream.cluster if state.jetstream is not None else None
    return cluster.homes.replicas() if cluster is not None else ()


def _is_current(replica: Replica) -> bool:
    return not replica.health.error


def _followers(replica: Replica) -> dict[int, tuple[bool, int | None]]:
    """Whether each other wanted server is current, and its lag; empty unless the replica leads."""
    if replica.group is None or not replica.leads:
        return {}
    found: dict[int, tuple[bool, int | None]] = dict.fromkeys(replica.servers, (False, None))
    found.pop(replica.site.host.server, None)
    # a server that has lost its data has a learner, and its former self is still a voter
    for each in sorted(replica.group.followers(), key=lambda each: not each.is_voter):
        if server_of(each.replica) in found:
            is_current = each.is_voter and each.is_current and each.silence is not None
            found[server_of(each.replica)] = is_current, each.lag
    return found


# the server


def _replication(scrape: Scrape) -> Rows:
    service = scrape.state.jetstream
    if service is None or service.cluster is None:
        return
    counts = dict.fromkeys(("replicas", "leaders", "leaderless", "behind", "degraded"), 0)

    def count(replica: Replica) -> None:
        counts["replicas"] += 1
        counts["leaders"] += replica.leads
        counts["leaderless"] += not replica.leader
        counts["behind"] += not _is_current(replica)
        counts["degraded"] += not all(current for current, _ in _followers(replica).values())

    yield from for_each(_replicas(scrape.state), count)
    meta = service.cluster.meta
    found: dict[str, Any] = {
        **counts,
        "meta_leader": int(meta.leads),
        "meta_has_leader": int(bool(meta.leader)),
        "level": meta.level,
        "release_level": LEVEL,
        "servers": len(meta.catalog.servers),
        "offline": sum(not meta.is_online(server) for server in meta.catalog.servers),
    }
    if meta.host is not None and meta.log is not None:
        found.update(meta.host.statistics(), size=meta.log.size, lost=int(bool(meta.log.lost)))
        found.update(syncs=meta.log.syncs, sync_seconds=meta.log.sync_seconds)
    yield Labelled((), found)


def _server(name: str, key: str, description: str) -> Metric:
    kind = COUNTER if name.endswith("_total") else GAUGE
    return Metric(f"pubsub_{name}", description, field_of(key), kind)


REPLICATION = MetricGroup(
    "replication",
    "Replication",
    (SERVER,),
    (
        Metric(
            "gnatsd_varz_jetstream_meta_cluster_size",
            "Members of the meta group.",
            field_of("servers"),
        ),
        _server("meta_leader", "meta_leader", "1 on the meta leader, else 0."),
        _server("meta_has_leader", "meta_has_leader", "1 if the server knows a meta leader."),
        _server("meta_servers_offline", "offline", "Members that the server does not hear."),
        _server("meta_level", "level", "Level of the cluster: the lowest of its members."),
        _server("meta_release_level", "release_level", "Level of the release of the server."),
        _server("replicas", "replicas", "Replicas of streams that have several."),
        _server("replicas_leading", "leaders", "Replicas that lead their stream."),
        _server("replicas_without_leader", "leaderless", "Replicas that know no leader."),
        _server("replicas_not_current", "behind", "Replicas that could not take over at once."),
        _server(
            "streams_degraded",
            "degraded",
            "Streams that the server leads, and of which a follower is missing or not current.",
        ),
        _server("raft_leader_changes_total", "leader_changes", "New leaders of all its groups."),
        _server("raft_catch_ups_total", "restores", "Copies of a state in place of entries."),
        _server("raft_failures_total", "failures", "Replicas that had to join their group again."),
        _server("raft_entries_total", "entries", "Entries that were written to the Raft log."),
        _server("raft_syncs_total", "syncs", "Syncs of the Raft log."),
        _server("raft_sync_seconds_total", "sync_seconds", "Time that these syncs have taken."),
        _server("raft_log_bytes", "size", "Size of the files of the Raft log."),
        _server("raft_log_lost", "lost", "1 if the Raft log was lost or damaged at the start."),
        _server("raft_unsynced_bytes", "unsynced_bytes", "Bytes of entries that wait for a sync."),
        _server("raft_queued_bytes", "queued_bytes", "Bytes that wait to be sent to servers."),
        _server("raft_sent_bytes_total", "bytes_sent", "Bytes sent to other servers."),
        _server("raft_received_bytes_total", "bytes_received", "Bytes from other servers."),
        _server("raft_refused_frames_total", "frames_refused", "Malformed frames from servers."),
    ),
    _replication,
)


# each replica


def _labels(state: IServerState, replica: Replica) -> tuple[str, ...]:
    return *account_labels(state, replica.account_name), replica.name


def _replica_rows(scrape: Scrape) -> Rows:
    for replica in _replicas(scrape.state):
        yield Labelled(_labels(scrape.state, replica), replica)


def _flag(name: str, description: str, test: Callable[[Replica], object]) -> Metric:
    return Metric(f"pubsub_replica_{name}", description, lambda replica: int(bool(test(replica))))


REPLICAS = MetricGroup(
    "replicas",
    "Replicas",
    (*ACCOUNT_LABELS, "stream_name"),
    (
        _flag("leader", "1 if the replica leads its stream, else 0.", lambda each: each.leads),
        _flag("current", "1 if it has a leader, and could take over at once.", _is_current),
        Metric(
            "pubsub_replica_term",
            "The term of its group, which each election raises.",
            lambda replica: replica.group.term if replica.group is not None else None,
        ),
        Metric(
            "pubsub_replica_last_seq",
            "Sequence of its last message; it shows the progress of catching up.",
            lambda replica: replica.store.last_seq if replica.store is not None else None,
        ),
    ),
    _replica_rows,
    lambda state: len(_replicas(state)),
)


def _follower_rows(scrape: Scrape) -> Rows:
    for replica in _replicas(scrape.state):
        for server, follower in _followers(replica).items():
            labels = *_labels(scrape.state, replica), replica.server_name(server)
            yield Labelled(labels, follower)


def _count_followers(state: IServerState) -> int:
    return sum(
        len(replica.servers) - (replica.site.host.server in replica.servers)
        for replica in _replicas(state)
        if replica.leads
    )


FOLLOWERS = MetricGroup(
    "followers",
    "Followers",
    (*ACCOUNT_LABELS, "stream_name", "follower"),
    (
        Metric(
            "pubsub_follower_current",
            "1 if the leader hears the follower, and that votes and keeps up.",
            lambda follower: int(follower[0]),
        ),
        Metric(
            "pubsub_follower_lag_entries",
            "Committed entries that the follower lacks. An entry can have many messages.",
            lambda follower: follower[1],
        ),
    ),
    _follower_rows,
    _count_followers,
)
