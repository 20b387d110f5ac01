"""One route: a connection between two servers of a cluster.

The states are those of any connection between servers (:mod:`pubsub.cluster.connection`). This is
the handshake of servers without pools (``pool_size: -1``)::

    server that connected                    server that accepted
       │ ◀───────────────── INFO ────────────────│   at once
       │ ─────────────── CONNECT, INFO ────────▶ │   at once
       │ registers it when it has read INFO      │   registers it when it has read both
       │ ◀───────────── RS+ … both ways ───────▶ │

With pools, the server that connected sends its INFO after it has read that of the other one, since
it then knows the index of the connection. The server that accepted may send CONNECT too, before its
INFO, after it, or in place of it. Without INFO, the route is not registered, but interest and
messages are accepted. The order of checks is nats-server's (processRouteConnect, processRouteInfo).

A later INFO announces that the other server will leave or that its permissions have changed. With
the id of a third server, it announces that server.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from twisted.internet.protocol import Factory
from twisted.logger import LogLevel

from pubsub.auth.permissions import predicates
from pubsub.cluster.authorization import Terms, admit
from pubsub.cluster.compression import CompressibleConnection
from pubsub.cluster.connection import ServerConnection
from pubsub.cluster.interest_lines import RemoteOrigins, parse_interest
from pubsub.cluster.names import short_hash
from pubsub.cluster.round_trips import SIGNAL
from pubsub.cluster.routes.markers import MARKER
from pubsub.cluster.urls import certificate_names
from pubsub.config.options import RouteUrl
from pubsub.connection import keepalive
from pubsub.connection.kinds import ROUTE
from pubsub.errors import (
    ClosedState,
    ConnectedToRoutePort,
    LinkRefused,
    MalformedArguments,
    quoted,
)
from pubsub.interfaces import ServerPeer
from pubsub.values.clusters import NO_CLUSTER
from pubsub.wire.server_lines import TRACING_PROTOCOL, RouteConnect, RouteInfo

if TYPE_CHECKING:
    from twisted.internet.interfaces import IAddress

    from pubsub.cluster.interest_lines import InterestLine
    from pubsub.cluster.routes.context import ClusterContext
    from pubsub.cluster.routes.table import RouteTable
    from pubsub.config.options import ClusterOptions, TlsOptions
    from pubsub.interfaces import SubscriptionInfo
    from pubsub.values.compression import CompressionOptions

__all__ = ["RouteFactory", "RouteProtocol", "Target", "terms"]

_ANYWHERE = ("", "0.0.0.0", "::")


@dataclass(frozen=True)
class Target:
    """A server to connect to."""

    url: RouteUrl
    #: the server is one of ``routes``
    explicit: bool
    #: the connection is for this account only
    account: str = ""
    gossip_mode: int = 0
    #: an earlier connection was lost
    again: bool = False


def terms(options: ClusterOptions) -> Terms:
    """Return the credentials that other servers of the cluster need."""
    option = "cluster.authorization.password"
    return Terms(options.user, options.password, option, options.routes)


class RouteProtocol(CompressibleConnection, ServerConnection):
    """A route.

    :param members: the table of all routes.
    :param target: the server that this one connects to; ``None`` for an accepted connection.
    :ivar solicited: this server connects again when the route ends.
    :ivar explicit: the other server is one of ``routes``.
    :ivar url: the address of the other server, ``None`` before it is known.
    :ivar retry: the route replaces a closed duplicate that this server would have opened again.
    :ivar info: the first INFO of the other server, ``None`` before that.
    :ivar pool_idx: the index among the connections to that server, -1 before it is registered.
    :ivar no_pool: the other server has no pools: this connection carries all accounts.
    :ivar account: the only account of the connection, ``""`` if it carries several.
    """

    kind = ROUTE

    context: ClusterContext

    def __init__(self, members: RouteTable, target: Target | None = None) -> None:
        super().__init__(members.context, members, dialled=target is not None)
        self.members = members
        self.solicited = target is not None
        self.explicit = target is not None and target.explicit
        self.url: RouteUrl | None = target.url if target is not None else None
        self.account = target.account if target is not None else ""
        self.gossip_mode = target.gossip_mode if target is not None else 0
        self.retry = False
        self.info: RouteInfo | None = None
        self.connect_seen = False
        self.remote_name = ""
        self.lnoc = True
        self.lnocu = True
        self.ln = True
        self.connect_urls: tuple[str, ...] = ()
        self.pool_idx = -1
        self.no_pool = False
        #: the next connection of the pool, which is opened after a PONG on this one
        self.next_target: Target | None = None
        self._origins = RemoteOrigins()

    # methods of ServerConnection for routes

    def compression_options(self) -> CompressionOptions:
        """``cluster { compression }``."""
        return self.context.options.cluster.compression

    def tls_options(self) -> TlsOptions | None:
        """``cluster { tls }``."""
        return self.context.options.cluster.tls

    def port_options(self) -> ClusterOptions:
        """The ``cluster`` block."""
        return self.context.options.cluster

    def terms(self) -> Terms:
        """Those of ``cluster``."""
        return terms(self.port_options())

    def peer_addresses(self) -> list[tuple[str, int]]:
        """The server's port, the entries of ``routes`` that led to it, and what it announces."""
        if self.info is None:
            return []
        urls = [url for url, server in self.members.reached.items() if server == self.remote_id]
        with suppress(ValueError):
            urls.append(RouteUrl.parse(self.info.ip))
        return [(self.host, self.info.port), *((url.host, url.port) for url in urls)]

    def certificate_names(self) -> tuple[str, ...]:
        """The host of its URL; for an address, also a name of ``routes``."""
        known = (url.host for url in self.port_options().routes)
        return certificate_names(self.url.host if self.url is not None else self.host, known)

    def pinned_certs(self) -> frozenset[str]:
        """The certificates that the ``tls`` block allows."""
        tls = self.context.options.cluster.tls
        return tls.pinned_certs if tls is not None else frozenset()

    def join_tls(self) -> None:
        """Begin TLS as the client."""
        if self.url is not None:
            self.context.join_tls(self.transport, self, self.url.host)

    def first_peer(self) -> ServerPeer:
        """Return the account, which is known for a connection that this server opened."""
        return ServerPeer(account=self.account)

    def ping_options(self) -> tuple[float, int]:
        """Return the values of ``cluster``, or those of all connections."""
        options = self.context.options
        cluster = options.cluster
        return cluster.ping_interval or options.ping_interval, cluster.ping_max or options.ping_max

    def pong_received(self) -> None:
        """Process PONG, and open the next connection of the pool."""
        super().pong_received()
        target, self.next_target = self.next_target, None
        if target is not None:
            self.members.solicit(target)

    # the handshake

    def start_handshake(self) -> None:
        """Send the lines that do not depend on the other server."""
        self.log(LogLevel.info, "Route connection created")
        self._await_handshake()
        if self.dialled:
            self._send_connect()
        if not self._waits_for_info():
            self.send(self.members.info_for(self))
        if not self.compression_options().negotiates:
            keepalive.plan_first_ping(self)

    def _await_handshake(self) -> None:
        # The deadline applies even without a password, since a peer that sends nothing is not a
        # server.
        self.await_step(self.context.options.cluster.timeout)

    def _waits_for_info(self) -> bool:
        """Whether this server sends its INFO after that of the other one."""
        if not self.dialled:
            return False
        pooled = not self.account and self.context.options.cluster.pool_size > 0
        return pooled or self.compression_options().negotiates

    def _send_connect(self) -> None:
        context, url = self.context, self.url
        assert url is not None
        # The URL of an announced server has the credentials of that time; a reload changes them.
        cluster = context.options.cluster
        login = cluster if cluster.user and not self.explicit else url
        connect = RouteConnect(
            user=login.user,
            password=login.password,
            tls_required=context.options.cluster.tls is not None,
            headers=not context.options.no_header_support,
            name=context.server_id,
            cluster=context.name.value,
            cluster_dynamic=context.name.dynamic,
            lnoc=True,
            lnocu=True,
            ln=True,
        )
        self.send(connect.to_bytes())

    def connect_received(self, argument: bytes) -> None:
        """Process the CONNECT of the other server."""
        assert self.link is not None
        self.step_completed()
        if self.connect_seen:
            self.fault(MalformedArguments("CONNECT was not expected"))
            return
        self.connect_seen = True
        self.link.awaiting_connect = False
        try:
            connect = RouteConnect.parse(argument)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        if self.dialled:
            # This server has opened the connection, so the other one needs no credentials.
            self._authorized(connect)
            return
        credentials = (connect.user, connect.password)
        admit(self, self.terms(), credentials, lambda: self._authorized(connect), self.terms)

    def _authorized(self, connect: RouteConnect) -> None:
        """After the credentials were accepted, refuse servers of other clusters."""
        if connect.lang:
            self.fault(ConnectedToRoutePort())
            return
        if connect.gateway:
            text = f"Rejecting connection from gateway {quoted(connect.gateway)} on the Route port"
            self.fault(LinkRefused(text, ClosedState.WRONG_GATEWAY))
            return
        if connect.cluster == NO_CLUSTER:
            text = f"Rejecting connection, cluster name {quoted(connect.cluster)} is reserved"
            self.fault(LinkRefused(text, ClosedState.CLUSTER_NAME_CONFLICT))
            return
        ours = self.context.name.value
        if not self._agree(connect.name, connect.cluster, connect.cluster_dynamic):
            names = f"cluster name {quoted(connect.cluster)} does not match {quoted(ours)}"
            text = f"Rejecting connection, {names}"
            self.fault(LinkRefused(text, ClosedState.CLUSTER_NAME_CONFLICT))
            return
        if self.info is None:
            self.remote_id = connect.name
            self.lnoc, self.lnocu, self.ln = connect.lnoc, connect.lnocu, connect.ln
            if not self.dialled or self.compression_options().negotiates:
                # No PING is sent before INFO in these cases, so the deadline has to continue.
                self._await_handshake()
        elif self.remote_id != connect.name:
            self.fault(MalformedArguments("CONNECT and INFO name different servers"))

    def _agree(self, server_id: str, cluster: str, dynamic: bool) -> bool:
        """Return whether both servers agree on the cluster name.

        If this server adopts a new name, all other routes have to repeat the handshake.
        """
        name = self.context.name
        before = name.value
        if not name.agrees(cluster, dynamic):
            return False
        if name.value != before:
            self.members.close_others(self, server_id)
        return True

    def info_received(self, argument: bytes) -> None:
        """Process an INFO about the other server or a third one."""
        try:
            info = RouteInfo.parse(argument)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        if self.info is None and self.dialled and self.explicit and self.url is not None:
            self.members.reached[self.url] = info.server_id
        if self.info is None and info.server_id == self.context.server_id:
            # This server has connected to itself.
            self.remote_id = info.server_id
            self.close(ClosedState.DUPLICATE_ROUTE)
        elif info.client_id or (self.dialled and self.info is None and not info.cluster):
            self.log(LogLevel.error, "Attempted to connect to a port that is not for routes")
            self.close(ClosedState.WRONG_PORT)
        elif info.cluster == NO_CLUSTER:
            self.log(LogLevel.error, f"Cluster name {quoted(info.cluster)} is reserved")
            self.close(ClosedState.CLUSTER_NAME_CONFLICT)
        elif info.cluster and not self._agree(info.server_id, info.cluster, info.cluster_dynamic):
            self.log(
                LogLevel.error,
                f"Cluster name {quoted(info.cluster)} does not match"
                f" {quoted(self.context.name.value)}",
            )
            self.close(ClosedState.CLUSTER_NAME_CONFLICT)
        elif self.info is None:
            self._first_info_received(info)
        else:
            self._later_info_received(info, argument)

    def peer_name(self) -> str:
        """The name of the other server."""
        return self.remote_name

    def _first_info_received(self, info: RouteInfo) -> None:
        """Process the first INFO of the other server: register the route, or close a duplicate."""
        context, link = self.context, self.link
        assert link is not None
        self.step_completed()
        if not self.solicited and info.server_name == context.server_name():
            text = f"Remote server has a duplicate name: {quoted(info.server_name)}"
            self.log(LogLevel.error, text)
            self.close(ClosedState.DUPLICATE_SERVER_NAME)
            return
        if not self.compression and self._begin_compression(info):
            # another INFO follows
            return
        if not self.dialled and info.account:
            self.account = info.account
        self.remote_id, self.remote_name = info.server_id, info.server_name
        self.lnoc, self.lnocu, self.ln = info.lnoc, info.lnocu, info.ln
        link.peer = replace(
            link.peer,
            account=self.account,
            headers=info.headers and not context.options.no_header_support,
            leaf_origins=self.lnoc,
            tracing=info.proto >= TRACING_PROTOCOL,
            hash=short_hash(info.server_id),
        )
        reachable = self._reachable(info)
        if self.url is None:
            self.url = reachable
        members = dict(info.members)
        members.pop("nonce", None)
        members["ip"] = info.ip or f"{reachable}/"
        if self.account:
            members["route_account"] = self.account
        self.info = info = replace(info, ip=members["ip"], account=self.account, members=members)
        self.members.join(self, info, send_info=self._waits_for_info())

    def _begin_compression(self, info: RouteInfo) -> bool:
        """Answer the first INFO with another one if the route is to be compressed."""
        try:
            wanted = self.negotiate(info.compression, self.context.wall() - self.start)
        except ValueError as error:
            self.fault(LinkRefused(str(error), ClosedState.PROTOCOL_VIOLATION))
            return True
        if self.compression_options().negotiates:
            # An uncompressed PING could have arrived after the INFO that begins compression.
            keepalive.plan_first_ping(self)
        if wanted:
            self._await_handshake()
            line = self.members.info_for(self)
            self.compress_later(*((line, b"") if self.dialled else (b"", line)))
        return wanted

    def _reachable(self, info: RouteInfo) -> RouteUrl:
        """Return the address of the other server to announce to third ones: that of the connection,
        unless INFO contains another."""
        credentials = ("", "")
        if info.auth_required:
            options = self.context.options.cluster
            credentials = (options.user, options.password)
        host = self.host or (info.host if info.host not in _ANYWHERE else "127.0.0.1")
        return RouteUrl(host, info.port, *credentials)

    def _later_info_received(self, info: RouteInfo, argument: bytes) -> None:
        """Process a later INFO."""
        members, gateways = self.members, self.context.gateways
        if info.account_request:
            members.account_moved(self, info)
        elif info.gateway and gateways is not None:
            gateways.member_announced_cluster(argument, self.remote_id)
        elif info.gateway:
            self.log(
                LogLevel.error,
                f"Received information about gateway {quoted(info.gateway)} from"
                f" {self.remote_id}, but gateway is not configured",
            )
        elif info.server_id != self.remote_id:
            members.discovered(info, no_pool=self.no_pool)
        elif info.ldm:
            members.lame_duck_announced(self)
        else:
            members.permissions_changed(self, info)

    # the interest of the other server

    def interest_received(self, verb: bytes, argument: bytes) -> None:
        """Process RS+, RS-, LS+ or LS-. A+ and A- have no meaning on routes."""
        if verb.startswith(b"A"):
            return
        try:
            interest = parse_interest(verb, argument, self.account, self.lnocu)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        if verb.endswith(b"+"):
            self._begin_interest(interest)
        elif interest.subject.startswith(MARKER):
            self.members.markers.received(self, interest.subject)
        elif interest.subject == SIGNAL:
            self.signal_received(interest.queue, self.context.relay)
        else:
            if not self.lnocu:
                interest = self._origins.end(interest)
            assert self.link is not None
            self.link.remove_interest(
                interest.account, interest.subject, interest.queue, interest.origin
            )

    def _begin_interest(self, interest: InterestLine) -> None:
        # Also in an unknown account: this server may get it later, and interest is sent only once.
        may = predicates(self.context.options.cluster.permissions).subscribe
        if may is not None and not may(interest.subject, interest.queue):
            text = f"Can not export {interest.subject!r}, ignoring remote interest"
            self.log(LogLevel.debug, text)
            return
        if not self.lnocu:
            interest = self._origins.begin(interest)
        assert self.link is not None
        if self.link.add_interest(*interest[1:], interest.origin):
            self._origins.add(interest.origin)
        else:
            self.log(LogLevel.error, f"Could not insert subscription on {interest.subject!r}")
            self.send(LinkRefused("Invalid Subscription").to_bytes())

    def forget_account(self, account: str) -> None:
        """Drop the interest in an account that has moved to another connection."""
        for subscription in self._interest():
            if subscription.account == account:
                self._forget(subscription)

    def forget_forbidden(self) -> None:
        """Drop the interest that the permissions of the cluster forbid after a reload."""
        may = predicates(self.context.options.cluster.permissions).subscribe
        if may is not None:
            for subscription in self._interest():
                if not may(subscription.subject, subscription.queue):
                    self._forget(subscription)

    def _interest(self) -> list[SubscriptionInfo]:
        return list(self.link.subscriptions()) if self.link is not None else []

    @property
    def leads_to_gateways(self) -> bool:
        """Whether this cluster has gateways."""
        return self.context.gateways is not None

    def _forget(self, subscription: SubscriptionInfo) -> None:
        """Drop an interest for all its origins."""
        assert self.link is not None
        key = (subscription.account, subscription.subject, subscription.queue)
        for origin in (b"", *self._origins.seen):
            self.link.remove_interest(*key, origin)
        self._origins.forget(*key)


class RouteFactory(Factory):
    """Creates the routes of one server.

    :param members: the table of the routes.
    :param target: the server that this one connects to; ``None`` for accepted connections.
    """

    noisy = False

    def __init__(self, members: RouteTable, target: Target | None = None) -> None:
        self.members = members
        self.target = target

    def buildProtocol(self, addr: IAddress | None) -> RouteProtocol:
        """Create the protocol for one connection."""
        return RouteProtocol(self.members, self.target)
