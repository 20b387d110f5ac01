"""The subjects in the index of a stream (:mod:`pubsub.jetstream.store.index`).

``native/subjects.pyx`` is the compiled version, which needs no object for a subject.
"""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence, Sized
from itertools import compress
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.subject_tree import TokenTree, shrunk
from pubsub.store_interfaces import SubjectState

if TYPE_CHECKING:
    from pubsub.jetstream.store.blocks import Block
    from pubsub.store_interfaces import ISubjectFilter

__all__ = ["IndexedSubject", "PackedSubjects", "SubjectTable"]

#: The number of patterns up to which a filter is checked for one that covers all subjects.
_QUICK = 16
#: The number of subjects that are compared with a filter in one step.
_SLOW_STEP = 256
#: The objects and dictionary entries of a subject, and of a node of the tree, in CPython.
_SUBJECT_SIZE, _NODE_SIZE = 450, 400


class PackedSubjects(NamedTuple):
    """Subjects with their numbers, as files have them. Lengths have 32 bits, numbers 32 or 64."""

    numbers: bytes | memoryview = b""
    lengths: bytes | memoryview = b""
    texts: bytes | memoryview = b""

    def items(self) -> Iterator[tuple[int, bytes]]:
        """Each number with its subject."""
        lengths, data = memoryview(self.lengths).cast("I"), memoryview(self.numbers)
        numbers = data.cast("Q") if len(self.numbers) > len(self.lengths) else data.cast("I")
        texts, at = bytes(self.texts), 0
        for number, length in zip(numbers, lengths, strict=True):
            yield number, texts[at : at + length]
            at += length


class IndexedSubject:
    """A subject that has at least one message."""

    __slots__ = ("first", "last", "messages", "number", "text")

    def __init__(self, number: int, text: bytes, seq: int) -> None:
        self.number = number
        self.text = text
        self.first = self.last = seq
        self.messages = 1

    def state(self) -> SubjectState:
        """The first and the last message, and their number."""
        return SubjectState(self.first, self.last, self.messages)


class SubjectTable:
    """The subjects that have messages, by their texts and their numbers.

    A filter has its patterns in ``valid_patterns`` (see :mod:`pubsub.jetstream.filters`). Without
    them, the table can only ask it about each subject.

    :ivar numbers: the highest number so far. A subject that returns gets a new one.
    """

    def __init__(self, numbers: int = 0) -> None:
        self.numbers = numbers
        self._by_text: dict[bytes, IndexedSubject] = {}
        self._by_number: dict[int, IndexedSubject] = {}
        #: has the keys of ``_by_text``
        self._tree = TokenTree()

    def __len__(self) -> int:
        return len(self._by_text)

    @property
    def has_old_numbers(self) -> bool:
        """Whether a subject has several numbers, see :meth:`load`."""
        return len(self._by_number) != len(self._by_text)

    @property
    def nbytes(self) -> int:
        """The bytes of the table on the heap."""
        return _SUBJECT_SIZE * len(self) + _NODE_SIZE * self._tree.branches + self._tree.text_size

    def get(self, text: bytes) -> IndexedSubject | None:
        """The subject with a text."""
        return self._by_text.get(text)

    def numbered(self, number: int) -> IndexedSubject | None:
        """The subject with a number."""
        return self._by_number.get(number)

    def text_of(self, number: int) -> bytes:
        """The text of an existing subject."""
        return self._by_number[number].text

    def add(self, text: bytes, seq: int) -> IndexedSubject:
        """Add a subject with its first message."""
        self.numbers += 1
        known = IndexedSubject(self.numbers, text, seq)
        self._by_text[text] = self._by_number[known.number] = known
        self._tree.add(text)
        return known

    def remove(self, known: IndexedSubject) -> None:
        """Remove a subject, whose object must not be used any more."""
        del self._by_number[known.number]
        self._by_number = shrunk(self._by_number)
        if self._by_text.get(known.text) is known:
            del self._by_text[known.text]
            self._by_text = shrunk(self._by_text)
            self._tree.remove(known.text)

    def take_all(self) -> Sized:
        """Remove all subjects at once. ``popitem`` of the result frees their memory in steps."""
        taken = SubjectTable(self.numbers)
        taken.__dict__, self.__dict__ = self.__dict__, taken.__dict__
        return taken

    def popitem(self) -> None:
        """Remove any subjects, so that a table can be freed in steps, like a dictionary."""
        text, known = self._by_text.popitem()
        del self._by_number[known.number]
        self._tree.remove(text)

    def subtract(
        self, numbers: array[int], start: int, positions: Sequence[int]
    ) -> tuple[dict[int, bytes], list[IndexedSubject]]:
        """Subtract removed messages from their subjects, and remove the subjects without messages.
        The first message of the others becomes unknown.

        :param numbers: the subject of each removed message in the rows of a block; 0 for others.
        :param positions: the distance of each row from the sequence ``start``.
        :return: the texts of these subjects by their numbers, and the remaining subjects whose last
            message was removed.
        """
        texts, without_last = {}, []
        counts, removed = Counter(numbers), {*compress(positions, numbers)}
        counts.pop(0, None)
        for number, count in counts.items():
            known = self._by_number[number]
            texts[number] = known.text
            known.messages -= count
            if not known.messages:
                self.remove(known)
                continue
            known.first = 0
            if known.last - start in removed:
                without_last.append(known)
        return texts, without_last

    # search

    def covers(self, selected: ISubjectFilter) -> bool:
        """Whether a filter is known to select all subjects."""
        patterns = getattr(selected, "valid_patterns", None) or ()
        return len(patterns) <= _QUICK and any(map(self._tree.covers, patterns))

    def matching(self, selected: ISubjectFilter, most: int) -> array[int] | None:
        """The numbers of the subjects that a filter selects; ``None`` if the tree gives up after
        ``most`` nodes and subjects."""
        if selected.literal:
            known = self._by_text.get(selected.literal)
            return array("Q", () if known is None else (known.number,))
        patterns = getattr(selected, "valid_patterns", None)
        if patterns is None or len(patterns) > most:
            return None
        texts = self._tree.matching(patterns, most)
        return None if texts is None else array("Q", [self._by_text[t].number for t in texts])

    def scan(self, selected: ISubjectFilter | None) -> Iterator[array[int]]:
        """Compare each present subject with a filter; return the numbers of those that it selects
        in parts. The table may change between two parts."""
        numbers = array("Q", self._by_number)
        for at in range(0, len(numbers), _SLOW_STEP):
            part = filter(None, map(self._by_number.get, numbers[at : at + _SLOW_STEP]))
            yield array("Q", [k.number for k in part if not selected or selected.matches(k.text)])

    def span(self, numbers: array[int], seq: int) -> tuple[array[int], SubjectState]:
        """Those of some subjects that have a message at or after ``seq``, and the state of all
        their messages together. Its ``first`` is too low if that of a subject is unknown."""
        later = [known for known in map(self._by_number.__getitem__, numbers) if known.last >= seq]
        return array("Q", [known.number for known in later]), SubjectState(
            min([known.first for known in later], default=0),
            max([known.last for known in later], default=0),
            sum([known.messages for known in later]),
        )

    def lasts(self, numbers: array[int], up_to: int) -> tuple[array[int], list[bytes]]:
        """The last messages of some subjects, and the texts of those for which that is after
        ``up_to`` instead."""
        subjects = [*map(self._by_number.__getitem__, numbers)]
        found = array("Q", [known.last for known in subjects if known.last <= up_to])
        return found, [known.text for known in subjects if known.last > up_to]

    def counts(self, numbers: array[int]) -> dict[bytes, int]:
        """The number of messages of some subjects, by their texts."""
        return {known.text: known.messages for known in map(self._by_number.__getitem__, numbers)}

    def texts_at(self, blocks: dict[int, Block], length: int, seqs: Iterable[int]) -> list[bytes]:
        """The subjects of messages; ``b""`` for those that do not exist.

        :param blocks: by their numbers, each for ``length`` sequences.
        """
        found = []
        for seq in seqs:
            block = blocks.get(seq // length)
            number = 0 if block is None else block.number(seq % length)
            found.append(self._by_number[number].text if number else b"")
        return found

    # files

    def pack(self, numbers: Iterable[int]) -> tuple[bytes, bytes, bytes]:
        """The fields of a :class:`PackedSubjects` with those of some subjects that exist."""
        found = {n: known.text for n in numbers if (known := self._by_number.get(n)) is not None}
        lengths = array("I", map(len, found.values()))
        return array("Q", found).tobytes(), lengths.tobytes(), b"".join(found.values())

    def load(
        self,
        blocks: Sequence[tuple[int, Block]],
        parts: Sequence[PackedSubjects],
        read: Callable[[int], bytes],
    ) -> bool:
        """Fill an empty table with the subjects of blocks; return whether that was possible.

        A subject has several numbers if all its messages were removed at a time, and the blocks are
        from before that. Only the highest one is found by its text.

        :param blocks: each with its first sequence, in order.
        :param parts: have the texts; later ones count.
        :param read: reads the subject of a message whose text they lack; ``b""`` if it is damaged.
        """
        counts: Counter[int] = Counter()
        first: dict[int, int] = {}
        last: dict[int, int] = {}
        for start, block in blocks:
            block.add_last(start, counts, last)
        for start, block in reversed(blocks):
            block.add_first(start, first)
        del counts[0]
        texts = {number: text for part in parts for number, text in part.items()}
        for number in sorted(counts):
            text = texts.get(number) or read(last[number])
            if not text:
                return False
            if text not in self._by_text:
                self._tree.add(text)
            known = IndexedSubject(number, text, first[number])
            known.last, known.messages = last[number], counts[number]
            self._by_text[text] = self._by_number[number] = known
        self.numbers = max((self.numbers, *counts, *texts))
        return True


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.subjects import IndexedSubject, SubjectTable
