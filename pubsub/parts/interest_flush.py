"""Waits until other servers know the subscriptions that this one has made, or will end."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakSet

from twisted.internet.defer import Deferred, DeferredList

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.cluster.connection import ServerConnection
    from pubsub.cluster.routes.members import ClusterMembers
    from pubsub.server_interfaces import IServerState

__all__ = ["InterestFlush"]

#: Seconds to wait for a server. One that is slower is left out until it has answered.
_PATIENCE = 0.5


class InterestFlush:
    """Sends a PING behind the interest, on each connection that carries it."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        self._state = state
        self._clock = clock
        self._slow: WeakSet[ServerConnection] = WeakSet()

    def routes(self, account: str) -> Deferred[Any]:
        """Fires when the other servers of the cluster have the interest of an account."""
        routes = self._state.cluster.members.routes()
        return self._all(route for route in routes if route.members.carries(route, account))

    def gateways(self) -> Deferred[Any]:
        """Fires when the servers with a gateway to this one have all interest that it knows."""
        table = self._state.gateways.table
        return self._all(table.inbound.values() if table is not None else ())

    def conceal(self, account: str, subject: bytes, queue: bytes) -> None:
        """Tell the other servers already that a subscription of this one ends."""
        members = cast("ClusterMembers", self._state.cluster.members)
        members.context.interest.conceal(account, subject, queue)

    def _all(self, connections: Iterable[ServerConnection]) -> Deferred[Any]:
        quick = [each for each in connections if not (each in self._slow and each.unanswered)]
        return DeferredList([self._one(each) for each in quick])

    def _one(self, connection: ServerConnection) -> Deferred[None]:
        self._slow.discard(connection)
        return connection.synchronize().addTimeout(
            _PATIENCE, self._clock, lambda *_: self._slow.add(connection)
        )
