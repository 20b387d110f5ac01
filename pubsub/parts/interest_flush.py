"""Waits until other servers know the subscriptions that this one has made, or will end."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakSet

from twisted.internet.defer import Deferred, DeferredList, DeferredSemaphore, ensureDeferred

from pubsub.connection.deadlines import Deadlines
from pubsub.interfaces import PeerKind
from pubsub.runtime.end_of_turn import EndOfTurnCall

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.cluster.connection import ServerConnection
    from pubsub.cluster.relay import MarkerRelay
    from pubsub.cluster.round_trips import SynchronizedConnection
    from pubsub.cluster.routes.markers import RouteMarkers
    from pubsub.cluster.routes.members import ClusterMembers
    from pubsub.state.interfaces import IServerState

__all__ = ["InterestFlush", "after_routes"]

#: Seconds to wait for a server. One that is slower is left out until it has answered.
_PATIENCE = 0.5
#: The round trips through hubs and other clusters at a time, well below what a hub accepts.
_AT_ONCE = 256


class InterestFlush:
    """Sends a PING behind the interest, on each connection that carries it."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        self._state = state
        self._clock = clock
        self._slow: WeakSet[ServerConnection] = WeakSet()
        #: the hubs for which :meth:`behind_hubs` has given up
        self._late: WeakSet[SynchronizedConnection] = WeakSet()
        self._far = DeferredSemaphore(_AT_ONCE)

    @property
    def markers(self) -> RouteMarkers:
        """Those of the routes."""
        return cast("ClusterMembers", self._state.cluster.members).markers

    @property
    def relay(self) -> MarkerRelay:
        """Has the markers of hubs and other clusters."""
        relay = cast("ClusterMembers", self._state.cluster.members).context.relay
        assert relay is not None
        return relay

    def complete_deliveries(self) -> None:
        """See :mod:`pubsub.cluster.deliveries`."""
        self.relay.deliveries.complete()

    def hubs(self) -> list[SynchronizedConnection]:
        """The connections of this server to hubs."""
        return [each for each in self.relay.sources() if each.kind.peer == PeerKind.LEAF]

    def everywhere(
        self, token: bytes = b"", *, is_far: bool = False, marks: bool = False
    ) -> Deferred[tuple[bool, bool]]:
        """Make a round trip on all routes, and to all servers that send through a hub."""
        upstream = [*self.relay.sources()] if is_far else self.hubs()
        near = [] if is_far else [*self._state.cluster.members.routes()]

        async def flush() -> tuple[bool, bool]:
            return await self.relay.flush(upstream, near, token, marks=marks)

        return self._far.run(flush) if upstream else ensureDeferred(flush())

    def sources(self, *, is_far: bool) -> list[SynchronizedConnection]:
        """The routes and the connections to hubs; with ``is_far``, also the inbound gateways."""
        sources = self.relay.sources()
        return [each for each in sources if is_far or each.kind.peer != PeerKind.GATEWAY]

    def distance(self) -> float:
        """The seconds of a round trip to the farthest server of this cluster or another one."""
        by_server: dict[str, float] = {}
        for each in self.relay.sources():
            if (rtt := each.shortest_rtt) and each.kind.peer != PeerKind.LEAF:
                by_server[each.peer_name()] = min(rtt, by_server.get(each.peer_name(), rtt))
        return max(by_server.values(), default=0.0)

    def routes(self, account: str) -> Deferred[Any]:
        """Fires when the other servers of the cluster have the interest of an account."""
        routes = self._state.cluster.members.routes()
        return self._all(route for route in routes if route.members.carries(route, account))

    def gateways(self) -> Deferred[Any]:
        """Fires when the servers with a gateway to this one have all interest that it knows."""
        table = self._state.gateways.table
        return self._all(table.inbound.values() if table is not None else ())

    def behind_hubs(self) -> Deferred[Any]:
        """Fires when the servers behind the hubs have all interest, and have passed all fences."""
        return DeferredList([self._behind(each) for each in self.hubs() if each not in self._late])

    def _behind(self, hub: SynchronizedConnection) -> Deferred[None]:
        done: Deferred[None] = Deferred()

        def changed() -> None:
            if not request.is_open:
                self._late.discard(hub)
                if not done.called:
                    done.callback(None)

        request = hub.fence(changed, is_far=True)
        return done.addTimeout(_PATIENCE, self._clock, lambda *_: self._late.add(hub))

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


def after_routes(state: IServerState) -> Callable[[str, Callable[[], object]], None] | None:
    """Return :meth:`_RoundTrips.after`; ``None`` if this process can have no routes."""
    return _RoundTrips(state).after if state.cluster.enabled else None


class _RoundTrips:
    """Shares one :meth:`InterestFlush.routes` among all that ask for an account in one turn."""

    def __init__(self, state: IServerState) -> None:
        self._flush = InterestFlush(state, state.clock)
        self._waiting: dict[str, list[Callable[[], object]]] = {}
        self._soon = EndOfTurnCall(state.clock, self._begin)
        self._deadlines = Deadlines(state.clock)

    def after(self, account: str, then: Callable[[], object]) -> None:
        """Call a function when the other servers of the cluster have the present interest of an
        account, and all that they have sent before they had it has arrived; or are too slow."""
        self._waiting.setdefault(account, []).append(then)
        self._soon.plan()

    def _begin(self) -> None:
        while self._waiting:
            account, calls = self._waiting.popitem()
            self._flush.routes(account).addCallback(self._end, calls)

    def _end(self, _: object, calls: list[Callable[[], object]]) -> None:
        # not within the router, and not all at once
        for each in calls:
            self._deadlines.add(0.0, lambda then: then(), each)
