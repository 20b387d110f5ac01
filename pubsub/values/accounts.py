"""The values for accounts and users.

Configuration files, JWTs of accounts, and programs that embed the server all produce these
immutable values. :mod:`pubsub.accounts` applies them.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

from pubsub.values.connection_type import ConnectionType
from pubsub.values.identity import GLOBAL_ACCOUNT, Permissions, as_tuple
from pubsub.values.jetstream import JetStreamLimits

__all__ = [
    "LARGEST_LIMIT",
    "AccountLimits",
    "AccountOptions",
    "Export",
    "LatencyOptions",
    "MappingEntry",
    "ResponseType",
    "ServiceExport",
    "ServiceImport",
    "StreamExport",
    "StreamImport",
    "TraceOptions",
    "UserOptions",
    "WeightedDestination",
]

#: Routers keep limits in 32 bits, but JWTs and plugins can have larger numbers.
LARGEST_LIMIT = 2**31 - 1


@dataclass(frozen=True)
class WeightedDestination:
    """A destination of a mapping, and its share of the messages."""

    subject: str
    #: percent, 0 to 100
    weight: int = 100
    #: apply only in this cluster; ``""`` for all
    cluster: str = ""


@dataclass(frozen=True)
class MappingEntry:
    """One key of ``mappings``: a source subject and its destinations."""

    source: str
    destinations: tuple[WeightedDestination, ...]


@dataclass(frozen=True)
class UserOptions:
    """A user, who authenticates by password, public key or certificate."""

    user: str = ""
    #: clear text, or a bcrypt or argon2 string
    password: str = field(default="", repr=False)
    #: public key, begins with ``U``, in place of the name and password
    nkey: str = ""
    account: str = GLOBAL_ACCOUNT
    #: ``None``: the default permissions of the account, or of ``authorization``
    permissions: Permissions | None = None
    #: the connection types that the user may use; empty: all
    connection_types: frozenset[ConnectionType] = frozenset()
    #: the user may connect only through a trusted proxy
    proxy_required: bool = False

    def __post_init__(self) -> None:
        if not isinstance(given := self.connection_types, frozenset):
            object.__setattr__(self, "connection_types", frozenset(as_tuple(given or ())))


@dataclass(frozen=True)
class AccountLimits:
    """The limits of an account; -1 means no limit."""

    max_connections: int = -1
    #: of each connection
    max_subscriptions: int = -1
    max_payload: int = -1
    max_leafnodes: int = -1


class ResponseType(enum.IntEnum):
    """The number of answers to a request."""

    SINGLETON = 0
    #: any number
    STREAM = 1
    #: any number, the last one empty
    CHUNKED = 2


@dataclass(frozen=True)
class LatencyOptions:
    """The subject for measurements of a service, and their frequency."""

    subject: str
    #: percentage of the requests; 0: those with a tracing header
    sampling: int = 100


@dataclass(frozen=True)
class TraceOptions:
    """The traces of messages whose header ``traceparent`` requests one."""

    #: the subject of the reports
    destination: str
    #: percentage of these messages, 1 to 100
    sampling: int = 100


@dataclass(frozen=True)
class Export:
    """A subject that other accounts may import; see the two kinds below."""

    subject: str
    #: accounts that may import it; ``None``: all
    accounts: tuple[str, ...] | None = None
    #: an import needs an activation token (accounts from JWTs)
    token_required: bool = False
    #: position of the token in ``subject`` that must be the importing account, from 1; 0: none
    account_token_position: int = 0
    #: importing account (or ``"*"``) and the time before which its activations are invalid
    revocations: Mapping[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        object.__setattr__(self, "accounts", as_tuple(self.accounts))


@dataclass(frozen=True)
class StreamExport(Export):
    """Messages to which other accounts may subscribe."""


@dataclass(frozen=True)
class ServiceExport(Export):
    """Requests that other accounts may send."""

    response_type: ResponseType = ResponseType.SINGLETON
    #: time limit for an answer, in seconds
    response_threshold: float = 120.0
    latency: LatencyOptions | None = None
    #: message traces of requesters continue in this account
    allow_trace: bool = False


@dataclass(frozen=True)
class StreamImport:
    """A stream of another account."""

    account: str
    #: in the exporting account
    subject: str
    #: in the importing account, ``""`` for the same; may refer to wildcards (``$1``)
    to: str = ""
    #: activation: a JWT
    token: str = field(default="", repr=False)
    #: message traces of publishers continue in this account
    allow_trace: bool = False


@dataclass(frozen=True)
class ServiceImport:
    """A service of another account."""

    account: str
    #: in the exporting account
    subject: str
    #: in the importing account, ``""`` for the same
    to: str = ""
    #: describe the requesting client to the service
    share: bool = False
    token: str = field(default="", repr=False)


@dataclass(frozen=True)
class AccountOptions:
    """An account with its exports, imports and limits."""

    name: str
    #: public key, begins with ``A``; the name of JWT accounts is their key
    nkey: str = ""
    exports: tuple[StreamExport | ServiceExport, ...] = ()
    imports: tuple[StreamImport | ServiceImport, ...] = ()
    limits: AccountLimits = AccountLimits()
    #: for users without permissions
    default_permissions: Permissions | None = None
    mappings: tuple[MappingEntry, ...] = ()
    #: epoch seconds after which its users are disconnected, 0 for never
    expires: float = 0.0
    #: the name on ``/accountz``
    name_tag: str = ""
    #: the ``AccountClaims`` of an account from a JWT, otherwise ``None``
    claims: object = field(default=None, repr=False)
    #: its limits for JetStream, ``None`` if it may not use JetStream
    jetstream: JetStreamLimits | None = None
    #: ``None``: the header ``traceparent`` requests no traces
    trace: TraceOptions | None = None
