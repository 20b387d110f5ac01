"""Writes the hints of a stream's closed segments, as soon as they would be true after a crash."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import inlineCallbacks

from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.header_pages import collect_pages, without
from pubsub.jetstream.store.files.hints import (
    Hint,
    Slice,
    hint_path,
    list_pages,
    read_hint,
    read_pages,
    store_hint,
    write_hint,
)
from pubsub.jetstream.store.files.upkeep import Job
from pubsub.jetstream.store.subjects import PackedSubjects

if TYPE_CHECKING:
    from collections.abc import Generator

    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.framed import FramedDisk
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


def _write_or_remove(
    write: Callable[..., Hint | None], disk: Disk, path: str, *arguments: Any
) -> Hint | None:
    """Write a hint, and leave no part of it if that fails. Runs in a thread."""
    try:
        return write(disk, path, *arguments)
    except OSError:
        with contextlib.suppress(OSError):
            disk.remove(hint_path(path))
        raise


def _find_pages(
    disk: Disk, path: str, listed: bytes | None, salt: int, slices: Iterable[Slice]
) -> list[bytes] | None:
    """The headers of a segment, from its present hint if possible. Runs in a thread."""
    pages = None if listed is None else read_pages(disk, path, list_pages(listed))
    return collect_pages(disk, path, salt, slices) if pages is None else pages


def _erase_headers(disk: FramedDisk, path: str, size: int, seqs: set[int]) -> Hint | None:
    """Overwrite a hint that may have headers of these messages, and write it again without them.
    Runs in a thread."""
    hint, kept = read_hint(disk, path), None
    if hint is not None:
        pages = read_pages(disk, path, list_pages(hint.pages or b""))
        if pages is not None:
            kept = [left for page in pages if (left := without(page, seqs))]
            if kept == pages:
                return hint
    try:
        descriptor = disk.inner.open(hint_path(path))
    except FileNotFoundError:
        return None
    try:
        disk.inner.write(descriptor, bytes(disk.inner.size(descriptor)), 0)
        disk.inner.sync(descriptor)
    finally:
        disk.inner.close(descriptor)
    disk.remove(hint_path(path))
    # erasing has to succeed on a full disk; the hint is renewed anyway, which reports a failure
    with contextlib.suppress(OSError):
        return hint and _write_or_remove(store_hint, disk, path, size, hint, kept)
    return None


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
        #: the keys of segments whose hints lacked headers that were needed
        self._needed: frozenset[int] = frozenset()

    @property
    def is_closed(self) -> bool:
        """Whether the stream is being closed, after which its files may move."""
        return self._upkeep.closing

    def renew(self, segment: Segment) -> None:
        """Write the hint of a segment again, with only the subjects of its remaining messages."""
        segment.hinted, segment.subjects = False, None

    @inlineCallbacks
    def erase(self, segment: Segment, seqs: Iterable[int]) -> Generator[Any, Any]:
        """Remove erased messages from a hint: their headers as a part of the present job, which
        also runs while the stream closes, and their subjects later."""
        log = self._log
        self.renew(segment)
        if segment is not log.active:
            arguments = log.files.disk, log.owned_path(segment), segment.size, {*seqs}
            segment.pages = None
            written = yield self._upkeep.change(_erase_headers, *arguments)
            segment.pages = written and written.pages

    def add_headers(self, segment: Segment) -> None:
        """Let the next start find the headers of a segment in its hint. That is done on demand,
        since an upgrade must not read all messages of a store, nor all of its archive."""
        if segment.hinted and segment.key not in self._needed:
            self._needed |= {segment.key}
            segment.has_old_hint = True
            self._upkeep.wake()

    def choose(self) -> Job | None:
        """The job that writes the oldest missing hint."""
        # a start that finds a hint does not read the state of the consumers in the segment
        erasing = self._erasing()
        for each in self._log.closed():
            if (not each.hinted or each.has_old_hint) and each.key not in erasing:
                write = self._upgrade if each.hinted else self._write
                return Job("write the index of a segment", [each], partial(write, each))
        return None

    @inlineCallbacks
    def _upgrade(self, segment: Segment) -> Generator[Any, Any]:
        """Write an existing hint in the present format."""
        log, upkeep, pages = self._log, self._upkeep, None
        disk, path = log.files.disk, log.owned_path(segment)
        hint = yield upkeep.read(read_hint, disk, path)
        segment.has_old_hint = False
        try:
            if hint is not None and segment.key in self._needed:
                pages = yield upkeep.read(collect_pages, disk, path, log.salt, hint.slices)
            elif hint is not None and hint.pages is not None:
                pages = yield upkeep.read(read_pages, disk, path, list_pages(hint.pages))
            if hint is not None:
                arguments = disk, path, segment.size, hint, pages
                # A reader of the former pages would take the new file for a damaged one.
                segment.pages = None
                hint = yield upkeep.change(_write_or_remove, store_hint, *arguments)
        except OSError:
            self.renew(segment)
            raise
        if hint is None:
            self.renew(segment)
        else:
            segment.pages = hint.pages

    @inlineCallbacks
    def _write(self, segment: Segment) -> Generator[Any, Any]:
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
        pages = []
        if not segment.lacks_headers:
            pages = yield upkeep.read(_find_pages, disk, path, segment.pages, log.salt, slices)
        segment.pages = None
        written = yield upkeep.change(_write_or_remove, write_hint, disk, path, *arguments, pages)
        segment.hinted, segment.has_old_hint = True, False
        if written is not None:
            segment.pages = written.pages
            index.adopt(written.slices, {each.start: each.version for each in slices}, segment.key)
