"""Twisted's epoll reactor with another order of events, see :mod:`pubsub.transport.reactor`.

Importing this module fails on systems without epoll.
"""

from __future__ import annotations

import select
import time
from collections import OrderedDict, deque
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.epollreactor import EPollReactor
from twisted.logger import Logger
from twisted.python import log

from pubsub.values.links import TURN

__all__ = ["PubSubEPollReactor"]

_log = Logger()

_READING = select.EPOLLIN | select.EPOLLRDHUP
_ENDED = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
#: The number of bytes to read from a connection if a turn has no time for more.
_SHORT = 128
#: With at least this number of ready connections, those short reads take much of a turn.
_CROWD = 32
#: The most bytes of the other reads in such a turn: the router in Python needs 4 ms for 64 KiB of
#: tiny messages.
_PART = 16384
#: reported only if Twisted has asked for them, for example after output that had to wait
_WANTED = _READING | select.EPOLLOUT


class PubSubEPollReactor(EPollReactor):
    """Twisted's epoll reactor with a time limit for new data in each turn, and one for connections
    that have ended."""

    # Delays must not depend on the wall clock: otherwise, a device that sets its clock back by
    # a day would not connect to its hub for a day.
    seconds = staticmethod(time.monotonic)

    def __init__(self) -> None:
        #: ended connections that a turn had no time for: by descriptor, with their events
        self.postponed: OrderedDict[int, tuple[Any, int]] = OrderedDict()
        #: the number of open connections that were read as usual in busy turns
        self._passed = 0
        #: The functions to call after the events of this turn, before any timer. They may add
        #: further ones. Each turn has a new list; between turns, this is ``None``.
        self.after_events: list[Callable[[], object]] | None = None
        super().__init__()  # type: ignore[no-untyped-call]

    def postpone(self, descriptor: int, event: int) -> None:
        """Serve an ended connection in a later turn.

        Until then, epoll does not report it, since it would take long to report thousands of
        them in each turn.
        """
        selectable = self._selectables.get(descriptor)
        if selectable is None:
            return
        if descriptor not in self.postponed:
            self.postponed[descriptor] = selectable, event
        elif not event & _WANTED:
            # epoll reports the loss of a connection once more
            return
        self._poller.modify(descriptor, select.EPOLLONESHOT)

    def resume(self, descriptor: int) -> None:
        """Let epoll report a postponed connection again, if it is still open."""
        event = _READING if descriptor in self._reads else 0
        event |= select.EPOLLOUT if descriptor in self._writes else 0
        if event:
            self._poller.modify(descriptor, event)

    def _add(self, *arguments: Any) -> None:
        """Also wait for the end of the input, which Twisted recognizes by reading."""
        super()._add(*arguments[:4], *map(_with_end, arguments[4:]))  # type: ignore[no-untyped-call]

    def _remove(self, *arguments: Any) -> None:
        super()._remove(*arguments[:4], *map(_with_end, arguments[4:]))  # type: ignore[no-untyped-call]

    def doPoll(self, timeout: float | None) -> None:
        """Wait for events, process them, and make the calls of :attr:`after_events`."""
        calls = self.after_events = []
        try:
            self._poll(timeout)
        finally:
            self.end_turn(calls)
            self.after_events = None

    doIteration = doPoll

    def end_turn(self, calls: list[Callable[[], object]]) -> None:
        """Make the calls of :attr:`after_events`."""
        for call in calls:
            try:
                call()
            except Exception:  # noqa: BLE001  as for a timer, the other calls are still due
                _log.failure("A call at the end of a turn failed")
        calls.clear()

    def _poll(self, timeout: float | None) -> None:
        """Wait for events, and process them; those of ended connections last.

        When a network fails, thousands of connections end at once.
        """
        selectables, postponed = self._selectables, self.postponed
        count = len(selectables)
        if postponed:
            timeout = 0
        events = self._poller.poll(-1 if timeout is None else timeout, count or -1)
        endings = deque(each for each in events if each[1] & _ENDED)
        self._serve_open([each for each in events if not each[1] & _ENDED])
        end = time.monotonic() + TURN / 2
        while postponed or endings:
            if postponed:
                descriptor, (selectable, event) = postponed.popitem(last=False)
                if selectables.get(descriptor) is selectable:
                    self._serve(descriptor, event)
                    self.resume(descriptor)
            else:
                descriptor, event = endings.popleft()
                self._serve(descriptor, event)
            if time.monotonic() >= end:
                break
        for descriptor, event in endings:
            self.postpone(descriptor, event)

    def _serve_open(self, events: list[tuple[int, int]]) -> None:
        """Process the events of open connections. When the time is over, read only a little from
        the others, which come first in the next turn.

        So a client that sends a PING does not have to wait for a hundred others that publish as
        fast as they can.
        """
        first, self._passed = self._passed, 0
        end = time.monotonic() + TURN / 2
        serve = self._serve if len(events) < _CROWD else partial(self._serve_part, _PART)
        for number, (descriptor, event) in enumerate(events[first:], first + 1):
            serve(descriptor, event)
            if time.monotonic() >= end and number < len(events):
                self._passed = number
                self.serve_briefly(events[number:])
                break
        self.serve_briefly(events[:first])

    def serve_briefly(self, events: list[tuple[int, int]]) -> None:
        """Process events, but read only a few bytes from each connection.

        :param events: descriptors with their events.
        """
        for descriptor, event in events:
            self._serve_part(_SHORT, descriptor, event)

    def _serve_part(self, size: int, descriptor: int, event: int) -> None:
        """Process an event, but read at most ``size`` bytes.

        A TLS handshake has a pace of its own, where each piece of a message would wait anew.
        """
        selectable: Any = self._selectables.get(descriptor)
        protocol = getattr(selectable, "protocol", None)
        if not hasattr(selectable, "bufferSize") or getattr(protocol, "is_paced", False):
            self._serve(descriptor, event)
            return
        usual, selectable.bufferSize = selectable.bufferSize, size
        try:
            self._serve(descriptor, event)
        finally:
            selectable.bufferSize = usual

    def _serve(self, descriptor: int, event: int) -> None:
        selectable = self._selectables.get(descriptor)
        if selectable is None:
            return
        if getattr(selectable, "has_log_prefix", True):
            log.callWithLogger(selectable, self._doReadOrWrite, selectable, descriptor, event)
        else:
            self._doReadOrWrite(selectable, descriptor, event)  # type: ignore[no-untyped-call]


def _with_end(event: int) -> int:
    return _READING if event == select.EPOLLIN else event
