"""One job of the group commit: the flights of some logs, and then their syncs or the journal's.

A job ends at its first error, so the journal never gets a write that its segment has rejected. If a
shared job fails, each of its logs goes on alone, and only the cause fails. A log that had only a
copy gets a flight then. If that fails too, the copy is removed before the commits are refused.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, DeferredList, inlineCallbacks

from pubsub.jetstream.store.files import io
from pubsub.jetstream.store.files.disk import SyncFailed, is_full, is_shortage

if TYPE_CHECKING:
    from collections.abc import Generator

    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.interfaces import Committed
    from pubsub.jetstream.store.files.journal import Journal
    from pubsub.jetstream.store.files.pending import Flight, SyncWork, Write

__all__ = ["CommitJob", "LogWork"]

#: How often a log retries with space or a descriptor that was freed for it: others may take that.
_ATTEMPTS = 3


class LogWork:
    """The part of one log in a job.

    :ivar is_written: whether the flight has succeeded, or there is none.
    :ivar is_copy: whether ``sync`` has writes for the journal that no flight precedes.
    :ivar has_begun: whether a failed flight may have changed its file.
    :ivar error: why the flight has failed if it is not written, otherwise the sync.
    :ivar remains: why a failed flight is still in its file.
    :ivar durable: the number of the last commit that it has completed, or 0.
    :ivar synced: the requests for a sync that it has completed.
    """

    stream: Committed
    flight: Flight | None = None
    sync: SyncWork | None = None
    is_written = True
    has_begun = is_copy = False
    error: OSError | None = None
    remains: OSError | None = None
    durable = 0
    synced: Sequence[Deferred[None]] = ()
    #: the numbers of its steps: the first, the first write, the one after the writes; the syncs
    steps = 0, 0, 0
    sync_steps = range(0)


class CommitJob:
    """Does the work of some logs, and then calls ``ended``.

    :param journal: is synced instead of their files.
    """

    def __init__(
        self,
        group: GroupCommit,
        logs: list[LogWork],
        ended: Callable[[CommitJob], object],
        journal: Journal | None = None,
        *,
        retries: bool = True,
    ) -> None:
        self._group, self._retries = group, retries
        self.logs, self._ended, self.journal = logs, ended, journal
        self.began = group.clock.seconds()
        self._files = logs[0].stream.log.files
        #: the descriptors that are held, and those that the thread opens for later jobs and reads
        self._held: dict[str, int] = {}
        self._opened: dict[str, list[int]] = {}
        steps: list[io.Step] = []
        copies: list[Write] = []
        paths: list[str] = []
        for work in logs:
            if not work.is_written:
                self._add_flight(work, steps)
        for work in logs:
            if work.sync is not None and journal is not None:
                copies += work.sync[2] or ()
                paths += work.sync[0]
            elif work.sync is not None:
                first = len(steps)
                for path in work.sync[0]:
                    steps.append((io.SYNC, self._held.get(path) or self._target(path), 0, None))
                for path in dict.fromkeys(work.sync[1]):
                    steps.append((io.SYNC_DIRECTORY, path, 0, None))
                work.sync_steps = range(first, len(steps))
        self._journal_step = len(steps)
        if journal is not None:
            steps += journal.begin_write(copies, paths)
        group.threads.run(steps, self._performed)

    def _target(self, path: str) -> int | str:
        descriptor = self._files.hold(path)
        if descriptor is None:
            return path
        self._held[path] = descriptor
        return descriptor

    def _add_flight(self, work: LogWork, steps: list[io.Step]) -> None:
        flight, first = work.flight, len(steps)
        assert flight is not None
        path = flight.segment.path
        target = path if flight.must_create else self._target(path)
        if target is path:
            # others are opened again for the next job
            is_wanted = len(self._held) + len(self._opened) < self._files.room / 4
            opened = self._opened.setdefault(path, []) if is_wanted else None
            for each in work.stream.log.directories if flight.must_create else ():
                steps.append((io.MAKE_DIRECTORY, each, 0, None))
            steps.append((io.CREATE if flight.must_create else io.OPEN, path, 0, opened))
        work.steps = first, len(steps), len(steps) + len(flight.parts)
        for offset, data in flight.parts:
            steps.append((io.WRITE, target, offset, data))
        if flight.last_step is not None:
            kind, offset, zeros = flight.last_step
            steps.append((kind, target, offset, zeros))

    def _performed(self, done: int, error: OSError | None) -> None:
        for path in self._held:
            self._files.release(path)
        for path, opened in self._opened.items():
            if opened:
                self._files.disk.adopt(path, opened[0])
                self._files.adopt(path, opened[0])
        if self.journal is not None:
            self.journal.failed = error is not None
            if error is not None and done >= self._journal_step and not is_shortage(error):
                # Each log now gets a sync of its own, which may well succeed.
                self._group.report_harmless(self.journal.path.rpartition("/")[0], error)
        if error is None:
            for work in self.logs:
                work.is_written, work.error = True, None
            self._ended(self)
            return
        copied = [work for work in self.logs if work.is_copy]
        for work in self.logs:
            _note_progress(work, done, error)
        for work in copied:
            work.flight, work.sync = work.stream.log.held.replace_copy()
            work.is_copy, work.is_written, work.error = False, False, _INTERRUPTED
        if self._retries:
            ends: list[Deferred[None]] = [*map(self._finish_alone, self.logs)]
            DeferredList(ends).addCallback(lambda _: self._cancel_copies(copied))
        else:
            self._ended(self)

    def _cancel_copies(self, copied: list[LogWork]) -> None:
        """End the job. A replay must not restore refused writes, least of all over later ones."""
        refused = [work for work in copied if not work.is_written]
        ways = self.journal.cancel_write() if refused and self.journal is not None else []

        def cancelled(_: int, error: OSError | None) -> None:
            if error is not None and ways:
                self._group.threads.run(ways.pop(0), cancelled)
                return
            for work in refused:
                work.remains = work.remains or error
            self._ended(self)

        if ways:
            self._group.threads.run(ways.pop(0), cancelled)
        else:
            self._ended(self)

    @inlineCallbacks
    def _finish_alone(self, work: LogWork) -> Generator[Any, Any]:
        """Do the rest of a log's work, with retries; or remove what a failed flight has left."""
        reserve, attempts = self._group.reserve, _ATTEMPTS
        while (error := work.error) is not None:
            with contextlib.ExitStack() as stack:
                if error is not _INTERRUPTED:
                    attempts -= 1
                    if attempts < 0 or isinstance(error, SyncFailed):
                        break
                    if is_full(error) and work.flight is not None and not work.is_written:
                        stack.enter_context(reserve.loan())
                        if not (yield work.stream.committer.find_space(work.flight)):
                            break
                    elif not self._files.is_worth_retrying("", error):
                        break
                ended: Deferred[CommitJob] = Deferred()
                CommitJob(self._group, [work], ended.callback, retries=False)
                yield ended
        if not work.is_written:
            removed: Deferred[list[OSError | None]] = Deferred()
            step = work.stream.log.held.removal_of_remains()
            self._group.threads.run([step], lambda _, error: removed.callback([error]))
            (error,) = yield removed
            # a file that cannot be opened at present must not stop its stream until a restart
            work.remains = error if work.has_begun else None


#: The error of a log whose work has not failed, but is incomplete.
_INTERRUPTED = OSError(None, "another write has failed")


def _note_progress(work: LogWork, done: int, error: OSError) -> None:
    """Find out how far a failed job has got with a log."""
    is_cause = done in work.sync_steps
    if work.flight is not None and not work.is_written:
        first, opened, written = work.steps
        work.flight.must_create &= done < opened
        work.has_begun |= done >= opened or isinstance(error, SyncFailed)
        # Recovery ignores zeros, so a failure to remove them is none of the flight.
        work.is_written = done >= written or not work.flight.count
        is_cause |= first <= done and not work.is_written
    elif not work.sync_steps and not done:
        # a job without steps fails only with its thread, and would be repeated for ever
        is_cause |= error.errno is None
    if is_cause:
        work.error = error
    else:
        work.error = None if work.is_written and work.sync is None else _INTERRUPTED
