"""Delays messages to clients until the changes that they depend on are durable.

A stream changes its store at once, and continues with the new state. The resulting messages
(acknowledgements, answers, messages for consumers) wait with a commit in the store's queue until
all earlier changes are durable. So no client is notified of a change that a crash then reverts.

The changes of one reactor turn are committed together. During a commit, the next group collects.
The progress of consumers, when no client requested a confirmation, is committed with the next
group, or separately after a short delay.

The messages of ended commits are sent in their order, and in several turns if they are many.

The commits of a replicated stream end when a quorum has them. Its messages wait even if nothing has
changed, since the server may not be the leader any more. Then a quorum only confirms the leader:
that has a number and a place among the commits, but the store takes no part in it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING, TypeAlias, cast

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.jetstream.errors import OutcomeUnknown
from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.store.commit_queue import Commit, CommitQueue
from pubsub.jetstream.streams.due_calls import DueCalls
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.interfaces import IReplication
    from pubsub.jetstream.store.replicated import ReplicatedStream
    from pubsub.steps import Slices
    from pubsub.store_interfaces import IStreamStore

__all__ = ["CONFIRMED", "Commits", "Waiting", "ignore"]

#: Seconds until changes are committed that no client waits for. A crash before the commit causes
#: redeliveries.
_LATER = 0.05
#: The number of such changes that is committed at once: more would take too long in one turn.
_MANY = 16_384
#: The most turns that a replicated commit waits for queued requests. A turn has time for only a few
#: of them, and a round of the replicas costs as much as those.
_GATHERING_TURNS = 4

#: Seconds from the beginning of a commit for which it lets this server act as the leader without
#: asking again. Closed routes cause an election at once, so a successor has to wait as long.
CONFIRMED = 0.25

#: A function to call after the commit, and one to call if the changes are lost. The first is
#: ``None`` if the second is no answer, but reverts a change: then it cannot wait.
Waiting: TypeAlias = tuple[Callable[[], object] | None, Callable[[StoreFailed], object]]
_CALLBACK = itemgetter(0)


def ignore(failure: StoreFailed) -> None:
    """No client waits for an answer."""


class Commits:
    """The commits of one stream.

    :param clock: schedules commits for the end of the turn.
    :param slices: runs the callbacks for which a turn has no time.
    :param failed: called at once when changes were lost, after the functions of :meth:`if_lost`.
    :param has_backlog: whether requests are queued, which could share the next commit.
    :ivar before_commit: called once, just before the next commit, to add changes that were
        collected for it.
    :ivar begun: the number of commits so far.
    :ivar ended: the number of those that have succeeded or failed.
    :ivar confirmations: the confirmations that consumers have added since a commit last ended.
    :ivar durable: the number of the last commit that succeeded after all earlier ones had ended.
    :ivar failed_last: the number of the last commit that failed. Earlier ones may be under way.
    :ivar broken: set for good when a commit has failed with another exception than StoreFailed. The
        store has not undone its changes then, so nothing may be committed or answered from it.
    """

    _log = Logger()

    def __init__(
        self,
        store: IStreamStore,
        clock: IReactorTime,
        slices: Slices,
        failed: Callable[[StoreFailed], object],
        has_backlog: Callable[[], bool] = bool,
    ) -> None:
        self._store = store
        if capabilities(store).queues_commits:
            own = cast("ReplicatedStream", store)
            self._queue, self._begin = own.commit_queue, own.begin_commit
        else:
            self._queue, self._begin = CommitQueue(), self._begin_with_deferred
        self._replication: IReplication | None = None
        #: the failure callbacks of :meth:`settle`; ``None`` after :meth:`abandon`
        self._outcomes: dict[object, Callable[[Exception], object]] | None = {}
        self._clock = clock
        self._failed = failed
        self.begun = self.ended = self.durable = self.failed_last = self.confirmations = 0
        self._failure = StoreFailed("")
        #: the value of ``begun`` when the store last undid changes; those commits fail together
        self._undone = 0
        self.broken: StoreFailed | None = None
        self._confirmed_until = 0.0
        #: runs while the previous leader may still act; and the callbacks that wait for its end
        self._takeover: IDelayedCall | None = None
        self._postponed: list[Callable[[], object]] = []
        self.before_commit: Callable[[], object] | None = None
        self._changed = False
        self._touched = 0
        self._held = False
        self._collecting: list[Waiting] = []
        #: what waits for the last commit that is under way
        self._last: list[Waiting] | None = None
        self._due = DueCalls(slices, clock)
        self._soon = EndOfTurnCall(clock, self._end_turn)
        self._has_backlog, self._gathered = has_backlog, 0
        #: Outlasts a commit, as it is cheaper to postpone a timer than to replace it.
        self._later: IDelayedCall | None = None

    @property
    def idle(self) -> bool:
        """Whether all changes are durable."""
        return not self._changed and self._last is None

    @property
    def is_in_doubt(self) -> bool:
        """Whether another server may act as the leader: the previous one, or a later one, as no
        commit that began lately has succeeded."""
        return self._takeover is not None or (
            self._replication is not None and self._clock.seconds() >= self._confirmed_until
        )

    def take_over(self, elected: float) -> None:
        """Give the previous leader, which may be cut off, its time to stop.

        :param elected: the time of this server's election. No quorum confirms the other after it.
        """
        left = elected + CONFIRMED - self._clock.seconds()
        if left > 0:
            self._takeover = self._clock.callLater(left, self._taken_over)

    def _taken_over(self) -> None:
        postponed, self._postponed, self._takeover = self._postponed, [], None
        self._due.add(postponed)

    def after_takeover(
        self, callback: Callable[[], object], failed: Callable[[StoreFailed], object] = ignore
    ) -> None:
        """The same as :meth:`after`, but also after the previous leader has stopped acting."""
        self.after(callback if self._takeover is None else partial(self._defer, callback), failed)

    def _defer(self, callback: Callable[[], object]) -> None:
        if self._takeover is None:
            callback()
        else:
            self._postponed.append(callback)

    def replicate(self, replication: IReplication | None) -> None:
        """Commit to a group from now on; to the store again for ``None``."""
        self._replication = replication

    def hold(self) -> None:
        """Schedule nothing until :meth:`flush`, which has to follow in this turn."""
        self._held = True

    def changed(self) -> None:
        """Schedule a commit for the end of this turn."""
        if not self._changed:
            self._changed = True
            if not self._held:
                self._soon.plan()

    def touched(self, count: int = 1) -> None:
        """Schedule a commit after a short delay, as no client waits for the change.

        :param count: the number of changes that the store has to write separately; deliveries of
            consecutive messages are one.
        """
        before = self._touched
        self._touched += count
        if self._changed:
            return
        if before < _MANY <= self._touched:
            self._soon.plan()
        elif not before:
            if self._later is None:
                self._later = self._clock.callLater(_LATER, self._flush_late)
            else:
                self._later.reset(_LATER)

    def _end_turn(self) -> None:
        may_wait = self._gathered < _GATHERING_TURNS and self._touched < _MANY
        if self._replication is not None and may_wait and self._has_backlog():
            self._gathered += 1
            self._soon.plan()
        else:
            self.flush()

    def _flush_late(self) -> None:
        self._later = None
        self.flush()

    def after(
        self,
        callback: Callable[[], object],
        failed: Callable[[StoreFailed], object] = ignore,
        since: int | None = None,
        *,
        confirmed: bool = True,
    ) -> None:
        """Call ``callback`` when all changes so far are durable, and after earlier callbacks: at
        once if there is nothing to wait for.

        :param failed: called instead if the changes were lost.
        :param since: the value of ``begun`` before changes that were made in several turns: some
            of them may have been lost already.
        :param confirmed: false if the callback tells no client that a state is the latest one.
        """
        if since is not None and (failure := self.failure_since(since)):
            self._due.add([partial(failed, failure)])
        elif self._changed or self._collecting:
            self._collecting.append((callback, failed))
        elif (self._replication is not None and confirmed) or self.broken:
            # a commit that is under way shows only who led before the request arrived
            self._collecting.append((callback, failed))
            if not self._held:
                self._soon.plan()
        elif self._last is not None:
            self._last.append((callback, failed))
        elif self._due.busy:
            self._due.add([callback])
        else:
            callback()

    def settle(
        self,
        callback: Callable[[], object],
        failed: Callable[[Exception], object],
        since: int | None,
    ) -> None:
        """The same as :meth:`after`, for a caller that has to know the end in any case.

        :param failed: gets StoreFailed, or OutcomeUnknown after :meth:`abandon`.
        """
        outcomes, key = self._outcomes, object()
        if outcomes is None:
            failed(OutcomeUnknown())
            return
        outcomes[key] = failed

        def end(failure: StoreFailed | None = None) -> None:
            if outcomes.pop(key, None):
                failed(failure) if failure else callback()

        if self._replication is not None:
            # a replica relies on this for all that its store shows, whoever has changed that
            self.changed()
        self.after(end, end, since)

    def outcome(self, since: int | None = None) -> Deferred[None]:
        """The same as :meth:`settle` with a Deferred."""
        done: Deferred[None] = Deferred()
        self.settle(partial(done.callback, None), done.errback, since)
        return done

    def if_lost(self, revert: Callable[[StoreFailed], object]) -> None:
        """Call ``revert`` as soon as changes so far are lost, even if earlier callbacks wait."""
        if self._changed:
            self._collecting.append((None, revert))
        elif self._last is not None:
            self._last.append((None, revert))

    def failure_since(self, begun: int) -> StoreFailed | None:
        """Why a commit has failed, if one of those after the first ``begun`` ones has.

        Work that changes a stream in several turns would otherwise begin again and again.
        """
        return self._failure if begun < self.failed_last else None

    def flush(self, waiting: Iterable[Waiting] | None = None) -> None:
        """Commit the changes now.

        :param waiting: stands for a call of :meth:`changed`, and one of :meth:`after` for each
            item.
        """
        self._held, self._gathered = False, 0
        if self._soon.is_planned:
            self._soon.cancel()
        if self._outcomes is None:
            return
        if waiting is not None:
            self._changed = True
        elif not (self._changed or self._touched or self._collecting):
            return
        has_changes = self._changed or self._touched or self.before_commit is not None
        if self.before_commit is not None:
            prepare, self.before_commit = self.before_commit, None
            prepare()
        self._changed, self._touched = False, 0
        group, self._collecting = self._collecting, []
        if waiting is not None:
            group += waiting
        self._last, replication = group, self._replication
        self.begun += 1
        until = 0.0 if replication is None else self._clock.seconds() + CONFIRMED
        commit = Commit(self._queue, self._ended, (group, self.begun, until))
        commit.is_confirmed = replication is None
        try:
            if self.broken:
                self._queue.fail(self.broken, commit.number, commit.number)
                return
            if has_changes or replication is None:
                self._begin(commit)
            else:
                commit.is_passed = True
            if replication is not None and not commit.is_confirmed:
                replication.confirm(partial(self._confirmed, commit, until))
        except Exception as error:  # noqa: BLE001  it is passed on
            self._queue.fail(error, commit.number, commit.number)

    def _begin_with_deferred(self, commit: Commit) -> None:
        """Commit to a store without a queue, whose commits may end in any order."""
        queue, number = self._queue, commit.number
        self._store.commit().addCallbacks(
            lambda _: queue.skip(commit), lambda failure: queue.fail(failure.value, number, number)
        )

    def _confirmed(self, commit: Commit, until: float) -> None:
        self._confirmed_until = max(self._confirmed_until, until)
        commit.is_confirmed = True
        self._queue.durable()

    def _under_way(self) -> list[list[Waiting]]:
        """What waits for each commit. Others may commit to the store, too."""
        return [each.waiting[0] for each in self._queue.commits if each.ended == self._ended]

    def _ended(self, commit: Commit) -> None:
        group, number, until = commit.waiting
        self.ended += 1
        self.confirmations = 0
        if group is self._last:
            self._last = None if self.ended == self.begun else self._under_way()[-1]
        error = self.broken or commit.error
        if error is not None:
            self._lost(error, group, number)
            return
        self.durable = number
        if until > self._confirmed_until:
            self._confirmed_until = until
        if group:
            self._due.add(filter(None, map(_CALLBACK, group)))

    def _lost(self, cause: BaseException, group: list[Waiting], number: int) -> None:
        if self._outcomes is None:
            return
        if isinstance(cause, StoreFailed):
            error = cause
        else:
            name = self._store.name
            self._log.failure("Cannot commit stream {stream}", Failure(cause), stream=name)
            error = self.broken = StoreFailed(
                f"its store has raised {type(cause).__name__}; "
                "the stream is stopped until the server restarts"
            )
        self._failure, self.failed_last = error, number
        if number > self._undone:
            self._undone = self.begun
            group = group + self._fail_collected(error)
        for callback, revert in group:
            if not callback:
                revert(error)
        self._due.add([partial(failed, error) for callback, failed in group if callback])
        self._failed(error)

    def _fail_collected(self, error: StoreFailed) -> list[Waiting]:
        """Let what waits for the next commit fail in its turn; return the reverts among it.

        It has seen the lost changes, as an acknowledgement does that finds its message purged. If
        it has changed nothing itself, its own commit would succeed.
        """
        collected = self._collecting
        self._collecting = [(partial(failed, error), failed) for call, failed in collected if call]
        return [each for each in collected if not each[0]]

    def release(self, destroy: Callable[[], Deferred[None]]) -> Deferred[None]:
        """Delete the stream, and let the callbacks wait for that instead of their commits.

        They must not be called earlier: after a crash, the stream could still exist, but without
        the changes that they have confirmed.

        :param destroy: deletes the stream with all its changes.
        :return: the result of ``destroy``, after the last callback.
        """
        done: Deferred[None] = Deferred()
        groups = (*self._under_way(), self._collecting)
        waiting = [(call, failed) for group in groups for call, failed in group if call]
        self.stop()

        def ended(result: Failure | None) -> None:
            calls = [
                call if result is None else partial(failed, cast("StoreFailed", result.value))
                for call, failed in waiting
            ]
            self._due.add([*calls, partial(done.callback, result)])

        destroy().addCallback(lambda _: None).addBoth(ended)
        return done

    def abandon(self) -> None:
        """Commit nothing any more, and call only the callbacks of ended commits: this server has
        stopped leading the stream, and does not know the outcome of the others."""
        self.stop()
        self._changed, self.before_commit = True, None
        outcomes, self._outcomes = self._outcomes, None
        while outcomes:
            outcomes.popitem()[1](OutcomeUnknown())

    def finish(self) -> None:
        """Call the remaining callbacks of ended commits now, as the stream is closed."""
        self._due.finish()

    def stop(self) -> None:
        """Cancel all callbacks that wait for a commit."""
        self._soon.cancel()
        if self._later is not None:
            self._later.cancel()
            self._later = None
        if self._takeover is not None and self._takeover.active():
            self._takeover.cancel()
        self._collecting.clear()
        for group in self._under_way():
            group.clear()
