"""The interfaces for plugins, and those between the parts of the server.

A message passes through these objects::

    transport ──feed/fd──▶ ILink ──(match)──▶ ILink ──transmit/fd──▶ transport
                             │ control verbs, faults
                             ▼
                        ILinkHandler (pubsub.client.ClientProtocol)

* :class:`IRouterBackend` is a plugin that creates an :class:`IRouter`. The router has an
  :class:`ILink` for each connection, and calls the :class:`ILinkHandler` of the connection.
* :class:`IAuthenticator` authenticates clients. It uses the server through :class:`IServerAccess`.
* :class:`IAccounts` contains the accounts, from the configuration, from JWTs or from a program.
* :class:`IStreamImports` and :class:`ServiceRoute` describe imports to the router.
* The router calls :class:`ISubjectMapper`, :class:`IInterestListener` and :class:`IMessageHook`
  outside its fast path. The server calls :class:`IConnectionHook` for each client.

The interfaces of routers are defined in :mod:`pubsub.router_interfaces`, and the immutable values
that all of them use in :mod:`pubsub.values`. Import both from here.

Subjects, reply subjects, queue groups and subscription ids (sids) are ``bytes`` without spaces, as
in the protocol. Times are seconds as ``float``; sizes are bytes.

This is one file because plugins import these contracts from one place, and they have no code.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from zope.interface import Attribute, Interface

from pubsub.router_interfaces import (
    IAccountMember,
    IHeaderEditor,
    IInterestListener,
    ILink,
    ILinkHandler,
    ILinkReports,
    IMessageHook,
    IMessageTrace,
    IMessageTracer,
    IOutlet,
    IPublishGuard,
    IRestriction,
    IRouter,
    IRouterBackend,
    IServiceObserver,
    IServiceTracker,
    IStreamImports,
    ISubjectMapper,
    ISubscriptionListener,
)
from pubsub.values.accounts import (
    AccountOptions,
    Export,
    ResponseType,
    ServiceImport,
    StreamImport,
    UserOptions,
)
from pubsub.values.identity import (
    ANONYMOUS,
    GLOBAL_ACCOUNT,
    AuthExchange,
    ClientPolicy,
    ConnectionAttempt,
    Identity,
    Permissions,
    ResponsePermission,
)
from pubsub.values.links import (
    GatewayNames,
    InternalMessage,
    LinkCounters,
    LinkOptions,
    PeerKind,
    RouterSettings,
    ServerPeer,
    SubscriptionInfo,
    TrafficCounters,
)
from pubsub.values.services import ServiceRoute, ShadowSubscription

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocolFactory, IReactorTime

    from pubsub.config.options import Options
    from pubsub.errors import ClientFault
    from pubsub.health.conditions import HealthCheck, HealthCondition, HealthProblem
    from pubsub.store_interfaces import StoreProblem
    from pubsub.values.jetstream import JetStreamLimits
else:

    def __getattr__(name):
        # Each command of twistd imports this module, and needs no table of conditions.
        if name not in ("HealthCheck", "HealthCondition", "HealthProblem"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from pubsub.health import conditions

        return getattr(conditions, name)


__all__ = [
    "ANONYMOUS",
    "GLOBAL_ACCOUNT",
    "AuthExchange",
    "ClientPolicy",
    "ConnectionAttempt",
    "GatewayNames",
    "HealthCheck",
    "HealthCondition",
    "HealthProblem",
    "IAccountBook",
    "IAccountMember",
    "IAccountResolver",
    "IAccounts",
    "IAuthenticator",
    "IAuthenticatorPlugin",
    "IChallengeAuthenticator",
    "IClient",
    "IClientObserver",
    "IConnectionHook",
    "IHeaderEditor",
    "IInterestListener",
    "IInternalClient",
    "ILink",
    "ILinkHandler",
    "ILinkReports",
    "IMessageHook",
    "IMessageHookPlugin",
    "IMessageTrace",
    "IMessageTracer",
    "IMetricsSource",
    "IOutlet",
    "IPublishGuard",
    "IReportingPart",
    "IRestriction",
    "IRouter",
    "IRouterBackend",
    "IServerAccess",
    "IServerAuthenticator",
    "IServerIdentity",
    "IServiceObserver",
    "IServiceTracker",
    "IStreamHook",
    "IStreamImports",
    "ISubjectMapper",
    "ISubscriptionListener",
    "IThreadedAuthenticator",
    "IUsers",
    "Identity",
    "InternalMessage",
    "LinkCounters",
    "LinkOptions",
    "PeerKind",
    "Permissions",
    "ResponsePermission",
    "ResponseType",
    "RouterSettings",
    "ServerPeer",
    "ServiceRoute",
    "ShadowSubscription",
    "SubscriptionInfo",
    "TrafficCounters",
]

_T = TypeVar("_T")


class IClient(IAccountMember):
    """The connection of a client."""

    def hold(seconds: float) -> None:
        """Read nothing from the client for that time."""

    def request_info(detailed: bool) -> bytes:
        """nats-server's ClientInfo as JSON; only account and round trip if not ``detailed``."""


class IInternalClient(IOutlet):
    """A client inside the server. It publishes and subscribes in one account."""

    link: ILink = Attribute("ILink: its link to the router")

    def subscribe(
        subject: bytes, callback: Callable[[InternalMessage], None], queue: bytes = b""
    ) -> bytes:
        """Call ``callback`` for each message. Returns the sid for :meth:`unsubscribe`.

        :raises ValueError: the subject is invalid.
        """

    def unsubscribe(sid: bytes) -> None:
        """End a subscription. Unknown sids are ignored."""

    def request(
        subject: bytes,
        payload: bytes,
        timeout: float,
        headers: bytes = b"",
        accepts: Callable[[InternalMessage], bool] | None = None,
    ) -> Deferred[InternalMessage]:
        """Publish a request and return its first answer.

        :param timeout: seconds.
        :param accepts: returns whether an answer counts; by default each one does.
        :raises pubsub.errors.RequestTimeout: (by the Deferred) there was no subscriber, or no
            answer in time.
        """

    def close() -> None:
        """End all subscriptions. The client cannot be used any more."""


class IConnectionHook(Interface):
    """Is called for each client after its authentication. Third-party code."""

    def connecting(link: ILink, identity: Identity) -> ClientFault | None:
        """Return an error to refuse the client, or ``None``. It has not joined its account yet."""


class IStreamHook(Interface):
    """Is called for each message that a client publishes to a stream. Third-party code."""

    def storing(
        account: str, stream: str, subject: bytes, headers: bytes, payload: bytes
    ) -> tuple[bytes, bytes] | None:
        """Check a message before the stream stores it, or change it.

        :param headers: the whole header block, ``b""`` without headers.
        :return: the headers and the payload to store; ``None`` for those of the message.
        :raises pubsub.errors.MessageNotStored: the stream does not store the message. The
            publisher receives the text in place of an acknowledgement.
        """


class IMessageHookPlugin(Interface):
    """Creates message hooks from the configuration. Found with ``twisted.plugin.getPlugins``
    and under the entry point group ``pubsub.hooks``."""

    name: str = Attribute("str: the name in ``hooks`` of the configuration")

    def create(options: Any, server: IServerAccess) -> object:
        """Create a hook; raise ConfigError if the options are invalid.

        ``pubsub-server -t`` also calls this, with a server that never opens, and stops the hook.
        The hook provides :class:`IMessageHook`, :class:`IConnectionHook`, :class:`IStreamHook`, or
        several of them. If it has a method ``stop()``, the server calls it when it stops, or when a
        reload replaces the hook.
        """


class IAuthenticator(Interface):
    """Authenticates clients, at once or later.

    Two attributes are optional. With them the server can often authenticate a client without a
    :class:`ConnectionAttempt`, which saves time when thousands of clients connect at once:

    * ``idle`` is True while :meth:`authenticate` would return ``None`` for every attempt;
    * ``common_identity`` is the :class:`Identity` that every attempt would get,
      ``None`` while it depends on the attempt.
    """

    required: bool = Attribute("bool: INFO has auth_required, and CONNECT must come first")

    def authenticate(attempt: ConnectionAttempt) -> Identity | Deferred[Identity | None] | None:
        """Return an identity, or ``None`` for another kind of credentials.
        Raise :class:`pubsub.errors.AuthenticationFailed` if the credentials are wrong.
        After any other exception, the client is told to try again."""


class IChallengeAuthenticator(IAuthenticator):
    """An authenticator for Authentication Methods of MQTT 5, such as SCRAM.

    For a client with one of these, :meth:`authenticate` gets an attempt with an
    :class:`AuthExchange`. If it raises :class:`pubsub.errors.Challenge`, it is called again with
    the client's answer. Authenticators without that method are not called for the client.
    """

    auth_methods: Sequence[str] = Attribute("Sequence[str]: the names of the methods")


class IThreadedAuthenticator(IAuthenticator):
    """An authenticator with slow work, which runs in threads."""

    def use_threads(defer_to_thread: Callable[..., Deferred[Any]]) -> None:
        """Called once, before any client connects. ``defer_to_thread`` is that of
        :class:`IServerAccess`."""


class IServerAuthenticator(IAuthenticator):
    """An authenticator that needs access to the server.

    Optional attribute: if ``needs_nonce`` is True, INFO contains a nonce."""

    def use_server(server: IServerAccess) -> None:
        """Called once, before any client connects."""

    def stop() -> None:
        """Stop, because the server is stopping or a reload has replaced this authenticator."""


class IAccountBook(Interface):
    """The accounts whose JWTs the server uses. A resolver applies changes to it at once."""

    trust = Attribute("pubsub.auth.jwt.operators.TrustedOperators: the keys that may sign accounts")

    def is_known(name: str) -> bool:
        """Whether the server uses the account with this public key."""

    def names() -> Sequence[str]:
        """The public keys of all accounts that it uses."""

    def apply(name: str, token: str) -> AccountOptions:
        """Apply a new JWT to the account, and update or close its clients.

        :raises pubsub.errors.CredentialsError: the JWT is invalid, or belongs to another account.
        """

    def disable(name: str) -> None:
        """Close the clients of a deleted account."""


class IAccountResolver(Interface):
    """Provides the JWTs of accounts (operator mode)."""

    def start(server: IServerAccess, book: IAccountBook) -> None:
        """Called once, before anything else."""

    def fetch(account: str) -> Deferred[str]:
        """Return the JWT of the account with this public key. The caller verifies it.

        :raises pubsub.errors.CredentialsError: (by the Deferred) the account is unknown, or there
            is no answer.
        """

    def stop() -> None:
        """Stop, because the server is stopping or a reload has replaced this resolver."""


class IAccounts(Interface):
    """The accounts of a server."""

    check_activation: (
        Callable[
            [AccountOptions, StreamImport | ServiceImport, Export, AccountOptions], float | bool
        ]
        | None
    ) = Attribute("verifies the activation tokens of imports; ``None`` accepts none")
    missing: Callable[[str], Deferred[AccountOptions] | None] | None = Attribute(
        "called for an unknown account that an import names, or ``None``"
    )
    appeared: Callable[[str], object] | None = Attribute(
        "called with the name of each new account, or ``None``"
    )
    refused_by_list: int = Attribute(
        "clients refused because ``resolver_pinned_accounts`` does not contain their account"
    )

    def find(name: str) -> AccountOptions | None:
        """The account with this name, if the server knows it."""

    def names() -> Sequence[str]:
        """The names of all accounts that the server knows."""

    def update(options: AccountOptions) -> None:
        """Add the account, or change it: its clients are updated or disconnected at once.
        Raises :class:`pubsub.errors.ConfigError` if its imports or exports are invalid."""

    def remove(name: str) -> None:
        """Remove the account and close its clients."""

    def listen(changed: Callable[[str], None]) -> None:
        """Call ``changed`` with the name of each new, changed, expired or removed account."""

    def stop_listening(changed: Callable[[str], None]) -> None:
        """No longer call ``changed``."""

    def jetstream_limits(name: str) -> JetStreamLimits | None:
        """The limits of the account's streams; ``None`` if it may have none at present."""

    def imported_services(name: str) -> Sequence[bytes]:
        """The subjects in the account on which it imports services of other accounts."""

    def settled(name: str) -> Deferred[None]:
        """Fires when the server with JetStream has a new account, too, or after a short time."""

    def connections(name: str) -> int:
        """The number of clients of the account on this server."""

    def leafnodes(name: str) -> int:
        """The number of leaf nodes of the account on this server."""

    def connections_elsewhere(server_id: str, name: str, clients: int, leafnodes: int) -> None:
        """Store the numbers that another server reports; they count for the limits."""

    def servers_elsewhere(name: str) -> int:
        """The number of other servers with connections of the account."""

    def server_gone(server_id: str) -> None:
        """Remove the numbers of a server that has stopped."""


class IUsers(Interface):
    """The users of the configuration, and those that a program has added."""

    version: int = Attribute("int: another one after each change")

    def __iter__() -> Iterator[UserOptions]:
        """All users."""

    def __len__() -> int:
        """The number of all users."""

    def by_name(name: str) -> UserOptions | None:
        """The user with this name."""

    def by_nkey(nkey: str) -> UserOptions | None:
        """The user with this public key."""

    def listen(listener: Callable[[str, UserOptions | None], None]) -> None:
        """Call ``listener`` after each change, with the name or public key of the user, and the
        user, or ``None`` if it was removed."""


class IServerIdentity(Interface):
    """The keys of a server. Errors are :class:`pubsub.errors.CredentialsError`."""

    server_id: str = Attribute("str: the public key, begins with N")
    xkey: str = Attribute("str: the public curve key, begins with X")

    def sign(data: bytes) -> bytes:
        """Sign the data; an ed25519 signature of 64 bytes."""

    def seal(data: bytes, recipient: str) -> bytes:
        """Encrypt the data for a public curve key (nkeys' ``xkv1``)."""

    def open(data: bytes, sender: str) -> bytes:
        """Decrypt data from the owner of a public curve key."""


class IServerAccess(Interface):
    """The parts of the server that authenticators and hooks can use."""

    server_id: str = Attribute("str: public, begins with N")
    server_name: str = Attribute("str: ``server_name``, or the id")
    identity: IServerIdentity = Attribute("IServerIdentity: the keys behind server_id")
    system_account: str = Attribute('str: its name; "" without one')
    clock: IReactorTime = Attribute("IReactorTime: the reactor, or a Clock in tests")
    router: IRouter = Attribute("IRouter: the router of the server")
    accounts: IAccounts = Attribute("IAccounts: the accounts of the server")
    users: IUsers = Attribute("IUsers: the users of the configuration")

    def defer_to_thread(function: Callable[..., _T], *arguments: object) -> Deferred[_T]:
        """Like Twisted's ``deferToThread``, in up to 10 threads that only this plugin uses.

        Cancelling the Deferred drops a call that has not begun. Above 8,192 waiting calls, it fails
        with a temporary error. Calls can begin in any order.
        """

    def may_be_linked() -> bool:
        """Whether other servers can be connected through the system account."""

    def internal_client(account: str) -> IInternalClient:
        """A new client inside the server. The caller closes it."""

    def send_to_cluster(
        account: str, subject: bytes, queue: bytes, reply: bytes, payload: bytes
    ) -> bool:
        """Send a message to a queue group in another cluster, chosen at random, even if this one
        has members of the group. Return False if there is no other cluster."""

    def client_of(link: ILink) -> IClient | None:
        """The client with this link; ``None`` if it is not the link of a client."""

    def sessions(user: str | None = None) -> Sequence[IAccountMember]:
        """The logged-in clients and leaf nodes of this process, of any protocol: all, or those
        with this ``identity.user``. Each call visits all connections."""

    def client_port(
        name: str, settings: Callable[[Options], Any], factory: IProtocolFactory
    ) -> Any:
        """For server parts: a :class:`pubsub.part_interfaces.IClientPort` for this factory.

        :param settings: returns the :class:`pubsub.part_interfaces.PortSettings` for options.
        """

    def server_info() -> Mapping[str, Any]:
        """nats-server's ServerInfo: ``name``, ``host``, ``id``, ``ver``, … as in events."""


class IClientObserver(Interface):
    """Is notified of every client and leaf node of a server. Any authenticator, hook or part can
    provide it."""

    def client_connected(client: IAccountMember) -> None:
        """Handle a client that was authenticated."""

    def client_disconnected(client: IAccountMember) -> None:
        """Handle a closed connection; ``client.closed_state`` contains the reason."""

    def client_refused(client: IAccountMember, fault: ClientFault) -> None:
        """Handle a client that the server refused."""


class IReportingPart(Interface):
    """A part, authenticator or hook whose work goes on after its start, and can fail."""

    is_busy = Attribute("bool: the problems of a part may end soon, so ``serve()`` waits")

    def problems() -> Sequence[StoreProblem]:
        """What is wrong now; called for each check of the server's health, so it does no I/O.

        A problem from :meth:`HealthCondition.problem` fails the checks of its condition. Any other
        fails ``/healthz``, unless a request leaves out the streams.
        """


class IMetricsSource(Interface):
    """An authenticator, hook, part or store with metrics for ``/metrics``."""

    def collect() -> Iterable[Any]:
        """Return the result of ``collect()`` of a metric or a registry of ``prometheus_client``."""


class IAuthenticatorPlugin(Interface):
    """Creates authenticators from the configuration. Found with ``twisted.plugin.getPlugins``
    and under the entry point group ``pubsub.authenticators``."""

    name: str = Attribute("str: the name in the configuration")
    order: int = Attribute("int: built-in authenticators are called in ascending order")

    def create(options: Any) -> IAuthenticator:
        """Create an authenticator for the server's ``Options``, or for its own if the plugin has an
        ``options_type``; raise :class:`pubsub.errors.NotConfigured` if they do not need one.

        ``pubsub-server -t`` also calls this, with a server that never opens, and stops it."""
