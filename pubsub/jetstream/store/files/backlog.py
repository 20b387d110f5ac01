"""The one budget for the bytes that the streams of a store have not written to their files yet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["WriteBacklog"]

#: Publishers wait above so many bytes: half a second of a small cloud volume.
BUDGET = 64 * 1024 * 1024
#: The part of a hard limit of memory that they may take.
_SHARE = 16


class WriteBacklog:
    """Counts the pending bytes.

    :ivar limit: the bytes above which publishers wait.
    :ivar most: those above which replicas stop, whatever the limit of memory is.
    :ivar is_congested: whether messages have to wait.
    :ivar compacting: the logs whose compaction they wait for, and until when at most.
    """

    def __init__(self) -> None:
        self.size = 0
        self.limit, self.most = BUDGET, 2 * BUDGET
        self.is_congested = False
        self.compacting: dict[object, float] = {}
        self._waiting: list[Deferred[None]] = []

    def follow(self, memory_limit: int) -> None:
        """Make publishers wait earlier under a small limit of memory, which is 0 without one."""
        self.limit = min(memory_limit // _SHARE or BUDGET, BUDGET)

    def drained(self) -> Steps[None]:
        """Wait until messages are accepted again; a step ends with each :meth:`review`."""
        while self.is_congested:
            self._waiting.append(Deferred())
            yield self._waiting[-1]

    def review(self) -> None:
        """End the congestion if enough was written, and let the streams look at their queues."""
        self.is_congested = self.size > self.limit or bool(self.compacting)
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done.callback(None)
