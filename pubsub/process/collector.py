"""Keeps the pauses of the garbage collector short, and returns free memory to the system, in a
process that runs only a server."""

from __future__ import annotations

import gc
import os
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.process.limits import release_free_memory

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

__all__ = ["FreeMemory", "OldObjects", "YoungObjects", "settle"]

#: Collect the youngest objects after this number of allocations (Python: 700 or 2,000). Reference
#: counting frees the objects of a connection, so collections rarely find anything. A collection of
#: 5,000 objects takes about a millisecond.
YOUNG = 5_000
#: Collect the older generations after this number of collections of the next younger one. The
#: middle one has at most 15,000 objects, which take less than 5 ms. All objects are collected after
#: a hundred million allocations, since that takes a tenth of a second for each million objects.
MIDDLE, OLD = 2, 6_500
#: Seconds between two checks of the youngest objects, in a busy process and in an idle one. Python
#: code replaces up to 200,000 objects per second.
_BUSY, _IDLE = 0.1, 0.5
#: A process is busy if it uses more than this share of a processor.
_BUSY_SHARE = 0.05
#: Seconds between two checks of the oldest objects.
_OLD_INTERVAL = 300.0
#: The memory blocks that are worth a full collection in a small server: about ten megabytes.
_MIN_OLD_GROWTH = 100_000
#: Seconds between two checks for free memory.
_FREE_INTERVAL = 1.0
#: The CPU time after which an idle process returns it, and a busy one, which soon needs some again.
_FREE_IF_IDLE, _FREE_IF_BUSY = 0.5, 30.0
#: The largest process that returns free memory. That cannot be done in steps, and takes about a
#: tenth of a millisecond for each free megabyte.
_LARGEST_TRIMMED = 256 << 20


def settle(clock: IReactorTime) -> None:
    """Exclude all existing objects from garbage collection, after the start.

    This runs no collection before, which would free only about 200 of 50,000 objects, in 15 ms.
    """
    # PyPy's collector needs no such setting
    if sys.implementation.name == "cpython":
        gc.freeze()
        gc.set_threshold(YOUNG, MIDDLE, OLD)
        YoungObjects(clock).check()
        OldObjects(clock, sys.getallocatedblocks).check()
    if sys.platform == "linux":
        FreeMemory(clock).check()
    gc.enable()


class YoungObjects:
    """Collects the youngest objects when there are many, although Python has not counted them.

    Python subtracts freed objects from new ones. So it does not collect while new objects replace
    old ones, as when messages are delivered again. The next collection would have to look at
    hundreds of thousands of them at once.

    :param cpu_seconds: returns the processor time of the reactor's thread.
    """

    def __init__(
        self, clock: IReactorTime, cpu_seconds: Callable[[], float] = time.thread_time
    ) -> None:
        self._clock = clock
        self._cpu_seconds = cpu_seconds
        self._checked, self._used = clock.seconds(), cpu_seconds()

    def check(self) -> None:
        """Collect if necessary, and check again later."""
        now, used = self._clock.seconds(), self._cpu_seconds()
        busy = used - self._used > _BUSY_SHARE * (now - self._checked)
        self._checked, self._used = now, used
        self._clock.callLater(_BUSY if busy else _IDLE, self.check)
        if gc.isenabled() and len(gc.get_objects(0)) > YOUNG:
            # the generation that Python would select, except for the oldest one
            gc.collect(1 if gc.get_count()[1] > MIDDLE else 0)


class OldObjects:
    """Collects all objects when the heap is twice as large as any full collection has left it.

    Deleted streams, closed links and reloads leave reference cycles of old objects, some of them in
    libraries, and a server with little traffic needs weeks to reach :data:`OLD`. Clients notice the
    pause, so a growing server has only one for each doubling. Frozen objects do not count.

    :param blocks: returns the number of allocated memory blocks.
    """

    def __init__(self, clock: IReactorTime, blocks: Callable[[], int]) -> None:
        self._clock, self._blocks = clock, blocks
        self._frozen, self._limit = blocks(), _MIN_OLD_GROWTH

    def check(self) -> None:
        """Collect if necessary, and check again later."""
        self._clock.callLater(_OLD_INTERVAL, self.check)
        if gc.isenabled() and self._blocks() - self._frozen > self._limit:
            gc.collect()
            self._limit = max(self._limit, 2 * (self._blocks() - self._frozen))


def _resident_bytes() -> int:
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    except OSError:
        return sys.maxsize


class FreeMemory:
    """Returns free memory when the process comes to rest, and seldom if it does not. glibc keeps
    the buffers of commits and compactions: tens of megabytes, for a bucket that needs a few.

    :param cpu_seconds: returns the processor time of all threads.
    """

    def __init__(
        self,
        clock: IReactorTime,
        cpu_seconds: Callable[[], float] = time.process_time,
        resident: Callable[[], int] = _resident_bytes,
        release: Callable[[], None] = release_free_memory,
    ) -> None:
        self._clock, self._cpu_seconds = clock, cpu_seconds
        self._resident, self._release = resident, release
        self._used = self._released = cpu_seconds()

    def check(self) -> None:
        """Release if it is time, and check again later."""
        self._clock.callLater(_FREE_INTERVAL, self.check)
        before, self._used = self._used, self._cpu_seconds()
        is_idle = self._used - before <= _BUSY_SHARE * _FREE_INTERVAL
        if self._used - self._released > (_FREE_IF_IDLE if is_idle else _FREE_IF_BUSY):
            self._released = self._used
            if self._resident() <= _LARGEST_TRIMMED:
                self._release()
