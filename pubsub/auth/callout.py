"""Auth callout: a service, connected as a client, authenticates clients (ADR-26).

Theory of operation. This authenticator is the first in the chain and calls the rest of the chain.

1. The other authenticators are called. Their result is used for the service itself
   (``auth_users``), and for users of accounts that are not delegated to the service. In operator
   mode, a client that they refuse is refused: only a valid user JWT delegates its client.
2. For all other clients, the server sends a signed request on ``$SYS.REQ.USER.AUTH`` in the account
   of the service. It contains a new public key, and is encrypted if there is an xkey.
3. The first answer is checked (:mod:`pubsub.auth.callout_answer`). Without a subscriber, without an
   answer, or with an invalid one, the client is refused.

In operator mode, the JWT of the client's account names the service; otherwise the configuration
does. Clients in the account of the service must not publish such requests, whatever their
permissions. Only ``auth_users`` may read them, since they contain passwords; clients that the
service has admitted must not read its answers either.
(nats-server: ``processClientOrLeafAuthentication``, ``auth_callout.go``.)
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable
from dataclasses import replace
from typing import cast

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.auth import callout_answer
from pubsub.auth.callout_answer import Callout
from pubsub.auth.callout_keys import CalloutKeys
from pubsub.auth.callout_request import raw_user, request_claims
from pubsub.auth.jwt.users import verified
from pubsub.auth.permissions import AUTH_SUBJECT, predicates
from pubsub.auth.proxies import require_proxy
from pubsub.auth.users import UserList, has_credentials
from pubsub.config.options import Options
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.claims import UserClaims
from pubsub.credentials.jwt import encode
from pubsub.credentials.nkeys import KEY_BYTES, KeyKind, encode_public_key, key_id
from pubsub.errors import (
    AuthenticationFailed,
    AuthorizationViolation,
    CredentialsError,
    MaximumAccountConnectionsExceeded,
    NotConfigured,
    ProxyRequired,
    RequestTimeout,
    temporary,
)
from pubsub.interfaces import (
    GLOBAL_ACCOUNT,
    ConnectionAttempt,
    IAuthenticatorPlugin,
    Identity,
    IInternalClient,
    InternalMessage,
    IServerAccess,
    IServerAuthenticator,
    PeerKind,
    Permissions,
)
from pubsub.router.internal import InternalClient
from pubsub.values.accounts import AccountOptions, UserOptions
from pubsub.wire.headers import build_headers

__all__ = ["AUTH_SUBJECT", "CalloutAuthenticator", "CalloutPlugin"]

#: the header that names the curve key of the server that sealed a request
XKEY_HEADER = b"Nats-Server-Xkey"

#: The prefix of reply subjects, which sets them apart for deny lists. The permissions of services
#: may allow no more than ``_INBOX.>``.
_INBOX = "_INBOX._AUTH"
#: nats-server's prefix, which may be all that the permissions of a service allow
_SYSTEM_INBOX = "$SYS._INBOX"
#: the requests and the answers, also those for a nats-server in the cluster
_CONFIDENTIAL = (AUTH_SUBJECT, f"{_INBOX}.>", f"{_SYSTEM_INBOX}.>")
#: the start of every JWT, which distinguishes it from an encrypted answer
_JWT = b"eyJ"
#: Seconds between two log lines about refusals, since many clients can be refused at once.
_LOG_INTERVAL = 1.0

_Answer = Identity | None
_Rest = Callable[[ConnectionAttempt], "_Answer | Deferred[_Answer]"]


class _CalloutClient(InternalClient):
    """Sends requests whose reply subjects begin with ``prefix``."""

    def __init__(self, server: IServerAccess, account: str, prefix: str) -> None:
        super().__init__(server.router, account, server.clock)
        self._inbox = f"{prefix}.{secrets.token_hex(8)}".encode("ascii")


@implementer(IServerAuthenticator)
class CalloutAuthenticator:
    """Sends a request to a service, or uses the result of the rest of the chain.

    :param options: :class:`pubsub.config.options.Options`.
    :param wall: returns epoch seconds.
    """

    required = True
    needs_nonce = True
    #: As in nats-server, a service can refuse a client by not answering.
    silence_refuses = True

    _log = Logger()

    def __init__(self, options: Options, wall: Callable[[], float] = time.time) -> None:
        self._configured = _configured(options)
        self._prefix = _reply_prefix(options)
        self._allowed = AllowedAlgorithms(options.allowed_algorithms)
        self._timeout: float = options.authorization.timeout
        self._no_auth_user = options.no_auth_user
        self._users = UserList(options)
        self._wall = wall
        self._clients: dict[str, IInternalClient] = {}
        self._waiting = 0
        self._stopped = False
        self._last_logged: float | None = None
        self._server: IServerAccess
        self._keys: CalloutKeys
        self._rest: _Rest

    def use_rest(self, rest: _Rest) -> None:
        """Set the function that calls the authenticators after this one."""
        self._rest = rest

    def use_server(self, server: IServerAccess) -> None:
        """Start, with the keys of this server."""
        self._server = server
        if self._no_auth_user:
            self._users.use_server(server)
        self._keys = CalloutKeys(server.identity, self._allowed)

    def stop(self) -> None:
        """Send no more requests. Those that were sent can still be answered."""
        self._stopped = True
        self._close_if_done()

    def _close_if_done(self) -> None:
        if self._stopped and not self._waiting:
            for client in self._clients.values():
                client.close()
            self._clients.clear()

    def authenticate(self, attempt: ConnectionAttempt) -> Identity | Deferred[_Answer]:
        """Authenticate a client.

        :raises pubsub.errors.AuthenticationFailed: the client is refused.
        """
        try:
            outcome = self._rest(attempt)
            if outcome is None and (guest := self._guest(attempt)) is not None:
                # as in nats-server, the service sees the credentials of that user
                shown = {"user": guest.user, "pass": guest.password, "nkey": guest.nkey}
                attempt = replace(attempt, connect={**attempt.connect, **shown})
                outcome = self._users.admitted(guest, attempt)
        except AuthenticationFailed as error:
            return self._use_result(error, attempt)
        if not isinstance(outcome, Deferred):
            return self._use_result(outcome, attempt)
        return outcome.addCallbacks(
            self._use_result, self._refused, callbackArgs=(attempt,), errbackArgs=(attempt,)
        )

    def _guest(self, attempt: ConnectionAttempt) -> UserOptions | None:
        """Return the ``no_auth_user`` if the client has sent no credentials."""
        if not self._no_auth_user or has_credentials(attempt.connect):
            return None
        users = self._users.users
        return users.by_name(self._no_auth_user) or users.by_nkey(self._no_auth_user)

    def _refused(
        self, failure: Failure, attempt: ConnectionAttempt
    ) -> Identity | Deferred[_Answer] | Failure:
        if isinstance(failure.value, AuthenticationFailed):
            return self._use_result(failure.value, attempt)
        return failure

    def _use_result(
        self, result: Identity | AuthenticationFailed | None, attempt: ConnectionAttempt
    ) -> Identity | Deferred[_Answer]:
        """Return the result of the other authenticators, or send a request to the service."""
        if isinstance(result, AuthenticationFailed) and (
            self._configured is None or isinstance(result.fault, ProxyRequired)
        ):
            raise result
        callout = self._callout(result, attempt)
        if callout is not None and _user_id(result, attempt, callout) not in callout.auth_users:
            if isinstance(result, Identity) and self._has_no_room(result, callout, attempt):
                raise AuthenticationFailed(
                    f"the account {result.account!r} is full", MaximumAccountConnectionsExceeded()
                )
            return self._delegate(callout, attempt, result)
        if isinstance(result, AuthenticationFailed):
            raise result
        if result is None:
            raise AuthenticationFailed("the credentials are unknown")
        if callout is not None or self._configured is None:
            return self._protected(result, callout.account if callout is not None else "")
        # ``allowed_accounts`` lets the configured users of the service's account bypass it.
        if _user_id(result, attempt, self._configured) in self._configured.auth_users:
            return result
        return self._protected(result, self._configured.account, (AUTH_SUBJECT,))

    def _has_no_room(self, user: Identity, callout: Callout, attempt: ConnectionAttempt) -> bool:
        """Whether this server's connections fill the account of a known client, so that the
        service need not be asked. The registration also counts those of other servers."""
        is_sentinel = callout.claims is not None and callout.allowed_accounts
        if attempt.connected or attempt.kind == PeerKind.LEAF or is_sentinel:
            return False
        accounts, name = self._server.accounts, user.account
        account = accounts.find(name)
        limit = account.limits.max_connections if account is not None else -1
        return limit != -1 and accounts.connections(name) + accounts.leafnodes(name) >= limit

    def _callout(
        self, result: Identity | AuthenticationFailed | None, attempt: ConnectionAttempt
    ) -> Callout | None:
        """Return the service that authenticates this client, ``None`` for no callout."""
        if self._configured is None:
            return self._callout_of_account(result.account if isinstance(result, Identity) else "")
        account = result.account if isinstance(result, Identity) else GLOBAL_ACCOUNT
        delegated = self._configured.allowed_accounts
        if attempt.kind == PeerKind.LEAF or account == GLOBAL_ACCOUNT or not delegated:
            return self._configured
        return self._configured if account in delegated else None

    def _callout_of_account(self, name: str) -> Callout | None:
        """Return the service that the JWT of an account names, ``None`` for no callout."""
        account = self._server.accounts.find(name) if name else None
        claims = account.claims if account is not None else None
        if not isinstance(claims, AccountClaims) or not claims.authorization.auth_users:
            return None
        its = claims.authorization
        return Callout(name, name, its.auth_users, its.allowed_accounts, its.xkey, claims)

    def _protected(
        self, identity: Identity, account: str, hidden: tuple[str, ...] = ()
    ) -> Identity:
        """Return the identity, without the permission to publish requests to a service.

        :param hidden: subjects that it may neither publish nor read in the account of a service.
        """
        if identity.account != account and self._callout_of_account(identity.account) is None:
            return identity
        denials = Permissions(publish_deny=hidden or (AUTH_SUBJECT,), subscribe_deny=hidden)
        if identity.permissions is None:
            # The default permissions of the account may change while the client is connected.
            return replace(identity, denials=denials)
        return replace(identity, permissions=denials.added_to(identity.permissions))

    # requests

    def _delegate(
        self,
        callout: Callout,
        attempt: ConnectionAttempt,
        result: Identity | AuthenticationFailed | None,
    ) -> Deferred[_Answer]:
        if self._stopped:
            raise temporary(
                AuthenticationFailed("auth callout: the server is stopping or was reloaded")
            )
        holder = result if callout.claims is not None and isinstance(result, Identity) else None
        known = _known_user(holder)
        user_nkey = encode_public_key(KeyKind.USER, secrets.token_bytes(KEY_BYTES))
        self._waiting += 1
        answer = maybeDeferred(self._request, callout, attempt, user_nkey, holder)

        def decide(message: InternalMessage) -> Deferred[_Answer]:
            return self._decide(message, callout, attempt, user_nkey, known)

        account = callout.account if callout.claims is not None else ""
        return answer.addBoth(self._answered).addCallback(decide).addErrback(self._failed, account)

    def _answered(self, answer: InternalMessage | Failure) -> InternalMessage | Failure:
        self._waiting -= 1
        self._close_if_done()
        return answer

    def _request(
        self, callout: Callout, attempt: ConnectionAttempt, user_nkey: str, holder: Identity | None
    ) -> Deferred[InternalMessage]:
        """Send the request; the Deferred fires with the first answer."""
        signer, xkey = self._keys.signer(callout), self._keys.xkey(callout)
        claims = request_claims(
            attempt,
            server=signer.describe(self._server.server_info()),
            subject=key_id(callout.issuer),
            user_nkey=user_nkey,
            expires=self._wall() + self._timeout,
            known=_known_user(holder),
            holder=holder,
            xkey=xkey,
            # a port requests certificates only if it verifies them
            verified=True,
        )
        payload = encode(claims, signer.server_id, signer.sign, self._wall()).encode("ascii")
        headers = b""
        if xkey:
            payload = self._keys.seal(payload, callout)
            headers = build_headers([(XKEY_HEADER, xkey.encode("ascii"))])
        client = self._client(callout.account)
        return client.request(AUTH_SUBJECT.encode("ascii"), payload, self._timeout, headers)

    def _client(self, account: str) -> IInternalClient:
        if account not in self._clients:
            self._clients[account] = _CalloutClient(self._server, account, self._prefix)
        return self._clients[account]

    def _decide(
        self,
        message: InternalMessage,
        callout: Callout,
        attempt: ConnectionAttempt,
        user_nkey: str,
        known: str,
    ) -> Deferred[_Answer]:
        if callout.claims is not None:
            # a signing key may have been removed since the request
            now = self._callout_of_account(callout.account)
            if now is None:
                raise CredentialsError("the account has no callout service any more")
            callout = now
        user = self._user(message, callout, user_nkey)
        if user.limits.proxy_required:
            require_proxy(attempt)
        name = callout_answer.issuing_account(user, callout)

        def found(account: AccountOptions | None) -> Identity:
            if account is None:
                raise CredentialsError(f"no valid account {name!r} for auth callout response")
            checked = verified(user, account, self._allowed)
            user_name = raw_user(attempt.connect, known)
            identity = callout_answer.identity(
                checked, account, callout, attempt, user_name, self._wall()
            )
            return self._protected(identity, callout.account, _CONFIDENTIAL)

        return self._account(name, callout).addCallback(found)

    def _user(self, message: InternalMessage, callout: Callout, user_nkey: str) -> UserClaims:
        payload = message.payload
        if not payload:
            raise AuthenticationFailed("auth callout violation: no reason supplied")
        if callout.xkey and not payload.startswith(_JWT):
            payload = self._keys.open(payload, callout)
        return callout_answer.user_of(
            payload,
            callout,
            user_nkey=user_nkey,
            server_id=self._keys.signer(callout).server_id,
            now=self._wall(),
            allowed=self._allowed,
        )

    def _account(self, name: str, callout: Callout) -> Deferred[AccountOptions | None]:
        """Return the account ``name``; in operator mode, its JWT may have to be fetched."""
        accounts = self._server.accounts
        account: AccountOptions | None = accounts.find(name)
        if account is None and callout.claims is not None and accounts.missing is not None:
            fetched = accounts.missing(name)
            return cast("Deferred[AccountOptions | None]", fetched)
        return succeed(account)

    def _failed(self, failure: Failure, account: str) -> Failure:
        """Refuse the client, and log the reason, at a limited rate.

        :param account: that of the user JWT in operator mode, otherwise ``""``.
        """
        if failure.check(AuthenticationFailed, CredentialsError, RequestTimeout) is None:
            return failure
        reason = f"auth callout: {failure.getErrorMessage()}"
        now = self._server.clock.seconds()
        if self._last_logged is None or now - self._last_logged >= _LOG_INTERVAL:
            self._last_logged = now
            self._log.warn("{reason}", reason=reason)
        fault = getattr(failure.value, "fault", None) or AuthorizationViolation()
        if isinstance(fault, AuthorizationViolation) and not fault.explanation:
            text = failure.getErrorMessage()
            fault.explanation = text[:1].upper() + text[1:]
        return Failure(temporary(AuthenticationFailed(reason, fault, account), failure.value))


def _configured(options: Options) -> Callout | None:
    callout = options.authorization.auth_callout
    if callout is None:
        return None
    return Callout(
        callout.account, callout.issuer, callout.auth_users, callout.allowed_accounts, callout.xkey
    )


def _reply_prefix(options: Options) -> str:
    """Return the prefix on which the configured users of the service may answer."""
    callout = options.authorization.auth_callout
    if callout is None:
        return _INBOX
    rules = [
        predicates(user.permissions).publish
        for user in options.users
        if user.account == callout.account and (user.nkey or user.user) in callout.auth_users
    ]

    def allowed(prefix: str) -> int:
        return sum(rule(f"{prefix}.0.0".encode("ascii")) for rule in rules if rule is not None)

    return max(_INBOX, _SYSTEM_INBOX, key=allowed)


def _known_user(result: Identity | AuthenticationFailed | None) -> str:
    """Return the public key of the user whose JWT the client sent."""
    return (result.nkey or result.user) if isinstance(result, Identity) else ""


def _user_id(
    result: Identity | AuthenticationFailed | None, attempt: ConnectionAttempt, callout: Callout
) -> str:
    """Return the name or key to look for in ``auth_users``.

    The user from the other authenticators, or, if they refused the client, the user in CONNECT.
    """
    if callout.claims is not None or isinstance(result, Identity):
        return _known_user(result)
    return raw_user(attempt.connect)


@implementer(IAuthenticatorPlugin)
class CalloutPlugin:
    """Used if ``authorization { auth_callout }`` is configured, and in operator mode."""

    name = "callout"
    order = 5

    def create(self, options: Options) -> CalloutAuthenticator:
        """Create the authenticator that calls the service.

        :raises pubsub.errors.NotConfigured: neither is configured.
        """
        operator_mode = options.operator or options.trusted_keys
        if options.authorization.auth_callout is None and not operator_mode:
            raise NotConfigured("no auth_callout is configured")
        return CalloutAuthenticator(options)
