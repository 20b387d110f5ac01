"""Verifies the tokens of the configured issuers, with PyJWT."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import jwt
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.auth.oidc.claims import identity_from_claims
from pubsub.auth.oidc.keys import IssuerKey, IssuerKeys
from pubsub.auth.oidc.provider import OidcProvider
from pubsub.config.blocks.authorization.options import OidcOptions
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.errors import (
    AuthenticationFailed,
    LoginNotChecked,
    UserAuthenticationExpired,
    temporary,
)
from pubsub.interfaces import (
    ConnectionAttempt,
    Identity,
    IServerAccess,
    IServerAuthenticator,
    PeerKind,
)
from pubsub.values.http_limits import LONGEST_TOKEN
from pubsub.values.templates import find_claim

__all__ = ["OidcAuthenticator"]

#: Seconds by which the provider's clock may be ahead. The expiry has no such tolerance.
_SKEW = 60
#: The year 5138. A later expiry was written in milliseconds, and would mean "never".
_LATEST = 1e11
#: PyJWT raises built-in errors for some malformed tokens.
_INVALID = (jwt.PyJWTError, ValueError, TypeError, OverflowError, RecursionError)


@implementer(IServerAuthenticator)
class OidcAuthenticator:
    """Decides about each token that names a configured issuer, and about no other."""

    required = True

    _log = Logger()

    def __init__(self, issuers: Iterable[OidcOptions]) -> None:
        self._issuers = {each.issuer: each for each in issuers}
        self._fetchers = {url: OidcProvider(each).fetch_keys for url, each in self._issuers.items()}
        self._shared: dict[tuple[object, ...], IssuerKeys] = {}
        self._keys: dict[str, IssuerKeys] = {}
        self._rejections: RateLimitedLog

    def share_keys(self, shared: dict[tuple[object, ...], IssuerKeys]) -> None:
        """Use the server's table of keys, by issuer and source."""
        self._shared = shared

    def use_server(self, server: IServerAccess) -> None:
        """Begin to use the keys of the issuers."""
        self._rejections = RateLimitedLog(server.clock.seconds, "OIDC logins")
        for url, issuer in self._issuers.items():
            keys = self._shared.setdefault(_key_source(issuer), IssuerKeys(url, server.clock))
            keys.fetchers.append(self._fetchers[url])
            self._keys[url] = keys
            if issuer.jwks_file:
                keys.expire()

    def stop(self) -> None:
        """Drop the keys that no other authenticator uses."""
        while self._keys:
            url, keys = self._keys.popitem()
            keys.fetchers.remove(self._fetchers[url])
            if not keys.fetchers:
                self._shared.pop(_key_source(self._issuers[url])).close()

    def authenticate(
        self, attempt: ConnectionAttempt
    ) -> Identity | Deferred[Identity | None] | None:
        """Return the user of a token; at once if its key is cached.

        :raises pubsub.errors.AuthenticationFailed: the token is rejected, or cannot be checked now.
        """
        if (named := self._issuer_and_key(attempt)) is None:
            return None
        url, key_id = named
        if attempt.kind != PeerKind.CLIENT:
            raise self._rejected(attempt, "a leaf node cannot log in with OIDC")
        keys = self._keys[url]

        def decide(_: None = None) -> Identity | None:
            if (key := keys.find(key_id)) is not None:
                return self._identity(attempt, self._issuers[url], key)
            if keys.problem:
                raise _unchecked(keys.problem)
            raise self._rejected(attempt, f"{url} does not have the signing key")

        if keys.find(key_id) is not None:
            return decide()
        if attempt.connected and keys.is_loaded:
            # Retries would keep the permissions that a reload has removed.
            raise AuthenticationFailed("the signing key was withdrawn", UserAuthenticationExpired())
        if (fetched := keys.refresh()) is None:
            raise _unchecked(f"the signing key is unknown, and {url} was asked a moment ago")
        return fetched.addCallback(decide)

    def _issuer_and_key(self, attempt: ConnectionAttempt) -> tuple[str, object] | None:
        """Read the unverified fields that select the key."""
        token = attempt.connect.get("auth_token", "")
        if token.count(".") != 2:
            return None
        if len(token) > LONGEST_TOKEN:
            raise self._rejected(attempt, f"the token has more than {LONGEST_TOKEN} bytes")
        try:
            parts = jwt.decode_complete(token, options={"verify_signature": False})
        except _INVALID:
            return None
        url = parts["payload"].get("iss")
        if isinstance(url, str) and url in self._keys:
            return url, parts["header"].get("kid")
        self._warn(attempt, f"the issuer {url!r:.100} is not configured")
        return None

    def _identity(
        self, attempt: ConnectionAttempt, issuer: OidcOptions, key: IssuerKey
    ) -> Identity:
        try:
            claims = _verified(attempt.connect["auth_token"], issuer, key)
            return replace(identity_from_claims(issuer, claims), expires=float(claims["exp"]))
        except AuthenticationFailed as error:
            # The connection logs a fault that has a reason of its own.
            if error.fault is None:
                self._warn(attempt, str(error))
            raise

    def _rejected(self, attempt: ConnectionAttempt, reason: str) -> AuthenticationFailed:
        self._warn(attempt, reason)
        return AuthenticationFailed(reason)

    def _warn(self, attempt: ConnectionAttempt, reason: str) -> None:
        if self._rejections.admits(attempt.peer):
            self._log.warn("{peer} - OIDC login failed: {reason}", peer=attempt.peer, reason=reason)


def _key_source(issuer: OidcOptions) -> tuple[object, ...]:
    """Cached keys outlive a reload only if it still trusts the way by which they came."""
    return issuer.issuer, issuer.jwks_url, issuer.jwks_file, issuer.ca_file, issuer.allow_http


def _verified(token: str, issuer: OidcOptions, key: IssuerKey) -> dict[str, Any]:
    try:
        claims = jwt.decode(
            token,
            key.bound_to(jwt.get_unverified_header(token).get("alg")),
            algorithms=key.algorithms,
            issuer=issuer.issuer,
            leeway=_SKEW,
            options={"require": ["iss", "exp"], "verify_exp": False, "verify_aud": False},
        )
    except _INVALID as error:
        raise AuthenticationFailed(f"the token is invalid: {str(error)!r:.100}") from None
    named = find_claim(claims, issuer.audience_claim)
    if not any(each in issuer.audience for each in (named if isinstance(named, list) else [named])):
        found = "missing" if named is None else f"{named!r:.100}"
        raise AuthenticationFailed(f'Audience mismatch: claim "{issuer.audience_claim}" is {found}')
    if not (isinstance(claims["exp"], int | float) and claims["exp"] < _LATEST):
        raise AuthenticationFailed("the claim exp is not a time in seconds")
    if claims["exp"] <= time.time():
        raise AuthenticationFailed("the token has expired")
    # One is valid only with a proof of possession (RFC 7800); the other reports a logout.
    if "cnf" in claims or "events" in claims:
        raise AuthenticationFailed("a token with the claim cnf or events is not a bearer token")
    return claims


def _unchecked(reason: str) -> AuthenticationFailed:
    return temporary(AuthenticationFailed(reason, LoginNotChecked()))
