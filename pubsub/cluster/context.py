"""The parts of the server that routes and gateways use."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING, Any, ClassVar

from pubsub.cluster.strangers import Strangers
from pubsub.config.options import Options, TlsOptions
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.connection.rate_limited_log import SERVER_LINES_PER_SECOND, RateLimitedLog
from pubsub.connection.tls_refusal import ChainRefusal, no_chain_refusal
from pubsub.health.overloads import Overloads

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocolFactory

    from pubsub.cluster.local_interest import LocalInterest
    from pubsub.cluster.relay import MarkerRelay
    from pubsub.connection.deadlines import Deadlines
    from pubsub.interfaces import IRouter

__all__ = ["LinkContext", "no_tls"]


def no_tls(*arguments: Any) -> None:
    """Raise an error: the placeholder for TLS functions if TLS is not configured."""
    raise RuntimeError("this server was built without TLS")


def _no_details(transport: Any) -> TlsDetails:
    return TlsDetails()


def _no_threads(*arguments: Any) -> Any:
    raise RuntimeError("this server has no threads")


@dataclass(eq=False, kw_only=True)
class LinkContext:
    """The parts of the server that routes and gateways use. A reload assigns ``options``."""

    #: the name of these connections in log lines
    KIND: ClassVar[str]

    options: Options
    router: IRouter
    deadlines: Deadlines
    server_id: str
    #: returns the configured name, or the server's id
    server_name: Callable[[], str]
    #: the interest of this server
    interest: LocalInterest
    #: returns a new connection id
    next_cid: Callable[[], int]
    #: ``connect(host, port, factory)``: returns a Deferred that fires with the connected protocol
    #: of ``factory``, or fails; cancelling it ends the attempt
    connect: Callable[[str, int, IProtocolFactory], Deferred[Any]]
    #: starts TLS as the server's side: ``(transport, protocol)``
    serve_tls: Callable[[Any, Any], None] = no_tls
    #: starts TLS as the client's side of a probe: ``(transport, protocol, options, names)``
    probe_tls: Callable[[Any, Any, TlsOptions, tuple[str, ...]], None] = no_tls
    #: returns the hosts of the servers in the configuration, with the addresses of their names
    listed_hosts: Callable[[], Iterable[str]] = tuple
    tls_details: Callable[[Any], TlsDetails] = _no_details
    chain_refusal: ChainRefusal = no_chain_refusal
    #: Twisted's ``deferToThread``
    defer_to_thread: Callable[..., Deferred[Any]] = _no_threads
    #: called when the INFO of another server has identified it, before its first message
    identified: Callable[[], object] = lambda: None
    #: handles signals; ``None`` ignores them
    relay: MarkerRelay | None = None
    #: returns epoch seconds
    wall: Callable[[], float] = time.time
    #: returns seconds that are comparable with ``ILink.blocked_since``
    monotonic: Callable[[], float] = time.monotonic
    #: random delays between attempts to connect
    random: Random = field(default_factory=Random)
    #: the log of errors and events that other servers cause
    faults: RateLimitedLog = field(init=False)
    #: reports what slows down publishers; the server assigns its own
    overloads: Overloads = field(init=False)
    strangers: Strangers = field(init=False)

    def __post_init__(self) -> None:
        self.faults = RateLimitedLog(self.monotonic, self.KIND, SERVER_LINES_PER_SECOND)
        self.overloads = Overloads(self.monotonic)
        self.strangers = Strangers(self.monotonic, lambda: self.listed_hosts())
