"""What the streams in files and in memory have in common as replicas."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NoReturn

from pubsub.jetstream.store import blocks, changes
from pubsub.jetstream.store.changes import Applier, Totals
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.interfaces import Diverged
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import Position
    from pubsub.jetstream.store.files.consumers import FileConsumer
    from pubsub.jetstream.store.interfaces import IReplicaObserver, IReplicatedStream
    from pubsub.jetstream.store.proposals import Proposal, Proposals
    from pubsub.store_interfaces import StoredMessage

__all__ = ["ReplicatedStream"]

#: The number of reads from a disk, and the number of blocks of the index, for one piece: each may
#: take a fraction of a millisecond.
_READS, _BLOCKS = 32, 4


class ReplicatedStream(IndexedStream):
    """The methods of :class:`~pubsub.jetstream.store.interfaces.IReplicatedStream` that do not
    depend on the medium. A single stream uses none of them."""

    group = ahead_until = erased_at = 0
    applied: Position | None = None
    observer: IReplicaObserver | None = None
    former: IReplicatedStream | None = None
    last_time: int
    #: the entries that are not committed yet; ``None`` unless this is the leader
    _proposals: Proposals | None = None
    #: why the state is that of no position; ``""`` if it is
    _divergence = ""
    #: the last sequence and the number of messages after the leader's last commit
    _proposed = (0, 0)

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

    def _write_applied(self) -> None:
        """Write the changes of an entry or a piece on a follower."""
        raise NotImplementedError

    def _write_committed(self, entry: Proposal, before: Position | None) -> None:
        """Write the commits of an entry on the leader, whose position was ``before``."""

    @property
    def _has_own_changes(self) -> bool:
        """Whether there are changes since the last commit or entry."""
        raise NotImplementedError

    def _diverge(self, reason: str) -> NoReturn:
        """Refuse all further entries, as the state may be that of no position."""
        self._divergence = reason
        raise Diverged(reason)

    # state

    @property
    def uncommitted(self) -> int:
        """The bytes of the commits that wait for their entries."""
        return 0 if self._proposals is None else self._proposals.size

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
        assert self._proposals is None
        assert not self._divergence
        if group != self.group:
            # the indexes of another group mean nothing
            self.ahead_until = self.erased_at = 0
        self.group, self.applied = group, position
        self.erased_at = max(self.erased_at, erased_at)

    def _work_since_commit(self, consumers: Mapping[str, FileConsumer]) -> int:
        """The number of messages that the leader has added and removed since the last call, and of
        the deliveries and acknowledgements that these consumers have to write."""
        last_seq, messages = self._proposed
        self._proposed = self.last_seq, self.messages
        added = self.last_seq - last_seq
        progress = sum(each.unwritten for each in consumers.values()) if consumers else 0
        return 2 * added + messages - self.messages + progress

    # entries

    def apply(self, position: Position, body: bytes | memoryview) -> None:
        """Apply the next committed entry."""
        if self._divergence:
            raise Diverged(self._divergence)
        if self.applied is None or position.index != self.applied.index + 1:
            after = "no entry" if self.applied is None else f"entry {self.applied.index}"
            self._diverge(f"entry {position.index} follows {after}")
        if not body:
            self._advance(position)
        elif self._proposals is not None:
            self._apply_own(self._proposals, position, body)
        else:
            self._apply_other(position, body)

    def _advance(self, position: Position) -> None:
        self.applied = position

    def _apply_own(
        self, proposals: Proposals, position: Position, body: bytes | memoryview
    ) -> None:
        entry, before = proposals.take(body), self.applied
        if entry is None:
            self._diverge(f"the leader has not proposed entry {position.index}")
        self._advance(position)
        if entry.erases:
            self.erased_at = position.index
        self._write_committed(entry, before)
        # the next entry travels while the answers to this one are sent
        proposals.propose()
        if entry.erases and self.observer is not None:
            self.observer.erased()
        for done in entry.waiting:
            done.callback(None)

    def _apply_other(self, position: Position, body: bytes | memoryview) -> None:
        if self._has_own_changes:
            self._diverge("the follower has changes of its own")
        applier = Applier(self, ahead=position.index <= self.ahead_until)
        try:
            salt, totals = changes.parse_entry(body)
            applier.apply(body, changes.HEADER_SIZE, salt)
        except Diverged as error:
            self._diverge(f"entry {position.index}: {error}")
        if position.index >= self.ahead_until and self._totals != totals:
            self._diverge(f"entry {position.index} gives {self._totals} instead of {totals}")
        self._advance(position)
        if applier.has_erased:
            self.erased_at = max(self.erased_at, position.index)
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
        assert self._proposals is None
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
        for _ in range(_BLOCKS):
            seq = max(seq, min(index.next_seq(None, seq) or end, end))
            last = min(seq // length * length + length, end) - 1
            seqs = changes.existing(index, seq, last)
            count = changes.encode_messages(self, seqs, out, size, _READS, length)
            if count < len(seqs):
                seq = seqs[count]
                if not out and not self._is_distant(seq) and (message := self.load(seq)):
                    # ``load`` reports why the message cannot be read, unless it can now
                    records.add_record(out, records.MESSAGE, 0, *message)
                    seq += 1
                break
            seq = max(seq, last + 1)
            if seq >= end:
                break
        return bytes(out), seq

    def _first_lost(self, seq: int) -> int | None:
        """The first damaged message at or after a sequence."""
        return None

    def _is_distant(self, seq: int) -> bool:
        """Whether a message has to be fetched before it can be read."""
        return False

    def present(self, number: int) -> bytes:
        """A byte for each sequence of a block of the index: 1 if it has a message, else 0."""
        block, length = self._index.readable(number), blocks.BLOCK
        if block is None or not block.live:
            return b""
        if block.live == length:
            return b"\1" * length
        return bytes(map(bool, block.subject)).ljust(length, b"\0")
