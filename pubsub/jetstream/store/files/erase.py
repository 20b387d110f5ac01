"""Overwrites deleted messages, so that their contents cannot be recovered.

First, an entry in the log marks the messages as deleted. When that entry is on disk, each message
is overwritten by an entry of the same length that only skips its sequence. After a crash in
between, the next start overwrites them.

A power failure can tear an entry while it is overwritten. So a file ``*.erase`` beside the segment
lists these entries meanwhile (frames have their own protection, see ``framed``)::

    48  the header of the segment
    8   its size if it is a joined one, else 0
    36  for each message: its offset, and the first 32 bytes of its entry
    4   the CRC-32 of all this

The other copies of a message go, too: the journals are overwritten, a segment in the archive is
brought back, and the hint of the segment, which may have the subject and the id, is written again.
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from twisted.internet.defer import inlineCallbacks

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.disk import SyncFailed, sync_file
from pubsub.jetstream.store.files.placed import offset_of, segment_of
from pubsub.jetstream.store.files.upkeep import Job

if TYPE_CHECKING:
    from collections.abc import Generator
    from typing import Any

    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.framed import FramedDisk
    from pubsub.jetstream.store.files.log import Segment, StreamLog
    from pubsub.jetstream.store.files.upkeep import SegmentUpkeep

__all__ = ["Erased", "Eraser", "finish_erasing", "overwrite"]

#: The bytes that erasing needs for a while: the list, or the copy of a frame.
_SPACE = 72 * 1024
_LIST = ".erase"
_listed = struct.Struct(f"<I{records.FIXED}s")


class Erased(NamedTuple):
    """A message to overwrite."""

    seq: int
    place: int


def _read_start(disk: Disk, descriptor: int, message: Erased, salt: int) -> bytes:
    """The first bytes of a message; ``b""`` if it was overwritten already.

    The length in a damaged entry cannot be trusted: it could cover other messages.

    :raises ValueError: the message is not at its place, or is damaged.
    """
    offset = offset_of(message.place)
    start = disk.read(descriptor, records.FIXED, offset)
    if len(start) == records.FIXED:
        length, _, kind, _, _, _, seq, _ = records.unpack_record(start, 0)
        fits = seq == message.seq and offset + length <= disk.size(descriptor)
        if fits and records.read_record(disk.read(descriptor, length, offset), 0, salt):
            return start if kind == records.MESSAGE else b""
    raise ValueError(f"message {message.seq} is damaged")


def _identity(disk: Disk, descriptor: int) -> bytes:
    """Bytes that differ for a file with the same name, but with entries at other offsets."""
    start = disk.read(descriptor, records.HEADER_SIZE, 0)
    header = records.parse_header(start)
    size = disk.size(descriptor) if header is not None and header.end_entry else 0
    return start + size.to_bytes(8, "little")


def _blank(disk: Disk, descriptor: int, path: str, listed: bytes, salt: int) -> None:
    for offset, start in _listed.iter_unpack(listed):
        blank = records.blank_record(start, records.record_size(start, 0), salt)
        disk.write(descriptor, blank, offset)
    sync_file(disk, descriptor, path)


def _write_list(disk: Disk, path: str, data: bytes) -> None:
    descriptor = disk.open(path, create=True)
    try:
        disk.write(descriptor, data + crc32(data).to_bytes(4, "little"), 0)
        disk.sync(descriptor)
    finally:
        disk.close(descriptor)
    disk.sync_directory(path.rpartition("/")[0])


def _apply_list(disk: Disk, path: str, salt: int) -> None:
    """Overwrite the messages in a list if it is complete and its segment is the same; remove it."""
    data, segment = bytes(disk.map(path)), f"{path.removesuffix(_LIST)}.log"
    if data[-4:] == crc32(data[:-4]).to_bytes(4, "little"):
        with contextlib.suppress(FileNotFoundError):
            descriptor = disk.open(segment)
            try:
                identity = _identity(disk, descriptor)
                if data.startswith(identity):
                    _blank(disk, descriptor, segment, data[len(identity) : -4], salt)
            finally:
                disk.close(descriptor)
    disk.remove(path)


def finish_erasing(disk: Disk, directory: str, salt: int) -> None:
    """Complete the overwriting that a crash or an error has interrupted in a log.

    :param disk: the disk below any frames.
    """
    for name in disk.list(directory):
        if name.endswith(_LIST):
            _apply_list(disk, f"{directory}/{name}", salt)


def overwrite(disk: FramedDisk, path: str, messages: Iterable[Erased], salt: int) -> list[str]:
    """Overwrite messages of one segment; return why some were left out. Runs in a thread."""
    list_path = f"{path.removesuffix('.log')}{_LIST}"
    with contextlib.suppress(FileNotFoundError):
        _apply_list(disk.inner, list_path, salt)
    reasons, listed = [], b""
    descriptor = disk.open(path)
    try:
        disk.finish_replacing(descriptor)
        for each in messages:
            try:
                if start := _read_start(disk, descriptor, each, salt):
                    listed += _listed.pack(offset_of(each.place), start)
            except ValueError as error:
                reasons.append(str(error))
        is_listed = bool(listed) and disk.is_plain(path)
        if is_listed:
            _write_list(disk.inner, list_path, _identity(disk, descriptor) + listed)
        _blank(disk, descriptor, path, listed, salt)
    finally:
        disk.close(descriptor)
    if is_listed:
        disk.inner.remove(list_path)
    return reasons


class Eraser:
    """Erases messages of one stream.

    :param mark: makes the log say durably how much of it is on disk.
    :param make_local: brings a segment back if it is in the archive.
    :param erased: removes overwritten messages from the hint of their segment.
    :ivar stuck: the keys of segments whose messages cannot be overwritten in place.
    :ivar torn: the keys of segments in which a write has failed. Until the next attempt, an entry
        may be overwritten in part, which a copy would take for damage.
    """

    def __init__(
        self,
        log: StreamLog,
        group: GroupCommit,
        upkeep: SegmentUpkeep,
        mark: Callable[[], Deferred[None]],
        make_local: Callable[[Segment], Deferred[None]],
        erased: Callable[[Segment, Iterable[int]], Deferred[None]],
    ) -> None:
        self._log = log
        self._group = group
        self._upkeep = upkeep
        self._mark = mark
        self._make_local = make_local
        self._erased = erased
        #: The places of the messages that still have to be overwritten, by sequence. A place in a
        #: segment that does not exist any more means that only a journal can have the message.
        self._places: dict[int, int] = {}
        self.stuck: set[int] = set()
        self.torn: set[int] = set()

    def erase(self, messages: Iterable[Erased]) -> None:
        """Overwrite messages that the log already marks as deleted."""
        self._places.update(messages)

    def spare(self, messages: Iterable[Erased]) -> None:
        """Take back :meth:`erase`, as the log could not write the deletion."""
        for each in messages:
            self._places.pop(each.seq, None)

    def copied(self, messages: Iterable[Erased]) -> None:
        """Note the places of removed messages in a segment that replaces their own."""
        self._places.update(each for each in messages if each.seq in self._places)

    def segments(self) -> set[int]:
        """The keys of the segments with messages that still have to be overwritten."""
        return {segment_of(place) for place in self._places.values()}

    def choose(self) -> Job | None:
        """The job that overwrites all waiting messages."""
        if not self._places:
            return None
        found: dict[int, list[Erased]] = {}
        for seq, place in self._places.items():
            found.setdefault(segment_of(place), []).append(Erased(seq, place))
        segments = [self._log.segments[key] for key in found if key in self._log.segments]
        return Job("overwrite erased messages", segments, partial(self._erase, found), _SPACE)

    @inlineCallbacks
    def _erase(self, found: dict[int, list[Erased]]) -> Generator[Any, Any]:
        # if a crash tears an overwritten entry, recovery must not treat it as the end of the log
        yield self._mark()
        yield self._upkeep.wait_for(self._group.forget_journal(erase=True))
        self.stuck.clear()
        failure = None
        for key, messages in found.items():
            try:
                if key in self._log.segments:
                    yield self._overwrite(self._log.segments[key], messages)
            except SyncFailed as error:
                self.torn.add(key)
                self._group.distrust(self._log.directory, error)
                raise
            except OSError as error:
                (self.torn if error.errno else self.stuck).add(key)
                failure = error
            else:
                self.torn.discard(key)
                for each in messages:
                    del self._places[each.seq]
        if failure is not None:
            raise failure

    @inlineCallbacks
    def _overwrite(self, segment: Segment, messages: Sequence[Erased]) -> Generator[Any, Any]:
        log = self._log
        yield self._make_local(segment)
        path = log.owned_path(segment)
        work = self._group.side_syncs.of(path)(overwrite)
        reasons = yield self._upkeep.change(work, log.files.disk, path, messages, log.salt)
        log.files.changed(path)
        yield self._erased(segment, [each.seq for each in messages])
        if reasons:
            raise OSError(None, reasons[0])
