"""One gateway: a connection to a server of another cluster.

Each server opens one gateway to each other cluster. It sends messages on this gateway and receives
the interest of the other cluster. On gateways that other clusters open, it receives their messages
and sends its interest. The states are those of any connection between servers
(:mod:`pubsub.cluster.connection`)::

    server that connected                    server that accepted
       │ ◀───────────────── INFO ────────────────│   at once
       │ ─────────────── CONNECT, INFO ────────▶ │   when it has read INFO, and is registered
       │                                         │   registers it when it has read both
       │ ◀──── RS+ (queue groups) ────────────── │
       │ ◀──── INFO (other clusters) ─────────── │   one for each
       │ ◀──── INFO, RS+ …, INFO ─────────────── │   the interest of each account
       │ ───────────── RMSG, HMSG ─────────────▶ │

The server that accepted opens a gateway in turn, unless its cluster has one already. The order of
checks is nats-server's (processGatewayConnect, processGatewayInfo). A later INFO announces other
servers of the same cluster, a third cluster, or the interest of an account.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.internet.protocol import Factory
from twisted.logger import LogLevel

from pubsub.cluster.authorization import Terms, admit
from pubsub.cluster.connection import ServerConnection
from pubsub.cluster.gateways.info_lines import (
    ALL_SUBS_COMPLETE,
    ALL_SUBS_START,
    GOSSIP,
    command_line,
)
from pubsub.cluster.gateways.remote_interest import RemoteInterest
from pubsub.cluster.round_trips import SIGNAL
from pubsub.connection import keepalive
from pubsub.connection.kinds import GATEWAY
from pubsub.errors import (
    ClosedState,
    ConnectedToGatewayPort,
    LinkRefused,
    MalformedArguments,
    quoted,
)
from pubsub.interfaces import ServerPeer
from pubsub.wire.server_lines import TRACING_PROTOCOL, GatewayConnect, GatewayInfo

if TYPE_CHECKING:
    from twisted.internet.interfaces import IAddress

    from pubsub.cluster.gateways.context import GatewayContext
    from pubsub.cluster.gateways.modes import AnnouncedAccount
    from pubsub.cluster.gateways.remotes import RemoteCluster
    from pubsub.cluster.gateways.table import GatewayTable
    from pubsub.config.options import GatewayOptions, GatewayUrl, TlsOptions

__all__ = ["GatewayFactory", "GatewayProtocol", "terms"]


def terms(options: GatewayOptions) -> Terms:
    """Return the credentials that servers of other clusters need."""
    urls = [url for remote in options.gateways for url in remote.urls]
    return Terms(options.user, options.password, "gateway.authorization.password", urls)


class GatewayProtocol(ServerConnection):
    """A gateway.

    :param gateways: the table of all gateways.
    :param remote: the cluster that this server connects to; ``None`` for an accepted connection.
    :param url: the address of the server there.
    :ivar name: the name of the other cluster, ``""`` before it is received.
    :ivar info: the first INFO of the other server, ``None`` before that.
    :ivar interest: the interest of the other cluster, if this server opened the gateway.
    :ivar announced: the interest that was sent to the other cluster, by account, if it opened the
        gateway. ``None``: A- was sent.
    """

    kind = GATEWAY

    context: GatewayContext

    def __init__(
        self,
        gateways: GatewayTable,
        remote: RemoteCluster | None = None,
        url: GatewayUrl | None = None,
    ) -> None:
        super().__init__(gateways.context, gateways, dialled=remote is not None)
        self.gateways = gateways
        self.remote = remote
        self.url = url
        self.name = remote.name if remote is not None else ""
        self.info: GatewayInfo | None = None
        self.remote_name = ""
        self.interest = RemoteInterest(self, gateways.context.router.accounts)
        self.announced: dict[str, AnnouncedAccount | None] = {}

    # methods of ServerConnection for gateways

    def is_reply_path_full(self) -> bool:
        """Answers leave on the connection that this server has opened to that cluster."""
        return ServerConnection.is_reply_path_full(self.gateways.outbound.get(self.name, self))

    def tls_options(self) -> TlsOptions | None:
        """``gateway { tls }``, or ``tls`` of the cluster that this server connects to."""
        gateway = self.context.gateway
        return gateway.tls if self.remote is None else self.remote.tls(gateway)

    def port_options(self) -> GatewayOptions:
        """The ``gateway`` block."""
        return self.context.gateway

    def terms(self) -> Terms:
        """Those of ``gateway``."""
        return terms(self.port_options())

    def peer_addresses(self) -> list[tuple[str, int]]:
        """The servers of its cluster, first those at the address that it has connected from."""
        known = self.gateways.remotes.get(self.name)
        urls = known.urls.values() if known is not None else ()
        return sorted(((url.host, url.port) for url in urls), key=lambda it: it[0] != self.host)

    def certificate_names(self) -> tuple[str, ...]:
        """The host of its URL; for an address, also a name of its cluster."""
        assert self.remote is not None
        assert self.url is not None
        return self.remote.certificate_names(self.url)

    def pinned_certs(self) -> frozenset[str]:
        """The certificates that ``gateway { tls }`` allows, in both directions."""
        tls = self.context.gateway.tls
        return tls.pinned_certs if tls is not None else frozenset()

    def join_tls(self) -> None:
        """Begin TLS as the client."""
        tls, remote, url = self.tls_options(), self.remote, self.url
        if tls is not None and remote is not None and url is not None:
            self.context.join_tls(self.transport, self, tls, remote.certificate_names(url))

    def first_peer(self) -> ServerPeer:
        """Treat a server that connected here as one without ``gateway_iom`` until its INFO."""
        return ServerPeer(optimistic=not self.dialled)

    def ping_options(self) -> tuple[float, int]:
        """Return the values of ``gateway``, or those of all connections."""
        options, gateway = self.context.options, self.context.gateway
        return gateway.ping_interval or options.ping_interval, gateway.ping_max or options.ping_max

    def pong_received(self) -> None:
        """Process PONG, which can change the order of clusters by distance."""
        super().pong_received()
        if self.dialled:
            self.gateways.order()

    # the handshake

    def start_handshake(self) -> None:
        """Send INFO if the other server has connected here."""
        self.await_step(self.context.gateway.timeout)
        if self.dialled:
            text = f"Creating outbound gateway connection to {quoted(self.name)}"
            self.log(LogLevel.info, text)
            return
        self.log(LogLevel.info, "Processing inbound gateway connection")
        self.send(self.gateways.info_line())

    def connect_received(self, argument: bytes) -> None:
        """Process the CONNECT of the other server."""
        assert self.link is not None
        if not self.dialled:
            self.step_completed()
        if self.name and not self.dialled:
            self.fault(MalformedArguments("CONNECT was not expected"))
            return
        self.link.awaiting_connect = False
        try:
            connect = GatewayConnect.parse(argument)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        if self.dialled:
            # A server that this one has connected to is identified by its INFO.
            if not connect.gateway:
                self.fault(ConnectedToGatewayPort())
            return
        credentials = (connect.user, connect.password)
        admit(self, self.terms(), credentials, lambda: self._authorized(connect), self.terms)

    def _authorized(self, connect: GatewayConnect) -> None:
        """After the credentials were accepted, refuse clients and clusters that are not allowed."""
        gateways = self.gateways
        if not connect.gateway:
            self.fault(ConnectedToGatewayPort())
            return
        if gateways.rejected(connect.gateway):
            text = f"Rejecting connection from gateway {quoted(connect.gateway)}"
            self.log(LogLevel.error, text)
            text = f"Connection to gateway {quoted(gateways.name)} rejected"
            self.fault(LinkRefused(text, ClosedState.WRONG_GATEWAY))
            return
        self.name = connect.gateway
        self.await_step(self.context.gateway.timeout)
        keepalive.plan_first_ping(self)

    def info_received(self, argument: bytes) -> None:
        """Process an INFO about the other server, a third cluster, or the interest of an
        account."""
        try:
            info = GatewayInfo.parse(argument)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        if self.dialled:
            self._outbound_info(info)
        elif self.info is None:
            self._inbound_info(info)

    def _outbound_info(self, info: GatewayInfo) -> None:
        """Process INFO on a gateway that this server has opened."""
        gateways, remote = self.gateways, self.remote
        assert remote is not None
        first = self.info is None
        if not info.gateway:
            text = f"Attempt to connect to gateway {quoted(self.name)} using wrong port"
            self.fault(LinkRefused(text, ClosedState.WRONG_PORT))
        elif info.gateway != self.name:
            if not first and info.command == GOSSIP:
                if not gateways.rejected(info.gateway):
                    gateways.discovered(info)
            else:
                self._refuse_cluster(info)
        elif gateways.duplicate_name(info.server_name):
            self._close_duplicate(info)
        else:
            if info.urls:
                remote.replace(info.urls)
            if first:
                self._register_outbound(info)
            elif info.command:
                self._command_received(info)
                return
            if self.closed_state is None:
                gateways.announce_cluster(info)

    def peer_name(self) -> str:
        """The name of the other server."""
        return self.remote_name

    def _refuse_cluster(self, info: GatewayInfo) -> None:
        """Refuse a server that belongs to another cluster than expected."""
        there = quoted(info.gateway)
        self.log(
            LogLevel.error,
            f"Failing connection to gateway {quoted(self.name)}, remote gateway name is {there}",
        )
        # The other server logs this text, so it is written from that server's point of view.
        text = (
            f"Connection from {quoted(self.gateways.name)} rejected, wanted to connect to"
            f" {quoted(self.name)}, this is {there}"
        )
        self.fault(LinkRefused(text, ClosedState.WRONG_GATEWAY))

    def _close_duplicate(self, info: GatewayInfo) -> None:
        text = f"Remote server has a duplicate name: {quoted(info.server_name)}"
        self.log(LogLevel.error, text)
        self.close(ClosedState.DUPLICATE_SERVER_NAME)

    def _register_outbound(self, info: GatewayInfo) -> None:
        """Send CONNECT and INFO to a server of the expected cluster, and register the gateway for
        messages."""
        context, gateways, link, remote = self.context, self.gateways, self.link, self.remote
        assert link is not None
        assert remote is not None
        self._register_info(info)
        self._send_connect()
        self.send(gateways.info_line())
        self.interest.interest_only = info.interest_only
        link.peer = replace(
            link.peer,
            headers=info.headers and not context.options.no_header_support,
            tracing=info.proto >= TRACING_PROTOCOL,
            hash=remote.hash,
            old_hash=remote.old_hash,
            old_replies=not info.new_replies,
            presumed=None if info.interest_only else self.interest.presumed,
        )
        if gateways.register_outbound(self):
            name = quoted(self.name)
            text = f"Outbound gateway connection to {name} ({info.server_id}) registered"
            self.log(LogLevel.info, text)
            keepalive.plan_first_ping(self)
        else:
            self.no_reconnect = True
            self.close(ClosedState.WRONG_GATEWAY)

    def _send_connect(self) -> None:
        options, url = self.context.gateway, self.url
        user, password = options.user, options.password
        if url is not None and url.user:
            user, password = url.user, url.password
        connect = GatewayConnect(
            user=user,
            password=password,
            tls_required=self.tls_options() is not None,
            name=self.context.server_id,
            gateway=self.gateways.name,
        )
        self.send(connect.to_bytes())

    def _command_received(self, info: GatewayInfo) -> None:
        if info.command == ALL_SUBS_START:
            self.interest.all_subs_started(info)
        elif info.command == ALL_SUBS_COMPLETE:
            self.interest.all_subs_completed(info)
        else:
            text = f"Received unknown command {info.command} from gateway {quoted(self.name)}"
            self.log(LogLevel.warn, text)
            return
        if self.context.announced is not None and info.payload:
            self.context.announced(self.cid, command_line(self.name, info.command, info.payload))

    def _inbound_info(self, info: GatewayInfo) -> None:
        """Process the first INFO of a server that connected here: register it, and send all
        interest."""
        context, gateways, link = self.context, self.gateways, self.link
        assert link is not None
        if info.gateway != self.name:
            name = quoted(self.name)
            text = f"Gateway {name} calls itself {quoted(info.gateway)} in INFO"
            self.fault(MalformedArguments(text))
            return
        if gateways.duplicate_name(info.server_name):
            self._close_duplicate(info)
            return
        self._register_info(info)
        headers = info.headers and not context.options.no_header_support
        # If both servers have announced gateway_iom, no message arrives without interest.
        announced_by_both = context.interest_only and info.interest_only
        link.peer = replace(link.peer, headers=headers, optimistic=not announced_by_both)
        gateways.register_inbound(self)
        text = f"Inbound gateway connection from {quoted(info.gateway)} ({info.server_id})"
        self.log(LogLevel.info, f"{text} registered")
        gateways.propagation.send_queue_interest(self)
        gateways.discovered(info)
        gateways.gossip_to(self)
        gateways.propagation.send_all_interest(self)

    def _register_info(self, info: GatewayInfo) -> None:
        self.step_completed()
        self.info = info
        self.remote_id, self.remote_name = info.server_id, info.server_name

    # interest

    def interest_received(self, verb: bytes, argument: bytes) -> None:
        """Process a change of interest, which is valid only on gateways that this server has
        opened."""
        if argument.startswith(b"$G %b " % SIGNAL):
            self.signal_received(argument.split()[-1], self.context.relay)
            if self.dialled and self.context.announced is not None:
                # the other workers pause their own publishers
                self.context.announced(self.cid, b"%b %b\r\n" % (verb, argument))
            return
        if not self.dialled:
            text = verb.decode("ascii", "replace")
            self.fault(MalformedArguments(f"Received {text} from gateway on inbound connection"))
            return
        try:
            self.interest.received(verb, argument)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        if self.context.announced is not None:
            self.context.announced(self.cid, b"%b %b\r\n" % (verb, argument))

    def interest_missing(self, account: str, subject: bytes) -> None:
        """Handle a message without subscribers in this cluster."""
        if not self.dialled:
            self.gateways.propagation.refuse(self, account, subject)


class GatewayFactory(Factory):
    """Creates the gateways of one server.

    :param gateways: the table of the gateways.
    :param remote: the cluster that this server connects to; ``None`` for accepted connections.
    :param url: the address of the server there.
    """

    noisy = False

    def __init__(
        self,
        gateways: GatewayTable,
        remote: RemoteCluster | None = None,
        url: GatewayUrl | None = None,
    ) -> None:
        self.gateways = gateways
        self.remote = remote
        self.url = url

    def buildProtocol(self, addr: IAddress | None) -> GatewayProtocol:
        """Create the protocol for one connection."""
        return GatewayProtocol(self.gateways, self.remote, self.url)
