"""The one bound on the memory that the entries of all groups of a server take.

A quarter of it is for recent entries, which spare a replica a copy after a short absence. The rest
is for those that a replica in reach still needs. In both cases, the largest logs give way first.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pubsub.consensus.compaction import LogCompaction
    from pubsub.consensus.group import RaftGroup

#: All groups are looked at each time that this part of the budget has been added.
_STEPS: Final = 16


class EntryBudget:
    """Lets groups release entries when all of them together have too many.

    :ivar cached: the bytes of the bodies that are held until they are applied.
    :ivar is_exceeded: as of the last review.
    """

    def __init__(self, groups: Mapping[int, RaftGroup], limit: int) -> None:
        self._groups, self._limit = groups, limit
        self._growth = self.cached = 0
        self.is_exceeded = False

    def grow(self, size: int) -> None:
        """Note new entries."""
        self._growth += size
        if self._growth * _STEPS > self._limit:
            self.review()

    def review(self) -> None:
        """Ask for the releases that are due. They take effect later, after a sync."""
        self._growth = 0
        logs = [group.compaction for group in self._groups.values()]
        sizes = {log: size for log in logs if (size := log.memory_after(0))}
        self.is_exceeded = sum(sizes.values()) + self.cached > self._limit
        unasked = {log: log.memory_after(log.goal) for log in sizes}
        for log in _to_halve(unasked, self._limit // 4):
            log.shrink(log.middle_after(log.goal))
        if self.is_exceeded:
            needed = {log: log.memory_after(log.abandoned) for log in sizes}
            for log in _to_halve(needed, self._limit - self.cached):
                log.abandon(log.middle_after(log.abandoned))


def _to_halve(sizes: Mapping[LogCompaction, int], limit: int) -> list[LogCompaction]:
    """The largest logs, as many as have to lose half of their size for all to fit."""
    excess, found = sum(sizes.values()) - limit, []
    for log in sorted(sizes, key=sizes.__getitem__, reverse=True):
        if excess <= 0:
            break
        found.append(log)
        excess -= sizes[log] // 2
    return found
