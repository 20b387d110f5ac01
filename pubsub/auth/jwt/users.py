"""Checks a user of a known account, and creates its identity.

The order of the checks is nats-server's (``processClientOrLeafAuthentication``); the first failure
is the reason in the log. The peer receives the same error for all of them.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from pubsub.auth.jwt.account import permissions_of
from pubsub.auth.jwt.templates import expand
from pubsub.auth.jwt.times import is_source_allowed, remaining_seconds
from pubsub.auth.nonces import check_key
from pubsub.auth.proxies import require_proxy
from pubsub.credentials.account_claims import AccountClaims, Scope
from pubsub.credentials.allowed import ALL_ALGORITHMS, AllowedAlgorithms
from pubsub.credentials.claims import UserClaims, UserLimits
from pubsub.credentials.jwt import decode_user
from pubsub.errors import (
    AuthenticationFailed,
    AuthorizationViolation,
    ClientFault,
    SigningKeyChanged,
    UserAuthenticationRevoked,
)
from pubsub.interfaces import ConnectionAttempt, Identity
from pubsub.values.accounts import AccountOptions
from pubsub.values.connection_type import ConnectionType

__all__ = ["admit", "allowed_types", "identity_of", "scoped_limits", "verified"]


def admit(
    user: UserClaims,
    token: str,
    account: AccountOptions,
    attempt: ConnectionAttempt,
    now: float,
    allowed: AllowedAlgorithms = ALL_ALGORITHMS,
) -> Identity:
    """Return the identity of the client, if ``user`` may connect in this way at this time.

    The caller has verified the token, its validity in time, and that a trusted operator has signed
    the account.

    :param now: epoch seconds.
    :param allowed: the algorithms that the user's key may have.
    :raises pubsub.errors.AuthenticationFailed: it may not.
    """
    claims = account.claims
    if not isinstance(claims, AccountClaims):
        raise AuthenticationFailed("the account has no claims")
    limits = scoped_limits(user, claims)
    if limits.proxy_required:
        require_proxy(attempt)
    if 0 < claims.expires <= now:
        raise AuthenticationFailed("account JWT has expired")
    if limits.bearer and claims.limits.disallow_bearer:
        raise AuthenticationFailed("account does not allow bearer tokens")
    types = allowed_types(limits.connection_types)
    if types and attempt.connection_type not in types:
        raise AuthenticationFailed("connection type not allowed")
    if not limits.bearer:
        check_key(user.key, attempt, allowed)
    if claims.revoked(user.subject, user.issued_at):
        raise AuthenticationFailed("user authentication revoked")
    if not is_source_allowed(limits.sources, attempt.host):
        raise AuthenticationFailed(f"bad source address {attempt.host}")
    left = remaining_seconds(limits.times, limits.location, now)
    if left is None:
        raise AuthenticationFailed("outside connect times")
    identity = identity_of(user, token, claims, limits)
    ends = [end for end in (float(user.expires), now + left if left else 0.0) if end]
    return replace(identity, expires=min(ends, default=0.0), proxy_key=attempt.proxy_key)


def verified(
    user: UserClaims, account: AccountOptions, allowed: AllowedAlgorithms = ALL_ALGORITHMS
) -> UserClaims:
    """Return the claims of a user after verifying them with a key of its account, if that has not
    been done.

    :raises pubsub.errors.CredentialsError: no key of the account has signed them.
    """
    claims = account.claims
    if not user.unverified or not isinstance(claims, AccountClaims):
        return user
    return decode_user(user.unverified, claims.key_of, allowed)


def scoped_limits(user: UserClaims, account: AccountClaims) -> UserLimits:
    """Return the effective limits: the user's own, or those of the key that issued the user.

    :raises pubsub.errors.AuthenticationFailed: the user's JWT is not verified yet; the key does not
        belong to the account; a user of a
        scoped key has limits of its own; or the template is invalid for this user.
    """
    if user.unverified:
        raise AuthenticationFailed("user JWT was not verified")
    if not account.issues(user.issuer):
        raise AuthenticationFailed("user JWT issuer is not known")
    scope = account.scope(user.issuer)
    if scope is None:
        return user.limits
    if not user.unrestricted_form:
        raise AuthenticationFailed("scoped users require no permissions or limits set")
    template = scope.template
    return replace(template, permissions=expand(template.permissions, user, account))


def allowed_types(written: Iterable[str]) -> frozenset[ConnectionType]:
    """Return the allowed connection types, empty for any; unknown ones are ignored.

    :raises pubsub.errors.AuthenticationFailed: all of them are unknown.
    """
    names = {name.upper() for name in written}
    known = frozenset(each for each in ConnectionType if each in names)
    if names and not known:
        raise AuthenticationFailed("invalid connection types")
    return known


def identity_of(
    user: UserClaims, token: str, account: AccountClaims, limits: UserLimits
) -> Identity:
    """Return the identity of an accepted user. Without permissions of its own, it has those of its
    account.

    :param limits: the result of :func:`scoped_limits`.
    """
    return Identity(
        user=user.subject,
        account=account.subject,
        permissions=permissions_of(limits.permissions),
        expires=float(user.expires),
        limits={"max_payload": limits.payload, "max_subscriptions": limits.subscriptions},
        nkey=user.subject,
        jwt=token,
        bearer=limits.bearer,
        issuer_key=user.issuer,
        name_tag=user.name,
        tags=user.tags,
        login_kind="jwt",
        # not the signing key, so that a user keeps its consumers when that is rotated
        login_issuer=account.subject,
        still_valid=_StillValid(
            user.subject,
            user.issued_at,
            limits.bearer,
            user.issuer,
            account.scope(user.issuer),
        ),
    )


@dataclass(frozen=True)
class _StillValid:
    """Checks a user again when its account changes. Stores only the necessary fields, not the whole
    token."""

    user: str
    issued_at: int
    bearer: bool
    #: the key that issued the user
    issuer: str
    scope: Scope | None

    def __call__(self, account: AccountOptions) -> ClientFault | None:
        """Return why the user must be disconnected, ``None`` if it may stay; in nats-server's
        order."""
        claims = account.claims
        if not isinstance(claims, AccountClaims):
            return None
        if self.bearer and claims.limits.disallow_bearer:
            return AuthorizationViolation("bearer user JWT not allowed")
        if claims.revoked(self.user, self.issued_at):
            return UserAuthenticationRevoked()
        if not claims.issues(self.issuer):
            return SigningKeyChanged("its signing key was removed")
        if claims.scope(self.issuer) != self.scope:
            return SigningKeyChanged("the scope of its signing key was changed")
        return None
