"""Threads beside the reactor's pool, for work that must neither occupy it nor wait for it."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from pubsub.threads import OwnedThread

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorFromThreads

__all__ = ["PatientThreads"]

#: Seconds of one turn of the reactor for results: the other clients wait so long.
_SLICE = 0.0003


class PatientThreads:
    """A few threads, which start when they are needed.

    The process can end while they work: everything that they do can be interrupted, as a crash
    would.

    :param reactor: gets the results.
    :param name: that of the threads.
    """

    def __init__(
        self, reactor: IReactorFromThreads, count: int, name: str = "pubsub archive"
    ) -> None:
        self._name = name
        self._reactor = reactor
        self._count = count
        self._started = 0
        self._work: SimpleQueue[tuple[Any, ...] | None] = SimpleQueue()
        self._results: deque[tuple[Callable[[Any], object], object]] = deque()
        #: whether the reactor will look at these: one wake-up serves many
        self._is_due = False

    def run(self, function: Callable[..., Any], *arguments: object) -> Deferred[Any]:
        """Run a function in a thread, and return a Deferred with its result."""
        done: Deferred[Any] = Deferred()
        self.submit(done.callback, function, *arguments)
        return done

    def submit(
        self, ended: Callable[[Any], object], function: Callable[..., Any], *arguments: object
    ) -> None:
        """The same without a Deferred: ``ended`` gets the result, or a Failure."""
        self._work.put((ended, function, arguments))
        if self._started < self._count:
            self._started += 1
            OwnedThread(target=self._serve, name=self._name).start()

    def _serve(self) -> None:
        while (work := self._work.get()) is not None:
            self._do(*work)
            # an idle thread must not keep the data of its last job
            del work

    def _do(self, ended: Callable[[Any], object], function: Any, arguments: Any) -> None:
        try:
            self._results.append((ended, function(*arguments)))
        except Exception:  # noqa: BLE001  it is passed on
            self._results.append((ended, Failure()))
        if not self._is_due:
            self._wake()

    def _wake(self) -> None:
        self._is_due = True
        self._reactor.callFromThread(self._report)

    def _report(self) -> None:
        results, end = self._results, time.monotonic() + _SLICE
        try:
            while results:
                ended, result = results.popleft()
                ended(result)
                if time.monotonic() >= end:
                    break
        finally:
            self._is_due = False
            if results:
                self._wake()

    def close(self) -> None:
        """End the threads after the work that they have."""
        for _ in range(self._started):
            self._work.put(None)
        self._started = 0
