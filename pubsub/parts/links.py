"""The connections of a server to others: routes, gateways and leaf nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import gatherResults

from pubsub.cluster.deliveries import InterruptedDeliveries
from pubsub.cluster.local_interest import LocalInterest
from pubsub.cluster.relay import MarkerRelay
from pubsub.config.access import validate_links
from pubsub.errors import ClosedState
from pubsub.health.conditions import LINK_UNTRUSTED, HealthProblem
from pubsub.parts.gateways import Supercluster
from pubsub.parts.leafnodes import Leafs
from pubsub.parts.part import ServerPart
from pubsub.parts.routes import Cluster

if TYPE_CHECKING:
    from collections.abc import Iterator

    from twisted.internet.defer import Deferred

    from pubsub.client.context import ClientContext
    from pubsub.cluster.round_trips import SynchronizedConnection
    from pubsub.config.options import Options
    from pubsub.part_interfaces import Reload
    from pubsub.parts.access import ServerAccess
    from pubsub.parts.leafnodes import Prepared
    from pubsub.transport.tls import ServerTls

__all__ = ["ServerLinks"]


class PreparedLinks(NamedTuple):
    """The result of :meth:`ServerLinks.prepare`."""

    cluster: ServerTls | None
    gateways: ServerTls | None
    leafs: Prepared | None


class ServerLinks(ServerPart):
    """The links of one server to others.

    :param access: the interface of the server for its parts.
    :param clients: the context of the server's clients.
    :param interest: the interest of this server and its other workers, if these links are for all.
    :ivar cluster: the routes, and the name of the cluster.
    :ivar gateways: the gateways to and from other clusters.
    :ivar leafs: the links to leaf nodes and hubs.
    :raises pubsub.errors.PubSubError: TLS or a password is invalid.
    """

    name = "links"

    def __init__(
        self,
        options: Options,
        reactor: Any,
        access: ServerAccess,
        clients: ClientContext,
        interest: LocalInterest | None = None,
    ) -> None:
        # A program may have made its options without a check.
        validate_links(options, options.places)
        shared = interest is not None
        if interest is None:
            routed = bool(options.gateway.port or options.leafnodes.present)
            interest = LocalInterest(routed=routed)
            if routed or options.cluster.port:
                clients.router.add_subscription_listener(interest)
        interest.slices = clients.slices
        self._clients = clients
        self.gateways = Supercluster(
            reactor,
            access,
            clients,
            interest,
            routes=lambda: self.cluster.members.first_routes(),
            reordered=self._moved,
        )
        self.leafs = Leafs(reactor, access, clients, interest)
        self.cluster = Cluster(
            options, reactor, access, clients, interest, self.gateways.table, self.leafs
        )
        self.cluster.name.listen(self._renamed)
        table = self.gateways.table
        relay = MarkerRelay(
            self._sources,
            access.server_id,
            clients.clock,
            clients.deadlines,
            InterruptedDeliveries(
                self.cluster.context.router, clients.clock, clients.registry.late_deliveries
            ),
            has_workers=shared,
        )
        self.cluster.context.relay, self.cluster.context.overloads = relay, clients.overloads
        if self.leafs.context is not None:
            self.leafs.context.relay = relay
        if table is not None:
            table.context.relay, table.context.overloads = relay, clients.overloads

    def _sources(self) -> Iterator[SynchronizedConnection]:
        yield from self.cluster.members.routes()
        if self.gateways.table is not None:
            yield from self.gateways.table.inbound.values()
        yield from (each for each in self.leafs.linked() if each.spoke and each.is_source)

    def _moved(self) -> None:
        """Update the descriptions of requesters, which contain the name of the cluster and the
        nearest other clusters."""
        links = [client.link for client in self._clients.registry.open.values()]
        links += [leaf.link for leaf in self.leafs.linked()]
        for link in links:
            if link is not None:
                link.forget_request_info()

    def _renamed(self) -> None:
        """Connect to the hubs again, since they have received the old name of the cluster."""
        self._moved()
        for leaf in list(self.leafs.linked()):
            if leaf.remote is not None:
                leaf.close(ClosedState.CLUSTER_NAME_CONFLICT)

    def open(self) -> None:
        """Listen, and connect to others. INFO must already contain the client port.

        :raises pubsub.errors.ListenError: an address is not available.
        """
        # These addresses are announced to other servers, so they must be known first.
        self.gateways.open()
        self.leafs.open()
        self.cluster.open(self._clients.info.info.port)

    def announce_lame_duck(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Enter lame duck mode: accept no new links, and ask other servers to send no clients here.

        :returns: the addresses of other servers for the clients of this one, and those for its
            clients over WebSocket.
        """
        # This is first, since leaf nodes also get the addresses for clients over WebSocket.
        others = self.cluster.announce_lame_duck()
        self.leafs.announce_lame_duck()
        self.gateways.stop_listening()
        return others

    def warnings(self) -> list[HealthProblem]:
        """Name the refused addresses, and the routes and gateways that have outlived the authority
        of their certificate."""
        tables = [it for it in (self.cluster.members, self.gateways.table) if it is not None]
        texts = {each.distrust for it in tables for each in it.open.values()}
        found = [LINK_UNTRUSTED.problem(text) for text in sorted(texts) if text]
        return found + [each for it in tables for each in it.context.strangers.warnings()]

    def close(self) -> Deferred[None]:
        """Close all links. The Deferred fires when nothing is left open.

        All links are closed at once: without routes, this server must not accept messages from
        other clusters and leaf nodes, because it could not forward them to clients of other
        members.
        """
        parts = [self.cluster.close(), self.gateways.close(), self.leafs.close()]
        return gatherResults(parts, consumeErrors=True).addCallback(lambda _: None)

    # reloads

    def prepare(self, options: Options) -> PreparedLinks:
        """Create the objects that a reload to ``options`` needs.

        :raises pubsub.errors.PubSubError: the TLS options or a password hash are invalid.
        """
        validate_links(options, options.places)
        return PreparedLinks(
            self.cluster.prepare(options),
            self.gateways.prepare(options),
            self.leafs.prepare(options),
        )

    def apply(self, reload: Reload, prepared: PreparedLinks) -> None:
        """Apply the options of a reload."""
        self.cluster.reload(reload.new, prepared.cluster)
        self.gateways.reload(reload.new, prepared.gateways)
        self.leafs.reload(reload.old, prepared.leafs)
