"""The parts of the server that routes use."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.cluster.context import LinkContext, no_tls
from pubsub.cluster.names import ClusterName

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.cluster.routes.interfaces import OtherClusters

__all__ = ["ClusterContext"]


def _ignore() -> None:
    """Do nothing: the placeholder for a missing listener."""


@dataclass(eq=False, kw_only=True)
class ClusterContext(LinkContext):
    """The parts of the server that routes use. :mod:`pubsub.parts.routes` creates it."""

    KIND = "routes"

    name: ClusterName
    #: these routes connect the workers of one server, not the servers of a cluster
    workers: bool = False
    #: returns the addresses of a host name; ``None`` if hosts are not names in DNS
    resolve: Callable[[str], Deferred[list[str]]] | None = None
    #: starts TLS as the client's side: ``(transport, protocol, hostname)``
    join_tls: Callable[[Any, Any, str], None] = no_tls
    #: called after a change of the addresses that are announced to clients
    urls_changed: Callable[[], None] = _ignore
    #: returns ``host:port`` of this server for leaf nodes, ``""`` for none
    leafnode_url: Callable[[], str] = str
    #: called after a change of ``ClusterMembers.leafnode_urls``
    leafnode_urls_changed: Callable[[], None] = _ignore
    #: the connections to other clusters, ``None`` without any
    gateways: OtherClusters | None = None
    system_account: str = "$SYS"
