"""The members of the cluster: registers their routes, and announces changes.

Two servers that connect to each other at the same time have one connection too many. The choice
between the two is that of nats-server (addRoute, handleDuplicateRoute). If the closed connection
would have been opened again after a loss, this now applies to the remaining one.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.logger import LogLevel
from zope.interface import implementer

from pubsub.cluster.authorization import begins_to_verify, reconsider
from pubsub.cluster.interfaces import IMembers
from pubsub.cluster.routes import gossip
from pubsub.cluster.routes.addresses import ResolvedUrl, RouteAddresses, as_configured
from pubsub.cluster.routes.info_lines import server_info_line
from pubsub.cluster.routes.pinned import PinnedAccounts
from pubsub.cluster.routes.propagation import RoutePropagation
from pubsub.cluster.routes.protocol import RouteFactory, RouteProtocol, Target, terms
from pubsub.cluster.routes.solicit import RouteSolicitor
from pubsub.cluster.routes.table import RemoteServer, RouteTable
from pubsub.cluster.urls import ClientUrls
from pubsub.config.options import ClusterOptions, RouteUrl
from pubsub.connection.keepalive import send_ping
from pubsub.errors import ClosedState, LinkRefused
from pubsub.wire.info import new_nonce
from pubsub.wire.server_lines import RouteInfo

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.cluster.routes.context import ClusterContext

__all__ = ["ClusterMembers"]

#: Maximum size of a pool. More connections have no benefit, and another server could make this one
#: allocate a large table.
MOST_CONNECTIONS = 1024
#: Seconds in which both servers have chosen between two connections: a few round trips.
_CROSSING = 1.0


@implementer(IMembers)
class ClusterMembers(RouteTable):
    """Decides which routes are registered, and notifies clients, leaf nodes and other servers.

    :ivar urls: the addresses of all members that are announced to clients.
    :ivar websocket_urls: the same for clients over WebSocket.
    :ivar leafnode_urls: the addresses of the other members that are announced to leaf nodes.
    :ivar port: the port for routes.
    """

    def __init__(self, context: ClusterContext) -> None:
        super().__init__(context)
        self.urls = ClientUrls()
        self.websocket_urls = ClientUrls()
        self.leafnode_urls = ClientUrls()
        self.port = 0
        self.solicitor = RouteSolicitor(self, self._connect)
        self.addresses = RouteAddresses(self, self.solicitor)
        self.propagation = RoutePropagation(self)
        self.pinned = PinnedAccounts(self, self.propagation)

    def start(self) -> None:
        """Connect to the servers of ``routes``."""
        self.connect_to(self.context.options.cluster.routes)

    def connect_to(self, urls: Iterable[RouteUrl]) -> None:
        """Connect to these servers of ``routes``."""
        for url in urls:
            self.addresses.add(url)

    def unreached(self) -> list[str]:
        """See :meth:`pubsub.cluster.interfaces.IMembers.unreached`."""
        urls = self.context.options.cluster.routes
        return [name for url in urls for name in self.addresses.unreached(url)]

    def solicit(self, target: Target) -> None:
        """Connect to a server."""
        self.solicitor.solicit(target)

    def _connect(self, target: Target) -> Deferred[RouteProtocol]:
        url = target.url
        host = url.ip if isinstance(url, ResolvedUrl) else url.host
        return self.context.connect(host, url.port, RouteFactory(self, target))

    def info_for(self, route: RouteProtocol, pool_idx: int = 0) -> bytes:
        """Return the INFO of this server for a route."""
        return self._info_line(
            account=route.account,
            pool_idx=pool_idx,
            gossip_mode=route.gossip_mode,
            compression=route.announced_mode(),
            nonce=new_nonce(),
        )

    def _info_line(self, **details: Any) -> bytes:
        urls = self.urls.own, self.websocket_urls.own
        return server_info_line(self.context, self.port, *urls, **details)

    # joining

    def join(self, route: RouteProtocol, info: RouteInfo, *, send_info: bool) -> None:
        """Register or close a route after the INFO of the other server.

        :param send_info: send the INFO of this server after the registration.
        """
        pool = info.pool_size > 0 and self.context.options.cluster.pool_size > 0
        complaint = self._complaint(route, info, pool)
        if complaint:
            route.no_reconnect = route.no_reconnect or bool(route.account and not pool)
            route.fault(LinkRefused(complaint, ClosedState.PROTOCOL_VIOLATION))
            return
        if route.account:
            joined = self._join_dedicated(route, info, send_info)
        else:
            joined = self._join_pool(route, info, pool, send_info)
        route.gossip_mode = 0
        if joined:
            route.log(LogLevel.debug, f'Registering remote route "{info.server_id}"')
            self.context.identified()
            self._notify(route, connected=True)
        else:
            route.log(LogLevel.debug, f'Detected duplicate remote route "{info.server_id}"')
            route.close(ClosedState.DUPLICATE_ROUTE)

    def _notify(self, route: RouteProtocol, *, connected: bool) -> None:
        if self.listeners and self.carries(route, self.context.system_account):
            for listener in self.listeners:
                listener(route.remote_id, connected)

    def _complaint(self, route: RouteProtocol, info: RouteInfo, pool: bool) -> str:
        size = max(self.pool_size, info.pool_size)
        if not pool and route.account:
            return (
                f'Not possible to have a dedicated route for account "{route.account}"'
                " between those servers"
            )
        if route.account and route.account not in self.dedicated:
            return f'No route for account "{route.account}"'
        if info.pool_size > MOST_CONNECTIONS:
            return f"Invalid route pool size: {info.pool_size}"
        if pool and route.dialled and info.pool_idx:
            return f"Route pool index should not be set but is set to {info.pool_idx}"
        if pool and not 0 <= info.pool_idx < size:
            return f"Invalid route pool index: {info.pool_idx} - pool size is {info.pool_size}"
        return ""

    def _join_dedicated(self, route: RouteProtocol, info: RouteInfo, send_info: bool) -> bool:
        others = self.dedicated[route.account]
        existing = others.get(info.server_id)
        if existing is not None:
            _is_duplicate(existing, route, no_reconnect=True)
            return False
        others[info.server_id] = route
        if send_info:
            route.send(self.info_for(route))
        if len(others) > 1:
            gossip.forward(self, route, info)
        self.propagation.send_all_interest(route)
        return True

    def _join_pool(
        self, route: RouteProtocol, info: RouteInfo, pool: bool, send_info: bool
    ) -> bool:
        size = max(self.pool_size, info.pool_size) if pool else 1
        remote = self.remotes.get(info.server_id)
        first = remote is None or remote.any() is None
        if remote is None:
            remote = self.remotes[info.server_id] = RemoteServer(info.server_id, size)
        remote.pool += [None] * (size - len(remote.pool))
        index = self._place(remote, route, info, pool)
        if index < 0:
            return False
        route.no_pool = not pool
        route.pool_idx = index
        route.connect_urls = info.connect_urls
        remote.pool[index] = route
        if send_info:
            route.send(self.info_for(route, index))
        if first:
            self._new_member(remote, route, info)
        self.propagation.send_all_interest(route)
        if pool and route.dialled and len(remote.connections()) < size and route.url is not None:
            route.next_target = Target(route.url, route.explicit, gossip_mode=route.gossip_mode)
            send_ping(route)
        return True

    def _place(
        self, remote: RemoteServer, route: RouteProtocol, info: RouteInfo, pool: bool
    ) -> int:
        """Return the index of a route in the pool, -1 if the pool is full."""
        if not pool:
            existing = remote.any()
            if existing is None:
                return 0
            _is_duplicate(existing, route, no_reconnect=True)
            return -1
        if not route.dialled:
            existing = remote.pool[info.pool_idx]
            if existing is not None:
                _is_duplicate(existing, route, no_reconnect=False)
                return -1
            for other in remote.connections():
                if other.solicited and other.url is not None:
                    _inherit(route, other.url, other.explicit)
                    break
            return info.pool_idx
        for other in remote.connections():
            if route.url is not None:
                _inherit(other, route.url, route.explicit)
        for index, place in enumerate(remote.pool):
            if place is None:
                return index
        route.no_reconnect = True
        return -1

    def _new_member(self, remote: RemoteServer, route: RouteProtocol, info: RouteInfo) -> None:
        self.addresses.hurry()
        gateways = self.context.gateways
        remote.gateway_url = info.gateway_url
        if gateways is not None:
            gateways.add_url(remote.gateway_url)
        if len(self.remotes) > 1:
            gossip.forward(self, route, info)
        if gateways is not None:
            gateways.announce_clusters(route)
        remote.connect_urls, remote.websocket_urls = info.connect_urls, info.ws_connect_urls
        changed = self.urls.add(remote.connect_urls)
        self._change_urls(self.websocket_urls.add(remote.websocket_urls) or changed)
        remote.leafnode_urls = info.leafnode_urls
        if self.leafnode_urls.add(remote.leafnode_urls):
            self.context.leafnode_urls_changed()

    def discovered(self, info: RouteInfo, *, no_pool: bool) -> None:
        """Process the announcement of a third server by a member."""
        gossip.discovered(self, info, no_pool=no_pool)

    def account_moved(self, route: RouteProtocol, info: RouteInfo) -> None:
        """Handle INFO by which the other server moves an account to a dedicated connection, or
        confirms it."""
        self.pinned.info_received(route, info)

    def permissions_changed(self, route: RouteProtocol, info: RouteInfo) -> None:
        """Send the interest in subjects that the other server may newly export."""
        if route.info is not None and info.permissions != route.info.permissions:
            before = route.info
            route.info = replace(before, imports=info.imports, exports=info.exports)
            self.propagation.send_new_exports(route, before.permissions, info.permissions)

    # reloads and leaving

    def reloaded(self, old: ClusterOptions) -> None:
        """Apply the options of a reload, which replaced ``old``."""
        options = self.context.options.cluster
        self.addresses.keep(options.routes)
        self.solicitor.reconsider()
        terms_now = terms(options)
        reauthenticate = (terms_now, options.tls) != (terms(old), old.tls)
        reverify = begins_to_verify(old.tls, options.tls)
        for route in list(self.open.values()):
            entry = route.url and as_configured(route.url)
            if route.explicit and entry in old.routes and entry not in options.routes:
                route.no_reconnect = True
                route.close(ClosedState.ROUTE_REMOVED)
            elif route.link is None or not route.check_tls():
                # The route is closed, or in its handshake, at whose end the new options are
                # checked.
                continue
            elif route.dialled and reverify:
                route.close(ClosedState.TLS_HANDSHAKE_ERROR)
            elif reauthenticate and route.remote_id and not route.dialled:
                reconsider(route, terms_now)
            if options.compression != old.compression:
                route.compression_changed()
        self.pinned.reloaded(old)
        if options.pool_size != old.pool_size:
            self._renew_pools(
                [url for url in self.configured() if as_configured(url) in old.routes]
            )
            # no route is left that could confirm the move
            self.pinned.connect()
        self.connect_to(url for url in options.routes if url not in old.routes)
        if options.permissions != old.permissions:
            self.propagation.send_changed_imports(old.permissions)
            line = self._info_line()
            for route in list(self.routes()):
                route.forget_forbidden()
                route.send(line)

    def _renew_pools(self, urls: Iterable[RouteUrl]) -> None:
        """Replace all connections after a change of the pool size.

        :param urls: the servers of ``routes`` that were connected before.
        """
        for remote in list(self.remotes.values()):
            for route in remote.connections():
                # The server connects to those in the configuration at once, below.
                route.no_reconnect = route.no_reconnect or route.explicit
                route.close(ClosedState.ROUTE_REMOVED)
        for url in urls:
            self.solicitor.solicit(Target(url, True))

    def lame_duck_announced(self, route: RouteProtocol) -> None:
        """Remove the addresses of a server in lame duck mode from the INFO for clients."""
        remote = self.remotes.get(route.remote_id)
        if remote is not None:
            self._remove_urls(remote)

    def remove(self, route: RouteProtocol) -> None:
        """Remove a closed route, and connect again if necessary."""
        super().remove(route)
        self._remove_member(route)
        self._reconnect(route)

    def _remove_member(self, route: RouteProtocol) -> None:
        if route.account:
            others = self.dedicated.get(route.account, {})
            if others.get(route.remote_id) is route:
                del others[route.remote_id]
                self._notify(route, connected=False)
            return
        remote = self.remotes.get(route.remote_id)
        if remote is None or not 0 <= route.pool_idx < len(remote.pool):
            return
        if remote.pool[route.pool_idx] is not route:
            return
        remote.pool[route.pool_idx] = None
        self._notify(route, connected=False)
        if remote.any() is None:
            del self.remotes[route.remote_id]
            if not self.closing:
                self._announce_loss(remote)
                self.addresses.hurry()

    def _announce_loss(self, remote: RemoteServer) -> None:
        """Notify clients, leaf nodes and other clusters that a member has left.

        This is skipped during a shutdown, since clients then need the addresses of the other
        members.
        """
        if self.context.gateways is not None:
            self.context.gateways.remove_url(remote.gateway_url)
        self._remove_urls(remote)

    def _reconnect(self, route: RouteProtocol) -> None:
        """Plan the next attempt after a route was lost (nats-server: reconnect)."""
        retry_implicit = route.retry or (route.solicited and not route.explicit)
        if self.closing or route.no_reconnect or not (route.solicited or retry_implicit):
            return
        url = route.url
        if url is None or route.remote_id == self.context.server_id:
            return
        if self.context.options.cluster.pool_size < 1 and not route.account:
            existing = self.remotes.get(route.remote_id)
            kept = existing.any() if existing is not None else None
            if kept is not None:
                if route.solicited:
                    _inherit(kept, url, route.explicit)
                return
        if route.explicit or retry_implicit:
            # Two servers that dial at once may each close the connection that the other one keeps.
            crossed = route.retry and self.context.wall() - route.start < _CROSSING
            self.solicitor.reconnect(Target(url, route.explicit, route.account), soon=crossed)

    def close_others(self, route: RouteProtocol, server_id: str) -> None:
        """Close the routes to all other servers after the cluster has a new name."""
        for other in list(self.routes()):
            if other is not route and other.remote_id != server_id:
                other.close(ClosedState.CLUSTER_NAME_CONFLICT)

    def close_all(self) -> Deferred[None]:
        """Close all routes for a shutdown. The Deferred fires when no transport is left."""
        self.closing = True
        self.addresses.keep(())
        self.solicitor.stop()
        return super().close_all()

    def announce_lame_duck(self) -> None:
        """Notify the other members of lame duck mode, so that they send no clients here."""
        line = self._info_line(ldm=True)
        self.urls.own = self.websocket_urls.own = ()
        for route in self.first_routes():
            route.send(line)

    # other

    def _remove_urls(self, remote: RemoteServer) -> None:
        """Announce the addresses of a server no longer to clients and leaf nodes."""
        changed = self.urls.remove(remote.connect_urls)
        changed = self.websocket_urls.remove(remote.websocket_urls) or changed
        remote.connect_urls = remote.websocket_urls = ()
        self._change_urls(changed)
        if self.leafnode_urls.remove(remote.leafnode_urls):
            self.context.leafnode_urls_changed()
        remote.leafnode_urls = ()

    def _change_urls(self, changed: bool) -> None:
        if changed and not self.context.options.cluster.no_advertise:
            self.context.urls_changed()


def _is_duplicate(existing: RouteProtocol, route: RouteProtocol, *, no_reconnect: bool) -> None:
    """Close a duplicate ``route``; the existing one inherits its settings for connecting again."""
    if no_reconnect:
        route.no_reconnect = True
    if route.solicited and route.url is not None:
        _inherit(existing, route.url, route.explicit)
    existing.retry = True


def _inherit(route: RouteProtocol, url: RouteUrl, explicit: bool) -> None:
    """Make this server connect to ``url`` again when the route ends (nats-server:
    upgradeRouteToSolicited)."""
    if not route.solicited or (explicit and not route.explicit):
        route.url = url
    route.solicited = True
    route.explicit = route.explicit or explicit
