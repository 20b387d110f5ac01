"""nats-server's files that tell which messages exist: ``msgs/N.idx`` and ``msgs/index.db``.

nats-server before 2.10 writes one ``.idx`` for each file with messages. Only this file tells which
messages were deleted. Later versions record deletions among the messages, but not those that follow
from a limit of the stream: ``index.db`` has these, too.

Such a file can be older than the messages. What it says about the sequences that existed then is
still true, as no sequence is used twice.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256

from pubsub.jetstream.backups.bounds import Bounds
from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.natsfiles.numbers import Numbers
from pubsub.wire.highwayhash import highway_hash

__all__ = ["BlockIndex", "SequenceSet", "StreamIndex", "read_block_index", "read_stream_index"]

_BLOCK_MAGIC, _STREAM_MAGIC, _SET_MAGIC = 22, 11, 22
_STREAM_VERSIONS = range(1, 5)
_CHECKSUM = 8
#: the number of sequences in a part of a set: its bits
_PART = 2048
#: The number of bytes for the bits of a node, by the version of the encoding.
_NODE_BYTES = {1: 512, 2: 256}
#: The memory that a decoded index takes for each file, and for each part of a set, about.
_PER_ITEM = 512


class SequenceSet:
    """A set of sequences: one bit for each."""

    def __init__(self) -> None:
        self._parts: dict[int, int] = {}

    def add(self, seq: int) -> None:
        """Add a sequence."""
        number, bit = divmod(seq, _PART)
        self._parts[number] = self._parts.get(number, 0) | 1 << bit

    def __contains__(self, seq: int) -> bool:
        number, bit = divmod(seq, _PART)
        return bool(self._parts.get(number, 0) >> bit & 1)

    def ranges(self) -> Iterator[tuple[int, int]]:
        """Yield the first and the last sequence of each range, in order."""
        for number in sorted(self._parts):
            bits, seq = self._parts[number], number * _PART
            while bits:
                skipped = (bits & -bits).bit_length() - 1
                bits >>= skipped
                count = (~bits & (bits + 1)).bit_length() - 1
                bits >>= count
                seq += skipped + count
                yield seq - count, seq - 1

    def read(self, numbers: Numbers) -> None:
        """Add the sequences of an encoded set.

        :raises InvalidArchive: it is damaged.
        """
        magic, version = numbers.take(2)
        size = _NODE_BYTES.get(version)
        if magic != _SET_MAGIC or size is None:
            raise InvalidArchive("invalid sequence set")
        count = int.from_bytes(numbers.take(8)[:4], "little")
        for _ in range(count):
            node = numbers.take(8 + size + 2)
            number, odd = divmod(int.from_bytes(node[:8], "little"), _PART)
            if odd:
                raise InvalidArchive("invalid sequence set")
            for start in range(8, 8 + size, _PART // 8):
                bits = int.from_bytes(node[start : start + _PART // 8], "little")
                if bits:
                    self._parts[number] = self._parts.get(number, 0) | bits
                number += 1


@dataclass(frozen=True)
class BlockIndex:
    """The messages in one file: those from the first to the last sequence that were not deleted."""

    first: int
    last: int
    deleted: SequenceSet
    #: the time of the last message, which may be deleted
    time: int = 0

    def is_deleted(self, seq: int) -> bool:
        """Whether a message was deleted before the index was written."""
        return seq < self.first or (seq <= self.last and seq in self.deleted)


def read_block_index(data: bytes, bounds: Bounds | None = None) -> BlockIndex:
    """Decode ``N.idx``.

    :raises InvalidArchive: it is damaged.
    """
    numbers = Numbers(data)
    magic, version = numbers.take(2)
    if magic != _BLOCK_MAGIC or version not in _NODE_BYTES:
        raise InvalidArchive("no index")
    messages, _ = numbers.unsigned(), numbers.unsigned()
    first, _ = numbers.unsigned(), numbers.signed()
    last, time = numbers.unsigned(), numbers.signed()
    count = numbers.unsigned()
    if messages != last - first + 1 - count:
        raise InvalidArchive("the number of messages in the index is wrong")
    numbers.take(_CHECKSUM)
    deleted = SequenceSet()
    # a set has a part for some sequences of the range, and for each number in the worst case
    parts = 0 if version > 1 else min(count, (last - first) // _PART + 2)
    (bounds or Bounds()).hold(2 * len(data) + _PER_ITEM * (1 + max(parts, 0)))
    if count and version > 1:
        deleted.read(numbers)
    elif count:
        for _ in range(count):
            if (seq := first + numbers.unsigned()) <= last:
                deleted.add(seq)
    return BlockIndex(first, last, deleted, time)


class StreamIndex:
    """The messages of a stream at the time when ``index.db`` was written.

    :ivar last: the last sequence at that time.
    :ivar time: the time of its message, which may be deleted.
    """

    def __init__(self, last: int, time: int, blocks: list[BlockIndex]) -> None:
        self.last = last
        self.time = time
        self._blocks = [block for block in blocks if block.first <= block.last]
        self._firsts = [block.first for block in self._blocks]

    def is_deleted(self, seq: int) -> bool:
        """Whether a message was deleted before the index was written."""
        if seq > self.last:
            return False
        at = bisect_right(self._firsts, seq) - 1
        return at < 0 or seq > self._blocks[at].last or seq in self._blocks[at].deleted

    def deleted(self) -> Iterator[tuple[int, int]]:
        """Yield the ranges of sequences without messages."""
        last = 0
        for block in self._blocks:
            if block.first > last + 1:
                yield last + 1, block.first - 1
            yield from block.deleted.ranges()
            last = block.last
        if self.last > last:
            yield last + 1, self.last


def read_stream_index(stream: str, data: bytes, bounds: Bounds | None = None) -> StreamIndex:
    """Decode ``index.db``.

    :param stream: the name of the stream.
    :raises InvalidArchive: it is damaged, or of a newer version.
    """
    data, checksum = data[:-_CHECKSUM], data[-_CHECKSUM:]
    if highway_hash(sha256(stream.encode()).digest(), data) != checksum:
        raise InvalidArchive("the checksum of the index is wrong")
    numbers = Numbers(data)
    magic, version = numbers.take(2)
    if magic != _STREAM_MAGIC or version not in _STREAM_VERSIONS:
        raise InvalidArchive("the index is invalid, or was written by a newer nats-server")
    for _ in range(3):
        numbers.unsigned()
    numbers.signed()
    last, time = numbers.unsigned(), numbers.signed()
    for _ in range(numbers.count()):
        if not numbers.take(numbers.unsigned()):
            raise InvalidArchive("the index has an empty subject")
        if bounds is not None:
            bounds.skip()
        total = numbers.unsigned()
        numbers.unsigned()
        if total > 1 or version >= 4:
            numbers.unsigned()
    count = numbers.count(7)
    (bounds or Bounds()).hold(2 * (len(data) - numbers.at) + _PER_ITEM * count)
    blocks = [_read_block(numbers, version) for _ in range(count)]
    return StreamIndex(last, time, blocks)


def _read_block(numbers: Numbers, version: int) -> BlockIndex:
    """Decode the part about one file."""
    numbers.unsigned()
    numbers.unsigned()
    first, _ = numbers.unsigned(), numbers.signed()
    last, _ = numbers.unsigned(), numbers.signed()
    count = numbers.unsigned()
    # the numbers of messages that expire, and of scheduled ones
    for _ in range(min(version, 3) - 1):
        numbers.unsigned()
    deleted = SequenceSet()
    if count:
        deleted.read(numbers)
    return BlockIndex(first, last, deleted)
