"""The connections of one kind, and the operations on all of them."""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, Generic, TypeVar

from twisted.internet.defer import Deferred

from pubsub.connection.info import NO_COUNTERS
from pubsub.connection.interfaces import ServerContext, TabledConnection
from pubsub.connection.write_deadline import WriteDeadlineSweep
from pubsub.errors import ClosedState, SlowConsumer, StaleConnection
from pubsub.interfaces import LinkCounters
from pubsub.runtime.end_of_turn import EndOfTurnCall

if TYPE_CHECKING:
    from pubsub.errors import ClientFault

__all__ = ["ConnectionTable"]

ConnectionT = TypeVar("ConnectionT", bound=TabledConnection)


class ConnectionTable(Generic[ConnectionT]):
    """The connections of one kind.

    :param context: the parts of the server that these connections use.
    :ivar open: the open connections by id.
    :ivar alive: number of transports, including those of closed connections, which may still be
        sending.
    :ivar closing: the server is shutting down and accepts no new connection.
    :ivar past: the total traffic of closed connections.
    :ivar slow_consumers: number of connections that were closed because the peer read too slowly.
    :ivar stale_connections: number of connections that were closed because the peer did not answer
        PINGs.
    """

    def __init__(self, context: ServerContext) -> None:
        self.context = context
        self.open: dict[int, ConnectionT] = {}
        self.alive = 0
        self.closing = False
        self.past = NO_COUNTERS
        self.slow_consumers = 0
        self.stale_connections = 0
        self._sweep = WriteDeadlineSweep(context, self.write_deadline, self.open.values)
        self._all_lost: list[Deferred[None]] = []

    def write_deadline(self) -> float:
        """Seconds for which a peer may accept no data, 0 for no limit."""
        return self.context.options.write_deadline

    def arrived(self) -> None:
        """Count a new transport."""
        self.alive += 1

    def add(self, connection: ConnectionT) -> None:
        """Add an open connection."""
        self.open[connection.cid] = connection
        self._sweep.start()

    def remove(self, connection: ConnectionT) -> None:
        """Remove a closed connection."""
        self.open.pop(connection.cid, None)
        if connection.link is not None:
            sums = (a + b for a, b in zip(self.past, connection.link.counters(), strict=True))
            self.past = LinkCounters(*sums)._replace(pending_bytes=0, subscriptions=0)

    def lost(self) -> None:
        """Count a lost transport."""
        self.alive -= 1
        if not self.alive:
            waiting, self._all_lost = self._all_lost, []
            for deferred in waiting:
                deferred.callback(None)

    def when_all_lost(self) -> Deferred[None]:
        """Return a Deferred that fires when no transport is left: at most a few seconds after a
        shutdown."""
        deferred: Deferred[None] = Deferred()
        if self.alive:
            self._all_lost.append(deferred)
        else:
            deferred.callback(None)
        return deferred

    def close_all(self) -> Deferred[None]:
        """Close all connections for a shutdown. The Deferred fires when no transport is left."""
        self.closing = True
        for connection in list(self.open.values()):
            connection.close(ClosedState.SERVER_SHUTDOWN)
        return self.when_all_lost()

    def count(self, fault: ClientFault) -> None:
        """Count an error of a peer."""
        if isinstance(fault, SlowConsumer):
            self.slow_consumers += 1
        elif isinstance(fault, StaleConnection):
            self.stale_connections += 1

    @cached_property
    def _flushing(self) -> EndOfTurnCall:
        return EndOfTurnCall(self.context.deadlines.clock, self.flush)

    def flush_soon(self) -> None:
        """Flush before the reactor waits again, because output was queued outside of a read."""
        if not self._flushing.is_planned:
            self._flushing.plan()

    def flush(self) -> None:
        """Send the pending output of all links of the server."""
        self.context.router.flush()
