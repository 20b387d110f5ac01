"""Reclaims the disk space of removed messages.

The oldest segments are deleted when they have no messages any more. Later segments may contain
entries that remove older messages, so they are never simply deleted: segments with few remaining
messages are joined into a new one, which replaces them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from twisted.internet.defer import CancelledError, inlineCallbacks
from twisted.internet.task import deferLater
from twisted.logger import Logger

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.erase import Erased
from pubsub.jetstream.store.files.log import Segment, remove_segments
from pubsub.jetstream.store.files.placed import place_at
from pubsub.store_interfaces import StoreFailed
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from collections.abc import Generator
    from typing import Any

    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.erase import Eraser
    from pubsub.jetstream.store.files.log import StreamLog
    from pubsub.jetstream.store.files.pack import Packer
    from pubsub.jetstream.store.files.placed import PlacedIndex

__all__ = ["Reclaimer", "join_segments"]

#: The number of bytes below which reclaiming is not worth the effort.
_LITTLE = 4096
#: The maximum size of a joined segment.
_MOST = 64 * 1024 * 1024
#: The number of segments of similar size that are joined.
_MANY = 8
#: The most messages whose places are updated in one reactor turn, and between two looks at the
#: clock. A message takes much longer if its block of the index is frozen.
_SLICE, _TOGETHER = 2000, 50
#: The number of entries to copy before other threads may run.
_REST_AFTER = 256


class _Joined(NamedTuple):
    """The result of joining segments."""

    size: int
    #: the sequence and offset of each message
    moved: list[tuple[int, int]]
    #: the offsets of entries that remove older messages
    removals: list[int]


def join_segments(
    disk: Disk,
    paths: Sequence[str],
    target: str,
    header: bytes,
    salt: int,
    is_live: Callable[[int], bool],
) -> _Joined:
    """Copy the existing messages of adjacent segments into a new file. Runs in a thread.

    :raises ValueError: an entry is damaged. Damaged entries are never copied.
    """
    out = bytearray(header)
    moved: list[tuple[int, int]] = []
    removals: list[int] = []
    base = -1
    for path in paths:
        descriptor = disk.open(path)
        try:
            data = disk.read(descriptor, disk.size(descriptor), 0)
        finally:
            disk.close(descriptor)
        at, count = records.HEADER_SIZE, 0
        while at < len(data):
            record = records.unpack_record(data, at)
            length, kind, seq = record[0], record[2], record[6]
            entry = data[at : at + length]
            if len(entry) < records.FIXED or crc32(memoryview(entry)[8:], salt) != record[1]:
                raise ValueError(f"{path} is damaged at {at}")
            if kind == records.MESSAGE:
                if is_live(seq):
                    moved.append((seq, len(out)))
                    out += entry
            elif kind == records.STREAM and base < 0:
                # messages up to here are in older segments
                base = seq + 1
                out += entry
            elif kind in (records.REMOVED, records.ERASED):
                removals.append(len(out))
                _copy_removals(out, entry, base, salt)
                if removals[-1] == len(out):
                    removals.pop()
            at += length
            count += 1
            if not count % _REST_AFTER:
                disk.rest()
    descriptor = disk.open(target, create=True)
    try:
        disk.write(descriptor, out, 0)
        disk.sync(descriptor)
    finally:
        disk.close(descriptor)
    return _Joined(len(out), moved, removals)


def _copy_removals(out: bytearray, data: bytes, base: int, salt: int) -> None:
    """Copy a removal entry, limited to messages in older segments."""
    record = records.read_record(data, 0, salt)
    assert record is not None
    older = [seqs for seqs in records.unpack_ranges(record.payload) if seqs[0] < base]
    if older:
        payload = records.pack_pairs(older)
        records.add_record(out, record.kind, record.entry, 0, 0, payload=payload, salt=salt)


class Reclaimer:
    """Reclaims the space of one stream.

    :param index: returns the current index.
    :param commit: makes all earlier writes durable.
    :param eraser: notified of copies of removed messages.
    :param write_hint: called with each new segment.
    :param packer: packs segments when nothing else is to be done.
    """

    _log = Logger()

    def __init__(
        self,
        log: StreamLog,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
        index: Callable[[], PlacedIndex],
        commit: Callable[[], Deferred[None]],
        eraser: Eraser,
        write_hint: Callable[[Segment], object],
        packer: Packer,
    ) -> None:
        self._log_of_stream = log
        self._clock = clock
        self._in_thread = in_thread
        self._index = index
        self._commit = commit
        self._eraser = eraser
        self._write_hint = write_hint
        self._packer = packer
        self._work: Deferred[None] | None = None
        self._stopped = False

    def stop(self) -> None:
        """Stop; the next start finishes or discards a partly joined segment."""
        self._stopped = True
        if self._work is not None:
            self._work.cancel()

    def reclaim(self) -> None:
        """Reclaim space if that is worth the effort. All changes have been written."""
        if self._work is not None or self._stopped:
            return
        older = self._log_of_stream.closed()
        live = self._index().live
        dead = [*takewhile(lambda each: not live[each.key], older)]
        run = [] if dead else self._choose(older, live)
        if dead or run:
            self._work = self._remove(dead) if dead else self._join(run)
            self._work.addErrback(self._failed, run).addBoth(self._ended)

    def resume(self) -> None:
        """Reclaim or pack the segments that a checkpoint has released."""
        self.reclaim()
        self.pack()

    def pack(self) -> None:
        """Pack or archive the next segment, if nothing else is under way."""
        if self._work is None and not self._stopped:
            work = self._packer.choose()
            if work is not None:
                self._work = work()
                self._work.addErrback(self._packer.failed).addBoth(self._ended)

    def _choose(self, older: list[Segment], live: dict[int, int]) -> list[Segment]:
        """Choose adjacent segments to join: the oldest with little live data and its neighbours."""

        def is_thin(each: Segment) -> bool:
            return each.size - each.fixed > 2 * live[each.key] + _LITTLE

        first = next((at for at, each in enumerate(older) if is_thin(each)), None)
        if first is None:
            return self._choose_small(older)
        last, total = first, live[older[first].key]

        def fits(each: Segment) -> bool:
            small = is_thin(each) or each.size <= max(total, _LITTLE)
            return small and total + live[each.key] <= _MOST

        while last + 1 < len(older) and fits(older[last + 1]):
            last += 1
            total += live[older[last].key]
        while first > 0 and fits(older[first - 1]):
            first -= 1
            total += live[older[first].key]
        return older[first : last + 1]

    def _choose_small(self, older: list[Segment]) -> list[Segment]:
        """Choose adjacent segments of similar size, to limit the number of segments."""
        for start in range(len(older) - _MANY + 1):
            run = older[start : start + _MANY]
            total = sum(each.size for each in run)
            if total <= _MOST and 4 * max(each.size for each in run) <= total:
                return run
        return []

    @inlineCallbacks
    def _remove(self, dead: list[Segment]) -> Generator[Any, Any, None]:
        yield self._commit()
        self._forget(dead)
        log = self._log_of_stream
        paths = [each.path for each in dead]
        yield self._in_thread(remove_segments, log.files.disk, log.directory, paths)

    def _forget(self, segments: list[Segment]) -> None:
        log = self._log_of_stream
        for each in segments:
            del log.segments[each.key]
            self._index().live.pop(each.key, None)
            log.files.forget(each.path)

    @inlineCallbacks
    def _join(self, run: list[Segment]) -> Generator[Any, Any, None]:
        log = self._log_of_stream
        disk = log.files.disk
        first = run[0]
        is_live = self._index().liveness(first.base, run[-1].last_seq)
        yield self._commit()
        path = f"{log.directory}/{first.number:08x}.new"
        header = log.joined_header(run)
        paths = [each.path for each in run]
        joined = yield self._in_thread(join_segments, disk, paths, path, header, log.salt, is_live)
        segment = log.add_joined(run, path, joined.size)
        self._index().live[segment.key] = 0
        while joined.moved:
            while self._index().can_revert:
                yield self._later(0.01)
            self._move_some(joined.moved, segment.key)
            yield self._later(0)
        segment.fixed = segment.size - self._index().live[segment.key]
        self._forget(run)
        log.files.forget(path)
        disk.rename(path, first.path)
        segment.path = first.path
        segment.removals = joined.removals
        self._write_hint(segment)
        yield self._in_thread(disk.sync_directory, log.directory)
        yield self._in_thread(remove_segments, disk, log.directory, paths[1:])

    def _move_some(self, moved: list[tuple[int, int]], segment: int) -> None:
        """Update the places of the last messages in the list for one turn, and remove them."""
        end = self._clock.seconds() + TURN
        for _ in range(0, _SLICE, _TOGETHER):
            removed = self._index().move(moved[-_TOGETHER:], segment)
            # removed from the list now, since to free it later would take too long at once
            del moved[-_TOGETHER:]
            self._eraser.copied(Erased(seq, place_at(segment, at)) for seq, at in removed)
            if not moved or self._clock.seconds() >= end:
                return

    def _later(self, seconds: float) -> Deferred[None]:
        return deferLater(self._clock, seconds)

    def _failed(self, failure: Failure, run: list[Segment]) -> None:
        failure.trap(OSError, StoreFailed, ValueError, CancelledError)
        if self._stopped:
            return
        for each in run:
            # do not try these segments again before the next start
            each.fixed = each.size
        self._log.warn(
            "cannot reclaim space in {path}: {error}",
            path=self._log_of_stream.directory,
            error=failure.getErrorMessage(),
        )

    def _ended(self, _: object) -> None:
        self._work = None
        self.pack()
