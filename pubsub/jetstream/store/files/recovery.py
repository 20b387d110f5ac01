"""Reads the log of a stream after a restart, and handles damage.

**Damage** is anything but an undamaged entry with the expected number. Some entries record how much
of the log was on disk when they were written (``SYNCED``).

- Damage after that place is the end of the log: the server or the machine stopped during a
  write, and no commit that depends on it has succeeded. The log is truncated there.
- Other damage is left as it is. Reading continues at the next undamaged entry, and the sequences
  of the messages in between are reported as lost.

Recovery changes nothing on disk except for a truncation. If that removes undamaged entries, a copy
of them stays beside the log.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING
from zlib import crc32

from twisted.logger import Logger

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.checkpoint import RecoveredConsumers
from pubsub.jetstream.store.files.erase import Erased
from pubsub.jetstream.store.files.hints import hint_path, read_hint
from pubsub.jetstream.store.files.log import Segment, remove_segments, segment_name
from pubsub.jetstream.store.files.losses import Losses
from pubsub.jetstream.store.files.placed import PlacedIndex, offset_of, place_at, segment_of
from pubsub.store_interfaces import StoreFailed

if COMPILED:
    from pubsub.jetstream.native.replay import apply_messages

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import OpenFiles
    from pubsub.jetstream.store.files.records import Record

__all__ = ["Contents", "read_log", "unsynced", "write_again"]

_ENTRY_BITS = 0xFFFFFFFF


class Contents:
    """The state of a stream, built from the entries of its log in order.

    :ivar name: the name of the stream; empty until an entry with the name was read.
    :ivar entry: the number of the next entry.
    :ivar lost: the sequences of damaged messages.
    :ivar synced: the place up to which the log is known to have been on disk.
    :ivar marked: the place after the entry that says so, if nothing is between both.
    """

    def __init__(self) -> None:
        self.index = PlacedIndex()
        self.synced = self.marked = 0
        self.name = self.account = ""
        self.config = b""
        self.created = self.last_time = 0
        self.consumers = RecoveredConsumers()
        self.segments: dict[int, Segment] = {}
        self.entry = 0
        self.lost: set[int] = set()
        self.losses = Losses()
        #: messages that still have to be overwritten
        self.erased: list[Erased] = []
        #: how many entries were missing since the last one with a new sequence
        self.missing = 0
        self._floor = 0

    def apply(self, record: Record, place: int, size: int) -> None:
        """Apply an entry.

        :param size: the bytes that a message adds to the stream.
        """
        kind, seq = record.kind, record.seq
        if kind == records.MESSAGE:
            self._pass(seq - 1)
            if seq > self.index.last_seq:
                self.index.append(record.subject, size, place)
                self.last_time = record.time
        elif kind == records.SKIPPED:
            self._pass(seq)
        elif kind in (records.REMOVED, records.ERASED):
            self.remove(record, self.index.remove)
            self.index.keep()
        elif kind == records.FLOOR:
            self._raise_floor(seq)
        elif kind == records.STREAM:
            self._apply_stream(record)
        elif kind == records.GROUP:
            # the reader has checked that the log contains the whole group
            return
        elif kind == records.SYNCED:
            self._pass(records.unpack_number(record.payload))
            self.synced = place_at(seq, record.time)
            if place == self.synced:
                self.marked = place + size + records.UNCOUNTED
        else:
            self.consumers.apply(record)

    def remove(self, record: Record, remove: Callable[[int], object]) -> None:
        """Remove the messages in a removal entry."""
        for first, last in records.unpack_ranges(record.payload):
            for seq in range(first, last + 1):
                place = self.index.place_of(seq) if record.kind == records.ERASED else 0
                if place:
                    self.erased.append(Erased(seq, place))
                remove(seq)
                self.lost.discard(seq)

    def apply_messages(self, data: bytes, at: int, place: int, salt: int) -> int:
        """Apply a run of consecutive messages; return the offset of the first other entry.

        :param place: the place of the first byte of ``data``.
        """
        if COMPILED:
            return at if self.missing else int(apply_messages(self, data, at, place, salt, BLOCK))
        append, unpack, end = self.index.append, records.unpack_record, len(data)
        entry, seq, time = self.entry, self.index.last_seq, self.last_time
        view = memoryview(data)
        while not self.missing and end - at >= records.FIXED:
            length, found, kind, flags, subject, number, given, stored = unpack(data, at)
            if (
                kind != records.MESSAGE
                or given != seq + 1
                or number != entry & _ENTRY_BITS
                or not records.FIXED <= length <= end - at
                or crc32(view[at + 8 : at + length], salt) != found
            ):
                break
            text = at + records.FIXED + 4 * (flags & records.HAS_HEADERS)
            append(data[text : text + subject], length - records.UNCOUNTED, place + at)
            entry, seq, time = entry + 1, given, stored
            at += length
        self.entry, self.last_time = entry, time
        return at

    def _pass(self, seq: int) -> None:
        """Skip to a sequence: all sequences up to this one have been used."""
        last = self.index.last_seq
        if seq > last:
            if self.missing:
                self.lost.update(range(last + 1, seq + 1))
            self.index.skip(seq - last)
        self.missing = 0

    @property
    def lacks_state(self) -> bool:
        """Whether a hint was read instead of the last segment with the complete state. That happens
        if later entries were lost."""
        hinted = [segment.hinted for _, segment in sorted(self.segments.items())]
        is_partial = self.consumers.in_checkpoint and not self.consumers.had_checkpoint
        return any(hinted if is_partial else hinted[-1:])

    def finish(self) -> None:
        """Complete the state after the last entry."""
        if self.segments:
            self.index.live.pop(max(self.segments), None)
        if self.missing:
            # Each missing entry may have been a message, and no sequence may be used twice.
            self._pass(self.index.last_seq + self.missing)
        self.lost = {seq for seq in self.lost if seq >= self._floor}
        for seq in self.lost:
            self.losses.lost.add(seq, seq)
            self.losses.add("messages are damaged", seq)

    def _apply_stream(self, record: Record) -> None:
        first_seq, self.last_time, self.config = records.unpack_stream(record.payload)
        if not self.index.last_seq:
            # older segments were deleted, as all their messages had been removed
            self.index.skip(record.seq)
        self.name = record.subject.decode()
        self.account = record.headers.decode()
        self.created = record.time
        self._pass(record.seq)
        self._raise_floor(first_seq)
        self.consumers.apply_flags(record.flags)

    def _raise_floor(self, seq: int) -> None:
        self._floor = seq
        self.index.remove_before(seq)
        self.index.keep()


class _Reader:
    """Applies the segments of one log to a :class:`Contents`."""

    _log = Logger()

    def __init__(self, files: OpenFiles, directory: str, salt: int, synced: int) -> None:
        self.files = files
        self.directory = directory
        self.salt = salt
        self.synced = synced
        self.contents = Contents()
        self._synced_read = False
        #: the subjects from hints, as long as every segment so far had a hint
        self._subjects: dict[int, bytes] | None = {}

    def numbers(self) -> list[int]:
        """The numbers of the existing segments.

        Also delete new versions of segments that have not replaced them yet.
        """
        names = self.files.disk.list(self.directory)
        for name in names:
            useless = name.endswith(".hint") and f"{name.removesuffix('.hint')}.log" not in names
            if useless or name.endswith((".new", ".pack")):
                self.files.disk.remove(f"{self.directory}/{name}")
        return [int(name[:8], 16) for name in names if len(name) == 12 and name.endswith(".log")]

    def read(self, segment: Segment) -> bytes:
        """All bytes of a segment."""
        descriptor = self.files.descriptor(segment.path)
        if not segment.size:
            segment.size = self.files.disk.size(descriptor)
        return self.files.disk.read(descriptor, segment.size, 0)

    def apply_hint(self, segment: Segment) -> bool:
        """Apply the hint of a segment instead of its entries; return whether that was possible.

        Hints are valid up to the first segment without one: later subject numbers may differ.
        """
        contents = self.contents
        subjects = self._subjects
        hint = read_hint(self.files.disk, segment.path) if subjects is not None else None
        if subjects is None or hint is None or contents.entry not in (0, hint.first_entry):
            return False
        subjects.update(hint.subjects)
        contents.segments[segment.number] = segment
        segment.size = self.files.disk.size(self.files.descriptor(segment.path))
        segment.last_number, segment.first_entry = hint.last_number, hint.first_entry
        segment.base, segment.last_seq = contents.index.last_seq, hint.last_seq
        for _, record in records.undamaged(hint.removals, 0, self.salt):
            contents.remove(record, contents.index.drop)
        contents.index.put_in(hint, segment.number)
        contents.lost.update(hint.lost)
        contents.entry = hint.end_entry
        segment.hinted = True
        return True

    def end_hints(self) -> bool:
        """Finish reading hints before the first segment without one; return if they were valid."""
        subjects, self._subjects = self._subjects, None
        return subjects is None or self.contents.index.learn_subjects(subjects, self._read_subject)

    def _read_subject(self, place: int, size: int) -> bytes:
        segment = self.contents.segments[segment_of(place)]
        size += records.UNCOUNTED
        data = self.files.read(segment.path, size, offset_of(place), segment.size)
        record = records.read_record(data, 0, self.salt)
        return b"" if record is None else record.subject

    def forget_hint(self, segment: Segment) -> None:
        """Delete the hint of a segment, so that the next start does not use an outdated one."""
        with contextlib.suppress(FileNotFoundError):
            self.files.disk.remove(hint_path(segment.path))

    def apply(self, segment: Segment, data: bytes, later: list[Segment]) -> bool:
        """Apply the entries of a segment; return whether to continue with the next one."""
        contents = self.contents
        header = records.parse_header(data)
        complete = header is None or not header.end_entry
        first_entry = contents.entry
        if header is None or header.first_entry < contents.entry:
            at = self._pass_damage(segment, data, 0, later)
        else:
            if header.version > records.VERSION or header.checksum != records.CRC32:
                raise StoreFailed(f"{segment.path} was written by a newer version of this server")
            if contents.entry and header.first_entry > contents.entry:
                if self._ended_before(segment, data, later):
                    return False
                contents.missing += header.first_entry - contents.entry
            first_entry = contents.entry = header.first_entry
            segment.last_number = header.last_number
            at = records.HEADER_SIZE
        segment.first_entry = first_entry
        segment.base, subjects = contents.index.last_seq, contents.index.subject_numbers
        segment.removals, segment.hinted = [], False
        # whether there is nothing but a part of the state with which a segment begins
        in_state, states = complete, 0
        while 0 <= at < len(data):
            start = at
            at = contents.apply_messages(data, at, place_at(segment.number, 0), self.salt)
            in_state &= at == start
            if at == len(data):
                break
            record = records.read_record(data, at, self.salt)
            if record is None and later and not data[at:].strip(b"\0"):
                self._shorten(segment, at)
                break
            if record is None or (complete and record.entry != contents.entry & _ENTRY_BITS):
                at = self._pass_damage(segment, data, at, later)
                in_state &= at < 0
                continue
            size = records.record_size(data, at)
            if record.kind == records.GROUP and self._cut_group(segment, data, at, record, later):
                at = -1
                break
            if record.kind in (records.REMOVED, records.ERASED):
                segment.removals.append(at)
            states += record.kind == records.STREAM
            in_state &= states < 2 and record.kind in records.STATE
            contents.apply(record, place_at(segment.number, at), size - records.UNCOUNTED)
            at += size
            contents.entry += 1
        if header is not None and header.end_entry:
            contents.entry = header.end_entry
        contents.index.seal(segment.number)
        segment.last_seq = contents.index.last_seq
        segment.subjects = range(subjects + 1, contents.index.subject_numbers + 1)
        if (at < 0 and contents.entry == first_entry) or (
            # Only older segments contain the rest, which would be lost together with them.
            in_state and (at < 0 or not later) and len(contents.segments) > 1
        ):
            contents.entry = first_entry
            self._remove(segment)
        return at >= 0

    def _shorten(self, segment: Segment, size: int) -> None:
        """Remove zeros behind the entries: the server stopped before it could do that.

        If entries are missing, the first entry of the next segment shows it.
        """
        segment.size = size
        self.files.disk.truncate(self.files.descriptor(segment.path), size)

    def _ended_before(self, segment: Segment, data: bytes, later: list[Segment]) -> bool:
        """Whether the log ends before this segment, as entries between both are missing."""
        self._read_synced(segment, records.undamaged(data, 0, self.salt))
        self._read_synced_from(later)
        del self.contents.segments[segment.number]
        previous = self.contents.segments[max(self.contents.segments)]
        if place_at(previous.number, previous.size) < self.synced:
            self.contents.segments[segment.number] = segment
            return False
        self._cut(previous, b"", previous.size, False, [segment, *later])
        return True

    def _cut_group(
        self, segment: Segment, data: bytes, at: int, group: Record, later: list[Segment]
    ) -> bool:
        """Truncate the log before a group if it ends within that group; return whether it does.

        :param group: the entry at the offset ``at``, with the size and checksum of the next ones.
        """
        start = at + records.FIXED
        end = start + group.time
        if end <= len(data) and crc32(memoryview(data)[start:end]) == group.seq:
            return False
        # the text of removed messages may have been overwritten
        number = self.contents.entry + 1
        while start < end:
            record = records.read_record(data, start, self.salt)
            if record is None or record.entry != number & _ENTRY_BITS:
                break
            start += records.record_size(data, start)
            number += 1
        else:
            return False
        found = self._undamaged(segment, data, start, later)
        if place_at(segment.number, at) < self.synced:
            return False
        self._cut(segment, data, at, bool(found), later)
        return True

    def _undamaged(
        self, segment: Segment, data: bytes, at: int, later: list[Segment]
    ) -> list[tuple[int, Record]]:
        """The undamaged entries after damage; also read from them how much was on disk."""
        found = [
            (offset, record)
            for offset, record in records.undamaged(data, at, self.salt)
            if _distance(self.contents.entry, record.entry) < 2**31
        ]
        self._read_synced(segment, found)
        self._read_synced_from(later)
        return found

    def _pass_damage(self, segment: Segment, data: bytes, at: int, later: list[Segment]) -> int:
        """Handle damage; return the offset to continue at, or -1 if the log ends there."""
        contents = self.contents
        found = self._undamaged(segment, data, at, later)
        if contents.name or later or records.parse_header(data) or not data.strip(b"\0"):
            if place_at(segment.number, at) >= self.synced:
                self._cut(segment, data, at, bool(found), later)
                return -1
        elif not found:
            # without a valid header or any entry this may not be a log: leave the file as it is
            return len(data)
        self._log.error(
            "{path} is damaged at {offset}; the messages there are lost",
            path=segment.path,
            offset=at,
        )
        contents.consumers.damaged()
        if not found:
            contents.missing += 1
            return len(data)
        offset, record = found[0]
        distance = _distance(contents.entry, record.entry)
        contents.missing += distance
        contents.entry += distance
        return offset

    def _read_synced_from(self, later: list[Segment]) -> None:
        if not self._synced_read:
            self._synced_read = True
            for other in later:
                self._read_synced(other, records.undamaged(self.read(other), 0, self.salt))

    def _read_synced(self, segment: Segment, entries: Iterable[tuple[int, Record]]) -> None:
        for offset, record in entries:
            if record.kind == records.SYNCED:
                self.synced = max(self.synced, place_at(record.seq, record.time))
            elif record.flags & records.ALL_SYNCED:
                self.synced = max(self.synced, place_at(segment.number, offset))

    def _remove(self, segment: Segment) -> None:
        """Delete the last segment, as its first entries were never on disk."""
        self.files.forget(segment.path)
        self.files.disk.remove(segment.path)
        self.files.disk.sync_directory(self.directory)
        del self.contents.segments[segment.number]

    def _cut(
        self, segment: Segment, data: bytes, at: int, keep: bool, later: list[Segment]
    ) -> None:
        """Truncate the log, and keep a copy of undamaged entries."""
        disk = self.files.disk
        if keep:
            path = f"{self.directory}/cut-{segment.number:08x}-{at:08x}"
            copy = disk.open(path, create=path.rpartition("/")[2] not in disk.list(self.directory))
            disk.write(copy, data[at:], 0)
            disk.sync(copy)
            disk.close(copy)
            self._log.warn("the end of {path} is damaged; see {copy}", path=segment.path, copy=path)
        for other in reversed(later):
            self.files.forget(other.path)
            disk.rename(other.path, f"{self.directory}/cut-{other.number:08x}")
        if keep or later:
            # a later segment must not reappear after new entries were written before it
            disk.sync_directory(self.directory)
        segment.size = at
        descriptor = self.files.descriptor(segment.path)
        disk.truncate(descriptor, at)
        disk.sync(descriptor)


def unsynced(contents: Contents) -> list[Segment]:
    """The segments with an end that may not be on disk."""
    ends = {place_at(each.number, each.size): each for each in contents.segments.values()}
    return [
        segment
        for end, segment in ends.items()
        if not segment.hinted and end > contents.synced and end != contents.marked
    ]


def write_again(files: OpenFiles, contents: Contents) -> None:
    """Write the end of a log again that may not be on disk.

    When a sync has failed, the system still has the data in its cache, but later syncs ignore it.

    :raises OSError: a file cannot be read or written.
    """
    for segment in unsynced(contents):
        start = offset_of(contents.synced) if segment_of(contents.synced) == segment.number else 0
        descriptor = files.descriptor(segment.path)
        files.disk.write_again(descriptor, start, segment.size)


def _distance(entry: int, low: int) -> int:
    """How many entries lie between two numbers, the second one given by its lower 32 bits."""
    return (low - entry) & _ENTRY_BITS


def read_log(
    files: OpenFiles,
    directory: str,
    stream_id: bytes,
    segments: list[Segment] | None = None,
    synced: int = 0,
    hints: bool = True,
) -> Contents:
    """Read the log in a directory.

    :param segments: the segments of the log with their sizes, if known.
    :param synced: the place up to which the log is known to have been on disk.
    :param hints: whether to use hints instead of reading their segments.
    :raises OSError: a file cannot be read.
    :raises StoreFailed: the log has another format.
    """
    reader = _Reader(files, directory, crc32(stream_id), synced)
    given = segments
    if segments is None:
        segments = [
            Segment(number, f"{directory}/{segment_name(number)}") for number in reader.numbers()
        ]
    replaced = 0
    for at, segment in enumerate(segments):
        if segment.number <= replaced:
            remove_segments(files.disk, directory, [segment.path])
            continue
        later = segments[at + 1 :]
        if not (hints and later and reader.apply_hint(segment)):
            if not reader.end_hints():
                return read_log(files, directory, stream_id, given, synced, hints=False)
            if later:
                reader.forget_hint(segment)
            data = reader.read(segment)
            reader.contents.segments[segment.number] = segment
            if not reader.apply(segment, data, later):
                break
        replaced = segment.last_number
    contents = reader.contents
    if contents.lacks_state or contents.index.has_old_numbers:
        # old numbers remain if an entry that removes messages was lost
        return read_log(files, directory, stream_id, given, synced, hints=False)
    contents.finish()
    return contents
