"""Waits until other servers know the subscriptions that this one has made, or will end."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakKeyDictionary, WeakSet

from twisted.internet.defer import Deferred, DeferredList, ensureDeferred
from twisted.internet.task import deferLater

from pubsub.steps import wait_until

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.cluster.connection import ServerConnection
    from pubsub.cluster.routes.markers import RouteMarkers
    from pubsub.cluster.routes.members import ClusterMembers
    from pubsub.server_interfaces import IServerState

__all__ = ["InterestFlush"]

#: Seconds to wait for a server. One that is slower is left out until it has answered.
_PATIENCE = 0.5
#: Where messages depend on it: seconds to wait for a silent server, and how many times as long for
#: one whose answer is behind its other messages.
_SILENCE, _ROUNDS = 2.0, 10
#: Seconds for a hub or another cluster to reach its own servers, which this one cannot ask.
_ONWARD = 0.1


class InterestFlush:
    """Sends a PING behind the interest, on each connection that carries it."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        self._state = state
        self._clock = clock
        self._slow: WeakSet[ServerConnection] = WeakSet()
        #: the PINGs for which :meth:`everywhere` has given up
        self._overdue: WeakKeyDictionary[ServerConnection, Deferred[None]] = WeakKeyDictionary()

    @property
    def markers(self) -> RouteMarkers:
        """Those of the routes."""
        return cast("ClusterMembers", self._state.cluster.members).markers

    def everywhere(self, *, is_far: bool = False) -> Deferred[bool]:
        """Make a round trip on all routes and links to hubs; tell whether all have answered."""
        return ensureDeferred(self._everywhere(is_far))

    async def _everywhere(self, is_far: bool) -> bool:
        state, table = self._state, self._state.gateways.table
        far: list[Any] = [it for it in state.leafs.linked() if it.link and it.link.peer.spoke]
        far += table.inbound.values() if is_far and table is not None else ()
        connections = [*state.cluster.members.routes(), *far]
        if far:
            await self._round_trip(connections)
            await deferLater(self._clock, _ONWARD)
        return await self._round_trip(connections)

    async def _round_trip(self, connections: list[ServerConnection]) -> bool:
        overdue = {each for each, pong in self._overdue.items() if not pong.called}
        pongs = {each: each.synchronize() for each in connections if each not in overdue}

        def pending() -> list[ServerConnection]:
            return [each for each, pong in pongs.items() if not (pong.called or each.closed_state)]

        def received(each: ServerConnection) -> int:
            return each.link.counters().in_msgs if each.link is not None else 0

        for _ in range(_ROUNDS):
            before = {each: received(each) for each in pending()}
            if await wait_until(self._clock, lambda: not pending(), _SILENCE):
                return len(pongs) == len(connections)
            if all(received(each) == before[each] for each in pending()):
                break
        self._overdue.update({each: pongs[each] for each in pending()})
        return False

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
