"""The table of gateways: the known clusters, and the connections to them.

This server opens one connection to each other cluster, to any server there, and accepts any number
of connections from them. Clusters discover each other: a server announces all known clusters to
each server that connects, and to its own members each cluster that it has connected to
(nats-server: gossipGatewaysToInboundGateway, forwardNewGatewayToLocalCluster,
sendGatewayConfigsToRoute, processImplicitGateway).
"""

from __future__ import annotations

import ipaddress
from collections import Counter
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.cluster.authorization import begins_to_verify, reconsider
from pubsub.cluster.gateways.info_lines import GOSSIP, gossip_line, server_info_line
from pubsub.cluster.gateways.propagation import GatewayPropagation
from pubsub.cluster.gateways.protocol import GatewayFactory, GatewayProtocol, terms
from pubsub.cluster.gateways.remotes import MOST_REMOTES, RemoteCluster
from pubsub.cluster.gateways.solicit import GatewaySolicitor
from pubsub.cluster.names import old_hash, short_hash
from pubsub.config.options import GatewayOptions, GatewayUrl
from pubsub.connection.table import ConnectionTable
from pubsub.errors import ClosedState, MalformedArguments
from pubsub.interfaces import GatewayNames
from pubsub.values.addresses import split_advertised
from pubsub.wire.server_lines import GatewayInfo

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.cluster.gateways.context import GatewayContext
    from pubsub.cluster.gateways.interfaces import ClusterMember

__all__ = ["GatewayTable"]

#: Seconds: nats-server's defaultSolicitGatewaysDelay. The cluster should be complete before its
#: servers announce their addresses to others.
_SOLICIT_DELAY = 1.0


class GatewayTable(ConnectionTable[GatewayProtocol]):
    """All gateways of one server.

    :ivar name: the name of this cluster.
    :ivar remotes: the other clusters, by name: those of ``gateways``, and announced ones.
    :ivar outbound: the gateways that this server has opened, by the name of the cluster.
    :ivar inbound: the gateways that other clusters have opened, by connection id.
    :ivar own_urls: the entry of ``gateways`` for this cluster itself, to which the server does not
        connect.
    :ivar url: ``host:port`` of this server for other clusters, ``""`` before it listens.
    :ivar port: the port for gateways.
    :ivar propagation: sends the interest of this cluster.
    """

    _log = Logger()

    context: GatewayContext

    def __init__(self, context: GatewayContext) -> None:
        super().__init__(context)
        options = context.gateway
        self.name = options.name
        self.names = GatewayNames(
            short_hash(options.name), short_hash(context.server_id), old_hash(options.name)
        )
        self.remotes: dict[str, RemoteCluster] = {}
        self.own_urls: tuple[GatewayUrl, ...] = ()
        for remote in options.gateways:
            if remote.name == options.name:
                self.own_urls = remote.urls
            else:
                self.remotes[remote.name] = RemoteCluster(remote.name, remote)
        self.outbound: dict[str, GatewayProtocol] = {}
        self.inbound: dict[int, GatewayProtocol] = {}
        self.url = ""
        self.port = 0
        self._address = ("", 0)
        self.solicitor = GatewaySolicitor(self)
        self.propagation = GatewayPropagation(context, self.inbound)
        #: the addresses of this cluster for others, with the number of servers that announce each
        self._urls: Counter[str] = Counter()
        self._order: list[GatewayProtocol] = []

    def write_deadline(self) -> float:
        """Return the value of ``gateway``, or that of all connections."""
        options = self.context.options
        return options.gateway.write_deadline or options.write_deadline

    # start and end

    def start(self, port: int) -> None:
        """Start after the server listens on ``port``: connect to the clusters of ``gateways`` soon.

        :raises ValueError: ``advertise`` is neither host nor host and port.
        """
        self.port = port
        self._address = self._find_address()
        self.url = GatewayUrl(*self._address).address
        self._urls[self.url] += 1
        what = "Advertise address for" if self.context.gateway.advertise else "Address for"
        verb = "is set to" if self.context.gateway.advertise else "is"
        self._log.info(
            '{what} gateway "{name}" {verb} {url}',
            what=what,
            name=self.name,
            verb=verb,
            url=self.url,
        )
        self.context.router.use_gateways(self.names, ())
        self.context.deadlines.add(_SOLICIT_DELAY, GatewayTable._solicit, self)

    def _solicit(self) -> None:
        for remote in list(self.remotes.values()):
            if not remote.implicit:
                self.solicitor.solicit(remote)

    def address(self) -> tuple[str, int]:
        """Host and port of this server for other clusters."""
        return self._address

    def _find_address(self) -> tuple[str, int]:
        options = self.context.gateway
        if options.advertise:
            return split_advertised(options.advertise, self.port)
        if options.host in ("", "0.0.0.0", "::"):
            for address in self.context.addresses():
                if _is_public(address):
                    return address, self.port
            self._log.error(
                'Could not find any non-local IP for gateway "{name}" with listen specification'
                ' "{host}"',
                name=self.name,
                host=options.host,
            )
        return options.host, self.port

    def close_all(self) -> Deferred[None]:
        """Close all gateways for a shutdown. The Deferred fires when no transport is left."""
        self.closing = True
        self.solicitor.stop()
        return super().close_all()

    def account_added(self, name: str) -> None:
        """Send the interest of a new account."""
        self.propagation.account_added(name)

    def reloaded(self, old: GatewayOptions) -> None:
        """Apply the options of a reload, which can change only those of TLS."""
        options = self.context.gateway
        for gateway in list(self.open.values()):
            if gateway.link is None or not gateway.check_tls():
                # The gateway is closed, or in its handshake, at whose end the new options are
                # checked.
                continue
            remote = gateway.remote
            if remote is not None:
                if begins_to_verify(remote.tls(old), remote.tls(options)):
                    gateway.close(ClosedState.TLS_HANDSHAKE_ERROR)
            elif gateway.name and options.tls != old.tls:
                reconsider(gateway, terms(options))

    # the addresses of this cluster

    def urls(self) -> list[str]:
        """``host:port`` of all servers of this cluster for other clusters, this one first."""
        return sorted(self._urls, key=lambda url: (url != self.url, url))

    def add_url(self, url: str) -> None:
        """Add the address of a new member for other clusters; ``""`` for none."""
        if url:
            self._urls[url] += 1
            if self._urls[url] == 1:
                self._send_info()

    def remove_url(self, url: str) -> None:
        """Remove the address of a member that left."""
        if url and url in self._urls and not self.closing:
            self._urls[url] -= 1
            if not self._urls[url]:
                del self._urls[url]
                self._send_info()

    def info_line(self) -> bytes:
        """Return the INFO of this server."""
        return server_info_line(self.context, self._address, self.url, self.urls())

    def _send_info(self) -> None:
        line = self.info_line()
        for gateway in list(self.inbound.values()):
            gateway.send(line)

    # other clusters

    def rejected(self, name: str) -> bool:
        """Whether the configuration forbids connections with the cluster ``name``."""
        return self.context.gateway.reject_unknown_cluster and name not in self.remotes

    def discovered(self, info: GatewayInfo) -> None:
        """Connect to a cluster that another server has announced, if it is new
        (processImplicitGateway)."""
        if info.gateway == self.name:
            return
        remote = self.remotes.get(info.gateway)
        if remote is not None:
            remote.add(info.urls)
            return
        remote = RemoteCluster(info.gateway)
        remote.add(info.urls)
        if remote.urls and len(self.remotes) < MOST_REMOTES and not self.closing:
            self.remotes[remote.name] = remote
            self.solicitor.solicit(remote)

    def connect(self, remote: RemoteCluster, url: GatewayUrl) -> Deferred[object]:
        """Make one attempt to connect to a server of a cluster."""
        return self.context.connect(url.host, url.port, GatewayFactory(self, remote, url))

    def forget(self, remote: RemoteCluster) -> None:
        """Remove a cluster that cannot be reached."""
        if self.remotes.get(remote.name) is remote:
            del self.remotes[remote.name]

    def has_inbound(self, name: str) -> bool:
        """Whether a server of the cluster ``name`` has connected to this one."""
        return any(gateway.name == name for gateway in self.inbound.values())

    def gossip_to(self, gateway: GatewayProtocol) -> None:
        """Announce the known clusters to a server that connected."""
        for remote in self.remotes.values():
            if remote.name != gateway.name and remote.urls:
                gateway.send(gossip_line(self.context.server_id, remote.name, remote.urls))

    # the members of this cluster

    def announce_cluster(self, info: GatewayInfo) -> None:
        """Announce another cluster to the members of this one, which connect to it too."""
        line = gossip_line(
            f"GW{self.context.server_id}",
            info.gateway,
            info.urls,
            server_name=self.context.server_name(),
        )
        for route in self.context.routes():
            route.send(line)

    def announce_clusters(self, member: ClusterMember) -> None:
        """Announce the connected clusters to a new member."""
        for gateway in self.outbound.values():
            remote = gateway.remote
            if remote is not None and remote.urls:
                member.send(gossip_line(f"GW{self.context.server_id}", remote.name, remote.urls))

    def member_announced_cluster(self, argument: bytes, server_id: str) -> None:
        """Process the announcement of another cluster by a member.

        :param argument: the argument of the member's INFO.
        """
        try:
            info = GatewayInfo.parse(argument)
        except MalformedArguments as fault:
            if self.context.faults.admits(server_id):
                self._log.error("{fault} from server {id}", fault=fault, id=server_id)
            return
        if info.command == GOSSIP:
            self.discovered(info)
        elif self.context.faults.admits(server_id):
            self._log.error(
                "Unknown command {command} from server {id}", command=info.command, id=server_id
            )

    def duplicate_name(self, name: str) -> bool:
        """Whether a server of this cluster has the given name."""
        return bool(name) and (
            name == self.context.server_name()
            or any(route.remote_name == name for route in self.context.routes())
        )

    def send_to_cluster(
        self, account: str, subject: bytes, queue: bytes, reply: bytes, payload: bytes
    ) -> bool:
        """Send a message to a queue group in another cluster, even if this one has members of it.
        The cluster is chosen at random. Return False if there is none."""
        # servers before nats-server 2.2 cannot answer
        gateways = [
            each
            for each in self.outbound.values()
            if each.link is not None and not each.link.peer.old_replies
        ]
        if not gateways:
            return False
        reply = b"_GR_.%b.%b.%b" % (self.names.cluster, self.names.server, reply)
        head = b"RMSG %b %b + %b %b %d\r\n" % (
            account.encode(), subject, reply, queue, len(payload)
        )  # fmt: skip
        self.context.random.choice(gateways).send(b"%b%b\r\n" % (head, payload))
        return True

    # connections

    def register_outbound(self, gateway: GatewayProtocol) -> bool:
        """Register the gateway for messages to its cluster. Return False if the cluster already has
        one."""
        if gateway.name in self.outbound:
            return False
        self.outbound[gateway.name] = gateway
        self.context.identified()
        self.order()
        return True

    def register_inbound(self, gateway: GatewayProtocol) -> None:
        """Register a gateway that another cluster opened, so that interest is sent on it."""
        self.inbound[gateway.cid] = gateway
        self.context.identified()

    def order(self) -> None:
        """Sort the clusters, so that messages are sent to the nearest first."""
        order = sorted(self.outbound.values(), key=lambda gateway: gateway.rtt)
        if order != self._order:
            self._order = order
            links = [gateway.link for gateway in order if gateway.link is not None]
            self.context.router.use_gateways(self.names, links)
            self.context.reordered()

    def nearest(self) -> list[GatewayProtocol]:
        """The gateways that this server has opened, the nearest first."""
        return list(self._order)

    def remove(self, gateway: GatewayProtocol) -> None:
        """Remove a closed gateway, and connect again if this server had opened it."""
        super().remove(gateway)
        self.inbound.pop(gateway.cid, None)
        if self.outbound.get(gateway.name) is gateway:
            del self.outbound[gateway.name]
            self.order()
        remote = gateway.remote
        if remote is None or self.closing or gateway.no_reconnect:
            return
        if self.remotes.get(remote.name) is remote:
            self.solicitor.reconnect(remote)


def _is_public(address: str) -> bool:
    """Whether other machines can reach an address (Go's IsGlobalUnicast)."""
    try:
        found = ipaddress.ip_address(address)
    except ValueError:
        return False
    return not (
        found.is_loopback or found.is_link_local or found.is_multicast or found.is_unspecified
    )
