"""The contracts between a connection, its server and the modules of this package."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable
    from random import Random

    from twisted.logger import LogLevel

    from pubsub.config.options import Options
    from pubsub.connection.deadlines import Deadline, Deadlines
    from pubsub.connection.handshake_settings import TlsDetails
    from pubsub.connection.kinds import ConnectionKind
    from pubsub.connection.rate_limited_log import RateLimitedLog
    from pubsub.errors import ClientFault, ClosedState
    from pubsub.health.overloads import Overloads
    from pubsub.interfaces import ILink, IRouter

__all__ = [
    "BlockableConnection",
    "PingedConnection",
    "ServerContext",
    "TabledConnection",
    "IPreambleDriver",
]


class ServerContext(Protocol):
    """The parts of the server that its connections of one kind use."""

    @property
    def options(self) -> Options:
        """The options of the whole server; a reload replaces them."""

    @property
    def router(self) -> IRouter:
        """The router, which contains the links of the connections."""

    @property
    def deadlines(self) -> Deadlines:
        """The deadlines of the connections."""

    @property
    def next_cid(self) -> Callable[[], int]:
        """Returns a new connection id."""

    @property
    def faults(self) -> RateLimitedLog:
        """The log of errors and events that peers cause."""

    @property
    def overloads(self) -> Overloads:
        """Reports what slows down publishers."""

    @property
    def tls_details(self) -> Callable[[Any], TlsDetails]:
        """Returns the result of the TLS handshake on a transport."""

    @property
    def wall(self) -> Callable[[], float]:
        """Returns epoch seconds, comparable with ``ILink.last_input``."""

    @property
    def monotonic(self) -> Callable[[], float]:
        """Returns seconds for measuring intervals, comparable with ``ILink.blocked_since``."""

    @property
    def random(self) -> Random:
        """A source of random delays, which spread events that would otherwise coincide."""


class PingedConnection(Protocol):
    """The parts of a connection that :mod:`pubsub.connection.keepalive` uses."""

    closed_state: ClosedState | None
    link: ILink | None
    #: the deadline of the next PING
    ping_deadline: Deadline | None
    #: time of the last PING, by ``ServerContext.monotonic``
    ping_sent: float
    #: PINGs without an answer
    pings_out: int
    #: round-trip time in seconds, 0.0 before the first measurement
    rtt: float

    @property
    def kind(self) -> ConnectionKind:
        """The constants of this kind of connection."""

    @property
    def context(self) -> ServerContext:
        """The server of the connection."""

    def is_transferring(self, seconds: float) -> bool:
        """Whether the traffic of the last seconds excuses missing PONGs."""

    def ping_options(self) -> tuple[float, int]:
        """``ping_interval`` and ``ping_max`` for this kind."""

    def ping_postponed(self) -> float:
        """Seconds for which no PING may be sent yet."""

    def debug(self, text: str) -> None:
        """Log a line about the connection if ``debug`` is on."""

    def traced(self, direction: str, operation: str, argument: bytes) -> None:
        """Log a protocol line."""

    def fault(self, fault: ClientFault) -> None:
        """Send an error to the peer, and close the connection if the error requires it."""


class BlockableConnection(Protocol):
    """The parts of a connection that :mod:`pubsub.connection.write_deadline` uses."""

    @property
    def link(self) -> ILink | None:
        """The link that may be blocked."""

    def blocked_too_long(self, limit: float) -> None:
        """Close the connection: its peer has accepted no data for ``limit`` seconds."""


class TabledConnection(BlockableConnection, Protocol):
    """The parts of a connection that :mod:`pubsub.connection.table` uses."""

    cid: int

    def close(self, state: ClosedState) -> None:
        """Close the connection for this reason."""


class IPreambleDriver(Protocol):
    """The actions of a :class:`Preamble`, implemented by the connection that owns it."""

    def send_info(self, tls_required: bool | None, client_ip: bool) -> None:
        """Send INFO.

        :param tls_required: True: ``tls_required``; False: not required but ``tls_available``
            (in-process clients); ``None``: according to the options.
        :param client_ip: whether INFO may contain ``client_ip``. The first INFO behind a proxy must
            not, since that would be the proxy's address.
        """

    def start_tls(self, pending: bytes) -> None:
        """Start TLS as the server's side; ``pending`` is input that was read already.

        Afterwards, call :meth:`Preamble.handshake_completed` or :meth:`Preamble.connection_lost`.
        """

    def peer_known(self, host: str, port: int) -> None:
        """Store the client's address from the PROXY header."""

    def ready(self, rest: bytes) -> None:
        """Begin the client's protocol; ``rest`` is input that was read already.

        The deadlines for CONNECT and PING start now.
        """

    def failed(
        self, fault: ClientFault | None, state: ClosedState, log: str, level: LogLevel
    ) -> None:
        """Send ``fault`` if there is one, log ``log`` unless it is ``""``, and close the
        connection.

        Called at most once, also when the connection was lost, and never after ``ready``.
        """

    def debug(self, text: str) -> None:
        """Write a line to the debug log."""
