"""Stores the ids of recent messages, so that a message that is published twice is stored once."""

from __future__ import annotations

from collections import deque
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from pubsub.router.large_dicts import BytesDict

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["Duplicates", "KnownId"]

#: number of expired ids to remove at a time, which takes 1 ms
_MOST = 2_000
#: a time after all others
_END = 2**64


class KnownId(NamedTuple):
    """The sequence and time of the message with an id."""

    seq: int
    time: int


class Duplicates:
    """The values of ``Nats-Msg-Id`` of one stream.

    Ids that are older than the window do not count. They are removed a few at a time, since a
    stream may have millions of them.

    :param window: how long to keep an id, in nanoseconds.
    :ivar last: the id of the last message, ``b""`` if it had none.
    """

    def __init__(self, window: int) -> None:
        self.window = window
        self.last = b""
        self._known: BytesDict[bytes, KnownId] = BytesDict()
        #: one entry for each use of an id, the oldest first
        self._order: deque[bytes] = deque()
        #: the number of earlier uses in ``_order``, for ids that were used again
        self._earlier: BytesDict[bytes, int] = BytesDict()
        #: the length of ``_order`` after the last removal
        self._length = 0

    def find(self, message_id: bytes, now: int) -> int:
        """The sequence of the message with this id; 0 if there is none within the window."""
        self.forget(now)
        known = self._known.get(message_id)
        return 0 if known is None or known.time <= now - self.window else known.seq

    def add(self, message_id: bytes, seq: int, now: int) -> None:
        """Add the id of a stored message."""
        self.last = message_id
        if message_id:
            self._add(message_id, KnownId(seq, now))

    def _add(self, message_id: bytes, use: KnownId) -> None:
        if self._known.pop(message_id, None) is not None:
            self._earlier[message_id] = self._earlier.get(message_id, 0) + 1
        self._known[message_id] = use
        self._order.append(message_id)

    def extend(self, later: Duplicates) -> None:
        """Add the ids of later messages."""
        for message_id, use in sorted(later._known.items(), key=itemgetter(1)):
            self._add(message_id, use)
        self.last = later.last

    def revert(self, last_seq: int, last: bytes) -> None:
        """Remove the ids of messages after a sequence, as they were not stored.

        :param last: the id of the last message that remains.
        """
        known, order = self._known, self._order
        # an earlier use of a removed id has expired, and so have all before it
        while order and order[-1] in known and known[order[-1]].seq > last_seq:
            del known[order.pop()]
        self.last = last

    def forget(self, now: int) -> None:
        """Remove ids that are older than the window: more than were added since the last call."""
        known, order, earlier = self._known, self._order, self._earlier
        oldest = now - self.window
        for _ in range(_MOST + max(0, len(order) - self._length)):
            if not order:
                break
            message_id = order[0]
            if message_id in earlier:
                earlier[message_id] -= 1
                if not earlier[message_id]:
                    del earlier[message_id]
            elif known[message_id].time <= oldest:
                del known[message_id]
            else:
                break
            order.popleft()
        self._length = len(order)

    def clear(self) -> Steps[None]:
        """Remove all ids in steps, as it takes long to free the memory of millions."""
        while self._order:
            self.forget(_END)
            yield

    def __len__(self) -> int:
        return len(self._known)
