"""Stores the ids of recent messages, so that a message that is published twice is stored once."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.streams.id_table import IdTable

if TYPE_CHECKING:
    from pubsub.jetstream.streams.timeline import Timeline
    from pubsub.steps import Steps

__all__ = ["Duplicates", "IdColumns"]

#: number of expired ids to remove at a time, which takes 1 ms in Python
_MOST = 2_000
#: a time and a sequence after all others
_END = 2**64 - 1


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
    :param expected: the number of ids from before a start, which are about to be added.
    :ivar table: the ids. Compiled code adds to it, too.
    :ivar last: the id of the last message, ``b""`` if it had none.
    :ivar expired: the time up to which ids have left an earlier, shorter window.
    :ivar timeline: gives the ages of the ids if the clock has gone back.
    """

    def __init__(self, window: int, expected: int = 0) -> None:
        self.window = window
        self.last = b""
        self.expired = -1
        self.timeline: Timeline | None = None
        self.table = IdTable(expected)
        #: the number of ids after the last removal
        self._length = expected

    def __len__(self) -> int:
        return len(self.table)

    @property
    def nbytes(self) -> int:
        """The memory that the ids take, including expired ones that are not removed yet."""
        return self.table.nbytes

    def find(self, message_id: bytes, now: int) -> int:
        """The sequence of the message with this id; 0 if there is none within the window."""
        self.forget(now)
        if (found := self.table.find(message_id)) is None:
            return 0
        seq, time = found
        born = self.timeline.born(seq, time, now) if self.timeline else time
        return seq if born > max(now - self.window, self.expired) else 0

    def add(self, message_id: bytes, seq: int, now: int) -> None:
        """Add the id of a stored message, which follows all earlier ones."""
        self.last = message_id
        if message_id:
            self.table.add(message_id, seq, now)

    def add_all(self, columns: IdColumns) -> None:
        """Add the ids of messages that follow all earlier ones, without Python code for each."""
        self.table.add_all(*columns)

    def extend(self, later: Duplicates) -> None:
        """Add the ids of later messages."""
        self.add_all(later.between(0, _END))
        self.last, self.expired = later.last, later.expired
        self.timeline = later.timeline

    def between(self, first: int, end: int, most: int = _END) -> IdColumns:
        """The ids of the messages from the sequence ``first`` up to the one before ``end``.

        :param most: return only the first ones.
        """
        return IdColumns(*self.table.between(first, min(end, _END), most))

    def select(self, seqs: Sequence[int]) -> IdColumns:
        """The ids of these messages, which are in the order of the stream.

        Each acknowledgement in a work queue leads here, so there is no Python code per message.
        """
        if seqs[-1] - seqs[0] == len(seqs) - 1:
            return self.between(seqs[0], seqs[-1] + 1)
        return IdColumns(*self.table.select(seqs))

    def revert(self, last_seq: int, last: bytes) -> None:
        """Remove the ids of messages after a sequence, as they were not stored.

        :param last: the id of the last message that remains.
        """
        # an earlier use of a removed id has expired
        self.table.revert(last_seq)
        self.last = last

    def forget(self, now: int) -> None:
        """Remove ids that are older than the window: more than were added since the last call."""
        table, timeline = self.table, self.timeline
        if self.expired > now:
            # the window was changed while the clock was ahead
            self.expired = -1
        # each commit comes here, and ``min`` and ``max`` would take longer than the rest
        oldest, added = now - self.window, len(table) - self._length
        oldest = oldest if oldest > self.expired else self.expired
        most = _MOST + added if added > 0 else _MOST
        if timeline and timeline.setbacks:
            doubted = max(each.high for each in timeline.setbacks)
            while most and (first := table.first()) is not None:
                seq, time = first
                if (time if time > doubted else timeline.born(seq, time, now)) > oldest:
                    break
                table.expire(_END, 1)
                most -= 1
        elif oldest >= 0:
            table.expire(oldest if oldest < _END else _END, most)
        self._length = len(table)

    def clear(self) -> Steps[None]:
        """Remove all ids in steps, as it takes long to free the memory of millions."""
        while self.table:
            self.table.expire(_END, _MOST)
            yield
