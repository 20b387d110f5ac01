"""The share of a running stream in the memory budgets of its server and of its replicas."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import MEMORY
from pubsub.jetstream.streams.memory_budget import OVERDRAFT, UNLIMITED, MemoryRoom, MemoryShare
from pubsub.jetstream.streams.memory_costs import Holdings

if TYPE_CHECKING:
    from pubsub.jetstream.interfaces import IStreamAccount
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.expiry import Expiry

__all__ = ["StreamMemory", "out_of_memory"]

#: nats-server has no such budget, so this has the code of a full disk.
_EXCEEDED = errors.INSUFFICIENT_RESOURCES._replace(
    text="insufficient resources: keys, message ids and memory streams have used up the memory "
    "budget of server {}"
)


class StreamMemory(MemoryShare):
    """The memory of one running stream.

    :ivar expiry: has the TTLs; it sets this itself.
    """

    __slots__ = ("_stream", "expiry")

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self.expiry: Expiry | None = None
        account = stream.account
        super().__init__(account.memory, account.name, stream.config.name, self._holdings)

    def _holdings(self) -> Holdings:
        stream = self._stream
        ttls = None if self.expiry is None else self.expiry.ttls
        return Holdings(stream.store, stream.ids.recent, ttls)

    def count(self) -> None:
        """Report the change of the size to the budget."""
        if (replication := self._stream.replication) is not None and self.size:
            # The reports that have arrived so far cannot include this change.
            replication.memory_room(self.size, 0.0)
        super().count()

    def room(self, excess: float = 0.0) -> MemoryRoom:
        """The least room of all replicas, if budgets may be exceeded by a share of them."""
        self.count()
        own, replication = self.budget.room(excess), self._stream.replication
        return own if replication is None else min(own, replication.memory_room(self.size, excess))

    def free(self) -> int:
        """The bytes by which the stream may grow; negative above a budget."""
        return self.room().free

    def free_bytes(self) -> int:
        """The bytes of messages that a service may add, which checks no single key. In files, most
        messages take no memory, so these stop only when the overdraft is used up, too."""
        if not self.budget.is_active:
            return UNLIMITED
        if self._stream.config.storage == MEMORY:
            return self.free()
        return UNLIMITED if self.room(OVERDRAFT).free > 0 else 0


def out_of_memory(account: IStreamAccount, server: str = "") -> ApiError:
    """Report that the budget of a server, by default of this one, rejects a write; return the
    error."""
    error = ApiError(_EXCEEDED, server or account.server_name)
    account.rejections.report("memory_limit", f"JetStream has {error.text}", warns=True)
    return error
