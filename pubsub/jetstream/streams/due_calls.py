"""Makes the calls that waited for commits in their order, and many of them in several turns.

One slow sync ends the commits of many turns, and of many streams. Their answers together would
delay all other clients.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.steps import Slices, Steps

__all__ = ["DueCalls"]

#: When a call has waited for this many seconds, each step makes at least as many calls as were
#: added. Answers that take longer than their requests would otherwise fill the memory.
_OVERDUE = 1.0


class DueCalls:
    """The calls of one stream whose commits have ended.

    :param slices: divides the time of a turn among all streams.
    :ivar busy: whether calls are being made, or wait for a later turn.
    """

    _log = Logger()

    def __init__(self, slices: Slices, clock: IReactorTime) -> None:
        self._slices = slices
        self._seconds = clock.seconds
        #: each with the time at which it was added
        self._calls: deque[tuple[float, Callable[[], object]]] = deque()
        self.busy = False

    def add(self, calls: Iterable[Callable[[], object]]) -> None:
        """Make calls after all earlier ones: at once, as far as this turn has time."""
        now = self._seconds()
        for call in calls:
            self._calls.append((now, call))
        if self.busy:
            return
        self.busy = True
        slices = self._slices
        if slices.spare > 0:
            slices.spend(self._call_until(now + slices.spare) - now)
        if self._calls:
            slices.run(self._call_in_steps())
        else:
            self.busy = False

    def finish(self) -> None:
        """Make all remaining calls now, as there may be no later turn."""
        self._call_until(float("inf"))

    def _call_in_steps(self) -> Steps[None]:
        calls = self._calls
        left = len(calls)
        while calls:
            now = self._seconds()
            is_overdue = now - calls[0][0] > _OVERDUE
            self._call_until(now + TURN / 2)
            while is_overdue and len(calls) > left:
                self._call_until(now)
            if left := len(calls):
                yield
        self.busy = False

    def _call_until(self, end: float) -> float:
        """Make the first call, and further ones until a time; return the time after them."""
        calls, now = self._calls, None
        while calls and (now is None or now < end):
            try:
                calls.popleft()[1]()
            except Exception:  # noqa: BLE001  the other clients still need their answers
                self._log.failure("A call after a commit failed")
            now = self._seconds()
        return self._seconds() if now is None else now
