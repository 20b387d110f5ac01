"""Warns before memory runs out, and names the streams that take most of it.

The log is all that a killed container leaves. There are two signs: the budget of streams is nearly
used up, or the process is near any limit, which may be a soft one. The second one only warns.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from twisted.logger import Logger

from pubsub.health import MEMORY_LOW

if TYPE_CHECKING:
    from pubsub.jetstream.streams.memory_budget import MemoryBudget
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import StoreProblem

__all__ = ["MemoryWatch"]

#: The shares of a budget or a limit at which the log warns, each once until the use has fallen
#: below ``_RELIEVED``. A leader stops a little below the budget.
_EARLY, _LATE, _RELIEVED = 0.8, 0.98, 0.7
#: The number of streams that a warning names.
_NAMED: Final = 3
#: The number of streams that are looked at in one step.
_TOGETHER: Final = 256
#: The share of the budget that has to become free before memory is returned to the system, and the
#: ticks at which that is done: it is freed in steps, and after a commit.
_FREED, _RELEASES = 0.1, 5
_MIB: Final = 1024 * 1024


class _Alarm:
    """Remembers the highest mark that a share has passed."""

    def __init__(self) -> None:
        self.mark = 0.0

    def rises(self, share: float) -> bool:
        """Whether the share has passed another mark."""
        before = 0.0 if share < _RELIEVED else self.mark
        self.mark = max([before, *(each for each in (_EARLY, _LATE) if share >= each)])
        return self.mark > before


class MemoryWatch:
    """Watches the memory of one server.

    :param now: returns the time in nanoseconds since 1970.
    :ivar release: returns free memory to the system.
    """

    _log = Logger()

    def __init__(self, budget: MemoryBudget, slices: Slices, now: Callable[[], int]) -> None:
        self._budget, self._slices, self._now = budget, slices, now
        self._of_budget, self._of_process = _Alarm(), _Alarm()
        self._is_sweeping = False
        self.release: Callable[[], object] = lambda: None
        #: the highest share since the last release, and the releases that are still due
        self._highest, self._releases = 0.0, 0

    @property
    def _share(self) -> float:
        budget = self._budget
        return budget.used / budget.most if budget.most > 0 else 0.0

    def problems(self) -> list[StoreProblem]:
        """The warning of ``/healthz``."""
        return [MEMORY_LOW.problem(self._describe())] if self._share >= _EARLY else []

    def tick(self, resident: int, limit: int) -> None:
        """Log what has changed; called every second.

        :param resident: the bytes of the process.
        :param limit: the lowest of its limits, hard or soft; 0 if none is known.
        """
        has_warned = bool(self._of_budget.mark)
        if self._of_budget.rises(self._share):
            self._log.warn(
                "JetStream: {use}. Beyond it, writes that add to them are rejected: purge streams, "
                "or raise the cgroup's limit or memory_limit{largest}",
                use=self._describe(),
                largest=self._largest(),
            )
        elif has_warned and not self._of_budget.mark:
            self._log.info("JetStream: the memory budget has room again")
        if limit and self._of_process.rises(resident / limit):
            self._log.warn(
                "The process uses {used} of {limit} MiB of memory{largest}",
                used=resident // _MIB,
                limit=limit // _MIB,
                largest=self._largest(),
            )
        self._release_freed()
        if self._share >= _RELIEVED and not self._is_sweeping:
            self._is_sweeping = True
            self._slices.run(self._sweep())

    def _release_freed(self) -> None:
        self._highest = max(self._highest, self._share)
        if self._share < self._highest - _FREED:
            self._highest, self._releases = self._share, _RELEASES
        if self._releases:
            self._releases -= 1
            self.release()

    def _describe(self) -> str:
        budget = self._budget
        return (
            f"keys, message ids and memory streams take {budget.used // _MIB} MiB of the memory "
            f"budget of {budget.most // _MIB} MiB, which follows from the limit of "
            f"{budget.limit // _MIB} MiB"
        )

    def _largest(self) -> str:
        """The end of a warning. Without a budget, no share knows its size."""
        sizes = ((each.holdings().nbytes, each.account, each.name) for each in self._budget.shares)
        named = [
            f"{account} > {name} ({size / _MIB:.1f} MiB)"
            for size, account, name in heapq.nlargest(_NAMED, sizes)
            if size
        ]
        return f". The largest streams in memory: {', '.join(named)}" if named else ""

    def _sweep(self) -> Steps[None]:
        """Free expired ids. A stream does that only when it gets new ones, so those of an idle
        stream would keep the budget from all others."""
        shares = self._budget.shares
        try:
            for number, share in enumerate([*shares], 1):
                while share in shares and (ids := share.holdings().ids) is not None:
                    before = len(ids)
                    ids.forget(self._now())
                    if len(ids) == before:
                        break
                    yield
                share.count()
                if not number % _TOGETHER:
                    yield
        finally:
            self._is_sweeping = False
