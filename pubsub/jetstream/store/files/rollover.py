"""Decides when a stream closes its active segment and begins the next one."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.jetstream.store.files.log import StreamLog

__all__ = ["ROOMY", "is_rollover_due", "is_wasteful", "largest_segment"]

#: A segment is closed when it is as large as the stream, but within these bounds: so a small stream
#: wastes little space, and a large one has few files. A segment with a large checkpoint becomes
#: several times as large as that.
SMALLEST_SEGMENT, LARGEST_SEGMENT = 256 * 1024, 64 * 1024 * 1024
_STATES = 4
#: A stream and the free space have room for so many segments: only a whole closed segment gives
#: space back, and its copy needs space first.
_LEAST_SEGMENTS = 32
#: The smallest segment of a queue is so many times larger. A busy one would begin a hundred
#: segments in a second, and copy messages that are about to be removed.
_QUEUE = 32
#: A segment is also closed after this number of sequences, as each start has to read the last
#: segment: in up to 0.3 s. It may have one more for each ``_RUN`` bytes of its checkpoint, which
#: would otherwise take more time than the messages.
MOST_SEQUENCES = 1 << 17
_RUN = 32
#: A segment stays open until its checkpoint is complete, but only up to this size: offsets have 32
#: bits.
HUGE_SEGMENT = 1 << 31
#: For so many seconds after a rollover, the smallest segment has so many bytes. Otherwise a small,
#: busy stream begins dozens of segments a second, each with its syncs, its hint and its join.
_YOUNG, _YOUNG_SEGMENT = 1.0, 32 * 1024 * 1024
#: That needs free space for about all that a server can write in this time.
ROOMY = 512 * 1024 * 1024


def largest_segment(size: int, free: int, memory: int = LARGEST_SEGMENT) -> int:
    """The most bytes that a segment should have.

    :param size: the bytes of the stream's messages.
    :param free: the free bytes of the disk; 0 if unknown.
    :param memory: the bytes that the store may buffer. A start, a join, and the hint of a segment
        each hold up to its whole size in memory, which no memory budget counts.
    """
    share = (size + free) // _LEAST_SEGMENTS if free else LARGEST_SEGMENT
    return min(max(min(share, memory), SMALLEST_SEGMENT), LARGEST_SEGMENT)


def is_rollover_due(
    log: StreamLog,
    size: int,
    last_seq: int,
    free: int = 0,
    memory: int = LARGEST_SEGMENT,
    age: Callable[[], float] = lambda: _YOUNG,
) -> bool:
    """Whether to begin a new segment now; see :func:`largest_segment` for the other arguments.

    :param age: returns the seconds since the last rollover.
    """
    segment = log.active
    if segment.size <= SMALLEST_SEGMENT and last_seq - segment.base <= MOST_SEQUENCES:
        return False
    if segment.size > HUGE_SEGMENT:
        return True
    smallest = SMALLEST_SEGMENT * (_QUEUE if log.is_queue else 1)
    if segment.size > size and free >= ROOMY and 0 <= age() < _YOUNG:
        smallest = _YOUNG_SEGMENT
    largest = min(max(size, smallest), largest_segment(size, free, memory))
    largest = max(largest, _STATES * segment.state)
    most = MOST_SEQUENCES + segment.state // _RUN
    is_full = segment.size > largest or last_seq - segment.base > most
    return is_full and log.checkpoint == segment.number


def is_wasteful(log: StreamLog, live: int, least: int) -> bool:
    """Whether to begin a new segment now, because only closed ones give their space back.

    :param live: the bytes of the active segment that would have to be copied.
    :param least: the number of bytes that is worth a new segment.
    """
    segment = log.active
    waste = segment.size - live - _STATES * segment.state
    return waste > max(live, least) and log.checkpoint == segment.number
