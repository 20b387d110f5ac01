"""Makes the changes of all streams durable, in groups.

Writes are fast, syncs are slow. One thread syncs the files that were written, and all commits that
arrive meanwhile share the next sync. So the reactor never waits for a disk, and the number of
messages acknowledged per second hardly depends on the duration of a sync.

A sync begins at the end of a turn, and is one call however many streams have made small writes:
that of the only stream's segment, or that of the ``journal``.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from itertools import compress, zip_longest
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, DeferredLock, inlineCallbacks
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.end_of_turn import EndOfTurnCall
from pubsub.health import DISK_FULL
from pubsub.histogram import Histogram
from pubsub.jetstream.store.files.disk import (
    SyncFailed,
    open_patiently,
    store_failed,
    sync_paths,
)
from pubsub.jetstream.store.files.journal import FULL, remove_journal
from pubsub.jetstream.store.files.reserve import Reserve
from pubsub.jetstream.store.files.syncing import compiled_syncer
from pubsub.steps import NOTICEABLE, Slices, report_operation
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from collections.abc import Generator

    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.interfaces import Committed
    from pubsub.jetstream.store.files.journal import Journal
    from pubsub.jetstream.store.files.log import SyncWork, Write

__all__ = ["GroupCommit", "sync_files"]

_log = Logger()

#: From this number of streams on, one journal is faster than a sync of each. One sync takes 0.1 ms,
#: ten take 1.3 ms, and the journal of ten 0.2 ms.
MANY = 2
#: The reactor itself writes the journal for up to so many streams, which are 2 MB at most.
_MOST_AT_ONCE = 64
#: Seconds without commits after which a stream is notified.
SETTLED = 1.0


def sync_files(
    disk: Disk,
    group: Sequence[SyncWork],
    journal: Journal | None = None,
    advanced: Callable[[], object] = bool,
) -> list[OSError | None]:
    """Sync what several streams have written; return the error of each, if any. Runs in a thread.

    :param journal: gets the writes of streams that wrote little.
    :param advanced: called after each stream that has needed syncs of its own.
    """
    if journal is not None:
        try:
            journal.add(*_for_journal(group))
        except OSError:
            # without the journal, the files themselves have to be synced
            journal = None
    results: list[OSError | None] = []
    synced: set[str] = set()
    for work in group:
        try:
            if journal is None or work.write is None or work.has_gap:
                _sync_work(disk, work, synced)
                advanced()
        except OSError as error:
            results.append(error)
        else:
            results.append(None)
    return results


def _for_journal(group: Sequence[SyncWork]) -> tuple[list[Write], list[str]]:
    """The small writes, and the files that they belong to."""
    writes = [work.write for work in group if work.write]
    return writes, [path for work in group if work.write for path in work.paths]


def _sync_work(disk: Disk, work: SyncWork, synced: set[str]) -> None:
    for path, descriptor in work.paths.items():
        if descriptor is None:
            opened = open_patiently(disk, path)
            try:
                disk.sync(opened)
            finally:
                disk.close(opened)
        else:
            disk.sync(descriptor)
    for path in work.directories:
        if path not in synced:
            disk.sync_directory(path)
            synced.add(path)


class GroupCommit:
    """Syncs the streams of one store.

    :param in_thread: runs a function in a thread; returns a Deferred with the result.
    :param interval: seconds between two syncs; 0.0 to sync for each commit.
    :param journal: used when many streams are synced together.
    :ivar syncs: how long the syncs took, until the reactor noticed their end.
    :ivar note_ends: called at most once a second with the streams that were synced lately.
    """

    def __init__(
        self,
        disk: Disk,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        interval: float = 0.0,
        journal: Journal | None = None,
    ) -> None:
        self._disk = disk
        self.clock = clock
        self.in_thread = in_thread
        #: the same for work that may wait for a distant archive, which must not delay commits
        self.in_patient_thread = in_thread
        self.slices = Slices(clock)
        self._interval = interval
        self._journal = journal
        self._syncer = compiled_syncer(clock, disk)
        self._retiring = DeferredLock()
        self._forgetting: list[tuple[Deferred[None], bool]] = []
        #: The streams for the next sync, those in the current one, and those that could not write:
        #: each with the number of its last commit that waits for this, or 0.
        self._waiting: dict[Committed, int] = {}
        self._group: dict[Committed, int] = {}
        self._refused: dict[Committed, int] = {}
        #: the results of :meth:`sync` that wait for the next sync, and for the current one
        self._waiters: dict[Committed, list[Deferred[None]]] = {}
        self._group_waiters: dict[Committed, list[Deferred[None]]] = {}
        self._syncing = self._uses_journal = False
        self._began = 0.0
        self._advances = 0
        self.syncs = Histogram()
        self._work: Sequence[SyncWork] = ()
        #: what the thread without Python syncs; the journal last, if it is used
        self._descriptors: list[int | None] = []
        # streams that commit in the same turn share the sync
        self._soon = EndOfTurnCall(clock, self._begin)
        #: begins the next sync when the interval is over
        self._later: IDelayedCall | None = None
        self._quiet: dict[Committed, None] = {}
        self._settling: IDelayedCall | None = None
        #: the logs whose syncs have failed since the start
        self.failed: set[str] = set()
        #: see :meth:`distrust`
        self._distrusted: set[str] = set()
        #: fire when the current sync has ended
        self._ending: list[Deferred[None]] = []
        #: the last journal that has to stay until the next start, if any
        self._kept = ""
        self.reserve = Reserve(disk, clock, self._free_journal)
        self.note_ends: Callable[[Iterable[Committed]], object] = lambda streams: None
        #: what goes wrong outside commits, by whatever reports and withdraws it
        self.troubles: dict[object, StoreProblem] = {}

    def problems(self) -> list[StoreProblem]:
        """What keeps the store from writing or tidying its files at present."""
        full = [DISK_FULL.problem(self.reserve.problem)] if self.reserve.is_short else []
        return [*full, *self.troubles.values()]

    def progress(self) -> object:
        """A value that changes whenever the disk has done some work; ``None`` while it has none."""
        return (self._began, self._advances) if self._syncing else None

    def _advanced(self) -> None:
        self._advances += 1

    def _free_journal(self) -> None:
        """Give the space of the journal to a full disk; a journal that stays is logged."""
        if self._journal is not None:
            self.forget_journal().addErrback(lambda _: None)

    def commit(self, stream: Committed, number: int) -> None:
        """Report a commit to the stream's queue when its writes are on disk, or at once with a sync
        interval."""
        if self._interval:
            self._waiting[stream] = 0
            self._begin_later()
            stream.commit_queue.durable(number)
        else:
            self._waiting[stream] = number
            if not (self._syncing or self._soon.is_planned):
                self._soon.plan()

    def sync(self, stream: Committed) -> Deferred[None]:
        """Fires when everything that the stream has written is on disk."""
        done: Deferred[None] = Deferred()
        self._waiting.setdefault(stream, 0)
        self._waiters.setdefault(stream, []).append(done)
        if not self._syncing:
            self._soon.plan()
        return done

    def refuse(self, stream: Committed, number: int) -> None:
        """Fail a commit after the earlier ones have ended, because the stream could not write."""
        self._refused[stream] = number
        if not self._syncing:
            self._soon.plan()

    def _settle(self, streams: dict[Committed, None]) -> None:
        """Notify the streams that have not committed since the last call."""
        self._settling = None
        for stream in streams:
            if stream not in self._quiet:
                stream.settle()
        self.note_ends({**streams, **self._quiet})
        if self._quiet:
            self._settling = self.clock.callLater(SETTLED, self._settle, self._quiet)
            self._quiet = {}

    def stop(self) -> None:
        """Stop the timers and the sync thread; all streams are closed."""
        self.slices.stop()
        self.reserve.close()
        self._soon.cancel()
        for call in (self._later, self._settling):
            if call is not None and call.active():
                call.cancel()
        if self._syncer is not None:
            self._syncer.stop()

    def forget_journal(self, erase: bool = False) -> Deferred[None]:
        """Fires when no journal contains any earlier write.

        :param erase: overwrite the journals before they are removed.
        """
        done: Deferred[None] = Deferred()
        self._forgetting.append((done, erase))
        if not self._syncing:
            self._end_journal()
        return done

    def _end_journal(self) -> None:
        """Start a new journal if the current one is full or has failed, and remove the old one when
        possible."""
        journal = self._journal
        waiting, self._forgetting = self._forgetting, []
        if journal is not None and (waiting or journal.failed or journal.size > FULL):
            path, covered = journal.end()
            erase = any(each for _, each in waiting)
            ended = self._retiring.run(self._retire, path, covered, erase)
            ended.addBoth(_journal_ended, [done for done, _ in waiting])
        else:
            for done, _ in waiting:
                done.callback(None)

    @inlineCallbacks
    def _retire(self, path: str, covered: Sequence[str], erase: bool) -> Generator[Any, Any, None]:
        """Remove a journal that has ended, when the files that it covers are on disk.

        :raises OSError: the journal stays until the next start, which replays and removes it.
        :raises StoreFailed: the same, or an older one stays, and ``erase`` is given.
        """
        if path:
            try:
                yield self.in_thread(sync_paths, self._disk, covered)
                if self._syncing:
                    yield self._end_of_sync()
                self._check_syncs(covered)
                yield self.in_thread(remove_journal, self._disk, path, erase)
            except (OSError, StoreFailed) as error:
                self._kept = path
                if isinstance(error, SyncFailed):
                    self.distrust(error.filename.rpartition("/")[0])
                raise
        if erase and self._kept:
            raise StoreFailed(f"{self._kept} is still needed")

    def _check_syncs(self, paths: Sequence[str]) -> None:
        """Check that no sync of these files has failed so far.

        The system reports an error only once: later syncs succeed, although data was lost.
        """
        lost = self.failed.intersection(path.rpartition("/")[0] for path in paths)
        if lost:
            raise StoreFailed(f"a sync of {min(lost)} has failed")

    def distrust(self, directory: str) -> None:
        """Let the next commit of a log fail, since another sync of its files has failed."""
        if directory not in self.failed:
            self._distrusted.add(directory)

    def _end_of_sync(self) -> Deferred[None]:
        done: Deferred[None] = Deferred()
        self._ending.append(done)
        return done

    def _begin_later(self) -> None:
        if self._later is None and not self._syncing:
            self._later = self.clock.callLater(self._interval, self._begin)

    def _begin(self) -> None:
        if self._later is not None:
            if self._later.active():
                self._later.cancel()
            self._later = None
        # the end of the last sync may have begun the next one since this call was planned
        if not self._syncing:
            self._sync()
        if self._refused:
            self._refuse()

    def _sync(self) -> None:
        """Sync the waiting streams: in the thread without Python if possible."""
        assert not self._syncing
        group = self._waiting
        if not group:
            return
        self._group, self._waiting = group, {}
        self._group_waiters, self._waiters = self._waiters, {}
        self._syncing = True
        self._work = work = [stream.log.begin_sync() for stream in group]
        self._began = self.clock.seconds()
        small = len(work) >= MANY and len([each for each in work if each.write])
        journal = self._journal if small >= MANY and not self.reserve.is_short else None
        self._uses_journal = journal is not None
        if self._syncer is None or (journal and (small > _MOST_AT_ONCE or not journal.path)):
            self._sync_in_python(journal)
            return
        descriptors = self._descriptors = []
        for paths, directories, write, has_gap in work:
            if journal is None or write is None or has_gap:
                descriptors += (None,) if directories else paths.values()
        if None in descriptors:
            self._sync_in_python(journal)
            return
        try:
            if journal is not None:
                descriptors.append(journal.write(*_for_journal(work)))
        except OSError:
            self._sync_in_python(None)
        else:
            self._syncer.sync(descriptors, self._descriptors_synced)

    def _sync_in_python(self, journal: Journal | None) -> None:
        """Sync in a thread that can open files, but has to wait for the interpreter."""
        synced = self.in_thread(sync_files, self._disk, self._work, journal, self._advanced)
        synced.addCallbacks(self._ended, self._thread_failed)

    def _thread_failed(self, failure: Failure) -> None:
        self._ended([OSError(None, failure.getErrorMessage())] * len(self._work))

    def _descriptors_synced(self, numbers: Sequence[int]) -> None:
        """End a sync of the thread without Python, which has an error number for each file."""
        errors = _errors_of(numbers, self._descriptors, self._work) if any(numbers) else ()
        if self._journal is not None and self._uses_journal:
            if numbers[-1]:
                for stream in compress(self._group, errors):
                    # the system reports an error only once
                    self.distrust(stream.log.directory)
                self._sync_in_python(None)
                return
            self._journal.failed = False
        self._ended(errors)

    def _refuse(self) -> None:
        """Fail the commits that could not be written, of streams without an earlier commit."""
        for stream in [*self._refused]:
            if stream in self._group or self._waiting.get(stream) or stream in self._waiters:
                # after a failure, the stream takes all that is left for durable
                continue
            number = self._refused.pop(stream)
            stream.commit_queue.fail(stream.revert(), number)

    def _ended(self, errors: Any) -> None:
        """End the commits of the group. Their clients wait for all that is done here.

        :param errors: the OSError of each stream, or ``None``; may be empty if there is none.
        """
        seconds = self.clock.seconds() - self._began
        self._syncing = False
        group, self._group, self._work = self._group, {}, ()
        waiters, self._group_waiters = self._group_waiters, {}
        self.syncs.add(seconds if seconds > 0 else 0.0)
        if seconds >= NOTICEABLE:
            report_operation("sync of streams", seconds, streams=len(group))
        failures = self._failures(group, errors) if any(errors) or self._distrusted else {}
        for stream in group:
            stream.log.end_sync(stream not in failures)
            self._quiet[stream] = None
        # only a sync of the journal can fill it, or make it fail
        if self._forgetting or self._uses_journal:
            self._end_journal()
        if self._settling is None:
            self._settling = self.clock.callLater(SETTLED, self._settle, self._quiet)
            self._quiet = {}
        for stream, failure in failures.items():
            # before any callback, which could commit this stream: its next sync would succeed
            stream.sync_failed(failure)
        for stream in failures:
            later = self._waiting.pop(stream, 0), self._refused.pop(stream, 0)
            group[stream] = max(group[stream], *later)
            waiters.setdefault(stream, []).extend(self._waiters.pop(stream, ()))
        if self._waiting:
            if not self._interval or self._waiters:
                # start the next sync before the acknowledgements of this group are sent
                self._sync()
            else:
                self._begin_later()
        if self._ending:
            ending, self._ending = self._ending, []
            for done in ending:
                done.callback(None)
        for stream, number in group.items():
            if stream in failures:
                stream.commit_queue.fail(failures[stream], number)
            elif number:
                stream.commit_queue.durable(number)
            for done in waiters.get(stream, ()):
                done.errback(failures[stream]) if stream in failures else done.callback(None)
        if self._refused:
            self._refuse()

    def _failures(
        self, group: Iterable[Committed], errors: Sequence[OSError | None]
    ) -> dict[Committed, StoreFailed]:
        """Find and remember the streams whose sync has failed, or cannot be trusted."""
        failures = {}
        for stream, found in zip_longest(group, errors):
            directory, error = stream.log.directory, found
            if error is None and directory in self._distrusted:
                error = OSError(None, "an earlier sync has failed")
            if error is not None:
                failures[stream] = store_failed(f"sync {directory}", error)
                self.failed.add(directory)
                self._distrusted.discard(directory)
        return failures


def _journal_ended(result: object, waiting: list[Deferred[None]]) -> None:
    if isinstance(result, Failure):
        # the journal stays until the next start, which replays and removes it
        _log.warn("cannot remove a journal: {error}", error=result.getErrorMessage())
    for done in waiting:
        if isinstance(result, Failure):
            done.errback(result)
        else:
            done.callback(None)


def _errors_of(
    numbers: Sequence[int], descriptors: Sequence[int | None], group: Sequence[SyncWork]
) -> list[OSError | None]:
    """An error of each stream, from the error numbers of the files that were synced."""
    found = dict(zip(descriptors, numbers, strict=True))
    own = [max((found.get(each, 0) for each in work.paths.values()), default=0) for work in group]
    return [OSError(number, os.strerror(number)) if number else None for number in own]
