"""The clients of one worker, with ids and a limit that concern all workers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.client.registry import Registry
from pubsub.launch.workers.user_connections import WorkerUserConnections

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.client.interfaces import ClosedConnection
    from pubsub.client.protocol import ClientProtocol
    from pubsub.launch.workers.shared import SharedNumbers

__all__ = ["WorkerRegistry"]


class WorkerRegistry(Registry):
    """The clients of one worker. The ids of a worker leave the same remainder when they are divided
    by the number of workers.

    :param index: the number of the worker, from 0.
    """

    def __init__(
        self, context: ClientContext, max_closed: int, index: int, shared: SharedNumbers
    ) -> None:
        super().__init__(context, max_closed)
        self._index, self._shared = index, shared
        self._workers = len(shared.clients)
        self._cid = shared.last_cid[index] or index + 1 - self._workers
        shared.clients[index] = 0
        self.user_connections = WorkerUserConnections(index, shared.users)

    def next_cid(self) -> int:
        """Return a new connection id, which no other worker uses."""
        self._cid += self._workers
        self._shared.last_cid[self._index] = self._cid
        return self._cid

    def is_full(self, limit: int) -> bool:
        """Whether all workers together have reached ``max_connections``."""
        return limit < 0 or 0 < limit <= sum(self._shared.clients)

    def add(self, connection: ClientProtocol) -> None:
        """Add an open client."""
        super().add(connection)
        self._shared.clients[self._index] = len(self.open)

    def was_closed(self, ended: ClosedConnection) -> None:
        """Store the description of a connection that was closed or refused."""
        super().was_closed(ended)
        self._shared.clients[self._index] = len(self.open)
