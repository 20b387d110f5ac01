"""The writes of one log on their way to the disk: pending, in flight, written, synced.

The stream treats a pending write like any other: its messages have their places, and reads find
them here. A *flight* takes the oldest writes, all of one segment, to a thread. A log has one flight
and one sync at a time, so a killed process leaves no gap. ``commit`` decides when they begin.
A *copy* takes the place of both: it puts writes into the journal only. They stay here, *delayed*,
for at most two seconds or until something needs the file. They are never reverted: the reserve
promises their space, a flight that fails all the same is repeated, and their journal stays.

While small commits follow each other quickly, the active segment is longer than its entries: zeros
are written ahead. A sync that does not have to change the size of a file takes a third of the time,
and much less if other programs write to the same file system.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from pubsub.jetstream.store.files import io
from pubsub.jetstream.store.files.backlog import WriteBacklog
from pubsub.jetstream.store.files.placed import offset_of, segment_of

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.files.held import HeldWrites
    from pubsub.jetstream.store.files.log import Segment, StreamLog

__all__ = ["SMALL", "Flight", "PendingWrites", "SyncWork", "Write"]

#: Up to so many bytes, a copy in the journal costs less than a sync of the segment.
SMALL = 32 * 1024
#: The number of consecutive small flights after which zeros are written ahead, and their maximum.
_OFTEN = 16
_AHEAD = 256 * 1024
#: The memory of delayed writes at which they go to their segment.
_MOST_DELAYED = 96 * 1024
#: The memory that a write takes beside its bytes, with the means to revert it.
_OVERHEAD = 512


class Write(NamedTuple):
    """Data that was written to a segment."""

    stream_id: bytes
    segment: int
    offset: int
    data: bytes | bytearray


#: The files and the directories to sync; and the writes since the last sync with their size, or
#: ``None`` if a journal cannot replace the sync.
SyncWork: TypeAlias = tuple[dict[str, None], list[str], list[Write] | None, int]
#: The place of a write, its entries and its segment; its offset and its bytes in the file.
_Pending: TypeAlias = "tuple[int, bytearray, Segment, int, bytes | bytearray]"
_PLACE, _ENTRIES, _STORED = itemgetter(0), itemgetter(1), itemgetter(4)


class Flight:
    """Adjacent writes that one job takes to their file.

    :ivar count: their number; 0 if the job only removes the zeros behind them.
    :ivar size: the bytes of their entries.
    :ivar parts: the same as they are stored, each part after its offset in the file.
    :ivar last_step: the kind, offset and data of the step that adds or removes zeros.
    :ivar must_create: whether the file does not exist.
    """

    segment: Segment
    parts: list[tuple[int, bytes | bytearray]]
    count = size = 0
    last_step: tuple[int, int, bytes | None] | None = None
    must_create = is_noted = False


#: Keeps flights from beginning during a copy.
_COPY = Flight()


class PendingWrites:
    """What the files of one log lack, and what waits for that.

    :ivar end: the place up to which the files are written.
    :ivar target: the place behind the last pending write; ``end`` if there is none.
    :ivar size: the memory of the pending writes.
    :ivar delayed: the number of the first pending writes that a journal has made durable.
    :ivar journaled: the place behind the last write that was delayed.
    :ivar is_due: whether the delayed writes need a flight.
    :ivar uncommitted: has the later writes of a replica.
    :ivar is_stalled: a flight has failed, and no other may begin.
    :ivar commits: the place that each commit needs, and its number; in their order.
    :ivar syncs: fire when the files are on disk up to a place.
    :ivar attempts: fire when they are written up to a place, or a write has failed.
    :ivar interval: the seconds for which a sync may be deferred; 0.0 to sync for each commit.
    :ivar is_deferring: whether commits end when they are written. Never without an interval.
    """

    def __init__(self, log: StreamLog) -> None:
        self._log = log
        self.backlog = WriteBacklog()
        self.writes: list[_Pending] = []
        self.end = self.target = self.size = 0
        self.delayed = self.journaled = 0
        self.uncommitted: HeldWrites | None = None
        self.flight: Flight | None = None
        self.is_stalled = self.is_syncing = self.is_due = False
        self.commits: list[tuple[int, int]] = []
        self.syncs: list[tuple[int, Deferred[None]]] = []
        self.attempts: list[tuple[int, Deferred[None]]] = []
        #: the segment with zeros behind its entries, their end, and whether to remove them
        self._padded: Segment | None = None
        self._zeroed = self._small_flights = 0
        self.must_shorten = False
        #: the parts of the next :data:`SyncWork`
        self.unsynced: dict[str, None] = {}
        self._names: list[str] = []
        self._copy: list[Write] | None = []
        self._copied = 0
        #: the segment whose last entry from before the start may not be on disk
        self._inherited = ""
        self._sync_end = 0
        self.interval, self.is_deferring = 0.0, False
        #: commits wait for their syncs until this place is on disk
        self._required = 0

    def inherit(self, path: str, last: Write | None) -> None:
        """Let the first sync cover the last entry from before the start. A gap there would end the
        log, so a journal suffices only with a copy of it."""
        self._inherited, self._copy = path, [last] if last else None

    def add(self, segment: Segment, data: bytearray, offset: int) -> None:
        """Append entries, which must not change any more."""
        at, stored = self._log.files.disk.encode(segment.path, data, offset)
        place, size = segment.number << 32 | offset, len(data) + _OVERHEAD
        assert place >= self.target
        self.writes.append((place, data, segment, at, stored))
        self.target = place + len(data)
        self.size += size
        if not self.is_stalled:
            backlog = self.backlog
            backlog.size += size
            backlog.is_congested |= backlog.size > backlog.limit

    def shorten(self) -> None:
        """Remove the zeros, and delay nothing, as no further write is expected soon."""
        self._small_flights, self.must_shorten = 0, self._padded is not None
        self.is_due = bool(self.writes)

    @property
    def needs_flight(self) -> bool:
        """Whether there is anything to write that cannot wait."""
        return len(self.writes) > self.delayed or self.is_due or self.must_shorten

    # copies

    def begin_copy(self, most: int) -> SyncWork | None:
        """Begin to journal the writes that are not delayed yet; ``None`` if they need a flight.

        All before them has to be durable. A replay creates no file, so the first write of a segment
        needs a flight: its place is far from the last one.

        :param most: the bytes that they may have.
        """
        log, writes = self._log, self.writes
        size = self.target - (self.journaled if self.delayed else log.synced)
        is_clean = self._copy == [] and not (self.unsynced or self.is_due or self.must_shorten)
        if not (is_clean and 0 < size <= most) or self.interval or self.uncommitted is not None:
            return None
        assert log.synced == self.end
        self.flight, self.is_syncing, self._sync_end = _COPY, True, self.target
        copies = []
        for _, _, segment, at, stored in writes[self.delayed :]:
            copies.append(tuple.__new__(Write, (log.stream_id, segment.number, at, stored)))
        return {segment.path: None}, [], copies, size

    def end_copy(self, count: int) -> None:
        """Note that the journal is on disk, with so many further writes."""
        self.flight, self.is_syncing = None, False
        self.delayed, self.journaled = self.delayed + count, self._sync_end
        self.is_due |= self.size > _MOST_DELAYED

    def replace_copy(self) -> tuple[Flight, SyncWork]:
        """Begin a flight and a sync instead of a copy that has failed."""
        self.flight, self.is_syncing = None, False
        flight = self.begin_flight()
        return flight, self.begin_sync(flight)

    # flights

    def begin_flight(self) -> Flight:
        """Take the oldest writes."""
        assert self.flight is None
        assert not self.is_stalled
        flight = self.flight = Flight()
        self.is_due = False
        writes = self.writes
        segment = flight.segment = self._padded or writes[0][2]
        if writes and writes[-1][2] is not segment:
            writes = writes[: bisect_left(writes, segment.number + 1 << 32, key=_PLACE)]
        start = (writes[0][0] if writes else self.end) & 0xFFFFFFFF
        count = flight.count = len(writes)
        size = flight.size = sum(map(len, map(_ENTRIES, writes)))
        flight.must_create = not start
        if count > 1 and size < min(count, 64) * SMALL:
            flight.parts = [(writes[0][3], b"".join(map(_STORED, writes)))]
        else:
            flight.parts = [*map(itemgetter(3, 4), writes)]
        is_small = size <= SMALL and self.uncommitted is None and segment is self._log.active
        # zeros are of no use while the journal is synced instead
        self._small_flights = self._small_flights + 1 if is_small and not self.delayed else 0
        # the zeros are renewed while they still suffice for another flight like this one
        if self.must_shorten or (self._small_flights >= _OFTEN and start + 2 * size > self._zeroed):
            self._pad(flight, start + size)
        return flight

    def _pad(self, flight: Flight, end: int) -> None:
        """Add zeros behind the entries of a flight, or remove them."""
        disk, path = self._log.files.disk, flight.segment.path
        if self.must_shorten:
            self._padded, self._zeroed, self.must_shorten = None, 0, False
            flight.last_step = io.TRUNCATE, disk.cut(path, end), None
            return
        # a small stream must not waste much space
        start, self._zeroed = max(end, self._zeroed), end + min(end // 2, _AHEAD)
        at, size = disk.pad(path, start, self._zeroed)
        self._padded, flight.last_step = flight.segment, (io.ZEROS, at, bytes(size))

    def end_flight(self) -> None:
        """Forget the writes that have reached their file."""
        flight, self.flight = self.flight, None
        assert flight is not None
        if flight.count:
            if not flight.is_noted:
                self._note(flight)
            self.end = self.writes[0][0] + flight.size
            del self.writes[: flight.count]
            if self.delayed:
                self._log.synced, self.delayed = self.journaled, 0
            self.is_due &= bool(self.writes)
            size = flight.size + flight.count * _OVERHEAD
            self.size -= size
            if not self.is_stalled:
                self.backlog.size -= size

    def removal_of_remains(self) -> io.Step:
        """The step that restores the file after a flight has failed."""
        place, _, segment, at, _ = self.writes[0]
        self._padded, self._zeroed, self.must_shorten = None, 0, False
        self._small_flights, self._copy = 0, None
        if offset_of(place):
            self._log.files.changed(segment.path)
            return io.TRUNCATE, segment.path, at, None
        self._log.files.forget(segment.path)
        return io.REMOVE, segment.path, 0, None

    def stall(self, is_stalled: bool = True) -> None:
        """Stop writing, or go on. Writes that cannot drain must not congest other streams."""
        self.backlog.size += self.size * (self.is_stalled - is_stalled)
        self.is_stalled, self.is_due = is_stalled, False

    def discard(self) -> None:
        """Drop the pending writes, except for the delayed ones."""
        assert self.flight is None
        assert self.is_stalled
        self.forget_frames(self.delayed)
        del self.writes[self.delayed :]
        self.target = self.journaled if self.delayed else self.end
        self.size = self.target - self.end + self.delayed * _OVERHEAD

    def forget_frames(self, start: int = 0) -> None:
        """Take the pending writes out of the layout of encrypted files, which outlives the log."""
        firsts = {each[2]: offset_of(each[0]) for each in reversed(self.writes[start:])}
        for segment, offset in firsts.items():
            self._log.files.disk.cut(segment.path, offset)

    def take_unreachable(self) -> list[Deferred[None]]:
        """Remove the requests for a sync that wait for unwritten entries."""
        lost = [done for place, done in self.syncs if place > self.end]
        self.syncs = [each for each in self.syncs if each[0] <= self.end]
        return lost

    # syncs

    def require_sync(self, place: int) -> None:
        """Let commits wait for their syncs until a place is on disk, even with an interval."""
        self._required = max(self._required, place)
        self.is_deferring = bool(self.interval) and self._log.synced >= self._required

    def _note(self, flight: Flight) -> None:
        """Let the next sync cover a flight, as far as no journal has done so."""
        log, segment, parts, size = self._log, flight.segment, flight.parts, flight.size
        if self.delayed:
            parts = [*map(itemgetter(3, 4), self.writes[self.delayed : flight.count])]
            size -= self.journaled - self.end
            if not size:
                return
        self.unsynced[segment.path] = None
        self._copied += size
        if not self.writes[0][0] & 0xFFFFFFFF:
            self._names += [*(each.rpartition("/")[0] for each in log.directories), log.directory]
            self._copy = None
        elif self._copy is None or (self._copied > SMALL and not flight.is_noted):
            self._copy = None
        else:
            for part in parts:
                # the constructor of a named tuple is Python code
                self._copy.append(tuple.__new__(Write, (log.stream_id, segment.number, *part)))

    def begin_sync(self, flight: Flight | None) -> SyncWork:
        """Begin to sync what is written, and a flight of the same job."""
        assert not self.is_syncing
        self.is_syncing, self._sync_end = True, self.end
        if flight is not None and flight.count:
            flight.is_noted = True
            self._note(flight)
            self._sync_end = self.writes[0][0] + flight.size
        if self._inherited:
            self.unsynced[self._inherited], self._inherited = None, ""
            if self._copy and len(self._copy) > 1:
                last, first = self._copy[:2]
                self._copy[:2] = [last._replace(data=last.data + first.data)]
        work = self.unsynced, self._names, self._copy, self._copied
        self.unsynced, self._names, self._copy, self._copied = {}, [], [], 0
        return work

    def end_sync(self, work: SyncWork) -> None:
        """Note that the sync has succeeded."""
        log = self._log
        assert log.synced <= self._sync_end
        self.is_syncing, log.synced = False, self._sync_end
        if self.interval:
            self.is_deferring = log.synced >= self._required
        if work[1]:
            log.directories = []
            log.segment_synced()

    def cancel_sync(self, work: SyncWork) -> None:
        """Leave all to the next sync, since the flight before this one has failed."""
        self.is_syncing, self._copy = False, None
        self.unsynced, self._names = work[0], work[1] if self.end else []
        if not offset_of(self.writes[0][0]):
            del self.unsynced[self.writes[0][2].path]

    # reading

    def first_offset(self, segment: Segment) -> int:
        """The offset in a segment from which on its bytes are not in the file."""
        last = segment_of(self.end)
        if segment.number < last:
            return segment.size
        return offset_of(self.end) if segment.number == last else 0

    def read(self, place: int, size: int) -> bytes | None:
        """Up to ``size`` bytes from a place on, of one write; ``None`` if they are in the file."""
        if place < self.end:
            return None
        if place >= self.target:
            return None if self.uncommitted is None else self.uncommitted.read(place, size)
        start, data, *_ = self.writes[bisect_right(self.writes, place, key=_PLACE) - 1]
        return bytes(memoryview(data)[place - start : place - start + size])
