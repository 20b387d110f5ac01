"""The memory that the keys, the ids and the messages of memory streams may take on one server.

Under a hard limit, the kernel kills a server that grows beyond it, and again at each start while it
opens the same streams. So streams have a budget, as their bytes on disk do. Each stream and replica
counts its share; only a running stream refuses messages (:mod:`pubsub.jetstream.streams.space`).
The resident size would be no measure, since it hardly falls after a purge.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pubsub.jetstream.streams.duplicates import Duplicates
    from pubsub.jetstream.streams.notes import MessageTtls
    from pubsub.store_interfaces import IStreamStore

__all__ = ["UNLIMITED", "Holdings", "MemoryBudget", "MemoryRoom", "MemoryShare", "budget_for"]

#: The reserve above a budget, as a share of it. Writes that free memory may need some first.
RESERVE = 1 / 16
#: The memory of a process without streams, and what Raft and its recent entries add to that.
_PROCESS, _MEMBER = 64 << 20, 24 << 20
#: More bytes than any machine has.
UNLIMITED = 2**62


def budget_for(limit: int, processes: int = 1, *, is_member: bool = False) -> int:
    """The budget under a hard limit, which all workers share; -1 if the limit is 0.

    The rest of what the processes leave is for the reserve, for connections, and for blocks that
    overwrites or a filtered purge thaw. Under a tight limit, small streams still have to work.
    """
    own = _PROCESS * processes + _MEMBER * is_member
    return max((limit - own) * 7 // 10, limit // 16) if limit else -1


class Holdings(NamedTuple):
    """What a stream, a replica or a backup keeps in memory. Each part knows its bytes."""

    store: IStreamStore | None = None
    ids: Duplicates | None = None
    ttls: MessageTtls | None = None
    #: the bytes of the messages that a backup keeps after their removal
    copies: int = 0
    #: of a consumer with turns or priorities, which has a share of its own
    lines: object = None

    @property
    def nbytes(self) -> int:
        """Their sum. The store of a plugin does not count."""
        return sum([getattr(each, "nbytes", 0) for each in self], self.copies)


class MemoryRoom(NamedTuple):
    """The bytes by which a stream may grow, and the server whose budget says so."""

    free: int = UNLIMITED
    #: ``""`` for this one
    server: str = ""

    @classmethod
    def of(cls, most: int, used: int, with_reserve: bool, server: str = "") -> MemoryRoom:
        """What is left of a budget, which is -1 if the server has none."""
        return cls() if most < 0 else cls(most + int(most * RESERVE * with_reserve) - used, server)


class MemoryBudget:
    """The budget of this server.

    :ivar limit: the hard limit; 0 if there is none.
    :ivar most: the budget; -1 if there is none. ``peers`` has those of a cluster's members.
    :ivar is_active: whether any of them has a budget. Otherwise nothing is counted.
    :ivar used: the sum of the sizes of all ``shares``.
    :ivar on_exceeded: called when ``used`` passes ``most``, and ``on_freed`` when it has fallen by
        a tenth of that. They must not change any stream.
    """

    def __init__(self) -> None:
        self.limit, self.most, self.used, self._highest = 0, -1, 0, 0
        self.is_active = False
        self.peers: dict[int, int] = {}
        self.shares: dict[MemoryShare, None] = {}
        self.on_exceeded: Callable[[], object] = lambda: None
        self.on_freed = self.on_exceeded

    def configure(self, limit: int, most: int) -> None:
        """Apply another limit and its budget to later messages."""
        self.limit, self.most = limit, most
        self.follow_peers(self.peers)

    def follow_peers(self, peers: dict[int, int]) -> None:
        """Count also for the sake of replicas on other servers, or stop that."""
        was_active, self.peers = self.is_active, peers
        self.is_active = max([self.most, *peers.values()]) >= 0
        for share in self.shares if self.is_active and not was_active else ():
            share.count()

    def add(self, size: int) -> None:
        """Count more or fewer bytes."""
        self.used += size
        self._highest = max(self._highest, self.used)
        if self.used - size <= self.most < self.used:
            self.on_exceeded()
        elif 0 < self.most < 10 * (self._highest - self.used):
            self._highest = self.used
            self.on_freed()

    def room(self, with_reserve: bool = False) -> MemoryRoom:
        """What is left."""
        return MemoryRoom.of(self.most, self.used, with_reserve)


class MemoryShare:
    """The part of the budget that one stream, replica, backup or restore takes."""

    def __init__(self, budget: MemoryBudget, account: str) -> None:
        self.budget, self.account, self.size = budget, account, 0
        self.holdings: Callable[[], Holdings] = Holdings

    def hold(self, holdings: Callable[[], Holdings] | None) -> None:
        """Count other parts from now on, or nothing."""
        self.holdings, self.budget.shares[self] = holdings or Holdings, None
        if holdings is None:
            del self.budget.shares[self]
        self.count()

    def count(self) -> None:
        """Report the change of the size to the budget."""
        if self.budget.is_active or self.size:
            self.size, before = self.holdings().nbytes, self.size
            self.budget.add(self.size - before)
