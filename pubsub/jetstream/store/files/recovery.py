"""Reads the log of a stream after a restart, and handles damage.

**Damage** is anything but an undamaged entry with the expected number, and an end before the one in
the ``manifest``. That and some entries (``SYNCED``) record how much of the log was on disk.

- Damage after that place is the end of the log if a crash can explain it (see ``torn``): no commit
  that depends on it has succeeded. The log is truncated there. If that removes undamaged entries, a
  copy of them stays beside the log.
- Other damage is left as it is. Reading continues at the next undamaged entry, and the sequences
  of the messages in between are reported as lost. After damage at the end, the log continues in a
  new segment, so that each later start finds the same loss.

``damage`` has the decision about each fault, and ``replay`` applies the undamaged entries. This is
one file because what damage means depends on all that was read before it, and on the manifest.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.damage import Fault, FileFindings, Finding
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.hints import HintedSubjects, hint_path, read_hint
from pubsub.jetstream.store.files.log import (
    NUMBER,
    Segment,
    number_in,
    remove_segments,
    segment_name,
)
from pubsub.jetstream.store.files.placed import offset_of, place_at, segment_of
from pubsub.jetstream.store.files.ranges import SequenceRanges
from pubsub.jetstream.store.files.replay import Contents
from pubsub.jetstream.store.files.torn import one_bit_away

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import OpenFiles
    from pubsub.jetstream.store.files.manifest import KnownStream
    from pubsub.jetstream.store.files.records import Header, Record

__all__ = ["Evidence", "read_log", "unsynced", "write_again"]

#: The files in the directory of a stream: a segment, its hint, its new versions, the list of
#: entries that are being erased, and what was cut.
_OWN = re.compile(rf"{NUMBER}\.(log|hint|new|pack|erase)|cut-{NUMBER}.*")
#: The number of damaged places that are named for one segment.
_MOST_FINDINGS = 20


class Evidence(NamedTuple):
    """What other files say about a log.

    :ivar known: its entry in the manifest.
    :ivar closed: whether the store was closed, so that no write was interrupted.
    :ivar got_damage: whether a journal has written damaged bytes of a confirmed write to it.
    """

    known: KnownStream | None = None
    closed: bool = False
    got_damage: bool = False


class _Reader:
    """Applies the segments of one log to a :class:`Contents`."""

    def __init__(
        self,
        files: OpenFiles,
        directory: str,
        stream_id: bytes,
        synced: int,
        evidence: Evidence,
        findings: FileFindings,
    ) -> None:
        assert isinstance(files.disk, FramedDisk)
        self.files, self._disk = files, files.disk
        self.directory = directory
        self.stream_id = stream_id
        self.salt = crc32(stream_id)
        self.evidence = evidence
        self.synced = max(synced, evidence.known.end if evidence.known else 0)
        self.findings = findings
        self.contents = Contents()
        #: files with the name of a segment that contain nothing of this log
        self.foreign: list[Segment] = []
        #: the faults that cost entries, each with the last sequence before it
        self._damage: dict[Finding, int] = {}
        self._findings_in_segment = 0
        #: where damage begins that reaches the end of the last segment that was read, and how many
        #: messages may be in it
        self._damaged_end: tuple[int, int] | None = None
        self._hinted_loss = ""
        self._has_hints = self._hints_are_outdated = False
        #: the segments that were searched for records of syncs, and from which offset on
        self._searched: dict[int, int] = {}
        #: the subjects from hints, as long as every segment so far had a hint
        self._subjects: HintedSubjects | None = HintedSubjects(files.disk)

    def find_segments(self) -> list[Segment]:
        """The existing segments.

        Also delete new versions of segments that have not replaced them yet.

        :raises StoreFailed: a segment has a newer format. Then nothing was changed.
        """
        names: list[str] = []
        found: dict[int, Segment] = {}
        for name in sorted(self.files.disk.list(self.directory), key=len):
            path = f"{self.directory}/{name}"
            if not _OWN.fullmatch(name) or self.files.disk.is_directory(path):
                self.findings.add(Fault.STRAY, path)
                continue
            names.append(name)
            if name.endswith(".log"):
                segment = Segment(number_in(name), path)
                start = self.files.disk.read(self.files.descriptor(path), records.HEADER_SIZE, 0)
                header = records.parse_header(start)
                if header and (header.version > records.NEWEST or header.checksum != records.CRC32):
                    self.findings.add(Fault.SEGMENT_NEWER, path)
                is_own = header is None or header.is_of(self.stream_id, segment.number)
                if not is_own or found.setdefault(segment.key, segment) is not segment:
                    self.foreign.append(segment)
        logs = {segment_name(each.number) for each in found.values()}
        for name in names if found else ():
            useless = name.endswith(".hint") and f"{name.removesuffix('.hint')}.log" not in logs
            if useless or name.endswith((".new", ".pack")):
                self.files.disk.remove(f"{self.directory}/{name}")
        return [*found.values()]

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
        # hints are not synced, so a crash can tear them
        findings = self.findings if self.evidence.closed else None
        hint = read_hint(self.files.disk, segment.path, findings) if subjects is not None else None
        if subjects is None or hint is None or contents.entry not in (0, hint.first_entry):
            return False
        subjects.add(segment.path, hint.subjects)
        segment.pages, segment.has_old_hint = hint.pages, hint.is_old
        contents.begin_segment(segment)
        segment.size = self.files.disk.size(self.files.descriptor(segment.path))
        segment.last_number, segment.first_entry = hint.last_number, hint.first_entry
        segment.base, segment.last_seq = contents.index.last_seq, hint.last_seq
        contents.drop_all(hint.removals, self.salt)
        contents.index.put_in(hint, segment.key)
        for seq in hint.lost:
            contents.losses.lost.add(seq, seq)
            self._hinted_loss = segment.path
        contents.entry = hint.end_entry
        segment.hinted = self._has_hints = True
        return True

    def end_hints(self) -> bool:
        """Finish reading hints before the first segment without one; return if they were valid."""
        subjects, self._subjects = self._subjects, None
        return subjects is None or self.contents.index.learn_subjects(subjects, self._read_subject)

    def _read_subject(self, place: int, size: int) -> bytes:
        """The subject of a message; ``b""`` if the message is damaged."""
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
        self._findings_in_segment = 0
        header = records.parse_header(data) or self._mend_header(segment, data)
        if header is None and self._is_foreign(segment, data, later):
            self.foreign.append(contents.segments.pop(segment.key))
            # nothing counts in a log whose very first write is incomplete
            return bool(contents.segments or self.synced or segment.number != 1)
        first_entry = contents.entry
        if header and header.first_entry < first_entry and self._has_hints:
            # the last hint is from a time when this segment was missing
            self._hints_are_outdated = True
            return False
        if header is None or header.first_entry < contents.entry:
            at = self._pass_damage(segment, data, 0, later)
        else:
            if contents.entry and header.first_entry > contents.entry:
                if not contents.missing and self._ended_before(segment, data, later):
                    return False
                self._report_gap(segment.number, place_at(segment.number, 0))
                contents.missing += header.first_entry - contents.entry
            first_entry = contents.entry = header.first_entry
            segment.last_number = header.last_number
            at, self._damaged_end = records.HEADER_SIZE, None
        segment.first_entry = first_entry
        segment.base, subjects = contents.index.last_seq, contents.index.subject_numbers
        segment.removals, segment.hinted, segment.pages = [], False, None
        at, in_state = self._apply_entries(segment, data, at, later, header)
        if header is not None and header.end_entry:
            contents.entry = header.end_entry
        contents.index.seal(segment.key)
        segment.last_seq = contents.index.last_seq
        segment.subjects = range(subjects + 1, contents.index.subject_numbers + 1)
        if (at < 0 and contents.entry == first_entry) or (
            # Only older segments contain the rest, which would be lost together with them.
            in_state and (at < 0 or not later) and len(contents.segments) > 1
        ):
            contents.entry = first_entry
            self._remove(segment)
        return at >= 0

    def _apply_entries(
        self, segment: Segment, data: bytes, at: int, later: list[Segment], header: Header | None
    ) -> tuple[int, bool]:
        """Apply the entries from an offset on.

        :return: -1 if the log was truncated; whether there is nothing but a part of the state with
            which a segment begins.
        """
        contents = self.contents
        complete = header is None or not header.end_entry
        in_state, states = complete and not contents.missing, 0
        record, place = None, place_at(segment.key, 0)
        while 0 <= at < len(data):
            start = at
            at = contents.apply_messages(data, at, place, self.salt, not complete)
            in_state &= at == start
            record = records.read_record(data, at, self.salt)
            if at == len(data):
                break
            if record is None and later and complete and not data[at:].strip(b"\0"):
                self._shorten(segment, at)
                break
            if record is None or (complete and record.entry != contents.entry & records.ENTRY_BITS):
                at = self._pass_damage(segment, data, at, later)
                in_state &= at < 0
                continue
            size = records.record_size(data, at)
            if record.kind == records.GROUP and self._cut_group(segment, data, at, record, later):
                return -1, in_state
            if record.kind in (records.REMOVED, records.ERASED):
                segment.removals.append(at)
            states += record.kind == records.STREAM
            in_state &= states < 2 and record.kind in records.STATE
            contents.apply(record, place + at, size - records.UNCOUNTED)
            at += size
        needs_end = not complete and header and header.version >= records.JOINED and at >= 0
        if needs_end and not self._damaged_end and not (record and records.ends_joined(record)):
            self._report(Fault.SEGMENT_CUT, segment.path, place_at(segment.number, at))
            contents.missing += 1
        return at, in_state

    def _mend_header(self, segment: Segment, data: bytes) -> Header | None:
        """Decode a header with one changed bit: without it, a joined segment is hard to read."""
        headers = map(records.parse_header, one_bit_away(data[: records.HEADER_SIZE]))
        header = next(filter(None, headers), None)
        if header is None or not header.is_of(self.stream_id, segment.number):
            return None
        self._report(Fault.SEGMENT_DAMAGED, segment.path, place_at(segment.number, 0), 0)
        return header

    def _is_foreign(self, segment: Segment, data: bytes, later: list[Segment]) -> bool:
        """Whether a file without a header has no entry either, and is not just unwritten."""
        if self._next_entry(data, 0) is not None:
            return False
        return self._was_synced(segment, data, 0, later) or bool(data.strip(b"\0"))

    def _report(self, fault: Fault, path: str, place: int, detail: object = "") -> None:
        """Note a fault that may cost entries."""
        self._damage[Finding(fault, path, detail, place)] = self.contents.index.last_seq

    def _before(self, number: int) -> Segment:
        """The last segment with a lower number."""
        return next(
            each for each in reversed(self.contents.segments.values()) if each.number < number
        )

    def _report_gap(self, number: int, place: int) -> None:
        """Note that the entries up to the segment with a number are missing."""
        previous = self._before(number)
        self.contents.consumers.damaged()
        if previous.last_number + 1 < number:
            path = f"{self.directory}/{segment_name(previous.last_number + 1)}"
            self._report(Fault.SEGMENT_MISSING, path, place)
        elif not self.contents.missing:
            self._report(Fault.SEGMENT_CUT, previous.path, place)

    def _shorten(self, segment: Segment, size: int) -> None:
        """Remove zeros behind the entries: the server stopped before it could do that.

        If entries are missing, the first entry of the next segment shows it.
        """
        segment.size = size
        self.files.disk.truncate(self.files.descriptor(segment.path), size)

    def _ended_before(self, segment: Segment, data: bytes, later: list[Segment]) -> bool:
        """Whether the log ends before this segment, as entries between both are missing."""
        previous = self._before(segment.number)
        end = place_at(previous.number, previous.size)
        if end >= self.synced:
            self._search(segment, data, 0, later)
        if end < self.synced:
            return False
        del self.contents.segments[segment.key]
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
            if record is None or record.entry != number & records.ENTRY_BITS:
                break
            start += records.record_size(data, start)
            number += 1
        else:
            return False
        if self._was_synced(segment, data, at, later):
            return False
        if end <= len(data) and not self._may_be_torn(segment, start, end, is_last=False):
            return False
        self._cut(segment, data, at, self._next_entry(data, start) is not None, later)
        return True

    def _next_entry(self, data: bytes, at: int) -> tuple[int, Record] | None:
        """The first undamaged entry from an offset on that does not precede the expected one."""
        entry = self.contents.entry
        for offset, record in records.undamaged(data, at, self.salt):
            if not entry or _distance(entry, record.entry) < 2**31:
                return offset, record
        return None

    def _pass_damage(self, segment: Segment, data: bytes, at: int, later: list[Segment]) -> int:
        """Handle damage; return the offset to continue at, or -1 if the log ends there."""
        contents = self.contents
        found = self._next_entry(data, at)
        # a log without a name is not changed, unless a crash may have interrupted its creation
        may_end = contents.name or self._may_be_new(segment, data, later) or not data.strip(b"\0")
        if may_end and self._is_end(segment, data, at, found, later):
            is_junk = self.evidence.closed and bool(data[at:].strip(b"\0"))
            self._cut(segment, data, at, found is not None or is_junk, later)
            return -1
        self._findings_in_segment += 1
        if self._findings_in_segment <= _MOST_FINDINGS:
            self._report(Fault.SEGMENT_DAMAGED, segment.path, place_at(segment.number, at), at)
        if found is None or not self._are_messages(data, at, *found):
            contents.consumers.damaged()
        if found is None:
            contents.missing += 1
            self._damaged_end = place_at(segment.number, at), self._most_messages(data, at)
            return len(data)
        offset, record = found
        distance = _distance(contents.entry, record.entry)
        contents.missing += distance
        contents.entry += distance
        self._damaged_end = None
        return offset

    def _may_be_new(self, segment: Segment, data: bytes, later: list[Segment]) -> bool:
        """Whether a crash can explain a log without its first entries."""
        if self.evidence.closed:
            return False
        if later or records.parse_header(data):
            return True
        # before the first sync, any sector can reach the disk ahead of the header
        is_first = segment.number == 1
        return is_first and self._may_be_torn(segment, 0, records.HEADER_SIZE, is_last=False)

    def _are_messages(self, data: bytes, at: int, end: int, following: Record) -> bool:
        """Whether the damaged entries between two offsets still show that they were messages."""
        entry, seq = self.contents.entry, self.contents.index.last_seq
        while at + records.FIXED <= end:
            length, _, kind, _, _, number, given, _ = records.unpack_record(data, at)
            is_next = number == entry & records.ENTRY_BITS and given > seq
            if kind != records.MESSAGE or not is_next or length < records.FIXED:
                return False
            at, entry, seq = at + length, entry + 1, given
        return at == end and following.entry == entry & records.ENTRY_BITS

    def _is_end(
        self,
        segment: Segment,
        data: bytes,
        at: int,
        found: tuple[int, Record] | None,
        later: list[Segment],
    ) -> bool:
        """Whether no confirmed commit depends on damaged bytes.

        :param found: the next undamaged entry in the segment.
        """
        if self._was_synced(segment, data, at, later):
            return False
        if found is not None:
            return not self.evidence.got_damage and (
                self._may_be_torn(segment, at, found[0], is_last=False)
            )
        if (self.evidence.closed and self.evidence.known) or not data[at:].strip(b"\0"):
            return True
        if self.evidence.got_damage:
            return False
        if self._begins_entry(data, at):
            end = at + records.record_size(data, at)
            return end > len(data) or self._may_be_torn(segment, at, end, is_last=True)
        # only a frame shows how long it should be without that
        is_plain = self._disk.is_plain(segment.path)
        return is_plain or self._may_be_torn(segment, at, len(data), is_last=True)

    def _begins_entry(self, data: bytes, at: int) -> bool:
        """Whether damaged bytes begin like the expected entry."""
        if len(data) - at < records.FIXED:
            return False
        length, _, _, _, _, entry, _, _ = records.unpack_record(data, at)
        return bool(length >= records.FIXED and entry == self.contents.entry & records.ENTRY_BITS)

    def _most_messages(self, data: bytes, at: int) -> int:
        """How many messages can be in the damaged end of a segment."""
        size = len(data[at:].rstrip(b"\0"))
        if self._begins_entry(data, at) and size <= records.record_size(data, at):
            _, _, kind, _, _, _, seq, _ = records.unpack_record(data, at)
            is_mark = kind == records.SYNCED and size <= records.FIXED + 8
            is_next = not is_mark and seq == self.contents.index.last_seq + 1
            return int(kind == records.MESSAGE or is_next)
        return -(-size // records.FIXED)

    def _may_be_torn(self, segment: Segment, start: int, end: int, *, is_last: bool) -> bool:
        descriptor = self.files.descriptor(segment.path)
        return self._disk.may_be_torn(descriptor, start, end, is_last=is_last)

    def _was_synced(self, segment: Segment, data: bytes, at: int, later: list[Segment]) -> bool:
        """Whether the manifest or any entry says that an offset was on disk."""
        if place_at(segment.number, at) >= self.synced:
            self._search(segment, data, at, later)
        return place_at(segment.number, at) < self.synced

    def _search(self, segment: Segment, data: bytes, at: int, later: list[Segment]) -> None:
        """Read from the entries after an offset and in the later segments how much was on disk.
        An earlier entry knows nothing about that offset."""
        for each in (segment, *later):
            start = at if each is segment else 0
            if start < self._searched.get(each.number, start + 1):
                self._searched[each.number] = start
                entries = records.undamaged(
                    data if each is segment else self.read(each), start, self.salt
                )
                self._read_synced(each, entries)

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
        del self.contents.segments[segment.key]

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
            self.findings.add(Fault.SEGMENT_TORN, segment.path, path)
        elif size := len(data[at:].rstrip(b"\0")):
            # corruption can look the same, see ``torn``
            text = f"{size} bytes at {at}, after sequence {self.contents.index.last_seq},"
            self.findings.add(Fault.SEGMENT_INCOMPLETE, segment.path, text)
        for other in reversed(later):
            self.findings.add(Fault.SEGMENT_TORN, segment.path, self._rename(other))
        if keep or later:
            # a later segment must not reappear after new entries were written before it
            disk.sync_directory(self.directory)
        segment.size = at
        descriptor = self.files.descriptor(segment.path)
        disk.truncate(descriptor, at)
        disk.sync(descriptor)

    def _rename(self, segment: Segment) -> str:
        """Take a file out of the log; return its new path."""
        names, name = self.files.disk.list(self.directory), f"cut-{segment.number:08x}"
        while name in names:
            name += "+"
        self.files.forget(segment.path)
        self.forget_hint(segment)
        self.files.disk.rename(segment.path, f"{self.directory}/{name}")
        return f"{self.directory}/{name}"

    # after the last segment

    @property
    def needs_segments(self) -> bool:
        """Whether the hints that were read are not enough, as later entries are lost."""
        contents = self.contents
        if not self._has_hints or self._hints_are_outdated:
            return self._has_hints
        if contents.lacks_state or (self._damage and not contents.consumers.had_checkpoint):
            return True
        # old numbers remain if an entry that removes messages was lost
        return contents.index.has_old_numbers or self._may_lack_start

    @property
    def _may_lack_start(self) -> bool:
        """Whether the first message of the stream is neither there nor known to be lost."""
        contents, known = self.contents, self.evidence.known
        first = contents.floor
        if not contents.floor_exists or first in contents.index or first in contents.losses.lost:
            return False
        return known is None or first not in SequenceRanges(known.description.lost)

    def cut_entry(self) -> bool:
        """Truncate the log of a replica after its last position, if a crash has left only a part
        of what follows; return whether it has. The state has that part, and must be read again."""
        contents = self.contents
        if not contents.position.standing.group or contents.missing or not contents.segments:
            return False
        last = contents.last_segment
        end = max(contents.position.end, place_at(last.number, records.HEADER_SIZE))
        if end >= place_at(last.number, last.size) or not contents.position.end:
            return False
        if self._was_synced(last, self.read(last), offset_of(end), []):
            return False
        if any(finding.place >= end for finding in self._damage):
            return False
        self._cut(last, b"", offset_of(end), False, [])
        return True

    def finish(self) -> None:
        """Complete the state, and compare it with the manifest."""
        contents, known = self.contents, self.evidence.known
        if not contents.segments:
            return
        last = contents.last_segment
        contents.index.live.pop(last.key, None)
        if self._may_lack_start and contents.floor <= contents.base:
            # segments are deleted only when the floor has passed their messages
            number = min(each.number for each in contents.segments.values())
            path = f"{self.directory}/{segment_name(number - 1)}"
            self._damage[Finding(Fault.SEGMENT_MISSING, path, "", place_at(number, 0))] = 0
            contents.losses.lost.add(contents.floor, contents.base)
        self._check_end(last)
        if known is not None:
            self._check_state(known, last)
        contents.losses.lost.discard(0, contents.floor - 1)
        self._collect_losses()

    def _check_end(self, last: Segment) -> None:
        """Find the sequences that are lost at the end of the log."""
        contents, (known, closed, _) = self.contents, self.evidence
        end = place_at(last.number, last.size)
        damaged_from, most = self._damaged_end or (end, 0)
        last_seq, entry = contents.index.last_seq + most, contents.entry + max(most, 1)
        number = last.last_number
        if known is not None and damaged_from < known.end:
            if end < known.end:
                self._report_gap(segment_of(known.end) + 1, end)
                # the manifest is not written for each commit
                contents.has_unknown_end = not closed
            is_all = closed or end <= known.end
            last_seq = known.last_seq if is_all else max(known.last_seq, last_seq)
            entry = max(known.entry, contents.entry + 1) if is_all else max(known.entry, entry)
            number = max(number, segment_of(known.end))
            if closed:
                contents.floor = max(contents.floor, known.first_seq)
        elif not contents.missing:
            return
        if contents.position.standing.group:
            # all of this follows its position, so the entries of the group bring it again
            last_seq = contents.index.last_seq
        contents.lose_up_to(last_seq)
        contents.entry, contents.new_segment = entry, number + 1

    def _check_state(self, known: KnownStream, last: Segment) -> None:
        """Take the configuration from the manifest if damage has cost the latest one."""
        contents, description = self.contents, known.description
        is_doubted = any(each.place >= contents.state_place for each in self._damage)
        is_outdated = is_doubted and known.end > contents.state_place
        if not contents.name or (is_outdated and contents.config != description.config):
            if not contents.name:
                contents.floor = max(contents.floor, known.first_seq)
            contents.account, contents.name, contents.created, contents.config = description[:4]
            contents.new_segment = max(contents.new_segment, last.last_number + 1)

    def _collect_losses(self) -> None:
        """Add the losses from earlier starts, and report the damage that is not acknowledged."""
        losses, known = self.contents.losses, self.evidence.known
        acknowledged = known.description.acknowledged if known and not losses.lost else 0
        if known is not None and known.description.damage:
            earlier = known.description
            remaining = [each for each in earlier.lost if not self._is_restored(*each)]
            for first, last in remaining:
                losses.lost.add(first, last)
            if remaining or not earlier.lost:
                losses.add(earlier.damage, earlier.damaged_seq)
        for finding, seq in self._damage.items():
            if finding.place >= acknowledged:
                self.findings.add(*finding)
                losses.add(finding.text, seq)
        if losses.lost:
            text = Finding(Fault.SEGMENT_DAMAGED, self._hinted_loss, "some place").text
            losses.add(text, losses.lost.pairs()[-1][1])

    def _is_restored(self, first: int, last: int) -> bool:
        """Whether lost messages can be read again. Hints still have those that were found to be
        damaged later; remove them from the index."""
        index, readable = self.contents.index, False
        seq = index.next_seq(None, first)
        while 0 < seq <= last:
            place = index.place_of(seq)
            is_hinted = self.contents.segments[segment_of(place)].hinted
            if not is_hinted or self._read_subject(place, index.size_at(seq)):
                readable = True
            else:
                index.remove(seq)
                self.contents.losses.lost.add(seq, seq)
                self._hinted_loss = self.contents.segments[segment_of(place)].path
            seq = index.next_seq(None, seq + 1)
        index.keep()
        return readable

    def remove_foreign(self) -> None:
        """Move files away whose names the log may need, once the stream is known to open."""
        for segment in self.foreign:
            self.findings.add(Fault.SEGMENT_FOREIGN, segment.path, self._rename(segment))
        if self.foreign:
            self.files.disk.sync_directory(self.directory)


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
    return (low - entry) & records.ENTRY_BITS


def read_log(
    files: OpenFiles,
    directory: str,
    stream_id: bytes,
    segments: list[Segment] | None = None,
    synced: int = 0,
    hints: bool = True,
    evidence: Evidence = Evidence(),  # noqa: B008  (it cannot be changed)
    findings: FileFindings | None = None,
) -> Contents:
    """Read the log in a directory. If it has no entry for the stream, the result has no name.

    :param segments: the segments of the log with their sizes, if known.
    :param synced: the place up to which the log is known to have been on disk.
    :param hints: whether to use hints instead of reading their segments.
    :param findings: gets the faults of the files.
    :raises OSError: a file cannot be read.
    :raises StoreFailed: the log has another format.
    """
    findings = findings or FileFindings()
    reader = _Reader(files, directory, stream_id, synced, evidence, findings)
    listed = reader.find_segments() if segments is None else segments
    contents, replaced, has_valid_hints = reader.contents, 0, True
    for at, segment in enumerate(listed):
        if segment.number <= replaced:
            files.forget(segment.path)
            remove_segments(files.disk, directory, [segment.path])
            continue
        later = listed[at + 1 :]
        if not (hints and later and reader.apply_hint(segment)):
            has_valid_hints = reader.end_hints()
            if not has_valid_hints:
                break
            if later:
                reader.forget_hint(segment)
            data = reader.read(segment)
            contents.begin_segment(segment)
            if not reader.apply(segment, data, later):
                break
        replaced = segment.last_number
    if not has_valid_hints or reader.needs_segments:
        return read_log(files, directory, stream_id, segments, synced, False, evidence, findings)
    if segments is None and reader.cut_entry():
        return read_log(files, directory, stream_id, segments, synced, hints, evidence, findings)
    reader.finish()
    contents.was_synced = reader.synced > 0
    if segments is None and contents.name and contents.segments:
        reader.remove_foreign()
    return contents
