"""The entries of a replicated stream, and how a follower applies them.

An entry has the changes of one or more commits of the leader. Its numbers are little-endian::

    0   4  the CRC-32 of the other 44 bytes of this header
    4   4  version of the format: 1
    8   4  the salt of the leader's records
    12  4  the length of the records
    16  32 the leader's first and last sequence, number of messages and bytes after the changes
    48  .. records, as in a log (see ``files/records.py``)

A follower makes the same changes to its own store, which encodes them again: with its own salt and
numbers. What a record means is in ``interpreter.py``.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.consumers import check_progress
from pubsub.jetstream.store.interfaces import Diverged
from pubsub.jetstream.store.interpreter import Interpreter

if COMPILED:
    from pubsub.jetstream.native.changes import append_messages

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.records import Record
    from pubsub.jetstream.store.index import MessageIndex
    from pubsub.jetstream.store.interfaces import Headed
    from pubsub.jetstream.store.replicated import ReplicatedStream

__all__ = [
    "Applier",
    "Totals",
    "apply_entries",
    "encode_entry",
    "encode_messages",
    "existing",
    "parse_entry",
]

VERSION = 1
HEADER_SIZE = 48
_fields = struct.Struct("<III4Q")
#: Messages are removed one by one, by compiled code, up to this number of blocks of the index.
#: ``remove_before`` is for more: it takes a Python call for each remaining message if they are few.
_FEW = 4
#: The first sequence of an empty stream is one more, and needs 64 bits, too.
_HIGHEST = 2**64 - 2


class Totals(NamedTuple):
    """The numbers by which a follower compares its state with that of the leader."""

    first_seq: int
    last_seq: int
    messages: int
    size: int


def encode_entry(salt: int, totals: Totals, parts: Sequence[bytes | memoryview]) -> bytes:
    """Encode an entry with the records of some commits."""
    fields = _fields.pack(VERSION, salt, sum(map(len, parts)), *totals)
    return b"".join((crc32(fields).to_bytes(4, "little"), fields, *parts))


def parse_entry(body: bytes | memoryview) -> tuple[int, Totals]:
    """Check the header of an entry; return the salt of its records, and the totals.

    :raises Diverged: it is malformed, or of another version.
    """
    if len(body) < HEADER_SIZE or crc32(body[4:HEADER_SIZE]) != int.from_bytes(body[:4], "little"):
        raise Diverged("the header of an entry is damaged")
    version, salt, length, *totals = _fields.unpack_from(body, 4)
    if version != VERSION:
        raise Diverged(f"an entry has the format {version}, which needs another version of pubsub")
    if length != len(body) - HEADER_SIZE:
        raise Diverged(f"an entry has {len(body) - HEADER_SIZE} of {length} bytes")
    # The constructor of a named tuple is Python code.
    return salt, tuple.__new__(Totals, totals)


def apply_entries(
    store: ReplicatedStream, last: int, bodies: Sequence[bytes | memoryview]
) -> Applier:
    """Make the changes in a run of entries to a store, and compare the result with the leader's.

    :param last: the index of the last entry.
    :raises Diverged: an entry is malformed, or the result differs.
    """
    applier, totals, changed = Applier(store, ahead=False), None, 0
    for number, body in enumerate(bodies, last + 1 - len(bodies)):
        if body:
            changed, applier.ahead, applier.has_erased = number, number <= store.ahead_until, False
            try:
                salt, totals = parse_entry(body)
                applier.apply(body, HEADER_SIZE, salt)
            except Diverged as error:
                raise Diverged(f"entry {number}: {error}") from error
            if applier.has_erased:
                applier.erased_at = number
    index, applier.has_erased = applier.index, bool(applier.erased_at)
    own = index.first_seq, index.last_seq, index.messages, index.size
    if totals is not None and changed >= store.ahead_until and own != totals:
        raise Diverged(f"entry {changed} gives {Totals(*own)} instead of {totals}")
    return applier


class Applier(Interpreter):
    """Checks the records of another replica, and passes their changes to a store.

    :param ahead: whether the store may have some of the messages already.
    :ivar headed: the new messages with headers.
    :ivar added: the names and configurations of the new consumers and records.
    :ivar has_erased: whether a record has erased messages.
    :ivar erased_at: the index of the last entry with such a record; 0 for none.
    """

    def __init__(self, store: ReplicatedStream, *, ahead: bool) -> None:
        self._store, self.index = store, store.message_index
        self.ahead = ahead
        self.headed: list[Headed] = []
        self.added: list[tuple[str, bytes]] = []
        self.has_erased, self.erased_at = False, 0

    @property
    def last_time(self) -> int:
        """That of the store."""
        return self._store.last_time

    @last_time.setter
    def last_time(self, time: int) -> None:
        self._store.last_time = time

    def apply(self, data: bytes | memoryview, at: int, salt: int) -> None:
        """Apply the records from an offset on.

        :raises Diverged: one is malformed; those before it were applied.
        """
        store, ahead = self._store, self.ahead
        while at < len(data):
            end = at
            try:
                if len(data) - at < records.FIXED:
                    raise ValueError("it is incomplete")
                if COMPILED and data[at + 8] == records.MESSAGE:
                    end = append_messages(store, data, at, salt, ahead, self.headed, blocks.BLOCK)
                at = end if end > at else self._apply_next(data, at, salt)
            except (ValueError, OverflowError, struct.error) as error:
                raise Diverged(f"the record at {at} is malformed: {error}") from error
            if self.index.last_seq > _HIGHEST:
                raise Diverged("there is no sequence after the last one")

    def _apply_next(self, data: bytes | memoryview, at: int, salt: int) -> int:
        """Apply one record; return the offset after it."""
        end, last = at + records.record_size(data, at), self.index.last_seq
        record = records.read_record(bytes(data[at:end]), 0, salt)
        if record is None or (record.kind == records.MESSAGE and not record.subject):
            raise ValueError("it is damaged")
        if record.kind == records.MESSAGE and record.seq <= last and not self.ahead:
            raise ValueError(f"the message is not after {last}")
        # those two are about the leader's own files
        if not self.interpret(record) and record.kind not in (records.GROUP, records.SYNCED):
            raise ValueError(f"its kind is {record.kind}")
        return end

    def _pass(self, seq: int, *, is_implied: bool = False) -> None:
        if seq > self.index.last_seq:
            (self.index if is_implied else self._store).skip(seq - self.index.last_seq)

    def _append(self, message: Record, place: int, size: int) -> None:
        self._store.append(message.time, message.subject, message.headers, message.payload)
        if message.headers:
            self.headed.append((message.seq, message.time, message.subject, message.headers))

    def _remove(self, ranges: Iterable[tuple[int, int]], *, erase: bool) -> None:
        store, index, end = self._store, self.index, 0
        seqs: list[int] = []
        for first, last in ranges:
            # a commit may name a message twice
            if last < first or first < end:
                raise ValueError("its ranges are not in order")
            add_existing(index, max(first, end + 1), min(last, index.last_seq), seqs, blocks.BLOCK)
            end = last
        if store.on_removal is not None and seqs:
            store.on_removal(seqs)
        if erase:
            self.has_erased = True
            for seq in seqs:
                store.remove(seq, erase=True)
        elif COMPILED and len(seqs) <= _FEW * blocks.BLOCK:
            store.remove_each(seqs, firsts=False)
        else:
            store.remove_all(seqs)

    def _raise_floor(self, seq: int) -> None:
        index = self.index
        for _ in range(_FEW):
            if not index.first_seq < seq <= index.last_seq:
                break
            end = min(seq, index.first_seq + blocks.BLOCK)
            self._remove([(index.first_seq, end - 1)], erase=False)
        if self._store.on_removal is not None and index.first_seq < seq:
            self._store.on_removal(range(index.first_seq, seq))
        self._store.remove_before(seq)

    def _configure(self, config: bytes) -> None:
        self._store.update(config)

    def _set_consumer(self, name: str, config: bytes | None) -> None:
        if (consumer := self._store.consumer(name)) is not None:
            consumer.destroy() if config is None else consumer.update(config)
        elif config is not None:
            self._store.add_consumer(name, config)
            self.added.append((name, config))

    def _progress(self, name: str, kind: int, payload: bytes) -> None:
        # in a newer state, a later entry may have deleted it
        if (consumer := self._store.consumer(name)) is not None:
            check_progress(payload)
            consumer.apply(kind, payload)


def existing(index: MessageIndex, first: int, last: int) -> list[int]:
    """The sequences of the messages in a range."""
    found: list[int] = []
    add_existing(index, first, min(last, index.last_seq), found, blocks.BLOCK)
    return found


def add_existing(index: MessageIndex, first: int, last: int, found: list[int], length: int) -> None:
    """Add the sequences of the messages in a range, which ends at or before the last sequence."""
    for seq in index.each_from(None, first) if first <= last else ():
        if seq > last:
            break
        found.append(seq)


def encode_messages(
    store: ReplicatedStream, seqs: list[int], out: bytearray, size: int, reads: int, length: int
) -> int:
    """Add the records of existing messages, without a salt; return how many were added. This ends
    without a report before a message that cannot be read at once.

    :param size: the length of ``out`` at which to end.
    :param reads: the number of reads from a disk at which to end, as far as they are counted.
    """
    for count, seq in enumerate(seqs):
        message = store.peek(seq) if len(out) < size else None
        if message is None:
            return count
        records.add_record(out, records.MESSAGE, 0, *message)
    return len(seqs)


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.changes import add_existing, encode_messages
