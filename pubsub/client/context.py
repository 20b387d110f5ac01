"""The state that all clients of one server share."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from random import Random
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from pubsub.accounts.registry import Accounts
from pubsub.accounts.users import Users
from pubsub.client.reauthentication import Reauthentication
from pubsub.client.registry import Registry
from pubsub.config.complete import IMPLIED_USER
from pubsub.config.options import Options
from pubsub.connection.deadlines import Deadlines
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.connection.tls_refusal import ChainRefusal, no_chain_refusal
from pubsub.interfaces import (
    ClientPolicy,
    IAuthenticator,
    IClientObserver,
    IConnectionHook,
    Identity,
    IRouter,
    LinkOptions,
)
from pubsub.steps import Slices
from pubsub.wire.info import InfoRenderer

if TYPE_CHECKING:
    from pubsub.client.grant_probes import GrantProbe
    from pubsub.health.overloads import Overloads

__all__ = ["ClientContext", "link_options"]


@lru_cache(maxsize=256)
def link_options(
    verbose: bool,
    pedantic: bool,
    echo: bool,
    headers: bool,
    no_responders: bool,
    max_payload: int,
    max_subscriptions: int,
) -> LinkOptions:
    """Return link options; connections with the same options share one object."""
    return LinkOptions(
        verbose, pedantic, echo, headers, no_responders, max_payload, max_subscriptions
    )


def _no_tls(transport: Any, protocol: Any, pending: bytes) -> None:
    raise RuntimeError("this server was built without TLS")


def _no_details(transport: Any) -> TlsDetails:
    return TlsDetails()


@dataclass(eq=False)
class ClientContext:
    """The parts of the server that its clients use. ``pubsub.server`` creates it.

    A reload assigns ``options``, ``authenticator`` and ``info``; then
    :mod:`pubsub.client.reload` applies them to the connected clients.
    """

    options: Options
    router: IRouter
    clock: IReactorTime
    authenticator: IAuthenticator
    info: InfoRenderer
    #: starts TLS as the server's side: ``start_tls(transport, protocol, pending)``; ``pending`` are
    #: bytes of the handshake that were read already
    start_tls: Callable[[Any, Any, bytes], None] = _no_tls
    #: returns the result of the handshake on a transport
    tls_details: Callable[[Any], TlsDetails] = _no_details
    chain_refusal: ChainRefusal = no_chain_refusal
    #: checks the certificate of the other side with OCSP: see :mod:`pubsub.parts.ocsp`; ``None`` if
    #: no ``tls`` block requires it
    check_peer: Callable[..., Deferred[str]] | None = None
    #: the same for a server of this cluster or of another one; ``None`` without stapling for them
    check_server: Callable[..., Deferred[str]] | None = None
    #: returns whether a TLS handshake may start now (``connection_rate_limit``), ``None`` for no
    #: limit
    allow_handshake: Callable[[], bool] | None = None
    #: returns a nonce for INFO, ``""`` for none; called once for each connection
    nonce: Callable[[], str] = str
    #: returns epoch seconds, for display and for comparison with ``ILink.last_input``
    wall: Callable[[], float] = time.time
    #: returns seconds that are comparable with ``ILink.blocked_since``
    monotonic: Callable[[], float] = time.monotonic
    #: random delays for the first PINGs
    random: Random = field(default_factory=Random)
    #: the name of the system account in INFO, ``""`` without one
    system_account: str = "$SYS"
    #: the accounts and their clients; by default $G and the system account
    accounts: Accounts = None  # type: ignore[assignment]
    #: the configured users; the clients of a removed user are closed
    users: Users = field(default_factory=Users)
    #: notified of every client that is accepted, refused or disconnected
    observer: IClientObserver | None = None
    #: called for every authenticated client before it is accepted
    admission: IConnectionHook | None = None
    #: returns the clusters that this one has gateways to, the nearest first, see request_info
    alternates: Callable[[], Sequence[str]] = tuple
    #: each ``host:port`` of this server for clients over WebSocket
    websocket_urls: tuple[str, ...] = ()
    #: a reload is changing accounts and users; afterwards, each client is checked once
    reloading: bool = False
    deadlines: Deadlines = field(init=False)
    slices: Slices = field(init=False)
    reauthentication: Reauthentication = field(init=False)
    #: returns whether the other workers have processed everything that this one has sent them; if
    #: not, calls the function later, when they have; ``None`` without workers
    synchronize: Callable[[Callable[[], None]], bool] | None = None
    #: creates the registry: ``(context, max_closed_clients)``
    create_registry: Callable[[Any, int], Registry] = Registry
    #: returns the IP addresses on which the server accepts clients now
    listening_hosts: Callable[[], Sequence[str]] = tuple
    #: ``(account, domain)``: whether a leaf node link takes all MQTT messages to that domain
    leads_to_sessions: Callable[[str, str], bool] = lambda account, domain: False
    #: the log of errors and events that clients cause
    faults: RateLimitedLog = field(init=False)
    registry: Registry = field(init=False)
    #: by account, for those whose restricted users have used the JetStream of other servers
    grant_probes: dict[str, GrantProbe] = field(init=False, default_factory=dict)

    def __post_init__(self) -> None:
        if self.accounts is None:
            self.accounts = Accounts(
                self.router, self.clock, system_account=self.system_account, wall=self.wall
            )
        self.deadlines = Deadlines(self.clock)
        self.slices = Slices(self.clock)
        self.reauthentication = Reauthentication(
            self.deadlines, self.users.find, self._has_services, self.router.flush
        )
        self.faults = RateLimitedLog(self.clock.seconds)
        self.registry = self.create_registry(self, self.options.max_closed_clients)

    def _has_services(self) -> bool:
        block = self.options.authorization
        return bool(block.plugin or block.plugins or block.auth_callout)

    @property
    def next_cid(self) -> Callable[[], int]:
        """Return a new id for a connection of any kind."""
        return self.registry.next_cid

    @property
    def overloads(self) -> Overloads:
        """Reports what slows down publishers."""
        return self.registry.overloads

    @property
    def credentials_optional(self) -> bool:
        """Whether the first INFO says that clients need no credentials although there are users.

        As in nats-server, this is the case if ``no_auth_user`` is configured, but not if it is
        implied because only the system account has users.
        """
        return self.options.no_auth_user not in ("", IMPLIED_USER)

    @property
    def required(self) -> bool:
        """Whether clients must begin with CONNECT: an authenticator needs credentials, or the
        configuration has users. If a program removes the last user, the server still requires
        credentials.
        """
        return bool(self.authenticator.required or self.options.users)

    def policy(self) -> ClientPolicy:
        """The current requirements of the authenticators for every client."""
        policy: Callable[[], ClientPolicy] | None = getattr(self.authenticator, "policy", None)
        if policy is not None:
            return policy()
        authenticator = self.authenticator
        common: Identity | None = getattr(authenticator, "common_identity", None)
        return ClientPolicy(
            authenticator.required, getattr(authenticator, "needs_nonce", False), common
        )
