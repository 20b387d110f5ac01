"""The order in which a consumer with turns or priorities takes messages from its lines.

::

    priority   its queue of lanes      their lines
    urgent     bob                     bob.urgent
    normal     ann, bob, cy            ann.normal; bob.normal; cy.normal
    unlisted   ann                     ann.x, ann.y

A *lane* has the lines of one key with one priority, and delivers them in the order of the stream.
Usually it has one line. The lanes whose keys have room stand in the *queue* of their priority: by
turns, or else by their first messages. Nothing here is stored.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from heapq import merge
from itertools import chain, count, islice, takewhile, zip_longest
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from pubsub.jetstream.consumers.keys import KeyLine

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

__all__ = ["Lane", "LaneLine", "LaneQueues"]

Item = TypeVar("Item")


class _Ranking(Generic[Item]):
    """Items in the order of their different numbers."""

    __slots__ = ("items", "numbers")

    def __init__(self) -> None:
        self.numbers: list[int] = []
        self.items: dict[int, Item] = {}

    def move(self, item: Item, old: int, new: int) -> None:
        """Give an item another number; 0 stands for none."""
        if old:
            del self.numbers[bisect_left(self.numbers, old)], self.items[old]
        if new:
            insort(self.numbers, new)
            self.items[new] = item

    def firsts(self, most: int) -> list[Item]:
        """The items with the lowest numbers."""
        return [*map(self.items.__getitem__, self.numbers[:most])]


class LaneLine(KeyLine):
    """A line, and what its lane knows of it: ``counted`` messages from ``place`` on."""

    __slots__ = ("counted", "lane_key", "place", "rank")

    def __init__(self, key: bytes, mark: int, first: int, lane_key: bytes, rank: int) -> None:
        super().__init__(key, mark, first)
        self.lane_key, self.rank = lane_key, rank
        self.counted = self.place = 0


class Lane(_Ranking[LaneLine]):
    """The lines of one key and priority, by their first messages.

    :ivar rank: the position of the priority; the unlisted ones have the last.
    :ivar place: its number in the queue; 0 while its key has no room.
    """

    __slots__ = ("count", "key", "place", "rank")

    def __init__(self, key: bytes, rank: int) -> None:
        super().__init__()
        self.key, self.rank = key, rank
        self.count = self.place = 0

    def upcoming(self, most: int, lines: list[LaneLine]) -> Sequence[int]:
        """Up to so many of the next messages. It stops where a line needs a search.

        :param lines: gets those that the messages may belong to.
        """
        if len(self.numbers) == 1:
            lines.append(line := self.items[self.numbers[0]])
            return line.seqs[: min(most, line.deliverable)]
        lines += (own := self.firsts(most))
        parts = [(line.seqs[: min(most, line.deliverable)], line.count, line.first) for line in own]
        return _merged(parts, most)


def _merged(parts: Sequence[tuple[Sequence[int], int, int]], most: int) -> list[int]:
    """The first messages of several sources, up to the first one that may precede an unknown one.

    :param parts: for each source its next messages, the number of all, and a sequence at or before
        the first one.
    """
    ends = [seqs[-1] if seqs else first - 1 for seqs, total, first in parts if len(seqs) < total]
    merged: Iterable[int] = merge(*[part[0] for part in parts])
    return [*islice(takewhile(min(ends).__ge__, merged) if ends else merged, most)]


class LaneQueues:
    """The lanes of a consumer.

    :param held: the number of messages that count towards the ``limit`` of each key.
    :ivar keys: the lanes of each key by rank. The key that has waited longest is the first.
    :ivar counts: the number of messages with each rank.
    """

    def __init__(self, ranks: int, has_turns: bool, limit: int, held: Mapping[bytes, int]) -> None:
        self._queues = [_Ranking[Lane]() for _ in range(ranks)]
        self._has_turns, self._limit, self._held = has_turns, limit, held
        self._turns = count(1)
        self.keys: dict[bytes, dict[int, Lane]] = {}
        self.counts = [0] * ranks

    def update(self, line: LaneLine) -> None:
        """Take account of the first message and the length of a line."""
        key, rank = line.lane_key, line.rank
        lanes = self.keys.get(key)
        if lanes is None:
            lanes = self.keys[key] = {}
        lane = lanes.get(rank)
        if lane is None:
            lane = lanes[rank] = Lane(key, rank)
        more, line.counted = line.count - line.counted, line.count
        lane.count += more
        self.counts[rank] += more
        if line.place != (place := line.count and line.first):
            lane.move(line, line.place, place)
            line.place = place
        if not lane.count:
            del lanes[rank]
            if not lanes:
                del self.keys[key]
        self._queue(lane)

    def _queue(self, lane: Lane) -> None:
        if not lane.count or self._held.get(lane.key, 0) >= self._limit:
            place = 0
        else:
            place = lane.place or next(self._turns) if self._has_turns else lane.numbers[0]
        if place != lane.place:
            self._queues[lane.rank].move(lane, lane.place, place)
            lane.place = place

    def review(self, keys: Iterable[bytes]) -> None:
        """These keys may have room again, or none any more."""
        for lanes in filter(None, map(self.keys.get, keys)):
            for lane in lanes.values():
                self._queue(lane)

    def end_turn(self, line: LaneLine) -> None:
        """Send the lane of a line that has delivered to the end of its queue."""
        lanes = self.keys.get(line.lane_key) if self._has_turns else None
        if lanes and (lane := lanes.get(line.rank)) is not None and lane.place:
            self._queues[lane.rank].move(lane, lane.place, place := next(self._turns))
            lane.place = place

    def contents(self) -> list[dict[Any, Any]]:
        """The dictionaries that can be large, to free them in steps."""
        return [self.keys, *(queue.items for queue in self._queues)]

    def first(self) -> LaneLine | None:
        """The line of the next message."""
        for queue in self._queues:
            if queue.numbers:
                lane = queue.items[queue.numbers[0]]
                return lane.items[lane.numbers[0]]
        return None

    def upcoming(self, most: int) -> tuple[list[int], list[LaneLine]]:
        """Up to so many of the next messages, all of one priority, and the lines they may be in."""
        if most == 1 and (line := self.first()) is not None:
            return [line.first], [line]
        lanes = next((queue.firsts(most) for queue in self._queues if queue.numbers), [])
        if not lanes:
            return [], []
        held, limit, lines = self._held, self._limit, list[LaneLine]()
        # a lane's part of the batch; in the order of arrival, the parts can be uneven
        each = -(-most // len(lanes)) if self._has_turns else min(most, 8 * most // len(lanes))
        parts: list[tuple[Sequence[int], int, int]] = []
        for lane in lanes:
            room = min(limit - held.get(lane.key, 0), lane.count)
            parts.append((lane.upcoming(min(room, each), lines), room, lane.numbers[0]))
        if len(parts) == 1:
            return [*parts[0][0]], lines
        if not self._has_turns:
            return _merged(parts, most), lines
        # 0 stands for an unknown message, and ``None`` for a lane that has left the queue
        columns = [[*seqs, 0] if len(seqs) < room else seqs for seqs, room, _ in parts]
        rounds = [seq for seq in chain.from_iterable(zip_longest(*columns)) if seq is not None]
        return [*islice(takewhile(bool, rounds), most)], lines
