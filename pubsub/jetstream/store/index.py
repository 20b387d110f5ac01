"""Finds the messages of a stream by sequence, by subject, or by both.

Blocks contain the entries (:mod:`pubsub.jetstream.store.blocks`). Each has the distance to
the previous message of its subject, and keeps it when the message is removed. So all earlier
messages of a subject can be found from any of them. Blocks without messages are deleted, and those
with few are packed, except for the last one. If a distance leads to a row that is gone, a search
continues from there.

When many messages are removed together, the ``first`` of their subjects becomes 0, which means that
it is unknown: :meth:`MessageIndex.subject_state` finds it when it is needed.

The searches with filters are in :mod:`pubsub.jetstream.store.queries`.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate, compress, islice
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.store import queries
from pubsub.jetstream.store.blocks import BLOCK, Block, Meter, RemovedPart, room_for
from pubsub.jetstream.store.columns import FARTHEST
from pubsub.jetstream.store.selection import SelectedNumbers
from pubsub.jetstream.store.subjects import IndexedSubject, SubjectTable

if TYPE_CHECKING:
    from pubsub.store_interfaces import ISubjectFilter, SubjectState

__all__ = ["MessageIndex"]

#: The number of steps between messages of a subject that take as long as a search of one block.
_STEPS = 8
#: The number of messages from which on removing them together is faster.
_TOGETHER = 32
#: The number of missing blocks after which the next one is searched among all blocks.
_NEAR = 1024


class MessageIndex:
    """The messages of one stream.

    :param first_seq: the sequence that the first message will have.
    """

    def __init__(self, first_seq: int = 1) -> None:
        #: the sequence of the oldest message; ``last_seq + 1`` if there is none
        self.first_seq = first_seq
        #: the last sequence that was used; it goes back only when changes are reverted
        self.last_seq = first_seq - 1
        #: the number of messages, all between these two sequences, and the sum of their sizes
        self.messages = 0
        self.size = 0
        self._blocks: dict[int, Block] = {}
        self._meter = Meter()
        #: the block that was last prepared for new messages; it is shrunk when another one is
        self._tail = -1
        #: the subjects of the messages; another table replaces it when all are removed at once
        self.table = SubjectTable()
        #: called with large dictionaries and tables that are not needed any more
        self.discard: Callable[[Any], object] = lambda items: None
        #: the last frozen block that was read, its version, and its copy with arrays
        self._copied: tuple[Block, int, Block] | None = None

    @property
    def subject_numbers(self) -> int:
        """How many subject numbers have been assigned so far."""
        return self.table.numbers

    @property
    def subject_count(self) -> int:
        """The number of different subjects."""
        return len(self.table)

    @property
    def is_whole(self) -> bool:
        """Whether no message is missing between the first and the last one."""
        return self.messages == self.last_seq - self.first_seq + 1

    @property
    def nbytes(self) -> int:
        """The bytes of the blocks and the subjects on the heap."""
        return self._meter.nbytes + self.table.nbytes

    # changes

    def append(self, subject: bytes, size: int, place: int) -> int:
        """Add a message; return its sequence."""
        self.last_seq = seq = self.last_seq + 1
        at = seq % BLOCK
        block = self._appendable(seq // BLOCK, at)
        known = self.table.get(subject)
        if known is None:
            known = self.table.add(subject, seq)
        else:
            way = seq - known.last
            block.preceding[at] = way if way < FARTHEST else FARTHEST
            known.last = seq
            known.messages += 1
        if (subject_number := known.number) >> 32:
            block.widen()
        block.subject[at] = subject_number
        block.size[at] = size
        block.place[at] = place
        block.live += 1
        if not self.messages:
            self.first_seq = seq
        self.messages += 1
        self.size += size
        return seq

    def _appendable(self, number: int, at: int) -> Block:
        """The block for new messages, with arrays that have a row for each position up to one."""
        self._end_with(number)
        block = self._blocks.get(number)
        if block is None:
            block = self._put(number, Block(room_for(at)))
        elif block.frozen or block.positions is not None:
            # a revert may need the rows of this one as they are
            block = self._put(number, block.copy())
            block.unpack()
        if at >= block.room:
            block.grow(at)
        return block

    def _put(self, number: int, block: Block) -> Block:
        """Add a block, or replace one."""
        self._delete(number)
        self._blocks[number], block.meter = block, self._meter
        block.measure()
        return block

    def _delete(self, number: int) -> None:
        if (block := self._blocks.pop(number, None)) is not None:
            self._meter.nbytes, block.meter = self._meter.nbytes - block.nbytes, None

    def _end_with(self, number: int) -> None:
        """Note which block gets new messages, and shrink the one that has got them so far."""
        if number != self._tail:
            self._shrink(self._tail)
            self._tail = number

    def _shrink(self, number: int) -> None:
        """Delete a block that has no messages, or replace a thin one by a packed one."""
        block = self._blocks.get(number)
        if block is None:
            return
        if not block.live:
            self._delete(number)
        elif block.is_thin:
            self._put(number, block.packed())

    def _writable(self, number: int) -> Block | None:
        """The block with this number, ready for changes."""
        block = self._blocks.get(number)
        if block is not None:
            block.version += 1
            if block.frozen:
                block.thaw()
        return block

    def readable(self, number: int) -> Block | None:
        """The block with this number, with arrays as columns. It may be a copy: only read it."""
        block = self._blocks.get(number)
        if block is None or not block.frozen:
            return block
        if self._copied is None or self._copied[:2] != (block, block.version):
            self._copied = block, block.version, block.copy()
        return self._copied[2]

    def skip(self, count: int = 1) -> None:
        """Skip sequences that have no message."""
        self.last_seq += count
        if not self.messages:
            self.first_seq = self.last_seq + 1

    def remove(self, seq: int) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        number, at = seq // BLOCK, seq % BLOCK
        block = self._blocks.get(number)
        if block is None or (row := block.row(at)) < 0 or not block.subject[row]:
            return b""
        self._writable(number)
        known = self.table.numbered(block.subject[row])
        assert known is not None
        subject = known.text
        block.subject[row] = 0
        block.live -= 1
        self.messages -= 1
        self.size -= block.size[row]
        known.messages -= 1
        if not known.messages:
            self.table.remove(known)
        elif known.first == seq:
            known.first = self._second(seq, known)
        elif known.last == seq:
            known.last = self._preceding(seq, known)
        # a block that loses its messages in their order will soon be empty
        if (seq != self.first_seq or not block.live) and number != self.last_seq // BLOCK:
            self._shrink(number)
        if seq == self.first_seq:
            self.first_seq = self._next_live(seq + 1)
        return subject

    def remove_all(self, seqs: Sequence[int]) -> None:
        """Remove several existing messages, which are in the order of the stream."""
        start = 0
        while start < len(seqs):
            number = seqs[start] // BLOCK
            end = bisect_left(seqs, (number + 1) * BLOCK, start)
            if end - start < _TOGETHER:
                for seq in seqs[start:end]:
                    self.remove(seq)
            else:
                self._remove_from(number, seqs[start:end])
            start = end

    def _remove_from(self, number: int, seqs: Sequence[int]) -> RemovedPart:
        """Remove existing messages from one block."""
        block, start = self._blocks[number], number * BLOCK
        is_last = number == self.last_seq // BLOCK
        if len(seqs) == block.live and not is_last:
            self._delete(number)
            numbers = block.numbers()
        else:
            self._writable(number)
            column = block.subject
            numbers = array(column.typecode, bytes(column.itemsize * block.room))
            rows = [seq - start for seq in seqs]
            for row in rows if block.positions is None else map(block.row, rows):
                numbers[row] = column[row]
                column[row] = 0
            block.live -= len(seqs)
        oldest = self.table.numbered(numbers[block.row(seqs[0] - start)])
        is_trimmed = oldest is not None and oldest.first == seqs[0] and oldest.messages > len(seqs)
        subjects, without_last = self.table.subtract(numbers, start, block.each_position())
        for known in without_last:
            known.last = self._preceding(known.last, known)
        if oldest is not None and is_trimmed and len(subjects) == 1:
            # A subject's limit asks for it next, and the search would begin at the stream's start.
            oldest.first = self._second(seqs[0], oldest)
        self.messages -= len(seqs)
        self.size -= sum(compress(block.size, numbers))
        self.first_seq = self._next_live(self.first_seq)
        if self.first_seq < seqs[-1] and not is_last:
            self._shrink(number)
        return RemovedPart(self.last_seq, start, block, numbers, subjects)

    def remove_before(self, seq: int) -> int:
        """Remove all messages below a sequence; return how many were removed."""
        before = self.messages
        if seq > self.last_seq:
            self.clear()
        elif self.first_seq < seq and 2 * self.count(None, seq) < min(before, BLOCK):
            self._keep_from(seq)
        while self.messages and self.first_seq < seq:
            found, _ = self.search(None, self.first_seq)
            self.remove_all(found[: bisect_left(found, seq)])
        return before - self.messages

    def _keep_from(self, seq: int) -> None:
        """Remove all messages, and add the few ones from ``seq`` on again."""
        last = self.last_seq
        kept = [(each, self.find(each), self.size_at(each)) for each in self.each_from(None, seq)]
        self.clear()
        for each, found, size in kept:
            assert found is not None
            self.last_seq = each - 1
            self._add_kept(*found, size)
        self.last_seq = last

    def _add_kept(self, subject: bytes, place: int, size: int) -> None:
        """Add a message again after all were removed."""
        self.append(subject, size, place)

    def clear(self) -> None:
        """Remove all messages."""
        self._discard(self.__dict__)
        self.first_seq = self.last_seq + 1
        self.messages = self.size = 0
        self._blocks, self._meter, self.table = {}, Meter(), SubjectTable(self.table.numbers)

    def _discard(self, state: Mapping[str, Any]) -> None:
        """Free the dictionaries of an earlier state."""
        if table := state.get("table"):
            self.discard(table.take_all())
        if blocks := state.get("_blocks"):
            self.discard(blocks)

    # reverting changes, in the reverse order

    def restore(self, seq: int, subject: bytes, size: int, place: int) -> None:
        """Add a removed message again."""
        block = self._writable(seq // BLOCK)
        if block is None:
            block = self._put(seq // BLOCK, Block().packed())
        known = self.table.get(subject)
        if known is None:
            known = self.table.add(subject, seq)
        else:
            known.first = min(known.first, seq)
            known.last = max(known.last, seq)
            known.messages += 1
        row = block.add_row(seq % BLOCK, known.number)
        block.size[row] = size
        block.place[row] = place
        block.live += 1
        self.first_seq = min(self.first_seq, seq) if self.messages else seq
        self.messages += 1
        self.size += size

    def forget_after(self, seq: int) -> None:
        """Revert to the last sequence ``seq``: later sequences will be used again."""
        for last in reversed([*self.each_from(None, seq + 1)]):
            self.remove(last)
        self.last_seq = seq
        if not self.messages:
            self.first_seq = seq + 1

    def _next_live(self, seq: int) -> int:
        """The first sequence at or after ``seq`` with a message, ``last_seq + 1`` if none."""
        if not self.messages:
            return self.last_seq + 1
        for number in self._numbers_from(seq):
            block = self._blocks[number]
            for row in range(block.rows_before(max(seq - number * BLOCK, 0)), block.room):
                if block.subject[row]:
                    return number * BLOCK + block.position(row)
        return self.last_seq + 1

    def _numbers_from(self, seq: int) -> Iterator[int]:
        """The numbers of the blocks that may have messages at or after ``seq``, in order."""
        number = self._next_block(seq // BLOCK)
        while number >= 0:
            yield number
            number = self._next_block(number + 1)

    def _numbers_back(self, number: int) -> Iterator[int]:
        """The numbers of the existing blocks up to one, the last first. Gaps can be huge."""
        while number >= 0:
            if number in self._blocks:
                yield number
            lower = (each for each in self._blocks if each < number) if not number % _NEAR else ()
            number = max(lower, default=-1) if lower else number - 1

    def _next_block(self, number: int) -> int:
        """The number of the first block from ``number`` on; -1 if there is none."""
        last = self.last_seq // BLOCK
        for near in range(number, min(number + _NEAR, last + 1)):
            if near in self._blocks:
                return near
        if number + _NEAR > last:
            return -1
        return min((each for each in self._blocks if each >= number), default=-1)

    def _second(self, seq: int, known: IndexedSubject) -> int:
        """The new first message of a subject after the first one, ``seq``, was removed."""
        blocks = (known.last - seq) // known.messages // BLOCK + 1
        if known.messages > _STEPS * blocks:
            # They may all be far away: search only as long as the walk from the last one takes.
            for number in islice(self._numbers_from(seq + 1), known.messages // _STEPS):
                start = number * BLOCK
                if (at := self._blocks[number].next_of(known.number, max(seq + 1 - start, 0))) >= 0:
                    return start + at
        first = known.last
        for _ in range(known.messages - 1):
            first = self._preceding(first, known)
        return first

    def _preceding(self, seq: int, known: IndexedSubject) -> int:
        """The last message of a subject before ``seq``, which has or had this subject, too."""
        while True:
            block = self._blocks.get(seq // BLOCK)
            row = -1 if block is None else block.row(seq % BLOCK)
            way = 0 if block is None or row < 0 else block.preceding[row]
            if not 0 < way < FARTHEST:
                # the row is gone, or the distance is too long: search all messages
                return self._search_before(seq, known.number)
            seq -= way
            block = self._blocks.get(seq // BLOCK)
            if block is not None and block.number(seq % BLOCK) == known.number:
                return seq

    def _search_before(self, seq: int, subject: int) -> int:
        for number in self._numbers_back(seq // BLOCK):
            found = self._blocks[number].last_of(subject, seq - number * BLOCK)
            if found >= 0:
                return number * BLOCK + found
        raise AssertionError("a subject with messages has a last one")

    # search

    def __contains__(self, seq: int) -> bool:
        block = self._blocks.get(seq // BLOCK)
        return block is not None and block.number(seq % BLOCK) != 0

    def find(self, seq: int) -> tuple[bytes, int] | None:
        """The subject and place of a message; ``None`` if it does not exist."""
        block = self._blocks.get(seq // BLOCK)
        if block is None or (row := block.row(seq % BLOCK)) < 0:
            return None
        number = block.subject[row]
        return (self.table.text_of(number), block.base + block.place[row]) if number else None

    def place_of(self, seq: int, missing: int = 0) -> int:
        """The place of a message; ``missing`` if it does not exist."""
        block = self._blocks.get(seq // BLOCK)
        if block is None or (row := block.row(seq % BLOCK)) < 0 or not block.subject[row]:
            return missing
        return block.base + block.place[row]

    def set_place(self, seq: int, place: int) -> None:
        """Change the place of an existing message."""
        block = self._writable(seq // BLOCK)
        assert block is not None
        block.place[block.row(seq % BLOCK)] = place

    def subjects_of(self, seqs: Sequence[int]) -> list[bytes]:
        """The subjects of several messages; ``b""`` for those that do not exist."""
        return self.table.texts_at(self._blocks, BLOCK, seqs)

    def size_at(self, seq: int) -> int:
        """The bytes that an existing message adds to the stream."""
        block = self._blocks[seq // BLOCK]
        return block.size[seq % BLOCK if block.positions is None else block.row(seq % BLOCK)]

    def blocks_from(self, seq: int) -> Iterator[tuple[int, Block]]:
        """The blocks for ``seq`` and later sequences, each with its first one. Only read them."""
        return ((number * BLOCK, self._blocks[number]) for number in self._numbers_from(seq))

    def blocks_back(self, seq: int) -> Iterator[tuple[int, Block]]:
        """The same for ``seq`` and earlier sequences, the last block first."""
        return ((each * BLOCK, self._blocks[each]) for each in self._numbers_back(seq // BLOCK))

    def walk_back(self, number: int, seq: int) -> list[int] | None:
        """The messages of a subject with one at or after ``seq``, from its last one back to there.

        :return: ``None`` if a distance is unknown, or many messages between them were removed.
        """
        known = self.table.numbered(number)
        assert known is not None
        found: list[int] = []
        each, messages = known.last, known.messages
        for _ in range(2 * messages + _STEPS):
            block = self._blocks.get(each // BLOCK)
            if block is None or (row := block.row(each % BLOCK)) < 0:
                break
            if block.subject[row] == number:
                found.append(each)
            way = block.preceding[row]
            if len(found) == messages or each - way < seq:
                return found
            if not 0 < way < FARTHEST:
                break
            each -= way
        return None

    def each_from(self, selected: ISubjectFilter | None, seq: int) -> Iterator[int]:
        """The sequences at or after ``seq`` of the messages that a filter selects.

        Do not remove messages before requesting the next sequence.
        """
        # many callers need only the first ones
        seq, most = max(seq, 1), _TOGETHER
        while seq:
            found, seq = queries.search(self, selected, seq, most)
            yield from found
            most = min(2 * most, BLOCK)

    def next_seq(self, selected: ISubjectFilter | None, seq: int) -> int:
        """The first message at or after ``seq`` that a filter selects; 0 if there is none."""
        block = self._blocks.get(seq // BLOCK)
        number = block.number(seq % BLOCK) if block is not None else 0
        if number and (selected is None or selected.matches(self.table.text_of(number))):
            return seq
        found, seq = queries.search(self, selected, seq, 1)
        while seq and not found:
            found, seq = queries.search(self, selected, seq, 1)
        return found[0] if found else 0

    def search(
        self, selected: ISubjectFilter | None, seq: int, most: int = BLOCK
    ) -> tuple[Sequence[int], int]:
        """Search a part of the stream for messages at or after ``seq`` that a filter selects.

        :param most: the maximum number of messages to find.
        :return: the sequences, and the sequence at which to continue; 0 at the end of the stream.
        """
        return queries.search(self, selected, seq, most)

    def oldest(self, size: int) -> list[int]:
        """The oldest messages of one block, up to the one with which they have ``size`` bytes."""
        start = self.first_seq - self.first_seq % BLOCK
        block = self._blocks.get(start // BLOCK)
        found: list[int] = []
        if block is None:
            return found
        first, positions = block.rows_before(self.first_seq - start), block.each_position()
        few = first + _TOGETHER
        for row in range(first, min(few, block.room)):
            if size <= 0:
                return found
            if block.subject[row]:
                found.append(start + positions[row])
                size -= block.size[row]
        if size > 0 and few < block.room:
            rest = [*compress(positions[few:], block.subject[few:])]
            sizes = [*accumulate(compress(block.size[few:], block.subject[few:]))]
            found += [start + at for at in rest[: bisect_left(sizes, size) + 1]]
        return found

    def last_matching(self, selected: ISubjectFilter | None, seq: int) -> int:
        """The last message at or before ``seq`` that a filter selects; 0 if there is none."""
        if selected is not None and selected.literal:
            return self.last_of(selected.literal, seq)
        return queries.last_up_to(self, selected, seq)

    def last_of(self, subject: bytes, seq: int) -> int:
        """The last message of a subject at or before ``seq``; 0 if there is none."""
        known, state = self.table.get(subject), self.subject_state(subject)
        if known is None or state is None or state.first > seq:
            return 0
        if known.last <= seq:
            return known.last
        if known.messages > _STEPS * ((known.last - state.first) // BLOCK + 1):
            return self._search_before(seq + 1, known.number)
        found = known.last
        while found > seq:
            found = self._preceding(found, known)
        return found

    def subject_state(self, subject: bytes) -> SubjectState | None:
        """The first and last message of a subject, and their number; ``None`` without messages."""
        known = self.table.get(subject)
        return None if known is None else self._state_of(known)

    def _state_of(self, known: IndexedSubject) -> SubjectState:
        if known.first < self.first_seq:
            known.first = self._second(self.first_seq - 1, known)
        return known.state()

    def subjects(self, selected: ISubjectFilter | None) -> Iterator[tuple[bytes, SubjectState]]:
        """The subjects that a filter selects, with their messages.

        Messages may be added and removed before the next subject is requested.
        """
        for numbers in queries.subject_parts(self, selected):
            yield from self.states(numbers)

    def states(self, numbers: array[int]) -> Iterator[tuple[bytes, SubjectState]]:
        """The same for the subjects with these numbers, as far as they still exist."""
        table = self.table
        for number in numbers:
            if table is self.table and (known := table.numbered(number)) is not None:
                yield known.text, self._state_of(known)

    def count(self, selected: ISubjectFilter | None, seq: int) -> int:
        """The number of messages at or after ``seq`` that a filter selects."""
        if seq > self.last_seq:
            return 0
        if selected is not None:
            return sum([count for count, _ in queries.counts(self, selected, seq)])
        if seq <= self.first_seq:
            return self.messages
        if self.is_whole:
            return self.last_seq - seq + 1
        key, last = seq // BLOCK, self.last_seq // BLOCK
        if last - key < len(self._blocks):
            later = filter(None, map(self._blocks.get, range(key + 1, last + 1)))
            rest = sum([block.live for block in later])
        else:
            rest = sum([block.live for number, block in self._blocks.items() if number > key])
        if (own := self._blocks.get(key)) is None:
            return rest
        end = min(self.last_seq + 1 - key * BLOCK, BLOCK)
        rows = own.rows_before(seq % BLOCK), own.rows_before(end)
        return rest + SelectedNumbers(self.table, None).count(own.subject, *rows)

    def seq_at(self, time: int, time_of: Callable[[int], int]) -> int:
        """The first message stored at or after ``time``, else ``last_seq + 1``.

        :param time_of: returns the time when the message with a sequence was stored.
        """
        low, high = self.first_seq, self.last_seq + 1
        while low < high:
            # the roundest sequence, so that all searches begin with the same few messages
            bits = (low - 1 ^ high - 1).bit_length() - 1
            middle = high - 1 >> bits << bits
            live = middle if middle in self else self._next_live(middle)
            if live >= high or time_of(live) >= time:
                high = middle
            else:
                low = live + 1
        return self._next_live(low)
