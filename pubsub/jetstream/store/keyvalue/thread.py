"""The thread in which all methods of a database run, one at a time."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, TypeVar

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from pubsub.runtime.threads import OwnedThread
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorFromThreads

__all__ = ["DatabaseThread"]

Result = TypeVar("Result")


class DatabaseThread:
    """Unlike a pool, it starts at once, so that a start can wait for it before the reactor runs.

    :raises RuntimeError: the system refuses a thread.
    """

    def __init__(self, reactor: IReactorFromThreads) -> None:
        self._reactor = reactor
        self._is_closed = False
        self._jobs: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        OwnedThread(target=self._serve, name="pubsub key-value").start()

    def _serve(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
            # an idle thread must not keep the data of its last job
            del job

    def run(self, function: Callable[..., Any], *arguments: object) -> Deferred[Any]:
        """Call a function, and return a Deferred with its result."""
        done: Deferred[Any] = Deferred()

        def job() -> None:
            try:
                result = function(*arguments)
            except Exception:  # noqa: BLE001  it is passed on
                result = Failure()
            self._reactor.callFromThread(done.callback, result)

        self._jobs.put(job)
        return done

    def wait_for(self, function: Callable[[], Result]) -> Result:
        """Call a function, and block until it has returned.

        :raises StoreFailed: the thread has ended.
        """
        if self._is_closed:
            raise StoreFailed("the store is closed")
        future: Future[Result] = Future()

        def job() -> None:
            try:
                future.set_result(function())
            except Exception as error:  # noqa: BLE001  it is passed on
                future.set_exception(error)

        self._jobs.put(job)
        return future.result()

    def close(self) -> None:
        """End the thread after the jobs that it has."""
        self._is_closed = True
        self._jobs.put(None)
