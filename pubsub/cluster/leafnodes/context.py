"""The state that the leaf node links of one server share, and the parts of the server that they
use."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from pubsub.accounts.automatic import automatic_imports
from pubsub.accounts.connections import AccountMembers
from pubsub.accounts.exports import encode
from pubsub.accounts.imports import service_spec
from pubsub.client.context import ClientContext
from pubsub.cluster.leafnodes.domains import NO_JETSTREAM, Denied, JetStreamSide, denied
from pubsub.cluster.leafnodes.local_acks import LocalAcks
from pubsub.cluster.leafnodes.propagation import LeafPropagation
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.connection.rate_limited_log import SERVER_LINES_PER_SECOND, RateLimitedLog
from pubsub.connection.tls_refusal import ChainRefusal, no_chain_refusal
from pubsub.errors import ConfigError
from pubsub.router.reserved import COPIES
from pubsub.transport.tcp import round_trip
from pubsub.values.accounts import AccountOptions, ServiceImport, StreamExport
from pubsub.values.addresses import host_port

if TYPE_CHECKING:
    from random import Random

    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocolFactory

    from pubsub.cluster.leafnodes.interfaces import LeafLink
    from pubsub.cluster.local_interest import LocalInterest
    from pubsub.cluster.relay import MarkerRelay
    from pubsub.config.options import LeafNodeOptions, Options, TlsOptions
    from pubsub.connection.deadlines import Deadlines
    from pubsub.health.overloads import Overloads
    from pubsub.interfaces import IAuthenticator, IRouter

__all__ = ["LeafContext", "LeafMembers"]

#: replies mapped by gateways: those of current servers, and those of servers before 2.2
_GATEWAY_REPLIES = (b"$GR.*.>", b"_GR_.>")
#: the mappings of JetStream domains
_NO_TOPICS = ("$JS.", "$KV.", "$OBJ.")


def _no_tls(*arguments: Any) -> None:
    raise RuntimeError("this server was built without TLS for leaf nodes")


def _no_details(transport: Any) -> TlsDetails:
    return TlsDetails()


def _no_gateways(account: str) -> None:
    """Do nothing: the placeholder for a server without gateways."""


def _no_cluster() -> str:
    return ""


class LeafMembers(AccountMembers):
    """The leaf nodes of each account, which have a limit of their own."""

    def limit(self, account: AccountOptions) -> int:
        """Return the maximum number of leaf nodes of an account, -1 for no limit."""
        return account.limits.max_leafnodes


@dataclass(eq=False)
class LeafContext:
    """The parts of the server that leaf node links use. :mod:`pubsub.parts.leafnodes` creates
    it."""

    #: the context of clients: options, router, clock, accounts, ids
    client: ClientContext
    server_id: str
    server_name: Callable[[], str]
    #: the interest of this server
    local_interest: LocalInterest
    #: ``connect(host, port, factory, timeout)``: returns a Deferred that fires with the connected
    #: protocol of ``factory``, or fails; cancelling it ends the attempt
    connect: Callable[[str, int, IProtocolFactory, float], Deferred[Any]]
    #: returns the name of this server's cluster, ``""`` without one
    cluster_name: Callable[[], str] = _no_cluster
    #: starts TLS as the server's side: ``(transport, protocol, pending)``
    serve_tls: Callable[[Any, Any, bytes], None] = _no_tls
    #: starts TLS as the client's side: ``(transport, protocol, options, names)``, see
    #: ``certificate_names``
    join_tls: Callable[[Any, Any, TlsOptions, tuple[str, ...]], None] = _no_tls
    tls_details: Callable[[Any], TlsDetails] = _no_details
    chain_refusal: ChainRefusal = no_chain_refusal
    #: returns the round trip of a new transport in seconds, 0.0 if it is unknown
    round_trip: Callable[[Any], float] = round_trip
    #: the users of ``leafnodes``; ``None``: use the authenticators for clients
    authenticator: IAuthenticator | None = None
    #: returns the JetStream settings of this server
    jetstream: Callable[[], JetStreamSide] = lambda: NO_JETSTREAM
    #: whether this server has gateways; if so, the other end must send mapped replies here
    gateways: bool = False
    #: called for each leaf node of an account: gateways in optimistic mode must announce their
    #: subscriptions from then on, since leaf nodes send only messages with subscribers
    account_linked: Callable[[str], None] = _no_gateways
    #: the address to announce to leaf nodes: host and port
    address: tuple[str, int] = ("", 0)
    #: the addresses of the other servers of the cluster for leaf nodes, as ``host:port``
    other_urls: tuple[str, ...] = ()
    #: lame duck mode: disconnected leaf nodes should connect to other servers
    lame_duck: bool = False
    #: handles signals; ``None`` ignores them
    relay: MarkerRelay | None = None
    local_acks: LocalAcks = field(default_factory=LocalAcks)
    members: LeafMembers = field(init=False)
    propagation: LeafPropagation = field(init=False)
    #: the log of errors and events that leaf nodes and hubs cause
    faults: RateLimitedLog = field(init=False)

    def __post_init__(self) -> None:
        seconds = self.client.clock.seconds
        self.faults = RateLimitedLog(seconds, "leaf nodes", SERVER_LINES_PER_SECOND)
        self.members = LeafMembers(self.client.wall)
        replies = _GATEWAY_REPLIES if self.gateways else ()
        self.propagation = LeafPropagation(self.local_interest, self._fixed_interest, replies)
        self.client.accounts.watch(self.members, self.propagation.account_changed)

    @property
    def leafnodes(self) -> LeafNodeOptions:
        """The ``leafnodes`` block."""
        return self.client.options.leafnodes

    # the same as for clients (ServerContext)

    @property
    def options(self) -> Options:
        """The options of the whole server."""
        return self.client.options

    @property
    def router(self) -> IRouter:
        """The router, which contains the links."""
        return self.client.router

    @property
    def deadlines(self) -> Deadlines:
        """The deadlines of connections."""
        return self.client.deadlines

    @property
    def next_cid(self) -> Callable[[], int]:
        """Returns a new connection id."""
        return self.client.next_cid

    @property
    def overloads(self) -> Overloads:
        """Reports what slows down publishers."""
        return self.client.overloads

    @property
    def wall(self) -> Callable[[], float]:
        """Returns epoch seconds."""
        return self.client.wall

    @property
    def monotonic(self) -> Callable[[], float]:
        """Returns seconds for measuring intervals."""
        return self.client.monotonic

    @property
    def random(self) -> Random:
        """A source of random delays, which spread events that would otherwise coincide."""
        return self.client.random

    # for the links

    def own_url(self) -> str:
        """Return this server's ``host:port`` for leaf nodes, ``""`` if none may be announced."""
        is_hidden = self.lame_duck or self.leafnodes.no_advertise
        return "" if is_hidden or not self.address[1] else host_port(*self.address)

    def urls(self) -> list[str]:
        """Return the addresses for leaf nodes in INFO."""
        return list(dict.fromkeys(filter(None, [self.own_url(), *self.other_urls])))

    def denied(self, account: str, domain: str) -> Denied:
        """Return the JetStream subjects that must not cross a link of ``account`` to a server of
        ``domain``."""
        return denied(self.jetstream(), domain, account, self.client.system_account)

    def has_own_sessions(self, account: str) -> bool:
        """Whether the MQTT sessions of an account belong into the JetStream of this server."""
        here = self.jetstream()
        is_own = self.options.mqtt.js_domain in ("", here.domain)
        return here.enabled and is_own and account not in here.default_domains

    def _fixed_interest(self, account: str, leaf: LeafLink) -> list[bytes]:
        """Return the subjects of imported services and mappings. They are announced as interest,
        since leaf nodes send only messages with interest.

        These include the services that every account imports from the system account, so that a
        request to all servers also reaches those at the other end (nats-server:
        registerSystemImports).
        """
        options, system = self.client.accounts.find(account), self.client.system_account
        if options is None:
            return []
        imports = list(options.imports)
        if system:
            imports += automatic_imports(options, system)
        services = [each for each in imports if isinstance(each, ServiceImport)]
        subjects = [_requested_subject(each) for each in services]
        subjects += [encode(entry.source) for entry in options.mappings]
        here = self.jetstream()
        if here.enabled or leaf.remote_jetstream:
            subjects += _copies_for(options)
        if here.enabled and not (here.domain or leaf.spoke or account == system):
            # For a leaf node whose ``default_js_domain`` is "". The others send no such requests.
            subjects.append(b"$JS.API.>")
        elif here.enabled and leaf.permissions.may_announce(b"$JS.API.*"):
            # in place of ``$JS.API.INFO``: see ``as_solicited``
            subjects.append(b"$JS.API.*")
        return [subject for subject in subjects if subject]


def _copies_for(account: AccountOptions) -> list[bytes]:
    """The copies of MQTT messages that sessions may need, although no filter shows that."""
    subjects = [each.source for each in account.mappings if not each.source.startswith(_NO_TOPICS)]
    exported = {each.subject for each in account.exports if isinstance(each, StreamExport)}
    # the interest of an importer could be taken for ``ALL_MESSAGES``, and so could a mapping
    if {"*", "*.>", ">"} & {*subjects, *exported}:
        subjects = [">"]
    return [COPIES[0] + encode(each) for each in subjects]


def _requested_subject(import_: ServiceImport) -> bytes:
    """Return the subject on which an imported service receives requests; empty for an invalid
    import.

    Placeholders in ``to`` become wildcards: ``my.$1`` is returned as ``my.*``.
    """
    try:
        return service_spec(import_, None).local
    except ConfigError:
        return b""  # an import of a JWT that was ignored and logged
