"""Writes the hints of a stream's closed segments, as soon as they would be true after a crash."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from twisted.internet.task import deferLater

from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files.hints import Hint, Slice, write_hint
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.log import Segment, StreamLog
    from pubsub.jetstream.store.files.placed import PlacedIndex

__all__ = ["HintWriter"]

#: The number of sequences whose index data is copied in one turn: 3 MB.
AT_ONCE = 160 * 1024
#: Seconds until the next attempt, or the next part.
_AGAIN = 0.01


class HintWriter:
    """Writes the hints of one stream.

    :param sync: makes the stream's writes durable.
    :param index: returns the current index.
    :param lost: returns the sequences of damaged messages.
    """

    def __init__(
        self,
        log: StreamLog,
        group: GroupCommit,
        sync: Callable[[], Deferred[None]],
        index: Callable[[], PlacedIndex],
        lost: Callable[[], Iterable[int]],
    ) -> None:
        self._log = log
        self._group = group
        self._sync = sync
        self._index = index
        self._lost = lost
        self._stopped = False

    def stop(self) -> None:
        """Begin no further hints; the next start writes the missing ones."""
        self._stopped = True

    def write_missing(self, _: object = None) -> None:
        """Write the missing hints of closed segments, one after the other."""
        for segment in self._log.in_order():
            if not segment.hinted and segment is not self._log.active and not self._stopped:
                written = self.write(segment)
                segment.hinted = True
                if written is not None:
                    written.addCallback(self.write_missing)
                    return

    def write(self, segment: Segment) -> Deferred[None] | None:
        """Write the hint of a segment; ``None`` if the segment needs none any more."""
        return self._copy(segment, segment.base, [])

    def _copy(self, segment: Segment, after: int, slices: list[Slice]) -> Deferred[None] | None:
        """Add the index data after a sequence to ``slices``, then write the hint."""
        log, index = self._log, self._index()
        if self._stopped or not log.is_current(segment):
            return None
        # Uncommitted removals may still be reverted. And a start that finds a hint does not read
        # the state of the consumers in the segment.
        if not index.can_revert and segment.number < log.checkpoint:
            end = min((after + AT_ONCE) // BLOCK * BLOCK + BLOCK - 1, segment.last_seq)
            slices += index.cut_out(after, end)
            if end == segment.last_seq:
                return self._write(segment, slices)
            after = end
        later: Deferred[None] = deferLater(self._group.clock, _AGAIN)
        return later.addCallback(lambda _: self._copy(segment, after, slices))

    def _write(self, segment: Segment, slices: list[Slice]) -> Deferred[None]:
        log, index = self._log, self._index()
        entries = segment.last_number, segment.first_entry, log.end_entry(segment)
        lost = [seq for seq in self._lost() if segment.base < seq <= segment.last_seq]
        hint = Hint(*entries, segment.last_seq, b"", lost, {}, slices)
        place = segment.path, segment.size
        arguments = *place, hint, segment.subjects, index.text_of, [*segment.removals]

        def write(_: object) -> Deferred[Any]:
            return self._group.in_thread(write_hint, log.files.disk, *arguments)

        def use(written: Hint | None) -> None:
            if written is not None:
                index.adopt(written.slices, [each.version for each in slices], segment.key)

        # removals in the hint must be durable before the hint itself
        done = self._sync().addCallback(write).addCallback(use)
        # without a hint, the next start reads the segment
        return done.addErrback(lambda failure: failure.trap(OSError, StoreFailed) and None)
