"""The commits of a leader, from their changes until their entries come back."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from twisted.internet.defer import Deferred, succeed

from pubsub.consensus.interfaces import NotLeader
from pubsub.jetstream.store.changes import Totals, encode_entry
from pubsub.jetstream.store.interfaces import CommitAbandoned

__all__ = ["Proposal", "Proposals", "end_unknown"]

#: The number of entries that are under way at most. The next ones wait, and grow meanwhile: an
#: entry costs as much as a hundred messages.
UNDER_WAY = 4
#: Commits share an entry up to this number of bytes, and this number of changed messages and
#: deliveries: a follower applies it in a few milliseconds. A single commit is never divided.
_SHARED_BYTES = 256 * 1024
_SHARED_WORK = 16_384
#: What a commit adds to that work, as the leader writes each one separately.
_COMMIT = 64


class Proposal:
    """The commits in one entry.

    :param part: the records of the first one.
    :param work: the number of messages and deliveries that they change.
    :param erases: whether they erase a message.
    :ivar last: the number of the last one, for a store in files.
    :ivar segment: where that store writes them: an entry is atomic only within one segment.
    :ivar body: the entry, once it is proposed.
    """

    __slots__ = ("body", "erases", "last", "parts", "segment", "size", "totals", "waiting", "work")

    def __init__(self, part: bytes | memoryview, totals: Totals, work: int, erases: bool) -> None:
        self.parts = [part]
        self.size = len(part)
        self.totals = totals
        self.work = work + _COMMIT
        self.erases = erases
        self.last = self.segment = 0
        self.body = b""
        self.waiting: list[Deferred[None]] = []


class Proposals:
    """The uncommitted entries of one leader, in their order.

    :param salt: that of the records.
    :ivar size: the bytes of the records in all entries.
    :ivar is_stopped: whether nothing is proposed, and no commit succeeds that begins now.
    """

    def __init__(self, propose: Callable[[bytes], object], salt: int) -> None:
        self._propose = propose
        self._salt = salt
        self._under_way: deque[Proposal] = deque()
        self._queued: deque[Proposal] = deque()
        self._too_late: list[Deferred[None]] = []
        self.size = 0
        self.is_stopped = False

    def add(self, entry: Proposal) -> None:
        """Queue a commit, if possible in the entry of the one before it."""
        self.size += entry.size
        last = self._queued[-1] if self._queued else None
        if (
            last is None
            or last.segment != entry.segment
            or last.size + entry.size > _SHARED_BYTES
            or last.work + entry.work > _SHARED_WORK
        ):
            self._queued.append(entry)
            return
        last.parts += entry.parts
        last.last, last.totals = entry.last, entry.totals
        last.size += entry.size
        last.work += entry.work
        last.erases |= entry.erases

    def wait(self) -> Deferred[None]:
        """Propose what is due; fires when all commits so far are committed."""
        entries = self._queued or self._under_way
        if not entries and not self.is_stopped:
            return succeed(None)
        done: Deferred[None] = Deferred()
        (self._too_late if self.is_stopped else entries[-1].waiting).append(done)
        self.propose()
        return done

    def propose(self) -> None:
        """Propose the queued entries for which there is room."""
        while self._queued and len(self._under_way) < UNDER_WAY and not self.is_stopped:
            entry = self._queued.popleft()
            self._under_way.append(entry)
            entry.body, entry.parts = encode_entry(self._salt, entry.totals, entry.parts), []
            try:
                self._propose(entry.body)
            except NotLeader:
                self.is_stopped = True

    def take(self, body: bytes | memoryview) -> Proposal | None:
        """Remove the oldest entry, which is committed; ``None`` if it has another body."""
        own = self._under_way[0].body if self._under_way else b""
        if own is not body and not (len(own) == len(body) and own.startswith(body)):
            return None
        self.size -= self._under_way[0].size
        return self._under_way.popleft()

    def abandon(self) -> list[Deferred[None]]:
        """Forget all entries; return the Deferreds of their commits, in order."""
        entries = (*self._under_way, *self._queued)
        waiting = [done for each in entries for done in each.waiting] + self._too_late
        self._under_way.clear()
        self._queued.clear()
        self._too_late, self.size, self.is_stopped = [], 0, True
        return waiting


def end_unknown(waiting: list[Deferred[None]]) -> None:
    """End commits whose entries another leader may commit."""
    for done in waiting:
        done.errback(CommitAbandoned("the leadership has ended"))
