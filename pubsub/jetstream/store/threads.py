"""Threads beside the reactor's pool, for work that must neither occupy it nor wait for it."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakKeyDictionary

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from pubsub.runtime.threads import OwnedThread

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorFromThreads, IReactorTime

__all__ = ["PatientThreads", "disk_pool"]

#: Seconds of one turn of the reactor for results: the other clients wait so long.
_SLICE = 0.0003
#: The size of :func:`disk_pool`. Each thread may have a whole segment in memory.
_DISK_THREADS = 10
#: Seconds until the next attempt if the system refuses a thread.
_RETRY = 1.0

_disk_pools: WeakKeyDictionary[object, ThreadPool] = WeakKeyDictionary()


def disk_pool(reactor: Any) -> Callable[..., Deferred[Any]]:
    """Return a ``deferToThread`` for work on files. On a frozen file system, that work would fill
    the reactor's pool, which checks passwords. Both end with the reactor."""
    shared = reactor.getThreadPool()
    # a simulated reactor has no real threads
    if isinstance(shared, ThreadPool) and reactor not in _disk_pools:
        pool = _disk_pools[reactor] = ThreadPool(0, _DISK_THREADS, "pubsub disk")
        pool.threadFactory = OwnedThread  # type: ignore[assignment]
        reactor.callWhenRunning(pool.start)
        reactor.addSystemEventTrigger("during", "shutdown", pool.stop)
    return partial(deferToThreadPool, reactor, _disk_pools.get(reactor, shared))


class PatientThreads:
    """A few threads, which start when all others are busy.

    The process can end while they work: everything that they do can be interrupted, as a crash
    would.

    :param reactor: gets the results.
    :param name: that of the threads.
    """

    _log = Logger()

    def __init__(
        self, reactor: IReactorFromThreads, count: int, name: str = "pubsub archive"
    ) -> None:
        self._name = name
        self._reactor = reactor
        self._count = count
        self._started = 0
        #: the number of jobs whose results the reactor has not taken
        self._unreported = 0
        self._retry: IDelayedCall | None = None
        self._was_refused = False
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
        self._unreported += 1
        if self._started < self._count and self._retry is None:
            self._start_threads()

    def _start_threads(self) -> None:
        self._retry = None
        while self._started < min(self._unreported - len(self._results), self._count):
            try:
                OwnedThread(target=self._serve, name=self._name).start()
            except RuntimeError as error:
                if not self._was_refused:
                    text = "Cannot start a thread for {name}, whose work waits for one: {error}"
                    self._log.warn(text, name=self._name, error=error)
                clock, self._was_refused = cast("IReactorTime", self._reactor), True
                self._retry = clock.callLater(_RETRY, self._start_threads)
                return
            self._started += 1
            self._was_refused = False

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
                self._unreported -= 1
                ended(result)
                if time.monotonic() >= end:
                    break
        finally:
            self._is_due = False
            if results:
                self._wake()

    def close(self) -> None:
        """End the threads after the work that they have."""
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        for _ in range(self._started):
            self._work.put(None)
        self._started = 0
