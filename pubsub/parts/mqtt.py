"""The listener for MQTT clients. A server without one does not import this module."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.internet.protocol import Factory
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.connection.handshake_settings import HandshakeRate
from pubsub.errors import ClosedState
from pubsub.mqtt.clients.context import Broker, MqttContext, mqtt_options
from pubsub.mqtt.clients.protocol import MqttProtocol, MqttWebSocketProtocol
from pubsub.mqtt.names import STATE_STREAM
from pubsub.parts.interest_flush import after_routes
from pubsub.parts.link_tls import LinkTls, details_of
from pubsub.parts.part import ServerPart
from pubsub.parts.websocket import Prepared, prepare_listener
from pubsub.process import startup
from pubsub.state.interfaces import IMqttState
from pubsub.transport.listen import Listeners
from pubsub.values.addresses import host_port

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IAddress

    from pubsub.client.context import ClientContext
    from pubsub.client.websocket import WebSocketContext
    from pubsub.config.options import Options
    from pubsub.connection.handshake_settings import TlsDetails
    from pubsub.interfaces import IMessageHook
    from pubsub.part_interfaces import Reload
    from pubsub.parts.security import Security
    from pubsub.state.interfaces import IServerState
    from pubsub.transport.tls import ServerTls

__all__ = ["Mqtt"]


class _MqttFactory(Factory):
    noisy = False

    def __init__(self, context: MqttContext) -> None:
        self._context = context

    def buildProtocol(self, addr: IAddress | None) -> MqttProtocol:
        made = MqttProtocol(self._context)
        made.host, made.port = getattr(addr, "host", ""), getattr(addr, "port", 0)
        return made


class _Farewell(ServerPart):
    """Closes the MQTT clients while their wills still reach streams and other servers."""

    name = "mqtt clients"

    def __init__(self, mqtt: Mqtt, clients: ClientContext) -> None:
        self._mqtt = mqtt
        self._clients = clients

    def stop(self) -> Deferred[None] | None:
        closed = self._mqtt.stop()
        self._mqtt.broker.is_closed = True
        for client in [*self._clients.registry.open.values()]:
            if isinstance(client, MqttProtocol):
                client.close(ClosedState.SERVER_SHUTDOWN)
        self._mqtt.broker.close()
        self._clients.router.flush()
        return closed


@implementer(IMqttState)
class Mqtt(ServerPart):
    """The ``mqtt`` block, with a port.

    :param clients: the context of the server's clients.
    :param hook: returns the current message hook.
    :ivar farewell: a second part, which has to stop before the links to other servers. This one has
        to apply a reload before the clients do.
    :raises pubsub.errors.PubSubError: TLS or a password is invalid, or the router has no MQTT.
    """

    name = "mqtt"
    _log = Logger()

    def __init__(
        self,
        reactor: Any,
        security: Security,
        clients: ClientContext,
        hook: Callable[[], IMessageHook | None],
        state: IServerState,
    ) -> None:
        options = clients.options
        self._reactor = reactor
        self._security = security
        self._state = state
        self._clients = clients
        self._listeners: Listeners | None = None
        self.broker = Broker(clients, hook, after_routes(state))
        self.farewell = _Farewell(self, clients)
        self._tcp = context = MqttContext(clients, self.broker)
        self._websocket = MqttContext(clients, self.broker, websocket=True)
        self._prepared = self.prepare(options)
        self._use(options, self._prepared)
        self._tls = LinkTls(self._prepared.tls, "mqtt")
        self._rate: HandshakeRate | None = None
        if self.tls is not None:
            context.start_tls, context.tls_details = self.tls.start_tls, details_of
            context.chain_refusal = self.tls.chain_refusal
            self._rate = HandshakeRate(self.tls.options.connection_rate_limit, reactor)
            context.allow_handshake = self._rate.allow
        clients.accounts.listen(self.broker.account_changed)

    def _use(self, options: Options, prepared: Prepared) -> None:
        self._prepared = prepared
        self.broker.longest_connect = options.longest_connect
        for context in (self._tcp, self._websocket):
            context.use(options, prepared.authenticators)

    def accept_websocket(self, listener: WebSocketContext, tls: TlsDetails | None) -> MqttProtocol:
        """Create the protocol of a client of the WebSocket port."""
        self._websocket.chain_refusal = listener.chain_refusal
        return MqttWebSocketProtocol(self._websocket, tls)

    # its state

    @property
    def port(self) -> int:
        """The port; 0 before it is reserved."""
        return self._listeners.port if self._listeners is not None else 0

    @property
    def tls(self) -> ServerTls | None:
        """The TLS of the listener, ``None`` without one."""
        return self._tls.listener

    @property
    def tls_not_after(self) -> float:
        """The expiry of the certificate in epoch seconds; 0.0 without TLS."""
        return self._tls.not_after

    def addresses(self) -> list[tuple[str, str, int]]:
        """Scheme, configured host and port of the listener, if it is open."""
        found = self._listeners.tcp_addresses() if self._listeners is not None else []
        return [("mqtt" if self.tls is None else "tls", host, port) for host, port in found]

    def unavailable(self) -> dict[str, str]:
        """By account, why its clients have been without their session store for a while."""
        return {
            name: account.channel.problem
            for name, account in self.broker.accounts.items()
            if not account.channel.patience and not account.channel.is_refused
        }

    # start and end

    def open(self) -> None:
        """Reserve the port.

        :raises pubsub.errors.ListenError: the address is not available.
        """
        shared, flush = self._clients.options, self._clients.router.flush
        options = replace(
            shared,
            host=shared.mqtt.host,
            port=shared.mqtt.port,
            listen=(),
            dont_listen=False,
            inherited={"port": shared.inherited["mqtt"]} if "mqtt" in shared.inherited else {},
        )
        factory, totals = _MqttFactory(self._tcp), self._clients.registry.totals.admission
        self._listeners = Listeners(options, self._reactor, factory, flush, "mqtt", totals)
        self._listeners.reserve()

    def start(self) -> Deferred[None]:
        """Accept clients."""
        assert self._listeners is not None
        self._stand_in()
        return self._listeners.open().addCallback(lambda _: self._log_address())

    def _stand_in(self) -> None:
        service = self._state.jetstream
        accounts = service.accounts.items() if service is not None else ()
        self.broker.stand_in(
            {name: None for name, each in accounts if not each.has_stream(STATE_STREAM)}
        )

    def _log_address(self) -> None:
        for scheme, host, port in self.addresses():
            text = f"Listening for MQTT clients on {scheme}://{host_port(host, port)}"
            startup.log_lines(self._log, startup.Line(text))
        self._tls.warn()

    def tick(self) -> None:
        """Watch the session stores, and log the number of refused TLS handshakes."""
        self.broker.tick()
        self._stand_in()
        if refused := self._rate.pop_refused() if self._rate is not None else 0:
            self._log.warn("Rejected {n} MQTT connections due to TLS rate limiting", n=refused)

    def enter_lame_duck(self) -> None:
        """Accept no further clients; the others are closed together with all clients."""
        self.broker.is_leaving = True
        self.stop()

    def stop(self) -> Deferred[None] | None:
        """Accept no further clients."""
        return self._listeners.close() if self._listeners is not None else None

    def close(self) -> None:
        """Stop the authenticators."""
        self.discard(self._prepared)

    # reloads

    def prepare(self, options: Options) -> Prepared:
        """Load the certificates, and create the authenticators if necessary.

        :raises pubsub.errors.PubSubError: one of them is invalid.
        """
        own = mqtt_options(options)
        return prepare_listener("mqtt", options, own, self._reactor, self._security)

    def apply(self, reload: Reload, prepared: Prepared) -> None:
        """Use new certificates for new connections, and new authenticators."""
        old = self._prepared
        reload.afterwards.append(lambda: self.discard(old))
        self._tls.replace(prepared.tls)
        self._use(reload.new, prepared)
        for account in self.broker.accounts.values():
            account.update_copies()

    def discard(self, prepared: Prepared) -> None:
        """Stop authenticators that are not used."""
        if prepared.authenticators is not None:
            prepared.authenticators.stop()
