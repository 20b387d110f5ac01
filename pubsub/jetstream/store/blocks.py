"""The blocks of a message index, each for 4,096 sequences.

A message has a *row* of 20 bytes in a block, in four columns::

    subject    the number of the message's subject; 0 if there is no message
    preceding  the distance to the previous message of the same subject; 0 if there is none
    size       the bytes that the message adds to the stream
    place      the location of the message in the store

Subject numbers have 64 bits, but their column has 32 until one of them needs more.

The columns grow with the block, as many streams have only a few messages. At first, the row of a
sequence is its *position* in the block. When half of the rows have no message, the block is
replaced by a *packed* one: that has only the other rows, and their positions in a fifth column.

A store that has written the columns to a file can *freeze* a block, packed or not: they are then
compressed, or formulas, and use little memory. The first change converts them to arrays again.
"""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import count
from typing import TYPE_CHECKING, NamedTuple, cast

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.columns import Column, expand, expand_positions, live_rows
from pubsub.jetstream.store.compressed import CompressedColumn

__all__ = [
    "BLOCK",
    "Block",
    "Meter",
    "Removed",
    "RemovedPart",
    "constant",
    "room_for",
    "subject_array",
]

#: The sequences in one block: few enough that the last block of a stream takes only 80 KB.
BLOCK = 4096
#: The initial room of the columns.
_SMALLEST = 16
#: Up to this number of rows, arrays take less memory than compressed columns, or than counts.
FEW_ROWS = 64

#: Up to this number of subjects, a separate search for each one is faster.
_FEW = 64

#: The bytes of the objects of a block, without the numbers in its columns.
_OBJECTS = 720

#: One empty row of a column with 32 or 64 bits.
_NARROW, _WIDE = array("I", (0,)), array("Q", (0,))
#: The bytes of a row in the columns ``preceding``, ``size`` and ``place``.
_FIXED = 2 * _NARROW.itemsize + _WIDE.itemsize

_serials = count()


class Meter:
    """The sum of the bytes of the blocks of an index."""

    nbytes = 0


@lru_cache(256)
def constant(value: int) -> array[int]:
    """A shared column with the same number everywhere."""
    return array("Q" if value >> 32 else "I", (value,)) * BLOCK


def room_for(at: int, room: int = 0) -> int:
    """The room of a block that is not packed, after it has grown to include a position."""
    room = room or _SMALLEST
    while room <= at:
        room *= 4
    return room


def subject_array(column: Column) -> array[int]:
    """A copy of a column of subject numbers, with 64 bits only if it may need them."""
    if isinstance(column, range):
        return expand(column, 0, max(column[0], column[-1]) >> 32 != 0)
    numbers = column.decode() if isinstance(column, CompressedColumn) else column
    return expand(numbers, 0, numbers.itemsize > 4)


class _Fields:
    """The fields of a block."""

    __slots__ = (
        "base",
        "frozen",
        "live",
        "place",
        "positions",
        "preceding",
        "room",
        "size",
        "subject",
        "version",
    )

    positions: array[int] | None
    subject: array[int]
    preceding: array[int]
    size: array[int]
    place: array[int]
    base: int
    frozen: bool
    live: int
    room: int
    version: int


if COMPILED and not TYPE_CHECKING:
    # the same fields, with fast access from compiled code
    from pubsub.jetstream.native.index_parts import BlockFields as _Fields


class Block(_Fields):
    """The index entries of 4,096 sequences, starting at a multiple of 4,096.

    :ivar positions: those of the rows, in ascending order; ``None`` unless the block is packed.
    :ivar room: the number of rows, which is the length of each column.
    :ivar live: the number of messages.
    :ivar base: a number to add to each ``place``.
    :ivar frozen: whether the columns are read-only.
    :ivar compressed: keeps the compressed columns while their numbers stand in for them.
    :ivar version: changes with each modification, except for new messages.
    :ivar counts: the messages of each subject, if a search has counted them, and they have few
        subjects. ``counted`` is the state of the block at that time.
    :ivar group: the states of the blocks in the group that this one begins, and their counts.
    :ivar serial: tells the block from others that were made for the same sequences.
    """

    __slots__ = (
        "__weakref__", "compressed", "counted", "counts", "group", "meter", "nbytes", "serial",
    )  # fmt: skip

    def __init__(self, room: int = 0) -> None:
        self.positions = None
        self.subject = _NARROW * room
        self.preceding = _NARROW * room
        self.size = _NARROW * room
        self.place = _WIDE * room
        self.room = room
        self.live = self.base = self.version = 0
        self.frozen = False
        self.compressed: tuple[CompressedColumn, ...] = ()
        self.counts: array[int] | None = None
        self.counted = -1
        self.group: tuple[list[tuple[int, int, int]], array[int] | None] | None = None
        self.serial = next(_serials)
        self.meter: Meter | None = None
        self.nbytes = 0

    def measure(self) -> None:
        """Report other columns to the meter. The server's cache limits decoded ones itself."""
        if self.meter is None:
            return
        if self.frozen:
            size = _OBJECTS + sum(map(_frozen_size, (self.positions, *self.columns)))
        else:
            # in an old stream, this runs for nearly each message that is copied
            position = 0 if self.positions is None else self.positions.itemsize
            size = _OBJECTS + self.room * (position + self.subject.itemsize + _FIXED)
        self.meter.nbytes, self.nbytes = self.meter.nbytes + size - self.nbytes, size

    @property
    def state(self) -> tuple[int, int]:
        """Differs after each modification, also in a block that has replaced this one."""
        return self.serial, self.version

    @property
    def is_thin(self) -> bool:
        """Whether the block should be packed. ``native/index_parts.pxd`` has the same rule."""
        return 2 * self.live <= self.room

    # rows and positions

    def row(self, at: int) -> int:
        """The row for a position, with or without a message; -1 if there is none."""
        positions = self.positions
        if positions is None:
            return at if at < self.room else -1
        row = bisect_left(positions, at)
        return row if row < self.room and positions[row] == at else -1

    def rows_before(self, at: int) -> int:
        """The number of rows before a position."""
        return min(at, self.room) if self.positions is None else bisect_left(self.positions, at)

    def position(self, row: int) -> int:
        """The position of a row."""
        return row if self.positions is None else self.positions[row]

    def each_position(self) -> Sequence[int]:
        """The positions of all rows."""
        positions = cast("Column | None", self.positions)
        if isinstance(positions, CompressedColumn):
            return positions.load()
        return range(self.room) if positions is None else positions

    def number(self, at: int) -> int:
        """The number of the subject at a position, 0 if there is no message."""
        if self.positions is None:
            return self.subject[at] if at < self.room else 0
        return self.subject[row] if (row := self.row(at)) >= 0 else 0

    # search

    def _subjects(self) -> array[int] | memoryview | range:
        subject = cast("Column", self.subject)
        return subject.load() if isinstance(subject, CompressedColumn) else subject

    def next_of(self, number: int, at: int) -> int:
        """The position of the next message of a subject, from ``at`` on; -1 if there is none."""
        row = self._next_row(number, self.rows_before(at))
        return self.position(row) if row >= 0 else -1

    def _next_row(self, number: int, row: int) -> int:
        subject = self._subjects()
        if isinstance(subject, range):
            return found if (found := _position(subject, number)) >= row else -1
        data, width = subject.tobytes(), subject.itemsize
        if number >> 8 * width:
            return -1
        wanted = number.to_bytes(width, sys.byteorder)
        found = data.find(wanted, row * width)
        while found % width and found >= 0:
            found = data.find(wanted, found + 1)
        return found // width

    def last_of(self, number: int, end: int) -> int:
        """The position of the last message of a subject before ``end``; -1 if there is none."""
        row = self._last_row(number, self.rows_before(end))
        return self.position(row) if row >= 0 else -1

    def _last_row(self, number: int, end: int) -> int:
        subject = self._subjects()
        if isinstance(subject, range):
            return found if (found := _position(subject, number)) < end else -1
        data, width = subject[:end].tobytes(), subject.itemsize
        if number >> 8 * width:
            return -1
        wanted = number.to_bytes(width, sys.byteorder)
        found = data.rfind(wanted)
        while found % width and found >= 0:
            found = data.rfind(wanted, 0, found + width - 1)
        return found // width

    def numbers(self) -> array[int]:
        """The subject numbers of all rows."""
        if isinstance(self.subject, array):
            return self.subject
        return subject_array(self.subject)

    def _few_subjects(self) -> Sequence[tuple[int, bytes]]:
        """The subjects of a frozen block with few of them, and the column to search for them."""
        if self.positions is not None:
            return []
        subject = self._subjects()
        if isinstance(subject, array) and self.frozen:
            # all messages have the same subject
            return [(subject[0], b"")]
        if isinstance(subject, memoryview) and subject.itemsize == 1:
            data = subject.tobytes()
            numbers = set(data)
            if len(numbers) < _FEW:
                return [(number, data) for number in numbers]
        return []

    def add_last(self, start: int, counts: Counter[int], last: dict[int, int]) -> None:
        """Add up the messages of each subject, and record its last one. Call for blocks in order.

        :param start: the sequence at position 0.
        """
        few = self._few_subjects()
        for number, data in few:
            counts[number] += data.count(number) if data else BLOCK
            last[number] = start + (data.rfind(number) if data else BLOCK - 1)
        if not few:
            counts.update(self.subject)
            last.update(zip(self.subject, self._seqs(start), strict=True))

    def add_first(self, start: int, first: dict[int, int]) -> None:
        """Record the first message of each subject. Call for blocks in reverse order."""
        few = self._few_subjects()
        for number, data in few:
            first[number] = start + (data.find(number) if data else 0)
        if not few:
            first.update(zip(reversed(self.subject), reversed(self._seqs(start)), strict=True))

    def _seqs(self, start: int) -> Sequence[int]:
        if self.positions is None:
            return range(start, start + self.room)
        return expand(self.positions, start, True)

    # changes of a block that is not frozen

    def grow(self, at: int) -> None:
        """Make room for the position ``at`` in a block that is not packed."""
        room = room_for(at, self.room)
        for each in self.columns:
            each.frombytes(bytes(each.itemsize * (room - self.room)))
        self.room = room
        self.measure()

    def widen(self) -> None:
        """Make room for subject numbers of 64 bits."""
        if self.subject.itemsize < 8:
            self.subject = expand(self.subject, 0, True)
            self.measure()

    def add_row(self, at: int, number: int) -> int:
        """Give a position without a message a subject, and if necessary a row; return the row."""
        if number >> 32:
            self.widen()
        if (row := self.row(at)) < 0:
            row = self._insert(at, number)
        self.subject[row] = number
        return row

    def _insert(self, at: int, number: int) -> int:
        if self.positions is None:
            self.grow(at)
            return at
        # since the block was packed, the distance of the subject's next message skips this one
        if (following := self.next_of(number, at)) >= 0:
            self.preceding[self.row(following)] = following - at
        row = self.rows_before(at)
        for each in self.columns:
            each.insert(row, 0)
        self.positions.insert(row, at)
        self.room += 1
        self.measure()
        return row

    # forms

    @property
    def columns(self) -> tuple[array[int], array[int], array[int], array[int]]:
        """The four columns that each block has."""
        return self.subject, self.preceding, self.size, self.place

    def freeze(self, columns: Sequence[Column], base: int, positions: Column | None = None) -> None:
        """Replace the columns by read-only ones with the same messages."""
        self.subject, self.preceding, self.size, self.place = cast("list[array[int]]", columns)
        self.positions = cast("array[int] | None", positions)
        self.base = base
        self.room = len(self.subject)
        self.frozen, self.compressed = True, ()
        self.measure()

    def copy(self) -> Block:
        """A copy whose columns are arrays."""
        copy = Block()
        copy.freeze(self.columns, self.base, self.positions)
        copy.live = self.live
        copy.thaw()
        return copy

    def thaw(self) -> None:
        """Convert the columns to arrays."""
        if self.positions is not None:
            self.positions = expand_positions(self.positions)
        self.subject = subject_array(self.subject)
        self.preceding = expand(self.preceding, 0, False)
        self.size = expand(self.size, 0, False)
        self.place = expand(self.place, self.base, True)
        self.base = 0
        self.frozen, self.compressed = False, ()
        self.measure()

    def packed(self) -> Block:
        """A new block with only the rows that have messages."""
        own, made = self.copy() if self.frozen else self, Block()
        rows = live_rows(own.positions, own.columns)
        made.positions, made.subject, made.preceding, made.size, made.place = rows
        made.room = made.live = len(made.subject)
        return made

    def unpack(self) -> None:
        """Convert the columns to arrays that have a row for each position."""
        if self.frozen:
            self.thaw()
        positions, packed = self.positions, self.columns
        if positions is None:
            return
        self.subject, self.preceding, self.size, self.place = (each[:0] for each in packed)
        self.positions, self.room = None, 0
        self.grow(max(positions, default=0))
        for column, numbers in zip(self.columns, packed, strict=True):
            for at, number in zip(positions, numbers, strict=True):
                column[at] = number


def _frozen_size(column: Column | None) -> int:
    """The bytes of a read-only column. A formula has none, and a constant column is shared."""
    if isinstance(column, array):
        return 0 if len(column) == BLOCK else len(column) * column.itemsize
    return getattr(column, "nbytes", 0)


def _position(numbers: range, number: int) -> int:
    return numbers.index(number) if number in numbers else -1


class Removed(NamedTuple):
    """A message that was removed."""

    last_seq: int
    seq: int
    subject: bytes
    size: int
    place: int


class RemovedPart(NamedTuple):
    """Messages that were removed from one block together."""

    last_seq: int
    #: the first sequence of the block
    start: int
    block: Block
    #: the subject numbers in the rows of these messages, 0 in others
    numbers: array[int]
    subjects: Mapping[int, bytes]
