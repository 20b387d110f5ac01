"""Makes entries of the commits in a leader's queue, and recognizes them when they come back."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.consensus.interfaces import NotLeader
from pubsub.jetstream.store.changes import Totals, encode_entry

if TYPE_CHECKING:
    from pubsub.jetstream.store.commit_queue import Commit, CommitQueue
    from pubsub.jetstream.store.index import MessageIndex

__all__ = ["Proposals"]

#: The number of entries that are under way at most. The next ones wait, and grow meanwhile: an
#: entry costs as much as a hundred messages.
UNDER_WAY = 4
#: The same if the next one is full. This bounds what a stream commits with each round trip and
#: sync, and what the entries of other streams wait for.
_FULL = 16
#: The same for a leader that leaves a slow disk: enough for all that a stream has uncommitted.
_WIDE = 64
#: With fewer uncommitted bytes, near replicas get one entry at a time: more would only queue for
#: their disks.
_LITTLE = 64 * 1024
#: Commits share an entry up to this number of bytes, and this number of changed messages and
#: deliveries: a follower applies it in a few milliseconds. A single commit is never divided.
_SHARED_BYTES = 256 * 1024
_SHARED_WORK = 16_384
#: What a commit adds to that work, as the leader ends each one separately.
_COMMIT = 64


class Proposals:
    """The uncommitted entries of one leader.

    :param salt: that of the records.
    :ivar size: the bytes of the records that are not committed.
    :ivar is_behind: whether some of them are not proposed either.
    :ivar is_near: set by the owner while the round trips to the other replicas are short.
    :ivar is_stopped: whether nothing is proposed, and no commit succeeds that begins now.
    """

    def __init__(
        self, queue: CommitQueue, index: MessageIndex, propose: Callable[[bytes], object], salt: int
    ) -> None:
        self._queue = queue
        self._index = index
        self._propose = propose
        self._salt = salt
        #: the numbers of commits, with taken <= _proposed <= _added
        self.taken = self._proposed = self._added = queue.begun
        #: rises by one for each message that is added or removed
        self._turnover = 2 * index.last_seq - index.messages
        self.size = self._under_way = self._unproposed = 0
        self._window = UNDER_WAY
        self.is_behind = self.is_near = self.is_stopped = False

    def add(self, commit: Commit) -> None:
        """Take the last commit, which has its records; and propose what is due."""
        self.size += commit.size
        if self.is_stopped:
            return
        if not commit.size:
            self._queue.skip(commit)
            return
        index = self._index
        # the constructor of a named tuple is Python code
        totals = index.first_seq, index.last_seq, index.messages, index.size
        commit.totals = tuple.__new__(Totals, totals)
        before, self._turnover = self._turnover, 2 * index.last_seq - index.messages
        commit.work += self._turnover - before + _COMMIT
        # a quorum accepts an entry only from its leader
        commit.is_confirmed = True
        self._added, self.is_behind = commit.number, True
        self._unproposed += commit.size
        self.propose()

    def widen(self) -> None:
        """Let a backlog share few syncs. The usual window commits only 4 MiB with each."""
        self._window = _WIDE
        self.propose()

    def propose(self) -> None:
        """Propose the entries for which there is room."""
        is_narrow = self.is_near and self.size < _LITTLE and self._window != _WIDE
        window = 1 if is_narrow else self._window
        while self.is_behind and not self.is_stopped:
            if self._under_way >= window and (
                self._unproposed < _SHARED_BYTES or self._under_way >= _FULL
            ):
                return
            shared: list[Commit] = []
            size = work = 0
            for commit in self._queue.commits:
                if commit.number > self._proposed and commit.size:
                    size += commit.size
                    work += commit.work
                    is_full = size > _SHARED_BYTES or work > _SHARED_WORK
                    if shared and (is_full or commit.segment != shared[0].segment):
                        break
                    shared.append(commit)
                    self._unproposed -= commit.size
            last = shared[-1]
            # no view may outlast this, since the held writes still extend these buffers
            last.body = encode_entry(
                self._salt, last.totals, [memoryview(each.records)[: each.size] for each in shared]
            )
            self._proposed, self.is_behind = last.number, last.number < self._added
            self._under_way += 1
            try:
                self._propose(last.body)
            except NotLeader:
                self.is_stopped = True

    def take(self, body: bytes | memoryview) -> list[Commit]:
        """The commits of the oldest entry, which is committed; none if it has another body."""
        shared: list[Commit] = []
        size, own = 0, b""
        for commit in self._queue.commits:
            if commit.number > self.taken and commit.size:
                shared.append(commit)
                size += commit.size
                if own := commit.body:
                    break
        if own is not body and not (len(own) == len(body) and own.startswith(body)):
            return []
        self.taken = shared[-1].number
        self.size -= size
        self._under_way -= 1
        return shared
