"""Releasing the entries of one replica: the machine makes them durable, and the log forgets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.consensus.interfaces import ConsensusError, IStateMachine, LogFailed, server_of
from pubsub.consensus.library import Command, Condition

if TYPE_CHECKING:
    from pubsub.consensus.entries import GroupLog
    from pubsub.consensus.group import RaftGroup
    from pubsub.consensus.host import RaftHost

#: the ticks after which a release is tried again
_RETRY_TICKS: Final = 5
#: One file of the log may have entries of thousands of groups, whose syncs must leave threads free.
_PARALLEL_SYNCS: Final = 4
#: The ticks for which an erasure waits for a follower that confirms nothing, and for the last round
#: of a copy, which has some megabytes to pass over a link that may be narrow.
_FOLLOWER_TICKS: Final = 100
_COPY_TICKS: Final = 6000


class SyncSlots:
    """The groups of a host whose machines sync for a release, and those that wait to."""

    def __init__(self) -> None:
        self._running = 0
        self._waiting: dict[RaftGroup, None] = {}

    def acquire(self, group: RaftGroup) -> bool:
        """If none is free, the group is reviewed when its turn has come."""
        if self._running >= _PARALLEL_SYNCS:
            self._waiting[group] = None
            return False
        self._running += 1
        return True

    def release(self) -> None:
        """End a sync."""
        self._running -= 1
        self.offer()

    def offer(self) -> None:
        """Also called with each tick, as a group may not need its turn any more."""
        for _ in range(min(_PARALLEL_SYNCS - self._running, len(self._waiting))):
            group = next(iter(self._waiting))
            del self._waiting[group]
            group.review_soon()


class LogCompaction:
    """Releases what the log asks for, but keeps, within bounds, what other replicas still need."""

    _log = Logger()

    def __init__(
        self, host: RaftHost, group: RaftGroup, entries: GroupLog, machine: IStateMachine
    ) -> None:
        self._host, self._group, self._entries, self._machine = host, group, entries, machine
        self.memory_after, self.middle_after = entries.memory_after, entries.middle_after
        #: the index up to which the entries should go, and up to which they go whoever needs them
        self.goal = self.abandoned = 0
        #: the index up to which the machine is durable, for the opening with that handle
        self._synced = self._handle = 0
        self._is_syncing = False
        self._not_before = 0
        #: for each replica that catches up: the index after which it needs entries, and until when
        self._holds: dict[int, tuple[int, int]] = {}
        #: The entries up to this index are durable in the machine, and have to be overwritten.
        self._to_erase = 0
        #: the tick since which none of them was released; whether an overwriting has failed
        self._waiting_since = 0
        self._is_unerased = False

    def shrink(self, index: int) -> None:
        """Release the entries up to this one, as soon as that is possible."""
        self.goal = max(self.goal, min(index, self._entries.last))
        self._group.review_soon()

    def abandon(self, index: int) -> None:
        """Release applied entries that are damaged or too many; their readers have to catch up."""
        self.abandoned = max(self.abandoned, min(index, self._group.applied.index))
        self.shrink(index)

    def keep(self, replica: int, index: int) -> None:
        """Keep the entries after this one for a replica that catches up."""
        self._holds[replica] = index, self._host.ticks + self._host.limits.keep_ticks

    def renew(self, replica: int) -> None:
        """A replica is still catching up."""
        if replica in self._holds:
            self.keep(replica, self._holds[replica][0])

    def drop_holds(self) -> None:
        """Keep nothing for replicas that catch up, as the machine has another state."""
        self._holds.clear()
        self._to_erase = min(self._to_erase, self._group.applied.index)

    def review(self, is_applying: bool) -> None:
        """Take the next step towards the goal."""
        group, entries = self._group, self._entries
        self.continue_erasing()
        if self.goal <= entries.base or self._is_syncing:
            return
        if self._handle != group.handle:
            self._handle, self._synced = group.handle, 0
        goal = min(self.goal, group.applied.index, *(index for index, _ in self._needed()))
        if goal > entries.base and is_applying and self._host.ticks >= self._not_before:
            if goal > self._synced:
                if self._host.sync_slots.acquire(group):
                    self._sync()
                return
            self._release(goal)
        if self.goal > entries.base:
            group.remind(_RETRY_TICKS)

    def _needed(self) -> list[tuple[int, int]]:
        """The indexes after which others need the entries, each with the ticks for which an
        erasure waits for that."""
        host, entries = self._host, self._entries
        self._holds = {key: hold for key, hold in self._holds.items() if hold[1] > host.ticks}
        progress = self._group.progress()
        present = {
            replica: each
            for replica, each in progress.items()
            if not each.is_absent and host.silence(server_of(replica)) is not None
        }
        # A follower that has ignored an append under load is not active for a moment.
        needed = [
            (each.match, _FOLLOWER_TICKS)
            for each in present.values()
            if each.is_active or each.condition < Condition.STALLED
        ]
        for replica, (index, _) in list(self._holds.items()):
            if replica in progress and progress[replica].match > index:
                del self._holds[replica]
            else:
                needed.append((index, _COPY_TICKS if replica in present else 0))
        if host.problem is not None:
            # The space may be what a full disk lacks.
            return []
        return [
            (index, ticks)
            for index, ticks in needed
            if index >= max(entries.base, self.abandoned)
            and entries.weight(index, entries.last) <= host.limits.kept
        ]

    def _sync(self) -> None:
        handle, applied = self._handle, self._group.applied.index

        def finish(result: int | Failure) -> None:
            self._is_syncing = False
            self._host.sync_slots.release()
            if self._group.is_closed:
                return
            if isinstance(result, Failure):
                self._log.warn(
                    "The Raft log of group {group:x} cannot shrink, as a sync has failed: {error}",
                    group=self._group.id,
                    error=result.getErrorMessage(),
                )
                self._not_before = self._host.ticks + 10 * _RETRY_TICKS
            elif handle == self._group.handle:
                self._synced = result
                if result < applied:
                    self._not_before = self._host.ticks + 1
            self._group.review_soon()

        self._is_syncing = True
        maybeDeferred(self._machine.sync).addBoth(finish)

    def _release(self, index: int) -> None:
        self._waiting_since = self._host.ticks
        self._entries.release(index)
        self._host.command(Command.COMPACT, self._group.handle, index)
        self._host.count("releases")
        self._host.sync_later()

    def erase(self) -> Deferred[None]:
        """Overwrite the applied entries. A leader spares those that it still has to send until it
        has done so: otherwise steady erasures would keep a distant replica behind for ever."""
        group, entries, handle = self._group, self._entries, self._group.handle

        def release(synced: int) -> Deferred[None]:
            if group.is_closed or handle != group.handle:
                raise ConsensusError("the replica was closed or restored during an erasure")
            if self._to_erase <= entries.base:
                self._waiting_since = self._host.ticks
            self._to_erase = max(self._to_erase, min(synced, group.applied.index))
            self._release_erased()
            return entries.log.erase(group.id)

        return maybeDeferred(self._machine.sync).addCallback(release)

    def continue_erasing(self) -> None:
        """Overwrite the spared entries that are not needed any more; all, unless it leads."""
        if self._release_erased() or self._is_unerased:
            self._is_unerased = False
            self._entries.log.erase(self._group.id).addErrback(self._not_erased)

    def _release_erased(self) -> bool:
        group, index, base = self._group, self._to_erase, self._entries.base
        if index > base and group.leads and not group.is_paused:
            waited = self._host.ticks - self._waiting_since
            index = min([index, *(each for each, ticks in self._needed() if waited < ticks)])
            if index < self._to_erase:
                group.remind(_RETRY_TICKS)
        if index > base:
            self._release(index)
        return index > base

    def _not_erased(self, failure: Failure) -> None:
        # The log reports its own failures.
        failure.trap(LogFailed)
        self._is_unerased = True
        self._group.remind(10 * _RETRY_TICKS)
