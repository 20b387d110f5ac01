"""Calls a function once after the events of a turn, however many of them ask for it.

A timer of 0 seconds does that on any reactor, but takes as long as storing dozens of messages. Our
epoll reactors have a list for such calls, see :mod:`pubsub.transport.epoll`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

__all__ = ["EndOfTurnCall"]


class EndOfTurnCall:
    """A call that can be planned again and again.

    :ivar is_planned: whether the call is still to come.
    """

    __slots__ = ("_calls", "_clock", "_function", "_timer", "is_planned")

    def __init__(self, clock: IReactorTime, function: Callable[[], object]) -> None:
        self._clock = clock
        self._function = function
        self._timer: IDelayedCall | None = None
        #: the reactor's list for the last turn in which this was planned
        self._calls: object = None
        self.is_planned = False

    def plan(self) -> None:
        """Call the function before the reactor waits again."""
        if self.is_planned:
            return
        self.is_planned = True
        calls = getattr(self._clock, "after_events", None)
        # once in each turn, or functions that plan each other would keep all events waiting
        if calls is None or calls is self._calls:
            self._timer = self._clock.callLater(0, self._call_late)
        else:
            self._calls = calls
            calls.append(self._call)

    def cancel(self) -> None:
        """Drop the call, if it is planned."""
        self.is_planned = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _call(self) -> None:
        if self.is_planned and self._timer is None:
            self.is_planned = False
            self._function()

    def _call_late(self) -> None:
        self._timer = None
        self._call()
