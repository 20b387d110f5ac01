"""Reclaims the disk space of removed messages.

The oldest segments are deleted when they have no messages any more. Later segments may contain
entries that remove older messages, so they are never simply deleted: segments with few remaining
messages are joined into a new one, which replaces them. "Few" is less than half, so that the copies
cost no more than the removed messages did. As the disk fills, smaller gains are worth a copy.
"""

from __future__ import annotations

import contextlib
import heapq
from array import array
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import groupby, islice, takewhile
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import CancelledError, Deferred, inlineCallbacks
from twisted.logger import Logger

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.erase import Erased
from pubsub.jetstream.store.files.hints import hint_path
from pubsub.jetstream.store.files.log import Segment, SegmentDamaged, remove_segments
from pubsub.jetstream.store.files.pack import is_archived
from pubsub.jetstream.store.files.placed import Liveness, place_at
from pubsub.jetstream.store.files.reserve import LEAST_GAIN
from pubsub.jetstream.store.files.rollover import MOST_SEQUENCES, ROOMY, largest_segment
from pubsub.jetstream.store.files.upkeep import Job
from pubsub.store_interfaces import StoreProblem
from pubsub.values.links import TURN
from pubsub.wire.crc32 import crc32

if TYPE_CHECKING:
    from collections.abc import Generator
    from typing import Any

    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.erase import Eraser
    from pubsub.jetstream.store.files.log import StreamLog
    from pubsub.jetstream.store.files.losses import Losses
    from pubsub.jetstream.store.files.placed import PlacedIndex
    from pubsub.jetstream.store.files.upkeep import SegmentUpkeep

__all__ = ["Reclaimer", "join_segments"]

#: The number of bytes below which reclaiming is not worth the effort.
_LITTLE = 4096
#: The maximum size of a joined segment.
_MOST = 64 * 1024 * 1024
#: The number of segments of similar size that are joined.
_MANY = 8
#: Publishers wait for joins when the disk has room for fewer segments.
_LAST_SEGMENTS = 4
#: The most messages whose places are updated in one reactor turn, and between two looks at the
#: clock. A message takes much longer if its block of the index is frozen.
_SLICE, _TOGETHER = 2000, 50
#: The number of entries to copy before other threads may run.
_REST_AFTER = 256
#: The bytes of a local segment that are in memory at once.
_WINDOW = 1024 * 1024
#: The number of ranges in an entry that removes messages: damage to it restores all of them.
_RANGES = 32
#: The number of ranges that are sorted at once.
_SORTED = 2048
#: The number of wrong answers after which a copy in the archive counts as damaged: half a minute.
_READS = 6
#: On a roomy disk, a closed segment waits for at least so many seconds before it is joined. If new
#: messages keep replacing the old ones, it is empty by then, and needs no copy.
_COOLING = 1.0


class _Joined(NamedTuple):
    """The result of joining segments."""

    data: bytearray
    #: the sequence and offset of each message, in turns
    moved: array[int]
    #: the offsets of entries that remove older messages
    removals: list[int]


class _Removals:
    """Ranges of sequences, packed in sorted parts. To sort or free a list of all of them would hold
    the GIL, and so block the reactor, for over 100 ms per million."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._parts: list[bytes] = []
        self._latest: list[tuple[int, int]] = []

    def add(self, first: int, last: int) -> None:
        """Add a range, which may overlap others."""
        self._latest.append((first, last))
        if len(self._latest) == _SORTED:
            self._parts.append(records.pack_pairs(sorted(self._latest)))
            self._latest.clear()
            self._disk.rest()

    def merged(self) -> Iterator[tuple[int, int]]:
        """The ranges in their order, with adjacent ones combined."""
        ranges = heapq.merge(sorted(self._latest), *map(records.unpack_ranges, self._parts))
        if (current := next(ranges, None)) is None:
            return
        for count, (first, last) in enumerate(ranges, 1):
            if first > current[1] + 1:
                yield current
                current = first, last
            elif last > current[1]:
                current = current[0], last
            if not count % _SORTED:
                self._disk.rest()
        yield current


def join_segments(
    disk: Disk,
    run: Sequence[Segment],
    header: bytes,
    salt: int,
    is_live: Liveness,
    first_seq: int,
) -> _Joined:
    """Collect the existing messages of adjacent segments for a new one. Runs in a thread.

    :param first_seq: a later segment says durably that all messages before this one are removed.
    :raises ValueError: an entry is damaged. Damaged entries are never copied.
    """
    out = bytearray(header)
    moved = array("Q")
    older = {records.ERASED: _Removals(disk), records.REMOVED: _Removals(disk)}
    base, position = -1, b""
    for segment in run:
        for kind, seq, entry in _entries(disk, segment, salt, is_live):
            if kind == records.MESSAGE:
                moved.extend((seq, len(out)))
                out += entry
            elif kind == records.STREAM and base < 0:
                # messages up to here are in older segments
                base = seq + 1
                out += entry
            elif kind == records.APPLIED:
                # it may end the replication that an older segment records
                position = entry
            elif kind in (records.REMOVED, records.ERASED):
                # the next start has to find an erased message that is not overwritten yet
                oldest = first_seq if kind == records.REMOVED else 0
                for first, last in records.unpack_ranges(entry[records.FIXED :]):
                    if first < base and (end := min(last, base - 1)) >= oldest:
                        older[kind].add(first, end)
    out += position
    parsed = records.parse_header(header)
    assert parsed is not None
    number, removals = parsed.end_entry - 1, []
    for kind, found in older.items():
        merged = found.merged()
        while payload := records.pack_pairs(islice(merged, _RANGES)):
            removals.append(len(out))
            records.add_record(out, kind, number, 0, 0, payload=payload, salt=salt)
    # without a last entry, a file that was cut at the end of another one would look complete
    flags = records.CHECKPOINT_ENDS
    records.add_record(out, records.SKIPPED, number, run[-1].last_seq, 0, flags=flags, salt=salt)
    return _Joined(out, moved, removals)


def _entries(
    disk: Disk, segment: Segment, salt: int, is_live: Liveness
) -> Iterator[tuple[int, int, bytes]]:
    """The kind, sequence and bytes of each entry, except for removed messages."""
    path, window = segment.path, segment.size if disk.distant else _WINDOW
    descriptor = disk.open(path)

    def read(start: int, least: int) -> bytes:
        # zeros that were written ahead may follow
        size = min(max(least, window), segment.size - start)
        data = disk.read(descriptor, size, start) if least <= size else b""
        if len(data) < max(least, size):
            raise SegmentDamaged(path, start + len(data))
        return data

    try:
        data, start, at, count = read(0, 0), 0, records.HEADER_SIZE, 0
        while start + at < segment.size:
            if at + records.FIXED > len(data):
                data, start, at = read(start + at, records.FIXED), start + at, 0
            record = records.unpack_record(data, at)
            length, kind, seq = record[0], record[2], record[6]
            if at + length > len(data):
                data, start, at = read(start + at, length), start + at, 0
            entry = data[at : at + length]
            if length < records.FIXED or crc32(memoryview(entry)[8:], salt) != record[1]:
                raise SegmentDamaged(path, start + at)
            at += length
            if kind != records.MESSAGE or is_live(seq):
                yield kind, seq, entry
            else:
                at = is_live.skip_removed(data, at, salt)
            count += 1
            if not count % _REST_AFTER:
                disk.rest()
    finally:
        disk.close(descriptor)


def _write_joined(disk: Disk, path: str, data: bytearray) -> None:
    """Write a new file durably, or leave no part of it. Runs in a thread."""
    with contextlib.suppress(FileNotFoundError):
        disk.remove(path)
    try:
        descriptor = disk.open(path, create=True)
        try:
            disk.write_parts(descriptor, [data])
            disk.sync(descriptor)
        finally:
            disk.close(descriptor)
    except OSError:
        with contextlib.suppress(OSError):
            disk.remove(path)
        raise


def _rename_joined(disk: Disk, path: str, new: str) -> None:
    """Put a joined segment in its place. Runs in a thread."""
    disk.rename(path, new)
    with contextlib.suppress(OSError):
        # it describes the former file
        disk.remove(hint_path(new))


def _remove_replaced(disk: Disk, directory: str, paths: Sequence[str]) -> None:
    """Remove segments when the name of the one that replaces them is durable. Runs in a thread."""
    disk.sync_directory(directory)
    remove_segments(disk, directory, paths)


def _gain(segment: Segment, live: dict[int, int], least: float) -> int:
    """About the bytes that a copy of a segment would free; 0 unless that is worth it.

    :param least: see ``Reserve.least_gain``.
    """
    gain = segment.size - segment.fixed - live[segment.key]
    return gain if gain > live[segment.key] * least + _LITTLE else 0


def _copied(segment: Segment, live: dict[int, int]) -> int:
    """About the bytes that a segment adds to a joined one. Some of each message are not counted."""
    return min(live[segment.key] + live[segment.key] // 15 + segment.fixed, segment.size)


class Reclaimer:
    """Reclaims the space of one stream.

    :param index: returns the current index.
    :param eraser: notified of copies of removed messages.
    """

    _logger = Logger()

    def __init__(
        self,
        log: StreamLog,
        group: GroupCommit,
        upkeep: SegmentUpkeep,
        index: Callable[[], PlacedIndex],
        eraser: Eraser,
        losses: Losses,
    ) -> None:
        #: The number of the active segment at the last removal; 0 if nothing is left to join up to
        #: there. A stream that only grows is never copied.
        self._due = 0
        #: The segments below this number have waited for ``_COOLING``.
        self._cooled = 0
        self._losses = losses
        self._log = log
        self._group = group
        self._upkeep = upkeep
        self._index = index
        self._eraser = eraser
        #: Files of segments that the log has dropped. They go before any other: otherwise, the next
        #: start would find a gap.
        self._dropped: list[str] = []
        #: the keys of segments that cannot be copied
        self._damaged: set[int] = set()
        #: how often the archive has returned wrong bytes of a segment, by its key
        self._bad_reads: Counter[int] = Counter()

    def removed(self) -> None:
        """Look for segments to join, also when the active one has been closed."""
        self._due = self._log.active.number

    def _look_again(self) -> None:
        self.removed()
        self._upkeep.wake()

    def choose_removal(self) -> Job | None:
        """The job that deletes the oldest segments, if they have no messages."""
        dead = self._dead(self._log.closed())
        if not dead and not self._dropped:
            return None
        return Job("delete segments", dead, partial(self._remove, dead), 0)

    def _dead(self, older: list[Segment]) -> list[Segment]:
        """The oldest segments without messages. Damaged bytes stay until their loss is
        acknowledged: they may be all that is left of some messages."""
        live, losses = self._index().live, self._losses
        # a segment whose end is damaged seems to end just before the first lost message
        damage = min((*islice(losses.lost, 1), losses.last_seq)) - 1 if losses.text else inf
        return [*takewhile(lambda each: not live[each.key] and each.last_seq < damage, older)]

    def choose_join(self) -> Job | None:
        """The job that joins segments, if that is worth the effort."""
        job = self._next_join()
        if job is None or not self._is_urgent:
            self._group.release_publishers(self._log)
        return job

    @property
    def _is_urgent(self) -> bool:
        """Whether removed messages have left room for only a few more segments."""
        reserve = self._group.reserve
        return reserve.free < min(_LAST_SEGMENTS * self._largest, reserve.waste)

    @property
    def _largest(self) -> int:
        group = self._group
        return largest_segment(self._index().size, group.reserve.free, group.backlog.limit)

    def _next_join(self) -> Job | None:
        older, live = self._log.closed(), self._index().live
        if self._dropped or self._dead(older[:1]):
            return None
        reserve = self._group.reserve
        # segments in an archive take no space here
        if getattr(self._log.files.disk, "archive", None) is None:
            waste = sum(_gain(each, live, LEAST_GAIN) for each in older)
            reserve.wasted(self._log, waste, self._look_again)
        if not self._due and not self._eraser.stuck:
            return None
        # also with a whole reserve: a join that does not fit would be chosen again and again
        is_known = reserve.is_short or reserve.available
        most = min(_MOST, reserve.available - _LITTLE) if is_known else _MOST
        unfit, cooled = self._damaged | self._eraser.torn, self._without_fresh(older)
        for damaged, adjacent in groupby(cooled, lambda each: each.key in unfit):
            if not damaged and (run := self._choose([*adjacent], live, most)):
                space = _LITTLE + sum(_copied(each, live) for each in run)
                return Job("reclaim space", run, partial(self._begin_join, run), space)
        if len(cooled) < len(older):
            return None
        # with more space, there may be more to do
        if self._due < self._log.checkpoint and not reserve.is_short and not self._eraser.torn:
            self._due = 0
        return None

    def _without_fresh(self, older: list[Segment]) -> list[Segment]:
        """Leave out the segments that have just been closed, unless a join is pressing."""
        reserve = self._group.reserve
        if reserve.free < ROOMY or reserve.is_short or self._eraser.stuck:
            return older
        if older and older[-1].number >= self._cooled:
            cool = partial(setattr, self, "_cooled", older[-1].number + 1)
            self._upkeep.wake_later(_COOLING, cool)
        return [each for each in older if each.number < self._cooled]

    def _choose(self, older: list[Segment], live: dict[int, int], most: int) -> list[Segment]:
        """Choose adjacent segments to join: the oldest with little live data and its neighbours.

        :param most: the maximum size of the result.
        """
        # a copy without an erased message is the other way to get rid of it
        if stuck := [each for each in older if each.key in self._eraser.stuck]:
            return stuck[:1]
        reserve = self._group.reserve
        least, fitting = reserve.least_gain, most
        most = min(most, self._largest if reserve.free else self._group.backlog.limit)

        def is_thin(each: Segment) -> bool:
            return _gain(each, live, least) > 0 and (least == 1 or _copied(each, live) <= fitting)

        thin = [at for at, each in enumerate(older) if is_thin(each)]
        if least < 1:
            # the oldest may have been copied a moment ago, and gain little
            thin.sort(key=lambda at: _copied(older[at], live) / older[at].size)
        first = next(iter(thin), None)
        if first is None:
            return self._choose_small(older, most)
        last, total = first, _copied(older[first], live)
        room = min(most, self._room(most))

        def fits(each: Segment) -> bool:
            small = is_thin(each) or each.size <= max(total, _LITTLE)
            return small and total + _copied(each, live) <= room

        while last + 1 < len(older) and fits(older[last + 1]):
            last += 1
            total += _copied(older[last], live)
        while first > 0 and fits(older[first - 1]):
            first -= 1
            total += _copied(older[first], live)
        return older[first : last + 1]

    def _room(self, default: int) -> int:
        """The bytes of about as many messages as a full segment has, which no join exceeds.

        Small messages fill a segment long before its size does. One removal must not make a million
        of them move.
        """
        index = self._index()
        return MOST_SEQUENCES * index.size // index.messages if index.messages else default

    def _choose_small(self, older: list[Segment], most: int) -> list[Segment]:
        """Choose adjacent segments of similar size, to limit the number of segments."""
        index, room = self._index(), self._room(most)
        for start in range(len(older) - _MANY + 1):
            run = older[start : start + _MANY]
            if sum(index.live[each.key] for each in run) > room:
                continue
            total = sum(each.size for each in run)
            if total + total // 15 <= most and 4 * max(each.size for each in run) <= total:
                return run
        return []

    def _begin_join(self, run: list[Segment]) -> Deferred[None]:
        reserve = self._group.reserve
        if reserve.free:
            self._hold_if_urgent()
        # The job has just asked for its space, which is a new look at the disk. The last one may be
        # days old, and there is none at the start.
        reserve.changed().addCallback(lambda _: self._hold_if_urgent())
        return self._join(run)

    def _hold_if_urgent(self) -> None:
        if self._is_urgent:
            self._group.hold_publishers(self._log)
        else:
            self._group.release_publishers(self._log)

    @inlineCallbacks
    def _remove(self, dead: list[Segment]) -> Generator[Any, Any]:
        yield self._upkeep.sync()
        self._dropped += self._drop(dead)
        yield self._remove_dropped()

    def _drop(self, segments: list[Segment]) -> list[str]:
        """Forget segments without messages; return their paths."""
        for each in segments:
            self._log.drop(each)
            self._losses.readable(each.path)
            left = self._index().live.pop(each.key)
            assert not left
        return [each.path for each in segments]

    @inlineCallbacks
    def _remove_dropped(self) -> Generator[Any, Any]:
        log = self._log
        yield self._upkeep.change(_remove_replaced, log.files.disk, log.directory, self._dropped)
        self._dropped = []

    @inlineCallbacks
    def _join(self, run: list[Segment]) -> Generator[Any, Any]:
        log, upkeep, index = self._log, self._upkeep, self._index()
        disk, first = log.files.disk, run[0]
        is_live = Liveness()
        for _ in index.copy_liveness(first.base, run[-1].last_seq, is_live):
            yield upkeep.turn()
        selection = is_live, index.first_seq
        yield upkeep.sync()
        paths = [log.owned_path(each) for each in run]
        header = log.joined_header(run)
        try:
            joined = yield upkeep.read(join_segments, disk, run, header, log.salt, *selection)
        except SegmentDamaged as error:
            is_copy = yield upkeep.change(is_archived, disk, error.path)
            self._found_damaged(run[paths.index(error.path)], error, is_copy=is_copy)
            return
        path, size = f"{log.directory}/{first.number:08x}.new", len(joined.data)
        yield upkeep.change(_write_joined, disk, path, joined.data)
        joined.data.clear()
        segment = log.add_joined(run, path, size)
        segment.removals = joined.removals
        yield from self._move(joined.moved, segment.key)
        segment.fixed = size - index.live[segment.key]
        yield self._replace(run, segment)
        yield self._remove_dropped()

    def _found_damaged(self, segment: Segment, error: SegmentDamaged, *, is_copy: bool) -> None:
        """Leave a segment out of later joins, and report it.

        :raises OSError: it is in the archive, whose next answer may be right.
        """
        if is_copy:
            self._bad_reads[segment.key] += 1
            if self._bad_reads[segment.key] < _READS:
                raise OSError(None, f"the archive has returned wrong bytes of {segment.path}")
        self._damaged.add(segment.key)
        self._losses.segment_damaged(error.path, error.offset, segment.last_seq)

    @inlineCallbacks
    def _replace(self, run: list[Segment], segment: Segment) -> Generator[Any, Any]:
        """Give a joined segment the name of the first one that it replaces. Readers use its
        earlier name until that is done, see ``FramedDisk.open``."""
        log = self._log
        first, *others = self._drop(run)
        try:
            yield self._upkeep.change(_rename_joined, log.files.disk, segment.path, first)
        except OSError as error:
            # The next start discards the joined segment, and needs all others as they are.
            text = f"cannot rename {segment.path}, restart to reclaim space again: {error.strerror}"
            self._logger.error("{text}", text=text)
            self._group.troubles[log] = StoreProblem(text)
            raise CancelledError from error
        log.files.forget(segment.path)
        segment.path = first
        self._dropped += others

    def _move(self, moved: array[int], segment: int) -> Generator[Any, Any]:
        """Update the places of the copied messages. A revert brings removed ones back with their
        former places, and perhaps the former dictionary of live bytes: then this begins again."""
        upkeep, index, reverts = self._upkeep, self._index(), -1
        while reverts != upkeep.reverts:
            reverts, left = upkeep.reverts, len(moved)
            while True:
                while index.can_revert:
                    yield upkeep.next_write()
                index.live.setdefault(segment, 0)
                if not left:
                    break
                left = self._move_some(moved, left, segment)
                yield upkeep.turn()
            yield upkeep.decided()

    def _move_some(self, moved: array[int], left: int, segment: int) -> int:
        """Update the places of the last messages in ``moved[:left]`` for one turn; return how much
        of the array is left."""
        seconds = self._group.clock.seconds
        end = seconds() + TURN
        for _ in range(0, _SLICE, _TOGETHER):
            start = max(left - 2 * _TOGETHER, 0)
            part, left = moved[start:left], start
            removed = self._index().move(zip(part[::2], part[1::2], strict=True), segment)
            self._eraser.copied(Erased(seq, place_at(segment, at)) for seq, at in removed)
            if not left or seconds() >= end:
                break
        return left
