"""Detects that an origin has returned to an earlier state, as after a restore of its disk.

Such a stream keeps its identity, but uses sequences again. So each request of a mirror or source
names its position, and its *landmark*: the sequence and time of a message that it has copied. The
origin compares them with its messages, and answers up to which sequence they agree. For origins
that ignore the header, see :mod:`pubsub.jetstream.origins.reader`.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.streams.fetching import load_now, seq_at_now, time_now
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["AGREED", "NO_LANDMARK", "POSITION", "Landmark", "RollbackCheck"]

#: the header of a request: the position, and the sequence and time of the landmark
POSITION = b"Pubsub-Copied"
#: the header of the answer: that position, or the lower sequence to which the origin has returned
AGREED = b"Pubsub-Agreed-Sequence"
_NUMBERS = re.compile(rb"(\d{1,18}) (\d{1,18}) ([0-8]?\d{1,18})")
_SECOND = 1_000_000_000


class Landmark(NamedTuple):
    """A copied message: its sequence and time in the origin."""

    seq: int
    time: int


NO_LANDMARK = Landmark(0, 0)


class RollbackCheck:
    """The origin's side. Create it when the stream opens."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self._was_mirror = stream.config.mirror is not None
        #: No state goes back while a stream is open, so a rollback was to this sequence at most.
        self._opened_with: int = stream.store.last_seq
        self._opened: tuple[int, float] = stream.now(), stream.clock.seconds()

    def compare(self, header: bytes) -> tuple[int, int] | None:
        """Return the position in a request, and the sequence up to which it is right; ``None`` if
        the header is invalid.

        :raises NotCached: the time of a message is being read.
        """
        if (match := _NUMBERS.fullmatch(header)) is None:
            return None
        position, seq, time = map(int, match.groups())
        store, bounds = self._stream.store, []
        # a mirror that is behind gets the same messages again
        if store.last_seq < position and self._stream.config.mirror is None:
            bounds.append(self._opened_with)
        found = time_now(store, seq) if 0 < seq <= store.last_seq else 0
        if found and found != time:
            # a corrupt message has the time of a later one
            try:
                found = found if load_now(store, seq) else time
            except StoreFailed:
                found = time
        if seq and found != time:
            is_certain = bool(found or bounds)
            # a setback before both the landmark and the opening does not mislead a search
            setbacks = self._stream.timeline.setbacks
            is_ordered = all(it.high <= time and it.seq < self._opened_with for it in setbacks)
            if is_certain or (is_ordered and not self._was_mirror):
                bounds.append(self._before(Landmark(seq, time), position, is_certain))
        return position, min([position, *bounds])

    def _before(self, landmark: Landmark, position: int, is_certain: bool) -> int:
        """Where the histories part, for a landmark that the stream does not have.

        :param is_certain: false if the stream may just have removed that message.
        """
        stream = self._stream
        shared = seq_at_now(stream.store, landmark.time + 1) - 1
        wall, seconds = self._opened
        # the clock may have been set since
        opened = min(wall, stream.now() - int((stream.clock.seconds() - seconds) * _SECOND))
        # the time of the opening proves nothing if a later message is as old as the landmark
        was_behind = 0 < stream.store.next_seq(None, self._opened_with + 1) <= shared
        is_older = stream.store.created <= landmark.time < opened and not was_behind
        if is_certain or shared < landmark.seq or is_older:
            shared = min(shared, self._opened_with)
        if shared < landmark.seq:
            return shared
        # The clock has gone back with the disk. Duplicates are better than losses.
        return 0 if stream.store.subject_of(landmark.seq) else position
