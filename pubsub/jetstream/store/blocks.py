"""The blocks of a message index, each for 4,096 sequences.

A message uses 20 bytes in a block, in four columns::

    subject    the number of the message's subject; 0 if there is no message
    preceding  the distance to the previous message of the same subject; 0 if there is none
    size       the bytes that the message adds to the stream
    place      the location of the message in the store

The columns grow with the block, as many streams have only a few messages. A store that has written
them to a file can *freeze* a block: its columns are then compressed, or formulas, and use
little memory. The first change converts them to arrays again.
"""

from __future__ import annotations

import sys
from array import array
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import count
from typing import TYPE_CHECKING, NamedTuple, cast

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.columns import Column, expand
from pubsub.jetstream.store.compressed import CompressedColumn

__all__ = ["BLOCK", "Block", "Removed", "RemovedPart", "constant"]

#: The sequences in one block: few enough that a single remaining message holds only 80 KB.
BLOCK = 4096
#: The initial room of the columns.
_SMALLEST = 16

#: Up to this number of subjects, a separate search for each one is faster.
_FEW = 64

_serials = count()


@lru_cache(256)
def constant(value: int) -> array[int]:
    """A shared column with the same number everywhere."""
    return array("I", (value,)) * BLOCK


class _Fields:
    """The fields of a block."""

    __slots__ = (
        "base",
        "frozen",
        "live",
        "place",
        "preceding",
        "room",
        "size",
        "subject",
        "version",
    )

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

    :ivar room: the number of sequences that the columns have room for.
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

    __slots__ = ("__weakref__", "compressed", "counted", "counts", "group", "serial")

    def __init__(self) -> None:
        self.subject = array("I")
        self.preceding = array("I")
        self.size = array("I")
        self.place = array("Q")
        self.room = self.live = self.base = self.version = 0
        self.frozen = False
        self.compressed: tuple[CompressedColumn, ...] = ()
        self.counts: array[int] | None = None
        self.counted = -1
        self.group: tuple[list[tuple[int, int, int]], array[int] | None] | None = None
        self.serial = next(_serials)

    def grow(self, at: int) -> None:
        """Make room for the position ``at``."""
        room = self.room or _SMALLEST
        while room <= at:
            room *= 4
        more = bytes(4 * (room - self.room))
        for each in (self.subject, self.preceding, self.size):
            each.frombytes(more)
        self.place.frombytes(more * 2)
        self.room = room

    def number(self, at: int) -> int:
        """The number of the subject at a position, 0 if there is no message."""
        return self.subject[at] if at < self.room else 0

    def _subjects(self) -> array[int] | memoryview | range:
        subject = cast("Column", self.subject)
        return subject.load() if isinstance(subject, CompressedColumn) else subject

    def next_of(self, number: int, at: int) -> int:
        """The position of the next message of a subject, from ``at`` on; -1 if there is none."""
        subject = self._subjects()
        if isinstance(subject, range):
            return found if (found := _position(subject, number)) >= at else -1
        if isinstance(subject, array):
            try:
                return subject.index(number, at)
            except ValueError:
                return -1
        data, width = subject.tobytes(), subject.itemsize
        if number >> 8 * width:
            return -1
        wanted = number.to_bytes(width, sys.byteorder)
        found = data.find(wanted, at * width)
        while found % width and found >= 0:
            found = data.find(wanted, found + 1)
        return found // width

    def last_of(self, number: int, end: int) -> int:
        """The position of the last message of a subject before ``end``; -1 if there is none."""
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
        """The subject numbers of all positions."""
        if isinstance(self.subject, array):
            return self.subject
        return expand(self.subject, 0, False)

    def _few_subjects(self) -> Sequence[tuple[int, bytes]]:
        """The subjects of a frozen block with few of them, and the column to search for them."""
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
            last.update(zip(self.subject, range(start, start + self.room), strict=True))

    def add_first(self, start: int, first: dict[int, int]) -> None:
        """Record the first message of each subject. Call for blocks in reverse order."""
        few = self._few_subjects()
        for number, data in few:
            first[number] = start + (data.find(number) if data else 0)
        if not few:
            backwards = range(start + self.room - 1, start - 1, -1)
            first.update(zip(reversed(self.subject), backwards, strict=True))

    def freeze(self, columns: Sequence[Column], base: int) -> None:
        """Replace the columns by read-only ones with the same numbers."""
        subject, preceding, size, place = (cast("array[int]", each) for each in columns)
        self.subject, self.preceding, self.size, self.place = subject, preceding, size, place
        self.base = base
        self.room = BLOCK
        self.frozen, self.compressed = True, ()

    def copy(self) -> Block:
        """A copy whose columns are arrays."""
        copy = Block()
        copy.freeze((self.subject, self.preceding, self.size, self.place), self.base)
        copy.room, copy.live = self.room, self.live
        copy.thaw()
        return copy

    def thaw(self) -> None:
        """Convert the columns to arrays."""
        self.subject = expand(self.subject, 0, False)
        self.preceding = expand(self.preceding, 0, False)
        self.size = expand(self.size, 0, False)
        self.place = expand(self.place, self.base, True)
        self.base = 0
        self.frozen, self.compressed = False, ()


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
    #: the subject numbers at the positions of these messages, 0 at others
    numbers: array[int]
    subjects: Mapping[int, bytes]
