"""The gateways of a server: the listener and outgoing connections."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.cluster.gateways.context import GatewayContext
from pubsub.cluster.gateways.protocol import GatewayFactory
from pubsub.cluster.gateways.table import GatewayTable
from pubsub.cluster.interfaces import IGatewayLinks
from pubsub.parts.link_tls import LinkTls, details_of, join_probe, join_server, with_status_checks
from pubsub.process import startup
from pubsub.process.addresses import local_addresses
from pubsub.transport.connect import connect_tcp
from pubsub.transport.listen import bind_tcp
from pubsub.values.addresses import host_port
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from twisted.internet.interfaces import IListeningPort, IProtocolFactory

    from pubsub.client.context import ClientContext
    from pubsub.cluster.gateways.interfaces import ClusterMember
    from pubsub.cluster.gateways.protocol import GatewayProtocol
    from pubsub.cluster.local_interest import LocalInterest
    from pubsub.config.options import Options
    from pubsub.parts.access import ServerAccess
    from pubsub.transport.tls import ServerTls

__all__ = ["Supercluster"]


@implementer(IGatewayLinks)
class Supercluster:
    """The gateways of one server.

    :param access: the interface of the server for its parts.
    :param clients: the context of the server's clients.
    :param interest: the interest of the server.
    :param routes: returns one route to each other server of the cluster.
    :param reordered: called when the order of clusters by distance has changed.
    :ivar table: the table of gateways, ``None`` if none are configured.
    :raises pubsub.errors.PubSubError: the TLS options are invalid.
    """

    _log = Logger()

    def __init__(
        self,
        reactor: Any,
        access: ServerAccess,
        clients: ClientContext,
        interest: LocalInterest,
        routes: Callable[[], Iterable[ClusterMember]],
        reordered: Callable[[], object],
    ) -> None:
        self._reactor = reactor
        self._clients = clients
        self._port: IListeningPort | None = None
        self._tls = LinkTls(self.prepare(clients.options), "gateway")
        self.table: GatewayTable | None = None
        gateway = clients.options.gateway
        if not gateway.name or not gateway.port:
            return
        context = GatewayContext(
            options=clients.options,
            router=clients.router,
            deadlines=clients.deadlines,
            server_id=access.server_id,
            server_name=lambda: access.server_name,
            interest=interest,
            next_cid=clients.registry.next_cid,
            connect=self._connect,
            account_names=access.accounts.names,
            routes=routes,
            addresses=local_addresses,
            serve_tls=self._tls.serve,
            join_tls=partial(join_server, clients, "Gateway"),
            probe_tls=partial(join_probe, clients, "Gateway"),
            listed_hosts=lambda: [url.host for each in gateway.gateways for url in each.urls],
            tls_details=details_of,
            chain_refusal=self._tls.chain_refusal,
            defer_to_thread=access.defer_to_thread,
            reordered=reordered,
        )
        self.table = GatewayTable(context)
        access.gateways = self.table.send_to_cluster
        interest.add_view(self.table.propagation)
        access.accounts.listen(self.table.account_added)

    def _connect(self, host: str, port: int, factory: IProtocolFactory) -> Deferred[Any]:
        return connect_tcp(self._reactor, host, port, factory, flush=self._clients.router.flush)

    # TLS

    def prepare(self, options: Options) -> ServerTls | None:
        """Create the TLS of the listener for ``options``.

        :raises pubsub.errors.PubSubError: the TLS options of the listener or of a remote are
            invalid.
        """
        gateway = options.gateway
        remotes = {
            index: remote.tls
            for index, remote in enumerate(gateway.gateways)
            if remote.tls is not None
        }
        if not gateway.port or (gateway.tls is None and not remotes):
            return None
        # imported here, because OpenSSL is slow to import
        from pubsub.transport.tls import ClientTls, ServerTls

        for index, tls in remotes.items():
            with concerning("gateway", "gateways", index, "tls"):
                ClientTls(tls, "")
        with concerning("gateway", "tls"):
            if gateway.tls is None:
                return None
            tls = with_status_checks(replace(gateway.tls, verify=True), options.ocsp)
            return ServerTls(tls, self._reactor)

    # start and end

    def open(self) -> None:
        """Listen, and connect to other clusters.

        :raises pubsub.errors.ListenError: the address is not available.
        """
        table = self.table
        if table is None:
            return
        gateway = table.context.gateway
        self._tls.warn()
        self._port, address = bind_tcp(
            self._reactor,
            "gateway",
            gateway.host,
            gateway.port,
            GatewayFactory(table),
            self._clients.router.flush,
        )
        startup.log_lines(self._log, startup.Line(f"Gateway name is {gateway.name}"))
        where = host_port(gateway.host, address.port)
        startup.log_lines(self._log, startup.Line(f"Listening for gateways connections on {where}"))
        table.start(address.port)

    def stop_listening(self) -> Deferred[Any]:
        """Stop accepting gateways. The Deferred fires when the port is closed."""
        port, self._port = self._port, None
        return maybeDeferred(port.stopListening) if port is not None else succeed(None)

    def close(self) -> Deferred[None]:
        """Close all gateways. The Deferred fires when nothing is left open."""
        stopped = self.stop_listening()
        return stopped.addCallback(lambda _: self.table.close_all() if self.table else None)

    def reload(self, options: Options, prepared: ServerTls | None) -> None:
        """Apply the options of a reload. Cannot fail.

        :param prepared: see :meth:`prepare`.
        """
        if self.table is not None:
            context = self.table.context
            old = context.gateway
            self._tls.replace(prepared)
            context.options = options
            self.table.reloaded(old)

    # state

    @property
    def port(self) -> int:
        """The gateway port; 0 before it is open, or if there is none."""
        return self.table.port if self.table is not None else 0

    @property
    def address(self) -> tuple[str, int]:
        """The host and port that are announced to other clusters."""
        return self.table.address() if self.table is not None and self.port else ("", 0)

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
        return [(self._clients.options.gateway.host, self.port)] if self.port else []

    def outbound(self) -> list[GatewayProtocol]:
        """The gateways that this server has opened, by the name of the cluster."""
        found = self.table.outbound if self.table is not None else {}
        return [found[name] for name in sorted(found)]

    def nearest(self) -> list[str]:
        """The names of the other clusters, the nearest first."""
        return [each.name for each in self.table.nearest()] if self.table is not None else []

    def inbound(self) -> list[GatewayProtocol]:
        """The gateways that other clusters have opened."""
        return list(self.table.inbound.values()) if self.table is not None else []
