"""Threads beside the reactor's pool, for work that must neither occupy it nor wait for it."""

from __future__ import annotations

from collections.abc import Callable
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from pubsub.threads import OwnedThread

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorFromThreads

__all__ = ["PatientThreads"]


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
        self._work: SimpleQueue[Callable[[], None] | None] = SimpleQueue()

    def run(self, function: Callable[..., Any], *arguments: object) -> Deferred[Any]:
        """Run a function in a thread, and return a Deferred with its result."""
        done: Deferred[Any] = Deferred()

        def work() -> None:
            try:
                result = function(*arguments)
            except Exception:  # noqa: BLE001  it is passed on
                result = Failure()
            self._reactor.callFromThread(done.callback, result)

        self._work.put(work)
        if self._started < self._count:
            self._started += 1
            OwnedThread(target=self._serve, name=self._name).start()
        return done

    def _serve(self) -> None:
        while (work := self._work.get()) is not None:
            work()

    def close(self) -> None:
        """End the threads after the work that they have."""
        for _ in range(self._started):
            self._work.put(None)
        self._started = 0
