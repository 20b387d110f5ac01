"""The entries of a replicated stream, and how a follower applies them.

An entry has the changes of one or more commits of the leader. Its numbers are little-endian::

    0   4  the CRC-32 of the other 44 bytes of this header
    4   4  version of the format: 1
    8   4  the salt of the leader's records
    12  4  the length of the records
    16  32 the leader's first and last sequence, number of messages and bytes after the changes
    48  .. records, as in a log (see ``files/records.py``)

A follower makes the same changes to its own store, which encodes them again: with its own salt and
numbers. Each record overwrites a part of the state without reading it, and a message is stored only
once. So the entries of a range give the state after the last one, even if they are applied to a
state that already has some of their effects.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.consumers import check_progress
from pubsub.jetstream.store.interfaces import Diverged

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.records import Record
    from pubsub.jetstream.store.index import MessageIndex
    from pubsub.jetstream.store.interfaces import Headed
    from pubsub.jetstream.store.replicated import ReplicatedStream

__all__ = ["Applier", "Totals", "encode_entry", "encode_messages", "existing", "parse_entry"]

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
    return salt, Totals(*totals)


class Applier:
    """Makes the changes in the records of one entry or piece to a store.

    :param ahead: whether the store may have some of the messages already.
    :ivar headed: the new messages with headers.
    :ivar added: the names and configurations of the new consumers and records.
    :ivar has_erased: whether a record has erased messages.
    """

    def __init__(self, store: ReplicatedStream, *, ahead: bool) -> None:
        self._store = store
        self._ahead = ahead
        self.headed: list[Headed] = []
        self.added: list[tuple[str, bytes]] = []
        self.has_erased = False

    def apply(self, data: bytes | memoryview, at: int, salt: int) -> None:
        """Apply the records from an offset on.

        :raises Diverged: one is malformed; those before it were applied.
        """
        while at < len(data):
            try:
                at = self._apply_next(data, at, salt)
            except (ValueError, OverflowError, struct.error) as error:
                raise Diverged(f"the record at {at} is malformed: {error}") from error
            if self._store.last_seq > _HIGHEST:
                raise Diverged("there is no sequence after the last one")

    def _apply_next(self, data: bytes | memoryview, at: int, salt: int) -> int:
        """Apply one record, or a run of messages; return the offset after it."""
        store = self._store
        if len(data) - at < records.FIXED:
            raise ValueError("it is incomplete")
        if data[at + 8] == records.MESSAGE:
            end = append_messages(store, data, at, salt, self._ahead, self.headed, blocks.BLOCK)
            if end == at:
                raise ValueError(f"the message is damaged, or not after {store.last_seq}")
            return end
        end = at + records.record_size(data, at)
        record = records.read_record(bytes(data[at:end]), 0, salt)
        if record is None:
            raise ValueError("it is damaged")
        self._apply(record)
        return end

    def _apply(self, record: Record) -> None:
        store, kind = self._store, record.kind
        if kind in records.OF_CONSUMERS:
            self._apply_to_consumer(record)
        elif kind == records.FLOOR:
            self._raise_floor(record.seq)
        elif kind == records.REMOVED:
            self._remove(self._existing(record))
        elif kind == records.ERASED:
            self.has_erased = True
            for seq in self._existing(record):
                store.remove(seq, erase=True)
        elif kind == records.SKIPPED:
            self._pass(record.seq)
            self._set_time(record.seq, record.time)
        elif kind == records.STREAM:
            first_seq, last_time, config = records.unpack_stream(record.payload)
            self._pass(record.seq)
            self._raise_floor(first_seq)
            self._set_time(record.seq, last_time)
            store.update(config)
        elif kind not in (records.GROUP, records.SYNCED):
            # those two are about the leader's own files
            raise ValueError(f"its kind is {kind}")

    def _set_time(self, seq: int, time: int) -> None:
        """Take the time of the last sequence. It goes back if the leader's clock does."""
        if time and seq >= self._store.last_seq:
            self._store.last_time = time

    def _pass(self, seq: int) -> None:
        if seq > self._store.last_seq:
            self._store.skip(seq - self._store.last_seq)

    def _existing(self, record: Record) -> list[int]:
        """The messages in the ranges of a record, which follow each other."""
        index, end = self._store.message_index, 0
        found: list[int] = []
        for first, last in records.unpack_ranges(record.payload):
            # a commit may name a message twice
            if last < first or first < end:
                raise ValueError("its ranges are not in order")
            add_existing(index, max(first, end + 1), min(last, index.last_seq), found, blocks.BLOCK)
            end = last
        return found

    def _remove(self, seqs: list[int]) -> None:
        if COMPILED and len(seqs) <= _FEW * blocks.BLOCK:
            self._store.remove_each(seqs, firsts=False)
        else:
            self._store.remove_all(seqs)

    def _raise_floor(self, seq: int) -> None:
        store = self._store
        for _ in range(_FEW):
            if not store.first_seq < seq <= store.last_seq:
                break
            end = min(seq, store.first_seq + blocks.BLOCK)
            self._remove(existing(store.message_index, store.first_seq, end - 1))
        store.remove_before(seq)

    def _apply_to_consumer(self, record: Record) -> None:
        name = record.subject.decode()
        consumer = self._store.consumer(name)
        if consumer is None:
            # in a newer state, a later entry has deleted it
            if record.kind == records.CONSUMER:
                self._store.add_consumer(name, record.payload)
                self.added.append((name, record.payload))
        elif record.kind == records.CONSUMER:
            consumer.update(record.payload)
        elif record.kind == records.CONSUMER_REMOVED:
            consumer.destroy()
        else:
            check_progress(record.payload)
            consumer.apply(record.kind, record.payload)


def existing(index: MessageIndex, first: int, last: int) -> list[int]:
    """The sequences of the messages in a range."""
    found: list[int] = []
    add_existing(index, first, min(last, index.last_seq), found, blocks.BLOCK)
    return found


def append_messages(
    store: ReplicatedStream,
    data: bytes | memoryview,
    at: int,
    salt: int,
    ahead: bool,
    headed: list[Headed],
    length: int,
) -> int:
    """Append a run of messages, and skip the gaps between them; return the offset of the first
    record that is damaged or of another kind.

    :param ahead: whether to ignore a message whose sequence was used; otherwise the run ends there.
    :param headed: gets the new messages with headers.
    """
    while len(data) - at >= records.FIXED and data[at + 8] == records.MESSAGE:
        size = records.record_size(data, at)
        record = records.read_record(bytes(data[at : at + size]), 0, salt)
        if record is None or not record.subject:
            break
        if record.seq > store.last_seq:
            store.message_index.skip(record.seq - 1 - store.last_seq)
            store.append(record.time, record.subject, record.headers, record.payload)
            if record.headers:
                headed.append((record.seq, record.time, record.subject, record.headers))
        elif not ahead:
            break
        at += size
    return at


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
    from pubsub.jetstream.native.changes import add_existing, append_messages, encode_messages
