"""The connection of a NATS client: INFO, CONNECT and authentication.

The states are those of any connection (:mod:`pubsub.connection.base`). The order of the steps of
CONNECT is nats-server's ``processConnect``; clients depend on it, because the first violation
decides which error they receive:

1. the authentication timer is cancelled, the round trip is estimated, the first PING is planned;
2. the JSON is parsed (if it is invalid, the connection is closed without an error);
3. a second CONNECT drops the subscriptions and the account;
4. the authenticators decide, now or later; the server does not read from the connection in the
   meantime. A client without credentials becomes the ``no_auth_user``, if there is one;
5. the account accepts the client, or refuses it;
6. ``account`` and ``new_account`` are refused;
7. the limits take effect;
8. ``protocol`` must be 0 or 1, ``no_responders`` needs ``headers``;
9. ``verbose`` gets its ``+OK``.

With a ``no_auth_user``, CONNECT is optional: if a client begins with another operation, steps 4, 5
and 7 follow.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from twisted.internet.interfaces import IHalfCloseableProtocol
from zope.interface import implementer

from pubsub.client.authentication import authenticate, call_authenticators
from pubsub.client.context import ClientContext, link_options
from pubsub.client.departures import watch_login
from pubsub.client.limits import least
from pubsub.client.registration import RegisteredClient
from pubsub.connection import keepalive
from pubsub.connection.backpressure import FULL, Pause
from pubsub.connection.handshake import Preamble, PreambleSettings
from pubsub.connection.kinds import CLIENT
from pubsub.connection.tls_refusal import tls_refusal
from pubsub.errors import (
    AuthorizationViolation,
    ClientFault,
    ClosedState,
    InvalidClientProtocol,
    MalformedArguments,
    MaximumConnectionsExceeded,
    NoRespondersNeedsHeaders,
    TlsRequired,
)
from pubsub.health.overloads import Bottleneck
from pubsub.interfaces import (
    ANONYMOUS,
    GLOBAL_ACCOUNT,
    ConnectionAttempt,
    IAuthenticator,
    IClient,
    Identity,
    ILink,
)
from pubsub.transport.admission import time_lost
from pubsub.values.connection_type import ConnectionType
from pubsub.wire.connect import ConnectError, ConnectOptions, decode_json_object

__all__ = ["ClientProtocol"]

#: The ``protocol`` in CONNECT of clients that support INFO at any time.
_ASYNC_INFO = 1

#: If CONNECT arrives later than this many seconds after the start, the first PING is planned again.
#: Most clients send CONNECT at once and keep their initial deadline.
_LATE = 0.1


@implementer(IClient, IHalfCloseableProtocol)
class ClientProtocol(RegisteredClient):
    """A client of this server. :class:`pubsub.client.factory.ClientFactory` creates it."""

    __slots__ = ("connect_seen", "first_pong", "nonce", "pings", "pongs")

    kind = CLIENT

    def __init__(
        self, context: ClientContext, connection_type: ConnectionType = ConnectionType.STANDARD
    ) -> None:
        super().__init__(context, connection_type)
        self.nonce = b""
        self.connect_seen = False
        #: the first PING after CONNECT was answered: from then on, INFO may be sent at any time
        self.first_pong = False
        #: the PINGs so far, without ``pings_out``; and the answers to all of them
        self.pings = self.pongs = 0

    # start and end

    def begin(self) -> None:
        """Begin an accepted connection: send INFO, unless TLS or a PROXY header has to precede
        it."""
        context, registry = self.context, self.table
        options = context.options
        if options.debug:
            self.debug("Client connection created")
        self.nonce = context.nonce().encode()
        settings = self.preamble_settings()
        if options.max_connections and registry.is_full(options.max_connections):
            if settings is None or not settings.tls_first:
                self.send_info(None, not options.proxy_protocol)
            self.fault(MaximumConnectionsExceeded())
            return
        registry.add(self)
        if settings is None:
            required = context.policy().required or bool(options.users)
            self.attach(GLOBAL_ACCOUNT, awaiting_connect=required)
            self.send_info(None, True)
            self._be_ready(required)
        else:
            lost = partial(time_lost, self.transport)
            self.preamble = Preamble(
                settings, self, context.deadlines, context.allow_handshake, lost
            )
            self.preamble.start()

    def preamble_settings(self) -> PreambleSettings | None:
        """Return how the connection begins, ``None`` if it begins with INFO."""
        options = self.context.options
        if options.tls is None and not options.proxy_protocol:
            return None
        return PreambleSettings.from_options(
            options,
            in_process=self.connection_type is ConnectionType.IN_PROCESS,
            peer=self.address(),
            # A NATS client waits for INFO, so it notices a port that expects a header.
            needs_header=self.connection_type is ConnectionType.MQTT,
        )

    def read_connect(self, argument: bytes) -> ConnectOptions:
        """Return the current options, changed by those of a CONNECT.

        :raises ConnectError: the argument is invalid.
        """
        return self.connect.updated(argument)

    def readConnectionLost(self) -> None:
        """Close after sending the pending output, because the peer closed its side
        (IHalfCloseableProtocol)."""
        if self.preamble is not None:
            self.preamble.connection_lost(None)
        self.close(ClosedState.CLIENT_CLOSED)

    def writeConnectionLost(self) -> None:
        """Do nothing: the server never closes only its own side (IHalfCloseableProtocol)."""

    # the preamble's driver (IPreambleDriver)

    def send_info(self, tls_required: bool | None, client_ip: bool) -> None:
        """Send the first INFO."""
        self.send_now(
            self.context.info.render(
                self.cid,
                self.host if client_ip else "",
                self.context.options.max_payload,
                nonce=self.nonce.decode(),
                auth_required=False if self.context.credentials_optional else None,
                tls_required=tls_required,
                tls_available=True if tls_required is False else None,
            )
        )

    def start_tls(self, pending: bytes) -> None:
        """Start TLS; ``pending`` is input of the handshake that was read already."""
        self.context.start_tls(self.transport, self, pending)

    def peer_known(self, host: str, port: int) -> None:
        """Store the client's address from the PROXY header."""
        self.host, self.port = host, port

    def ready(self, rest: bytes) -> None:
        """Begin the client's protocol after the preamble; ``rest`` is input that was read
        already."""
        preamble = self.preamble
        if preamble is not None:
            if preamble.tls_details is not None:
                self.tls = preamble.tls_details
            self.tls_first = preamble.tls_first
        self.preamble = None
        reloaded = preamble is not None and not preamble.follows(self.context.options)
        if reloaded and not self.check_tls():
            return
        required = self.context.required
        self.attach(GLOBAL_ACCOUNT, awaiting_connect=required)
        self._be_ready(required)
        if rest and self.link is not None:
            self.link.feed(rest)
            self.context.router.flush()

    def tls_refusal(self) -> str:
        """Return why the current TLS options would refuse the client, ``""`` if they accept it."""
        options = self.context.options
        inside = self.connection_type is ConnectionType.IN_PROCESS
        if not self.tls.version and (inside or options.allow_non_tls):
            return ""
        return tls_refusal(self.tls, options.tls, self.context.chain_refusal)

    def check_tls(self) -> bool:
        """Close a client that uses plain text although TLS is required now, or whose certificate
        would be refused now. Return whether it stays open.

        nats-server checks only ``pinned_certs``, and leaves the other clients connected.
        """
        if not self.tls.version and self.tls_refusal():
            self.fault(TlsRequired())
            return False
        return super().check_tls()

    def configure_link(self, link: ILink) -> None:
        """Set the options that apply before CONNECT."""
        options = self.context.options
        link.options = link_options(
            True, True, True, False, False, options.max_payload, least(options.max_subscriptions)
        )

    def _be_ready(self, required: bool) -> None:
        context = self.context
        if self.closed_state is not None:
            return
        if required:
            self.await_step(context.options.authorization.timeout)
        else:
            # The client may never send CONNECT, so it needs its identity now.
            if (fault := context.accounts.register(self, ANONYMOUS)) is None:
                self.identity = ANONYMOUS
            elif isinstance(fault, AuthorizationViolation) and self.link is not None:
                # The default permissions need a user, which omitting CONNECT must not avoid.
                self.link.awaiting_connect = True
            if context.admission is not None and self.link is not None:
                # or a client could avoid the hooks by omitting CONNECT
                self.link.awaiting_connect = True
        keepalive.plan_first_ping(self)

    def ping_postponed(self) -> float:
        """Send no PING during a login: nats-py would take it for the answer, even after a wrong
        password. Delay the first PING to a client that need not send CONNECT until
        ``ping_interval`` has passed.

        Almost all clients send CONNECT at once. So each connection begins with the deadline that
        CONNECT would set, and an early CONNECT does not change it.
        """
        # A login ends with the PONG for the client's first PING, which may wait in paused input.
        if self.paused & self.AUTHENTICATING or (self.paused and not self.first_pong):
            return self.kind.first_ping
        if self.auth_deadline is not None and not self.connect_seen:
            return self.kind.first_ping
        if self.connect_seen:
            return 0.0
        interval = self.context.options.ping_interval
        return min(self.start + interval - self.context.wall(), interval)

    # the events of the link (ILinkHandler)

    def connect_received(self, argument: bytes) -> None:
        """Process CONNECT: steps 1 to 4, and the others if the authenticators decide at once."""
        context, link = self.context, self.link
        assert link is not None
        self.step_completed()
        self.last_connect = context.wall()
        elapsed = self.last_connect - self.start
        self.rtt = max(elapsed, keepalive.SHORTEST_RTT)
        if self.connect_seen or not 0 <= elapsed <= _LATE:
            keepalive.plan_first_ping(self)
        try:
            self.connect = self.read_connect(argument)
        except ConnectError as error:
            self.fault(MalformedArguments(str(error)))
            return
        first = not self.connect_seen
        self.connect_seen = True
        link.awaiting_connect = False
        if first:
            link.announce_first_ping = True
        else:
            self.reset_identity()
        authenticate(self, self._decided)
        if self.authenticating is not None:
            watch_login(self, len(b"CONNECT \r\nPING\r\n") + len(argument))

    def operation_before_connect(self) -> bool:
        """Handle an operation before CONNECT; return whether the client became the
        ``no_auth_user``, or may stay anonymous."""
        if self.identity is ANONYMOUS and not self.context.required:
            return self._register(ANONYMOUS)
        if not self.context.options.no_auth_user or self.connect_seen:
            return False
        self.step_completed()
        self.connect_seen = True
        authenticate(self, self._decided_without_connect)
        if self.authenticating is not None:
            # The input is paused; the operation is processed after the answer of the authenticator.
            return True
        return self.named and self.closed_state is None

    def authenticator(self) -> IAuthenticator:
        """The authenticators of the server."""
        return self.context.authenticator

    def call_authenticator(self) -> Any:
        """Call the authenticators, unless all clients have the same identity."""
        context = self.context
        if not context.options.no_auth_user:
            identity = context.policy().common_identity
            if identity is not None:
                return identity
        return call_authenticators(context, self.attempt())

    def attempt(self) -> ConnectionAttempt:
        """What authenticators know about the client."""
        tls = self.tls
        return ConnectionAttempt(
            connect=self.connect.fields(),
            peer=self.address(),
            connection_type=self.connection_type,
            nonce=self.nonce,
            tls_certificate=self.certificate(),
            tls_chain=tls.verified_chain,
            tls_version=tls.version,
            tls_cipher=tls.cipher_suite,
            host=self.host,
            cid=self.cid,
            start=self.start,
            # CONNECT removes the identity
            connected=self.is_authenticated,
        )

    def close_after_error(self) -> None:
        """Close the connection after an error in this server."""
        self.fault(AuthorizationViolation("CONNECT could not be processed"))

    def _decided_without_connect(
        self, identity: Identity | None, fault: ClientFault | None
    ) -> None:
        """Perform steps 5 and 7. The router handles an immediate refusal."""
        if identity is not None:
            if self._register(identity):
                self._announce()
        elif self.link is not None and not self.link.awaiting_connect:
            self._refuse(fault or AuthorizationViolation())

    def _decided(self, identity: Identity | None, fault: ClientFault | None) -> None:
        """Perform steps 5 to 9."""
        connect, link = self.connect, self.link
        assert link is not None
        if identity is None:
            self._refuse(fault or AuthorizationViolation())
            return
        if connect.new_account or connect.account:
            self._refuse(AuthorizationViolation())
            return
        if not self._register(identity):
            return
        self._announce()
        if self.closed_state is not None:
            return
        if self.paused & self.AUTHENTICATING:
            # A verbose client sends its PING only after +OK, and expects PONG as the next line.
            keepalive.plan_first_ping(self)
        if connect.protocol not in (0, _ASYNC_INFO):
            self.fault(InvalidClientProtocol())
        elif connect.no_responders and not link.options.headers:
            self.fault(NoRespondersNeedsHeaders())
        elif connect.verbose:
            self.send(b"+OK\r\n")
            if link.trace:
                self.traced("out", "OK", b"")

    def _register(self, identity: Identity) -> bool:
        admission, link = self.context.admission, self.link
        fault = None
        if admission is not None and link is not None:
            fault = admission.connecting(link, identity)
        if fault is None:
            fault = self.apply_identity(identity)
        if fault is not None:
            self._refuse(fault)
            return False
        self.named = True
        self.apply_options()
        return self.closed_state is None

    def _refuse(self, fault: ClientFault) -> None:
        """Notify the client and the observer."""
        self.fault(fault)
        observer = self.context.observer
        if observer is not None and not isinstance(fault, AuthorizationViolation):
            # :meth:`refused` notifies the observer of these errors
            observer.client_refused(self, fault)

    def _announce(self) -> None:
        observer = self.context.observer
        if observer is not None:
            self.announced = True
            observer.client_connected(self)

    def info_received(self, argument: bytes) -> None:
        """Ignore INFO of a client, but close the connection if it is invalid."""
        try:
            decode_json_object(argument)
        except ConnectError as error:
            self.fault(MalformedArguments(str(error)))

    def first_ping_received(self) -> None:
        """Answer the first PING that follows CONNECT, or, in one of several workers, any PING."""
        synchronize = self.context.synchronize
        if synchronize is None or synchronize(self._synchronized):
            self._answer_ping()
        else:
            self.pause_input(self.SYNCHRONIZING)

    def ping(self) -> int:
        """Send a PING that is no keepalive; return the value of ``pongs`` after its answer."""
        self.pings += 1
        self.send(b"PING\r\n")
        return self.pings + self.pings_out

    def pong_received(self) -> None:
        """Count a PONG. For the keepalive, one answers all PINGs."""
        self.pings += self.pings_out
        self.pongs = min(self.pongs + 1, self.pings)
        super().pong_received()

    def _synchronized(self) -> None:
        """Answer a PING that had to wait for other workers."""
        if self.closed_state is None:
            self._answer_ping()
            self.resume_input(self.SYNCHRONIZING)

    def _answer_ping(self) -> None:
        """Send PONG, after the first one also INFO with the account."""
        link = self.link
        if link is None:
            return
        link.write(b"PONG\r\n")
        if not self.first_pong:
            self.first_pong = True
            if self.connect.protocol >= _ASYNC_INFO:
                link.write(self._info(connect_info=True))
        link.announce_first_ping = self.context.synchronize is not None

    def stall(self, seconds: float) -> None:
        """Slow down the client, because a subscriber to its messages is too slow."""
        self.table.totals.stalls += 1
        if self.closed_state is None:
            self._pause().last(seconds)

    def slow_down(self, queue: Bottleneck, size: int, account: str, pattern: bytes) -> None:
        """Pause the client if it has added to a full queue."""
        if self.closed_state is None and queue.fill() > FULL:
            self._pause().add(queue.fill, size)
            self.context.overloads.slowed(queue, self)
            # The router reads a megabyte at once from a plain socket, so a few clients could fill
            # the rest of the queue. Other transports read less, and may have read their end.
            if self.native and not self.tls.version:
                self.pause_input(self.QUEUE_FULL)

    def _pause(self) -> Pause:
        pauses = self.table.pauses
        if self.cid not in pauses:
            pauses[self.cid] = Pause(self.context.deadlines, self._pause_ended)
            self.table.totals.publisher_pauses += 1
            self.pause_input(self.STALLED)
        return pauses[self.cid]

    def _pause_ended(self, seconds: float) -> None:
        del self.table.pauses[self.cid]
        self.table.totals.publisher_pause_seconds += seconds
        self.resume_input(self.STALLED)
        # last, since the stored input may begin the next pause
        self.resume_input(self.QUEUE_FULL)

    def hold(self, seconds: float) -> None:
        """Process no input of the client for that long, including input that was read already."""
        if not self.paused & self.HELD and self.closed_state is None:
            self.pause_input(self.HELD)
            self.context.deadlines.add(seconds, _hold_over, self)

    # sending

    def send(self, data: bytes) -> None:
        """Append protocol bytes to the pending output, which is flushed at the end of the turn."""
        if self.link is not None:
            self.link.write(data)
        else:
            self.transmit(data)

    def send_now(self, data: bytes) -> None:
        """Send protocol bytes outside of a read, and flush."""
        self.send(data)
        if self.link is not None:
            self.link.flush()

    def send_async_info(self, *, ldm: bool = False) -> bool:
        """Send INFO if the client supports it at any time; return whether it does."""
        if (
            self.closed_state is not None
            or not self.first_pong
            or self.connect.protocol < _ASYNC_INFO
        ):
            return False
        self.send_now(self._info(ldm=ldm))
        return True

    def _info(self, *, connect_info: bool = False, ldm: bool = False) -> bytes:
        link, info = self.link, self.context.info
        assert link is not None
        # The information about TLS in the first INFO remains valid for an in-process client.
        inside = self.connection_type is ConnectionType.IN_PROCESS
        optional = inside and info.info.tls_required and not self.tls_first
        return info.render(
            self.cid,
            self.host,
            link.options.max_payload,
            tls_required=False if optional else None,
            tls_available=True if optional else None,
            ldm=ldm,
            connect_info=connect_info,
            remote_account=link.account if connect_info else "",
            acc_is_sys=connect_info and link.account == self.context.system_account,
        )


def _hold_over(client: ClientProtocol) -> None:
    client.resume_input(client.HELD)
