"""Writes closed segments again: as few large frames, encrypted and compressed as configured.

The contents stay the same, and so do the places of messages. Segments need this

- if their stream is compressed: compression of single commits would gain little;
- in an encrypted store: each commit has a frame of its own, and the next start must find them all.
  Segments from before the encryption are not encrypted yet.

With an archive, the oldest segments are moved there when they are packed. A small file that refers
to the copy takes their place.

One segment of a stream is written at a time, in a thread that pauses after each frame.
"""

from __future__ import annotations

import contextlib
from array import array
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, cast
from zlib import crc32

from twisted.internet.defer import CancelledError, inlineCallbacks
from twisted.logger import Logger

from pubsub.jetstream.store.files import frames
from pubsub.jetstream.store.files.disk import store_failed
from pubsub.jetstream.store.files.framed import FramedDisk, file_id
from pubsub.jetstream.store.files.hints import hint_path
from pubsub.jetstream.store.files.references import (
    ENDS,
    make_reference,
    parse_reference,
    read_times,
)
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from collections.abc import Generator

    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.log import Segment, StreamLog

__all__ = ["Packer", "archive_file", "copy_back", "pack_file", "replace_segment", "uses_archive"]

#: The number of bytes at the end of a packed segment that identify it: most of its index.
_TAIL = 4096
#: The number of bytes to copy at once.
_STEP = 256 * 1024
#: Seconds without further attempts after an error of the archive.
_PAUSE = 30.0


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
        data = disk.read_undamaged(source, min(frames.PART, size - offset), offset)
        frame = framing.encode(data, offset, kind, compress=compress)
        places.append(places[-1] + len(frame))
        yield frame
    index = framing.encode(frames.encode_index(places), size, frames.INDEX)
    yield index + places[-1].to_bytes(4, "little")


def archive_file(disk: FramedDisk, path: str, salt: int) -> str:
    """Copy a packed segment into the archive; return the path of a file that refers to the copy, or
    ``""`` if there is nothing to do. Runs in a thread.

    :param salt: the initial value for the checksums of the segment's entries.
    """
    source = disk.open(path)
    try:
        if disk.archived_name(source) or not disk.is_packed(source, compressed=False):
            return ""
        size = disk.inner.size(source)
        # the same after a crash, but different for segments that replace this one
        version = crc32(disk.inner.read(source, _TAIL, max(size - _TAIL, 0)))
        name = f"{file_id(path).replace('/', '-')}-{version:08x}"
        start = int.from_bytes(disk.inner.read(source, 4, size - 4), "little")
        index = disk.inner.read(source, size - 4 - start, start)
        contents = disk.size(source)
        ends = disk.read(source, ENDS, 0), disk.read(source, ENDS, max(contents - ENDS, 0))
        times = read_times(disk, source, salt)
    finally:
        disk.close(source)
    assert disk.archive is not None
    disk.archive.add(name, path)
    parts = make_reference(name, size, index, ends, times, disk.framing_of(path))
    try:
        copy = _write_beside(disk, path, parts)
        # this fails if the stream was deleted in the meantime, with what was written until then
        disk.inner.close(disk.inner.open(copy))
    except OSError:
        disk.archive.remove(name)
        raise
    return copy


def uses_archive(log: StreamLog) -> bool:
    """Whether segments of this log can be in an archive."""
    disk = log.files.disk
    return isinstance(disk, FramedDisk) and disk.archive is not None


def copy_back(disk: FramedDisk, path: str) -> str:
    """Write a copy of an archived segment beside the file that refers to it; return its path, or
    ``""`` if the segment is not in the archive. Runs in a thread."""
    source = disk.open(path)
    try:
        if not disk.archived_name(source):
            return ""
        name, size, *_ = parse_reference(disk.inner, source, path, disk.framing_of(path))
    finally:
        disk.close(source)
    assert disk.archive is not None
    archive = disk.archive
    parts = (archive.read(name, _STEP, offset) for offset in range(0, size, _STEP))
    return _write_beside(disk, path, parts)


def _write_beside(disk: FramedDisk, path: str, parts: Iterable[bytes]) -> str:
    """Write a new version of a segment; return its path."""
    copy = f"{path.removesuffix('.log')}.pack"
    with contextlib.suppress(FileNotFoundError):
        disk.inner.remove(copy)
    target = disk.inner.open(copy, create=True)
    try:
        offset = 0
        for part in parts:
            disk.inner.write(target, part, offset)
            offset += len(part)
            disk.rest()
        disk.inner.sync(target)
    finally:
        disk.inner.close(target)
    return copy


@inlineCallbacks
def replace_segment(
    log: StreamLog,
    in_thread: Callable[..., Deferred[Any]],
    write_copy: Callable[[FramedDisk, str], str],
    path: str,
) -> Generator[Any, Any, None]:
    """Replace a segment by another version of it. ``log.rewriting`` is held.

    :param write_copy: writes the new version in a thread, and returns its path; ``""`` if the
        segment can stay as it is.
    """
    disk = log.files.disk
    copy = yield in_thread(write_copy, disk, path)
    if copy:
        log.files.forget(path)
        disk.rename(copy, path)
        yield in_thread(disk.sync_directory, log.directory)


class Packer:
    """Packs the segments of one stream, and moves the oldest ones to the archive.

    :param commit: makes all earlier writes durable.
    :param kept: the bytes of closed segments that are not moved to the archive.
    :ivar compressed: whether the stream is compressed.
    """

    _logger = Logger()

    def __init__(
        self,
        log: StreamLog,
        group: GroupCommit,
        commit: Callable[[], Deferred[None]],
        kept: int,
    ) -> None:
        self.compressed = False
        self._log = log
        assert isinstance(log.files.disk, FramedDisk)
        self._disk = log.files.disk
        self._group = group
        self._commit = commit
        self._kept = kept
        #: the keys of segments that are packed, and of those that are in the archive
        self._done: set[int] = set()
        self._archived: set[int] = set()
        #: when to use the archive again after an error
        self._pause_ends = 0.0

    def compress(self, enabled: bool) -> None:
        """Compress segments from now on, or no further ones."""
        if enabled != self.compressed:
            self.compressed = enabled
            self._done.clear()

    @property
    def is_needed(self) -> bool:
        """Whether the segments of this stream are packed."""
        return self.compressed or self._disk.encrypted or self._disk.archive is not None

    def choose(self) -> Callable[[], Deferred[None]] | None:
        """The next thing to do with a closed segment, the oldest first."""
        log = self._log
        if not self.is_needed or not log.active.size:
            return None
        self._done.intersection_update(log.segments)
        self._archived.intersection_update(log.segments)
        closed = log.closed()
        for each in closed:
            if each.key not in self._done:
                return partial(self._pack, each)
        local = [each for each in closed if each.key not in self._archived]
        if self._disk.archive is None or sum(each.size for each in local) <= self._kept:
            return None
        if self._group.clock.seconds() < self._pause_ends:
            return None
        return partial(self._archive, local[0]) if local else None

    def failed(self, failure: Failure) -> None:
        """Log why a segment stays as it is."""
        failure.trap(OSError, StoreFailed, ValueError, CancelledError)
        if not failure.check(CancelledError):
            self._logger.warn(
                "cannot encrypt or compress a part of {path}: {error}",
                path=self._log.directory,
                error=failure.getErrorMessage(),
            )

    def _pack(self, segment: Segment) -> Deferred[None]:
        # if this fails, do not try it again before the next start
        self._done.add(segment.key)
        return self._replace(segment, partial(pack_file, compress=self.compressed))

    def _archive(self, segment: Segment) -> Deferred[None]:
        self._archived.add(segment.key)
        archived = self._replace(segment, partial(archive_file, salt=self._log.salt))
        return archived.addErrback(self._not_archived, segment)

    def _not_archived(self, failure: Failure, segment: Segment) -> None:
        """Keep a segment here until another one is closed later."""
        failure.trap(OSError)
        self._archived.discard(segment.key)
        self._pause_ends = self._group.clock.seconds() + _PAUSE
        self._logger.warn(
            "cannot move a part of {path} to the archive, will try again: {error}",
            path=self._log.directory,
            error=store_failed("write there", cast("OSError", failure.value)),
        )

    @inlineCallbacks
    def _replace(
        self, segment: Segment, write_copy: Callable[[FramedDisk, str], str]
    ) -> Generator[Any, Any, None]:
        # a packed segment must never be the last one, to which the next start appends
        yield self._commit()
        log = self._log
        replace = partial(
            replace_segment, log, self._group.in_patient_thread, write_copy, segment.path
        )
        yield log.rewriting.run(replace)
