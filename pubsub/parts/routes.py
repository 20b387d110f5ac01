"""The routes of a server: the listener, outgoing connections, and the INFO for clients."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from random import SystemRandom
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger, LogLevel
from zope.interface import implementer

from pubsub.client.control import announce_info
from pubsub.cluster.interfaces import IRouteLinks
from pubsub.cluster.names import ClusterName
from pubsub.cluster.routes.addresses import ResolvedUrl
from pubsub.cluster.routes.context import ClusterContext
from pubsub.cluster.routes.members import ClusterMembers
from pubsub.cluster.routes.protocol import RouteFactory
from pubsub.cluster.urls import ClientUrls, certificate_names
from pubsub.parts.link_tls import LinkTls, details_of, join_probe, join_server, with_status_checks
from pubsub.process import startup
from pubsub.process.addresses import local_addresses
from pubsub.process.announcements import advertised
from pubsub.transport.connect import connect_tcp, resolve
from pubsub.transport.listen import bind_tcp
from pubsub.values.addresses import host_port
from pubsub.values.places import concerning
from pubsub.wire.info import InfoRenderer, ServerInfo

if TYPE_CHECKING:
    from twisted.internet.interfaces import IListeningPort, IProtocolFactory

    from pubsub.client.context import ClientContext
    from pubsub.cluster.gateways.table import GatewayTable
    from pubsub.cluster.local_interest import LocalInterest
    from pubsub.config.options import Options
    from pubsub.parts.access import ServerAccess
    from pubsub.parts.leafnodes import Leafs
    from pubsub.transport.tls import ServerTls

__all__ = ["Cluster", "client_urls"]


@implementer(IRouteLinks)
class Cluster:
    """The routes of one server.

    :param access: the interface of the server for its parts.
    :param clients: the context of the server's clients, which receive the addresses of other
        servers.
    :param interest: the interest of the server.
    :param gateways: the gateways, ``None`` without any.
    :param leafs: the leaf nodes, which receive the addresses of other servers.
    :ivar name: the name of the cluster, even if there are no routes.
    :ivar members: the table of routes.
    :raises pubsub.errors.PubSubError: the TLS options are invalid.
    """

    _log = Logger()

    def __init__(
        self,
        options: Options,
        reactor: Any,
        access: ServerAccess,
        clients: ClientContext,
        interest: LocalInterest,
        gateways: GatewayTable | None,
        leafs: Leafs,
    ) -> None:
        self._reactor = reactor
        self._access = access
        self._clients = clients
        self._port: IListeningPort | None = None
        self._leafs = leafs
        self._tls = LinkTls(self.prepare(options))
        name = options.cluster.name or options.gateway.name
        self.name = ClusterName(name, SystemRandom())
        self.name.listen(self._send_info)
        self.context = ClusterContext(
            options=options,
            router=clients.router,
            deadlines=clients.deadlines,
            server_id=access.server_id,
            server_name=lambda: access.server_name,
            interest=interest,
            next_cid=clients.registry.next_cid,
            connect=self._connect,
            resolve=lambda host: resolve(reactor, host),
            name=self.name,
            serve_tls=self._tls.serve,
            join_tls=self._join_tls,
            probe_tls=partial(join_probe, clients, "Router"),
            listed_hosts=self._listed_hosts,
            tls_details=details_of,
            chain_refusal=self._tls.chain_refusal,
            urls_changed=self._urls_changed,
            leafnode_url=leafs.own_url,
            leafnode_urls_changed=self._leafnode_urls_changed,
            gateways=gateways,
            defer_to_thread=access.defer_to_thread,
            system_account=access.system_account,
        )
        self.members = ClusterMembers(self.context)
        if self.enabled:
            interest.add_view(self.members.propagation)

    @property
    def enabled(self) -> bool:
        """Whether there are routes."""
        return bool(self.context.options.cluster.port)

    @property
    def port(self) -> int:
        """The route port; 0 before it is open, or if there is none."""
        return self.members.port

    @property
    def tls(self) -> ServerTls | None:
        """The TLS of the listener, ``None`` without it."""
        return self._tls.listener

    @property
    def tls_not_after(self) -> float:
        """The expiry of the listener's certificate in epoch seconds; 0.0 without TLS."""
        return self._tls.not_after

    def addresses(self) -> list[tuple[str, int]]:
        """Host, as configured, and port of the listener, if there is one."""
        return [(self.context.options.cluster.host, self.port)] if self.port else []

    def add_cluster_info(self, info: ServerInfo) -> ServerInfo:
        """Add the cluster to the INFO for clients.

        As in nats-server, a server with hubs but without a cluster sends its ``server_name``, if it
        has one, as the name of a cluster.
        """
        name = self.name.value
        if not self.enabled and self.name.dynamic:
            options = self.context.options
            name = options.server_name if options.leafnodes.remotes else ""
        return replace(
            info,
            cluster=name,
            cluster_dynamic=self.enabled and self.name.dynamic,
            connect_urls=self._urls(self.members.urls),
            ws_connect_urls=self._urls(self.members.websocket_urls),
        )

    def _urls(self, urls: ClientUrls) -> tuple[str, ...]:
        if self.context.options.cluster.no_advertise:
            return ()
        return urls.all()

    def _send_info(self) -> None:
        info = self.add_cluster_info(self._clients.info.info)
        self._clients.info = InfoRenderer(info)
        self._access.accounts.in_cluster(info.cluster)

    def _urls_changed(self) -> None:
        self._send_info()
        announce_info(self._clients)

    def _leafnode_urls_changed(self) -> None:
        self._leafs.use_members(self.members.leafnode_urls.all())

    def _listed_hosts(self) -> list[str]:
        urls = self.members.configured()
        return [url.ip if isinstance(url, ResolvedUrl) else url.host for url in urls]

    # TLS

    def prepare(self, options: Options) -> ServerTls | None:
        """Create the TLS for ``options``.

        :raises pubsub.errors.PubSubError: TLS is invalid.
        """
        tls = options.cluster.tls
        if tls is None:
            return None
        # imported here, because OpenSSL is slow to import
        from pubsub.transport.tls import ClientTls, ServerTls

        with concerning("cluster", "tls"):
            if not options.cluster.port:
                # without a listener, missing files are still reported
                ClientTls(tls, "")
                return None
            tls = with_status_checks(replace(tls, verify=True), options.ocsp)
            return ServerTls(tls, self._reactor)

    def _join_tls(self, transport: Any, protocol: Any, host: str) -> None:
        cluster = self.context.options.cluster
        assert cluster.tls is not None
        names = certificate_names(host, (url.host for url in cluster.routes))
        join_server(self._clients, "Router", transport, protocol, cluster.tls, names)

    # start and end

    def open(self, client_port: int) -> None:
        """Listen, and connect to the servers of ``routes``.

        :param client_port: the client port, which other servers send to their clients.
        :raises pubsub.errors.ListenError: the address cannot be used.
        """
        if not self.enabled:
            return
        options = self.context.options
        cluster = options.cluster
        self._tls.warn()
        self.members.urls.own = client_urls(options, client_port)
        self.members.websocket_urls.own = self._clients.websocket_urls
        self._port, address = bind_tcp(
            self._reactor,
            "cluster",
            cluster.host,
            cluster.port,
            RouteFactory(self.members),
            self.context.router.flush,
        )
        self.members.port = address.port
        startup.log_lines(self._log, startup.Line(f"Cluster name is {self.name.value}"))
        if self.name.dynamic:
            text = "Cluster name was dynamically generated, consider setting one"
            startup.log_lines(self._log, startup.Line(text, LogLevel.warn))
        where = host_port(cluster.host, address.port)
        startup.log_lines(self._log, startup.Line(f"Listening for route connections on {where}"))
        self.members.start()

    def _connect(self, host: str, port: int, factory: IProtocolFactory) -> Deferred[Any]:
        return connect_tcp(self._reactor, host, port, factory, flush=self.context.router.flush)

    def announce_lame_duck(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Enter lame duck mode: accept no new routes, and ask other servers to send no clients
        here.

        :returns: the addresses of other servers for the clients of this one, and those for its
            clients over WebSocket.
        """
        self.stop_listening()
        self.members.announce_lame_duck()
        self._send_info()
        return self._urls(self.members.urls), self._urls(self.members.websocket_urls)

    def stop_listening(self) -> Deferred[Any]:
        """Stop accepting routes. The Deferred fires when the port is closed."""
        port, self._port = self._port, None
        return maybeDeferred(port.stopListening) if port is not None else succeed(None)

    def close(self) -> Deferred[None]:
        """Close all routes. The Deferred fires when nothing is left open."""
        # a route that ends now does not mean that the other server has stopped
        self.members.closing = True
        stopped = self.stop_listening()
        return stopped.addCallback(lambda _: self.members.close_all())

    # reloads

    def reload(self, new: Options, prepared: ServerTls | None) -> None:
        """Apply the options of a reload. Cannot fail.

        :param prepared: see :meth:`prepare`.
        """
        old = self.context.options
        self._tls.replace(prepared)
        self.context.options = new
        self.name.configure(new.cluster.name)
        if new.cluster.no_advertise != old.cluster.no_advertise:
            self._urls_changed()
        else:
            self._send_info()
        self.members.reloaded(old.cluster)


def client_urls(
    options: Options, port: int, addresses: Callable[[], list[str]] = local_addresses
) -> tuple[str, ...]:
    """Return ``host:port`` for each address that clients may use (nats-server: getConnectURLs).

    :param port: the client port.
    :param addresses: the addresses of this machine.
    """
    if options.client_advertise or options.host not in ("", "0.0.0.0", "::"):
        host, port = advertised(options.client_advertise, options.host, port)
        return (host_port(host, port),)
    found = [ipaddress.ip_address(address) for address in addresses()]
    routable = [
        address
        for address in found
        if not (address.is_loopback or address.is_link_local or address.is_multicast)
    ]
    return tuple(host_port(str(address), port) for address in routable)
