"""The metrics of JetStream, with the names of prometheus-nats-exporter.

Its labels that are the same for all streams of a server are left out, such as its cluster.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING

from pubsub.monitor.ages import AgeReader
from pubsub.monitor.api_load import admission_figures
from pubsub.monitor.copies import StreamCopy
from pubsub.monitor.fullness import reached_limit
from pubsub.monitor.jsz import stream_totals
from pubsub.monitor.metrics.table import (
    COUNTER,
    HISTOGRAM,
    SERVER,
    Labelled,
    Metric,
    MetricGroup,
    field_of,
)
from pubsub.store_interfaces import IMeasuredStore

if TYPE_CHECKING:
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.streams.config import StreamSource
    from pubsub.monitor.metrics.table import Rows, Scrape
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = [
    "ACCOUNT_LABELS",
    "CONSUMERS",
    "JETSTREAM",
    "JETSTREAM_ACCOUNTS",
    "MIRRORS",
    "RETRIES",
    "SOURCES",
    "STREAMS",
    "SYNCS",
    "account_labels",
]

ACCOUNT_LABELS = (SERVER, "account", "account_name", "account_id")
_STREAM = (*ACCOUNT_LABELS, "stream_name", "is_stream_leader")
#: Only the leader of a stream reports it, so that sums count it once.
_LEADER = "true"
#: The number of streams that are added up at once.
_ADDED = 64


def _accounts(state: IServerState) -> list[JetStreamAccount]:
    return list(state.jetstream.accounts.values()) if state.jetstream is not None else []


def account_labels(state: IServerState, account: str) -> tuple[str, str, str]:
    """The values of :data:`ACCOUNT_LABELS`."""
    known = state.accounts.find(account)
    name = (known.name_tag if known is not None else "") or account
    return name, name, account


def _streams(state: IServerState) -> Iterator[tuple[tuple[str, ...], HostedStream]]:
    """All streams, with the labels of their accounts. Streams can be created and deleted in the
    meantime."""
    for account in _accounts(state):
        labels = account_labels(state, account.name)
        for hosted in list(account.streams.values()):
            yield labels, hosted


# the server


def _jetstream(scrape: Scrape) -> Rows:
    service = scrape.state.jetstream
    if service is None:
        yield Labelled((), {"disabled": 1})
    else:
        running = (
            StreamCopy(key[2], each.stream.name, each, None) for key, each in _streams(scrape.state)
        )
        totals = yield from stream_totals(running)
        disk = {"sync_age": service.disk.age, "disk_slow": len(service.disk.problems())}
        api, usage = admission_figures(scrape.state), service.usage
        # After a reload has removed the last budget, the count is no longer kept up.
        used = usage.memory.used if usage.memory.is_active else 0
        budget = {"budget": usage.memory.most, "budget_used": used}
        yield Labelled((), {"disabled": 0, **totals, **disk, **api, **budget, **usage.most})


def _server(name: str, description: str, key: str) -> Metric:
    return Metric(f"jetstream_server_{name}", description, field_of(key))


JETSTREAM = MetricGroup(
    "jetstream",
    "JetStream",
    (SERVER,),
    (
        _server("jetstream_disabled", "1 without JetStream, else 0.", "disabled"),
        _server("total_streams", "Streams, without those that the server follows.", "streams"),
        _server("total_consumers", "Consumers of these streams.", "consumers"),
        _server("total_messages", "Messages of these streams.", "messages"),
        _server("total_message_bytes", "Bytes of these streams.", "bytes"),
        _server("max_memory", "Memory limit for streams in bytes.", "memory"),
        _server("max_storage", "Disk limit for streams in bytes.", "file"),
        Metric(
            "pubsub_memory_budget_bytes",
            "The memory budget of keys, message ids and memory streams; -1 if there is none.",
            field_of("budget"),
        ),
        Metric(
            "pubsub_memory_budget_used_bytes",
            "What streams take of the memory budget; 0 if no member of the cluster has one.",
            field_of("budget_used"),
        ),
        Metric(
            "pubsub_store_sync_age_seconds",
            "Time for which the oldest sync of the streams or the Raft log has been under way.",
            field_of("sync_age"),
        ),
        Metric(
            "pubsub_store_disk_slow",
            "1 while the disk hangs, or is far slower than those of the other servers.",
            field_of("disk_slow"),
        ),
        Metric(
            "pubsub_api_admitted_requests_total",
            "API requests that have entered at this server, and have begun.",
            field_of("api_begun"),
            COUNTER,
        ),
        Metric(
            "pubsub_api_wait_seconds_total",
            "Seconds that those requests have waited for admission.",
            field_of("api_waited"),
            COUNTER,
        ),
        Metric(
            "pubsub_api_waiting_requests",
            "API requests that wait for admission.",
            field_of("api_waiting"),
        ),
        Metric(
            "pubsub_api_refused_requests_total",
            "API requests that were refused because of overload.",
            field_of("api_refused"),
            COUNTER,
        ),
    ),
    _jetstream,
)


def _syncs(scrape: Scrape) -> Rows:
    service = scrape.state.jetstream
    for storage, store in service.stores.items() if service is not None else ():
        if IMeasuredStore.providedBy(store):
            yield Labelled((storage,), store.syncs)


SYNCS = MetricGroup(
    "syncs",
    "Syncs",
    (SERVER, "storage"),
    (
        Metric(
            "pubsub_store_sync_seconds",
            "Time until a group of writes was on disk, for which its publishers wait.",
            lambda syncs: syncs,
            HISTOGRAM,
        ),
    ),
    _syncs,
)


# accounts, streams and consumers


def _account_rows(scrape: Scrape) -> Rows:
    for account in _accounts(scrape.state):
        yield Labelled(account_labels(scrape.state, account.name), account)


JETSTREAM_ACCOUNTS = MetricGroup(
    "jetstream_accounts",
    "Accounts with JetStream",
    ACCOUNT_LABELS,
    (
        Metric(
            "jetstream_account_memory_used",
            "Bytes of the streams in memory.",
            lambda account: account.usage.stored["memory"],
        ),
        Metric(
            "jetstream_account_storage_used",
            "Bytes of the streams on disk.",
            lambda account: account.usage.stored["file"],
        ),
        Metric(
            "jetstream_account_max_memory",
            "Memory limit for the streams in bytes; -1 for no limit.",
            lambda account: account.limits.max_memory,
        ),
        Metric(
            "jetstream_account_max_storage",
            "Disk limit for the streams in bytes; -1 for no limit.",
            lambda account: account.limits.max_storage,
        ),
    ),
    _account_rows,
    lambda state: len(_accounts(state)),
)


def _stream_rows(scrape: Scrape) -> Rows:
    for labels, hosted in _streams(scrape.state):
        yield Labelled((*labels, hosted.stream.name, _LEADER), hosted)


def _stored(name: str, description: str, attribute: str) -> Metric:
    return Metric(
        f"jetstream_stream_{name}",
        description,
        lambda hosted: getattr(hosted.stream.store, attribute),
    )


STREAMS = MetricGroup(
    "streams",
    "Streams",
    _STREAM,
    (
        _stored("total_messages", "Messages.", "messages"),
        _stored("total_bytes", "Bytes of the messages.", "size"),
        _stored("first_seq", "Sequence of the first message.", "first_seq"),
        _stored("last_seq", "Sequence of the last message.", "last_seq"),
        _stored("subject_count", "Different subjects of the messages.", "subject_count"),
        Metric(
            "jetstream_stream_consumer_count",
            "Consumers.",
            lambda hosted: hosted.stream.context.listed_readers,
        ),
        Metric(
            "jetstream_stream_limit_messages",
            "The limit max_msgs; -1 for none.",
            lambda hosted: hosted.stream.config.max_msgs,
        ),
        Metric(
            "jetstream_stream_limit_bytes",
            "The limit max_bytes; -1 for none.",
            lambda hosted: hosted.stream.config.max_bytes,
        ),
        Metric(
            "pubsub_stream_full",
            "1 while a limit makes it reject a further message of average size.",
            lambda hosted: int(bool(reached_limit(hosted))),
        ),
    ),
    _stream_rows,
    lambda state: sum(len(account.streams) for account in _accounts(state)),
)


def _origin_labels(source: StreamSource, numbers: Counter[object] | None) -> tuple[str, ...]:
    """The last label tells apart the sources that have the same origin.

    :param numbers: counts the filters of each origin, if their numbers have to replace them.
    """
    parts = [source.filter_subject, source.consumer.name if source.consumer else ""]
    parts += [f"{each.src} {each.dest}" for each in source.subject_transforms]
    api, deliver = (source.external.api, source.external.deliver) if source.external else ("", "")
    origin, selection = (source.name, api, deliver), " ".join(parts).strip()
    if selection and numbers is not None:
        numbers[origin] += 1
        selection = f"#{numbers[origin]}"
    return *origin, selection


def _origins(kind: str) -> MetricGroup:
    """The origins of one kind, ``source`` or ``mirror``. The worst come first, so that
    ``max_metric_series`` leaves out the others."""

    def has_kind(hosted: HostedStream) -> bool:
        return (hosted.stream.config.mirror is None) == (kind == "source")

    def rows(scrape: Scrape) -> Rows:
        found = []
        for labels, hosted in _streams(scrape.state):
            numbers: Counter[object] | None = Counter() if scrape.is_public else None
            for source, reader in hosted.origins.readers if has_kind(hosted) else ():
                state = {**reader.describe(), "missed": reader.missed}
                rank = "error" in state, state["active"] < 0, state["lag"], state["active"]
                own = hosted.stream.name, _LEADER, *_origin_labels(source, numbers)
                found.append((rank, Labelled((*labels, *own), state)))
                yield None
            yield None
        found.sort(key=itemgetter(0), reverse=True)
        yield from map(itemgetter(1), found)

    def count(state: IServerState) -> Steps[int]:
        number = 0
        for at, (_, hosted) in enumerate(_streams(state), 1):
            number += len(hosted.origins.readers) if has_kind(hosted) else 0
            if at % _ADDED == 0:
                yield
        return number

    metrics = (
        Metric(
            f"jetstream_stream_{kind}_lag",
            "Messages that were still to be copied at the last contact.",
            field_of("lag"),
        ),
        Metric(
            f"jetstream_stream_{kind}_active_duration_ns",
            "Nanoseconds since the last contact; -1 before the first one.",
            field_of("active"),
        ),
        Metric(
            f"pubsub_stream_{kind}_error",
            "The err_code of the error in the stream's info; 0 without an error.",
            lambda state: (state["error"].get("err_code") or 1) if "error" in state else 0,
        ),
        Metric(
            f"pubsub_stream_{kind}_missed_messages_total",
            "Messages that the origin has removed before they were copied; 0 with a filter.",
            field_of("missed"),
            COUNTER,
        ),
    )
    names = (f"{kind}_{each}" for each in ("name", "api", "deliver", "filter"))
    return MetricGroup(f"{kind}s", f"{kind.title()}s", (*_STREAM, *names), metrics, rows, count)


SOURCES, MIRRORS = _origins("source"), _origins("mirror")


def _consumer_rows(scrape: Scrape, *, only_failures: bool = False) -> Rows:
    ages = AgeReader()
    for labels, hosted in _streams(scrape.state):
        for consumer in list(hosted.consumers.values()):
            # those of mirrors and sources get another name each time, and so would a series
            if consumer.config.direct or (only_failures and not consumer.handles_failures):
                yield None
            else:
                own = (hosted.stream.name, _LEADER, consumer.name, _LEADER)
                state = consumer.state()
                if not only_failures and hosted.consumers.get(consumer.name) is consumer:
                    state["age"] = yield from ages.read(consumer)
                yield Labelled((*labels, *own), state)


def _count_consumers(state: IServerState) -> Steps[int]:
    number = 0
    for at, (_, hosted) in enumerate(_streams(state), 1):
        number += hosted.stream.context.listed_readers
        if at % _ADDED == 0:
            yield
    return number


def _consumer(name: str, description: str, path: str = "") -> Metric:
    return Metric(f"jetstream_consumer_{name}", description, field_of(path or name))


CONSUMERS = MetricGroup(
    "consumers",
    "Consumers",
    (*_STREAM, "consumer_name", "is_consumer_leader"),
    (
        _consumer("num_pending", "Messages that are still to be delivered."),
        _consumer("num_ack_pending", "Delivered messages without acknowledgement."),
        _consumer("num_redelivered", "Unacknowledged messages that were delivered again."),
        _consumer("num_waiting", "Waiting pull requests."),
        _consumer(
            "waiting_keys",
            "Keys whose messages wait for earlier ones; only with turns or a limit per key.",
            "waiting_keys.num_keys",
        ),
        _consumer(
            "waiting_keys_num_pending",
            "Messages that wait for their keys.",
            "waiting_keys.num_pending",
        ),
        _consumer(
            "delivered_consumer_seq",
            "Deliveries, including redeliveries.",
            "delivered.consumer_seq",
        ),
        _consumer(
            "delivered_stream_seq",
            "Sequence of the last delivered message.",
            "delivered.stream_seq",
        ),
        _consumer(
            "ack_floor_consumer_seq",
            "Deliveries up to the first one that is not acknowledged.",
            "ack_floor.consumer_seq",
        ),
        _consumer(
            "ack_floor_stream_seq",
            "Sequence up to which all messages are acknowledged.",
            "ack_floor.stream_seq",
        ),
        Metric(
            "pubsub_consumer_oldest_unfinished_age_seconds",
            "Time since the oldest undelivered or unacknowledged message was stored; 0 for none.",
            field_of("age"),
        ),
    ),
    _consumer_rows,
    _count_consumers,
)


def _count_failure_handlers(state: IServerState) -> Steps[int]:
    number = 0
    for _, hosted in _streams(state):
        for at, consumer in enumerate([*hosted.consumers.values()], 1):
            number += consumer.handles_failures and not consumer.config.direct
            if at % _ADDED == 0:
                yield
        yield
    return number


#: A group of its own, so that other consumers use none of ``max_metric_series`` for it.
RETRIES = MetricGroup(
    "retries",
    "Retries and dead letters",
    CONSUMERS.labels,
    (
        Metric(
            "pubsub_consumer_waiting_retries",
            "Messages that wait for a retry; only with retry delays.",
            field_of("num_waiting_retry"),
        ),
        Metric(
            "pubsub_consumer_dead_letters_total",
            "Dead letters that a stream or a subscriber has received; only with their subject.",
            field_of("dead_letters.sent"),
            COUNTER,
        ),
        Metric(
            "pubsub_consumer_dead_letters_lost_total",
            "Dead letters that had no receiver, or whose message was corrupt.",
            field_of("dead_letters.lost"),
            COUNTER,
        ),
        Metric(
            "pubsub_consumer_dead_letters_blocked",
            "Messages that wait in their stream because their dead letters could not be stored.",
            field_of("dead_letters.blocked"),
        ),
    ),
    partial(_consumer_rows, only_failures=True),
    _count_failure_handlers,
)
