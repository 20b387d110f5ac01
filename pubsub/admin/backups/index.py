"""Which messages a chain has, in memory that hardly grows with their number.

The *position* of a message is the number of earlier ones in the archives of its chain.
"""

from __future__ import annotations

import struct
import sys
from array import array
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import batched, compress
from tempfile import SpooledTemporaryFile
from typing import NamedTuple

from pubsub.jetstream.backups.archive import ArchiveEntry
from pubsub.wire.s2 import S2Reader, frames

__all__ = [
    "MESSAGES",
    "IndexedMessage",
    "ChainIndex",
    "RemovedPositions",
    "compressed",
    "expanded",
    "pack_numbers",
    "read_numbers",
]

#: the name of the entry for a block
MESSAGES = b"messages"
#: A block's number of messages, and its first and last sequence.
_HEAD = struct.Struct("<QQQ")
#: The messages, and the bytes of their subjects, after which a block ends.
_BLOCK, _BLOCK_BYTES = 8192, 2**20
#: The bytes of blocks from which on they are in a temporary file.
_IN_MEMORY = 64 * 1024
_PAGE = 4096
#: The ranges to sort at once, so that each block is read once for them.
_SORTED = 250_000


def compressed(data: bytes) -> bytes:
    """An S2 stream."""
    return frames(data, first=True, effort=1)


def expanded(data: bytes) -> bytes:
    """The contents of an S2 stream."""
    return b"".join(S2Reader().feed(data))


def pack_numbers(numbers: Iterable[int]) -> bytes:
    """Numbers of 64 bits, little-endian."""
    packed = array("Q", numbers)
    if sys.byteorder == "big":
        packed.byteswap()
    return packed.tobytes()


def read_numbers(data: bytes) -> Sequence[int]:
    """The reverse."""
    numbers = array("Q", data)
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers


class RemovedPositions:
    """The messages of a chain that its stream has removed.

    :ivar floor: all before this position are among them.
    """

    def __init__(self) -> None:
        self.floor = 0
        #: a zero for each removed message; only pages that have one
        self._pages: dict[int, bytearray] = defaultdict(lambda: bytearray(b"\1" * _PAGE))

    def add(self, positions: Iterable[int]) -> None:
        """Note removals."""
        for each in positions:
            self._pages[each // _PAGE][each % _PAGE] = 0

    def kept(self, start: int, count: int) -> bytes:
        """A byte for each of some messages, which is zero if it was removed."""
        below = min(max(self.floor - start, 0), count)
        parts, at, end = [bytes(below)], start + below, start + count
        while at < end:
            page, offset = self._pages.get(at // _PAGE), at % _PAGE
            size = min(_PAGE - offset, end - at)
            parts.append(b"\1" * size if page is None else bytes(page[offset : offset + size]))
            at += size
        return b"".join(parts)

    def remaining(self, total: int) -> int:
        """How many of all messages were not removed."""
        removed = sum(
            page.count(0, max(self.floor - number * _PAGE, 0))
            for number, page in self._pages.items()
        )
        return total - self.floor - removed


class IndexedMessage(NamedTuple):
    """A message that the chain has."""

    position: int
    seq: int
    subject: bytes


class _Block(NamedTuple):
    position: int
    messages: int
    first: int
    last: int
    #: where its data is in the file
    offset: int
    size: int


class ChainIndex:
    """The sequences of the messages of a chain, and their subjects if it ``has_subjects``.

    :ivar total: the number of messages, with the removed ones.
    """

    def __init__(self, has_subjects: bool) -> None:
        self.has_subjects, self.total, self.removed = has_subjects, 0, RemovedPositions()
        self._file = SpooledTemporaryFile(_IN_MEMORY)  # noqa: SIM115
        self._blocks: list[_Block] = []
        #: the number of blocks that are in pieces, and the bytes of all
        self._saved = self._size = 0
        #: the messages that are in no block yet
        self._seqs: list[Sequence[int]] = []
        self._subjects, self._open = bytearray(), 0

    def close(self) -> None:
        """Delete the temporary file."""
        self._file.close()

    def add(self, seqs: Sequence[int], subjects: Iterable[bytes]) -> None:
        """Append at least one message."""
        self._seqs.append(seqs)
        if self.has_subjects:
            self._subjects += b" ".join(subjects) + b" "
        self._open += len(seqs)
        self.total += len(seqs)
        if self._open >= _BLOCK or len(self._subjects) >= _BLOCK_BYTES:
            self._end_block()

    def _end_block(self) -> None:
        if count := self._open:
            first, last = self._seqs[0][0], self._seqs[-1][-1]
            seqs = b"" if last - first + 1 == count else b"".join(map(pack_numbers, self._seqs))
            self._store(count, first, last, compressed(seqs + self._subjects))
            self._seqs, self._subjects, self._open = [], bytearray(), 0

    def _store(self, count: int, first: int, last: int, data: bytes) -> None:
        self._blocks.append(_Block(self.total - count, count, first, last, self._size, len(data)))
        self._file.seek(self._size)
        self._file.write(data)
        self._size += len(data)

    def load(self, entry: ArchiveEntry) -> None:
        """Append a block from :meth:`unsaved`."""
        count, first, last = _HEAD.unpack(entry.headers)
        self.total += count
        self._store(count, first, last, entry.payload)
        self._saved += 1

    def unsaved(self) -> Iterator[ArchiveEntry]:
        """Yield each new block once."""
        self._end_block()
        start, self._saved = self._saved, len(self._blocks)
        for block in self._blocks[start:]:
            head = _HEAD.pack(block.messages, block.first, block.last)
            yield ArchiveEntry(MESSAGES, headers=head, payload=self._data(block))

    def _data(self, block: _Block) -> bytes:
        self._file.seek(block.offset)
        return self._file.read(block.size)

    def _read(self, block: _Block) -> tuple[Sequence[int], bytes]:
        data = expanded(self._data(block))
        if block.last - block.first + 1 == block.messages:
            return range(block.first, block.last + 1), data
        return read_numbers(data[: 8 * block.messages]), data[8 * block.messages :]

    def remove_before(self, seq: int) -> None:
        """Note the first sequence of the stream."""
        self._end_block()
        at, floor = bisect_left(self._blocks, seq, key=lambda each: each.last), self.total
        if at < len(self._blocks):
            floor = self._blocks[at].position + bisect_left(self._read(self._blocks[at])[0], seq)
        self.removed.floor = max(self.removed.floor, floor)

    def remove_ranges(self, ranges: Iterable[tuple[int, int]]) -> list[int]:
        """Note removals, by the first and the last sequence of each range. Return the positions
        that the floor does not cover."""
        self._end_block()
        blocks, read, positions = self._blocks, lru_cache(1)(self._read), list[int]()
        for part in batched(ranges, _SORTED, strict=False):
            for first, last in sorted(part):
                at = bisect_left(blocks, first, key=lambda each: each.last)
                for block in blocks[at : bisect_right(blocks, last, key=lambda each: each.first)]:
                    seqs = read(block)[0]
                    start = block.position + bisect_left(seqs, first)
                    end = block.position + bisect_right(seqs, last)
                    if start <= self.removed.floor:
                        self.removed.floor = max(self.removed.floor, end)
                    else:
                        positions += range(start, end)
        self.removed.add(positions)
        return positions

    @property
    def remaining(self) -> int:
        """The number of messages that a restore would have."""
        return self.removed.remaining(self.total)

    def select(self, is_wanted: Callable[[bytes], object]) -> Iterator[IndexedMessage]:
        """Yield the remaining messages with some subjects, the newest first."""
        self._end_block()
        for block in reversed(self._blocks):
            if 1 in (kept := self.removed.kept(block.position, block.messages)):
                seqs, text = self._read(block)
                subjects = text.split(b" ")
                for at in reversed([*compress(range(block.messages), map(is_wanted, subjects))]):
                    if kept[at]:
                        yield IndexedMessage(block.position + at, seqs[at], subjects[at])
