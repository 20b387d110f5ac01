"""Describes a replicated stream to clients: in answers, and in advisories.

Consumers are replicated by the group of their stream, so they show its leader and its replicas.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from pubsub.consensus.interfaces import server_of
from pubsub.jetstream.consumers.activity import read_activity
from pubsub.jetstream.consumers.record import ConsumerRecord
from pubsub.jetstream.fields import InvalidField, render_moment, render_progress
from pubsub.jetstream.names import HASH_LENGTH
from pubsub.jetstream.store.server_records import (
    OwnRecord,
    client_consumers,
    find_stored,
    is_record,
)
from pubsub.jetstream.streams.stream import describe_state
from pubsub.values.digests import short_hash
from pubsub.wire.gojson import InvalidJson, omit_empty

if TYPE_CHECKING:
    from pubsub.jetstream.replicas.replica import Replica, ReplicaSite
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = [
    "advise",
    "advise_all",
    "cluster_info",
    "consumer_info",
    "group_name",
    "listed_consumers",
    "name_group",
    "stream_info",
]

_SECOND = 1_000_000_000


@lru_cache(maxsize=4096)
def _hash(text: str) -> str:
    return short_hash(text, HASH_LENGTH).decode()


def _identify(site: ReplicaSite, server: int) -> tuple[str, str]:
    """The fields ``name`` and ``peer`` of a server."""
    if name := site.name_of(server):
        return name, _hash(name)
    return f"Server name unknown at this time (peerID: {server:08x})", f"{server:08x}"


def _peer(site: ReplicaSite, server: int) -> dict[str, Any]:
    """``DesiredPeerInfo`` of a server."""
    name, peer = _identify(site, server)
    return {"name": name, **omit_empty(offline=site.host.silence(server) is None), "peer": peer}


def _members(replica: Replica, without: int = 0) -> dict[int, dict[str, Any]]:
    """``PeerInfo`` of the members and the wanted servers but one, by their keys."""
    site, group = replica.site, replica.group
    #: whether it is current, its lag, and whether it is no voter yet
    states = dict.fromkeys(replica.servers, (False, 0, True))
    if group is not None:
        # a voter stands for its server, which may have a successor among the learners
        for each in sorted(group.followers(), key=lambda each: each.is_voter):
            is_current = each.is_current or each.replica == group.leader
            is_pending = not each.is_voter or each.replica in replica.reserved
            states[server_of(each.replica)] = is_current, each.lag, is_pending
        if site.host.server != without:
            is_current = bool(group.is_current) and not replica.health.problem
            states[site.host.server] = is_current, 0, not group.members.has_vote(group.replica)
    states.pop(without, None)
    members = {}
    for server, (is_current, lag, is_pending) in states.items():
        (name, peer), silence = _identify(site, server), site.host.silence(server)
        shown = members[server] = {"name": name, "current": is_current and silence is not None}
        if silence is None:
            shown["offline"] = True
        shown["active"] = round((silence or 0.0) * _SECOND)
        if lag:
            shown["lag"] = lag
        shown["peer"] = peer
        if is_pending:
            shown["pending"] = True
    return members


def _by_name(peers: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(peers, key=itemgetter("name"))


def name_group(size: int, storage: str, identity: str) -> str:
    """A name as nats-server's groups have it: ``S-R3F-fR0VLP6X``."""
    return f"S-R{size}{storage[0].upper()}-{_hash(identity)}"


def group_name(replica: Replica) -> str:
    """The name by which clients and operators know the group of a replica."""
    size = len(replica.servers) or len(_members(replica))
    return name_group(size, replica.storage, str(replica.group_id))


def cluster_info(replica: Replica) -> dict[str, Any]:
    """``ClusterInfo``, as this replica knows it."""
    site, leader = replica.site, replica.leader
    info: dict[str, Any] = omit_empty(name=site.cluster, raft_group=group_name(replica))
    if leader:
        since = render_moment(replica.health.leader_since)
        info.update(leader=_identify(site, leader)[0], leader_since=since)
    info.update(system_account=True, traffic_account=site.system_account)
    if others := _members(replica, without=leader):
        info["replicas"] = _by_name(others.values())
    if replica.desired is not None:
        given = replica.desired
        info["desired"] = {
            "created": render_moment(given["created"]),
            **omit_empty(
                name=given.get("name"),
                replicas=_by_name(_peer(site, server) for server in replica.servers),
                origin=given.get("origin"),
            ),
            "status": _status(replica, _members(replica)),
        }
    return info


def _status(replica: Replica, members: dict[int, dict[str, Any]]) -> dict[str, str]:
    """What a change of members waits for."""
    wanted = [members[server] for server in replica.servers]
    # the last new member votes before it has caught up
    awaited = [each for each in wanted if "pending" in each] or wanted
    if not replica.leader:
        kind, text = "quorum", "waiting for a leader"
    elif replica.is_settled and all(each["current"] for each in wanted):
        kind, text = "meta", "reporting membership to meta leader"
    elif offline := [each["name"] for each in awaited if "offline" in each]:
        kind, text = "quorum", f"waiting for {', '.join(sorted(offline))} to come online"
    elif not all(each["current"] for each in awaited):
        kind, text = "catchup", "waiting for desired peers to catch up"
    else:
        kind, text = "membership", "waiting for membership change to commit"
    return {"description": text, "type": kind}


# the state of a follower


def _listed(store: IStreamStore) -> list[str]:
    # decoding thousands of consumers would take too long
    return [
        name
        for name, (stored, _) in client_consumers(store).items()
        if b'"direct":true' not in stored
    ]


def listed_consumers(store: IStreamStore) -> int:
    """The number of consumers that clients can list."""
    return len(_listed(store))


def stream_info(replica: Replica, domain: str = "") -> dict[str, Any] | None:
    """``StreamInfo`` from the store of a replica, which may be behind; ``None`` without one."""
    store, config = replica.store, replica.config
    if store is None or config is None:
        return None
    return {
        "config": config.to_json(),
        "created": render_moment(store.created),
        "state": describe_state(store, listed_consumers(store)),
        **omit_empty(domain=domain),
        "cluster": cluster_info(replica),
        "ts": render_moment(replica.site.now()),
    }


def consumer_info(replica: Replica, name: str) -> dict[str, Any] | None:
    """``ConsumerInfo`` in the same way. Only the leader counts what is left to deliver."""
    store = replica.store
    if store is None or is_record(name) or (known := find_stored(store, name)) is None:
        return None
    try:
        record, progress = ConsumerRecord.decode(known[0]), known[1].progress()
    except InvalidField, InvalidJson:
        return None
    delivered, acknowledged = read_activity(OwnRecord.ACTIVITY.get(store, name))
    return {
        "stream_name": replica.name,
        "name": name,
        "created": render_moment(record.created),
        "config": record.config.to_json(),
        "delivered": render_progress(*progress.delivered, delivered),
        "ack_floor": render_progress(*progress.ack_floor, acknowledged),
        "num_ack_pending": len(progress.pending),
        "num_redelivered": len(progress.redelivered),
        "num_waiting": 0,
        "num_pending": 0,
        "cluster": cluster_info(replica),
        "ts": render_moment(replica.site.now()),
    }


# advisories


def advise(replica: Replica, event: str, consumer: str = "", **more: int) -> None:
    """Publish an event of a stream or one of its consumers, in its account and the system's.

    :param event: ``"LEADER_ELECTED"`` or ``"QUORUM_LOST"``.
    :param more: further fields.
    """
    site, kind = replica.site, "consumer" if consumer else "stream"
    subject = ".".join(filter(None, (kind.upper(), event, replica.name, consumer)))
    outlets = [(site.advisories, {"account": replica.account_name})]
    if replica.account is not None:
        outlets.insert(0, (replica.account.advisories, {}))
    for advisories, account in outlets:
        if advisories.is_wanted(subject):
            leader = site.name_of(replica.leader) if event == "LEADER_ELECTED" else ""
            fields = {
                **account,
                "stream": replica.name,
                **omit_empty(consumer=consumer, leader=leader),
                "replicas": _by_name(_members(replica).values()),
                **more,
            }
            advisories.publish(f"{kind}_{event.lower()}", subject, fields)


def advise_all(replica: Replica, event: str) -> Steps[None]:
    """Publish an event of a stream and all its consumers, in steps."""
    leader = replica.leader
    advise(replica, event)
    for name in _listed(replica.store) if replica.store is not None else ():
        yield
        if replica.leader != leader:
            return
        advise(replica, event, name)
