"""Decides when a stream closes its active segment and begins the next one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream.store.files.consumers import encode_ahead

if TYPE_CHECKING:
    from collections.abc import Collection

    from pubsub.jetstream.store.files.consumers import FileConsumer
    from pubsub.jetstream.store.files.log import Segment

__all__ = ["Rollover"]

#: A segment is closed when it is as large as the stream, but within these bounds: so a small stream
#: wastes little space, and a large one has few files. A segment that begins with the state of many
#: consumers becomes several times as large as that.
SMALLEST_SEGMENT, LARGEST_SEGMENT = 256 * 1024, 64 * 1024 * 1024
_STATES = 4
#: A segment is also closed after this number of sequences, as each start has to read the last
#: segment: in up to 0.3 s.
MOST_SEQUENCES = 1 << 17
#: A full segment stays open while the progress of consumers is encoded for the next one. Since the
#: progress may change faster than that, this ends after a number of commits, or at a multiple of
#: the segment's limits.
MOST_COMMITS = 64
_OVERFULL = 4


class Rollover:
    """The decision for one stream."""

    __slots__ = ("_commits",)

    def __init__(self) -> None:
        #: the number of commits since the segment became full
        self._commits = 0

    def is_due(
        self, segment: Segment, size: int, last_seq: int, consumers: Collection[FileConsumer]
    ) -> bool:
        """Whether to begin a new segment now; called after each commit that has written data.

        If the segment is full, each call also encodes a part of the progress of the consumers.

        :param size: the bytes of the stream's messages.
        """
        largest = max(min(max(size, SMALLEST_SEGMENT), LARGEST_SEGMENT), _STATES * segment.state)
        sequences = last_seq - segment.base
        if segment.size <= largest and sequences <= MOST_SEQUENCES:
            self._commits = 0
            return False
        self._commits += 1
        overfull = segment.size > _OVERFULL * largest or sequences > _OVERFULL * MOST_SEQUENCES
        if overfull or self._commits > MOST_COMMITS or encode_ahead(consumers):
            self._commits = 0
            return True
        return False
