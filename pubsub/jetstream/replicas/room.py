"""What a server does when its disk is full, or its replicas have taken it beyond its own limits.

A leader refuses messages that exceed the limit of its server. A follower cannot: the group has
committed them. So it stores them, and says that it is above its limit. If it is elected, it would
refuse all messages, so it hands over to a follower that has room. Far above, it is not healthy.

A leader with a full disk hands over if the servers with room are a quorum. Otherwise it stays: it
refuses messages with an error and accepts purges, while a successor would use up the reserves of
its followers, and then commit nothing at all.

Memory is different, since a follower beyond its hard limit is killed. So a leader refuses what does
not fit into the memory budget of any online replica, and handing over would not help.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.consensus.interfaces import server_of
from pubsub.jetstream.streams.config import FILE, MEMORY
from pubsub.jetstream.streams.memory_budget import MemoryRoom
from pubsub.store_interfaces import IReservingStore, StoreProblem

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.meta import MetaGroup, Report
    from pubsub.jetstream.replicas.assignments import Assignments
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.jetstream.usage import Usage

__all__ = ["ReplicaBudgets", "Room", "has_room"]

#: The part of its limit that a successor may have used. A leader stops a little below the limit,
#: and a report is a moment old.
_ROOMY = 0.9
#: The part of its limit above which a server is not healthy. Servers with equal limits pass them a
#: little when several lead, and must not all fail their probes then.
_CROWDED = 1.1
#: The leaderships that are handed over at one check; each stops a stream.
_AT_ONCE = 16


class Room:
    """Watches the bytes of all streams and replicas of this server."""

    _log = Logger()

    def __init__(self, homes: Assignments, usage: Usage) -> None:
        self._homes = homes
        self._usage = usage
        self._reported: set[str] = set()
        self._was_full = False

    @property
    def is_disk_full(self) -> bool:
        """Whether the store of files refuses messages."""
        store = self._homes.stores.get(FILE)
        return bool(IReservingStore.providedBy(store) and store.is_full())

    def check(self) -> None:
        """Report a limit that is exceeded, once, and hand leaderships over."""
        self._check_disk()
        for storage in FILE, MEMORY:
            if self._usage.free_space(storage) >= 0:
                self._reported.discard(storage)
                continue
            replicas = [each for each in self._homes.replicas() if each.storage == storage]
            if replicas and storage not in self._reported:
                self._reported.add(storage)
                self._log.warn("{text}", text=self._describe(storage))
            self._hand_over(replicas, _ROOMY)

    def _check_disk(self) -> None:
        was_full, is_full = self._was_full, self.is_disk_full
        self._was_full = is_full
        # Equal disks fill up together, and the others have reported that by the second check.
        if not was_full:
            return
        meta = self._homes.meta
        able = {key for key in meta.reports if key != meta.server and has_room(meta, key, FILE, 1)}
        replicas = [each for each in self._homes.replicas() if each.storage == FILE]
        for each in replicas:
            each.give_way(is_full and 2 * len(able.intersection(each.servers)) > len(each.servers))
        self._hand_over([each for each in replicas if each.gives_way], 1)

    def _hand_over(self, replicas: Iterable[Replica], share: float) -> None:
        handed = 0
        for replica in replicas:
            if handed < _AT_ONCE and (successor := self._successor(replica, share)):
                handed += 1
                name = replica.server_name(successor)
                replica.health.log(f"it is handed over to {name}: this server is out of storage")
                replica.step_down(successor)

    def problems(self) -> list[StoreProblem]:
        """Return the limits that replicas have left far behind."""
        stored, most = self._usage.stored, self._usage.most
        return [
            StoreProblem(self._describe(storage))
            for storage in sorted(self._reported)
            if 0 <= most[storage] * _CROWDED < stored[storage]
        ]

    def _describe(self, storage: str) -> str:
        return (
            f"JetStream has {self._usage.stored[storage]} bytes, above max_{storage}_store of "
            f"{self._usage.most[storage]}. The server rejects new messages, but its followers "
            "keep replicating: raise the limit, or move streams to other servers"
        )

    def _successor(self, replica: Replica, share: float) -> int:
        """A server with room that can lead instead of this one; 0 if there is none."""
        meta = self._homes.meta
        if replica.group is None or replica.hosted is None:
            return 0
        roomy = [key for key in replica.servers if has_room(meta, key, replica.storage, share)]
        return server_of(replica.group.successor(roomy)) if roomy else 0


class ReplicaBudgets:
    """The memory budgets of the other servers of a stream, as its leader sees them.

    A report is up to a second old, and a stream can fill a small budget in that time. So whatever
    the stream has gained or lost here since a report counts for that server, too.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        #: by server: its last report, and the memory of the stream when that was first seen
        self._seen: dict[int, tuple[Report, int]] = {}

    def room(self, size: int, with_reserve: bool) -> MemoryRoom:
        """See :meth:`pubsub.jetstream.interfaces.IReplication.memory_room`."""
        site, least = self._replica.site, MemoryRoom()
        for key in self._replica.servers:
            if (report := site.report_of(key)) is not None and report.memory_budget >= 0:
                if (seen := self._seen.get(key)) is None or seen[0] is not report:
                    seen = self._seen[key] = report, size
                used, name = report.memory_used + size - seen[1], site.name_of(key)
                least = min(least, MemoryRoom.of(report.memory_budget, used, with_reserve, name))
        return least


def has_room(meta: MetaGroup, key: int, storage: str, share: float = _ROOMY) -> bool:
    """Whether a server stays, and could take new messages as a leader.

    :param share: the part of its limit that it may have used.
    """
    server, report = meta.catalog.servers.get(key), meta.reports.get(key)
    if server is None or report is None or report.is_leaving or meta.is_full(key, storage):
        return False
    most, used = server.max_file, report.file
    if storage == MEMORY:
        most, used = server.max_memory, report.memory
    return most < 0 or used < most * share
