"""Logs which function has stalled the reactor: all clients wait while a plugin blocks it."""

from __future__ import annotations

import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from twisted.logger import Logger

from pubsub.monitor.stacks import Call, stack_of
from pubsub.runtime.threads import OwnedThread

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

__all__ = ["Stall", "StallLog"]

#: The number of times that the reactor is checked during the shortest stall to be logged.
_CHECKS = 4
#: The shortest stall to be logged, in seconds; the checks for shorter ones would need CPU time.
_SHORTEST = 0.02
#: The number of calls in a log line, beginning with the innermost one.
_CALLS = 8


class Stall(NamedTuple):
    """A time during which the reactor served no client."""

    #: epoch seconds
    end: float
    seconds: float
    #: seconds of CPU time of the reactor's thread
    cpu: float
    #: what it was doing, the innermost call first; ``()`` if unknown
    calls: tuple[Call, ...]


class StallLog:
    """Checks regularly that the reactor is running, and logs each stall when it is over.

    A timer of the reactor notes the time. If it is late, a thread reads the stack of the reactor's
    thread.

    :param clock: the reactor, which has to run in the current thread.
    :param threshold: log stalls of at least so many seconds; 20 ms at least.
    :param latest: receives the stalls, too.
    :param seconds: a clock that is never set.
    """

    _log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        threshold: float,
        latest: deque[Stall],
        seconds: Callable[[], float] = time.monotonic,
    ) -> None:
        self._clock = clock
        self._threshold = max(threshold, _SHORTEST)
        self._latest = latest
        self._seconds = seconds
        self._interval = self._threshold / _CHECKS
        self._reactor_thread = threading.get_ident()
        self._ended = threading.Event()
        self._due = self._cpu = 0.0
        #: a stack, and the value of ``_due`` at that time
        self._seen: tuple[float, tuple[Call, ...]] = 0.0, ()
        self._timer: IDelayedCall = self._plan()

    def start(self) -> None:
        """Start the thread."""
        OwnedThread(target=self._watch, name="stalls").start()

    def stop(self) -> None:
        """End the checks."""
        self._ended.set()
        if self._timer.active():
            self._timer.cancel()

    def check(self) -> None:
        """Note the stack of the reactor's thread if the timer is late. The thread calls this."""
        due = self._due
        if self._seconds() - due >= self._threshold - self._interval and self._seen[0] != due:
            self._seen = due, stack_of(sys._current_frames().get(self._reactor_thread))

    def _watch(self) -> None:
        while not self._ended.wait(self._interval):
            self.check()

    def _plan(self) -> IDelayedCall:
        self._due, self._cpu = self._seconds() + self._interval, time.thread_time()
        return self._clock.callLater(self._interval, self._beat)

    def _beat(self) -> None:
        late = self._seconds() - self._due
        if late >= self._threshold - self._interval:
            seen, stack = self._seen
            cpu = time.thread_time() - self._cpu
            stall = Stall(time.time(), late, cpu, stack if seen == self._due else ())
            self._latest.append(stall)
            self._log.warn(
                "The reactor stalled for {stall:.3f}s, with {cpu:.3f}s of CPU time, in {calls}",
                stall=late,
                cpu=cpu,
                calls=_described(stall.calls) or "an unknown function",
            )
        self._timer = self._plan()


def _described(stack: tuple[Call, ...]) -> str:
    return ", called by ".join(
        f"{call.function} ({call.file}:{call.line})" for call in stack[:_CALLS]
    )
