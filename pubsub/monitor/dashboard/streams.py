"""The tables of streams and consumers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from pubsub.monitor.ages import AgeReader
from pubsub.monitor.copies import StreamCopy, find_copy, stream_copies
from pubsub.monitor.dashboard.rates import RateMeter
from pubsub.monitor.dashboard.sources import source_counts
from pubsub.monitor.dashboard.table import Row, Table, account_label, contains
from pubsub.monitor.fullness import reached_limit

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["ConsumerTable", "StreamRates", "StreamTable", "storage"]

#: The account and the name of a stream.
StreamKey: TypeAlias = "tuple[str, str]"


class _StreamCounts(NamedTuple):
    last_seq: int
    size: int
    messages: int
    consumers: int
    #: 0 if it was not read
    lag: int


def _copy(state: IServerState, key: StreamKey) -> StreamCopy | None:
    return find_copy(state.jetstream, *key) if state.jetstream is not None else None


def _find(state: IServerState, key: StreamKey) -> HostedStream | None:
    copy = _copy(state, key)
    return copy.hosted if copy is not None else None


def _replicas(replica: Replica) -> dict[str, Any]:
    """The leader and the followers of a stream. Only the leader knows the lag of the others."""
    info, problem = replica.cluster_info(), replica.health.error
    own = replica.server_name(replica.site.host.server)

    def state(peer: dict[str, Any]) -> str:
        if peer.get("offline"):
            return "offline"
        if peer["name"] == own:
            return "behind" if problem else "current"
        if not replica.leads:
            return "unknown"
        return "current" if peer["current"] and not peer.get("pending") else "behind"

    followers = [
        {"name": peer["name"], "state": state(peer), "lag": peer.get("lag", 0)}
        for peer in info.get("replicas", ())
    ]
    return {"leader": info.get("leader", ""), "followers": followers, "problem": problem}


def _meta(state: IServerState) -> MetaGroup | None:
    service = state.jetstream
    return service.cluster.meta if service is not None and service.cluster is not None else None


def _stands_in(state: IServerState, copy: StreamCopy) -> bool:
    """Whether a follower lists its stream: the first one in reach does if the leader is not."""
    meta = _meta(state)
    record = meta.catalog.find(copy.account, copy.name) if meta is not None else None
    if meta is None or record is None or copy.replica is None:
        return False
    others = [key for key in record.servers if key != meta.server and meta.is_in_reach(key)]
    return copy.replica.leader not in others and all(meta.server < key for key in others)


def _stranded(state: IServerState) -> Iterator[StreamKey | None]:
    """The streams whose servers are all missing, if this is the first of the others."""
    if (meta := _meta(state)) is None:
        return
    missing = {key for key in meta.catalog.servers if not meta.is_in_reach(key)} - {meta.server}
    if missing and meta.server == min(meta.catalog.servers.keys() - missing, default=0):
        for account in [*meta.catalog.accounts]:
            for record in [*meta.catalog.account(account).records.values()]:
                # a removed server stays listed for the copy that it may bring back
                servers = {*record.servers} - meta.catalog.removed.keys()
                yield (account, record.name) if missing.issuperset(servers) else None


def _stranded_row(state: IServerState, key: StreamKey) -> Row:
    meta = _meta(state)
    record = meta.catalog.find(*key) if meta is not None else None
    if meta is None or record is None or meta.server in record.servers:
        return None
    servers = [{"name": meta.name_of(each), "state": "offline"} for each in record.servers]
    replicas = {"leader": "", "followers": servers, "problem": "its servers are missing"}
    return {"account": key[0], "name": key[1], "subjects": [], "replicas": replicas, "lag": None}


def _lag(hosted: HostedStream) -> Steps[int]:
    """The most messages that a consumer has yet to receive or acknowledge, found in steps."""
    lag = 0
    for consumer in list(hosted.consumers.values()):
        now = consumer.state()
        lag = max(lag, now["num_pending"] + now["num_ack_pending"])
        yield
    return lag


class StreamRates(RateMeter[StreamKey, _StreamCounts]):
    """The counters of all streams.

    :param lags: read the lag of each stream, too, which takes much longer than the rest.
    :param shared: only the streams that no other server lists.
    """

    def __init__(
        self, state: IServerState, clock: IReactorTime, *, lags: bool = False, shared: bool = False
    ) -> None:
        def read() -> Iterator[tuple[StreamKey, _StreamCounts] | None]:
            for copy in stream_copies(state.jetstream) if state.jetstream is not None else ():
                store, hosted = copy.store, copy.hosted
                if shared and hosted is None and not _stands_in(state, copy):
                    yield None
                    continue
                last_seq = size = messages = 0
                if store is not None:
                    last_seq, size, messages = store.last_seq, store.size, store.messages
                consumers = len(hosted.consumers) if hosted is not None else copy.consumers
                lag = (yield from _lag(hosted)) if lags and hosted is not None else 0
                counts = _StreamCounts(last_seq, size, messages, consumers, lag)
                yield (copy.account, copy.name), counts
            for key in _stranded(state) if shared else ():
                yield key and (key, _StreamCounts(0, 0, 0, 0, 0))

        super().__init__(clock, read, columns=2)


class StreamTable(Table[StreamKey]):
    """One page of the streams of all accounts."""

    sorted_by = {
        "rate": lambda key, rates, counts: rates[0],
        "growth": lambda key, rates, counts: rates[1],
        "messages": lambda key, rates, counts: counts.messages,
        "size": lambda key, rates, counts: counts.size,
        "consumers": lambda key, rates, counts: counts.consumers,
        "lag": lambda key, rates, counts: counts.lag,
    }
    no_rates = (0.0, 0.0)

    def __init__(self, state: IServerState, rates: StreamRates, query: Query) -> None:
        super().__init__(rates, query)
        self._state, self._is_public = state, query.is_public

    def matches(self, key: StreamKey, search: str) -> bool:
        """Whether the name, the account or a subject contains the text."""
        copy = None if self._is_public else _copy(self._state, key)
        subjects = copy.config.subjects if copy is not None and copy.config is not None else ()
        return contains(search, *key, account_label(key[0]), *subjects)

    def row(self, key: StreamKey, rates: Sequence[float], counts: _StreamCounts) -> Steps[Row]:
        """Describe a stream."""
        copy = _copy(self._state, key)
        if copy is None:
            return _stranded_row(self._state, key)
        config, hosted = copy.config, copy.hosted
        return {
            "account": key[0],
            "name": key[1],
            "subjects": list(config.subjects[:_SUBJECTS]) if config else [],
            "storage": config.storage if config else "",
            "rate": rates[0],
            "growth": rates[1],
            "most": max(config.max_bytes, 0) if config else 0,
            **counts._asdict(),
            "replicas": _replicas(copy.replica) if copy.replica is not None else None,
            # sources and consumers run on the leader
            **({"full": limit} if hosted and (limit := reached_limit(hosted)) else {}),
            "sources": source_counts(hosted) if hosted is not None else None,
            "lag": (yield from _lag(hosted)) if hosted is not None else None,
        }

    def update(self) -> Steps[dict[str, Any]]:
        """The current page, with the space that all streams use."""
        page = yield from super().update()
        return {**page, "storage": storage(self._state), "cluster": _cluster(self._state)}


#: The number of subjects of a stream that are shown.
_SUBJECTS = 5


def storage(state: IServerState) -> dict[str, int] | None:
    """The bytes that all streams use, and their limits; ``None`` without JetStream."""
    service = state.jetstream
    if service is None:
        return None
    usage = service.usage
    return {
        "file": usage.stored["file"],
        "most_file": max(usage.most["file"], 0),
        "memory": usage.stored["memory"],
        "most_memory": max(usage.most["memory"], 0),
    }


def _cluster(state: IServerState) -> dict[str, Any] | None:
    """The meta group; ``None`` if JetStream is not clustered."""
    if (meta := _meta(state)) is None:
        return None
    servers = meta.catalog.servers
    offline = sorted(server.name for key, server in servers.items() if not meta.is_online(key))
    return {"leader": meta.name_of(meta.leader), "servers": len(servers), "offline": offline}


class _ConsumerCounts(NamedTuple):
    delivered: int
    acknowledged: int
    lag: int
    unacknowledged: int
    redelivered: int
    waiting: int
    #: ``None`` without retry delays
    retrying: int | None


class ConsumerTable(Table[str]):
    """One page of the consumers of a stream, which ``account`` and ``stream`` name."""

    sorted_by = {
        "lag": lambda key, rates, counts: counts.lag,
        "rate": lambda key, rates, counts: rates[0],
        "unacknowledged": lambda key, rates, counts: counts.unacknowledged,
        "redelivered": lambda key, rates, counts: counts.redelivered,
        "retrying": lambda key, rates, counts: counts.retrying or 0,
    }
    no_rates = (0.0, 0.0)

    def __init__(self, state: IServerState, clock: IReactorTime, query: Query) -> None:
        key = query.text("account"), query.text("stream")

        def read() -> Iterator[tuple[str, _ConsumerCounts]]:
            hosted = _find(state, key)
            for name, consumer in list(hosted.consumers.items()) if hosted is not None else ():
                now = consumer.state()
                yield (
                    name,
                    _ConsumerCounts(
                        now["delivered"]["consumer_seq"],
                        now["ack_floor"]["consumer_seq"],
                        now["num_pending"] + now["num_ack_pending"],
                        now["num_ack_pending"],
                        now["num_redelivered"],
                        now["num_waiting"],
                        now.get("num_waiting_retry"),
                    ),
                )

        super().__init__(RateMeter(clock, read, columns=2), query)
        self._state = state
        self._key = key

    def update(self) -> Steps[dict[str, Any]]:
        """The current page; on a follower, which runs no consumers, with the name of the leader."""
        self._ages = AgeReader()
        page = yield from super().update()
        copy = _copy(self._state, self._key)
        if copy is None:
            return {**page, "is_absent": True}
        if copy.hosted is not None or copy.replica is None:
            return page
        return {**page, "leader": copy.replica.site.name_of(copy.replica.leader)}

    def matches(self, key: str, search: str) -> bool:
        """Whether the name contains the text."""
        return search in key.lower()

    def row(self, key: str, rates: Sequence[float], counts: _ConsumerCounts) -> Steps[Row]:
        """Describe a consumer."""
        # loaded only with JetStream
        from pubsub.monitor.dashboard.incidents import stall

        hosted = _find(self._state, self._key)
        consumer = hosted.consumers.get(key) if hosted is not None else None
        if consumer is None:
            return None
        config, keys = consumer.config, consumer.sender.keys
        return {
            "name": key,
            "push": bool(config.deliver_subject),
            "durable": bool(config.durable_name),
            "rate": rates[0],
            "acknowledged_rate": rates[1],
            **counts._asdict(),
            **({} if keys is None else keys.info()),
            **consumer.dead_letters.state(),
            "given_up": consumer.given_up,
            "is_stuck": bool((yield from stall(consumer, self._ages))),
        }
