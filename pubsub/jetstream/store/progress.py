"""The stored progress of a consumer, in memory."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pubsub.jetstream.extensions import COMPILED
from pubsub.router.large_dicts import SequenceDict
from pubsub.store_interfaces import ConsumerProgress, PendingAck

__all__ = ["KeptProgress", "from_ack_floor"]

if COMPILED:
    from pubsub.jetstream.native.runs import pending_ack


def from_ack_floor(progress: ConsumerProgress) -> ConsumerProgress:
    """Replace a damaged progress: the consumer continues after the last message up to which all
    were acknowledged, so that it misses none."""
    delivered = progress.delivered[0], progress.ack_floor[1]
    return ConsumerProgress(delivered, progress.ack_floor, {}, progress.redelivered)


class KeptProgress:
    """The progress of one consumer: that half of
    :class:`~pubsub.store_interfaces.IConsumerStore`."""

    def __init__(self) -> None:
        #: called with dictionaries that are not needed any more: large ones are freed in steps
        self.empty: Callable[[dict[int, Any]], object] = lambda items: None
        self._delivered = self._floor = (0, 0)
        self._pending: SequenceDict[PendingAck] = SequenceDict()
        self._redelivered: SequenceDict[int] = SequenceDict()
        #: whether changes may be missing since the complete progress was written
        self.damaged = False
        #: set by subclasses that write the changes of a failed commit with the next one
        self.keeps_lost_changes = False

    def progress(self) -> ConsumerProgress:
        """The last stored progress. Its mappings change with it."""
        return ConsumerProgress(self._delivered, self._floor, self._pending, self._redelivered)

    def delivered(self, consumer_seq: int, stream_seq: int, time: int, count: int) -> None:
        """Record a delivery that needs an acknowledgement."""
        last = self._delivered[1]
        self._delivered = (consumer_seq, stream_seq if stream_seq > last else last)
        if COMPILED:
            # Redeliveries replace these faster than short garbage collections can keep up with.
            self._pending[stream_seq] = pending_ack(consumer_seq, time)
        else:
            # the constructor of a named tuple is Python code
            self._pending[stream_seq] = tuple.__new__(PendingAck, (consumer_seq, time))
        if count > 1:
            self._redelivered[stream_seq] = count

    def passed(self, consumer_seq: int, stream_seq: int) -> None:
        """Record a delivery that needs no acknowledgement."""
        self._delivered = self._floor = (consumer_seq, stream_seq)

    def acknowledged(self, stream_seqs: Iterable[int], floor: tuple[int, int]) -> None:
        """Remove messages from the pending ones."""
        for seq in stream_seqs:
            self._pending.pop(seq, None)
            self._redelivered.pop(seq, None)
        self._floor = floor

    def given_up(self, stream_seq: int, count: int, floor: tuple[int, int]) -> None:
        """Remove a message from the pending ones, but keep the number of its deliveries."""
        self._pending.pop(stream_seq, None)
        self._redelivered[stream_seq] = count
        self._floor = floor

    def replace(self, progress: ConsumerProgress) -> None:
        """Replace the complete progress."""
        # copied before the old ones are freed, which may be the same
        pending, redelivered = SequenceDict(progress.pending), SequenceDict(progress.redelivered)
        self.free()
        self._delivered, self._floor = progress.delivered, progress.ack_floor
        self._pending, self._redelivered = pending, redelivered
        self.damaged = False

    def free(self) -> None:
        """Free the progress, which is not needed any more."""
        self.empty(self._pending)
        self.empty(self._redelivered)

    def set_delivered(self, delivered: tuple[int, int]) -> None:
        """Replace the consumer sequence and stream sequence of the last delivery."""
        self._delivered = delivered
