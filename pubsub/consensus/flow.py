"""How much may be on its way to another server, and whose records leave next.

Bytes that have left cannot be overtaken, so a heartbeat or a small entry waits for all of them.
Hence only as many leave as the link carries in a moment; the rest waits here, where groups take
turns.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

from pubsub.consensus.frames import Buffer

#: The bytes that may always be under way: one append of the engine.
_LEAST_WINDOW: Final = 256 << 10
#: The ticks of a link's work that may be under way, or two round trips if that is more. It exceeds
#: the time between two heartbeats, for which a receiver may keep a confirmation back.
_HORIZON: Final = 5
_LONGEST_HORIZON: Final = 20
#: A receiver confirms at once when it has got this much, so that the window grows with each round
#: trip. With less under way, a link counts as idle.
CONFIRMED_AT_ONCE: Final = 64 << 10
#: The bytes after which a lane lets the next one send, and the size of fragments.
TURN: Final = 128 << 10


class LinkGauge:
    """Measures a link by the positions that were sent and confirmed at each tick.

    :ivar delay: the ticks for which the oldest byte has waited for its confirmation.
    """

    def __init__(self, position: int) -> None:
        self.delay = 0
        self._confirmed = deque([position] * _LONGEST_HORIZON, _LONGEST_HORIZON)
        #: the position that was confirmed a horizon ago
        self._earlier = position
        #: Unconfirmed: a tick, the first position of the time before it, and whether the link was
        #: idle then. The bound is for a server that never confirms.
        self._marks: deque[tuple[int, int, bool]] = deque(maxlen=600)
        self._sent = position
        #: the last round trips of the idle link, in ticks
        self._trips = deque([0], 3)

    def limit(self, confirmed: int) -> int:
        """The position from which on records have to wait."""
        return confirmed + _LEAST_WINDOW + (confirmed - self._earlier)

    def tick(self, tick: int, sent: int, confirmed: int) -> None:
        """Take the present positions."""
        marks = self._marks
        if sent > self._sent:
            marks.append((tick, self._sent, self._sent - self._confirmed[-1] < CONFIRMED_AT_ONCE))
            self._sent = sent
        while marks and marks[0][1] < confirmed:
            began, _, was_idle = marks.popleft()
            if was_idle:
                self._trips.append(tick - began)
        self.delay = tick - marks[0][0] if marks else 0
        self._confirmed.append(confirmed)
        horizon = min(max(_HORIZON, 2 * min(self._trips)), _LONGEST_HORIZON)
        self._earlier = self._confirmed[-horizon]


#: A record or a fragment: its size, its cost in the engine's credit, its bytes, and whether more
#: fragments of its record follow.
QueuedRecord = tuple[int, int, Sequence[Buffer], bool]


class Lanes:
    """The records that wait for a link. Those of one lane keep their order.

    :ivar size: the bytes of all.
    """

    def __init__(self) -> None:
        self.size = 0
        self._lanes: dict[int, deque[QueuedRecord]] = {}
        #: the keys of the lanes; it is the turn of the first, which has sent so many bytes in it
        self._order: deque[int] = deque()
        self._used = 0
        #: the lane that is between two fragments: a receiver collects one record at a time
        self._split: int | None = None

    def add(self, lane: int, record: QueuedRecord) -> None:
        """Queue a record, or the next fragment of one."""
        if lane in self._lanes:
            self._lanes[lane].append(record)
        else:
            self._lanes[lane] = deque((record,))
            self._order.append(lane)
        self.size += record[0]

    def take(self, parts: list[Buffer], enough: int, most: int) -> tuple[int, int]:
        """Add the next records to ``parts``, and return their size and their cost.

        :param enough: the size that only the last one may exceed.
        :param most: the size that none may exceed.
        """
        order, size, costs = self._order, 0, 0
        while order and size < enough:
            key = order[0]
            lane = self._lanes[key]
            length, cost, record, continues = lane[0]
            if self._used >= TURN or (continues and self._split not in (None, key)):
                order.rotate(-1)
                self._used = 0
                continue
            if size + length > most:
                break
            lane.popleft()
            parts += record
            size, costs = size + length, costs + cost
            self._used += length
            if continues or key == self._split:
                self._split = key if continues else None
            if not lane:
                del self._lanes[order.popleft()]
                self._used = 0
        self.size -= size
        return size, costs

    def cost(self) -> int:
        """The cost of all records."""
        return sum(record[1] for lane in self._lanes.values() for record in lane)
