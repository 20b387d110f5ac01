"""One open dashboard: the table that it shows, and when the table is sent again."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeAlias

from twisted.internet.defer import CancelledError
from twisted.logger import Logger

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IDelayedCall, IReactorTime
    from twisted.python.failure import Failure

    from pubsub.monitor.dashboard.viewer import Viewer
    from pubsub.steps import Slices, Steps

__all__ = ["FIRST", "INTERVAL", "Session", "View"]

#: Returns the current content of a table, in steps.
View: TypeAlias = "Callable[[], Steps[dict[str, Any]]]"

#: Seconds from the first to the second update, with which the rates appear.
FIRST = 1.0
#: Seconds between later updates.
INTERVAL = 2.0
#: The part of a core that the updates of one viewer may need. Those of long tables come less often.
_SHARE = 0.01


class Session:
    """Sends the table of one viewer again and again.

    :param slices: runs the work in steps.
    :param seconds: measures the work by its CPU time.
    """

    _log = Logger()

    def __init__(
        self,
        viewer: Viewer,
        view: View,
        slices: Slices,
        clock: IReactorTime,
        seconds: Callable[[], float] = time.thread_time,
        event: str = "table",
    ) -> None:
        self.viewer = viewer
        self._view, self._event = view, event
        self._slices = slices
        self._clock = clock
        self._seconds = seconds
        self._interval = FIRST
        self._next: IDelayedCall | None = None
        self._work: Deferred[None] | None = None

    def start(self) -> None:
        """Send the table for the first time."""
        self._next = None
        self._work = work = self._slices.run(self._update())
        work.addErrback(self._failed)

    def stop(self) -> None:
        """Send nothing more."""
        if self._next is not None:
            self._next.cancel()
            self._next = None
        if self._work is not None:
            self._work.cancel()

    def _update(self) -> Steps[None]:
        steps, spent, start = self._view(), 0.0, self._seconds()
        while True:
            try:
                waiting = next(steps)
            except StopIteration as end:
                self.viewer.send(self._event, end.value)
                break
            # only the time of the steps counts, not that between them
            spent += self._seconds() - start
            yield waiting
            start = self._seconds()
        spent += self._seconds() - start
        self._next = self._clock.callLater(max(self._interval, spent / _SHARE), self.start)
        self._interval = INTERVAL

    def _failed(self, reason: Failure) -> None:
        if not reason.check(CancelledError):
            self._log.failure("Error in the dashboard", failure=reason)
            self.viewer.abort()
