"""``/jsz``: the streams and consumers of this server, and their use of memory and disk.

Names and order are those of nats-server 2.15 (``Jsz`` in ``server/monitor.go``).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.errors import BadMonitorQuery
from pubsub.gojson import omit_empty
from pubsub.jetstream.figures import limits, meta_block, no_stats, settings, stats
from pubsub.monitor.query import Query
from pubsub.server_interfaces import IServerState
from pubsub.steps import Collected, for_each
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.jetstream.account import JetStreamAccount
    from pubsub.jetstream.host import HostedStream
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
        # A single server is the leader of all its streams.
        query.boolean("stream-leader-only")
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
    totals = yield from stream_totals(service)
    details = []
    for account in _selected(service, options):
        details.append((yield from _detail(state, account, options)))
    return {
        **stats(service),
        **identity,
        "config": settings(service, state.options.jetstream),
        "limits": limits(state.options.jetstream),
        "streams": totals["streams"],
        **omit_empty(streams_leader=totals["streams"] if options.raft else 0),
        "consumers": totals["consumers"],
        **omit_empty(consumers_leader=totals["consumers"] if options.raft else 0),
        "messages": totals["messages"],
        "bytes": totals["bytes"],
        **omit_empty(meta_cluster=meta_block(service), account_details=details),
        "total": len(service.accounts),
    }


def stream_totals(service: JetStream) -> Steps[dict[str, int]]:
    """The numbers of streams, consumers, messages and bytes of the server, counted in steps."""
    totals = dict.fromkeys(("streams", "consumers", "messages", "bytes"), 0)

    def add(hosted: HostedStream) -> None:
        store = hosted.stream.store
        totals["streams"] += 1
        totals["consumers"] += hosted.stream.context.listed_readers
        totals["messages"] += store.messages
        totals["bytes"] += store.size

    for account in list(service.accounts.values()):
        yield from for_each(list(account.streams.values()), add)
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
    return (yield from _detail(state, account, options))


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
    state: IServerState, account: JetStreamAccount, options: JszOptions
) -> Steps[dict[str, Any]]:
    """``AccountDetail``."""
    known = state.accounts.find(account.name)
    streams: Collected[dict[str, Any]] = Collected()
    for each in list(account.streams.values()) if options.streams or options.consumers else ():
        streams.append((yield from _stream(state, each, options)))
        yield
    return {
        "name": (known.name_tag if known is not None else "") or account.name,
        "id": account.name,
        **no_stats(0),
        "memory": account.usage.stored["memory"],
        "storage": account.usage.stored["file"],
        "reserved_memory": account.limits.max_memory & _NO_LIMIT,
        "reserved_storage": account.limits.max_storage & _NO_LIMIT,
        "api": {"level": 0, "total": account.requests, "errors": account.refused},
        **omit_empty(stream_detail=streams),
    }


def _stream(
    state: IServerState, hosted: HostedStream, options: JszOptions
) -> Steps[dict[str, Any]]:
    """``StreamDetail``."""
    info = hosted.stream.info()
    detail: dict[str, Any] = {
        "name": hosted.stream.name,
        "created": info["created"],
        "cluster": {"leader": state.info.server_name},
        **({"config": info["config"]} if options.config else {}),
        "state": info["state"],
        **{name: info[name] for name in ("mirror", "sources") if name in info},
    }
    if not options.consumers:
        return detail
    consumers = []
    for each in list(hosted.consumers.values()):
        info = _without(() if options.config else ("config",), each.info())
        consumers.append((each.config.direct, info))
        yield
    return {
        **detail,
        **omit_empty(
            consumer_detail=[info for direct, info in consumers if not direct],
            direct_consumer_detail=[
                info for direct, info in consumers if direct and options.direct_consumers
            ],
        ),
    }


def _without(names: Sequence[str], info: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in info.items() if name not in names}
