"""Changes files in threads. A *job* is a list of steps, which ends at the first one that fails.

A step is a tuple: its kind, a descriptor or a path, an offset, and data. A file that is named by
its path stays open while the following steps name it, too.

Jobs run in parallel, so the caller orders those that depend on each other. It must not change the
data or close the descriptors of a job in flight.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, TypeAlias

from twisted.internet.interfaces import IReactorFDSet

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files.disk import Disk, SyncFailed, open_patiently, sync_file

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

__all__ = ["DiskThreads", "Ended", "Step", "perform"]

# ``native/syncer.pyx`` has the same numbers.

#: Write the data at the offset. ``ZEROS`` does so ahead of later writes, and ignores errors.
WRITE, ZEROS = 0, 1
#: If the sync itself fails, the error is a :class:`SyncFailed`.
SYNC = 2
#: The offset is the new size.
TRUNCATE = 3
#: Open an existing file, or a new one. If the data is a list, that gets the descriptor to close.
OPEN, CREATE = 4, 5
#: These need a path. A directory may exist already, and a file may be gone.
SYNC_DIRECTORY, MAKE_DIRECTORY, REMOVE = 6, 7, 8

#: The number of jobs that run at once. A cloud volume needs about so many to reach its IOPS.
THREADS = 16

Step: TypeAlias = tuple[int, int | str, int, Any]
#: Gets the number of steps that have succeeded, and the error of the next one if there is one.
Ended: TypeAlias = Callable[[int, OSError | None], object]
_Result: TypeAlias = tuple[int, OSError | None]


def perform(disk: Disk, steps: list[Step]) -> _Result:
    """Do a job in this thread; return the arguments for :data:`Ended`."""
    current: int | str = -1
    descriptor = own = done = -1
    try:
        for done, (kind, target, offset, data) in enumerate(steps):  # noqa: B007  for the handler
            if target != current and own >= 0:
                closing, own = own, -1
                disk.close(closing)
            if isinstance(target, int):
                descriptor = target
            elif kind >= SYNC_DIRECTORY:
                _change_names(disk, kind, target)
            elif target != current:
                descriptor = own = open_patiently(disk, target, create=kind == CREATE)
            current = target if kind < SYNC_DIRECTORY else -1
            if kind == WRITE:
                disk.write(descriptor, data, offset)
            elif kind == ZEROS:
                with contextlib.suppress(OSError):
                    disk.write_ahead(descriptor, offset, offset + len(data))
            elif kind == SYNC:
                sync_file(disk, descriptor, str(target))
            elif kind == TRUNCATE:
                disk.truncate(descriptor, offset)
            elif kind in (OPEN, CREATE) and data is not None and own >= 0:
                data.append(own)
                own = -1
    except OSError as error:
        return done, error
    finally:
        if own >= 0:
            disk.close(own)
    return len(steps), None


def _perform_timed(disk: Disk, steps: list[Step]) -> tuple[_Result, float]:
    return perform(disk, steps), time.monotonic()


def _change_names(disk: Disk, kind: int, path: str) -> None:
    if kind == MAKE_DIRECTORY:
        with contextlib.suppress(FileExistsError):
            disk.make_directory(path)
    elif kind == REMOVE:
        with contextlib.suppress(FileNotFoundError):
            disk.remove(path)
    else:
        disk.sync_directory(path)


class DiskThreads:
    """Runs jobs: if possible in threads that never wait for the interpreter lock.

    :param in_thread: runs a function in a thread; returns a Deferred with the result.
    :ivar run: begins a job. Its second argument is called in a later turn of the reactor.
    """

    def __init__(
        self, disk: Disk, clock: IReactorTime, in_thread: Callable[..., Deferred[Any]]
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._in_thread = in_thread
        self._compiled: Any = None
        self._lateness = 0.0
        self.run: Callable[[list[Step], Ended], None] = self._run_in_python
        if COMPILED and type(disk) is Disk and IReactorFDSet.providedBy(clock):
            from pubsub.jetstream.native.syncer import JobThreads

            self._compiled = JobThreads(clock, THREADS, SyncFailed)
            self.run = self._compiled.run

    @property
    def lateness(self) -> float:
        """The seconds for which the result that is being reported has waited for the reactor."""
        return self._lateness if self._compiled is None else float(self._compiled.lateness)

    def _note_lateness(self, timed: tuple[_Result, float]) -> _Result:
        result, ended_at = timed
        self._lateness = time.monotonic() - ended_at
        return result

    def _run_in_python(self, steps: list[Step], ended: Ended) -> None:
        if type(self._disk) is Disk:
            performed = self._in_thread(_perform_timed, self._disk, steps)
            performed.addCallback(self._note_lateness)
        else:
            # Other disks are simulated, and so is their time.
            performed = self._in_thread(perform, self._disk, steps)
        if performed.called:
            # a program without a reactor has no threads
            ended = partial(self._clock.callLater, 0, ended)
        performed.addCallbacks(
            lambda result: ended(*result),
            # nothing is known about the files then
            lambda failure: ended(0, SyncFailed(None, failure.getErrorMessage())),
        )

    def stop(self) -> None:
        """End the threads after the jobs in flight."""
        if self._compiled is not None:
            self._compiled.stop()
            self._compiled, self.run = None, self._run_in_python
