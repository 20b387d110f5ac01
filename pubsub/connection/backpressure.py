"""Slows down the clients that publish faster than a queue drains.

A queue is the output of a client or a link, or the messages that wait for a stream. The router
reports who fills it (:mod:`pubsub.router.python.backpressure`). There is one rule: **a client that
adds to a full queue waits until the queue has room, but no longer than those bytes take at**
:data:`MIN_RATE`. A queue that makes no progress does not count as full, since waiting is useless.

A link is never paused, because others share it. Its other end gets a signal instead (for the format
see :mod:`pubsub.cluster.relay`), and applies the rule to the messages for that subscription::

    full,ACCOUNT,PATTERN    begins or renews the state; both fields are hexadecimal
    room,ACCOUNT,PATTERN    ends it

An empty account stands for all that the link carries.

**A slow client slows only the publishers of its own server,** or it would set the pace of a feed
for its subscribers everywhere. So its signal goes only to other workers. It ends with ``,client``,
and stays among them. ``stall_remote_publishers`` treats a client like any other queue.

Each pause and each signal names its cause in the log and in ``/healthz``.

This needs no cluster level: earlier releases and nats-server ignore the signals.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from pubsub.health.overloads import Bottleneck
from pubsub.router.subjects import matches

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadlines
    from pubsub.interfaces import ILink

__all__ = [
    "FULL",
    "MIN_RATE",
    "PROGRESS_TIMEOUT",
    "READS",
    "WORKER_ROUTE_FULL",
    "Fill",
    "FullSignals",
    "Pause",
    "RemoteQueues",
]

#: Returns the size of a queue as a share of its limit; 0 if the queue is gone or makes no progress.
Fill = Callable[[], float]

#: A queue is full above this share of its limit, as in nats-server.
FULL = 0.75
#: The same for the clients of other servers. The rest is for the messages in flight: the link to
#: this server may be full, too.
_FULL_FOR_LINKS = 0.125
#: A client slows the publishers of other workers almost as late as those of its own. That is safe
#: as the routes between workers are full early: the rest of its limit holds five of them.
_FULL_FOR_WORKERS, WORKER_ROUTE_FULL = 2 / 3, 1 / 16
#: The bytes per second that a paused client can still publish; a little less than in nats-server.
MIN_RATE = 4_000_000
#: Seconds for which a socket may accept nothing, and still count as making progress. The kernel
#: makes room in steps of over a megabyte.
PROGRESS_TIMEOUT = 1.0
#: The pattern for all pulls and direct gets; see :mod:`pubsub.connection.read_window`. With its
#: empty token, it is that of no subscription.
READS = b"$JS..READS"
#: Seconds between two checks of a full queue, so that a fast reader does not run dry.
_POLL_INTERVAL = 0.002
#: Seconds after which further messages renew a signal, and after which it expires.
_RENEWAL, _LIFETIME = 0.5, 2.0
#: The most subscriptions of a link with a signal in force. Each report searches them.
_MAX_SIGNALS = 64
#: The fields are bounded, so that a signal fits into a control line.
_SIGNAL = re.compile(rb"(full|room),((?:[0-9a-f]{2}){0,128}),((?:[0-9a-f]{2}){1,256})(,client)?")


class Pause:
    """One pause of a client.

    :param ended: called with its length in seconds.
    """

    def __init__(self, deadlines: Deadlines, ended: Callable[[float], object]) -> None:
        self._deadlines, self._ended = deadlines, ended
        self._began = self._earliest_end = deadlines.clock.seconds()
        #: until when to wait for each queue; several slow readers delay no more than one
        self._ends: dict[Fill, float] = {}
        deadlines.add(_POLL_INTERVAL, Pause._check, self)

    def last(self, seconds: float) -> None:
        """Last at least so long."""
        self._earliest_end = max(self._earliest_end, self._began + seconds)

    def add(self, fill: Fill, size: int) -> None:
        """Wait for a full queue, to which the client has added ``size`` bytes."""
        self._ends[fill] = self._ends.get(fill, self._began) + size / MIN_RATE

    def _check(self) -> None:
        now = self._deadlines.clock.seconds()
        if now < self._earliest_end or any(
            now < end and fill() > FULL for fill, end in self._ends.items()
        ):
            self._deadlines.add(_POLL_INTERVAL, Pause._check, self)
        else:
            self._ended(now - self._began)


@dataclass
class _SentSignal:
    """When a signal was last sent, and the queues that have needed it since."""

    time: float
    #: The share of their limits at which it ends.
    threshold: float
    fills: dict[Fill, None] = field(default_factory=dict)


class FullSignals:
    """Tells another server which of its messages go to full queues."""

    def __init__(self, deadlines: Deadlines, send: Callable[[bytes], object]) -> None:
        self._deadlines, self._send = deadlines, send
        #: by the fields of the signal; a check is planned unless this is empty
        self._sent: dict[bytes, _SentSignal] = {}

    def add(self, fill: Fill, account: str, pattern: bytes, *, is_local: bool = False) -> bool:
        """Note that the other server has added to a queue through this subscription; return whether
        a signal is in force."""
        threshold = _FULL_FOR_WORKERS if is_local else _FULL_FOR_LINKS
        if fill() <= threshold:
            return False
        fields = f"{_hex(account)},{pattern.hex()}{',client' * is_local}".encode()
        now, sent = self._deadlines.clock.seconds(), self._sent.get(fields)
        if sent is None:
            if len(self._sent) >= _MAX_SIGNALS or not _SIGNAL.fullmatch(b"full," + fields):
                return False
            if not self._sent:
                self._deadlines.add(_POLL_INTERVAL, FullSignals._check, self)
        if sent is None or now >= sent.time + _RENEWAL:
            sent = self._sent[fields] = _SentSignal(now, threshold)
            self._send(b"full," + fields)
        sent.fills[fill] = None
        return True

    def _check(self) -> None:
        now = self._deadlines.clock.seconds()
        for fields, sent in [*self._sent.items()]:
            if now >= sent.time + _LIFETIME or all(f() <= sent.threshold for f in sent.fills):
                del self._sent[fields]
                self._send(b"room," + fields)
        if self._sent:
            self._deadlines.add(_POLL_INTERVAL, FullSignals._check, self)


@dataclass(eq=False)
class _RemoteQueue:
    """A full queue behind a link, and when its signal expires."""

    seconds: Callable[[], float]
    describe_link: Callable[[], str]
    end: float = 0.0

    def describe(self) -> str:
        return f"a queue behind {self.describe_link()}, whose other end names it"

    def fill(self) -> float:
        return float(self.seconds() < self.end)


class RemoteQueues:
    """The subscriptions whose queues another server has signalled as full.

    :param describe_link: returns the name of the link to that server.
    """

    def __init__(
        self, seconds: Callable[[], float], describe_link: Callable[[], str] = str
    ) -> None:
        self._seconds, self._describe_link = seconds, describe_link
        #: by hexadecimal account, pattern, and whether it is a client's
        self._queues: dict[tuple[str, bytes, bool], _RemoteQueue] = {}

    def __bool__(self) -> bool:
        return bool(self._queues)

    def received(self, signal: bytes) -> bool:
        """Handle a signal; return whether it is one about a queue."""
        if (found := _SIGNAL.fullmatch(signal)) is None:
            return False
        key = found[2].decode(), bytes.fromhex(found[3].decode()), bool(found[4])
        if found[1] == b"room":
            if key in self._queues:
                self._queues.pop(key).end = float("-inf")
        elif key in self._queues or len(self._queues) < _MAX_SIGNALS:
            new = _RemoteQueue(self._seconds, self._describe_link)
            self._queues.setdefault(key, new).end = self._seconds() + _LIFETIME
        return True

    def request_reports(self, link: ILink | None) -> None:
        """Let the router report the publishers of the link while a signal is in force."""
        if link is not None:
            link.report_all_output(bool(self))

    def report(self, publisher: object, size: int, account: str, subject: bytes) -> None:
        """Slow down a publisher if its message goes to one of the queues."""
        if self._queues and hasattr(publisher, "slow_down"):
            for queue, pattern in self.matching(account, subject):
                publisher.slow_down(queue, size, account, pattern)

    def matching(self, account: str, subject: bytes) -> list[tuple[Bottleneck, bytes]]:
        """The queues that a message goes to, with their patterns."""
        name = _hex(account)
        return [
            (Bottleneck(queue.fill, queue.describe, is_local), pattern)
            for (owner, pattern, is_local), queue in self._queues.items()
            if owner in ("", name)
            and (pattern == READS if subject == READS else matches(subject, pattern))
        ]


def _hex(account: str) -> str:
    return account.encode("utf-8", "surrogateescape").hex()
