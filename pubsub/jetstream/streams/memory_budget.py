"""The memory that the keys, the ids and the messages of memory streams may take on one server.

Under a hard limit, the kernel kills a server that grows beyond it, and again at each start while it
opens the same streams. So streams have a budget, as their bytes on disk do. Each stream and replica
counts its share; only a running stream refuses messages (:mod:`pubsub.jetstream.streams.space`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pubsub.jetstream.streams.memory_costs import Holdings

__all__ = ["OVERDRAFT", "UNLIMITED", "MemoryBudget", "MemoryRoom", "MemoryShare", "budget_for"]

#: The share of a budget by which overwrites, deletions and dead letters may exceed it. They can be
#: larger than what they replace, or have an id.
OVERDRAFT = 0.1
#: The memory of a process without streams.
_PROCESS = 64 * 1024 * 1024
#: What the Raft library and the recent entries of its logs add to that.
_MEMBER = 24 * 1024 * 1024
#: More bytes than any machine has.
UNLIMITED = 2**62


def budget_for(limit: int, processes: int = 1, *, is_member: bool = False) -> int:
    """The budget under a hard limit, which all workers share; -1 if the limit is 0.

    A third stays free for connections, for messages in flight, and for a filtered purge, which
    needs memory before it frees any. Under a tight limit, small streams still have to work.

    :param is_member: whether the server may replicate streams.
    """
    own = _PROCESS * processes + _MEMBER * is_member
    return max(limit * 2 // 3 - own, limit // 16) if limit else -1


class MemoryRoom(NamedTuple):
    """The bytes by which a stream may grow, and the server whose budget says so."""

    free: int = UNLIMITED
    #: ``""`` for this one
    server: str = ""


class MemoryBudget:
    """The budget of this server.

    :ivar limit: the hard limit; 0 if there is none.
    :ivar most: the budget; -1 if there is none.
    :ivar is_active: whether this server or another one of its cluster has a budget. Otherwise
        nothing is counted.
    :ivar used: the sum of the sizes of all ``shares``.
    :ivar on_exceeded: called when ``used`` passes ``most``; it must not change any stream.
    """

    def __init__(self) -> None:
        self.limit, self.most, self.used = 0, -1, 0
        self.is_active = self._of_peers = False
        self.shares: dict[MemoryShare, None] = {}
        self.on_exceeded: Callable[[], object] = lambda: None

    def configure(self, limit: int, most: int) -> None:
        """Apply another limit and its budget to later messages."""
        self.limit, self.most = limit, most
        self.follow_peers(self._of_peers)

    def follow_peers(self, have_budgets: bool) -> None:
        """Count also for the sake of replicas on other servers, or stop that."""
        was_active, self._of_peers = self.is_active, have_budgets
        self.is_active = have_budgets or self.most >= 0
        for share in self.shares if self.is_active and not was_active else ():
            share.count()

    def room(self, excess: float = 0.0) -> MemoryRoom:
        """What is left, if the budget may be exceeded by a share of it."""
        if self.most < 0:
            return MemoryRoom()
        return MemoryRoom(self.most + int(self.most * excess) - self.used)


class MemoryShare:
    """The part of the budget that one stream or replica takes, until it is closed.

    :ivar size: its bytes at the last :meth:`count`.
    """

    __slots__ = ("account", "budget", "holdings", "name", "size")

    def __init__(
        self, budget: MemoryBudget, account: str, name: str, holdings: Callable[[], Holdings]
    ) -> None:
        self.budget, self.account, self.name, self.holdings = budget, account, name, holdings
        self.size = 0
        budget.shares[self] = None

    def count(self) -> None:
        """Report the change of the size to the budget."""
        budget = self.budget
        if self in budget.shares:
            size, before = self.holdings().cost(budget.most), budget.used
            budget.used += size - self.size
            self.size = size
            if before <= budget.most < budget.used:
                budget.on_exceeded()

    def close(self) -> None:
        """Count nothing any more."""
        self.budget.shares.pop(self, None)
        self.budget.used -= self.size
        self.size = 0
