"""Finds and counts the messages of an index that a filter selects, without a look at the others.

A query first asks the tree of subjects. The first and last messages of the subjects that it finds
often give the answer, and otherwise limit the search. If they have few messages, it follows the
distances between these. If not, it reads the counts of each block, or the subject column of a block
with too many subjects for counts. A count also uses those of whole *groups* of blocks, which can
have more subjects.

If the tree gives up, the filter probably selects much, so that a search ends soon. Long work
comes in parts of about a millisecond, and the index may change between two of them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.selection import SelectedNumbers, count_numbers

if TYPE_CHECKING:
    from array import array

    from pubsub.jetstream.store.blocks import Block
    from pubsub.jetstream.store.index import MessageIndex
    from pubsub.store_interfaces import ISubjectFilter, SubjectState

__all__ = ["counts", "last_at_once", "last_up_to", "search", "subject_parts"]

#: The nodes and subjects that the tree may look at: for a search, which is repeated for each part
#: of a stream, and for other queries. The second takes a millisecond or two.
_SOME, _MANY = (1024, 16384) if COMPILED else (256, 1024)
#: The number of messages that are compared with wildcards before the tree is asked.
_NEAR = 256
#: The most messages to find by their distances, and the number of messages in a column that take
#: as long as one of them.
_WALKED, _STRIDE = 256, 1024 if COMPILED else 32
#: The number of subjects up to which a block has counts: they take a byte for four messages.
_COUNTED = 128
#: The blocks of a group, which are counted in one step, and the subjects up to which it has counts.
_GROUP, _GROUP_COUNTED = (64, 8192) if COMPILED else (8, 1024)


def subject_parts(index: MessageIndex, selected: ISubjectFilter | None) -> Iterator[array[int]]:
    """The numbers of the subjects that a filter selects, each in ``index.table`` when it is read.

    Subjects that get their first message after the first part are left out.
    """
    table = index.table
    if selected is not None and table.covers(selected):
        selected = None
    if selected is not None and (numbers := table.matching(selected, _MANY)) is not None:
        yield numbers
        return
    for numbers in table.scan(selected):
        yield numbers
        if index.table is not table:
            # all messages were removed
            return


def search(
    index: MessageIndex, selected: ISubjectFilter | None, seq: int, most: int
) -> tuple[Sequence[int], int]:
    """Search a part of the stream; see ``IStreamStore.search``."""
    table, seq = index.table, max(seq, index.first_seq)
    if seq > index.last_seq:
        return (), 0
    if selected is None or table.covers(selected):
        if not index.is_whole:
            return _next(
                index, SelectedNumbers(table, None), seq, blocks.BLOCK - seq % blocks.BLOCK, most
            )
        end = min(seq + most, seq - seq % blocks.BLOCK + blocks.BLOCK, index.last_seq + 1)
        return range(seq, end), end if end <= index.last_seq else 0
    if not selected.literal:
        compared = SelectedNumbers(table, selected)
        found, seq = _next(index, compared, seq, min(max(most, _NEAR), compared.reach), most)
        if found or not seq:
            return found, seq
    numbers = table.matching(selected, _SOME)
    if numbers is None:
        return _next(index, compared, seq, compared.reach, most)
    numbers, span = table.span(numbers, seq)
    if not numbers:
        return (), 0
    seq = max(seq, span.first)
    walked = _walk(index, numbers, span, seq, most)
    if walked is not None:
        return walked[:most], walked[most] if len(walked) > most else 0
    selection = _decided(index, selected, numbers)
    found, seq = _next(index, selection, seq, min(selection.reach, span.last + 1 - seq), most)
    return found, seq if seq <= span.last else 0


def counts(
    index: MessageIndex, selected: ISubjectFilter | None, seq: int
) -> Iterator[tuple[int, int]]:
    """Count the messages from a sequence on; see :func:`pubsub.jetstream.streams.search.counts`."""
    table, seq = index.table, max(seq, 1)
    if selected is None or seq > index.last_seq or table.covers(selected):
        yield index.count(None, seq), 0
        return
    selection = SelectedNumbers(table, selected)
    left = min(index.last_seq - seq, index.messages)
    if left > _NEAR and (numbers := table.matching(selected, _MANY)) is not None:
        later, span = table.span(numbers, seq)
        if not later or seq <= max(span.first, index.first_seq):
            yield span.messages, 0
            return
        if (walked := _walk(index, later, span, seq, span.messages)) is not None:
            yield len(walked), 0
            return
        # the others may get messages between two parts
        selection = _decided(index, selected, numbers)
    elif left > max(2 * len(table), _NEAR):
        selection = SelectedNumbers(table, selected, len(table))
        for numbers in subject_parts(index, selected):
            selection.add(numbers)
            yield 0, seq
    while seq and selection.subjects is index.table:
        count, seq = _count(index, selection, seq)
        yield count, seq
    if seq:
        # all messages were removed, or that was reverted
        yield from counts(index, selected, seq)


def last_at_once(
    index: MessageIndex, selected: ISubjectFilter, *, briefly: bool = False
) -> int | None:
    """The last message that a filter selects, 0 if there is none; ``None`` if that takes long.

    :param briefly: give up after microseconds instead of milliseconds.
    """
    table = index.table
    numbers = table.matching(selected, _SOME)
    if numbers is None:
        selection = SelectedNumbers(table, selected)
        if last := _previous(
            index, selection, index.last_seq, _NEAR if briefly else selection.reach
        ):
            return last
        numbers = None if briefly else table.matching(selected, _MANY)
    return None if numbers is None else table.span(numbers, 0)[1].last


def last_up_to(index: MessageIndex, selected: ISubjectFilter | None, seq: int) -> int:
    """The last message at or before ``seq`` that a filter selects; 0 if there is none."""
    if selected is not None and seq >= index.last_seq:
        last = last_at_once(index, selected)
        if last is None:
            lasts = (index.table.span(each, 0)[1].last for each in subject_parts(index, selected))
            return max(lasts, default=0)
        return last
    return _previous(
        index, SelectedNumbers(index.table, selected), min(seq, index.last_seq), seq + 1
    )


def _decided(index: MessageIndex, selected: ISubjectFilter, numbers: array[int]) -> SelectedNumbers:
    selection = SelectedNumbers(index.table, selected, len(numbers))
    selection.add(numbers)
    return selection


def _walk(
    index: MessageIndex, numbers: array[int], span: SubjectState, seq: int, most: int
) -> list[int] | None:
    """All messages of some subjects from ``seq`` on, by their distances; ``None`` if that is not
    possible, or takes longer than to find ``most`` of them in the blocks."""
    searched = (span.last - seq) * min(most, span.messages) // span.messages
    if span.messages > _WALKED or (span.messages - len(numbers)) * _STRIDE > searched:
        return None
    found: list[int] = []
    for number in numbers:
        own = index.walk_back(number, seq)
        if own is None:
            return None
        found += own
    return sorted(found)


def _parts(index: MessageIndex, seq: int, reach: int) -> Iterator[tuple[Block, int, int, int]]:
    """The blocks for ``reach`` sequences from ``seq`` on, not counting those without a block: each
    with its first sequence, and the range of the positions. A long part ends with a block, so
    that the next one can use the counts of its first block."""
    is_long = reach >= blocks.BLOCK
    for start, block in index.blocks_from(seq):
        at = max(seq - start, 0)
        end = blocks.BLOCK if is_long else min(at + reach, blocks.BLOCK)
        yield block, start, at, end
        reach -= end - at
        if reach <= 0:
            return


def _rows(block: Block, at: int, end: int) -> tuple[int, int]:
    """The range of the rows for a range of positions."""
    return block.rows_before(at), block.rows_before(end)


def _counts_of(index: MessageIndex, block: Block, start: int) -> array[int] | None:
    """The counts of a block; ``None`` if it has none. They are made when they are first needed."""
    if start + blocks.BLOCK > index.last_seq or block.room <= blocks.FEW_ROWS:
        return None
    # new messages change only ``live``
    state = block.version * (blocks.BLOCK + 1) + block.live
    if block.counted != state:
        block.counts, block.counted = count_numbers([block.subject], _COUNTED), state
    return block.counts


def _counts_of_group(index: MessageIndex, seq: int) -> array[int] | None:
    """The same for the group that begins at a sequence. Its first block keeps them."""
    end = seq + _GROUP * blocks.BLOCK
    group = [block for _, block in takewhile(lambda each: each[0] < end, index.blocks_from(seq))]
    if not group or end > index.last_seq:
        return None
    state = [(block.serial, block.version, block.live) for block in group]
    if group[0].group is None or group[0].group[0] != state:
        group[0].group = state, count_numbers([each.subject for each in group], _GROUP_COUNTED)
    return group[0].group[1]


def _next(
    index: MessageIndex, selection: SelectedNumbers, seq: int, reach: int, most: int
) -> tuple[list[int], int]:
    """The first selected messages in a part of the stream, and the sequence after that part."""
    found: list[int] = []
    following = 0
    for block, start, at, end in _parts(index, seq, reach):
        following = start + end
        known = _counts_of(index, block, start) if end - at == blocks.BLOCK else None
        if known is None or selection.total(known):
            if block.positions is None:
                found += selection.positions(block.subject, at, end, start, most - len(found))
            else:
                rows, positions = _rows(block, at, end), block.each_position()
                chosen = selection.positions(block.subject, *rows, 0, most - len(found))
                found += [start + positions[row] for row in chosen]
            if found and len(found) == most:
                following = found[-1] + 1
                break
    return found, following if following <= index.last_seq else 0


def _count(index: MessageIndex, selection: SelectedNumbers, seq: int) -> tuple[int, int]:
    """The number of selected messages in a part of the stream, and the sequence after that part."""
    count = following = 0
    reach, length = selection.reach, _GROUP * blocks.BLOCK
    if reach >= length:
        if seq % length == 0 and (known := _counts_of_group(index, seq)) is not None:
            return selection.total(known), seq + length
        reach = length - seq % length
    for block, start, at, end in _parts(index, seq, reach):
        following = start + end
        known = _counts_of(index, block, start) if end - at == blocks.BLOCK else None
        if known is None:
            count += selection.count(block.subject, *_rows(block, at, end))
        else:
            count += selection.total(known)
    return count, following if following <= index.last_seq else 0


def _previous(index: MessageIndex, selection: SelectedNumbers, seq: int, reach: int) -> int:
    """The last selected message among ``reach`` sequences up to ``seq``; 0 if there is none."""
    for start, block in index.blocks_back(seq):
        end = min(seq + 1 - start, blocks.BLOCK)
        at = max(end - reach, 0)
        if (found := selection.last(block.subject, *_rows(block, at, end))) >= 0:
            return start + block.position(found)
        reach -= end - at
        if reach <= 0:
            break
    return 0
