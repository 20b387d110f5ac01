"""The table of routes: the other servers of the cluster, and the connections to each.

There is one connection to each other server, or a pool of them. Each connection of a pool carries
some accounts. Each account of ``accounts``, and the system account, has a dedicated connection.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import TYPE_CHECKING

from pubsub.cluster.routes.markers import RouteMarkers
from pubsub.connection.table import ConnectionTable

if TYPE_CHECKING:
    from pubsub.cluster.routes.context import ClusterContext
    from pubsub.cluster.routes.protocol import RouteProtocol, Target
    from pubsub.config.options import RouteUrl
    from pubsub.wire.server_lines import RouteInfo

__all__ = ["RemoteServer", "RouteTable", "fnv1a", "pool_index"]

_OFFSET, _PRIME = 2166136261, 16777619


def fnv1a(data: bytes) -> int:
    """FNV-1a, 32 bits."""
    result = _OFFSET
    for byte in data:
        result = ((result ^ byte) * _PRIME) & 0xFFFFFFFF
    return result


@lru_cache(maxsize=4096)
def pool_index(account: str, size: int) -> int:
    """Return the index of the connection that carries ``account`` in a pool: 0 to ``size`` - 1.

    All servers compute the same index (nats-server: ``computeRoutePoolIdx``). So the messages of an
    account stay in order, and accounts do not delay each other.
    """
    return fnv1a(account.encode()) % size if size > 1 else 0


class RemoteServer:
    """Another server, and the pool of connections to it.

    :ivar pool: the connections by index; ``None`` where there is none (yet).
    :ivar connect_urls: the addresses of the server for clients.
    :ivar websocket_urls: its addresses for clients over WebSocket.
    :ivar leafnode_urls: its addresses for leaf nodes.
    :ivar gateway_url: its address for other clusters.
    """

    def __init__(self, server_id: str, size: int) -> None:
        self.server_id = server_id
        self.pool: list[RouteProtocol | None] = [None] * size
        self.connect_urls: tuple[str, ...] = ()
        self.websocket_urls: tuple[str, ...] = ()
        self.leafnode_urls: tuple[str, ...] = ()
        self.gateway_url = ""

    def connections(self) -> list[RouteProtocol]:
        """The connections of the pool."""
        return [route for route in self.pool if route is not None]

    def any(self) -> RouteProtocol | None:
        """The first connection, if there is one."""
        return next(iter(self.connections()), None)


class RouteTable(ConnectionTable["RouteProtocol"]):
    """All routes of one server.

    The subclass :class:`pubsub.cluster.routes.members.ClusterMembers` handles changes of routes.

    :ivar remotes: the other servers, by their ids.
    :ivar dedicated: the connections for one account, by its name and the other server's id.
    :ivar resolved: for each of ``routes`` with a host name, a URL for each of its addresses.
    :ivar reached: for each of :meth:`configured`, the id of the last server that answered there.
    :ivar listeners: called with a server's id, and whether the route that carries the system
        account to it has been registered, or has closed.
    """

    context: ClusterContext

    def __init__(self, context: ClusterContext) -> None:
        super().__init__(context)
        self.remotes: dict[str, RemoteServer] = {}
        self.dedicated: dict[str, dict[str, RouteProtocol]] = {}
        self.resolved: dict[RouteUrl, list[RouteUrl]] = {}
        self.reached: dict[RouteUrl, str] = {}
        self.listeners: list[Callable[[str, bool], object]] = []
        self.markers = RouteMarkers(self.routes, self._complete_deliveries)

    def _complete_deliveries(self) -> None:
        if self.context.relay is not None:
            self.context.relay.deliveries.complete()

    def configured(self) -> list[RouteUrl]:
        """The servers of ``routes``; a host name stands for each of its addresses."""
        entries = self.context.options.cluster.routes
        return [url for entry in entries for url in self.resolved.get(entry, [entry])]

    def write_deadline(self) -> float:
        """Return the value of ``cluster``, or that of all connections."""
        options = self.context.options
        return options.cluster.write_deadline or options.write_deadline

    @property
    def pool_size(self) -> int:
        """The number of connections that this server opens to each other one, without dedicated
        ones."""
        return max(1, self.context.options.cluster.pool_size)

    def routes(self) -> Iterator[RouteProtocol]:
        """All registered routes."""
        for remote in self.remotes.values():
            yield from remote.connections()
        for by_server in self.dedicated.values():
            yield from by_server.values()

    def first_routes(self) -> list[RouteProtocol]:
        """One route to each other server."""
        firsts = (remote.any() for remote in self.remotes.values())
        return [route for route in firsts if route is not None]

    def carriers(self, account: str) -> list[RouteProtocol]:
        """Return the route to each other server that carries an account."""
        dedicated = self.dedicated.get(account)
        found = [] if dedicated is None else [*dedicated.values()]
        index = pool_index(account, self.pool_size)
        for remote in self.remotes.values():
            first = remote.pool[0]
            if first is not None and first.no_pool:
                found.append(first)
            elif dedicated is None and index < len(remote.pool):
                route = remote.pool[index]
                if route is not None:
                    found.append(route)
        return found

    def carries(self, route: RouteProtocol, account: str) -> bool:
        """Whether this route carries the messages of an account."""
        if route.account:
            return route.account == account
        if route.no_pool:
            return True
        return account not in self.dedicated and (
            pool_index(account, self.pool_size) == route.pool_idx
        )

    # handlers that ClusterMembers defines

    def info_for(self, route: RouteProtocol, pool_idx: int = 0) -> bytes:
        """Return the INFO of this server for a route."""
        raise NotImplementedError

    def solicit(self, target: Target) -> None:
        """Connect to a server."""
        raise NotImplementedError

    def join(self, route: RouteProtocol, info: RouteInfo, *, send_info: bool) -> None:
        """Register or close a route after the INFO of the other server.

        :param send_info: send the INFO of this server after the registration.
        """
        raise NotImplementedError

    def close_others(self, route: RouteProtocol, server_id: str) -> None:
        """Close the routes to all other servers after the cluster has a new name."""
        raise NotImplementedError

    def account_moved(self, route: RouteProtocol, info: RouteInfo) -> None:
        """Handle INFO by which the other server moves an account to a dedicated connection, or
        confirms it."""
        raise NotImplementedError

    def discovered(self, info: RouteInfo, *, no_pool: bool) -> None:
        """Process the announcement of a third server by a member."""
        raise NotImplementedError

    def lame_duck_announced(self, route: RouteProtocol) -> None:
        """Handle INFO by which the other server announces lame duck mode."""
        raise NotImplementedError

    def permissions_changed(self, route: RouteProtocol, info: RouteInfo) -> None:
        """Handle a change of the subjects that the other server may export."""
        raise NotImplementedError
