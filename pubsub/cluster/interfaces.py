"""The contracts through which pages, statistics and other server parts use the links to other
servers.

:mod:`pubsub.parts.links` implements these contracts, and :mod:`pubsub.parts.standalone` does so for
servers without links.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from pubsub.cluster.gateways.protocol import GatewayProtocol
    from pubsub.cluster.gateways.table import GatewayTable
    from pubsub.cluster.leafnodes.protocol import LeafProtocol
    from pubsub.cluster.leafnodes.table import LeafTable
    from pubsub.cluster.routes.protocol import RouteProtocol
    from pubsub.config.options import LeafRemoteOptions
    from pubsub.transport.tls import ServerTls
    from pubsub.values.links import LinkCounters
    from pubsub.wire.info import ServerInfo

__all__ = ["IGatewayLinks", "ILeafLinks", "IMembers", "IRouteLinks"]


class IMembers(Interface):
    """The table of routes."""

    remotes: Mapping[str, Any] = Attribute("the other servers of the cluster, by id")
    open: Mapping[int, RouteProtocol] = Attribute("the open routes, by connection id")
    past: LinkCounters = Attribute("the traffic of routes that are closed")
    slow_consumers: int = Attribute("routes that were closed because the peer did not keep up")
    stale_connections: int = Attribute("routes that were closed because the peer did not answer")

    def routes() -> Iterable[RouteProtocol]:
        """The routes to members of the cluster."""

    def unreached() -> Sequence[str]:
        """The addresses in the configured routes that are not connected."""


class IRouteLinks(Interface):
    """The cluster of a server, which can have a name without having routes."""

    members: IMembers = Attribute("the table of routes")
    enabled: bool = Attribute("whether the server has a port for routes")
    port: int = Attribute("that port; 0 before it is open, or without one")
    tls: ServerTls | None = Attribute("the TLS of that port, None without it")
    tls_not_after: float = Attribute("when the certificate expires, epoch seconds; 0.0 without")

    def addresses() -> Sequence[tuple[str, int]]:
        """Host, as configured, and port of the listener, if there is one."""

    def add_cluster_info(info: ServerInfo) -> ServerInfo:
        """Add the cluster to the INFO for clients."""


class IGatewayLinks(Interface):
    """The connections of a server to other clusters."""

    table: GatewayTable | None = Attribute("the table of gateways")
    port: int = Attribute("the port for gateways; 0 before it is open, or without one")
    tls: ServerTls | None = Attribute("the TLS of that port, None without it")
    address: tuple[str, int] = Attribute("host and port that are announced to other clusters")
    tls_not_after: float = Attribute("when the certificate expires, epoch seconds; 0.0 without")

    def addresses() -> Sequence[tuple[str, int]]:
        """Host, as configured, and port of the listener, if there is one."""

    def outbound() -> Sequence[GatewayProtocol]:
        """The gateways that this server has opened, by the name of the cluster."""

    def nearest() -> Sequence[str]:
        """The names of the other clusters, the nearest first."""

    def inbound() -> Sequence[GatewayProtocol]:
        """The gateways that other clusters have opened."""


class ILeafLinks(Interface):
    """The leaf nodes of a server, and the hubs that it connects to."""

    table: LeafTable | None = Attribute("the table of these connections")
    port: int = Attribute("the port for leaf nodes; 0 before it is open, or without one")
    tls_not_after: float = Attribute("when the certificate expires, epoch seconds; 0.0 without")

    def addresses() -> Sequence[tuple[str, int]]:
        """Host, as configured, and port of the listener, if there is one."""

    def linked() -> Sequence[LeafProtocol]:
        """The connections that are registered in their accounts."""

    def disconnected_remotes() -> Sequence[LeafRemoteOptions]:
        """The configured hubs without a connection."""
