"""The base class of all connections: clients, routes, gateways and leaf nodes.

A connection passes through these states and never returns to an earlier one::

    handshake ──▶ attached ──▶ closed ──▶ lost
        │                        ▲
        └────────────────────────┘

* handshake: the connection begins with TLS or a PROXY header;
* attached: the connection has a link in the router, which reads and writes the socket itself if
  possible;
* closed: the connection has a reason for its end. It reads nothing more, but may still send its
  last output;
* lost: the transport is closed.

There may be tens of thousands of connections: an idle one consists only of this object, its link
and its transport.

This is one file because Twisted and the router call one object for all events of a connection.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import IHandshakeListener, IPushProducer
from twisted.internet.protocol import Protocol, connectionDone
from twisted.logger import Logger, LogLevel
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.connection import keepalive, tracing
from pubsub.connection.backpressure import PROGRESS_TIMEOUT
from pubsub.connection.closing import WITHOUT_FLUSH, hang_up
from pubsub.connection.congestion import Congestion
from pubsub.connection.handshake_settings import TlsDetails, loss_text
from pubsub.errors import (
    AuthenticationTimeout,
    AuthorizationViolation,
    ClientFault,
    ClosedState,
    UserAuthenticationExpired,
)
from pubsub.health.overloads import Bottleneck
from pubsub.interfaces import ILink, ILinkHandler, IMessageTrace, PeerKind

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from pubsub.connection.deadlines import Deadline
    from pubsub.connection.handshake import Preamble
    from pubsub.connection.interfaces import ServerContext
    from pubsub.connection.kinds import ConnectionKind
    from pubsub.connection.table import ConnectionTable

__all__ = ["Connection"]

_NO_TLS = TlsDetails()

# shared, to save memory: connections do not need one each
_log = Logger()


def _authentication_timeout(connection: Connection) -> None:
    connection.auth_deadline = None
    connection.fault(AuthenticationTimeout())


def _expired(connection: Connection) -> None:
    connection.auth_deadline = None
    connection.fault(UserAuthenticationExpired())


def _linger_over(connection: Connection) -> None:
    connection.linger_deadline = None
    connection.abort()


@implementer(ILinkHandler, IPushProducer, IHandshakeListener)
class Connection(Protocol):
    """One connection. Each kind of connection is a subclass.

    :param context: the parts of the server that connections of this kind use.
    :param table: the connections of this kind.
    :ivar cid: the connection's id.
    :ivar link: the router's part of the connection, ``None`` during the handshake.
    :ivar preamble: the handshake of a connection that this server accepted, ``None`` when it is
        complete.
    :ivar native: the router reads and writes the socket.
    :ivar auth_deadline: the deadline of the peer's next step, such as CONNECT; later, the expiry of
        its credentials.
    :ivar rtt: the round-trip time in seconds, 0.0 before the first measurement.
    :ivar closed_state: why the connection ended, ``None`` while it is open.
    """

    # The base class of Twisted has a __dict__, which takes no memory while it is empty. So all
    # attributes have slots.
    __slots__ = (
        "auth_deadline",
        "cid",
        "closed_state",
        "congestion",
        "connected",
        "context",
        "factory",
        "host",
        "linger_deadline",
        "link",
        "native",
        "paused",
        "ping_deadline",
        "ping_sent",
        "pings_out",
        "port",
        "preamble",
        "rtt",
        "start",
        "table",
        "tls",
        "transport",
    )

    kind: ClassVar[ConnectionKind]

    #: reasons for not reading, bits of ``paused``
    AUTHENTICATING = 1
    STALLED = 2
    HELD = 4
    SYNCHRONIZING = 8
    BUSY = 16
    CHANGING_TRANSPORT = 32
    # MQTT uses the bits in between
    QUEUE_FULL = 256
    #: For these reasons, input that was read already is not processed either.
    _UNSERVED = AUTHENTICATING | HELD | SYNCHRONIZING | CHANGING_TRANSPORT | QUEUE_FULL

    context: ServerContext
    table: ConnectionTable[Any]
    transport: Any
    link: ILink | None

    def __init__(self, context: ServerContext, table: ConnectionTable[Any]) -> None:
        self.context = context
        self.table = table
        self.connected = 0
        self.transport = None
        self.factory = None
        self.cid = 0
        self.host = ""
        self.port = 0
        self.start = 0.0
        self.link = None
        self.native = False
        self.paused = 0
        self.preamble: Preamble | None = None
        self.tls: TlsDetails = _NO_TLS
        self.congestion: Congestion | None = None
        self.rtt = 0.0
        self.ping_sent = keepalive.NEVER
        self.pings_out = 0
        self.auth_deadline: Deadline | None = None
        self.ping_deadline: Deadline | None = None
        self.linger_deadline: Deadline | None = None
        self.closed_state: ClosedState | None = None

    # methods that the subclasses define

    def begin(self) -> None:
        """Start the protocol on a new connection: send INFO, wait for it, or begin TLS."""
        raise NotImplementedError

    def tls_refusal(self) -> str:
        """Return why the current TLS options would refuse the peer, ``""`` if they accept it."""
        raise NotImplementedError

    def ping_options(self) -> tuple[float, int]:
        """Return the seconds between two PINGs, and how many may remain without an answer."""
        options = self.context.options
        return options.ping_interval, options.ping_max

    def ping_postponed(self) -> float:
        """Return the seconds for which no PING may be sent yet."""
        return 0.0

    def is_transferring(self, seconds: float) -> bool:
        """Whether the traffic of the last seconds excuses missing PONGs."""
        return False

    def describe_fault(self, fault: ClientFault) -> tuple[LogLevel, str]:
        """The log line for an error of the peer."""
        return LogLevel.error, fault.detail or fault.wire

    def refused(self, fault: AuthorizationViolation) -> None:
        """Notify the observers that the peer was refused."""

    def leave(self, state: ClosedState) -> None:
        """Remove the closed connection from the tables, and notify the observers."""
        raise NotImplementedError

    # start and end

    def connectionMade(self) -> None:
        """Store the peer's address and begin (Twisted's Protocol)."""
        context, table = self.context, self.table
        table.arrived()
        self.cid = context.next_cid()
        self.start = context.wall()
        if not self.host:
            # the factory did not set the address
            peer = self.transport.getPeer()
            self.host, self.port = getattr(peer, "host", ""), getattr(peer, "port", 0)
        if table.closing:
            self.closed_state = ClosedState.SERVER_SHUTDOWN
            self.abort()
        else:
            self.begin()

    def attach(self, account: str, *, awaiting_connect: bool) -> None:
        """Create the link, and let the router take over the socket if possible.

        :param awaiting_connect: the peer has to send CONNECT first.
        """
        context = self.context
        link = context.router.attach(self, self.kind.peer, self.cid, account)
        self.link = link
        self.configure_link(link)
        link.awaiting_connect = awaiting_connect
        link.trace = context.options.trace or context.options.trace_verbose
        native_link = getattr(self.transport, "native_link", None)
        self.native = native_link is not None and bool(native_link(link))
        if not self.native:
            # keeps the transport's buffer small, so that the link counts the pending output
            self.transport.registerProducer(self, True)

    def configure_link(self, link: ILink) -> None:
        """Set the options of a new link."""
        raise NotImplementedError

    def dataReceived(self, data: bytes) -> None:
        """Process bytes from a transport that the router does not read itself."""
        if self.link is not None:
            self.link.feed(data)
            self.context.router.flush()
        elif self.preamble is not None:
            self.preamble.data_received(data)

    def handshakeCompleted(self) -> None:
        """Continue after the TLS handshake (IHandshakeListener)."""
        if self.preamble is not None:
            self.preamble.handshake_completed(self.context.tls_details(self.transport))

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Clean up after the transport was closed by either side (Twisted's Protocol)."""
        self.connected = 0
        if self.closed_state is None and self.preamble is not None:
            self.preamble.connection_lost(reason)
        if self.closed_state is None:
            self.interrupted(reason)
        if self.linger_deadline is not None:
            self.context.deadlines.cancel(self.linger_deadline)
            self.linger_deadline = None
        self.preamble = None
        # The connection and its link refer to each other: this breaks the cycle, so that they are
        # freed without the garbage collector.
        self.link = self.congestion = None
        self.table.lost()

    def failed(
        self, fault: ClientFault | None, state: ClosedState, log: str, level: LogLevel
    ) -> None:
        """Close an accepted connection whose handshake failed (IPreambleDriver)."""
        if log:
            self.log(level, log.replace("TLS handshake", self.kind.tls_handshake, 1))
        if fault is not None:
            self.fault(fault)
        self.close(state)

    def interrupted(self, reason: Failure) -> None:
        """Close the connection after its transport was lost unexpectedly."""
        if isinstance(reason.value, ConnectionDone):
            self.close(ClosedState.CLIENT_CLOSED)
        elif self.tls.version and "certificate" in (alert := loss_text(reason)):
            # In TLS 1.3, the peer refuses our certificate after our side of the handshake.
            self.fail_tls(alert)
        else:
            self.close(ClosedState.READ_ERROR)

    def fail_tls(self, reason: str) -> None:
        """Log why the TLS handshake has failed, and close."""
        self.log(LogLevel.error, f"{self.kind.tls_handshake} error: {reason}")
        self.close(ClosedState.TLS_HANDSHAKE_ERROR)

    def check_tls(self) -> bool:
        """Close the connection if the current TLS options would refuse it; return whether it stays
        open.

        This is checked after each handshake, which may have begun before a reload, and after each
        reload.
        """
        refusal = self.tls_refusal()
        if refusal:
            self.fail_tls(refusal)
        return not refusal

    # deadlines of the handshake and of credentials

    def await_step(
        self, seconds: float, too_late: Callable[[Any], None] = _authentication_timeout
    ) -> None:
        """Call ``too_late(self)`` unless the peer takes the next step, such as CONNECT, in time."""
        self.step_completed()
        self.auth_deadline = self.context.deadlines.add(seconds, too_late, self)

    def step_completed(self) -> None:
        """Cancel the deadline of :meth:`await_step`, because the peer has taken the step."""
        if self.auth_deadline is not None:
            self.context.deadlines.cancel(self.auth_deadline)
            self.auth_deadline = None

    def expire_at(self, when: float) -> None:
        """Close the connection at ``when`` (epoch seconds; 0.0 for never)."""
        self.step_completed()
        if when:
            self.await_step(max(0.0, when - self.context.wall()), _expired)

    # the events of the link (ILinkHandler)

    def connect_received(self, argument: bytes) -> None:
        """Process CONNECT."""
        raise NotImplementedError

    def info_received(self, argument: bytes) -> None:
        """Process INFO."""
        raise NotImplementedError

    def interest_received(self, verb: bytes, argument: bytes) -> None:
        """Ignore the line: only servers propagate interest."""

    def interest_missing(self, account: str, subject: bytes) -> None:
        """Do nothing: only gateways send messages without interest."""

    def error_received(self, argument: bytes) -> None:
        """Log an -ERR of the peer, and close."""
        text = argument.decode("utf-8", "backslashreplace")
        self.log(LogLevel.error, f"{self.kind.noun.capitalize()} Error {text}")
        self.close(ClosedState.PARSE_ERROR)

    def operation_before_connect(self) -> bool:
        """Refuse an operation that the peer sent before CONNECT."""
        return False

    def first_ping_received(self) -> None:
        """Do nothing: only clients receive INFO after their first PING."""

    def pong_received(self) -> None:
        """Process PONG."""
        keepalive.pong_received(self)

    def fault(self, fault: ClientFault) -> None:
        """Log an error of the peer, send it to the peer, and close if the error requires it."""
        if self.closed_state is not None:
            return
        self.log(*self.describe_fault(fault))
        self.table.count(fault)
        data = fault.to_bytes()
        if data:
            if self.link is not None and self.link.trace:
                self.traced("out", "-ERR", fault.wire.encode("utf-8", "surrogateescape"))
            self.send(data)
        if fault.closed_state is not None:
            self.close(fault.closed_state)
        if isinstance(fault, AuthorizationViolation) and fault.wire:
            # last, so that the peer does not receive messages that observers publish about it
            self.refused(fault)

    def blocked_too_long(self, limit: float) -> None:
        """Close the connection, because the peer has accepted no data for ``limit`` seconds."""
        link = self.link
        # A peer that has not sent CONNECT does not count as a consumer, as in nats-server.
        if link is not None and not link.awaiting_connect:
            self.table.slow_consumers += 1
            self.log(
                LogLevel.info,
                f"Slow Consumer Detected: WriteDeadline of {limit:g}s exceeded with"
                f" {link.pending_bytes} total bytes.",
            )
        self.close(ClosedState.SLOW_CONSUMER_WRITE_DEADLINE)

    def transmit(self, data: bytes) -> None:
        """Write output to a transport that the router does not write to itself."""
        transport = self.transport
        # only our own transports have write_now
        getattr(transport, "write_now", transport.write)(data)

    def stall(self, seconds: float) -> None:
        """Do nothing: only clients are slowed down, since a server also forwards messages of
        others."""

    def publisher_stalled(self, publisher: object) -> None:
        """Report that the output is the reason for a call of the publisher's :meth:`stall`."""
        self.context.overloads.slowed(self.output(), publisher)

    def queue_grew(
        self, publisher: object, size: int, account: str, pattern: bytes, subject: bytes
    ) -> None:
        """Slow down a publisher that has added ``size`` bytes to the output, if that is full.

        :param publisher: the handler of its link.
        :param pattern: the subject of the subscription in ``account``.
        :param subject: for a server, the subject with which it gets the last message.
        """
        if isinstance(publisher, Connection):
            publisher.slow_down(self.output(), size, account, pattern)

    def output(self) -> Bottleneck:
        """The queue of the pending output."""
        is_client = self.kind.peer == PeerKind.CLIENT
        is_local = is_client and not self.context.options.stall_remote_publishers
        return Bottleneck(self.fill, self.describe_peer, is_local)

    def describe_peer(self) -> str:
        """The kind and the label of the connection, for a warning."""
        return f"the {self.kind.noun} {self.label()}"

    def fill(self) -> float:
        """The pending output as a share of ``max_pending``; 0 if the peer makes no progress."""
        link, context = self.link, self.context
        if link is None or link.closed:
            return 0.0
        if link.blocked_since and context.monotonic() - link.blocked_since > PROGRESS_TIMEOUT:
            return 0.0
        return float(link.pending_bytes / max(context.router.settings.max_pending, 1))

    def slow_down(self, queue: Bottleneck, size: int, account: str, pattern: bytes) -> None:
        """Handle a report that the peer has added to a queue; see :meth:`queue_grew`."""

    def delivery_congested(self, account: str, inbox: bytes, reply: bytes) -> None:
        """Slow down the consumer of a delivery that waits behind much other output.

        :param inbox: the subject of a client's subscription, or of the message for a server.
        """
        if self.link is not None:
            self.congestion = self.congestion or Congestion(
                self.context, self.link, self.table.open
            )
            self.congestion.add(account, inbox, reply)

    def throttle(self, on: bool) -> None:
        """Pause reading while the router processes more input than fits in one turn of the
        reactor."""
        if on:
            self.pause_input(self.BUSY)
        else:
            self.resume_input(self.BUSY)

    def peer_name(self) -> str:
        """The name of the other server in message traces."""
        raise NotImplementedError

    def trace_message(self, trace: IMessageTrace, headers: bytes) -> bytes:
        """Do nothing: only SINK links receive traced messages this way."""
        return headers

    def request_info(self, detailed: bool) -> bytes:
        """Return nothing: the server that the requester is connected to adds the header."""
        return b""

    def message_received(
        self, sid: bytes, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> None:
        """Do nothing: only INTERNAL links receive these."""

    def batch_received(self, messages: Sequence[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """Do nothing: only SINK links receive these."""

    def traced(self, direction: str, operation: str, argument: bytes) -> None:
        """Log a line to or from the peer in the trace log."""
        if operation == "MSG_PAYLOAD":
            options = self.context.options
            text = tracing.payload_line(
                direction, argument, options.max_traced_msg_len, options.trace_headers
            )
        else:
            text = tracing.trace_line(direction, operation, argument)
        if text:
            _log.debug("{peer} - {text}", trace=True, peer=self.label(), text=text, cid=self.cid)

    # the producer of the link's output, for a transport that the router does not write to itself

    def pauseProducing(self) -> None:
        """Keep output in the link while the transport's buffer is full."""
        if self.link is not None:
            self.link.pause_output()

    def resumeProducing(self) -> None:
        """Continue sending: the transport's buffer has room again."""
        if self.link is not None:
            self.link.resume_output()

    def stopProducing(self) -> None:
        """Do nothing: the transport is lost, and connectionLost follows."""

    # pausing input

    def pause_input(self, reason: int) -> None:
        """Stop reading until :meth:`resume_input` is called with the same reason."""
        if self.link is not None and reason & self._UNSERVED:
            # Input of a stalled publisher that was read already may still be processed.
            self.link.pause_input()
        if not self.paused:
            self.transport.pauseProducing()
        self.paused |= reason

    def resume_input(self, reason: int) -> None:
        """Remove a reason for not reading."""
        if not self.paused & reason or self.closed_state is not None:
            return
        self.paused &= ~reason
        served = bool(reason & self._UNSERVED) and not self.paused & self._UNSERVED
        if self.link is not None and served:
            self.link.resume_input()
        if not self.paused and self.closed_state is None:
            self.transport.resumeProducing()
        self.context.router.flush()

    # sending

    def send(self, data: bytes) -> None:
        """Append protocol bytes to the pending output, which is flushed soon."""
        if self.link is not None:
            self.link.write(data)
            self.table.flush_soon()
        else:
            self.transmit(data)

    # closing

    def close(self, state: ClosedState) -> None:
        """Close the connection. Further calls have no effect: the first reason counts."""
        if self.closed_state is not None:
            return
        self.closed_state = state
        self.step_completed()
        self.context.deadlines.cancel(self.ping_deadline)
        self.ping_deadline = None
        if self.preamble is not None:
            self.preamble.cancel()
        self.leave(state)
        if not self.connected or state in WITHOUT_FLUSH:
            if self.link is not None:
                self.link.close()
            self.abort()
        else:
            self._close_slowly()

    def abort(self) -> None:
        """Close the transport at once, and discard its pending output."""
        if self.connected:
            self.transport.abortConnection()

    def _close_slowly(self) -> None:
        """Send the pending output before closing, within a time limit."""
        link = self.link
        if link is not None:
            if not self.native:
                # Moves output that was kept in the link to the transport.
                self.transport.unregisterProducer()
                link.resume_output()
            link.flush()
            link.close()
        if self.native:
            self.transport.loseConnection()
        else:
            hang_up(self.transport)
        if not self.connected:
            return
        # Even if the kernel has accepted all output: the transport only closes when it can write
        # again, which never happens if the peer does not read.
        linger = self.kind.linger
        delay = min(linger, self.table.write_deadline() or linger)
        self.linger_deadline = self.context.deadlines.add(delay, _linger_over, self)

    # description

    def address(self) -> str:
        """``127.0.0.1:1234``, ``[::1]:1234``; ``pipe`` without an address."""
        host = self.host
        if not host:
            return "pipe"
        return f"[{host}]:{self.port}" if ":" in host else f"{host}:{self.port}"

    def label(self) -> str:
        """The prefix of its log lines. Computed on demand, since most connections are never
        logged."""
        return f"{self.address()} - {self.kind.id_tag}:{self.cid}"

    def certificate(self) -> bytes:
        """The certificate that the peer presented, as DER; ``b""`` without one."""
        shown = self.tls.peer_certificates
        return shown[0].der if shown else b""

    def log(self, level: LogLevel, text: str, *, once: bool = False) -> None:
        """Log a line about the connection, unless the rate limit is exceeded.

        Debug lines are not limited; they cost nothing if ``debug`` is off.

        :param once: the peer can cause only one line of this kind.
        """
        if level is LogLevel.debug:
            admitted = self.context.options.debug
        else:
            admitted = self.context.faults.admits(self.cid, once=once)
        if admitted:
            _log.emit(level, "{peer} - {text}", peer=self.label(), text=text, cid=self.cid)

    def debug(self, text: str) -> None:
        """Log a line about the connection if ``debug`` is on."""
        if self.context.options.debug:
            _log.debug("{peer} - {text}", peer=self.label(), text=text, cid=self.cid)
