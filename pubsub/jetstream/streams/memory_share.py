"""The share of a running stream in the memory budgets of its server and of its replicas."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import LIMITS, MEMORY, NEW, StreamConfig
from pubsub.jetstream.streams.memory_budget import UNLIMITED, Holdings, MemoryRoom, MemoryShare
from pubsub.values.marks import marks_of

if TYPE_CHECKING:
    from pubsub.jetstream.interfaces import IStreamAccount
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.expiry import Expiry

__all__ = ["StreamMemory", "check_ring", "out_of_memory"]

#: nats-server has no such budget, so this has the code of a full disk.
_EXCEEDED = errors.INSUFFICIENT_RESOURCES._replace(
    text="insufficient resources: keys, message ids and memory streams have used up the memory "
    "budget of server {}"
)
_TOO_LARGE = errors.MEMORY_RESOURCES_EXCEEDED._replace(
    text="insufficient memory resources available: max_bytes exceeds the memory budget of {} bytes"
)


class StreamMemory(MemoryShare):
    """The memory of one running stream."""

    #: has the TTLs; it sets this itself
    expiry: Expiry | None = None

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        super().__init__(stream.account.memory, stream.account.name)
        self.hold(self._holdings)

    def _holdings(self) -> Holdings:
        stream, ttls = self._stream, None if self.expiry is None else self.expiry.ttls
        return Holdings(stream.store, stream.ids.recent, ttls)

    def count(self) -> None:
        """Report the change of the size to the budget."""
        if (replication := self._stream.replication) is not None and self.size:
            # The reports that have arrived so far cannot include this change.
            replication.memory_room(self.size, False)
        super().count()

    def room(self, with_reserve: bool = False) -> MemoryRoom:
        """The least room of all replicas."""
        self.count()
        own, others = self.budget.room(with_reserve), self._stream.replication
        return own if others is None else min(own, others.memory_room(self.size, with_reserve))

    def free_bytes(self, *, in_memory: bool = False) -> int:
        """The bytes that may be added without a check of each message; -1 beyond the reserve.
        Messages in files take only rows of the index, so they have no limit until then.

        :param in_memory: whether to return the room for keys, ids and TTLs, also in files.
        """
        if not self.budget.is_active:
            return UNLIMITED
        if (free := self.room().free) <= 0 and self.room(True).free <= 0:
            return -1
        return max(free, 0) if in_memory or self._stream.config.storage == MEMORY else UNLIMITED

    def refusal(self, room: MemoryRoom) -> ApiError:
        """The error for a write. A ring that the budget stops would never free anything."""
        stream, advice = self._stream, ""
        if stream.config.max_bytes > 0 and stream.config.discard != NEW:
            # with a margin, since the sizes of messages vary
            fits = stream.store.size * 9 * (self.size + min(room.free, 0)) // max(10 * self.size, 1)
            advice = f"; this stream would fit with a max_bytes of {fits}" if fits > 0 else ""
        return out_of_memory(stream.account, room.server, advice)


def out_of_memory(account: IStreamAccount, server: str = "", advice: str = "") -> ApiError:
    """Report that the budget of a server, by default of this one, rejects a write."""
    error = ApiError(_EXCEEDED, (server or account.server_name) + advice)
    account.rejections.report("memory_limit", f"JetStream has {error.text}", warns=True)
    return error


def check_ring(
    account: IStreamAccount, before: int, config: StreamConfig, servers: Iterable[int] = ()
) -> None:
    """Refuse a ``max_bytes``, raised from ``before``, that is the only limit of a memory stream and
    can never be reached. Nothing is reserved, since many streams stay far below theirs."""
    others = config.max_msgs, config.max_age, config.max_msgs_per_subject, config.allow_msg_ttl
    is_ring = (config.storage, config.retention) == (MEMORY, LIMITS) and max(others) <= 0
    if is_ring and 0 <= before < config.max_bytes and not marks_of(config.metadata):
        for most in [account.memory.peers.get(key, -1) for key in servers] + [account.memory.most]:
            if 0 <= most < config.max_bytes:
                raise ApiError(_TOO_LARGE, most)
