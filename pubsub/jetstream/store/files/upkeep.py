"""Runs the work on a stream's segments other than appending: erasing, deleting, joining, packing,
archiving, and writing hints.

Such work takes many turns, and keeps paths and offsets between them. So a stream has **one job at a
time**, which owns its segments until it ends. A job is chosen when the one before it has ended,
from the state at that time: nothing waits in a queue with a path or an offset.

A job waits only through the steps of :class:`SegmentUpkeep`:

=============== ================================ ===========================================
step            waits for                        when the stream is closed or deleted
=============== ================================ ===========================================
``sync``        the disk                         is awaited
``decided``     the disk                         is awaited
``wait_for``    other work of the store          is awaited
``change``      a thread that writes files       is awaited
``turn``        the next turn of the reactor     is awaited
``read``        a thread that changes no file    ends the job if the archive is distant
``next_write``  the next commit                  ends the job
=============== ================================ ===========================================

So no thread changes the files of a stream after it was closed, and closing never waits for a
network. A job that has ended early leaves what a crash would leave.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.task import deferLater
from twisted.logger import Logger

from pubsub.health.conditions import DISK_FULL
from pubsub.jetstream.store.files.disk import is_full
from pubsub.jetstream.store.files.reserve import BASE
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall
    from twisted.python.failure import Failure

    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.interfaces import Maintained
    from pubsub.jetstream.store.files.log import Segment

__all__ = ["Job", "SegmentUpkeep"]

#: Seconds until a kind of job is tried again after its first failure, and at most.
_FIRST_PAUSE, _LONGEST_PAUSE = 1.0, 30.0
#: The number of checkpoints that a stream may write on a full disk before older ones are deleted.
_CHECKPOINTS = 6


class Job(NamedTuple):
    """Work on some segments."""

    #: completes "cannot ... of the stream"
    action: str
    segments: Sequence[Segment]
    run: Callable[[], Deferred[None]]
    #: The bytes that it writes before it frees any. ``None`` if it can wait while the disk is full.
    space: int | None = None


#: Returns the next job of one kind; ``None`` if there is nothing to do.
Chooser: TypeAlias = Callable[[], Job | None]


class SegmentUpkeep:
    """The jobs of one stream.

    :ivar choosers: the kinds of jobs, which take turns. The first kind goes on while the stream is
        being closed.
    :ivar waits: whether :meth:`written` has anything to do.
    :ivar closing: whether the stream is being closed.
    :ivar covered: the size of segments up to which the reserve of the store suffices.
    """

    _log = Logger()

    def __init__(self, stream: Maintained, group: GroupCommit) -> None:
        self._stream = stream
        self._group = group
        self.choosers: Sequence[Chooser] = ()
        self.waits = False
        #: the number of reverts of the stream: so far, and when the job was chosen
        self.reverts = self._chosen_at = 0
        #: the result of ``Reserve.lend`` for the job
        self._loan: Deferred[bool] | None = None
        self.covered = 0
        self._job: Job | None = None
        #: the position of the kind that is asked first
        self._turn = 0
        #: the steps ``next_write`` and ``read`` while the job waits in them
        self._write: Deferred[None] | None = None
        self._read: Deferred[Any] | None = None
        #: the last pause of each kind whose last job has failed, and the timers of the pauses
        self._pauses: dict[Chooser, float] = {}
        self._timers: dict[Chooser, IDelayedCall] = {}
        self._alarm: IDelayedCall | None = None
        #: The kinds whose last job asked for a loan from a whole reserve. Its repayment looks like
        #: new space, but a retry would find no more than before.
        self._borrowers: set[Chooser] = set()
        self.closing = self._committed = self._halted = False
        self._finished: list[Deferred[None]] = []

    # choosing

    def wake(self) -> None:
        """Begin a job if there is one to do."""
        if self._job is not None or self._halted:
            return
        self.waits = not self._stream.is_written
        if self.waits:
            return
        reserve = self._group.reserve
        kinds = self.choosers[:1] if self.closing else self.choosers
        for step in range(len(kinds)):
            at = (self._turn + step) % len(kinds)
            if kinds[at] in self._timers:
                continue
            job = kinds[at]()
            if job is None:
                self._recovered(None, kinds[at])
            elif not reserve.is_short or (job.space is not None and job.space <= reserve.available):
                self._turn = at + 1
                self._begin(job, kinds[at])
                return
        self._turn = 0
        if reserve.is_short:
            reserve.waiting[self._space_changed] = None

    def wake_later(self, seconds: float, prepare: Callable[[], object]) -> None:
        """Call ``prepare`` and :meth:`wake` after a delay, unless such a call is pending."""

        def ring() -> None:
            self._alarm = None
            prepare()
            self.wake()

        if self._alarm is None:
            self._alarm = self._group.clock.callLater(seconds, ring)

    def _space_changed(self) -> None:
        if not self._group.reserve.is_short:
            # the jobs may have failed for lack of space
            for kind in self._timers.keys() - self._borrowers:
                self._timers.pop(kind).cancel()
        self.wake()

    def cover(self) -> None:
        """Let the reserve of the store suffice to copy any segment that is an eighth empty."""
        log = self._stream.log
        largest = max((each.size for each in log.segments.values()), default=0)
        self.covered = max(largest + largest // 8, BASE)
        need = self.covered * 7 // 8 + _CHECKPOINTS * log.active.state
        self._group.reserve.cover(log, need)

    def written(self) -> None:
        """Continue, as the stream has written its changes or reverted them."""
        write, self._write, self.waits = self._write, None, False
        if write is not None:
            write.callback(None)
        else:
            self.wake()

    def _begin(self, job: Job, kind: Chooser) -> None:
        self._job, self._chosen_at = job, self.reverts
        log = self._stream.log
        log.own(job.segments)
        self._borrowers.discard(kind)
        if job.space:
            reserve = self._group.reserve
            if not reserve.is_short:
                self._borrowers.add(kind)
            # an estimate may have been too low
            failed = kind in self._pauses and reserve.is_short
            self._loan = reserve.lend(reserve.available if failed else job.space)
        done = job.run()
        done.addCallbacks(self._recovered, self._failed, (kind,), errbackArgs=(kind, job))
        done.addBoth(self._ended)

    def _ended(self, _: object) -> None:
        self._stream.log.disown()
        self._job = None
        if not self._halted:
            self.cover()
        loan, self._loan = self._loan, None
        if loan is not None:
            loan.addCallback(lambda is_lent: self._group.reserve.repay() if is_lent else None)
        self.wake()
        if self._job is None:
            finished, self._finished = self._finished, []
            for done in finished:
                done.callback(None)

    # failures

    def _failed(self, failure: Failure, kind: Chooser, job: Job) -> None:
        """Report a failed job, and try its kind again later."""
        if failure.check(CancelledError) or not failure.check(Exception):
            self.halt()
        if self._halted:
            return
        stream = self._stream
        reason = getattr(failure.value, "strerror", None) or failure.getErrorMessage()
        text = f"cannot {job.action} of {stream.log.directory}, will try again: {reason}"
        if not failure.check(OSError, StoreFailed):
            self._log.failure("{text}", failure, text=text)
        elif kind not in self._pauses:
            self._log.warn("{text}", text=text)
        lacks_space = isinstance(failure.value, OSError) and is_full(failure.value)
        problem = DISK_FULL.problem if lacks_space else StoreProblem
        self._group.troubles[kind] = problem(text, stream.account, stream.name)
        pause = min(2 * self._pauses.get(kind, _FIRST_PAUSE / 2), _LONGEST_PAUSE)
        self._pauses[kind] = pause
        self._timers[kind] = self._group.clock.callLater(pause, self._try_again, kind)

    def _try_again(self, kind: Chooser) -> None:
        del self._timers[kind]
        self.wake()

    def _recovered(self, _: None, kind: Chooser) -> None:
        if self._pauses.pop(kind, None) is not None:
            del self._group.troubles[kind]

    # the steps of a job

    def sync(self) -> Deferred[None]:
        """Wait until all writes so far are durable; those of a replica, committed first.

        :raises StoreFailed: the job may have seen changes that were reverted.
        """
        if self.reverts != self._chosen_at:
            raise StoreFailed("a write has failed")
        held = self._stream.log.held.uncommitted
        return self._step(self._group.sync(self._stream) if held is None else held.sync())

    def decided(self) -> Deferred[None]:
        """Wait until the changes in all writes so far are either permanent or reverted."""
        held = self._stream.log.held
        if held.uncommitted is not None or not held.writes:
            return self._step(succeed(None))
        return self._step(self._group.sync(self._stream).addErrback(lambda _: None))

    def change(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call a function in a thread; it may change the files of the job's segments."""
        has_space = succeed(None) if self._loan is None else self._group.reserve.changed()
        has_space.addCallback(lambda _: self._group.in_thread(function, *arguments))
        return self._step(has_space)

    def read(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call a function in a thread; it may wait for the archive, but changes no local file."""
        if not self._stream.log.files.disk.distant:
            return self.change(function, *arguments)
        if self._committed:
            raise CancelledError
        # without a canceller, this Deferred ignores the result of the thread after ``cancel``
        self._read = Deferred()
        self._group.in_patient_thread(function, *arguments).chainDeferred(self._read)
        return self._step(self._read)

    def turn(self) -> Deferred[None]:
        """Let the reactor do other work."""
        return self._step(deferLater(self._group.clock, 0))

    def next_write(self) -> Deferred[None]:
        """Wait until the stream has written or reverted the changes that it has now."""
        if self._committed:
            raise CancelledError
        self._write, self.waits = Deferred(), True
        return self._step(self._write)

    def wait_for(self, other: Deferred[None]) -> Deferred[None]:
        """Wait for other work of the store on the local disk."""
        return self._step(other)

    def _step(self, step: Deferred[Any]) -> Deferred[Any]:
        assert self._job is not None
        return step.addBoth(self._resume)

    def _resume(self, result: Any) -> Any:
        self._read = self._write = None
        if self._halted:
            raise CancelledError
        return result

    # shutdown

    def close(self, commit: Callable[[], Deferred[None]]) -> Deferred[None]:
        """Make the last commit, and end the jobs; return the result of the commit after that."""
        self.closing = True
        return commit().addBoth(self._finish)

    def _finish(self, result: Failure | None) -> Deferred[Any]:
        self._committed = True
        self._cancel_waiting()
        done: Deferred[None] = succeed(None)
        if self._job is not None:
            done = Deferred()
            self._finished.append(done)
        return done.addCallback(lambda _: self.halt()).addCallback(lambda _: result)

    def halt(self) -> None:
        """Begin no further job, and end the present one after its step."""
        self._halted = True
        if self._alarm is not None:
            self._alarm.cancel()
            self._alarm = None
        while self._timers:
            self._timers.popitem()[1].cancel()
        for kind in [*self._pauses]:
            self._recovered(None, kind)
        self._cancel_waiting()

    def _cancel_waiting(self) -> None:
        step = self._write or self._read
        if step is not None:
            step.cancel()
