"""Creates the page ``/metrics``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

from twisted.internet.defer import Deferred

from pubsub.monitor.combined import combined
from pubsub.monitor.healthz import HealthzOptions, findings
from pubsub.monitor.metrics import links, mqtt, process, replicas, server, streams
from pubsub.monitor.metrics.late import import_late
from pubsub.monitor.metrics.pauses import PauseMeter
from pubsub.monitor.metrics.plugins import merged, plugin_metrics
from pubsub.monitor.metrics.table import SERVER, Labelled, Scrape
from pubsub.monitor.metrics.text import CONTENT_TYPE, MetricsText
from pubsub.monitor.varz import varz
from pubsub.steps import Collected, collect, discard, empty, result_of

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.monitor.metrics.table import MetricGroup
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["GROUPS", "MetricsPage", "divide"]

#: All metrics, in the order of the page and of its reference.
GROUPS: tuple[MetricGroup, ...] = (
    server.GENERAL,
    server.VERSIONS,
    server.CHECKS,
    server.HEALTH,
    server.LIMITS,
    server.QUEUES,
    process.PAUSES,
    process.PROCESS,
    process.GARBAGE,
    server.ACCOUNTS,
    links.ROUTES,
    links.OUTBOUND,
    links.INBOUND,
    links.LEAF_COUNT,
    links.LEAFS,
    streams.JETSTREAM,
    streams.SYNCS,
    streams.JETSTREAM_ACCOUNTS,
    streams.STREAMS,
    streams.SOURCES,
    streams.MIRRORS,
    streams.CONSUMERS,
    streams.RETRIES,
    replicas.REPLICATION,
    replicas.REPLICAS,
    replicas.FOLLOWERS,
    mqtt.MQTT,
    server.LEFT_OUT,
)

#: The number of series that are written at once, which takes less than a millisecond.
_WRITTEN = 256
#: The labels of an object, and the values of its metrics.
_Values: TypeAlias = "tuple[Sequence[str], list[Any]]"


def divide(wanted: Mapping[str, int], most: int) -> dict[str, int]:
    """Divide a number of series among groups: small groups get all they want, and the large ones
    equal parts of the rest."""
    given: dict[str, int] = {}
    for key in sorted(wanted, key=lambda key: wanted[key]):
        given[key] = min(wanted[key], most // (len(wanted) - len(given)))
        most -= given[key]
    return given


class MetricsPage:
    """The page of one server.

    :param clock: the reactor, whose delays are measured.
    """

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        self._state = state
        self._pauses = PauseMeter(clock)
        self._text: MetricsText | None = None

    def stop(self) -> None:
        """End the measurements, since the monitoring port is closed."""
        self._pauses.stop()

    def answer(self, *, is_public: bool = False) -> Steps[tuple[int, list[bytes], str]]:
        """The status code, the text in pieces, and its type, in steps."""
        if self._text is None:
            yield from import_late("prometheus_client.core")
            self._text = MetricsText()
        return 200, (yield from self._body(self._text, is_public)), CONTENT_TYPE

    def _body(self, text: MetricsText, is_public: bool) -> Steps[list[bytes]]:
        self._pauses.extend()
        most, left_out = yield from _limits(self._state)
        general = yield from combined(self._state, varz)
        of_plugins = yield from combined(self._state, plugin_metrics)
        found = yield from findings(self._state, HealthzOptions())
        scrape = Scrape(self._state, self._pauses, left_out, general, found, is_public)
        body = _Body()
        for group in GROUPS:
            rows = yield from _read(group, scrape, most.get(group.key))
            yield from self._write(text, group, rows, body)
            yield from discard(rows)
        for family in merged(of_plugins):
            for lines in text.family(*family):
                body.add(lines)
                yield
        yield from empty(text.end())
        return body.end()

    def _write(
        self, text: MetricsText, group: MetricGroup, rows: Sequence[_Values], body: _Body
    ) -> Steps[None]:
        """Add the metrics of a group to the page."""
        own = (self._state.info.server_name,) if SERVER in group.labels else ()
        sets = yield from collect(text.labels(group.labels, (*own, *labels)) for labels, _ in rows)
        for at, metric in enumerate(group.metrics):
            head = text.head(metric)
            for labels, (_, values) in zip(sets, rows, strict=True):
                if values[at] is not None:
                    if body.add(head + text.lines(metric, labels, values[at])):
                        yield
                    head = ""


class _Body:
    """The text of a page, in pieces that are long enough to be sent one by one."""

    def __init__(self) -> None:
        self._pieces: list[bytes] = []
        self._series: list[str] = []

    def add(self, series: str) -> bool:
        """Add a series; return whether that has completed a piece."""
        self._series.append(series)
        if len(self._series) < _WRITTEN:
            return False
        self.end()
        return True

    def end(self) -> list[bytes]:
        """Complete the last piece, and return all."""
        self._pieces.append("".join(self._series).encode())
        self._series.clear()
        return self._pieces


def _limits(state: IServerState) -> Steps[tuple[dict[str, int], dict[str, int]]]:
    """The number of objects on the page, and of series that are not on it, of each large group."""
    counts = {}
    for group in GROUPS:
        if group.count is not None:
            counts[group.key] = yield from result_of(group.count(state))
    sizes = {group.key: len(group.metrics) for group in GROUPS}
    wanted = {key: count * sizes[key] for key, count in counts.items()}
    given = divide(wanted, state.options.max_metric_series)
    most = {key: number // sizes[key] for key, number in given.items()}
    return most, {key: (count - most[key]) * sizes[key] for key, count in counts.items()}


def _read(group: MetricGroup, scrape: Scrape, most: int | None) -> Steps[Collected[_Values]]:
    """The labels and values of the first objects of a group, in steps; of all without a limit."""
    found: Collected[_Values] = Collected()
    for row in group.rows(scrape) if most != 0 else ():
        if isinstance(row, Labelled):
            found.append((row.labels, [metric.value(row.source) for metric in group.metrics]))
            if len(found) == most:
                break
        yield row if isinstance(row, Deferred) else None
    return found
