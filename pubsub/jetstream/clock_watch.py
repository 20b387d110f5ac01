"""Notices that the clock of the system was set.

Timers count on the monotonic clock. So one that waits for a time of day has to be planned again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.steps import Slices

__all__ = ["ClockWatch"]

#: Seconds between two comparisons of the clocks, and the smallest change that counts.
_INTERVAL = 1.0


class ClockWatch:
    """One timer for a server, which runs only while a callback waits.

    :param now: returns the time in nanoseconds since 1970.
    """

    def __init__(self, clock: IReactorTime, now: Callable[[], int], slices: Slices) -> None:
        self._clock, self._now, self._slices = clock, now, slices
        self._waiting: dict[Callable[[], object], None] = {}
        self._timer: IDelayedCall | None = None
        self._offset, self._was_set = 0.0, False

    def add(self, callback: Callable[[], object]) -> None:
        """Call a function once when the clock is set. Call this with each plan: the clock may be
        wrong for only a moment."""
        self._waiting[callback] = None
        self._compare()
        if self._timer is None:
            self._timer, self._was_set = self._clock.callLater(_INTERVAL, self._check), False

    def discard(self, callback: Callable[[], object]) -> None:
        """Forget a function. A call that is due already still happens."""
        self._waiting.pop(callback, None)
        if not self._waiting and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _compare(self) -> None:
        offset = self._now() / 1e9 - self._clock.seconds()
        if abs(offset - self._offset) >= _INTERVAL:
            self._offset, self._was_set = offset, True

    def _check(self) -> None:
        self._compare()
        if not self._was_set:
            self._timer = self._clock.callLater(_INTERVAL, self._check)
            return
        waiting, self._waiting, self._timer = self._waiting, {}, None
        for callback in waiting:
            self._slices.call(callback)
