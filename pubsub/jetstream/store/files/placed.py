"""The index of a stream in files, with the place of each message and the live bytes per segment."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import compress, islice, takewhile
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.compressed import ColumnCache, server_cache
from pubsub.jetstream.store.files.hints import Slice, frozen_columns
from pubsub.jetstream.store.revocable import RevocableIndex
from pubsub.jetstream.store.subjects import PackedSubjects

if COMPILED:
    from pubsub.jetstream.native.records import skip_removed
    from pubsub.jetstream.native.removal import remove

if TYPE_CHECKING:
    from pubsub.jetstream.store.blocks import Block, RemovedPart
    from pubsub.jetstream.store.files.hints import Hint

__all__ = ["Liveness", "PlacedIndex", "offset_of", "place_at", "segment_of"]

#: The number of subjects that are packed at once: a millisecond.
_PACKED = 4096
#: The number of blocks whose subjects are copied at once: a few milliseconds if they are frozen.
_COPIED = 128


def place_at(segment: int, offset: int) -> int:
    """Combine segment and offset into the place of a record."""
    return segment << 32 | offset


def segment_of(place: int) -> int:
    """The number of the segment that contains a record."""
    return place >> 32


def offset_of(place: int) -> int:
    """The offset of a record in its segment."""
    return place & 0xFFFFFFFF


class Liveness:
    """Tells whether a sequence has a message.

    :ivar rows: the subjects of each block, and their positions if it is packed. They are copies or
        read-only views, which a thread can use.
    """

    def __init__(self) -> None:
        self.rows: dict[int, tuple[Sequence[int], Sequence[int] | None]] = {}

    def __call__(self, seq: int) -> bool:
        """Whether it has one."""
        subjects, positions = self.rows.get(seq // BLOCK, ((), None))
        at = row = seq % BLOCK
        if positions is not None:
            row = bisect_left(positions, at)
            if row == len(positions) or positions[row] != at:
                return False
        return row < len(subjects) and subjects[row] != 0

    def skip_removed(self, data: bytes, at: int, salt: int) -> int:
        """The offset behind some undamaged entries of removed messages. A busy queue has hardly
        any others, and Python would take longer for each than it took to store and deliver."""
        return int(skip_removed(data, at, salt, self.rows, BLOCK)) if COMPILED else at


class PlacedIndex(RevocableIndex):
    """An index of messages in segments.

    :ivar live: the bytes of existing messages in each segment, except for the active one.
    :ivar freed: the number of bytes that were removed.
    """

    def __init__(self, first_seq: int = 1) -> None:
        super().__init__(first_seq)
        self.live: dict[int, int] = {}
        self.freed = 0
        self._decoded = ColumnCache()

    def join_cache(self) -> None:
        """Use the server's cache of columns, once no other thread uses the index."""
        self._decoded.join(server_cache())

    def seal(self, segment: int) -> None:
        """Close a segment: new messages are in another one from now on."""
        self.live[segment] = self.size - sum(self.live.values())

    def remove(self, seq: int) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        if COMPILED:
            removed: bytes = remove(self, seq, BLOCK)
            return removed
        found = self.find(seq)
        if found is not None:
            size = self.size_at(seq)
            self.freed += size
            segment = found[1] >> 32
            if segment in self.live:
                self.live[segment] -= size
        return super().remove(seq)

    def _remove_from(self, number: int, seqs: Sequence[int]) -> RemovedPart:
        """Remove existing messages from one block."""
        before, live = self.size, self.live
        removed = super()._remove_from(number, seqs)
        block, size = removed.block, before - self.size
        self.freed += size
        if not block.base:
            places = [*compress(block.place, removed.numbers)]
            segment = min(places) >> 32
            if segment != max(places) >> 32:
                self._subtract(block, removed.numbers)
                return removed
        else:
            segment = block.base >> 32
        if segment in live:
            live[segment] -= size
        return removed

    def _subtract(self, block: Block, removed: Sequence[int]) -> None:
        """Subtract the bytes of messages in several segments from the live ones.

        :param removed: not 0 in the rows of these messages.
        """
        for place, size in compress(zip(block.place, block.size, strict=True), removed):
            if place >> 32 in self.live:
                self.live[place >> 32] -= size

    def _add_kept(self, subject: bytes, place: int, size: int) -> None:
        """Add a message again after all were removed."""
        super()._add_kept(subject, place, size)
        self.freed -= size
        if place >> 32 in self.live:
            self.live[place >> 32] += size

    def restore(self, seq: int, subject: bytes, size: int, place: int) -> None:
        """Add a removed message again."""
        super().restore(seq, subject, size, place)
        segment = place >> 32
        if segment in self.live:
            self.live[segment] += size

    def clear(self) -> None:
        """Remove all messages."""
        freed = self.freed + self.size
        super().clear()
        self.freed = freed
        self.live = dict.fromkeys(self.live, 0)

    def copy_liveness(self, after: int, last: int, into: Liveness) -> Iterator[None]:
        """Record which sequences in a range have a message, in steps."""
        numbers = takewhile(lambda number: number <= last // BLOCK, self._numbers_from(after + 1))
        for count, number in enumerate(numbers, 1):
            block = self._blocks[number]
            into.rows[number] = (
                block.subject[:],
                None if block.positions is None else block.positions[:],
            )
            if not count % _COPIED:
                yield

    def move(self, moved: Iterable[tuple[int, int]], segment: int) -> list[tuple[int, int]]:
        """Update the places of messages that were copied to another segment.

        :return: sequences and offsets of messages that were removed in the meantime.
        """
        removed = []
        for seq, offset in moved:
            found = self.find(seq)
            if found is not None:
                size = self.size_at(seq)
                self.live[found[1] >> 32] -= size
                self.live[segment] += size
                self.set_place(seq, segment << 32 | offset)
            else:
                removed.append((seq, offset))
        return removed

    def cut_out(self, after: int, last: int) -> list[Slice]:
        """Copy the index data of the messages after one sequence, up to another one."""
        found = []
        for number in self._numbers_from(after + 1):
            if number > last // BLOCK:
                break
            block, start = self._blocks[number], number * BLOCK
            first, end = max(after + 1 - start, 0), min(last + 1 - start, BLOCK)
            rows = slice(block.rows_before(first), block.rows_before(end))
            columns = [each[rows] for each in block.columns]
            if not any(columns[0]):
                continue
            positions, length = None, len(columns[0])
            if block.positions is not None:
                positions, length = block.positions[rows], end - first
                if first:
                    positions = array("H", [at - first for at in positions])
            found.append(Slice(start + first, length, positions, columns, version=block.state))
        return found

    def adopt(self, slices: Iterable[Slice], versions: Mapping[int, object], segment: int) -> None:
        """Use the written columns for complete blocks that have not changed since.

        :param versions: the states that the blocks had when they were written, by first sequence.
        """
        for each in slices:
            if each.length == BLOCK and len(each.columns[0]) > blocks.FEW_ROWS:
                block = self._blocks.get(each.start // BLOCK)
                if block is not None and block.state == versions[each.start]:
                    block.freeze(each.columns, segment << 32, each.positions)
                    self._decoded.manage(block)

    def freeze_whole_blocks(self) -> Iterator[None]:
        """Compress the full blocks that no hint has frozen, in steps: those of the active segment,
        and those in two segments. One that has lost a message would soon be thawed again."""
        for count, number in enumerate([*self._blocks], 1):
            block = self._blocks.get(number)
            is_whole = block is not None and block.live == BLOCK and not block.frozen
            if block is not None and is_whole and number < self.last_seq // BLOCK:
                columns, base = frozen_columns(block)
                block.freeze(columns, base, block.positions)
                self._decoded.manage(block)
            if is_whole or not count % _PACKED:
                yield

    @property
    def has_old_numbers(self) -> bool:
        """Whether a message has a number that its subject does not have any more."""
        return self.table.has_old_numbers

    def pack_subjects(self, numbers: Iterable[int]) -> PackedSubjects:
        """The subjects with these numbers that have messages. A thread may call this."""
        rest, whole = iter(numbers), (bytearray(), bytearray(), bytearray())
        # the reactor cannot run during a call of the table
        while some := [*islice(rest, _PACKED)]:
            for column, part in zip(whole, self.table.pack(some), strict=True):
                column.extend(part)
        return PackedSubjects(*(memoryview(each) for each in whole))

    # loading hints: first the blocks of all segments, then the subjects

    def put_in(self, hint: Hint, segment: int) -> None:
        """Add the messages of a segment, which are newer than all others in the index."""
        before = self.size
        for each in hint.slices:
            self._put_slice(each, segment)
        self.skip(hint.last_seq - self.last_seq)
        self.live[segment] = self.size - before

    def _put_slice(self, each: Slice, segment: int) -> None:
        number, at = each.start // BLOCK, each.start % BLOCK
        own = each.block(segment << 32)
        self._end_with(number)
        if each.length < BLOCK:
            self._put_part(own, number, at, each.length)
        elif own.is_thin:
            # version 1 of the hints has all rows
            self._put(number, own.packed())
        else:
            self._put(number, own)
            if own.room <= blocks.FEW_ROWS:
                own.thaw()
            else:
                self._decoded.manage(own)
        self.messages += each.live
        self.size += each.live_size

    def _put_part(self, part: Block, number: int, at: int, length: int) -> None:
        """Add the rows for a part of a block, from the position ``at`` on.

        The hint for the positions before may be older. Then it has messages that a later entry
        removes, and that the distances in this part skip already.
        """
        if at and part.live < part.room:
            part = part.packed()
        part.unpack()
        count = min(part.room, length)
        block = self._appendable(number, at + count - 1)
        if max(part.subject.itemsize, block.subject.itemsize) > 4:
            part.widen()
            block.widen()
        for column, numbers in zip(block.columns, part.columns, strict=True):
            column[at : at + count] = numbers[:count]
        block.live += part.live
        lasts = dict(zip(block.subject, range(at), strict=False))
        firsts = dict(zip(part.subject[count - 1 :: -1], range(count - 1, -1, -1), strict=True))
        for subject in lasts.keys() & firsts.keys() - {0}:
            block.preceding[at + firsts[subject]] = at + firsts[subject] - lasts[subject]

    def drop(self, seq: int) -> None:
        """Remove a message before the subjects are loaded."""
        place = self.place_of(seq)
        block = self._writable(seq // BLOCK) if place else None
        if block is not None:
            row = block.row(seq % BLOCK)
            size = block.size[row]
            block.subject[row] = 0
            block.live -= 1
            self.messages -= 1
            self.size -= size
            self.live[place >> 32] -= size
            if seq // BLOCK != self.last_seq // BLOCK:
                self._shrink(seq // BLOCK)

    def learn_subjects(
        self, parts: Sequence[PackedSubjects], read: Callable[[int, int], bytes]
    ) -> bool:
        """Load the subjects and their messages; return whether that was possible.

        A subject has several numbers if all its messages were removed at a time, and that entry is
        in a later segment. Only the last number is found by its subject: the messages of the others
        will be removed (see ``has_old_numbers``).

        :param parts: the subjects in the hints, in order.
        :param read: reads the subject of a message by its place and size; ``b""`` if damaged.
        """
        found = [(number * BLOCK, block) for number, block in sorted(self._blocks.items())]
        # each column is used only once
        most, self._decoded.most = self._decoded.most, 0
        is_loaded = self.table.load(
            found, parts, lambda seq: read(self.place_of(seq), self.size_at(seq))
        )
        self._decoded.most = most
        if not is_loaded:
            return False
        self.first_seq = self._next_live(found[0][0] if found else 0)
        return True
