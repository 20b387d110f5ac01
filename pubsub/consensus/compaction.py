"""Releasing the entries of one replica: the machine makes them durable, and the log forgets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.consensus.interfaces import ConsensusError, IStateMachine
from pubsub.consensus.library import Command

if TYPE_CHECKING:
    from pubsub.consensus.entries import GroupLog
    from pubsub.consensus.group import RaftGroup
    from pubsub.consensus.host import RaftHost

#: the ticks after which a release is tried again
_RETRY_TICKS: Final = 5
#: One file of the log may have entries of thousands of groups, whose syncs must leave threads free.
_PARALLEL_SYNCS: Final = 4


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
        #: the index up to which the entries should go
        self._goal = self._damaged = 0
        #: the index up to which the machine is durable, for the opening with that handle
        self._synced = self._handle = 0
        self._is_syncing = False
        self._not_before = 0
        #: for each replica that catches up: the index after which it needs entries, and until when
        self._holds: dict[int, tuple[int, int]] = {}

    def shrink(self, index: int) -> None:
        """Release the entries up to this one, as soon as that is possible."""
        self._goal = max(self._goal, min(index, self._entries.last))
        self._group.review_soon()

    def abandon(self, index: int) -> None:
        """Release an applied entry that is damaged: those that need it have to catch up."""
        self._damaged = max(self._damaged, index)
        self.shrink(index)

    def keep(self, replica: int, index: int) -> None:
        """Keep the entries after this one for a replica that catches up."""
        self._holds[replica] = index, self._host.ticks + self._host.limits.keep_ticks

    def renew(self, replica: int) -> None:
        """A replica is still catching up."""
        if replica in self._holds:
            self.keep(replica, self._holds[replica][0])

    def drop_holds(self) -> None:
        """Keep nothing for replicas that catch up."""
        self._holds.clear()

    def review(self, is_applying: bool) -> None:
        """Take the next step towards the goal."""
        group, entries = self._group, self._entries
        if self._goal <= entries.base or self._is_syncing:
            return
        if self._handle != group.handle:
            self._handle, self._synced = group.handle, 0
        goal = min(self._goal, group.applied.index, *self._needed())
        if goal > entries.base and is_applying and self._host.ticks >= self._not_before:
            if goal > self._synced:
                if self._host.sync_slots.acquire(group):
                    self._sync()
                return
            self._release(goal)
        if self._goal > entries.base:
            group.remind(_RETRY_TICKS)

    def _needed(self) -> list[int]:
        """The indexes after which others need the entries."""
        host, entries = self._host, self._entries
        self._holds = {key: hold for key, hold in self._holds.items() if hold[1] > host.ticks}
        progress = self._group.progress()
        needed = [each.match for each in progress.values() if each.is_active]
        for replica, (index, _) in list(self._holds.items()):
            if replica in progress and progress[replica].match > index:
                del self._holds[replica]
            else:
                needed.append(index)
        if host.problem is not None:
            # The space may be what a full disk lacks.
            return []
        return [
            index
            for index in needed
            if index >= max(entries.base, self._damaged)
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
        self._entries.release(index)
        self._host.command(Command.COMPACT, self._group.handle, index)
        self._host.count("releases")
        self._host.sync_later()

    def erase(self) -> Deferred[None]:
        """Erasure comes before the needs of other replicas, which then have to catch up."""
        group, entries, handle = self._group, self._entries, self._group.handle

        def release(synced: int) -> Deferred[None]:
            if group.is_closed or handle != group.handle:
                raise ConsensusError("the replica was closed or restored during an erasure")
            if (index := min(synced, group.applied.index)) > entries.base:
                self._release(index)
            return entries.log.erase(group.id)

        return maybeDeferred(self._machine.sync).addCallback(release)
