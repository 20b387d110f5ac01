"""The answer of an auth callout service, and the identity that follows from it.

Pure functions on claims; the order of the checks is nats-server's (``auth_callout.go``, ADR-26). An
answer consists of two JWTs: one for the requesting server, which contains one for a user. The
user's public key is the one that the server generated for this request, so that an answer is valid
only once.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from pubsub.auth.jwt.account import permissions_of
from pubsub.auth.jwt.times import is_source_allowed, remaining_seconds
from pubsub.auth.jwt.users import allowed_types, identity_of, scoped_limits
from pubsub.auth.jwt.validation import user_problems
from pubsub.auth.proxies import require_proxy
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.allowed import ALL_ALGORITHMS, AllowedAlgorithms
from pubsub.credentials.claims import (
    AuthorizationResponseClaims,
    Claims,
    UserClaims,
    UserLimits,
    time_problem,
)
from pubsub.credentials.jwt import decode, decode_user, read_user
from pubsub.credentials.nkeys import KeyKind, is_key_id, is_public_key, key_id
from pubsub.errors import AuthenticationFailed, AuthorizationViolation, CredentialsError
from pubsub.interfaces import ConnectionAttempt, Identity
from pubsub.values.accounts import AccountOptions

__all__ = ["Callout", "identity", "issuing_account", "user_of"]

#: maximum characters of a service's error text in the log
_MAX_WORDS = 200
#: the entry of ``allowed_accounts`` that allows any account
_ANY = "*"


@dataclass(frozen=True)
class Callout:
    """A service that authenticates clients."""

    #: the account in which it receives requests
    account: str
    #: the public key of the account that signs users
    issuer: str
    #: users that it does not authenticate: names or public keys
    auth_users: tuple[str, ...] = ()
    #: accounts that its answers may name
    allowed_accounts: tuple[str, ...] = ()
    #: its public curve key, ``""`` for clear text
    xkey: str = ""
    #: the claims of its account in operator mode; ``None`` if the service is in the configuration
    claims: AccountClaims | None = None

    def key_of(self, identifier: str) -> str:
        """Return the public key with this ID, ``""`` if it may not sign for the service."""
        if self.claims is not None:
            return self.claims.key_of(identifier)
        return self.issuer if identifier == key_id(self.issuer) else ""


def user_of(
    token: bytes,
    callout: Callout,
    *,
    user_nkey: str,
    server_id: str,
    now: float,
    allowed: AllowedAlgorithms = ALL_ALGORITHMS,
) -> UserClaims:
    """Return the user in an answer, after checking that it is for this server and this request.

    In operator mode, :func:`pubsub.auth.jwt.users.verified` may have to verify the user's JWT with
    a key of its account.

    :param token: decrypted.
    :param user_nkey: the public key that was generated for the request.
    :param now: epoch seconds.
    :param allowed: the algorithms that the answer may use.
    :raises pubsub.errors.AuthenticationFailed: the service refuses the client.
    :raises pubsub.errors.CredentialsError: the answer is not valid.
    """
    answer = _answer(decode(token, callout.key_of, allowed), now)
    if answer.subject != user_nkey:
        raise CredentialsError("auth callout response is not for expected user")
    if answer.audience != server_id:
        raise CredentialsError("auth callout response is not for server")
    _check_signer(answer, callout)
    if answer.error:
        fault = AuthorizationViolation()
        fault.explanation = f"Auth callout service returned an error: {answer.error}"
        raise AuthenticationFailed(
            f"auth callout service returned an error: {answer.error[:_MAX_WORDS]!r}", fault
        )
    if callout.claims is None:
        user = decode_user(answer.jwt, callout.key_of, allowed)
    else:
        user = read_user(answer.jwt, allowed)
    problems = [*user_problems(user), time_problem(user, now)]
    if any(problems):
        raise CredentialsError(f"error validating user JWT: {next(filter(None, problems))}")
    if user.subject != user_nkey:
        raise CredentialsError("the user JWT is for another user")
    return user


def _check_signer(answer: AuthorizationResponseClaims, callout: Callout) -> None:
    """Check that the service itself signed the answer, with a key of its account.

    A signing key with a scope may only issue users. The encryption of an answer proves only that
    its sender has the curve key, which several services can share.

    (nats-server: ``processClientOrLeafCallout``, since 2.15.4.)

    :raises pubsub.errors.CredentialsError: another key signed it.
    """
    if callout.claims is None:
        known = answer.issuer == key_id(callout.issuer)
    else:
        if answer.issuer_account not in ("", callout.account):
            raise CredentialsError(
                f"auth callout response issuer account {answer.issuer_account!r} is not the "
                "callout account"
            )
        if not answer.issuer_account and not (
            answer.issuer == callout.account or is_public_key(answer.issuer)
        ):
            # older services, which have only keys with Ed25519, do not name the account
            raise CredentialsError(
                "auth callout response with a post-quantum signing key must set issuer_account"
            )
        known = callout.claims.issues(answer.issuer, scoped=False)
    if not known:
        raise CredentialsError("auth callout signing key is unknown")


def _answer(claims: Claims, now: float) -> AuthorizationResponseClaims:
    if not isinstance(claims, AuthorizationResponseClaims):
        raise CredentialsError("not an authorization response claim")
    if not is_public_key(claims.subject, KeyKind.USER):
        problem = "subject must be a user public key"
    elif not is_key_id(claims.audience, KeyKind.SERVER):
        problem = "audience must be a server public key"
    elif bool(claims.error) == bool(claims.jwt):
        problem = "one of error and jwt is required"
    elif claims.issuer_account and not is_key_id(claims.issuer_account, KeyKind.ACCOUNT):
        problem = "issuer_account is not an account public key"
    else:
        problem = time_problem(claims, now)
    if problem:
        raise CredentialsError(f"authorization response had validation errors: {problem}")
    return claims


def issuing_account(user: UserClaims, callout: Callout) -> str:
    """Return the name of the user's account, after checking that the service may use it.

    :raises pubsub.errors.CredentialsError: it may not use that account.
    """
    if callout.claims is None:
        if user.issuer_account:
            raise CredentialsError("issuer_account may only be used in operator mode")
        if user.issuer != key_id(callout.issuer):
            raise CredentialsError("wrong issuer for auth callout response")
        allowed = callout.allowed_accounts
        if allowed and user.audience not in allowed:
            raise CredentialsError(
                f"account {user.audience[:_MAX_WORDS]!r} is not allowed: add it to allowed_accounts"
            )
        return user.audience
    account = user.account
    if account != callout.account and not (
        callout.allowed_accounts == (_ANY,) or account in callout.allowed_accounts
    ):
        raise CredentialsError(
            f"account {account} not permitted as valid account option for auth callout"
        )
    return account


def identity(
    user: UserClaims,
    account: AccountOptions,
    callout: Callout,
    attempt: ConnectionAttempt,
    name: str,
    now: float,
) -> Identity:
    """Return the identity of the client.

    :param account: the client's account.
    :param name: the user in CONNECT; the name in the user JWT takes precedence.
    :raises pubsub.errors.AuthenticationFailed: the user may not connect in this way or at this
        time.
    """
    limits = _limits(user, account, callout, now)
    if limits.proxy_required:
        require_proxy(attempt)
    types = allowed_types(limits.connection_types)
    if types and attempt.connection_type not in types:
        raise AuthenticationFailed("connection type not allowed")
    if not is_source_allowed(limits.sources, attempt.host):
        raise AuthenticationFailed(f"bad source address {attempt.host}")
    left = remaining_seconds(limits.times, limits.location, now)
    if left is None:
        raise AuthenticationFailed("outside of valid connect times")
    ends = [end for end in (float(user.expires), now + left if left else 0.0) if end]
    claims = account.claims
    still_valid, is_scoped = None, False
    if callout.claims is not None and isinstance(claims, AccountClaims):
        still_valid = identity_of(user, "", claims, limits).still_valid
        is_scoped = claims.scope(user.issuer) is not None
    return Identity(
        user=user.name or name or user.subject,
        account=account.name,
        permissions=permissions_of(limits.permissions),
        expires=min(ends, default=0.0),
        limits=_maxima(limits, () if is_scoped else user.omitted_limits),
        # not the user's token, which the client never received
        issuer_key=user.issuer if user.issuer_account else account.name,
        name_tag=user.name,
        tags=user.tags,
        still_valid=still_valid,
        # the service may have checked only a token
        is_user_unverified=not user.name,
        login_kind="callout",
        login_issuer=callout.issuer,
    )


def _limits(user: UserClaims, account: AccountOptions, callout: Callout, now: float) -> UserLimits:
    if callout.claims is None:
        return user.limits
    if not isinstance(account.claims, AccountClaims):
        raise AuthenticationFailed("the account has no claims")
    if 0 < account.claims.expires <= now:
        raise AuthenticationFailed("account JWT has expired")
    limits = scoped_limits(user, account.claims)
    return replace(limits, bearer=False)


def _maxima(limits: UserLimits, omitted: tuple[str, ...]) -> dict[str, int]:
    """Return the limits that are set. Go's JWT library omits a limit of 0, but writes ``data``.
    A token without that is from a service that writes only the limits that it wants."""
    unset = omitted if "data" in omitted else ()
    values = {
        "max_payload": -1 if "payload" in unset else limits.payload,
        "max_subscriptions": -1 if "subs" in unset else limits.subscriptions,
    }
    return {name: value for name, value in values.items() if value != -1}
