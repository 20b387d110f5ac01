"""The ages of messages, and searches by time, in a stream whose clock has gone back.

A message has the time of the clock that stored it, its *stamp*. So stamps go back when a clock is
set, or when a server with another clock leads. A record lists these *setbacks*, and between two of
them the stamps are in order.

A setback does not show which side of it is wrong, and a wrong guess would delete messages early.
So no stamp is changed, and the present clock decides each time:

* A message before the setback whose stamp is still far ahead is as old as the setback.
* When the clock has reached the stamps before the setback, no later message is older than these.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams.fetching import seq_at_now, time_now
from pubsub.wire.gojson import decode_object, go_json

if TYPE_CHECKING:
    from pubsub.store_interfaces import IStreamStore

__all__ = ["SKEW", "Setback", "Timeline"]

#: Nanoseconds by which clocks may differ without a setback: the stamps stand still for so long.
SKEW = 1_000_000_000
#: The number of setbacks to keep, the largest ones: each can add a search to a request.
_MOST = 16


class Setback(NamedTuple):
    """After the sequence ``seq``, the time went from ``high`` back to ``low``."""

    seq: int
    high: int
    low: int


class Timeline:
    """The setbacks of one stream. All times are nanoseconds since 1970.

    The methods that search messages can raise ``NotCached``.

    :ivar setbacks: by ascending sequence; empty for most streams.
    """

    def __init__(self, store: IStreamStore) -> None:
        self._store = store
        self.setbacks: list[Setback] = []
        self.load()

    def load(self) -> None:
        """Read the record, at the start and after the store has lost changes."""
        record = OwnRecord.SETBACKS.get(self._store)
        rows = decode_object(record.data).get("setbacks") if record else None
        # records come from backups, too
        self.setbacks = sorted(
            Setback(*row)
            for row in (rows[:_MOST] if isinstance(rows, list) else ())
            if isinstance(row, list)
            and [type(each) is int and 0 <= each < 2**64 for each in row] == [True] * 3
            and row[0] <= self._store.last_seq
        )

    def add(self, new: Setback) -> bool:
        """Store a setback, unless it is known; return whether the store has changed."""
        for seq, high, low in self.setbacks:
            is_same = high == new.high and low < new.low + SKEW
            if is_same and not 0 < self._store.next_seq(None, seq + 1) <= new.seq:
                return False
        first = self._store.first_seq
        others = [each for each in self.setbacks if each.seq != new.seq]
        others.sort(key=lambda each: (each.seq < first, each.low - each.high))
        self.setbacks = sorted([new, *others[: _MOST - 1]])
        data = go_json({"setbacks": [[*each] for each in self.setbacks]})
        OwnRecord.SETBACKS.put(self._store, data)
        return True

    def unrecorded(self, now: int) -> Setback | None:
        """A setback behind the first messages that the record lacks, as those in the data of
        nats-server and of earlier releases."""
        store = self._store
        first, limit = store.first_seq, max(now, store.last_time) + SKEW
        if any(each.seq >= first for each in self.setbacks) or time_now(store, first) <= limit:
            return None
        end = self._first(range(first, store.last_seq + 1), lambda _, stamp: stamp <= limit)
        return Setback(end - 1, time_now(store, end - 1), now)

    def is_ahead(self, now: int) -> bool:
        """Whether the stream has seen a time that is still in the future."""
        return any(each.high > now for each in self.setbacks)

    def born(self, seq: int, stamp: int, now: int) -> int:
        """The time from which the age of a message counts."""
        for last, high, low in self.setbacks:
            if last < seq:
                if 0 < stamp < high <= now:
                    stamp = high
            elif stamp - now > max(now - low, 0):
                # the clock is closer to the time after the setback than to the stamp
                stamp = min(stamp, low)
        return stamp

    def _runs(self) -> Iterator[tuple[range, Setback | None]]:
        """The sequences whose stamps are in order, each with the setback at their end."""
        start = 0
        for each in self.setbacks:
            yield range(start, each.seq + 1), each
            start = each.seq + 1
        yield range(start, self._store.last_seq + 1), None

    def ahead(self, now: int) -> Iterator[range]:
        """The sequences of the messages that are older than their stamps say."""
        for run, end in self._runs():
            if end is not None and end.high > now:
                start = self._first(run, lambda seq, stamp: self.born(seq, stamp, now) < stamp)
                yield range(start, run.stop)

    def spans(self, now: int) -> list[range]:
        """Divide the stream so that in each part, no message is older than an earlier one."""
        stop = self._store.last_seq + 1
        if not self.setbacks:
            return [range(stop)]
        parts = [*(run for run, _ in self._runs()), *self.ahead(now)]
        starts = sorted({each.start for each in parts})
        return [*map(range, starts, [*starts[1:], stop])]

    def born_after(self, span: range, time: int, now: int) -> int:
        """The sequence in a span from which on :meth:`born` is later than a time."""
        if not self.setbacks:
            return seq_at_now(self._store, time + 1)
        return self._first(span, lambda seq, stamp: self.born(seq, stamp, now) > time)

    def seq_at(self, time: int, now: int) -> int:
        """The first message that was stored at or after a time, else ``last_seq + 1``."""
        store = self._store
        if not self.setbacks:
            return seq_at_now(store, time)
        for run, end in self._runs():
            if end is not None and end.high < time:
                continue
            seq = store.next_seq(None, self._first(run, lambda _, stamp: stamp >= time))
            if 0 < seq < run.stop and self.born(seq, time_now(store, seq), max(now, time)) >= time:
                return seq
        return int(store.last_seq) + 1

    def _first(self, seqs: range, holds: Callable[[int, int], bool]) -> int:
        """The sequence from which on a condition holds for the sequence and stamp of messages."""
        store = self._store
        low, high = min(max(seqs.start, int(store.first_seq)), seqs.stop), seqs.stop
        while low < high:
            middle = (low + high) // 2
            seq = store.next_seq(None, middle)
            if not 0 < seq < high or holds(seq, time_now(store, seq)):
                high = middle
            else:
                low = seq + 1
        return low
