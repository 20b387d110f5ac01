"""Stores the ids of recent messages, so that a message that is published twice is stored once."""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Sequence
from functools import partial
from itertools import compress
from operator import eq
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.extensions import COMPILED
from pubsub.router.large_dicts import BytesDict

if COMPILED:
    from pubsub.jetstream.native.id_table import IdTable

if TYPE_CHECKING:
    from pubsub.jetstream.streams.timeline import Timeline
    from pubsub.steps import Steps

__all__ = ["Duplicates", "IdColumns"]

#: number of expired ids to remove at a time, which takes 1 ms
_MOST = 2_000
#: whether there is a table of hashes, and these are long enough to stand for ids
_HAS_TABLE = COMPILED and sys.hash_info.width >= 64
#: a time after all others
_END = 2**65


class IdColumns(NamedTuple):
    """The ids of some messages, in the order of the stream."""

    seqs: Sequence[int]
    times: Sequence[int]
    ids: Sequence[bytes]


class Duplicates:
    """The values of ``Nats-Msg-Id`` of one stream, in memory.

    Ids that are older than the window do not count. They are removed a few at a time, since a
    stream may have millions of them.

    :param window: how long to keep an id, in nanoseconds.
    :param stored: the most ids that :meth:`add_stored` will get.
    :ivar last: the id of the last message, ``b""`` if it had none.
    :ivar expired: the time up to which ids have left an earlier, shorter window.
    :ivar timeline: gives the ages of the ids if the clock has gone back.
    """

    def __init__(self, window: int, stored: int = 0) -> None:
        self.window = window
        self.last = b""
        self.expired = -1
        self.timeline: Timeline | None = None
        #: the sequence of the last use of each id; it is in the columns, at or after ``_start``
        self._known: BytesDict[bytes, int] = BytesDict()
        #: has the ids up to a sequence instead, also after their rows are gone
        self._stored = IdTable(stored) if stored and _HAS_TABLE else None
        self._last_stored = 0
        #: Columns with one row for each use of an id, by ascending sequence. Compiled code appends
        #: rows, too.
        self._seqs, self._times = array("Q"), array("Q")
        self._ids: list[bytes] = []
        #: the rows before this one have expired
        self._start = 0
        #: the number of rows after the last removal
        self._length = 0
        #: the bytes of the ids in the rows before ``_measured``; those of expired rows are empty
        self._text_size = self._measured = 0

    def find(self, message_id: bytes, now: int) -> int:
        """The sequence of the message with this id; 0 if there is none within the window."""
        self.forget(now)
        seq = self._known.get(message_id, 0)
        if not seq and self._stored is not None and (stored := self._stored.get(message_id)):
            seq = stored if message_id in self.between(stored, stored + 1).ids else 0
        oldest = max(now - self.window, self.expired)
        return seq if seq and self._born(bisect_left(self._seqs, seq), now) > oldest else 0

    def _born(self, row: int, now: int) -> int:
        time = self._times[row]
        return self.timeline.born(self._seqs[row], time, now) if self.timeline else time

    def add(self, message_id: bytes, seq: int, now: int) -> None:
        """Add the id of a stored message, which follows all earlier ones."""
        self.last = message_id
        if message_id:
            self._known[message_id] = seq
            self._seqs.append(seq)
            self._times.append(now)
            self._ids.append(message_id)

    def add_all(self, columns: IdColumns) -> None:
        """Add the ids of messages that follow all earlier ones, without Python code for each."""
        deque(map(self._known.__setitem__, columns.ids, columns.seqs), 0)
        self._add_rows(columns)

    def add_stored(self, columns: IdColumns) -> None:
        """The same for those from before a start, which come first."""
        if self._stored is None or not columns.ids:
            self.add_all(columns)
        else:
            self._stored.add([*columns.ids], array("Q", columns.seqs))
            self._add_rows(columns)
            self._last_stored, self._length = columns.seqs[-1], len(self._ids)

    def _add_rows(self, columns: IdColumns) -> None:
        self._seqs.extend(columns.seqs)
        self._times.extend(columns.times)
        self._ids += columns.ids

    def extend(self, later: Duplicates) -> None:
        """Add the ids of later messages."""
        self.add_all(later.between(0, _END))
        self.last, self.expired = later.last, later.expired
        self.timeline = later.timeline

    def between(self, first: int, end: int, most: int = _END) -> IdColumns:
        """The ids of the messages from the sequence ``first`` up to the one before ``end``.

        :param most: return only the first ones.
        """
        start = bisect_left(self._seqs, first, self._start)
        rows = slice(start, min(bisect_left(self._seqs, end, start), start + most))
        return IdColumns(self._seqs[rows], self._times[rows], self._ids[rows])

    def select(self, seqs: Sequence[int]) -> IdColumns:
        """The ids of these messages, which are in the order of the stream.

        Each acknowledgement in a work queue leads here, so there is no Python code per message.
        """
        own = self._seqs
        if self._start == len(own) or seqs[-1] < own[self._start]:
            return IdColumns((), (), ())
        if seqs[-1] - seqs[0] == len(seqs) - 1:
            return self.between(seqs[0], seqs[-1] + 1)
        seqs = seqs[bisect_left(seqs, own[self._start]) : bisect_right(seqs, own[-1])]
        rows = [*map(partial(bisect_left, own), seqs)]
        rows = [*compress(rows, map(eq, seqs, map(own.__getitem__, rows)))]
        return IdColumns(
            [*map(own.__getitem__, rows)],
            [*map(self._times.__getitem__, rows)],
            [*map(self._ids.__getitem__, rows)],
        )

    def revert(self, last_seq: int, last: bytes) -> None:
        """Remove the ids of messages after a sequence, as they were not stored.

        :param last: the id of the last message that remains.
        """
        end = bisect_right(self._seqs, last_seq)
        self._text_size -= sum(map(len, self._ids[end : self._measured]))
        self._measured = min(self._measured, end)
        # an earlier use of a removed id has expired
        for message_id in self._ids[end:]:
            self._known.pop(message_id, None)
        del self._seqs[end:], self._times[end:], self._ids[end:]
        self._start, self._last_stored = min(self._start, end), min(self._last_stored, last_seq)
        self.last = last

    def forget(self, now: int) -> None:
        """Remove ids that are older than the window: more than were added since the last call."""
        known, seqs, times, ids = self._known, self._seqs, self._times, self._ids
        if self.expired > now:
            # the window was changed while the clock was ahead
            self.expired = -1
        setbacks = self.timeline.setbacks if self.timeline else ()
        doubted = max(each.high for each in setbacks) if setbacks else -1
        oldest, row = max(now - self.window, self.expired), self._start
        end = min(len(ids), row + _MOST + max(0, len(ids) - self._length))
        while (
            row < end and (times[row] if times[row] > doubted else self._born(row, now)) <= oldest
        ):
            if known.get(ids[row]) == seqs[row]:
                del known[ids[row]]
            if row < self._measured:
                self._text_size -= len(ids[row])
            ids[row] = b""
            row += 1
        if self._stored is not None and (row == len(ids) or seqs[row] > self._last_stored):
            self._stored = None
        if 2 * row > len(ids):
            del seqs[:row], times[:row], ids[:row]
            self._measured, row = max(self._measured - row, 0), 0
        self._start, self._length = row, len(ids)

    def measure(self) -> tuple[int, int]:
        """The number of ids in memory, and their bytes."""
        ids = self._ids
        if self._measured < len(ids):
            self._text_size += sum(map(len, ids[self._measured :]))
            self._measured = len(ids)
        return len(ids) - self._start, self._text_size

    def clear(self) -> Steps[None]:
        """Remove all ids in steps, as it takes long to free the memory of millions."""
        while self._ids:
            self.forget(_END)
            yield

    def __len__(self) -> int:
        stored = bisect_right(self._seqs, self._last_stored, self._start) - self._start
        return len(self._known) + stored
