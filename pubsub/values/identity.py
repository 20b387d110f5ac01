"""The input and the result of authentication."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.errors import AuthenticationFailed
from pubsub.values.connection_type import ConnectionType
from pubsub.values.links import PeerKind
from pubsub.values.templates import TemplateValues

if TYPE_CHECKING:
    from pubsub.errors import ClientFault
    from pubsub.values.accounts import AccountOptions

__all__ = [
    "ANONYMOUS",
    "GLOBAL_ACCOUNT",
    "AuthExchange",
    "ConnectionAttempt",
    "Identity",
    "Permissions",
    "ResponsePermission",
    "SYSTEM_ACCOUNT",
    "ClientPolicy",
    "as_tuple",
]

#: The global account, for clients without another account.
GLOBAL_ACCOUNT = "$G"
#: The default system account. It need not be declared.
SYSTEM_ACCOUNT = "$SYS"


def as_tuple(given: Any) -> Any:
    """Return one name or several as a tuple, and anything else as it is.

    A string would be read as its characters, of which ``>`` allows all subjects; a generator would
    be empty at its second use.
    """
    if isinstance(given, str):
        return (given,) if given else ()
    is_several = isinstance(given, Iterable) and not isinstance(given, bytes | Mapping)
    return tuple(given) if is_several else given


@dataclass(frozen=True, repr=False)
class AuthExchange:
    """The AUTH packets of one authentication of an MQTT 5 client."""

    #: the Authentication Method
    method: str
    #: the Authentication Data of the client's latest packet
    data: bytes = b""
    #: the number of challenges that the client has answered
    step: int = 0
    #: that of the last ``Challenge``
    state: Any = None
    #: the result, if the exchange is complete and a reload checks the client again
    identity: Identity | None = None


@dataclass(frozen=True)
class ConnectionAttempt:
    """The information about a client that authenticators receive. Immutable."""

    #: the CONNECT fields as sent: ``user``, ``pass``, ``auth_token``, ``jwt``, ``nkey``, ``sig``…
    connect: Mapping[str, Any]
    #: ``"ip:port"`` or the path of a Unix socket, after the PROXY protocol
    peer: str
    #: a client, or the kind of server that connects
    kind: PeerKind = PeerKind.CLIENT
    #: the protocol, as ``allowed_connection_types`` names it
    connection_type: ConnectionType = ConnectionType.STANDARD
    #: the nonce that INFO contained, or ``b""``
    nonce: bytes = b""
    #: the client's certificate in DER format, or ``b""``
    tls_certificate: bytes = b""
    #: the verified chain, from the client's certificate to the trusted authority, in DER format
    tls_chain: tuple[bytes, ...] = ()
    #: such as ``"1.3"``; ``""`` without TLS
    tls_version: str = ""
    #: Go's name of the cipher suite, ``""`` without TLS
    tls_cipher: str = ""
    #: only ``"ip"``, ``""`` if there is none
    host: str = ""
    #: the id of the connection, as in /connz and the log
    cid: int = 0
    #: when the client connected, in epoch seconds
    start: float = 0.0
    #: whether a trusted proxy signed the nonce
    trusted_proxy: bool = False
    #: the public key of that proxy, or ``""``
    proxy_key: str = ""
    #: whether the client was accepted before, and a reload checks it again
    connected: bool = False
    #: set if an MQTT client uses one of the ``auth_methods`` of an ``IChallengeAuthenticator``
    exchange: AuthExchange | None = None


@dataclass(frozen=True)
class ResponsePermission:
    """``allow_responses``: publish to the reply subjects of received messages."""

    #: maximum number of answers to each request; 0 or less for no limit
    max_messages: int = 1
    #: time limit for an answer in seconds; 0 or less for no limit
    expires: float = 120.0


@dataclass(frozen=True)
class Permissions:
    """The subjects that a user may use. ``None`` in an allow list means all.

    Subjects can have wildcards. Entries of the subscribe lists can be ``"subject queue"``. A string
    stands for one entry, and any other iterable becomes a tuple.
    """

    #: the subjects to which the user may publish
    publish_allow: tuple[str, ...] | None = None
    #: the exceptions to ``publish_allow``
    publish_deny: tuple[str, ...] = ()
    #: the subjects to which the user may subscribe
    subscribe_allow: tuple[str, ...] | None = None
    #: the exceptions to ``subscribe_allow``
    subscribe_deny: tuple[str, ...] = ()
    #: lets the user also publish to the reply subjects of messages that it has received
    responses: ResponsePermission | None = None
    #: the lists have placeholders, such as ``{{name()}}``, which are replaced for each user
    is_template: bool = False

    def __post_init__(self) -> None:
        for name in ("publish_allow", "publish_deny", "subscribe_allow", "subscribe_deny"):
            if not isinstance(given := getattr(self, name), tuple) and given is not None:
                object.__setattr__(self, name, as_tuple(given))

    @property
    def has_grants(self) -> bool:
        """Whether the publish allow list has a ``$GRANT.`` entry, which restricts the user."""
        return any(entry.startswith("$GRANT.") for entry in self.publish_allow or ())

    def added_to(self, other: Permissions | None) -> Permissions:
        """Return other permissions with the deny lists of these, too."""
        other = other or Permissions()
        return replace(
            other,
            publish_deny=other.publish_deny + self.publish_deny,
            subscribe_deny=other.subscribe_deny + self.subscribe_deny,
        )

    def filled(self, values: TemplateValues) -> Permissions:
        """Return the permissions of one user.

        :raises pubsub.errors.AuthenticationFailed: it has no valid value for a placeholder.
        """
        if not self.is_template:
            return self
        return Permissions(
            self.publish_allow and values.fill(self.publish_allow, is_allow_list=True),
            values.fill(self.publish_deny),
            self.subscribe_allow and values.fill(self.subscribe_allow, is_allow_list=True),
            values.fill(self.subscribe_deny),
            self.responses,
        )


_filled = lru_cache(maxsize=4096)(Permissions.filled)
_NOTHING_ALLOWED = Permissions((), (">",), (), (">",))


@dataclass(frozen=True)
class Identity:
    """The result of a successful authentication."""

    #: the name or the public key of the user; /connz shows it as ``authorized_user``
    user: str = ""
    #: the name of the account that the client joins
    account: str = GLOBAL_ACCOUNT
    #: ``None`` for the default ones of the account, or else for no restriction
    permissions: Permissions | None = None
    #: when the client is disconnected, in epoch seconds; 0 for never
    expires: float = 0.0
    #: limits of this client: ``max_payload``, ``max_subscriptions``; -1 for no limit
    limits: Mapping[str, int] = field(default_factory=dict)
    #: the public key that the client has proved to own, or ``""``
    nkey: str = ""
    #: the user's JWT in operator mode, or ``""``
    jwt: str = field(default="", repr=False)
    #: the JWT is a bearer token, which needs no signature
    bearer: bool = False
    #: the public key that has signed the JWT
    issuer_key: str = ""
    #: the name in the JWT
    name_tag: str = ""
    #: the tags in the JWT
    tags: tuple[str, ...] = ()
    #: public key of the trusted proxy, or ``""``
    proxy_key: str = ""
    #: called when the account changes; returns an error to close the client, or ``None``
    still_valid: Callable[[AccountOptions], ClientFault | None] | None = field(
        default=None, compare=False, repr=False
    )
    #: the Authentication Data with which an :class:`AuthExchange` ends
    auth_data: bytes = b""
    #: ``user`` is only what the client calls itself, so ``stamp_sender`` leaves it out
    is_user_unverified: bool = field(default=False, compare=False)
    #: deny lists that are added to ``permissions``, or to the default ones of the account
    denials: Permissions | None = None
    #: what has verified ``user``: ``user``, ``nkey``, ``jwt``, ``callout``, ``plugin`` or ``oidc``.
    #: The server sets this and the next field for a plugin.
    login_kind: str = field(default="", compare=False)
    #: within that kind, the authority for which ``user`` is unique. If a plugin sets it, the server
    #: puts the plugin's name and a space in front.
    login_issuer: str = field(default="", compare=False)

    @property
    def owner(self) -> tuple[str, str, str] | None:
        """The kind of login, the issuer and the name, which identify the user in its account on
        every server; ``None`` without a verified name."""
        if not self.user or self.is_user_unverified:
            return None
        return self.login_kind, self.login_issuer, self.user

    def permissions_in(self, account: AccountOptions | None) -> Permissions | None:
        """Return the permissions that apply with the present options of its account. If a
        template cannot be filled, they allow nothing."""
        try:
            return self.checked_permissions(account)
        except AuthenticationFailed:
            return _NOTHING_ALLOWED

    def checked_permissions(self, account: AccountOptions | None) -> Permissions | None:
        """Return the same as :meth:`permissions_in`.

        :raises pubsub.errors.AuthenticationFailed: a template cannot be filled.
        """
        found = self.permissions
        if found is None and account is not None:
            found = account.default_permissions
        if found is not None and found.is_template:
            name, key = self.user if self.owner else "", account.nkey if account else ""
            found = _filled(found, TemplateValues(name, self.nkey, self.account, key, self.tags))
        return found if self.denials is None else self.denials.added_to(found)


#: The identity of clients if no credentials are configured.
ANONYMOUS = Identity()


class ClientPolicy(NamedTuple):
    """The requirements of the authenticators for every client."""

    #: the client must send CONNECT first
    required: bool
    #: INFO must contain a nonce
    needs_nonce: bool
    #: the identity of all clients, ``None`` if it depends on the credentials
    common_identity: Identity | None
