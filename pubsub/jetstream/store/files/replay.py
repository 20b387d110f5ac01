"""Builds the state of a stream from the entries of its log.

A stream decides, and logs the *effects*: which message has which sequence, which ones are removed,
where each consumer stands. So :meth:`Contents.apply` needs no clock, no limits and no disk, and the
entries of the commits so far give the state that the stream had after the last of them. Anything
that has to survive a restart must be such an entry; ``test_replay.py`` compares both states.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from itertools import chain
from typing import TYPE_CHECKING
from zlib import crc32

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.checkpoint import RecoveredConsumers
from pubsub.jetstream.store.files.erase import Erased
from pubsub.jetstream.store.files.losses import Losses
from pubsub.jetstream.store.files.placed import PlacedIndex, place_at
from pubsub.jetstream.store.files.positions import RecoveredPosition
from pubsub.jetstream.store.interpreter import Interpreter

if COMPILED:
    from pubsub.jetstream.native.dropping import drop_removed
    from pubsub.jetstream.native.removal import remove_each
    from pubsub.jetstream.native.replay import apply_messages

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.log import Segment
    from pubsub.jetstream.store.files.records import Record

__all__ = ["Contents"]


class Contents(Interpreter):
    """The state of a stream, built from the entries of its log in order.

    :ivar name: the name of the stream; empty until an entry with the name was read.
    :ivar segments: by their keys, the oldest first.
    :ivar entry: the number of the next entry.
    :ivar losses: the damage that is not acknowledged.
    :ivar new_segment: if the log must continue in a new segment, its lowest number; otherwise 0.
    :ivar was_synced: whether anything says that a part of the log was on disk.
    :ivar has_unknown_end: whether sequences after the last one may have been used.
    :ivar synced: the place up to which the log is known to have been on disk.
    :ivar marked: the place after the entry that says so, if nothing is between both.
    """

    def __init__(self) -> None:
        self.index: PlacedIndex = PlacedIndex()
        self.synced = self.marked = 0
        self.name = self.account = ""
        self.config = b""
        self.created = self.last_time = 0
        self.consumers = RecoveredConsumers()
        self.position = RecoveredPosition()
        self.segments: dict[int, Segment] = {}
        self.entry = 0
        self.losses = Losses()
        self.new_segment = 0
        self.has_unknown_end = self.was_synced = False
        #: messages that still have to be overwritten
        self.erased: list[Erased] = []
        #: how many entries were missing since the last one with a new sequence
        self.missing = 0
        #: the first sequence in the last entry that has one, and whether that message should exist
        self.floor, self.floor_exists = 0, False
        #: the last sequence before the first segment, if that was read
        self.base = 0
        #: the place of the last entry for the stream
        self.state_place = 0
        #: what a place with the key of the present segment lacks to one with its number
        self._upper = 0

    def begin_segment(self, segment: Segment) -> None:
        """Add a segment, whose entries or hint follow."""
        self.segments[segment.key] = segment
        self._upper = place_at(segment.number - segment.key, 0)

    @property
    def last_segment(self) -> Segment:
        """The newest segment, of which there is at least one."""
        return next(reversed(self.segments.values()))

    def apply(self, record: Record, place: int, size: int) -> None:
        """Apply the next entry.

        The caller has checked its number, and that a group is complete: otherwise there is damage.

        :param place: has the key of the segment, like all arguments of this name.
        :param size: the bytes that a message adds to the stream.
        """
        self.entry += 1
        kind, seq = record.kind, record.seq
        # only what an entry says about these files is decided here
        if kind == records.STREAM:
            self._identify(record, place)
        elif kind == records.SYNCED:
            if record.payload:
                self._pass(records.unpack_number(record.payload))
            self.apply_mark(seq, record.time, place, size + records.UNCOUNTED)
        elif kind == records.APPLIED:
            self.position.apply(record, self._upper + place + size + records.UNCOUNTED)
        self.interpret(record, place, size)

    def apply_mark(self, segment: int, offset: int, place: int, size: int) -> None:
        """Apply an entry, with a place and a size, that says up to where the log was on disk."""
        self.synced = place_at(segment, offset)
        place += self._upper
        if place == self.synced:
            self.marked = place + size
        if place == self.position.end:
            self.position.end += size

    def _append(self, message: Record, place: int, size: int) -> None:
        self.index.append(message.subject, size, place)

    def _configure(self, config: bytes) -> None:
        self.config = config

    def _set_consumer(self, name: str, config: bytes | None) -> None:
        self.consumers.put(name, config)

    def _progress(self, name: str, kind: int, payload: bytes) -> None:
        self.consumers.apply_progress(name, kind, payload)

    def _remove(
        self, ranges: Iterable[tuple[int, int]], *, erase: bool, hinted: bool = False
    ) -> None:
        ranges, index = [*ranges], self.index
        seqs = [range(first, last + 1) for first, last in ranges]
        for seq in chain(*seqs) if erase else ():
            if place := index.place_of(seq):
                self.erased.append(Erased(seq, place))
        if COMPILED and not hinted:
            remove_each(index, chain(*seqs), BLOCK, True)
        else:
            deque(map(index.drop if hinted else index.remove, chain(*seqs)), 0)
        if not hinted:
            index.keep()
        for first, last in ranges:
            if self.losses.lost:
                self.losses.lost.discard(first, last)
            if first <= self.floor <= last:
                self.floor_exists = False

    def drop_all(self, removals: bytes, salt: int) -> None:
        """Apply the removal entries in a hint, before the subjects are loaded."""
        at = 0
        while True:
            # only the Python code looks at lost messages; hints do not raise the floor
            if COMPILED and not self.losses.lost:
                at = drop_removed(self.index, removals, at, salt, BLOCK)
            at, record = next(records.undamaged(removals, at, salt), (at, None))
            if record is None:
                return
            ranges = records.unpack_ranges(record.payload)
            self._remove(ranges, erase=record.kind == records.ERASED, hinted=True)
            at += records.record_size(removals, at)

    def apply_messages(
        self, data: bytes, at: int, place: int, salt: int, joined: bool = False
    ) -> int:
        """Apply a run of consecutive messages; return the offset of the first other entry.

        This is only a shortcut: :meth:`apply` has the same effect for each of them. Compiled code
        also passes the most frequent other entries.

        :param place: the place of the first byte of ``data``.
        :param joined: whether the segment lacks entries, so that their numbers have gaps.
        """
        if COMPILED and not self.missing:
            return int(apply_messages(self, data, at, place, salt, BLOCK, joined))
        append, unpack, end = self.index.append, records.unpack_record, len(data)
        entry, seq, time = self.entry, self.index.last_seq, self.last_time
        view = memoryview(data)
        while not self.missing and end - at >= records.FIXED:
            length, found, kind, flags, subject, number, given, stored = unpack(data, at)
            if (
                kind != records.MESSAGE
                or given != seq + 1
                or number != entry & records.ENTRY_BITS
                or not records.FIXED <= length <= end - at
                or crc32(view[at + 8 : at + length], salt) != found
            ):
                break
            text = at + records.FIXED + 4 * (flags & records.HAS_HEADERS)
            append(data[text : text + subject], length - records.UNCOUNTED, place + at)
            entry, seq, time = entry + 1, given, stored
            at += length
        self.entry, self.last_time = entry, time
        return at

    def apply_position(self, data: bytes, at: int, place: int, salt: int) -> None:
        """Apply the last position that the compiled ``apply_messages`` has passed."""
        record = records.read_record(data, at, salt)
        assert record is not None
        self.position.apply(record, self._upper + place + at + records.record_size(data, at))

    def _pass(self, seq: int, *, is_implied: bool = False) -> None:
        last = self.index.last_seq
        if seq > last:
            if self.missing:
                self.losses.lost.add(last + 1, seq)
            self.index.skip(seq - last)
        self.missing = 0

    @property
    def lacks_state(self) -> bool:
        """Whether a hint was read instead of the last segment with the complete state. That happens
        if later entries were lost."""
        hinted = [segment.hinted for segment in self.segments.values()]
        is_partial = self.consumers.in_checkpoint and not self.consumers.had_checkpoint
        return any(hinted if is_partial else hinted[-1:])

    def lose_up_to(self, seq: int) -> None:
        """Report the sequences after the last one as lost, up to this one."""
        self.missing = 1
        self._pass(seq)

    def _identify(self, record: Record, place: int) -> None:
        self.state_place = self._upper + place
        if not self.index.last_seq:
            # older segments were deleted, as all their messages had been removed
            self.index.skip(record.seq)
            self.base = record.seq
        self.name = record.subject.decode()
        self.account = record.headers.decode()
        self.created = record.time
        self.consumers.apply_flags(record.flags)

    def _raise_floor(self, seq: int) -> None:
        self.floor, self.floor_exists = seq, seq <= self.index.last_seq
        self.index.remove_before(seq)
        self.index.keep()
