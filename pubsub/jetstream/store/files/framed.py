"""Encrypted and compressed files that the rest of the store uses like ordinary ones.

:class:`FramedDisk` lies between the store and the disk. All offsets and sizes that the store uses
are those of the contents; the files consist of frames (see ``frames``). The place of each frame is
known, so that any part of the contents can be read.

A crash can tear the last frame. The store sees it as bytes ``0xFF``, which are no valid entry, so
recovery treats it like any other damage.

Existing bytes are modified only to erase messages. Then the whole frame is replaced, although it
contains other messages, too. A copy in a file ``*.redo`` protects these from a crash.

This is one file because each operation of a disk needs the same map of the frames.
"""

from __future__ import annotations

import contextlib
import errno
import re
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterator
from threading import Lock
from typing import TYPE_CHECKING
from zlib import crc32

from pubsub.jetstream.store.fetched_archive import FetchedArchive
from pubsub.jetstream.store.files import frames, records, references
from pubsub.jetstream.store.files.damage import CannotOpen, Fault, FileFindings
from pubsub.jetstream.store.files.disk import Disk, read_nowait, sync_file
from pubsub.jetstream.store.files.framed_file import FramedFile
from pubsub.jetstream.store.files.frames import Framing, parse_head
from pubsub.jetstream.store.files.name_locks import NameLocks
from pubsub.jetstream.store.files.references import LARGEST, DamagedReference, parse_reference
from pubsub.jetstream.store.files.torn import may_be_torn, one_bit_away

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.files.frames import FrameHead
    from pubsub.jetstream.store.files.ledger import ArchiveLedger
    from pubsub.store_interfaces import ISegmentArchive, StoreFailed

__all__ = ["FramedDisk", "file_id"]

#: Stands for contents that are damaged.
_DAMAGED = b"\xff"
#: the beginning of all other files of the store
_PLAIN = b"pubsub"
#: The number of bytes to read at once in search of headers: twenty small frames.
_STEP = 4096
#: Contents may need a third more space as small frames.
_OVERHEAD = 3
#: errors of file systems, kernels and sandboxes that cannot read without waiting
_CANNOT_TELL = (errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL, errno.EPERM)
_STREAM_ID = re.compile(r"[0-9a-f]{16}$")
_NUMBER = re.compile(r"[0-9a-f]{8,}")
_REDO = re.compile(r"[0-9a-f]{8,}\.(log|new)\.redo")


def file_id(path: str) -> str:
    """What identifies a file, even after it was renamed: the ids of its stream and segment."""
    directory, _, name = path.rpartition("/")
    stream, number = _STREAM_ID.search(directory), _NUMBER.search(name)
    return f"{stream[0] if stream else ''}/{number[0] if number else name}"


def _add_frames(found: FramedFile, data: bytes | bytearray, offset: int) -> tuple[int, bytes]:
    """Add contents behind all others; return the place and the bytes of their frames."""
    made, place = [*found.framing.encode_all(data, offset, found.kind)], found.end
    for at, frame in made:
        found.add(at, found.end, min(frames.PART, offset + len(data) - at), len(frame))
    return place, b"".join(frame for _, frame in made)


class FramedDisk(Disk):
    """Adds encryption and compression to a disk.

    :param disk: contains the files.
    :param framing: returns the encoding of a file by its ``file_id``.
    :param encrypted: whether all new files are encrypted.
    :param prepare: called in a thread before the first file with frames is created.
    :param archive: contains files that are replaced by a ``reference`` to it.
    :param findings: gets the faults of files.
    :ivar ledger: removes the copies in the archive; set by the store if there is one.
    :ivar active: whether there may be files with frames.
    :ivar unencrypted: the ``file_id`` of each file that is valid without encryption. In an
        encrypted store, all bytes of any other such file count as damaged.
    """

    ledger: ArchiveLedger

    def __init__(
        self,
        disk: Disk,
        framing: Callable[[str], Framing],
        *,
        encrypted: bool = False,
        prepare: Callable[[], object] = lambda: None,
        archive: ISegmentArchive | None = None,
        findings: FileFindings | None = None,
    ) -> None:
        self.inner = disk
        self._read_cached = read_nowait if type(disk) is Disk else disk.read_cached
        self._findings = findings or FileFindings()
        self.unencrypted: set[str] = set()
        self.active = self.encrypted = encrypted
        self._prepare = prepare
        self.archive = archive
        self.distant = isinstance(archive, FetchedArchive)
        #: copies in the archive that the store does not need any more, by the directory of the
        #: files that referred to them: until it is synced, a crash can bring these back
        self._unused: dict[str, list[str]] = {}
        self._framing = framing
        self._by_path: dict[str, FramedFile] = {}
        #: Held while a name is looked up or changed: another file may get it at the same time.
        self._names = NameLocks()
        #: held while ``_unused`` changes, and never during I/O
        self._noting = Lock()
        #: the files ``*.redo`` of replacements that are under way, or have failed
        self._failed: set[str] = set()
        self._open: dict[int, FramedFile] = {}

    # opening

    def activate(self) -> None:
        """Expect files with frames from now on."""
        if not self.active:
            self._prepare()
            self.active = True

    def framing_of(self, path: str) -> Framing:
        """The encoding of the frames of a file."""
        name = file_id(path)
        framing = self._framing(name)
        framing.accepts_plain |= name in self.unencrypted
        return framing

    def is_unencrypted(self, path: str) -> bool:
        """Whether an existing segment was written without a key."""
        descriptor = self.inner.open(path)
        try:
            if self.inner.read(descriptor, len(records.MAGIC), 0) == records.MAGIC:
                return True
            first = next(self._heads(descriptor, self.framing_of(path).salt), None)
            if first is not None:
                return not first[1].cipher
            # without any frame: either its header is damaged, or its only frame is torn
            start = self.inner.read(descriptor, len(frames.MAGIC), 0)
            return any(start) and start != frames.MAGIC
        finally:
            self.inner.close(descriptor)

    def is_plain(self, path: str) -> bool:
        """Whether an existing file has no frames."""
        descriptor = self.open(path)
        self.close(descriptor)
        return path not in self._by_path

    def is_packed(self, descriptor: int, *, compressed: bool) -> bool:
        """Whether a file is complete, encrypted if necessary, and compressed if requested."""
        found = self._open.get(descriptor)
        if found is None or not found.indexed or (self.encrypted and not found.cipher):
            return False
        return found.kind == frames.COMPRESSED or (found.kind == frames.COMPLETE and not compressed)

    def archived_name(self, descriptor: int) -> str:
        """The name of an open file in the archive; ``""`` if it is not there."""
        found = self._open.get(descriptor)
        return found.archived.name if found is not None and found.archived else ""

    def grows(self, path: str) -> bool:
        """Whether new data may be appended to an existing file."""
        if self.is_plain(path):
            return not self.encrypted
        return self._by_path[path].kind == frames.GROWING

    def open(self, path: str, create: bool = False) -> int:
        """Open a file for reading and writing. A joined segment is also found by its temporary
        name after a thread has renamed it, since its readers learn of that later."""
        try:
            return self._open_exactly(path, create)
        except FileNotFoundError:
            if create or not path.endswith(".new"):
                raise
        return self._open_exactly(f"{path.removesuffix('.new')}.log", False)

    def _open_exactly(self, path: str, create: bool) -> int:
        if not self.active:
            return self.inner.open(path, create)
        with self._names(path):
            descriptor = self.inner.open(path, create)
            found = None if create else self._by_path.get(path)
            if found is None:
                try:
                    found = self._recognize(descriptor, path, create)
                except OSError, CannotOpen:
                    self.inner.close(descriptor)
                    raise
            if found is not None:
                self._by_path[path] = self._open[descriptor] = found
            return descriptor

    def _recognize(self, descriptor: int, path: str, create: bool) -> FramedFile | None:
        """Find the frames of a file; ``None`` if it has none."""
        found = FramedFile(path, self.framing_of(path))
        if create:
            # the journal must not restore earlier contents of a file that replaces others
            found.kind = frames.GROWING if path.endswith(".log") else frames.COMPLETE
            return found if self.encrypted else None
        start = self.inner.read(descriptor, LARGEST, 0)
        if version := references.reference_version(start):
            if version > references.VERSION:
                self._findings.add(Fault.REFERENCE_NEWER, path, version)
            if not self._load_reference(descriptor, found):
                size = self.inner.size(descriptor)
                found = FramedFile(path, found.framing)
                found.add(0, 0, size, size)
            return found
        head = parse_head(start, 0, found.framing.salt)
        if head is not None and head.is_newer:
            self._findings.add(Fault.SEGMENT_NEWER, path)
        may_be_plain = found.framing.accepts_plain
        # the first header may be damaged
        if may_be_plain and start.startswith(_PLAIN):
            return None
        if self._load_index(descriptor, found, self.inner.size(descriptor)):
            return found
        has_no_frame = may_be_plain and not start.startswith(frames.MAGIC)
        # an encrypted hint can belong to a segment that is not encrypted yet
        if has_no_frame and (not self.encrypted or self.is_unencrypted(path)):
            return None
        self._find_frames(descriptor, found)
        return found

    def _load_reference(self, descriptor: int, found: FramedFile) -> bool:
        """Load the places of the frames in the archive; return whether the file refers to any.

        :raises OSError: the archive is needed for that, and cannot be read.
        """
        path = found.path
        try:
            reference = parse_reference(self.inner, descriptor, path, found.framing)
        except DamagedReference:
            return False
        if not re.fullmatch(file_id(path).replace("/", "-") + "-[0-9a-f]{8}", reference.name):
            return False
        if self.archive is None:
            self._findings.add(Fault.ARCHIVE_MISSING, path)
        assert self.archive is not None
        has_index = self._use_index(found, reference.frame_index)
        if not has_index:
            name, end = reference.name, max(reference.size - 4, 0)
            start = int.from_bytes(self.archive.read(name, 4, end), "little")
            index = self.archive.read(name, end - start, start) if start < end else b""
            if not self._use_index(found, index):
                return False
        if reference.damaged or not has_index:
            self._findings.add(Fault.REFERENCE_DAMAGED, path)
        found.archived = reference
        return True

    def _read(self, descriptor: int, found: FramedFile, size: int, offset: int) -> bytes:
        """Read bytes of frames from the file, or from the archive."""
        if found.archived is None:
            return self.inner.read(descriptor, size, offset)
        assert self.archive is not None
        name = found.archived.name
        data = self.archive.read(name, size, offset)
        if self.distant and len(data) != size:
            # unlike a short file, this may be the fault of one answer
            raise OSError(None, f"the archive returned {len(data)} of {size} bytes of {name}")
        return data

    def _load_index(self, descriptor: int, found: FramedFile, size: int) -> bool:
        """Load the places of all frames from the end of a complete file."""
        end = size - 4
        start = int.from_bytes(self.inner.read(descriptor, 4, end), "little") if end > 0 else end
        if start >= end or not self._use_index(
            found, self.inner.read(descriptor, end - start, start)
        ):
            return False
        first = parse_head(self.inner.read(descriptor, frames.HEAD, 0), 0, found.framing.salt)
        if first is not None:
            found.kind, found.cipher = first.kind, first.cipher
        return True

    def _use_index(self, found: FramedFile, index: bytes) -> bool:
        """Decode the places of all frames; return whether they are undamaged."""
        head = parse_head(index, 0, found.framing.salt)
        if head is None or head.kind != frames.INDEX:
            return False
        places = found.framing.decode(index, head.offset)
        if places is None:
            return False
        found.places = frames.decode_index(places)
        found.offsets = array("I", [*range(0, head.offset, frames.PART), head.offset])
        found.indexed = True
        found.kind, found.cipher = frames.COMPLETE, head.cipher
        return True

    def _find_frames(self, descriptor: int, found: FramedFile) -> None:
        """Find all frames of a file that was not completed."""
        for place, head in self._heads(descriptor, found.framing.salt):
            if head.kind != frames.INDEX and head.offset >= found.size:
                found.kind, found.cipher = head.kind, head.cipher
                found.add(head.offset, place, head.size, head.length)
        left = self.inner.size(descriptor) - found.end
        rest = len(self.inner.read(descriptor, left, found.end).rstrip(b"\0"))
        if rest:
            found.add(found.size, found.end, rest, rest)

    def _heads(self, descriptor: int, salt: int) -> Iterator[tuple[int, FrameHead]]:
        """Find the headers in a file, even behind damage."""
        size = self.inner.size(descriptor)
        start, data, at = 0, b"", 0
        while start + at < size:
            if at + frames.HEAD > len(data):
                start += at
                data, at = self.inner.read(descriptor, _STEP, start), 0
                if len(data) < frames.HEAD:
                    return
            head = parse_head(data, at, salt)
            if head is not None and start + at + head.length <= size:
                yield start + at, head
                at += head.length
                continue
            following = data.find(frames.MAGIC, at + 1)
            at = following if following >= 0 else max(len(data) - len(frames.MAGIC) + 1, at + 1)

    def close(self, descriptor: int) -> None:
        """Close a file."""
        self._open.pop(descriptor, None)
        self.inner.close(descriptor)

    # reading

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read up to ``size`` bytes; fewer only at the end of the file."""
        found = self._open.get(descriptor)
        if found is None:
            return self.inner.read(descriptor, size, offset)
        end = min(offset + size, found.size)
        if offset >= end:
            return b""
        if found.archived and (known := found.archived.known(size, offset, found.size)) is not None:
            return known
        first, last = found.find(offset, end)
        data = b"".join(
            _DAMAGED * size if part is None else part
            for size, part in self._contents(descriptor, found, first, last)
        )
        start = offset - found.offsets[first]
        return data[start : start + end - offset]

    def read_cached(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read up to ``size`` bytes without waiting; they end before a corrupt frame."""
        found = self._open.get(descriptor)
        try:
            if found is None:
                return self._read_cached(descriptor, size, offset)
            return self._decode_cached(descriptor, found, offset, min(offset + size, found.size))
        except OSError as error:
            if error.errno not in _CANNOT_TELL:
                raise
        self._read_cached = self.inner.read
        self.is_blind = not self.inner.is_in_memory(descriptor)
        return b""

    def _decode_cached(self, descriptor: int, found: FramedFile, start: int, end: int) -> bytes:
        if start >= end:
            return b""
        (first, last), places, offsets = found.find(start, end), found.places, found.offsets
        begin, parts = places[first], []
        if found.archived is None:
            data = self._read_cached(descriptor, places[last] - begin, begin)
        elif isinstance(self.archive, FetchedArchive):
            data = self.archive.cached(found.archived.name, places[last] - begin, begin)
        else:
            return b""
        for number in range(first, last):
            frame = data[places[number] - begin : places[number + 1] - begin]
            part = found.framing.decode(frame, offsets[number])
            if part is None or len(part) != offsets[number + 1] - offsets[number]:
                break
            parts.append(part)
        return b"".join(parts)[start - offsets[first] : end - offsets[first]]

    def keep_access_time(self, descriptor: int) -> None:
        """Let reads not record their time."""
        self.inner.keep_access_time(descriptor)

    def announce(self, descriptor: int, size: int, offset: int) -> None:
        """Let the system begin to read."""
        found = self._open.get(descriptor)
        if found is None:
            self.inner.announce(descriptor, size, offset)
        elif found.archived is None and offset + size <= found.size:
            begin, end = (found.places[each] for each in found.find(offset, offset + size))
            self.inner.announce(descriptor, end - begin, begin)

    def is_distant(self, descriptor: int) -> bool:
        """Whether a file is in a distant archive."""
        return self.distant and bool(self.archived_name(descriptor))

    def fetch(self, descriptor: int, size: int, offset: int) -> Deferred[StoreFailed | None] | None:
        """Begin to fetch bytes that are far away; ``None`` if :meth:`read` returns them at once."""
        found = self._open.get(descriptor)
        if not self.distant or found is None or found.archived is None:
            return None
        first, last = found.find(offset, min(offset + size, found.size))
        begin = found.places[first]
        assert isinstance(self.archive, FetchedArchive)
        return self.archive.fetch(found.archived.name, found.places[last] - begin, begin)

    def time_of(self, descriptor: int, seq: int) -> int:
        """The time of a message in an archived segment; 0 if it has to be read."""
        found = self._open.get(descriptor)
        if found is None or found.archived is None:
            return 0
        return found.archived.time_of(seq, self.inner, descriptor, found.framing)

    def read_undamaged(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read bytes whose frames are undamaged.

        :raises ValueError: one is damaged.
        """
        found = self._open.get(descriptor)
        if found is not None:
            parts = self._contents(descriptor, found, *found.find(offset, offset + size))
            if any(part is None for _, part in parts):
                raise ValueError(f"{found.path} is damaged near {offset}")
        return self.read(descriptor, size, offset)

    def may_be_torn(self, descriptor: int, start: int, end: int, *, is_last: bool) -> bool:
        """Whether a crash can explain that a part of the contents is wrong, see ``torn``."""
        found = self._open.get(descriptor)
        if found is None:
            data = self.inner.read(descriptor, end - start, start)
            return len(data) < end - start or may_be_torn(data, start, is_last=is_last)
        if start >= found.size:
            # not even one frame of it has arrived
            return True
        first, last = found.find(start, min(end, found.size))
        parts = self._contents(descriptor, found, first, last)
        damaged = [number for number, (_, part) in enumerate(parts, first) if part is None]
        salt = found.framing.salt
        for number in damaged:
            place, length = found.places[number], found.places[number + 1] - found.places[number]
            data = self._read(descriptor, found, length, place)
            is_end = number + 2 == len(found.places)
            if may_be_torn(data, place, is_last=is_end):
                return True
            heads = (data, *one_bit_away(data[: frames.HEAD])) if is_end else ()
            lengths = [head.length for each in heads if (head := parse_head(each, 0, salt))]
            if is_end and length not in lengths:
                return True
        return not damaged

    def _contents(
        self, descriptor: int, found: FramedFile, first: int, last: int
    ) -> Iterator[tuple[int, bytes | None]]:
        """The sizes and contents of some frames, which are read together; ``None`` if damaged."""
        begin = found.places[first]
        data = self._read(descriptor, found, found.places[last] - begin, begin)
        for number in range(first, last):
            offset, size = found.offsets[number], found.offsets[number + 1] - found.offsets[number]
            place, end = found.places[number], found.places[number + 1]
            part = found.framing.decode(data[place - begin : end - begin], offset)
            if part is None:
                with found.lock:
                    # perhaps the frame was being replaced
                    start, new = found.unfinished or (0, b"")
                    if start <= place and end <= start + len(new):
                        again = new[place - start : end - start]
                    else:
                        again = self._read(descriptor, found, end - place, place)
                part = found.framing.decode(again, offset)
            yield size, part if part is not None and len(part) == size else None

    def map(self, path: str) -> memoryview:
        """Map a file that is never modified into memory, or decode it."""
        descriptor = self.open(path)
        try:
            if descriptor in self._open:
                return memoryview(self.read(descriptor, self.size(descriptor), 0))
        finally:
            self.close(descriptor)
        return self.inner.map(path)

    def size(self, descriptor: int) -> int:
        """The size of the contents."""
        found = self._open.get(descriptor)
        return self.inner.size(descriptor) if found is None else found.size

    # writing

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        """Write all of the data."""
        found = self._open.get(descriptor)
        if found is None:
            self.inner.write(descriptor, data, offset)
        elif found.archived:
            raise OSError(None, f"{found.path} is in the archive")
        elif offset == found.size:
            self._append(descriptor, found, data, offset)
        elif offset + len(data) <= found.size:
            self._replace(descriptor, found, data, offset)
        else:
            self.truncate(descriptor, offset)
            self._append(descriptor, found, data, offset)

    def _append(
        self, descriptor: int, found: FramedFile, data: bytes | bytearray, offset: int
    ) -> None:
        count = len(found.offsets) - 1
        place, whole = _add_frames(found, data, offset)
        try:
            self.inner.write(descriptor, whole, place)
        except OSError:
            found.cut(count)
            raise

    def encode(
        self, path: str, data: bytes | bytearray, offset: int
    ) -> tuple[int, bytes | bytearray]:
        """Prepare to append to a segment; return the offset and the bytes for the file itself."""
        if self.encrypted and not offset:
            self._by_path[path] = FramedFile(path, self.framing_of(path))
        found = self._by_path.get(path)
        return (offset, data) if found is None else _add_frames(found, data, offset)

    def pad(self, path: str, start: int, end: int) -> tuple[int, int]:
        """Prepare to write zeros ahead; return their offset and size in the file itself."""
        found, size = self._by_path.get(path), end - start
        if found is None:
            return start, size
        start = max(found.zeroed, found.end)
        found.zeroed = start + size + size // _OVERHEAD
        return start, found.zeroed - start

    def cut(self, path: str, size: int) -> int:
        """Prepare to truncate between two appends; return the size for the file itself."""
        found = self._by_path.get(path) if size else self._by_path.pop(path, None)
        if found is None:
            return size
        found.cut(bisect_left(found.offsets, size))
        return found.end

    def adopt(self, path: str, descriptor: int) -> None:
        """Accept a descriptor of the file itself."""
        if (found := self._by_path.get(path)) is not None:
            self._open[descriptor] = found

    def _replace(
        self, descriptor: int, found: FramedFile, data: bytes | bytearray, offset: int
    ) -> None:
        """Modify existing contents: all of their frames or none, even after a crash."""
        # until then, the file *.redo is needed for the earlier frames
        self.finish_replacing(descriptor)
        end, made = offset + len(data), []
        first, last = found.find(offset, end)
        for number in range(first, last):
            start, place = found.offsets[number], found.places[number]
            length = found.places[number + 1] - place
            ((_, old),) = self._contents(descriptor, found, number, number + 1)
            if old is None:
                raise OSError(None, f"{found.path} is damaged near {start}")
            new = bytearray(old)
            low, high = max(offset, start), min(end, start + len(old))
            new[low - start : high - start] = data[low - offset : high - offset]
            frame = found.framing.encode_like(self.inner.read(descriptor, length, place), new)
            if frame is None:
                raise OSError(None, f"there is no room in the frame at {place}")
            made.append(frame)
        whole, place = b"".join(made), found.places[first]
        self._failed.add(f"{found.path}.redo")
        self._redo_later(found.path, place, whole)
        found.unfinished = place, whole
        self.finish_replacing(descriptor)

    def finish_replacing(self, descriptor: int) -> None:
        """Write the frames that are in the file ``*.redo``, if any, and remove that."""
        found = self._open.get(descriptor)
        if found is None or found.unfinished is None:
            return
        place, whole = found.unfinished
        with found.lock:
            self.inner.write(descriptor, whole, place)
        sync_file(self.inner, descriptor, found.path)
        found.unfinished = None
        self.inner.remove(f"{found.path}.redo")
        self._failed.remove(f"{found.path}.redo")

    def _redo_later(self, path: str, place: int, frame: bytes) -> None:
        """Store frames beside the file, for ``redo`` after a crash."""
        head = place.to_bytes(4, "little")
        self.inner.replace(f"{path}.redo", head + frame + crc32(frame, place).to_bytes(4, "little"))
        copy = self.inner.open(f"{path}.redo")
        try:
            self.inner.sync(copy)
        finally:
            self.inner.close(copy)
        self.inner.sync_directory(path.rpartition("/")[0])

    def redo(self, directory: str) -> None:
        """Complete the replacement of a frame that a crash has interrupted."""
        for name in self.inner.list(directory):
            if not _REDO.fullmatch(name):
                continue
            path = f"{directory}/{name}"
            copy = self.inner.open(path)
            try:
                data = self.inner.read(copy, self.inner.size(copy), 0)
            finally:
                self.inner.close(copy)
            place, frame = int.from_bytes(data[:4], "little"), data[4:-4]
            target = path.removesuffix(".redo")
            is_whole = frame and crc32(frame, place) == int.from_bytes(data[-4:], "little")
            with contextlib.suppress(FileNotFoundError):
                if not is_whole or not self._put_frames(target, frame, place):
                    self._findings.add(Fault.REDO_DAMAGED, path)
            self.inner.remove(path)

    def _put_frames(self, path: str, data: bytes, place: int) -> bool:
        """Overwrite adjacent frames of a file; return whether the new ones belong to that file."""
        framing, at = self.framing_of(path), 0
        while at < len(data):
            head = parse_head(data, at, framing.salt)
            if head is None or framing.decode(data[at : at + head.length], head.offset) is None:
                return False
            at += head.length
        descriptor = self.inner.open(path)
        try:
            if place + len(data) > self.inner.size(descriptor):
                return False
            self.inner.write(descriptor, data, place)
            self.inner.sync(descriptor)
        finally:
            self.inner.close(descriptor)
        return True

    def write_again(self, descriptor: int, start: int, end: int) -> None:
        """Write existing bytes again, as the system may have them only in its cache."""
        found = self._open.get(descriptor)
        if found is None:
            self.inner.write_again(descriptor, start, end)
        elif start < end and not found.archived:
            self.inner.write_again(descriptor, found.places[found.find(start, end)[0]], found.end)

    def truncate(self, descriptor: int, size: int) -> None:
        """Truncate a file."""
        found = self._open.get(descriptor)
        if found is None:
            self.inner.truncate(descriptor, size)
            return
        number = bisect_left(found.offsets, size)
        if number < len(found.offsets):
            keep = b""
            if found.offsets[number] > size:
                # this frame is replaced by a shorter one
                number -= 1
                start = found.offsets[number]
                keep = self.read(descriptor, size - start, start)
            found.cut(number)
            if keep:
                self._append(descriptor, found, keep, found.size)
        found.zeroed = 0
        self.inner.truncate(descriptor, found.end)

    # names

    def rename(self, path: str, new: str) -> None:
        """Rename a file or directory."""
        with self._names(path, new):
            # a segment is only brought back from the archive to erase messages
            replaced = self._note_removal(new, is_erased=path.endswith(".pack"))
            # it belongs to the file that is replaced here, which was readable without it
            self._remove_redo(new)
            self.inner.rename(path, new)
            self._by_path.pop(new, None)
            known = [path] if path in self._by_path else list(self._by_path)
            for old in known:
                if old == path or old.startswith(f"{path}/"):
                    found = self._by_path.pop(old)
                    found.path = new + old[len(path) :]
                    self._by_path[found.path] = found
            self._no_longer_used(new, replaced)

    def remove(self, path: str) -> None:
        """Remove a file."""
        with self._names(path):
            replaced = self._note_removal(path, is_erased=False)
            self.inner.remove(path)
            self._by_path.pop(path, None)
            self._no_longer_used(path, replaced)
            self._remove_redo(path)

    def _remove_redo(self, path: str) -> None:
        """Remove the copy that a failed replacement has left: it has messages of the file."""
        if f"{path}.redo" in self._failed:
            self._failed.remove(f"{path}.redo")
            with contextlib.suppress(FileNotFoundError):
                self.inner.remove(f"{path}.redo")

    def _no_longer_used(self, path: str, names: list[str]) -> None:
        if names:
            with self._noting:
                self._unused.setdefault(path.rpartition("/")[0], []).extend(names)

    def _note_removal(self, path: str, *, is_erased: bool) -> list[str]:
        """Prepare to remove an existing file; return its name in the archive, if it is there."""
        if self.archive is None or not path.endswith(".log"):
            return []
        with contextlib.suppress(OSError, CannotOpen):
            if not self.is_plain(path) and (found := self._by_path[path].archived):
                self.ledger.note(found.name, is_erased=is_erased)
                return [found.name]
        return []

    # the same as without frames

    def sync(self, descriptor: int) -> None:
        """Return when all data of the file is on the storage device."""
        self.inner.sync(descriptor)

    def sync_directory(self, path: str) -> None:
        """Return when the names in a directory are on the storage device. Then also remove the
        copies in the archive to which files there have referred."""
        with self._noting:
            unused = [*self._unused.get(path, ())]
        if not unused:
            self.inner.sync_directory(path)
            return
        self.ledger.sync()
        self.inner.sync_directory(path)
        with self._noting:
            # another thread may have taken some, or added others
            present = {*self._unused.pop(path, ())}
            if left := present.difference(unused):
                self._unused[path] = sorted(left)
        for name in sorted(present - left):
            self.ledger.release(name)

    def sync_all(self, *paths: str) -> None:
        """Return when the file systems of these paths have tried to write all their data."""
        self.inner.sync_all(*paths)

    def rest(self) -> None:
        """Let other threads run."""
        self.inner.rest()

    def list(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        return self.inner.list(path)

    def is_directory(self, path: str) -> bool:
        """Whether the path is an existing directory."""
        return self.inner.is_directory(path)

    def make_directory(self, path: str) -> None:
        """Create a directory that only the user of this server may access."""
        self.inner.make_directory(path)

    def remove_directory(self, path: str) -> None:
        """Remove an empty directory."""
        self.inner.remove_directory(path)
        with self._noting:
            unused = self._unused.pop(path, [])
        self._no_longer_used(path, unused)

    def free_bytes(self, path: str) -> int:
        """The free space for files in a directory."""
        return self.inner.free_bytes(path)

    def lock(self, descriptor: int) -> None:
        """Lock a file until it is closed."""
        self.inner.lock(descriptor)

    def unlock(self, descriptor: int) -> None:
        """Unlock a file."""
        self.inner.unlock(descriptor)

    def most_open(self) -> int:
        """The number of files to cache."""
        return self.inner.most_open()

    def is_scarce(self, descriptor: int) -> bool:
        """Whether a new descriptor is one of the last."""
        return self.inner.is_scarce(descriptor)
