"""A port of a plugin, whose peers become ordinary clients."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakSet

from twisted.internet.protocol import Factory
from twisted.logger import Logger, LogLevel
from zope.interface import implementer

from pubsub.auth.mapped_ports import is_certificate_user, mapped_types, maps
from pubsub.client.listeners import ListenerContext
from pubsub.client.protocol import ClientProtocol
from pubsub.connection.handshake_settings import HandshakeRate
from pubsub.errors import AuthorizationViolation, ClientFault, InvalidOption
from pubsub.part_interfaces import IClientPort
from pubsub.parts.part import ServerPart
from pubsub.parts.websocket import Prepared, prepare_listener
from pubsub.process import startup
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.transport.admission import time_lost
from pubsub.transport.inprocess import connect_in_process
from pubsub.transport.listen import Listeners
from pubsub.values.addresses import host_port
from pubsub.values.connection_type import ConnectionType

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocol, IProtocolFactory, IReactorTime, ITransport

    from pubsub.client.context import ClientContext
    from pubsub.config.options import Options
    from pubsub.part_interfaces import PortSettings, Reload
    from pubsub.parts.security import Security
    from pubsub.transport.tls import ServerTls

__all__ = ["ClientPort"]


@implementer(IClientPort)
class ClientPort(ServerPart):
    """See :class:`~pubsub.part_interfaces.IClientPort`.

    :raises pubsub.errors.PubSubError: TLS is invalid.
    """

    _log = Logger()

    def __init__(
        self,
        name: str,
        settings: Callable[[Options], PortSettings],
        factory: IProtocolFactory,
        security: Security,
        clients: ClientContext,
    ) -> None:
        self.name, self._settings, self._factory = name, settings, factory
        self._security, self._clients = security, clients
        self._context = ListenerContext(clients, self._adapted)
        self._listeners: Listeners | None = None
        self._transfers = _Transfers(clients)
        #: the connections whose handshakes have used the current options
        self._current: WeakSet[Any] = WeakSet()
        self._prepared = self.prepare(clients.options)
        self._context.own_authenticator = self._prepared.authenticators
        security.port_maps[name] = maps(settings(clients.options).tls)
        self._rate: HandshakeRate | None = None
        if (tls := self.tls) is not None:
            self._context.chain_refusal = tls.chain_refusal
            if limit := tls.options.connection_rate_limit:
                self._rate = HandshakeRate(limit, clients.clock)

    def _adapted(self, options: Options) -> Options:
        tls = self._settings(options).tls
        return replace(options, tls=tls, allow_non_tls=False, proxy_protocol=False)

    @property
    def tls(self) -> ServerTls | None:
        """The TLS of the port, ``None`` without one."""
        return self._prepared.tls

    def addresses(self) -> list[tuple[str, str, int]]:
        """Scheme, configured host and port, if it is open."""
        found = self._listeners.tcp_addresses() if self._listeners is not None else []
        return [(self._settings(self._clients.options).scheme, *each) for each in found]

    # connections

    def accepted(self, transport: Any) -> None:
        """Apply the options of TLS that OpenSSL does not."""
        if (tls := self.tls) is None:
            return
        if self._rate is not None and not self._rate.allow():
            transport.abortConnection()
            return
        self._current.add(transport)
        tls.check_revocation(transport)
        self._clients.deadlines.add(tls.options.timeout, self._check_handshake, transport)

    def _check_handshake(self, transport: Any) -> None:
        if transport._handshakeDone or not transport.connected:
            return
        if lost := time_lost(transport):
            self._clients.deadlines.add(lost, self._check_handshake, transport)
        else:
            transport.abortConnection()

    def connect(self, transport: Any, client: IProtocol) -> ITransport:
        """Connect a protocol in the name of the peer."""
        guest, peer = _Guest(self._context, client), transport.getPeer()
        guest.host, guest.port = peer.host, peer.port
        if self.tls is not None:
            guest.tls = self.tls.details(transport)
            guest.is_verified = transport in self._current
        if (notify := getattr(client, "served_as", None)) is not None:
            notify(guest)
        factory = Factory.forProtocol(lambda: guest)
        return connect_in_process(factory, client, cast("IReactorTime", self._transfers))

    # start, reloads and end

    def open(self) -> None:
        """Reserve the port.

        :raises pubsub.errors.ListenError: the address is not available.
        """
        shared = self._clients.options
        settings, inherited = self._settings(shared), shared.inherited.get(self.name)
        options = replace(
            shared,
            host=settings.host,
            port=settings.port,
            listen=(),
            dont_listen=False,
            inherited={"port": inherited} if inherited is not None else {},
        )
        factory = self._factory if self.tls is None else self.tls.wrap(self._factory)
        totals = self._clients.registry.totals.admission
        self._listeners = Listeners(options, self._clients.clock, factory, None, self.name, totals)
        self._listeners.reserve()

    def start(self) -> Deferred[None]:
        """Accept connections."""
        assert self._listeners is not None
        return self._listeners.open().addCallback(lambda _: self._log_address())

    def _log_address(self) -> None:
        for scheme, host, port in self.addresses():
            text = f"Listening for {self.name} clients on {scheme}://{host_port(host, port)}"
            startup.log_lines(self._log, startup.Line(text))
        if self.tls is None:
            text = f"{self.name} has no TLS: credentials and messages can be read on the way"
            startup.log_lines(self._log, startup.Line(text, LogLevel.warn))
        self._warn()

    def _warn(self) -> None:
        for warning in self.tls.warnings if self.tls is not None else ():
            self._log.warn("{name}.{warning}", name=self.name, warning=warning)

    def tick(self) -> None:
        """Log the number of refused TLS handshakes."""
        if refused := self._rate.pop_refused() if self._rate is not None else 0:
            text = "Rejected {count} {name} connections due to TLS rate limiting"
            self._log.warn(text, count=refused, name=self.name)

    def prepare(self, options: Options) -> Prepared:
        """Load the certificates, and create the authenticators if necessary."""
        own = self._adapted(options)
        if maps(own.tls) and options.workers != 1:
            self._check_workers(options)
        return prepare_listener(self.name, options, own, self._clients.clock, self._security)

    def _check_workers(self, options: Options) -> None:
        """Only the first worker has the parts of plugins, so the others do not know this port."""
        here, known = frozenset({ConnectionType.STANDARD}), mapped_types(options)
        for user in options.users:
            is_exposed = is_certificate_user(user, here) and not is_certificate_user(user, known)
            if is_exposed and user.user != options.no_auth_user:
                raise InvalidOption(
                    f"{self.name}: with verify_and_map and workers, user {user.user!r} needs a"
                    " password, or its name would be a login at the client port"
                )

    def apply(self, reload: Reload, prepared: Prepared) -> None:
        """Use new certificates for new connections, and new authenticators."""
        self._security.port_maps[self.name] = maps(self._settings(reload.new).tls)
        old = self._prepared
        if old.tls is not None and prepared.tls is not None:
            old.tls.adopt(prepared.tls)
            self._current.clear()
            self._warn()
        reload.afterwards.append(lambda: self.discard(old))
        self._prepared = Prepared(old.tls, prepared.authenticators)
        self._context.own_authenticator = prepared.authenticators

    def discard(self, prepared: Prepared) -> None:
        """Stop authenticators that are not used."""
        if prepared.authenticators is not None:
            prepared.authenticators.stop()

    def enter_lame_duck(self) -> None:
        """Accept no further connections."""
        self.stop()

    def stop(self) -> Deferred[None] | None:
        """Accept no further connections."""
        return self._listeners.close() if self._listeners is not None else None

    def close(self) -> None:
        """Stop the authenticators."""
        self.discard(self._prepared)


class _Transfers:
    """The clock of all pipes of a port. A timer for each transfer would take as long as a call."""

    _log = Logger()

    def __init__(self, clients: ClientContext) -> None:
        self._router = clients.router
        self._calls: list[tuple[Callable[..., object], tuple[object, ...]]] = []
        self._turn = EndOfTurnCall(clients.clock, self._run)

    def callLater(self, delay: float, call: Callable[..., object], *arguments: object) -> None:
        """Make a call at the end of the turn; pipes ask for no other delay."""
        self._calls.append((call, arguments))
        self._turn.plan()

    def _run(self) -> None:
        calls, self._calls = self._calls, []
        for call, arguments in calls:
            try:
                call(*arguments)
            except Exception:  # noqa: BLE001 (third-party code; the other pipes go on)
                self._log.failure("A client of a plugin has failed")
        # once for all, so that a stream stores their messages together
        self._router.flush()


class _Guest(ClientProtocol):
    """The client that stands for a peer. Its type is STANDARD, since JWTs know no other for it."""

    __slots__ = ("_client", "is_verified")
    # the peer chooses no subscriptions, and server-sent events come from a consumer
    always_denies = True

    def __init__(self, context: ListenerContext, client: IProtocol) -> None:
        super().__init__(cast("ClientContext", context))
        #: OpenSSL has checked the chain with the current authorities
        self.is_verified = True
        self._client = client

    def explain(self, fault: ClientFault) -> None:
        """Pass on a temporary error, which the client protocol cannot tell from a final one."""
        if (notify := getattr(self._client, "temporarily_refused", None)) is not None:
            notify(fault)

    def fault(self, fault: ClientFault) -> None:
        """Send an error, after its explanation."""
        if fault.is_temporary:
            self.explain(fault)
        super().fault(fault)

    def preamble_settings(self) -> None:
        """Return ``None``: TLS is complete."""

    def dataReceived(self, data: bytes) -> None:
        """Process input; :class:`_Transfers` flushes the output."""
        if self.link is not None:
            self.link.feed(data)

    def begin(self) -> None:
        """Begin with INFO, unless the current options refuse the peer's certificate."""
        tls = self.context.options.tls
        is_plain = tls is None or (self.is_verified and self.tls.is_pinned(tls.pinned_certs))
        if is_plain or not self.tls_refusal():
            super().begin()
        else:
            self.send(AuthorizationViolation().to_bytes())
            self.check_tls()
