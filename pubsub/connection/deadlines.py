"""The deadlines of all connections, on one timer.

Every connection has deadlines: for CONNECT, the next PING, the end of a stall, or a peer that does
not close. A delayed call of the reactor takes half a kilobyte and a closure; a :class:`Deadline`
takes less than 100 bytes, and all of them share one delayed call.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from heapq import heapify, heappop, heappush
from itertools import count, islice
from typing import Any

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from pubsub.values.links import TURN

__all__ = ["Deadline", "Deadlines"]

#: Cancelled entries stay in the heap until their time comes. If there are at least this many and
#: they are the majority, one pass removes them; for fewer, a pass is not worth its cost.
_SWEEP_AT = 512


#: Calls that :meth:`Deadlines.spread` makes in one turn: 16 checks of a certificate take 3 ms.
_AT_ONCE = 16


def _spread(rest: tuple[Deadlines, Callable[[Any], object], Iterator[Any]]) -> None:
    deadlines, function, arguments = rest
    batch = list(islice(arguments, _AT_ONCE))
    for argument in batch:
        function(argument)
    if len(batch) == _AT_ONCE:
        deadlines.add(0.0, _spread, rest)


def _nothing(_: Any) -> None:
    """The function of a cancelled deadline."""


#: the positions of the fields in a :class:`Deadline`
_WHEN, _NUMBER, _FUNCTION, _ARGUMENT = range(4)


class Deadline(list[Any]):
    """A call that is planned for a certain time, and can be cancelled.

    It is the list ``[when, number, function, argument]``: the heap compares lists without calling
    Python code, and each new connection changes its deadlines several times. The numbers are
    unique, so that functions are never compared.
    """

    __slots__ = ()

    @property
    def active(self) -> bool:
        """Whether the call is still planned: neither made nor cancelled."""
        return self[_FUNCTION] is not _nothing


class Deadlines:
    """Calls functions at their deadlines.

    :param clock: gives the time, and schedules one call for the earliest deadline.
    """

    _log = Logger()

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._heap: list[Deadline] = []
        self._numbers = count()
        self._cancelled = 0
        self._call: IDelayedCall | None = None
        self._running = False

    @property
    def clock(self) -> IReactorTime:
        """The clock of all deadlines."""
        return self._clock

    def __len__(self) -> int:
        """The number of planned calls."""
        return len(self._heap) - self._cancelled

    def add(self, delay: float, function: Callable[[Any], object], argument: Any) -> Deadline:
        """Call ``function(argument)`` in ``delay`` seconds. O(log n).

        To save memory, ``function`` should be a plain function, not a new bound method. If it
        raises an exception, that is logged, and other deadlines are not affected.
        """
        when = self._clock.seconds() + delay
        deadline = Deadline((when, next(self._numbers), function, argument))
        heap = self._heap
        heappush(heap, deadline)
        if heap[0] is deadline and not self._running:
            self._arm()
        return deadline

    def cancel(self, deadline: Deadline | None) -> None:
        """Cancel a deadline; no effect if it is past, cancelled or ``None``. O(1)."""
        if deadline is None or deadline[_FUNCTION] is _nothing:
            return
        deadline[_FUNCTION] = _nothing
        deadline[_ARGUMENT] = None
        self._cancelled += 1
        if self._cancelled > _SWEEP_AT and self._cancelled * 2 > len(self._heap):
            self._heap = [entry for entry in self._heap if entry[_FUNCTION] is not _nothing]
            heapify(self._heap)
            self._cancelled = 0

    def spread(self, function: Callable[[Any], object], arguments: Iterable[Any]) -> None:
        """Call ``function`` for each of ``arguments``: a few now, and a few in each later turn."""
        _spread((self, function, iter(arguments)))

    def stop(self) -> None:
        """Cancel all deadlines."""
        # the owner of a deadline must not keep its function alive
        for deadline in self._heap:
            deadline[_FUNCTION], deadline[_ARGUMENT] = _nothing, None
        self._heap.clear()
        self._cancelled = 0
        if self._call is not None and self._call.active():
            self._call.cancel()
        self._call = None

    def _arm(self) -> None:
        """Schedule :meth:`_run` for the earliest deadline, unless all are cancelled."""
        heap = self._heap
        # Most deadlines are cancelled. The reactor must not wake up for each of them.
        while heap and heap[0][_FUNCTION] is _nothing:
            heappop(heap)
            self._cancelled -= 1
        if not heap:
            return
        delay = max(0.0, heap[0][_WHEN] - self._clock.seconds())
        if self._call is not None and self._call.active():
            self._call.reset(delay)
        else:
            self._call = self._clock.callLater(delay, self._run)

    def _run(self) -> None:
        self._call = None
        self._running = True
        seconds = self._clock.seconds
        now = seconds()
        # thousands of connections may be due at the same time; the rest comes in the next turn
        end = now + TURN / 2
        try:
            while self._heap and self._heap[0][_WHEN] <= now and seconds() < end:
                deadline = heappop(self._heap)
                _, _, function, argument = deadline
                if function is _nothing:
                    self._cancelled -= 1
                    continue
                deadline[_FUNCTION] = _nothing
                deadline[_ARGUMENT] = None
                try:
                    function(argument)
                except Exception:  # noqa: BLE001 - one connection's trouble is not the others'
                    self._log.failure("A deadline failed")
        finally:
            self._running = False
            self._arm()
