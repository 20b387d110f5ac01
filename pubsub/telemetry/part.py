"""The server part that exports spans: ``parts: [ { plugin: opentelemetry } ]``.

It subscribes to the reports about traced messages (``msg_trace`` of each account), and observes the
log for slow operations. In a cluster, each report reaches one of the servers with this part.
"""

from __future__ import annotations

import difflib
import os
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, cast
from urllib.parse import urlsplit
from urllib.request import getproxies

from twisted.internet.defer import Deferred
from twisted.logger import Logger, globalLogPublisher
from zope.interface import implementer

from pubsub.config.durations import parse_duration
from pubsub.errors import BackendUnavailable, InvalidOption
from pubsub.monitor.metrics.pauses import PauseMeter
from pubsub.part_interfaces import IServerPartPlugin
from pubsub.parts.part import ServerPart
from pubsub.runtime.extensions import advice_for_extra
from pubsub.runtime.threads import current_owner
from pubsub.steps import NOTICEABLE, report_operation
from pubsub.telemetry.spans import SpanFields, convert_report
from pubsub.transport.connect import resolve
from pubsub.values.addresses import is_address
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from collections.abc import Sequence

    from twisted.logger import ILogObserver

    from pubsub.interfaces import IInternalClient, InternalMessage, IServerAccess
    from pubsub.part_interfaces import IServerPart
    from pubsub.telemetry.exporter import SpanThread

__all__ = ["OpenTelemetryPlugin", "TelemetryOptions", "TelemetryPart", "read_telemetry"]

#: Of several servers, one gets each report.
_QUEUE = b"opentelemetry"
#: Maximum size of a report in bytes; one with 1000 deliveries has some 150 kB.
_LARGEST = 1 << 20
#: Maximum seconds for sending the last spans when the server stops.
_LAST = 5.0
#: The part of them for the address of the collector: a DNS outage must not delay a shutdown.
_DNS_TIMEOUT = 0.5
#: Seconds between two warnings about dropped reports.
_QUIET_LOG = 60.0
#: the path of spans in OTLP over HTTP
_PATH = "/v1/traces"


class TelemetryOptions(NamedTuple):
    """The options of the part."""

    #: the URL for spans; ``""``: that of the environment, or of a collector on this machine
    endpoint: str = ""
    #: ``""``: that of the environment, or else ``nats``
    service_name: str = ""
    #: seconds from which on an operation has a span
    slow: float = 0.1


def read_telemetry(options: Mapping[str, Any]) -> TelemetryOptions:
    """Parse the options.

    :raises pubsub.errors.InvalidOption: one is unknown or invalid.
    """
    known = TelemetryOptions._fields
    for key, value in options.items():
        if key not in known:
            near = difflib.get_close_matches(key, known, n=1) or known
            raise InvalidOption(f"opentelemetry: unknown option {key!r}; try {', '.join(near)}")
        if not isinstance(value, str) or not value:
            raise InvalidOption(f"opentelemetry: {key} must be a string, not {value!r}")
    fields = dict(options)
    if "endpoint" in fields:
        fields["endpoint"] = _endpoint(fields["endpoint"])
    if "slow" in fields:
        fields["slow"] = _slow(fields["slow"])
    return TelemetryOptions(**fields)


def _collector_host(options: TelemetryOptions) -> str:
    """Return the host that the exporter connects to; ``""`` if that is the default or a proxy."""
    if getproxies().keys() - {"no"}:
        return ""
    variables = (os.environ.get(f"OTEL_EXPORTER_OTLP_{each}ENDPOINT") for each in ("TRACES_", ""))
    with suppress(ValueError):
        return urlsplit(options.endpoint or next(filter(None, variables), "")).hostname or ""
    return ""


def _endpoint(text: str) -> str:
    """Return the URL for spans; the path may be left out."""
    url = urlsplit(text)
    if url.scheme not in ("http", "https") or not url.netloc:
        raise InvalidOption(f"opentelemetry: endpoint is {text!r}; it must be an http or https URL")
    return url._replace(path=_PATH).geturl() if url.path in ("", "/") else text


def _slow(text: str) -> float:
    try:
        seconds = parse_duration(text)
    except ValueError:
        seconds = 0.0
    if seconds < NOTICEABLE:
        least = f"{NOTICEABLE * 1000:g}ms"
        raise InvalidOption(
            f"opentelemetry: slow is {text!r}; it must be a duration of at least {least}"
        )
    return seconds


@implementer(IServerPartPlugin)
class OpenTelemetryPlugin:
    """Creates the part."""

    name = "opentelemetry"

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> IServerPart:
        """Create the part.

        :raises pubsub.errors.InvalidOption: an option is invalid.
        :raises pubsub.errors.BackendUnavailable: the library is not installed.
        """
        read = read_telemetry(options)
        try:
            from pubsub.telemetry.exporter import SpanThread
        except ImportError as error:
            raise BackendUnavailable(
                f"the part opentelemetry needs the library of OpenTelemetry ({error}): "
                f"{advice_for_extra('opentelemetry')}"
            ) from None
        return TelemetryPart(read, server, SpanThread)


class TelemetryPart(ServerPart):
    """Passes reports and slow operations to a thread, which exports them.

    :param create_thread: creates the thread.
    :ivar dropped: the number of reports and operations that were too many for the thread, since the
        last warning.
    """

    name = "opentelemetry"
    _log = Logger()

    def __init__(
        self, options: TelemetryOptions, server: IServerAccess, create_thread: type[SpanThread]
    ) -> None:
        self.dropped = 0
        self._failures_logged = 0
        self._log_after = 0.0
        self._options = options
        self._server = server
        self._create_thread = create_thread
        self._thread: SpanThread | None = None
        #: by account: the subject of its reports, and the client that receives them
        self._clients: dict[str, tuple[str, IInternalClient]] = {}
        late = partial(report_operation, "turn of the reactor")
        self._pauses = PauseMeter(server.clock, late=late)
        self._observer = cast("ILogObserver", self._observe)
        self._owner = current_owner()

    def open(self) -> None:
        """Start the thread, and subscribe."""
        options, server = self._options, self._server
        resource = {"service.instance.id": server.server_id}
        if options.service_name:
            resource["service.name"] = options.service_name
        self._thread = self._create_thread(options.endpoint, resource, self._export_changed)
        self._thread.start()
        server.accounts.listen(self._account_changed)
        for name in server.accounts.names():
            self._account_changed(name)
        globalLogPublisher.addObserver(self._observer)

    def tick(self) -> None:
        """Continue to measure the turns of the reactor, and log how much was dropped."""
        self._pauses.extend()
        now = self._server.clock.seconds()
        if self.dropped and now >= self._log_after:
            self._log_after = now + _QUIET_LOG
            self._log.warn(
                "OpenTelemetry: {dropped} reports about messages were dropped, because there are "
                "too many: reduce the sampling of msg_trace",
                dropped=self.dropped,
            )
            self.dropped = 0
        failed = self._thread.failed if self._thread is not None else 0
        if failed > self._failures_logged and now >= self._log_after:
            self._log_after = now + _QUIET_LOG
            self._log.warn(
                "OpenTelemetry: {count} reports could not be converted to spans",
                count=failed - self._failures_logged,
            )
            self._failures_logged = failed

    def close(self) -> Deferred[None] | None:
        """Export the last spans."""
        thread, self._thread = self._thread, None
        if thread is None:
            return None
        self._pauses.stop()
        globalLogPublisher.removeObserver(self._observer)
        self._server.accounts.stop_listening(self._account_changed)
        for _, client in self._clients.values():
            client.close()
        self._clients.clear()
        done: Deferred[None] = Deferred()
        reactor: Any = self._server.clock
        late = reactor.callLater(_LAST, done.callback, None)

        def stopped() -> None:
            if late.active():
                late.cancel()
                done.callback(None)

        def unresolved(_: object) -> None:
            if late.active():
                self._log.warn("The last spans are lost: DNS has no address for the collector")
                stopped()

        thread.stop(lambda: reactor.callFromThread(stopped))
        if (host := _collector_host(self._options)) and not is_address(host):
            lookup = resolve(reactor, host).addTimeout(_DNS_TIMEOUT, reactor).addErrback(unresolved)
            done.addCallback(lambda _: lookup.cancel())
        return done

    def _export_changed(self, fails: bool) -> None:
        """Log the result of an export. Called in a thread."""
        log = self._log.warn if fails else self._log.info
        text = "Cannot export spans" if fails else "Exporting spans again"
        reactor: Any = self._server.clock
        reactor.callFromThread(log, "OpenTelemetry: {text}", text=text)

    # messages

    def _account_changed(self, name: str) -> None:
        """Subscribe to the subject of the account's reports."""
        account = self._server.accounts.find(name)
        trace = account.trace if account is not None else None
        subject = trace.destination if trace is not None else ""
        before, client = self._clients.get(name, ("", None))
        if subject == before:
            return
        if client is not None:
            del self._clients[name]
            client.close()
        if subject:
            client = self._server.internal_client(name)
            self._clients[name] = (subject, client)
            client.subscribe(subject.encode("utf-8", "surrogateescape"), self._received, _QUEUE)

    def _received(self, message: InternalMessage) -> None:
        if len(message.payload) <= _LARGEST:
            encoding = get_header(message.headers, b"Content-Encoding") or b""
            self._put(partial(convert_report, message.payload, encoding, _new_id))

    # operations

    def _observe(self, event: Mapping[str, Any]) -> None:
        """Look for slow operations in the log. Called in any thread."""
        seconds = event.get("seconds") if current_owner() is self._owner else None
        if event.get("log_namespace") != report_operation.__module__ or seconds is None:
            return
        if seconds >= self._options.slow:
            end = time.time_ns()
            start = end - round(seconds * 1e9)
            details = {f"nats.{key}": value for key, value in (event["details"] or {}).items()}
            span = SpanFields(event["operation"], start, end, attributes=details)
            self._put(partial(_alone, span))

    def _put(self, work: partial[Sequence[SpanFields]]) -> None:
        if self._thread is not None and not self._thread.put(work):
            self.dropped += 1


def _alone(span: SpanFields) -> Sequence[SpanFields]:
    return (span,)


def _new_id() -> int:
    from random import getrandbits

    return getrandbits(64) or 1
