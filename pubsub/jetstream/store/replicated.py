"""What the streams in files and in memory have in common as replicas."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import compress
from typing import TYPE_CHECKING, NoReturn

from twisted.internet.defer import Deferred

from pubsub.jetstream.store import blocks, changes
from pubsub.jetstream.store.changes import Applier, Totals
from pubsub.jetstream.store.commit_queue import Commit, CommitQueue
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.interfaces import CommitAbandoned, Diverged
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import Position
    from pubsub.jetstream.store.files.consumers import FileConsumer
    from pubsub.jetstream.store.interfaces import IReplicaObserver, IReplicatedStream
    from pubsub.jetstream.store.proposals import Proposals
    from pubsub.store_interfaces import StoredMessage

__all__ = ["ReplicatedStream"]

#: The number of reads from a disk, and the number of runs of messages, for one piece: each may
#: take a fraction of a millisecond.
_READS, _RUNS = 32, 4
#: The number of messages that are fetched after a cache miss: two milliseconds to locate them.
_PREFETCHED = 1024


class ReplicatedStream(IndexedStream):
    """The methods of :class:`~pubsub.jetstream.store.interfaces.IReplicatedStream` that do not
    depend on the medium."""

    group = ahead_until = erased_at = 0
    applied: Position | None = None
    observer: IReplicaObserver | None = None
    former: IReplicatedStream | None = None
    #: told the sequences of messages before an entry removes them from a follower
    on_removal: Callable[[Sequence[int]], object] | None = None
    write_error = ""
    last_time: int
    commit_queue: CommitQueue
    #: the entries that are not committed yet; ``None`` unless this is the leader
    proposals: Proposals | None = None
    #: why the state is that of no position; ``""`` if it is
    _divergence = ""

    # what the medium decides

    def append(self, time: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message; return its sequence."""
        raise NotImplementedError

    def skip(self, count: int = 1) -> None:
        """Skip sequences that have no message."""
        raise NotImplementedError

    def remove(self, seq: int, erase: bool = False) -> bytes:
        """Remove a message; return its subject."""
        raise NotImplementedError

    def remove_all(self, seqs: Sequence[int]) -> None:
        """Remove several messages, which are in the order of the stream."""
        raise NotImplementedError

    def remove_before(self, seq: int) -> int:
        """Remove all messages below a sequence; return how many were removed."""
        raise NotImplementedError

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        raise NotImplementedError

    def add_consumer(self, name: str, config: bytes) -> object:
        """Add a new consumer."""
        raise NotImplementedError

    def consumer(self, name: str) -> FileConsumer | None:
        """The consumer with a name."""
        raise NotImplementedError

    def peek(self, seq: int) -> StoredMessage | None:
        """Load an existing message; ``None``, without a report, if it cannot be read at once."""
        raise NotImplementedError

    def begin_commit(self, commit: Commit) -> None:
        """Make all earlier changes durable, and report that to the queue."""
        raise NotImplementedError

    def _write_applied(self) -> None:
        """Write the changes of an entry or a piece on a follower."""
        raise NotImplementedError

    def _write_committed(self, commits: Sequence[Commit], before: Position | None) -> None:
        """Release the commits of an entry on the leader, whose position was ``before``."""

    @property
    def _has_own_changes(self) -> bool:
        """Whether there are changes since the last commit or entry."""
        raise NotImplementedError

    def stop_writing(self) -> None:
        """Let nothing build on the present state, which is not committed."""
        raise NotImplementedError

    def _diverge(self, reason: str) -> NoReturn:
        """Refuse all further entries, as the state may be that of no position."""
        self.stop_writing()
        self._divergence = reason
        raise Diverged(reason)

    # state

    @property
    def uncommitted(self) -> int:
        """The bytes of the commits that wait for their entries."""
        return 0 if self.proposals is None else self.proposals.size

    @property
    def is_committed(self) -> bool:
        """Whether it shows nothing but the applied entries."""
        return not (self.uncommitted or self._has_own_changes)

    @property
    def _totals(self) -> Totals:
        index = self._index
        return Totals(index.first_seq, index.last_seq, index.messages, index.size)

    def _move_to(self, group: int, position: Position | None, erased_at: int) -> None:
        """Take a position without an entry."""
        assert self.proposals is None
        assert not self._divergence
        if group != self.group:
            # the indexes of another group mean nothing
            self.ahead_until = self.erased_at = 0
        self.group, self.applied = group, position
        self.erased_at = max(self.erased_at, erased_at)

    # commits

    def commit(self) -> Deferred[None]:
        """Make all earlier changes durable."""
        done: Deferred[None] = Deferred()
        self.begin_commit(Commit(self.commit_queue, _fire, done))
        return done

    def _step_down(self) -> int:
        """End the leadership; return the number of its last commit, 0 if there was none."""
        if self.proposals is None:
            return 0
        if not self.is_committed:
            self.stop_writing()
        self.proposals = None
        return self.commit_queue.begun

    def _end_unknown(self, last: int) -> None:
        """End the commits up to a number, whose entries another leader may commit."""
        self.commit_queue.fail(CommitAbandoned("the leadership has ended"), last)

    # entries

    def apply(
        self, position: Position, body: bytes | memoryview, *more: bytes | memoryview
    ) -> None:
        """Apply the next committed entries, up to a position whose term and members all have."""
        if self._divergence:
            raise Diverged(self._divergence)
        bodies, first = (body, *more), position.index - len(more)
        if self.applied is None or first != self.applied.index + 1:
            after = "no entry" if self.applied is None else f"entry {self.applied.index}"
            self._diverge(f"entry {first} follows {after}")
        if not any(bodies):
            self._advance(position)
        elif self.proposals is None:
            self._apply_other(position, bodies)
        else:
            self._apply_own(self.proposals, position, bodies)

    def _advance(self, position: Position) -> None:
        self.applied = position

    def _apply_own(
        self, proposals: Proposals, last: Position, bodies: Sequence[bytes | memoryview]
    ) -> None:
        erased_at = self.erased_at
        for index, body in enumerate(bodies, last.index + 1 - len(bodies)):
            commits, before = proposals.take(body) if body else (), self.applied
            if body and not commits:
                self._diverge(f"the leader has not proposed entry {index}")
            self._advance(last if index == last.index else last._replace(index=index))
            for commit in commits:
                if commit.erases:
                    self.erased_at = index
            self._write_committed(commits, before)
        if proposals.is_behind:
            # the next entries travel while the answers to these are sent
            proposals.propose()
        if self.erased_at != erased_at and self.observer is not None:
            self.observer.erased()
        # only now, as an answer may end the leadership
        self.commit_queue.durable(proposals.taken)

    def _apply_other(self, position: Position, bodies: Sequence[bytes | memoryview]) -> None:
        if self._has_own_changes:
            self._diverge("the follower has changes of its own")
        try:
            applier = changes.apply_entries(self, position.index, bodies)
        except Diverged as error:
            self._diverge(str(error))
        self._advance(position)
        self.erased_at = max(self.erased_at, applier.erased_at)
        self._write_applied()
        self._report(applier)

    def _report(self, applier: Applier) -> None:
        if self.observer is not None:
            if applier.headed or applier.added:
                self.observer.headers_applied(applier.headed, applier.added)
            if applier.has_erased:
                self.observer.erased()

    # catching up

    def apply_piece(self, piece: bytes | memoryview, until: int) -> None:
        """Apply records of another replica."""
        assert self.group
        assert self.proposals is None
        if self._divergence:
            raise Diverged(self._divergence)
        self._destroy_former()
        applier = Applier(self, ahead=True)
        try:
            applier.apply(piece, 0, 0)
        except Diverged as error:
            self._diverge(f"a piece of another replica: {error}")
        self.ahead_until = max(self.ahead_until, until)
        self._write_applied()
        self._report(applier)

    def _destroy_former(self) -> None:
        former, self.former = self.former, None
        if former is not None:
            former.destroy()

    def read_messages(self, seq: int, size: int, end: int | None = None) -> tuple[bytes, int]:
        """Encode the messages from a sequence on, and below ``end``."""
        index, length, out = self._index, blocks.BLOCK, bytearray()
        end = index.last_seq + 1 if end is None else min(end, index.last_seq + 1)
        lost = self._first_lost(seq)
        if lost is not None and lost < end:
            if index.next_seq(None, seq) not in range(1, lost):
                raise StoreFailed(f"message {lost} is damaged")
            end = lost
        for _ in range(_RUNS):
            seq = max(seq, min(index.next_seq(None, seq) or end, end))
            last = min(self._end_of_run(seq), end) - 1
            seqs = changes.existing(index, seq, last)
            count = changes.encode_messages(self, seqs, out, size, _READS, length)
            if count < len(seqs):
                seq = seqs[count]
                ahead = seqs[count : count + _PREFETCHED]
                if not out and not self._must_fetch(ahead) and (message := self.load(seq)):
                    # ``load`` reports why the message cannot be read, unless it can now
                    records.add_record(out, records.MESSAGE, 0, *message)
                    seq += 1
                break
            seq = max(seq, last + 1)
            if seq >= end:
                break
        return bytes(out), seq

    def _end_of_run(self, seq: int) -> int:
        """Where the messages end that are read together: with the block of a sequence, or with a
        later one if they are few, since each read has a fixed cost."""
        length, rows = blocks.BLOCK, 0
        end = (seq // length + blocks.FEW_ROWS) * length
        for start, block in self._index.blocks_from(seq):
            rows += block.room
            if rows >= blocks.FEW_ROWS or start >= end:
                return min(start + length, end)
        return end

    def _first_lost(self, seq: int) -> int | None:
        """The first damaged message at or after a sequence."""
        return None

    def _must_fetch(self, seqs: Sequence[int]) -> bool:
        """Whether the first of some messages is not cached. Then they are being fetched."""
        return False

    def present(self, number: int) -> bytes:
        """A byte for each sequence of a block of the index: 1 if it has a message, else 0."""
        block, length = self._index.readable(number), blocks.BLOCK
        if block is None or not block.live:
            return b""
        if block.live == length:
            return b"\1" * length
        if block.positions is None:
            return bytes(map(bool, block.subject)).ljust(length, b"\0")
        found = bytearray(length)
        for at in compress(block.positions, block.subject):
            found[at] = 1
        return bytes(found)


def _fire(commit: Commit) -> None:
    if commit.error is None:
        commit.waiting.callback(None)
    else:
        commit.waiting.errback(commit.error)
