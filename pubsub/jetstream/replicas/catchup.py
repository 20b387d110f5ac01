"""Gives a replica a sound state again, when entries cannot do that.

==================================  ============================================================
its store                           what happens
==================================  ============================================================
is missing, incomplete, or behind   It *catches up* in place, and has no position meanwhile.
the leader's log
is damaged, has diverged, cannot    It is *rebuilt* beside the old one, which stays a source for
be opened, or is of another group   all replicas until the new one takes its place.
cannot write, and so cannot apply   It is deleted, and copied again, when a quorum of the others
the removals that free its disk     has all that it has.
==================================  ============================================================

The replica votes meanwhile, but neither leads nor applies entries. An attempt that fails is
repeated for ever, from where it has ended; nothing is ever reset.

This is one file because all three cases share one attempt, and may turn into each other.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any, cast

from twisted.internet.defer import Deferred, DeferredLock, inlineCallbacks, succeed
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.consensus.interfaces import FORKED, LogFailed, Position
from pubsub.jetstream.replicas import pieces, survivors
from pubsub.jetstream.replicas.peers import Interrupted, Peers
from pubsub.jetstream.replicas.repair import choose_donor, is_outgrown
from pubsub.jetstream.replicas.source import DOUBTED, PieceSource
from pubsub.jetstream.replicas.transfer import Forked, MustRebuild, Transfer
from pubsub.jetstream.store.changes import parse_entry
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.interfaces import Diverged
from pubsub.jetstream.store.progress import from_ack_floor
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.replicas.interfaces import IRecoveringReplica
    from pubsub.jetstream.store.interfaces import IReplicatedStream, IReplicatingStore
    from pubsub.steps import Slices, Steps

__all__ = ["Recovery"]

#: Seconds before the first repetition of an attempt, and between later ones at most.
_SOON, _SELDOM = 0.05, 2.0
#: Seconds between two lines of the log about one copy. A shorter copy is only logged as a repair.
_REPORTS = 10.0
#: Seconds before messages are given up. A replica that has them in its log is elected meanwhile,
#: and a server that has stalled returns.
_GRACE = 10.0
#: Seconds for which a rebuilt store counts as a mere copy, and before it is rebuilt again.
_RECENT, _REST = 600.0, 5.0
#: Seconds between two looks at the other replicas while the store cannot write.
_STALLED = 5.0
#: Seconds that a commit may take while a quorum seems current: a large entry on a narrow link.
_SLOW_COMMIT = 15.0
#: A copy that has not fitted into memory begins again when there is so many times the room for it.
_MORE = 1.05
#: The most ranges of sequences in a line of the log.
_MOST_RANGES = 10


class _NoMemory(Interrupted):
    """The copy of a stream with so many bytes does not fit."""

    def __init__(self, size: int) -> None:
        super().__init__("the memory budget is used up: purge streams, or raise the limit")
        self.size = size


class Recovery:
    """Catches up and repairs one replica, and answers the others that do.

    :param created: the incarnation of the stream.
    :ivar busy: whether the replica must neither lead nor apply entries.
    :ivar has_lost: whether it has given messages up since the server has started.
    """

    _log = Logger()

    def __init__(
        self,
        replica: IRecoveringReplica,
        stores: IReplicatingStore,
        account: str,
        name: str,
        created: int,
        group: int,
        clock: IReactorTime,
        slices: Slices,
    ) -> None:
        self._replica, self._stores = replica, stores
        self._account, self._name, self._created, self._group = account, name, created, group
        self._clock, self._slices = clock, slices
        self._source = PieceSource(replica, created, clock, slices, self._resign)
        self._peers = Peers(replica, self._source, created, clock)
        self.busy = self.has_lost = self._stopped = False
        #: whether the leader lacks the entries for the store
        self._is_behind = False
        #: why the store has to be replaced, and whether its files are kept then
        self._fault, self._keeps = "", False
        self._transfer: Transfer | None = None
        #: the store beside the old one
        self._beside: IReplicatedStream | None = None
        #: the free bytes without which it is not begun again
        self._needed = 0
        #: the free memory for each byte of the stream with which the last new copy has failed
        self._too_little = 0.0
        #: the store that was made for the present copy
        self._made: IReplicatedStream | None = None
        #: when the last copy has replaced the store
        self._rebuilt = -inf
        self._status = ""
        self._began, self._reported = 0.0, [0.0, 0.0]
        self._lacking_since: float | None = None
        #: the last answers of the servers, and since when they have been the same
        self._census: survivors.Census | None = None
        self._counted = 0.0
        #: ends the pause between two attempts; the first call of a leader shortens it
        self._timer: IDelayedCall | None = None
        self._lacks_leader = False
        #: held while a store is replaced or deleted, which :meth:`stop` must not interrupt
        self._replacing = DeferredLock()
        self._stall_timer: IDelayedCall | None = None
        #: the number of stores that were deleted because they could not write
        self._discarded = 0

    # what the replica calls

    def position(self) -> Position | None:
        """The position from which the group can apply entries to the store."""
        store = self._replica.store
        return store.applied if store is not None and store.group == self._group else None

    @property
    def former(self) -> Position | None:
        """The position of a leader in memory that has ended with uncommitted changes, until it
        begins to copy another replica."""
        store = self._replica.store
        return store.former.applied if store is not None and store.former is not None else None

    def check(self) -> None:
        """Begin what the store needs, now that it is open or has reported damage."""
        store = self._replica.store
        if store is not None and store.group != self._group:
            self.rebuild("its group was replaced by another one")
        elif store is not None and store.damage:
            self.rebuild(store.damage, keep=False)
        elif not self._replica.reopening and self.position() is None:
            self.catch_up()

    def catch_up(self) -> None:
        """Copy what the store lacks."""
        self._is_behind = True
        self._start()

    def rebuild(self, reason: str, *, keep: bool = True) -> None:
        """Replace the store.

        :param keep: put its files into ``lost+found``, since they may have more than the others.
        """
        if not self._fault:
            self._fault = reason
            self._log.error(
                "The replica of stream {account} > {stream} is being rebuilt from the other "
                "replicas: {reason}. Keep their servers running until it completes",
                account=self._account,
                stream=self._name,
                reason=reason,
            )
        # a recent copy has nothing that the others lack, and a lasting fault must not fill the disk
        self._keeps |= keep and self._clock.seconds() >= self._rebuilt + _RECENT
        self._source.has_diverged |= keep
        self._start()

    def stalled(self) -> None:
        """Watch a store that cannot write."""
        store = self._replica.store
        if store is not None and store.write_error and not (self._stall_timer or self._stopped):
            self._stall_timer = self._clock.callLater(_STALLED, self._look_for_room)

    def _look_for_room(self) -> None:
        def again(_: None) -> None:
            self._stall_timer = None
            self.stalled()

        self._slices.run(self._make_room()).addErrback(self._failed).addCallback(again)

    def _make_room(self) -> Steps[None]:
        store, group = self._replica.store, self._replica.group

        def is_stuck() -> bool:
            is_same = store is self._replica.store and group is self._replica.group
            return is_same and bool(store.write_error) and not (self._fault or self._stopped)

        def discard() -> Deferred[None] | None:
            if not is_stuck():
                return None
            self._log.warn(
                "The replica of stream {account} > {stream} will be deleted and copied again: "
                "its disk is too full to apply the leader's deletions. Free disk space",
                account=self._account,
                stream=self._name,
            )
            self.catch_up()
            self._discarded += 1
            return self._replace(lambda: store.destroy().addCallback(lambda _: None))

        if store is not None and group is not None and is_stuck():
            index = max(group.applied.index, store.ahead_until)
            if (yield from is_outgrown(self._peers, index, store.size)):
                yield self._replacing.run(discard).addErrback(_ignore_failed)

    def answer(self, replica: int, request: bytes) -> Deferred[bytes]:
        """Answer a request of another replica."""
        return self._source.answer(replica, request)

    def leads(self) -> None:
        """Let consumers with a damaged progress begin at their ack floor. Called when the store
        leads, before the stream starts: so all replicas get the same result."""
        store = self._replica.store
        consumers = store.consumers()
        for name in [each for each in consumers if each.startswith(DOUBTED)]:
            if found := consumers.get(name.removeprefix(DOUBTED)):
                found[1].replace(from_ack_floor(found[1].progress()))
                self._log.warn(
                    "Consumer {account} > {stream} > {consumer}: its state is corrupt on all "
                    "replicas; messages after its ack floor will be redelivered. Check the disks",
                    account=self._account,
                    stream=self._name,
                    consumer=name.removeprefix(DOUBTED),
                )
            consumers[name][1].destroy()

    def inherits(
        self,
        servers: Collection[int],
        *,
        is_stable: bool,
        may_lose: bool = True,
        gone: Collection[int],
    ) -> Deferred[bool]:
        """Find out whether the group has ended, and this replica should begin the next one. That
        takes two calls; see :mod:`~pubsub.jetstream.replicas.survivors`.

        :param servers: all that may have a replica.
        :param may_lose: whether the next group may lack committed changes.
        :param gone: the servers that an operator has removed.
        """

        def is_able() -> bool:
            group = self._replica.group
            if group is None or self._stopped:
                return False
            return may_lose or not self.busy

        def compare(later: survivors.Census) -> bool:
            earlier, self._census, now = self._census, later, self._clock.seconds()
            if earlier != later:
                self._counted = now
            # a server that is out of reach may have the only messages
            is_late = may_lose and now >= self._counted + _GRACE
            if not (earlier and is_able()):
                return False
            former, group = self.former, self._replica.group
            if not (
                survivors.has_ended(earlier, later, is_stable=is_stable and is_late)
                or (is_late and former and survivors.is_stranded(later, group, former))
            ):
                return False
            if survivors.is_abandoned(later, gone):
                return survivors.most_current(later, may_lose=may_lose) == self._peers.here
            if may_lose:
                return survivors.most_advanced(later) == self._peers.here
            return survivors.has_all_entries(group)

        if not is_able():
            return succeed(False)
        return survivors.take_census(self._peers, servers).addCallback(compare)

    def note_older_disk(self) -> None:
        """Tell the other replicas that this server's disk is older than its place in the group."""
        self._source.predates = True

    async def _load_log(self) -> None:
        if self._replica.group is not None and not self.busy:
            await self._replica.group.load_unapplied()

    async def final_seq(self) -> int:
        """The last sequence that the store will have after :meth:`apply_log`.

        :raises StoreFailed: an entry is damaged.
        """
        await self._load_log()
        group, store = self._replica.group, self._replica.store
        if store is None:
            return 0
        last_seq: int = (store.former or store).last_seq
        try:
            for entry in reversed(group.unapplied() if group and not self.busy else ()):
                if body := group.body(entry.index):
                    return max(last_seq, parse_entry(body)[1].last_seq)
        except (Diverged, LogFailed) as error:
            raise StoreFailed(f"the rest of its Raft log cannot be read: {error}") from None
        return last_seq

    async def apply_log(self) -> None:
        """Apply the rest of the log of a group that the catalog has ended: this replica may not
        have learned that those entries were committed. The group is closed in the same turn.

        :raises StoreFailed: an entry is damaged.
        """
        await self._load_log()
        group, store = self._replica.group, self._replica.store
        if group is None or store is None or store.applied is None or self.busy:
            return
        try:
            for index, term, _, _ in group.unapplied():
                if index > store.applied.index:
                    store.apply(Position(index, term, store.applied.members), group.body(index))
        except (Diverged, LogFailed) as error:
            raise StoreFailed(f"the rest of its Raft log cannot be applied: {error}") from None

    @property
    def is_rebuilding(self) -> bool:
        """Whether the store is being replaced because of a fault."""
        return self.busy and bool(self._fault)

    @property
    def problem(self) -> str:
        """What the replica is doing instead of following; ``''`` if nothing."""
        if not self.busy:
            return ""
        text = f"is being rebuilt ({self._fault})" if self._fault else "is catching up"
        return f"the replica {text}{self._status and ': '}{self._status}"

    @inlineCallbacks
    def stop(self) -> Generator[Any, Any]:
        """End all work. Fires when the replica's store may be closed."""
        self._stopped = True
        self._source.stop()
        for timer in self._timer, self._stall_timer:
            if timer is not None and timer.active():
                timer.cancel()
        yield self._replacing.run(self._drop_copy)

    # the loop

    def _resign(self, seconds: float) -> None:
        """Be busy for a moment: the replica drops its uncommitted changes, and can answer."""
        group = self._replica.group
        if group is None or not group.leads or self.busy:
            return
        current = [group.replica, *(each.replica for each in group.followers() if each.is_current)]
        if seconds >= _SLOW_COMMIT or not group.members.can_elect(group.replica, current):
            self._log.warn(
                "Stream {account} > {stream} has no quorum until a replica has caught up",
                account=self._account,
                stream=self._name,
            )
            self._start()

    def _start(self) -> None:
        if self._stopped:
            return
        if not self.busy:
            self.busy, self._status = True, ""
            self._began = self._clock.seconds()
            self._reported = [self._began, self._began]
            self._slices.run(self._work()).addErrback(self._failed)
            self._replica.recovery_changed()
        elif self._timer is not None and self._timer.active() and self._lacks_leader:
            self._lacks_leader = False
            self._timer.reset(0)

    def _failed(self, failure: Failure) -> None:
        self._log.failure("The recovery of stream {stream} has failed", failure, stream=self._name)

    def _work(self) -> Steps[None]:
        delay = _SOON
        while self._is_behind or self._fault:
            try:
                yield from self._watched(self._attempt())
                delay = _SOON
                continue
            except (Interrupted, StoreFailed, pieces.BadPiece) as error:
                reason = str(error)
            except Exception as error:  # noqa: BLE001  a replica must never stay behind silently
                self._failed(Failure())
                reason, delay = f"it has failed with {error!r}", _REPORTS
            if self._stopped:
                return
            self._lacks_leader = not (self._replica.group and self._replica.group.leader)
            self._report(f"waiting, as {reason}")
            yield self._sleep(delay)
            delay = min(2 * delay, _SELDOM)
        self.busy = False
        if not self._stopped:
            self._replica.recovery_changed()

    def _watched(self, steps: Steps[None]) -> Steps[None]:
        """Do the steps for as long as the replica has the same group, and its store stays."""
        group, discarded = self._replica.group, self._discarded
        while group is not None and group is self._replica.group and not self._stopped:
            if discarded != self._discarded:
                raise Interrupted("its store was deleted")
            try:
                waiting = next(steps)
            except StopIteration:
                return
            yield waiting
        raise Interrupted("its group is closed")

    def _sleep(self, seconds: float) -> Deferred[None]:
        over: Deferred[None] = Deferred()
        self._timer = self._clock.callLater(seconds, over.callback, None)
        return over

    def _attempt(self) -> Steps[None]:
        while self._replica.reopening:
            yield self._sleep(_SOON)
        # the replica has no store for a moment while it is replaced
        if (yield from awaited(self._replacing.run(self._open_late))):
            return
        try:
            yield from self._copy()
        except Forked:
            self._replica.group.end(FORKED, True)
            raise Interrupted(FORKED) from None
        except MustRebuild as error:
            self.rebuild(str(error), keep=error.keep)
            yield self._replacing.run(self._drop_copy)
            raise Interrupted(str(error)) from None
        except _NoMemory as error:
            if self._made is not None and self._made in (self._beside, self._replica.store):
                # it must not keep the budget from other streams, nor fill it again and again
                yield self._replacing.run(self._drop_made)
                self._too_little = self._replica.free_memory(None) / max(error.size, 1)
            raise
        except StoreFailed:
            if self._beside is not None and self._transfer is not None:
                # the copy must not keep the disk full, nor fill it again and again
                self._needed = 2 * self._transfer.size
                yield self._replacing.run(self._drop_copy)
            raise
        except Diverged as error:
            yield from awaited(self._replacing.run(self._forget_piece))
            raise pieces.BadPiece(f"a piece is malformed: {error}") from None

    def _open_late(self) -> Deferred[bool]:
        """Go on with the own files if only a full disk has kept them closed. The other disks may
        have been full, too: then no replica could be copied."""

        def opened(store: IReplicatedStream | None) -> bool:
            if store is None:
                return False
            self._log.info(
                "The replica of stream {account} > {stream} was reopened: disk space is "
                "available again",
                account=self._account,
                stream=self._name,
            )
            self._fault, self._transfer = "", None
            self._is_behind = self._keeps = self._source.has_diverged = False
            self._replica.adopt(store)
            group, position = self._replica.group, self.position()
            if group is not None and position is not None:
                group.restored(position)
            if store.erased_at:
                self._replica.erased()
            self.check()
            return True

        if self._replica.store is not None or self._beside is not None:
            return succeed(False)
        return self._stores.open_late(self._account, self._name).addCallback(opened)

    def _drop_copy(self) -> Deferred[None]:
        beside, self._beside, self._transfer, self._made = self._beside, None, None, None
        return succeed(None) if beside is None else beside.destroy().addErrback(_ignore_failed)

    def _drop_made(self) -> Deferred[None]:
        """Delete an incomplete copy that has only what it has got from other replicas."""
        made, self._made = self._made, None
        if made is not None and made is self._replica.store:
            self._transfer = None
            return self._replace(lambda: made.destroy().addCallback(lambda _: None))
        return self._drop_copy()

    def _forget_piece(self) -> Deferred[None]:
        """Get rid of a store that has refused a piece, and accepts nothing more."""
        if self._beside is not None:
            return self._drop_copy()
        return self._replace(self._replica.store.follow)

    def _replace(self, replace: Callable[[], Deferred[Any]]) -> Deferred[None]:
        """Close the replica's store, and give it another one, or none."""

        def adopt(store: IReplicatedStream | None) -> None:
            self._source.is_absent = False
            self._replica.adopt(store)

        def failed(failure: Failure) -> Failure:
            self.rebuild(failure.getErrorMessage())
            return failure

        self._source.is_absent = True
        self._replica.adopt(None)
        return replace().addCallbacks(adopt, failed)

    # one attempt

    def _copy(self) -> Steps[None]:
        group, is_rebuilt = self._replica.group, bool(self._fault)
        if is_rebuilt and self._clock.seconds() < self._rebuilt + _REST:
            raise Interrupted("it has just been rebuilt")
        free: float = inf
        if is_rebuilt and self._needed:
            free = yield from awaited(self._stores.measure_free())
        store = self._beside if is_rebuilt else self._replica.store
        last_seq = 0 if store is None else store.last_seq
        donor = yield from choose_donor(self._peers, last_seq, group.log_range)
        if store is None:
            state = pieces.State.decode(donor.answer.body)
            if free < (needed := min(self._needed, state.size)):
                raise Interrupted(f"its copy needs at least {needed} free bytes")
            if self._replica.free_memory(None) <= max(self._too_little * _MORE * state.size, 0):
                raise _NoMemory(state.size)
            store = self._made = self._create(state, donor.answer, is_rebuilt)
        if self._transfer is None or self._transfer.store is not store:
            self._transfer = Transfer(
                self._peers, store, self._account, self._progress, self._may_lose
            )
        if store.applied is not None:
            # the new position may be an earlier one
            store.apply_piece(pieces.record(records.SKIPPED, store.last_seq), store.applied.index)
            yield from awaited(store.set_position(self._group, None))
        transfer = self._transfer
        state = yield from transfer.run(*donor)
        self._made, self._too_little = None, 0.0
        yield from awaited(store.set_position(self._group, state.position, state.erased_at))
        if is_rebuilt:
            yield from awaited(self._replacing.run(self._swap, store, bool(transfer.lost)))
        self._is_behind, self._transfer, self._lacking_since = False, None, None
        self._finish(transfer, donor.server, state, is_rebuilt)

    def _create(
        self, state: pieces.State, answer: pieces.Piece, is_beside: bool
    ) -> IReplicatedStream:
        create = self._stores.create_beside if is_beside else self._stores.create
        made = create(self._account, self._name, state.config, self._created, state.first_seq)
        store = cast("IReplicatedStream", made)
        # a later commit reports a failure
        store.set_position(self._group, None, state.erased_at).addErrback(_ignore_failed)
        store.apply_piece(pieces.record(records.SKIPPED, store.last_seq), answer.until)
        if is_beside:
            self._beside = store
        else:
            self._replica.adopt(store)
        return store

    def _swap(self, new: IReplicatedStream, has_lost: bool) -> Deferred[None]:
        swap = partial(self._stores.swap, self._replica.store, new, self._keeps or has_lost)
        self._beside, self._fault, self._needed = None, "", 0
        self._keeps = self._source.has_diverged = False
        self._rebuilt = self._clock.seconds()
        return self._replace(swap)

    def _finish(self, done: Transfer, donor: int, state: pieces.State, is_rebuilt: bool) -> None:
        seconds, group = self._clock.seconds() - self._began, self._replica.group
        log = self._log.info if is_rebuilt or seconds >= 1 else self._log.debug
        log(
            "The replica of stream {account} > {stream} {result} from {donor}: "
            "{size} bytes in {seconds:.1f} s",
            account=self._account,
            stream=self._name,
            result="was rebuilt" if is_rebuilt else "has caught up",
            donor=self._peers.name(donor),
            size=done.size,
            seconds=seconds,
        )
        if done.lost:
            self.has_lost = True
            ranges = [f"{first}-{last}" for first, last in done.lost.pairs()[:_MOST_RANGES]]
            self._log.error(
                "Stream {account} > {stream} has lost {count} messages that no replica has: "
                "{seqs}. Republish them from a backup, and restart this server to clear /healthz",
                account=self._account,
                stream=self._name,
                count=len(done.lost),
                seqs=", ".join(ranges),
            )
        group.restored(state.position)
        if state.erased_at:
            # the log may have the message even if the store never had it
            self._replica.erased()
        self.check()

    def _may_lose(self) -> None:
        now = self._clock.seconds()
        if self._lacking_since is None:
            self._lacking_since = now
        if now < self._lacking_since + _GRACE:
            raise Interrupted("no replica has some of its messages")

    def _progress(self, source: int, state: pieces.State) -> None:
        assert self._transfer is not None
        if self._fault and self._beside is None:
            raise Interrupted("its store is damaged")
        if self._replica.free_memory(self._transfer.store) <= 0:
            raise _NoMemory(state.size)
        done = self._transfer.store.last_seq - state.first_seq + 1
        share = min(done / (state.last_seq - state.first_seq + 1), 1)
        self._report(f"{share:.0%} of the messages from {self._peers.name(source)}")

    def _report(self, status: str) -> None:
        if status != self._status:
            self._status = status
            self._replica.recovery_changed()
        # Each kind has its own interval, or the progress of an attempt could hide why it ends.
        kind = status.startswith("waiting")
        if self._clock.seconds() >= self._reported[kind] + _REPORTS:
            self._reported[kind] = self._clock.seconds()
            self._log.info(
                "Stream {account} > {stream}: {problem}",
                account=self._account,
                stream=self._name,
                problem=self.problem,
            )


def _ignore_failed(failure: Failure) -> None:
    failure.trap(StoreFailed)
