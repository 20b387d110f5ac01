"""The log of one stream: appends entries to segments, and tracks how much of them is on disk.

Entries are collected in a buffer. ``write`` passes the buffer on to ``pending``, in a replica by
way of ``held``. The last segment is the active one: all new entries are appended to it.

Each segment repeats the state of the stream and of its consumers (see ``checkpoint``). Then older
segments are needed only for their messages, and can be removed when they have none.

Segments have ever higher numbers. The place of a write or a sync contains that number, and has no
limit. The place of a message in the index has 64 bits, so it contains the *key* of its segment:
the lower 32 bits of the number. A new segment skips the numbers whose keys are in use.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING
from zlib import crc32

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.hints import hint_path
from pubsub.jetstream.store.files.pending import PendingWrites, Write
from pubsub.jetstream.store.files.placed import offset_of, place_at, segment_of

if COMPILED:
    from pubsub.jetstream.native.records import has_headers

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk, OpenFiles

__all__ = [
    "NUMBER",
    "Segment",
    "SegmentDamaged",
    "StreamLog",
    "key_of",
    "number_in",
    "remove_segments",
    "segment_name",
]

#: Matches the number in the name of a segment or a journal.
NUMBER = "(?:[1-9a-f][0-9a-f]{0,3})?[0-9a-f]{8}"
#: The number of synced bytes after which the log records that they are on disk: recovery treats
#: damage in that part differently (see ``recovery``).
_MARK_AFTER = 4096
#: The key of a dropped segment stays unused for so many numbers, as other jobs may still have it.
_REMEMBERED = 1 << 16
#: The size of the entry that records how much is on disk.
SMALL_MARK = records.FIXED + 8


def segment_name(number: int) -> str:
    """The file name of a segment."""
    return f"{number:08x}.log"


def number_in(name: str) -> int:
    """The number of a segment or a journal with this file name."""
    return int(name.partition(".")[0], 16)


def key_of(number: int) -> int:
    """The key of a segment, unless it was joined since the start."""
    return number & records.NUMBER_BITS


class Segment:
    """One file of a log.

    :ivar key: what the places of its messages contain instead of its number.
    :ivar last_number: the number of the last segment that this one replaces, or its own.
    :ivar first_entry: the number of its first entry.
    :ivar size: the number of written bytes, with those that are held.
    :ivar state: the bytes of its checkpoint; 0 if unknown.
    :ivar fixed: the number of bytes that cannot be reclaimed.
    :ivar base: the last sequence before the segment.
    :ivar last_seq: the last sequence when the next segment was started.
    :ivar removals: the offsets of entries that remove messages.
    :ivar hinted: whether the segment has a hint.
    :ivar has_old_hint: whether that hint needs a new appendix.
    :ivar lacks_headers: whether it is known that none of its messages has headers.
    :ivar pages: where the hint has the headers of the messages, see ``Hint.pages``.
    :ivar subjects: the numbers of the subjects that are new in the segment, if known.
    """

    __slots__ = (
        "base",
        "first_entry",
        "fixed",
        "has_old_hint",
        "hinted",
        "key",
        "lacks_headers",
        "last_number",
        "last_seq",
        "number",
        "pages",
        "path",
        "removals",
        "size",
        "state",
        "subjects",
    )

    def __init__(self, number: int, path: str, size: int = 0, first_entry: int = 0) -> None:
        self.number = self.last_number = number
        self.key = key_of(number)
        self.path = path
        self.size = size
        self.first_entry = first_entry
        self.fixed = self.state = 0
        self.base = self.last_seq = 0
        self.subjects: range | None = None
        self.removals: list[int] = []
        self.hinted = self.has_old_hint = self.lacks_headers = False
        self.pages: bytes | None = None


class SegmentDamaged(ValueError):
    """A segment cannot be copied, as it is damaged."""

    def __init__(self, path: str, offset: int) -> None:
        super().__init__(f"{path} is damaged at {offset}")
        self.path, self.offset = path, offset


class StreamLog:
    """The log of one stream.

    :param directory: the directory of the segments.
    :param stream_id: 8 bytes that identify the stream.
    :ivar segments: by their keys.
    :ivar salt: the initial value for the checksums of the entries.
    :ivar entry: the number of the next entry. Numbers follow each other without a gap, also from
        one segment to the next: recovery takes a gap for damage.
    :ivar synced: the place up to which the log is in its files, and on disk. It never goes back.
        A commit succeeds only when this or ``held.journaled`` has passed the commit's entries,
        unless there is a sync interval.
    :ivar checkpoint: the number of the last segment with a complete checkpoint; 0 if unknown.
    :ivar least_number: the lowest number for a new segment; those before may have been in use.
    :ivar is_queue: most messages are removed at once, so the stream is small even if it is busy.
    :ivar segment_synced: called when the name of a new segment is on disk.
    """

    def __init__(self, files: OpenFiles, directory: str, stream_id: bytes) -> None:
        self.files = files
        self.directory = directory
        #: those that have to be made for the first segment
        self.directories: list[str] = []
        self.stream_id = stream_id
        self.salt = crc32(stream_id)
        self.segments: dict[int, Segment] = {}
        self.entry = 0
        #: the number of the first entry in the buffer, which has all from there up to ``entry``
        self._written_entry = 0
        self.synced = self._marked = self._written_mark = self.checkpoint = 0
        self.least_number = 1
        self.is_queue = False
        self.segment_synced: Callable[[], object] = lambda: None
        self.held = PendingWrites(self)
        #: the argument for :meth:`revert` that takes back the last write
        self.before_write = 0, 0, 0
        #: whole entries, which belong at the end of the active segment; a new one's header first
        self._buffer = bytearray()
        #: The segments of the job that is under way (see ``upkeep``). Only that job replaces,
        #: deletes or overwrites them. Entries may still be appended to the active one.
        self._owned: set[Segment] | None = None
        self._joins = 0

    # writing

    def begin_segment(self) -> None:
        """Start a new segment; the next write creates its file."""
        assert not self._buffer
        assert self.entry == self._written_entry
        number = max((each.last_number for each in self.segments.values()), default=0) + 1
        number = self._with_free_key(max(number, self.least_number))
        path = f"{self.directory}/{segment_name(number)}"
        self.held.shorten()
        self.active = self.segments[key_of(number)] = Segment(number, path, 0, self.entry)
        self.active.lacks_headers = COMPILED
        self._buffer += records.make_header(self.stream_id, number, self.entry)

    def _with_free_key(self, number: int) -> int:
        """The first number from this one on whose key no segment has, now or after a restart."""
        taken = {0, *self.segments, *(key_of(each.number) for each in self.segments.values())}
        while key_of(number) in taken:
            number += 1
        return number

    def in_order(self) -> list[Segment]:
        """The segments, the oldest first."""
        return sorted(self.segments.values(), key=lambda each: each.number)

    def closed(self) -> list[Segment]:
        """The segments that are needed only for their messages, the oldest first."""
        return [each for each in self.in_order() if each.number < self.checkpoint]

    def synced_segments(self) -> list[Segment]:
        """Copies of the segments, limited to the part that is on disk."""
        last, end = segment_of(self.synced), offset_of(self.synced)
        found: list[Segment] = []
        for each in self.in_order():
            size = end if each.number == last else each.size
            # a joined segment counts once those that it replaces are dropped
            if each.number <= last and size and not (found and found[-1].number == each.number):
                found.append(Segment(each.number, each.path, size))
        return found

    def joined_header(self, run: list[Segment]) -> bytes:
        """The header of a segment that replaces several others."""
        last = run[-1].last_number
        end = self.end_entry(run[-1])
        return records.make_header(self.stream_id, run[0].number, run[0].first_entry, last, end)

    def end_entry(self, segment: Segment) -> int:
        """The number of the entry after the last one of a segment."""
        last = segment.last_number
        return min(each.first_entry for each in self.segments.values() if each.number > last)

    def add_joined(self, run: list[Segment], path: str, size: int) -> Segment:
        """Add a joined segment; the segments that it will replace still exist."""
        assert self._owned is not None
        assert self._owned.issuperset(run)
        segment = Segment(run[0].number, path, size, run[0].first_entry)
        self._owned.add(segment)
        segment.last_number = run[-1].last_number
        segment.base = run[0].base
        segment.last_seq = run[-1].last_seq
        # far from the keys of recent segments, which others may still remember
        self._joins += 1
        far = self.active.number + (1 << 31) + self._joins % (1 << 30)
        segment.key = key_of(self._with_free_key(far))
        self.segments[segment.key] = segment
        return segment

    def resume(self, segments: dict[int, Segment], entry: int) -> None:
        """Continue the log after the entries that were read from disk."""
        self.segments = segments
        self.active = max(segments.values(), key=lambda each: each.number)
        self.entry = self._written_entry = entry
        self._buffer = bytearray()
        self.held.end = self.held.target = place_at(self.active.number, self.active.size)

    def all_synced(self, marked: int, after: int) -> None:
        """Record that everything that was read is on disk.

        :param marked: the place up to which the log says so itself.
        :param after: the place after the entry that says so. This entry may not be on disk itself.
        """
        end = place_at(self.active.number, self.active.size)
        self.synced = marked if end == after else end
        self._marked = self._written_mark = marked
        if self.synced != end:
            self.held.inherit(self.active.path, None)

    def read_inherited(self) -> None:
        """Keep the last entry for a journal, if it may not be on disk. Otherwise the first commit
        of each stream after a start needs a sync of its own. The file must have no frames.

        :raises OSError: the entry cannot be read.
        """
        active, at = self.active, offset_of(self.synced)
        if self.synced != self.held.end:
            data = self.files.disk.read(self.files.descriptor(active.path), active.size - at, at)
            if records.read_record(data, 0, self.salt) is not None:
                self.held.inherit(active.path, Write(self.stream_id, active.number, at, data))

    def add(
        self,
        kind: int,
        seq: int = 0,
        time: int = 0,
        subject: bytes = b"",
        headers: bytes = b"",
        payload: bytes = b"",
        flags: int = 0,
    ) -> int:
        """Add an entry to the buffer; return its place for the index."""
        buffer = self._buffer
        active = self.active
        place = active.key << 32 | active.size + len(buffer)
        if not buffer and self.ends_synced:
            flags |= records.ALL_SYNCED
        records.add_record(
            buffer, kind, self.entry, seq, time, subject, headers, payload, flags, self.salt
        )
        self.entry += 1
        return place

    def end_group(self, place: int) -> None:
        """End the group of entries that began with an entry of the kind GROUP at this place."""
        start = offset_of(place) - self.active.size
        end = start + records.FIXED
        with memoryview(self._buffer) as buffer:
            entry = records.size_group(bytes(buffer[start:end]), buffer[end:], self.salt)
            buffer[start:end] = entry

    def write(self) -> bool:
        """Pass the buffered entries on; return whether there were any."""
        if not self._buffer:
            return False
        active = self.active
        first = records.unpack_record(self._buffer)[5] if active.size else active.first_entry
        assert not (first - self._written_entry) & records.ENTRY_BITS
        if self.held.uncommitted is not None:
            self.held.uncommitted.hold()
        else:
            self.before_write = self._written_entry, self._written_mark, self.checkpoint
            offset = active.size
            self.held.add(active, self.take(), offset)
        return True

    def take(self) -> bytearray:
        """Empty the buffer, whose entries count as written."""
        data, self._buffer = self._buffer, bytearray()
        active = self.active
        if active.lacks_headers:
            active.lacks_headers = not has_headers(data, 0 if active.size else records.HEADER_SIZE)
        active.size += len(data)
        self._written_entry, self._written_mark = self.entry, self._marked
        return data

    @property
    def has_entries(self) -> bool:
        """Whether there are entries to write."""
        return bool(self._buffer)

    @property
    def buffered(self) -> int:
        """The bytes of the entries to write."""
        return len(self._buffer)

    @property
    def buffer(self) -> bytearray:
        """The entries to write. Later ones are added to the same object, up to the next write."""
        return self._buffer

    @property
    def has_only_mark(self) -> bool:
        """Whether the only entry to write is that of :meth:`mark`."""
        return len(self._buffer) == SMALL_MARK and self._buffer[8] == records.SYNCED

    @property
    def unmarked(self) -> int:
        """The number of synced bytes that the log does not record as synced yet."""
        return self.synced - self._marked

    def mark_if_due(self, last_seq: int) -> None:
        """Add a mark to the entries in the buffer, if much was synced since the last one."""
        if self.synced - self._marked >= _MARK_AFTER and self._buffer:
            self.mark(last_seq)

    def mark(self, last_seq: int) -> None:
        """Record how much is on disk, if that is more than last time."""
        if self.synced > self._marked:
            self._marked = self.synced
            segment, offset = segment_of(self.synced), offset_of(self.synced)
            payload = records.pack_number(last_seq)
            self.add(records.SYNCED, segment, offset, payload=payload)

    def revert(self, before: tuple[int, int, int] | None = None) -> None:
        """Discard the buffer and the pending writes that are not delayed, with the segments that
        these have begun after their first one.

        :param before: ``before_write`` of the first such write, if there is one.
        """
        if before is not None:
            self._written_entry, self._written_mark, self.checkpoint = before
            place, _, first, *_ = self.held.writes[self.held.delayed]
            self.held.discard()
            for each in [each for each in self.segments.values() if each.number > first.number]:
                del self.segments[each.key]
            self.active, first.size = first, offset_of(place)
        self._buffer = bytearray()
        self.entry, self._marked = self._written_entry, self._written_mark
        self.active.removals = [at for at in self.active.removals if at < self.active.size]

    # ownership

    def own(self, segments: Sequence[Segment]) -> None:
        """Give existing segments to a job; no other job is under way."""
        assert self._owned is None
        assert all(self.segments[each.key] is each for each in segments)
        self._owned = set(segments)

    def disown(self) -> None:
        """End the job that owns segments."""
        self._owned = None

    def owned_path(self, segment: Segment) -> str:
        """The path of a segment, which has the same entries until the job that owns it ends."""
        assert self._owned is not None
        assert segment in self._owned
        assert self.segments[segment.key] is segment
        return segment.path

    def drop(self, segment: Segment) -> None:
        """Forget a closed segment that the job owns; its file stays."""
        assert segment is not self.active
        # the thread that syncs would use a descriptor that is closed here
        assert segment.number < segment_of(self.synced)
        self.files.forget(self.owned_path(segment))
        del self.segments[segment.key]
        if (ahead := key_of(segment.key - self.active.number)) < _REMEMBERED:
            self.least_number = max(self.least_number, self.active.number + ahead + 1)

    # syncing

    @property
    def is_synced(self) -> bool:
        """Whether everything that was written is on disk."""
        held = self.held
        return not (held.writes or held.unsynced or held.is_syncing)

    @property
    def ends_synced(self) -> bool:
        """Whether everything up to the end of the active segment is on disk, if only in a
        journal."""
        active = self.active
        return active.number << 32 | active.size in (self.synced, self.held.journaled)

    # reading

    def path_of(self, place: int) -> str:
        """The file that has an entry at present."""
        return self.segments[segment_of(place)].path

    def is_on_disk(self, place: int) -> bool:
        """Whether the entry at a place of the index is synced."""
        return place_at(self.segments[segment_of(place)].number, offset_of(place)) < self.synced

    def read(self, place: int, size: int, wait: bool = True) -> bytes:
        """Read the bytes of an entry.

        :param wait: false to return none if they are not cached.
        :raises OSError: the entry cannot be read.
        """
        segment = self.segments[segment_of(place)]
        offset = offset_of(place)
        if offset >= segment.size:
            start = offset - segment.size
            return bytes(self._buffer[start : start + size])
        place = segment.number << 32 | offset
        if place >= self.held.end and (data := self.held.read(place, size)):
            return data
        end = self.held.first_offset(segment)
        return self.files.read(segment.path, size, offset, end, wait, segment is self.active)

    def file_size(self, segment: Segment) -> int:
        """The number of bytes of a segment that are in its file."""
        return self.held.first_offset(segment)

    def is_open(self, segment: Segment) -> bool:
        """Whether the file of a segment may lack some of its entries, or not exist."""
        return segment is self.active or self.held.first_offset(segment) < segment.size

    def may_be_archived(self, segment: Segment) -> bool:
        """Whether a segment is in the archive, or its file would have to be opened to tell."""
        disk = self.files.disk
        if not isinstance(disk, FramedDisk) or disk.archive is None or self.is_open(segment):
            return False
        descriptor = self.files.peek(segment.path)
        return descriptor is None or bool(disk.archived_name(descriptor))

    def time_of(self, place: int, seq: int) -> int:
        """The time of a message, if it is known without reading the message; otherwise 0."""
        segment = self.segments[segment_of(place)]
        if not self.may_be_archived(segment):
            return 0
        try:
            return self.files.disk.time_of(self.files.descriptor(segment.path), seq)
        except OSError:
            return 0

    # shutdown

    def close(self) -> None:
        """Close the files; no job has them, and the log must not be written any more."""
        self.held.stall()
        self.held.forget_frames()
        self.held.unsynced = {}
        for segment in self.segments.values():
            self.files.forget(segment.path)


def remove_segments(disk: Disk, directory: str, paths: Sequence[str]) -> None:
    """Remove segments from the oldest on, so that a crash never leaves a gap."""
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            disk.remove(hint_path(path))
        # an earlier attempt may have failed after this
        with contextlib.suppress(FileNotFoundError):
            disk.remove(path)
        disk.sync_directory(directory)
