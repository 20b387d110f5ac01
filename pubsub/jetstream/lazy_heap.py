"""A heap whose entries become outdated where they are, since removing one would need a search."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from pubsub.steps import Slices, Steps

__all__ = ["LazyHeap"]

Entry = TypeVar("Entry")

#: The number of outdated entries that a heap may have besides one for each valid entry.
_SLACK = 64
#: The number of entries that are checked in one step: a fraction of a millisecond.
_STEP = 256
#: The number that are checked for each one that is added during a sweep, so that it ends however
#: little time is left for steps.
_PACE = 4


class LazyHeap(list[Entry]):
    """A list for the functions of :mod:`heapq`, whose size follows the number of valid entries.

    Its owner skips outdated entries at the top. Those below a valid one would stay, so the owner
    also calls :meth:`prune` after changes. When they may be the majority, a *sweep* removes them in
    place, from the last entry to the first. The list is a heap between any two steps.
    """

    #: the sweep has not checked the entries before this index; 0 if there is no sweep
    _unchecked = 0
    #: the number of entries that the last sweep has found valid, and the owner's estimate for them
    _valid = _estimate = 0
    #: the length after the last check
    _length = 0

    def prune(self, most: int, is_valid: Callable[[Entry], object], slices: Slices) -> None:
        """Remove outdated entries if there may be many. The amortized time is constant.

        :param most: an upper estimate of the valid entries, which shows when many have ended.
        :param is_valid: also called in later steps, until :meth:`free`. An entry for which it is
            false must never be needed again.
        """
        length = len(self)
        if length <= _SLACK:
            return
        if self._unchecked:
            self._check(_PACE * min(length - self._length, _STEP), is_valid)
        elif length > 2 * self._valid + _SLACK or (
            length > 2 * most + _SLACK and 2 * most < self._estimate
        ):
            self._unchecked = self._length = length
            self._valid, self._estimate = 0, most
            slices.start(self._sweep(is_valid))
        elif most > self._estimate:
            self._estimate = most

    def _sweep(self, is_valid: Callable[[Entry], object]) -> Steps[None]:
        self._check(_STEP, is_valid)
        while self._unchecked:
            yield
            self._check(_STEP, is_valid)

    def _check(self, count: int, is_valid: Callable[[Entry], object]) -> None:
        """Check the next entries. One that a push or a pop moves past them waits for the next
        sweep."""
        end = min(self._unchecked, len(self))
        while end and count > 0:
            count -= 1
            if is_valid(self[end - 1]):
                self._valid += 1
                end -= 1
            elif end == len(self):
                self.pop()
                end -= 1
            elif not self._put(end - 1, self.pop()):
                end -= 1
            else:
                # the entry that has risen is checked again
                self._valid -= 1
        self._unchecked, self._length = end, len(self)

    def _put(self, start: int, entry: Any) -> bool:
        """Replace the entry at an index; return whether its parent has taken that place."""
        at, length = start, len(self)
        while at and entry < self[parent := (at - 1) >> 1]:
            self[at], at = self[parent], parent
        has_risen = at < start
        while not has_risen and (child := 2 * at + 1) < length:
            if child + 1 < length and self[child + 1] < self[child]:  # type: ignore[operator]
                child += 1
            if entry <= self[child]:
                break
            self[at], at = self[child], child
        self[at] = entry
        return has_risen

    def free(self, slices: Slices) -> None:
        """End the sweep, and free the memory in steps. The heap must not be used any more."""
        self._unchecked = 0
        slices.empty(self)
