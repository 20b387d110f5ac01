"""Writes the changes of all streams and makes them durable, in groups and in threads.

What a log needs follows from its ``pending`` writes, and from the commits that wait for them. It
gets that in one of three kinds of ``jobs``, which begin at the end of a turn or of another job:

round     The writes of all logs that have few, and one sync: of the only log's segment, or of the
          ``journal``. The commits that arrive meanwhile share the next round, so the number of
          messages acknowledged per second hardly depends on the duration of a sync. Busy logs write
          only the journal, and their segments later: see ``pending``.
own       The write and the syncs of one log with many bytes, or with a new file. Several run in
          parallel, beside the round. If all are busy, large writes go through the journal, too.
writing   The writes that must not wait for a sync: those of replicas, those under a sync interval,
          and those of a log that has so many that it has to write and sync at the same time.

This is one file because the end of a job decides on all else: the next jobs, the failures of
streams, and the end of a journal.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import (
    Deferred,
    DeferredList,
    DeferredLock,
    fail,
    inlineCallbacks,
    succeed,
)
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.health.conditions import DISK_FULL, SYNC_FAILED, WRITE_FAILED, RecentProblems
from pubsub.histogram import Histogram
from pubsub.jetstream.store.files.backlog import WriteBacklog
from pubsub.jetstream.store.files.disk import SyncFailed, is_shortage, store_failed, sync_paths
from pubsub.jetstream.store.files.io import THREADS, DiskThreads
from pubsub.jetstream.store.files.jobs import CommitJob, LogWork
from pubsub.jetstream.store.files.journal import FULL, remove_journal
from pubsub.jetstream.store.files.pending import SMALL
from pubsub.jetstream.store.files.reserve import Reserve
from pubsub.jetstream.store.files.side_syncs import SideSyncs
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.runtime.slots import Slotted
from pubsub.steps import NOTICEABLE, Slices, report_operation
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from collections.abc import Generator

    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.interfaces import Committed
    from pubsub.jetstream.store.files.journal import Journal

__all__ = ["GroupCommit"]

_log = Logger()

#: From this number of streams on, one journal is faster than a sync of each. One sync takes 0.1 ms,
#: ten take 1.3 ms, and the journal of ten 0.2 ms.
MANY = 2
#: The most logs in one job, and bytes in one write of the journal: milliseconds of the reactor.
_MOST_LOGS, _MOST_COPIED = 512, 4 * 1024 * 1024
#: The number of own jobs at a time. The other threads stay free for a round and for writing.
_PARALLEL = THREADS // 2
#: A log with more pending bytes writes them at once, and not with its next sync.
_MOST_JOINED = 1024 * 1024
#: The part of the backlog up to which writes are delayed: they must not make publishers wait.
_DELAYED_SHARE = 4
#: Above this size, a journal needs so many free bytes for each of its own. A smaller one would not
#: be worth the syncs at its end.
_LEAST_JOURNAL, _FREE = 512 * 1024, 8
#: Seconds without commits after which a stream is notified.
SETTLED = 1.0
#: Seconds after which streams look at their queues while the disk is behind.
_REVIEW = 0.1
#: The most seconds that publishers wait for one compaction, which may itself wait for a quorum.
_COMPACTION = 2.0
#: The seconds between the attempts of :meth:`GroupCommit.insist`, and their number. Clients wait
#: five seconds for an answer.
_PAUSE, _ATTEMPTS = 0.25, 16
#: Seconds until a stale stream is read again, at first and at most. An attempt may read all of it.
_FIRST_REREAD, _SLOWEST_REREAD = 0.5, 8.0

_PLACE = itemgetter(0)


class GroupCommit(metaclass=Slotted):
    """Writes and syncs the streams of one store.

    :param in_thread: runs a function in a thread; returns a Deferred with the result.
    :param interval: seconds between two syncs of any stream; 0.0 to sync for each commit, except
        for streams with ``persist_mode: async``.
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
        self.interval = interval
        self._journal = journal
        self.threads = DiskThreads(disk, clock, in_thread)
        self.backlog = WriteBacklog()
        #: the streams with writes that only a journal has
        self._delayed: dict[Committed, None] = {}
        self._retiring = DeferredLock()
        #: the journals that have ended and are not being removed yet, with the files they cover
        self._ended_journals: dict[str, Sequence[str]] = {}
        self._forgetting: list[tuple[Deferred[None], bool]] = []
        #: the streams that may need a sync, and those that may need writing
        self._unsynced: dict[Committed, None] = {}
        self._unwritten: dict[Committed, None] = {}
        #: the logs that wait for a job of their own
        self._queued: deque[LogWork] = deque()
        #: the jobs in flight, the oldest first, each with what waits for its end
        self._jobs: dict[CommitJob, list[Deferred[None]]] = {}
        self._round: CommitJob | None = None
        self._writing: CommitJob | None = None
        self._own_jobs = 0
        #: the streams that could not write, with the number of the last commit that has to fail
        self._refused: dict[Committed, int] = {}
        #: the streams that return to the state on disk, and the results of :meth:`idle`
        self._reloading: set[Committed] = set()
        self._idle: dict[Committed, list[Deferred[None]]] = {}
        #: the next attempts of those that could not
        self._rereads: dict[Committed, IDelayedCall] = {}
        self.syncs = Histogram()
        # streams that commit in the same turn share the sync
        self._soon = EndOfTurnCall(clock, self._begin)
        #: the streams to sync when the interval is over; all that have one have the same
        self._due: dict[Committed, None] = {}
        self._later: IDelayedCall | None = None
        self._review: IDelayedCall | None = None
        self._quiet: dict[Committed, None] = {}
        self._settling: IDelayedCall | None = None
        #: the logs whose syncs have failed since the start
        self.failed: set[str] = set()
        self.side_syncs = SideSyncs(clock)
        #: see :meth:`distrust`
        self._distrusted = self.side_syncs.distrusted
        #: the last journal that has to stay until the next start, if any
        self._kept = ""
        self.reserve = Reserve(disk, clock, in_thread, self._free_journal)
        self.note_ends: Callable[[Iterable[Committed]], object] = lambda streams: None
        #: what goes wrong outside commits, by whatever reports and withdraws it
        self.troubles: dict[object, StoreProblem] = {}
        self._harmless = RecentProblems(clock.seconds)

    def problems(self) -> list[StoreProblem]:
        """What keeps the store from writing or tidying its files at present."""
        full = [DISK_FULL.problem(self.reserve.problem)] if self.reserve.is_short else []
        return [*full, *self.troubles.values(), *self._harmless.problems()]

    def report(self, key: object, problem: StoreProblem) -> None:
        """Log why a log cannot be written, and show that among the ``troubles``."""
        if self.troubles.get(key) != problem:
            _log.error("{text}", text=problem.text)
        self.troubles[key] = problem

    def report_harmless(self, path: str, error: OSError) -> None:
        """Report a failed sync that no commit depends on: the first sign of a bad disk."""
        problem = SYNC_FAILED.problem(f"{store_failed(f'sync {path}', error)}; check the disk")
        if problem not in self._harmless.problems():
            _log.warn("{text}", text=problem.text)
        self._harmless.add(problem)

    def forget(self, stream: Committed, *, is_deleted: bool) -> None:
        """End the reports and the retries of a stream that is closed."""
        self.reserve.remove_replica(stream)
        if stream in self._delayed:
            if not is_deleted:
                # their journal stays for the next start
                self.failed.add(stream.log.directory)
                self.troubles.pop(stream.log.held, None)
            self._end_delay(stream)
        self.troubles.pop(stream.log, None)
        self.troubles.pop(stream.log.directory, None)
        if stream in self._rereads:
            self._rereads.pop(stream).cancel()

    def progress(self) -> object:
        """A value that changes whenever the disk has done some work; ``None`` while it has none."""
        return next((job.began for job in self._jobs), None)

    def _free_journal(self) -> None:
        """Begin to remove the journals; one that stays is logged."""
        if self._journal is not None:
            self.forget_journal().addErrback(lambda _: None)

    # requests

    def commit(self, stream: Committed, number: int) -> None:
        """Report a commit to the stream's queue when its changes are on disk; with a sync interval,
        when they are written."""
        held = stream.log.held
        if held.interval:
            self._due[stream] = None
            if self._later is None:
                self._later = self.clock.callLater(held.interval, self._sync_due)
            if held.is_deferring and not held.writes:
                stream.commit_queue.durable(number)
                return
        held.commits.append((stream.changes_end, number))
        self.write(stream)

    def write(self, stream: Committed) -> None:
        """Plan the jobs that a stream needs."""
        held = stream.log.held
        # ``needs_flight``, without its call
        is_needed = len(held.writes) > held.delayed or held.is_due or held.must_shorten
        can_write = is_needed and not (held.flight or held.is_stalled)
        commits = () if held.is_deferring else held.commits
        joins = can_write and commits and held.size <= _MOST_JOINED
        if can_write and not joins:
            self._unwritten[stream] = None
        if not held.is_syncing and (
            joins
            or (commits and commits[0][0] <= held.end)
            or (held.syncs and min(map(_PLACE, held.syncs)) <= held.end)
        ):
            self._unsynced[stream] = None
        if (self._unsynced and not self._round) or (self._unwritten and not self._writing):
            self._soon.plan()
        if self.backlog.is_congested and self._review is None:
            self._review = self.clock.callLater(_REVIEW, self._review_backlog)

    def written(self, stream: Committed) -> Deferred[None]:
        """Fires when the pending writes of a stream are in its files, or have failed."""
        held = stream.log.held
        if not held.writes or held.is_stalled:
            return succeed(None)
        done: Deferred[None] = Deferred()
        held.attempts.append((held.target, done))
        held.is_due = True
        self.write(stream)
        return done

    def sync(self, stream: Committed, place: int | None = None) -> Deferred[None]:
        """Fires when a stream is on disk up to a place, by default with its pending writes."""
        if stream.is_broken:
            return fail(stream.failure)
        held = stream.log.held
        if held.delayed and place is not None and place <= stream.log.synced:
            return succeed(None)
        done: Deferred[None] = Deferred()
        held.syncs.append((held.target if place is None else place, done))
        held.is_due = bool(held.writes)
        self.write(stream)
        return done

    def sync_unawaited(self, stream: Committed, place: int | None = None) -> None:
        """The same if only the stream has to learn of a failure."""
        if not stream.log.is_synced:
            self.sync(stream, place).addErrback(lambda failure: failure.trap(StoreFailed))

    def idle(self, stream: Committed) -> Deferred[None]:
        """Fires when no job has the files of a stream, and none is planned."""
        done: Deferred[None] = Deferred()
        self._idle.setdefault(stream, []).append(done)
        self._check_idle(stream)
        return done

    def refuse(self, stream: Committed, number: int) -> None:
        """Fail a commit after the earlier ones have ended, because the stream could not write."""
        self._refused[stream] = number
        self._soon.plan()

    @inlineCallbacks
    def insist(self, function: Callable[..., object], *args: object) -> Generator[Any, Any, Any]:
        """Run a function in a thread, with retries while space or descriptors are short. This is
        for work without which a request has neither succeeded nor failed."""
        for _ in range(_ATTEMPTS):
            try:
                return (yield self.in_thread(function, *args))
            except OSError as error:
                if not is_shortage(error):
                    raise
            yield deferLater(self.clock, _PAUSE)
        return (yield self.in_thread(function, *args))

    # timers

    def _sync_due(self) -> None:
        due, self._due, self._later = self._due, {}, None
        for stream in due:
            self.sync_unawaited(stream)

    def hold_publishers(self, log: object) -> None:
        """Let publishers wait for the compaction of a log, as they would fill the disk first."""
        self.backlog.compacting[log] = self.clock.seconds() + _COMPACTION
        self.backlog.is_congested = True
        if self._review is None:
            self._review = self.clock.callLater(_REVIEW, self._review_backlog)

    def release_publishers(self, log: object) -> None:
        """End :meth:`hold_publishers`, in a turn of its own."""
        if self.backlog.compacting.pop(log, None) is not None and self._review is not None:
            self._review.reset(0)

    def _review_backlog(self) -> None:
        self._review, now, ends = None, self.clock.seconds(), self.backlog.compacting
        self.backlog.compacting = {log: end for log, end in ends.items() if end > now}
        self.backlog.review()
        if self.backlog.is_congested and self._review is None:
            self._review = self.clock.callLater(_REVIEW, self._review_backlog)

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
        """Stop the timers and the threads; all streams are closed."""
        self.slices.stop()
        self._soon.cancel()
        for call in (self._later, self._settling, self._review, *self._rereads.values()):
            if call is not None and call.active():
                call.cancel()
        self._rereads.clear()
        self.threads.stop()

    # the journal

    def forget_journal(self, erase: bool = False) -> Deferred[None]:
        """Fires when no journal contains any earlier write.

        :param erase: overwrite the journals before they are removed.
        """
        done: Deferred[None] = Deferred()
        self._forgetting.append((done, erase))
        if self._round is None:
            self._end_journal()
        return done

    def _is_full(self, journal: Journal) -> bool:
        """Whether a journal has to end, as it must not take the space of a tight disk."""
        size = journal.size
        return size > FULL or (size > _LEAST_JOURNAL and 0 < self.reserve.free < _FREE * size)

    def _end_journal(self) -> None:
        """Start a new journal if the current one is full or has failed, and remove the old one when
        possible."""
        journal = self._journal
        waiting, self._forgetting = self._forgetting, []
        if journal is not None and (waiting or journal.failed or self._is_full(journal)):
            path, covered = journal.end()
            erase = any(each for _, each in waiting)
            ended = self._retiring.run(self._retire, path, covered, erase)
            ended.addBoth(_journal_ended, [done for done, _ in waiting])
        else:
            for done, _ in waiting:
                done.callback(None)

    @inlineCallbacks
    def _retire(self, path: str, covered: Sequence[str], erase: bool) -> Generator[Any, Any]:
        """Remove a journal that has ended, when the files that it covers are on disk.

        :raises OSError: the journal stays until the next start, which replays and removes it.
        :raises StoreFailed: the same; or an older one stays, and ``erase`` is given; or one stays
            until its delayed writes are in their segments.
        """
        journals = self._ended_journals
        if path:
            journals[path] = covered
        lacking = yield from self._write_delayed()
        for each in [*journals]:
            if lacking.isdisjoint(file.rpartition("/")[0] for file in journals[each]):
                yield from self._remove_journal(each, journals.pop(each), erase)
        if journals:
            raise StoreFailed(f"{min(journals)} has writes that their segments lack")
        if erase and self._kept:
            raise StoreFailed(f"{self._kept} is still needed")

    def _write_delayed(self) -> Generator[Any, Any, set[str]]:
        """Write all delayed writes; return the directories of the logs for which that fails."""
        ends = {each.log: each.log.held.journaled for each in self._delayed}
        yield DeferredList([*map(self.written, self._delayed)])
        return {log.directory for log, end in ends.items() if log.held.end < end}

    def _remove_journal(
        self, path: str, covered: Sequence[str], erase: bool
    ) -> Generator[Any, Any]:
        try:
            yield self.in_thread(sync_paths, self._disk, covered, self.side_syncs.of)
            yield self.side_syncs.ended(covered)
            yield from self._jobs_in_flight()
            self._check_syncs(covered)
            yield self.in_thread(remove_journal, self._disk, path, erase)
        except (OSError, StoreFailed) as error:
            self._kept = path
            if isinstance(error, SyncFailed):
                self.distrust(error.filename.rpartition("/")[0], error)
            raise

    def _check_syncs(self, paths: Sequence[str]) -> None:
        """Check that no sync of these files has failed so far.

        The system reports an error only once: later syncs succeed, although data was lost.
        """
        lost = (self.failed | self._distrusted).intersection(
            path.rpartition("/")[0] for path in paths
        )
        if lost:
            raise StoreFailed(f"a sync of {min(lost)} has failed")

    def distrust(self, directory: str, error: OSError) -> None:
        """Let the next commit of a log fail, since another sync of its files has failed."""
        if directory in self.failed:
            self._distrusted.discard(directory)
        else:
            self._distrusted.add(directory)
            text = f"{store_failed(f'sync {directory}', error)}; check the disk, and restart"
            self.report(directory, WRITE_FAILED.problem(text))

    # beginning jobs

    def _begin(self) -> None:
        self._start_jobs()
        if self._refused:
            self._refuse()

    def _start_jobs(self) -> None:
        while self._unsynced and self._round is None:
            self._begin_round()
        while self._queued and self._own_jobs < _PARALLEL:
            self._own_jobs += 1
            self._jobs[CommitJob(self, [self._queued.popleft()], self._ended)] = []
        while self._unwritten and self._writing is None:
            self._begin_writing()

    def _begin_round(self) -> None:
        shared: list[LogWork] = []
        journal, copied, copies = self._journal, 0, 0
        is_crowded = journal is not None and len(self._unsynced) >= MANY
        room = self._room() if is_crowded or self._delayed else 0
        for stream in [*islice(self._unsynced, _MOST_LOGS)]:
            del self._unsynced[stream]
            work, held = LogWork(), stream.log.held
            work.stream = stream
            is_free = not (held.flight or held.is_stalled or held.is_deferring)
            joins = is_free and held.commits and held.writes and held.size <= _MOST_JOINED
            # the first commit in each second has a flight, so rare ones cost no second job
            if joins and (is_crowded or held.delayed) and stream in self._quiet:
                if room < SMALL:
                    self.reserve.add_replica(stream)
                if not self._distrusted and (copy := held.begin_copy(min(room, SMALL))):
                    work.sync, work.is_copy = copy, True
                    shared.append(work)
                    room, copied, copies = room - copy[3], copied + copy[3], MANY
                    continue
            if joins:
                work.flight, work.is_written = held.begin_flight(), False
            elif held.delayed:
                # Its flight comes first: after a failed sync, a stream keeps what its files have.
                continue
            _, _, writes, size = work.sync = held.begin_sync(work.flight)
            # without a journal, the first sync of a job makes all its writes durable
            if journal is not None and (
                writes is None
                or self.reserve.is_short
                or (size > SMALL and self._own_jobs + len(self._queued) < _PARALLEL)
            ):
                self._queued.append(work)
                continue
            shared.append(work)
            copied, copies = copied + size, copies + bool(writes)
            if copied > _MOST_COPIED and journal is not None:
                break
        if shared:
            self._round = CommitJob(self, shared, self._ended, journal if copies >= MANY else None)
            self._jobs[self._round] = []

    def _room(self) -> int:
        """The bytes that may be delayed in addition."""
        backlog = self.backlog
        return min(self.reserve.unpromised, backlog.limit // _DELAYED_SHARE - backlog.size)

    def _begin_writing(self) -> None:
        logs = []
        for stream in [*islice(self._unwritten, _MOST_LOGS)]:
            del self._unwritten[stream]
            held = stream.log.held
            if held.needs_flight and not (held.flight or held.is_stalled):
                work = LogWork()
                work.stream, work.flight, work.is_written = stream, held.begin_flight(), False
                logs.append(work)
        if logs:
            self._writing = CommitJob(self, logs, self._ended)
            self._jobs[self._writing] = []

    # ending them

    def _ended(self, job: CommitJob, *, is_trusted: bool = False) -> None:
        """End the commits of a job. Their clients wait for all that is done here."""
        if self.side_syncs.running and not is_trusted:
            is_journaled = job.journal is not None and not job.journal.failed
            synced = [] if is_journaled else [work.sync[0] for work in job.logs if work.sync]
            ended = self.side_syncs.ended(set[str]().union(*synced))
            ended.addCallback(lambda _: self._ended(job, is_trusted=True))
            return
        if job is not self._writing:
            seconds = self.clock.seconds() - job.began
            self.syncs.add(seconds if seconds > 0 else 0.0)
            if seconds >= NOTICEABLE:
                report_operation("sync of streams", seconds, streams=len(job.logs))
        # all before any callback, which could commit a stream whose failure is not known yet
        for work in job.logs:
            self._note_outcome(work)
        waiting = self._jobs.pop(job)
        if job is self._writing:
            self._writing = None
        elif job is self._round:
            self._round = None
            if self._forgetting or job.journal is not None:
                self._end_journal()
        else:
            self._own_jobs -= 1
        if self._settling is None and self._quiet:
            self._settling = self.clock.callLater(SETTLED, self._settle, self._quiet)
            self._quiet = {}
        if self._unsynced or self._unwritten or self._queued:
            # the next jobs run while the acknowledgements of this one are sent
            self._start_jobs()
        for work in job.logs:
            self._report(work)
        for done in waiting:
            done.callback(None)
        if self._refused:
            self._refuse()
        if self.backlog.is_congested and self.backlog.size <= self.backlog.limit:
            self.backlog.review()

    def _note_outcome(self, work: LogWork) -> None:
        """Update the state of a log, and plan its next jobs."""
        stream, error = work.stream, work.error
        log = stream.log
        held = log.held
        if work.is_copy:
            assert work.sync is not None
            held.end_copy(len(work.sync[2] or ()))
            self.reserve.promised += work.sync[3]
            self._delayed[stream] = self._quiet[stream] = None
            stream.committer.written()
        elif not work.is_written:
            assert error is not None
            assert work.flight is not None
            held.flight = None
            held.stall()
            if work.sync is not None:
                held.cancel_sync(work.sync)
            if held.delayed:
                # settling repeats the flight
                self._quiet[stream] = None
                self._unsynced.pop(stream, None)
                failure = store_failed(f"write {log.directory}", error)
                text = f"{failure}; the journal keeps its last changes until that succeeds"
                self.report(held, WRITE_FAILED.problem(text))
            stream.committer.write_failed(work.flight, error, work.remains)
        else:
            if work.flight is not None:
                if held.delayed:
                    self._quiet[stream] = None
                    self._end_delay(stream)
                held.end_flight()
                stream.committer.written()
            if work.sync is not None and (error or log.directory in self._distrusted):
                self._sync_failed(stream, error or OSError(None, "an earlier sync has failed"))
            elif work.sync is not None:
                held.end_sync(work.sync)
                self._quiet[stream] = None
        reached = held.journaled if held.delayed else held.end if held.is_deferring else log.synced
        if count := bisect_left(held.commits, (reached + 1,)):
            work.durable = held.commits[count - 1][1]
            del held.commits[:count]
        if held.syncs and work.sync is not None:
            work.synced = [each[1] for each in held.syncs if each[0] <= log.synced]
            held.syncs = [each for each in held.syncs if each[0] > log.synced]
        is_behind = len(held.writes) > held.delayed or held.is_due
        if is_behind or held.commits or held.syncs or held.must_shorten:
            self.write(stream)

    def _end_delay(self, stream: Committed) -> None:
        """End the promise for a stream, before the end of the flight with its delayed writes."""
        held = stream.log.held
        del self._delayed[stream]
        self.reserve.promised -= held.journaled - held.end
        if self.troubles.pop(held, None):
            self._free_journal()

    def _report(self, work: LogWork) -> None:
        """Call those that have waited for the work."""
        stream = work.stream
        held = stream.log.held
        if work.durable:
            stream.commit_queue.durable(work.durable)
        for done in work.synced:
            done.callback(None)
        while held.attempts and (held.is_stalled or held.attempts[0][0] <= held.end):
            held.attempts.pop(0)[1].callback(None)
        if stream in self._idle:
            self._check_idle(stream)

    def _check_idle(self, stream: Committed) -> None:
        held = stream.log.held
        is_planned = held.needs_flight and not held.is_stalled
        is_failing = stream in self._refused or stream in self._reloading
        if not (held.flight or held.is_syncing or is_planned or stream in self._unsynced):
            for done in () if is_failing else self._idle.pop(stream, ()):
                done.callback(None)

    # failures

    def _sync_failed(self, stream: Committed, error: OSError) -> None:
        """Stop a stream, and fail its commits when it shows only what is on disk."""
        held, directory = stream.log.held, stream.log.directory
        self.failed.add(directory)
        self._distrusted.discard(directory)
        self._unsynced.pop(stream, None)
        held.stall()
        syncs, held.syncs, held.is_syncing = held.syncs, [], False
        last, held.commits = held.commits[-1][1] if held.commits else 0, []
        failure = store_failed(f"sync {directory}", error)
        stream.sync_failed(failure)
        self._stop_stream(stream, failure, last, [done for _, done in syncs])

    @inlineCallbacks
    def _stop_stream(
        self,
        stream: Committed,
        failure: StoreFailed,
        last: int,
        syncs: list[Deferred[None]],
        pause: float = _FIRST_REREAD,
    ) -> Generator[Any, Any]:
        """:param pause: the seconds until this is repeated, if the files cannot be read."""
        self._rereads.pop(stream, None)
        self._reloading.add(stream)
        yield from self._jobs_in_flight(stream)
        yield stream.committer.restore()
        self._reloading.remove(stream)
        if stream.is_stale:
            again = stream, failure, 0, list[Deferred[None]](), min(2 * pause, _SLOWEST_REREAD)
            self._rereads[stream] = self.clock.callLater(pause, self._stop_stream, *again)
        stream.commit_queue.fail(failure, max(last, self._refused.pop(stream, 0)))
        for done in syncs:
            done.errback(failure)
        if not stream.is_stale:
            stream.on_reloaded()
        self._check_idle(stream)

    def _jobs_in_flight(self, stream: Committed | None = None) -> Generator[Any, Any]:
        """Wait for the present jobs, or for those of one stream."""
        for job in [*self._jobs]:
            if job in self._jobs and any(stream in (None, each.stream) for each in job.logs):
                self._jobs[job].append(Deferred())
                yield self._jobs[job][-1]

    def _refuse(self) -> None:
        """Fail the commits that could not be written, of streams without an earlier commit."""
        for stream in [*self._refused]:
            held = stream.log.held
            if stream in self._reloading or (held.commits and held.commits[0][0] <= held.end):
                # after a failure, the stream takes all that is left for durable
                continue
            number, held.commits = self._refused.pop(stream), []
            lost = held.take_unreachable()
            failure = stream.revert()
            if lost and held.interval:
                # one of these syncs may have been due for acknowledged messages
                self.sync_unawaited(stream, held.end)
            stream.commit_queue.fail(failure, number)
            for done in lost:
                done.errback(failure)
            self._check_idle(stream)


def _journal_ended(result: object, waiting: list[Deferred[None]]) -> None:
    if isinstance(result, Failure):
        # the journal stays until the next start, which replays and removes it
        _log.warn("cannot remove a journal: {error}", error=result.getErrorMessage())
    for done in waiting:
        if isinstance(result, Failure):
            done.errback(result)
        else:
            done.callback(None)
