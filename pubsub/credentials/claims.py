"""The claims of the JWTs of operators, users, activations and auth callout, as immutable values.

Every class has ``read(payload)``, which parses the decoded JSON of a token.
:mod:`pubsub.credentials.jwt` verifies its signature. Layout 1 (``type`` beside ``nats``) is
converted to layout 2 as in the public library ``nats-io/jwt`` (``decoder_*.go``). The claims of
accounts are in :mod:`pubsub.credentials.account_claims`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, TypeVar

from pubsub.credentials.nkeys import KeyKind
from pubsub.errors import CredentialsError
from pubsub.wire.gojson import Fields

__all__ = [
    "NO_LIMIT",
    "ActivationClaims",
    "AuthorizationRequestClaims",
    "AuthorizationResponseClaims",
    "Claims",
    "GenericClaims",
    "OperatorClaims",
    "PermissionClaims",
    "TimeRange",
    "UserClaims",
    "UserLimits",
    "time_problem",
]

NO_LIMIT = -1

_C = TypeVar("_C", bound="Claims")


@dataclass(frozen=True, kw_only=True)
class Claims:
    """The claims that all tokens have. Times are epoch seconds, 0 for none."""

    issuer: str
    subject: str
    name: str = ""
    audience: str = ""
    id: str = ""
    issued_at: int = 0
    expires: int = 0
    not_before: int = 0
    tags: tuple[str, ...] = ()
    #: of the layout
    version: int = 2

    #: kinds of keys that may sign such a token; empty: any
    SIGNERS: ClassVar[tuple[KeyKind, ...]] = ()

    @classmethod
    def read(cls: type[_C], payload: Fields) -> _C:
        """Parse the claims in ``payload``.

        :raises pubsub.errors.CredentialsError: the layout is unknown.
        :raises pubsub.wire.gojson.InvalidJson: a field has the wrong type.
        """
        version = version_of(payload)
        if not 1 <= version <= 2:
            raise CredentialsError(f"library supports version 2 or less - received {version}")
        nats = payload.struct("nats")
        return cls(
            **_common(payload),
            tags=(payload if version == 1 else nats).texts("tags"),
            version=version,
            **cls._specific(payload, nats, version),
        )

    @classmethod
    def _specific(cls, payload: Fields, nats: Fields, version: int) -> dict[str, Any]:
        return {}


def _common(payload: Fields) -> dict[str, Any]:
    """Return the registered claims of a JWT."""
    return {
        "issuer": payload.text("iss"),
        "subject": payload.text("sub"),
        "name": payload.text("name"),
        "audience": payload.text("aud"),
        "id": payload.text("jti"),
        "issued_at": payload.integer("iat"),
        "expires": payload.integer("exp"),
        "not_before": payload.integer("nbf"),
    }


def version_of(payload: Fields) -> int:
    """Return the layout of a token: 1 has its type beside ``nats``, later ones have it inside."""
    if payload.text("type"):
        return 1
    return payload.struct("nats").integer("version")


def time_problem(claims: Claims, now: float) -> str:
    """Return why the claims are not valid at ``now`` (epoch seconds), ``""`` if they are."""
    seconds = int(now)
    if 0 < claims.expires < seconds:
        return "claim is expired"
    if claims.not_before > seconds:
        return "claim is not yet valid"
    return ""


@dataclass(frozen=True, kw_only=True)
class GenericClaims(Claims):
    """A JWT of any type, for code that only needs its issuer."""

    data: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def read(cls, payload: Fields) -> GenericClaims:
        """Parse the claims in ``payload``, in any layout."""
        return cls(
            **_common(payload),
            data=payload.object("nats"),
        )


@dataclass(frozen=True, kw_only=True)
class OperatorClaims(Claims):
    """An operator, which signs accounts."""

    #: the key of ``subject``, if that is only the ID of a post-quantum key
    public_key: str = ""
    signing_keys: tuple[str, ...] = ()
    account_server_url: str = ""
    system_account: str = ""
    #: accounts signed by its main key are not valid
    strict_signing_keys: bool = False
    #: ``"2.10.0"``, ``""`` for any
    assert_server_version: str = ""

    SIGNERS = (KeyKind.OPERATOR,)

    @classmethod
    def _specific(cls, payload: Fields, nats: Fields, version: int) -> dict[str, Any]:
        found: dict[str, Any] = {
            "public_key": nats.text("public_key"),
            "signing_keys": nats.texts("signing_keys"),
            "account_server_url": nats.text("account_server_url"),
            "system_account": nats.text("system_account"),
        }
        if version > 1:
            found["strict_signing_keys"] = nats.flag("strict_signing_key_usage")
            found["assert_server_version"] = nats.text("assert_server_version")
        return found

    @property
    def account_signers(self) -> tuple[str, ...]:
        """The keys that may sign accounts: the signing keys, and the main key unless the operator
        requires signing keys."""
        own = self.public_key or self.subject
        others = tuple(key for key in self.signing_keys if key != own)
        return others if self.strict_signing_keys else (own, *others)


@dataclass(frozen=True)
class PermissionClaims:
    """``pub``, ``sub`` and ``resp``."""

    publish_allow: tuple[str, ...] = ()
    publish_deny: tuple[str, ...] = ()
    subscribe_allow: tuple[str, ...] = ()
    subscribe_deny: tuple[str, ...] = ()
    #: maximum number of answers to each request, and nanoseconds; ``None`` without ``resp``
    responses: tuple[int, int] | None = None

    @classmethod
    def read(cls, data: Fields) -> PermissionClaims:
        """Parse the permissions of a user, a scope or ``default_permissions``."""
        pub, sub = data.struct("pub"), data.struct("sub")
        responses = None
        if data.raw("resp") is not None:
            resp = data.struct("resp")
            responses = (resp.integer("max"), resp.integer("ttl"))
        return cls(
            pub.texts("allow"),
            pub.texts("deny"),
            sub.texts("allow"),
            sub.texts("deny"),
            responses,
        )


@dataclass(frozen=True)
class TimeRange:
    """A range of times such as ``"15:04:05"``; an end before the start is on the next day."""

    start: str
    end: str

    @classmethod
    def read(cls, data: Fields) -> TimeRange:
        """Parse an entry of ``times``."""
        return cls(data.text("start"), data.text("end"))


@dataclass(frozen=True)
class UserLimits:
    """The permissions and limits of one user, or the template of a scoped signing key."""

    permissions: PermissionClaims = PermissionClaims()
    #: allowed networks such as ``"192.0.2.0/24"``; empty: any
    sources: tuple[str, ...] = ()
    times: tuple[TimeRange, ...] = ()
    #: IANA time zone of ``times``, ``""`` for this machine's
    location: str = ""
    #: -1 for no limit
    subscriptions: int = 0
    data: int = 0
    payload: int = 0
    #: the token is valid without a signature of the nonce
    bearer: bool = False
    proxy_required: bool = False
    #: the allowed connection types as written
    connection_types: tuple[str, ...] = ()

    @classmethod
    def read(cls, data: Fields, version: int = 2, default: int = 0) -> UserLimits:
        """Parse ``nats`` of a user, or a template.

        :param default: the value of the three limits if they are absent.
        """
        return cls(
            permissions=PermissionClaims.read(data),
            sources=_networks(data),
            times=data.records("times", TimeRange.read),
            location=data.text("times_location"),
            subscriptions=data.integer("subs", default),
            data=data.integer("data", default),
            payload=data.integer("payload", default),
            bearer=data.flag("bearer_token"),
            proxy_required=version > 1 and data.flag("proxy_required"),
            connection_types=(data.texts("allowed_connection_types") if version > 1 else ()),
        )


def _networks(data: Fields) -> tuple[str, ...]:
    """``src``: an array, or (in old tokens) one string with commas."""
    written = data.raw("src")
    if not isinstance(written, str):
        return data.texts("src")
    found = (part.strip() for part in written.lower().split(","))
    return tuple(dict.fromkeys(part for part in found if part))


@dataclass(frozen=True, kw_only=True)
class UserClaims(Claims):
    """A user: its subject is the user's public key, or the ID of a post-quantum key."""

    #: the post-quantum key
    public_key: str = ""
    #: the public key of the account, if one of its signing keys is the issuer
    issuer_account: str = ""
    limits: UserLimits = UserLimits()
    #: The token, if its signature is not verified yet because only the account has the key.
    #: :func:`pubsub.credentials.jwt.read_user` sets this.
    unverified: str = field(default="", repr=False)
    #: those of ``subs``, ``data`` and ``payload`` that the token lacks
    omitted_limits: tuple[str, ...] = field(default=(), repr=False, compare=False)

    SIGNERS = (KeyKind.ACCOUNT,)

    @classmethod
    def _specific(cls, payload: Fields, nats: Fields, version: int) -> dict[str, Any]:
        return {
            "public_key": nats.text("public_key"),
            "issuer_account": (payload if version == 1 else nats).text("issuer_account"),
            "limits": UserLimits.read(nats, version, NO_LIMIT if version == 1 else 0),
            "omitted_limits": tuple(n for n in ("subs", "data", "payload") if nats.raw(n) is None),
        }

    @property
    def key(self) -> str:
        """The public key that verifies signatures of the user."""
        return self.public_key or self.subject

    @property
    def account(self) -> str:
        """The public key of the user's account."""
        return self.issuer_account or self.issuer

    @property
    def unrestricted_form(self) -> bool:
        """Whether the token contains no limits and permissions, as scoped signing keys require."""
        return self.limits == UserLimits()

    @property
    def needs_no_signature(self) -> bool:
        """Whether the token can be valid without a signature: it is a bearer token, or the scope of
        its signing key may make it one. This is required for a default sentinel."""
        return self.limits.bearer or (bool(self.issuer_account) and self.unrestricted_form)


@dataclass(frozen=True, kw_only=True)
class ActivationClaims(Claims):
    """Allows the account that is its subject to import something from the issuer."""

    import_subject: str = ""
    #: ``"stream"`` or ``"service"``
    kind: str = ""
    issuer_account: str = ""

    SIGNERS = (KeyKind.ACCOUNT, KeyKind.OPERATOR)

    @classmethod
    def _specific(cls, payload: Fields, nats: Fields, version: int) -> dict[str, Any]:
        return {
            "import_subject": nats.text("subject"),
            "kind": nats.text("type" if version == 1 else "kind"),
            "issuer_account": (payload if version == 1 else nats).text("issuer_account"),
        }


@dataclass(frozen=True, kw_only=True)
class AuthorizationRequestClaims(Claims):
    """The request of a server to an auth callout service (ADR-26), as the members of ``nats``."""

    user_nkey: str = ""
    #: ``server_id``, ``client_info``, ``connect_opts``, ``client_tls``, ``request_nonce``
    request: Mapping[str, Any] = field(default_factory=dict, repr=False)

    SIGNERS = (KeyKind.SERVER,)

    @classmethod
    def _specific(cls, payload: Fields, nats: Fields, version: int) -> dict[str, Any]:
        return {"user_nkey": nats.text("user_nkey"), "request": payload.object("nats")}


@dataclass(frozen=True, kw_only=True)
class AuthorizationResponseClaims(Claims):
    """The answer of an auth callout service (ADR-26)."""

    #: of the user
    jwt: str = field(default="", repr=False)
    error: str = ""
    issuer_account: str = ""

    SIGNERS = (KeyKind.ACCOUNT,)

    @classmethod
    def _specific(cls, payload: Fields, nats: Fields, version: int) -> dict[str, Any]:
        return {
            "jwt": nats.text("jwt"),
            "error": nats.text("error"),
            "issuer_account": nats.text("issuer_account"),
        }
