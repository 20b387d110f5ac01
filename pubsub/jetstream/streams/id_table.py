"""A queue of message ids, in which an id can be looked up."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Sequence
from functools import partial
from itertools import compress
from operator import eq
from sys import getsizeof
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED

__all__ = ["IdTable", "PlainIdTable"]

#: The objects of an id and of its sequence, without the text.
_OBJECTS = 33 + 32
#: The bytes for each entry above which a dictionary has room for many removed ones.
_OVERSIZED = 192

_Columns = tuple[Sequence[int], Sequence[int], Sequence[bytes]]


class PlainIdTable:
    """One row for each use of an id, with the sequence and the time of its message. Sequences
    ascend.

    :param expected: the number of ids that will be added at once; only a hint.
    """

    __slots__ = ("_ids", "_known", "_seqs", "_start", "_text_size", "_times")

    def __init__(self, expected: int = 0) -> None:
        #: the sequence of the last use of each id; it is in the columns, at or after ``_start``
        self._known: dict[bytes, int] = {}
        self._seqs, self._times = array("Q"), array("Q")
        self._ids: list[bytes] = []
        #: the rows before this one have expired, and have empty ids
        self._start = 0
        self._text_size = 0

    def __len__(self) -> int:
        return len(self._ids) - self._start

    @property
    def nbytes(self) -> int:
        """The memory that the table has allocated."""
        if not self._ids:
            return 0
        # PyPy knows no sizes
        parts = self._known, self._seqs, self._times, self._ids
        containers = sum(getsizeof(each, 16 * len(each)) for each in parts)
        return containers + _OBJECTS * len(self) + self._text_size

    def add(self, message_id: bytes, seq: int, time: int) -> None:
        """Append a row."""
        self._known[message_id] = seq
        self._seqs.append(seq)
        self._times.append(time)
        self._ids.append(message_id)
        self._text_size += len(message_id)

    def add_all(self, seqs: Sequence[int], times: Sequence[int], ids: Sequence[bytes]) -> None:
        """Append rows, without Python code for each."""
        deque(map(self._known.__setitem__, ids, seqs), 0)
        self._seqs.extend(seqs)
        self._times.extend(times)
        self._ids += ids
        self._text_size += sum(map(len, ids))

    def find(self, message_id: bytes) -> tuple[int, int] | None:
        """The sequence and the time of the last use of an id."""
        seq = self._known.get(message_id)
        return None if seq is None else (seq, self._times[bisect_left(self._seqs, seq)])

    def first(self) -> tuple[int, int] | None:
        """The sequence and the time of the first row."""
        return (self._seqs[self._start], self._times[self._start]) if self else None

    def between(self, first: int, end: int, most: int) -> _Columns:
        """At most so many rows, from the sequence ``first`` up to the one before ``end``."""
        start = bisect_left(self._seqs, first, self._start)
        rows = slice(start, min(bisect_left(self._seqs, end, start), start + most))
        return self._seqs[rows], self._times[rows], self._ids[rows]

    def select(self, seqs: Sequence[int]) -> _Columns:
        """The rows of those of some ascending sequences that have one."""
        own = self._seqs
        if not self:
            return (), (), ()
        seqs = seqs[bisect_left(seqs, own[self._start]) : bisect_right(seqs, own[-1])]
        rows = [*map(partial(bisect_left, own), seqs)]
        rows = [*compress(rows, map(eq, seqs, map(own.__getitem__, rows)))]
        return (
            [*map(own.__getitem__, rows)],
            [*map(self._times.__getitem__, rows)],
            [*map(self._ids.__getitem__, rows)],
        )

    def expire(self, time: int, most: int) -> None:
        """Remove at most so many of the first rows, until one is after a time."""
        known, seqs, times, ids = self._known, self._seqs, self._times, self._ids
        row, end = self._start, min(len(ids), self._start + most)
        while row < end and times[row] <= time:
            if known.get(ids[row]) == seqs[row]:
                del known[ids[row]]
            self._text_size -= len(ids[row])
            ids[row] = b""
            row += 1
        self._start = row
        self._shrink()

    def revert(self, last_seq: int) -> None:
        """Remove the rows after a sequence. Earlier uses of their ids are not found any more."""
        end = bisect_right(self._seqs, last_seq, self._start)
        for message_id in self._ids[end:]:
            self._known.pop(message_id, None)
            self._text_size -= len(message_id)
        del self._seqs[end:], self._times[end:], self._ids[end:]
        self._shrink()

    def _shrink(self) -> None:
        start = self._start
        if 2 * start > len(self._ids):
            del self._seqs[:start], self._times[:start], self._ids[:start]
            self._start = 0
        if getsizeof(self._known, 0) > _OVERSIZED * (len(self._known) + 2):
            self._known = dict(self._known.items())


IdTable = PlainIdTable

if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.id_table import IdTable
