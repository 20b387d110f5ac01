"""Applies a filter to the blocks of an index, which have the numbers of subjects, not their texts.

``native/selection.pyx`` is the compiled version.
"""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, compress, islice
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED

if TYPE_CHECKING:
    from pubsub.jetstream.store.columns import Column
    from pubsub.jetstream.store.subjects import SubjectTable
    from pubsub.store_interfaces import ISubjectFilter

__all__ = ["SelectedNumbers", "count_numbers"]

#: The messages that take about a millisecond if their subjects are decided, and if they are not.
_FAR, _SLOW = 32768, 512
#: The number of subjects whose results are remembered.
_REMEMBERED = 4096


class SelectedNumbers:
    """The numbers of the subjects that a filter selects.

    It stays true while its table changes, since a table gives no number to two subjects.

    :param selected: ``None`` for all subjects.
    :param room: with this, the present subjects are *decided*: the caller passes those that are
        selected to :meth:`add`, at most so many. Others are compared with the filter when they are
        met, which takes many times as long.
    """

    def __init__(
        self, subjects: SubjectTable, selected: ISubjectFilter | None, room: int | None = None
    ) -> None:
        self.subjects = subjects
        self._selected = selected
        self._decided = 0 if room is None else subjects.numbers
        self._numbers: set[int] = set()
        self._compared: dict[int, bool] = {}

    @property
    def reach(self) -> int:
        """The number of messages to examine in one step."""
        is_decided = self._selected is None or self._decided == self.subjects.numbers
        return _FAR if is_decided else _SLOW

    def add(self, numbers: array[int]) -> None:
        """Add selected subjects. The caller may leave out those that it will not meet."""
        self._numbers.update(numbers)

    def _has(self, number: int) -> bool:
        if number <= self._decided:
            return number in self._numbers
        known = self._compared.get(number)
        if known is None:
            assert self._selected is not None
            if len(self._compared) >= _REMEMBERED:
                self._compared.clear()
            known = bool(self._selected.matches(self.subjects.text_of(number)))
            self._compared[number] = known
        return known

    def _chosen(self, numbers: Column) -> Iterator[bool]:
        has: Callable[[int], bool] = self._has
        if self._selected is None:
            has = bool
        elif self._decided == self.subjects.numbers:
            has = self._numbers.__contains__
        return map(has, numbers)

    def positions(self, subjects: Column, at: int, end: int, start: int, most: int) -> list[int]:
        """The first selected rows of a column from ``at`` up to ``end``, each plus
        ``start``."""
        chosen = self._chosen(subjects[at:end])
        return [*islice(compress(range(start + at, start + end), chosen), most)]

    def last(self, subjects: Column, at: int, end: int) -> int:
        """The last of these rows; -1 if there is none."""
        part = subjects[at:end][::-1]
        return next(compress(range(at + len(part) - 1, -1, -1), self._chosen(part)), -1)

    def count(self, subjects: Column, at: int, end: int) -> int:
        """The number of these rows."""
        return sum(self._chosen(subjects[at:end]))

    def total(self, counts: array[int]) -> int:
        """The number of selected messages in a result of :func:`count_numbers`."""
        return sum(compress(counts[1::2], self._chosen(counts[::2])))


def count_numbers(columns: Iterable[Column], most: int) -> array[int] | None:
    """Each number of some columns but 0, followed by how often it occurs; ``None`` if there are
    more than ``most``."""
    counts: Counter[int] = Counter()
    for subjects in columns:
        counts.update(subjects)
        del counts[0]
        if len(counts) > most:
            return None
    return array("Q" if max(counts, default=0) >> 32 else "I", chain(*counts.items()))


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.selection import SelectedNumbers, count_numbers
