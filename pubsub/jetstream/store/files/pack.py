"""Writes closed segments again: as few large frames, encrypted and compressed as configured.

The contents stay the same, and so do the places of messages. Segments need this

- if their stream is compressed: compression of single commits would gain little;
- in an encrypted store: each commit has a frame of its own, and the next start must find them all.
  Segments from before the encryption are not encrypted yet.

With an archive, the oldest segments are moved there when they are packed. A small file that refers
to the copy takes their place, but only after the whole copy was read back and compared.

One segment of a stream is written at a time, in a thread that pauses after each frame.
"""

from __future__ import annotations

import contextlib
from array import array
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import execute, inlineCallbacks

from pubsub.jetstream.store.fetched_archive import FetchedArchive
from pubsub.jetstream.store.files import frames
from pubsub.jetstream.store.files.framed import FramedDisk, file_id
from pubsub.jetstream.store.files.hints import hint_path
from pubsub.jetstream.store.files.log import SegmentDamaged
from pubsub.jetstream.store.files.references import (
    ENDS,
    make_reference,
    parse_reference,
    read_times,
)
from pubsub.jetstream.store.files.upkeep import Job
from pubsub.runtime.portable_files import REPLACES_OPEN

if TYPE_CHECKING:
    from collections.abc import Generator

    from pubsub.jetstream.store.files.log import Segment, StreamLog
    from pubsub.jetstream.store.files.losses import Losses
    from pubsub.jetstream.store.files.upkeep import SegmentUpkeep

__all__ = ["Packer", "archive_file", "copy_back", "is_archived", "pack_file"]

#: The bytes of a file that refers to the archive, without those for each frame and message.
_REFERENCE = 4096
#: The number of bytes to copy at once.
_STEP = 1024 * 1024


def pack_file(disk: FramedDisk, path: str, *, compress: bool) -> str:
    """Write a copy of a segment beside it; return its path, or ``""`` if none is needed. Runs in a
    thread.

    :raises ValueError: the segment is damaged. Damaged bytes are never replaced.
    """
    source = disk.open(path)
    try:
        if disk.archived_name(source) or disk.is_packed(source, compressed=compress):
            return ""
        disk.activate()
        copy = _write_beside(disk, path, _pack(disk, source, path, compress=compress))
    finally:
        disk.close(source)
    hint = hint_path(path)
    with contextlib.suppress(FileNotFoundError, FileExistsError):
        if disk.encrypted and disk.is_plain(hint):
            disk.replace(hint, bytes(disk.map(hint)))
    return copy


def _pack(disk: FramedDisk, source: int, path: str, *, compress: bool) -> Iterator[bytes]:
    """The frames of a packed file, and the index."""
    framing = disk.framing_of(path)
    size, places = disk.size(source), array("I", (0,))
    kind = frames.COMPRESSED if compress else frames.COMPLETE
    for offset in range(0, size, frames.PART):
        try:
            data = disk.read_undamaged(source, min(frames.PART, size - offset), offset)
        except ValueError:
            raise SegmentDamaged(path, offset) from None
        frame = framing.encode(data, offset, kind, compress=compress)
        places.append(places[-1] + len(frame))
        yield frame
    index = framing.encode(frames.encode_index(places), size, frames.INDEX)
    yield index + places[-1].to_bytes(4, "little")


def archive_file(disk: FramedDisk, path: str, salt: int) -> tuple[str, list[bytes]]:
    """Copy a packed segment into the archive; return the name of the copy and the parts of a file
    that refers to it, or ``""`` if there is nothing to do. Runs in a thread.

    :param salt: the initial value for the checksums of the segment's entries.
    :raises OSError: the archive does not return what it was given.
    """
    source = disk.open(path)
    try:
        if disk.archived_name(source) or not disk.is_packed(source, compressed=False):
            return "", []
        size = disk.inner.size(source)
        start = int.from_bytes(disk.inner.read(source, 4, size - 4), "little")
        index = disk.inner.read(source, size - 4 - start, start)
        contents = disk.size(source)
        ends = disk.read(source, ENDS, 0), disk.read(source, ENDS, max(contents - ENDS, 0))
        times = read_times(disk, source, salt)
        assert disk.archive is not None
        name = disk.ledger.begin(file_id(path).replace("/", "-"))
        try:
            # even an upload that fails may leave a copy
            disk.archive.add(name, path)
            for offset, part in _read_copy(disk, name, size):
                if isinstance(disk.archive, FetchedArchive):
                    # no client has asked for it, and it would displace the parts that some have
                    disk.archive.forget(name)
                if part != disk.inner.read(source, len(part), offset):
                    raise OSError(None, f"the archive returns other bytes of {name} than it got")
        except OSError:
            disk.ledger.release(name)
            raise
    finally:
        disk.close(source)
    return name, [*make_reference(name, size, index, ends, times, disk.framing_of(path))]


def _read_copy(disk: FramedDisk, name: str, size: int) -> Iterator[tuple[int, bytes]]:
    """All parts of a copy in the archive, with their offsets."""
    assert disk.archive is not None
    for offset in range(0, size, _STEP):
        wanted = min(_STEP, size - offset)
        part = disk.archive.read(name, wanted, offset)
        if len(part) != wanted:
            raise OSError(None, f"the archive returns {len(part)} of {wanted} bytes of {name}")
        yield offset, part


def is_archived(disk: FramedDisk, path: str) -> bool:
    """Whether a segment is in the archive. Runs in a thread."""
    source = disk.open(path)
    try:
        return bool(disk.archived_name(source))
    finally:
        disk.close(source)


def copy_back(disk: FramedDisk, path: str) -> list[bytes]:
    """Read an archived segment in parts. Runs in a thread."""
    source = disk.open(path)
    try:
        name, size, *_ = parse_reference(disk.inner, source, path, disk.framing_of(path))
    finally:
        disk.close(source)
    if isinstance(disk.archive, FetchedArchive):
        # parts in memory may be the wrong ones of an earlier attempt
        disk.archive.forget(name)
    return [part for _, part in _read_copy(disk, name, size)]


def _write_checked(disk: FramedDisk, path: str, parts: Iterable[bytes], size: int) -> str:
    """Write a new version of a segment, and check its frames; return its path. Runs in a thread.

    :param size: the size of its contents.
    """
    copy = _write_beside(disk, path, parts)
    try:
        descriptor = disk.open(copy)
        try:
            if disk.size(descriptor) != size:
                raise ValueError("it has another size")
            for offset in range(0, size, frames.PART):
                disk.read_undamaged(descriptor, min(frames.PART, size - offset), offset)
        finally:
            disk.close(descriptor)
    except (OSError, ValueError) as error:
        with contextlib.suppress(OSError):
            disk.remove(copy)
        raise OSError(None, f"cannot use the copy of {path} in the archive: {error}") from error
    return copy


def _write_beside(disk: FramedDisk, path: str, parts: Iterable[bytes]) -> str:
    """Write a new version of a segment, or leave no part of it; return its path."""
    copy = f"{path.removesuffix('.log')}.pack"
    with contextlib.suppress(FileNotFoundError):
        disk.remove(copy)
    target = disk.inner.open(copy, create=True)
    try:
        try:
            offset = 0
            for part in parts:
                disk.inner.write(target, part, offset)
                offset += len(part)
                disk.rest()
            disk.inner.sync(target)
        finally:
            disk.inner.close(target)
    except OSError, ValueError:
        with contextlib.suppress(OSError):
            disk.inner.remove(copy)
        raise
    return copy


class Packer:
    """Packs the segments of one stream, and moves the oldest ones to the archive.

    :param erasing: returns the keys of segments with messages that still have to be overwritten.
    :param kept: the bytes of closed segments that are not moved to the archive.
    :ivar compressed: whether the stream is compressed.
    :ivar deleted: whether the stream is being deleted.
    """

    def __init__(
        self,
        log: StreamLog,
        upkeep: SegmentUpkeep,
        losses: Losses,
        erasing: Callable[[], Collection[int]],
        kept: int,
    ) -> None:
        self._losses = losses
        self.compressed = self.deleted = False
        self._log = log
        assert isinstance(log.files.disk, FramedDisk)
        self._disk = log.files.disk
        self._upkeep = upkeep
        self._erasing = erasing
        self._kept = kept
        #: the keys of segments that are packed or damaged, and of those that are in the archive
        self._done: set[int] = set()
        self._archived: set[int] = set()
        #: the name of a copy in the archive, from the end of its upload until the job knows it
        self._uploaded = ""

    def compress(self, enabled: bool) -> None:
        """Compress segments from now on, or no further ones."""
        if enabled != self.compressed:
            self.compressed = enabled
            self._done.clear()

    def choose(self) -> Job | None:
        """The job that packs the oldest segment that needs it."""
        if not self.compressed and not self._disk.encrypted and self._disk.archive is None:
            return None
        self._done.intersection_update(self._log.segments)
        erasing = self._erasing()
        for each in self._log.closed():
            if each.key not in self._done and each.key not in erasing:
                return Job("encrypt or compress a segment", [each], partial(self._pack, each))
        return None

    def choose_archiving(self) -> Job | None:
        """The job that moves the oldest segment to the archive, if too many are here."""
        if self._disk.archive is None:
            return None
        self._archived.intersection_update(self._log.segments)
        local = [each for each in self._log.closed() if each.key not in self._archived]
        if not local or sum(each.size for each in local) <= self._kept:
            return None
        if local[0].key not in self._done or local[0].key in self._erasing():
            return None
        oldest = local[0]
        space = (
            _REFERENCE
            + oldest.size // 1024
            + 17 * min(oldest.last_seq - oldest.base, oldest.size // 32)
        )
        return Job("archive a segment", [oldest], partial(self._archive, oldest), space)

    @inlineCallbacks
    def _pack(self, segment: Segment) -> Generator[Any, Any]:
        # a packed segment must never be the last one, to which the next start appends
        yield self._upkeep.sync()
        compress = self.compressed
        pack = partial(pack_file, compress=compress)
        try:
            copy = yield self._upkeep.change(pack, self._disk, self._log.owned_path(segment))
        except SegmentDamaged as error:
            self._losses.segment_damaged(error.path, error.offset, segment.last_seq)
        else:
            yield self._replace(segment, copy)
        if compress == self.compressed:
            self._done.add(segment.key)

    @inlineCallbacks
    def _archive(self, segment: Segment) -> Generator[Any, Any]:
        path = self._log.owned_path(segment)
        name, parts = yield self._upkeep.read(self._upload, path)
        self._uploaded = ""
        if name:
            try:
                copy = yield self._upkeep.change(_write_beside, self._disk, path, parts)
                yield self._replace(segment, copy)
            except OSError:
                yield self._upkeep.change(self._release_unless_used, path, name)
                raise
            yield self._upkeep.change(self._disk.ledger.keep, name)
        self._archived.add(segment.key)

    def _upload(self, path: str) -> tuple[str, list[bytes]]:
        """Copy a segment into the archive. Runs in a thread, which may outlast the stream."""
        name, parts = archive_file(self._disk, path, self._log.salt)
        self._uploaded = name
        if self.deleted:
            self.remove_upload(execute)
            return "", []
        return name, parts

    def remove_upload(self, run: Callable[..., object]) -> None:
        """Remove the copy whose job has ended before it could write a file that refers to it."""
        name, self._uploaded = self._uploaded, ""
        if name:
            run(self._disk.ledger.release, name)

    def _release_unless_used(self, path: str, name: str) -> None:
        """Remove a copy unless its reference has replaced the segment. Runs in a thread."""
        if not is_archived(self._disk, path):
            self._disk.ledger.release(name)

    @inlineCallbacks
    def make_local(self, segment: Segment) -> Generator[Any, Any]:
        """Bring a segment of the present job back from the archive, where nothing is modified."""
        path = self._log.owned_path(segment)
        if self._disk.archive is None:
            return
        if (yield self._upkeep.change(is_archived, self._disk, path)):
            parts = yield self._upkeep.read(copy_back, self._disk, path)
            copy = yield self._upkeep.change(_write_checked, self._disk, path, parts, segment.size)
            self._archived.discard(segment.key)
            yield self._replace(segment, copy)

    @inlineCallbacks
    def _replace(self, segment: Segment, copy: str) -> Generator[Any, Any]:
        """Replace a segment by another version of it, unless the path of that is ``""``."""
        if copy:
            path = self._log.owned_path(segment)
            if not REPLACES_OPEN:
                self._log.files.forget(path)
            try:
                # Readers may have either file meanwhile: both have the same contents.
                yield self._upkeep.change(self._disk.rename, copy, path)
            finally:
                self._log.files.forget(path)
            yield self._upkeep.change(self._disk.sync_directory, self._log.directory)
