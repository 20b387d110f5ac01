"""The links of one worker: the routes to the other workers, and those to other servers in the first
one."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, gatherResults, maybeDeferred

from pubsub.client.control import announce_info
from pubsub.launch.workers.interest import OutsideInterest, WorkerInterest
from pubsub.launch.workers.place import ACCOUNT
from pubsub.launch.workers.routes import WorkerRoutes
from pubsub.parts.part import ServerPart
from pubsub.parts.standalone import NoCluster, NoLinks
from pubsub.wire.info import InfoRenderer, ServerInfo

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.client.context import ClientContext
    from pubsub.cluster.interfaces import IGatewayLinks
    from pubsub.config.options import Options
    from pubsub.interfaces import InternalMessage
    from pubsub.launch.workers.gateways import GatewayRelay, RelayedGateways
    from pubsub.part_interfaces import Reload
    from pubsub.parts.access import ServerAccess
    from pubsub.parts.links import ServerLinks
    from pubsub.parts.routes import Cluster

__all__ = ["WorkerLinks"]


#: the fields of INFO that depend on the other servers of the cluster
_CLUSTER_FIELDS = ("cluster", "cluster_dynamic", "connect_urls", "ws_connect_urls")
_SUBJECT = b"cluster"


class FollowedCluster(NoCluster):
    """The cluster of a worker that has no routes to it.

    :ivar fields: the cluster's part of INFO, from the first worker; empty before it is known.
    """

    def __init__(self, options: Options) -> None:
        super().__init__(options)
        self.fields: dict[str, Any] = {}

    def add_cluster_info(self, info: ServerInfo) -> ServerInfo:
        """Add the cluster to the INFO for clients."""
        return replace(super().add_cluster_info(info), **self.fields)


class WorkerLinks(ServerPart):
    """Replaces :class:`pubsub.parts.links.ServerLinks` in a worker.

    :param index: and ``lost``: see :class:`~pubsub.launch.workers.routes.WorkerRoutes`.
    :ivar routes: the routes to the other workers. Clients, pages and other servers see a server
        without routes: ``cluster``.
    """

    name = "links"

    def __init__(
        self,
        index: int,
        lost: Callable[[int], None],
        options: Options,
        reactor: Any,
        access: ServerAccess,
        clients: ClientContext,
    ) -> None:
        self._clients = clients
        linked = bool(options.leafnodes.present or options.cluster.port or options.gateway.port)
        interest = WorkerInterest(routed=linked)
        clients.router.add_subscription_listener(interest)
        self.routes = WorkerRoutes(index, lost, reactor, access, clients, interest)
        self._links: ServerLinks | NoLinks = NoLinks(options, clients)
        if linked:
            # imported here, because most servers have no other links
            from pubsub.parts.links import ServerLinks

            outside = OutsideInterest()
            clients.router.add_subscription_listener(outside)
            self._links = ServerLinks(options, reactor, access, clients, outside)
        self.cluster: Cluster | NoCluster = self._links.cluster
        if index:
            self.cluster = FollowedCluster(options)
        self.gateways: IGatewayLinks = self._links.gateways
        self.leafs, self.warnings = self._links.leafs, self._links.warnings
        self._messages = access.internal_client(ACCOUNT)
        self._messages.subscribe(_SUBJECT, self._info_received)
        self._known: object = None
        self._relay: GatewayRelay | RelayedGateways | None = None
        if options.gateway.name:
            self._share_gateways(reactor)

    def _share_gateways(self, reactor: Any) -> None:
        """Use the gateways of the first worker in all others."""
        # imported here, because most servers have no gateways
        from pubsub.launch.workers.gateways import GatewayRelay, RelayedGateways

        if self.gateways.table is not None:
            self._relay = GatewayRelay(self.gateways.table, self._messages, reactor)
            return
        self.gateways = self._relay = RelayedGateways(
            self._clients.router,
            reactor,
            self.routes.context.server_id.encode(),
            self._messages,
            self._gateways_reordered,
        )

    def _gateways_reordered(self) -> None:
        """Update the descriptions of requesters, which contain the nearest other clusters."""
        for client in self._clients.registry.open.values():
            if client.link is not None:
                client.link.forget_request_info()

    def synchronize(self) -> Deferred[Any]:
        """Return a Deferred that fires when this worker and the others know the interest of each
        other, and that of other clusters."""
        synchronized = self.routes.synchronize()
        relay = self._relay
        if relay is None:
            return synchronized

        def start(_: object) -> Deferred[Any]:
            relay.start()
            return self.routes.synchronize()

        return synchronized.addCallback(start)

    def open(self) -> None:
        """Open the links to other servers.

        :raises pubsub.errors.ListenError: an address is not available.
        """
        self._links.open()

    def announce_lame_duck(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Enter lame duck mode, see :class:`pubsub.parts.links.ServerLinks`."""
        return self._links.announce_lame_duck()

    def prepare(self, options: Options) -> Any:
        """Create the objects that a reload to ``options`` needs.

        :raises pubsub.errors.PubSubError: the TLS options or a password hash are invalid.
        """
        return self._links.prepare(options)

    def apply(self, reload: Reload, prepared: Any) -> None:
        """Apply the options of a reload."""
        self.routes.reload(reload.new)
        self._links.apply(reload, prepared)

    def close(self) -> Deferred[None]:
        """Close all links."""
        others: Deferred[Any] = maybeDeferred(self._links.close)
        closed = gatherResults([self.routes.close(), others])
        return closed.addCallback(lambda _: None)

    # the INFO for clients, which has the addresses of the other servers of the cluster

    def tick(self) -> None:
        """Send the cluster's part of INFO to the other workers, if it or one of them is new."""
        if self.cluster.enabled:
            info = self._clients.info.info
            known = (
                [getattr(info, name) for name in _CLUSTER_FIELDS],
                list(self.routes.members.remotes),
            )
            if known != self._known:
                self._known = known
                self._messages.publish(_SUBJECT, json.dumps(known[0]).encode())

    def _info_received(self, message: InternalMessage) -> None:
        """Use the cluster's part of INFO from the first worker."""
        if isinstance(self.cluster, FollowedCluster):
            values = [tuple(v) if isinstance(v, list) else v for v in json.loads(message.payload)]
            self.cluster.fields = dict(zip(_CLUSTER_FIELDS, values, strict=True))
            info = self.cluster.add_cluster_info(self._clients.info.info)
            self._clients.info = InfoRenderer(info)
            self._clients.accounts.in_cluster(info.cluster)
            announce_info(self._clients)
