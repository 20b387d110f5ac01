"""The monitoring ports of a server, opened and closed: ``http_port`` or ``https_port``, and
``prof_port``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, DeferredList, maybeDeferred
from twisted.internet.interfaces import (
    IListeningPort,
    IProtocol,
    IProtocolFactory,
    IReactorTime,
)
from twisted.internet.protocol import connectionDone
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.python.failure import Failure

from pubsub.config.options import Options
from pubsub.connection.closing import hang_up
from pubsub.errors import InvalidOption
from pubsub.health.overloads import OverloadLog, Overloads
from pubsub.monitor.pages import Pages
from pubsub.monitor.server import MonitorSite, monitor_site
from pubsub.state.interfaces import IServerState
from pubsub.transport.accepting import RestingPort
from pubsub.transport.listen import BoundAddress, adopt_tcp, bind_tcp

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.monitor.access import HttpUsers
    from pubsub.monitor.https import HttpsPeers
    from pubsub.monitor.stalls import Stall
    from pubsub.transport.tls import ServerTls

__all__ = ["MAX_CONNECTIONS", "REQUEST_SECONDS", "MonitoringPorts", "make_users"]

#: Seconds for a request, from its first byte to its last; nats-server's ReadHeaderTimeout.
REQUEST_SECONDS = 5.0
#: Maximum number of open connections: forty browsers with six each. Any program that can reach the
#: port can open connections, and each uses a descriptor that a client may need.
MAX_CONNECTIONS = 256
_PROFILES = "prof_port"


class MonitoringPorts:
    """The monitoring ports of one server.

    :param state: the server, whose options have the ports.
    :param reactor: opens the ports and measures the timeouts.
    :param tls: the TLS of the client listener. https_port uses it too, but requests client
        certificates only if ``http_users`` names some.
    :param stalls: the latest stalls of the reactor, for ``/debug``.
    """

    def __init__(
        self,
        state: IServerState,
        reactor: Any,
        tls: ServerTls | None,
        stalls: Iterable[Stall] = (),
    ) -> None:
        self._state = state
        self._reactor = reactor
        self._tls = tls
        self._users = make_users(state.options, reactor)
        self._monitoring = monitor_site(state, reactor, self._users, stalls)
        self._site = _Connections(self._monitoring, reactor, state.registry.overloads)
        self._profiles: _Connections | None = None
        self._profiles_site: MonitorSite | None = None
        self._open: list[tuple[str, IListeningPort, BoundAddress]] = []

    def open(self) -> None:
        """Open the configured ports.

        :raises InvalidOption: both ports are configured, or https_port without TLS.
        :raises ListenError: the port is in use, or may not be used.
        """
        options: Options = self._state.options
        if options.http_port and options.https_port:
            raise InvalidOption(
                f"can't specify both HTTP ({options.http_port}) "
                f"and HTTPs ({options.https_port}) ports"
            )
        if options.http_port:
            self._listen("http", options.http_port, self._site)
        if options.https_port:
            self._listen("https", options.https_port, self._encrypted())
        if options.prof_port:
            # imported here, because few servers have this port
            from pubsub.monitor.profile_pages import ProfilePages

            site = MonitorSite(ProfilePages(self._state), self._reactor, self._users)
            self._profiles_site = site
            self._profiles = _Connections(site, self._reactor, self._state.registry.overloads)
            port, bound = bind_tcp(
                self._reactor, _PROFILES, options.host, options.prof_port, self._profiles
            )
            self._open.append(("http", port, bound))

    def _listen(self, scheme: str, port: int, factory: IProtocolFactory) -> None:
        options: Options = self._state.options
        option, host = f"{scheme}_port", options.http_host or options.host
        inherited = options.inherited.get(option)
        if inherited is None:
            listening, bound = bind_tcp(self._reactor, option, host, port, factory)
        else:
            listening, bound = adopt_tcp(self._reactor, option, host, inherited, factory)
        if isinstance(listening, RestingPort):
            # without an answer, a liveness probe would kill a server that has too many clients
            listening.use_spared_descriptors()
        self._open.append((scheme, listening, bound))

    @property
    def http_port(self) -> int:
        """The open port, HTTP or HTTPS; 0 if there is none."""
        return next((port for _, _, port in self.addresses()), 0)

    def addresses(self) -> list[tuple[str, str, int]]:
        """Scheme, configured host, and port of ``http_port`` or ``https_port``, if one is open."""
        return self._addresses(profiles=False)

    def profile_addresses(self) -> list[tuple[str, str, int]]:
        """The same for ``prof_port``."""
        return self._addresses(profiles=True)

    def _addresses(self, *, profiles: bool) -> list[tuple[str, str, int]]:
        return [
            (scheme, bound.host, bound.port)
            for scheme, _, bound in self._open
            if (bound.option == _PROFILES) == profiles
        ]

    def use(self, users: HttpUsers | None) -> None:
        """Replace the users after a reload."""
        self._monitoring.users = users
        self._monitoring.pages.disconnect_viewers()
        if self._profiles_site is not None:
            self._profiles_site.users = users

    def end_events(self) -> None:
        """End the dashboard's streams of events, since strangers may see more or less now."""
        if isinstance(self._monitoring.pages, Pages):
            self._monitoring.pages.end_events()

    def check_logins(self) -> None:
        """End the logins of the dashboard that the options would refuse after a reload."""
        if isinstance(self._monitoring.pages, Pages):
            self._monitoring.pages.check_logins()

    def check_tls(self) -> None:
        """Close the connections that the TLS options would refuse after a reload."""
        if self._site.peers is not None:
            for connection in list(self._site.protocols):
                connection.reloaded()

    def close(self) -> Deferred[None]:
        """Close the ports and all connections; fires when they are closed. Idempotent."""
        ports, self._open = self._open, []
        closing: list[Deferred[Any]] = [maybeDeferred(port.stopListening) for _, port, _ in ports]
        closing += [site.abort() for site in (self._site, self._profiles) if site is not None]
        return DeferredList(closing, consumeErrors=True).addCallback(lambda _: None)

    def _encrypted(self) -> IProtocolFactory:
        if self._tls is None:
            raise InvalidOption("TLS cert and key required for HTTPS")
        # nats-server asks browsers and scrapers for no certificate either
        certified = any(user.certificate for user in self._state.options.http_users)
        # imported here, because few servers have this port
        from pubsub.monitor.https import HttpsPeers

        self._site.peers = HttpsPeers(self._tls, self._reactor, certified=certified)
        return self._tls.wrap(self._site, anonymous=not certified)


def make_users(options: Options, reactor: Any) -> HttpUsers | None:
    """Return the users of the monitoring ports, ``None`` if everybody may use them.

    :raises InvalidOption: a hash in ``http_users`` is invalid.
    """
    if not options.http_users:
        return None
    # imported here, because few servers have users
    from pubsub.monitor.access import HttpUsers

    return HttpUsers(options.http_users, reactor)


class _Connection(ProtocolWrapper):
    """An HTTP connection that has :data:`REQUEST_SECONDS` for each request.

    The time of the first request begins with the connection, that of others with their first byte.
    (Twisted's limit is for silence: a client that sends a byte a minute would never reach it.)
    """

    factory: _Connections
    _deadline: Any = None
    #: whether data has arrived, so that the TLS handshake is complete
    _heard = False
    #: whether the handshake may have used other TLS options than the current ones
    _outdated = False
    _refused = False
    _switched = False

    def connectionMade(self) -> None:
        """Start the time limit of the first request."""
        self._begin()
        if self.factory.peers is not None:
            self.factory.peers.connected(self.transport)
        super().connectionMade()  # type: ignore[no-untyped-call]

    def dataReceived(self, data: bytes) -> None:
        """Receive a part of a request."""
        if not self._heard:
            self._heard = True
            self._check_tls()
        if self._refused:
            return
        if self._deadline is None and not self._switched:
            self._begin()
        super().dataReceived(data)  # type: ignore[no-untyped-call]

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Clean up a closed connection."""
        self.request_received()
        super().connectionLost(reason)  # type: ignore[no-untyped-call]

    def switch_protocol(self, protocol: IProtocol) -> None:
        """End HTTP, and give the connection to a protocol with time limits of its own."""
        self._switched = True
        self.request_received()
        transport: Any = self.transport
        transport.unregisterProducer()
        http, self.wrappedProtocol = self.wrappedProtocol, protocol
        http.connectionLost(connectionDone)
        protocol.makeConnection(transport)

    def reloaded(self) -> None:
        """Apply the current TLS options: now, or after the handshake."""
        self._outdated = True
        if self._heard and not self._refused:
            self._check_tls()

    def _check_tls(self) -> None:
        peers = self.factory.peers
        if peers is not None and not peers.admits(self.transport, outdated=self._outdated):
            self._refused = True
            self.abortConnection()

    def _begin(self) -> None:
        self._deadline = self.factory.clock.callLater(REQUEST_SECONDS, self._too_late)

    def request_received(self) -> None:
        """Stop the time limit, since the request is complete."""
        deadline, self._deadline = self._deadline, None
        if deadline is not None:
            deadline.cancel()

    def _too_late(self) -> None:
        self._deadline = None
        self.abortConnection()

    def loseConnection(self) -> None:
        """Close the connection after the answer, without waiting for the other end of TLS."""
        self.disconnecting = 1
        hang_up(self.transport)


class _Connections(WrappingFactory):
    """The open connections of a factory.

    HTTP clients keep connections open between requests. A stopped server must not leave them and
    their timers in a reactor that continues to run.

    There are at most :data:`MAX_CONNECTIONS`. One more replaces the oldest, so that idle
    connections cannot block other clients.
    """

    #: see :class:`pubsub.transport.tls_protocol.TlsProtocol`
    speaks_http = True
    noisy = False
    protocol = _Connection

    def __init__(self, factory: Any, clock: IReactorTime, overloads: Overloads) -> None:
        super().__init__(factory)  # type: ignore[no-untyped-call]
        self.clock = clock
        #: checks the other ends of HTTPS connections; ``None`` for HTTP
        self.peers: HttpsPeers | None = None
        #: the connections that are not being aborted, oldest first
        self._kept: dict[Any, None] = {}
        self._overload = OverloadLog(clock.seconds, "The monitoring port", overloads)
        self._all_closed: Deferred[None] | None = None

    def abort(self) -> Deferred[None]:
        """Drop all connections; fires when they are closed."""
        if self._all_closed is None:
            self._all_closed = Deferred()
            for protocol in list(self.protocols):
                protocol.abortConnection()
            self._check()
        closed: Deferred[None] = Deferred()
        self._all_closed.addCallback(lambda _: closed.callback(None))
        return closed

    def registerProtocol(self, protocol: Any) -> None:
        """Store an accepted connection, and abort the oldest if there are too many."""
        if len(self._kept) >= MAX_CONNECTIONS:
            # It is closed only in the next turn, and more connections may be accepted in this one.
            oldest = next(iter(self._kept))
            del self._kept[oldest]
            oldest.abortConnection()
            host = getattr(oldest.getPeer(), "host", "")
            self._overload.add("monitoring", "it closes its oldest connections", sender=host)
        self._kept[protocol] = None
        super().registerProtocol(protocol)  # type: ignore[no-untyped-call]

    def unregisterProtocol(self, protocol: Any) -> None:
        """A connection is closed."""
        self._kept.pop(protocol, None)
        super().unregisterProtocol(protocol)  # type: ignore[no-untyped-call]
        self._check()

    def _check(self) -> None:
        if self._all_closed is not None and not self._all_closed.called and not self.protocols:
            self._all_closed.callback(None)
