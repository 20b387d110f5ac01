"""Null objects for the links of a server without any, which avoid importing the modules for links.

The modules for routes, gateways and leaf nodes are a third of this package, and most servers need
none of them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.cluster.interfaces import IGatewayLinks, ILeafLinks, IMembers, IRouteLinks
from pubsub.connection.info import NO_COUNTERS
from pubsub.parts.part import ServerPart
from pubsub.wire.info import InfoRenderer, ServerInfo

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.config.options import Options
    from pubsub.part_interfaces import Reload
    from pubsub.parts.access import ServerAccess
    from pubsub.parts.links import ServerLinks
    from pubsub.transport.tls import ServerTls

__all__ = [
    "NoCluster",
    "NoGateways",
    "NoLeafs",
    "NoLinks",
    "make_links",
    "may_be_linked",
]

_NOTHING: Sequence[Any] = ()


def make_links(
    options: Options, reactor: Any, access: ServerAccess, clients: ClientContext
) -> ServerLinks | NoLinks:
    """Create the links of a server. A reload cannot add links to a server that was started without
    any.

    :param access: the interface of the server for its parts.
    :param clients: the context of the server's clients.
    :raises pubsub.errors.PubSubError: the TLS options or a password hash are invalid.
    """
    cluster = options.cluster
    if not (cluster.port or cluster.tls or options.gateway.port or options.leafnodes.present):
        return NoLinks(options, clients)
    from pubsub.parts.links import ServerLinks

    return ServerLinks(options, reactor, access, clients)


def may_be_linked(options: Options, system_account: str) -> bool:
    """Whether other servers may receive messages of the system account."""
    links = (options.cluster, options.gateway, options.leafnodes)
    return any(each.port for each in links) or any(
        remote.account == system_account for remote in options.leafnodes.remotes
    )


@implementer(IMembers)
class NoMembers:
    """An empty table of routes."""

    slow_consumers = stale_connections = 0
    past = NO_COUNTERS
    open: Mapping[int, Any] = {}
    remotes: Mapping[str, Any] = {}

    def routes(self) -> Sequence[Any]:
        """No routes."""
        return _NOTHING

    def unreached(self) -> Sequence[str]:
        """No addresses."""
        return _NOTHING


@implementer(IRouteLinks)
class NoCluster:
    """A cluster without routes, which can still have a name."""

    enabled = False
    port = 0
    tls = None
    tls_not_after = 0.0

    def __init__(self, options: Options) -> None:
        self.members = NoMembers()
        self._name = options.cluster.name

    def addresses(self) -> Sequence[tuple[str, int]]:
        """No listener."""
        return _NOTHING

    def add_cluster_info(self, info: ServerInfo) -> ServerInfo:
        """Add the name to the INFO for clients."""
        return replace(info, cluster=self._name)

    def reload(self, new: Options, prepared: ServerTls | None) -> None:
        """Use the name of the new options."""
        self._name = new.cluster.name


@implementer(IGatewayLinks)
class NoGateways:
    """No gateways."""

    table = None
    port = 0
    tls = None
    address = ("", 0)
    tls_not_after = 0.0

    def addresses(self) -> Sequence[tuple[str, int]]:
        """No listener."""
        return _NOTHING

    def outbound(self) -> Sequence[Any]:
        """No gateways to other clusters."""
        return _NOTHING

    def nearest(self) -> Sequence[str]:
        """No other clusters."""
        return _NOTHING

    def inbound(self) -> Sequence[Any]:
        """No gateways from other clusters."""
        return _NOTHING


@implementer(ILeafLinks)
class NoLeafs:
    """No leaf nodes and no hubs."""

    table = None
    tls = None
    port = 0
    tls_not_after = 0.0

    def addresses(self) -> Sequence[tuple[str, int]]:
        """No listener."""
        return _NOTHING

    def linked(self) -> Sequence[Any]:
        """No connections."""
        return _NOTHING

    def disconnected_remotes(self) -> Sequence[Any]:
        """No hubs."""
        return _NOTHING


class NoLinks(ServerPart):
    """Replaces :class:`pubsub.parts.links.ServerLinks` in a server without links."""

    name = "links"

    def __init__(self, options: Options, clients: ClientContext) -> None:
        self._clients = clients
        self.cluster = NoCluster(options)
        self.gateways = NoGateways()
        self.leafs = NoLeafs()

    def announce_lame_duck(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return no addresses, since there are no other servers."""
        return (), ()

    def warnings(self) -> Sequence[Any]:
        """No warnings."""
        return _NOTHING

    def apply(self, reload: Reload, prepared: None) -> None:
        """Apply a new cluster name, and send it to clients."""
        self.cluster.reload(reload.new, None)
        info = self.cluster.add_cluster_info(self._clients.info.info)
        self._clients.info = InfoRenderer(info)
        self._clients.accounts.in_cluster(info.cluster)
