"""``/jsz``: the streams and consumers of this server, and their use of memory and disk.

Names and order are those of nats-server 2.15 (``Jsz`` in ``server/monitor.go``).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.errors import BadMonitorQuery
from pubsub.jetstream.figures import limits, meta_block, no_stats, settings, stats
from pubsub.jetstream.names import HASH_LENGTH
from pubsub.monitor.copies import StreamCopy, find_copy, stream_copies
from pubsub.monitor.query import Query
from pubsub.state.interfaces import IServerState
from pubsub.steps import Collected, for_each
from pubsub.values.digests import short_hash
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.jetstream.service import JetStream
    from pubsub.steps import Steps

__all__ = ["JszOptions", "is_leader", "jsz", "jsz_account", "stream_totals"]

#: default maximum number of accounts in one answer
_MOST_ACCOUNTS = 1024
#: nats-server's value for "no limit" in unsigned fields
_NO_LIMIT = 2**64 - 1


@dataclass(frozen=True)
class JszOptions:
    """The options of a request."""

    account: str = ""
    accounts: bool = False
    #: list the streams, and so their accounts; ``consumers`` implies this
    streams: bool = False
    consumers: bool = False
    direct_consumers: bool = False
    config: bool = False
    offset: int = 0
    limit: int = 0
    #: only the leader of JetStream's metadata answers
    leader_only: bool = False
    raft: bool = False
    #: leave out the streams that this server follows
    stream_leader_only: bool = False

    @classmethod
    def from_query(cls, query: Query) -> JszOptions:
        """From the parameters of a request.

        :raises BadMonitorQuery: a parameter is invalid.
        """
        accounts, streams, consumers, direct, config = (
            query.boolean(name)
            for name in ("accounts", "streams", "consumers", "direct-consumers", "config")
        )
        offset, limit = query.integer("offset"), query.integer("limit")
        leader_only, raft = query.boolean("leader-only"), query.boolean("raft")
        return cls(
            query.text("acc"),
            accounts,
            streams,
            consumers,
            direct,
            config,
            offset,
            limit,
            leader_only,
            raft,
            query.boolean("stream-leader-only"),
        )


def is_leader(state: IServerState) -> bool:
    """Whether a server is the meta leader, or has a JetStream of its own."""
    service = state.jetstream
    return service is not None and (service.cluster is None or service.cluster.meta.leads)


def jsz(state: IServerState, options: JszOptions) -> Steps[dict[str, Any]]:
    """The page, as a dictionary in the order of its fields.

    :raises BadMonitorQuery: only the leader should answer.
    """
    service = state.jetstream
    identity = {"server_id": state.info.server_id, "now": rfc3339(state.now())}
    if options.leader_only and not is_leader(state):
        raise BadMonitorQuery("filtered response: not leader")
    if service is None:
        return {
            **no_stats(0),
            **identity,
            "disabled": True,
            "config": {"max_memory": 0, "max_storage": 0},
            **dict.fromkeys(("streams", "consumers", "messages", "bytes", "total"), 0),
        }
    totals = yield from stream_totals(stream_copies(service))
    details = []
    for account in _selected(service, options):
        details.append((yield from _detail(state, service, account, options)))
    return {
        **stats(service),
        **identity,
        "config": settings(service, state.options.jetstream),
        "limits": limits(state.options.jetstream),
        "streams": totals["streams"],
        **omit_empty(streams_leader=totals["streams_leader"] if options.raft else 0),
        "consumers": totals["consumers"],
        **omit_empty(consumers_leader=totals["consumers_leader"] if options.raft else 0),
        "messages": totals["messages"],
        "bytes": totals["bytes"],
        **omit_empty(meta_cluster=meta_block(service), account_details=details),
        "total": len(service.accounts),
    }


def stream_totals(copies: Iterable[StreamCopy]) -> Steps[dict[str, int]]:
    """The numbers of streams, consumers, messages and bytes, counted in steps."""
    names = ("streams", "streams_leader", "consumers", "consumers_leader", "messages", "bytes")
    totals = dict.fromkeys(names, 0)

    def add(copy: StreamCopy) -> None:
        store, consumers = copy.store, copy.consumers
        if store is not None:
            totals["streams"] += 1
            totals["consumers"] += consumers
            totals["messages"] += store.messages
            totals["bytes"] += store.size
        if copy.hosted is not None:
            totals["streams_leader"] += 1
            totals["consumers_leader"] += consumers

    yield from for_each(copies, add)
    return totals


def jsz_account(state: IServerState, options: JszOptions) -> Steps[dict[str, Any]]:
    """The details of one account, for requests to the system account.

    :raises BadMonitorQuery: JetStream is not enabled for the account.
    """
    if state.jetstream is None:
        raise BadMonitorQuery("jetstream not enabled")
    if state.accounts.find(options.account) is None:
        raise BadMonitorQuery(f'account "{options.account}" not found')
    account = state.jetstream.accounts.get(options.account)
    if account is None:
        raise BadMonitorQuery(f'account "{options.account}" not jetstream enabled')
    return (yield from _detail(state, state.jetstream, account, options))


# parts of the page


def _selected(service: JetStream, options: JszOptions) -> Sequence[JetStreamAccount]:
    """The accounts that are listed."""
    if options.account in service.accounts:
        return [service.accounts[options.account]]
    if not (options.accounts or ((options.streams or options.consumers) and not options.account)):
        return []
    accounts = [service.accounts[name] for name in sorted(service.accounts)]
    if options.limit < 0:
        return accounts
    start = max(options.offset, 0)
    return accounts[start : start + (options.limit or _MOST_ACCOUNTS)]


def _detail(
    state: IServerState, service: JetStream, account: JetStreamAccount, options: JszOptions
) -> Steps[dict[str, Any]]:
    """``AccountDetail``."""
    known = state.accounts.find(account.name)
    streams: Collected[dict[str, Any]] = Collected()
    is_listed = options.streams or options.consumers
    for copy in stream_copies(service, account.name) if is_listed else ():
        if copy.hosted is not None or not options.stream_leader_only:
            detail = yield from _stream(state, service, copy, options)
            streams += [detail] if detail else []
        yield
    stored = {**account.usage.stored}

    def add_follower(replica: Replica) -> None:
        if replica.hosted is None and replica.store is not None:
            stored[replica.storage] += replica.store.size

    if service.cluster is not None:
        yield from for_each(service.cluster.homes.replicas(account.name), add_follower)
    return {
        "name": (known.name_tag if known is not None else "") or account.name,
        "id": account.name,
        **no_stats(0),
        "memory": stored["memory"],
        "storage": stored["file"],
        "reserved_memory": account.limits.max_memory & _NO_LIMIT,
        "reserved_storage": account.limits.max_storage & _NO_LIMIT,
        "api": {"level": 0, "total": account.requests, "errors": account.refused},
        **omit_empty(stream_detail=streams),
    }


def _stream(
    state: IServerState, service: JetStream, copy: StreamCopy, options: JszOptions
) -> Steps[dict[str, Any]]:
    """``StreamDetail``; empty while a replica has no store."""
    # only a server with JetStream loads this
    from pubsub.jetstream.streams.fetching import first_time_fetched

    if (store := copy.store) is not None:
        # monitoring has to respond even if the disk hangs
        yield from first_time_fetched(store, state.clock)
    info = copy.info()
    if info is None:
        return {}
    detail: dict[str, Any] = {
        "name": copy.name,
        "created": info["created"],
        "cluster": info.get("cluster") or {"leader": state.info.server_name},
        **({"config": info["config"]} if options.config else {}),
        "state": info["state"],
    }
    group = _group_name(copy) if options.raft and service.cluster is not None else ""
    listed: list[dict[str, Any]] = []
    direct: list[dict[str, Any]] = []
    for name in copy.consumer_names() if options.consumers else ():
        # the stream may have got another leader since the last step
        present = find_copy(service, copy.account, copy.name)
        if present is not None and (consumer := present.consumer_info(name)) is not None:
            kind = direct if consumer["config"].get("direct") else listed
            kind.append(_without(() if options.config else ("config",), consumer))
        yield
    return {
        **detail,
        **omit_empty(
            consumer_detail=listed, direct_consumer_detail=options.direct_consumers and direct
        ),
        **{name: info[name] for name in ("mirror", "sources") if name in info},
        **omit_empty(
            stream_raft_group=group,
            consumer_raft_groups=group
            and [_consumer_group(group, each["name"]) for each in listed],
        ),
    }


def _consumer_group(group: str, name: str) -> dict[str, str]:
    """A consumer is in the group of its stream, but tools tell consumers apart by this name."""
    kind = group.split("-")[1]
    suffix = short_hash(f"{group} {name}", HASH_LENGTH).decode()
    return {"name": name, "raft_group": f"C-{kind}-{suffix}"}


def _group_name(copy: StreamCopy) -> str:
    """A stream with one replica has no group, but tools tell streams apart by this name."""
    from pubsub.jetstream.replicas.info import group_name, name_group

    if copy.replica is not None:
        return group_name(copy.replica)
    assert copy.hosted is not None
    stream = copy.hosted.stream
    return name_group(1, stream.config.storage, f"{copy.name} {stream.store.created}")


def _without(names: Sequence[str], info: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in info.items() if name not in names}
