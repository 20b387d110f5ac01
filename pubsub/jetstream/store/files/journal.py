"""A journal: one file for the small writes of many streams.

A disk needs almost twice as long to sync two files as one, so that many streams with small changes
would wait for each other. Instead, their writes are copied to the journal, and only this file is
synced. Their own files are written and synced later; then the journal is removed. After a crash,
missing data in the files of the streams is restored from the journal.

The file begins with ``MAGIC``. Each write has a header of 24 bytes: length of the data, CRC-32 of
the rest of the header and of the data, ID of the stream, key of the segment, and offset. Zeros
may follow the last write.

Each sync but the first begins with a write without data, a *mark*. It shows that all before it was
on disk, and its offset is the size that the file had on disk then. Damage costs only the write that
it hits: if possible, even that one is replayed, and the checksums of the log find the wrong entry.

An empty file beside the directory, its *witness*, shows that a journal must exist.
"""

from __future__ import annotations

import contextlib
import errno
import re
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from pubsub.jetstream.store.files import io, records
from pubsub.jetstream.store.files.damage import Fault, FileFindings
from pubsub.jetstream.store.files.disk import sync_paths
from pubsub.jetstream.store.files.frames import is_complete
from pubsub.jetstream.store.files.log import NUMBER, key_of, number_in, segment_name
from pubsub.jetstream.store.files.pending import Write
from pubsub.jetstream.store.files.references import is_reference
from pubsub.jetstream.store.files.torn import may_be_torn, one_bit_away, sector_parts

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk

__all__ = [
    "Journal",
    "Replayed",
    "check_journals",
    "damaged_journals",
    "remove_journal",
    "replay_journals",
]

VERSION = 1
MAGIC = b"pubsub journal %d\n" % VERSION
_FORMAT = re.compile(rb"pubsub journal ([0-9]+)\n")
#: the names of journals; of those that are being overwritten; of those kept for their damage
_JOURNAL = re.compile(rf"{NUMBER}\.journal")
_ERASED = re.compile(rf"{NUMBER}\.journal\.erased")
_DAMAGED = re.compile(rf"{NUMBER}\.journal\.damaged-[0-9]+")
_SEGMENT = re.compile(rf"{NUMBER}\.log")
#: The size at which a new journal is started.
FULL = 16 * 1024 * 1024
#: The number of zeros that are written ahead, as a sync takes much longer if the file has grown.
_AHEAD = 256 * 1024

_lengths = struct.Struct("<II")
_head = struct.Struct("<8sII")
_HEAD = _lengths.size + _head.size
#: Matches the possible start of a write, which is never large, and the ID of its stream.
_candidate = re.compile(rb"(?s)(?=.{3}\x00.{4}(?!\x00{8})(.{8}))")


def _witness(path: str) -> str:
    """The path of the witness of a journal: ``journal-00000001`` for the first one."""
    directory, _, name = path.rpartition("/")
    return f"{directory}-{name.partition('.')[0]}"


def _remove_witness(disk: Disk, path: str) -> None:
    witness = _witness(path)
    with contextlib.suppress(FileNotFoundError):
        disk.remove(witness)
    # also if an earlier attempt has failed here
    disk.sync_directory(witness.rpartition("/")[0])


def _decode(data: bytes, at: int, head: bytes | None = None) -> Write | None:
    """The write at an offset; ``None`` if it is damaged.

    :param head: replaces its header.
    """
    head = data[at : at + _HEAD] if head is None else head
    if len(head) < _HEAD:
        return None
    length, found = _lengths.unpack_from(head)
    start = at + _HEAD
    if start + length > len(data):
        return None
    if crc32(memoryview(data)[start : start + length], crc32(head[_lengths.size :])) != found:
        return None
    stream_id, segment, offset = _head.unpack_from(head, _lengths.size)
    return Write(stream_id, segment, offset, data[start : start + length])


class Journal:
    """The active journal. It has one write in flight at most.

    :param directory: the directory of the journals.
    :ivar covered: the files that may need the journal after a crash.
    :ivar failed: whether the last write is not known to be on disk. A later mark would be wrong.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._number = 0
        #: its descriptor, once a thread has created the file
        self._opened: list[int] = []
        self.path = ""
        self.size = self._zeroed = self._last_write = self._zeroed_before = 0
        self.covered: dict[str, None] = {}
        self.failed = False

    def begin_write(self, writes: Sequence[Write], paths: Iterable[str]) -> list[io.Step]:
        """The steps that add writes, and make them durable.

        :param paths: the files that the writes belong to.
        """
        assert not self.failed
        self.failed = True
        parts: list[bytes | bytearray] = [] if self.size else [MAGIC]
        marks = [(*writes[0][:2], self._zeroed, b"")] if writes and self.size else []
        for stream_id, segment, offset, data in (*marks, *writes):
            head = _head.pack(stream_id, segment & records.NUMBER_BITS, offset)
            parts += (_lengths.pack(len(data), crc32(data, crc32(head))), head, data)
        size = self.size + sum(map(len, parts))
        self._zeroed_before = self._zeroed
        if size > self._zeroed:
            parts.append(bytes(_AHEAD))
            self._zeroed = size + _AHEAD
        offset = self._last_write = self.size
        self.size = size
        self.covered.update(dict.fromkeys(paths))
        if self._opened:
            (file,) = self._opened
            return [(io.WRITE, file, offset, b"".join(parts)), (io.SYNC, file, 0, None)]
        self._number += 1
        path = self.path = f"{self._directory}/{self._number:08x}.journal"
        return [
            (io.CREATE, path, 0, self._opened),
            (io.WRITE, path, 0, b"".join(parts)),
            (io.SYNC, path, 0, None),
            (io.SYNC_DIRECTORY, self._directory, 0, None),
            (io.CREATE, _witness(path), 0, None),
        ]

    def cancel_write(self) -> list[list[io.Step]]:
        """The ways to keep a replay from finding the last write, which has failed; the best first.

        One restores the zeros, so that a crash leaves at most a torn write. The other needs no
        write and no space, but the file seems cut by accident until it ends with zeros again.
        """
        if not self._opened:
            return []
        (file,), start, length = self._opened, self._last_write, self._zeroed_before
        zeros = bytes(min(self.size, length) - start)
        sync: io.Step = io.SYNC, file, 0, None
        return [
            [(io.WRITE, file, start, zeros), (io.TRUNCATE, file, length, None), sync],
            [(io.TRUNCATE, file, start, None), (io.TRUNCATE, file, start + _HEAD, None), sync],
        ]

    def end(self) -> tuple[str, list[str]]:
        """Close the journal; return its path, if it has a file, and the files that it covers."""
        found = self.path if self._opened else "", [*self.covered]
        if self._opened:
            self._disk.close(self._opened.pop())
        self.path = ""
        self.size = self._zeroed = 0
        self.covered = {}
        self.failed = False
        return found


def remove_journal(disk: Disk, path: str, erase: bool = False) -> None:
    """Remove a journal when the files that it covers were synced. Runs in a thread.

    :param erase: overwrite the journal first.
    """
    _remove_witness(disk, path)
    if erase:
        if not path.endswith(".erased"):
            # a journal with zeros in some places must not be replayed
            disk.rename(path, f"{path}.erased")
            path += ".erased"
            disk.sync_directory(path.rpartition("/")[0])
        descriptor = disk.open(path)
        try:
            disk.write(descriptor, bytes(disk.size(descriptor)), 0)
            disk.sync(descriptor)
        finally:
            disk.close(descriptor)
    disk.remove(path)
    disk.sync_directory(path.rpartition("/")[0])


def check_journals(disk: Disk, directory: str, findings: FileFindings) -> None:
    """Check the formats of the journals.

    :raises pubsub.store_interfaces.StoreFailed: one is of a newer version.
    """
    for name in filter(_JOURNAL.fullmatch, disk.list(directory)):
        named = _FORMAT.match(_read(disk, f"{directory}/{name}", 2 * len(MAGIC)))
        if named and int(named[1]) > VERSION:
            findings.add(Fault.JOURNAL_NEWER, f"{directory}/{name}", int(named[1]))


def damaged_journals(disk: Disk, directory: str) -> list[str]:
    """The paths of the journals that were kept, since writes in them are lost."""
    return [f"{directory}/{name}" for name in filter(_DAMAGED.fullmatch, disk.list(directory))]


def _read(disk: Disk, path: str, most: int | None = None) -> bytes:
    descriptor = disk.open(path)
    try:
        return disk.read(descriptor, most or disk.size(descriptor), 0)
    finally:
        disk.close(descriptor)


class Replayed(NamedTuple):
    """The damage that journals had.

    :ivar damaged: the IDs of the streams that got damaged bytes.
    :ivar is_incomplete: whether writes of unknown streams are lost.
    """

    damaged: frozenset[bytes] = frozenset()
    is_incomplete: bool = False


def replay_journals(
    disk: Disk, directory: str, streams: Mapping[bytes, str], findings: FileFindings | None = None
) -> Replayed:
    """Copy the writes from the journals to the files of the streams, and remove the journals. Those
    with lost writes are kept under another name.

    :param streams: the directories of the streams by ID.
    :raises OSError: the journals stay.
    """
    replay = _Replay(disk, streams, findings or FileFindings())
    whole: dict[str, bool] = {}
    parent, _, own = directory.rpartition("/")
    witnessed = {
        f"{name.rpartition('-')[2]}.journal"
        for name in disk.list(parent)
        if re.fullmatch(f"{own}-{NUMBER}", name)
    }
    for name in witnessed.difference(disk.list(directory)):
        # an empty journal takes its place, and is kept as a damaged one
        disk.close(disk.open(f"{directory}/{name}", create=True))
    for name in sorted(disk.list(directory), key=len):
        path = f"{directory}/{name}"
        if _JOURNAL.fullmatch(name):
            whole[path] = replay.replay(path, _read(disk, path), was_synced=name in witnessed)
        elif _ERASED.fullmatch(name):
            remove_journal(disk, path, erase=True)
        elif not _DAMAGED.fullmatch(name):
            replay.findings.add(Fault.STRAY, path)
    sync_paths(disk, replay.written)
    for path, is_whole in whole.items():
        _remove_witness(disk, path)
        if is_whole:
            disk.remove(path)
        else:
            kept = [int(each.rpartition("-")[2]) for each in damaged_journals(disk, directory)]
            disk.rename(path, f"{path}.damaged-{max(kept, default=0) + 1}")
    if whole:
        disk.sync_directory(directory)
    return Replayed(frozenset(replay.damaged), not all(whole.values()))


class _Replay:
    """Replays journals, one after the other."""

    def __init__(self, disk: Disk, streams: Mapping[bytes, str], findings: FileFindings) -> None:
        self._disk = disk
        self._streams = streams
        self.findings = findings
        self.written: dict[str, None] = {}
        self.damaged: set[bytes] = set()
        #: the numbers of the segments in each directory, by their keys
        self._numbers: dict[str, dict[int, int]] = {}

    def replay(self, path: str, data: bytes, *, was_synced: bool) -> bool:
        """Replay a journal; return whether that leaves no confirmed write unaccounted for.

        :param was_synced: whether its first writes are known to have been on disk.
        """
        parts = [*self._parts(path, data)]
        if was_synced and not parts:
            return False
        marks = [(at, write.offset) for at, _, write in parts if write and not write.data]
        confirmed, size = marks[-1] if marks else (len(MAGIC) + 1, _AHEAD) if was_synced else (0, 0)
        is_whole = len(data) >= size or self._declared_end(data, parts[-1][0]) + _HEAD <= len(data)
        if not data.startswith(MAGIC) and not may_be_torn(data[: len(MAGIC)], 0, is_last=False):
            self.findings.add(Fault.JOURNAL_WRITE_DAMAGED, path, 0)
            is_whole &= MAGIC.startswith(data) or any(write for _, _, write in parts)
        for at, end, write in parts:
            if write is not None:
                if write.data:
                    self._write(write, damaged=False)
                continue
            is_last = end == parts[-1][1]
            has_length = self._declared_end(data, at) == end
            may_be_unconfirmed = may_be_torn(data[at:end], at, is_last=is_last)
            if at < confirmed or (not may_be_unconfirmed and (has_length or not is_last)):
                self.findings.add(Fault.JOURNAL_WRITE_DAMAGED, path, at)
                is_whole &= has_length and self._write_damaged(data[at:end])
            else:
                self.findings.add(Fault.JOURNAL_INCOMPLETE, path, f"{end - at} bytes at {at}")
        return is_whole

    def _parts(self, path: str, data: bytes) -> Iterator[tuple[int, int, Write | None]]:
        """The start and end of each write, and of the damaged parts between them."""
        at, last = len(MAGIC), len(data.rstrip(b"\0"))
        while at < last:
            write = _decode(data, at)
            if write is None:
                # a last write with a wrong length would pass for a torn one
                rest = max(last - at - _HEAD, 0).to_bytes(4, "little") + data[at + 4 : at + _HEAD]
                heads = (*one_bit_away(data[at : at + _HEAD]), rest)
                write = next(filter(None, (_decode(data, at, head) for head in heads)), None)
                if write is not None:
                    self.findings.add(Fault.JOURNAL_WRITE_DAMAGED, path, at)
            end = at + _HEAD + len(write.data) if write else self._end_of_damage(data, at, last)
            yield at, end, write
            at = end

    def _declared_end(self, data: bytes, at: int) -> int:
        return at + _HEAD + int.from_bytes(data[at : at + 4], "little")

    def _end_of_damage(self, data: bytes, at: int, last: int) -> int:
        declared = self._declared_end(data, at)
        following = last
        # a client cannot put a write into a message, as it does not know the ID of a stream
        for found in _candidate.finditer(data, at + 1, last + _HEAD):
            if found[1] in self._streams and _decode(data, found.start()):
                following = found.start()
                break
        if following == last <= declared <= len(data):
            return declared
        return declared if declared < following and _decode(data, declared) else following

    def _write_damaged(self, part: bytes) -> bool:
        """Replay a write with wrong bytes; return whether its log will show what is lost."""
        stream_id, segment, offset = _head.unpack_from(part, _lengths.size)
        write = Write(stream_id, segment, offset, part[_HEAD:])
        return stream_id in self._streams and self._write(write, damaged=True, head=part[:_HEAD])

    def _path_of(self, write: Write) -> str:
        """:raises OSError: the directory of the stream cannot be read."""
        directory = self._streams[write.stream_id]
        if directory not in self._numbers:
            names = sorted(filter(_SEGMENT.fullmatch, self._disk.list(directory)), key=len)
            self._numbers[directory] = {key_of(n): n for n in map(number_in, reversed(names))}
        number = self._numbers[directory].get(write.segment, write.segment)
        return f"{directory}/{segment_name(number)}"

    def _write(self, write: Write, *, damaged: bool, head: bytes = b"") -> bool:
        if write.stream_id not in self._streams:
            return True
        disk = self._disk
        try:
            path = self._path_of(write)
            descriptor = disk.open(path)
        except OSError as error:
            if error.errno in (errno.ENOENT, errno.ENOTDIR):
                # the segment was removed after the write, unless its key is what is damaged
                return not damaged
            raise
        try:
            start = disk.read(descriptor, records.HEADER_SIZE, 0)
            header = records.parse_header(start)
            if (header and header.end_entry) or is_complete(start) or is_reference(start):
                # a later version of the segment has replaced the one that was written
                return True
            data = self._completed(descriptor, write, head) if damaged else write.data
            if data:
                # even if the file has this data: it may be in the system's cache only
                disk.write(descriptor, data, write.offset)
                self.written[path] = None
            return bool(data)
        finally:
            disk.close(descriptor)

    def _completed(self, descriptor: int, write: Write, head: bytes) -> bytes:
        """What a segment has of a damaged write, with the journal's bytes where it has none; empty
        if the write does not fit the segment."""
        if write.offset > self._disk.size(descriptor):
            return b""
        size = len(write.data)
        found = self._disk.read(descriptor, size, write.offset).ljust(size, b"\0")
        if _decode(head + found, 0):
            return found
        parts = sector_parts(size, write.offset)
        data = b"".join(found[part] if any(found[part]) else write.data[part] for part in parts)
        if not _decode(head + data, 0):
            if data != write.data:
                # the damage may be in the offset
                return b""
            self.damaged.add(write.stream_id)
        return data if any(data) else b""
