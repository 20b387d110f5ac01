"""Tells whether a message was sent before some moment, also behind hubs and gateways.

Theory of operation. What precedes the PONG for a PING is *late*: it may be older than that PING.
A server in between merges several senders, of which one may be delayed. So a request precedes the
PING, and that server fences its own sources in turn (:mod:`pubsub.cluster.relay` lists them). Until
they have all answered, it labels the messages that it passes on.

======================  =========================================================================
signal                  meaning
======================  =========================================================================
``fence,NUMBER,HOPS``   a request; the numbers of a connection rise
``fencing,NUMBER``      precedes the PONG, if there are further sources
``late,NUMBER``         the next messages are late for this request and all after it; 0 for none
``fenced,NUMBER``       no more message is late for this request
======================  =========================================================================

A nats-server or an earlier release ignores the request, so its PONG ends the fence. There are no
tokens and no timeouts: a source stays fenced until it answers, or its connection ends.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pubsub.cluster.round_trips import SynchronizedConnection

__all__ = ["HOPS", "FenceRequest", "ReceivedFences", "SentFences"]

#: The servers that a request may pass. Leaf connections of different accounts can form a cycle.
HOPS: Final = 6
#: The requests of one connection that are passed on at a time: one for each stream of a site.
_MAX_OPEN: Final = 1 << 14


@dataclass(eq=False)
class FenceRequest:
    """One fence on one connection."""

    number: int
    #: called when one of the flags has changed
    changed: Callable[[], object]
    has_pong: bool = False
    #: whether sources behind the other server have not answered yet
    is_relayed: bool = False
    #: whether the messages that arrive now are late
    is_late: bool = True

    @property
    def is_open(self) -> bool:
        """Whether further messages may be late."""
        return self.is_relayed or not self.has_pong


class SentFences:
    """The open requests of this server on one connection."""

    def __init__(self, connection: SynchronizedConnection) -> None:
        self._connection = connection
        self._open: dict[int, FenceRequest] = {}
        self._count = self._late = 0

    def send(self, changed: Callable[[], object], hops: int) -> FenceRequest:
        """Fence the connection, and those of so many servers behind it."""
        self._count += 1
        request = self._open[self._count] = FenceRequest(self._count, changed)
        if hops:
            self._connection.signal(b"fence,%d,%d" % (request.number, hops - 1))
        self._connection.synchronize().addCallback(self._pong_received, request)
        return request

    def _pong_received(self, _: None, request: FenceRequest) -> None:
        if request.is_open:
            request.has_pong = True
            self._update(request)

    def received(self, verb: bytes, number: int) -> None:
        """Handle a signal other than a request."""
        if verb == b"late":
            self._late = number
            for each in [*self._open.values()]:
                if each.has_pong and each.is_late != (0 < number <= each.number):
                    self._update(each)
        elif (request := self._open.get(number)) is not None:
            request.is_relayed = verb == b"fencing"
            self._update(request)

    def _update(self, request: FenceRequest) -> None:
        is_late_behind = request.is_relayed and 0 < self._late <= request.number
        request.is_late = is_late_behind or not request.has_pong
        if not request.is_open:
            del self._open[request.number]
        request.changed()

    def close(self) -> None:
        """End all requests, since nothing more arrives."""
        requests, self._open = self._open, {}
        for each in requests.values():
            each.has_pong, each.is_relayed, each.is_late = True, False, False
            each.changed()


class ReceivedFences:
    """The open requests of the other server on one connection."""

    def __init__(self, connection: SynchronizedConnection) -> None:
        self._connection = connection
        #: by the number of a request: how many sources it waits for
        self._open: dict[int, int] = {}
        #: by source and by that number, in order
        self._passed: dict[object, dict[int, FenceRequest]] = {}
        self._late = 0

    def __bool__(self) -> bool:
        return bool(self._open)

    def add(self, number: int, sources: Sequence[SynchronizedConnection], hops: int) -> None:
        """Pass a request on."""
        if not sources or number in self._open or len(self._open) >= _MAX_OPEN:
            return
        self._connection.signal(b"fencing,%d" % number)
        self._open[number] = len(sources)
        for each in sources:
            request = each.sent_fences.send(partial(self._changed, number, each), hops)
            self._passed.setdefault(each, {})[number] = request
        self._connection.renew_sender_reports()

    def _changed(self, number: int, source: SynchronizedConnection) -> None:
        if not (requests := self._passed[source])[number].is_open:
            del requests[number]
            if not requests:
                del self._passed[source]
            self._open[number] -= 1
            if not self._open[number]:
                del self._open[number]
                self._connection.signal(b"fenced,%d" % number)
        self._connection.renew_sender_reports()

    def sender_changed(self, sender: object) -> None:
        """Label the next messages."""
        late = 0
        for number, request in reversed(self._passed.get(sender, {}).items()):
            if not request.is_late:
                # nor are they for an earlier one
                break
            late = number
        if late != self._late:
            self._late = late
            self._connection.signal(b"late,%d" % late)
