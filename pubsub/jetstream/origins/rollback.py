"""Detects that an origin has returned to an earlier state, as after a restore of its disk.

Such a stream keeps its identity, but uses sequences again. So each request of a mirror or source
names its position, and the epochs that it knows (:mod:`~pubsub.jetstream.streams.epochs`). The
origin answers with its own, and with the sequence up to which both agree. A consumer that outlasts
an epoch delivers nothing until its reader has confirmed the next one (``consumers/push.py``).

A request also has a *landmark*: the sequence and time of a copied message. That is all there is
with earlier releases, and in the event ids of the HTTP gateway. Times can reveal a restore, but
only estimate its position, so a source then copies all that remains. For origins that ignore both
headers, see :mod:`pubsub.jetstream.origins.reader`.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.origins.identity import shared_with
from pubsub.jetstream.streams.epochs import Epochs, agreement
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

    def locate(self, header: bytes, known: Epochs) -> tuple[int, int] | None:
        """Return the position in a request, and the sequence after which its reader has to copy;
        ``None`` if the header is invalid.

        :param known: the epochs in the request.
        :raises NotCached: the time of a message is being read.
        :raises ApiError: this stream cannot tell yet.
        """
        match = _NUMBERS.fullmatch(header)
        if not (match and known and self._stream.epochs.all()):
            found = self.compare(header)
            return (found[0], 0) if found and found[1] < found[0] else found
        position, seq, time = map(int, match.groups())
        agreed = self._agreed(position, known)
        # An earlier release, or a process that is resumed from a snapshot, can continue an epoch.
        is_other = seq <= agreed and self._time_at(seq, time) not in (0, time)
        return position, 0 if is_other else agreed

    def _agreed(self, position: int, known: Epochs) -> int:
        store, epochs = self._stream.store, self._stream.epochs
        agreed = agreement(known, epochs.all(), position)
        if agreed is None:
            # the reader's epochs may have been forgotten, with all their messages
            return position if position < min(epochs.all()[0].first, store.first_seq) else 0
        if self._stream.config.mirror is None:
            return agreed if agreed <= store.last_seq else 0
        if store.last_seq <= agreed < position and not epochs.is_informed:
            # it may get the same messages again
            raise ApiError(
                errors.CONSUMER_CREATE,
                "the mirror is behind, and waits for its origin: the stream to copy is a restored"
                " mirror. Copying resumes when it reaches its own origin",
            )
        return agreed

    def restored_from(self, identity: bytes, known: Epochs) -> int | None:
        """The last sequence that a reader of an earlier stream shares with this one; ``None`` if
        this one was not restored from a backup of that stream."""
        store, own = self._stream.store, self._stream.epochs.all()
        shared = shared_with(store, identity)
        if shared is None or not (known and own):
            return shared
        # the backup may be of another history than the reader's, or older than all epochs
        agreed = agreement(known, own, store.last_seq)
        return min(shared, own[0].first - 1) if agreed is None else agreed

    def _time_at(self, seq: int, expected: int) -> int:
        """The time of a message; 0 if it does not exist, and the expected one if it is corrupt."""
        store = self._stream.store
        found = time_now(store, seq) if 0 < seq <= store.last_seq else 0
        try:
            # a corrupt message has the time of a later one
            return found if found in (0, expected) or load_now(store, seq) else expected
        except StoreFailed:
            return expected

    def compare(self, header: bytes) -> tuple[int, int] | None:
        """Return the position in a request, and an estimate from times of the sequence up to which
        it is right; ``None`` if the header is invalid.

        :raises NotCached: the time of a message is being read.
        """
        if (match := _NUMBERS.fullmatch(header)) is None:
            return None
        position, seq, time = map(int, match.groups())
        store, bounds = self._stream.store, []
        # a mirror that is behind gets the same messages again
        if store.last_seq < position and self._stream.config.mirror is None:
            bounds.append(self._opened_with)
        found = self._time_at(seq, time)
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
