"""Sends spans to a collector, with the library of OpenTelemetry.

The reactor only puts work into a queue, and never waits. A thread creates the spans, and another
one, of the library, sends them in batches. Both drop what does not fit into their queues.

Only one thread can run Python code at a time. So the thread rests after each piece of work, the
batches are small, and the reactor gets its turn after half a millisecond. With 1000 traced messages
per second, clients wait no longer than without spans; before, one answer in ten took 33 ms.

One value that the protocol cannot encode would cost its whole batch, so all are made encodable.
"""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Callable, Sequence
from queue import Full, Queue
from threading import Event
from typing import TYPE_CHECKING

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter, SpanExportResult
from opentelemetry.sdk.trace.id_generator import IdGenerator, RandomIdGenerator
from opentelemetry.trace import (
    NonRecordingSpan,
    SpanContext,
    SpanKind,
    Status,
    StatusCode,
    TraceFlags,
    set_span_in_context,
)

from pubsub.runtime.threads import OwnedThread

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import ReadableSpan

    from pubsub.telemetry.spans import Attributes, SpanFields

__all__ = ["MOST_WAITING", "SpanThread"]

#: Maximum number of reports and operations that wait for the thread.
MOST_WAITING = 1024
#: The thread rests for so many times the length of its work, to leave the time to the reactor.
_REST = 3
#: Number of spans that are encoded together, which takes a few milliseconds.
_BATCH = 64
#: Seconds after which a thread that runs Python code lets another one run. Python's default is ten
#: times as long.
_SWITCH = 0.0005
#: Creates spans in the thread.
Work = Callable[[], "Sequence[SpanFields]"]


def _text(value: object) -> str:
    """Replace halves of surrogate pairs, which UTF-8 does not have."""
    return str(value).encode(errors="replace").decode()


def _encodable(attributes: Attributes) -> dict[str, str | int | float]:
    """Convert all values to text, except the numbers that fit into 64 bits."""
    return {
        key: value if isinstance(value, int | float) and -(2**63) <= value < 2**63 else _text(value)
        for key, value in attributes.items()
    }


class _Ids(IdGenerator):
    """Random ids, except that the next span can have a given one."""

    def __init__(self) -> None:
        self.span = 0
        self._random = RandomIdGenerator()

    def generate_trace_id(self) -> int:
        """Return a random id."""
        return self._random.generate_trace_id()

    def generate_span_id(self) -> int:
        """Return the given id once, then random ones."""
        span, self.span = self.span, 0
        return span or self._random.generate_span_id()


class _Monitored(SpanExporter):
    """Reports the first of several failures, and their end.

    :param report: is called in the thread that exports.
    """

    def __init__(self, exporter: SpanExporter, report: Callable[[bool], object]) -> None:
        self._exporter = exporter
        self._report = report
        self._fails = False

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        """Send spans."""
        try:
            result = self._exporter.export(spans)
        except Exception:  # noqa: BLE001  the library would report it to a log that is not shown
            result = SpanExportResult.FAILURE
        fails = result is not SpanExportResult.SUCCESS
        if fails != self._fails:
            self._fails = fails
            self._report(fails)
        return result

    def shutdown(self) -> None:
        """End a request that waits for the collector."""
        self._exporter.shutdown()


class SpanThread:
    """Creates and exports spans.

    :param endpoint: the URL of the collector for spans; ``""`` for that of the environment.
    :param resource: describes the server; ``OTEL_RESOURCE_ATTRIBUTES`` adds to it.
    :param report: called with True when the export begins to fail, and with False when it works
        again, in another thread.
    :ivar failed: how often the creation of spans has raised an exception.
    """

    def __init__(
        self, endpoint: str, resource: dict[str, str], report: Callable[[bool], object]
    ) -> None:
        # Without a handler, the library's warnings would go to standard error.
        logging.getLogger("opentelemetry").addHandler(logging.NullHandler())
        self.failed = 0
        self._ids = _Ids()
        described = Resource.create(resource)
        # the library's name for a service that neither the options nor the environment name
        if str(described.attributes["service.name"]).startswith("unknown_service"):
            described = described.merge(Resource({"service.name": "nats"}))
        self._provider = TracerProvider(
            resource=described, id_generator=self._ids, shutdown_on_exit=False
        )
        exporter = _Monitored(OTLPSpanExporter(endpoint or None), report)
        self._provider.add_span_processor(
            BatchSpanProcessor(exporter, max_export_batch_size=_BATCH)
        )
        self._tracer = self._provider.get_tracer("pubsub")
        self._queue: Queue[Work | None] = Queue(MOST_WAITING)
        self._stopping = Event()
        self._thread = OwnedThread(target=self._run, name="spans")

    def start(self) -> None:
        """Start the thread. From now on, the threads of this process change more often."""
        sys.setswitchinterval(min(_SWITCH, sys.getswitchinterval()))
        self._thread.start()

    def put(self, work: Work) -> bool:
        """Create the spans that ``work`` returns in the thread; return False if there is too much
        other work."""
        try:
            self._queue.put_nowait(work)
        except Full:
            return False
        return True

    def stop(self, stopped: Callable[[], object]) -> None:
        """Send all spans, then call ``stopped`` in another thread. This can take half a minute if
        the collector does not answer."""
        OwnedThread(target=self._stop, args=(stopped,), name="last spans").start()

    def _stop(self, stopped: Callable[[], object]) -> None:
        self._stopping.set()
        self._queue.put(None)
        self._thread.join()
        self._provider.shutdown()
        stopped()

    def _run(self) -> None:
        while (work := self._queue.get()) is not None:
            began = time.perf_counter()
            try:
                for span in work():
                    self._record(span)
            except Exception:  # noqa: BLE001  this is the only thread for spans
                self.failed += 1
            self._stopping.wait((time.perf_counter() - began) * _REST)

    def _record(self, fields: SpanFields) -> None:
        """Create a span that has ended already."""
        context = None
        if fields.trace:
            parent = SpanContext(fields.trace, fields.parent, True, TraceFlags(TraceFlags.SAMPLED))
            context = set_span_in_context(NonRecordingSpan(parent))
        self._ids.span = fields.span
        span = self._tracer.start_span(
            _text(fields.name),
            context,
            SpanKind[fields.kind.upper()],
            _encodable(fields.attributes),
            start_time=fields.start,
        )
        for event in fields.events:
            span.add_event(event.name, _encodable(event.attributes), event.time)
        if fields.error:
            span.set_status(Status(StatusCode.ERROR, _text(fields.error)))
        span.end(fields.end)
