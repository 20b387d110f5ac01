"""Writes the hints of a stream's closed segments, as soon as they would be true after a crash."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import inlineCallbacks

from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.hints import Hint, Slice, hint_path, write_hint
from pubsub.jetstream.store.files.upkeep import Job
from pubsub.jetstream.store.subjects import PackedSubjects

if TYPE_CHECKING:
    from collections.abc import Generator

    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.log import Segment, StreamLog
    from pubsub.jetstream.store.files.placed import PlacedIndex
    from pubsub.jetstream.store.files.upkeep import SegmentUpkeep

__all__ = ["HintWriter"]

#: The number of sequences whose index data is copied in one turn: 3 MB.
AT_ONCE = 160 * 1024
#: The number of entries to read before other threads may run.
_REST_AFTER = 256


def _find_removals(disk: Disk, path: str, salt: int) -> list[int]:
    """The offsets of the entries of a segment that remove messages. Runs in a thread."""
    descriptor = disk.open(path)
    try:
        data = disk.read(descriptor, disk.size(descriptor), 0)
    finally:
        disk.close(descriptor)
    found = []
    for count, (at, record) in enumerate(records.undamaged(data, records.HEADER_SIZE, salt)):
        if record.kind in (records.REMOVED, records.ERASED):
            found.append(at)
        if not count % _REST_AFTER:
            disk.rest()
    return found


def _write_or_remove(disk: Disk, path: str, *arguments: Any) -> Hint | None:
    """Write a hint, and leave no part of it if that fails. Runs in a thread."""
    try:
        return write_hint(disk, path, *arguments)
    except OSError:
        with contextlib.suppress(OSError):
            disk.remove(hint_path(path))
        raise


class HintWriter:
    """Writes the hints of one stream.

    :param index: returns the current index.
    :param lost: returns the sequences of damaged messages.
    :param erasing: returns the keys of segments with messages that still have to be overwritten.
    """

    def __init__(
        self,
        log: StreamLog,
        upkeep: SegmentUpkeep,
        index: Callable[[], PlacedIndex],
        lost: Callable[[], Iterable[int]],
        erasing: Callable[[], Collection[int]],
    ) -> None:
        self._log = log
        self._upkeep = upkeep
        self._index = index
        self._lost = lost
        self._erasing = erasing
        #: the keys of segments that the start has not read, so that their ``removals`` are unknown
        self._unread = {key for key, each in log.segments.items() if each.hinted}

    def renew(self, segment: Segment) -> None:
        """Write the hint of a segment again, with only the subjects of its remaining messages."""
        segment.hinted, segment.subjects = False, None

    def choose(self) -> Job | None:
        """The job that writes the oldest missing hint."""
        # a start that finds a hint does not read the state of the consumers in the segment
        erasing = self._erasing()
        for each in self._log.closed():
            if not each.hinted and each.key not in erasing:
                return Job("write the index of a segment", [each], partial(self._write, each))
        return None

    @inlineCallbacks
    def _write(self, segment: Segment) -> Generator[Any, Any, None]:
        log, upkeep, index = self._log, self._upkeep, self._index()
        disk, path = log.files.disk, log.owned_path(segment)
        if segment.key in self._unread:
            segment.removals = yield upkeep.read(_find_removals, disk, path, log.salt)
            self._unread.remove(segment.key)
        slices: list[Slice] = []
        after = segment.base
        while True:
            while index.can_revert:
                yield upkeep.next_write()
            if segment.key in self._erasing():
                # after a crash, only the hint would know the place of the erased message
                return
            # a gap between sequences can be huge
            following = index.next_seq(None, after + 1) or segment.last_seq
            after = max(after, min(following, segment.last_seq) // BLOCK * BLOCK - 1)
            end = min((after + AT_ONCE) // BLOCK * BLOCK + BLOCK - 1, segment.last_seq)
            slices += index.cut_out(after, end)
            if end == segment.last_seq:
                break
            after = end
            yield upkeep.turn()
        entries = segment.last_number, segment.first_entry, log.end_entry(segment)
        lost = [seq for seq in self._lost() if segment.base < seq <= segment.last_seq]
        hint = Hint(*entries, segment.last_seq, b"", lost, PackedSubjects(), slices)
        arguments = segment.size, hint, segment.subjects, index.pack_subjects, segment.removals
        # removals in the hint must be durable before the hint itself
        yield upkeep.sync()
        written = yield upkeep.change(_write_or_remove, disk, path, *arguments)
        segment.hinted = True
        if written is not None:
            index.adopt(written.slices, [each.version for each in slices], segment.key)
