"""What this server keeps about a stream besides messages and consumers, as a part of a backup.

nats-server has no place for it, and refuses entries that it does not know. So it is a second
archive, with its own S2 stream, in chunks of a type that other readers of the backup skip. A backup
without it is restored, too: the positions in sources are then read from the messages.

The entry ``created`` has the time at which the stream was created. An entry ``records/NAME`` has a
record of the store (see ``store/server_records.py``): its data as the payload, and its
progress as the headers. These are little-endian numbers of 64 bits: two for the position, and three
for each pending message. An entry ``consumers/NAME`` is a consumer that an older nats-server would
refuse. An entry ``removed`` names messages of the backup that the stream has removed meanwhile (see
``scan``). Its headers have two such numbers for each range: its first and its last sequence.
"""

from __future__ import annotations

import sys
from array import array
from collections.abc import Iterable, Iterator
from itertools import batched

from pubsub.jetstream.backups.archive import (
    CONSUMERS,
    END,
    MAGIC,
    ArchiveEntry,
    ArchiveReader,
    pack_entry,
)
from pubsub.jetstream.backups.bounds import PER_DELIVERY, Bounds
from pubsub.jetstream.backups.contents import (
    Content,
    Creation,
    InvalidArchive,
    Removal,
    SavedConsumer,
    SavedRecord,
)
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.wire.s2 import S2Reader, frames, skippable

__all__ = [
    "CHUNK_TYPE",
    "RecordReader",
    "pack_consumer",
    "pack_end",
    "pack_record",
    "pack_removals",
    "pack_start",
]

#: One of the types that S2 lets readers skip. It uses 0x99 for an index, and 0xFE for padding.
CHUNK_TYPE = 0xB5
_CREATED, _RECORDS, _REMOVED = b"created", b"records/", b"removed"
#: the bytes of a position, of a pending message, and of a range
_POSITION, _PENDING, _RANGE = 16, 24, 16
#: The bytes in one chunk: their checksum takes a millisecond without compiled code.
_PART = 16384


def _chunk(data: bytes, first: bool = False) -> bytes:
    return skippable(CHUNK_TYPE, frames(data, first=first))


def pack_start(created: int) -> bytes:
    """The first chunk."""
    return _chunk(MAGIC + pack_entry(ArchiveEntry(_CREATED, created)), first=True)


def pack_record(record: SavedRecord) -> Iterator[bytes]:
    """The chunks of a record."""
    numbers = _little_endian(array("Q", record.position) + array("Q", record.pending))
    name = _RECORDS + record.name.encode()
    return _chunks(ArchiveEntry(name, 0, 0, numbers.tobytes(), record.data))


def pack_consumer(consumer: SavedConsumer) -> Iterator[bytes]:
    """The chunks of a consumer."""
    return _chunks(ArchiveEntry(CONSUMERS + consumer.name, payload=consumer.text))


def pack_removals(ends: Iterable[int]) -> Iterator[bytes]:
    """The chunks of removed ranges, from the first and the last sequence of each."""
    for part in batched(ends, _PART // _RANGE, strict=False):
        numbers = _little_endian(array("Q", part))
        yield from _chunks(ArchiveEntry(_REMOVED, headers=numbers.tobytes()))


def _chunks(entry: ArchiveEntry) -> Iterator[bytes]:
    data = pack_entry(entry)
    for at in range(0, len(data), _PART):
        yield _chunk(data[at : at + _PART])


def pack_end() -> bytes:
    """The last chunk, which comes before the end of the other archive."""
    return _chunk(pack_entry(END))


def _little_endian(numbers: array[int]) -> array[int]:
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers


def _read_removal(data: bytes) -> Removal:
    if 0 < len(data) <= _PART and not len(data) % _RANGE:
        ends = _little_endian(array("Q", data))
        if min(ends) > 0 and (last := max(ends)) < MAX_SEQ:
            return Removal(zip(ends[::2], ends[1::2], strict=True), last)
    raise InvalidArchive("a list of removed messages is invalid")


class RecordReader:
    """Decodes the contents of the chunks of :data:`CHUNK_TYPE`."""

    def __init__(self, bounds: Bounds) -> None:
        self._bounds = bounds
        self._frames = S2Reader()
        self._archive = ArchiveReader(bounds)
        self._started = False

    @property
    def is_complete(self) -> bool:
        """Whether there are no records, or all have been read."""
        return not self._started or self._archive.is_complete

    def add(self, data: bytes) -> None:
        """Add data for :meth:`read`."""
        self._started = True
        if not self._archive.is_complete:
            self._frames.add(data)

    def read(self) -> Iterator[Content]:
        """Yield the contents that are complete. Entries of later versions are left out.

        :raises ValueError: the data is damaged.
        """
        while not self._archive.is_complete and (part := self._frames.read()) is not None:
            for name, time, _, headers, payload in self._archive.feed(part):
                self._bounds.skip()
                self._bounds.hold(len(name) + len(headers) + len(payload))
                if name == _CREATED:
                    yield Creation(time)
                elif name == _REMOVED:
                    yield _read_removal(headers)
                elif name.startswith(CONSUMERS):
                    yield SavedConsumer(name.removeprefix(CONSUMERS), payload)
                elif name.startswith(_RECORDS):
                    if len(headers) % _PENDING != _POSITION:
                        raise InvalidArchive("a record has an invalid progress")
                    self._bounds.hold(PER_DELIVERY * (1 + len(headers) // _PENDING))
                    numbers = _little_endian(array("Q", headers))
                    text = name.removeprefix(_RECORDS).decode(errors="replace")
                    yield SavedRecord(text, payload, (numbers[0], numbers[1]), numbers[2:])
