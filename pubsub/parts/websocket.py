"""The listener for clients over WebSocket."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.logger import Logger, LogLevel
from zope.interface import implementer

from pubsub.connection.handshake_settings import HandshakeRate
from pubsub.parts.part import ServerPart
from pubsub.process import startup
from pubsub.state.interfaces import IListenerState
from pubsub.transport.listen import Listeners
from pubsub.values.addresses import host_port
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.auth.chain import AuthenticatorChain
    from pubsub.client.context import ClientContext
    from pubsub.client.websocket import WebSocketClient, WebSocketContext
    from pubsub.cluster.interfaces import ILeafLinks
    from pubsub.config.options import Options, WebSocketOptions
    from pubsub.connection.base import Connection
    from pubsub.connection.handshake_settings import TlsDetails
    from pubsub.part_interfaces import Reload
    from pubsub.parts.security import Security
    from pubsub.transport.tls import ServerTls
    from pubsub.transport.websocket import UpgradeFactory
    from pubsub.wire.upgrade import Upgrade, UpgradeRules

__all__ = ["Prepared", "WebSockets", "prepare_listener"]

#: Seconds for the request if ``handshake_timeout`` is not configured. nats-server has no
#: limit then, so that silent connections stay open.
HANDSHAKE_SECONDS = 5.0
#: Bytes of a frame in addition to one message of ``max_payload``.
_MARGIN = 64 * 1024
#: Maximum size of a frame as a multiple of ``max_payload``: nats-server's for compressed messages.
_PAYLOADS = 8
_IGNORED_COOKIES = (
    "websocket: ignored the cookies of a page from {origin!r}, which is on another host name; if"
    " the page is yours, list it in allowed_origins"
)


class Prepared(NamedTuple):
    """The objects that belong to the options: TLS, and authenticators if these clients have other
    credentials than others."""

    tls: ServerTls | None
    authenticators: AuthenticatorChain | None


def prepare_listener(
    block: str, options: Options, own: Options, reactor: Any, security: Security
) -> Prepared:
    """Load the certificates of a block, and create its authenticators if necessary.

    :param own: the options as they apply to its clients.
    :raises pubsub.errors.PubSubError: one of them is invalid.
    """
    tls = None
    if own.tls is not None:
        # imported here, because OpenSSL is slow to import
        from pubsub.transport.tls import ServerTls

        with concerning(block, "tls"):
            tls = ServerTls(own.tls, reactor)
    # the block of a plugin has no credentials, and need not be an option
    has_credentials = getattr(getattr(options, block, None), "has_credentials", False)
    if not has_credentials and _maps(own.tls) == _maps(options.tls):
        return Prepared(tls, None)
    with concerning(block):
        return Prepared(tls, security.authenticators(own))


@implementer(IListenerState)
class WebSockets(ServerPart):
    """The ``websocket`` block. Without a port in it, this part does nothing.

    Create it after :class:`pubsub.parts.authentication.Authentication`.

    :param clients: the context of the server's clients.
    :param leafs: the leaf nodes, which can connect here, too.
    :ivar accept_mqtt: creates the protocol of an MQTT client, if the server has those.
    :raises pubsub.errors.PubSubError: TLS or a password is invalid.
    """

    name = "websocket"
    _log = Logger()

    def __init__(
        self,
        options: Options,
        reactor: Any,
        security: Security,
        clients: ClientContext,
        leafs: ILeafLinks,
    ) -> None:
        self._reactor = reactor
        self._security = security
        self._clients = clients
        self._leafs = leafs
        self.accept_mqtt: Callable[[WebSocketContext, TlsDetails | None], Connection] | None = None
        self._listeners: Listeners | None = None
        self._factory: UpgradeFactory | None = None
        self._context: WebSocketContext | None = None
        self._rate: HandshakeRate | None = None
        #: set together with the factory
        self._largest_frame = 0
        self._prepared = self.prepare(options)
        if options.websocket.port:
            self._create(options.websocket)

    def _create(self, options: WebSocketOptions) -> None:
        # imported here, because only servers with such clients need the library for frames
        from pubsub.client.websocket import WebSocketContext
        from pubsub.transport.websocket import UpgradeFactory, WebSocketSettings
        from pubsub.wire.frames import LARGEST_FRAME

        self._largest_frame = LARGEST_FRAME
        self._context = WebSocketContext(self._clients)
        self._use(self._prepared)
        tls, limit = self._prepared.tls, 0
        if options.tls is not None:
            limit = options.tls.connection_rate_limit
        self._rate = HandshakeRate(limit, self._reactor) if limit else None
        settings = WebSocketSettings(
            _rules(options, self._clients.options),
            self._reactor,
            options.handshake_timeout or HANDSHAKE_SECONDS,
            accept=self._accept,
            refused=self._refused,
            max_frame=self._max_frame,
            max_decompressed=lambda: self._clients.options.max_payload + _MARGIN,
            wall=self._clients.wall,
            start_tls=tls.start_tls if tls is not None else None,
            tls_timeout=options.tls.timeout if options.tls is not None else 0.0,
            allow_handshake=self._rate.allow if self._rate is not None else _always,
            has_certificate=lambda it: tls is not None and bool(tls.details(it).peer_certificates),
        )
        self._factory = UpgradeFactory(settings)

    def _use(self, prepared: Prepared) -> None:
        context = self._context
        assert context is not None
        context.own_authenticator = prepared.authenticators
        if self._prepared.tls is not None:
            context.chain_refusal = self._prepared.tls.chain_refusal

    # the functions that the transport calls

    def _accept(self, upgrade: Upgrade, address: Any, connection: Any) -> Connection:
        """Create the protocol of a client or leaf node."""
        context, tls = self._context, self._prepared.tls
        assert context is not None
        details = tls.details(connection) if tls is not None else None
        accepted: Connection
        if upgrade.leafnode:
            from pubsub.cluster.leafnodes.websocket import WebSocketLeaf

            assert self._leafs.table is not None
            accepted = WebSocketLeaf(self._leafs.table, context, details)
        elif upgrade.mqtt and self.accept_mqtt is not None:
            accepted = self.accept_mqtt(context, details)
        else:
            accepted = self._make_client(context, upgrade, details)
        accepted.host, accepted.port = getattr(address, "host", ""), getattr(address, "port", 0)
        return accepted

    def _make_client(
        self, context: WebSocketContext, upgrade: Upgrade, tls: TlsDetails | None
    ) -> WebSocketClient:
        from pubsub.client.websocket import WebSocketClient

        options = self._clients.options.websocket
        cookies = {
            attribute: upgrade.cookies.get(name, "")
            for attribute, name in (
                ("jwt", options.jwt_cookie),
                ("user", options.user_cookie),
                ("password", options.pass_cookie),
                ("auth_token", options.token_cookie),
            )
            if name
        }
        if upgrade.foreign_origin:
            if any(cookies.values()) and self._clients.faults.admits(0):
                self._log.warn(_IGNORED_COOKIES, origin=upgrade.foreign_origin)
            cookies = {}
        return WebSocketClient(context, tls, upgrade.forwarded_for, cookies)

    def _refused(self, text: str) -> None:
        if self._clients.faults.admits(0):
            self._log.error("{text}", text=text)

    def _max_frame(self, client: Connection) -> int:
        """Return the maximum size of the client's next frame; before CONNECT, that of one
        message."""
        payload = self._clients.options.max_payload
        one_message = payload + _MARGIN
        if client.link is None or client.link.awaiting_connect:
            return one_message
        return max(min(payload * _PAYLOADS, self._largest_frame), one_message)

    # start and end

    @property
    def port(self) -> int:
        """The port; 0 before it is reserved, or if there is none."""
        return self._listeners.port if self._listeners is not None else 0

    @property
    def tls(self) -> ServerTls | None:
        """The TLS of the listener, ``None`` without one."""
        return self._prepared.tls

    @property
    def tls_not_after(self) -> float:
        """The expiry of the certificate in epoch seconds; 0.0 without TLS."""
        tls = self._prepared.tls
        return tls.not_after if tls is not None else 0.0

    def addresses(self) -> list[tuple[str, str, int]]:
        """Scheme, configured host and port of the listener, if it is open."""
        listeners = self._listeners
        scheme = "ws" if self._prepared.tls is None else "wss"
        found = listeners.tcp_addresses() if listeners is not None else []
        return [(scheme, host, port) for host, port in found]

    def open(self) -> None:
        """Reserve the port, which INFO contains.

        :raises pubsub.errors.ListenError: the address is not available.
        """
        if self._factory is None or self._context is None:
            return
        shared, flush = self._clients.options, self._clients.router.flush
        websocket, inherited = shared.websocket, shared.inherited.get("websocket")
        options = replace(
            shared,
            host=websocket.host,
            port=websocket.port,
            listen=(),
            dont_listen=False,
            # the other sockets are not for these clients
            inherited={"port": inherited} if inherited is not None else {},
        )
        totals = self._clients.registry.totals.admission
        self._listeners = Listeners(
            options, self._reactor, self._factory, flush, "websocket", totals
        )
        self._listeners.reserve()
        self._context.port = self.port
        if shared.cluster.port:
            # imported here, because only a server with routes announces the addresses
            from pubsub.parts.routes import client_urls

            addressed = replace(options, client_advertise=websocket.advertise)
            self._clients.websocket_urls = client_urls(addressed, self.port)

    def start(self) -> Deferred[None] | None:
        """Accept clients."""
        if self._listeners is None:
            return None
        return self._listeners.open().addCallback(lambda _: self._log_address())

    def _log_address(self) -> None:
        for scheme, host, port in self.addresses():
            where = f"{scheme}://{host_port(host, port)}"
            startup.log_lines(
                self._log, startup.Line(f"Listening for websocket clients on {where}")
            )
        tls = self._prepared.tls
        if tls is None:
            text = "Websocket not configured with TLS. DO NOT USE IN PRODUCTION!"
            startup.log_lines(self._log, startup.Line(text, LogLevel.warn))
        else:
            self._warn(tls)

    def _warn(self, tls: ServerTls) -> None:
        for warning in tls.warnings:
            self._log.warn("websocket.{warning}", warning=warning)

    def tick(self) -> None:
        """Log the number of refused TLS handshakes."""
        refused = self._rate.pop_refused() if self._rate is not None else 0
        if refused:
            text = "Rejected {count} websocket connections due to TLS rate limiting"
            self._log.warn(text, count=refused)

    def enter_lame_duck(self) -> None:
        """Accept no further clients."""
        self.stop()

    def stop(self) -> Deferred[None] | None:
        """Accept no further clients; the others are closed together with all clients."""
        if self._factory is not None:
            self._factory.close()
        return self._listeners.close() if self._listeners is not None else None

    def close(self) -> None:
        """Stop the authenticators."""
        self.discard(self._prepared)

    # reloads

    def prepare(self, options: Options) -> Prepared:
        """Load the certificates, and create the authenticators if necessary.

        :raises pubsub.errors.PubSubError: one of them is invalid.
        """
        websocket = options.websocket
        if not websocket.port:
            return Prepared(None, None)
        from pubsub.client.websocket import websocket_options

        own = websocket_options(options)
        return prepare_listener("websocket", options, own, self._reactor, self._security)

    def apply(self, reload: Reload, prepared: Prepared) -> None:
        """Use new certificates for new connections, and new authenticators."""
        old = self._prepared
        if old.tls is not None and prepared.tls is not None:
            # the listener uses the existing object
            old.tls.adopt(prepared.tls)
            self._warn(old.tls)
        reload.afterwards.append(lambda: self.discard(old))
        self._prepared = Prepared(old.tls, prepared.authenticators)
        if self._context is not None:
            self._use(self._prepared)

    def discard(self, prepared: Prepared) -> None:
        """Stop authenticators that are not used."""
        if prepared.authenticators is not None:
            prepared.authenticators.stop()


def _always() -> bool:
    return True


def _maps(tls: Any) -> bool:
    return tls is not None and bool(tls.verify_and_map)


def _rules(options: WebSocketOptions, shared: Options) -> UpgradeRules:
    from pubsub.values.origins import Origin
    from pubsub.wire.upgrade import UpgradeRules

    lines = [f"{name}: {value}\r\n" for name, value in options.headers.items()]
    return UpgradeRules(
        encrypted=options.tls is not None,
        same_origin=options.same_origin,
        allowed_origins=frozenset(map(Origin.parse, options.allowed_origins)),
        compression=options.compression,
        leafnodes=bool(shared.leafnodes.port),
        mqtt=bool(shared.mqtt.port),
        headers="".join(lines).encode("utf-8", "surrogateescape"),
    )
