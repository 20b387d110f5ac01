"""Warns before memory runs out, and names the streams that take most of it.

The log is all that a killed container leaves. There are two signs: the budget of streams is nearly
used up, or the process is near any limit, which may be a soft one. The second one only warns.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.health.conditions import MEMORY_LOW

if TYPE_CHECKING:
    from pubsub.jetstream.streams.memory_budget import MemoryBudget
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import StoreProblem

__all__ = ["MemoryWatch"]

#: The shares of a budget or a limit at which the log warns, each once until the use has fallen
#: below ``_RELIEVED``. A leader stops a little below the budget.
_EARLY, _LATE, _RELIEVED = 0.8, 0.98, 0.7
#: The ticks at which freed memory is returned to the system: it is freed in steps, after a commit.
_RELEASES = 5


def _mark(before: float, share: float) -> float:
    """The highest mark that a share has passed."""
    return max([before * (share >= _RELIEVED), *(m for m in (_EARLY, _LATE) if share >= m)])


class MemoryWatch:
    """Watches the memory of one server.

    :param now: returns the time in nanoseconds since 1970.
    :ivar release: returns free memory to the system.
    """

    _log = Logger()

    def __init__(self, budget: MemoryBudget, slices: Slices, now: Callable[[], int]) -> None:
        self._budget, self._slices, self._now = budget, slices, now
        self._of_budget = self._of_process = 0.0
        self._is_sweeping, self._is_fragmented, self._releases = False, False, 0
        self.release: Callable[[], object] = lambda: None
        budget.on_freed = self._freed

    @property
    def _share(self) -> float:
        return self._budget.used / self._budget.most if self._budget.most > 0 else 0.0

    def problems(self) -> list[StoreProblem]:
        """The warning of ``/healthz``."""
        return [MEMORY_LOW.problem(self._describe())] if self._share >= _EARLY else []

    def tick(self, resident: int, limit: int) -> None:
        """Log what has changed; called every second.

        :param resident: the bytes of the process.
        :param limit: the lowest of its limits, hard or soft; 0 if none is known.
        """
        before, self._of_budget = self._of_budget, _mark(self._of_budget, self._share)
        if self._of_budget > before:
            self._log.warn(
                "JetStream: {use}. Beyond it, writes that add to them are rejected: purge streams, "
                "or raise the cgroup's limit or memory_limit{largest}",
                use=self._describe(),
                largest=self._largest(),
            )
        elif before and not self._of_budget:
            self._log.info("JetStream: the memory budget has room again")
        before = self._of_process
        self._of_process = _mark(before, limit and resident / limit)
        if self._of_process > before:
            self._log.warn(
                "The process uses {used} of {limit} MiB of memory{largest}",
                used=resident >> 20,
                limit=limit >> 20,
                largest=self._largest(),
            )
        if self._releases or self._share >= _LATE:
            self._releases = max(self._releases - 1, 0)
            self.release()
        if self._share >= _RELIEVED or self._is_fragmented:
            self._begin_sweep()

    def _freed(self) -> None:
        # not only at the next tick: by then, other streams may have taken the room
        self._is_fragmented, self._releases = True, _RELEASES
        self._begin_sweep()

    def _begin_sweep(self) -> None:
        if not self._is_sweeping:
            self._is_sweeping = True
            self._slices.run(self._sweep())

    def _describe(self) -> str:
        budget = self._budget
        return (
            f"keys, message ids and memory streams take {budget.used >> 20} MiB of the memory "
            f"budget of {budget.most >> 20} MiB, which follows from the limit of "
            f"{budget.limit >> 20} MiB"
        )

    def _largest(self) -> str:
        """The end of a warning. Without a budget, no share knows its size."""
        shares = ((each.account, each.holdings()) for each in self._budget.shares)
        sizes = ((h.nbytes, a, h.store.name) for a, h in shares if h.store is not None)
        named = [f"{a} > {s} ({n / 2**20:.1f} MiB)" for n, a, s in heapq.nlargest(3, sizes) if n]
        return f". The largest streams in memory: {', '.join(named)}" if named else ""

    def _sweep(self) -> Steps[None]:
        """Let stores compact their memory, and free expired ids: a stream does that only when it
        gets new ones, so those of an idle one would keep the budget from others."""
        try:
            has_shrunk, self._is_fragmented = self._is_fragmented, False
            for share in [*self._budget.shares]:
                if compact := getattr(share.holdings().store, "compact_memory", None):
                    yield from compact(has_shrunk=has_shrunk)
                while ids := share.holdings().ids:
                    before = len(ids)
                    ids.forget(self._now())
                    if len(ids) == before:
                        break
                    yield
                share.count()
                yield
        finally:
            self._is_sweeping = False
        if self._is_fragmented:
            self._begin_sweep()
