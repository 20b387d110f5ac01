"""The claims of accounts as immutable values (``account_claims.go``, ``exports.go``…)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from pubsub.credentials.claims import NO_LIMIT, Claims, PermissionClaims, UserLimits
from pubsub.credentials.nkeys import KeyKind, is_public_key, key_id
from pubsub.errors import CredentialsError
from pubsub.wire.gojson import Fields, as_list, as_records

__all__ = [
    "ANY_USER",
    "AccountClaims",
    "AccountLimitClaims",
    "ExportClaims",
    "ExternalAuthorization",
    "ImportClaims",
    "JetStreamClaims",
    "Scope",
    "WeightedMapping",
    "is_revoked",
]

#: in revocations: all users; in ``allowed_accounts``: any account
ANY_USER = "*"


@dataclass(frozen=True)
class Scope:
    """The permissions and limits of users that one signing key has issued."""

    key: str
    template: UserLimits
    role: str = ""

    @classmethod
    def read(cls, data: Fields) -> Scope:
        """Parse an object in ``signing_keys``."""
        template = data.struct("template")
        return cls(
            data.text("key"),
            UserLimits.read(template, default=NO_LIMIT),
            data.text("role"),
        )


@dataclass(frozen=True)
class JetStreamClaims:
    """The limits for the streams of an account, or of one tier. A negative number means no limit,
    and so does 0, except for the two kinds of storage."""

    mem_storage: int = 0
    disk_storage: int = 0
    streams: int = 0
    consumer: int = 0
    max_ack_pending: int = 0
    mem_max_stream_bytes: int = 0
    disk_max_stream_bytes: int = 0
    max_bytes_required: bool = False

    @classmethod
    def read(cls, data: Fields) -> JetStreamClaims:
        """Parse ``limits``, or an object in its ``tiered_limits``."""
        numbers = {name: data.integer(name) for name in _JETSTREAM_NUMBERS}
        return cls(**numbers, max_bytes_required=data.flag("max_bytes_required"))

    @property
    def has_storage(self) -> bool:
        """Whether these limits grant JetStream."""
        return bool(self.mem_storage or self.disk_storage)


@dataclass(frozen=True)
class AccountLimitClaims:
    """The limits of an account. -1 means no limit; 0, also the value of an absent field, allows
    nothing."""

    subscriptions: int = 0
    data: int = 0
    payload: int = 0
    imports: int = 0
    exports: int = 0
    wildcard_exports: bool = False
    disallow_bearer: bool = False
    connections: int = 0
    leafnodes: int = 0
    #: the limits for JetStream, unparsed
    jetstream: Mapping[str, Any] = field(default_factory=dict)
    #: the same, parsed: either for all streams, or by the name of a tier
    streams: JetStreamClaims = JetStreamClaims()
    tiers: Mapping[str, JetStreamClaims] = field(default_factory=dict)

    @classmethod
    def read(cls, data: Fields) -> AccountLimitClaims:
        """Parse ``limits``."""
        return cls(
            subscriptions=data.integer("subs"),
            data=data.integer("data"),
            payload=data.integer("payload"),
            imports=data.integer("imports"),
            exports=data.integer("exports"),
            wildcard_exports=data.flag("wildcards"),
            disallow_bearer=data.flag("disallow_bearer"),
            connections=data.integer("conn"),
            leafnodes=data.integer("leaf"),
            jetstream={name: value for name in _JETSTREAM if (value := data.raw(name))},
            streams=JetStreamClaims.read(data),
            tiers={
                name: JetStreamClaims.read(Fields(tier))
                for name, tier in data.object("tiered_limits").items()
            },
        )


_JETSTREAM_NUMBERS = (
    "mem_storage",
    "disk_storage",
    "streams",
    "consumer",
    "max_ack_pending",
    "mem_max_stream_bytes",
    "disk_max_stream_bytes",
)
_JETSTREAM = (*_JETSTREAM_NUMBERS, "max_bytes_required", "tiered_limits")


@dataclass(frozen=True)
class ExportClaims:
    """One entry of ``exports``."""

    subject: str
    #: ``"stream"`` or ``"service"``
    type: str
    name: str = ""
    token_required: bool = False
    revocations: Mapping[str, int] = field(default_factory=dict)
    #: ``"Singleton"``, ``"Stream"``, ``"Chunked"`` or ``""``
    response_type: str = ""
    #: nanoseconds, 0 for the default
    response_threshold: int = 0
    #: the subject of measurements, and percent of requests (0: by header); ``None`` for no
    #: measurements
    latency: tuple[str, int] | None = None
    account_token_position: int = 0
    allow_trace: bool = False

    @classmethod
    def read(cls, data: Fields) -> ExportClaims:
        """Parse an object in ``exports``."""
        latency = None
        if data.raw("service_latency") is not None:
            measured = data.struct("service_latency")
            latency = (measured.text("results"), _sampling(measured))
        position = data.integer("account_token_position")
        if position < 0:
            raise CredentialsError("cannot read 'account_token_position': it is negative")
        return cls(
            subject=data.text("subject"),
            type=_kind(data),
            name=data.text("name"),
            token_required=data.flag("token_req"),
            revocations=data.integers("revocations"),
            response_type=data.text("response_type"),
            response_threshold=data.integer("response_threshold"),
            latency=latency,
            account_token_position=position,
            allow_trace=data.flag("allow_trace"),
        )


def _sampling(data: Fields) -> int:
    written = data.raw("sampling")
    if isinstance(written, str) and written.lower() == "headers":
        return 0
    return data.integer("sampling")


def _kind(data: Fields) -> str:
    kind = data.text("type")
    if kind not in ("", "stream", "service"):
        raise CredentialsError(f"unknown export type {kind!r}")
    return kind


@dataclass(frozen=True)
class ImportClaims:
    """One entry of ``imports``."""

    subject: str
    account: str
    type: str
    name: str = ""
    token: str = field(default="", repr=False)
    #: the old field for renaming a subject
    to: str = ""
    local_subject: str = ""
    share: bool = False
    allow_trace: bool = False

    @classmethod
    def read(cls, data: Fields) -> ImportClaims:
        """Parse an object in ``imports``."""
        return cls(
            subject=data.text("subject"),
            account=data.text("account"),
            type=_kind(data),
            name=data.text("name"),
            token=data.text("token"),
            to=data.text("to"),
            local_subject=data.text("local_subject"),
            share=data.flag("share"),
            allow_trace=data.flag("allow_trace"),
        )


@dataclass(frozen=True)
class WeightedMapping:
    """One destination of a mapping."""

    subject: str
    weight: int = 100
    cluster: str = ""

    @classmethod
    def read(cls, data: Fields) -> WeightedMapping:
        """Parse an object in ``mappings``; a weight of 0 means 100."""
        weight = data.integer("weight") or 100
        if not 0 <= weight <= 255:
            raise CredentialsError("cannot read 'weight': it is out of range")
        return cls(data.text("subject"), weight, data.text("cluster"))


@dataclass(frozen=True)
class ExternalAuthorization:
    """``authorization``: a service authenticates the users of this account (auth callout)."""

    #: public keys of users that the service does not authenticate; empty: there is no service
    auth_users: tuple[str, ...] = ()
    #: accounts that it may assign users to; ``"*"``: any
    allowed_accounts: tuple[str, ...] = ()
    #: public curve key to encrypt requests with
    xkey: str = ""

    @classmethod
    def read(cls, data: Fields) -> ExternalAuthorization:
        """Parse ``authorization``."""
        return cls(
            data.texts("auth_users"),
            data.texts("allowed_accounts"),
            data.text("xkey"),
        )


def is_revoked(revocations: Mapping[str, int], key: str, issued_at: int) -> bool:
    """Whether a JWT for ``key`` that was issued at this time is revoked, individually or with all
    others."""
    return any(name in revocations and revocations[name] >= issued_at for name in (key, ANY_USER))


@dataclass(frozen=True, kw_only=True)
class AccountClaims(Claims):
    """An account: its subject is the account's public key, or the ID of a post-quantum key.

    The keys in ``signing_keys`` are IDs, too; :meth:`key_of` returns the keys.
    """

    #: the post-quantum key that signs for the account in place of its subject
    public_key: str = ""
    imports: tuple[ImportClaims, ...] = ()
    exports: tuple[ExportClaims, ...] = ()
    limits: AccountLimitClaims = AccountLimitClaims()
    #: the keys that may issue its users, in addition to its own key
    signing_keys: Mapping[str, Scope | None] = field(default_factory=dict)
    #: the post-quantum keys among them, by ID
    long_keys: Mapping[str, str] = field(default_factory=dict, repr=False)
    #: by public key of a user (or ``"*"``): the time up to which issued tokens are revoked
    revocations: Mapping[str, int] = field(default_factory=dict)
    default_permissions: PermissionClaims = field(default_factory=PermissionClaims)
    mappings: Mapping[str, tuple[WeightedMapping, ...]] = field(default_factory=dict)
    authorization: ExternalAuthorization = ExternalAuthorization()
    #: destination and percent, ``None`` for no message traces
    trace: tuple[str, int] | None = None
    cluster_traffic: str = ""
    description: str = ""
    info_url: str = ""
    #: The account or its operator requires signing keys, so the key of the account may not issue
    #: users. :mod:`pubsub.auth.jwt.lookup` sets this if the operator does.
    strict: bool = False
    #: The JWT itself, for monitoring. :mod:`pubsub.auth.jwt.lookup` sets it.
    token: str = field(default="", repr=False, compare=False)

    SIGNERS = (KeyKind.ACCOUNT, KeyKind.OPERATOR)

    @classmethod
    def _specific(cls, payload: Fields, nats: Fields, version: int) -> dict[str, Any]:
        signers = _signing_keys(nats, version)
        found: dict[str, Any] = {
            "imports": nats.records("imports", ImportClaims.read),
            "exports": nats.records("exports", ExportClaims.read),
            "limits": AccountLimitClaims.read(nats.struct("limits")),
            "public_key": nats.text("public_key"),
            "signing_keys": {key_id(key): scope for key, scope in signers.items()},
            "long_keys": {identifier: key for key in signers if (identifier := key_id(key)) != key},
            "revocations": nats.integers("revocations"),
        }
        if version == 1:
            return found
        mappings = nats.object("mappings")
        trace = nats.struct("trace")
        return found | {
            "default_permissions": PermissionClaims.read(nats.struct("default_permissions")),
            "mappings": {
                source: as_records(destinations, WeightedMapping.read)
                for source, destinations in mappings.items()
            },
            "authorization": ExternalAuthorization.read(nats.struct("authorization")),
            "trace": (
                (trace.text("dest"), trace.integer("sampling"))
                if nats.raw("trace") is not None
                else None
            ),
            "cluster_traffic": nats.text("cluster_traffic"),
            "strict": nats.flag("strict_signing_key_usage"),
            "description": nats.text("description"),
            "info_url": nats.text("info_url"),
        }

    def issues(self, key: str, scoped: bool = True) -> bool:
        """Whether ``key`` may sign users of this account.

        :param scoped: whether keys with a scope count. They may sign users, but neither
            activations nor the answers of an auth callout.
        """
        if key == self.principal:
            # if the operator requires signing keys, the list cannot allow this key after all
            return not self.strict
        return key in self.signing_keys and (scoped or self.signing_keys[key] is None)

    def scope(self, key: str) -> Scope | None:
        """Return the scope of users signed by ``key``; ``None`` if only their own JWT limits
        them."""
        return None if key == self.principal else self.signing_keys.get(key)

    @property
    def principal(self) -> str:
        """The ID of the account's own key, which is not always its name."""
        return key_id(self.public_key) if self.public_key else self.subject

    def key_of(self, identifier: str) -> str:
        """Return the public key with this ID, ``""`` if it may not sign for the account."""
        if identifier == self.principal:
            return self.public_key or (self.subject if is_public_key(self.subject) else "")
        if identifier in self.signing_keys and is_public_key(identifier):
            return identifier
        return self.long_keys.get(identifier, "")

    def revoked(self, user: str, issued_at: int) -> bool:
        """Whether a user's token that was issued at that time is revoked."""
        return is_revoked(self.revocations, user, issued_at)


def _signing_keys(nats: Fields, version: int) -> Mapping[str, Scope | None]:
    """Parse the array of signing keys, which contains plain and scoped ones."""
    if version == 1:
        return dict.fromkeys(nats.texts("signing_keys"))
    found: dict[str, Scope | None] = {}
    entries: list[Any] = nats.read("signing_keys", as_list, [])
    for entry in entries:
        if isinstance(entry, str):
            found[entry] = None
        elif isinstance(entry, dict):
            # As in nats-server, only this exact name is read before the type of the entry is known.
            if entry.get("kind") != "user_scope":
                raise CredentialsError("unknown signing key scope")
            scope = Scope.read(Fields(entry))
            found[scope.key] = scope
    return found
