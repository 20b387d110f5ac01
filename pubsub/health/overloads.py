"""Reports what full queues refuse or drop, and whom they slow down: in the log, in a metric, and
in ``/healthz``."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Literal, NamedTuple, TypeAlias, get_args

from twisted.logger import Logger

from pubsub.health.recent_events import RecentEvents

__all__ = [
    "LOG_INTERVAL",
    "QUEUE_NAMES",
    "WARNING_DURATION",
    "Bottleneck",
    "OverloadEvent",
    "OverloadLog",
    "Overloads",
    "overloads_of",
]

#: The values of the metric's label. Each series exists from the start, so that Prometheus sees the
#: first refusal as an increase.
QueueName: TypeAlias = Literal[
    "account_lookups",
    "ack_confirmations",
    "batches",
    "direct_gets",
    "disk_reads",
    "monitoring",
    "mqtt_packets",
    "mqtt_publishes",
    "mqtt_retained",
    "publishes",
    "pulls",
    "system_requests",
]
QUEUE_NAMES: tuple[QueueName, ...] = get_args(QueueName)

#: Seconds between two log lines about one queue, and for which ``/healthz`` shows a refusal.
LOG_INTERVAL, WARNING_DURATION = 10.0, 30.0
#: The queues that the log names in one interval as the cause of pauses.
_MAX_LOGGED_CAUSES = 10
#: Characters of a queue's name in a warning, since a client chooses its own.
_MAX_NAME_LENGTH = 300
#: A refusal has to be cheap, so only a sample is traced to its clients: the first few in each log
#: interval, and then one in ``_STRIDE``. That is a prime, since clients often take turns.
_FIRST_SAMPLES, _STRIDE, _MAX_SAMPLES = 16, 61, 128


class OverloadEvent(NamedTuple):
    """What has happened, and to which account and stream, if any."""

    text: str
    account: str = ""
    stream: str = ""
    #: Whether clients were only slowed down.
    is_pause: bool = False


class Bottleneck(NamedTuple):
    """A queue that can slow down publishers; see :mod:`pubsub.connection.backpressure`."""

    #: Returns its size as a share of its limit.
    fill: Callable[[], float]
    #: Returns its name for a warning.
    describe: Callable[[], str]
    #: Whether it slows only the publishers of this server and its other workers.
    is_local: bool = False
    account: str = ""
    stream: str = ""


@dataclass
class _Refusals:
    last: float = -inf
    calls: int = 0
    #: The times and the clients of some; ``""`` for an unknown client.
    samples: deque[tuple[float, str]] = field(default_factory=lambda: deque(maxlen=_MAX_SAMPLES))


class Overloads:
    """The refusals of one server, except those of admission control, and what slows its clients.

    :ivar counts: the refusals since the start, by queue.
    :ivar identify: describes a sender in an account; see :mod:`pubsub.client.senders`.
    """

    _log = Logger()

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.counts: Counter[str] = Counter()
        self.identify: Callable[[str, object], str] = lambda account, sender: ""
        self._seconds = seconds
        self._events: RecentEvents[OverloadEvent, _Refusals]
        self._events = RecentEvents(seconds, WARNING_DURATION)
        #: The causes of pauses that were logged in this interval, and its end.
        self._logged: set[OverloadEvent] = set()
        self._interval_ends = -inf

    def add(
        self, queue: QueueName, event: OverloadEvent, count: int = 1, sender: object = None
    ) -> None:
        """Count refusals, and show them."""
        self.counts[queue] += count
        self.show(event, sender)

    def slowed(self, queue: Bottleneck, sender: object) -> None:
        """Show and log that a queue slows down a client, or those of another server."""
        text = f"Publishers are slowed down by {queue.describe()[:_MAX_NAME_LENGTH]}"
        self.show(event := OverloadEvent(text, queue.account, queue.stream, True), sender)
        if (now := self._seconds()) >= self._interval_ends:
            self._logged.clear()
            self._interval_ends = now + LOG_INTERVAL
        if event not in self._logged and len(self._logged) < _MAX_LOGGED_CAUSES:
            self._logged.add(event)
            self._log.warn("{text}{cause}", text=event.text, cause=self.cause(event))

    def show(self, event: OverloadEvent, sender: object) -> None:
        """Show a refusal in ``/healthz``."""
        refusals = self._events.get(event) or _Refusals()
        self._events.put(event, refusals)
        now, samples = self._seconds(), refusals.samples
        refusals.last = now
        refusals.calls += 1
        is_early = len(samples) < _FIRST_SAMPLES or now - samples[-_FIRST_SAMPLES][0] > LOG_INTERVAL
        if is_early or refusals.calls % _STRIDE == 0:
            samples.append((now, self.identify(event.account, sender)))

    def _busiest(self, event: OverloadEvent) -> str:
        refusals = self._events.get(event) or _Refusals()
        counts = Counter(it for at, it in refusals.samples if refusals.last - at <= LOG_INTERVAL)
        return max(counts, key=counts.__getitem__, default="")

    def cause(self, event: OverloadEvent) -> str:
        """The end of a warning that is shown: the client with the most refusals, if it is known."""
        client = self._busiest(event)
        role = "publisher" if event.is_pause else "refused client"
        return client and f"; the busiest {role} is {client}"

    def recent(self) -> list[OverloadEvent]:
        """The events that ``/healthz`` shows."""
        return [
            event._replace(text=event.text + self.cause(event)) for event, _ in self._events.items()
        ]

    def take(self) -> list[tuple[OverloadEvent, str]]:
        """Remove the events, and return them as arguments for :meth:`show` in another worker."""
        taken = [(event, self._busiest(event)) for event, _ in self._events.items()]
        self._events.clear()
        return taken


def overloads_of(server: object) -> Overloads | None:
    """Those of an ``IServerAccess``. They are no part of that interface, which others implement."""
    return getattr(server, "overloads", None)


class OverloadLog:
    """Logs at a limited rate that something was refused or dropped, and counts it.

    :param seconds: returns the time in seconds.
    :param source: begins each line.
    :ivar overloads: those of the server; ``None`` outside of one.
    """

    _log = Logger()

    def __init__(
        self,
        seconds: Callable[[], float],
        source: str,
        overloads: Overloads | None = None,
        account: str = "",
        stream: str = "",
    ) -> None:
        self.overloads = overloads
        self._seconds, self._source = seconds, source
        self._account, self._stream = account, stream
        #: By text, the time of its last line, and the total count.
        self._events: dict[str, tuple[float, int]] = {}

    def add(self, queue: QueueName, text: str, count: int = 1, sender: object = None) -> None:
        """Count an event, and log it unless that was done recently.

        :param text: says what happened. It is kept, so it must not contain a client's input.
        :param sender: see :func:`pubsub.client.senders.describe_sender`.
        """
        self.count(queue, text, count, sender)
        logged, total = self._events.get(text, (-inf, 0))
        now, total = self._seconds(), total + count
        if now - logged >= LOG_INTERVAL:
            logged = now
            line = "{source} is overloaded: {text} ({total} so far){cause}"
            self._log.warn(
                line, source=self._source, text=text, total=total, cause=self.cause(text)
            )
        self._events[text] = logged, total

    def count(self, queue: QueueName, text: str, count: int = 1, sender: object = None) -> None:
        """The same as :meth:`add` for a caller that writes its own log line."""
        if self.overloads is not None:
            self.overloads.add(queue, self._event(text), count, sender)

    def cause(self, text: str) -> str:
        """The end of a log line about the event that was just counted."""
        return "" if self.overloads is None else self.overloads.cause(self._event(text))

    def _event(self, text: str) -> OverloadEvent:
        return OverloadEvent(f"{self._source} is overloaded: {text}", self._account, self._stream)
