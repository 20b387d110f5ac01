"""Operator mode: an account signs the JWTs of its users, and an operator signs those of accounts.

The order of the checks is nats-server's (``processClientOrLeafAuthentication``): the user's token
(or the default sentinel in its place), its validity, the pinned accounts, the account from the
resolver, and finally the checks of :mod:`pubsub.auth.jwt.users`.

A directory gets its first JWTs from a user of the system account. So until it has had a JWT for
that account, the users that the account's own key has signed are accepted. They are checked again
when the JWT arrives. From then on its absence denies, since it may have revoked them.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.auth.jwt.account import check_activation
from pubsub.auth.jwt.lookup import AccountBook, TooManyFetches
from pubsub.auth.jwt.operators import TrustedOperators, system_account_of
from pubsub.auth.jwt.resolvers.choose import create_resolver
from pubsub.auth.jwt.resolvers.full import DirectoryResolver
from pubsub.auth.jwt.users import admit, verified
from pubsub.auth.jwt.validation import user_problems
from pubsub.auth.proxies import require_proxy
from pubsub.config.options import Options
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.credentials.claims import UserClaims, time_problem
from pubsub.credentials.jwt import read_user
from pubsub.credentials.nkeys import KeyKind, is_public_key
from pubsub.errors import (
    AuthenticationFailed,
    CredentialsError,
    InvalidOption,
    LoginNotChecked,
    NotConfigured,
    temporary,
)
from pubsub.interfaces import (
    ConnectionAttempt,
    IAccountResolver,
    IAuthenticatorPlugin,
    Identity,
    IServerAccess,
    IServerAuthenticator,
)
from pubsub.values.accounts import AccountOptions, Export, ServiceImport, StreamImport
from pubsub.values.places import concerning

__all__ = ["OperatorAuthenticator", "OperatorPlugin"]


@implementer(IServerAuthenticator)
class OperatorAuthenticator:
    """Authenticates users by their JWTs.

    :param trust: the operators.
    :param resolver: the source of account JWTs.
    :param system_account: its name, fetched at the start; ``""`` for none.
    :param pinned: the only accounts that clients may use; empty: any.
    :param sentinel: the JWT for clients that send none; ``""``: they are refused.
    :param wall: returns epoch seconds.
    """

    required = True
    needs_nonce = True

    _log = Logger()

    def __init__(
        self,
        trust: TrustedOperators,
        resolver: IAccountResolver,
        system_account: str = "",
        pinned: frozenset[str] = frozenset(),
        sentinel: str = "",
        wall: Callable[[], float] = time.time,
    ) -> None:
        self.trust = trust
        self.resolver = resolver
        self.system_account = system_account
        # the system account can always be used, to administer the server
        self._pinned = pinned and pinned | {system_account}
        self._sentinel = sentinel
        self._wall = wall
        self._book: AccountBook | None = None

    @property
    def accounts(self) -> AccountBook:
        """The accounts of operator mode; auth callout uses them, too."""
        if self._book is None:
            raise AuthenticationFailed("operator mode has no server yet")
        return self._book

    def use_server(self, server: IServerAccess) -> None:
        """Start the resolver, and fetch the system account."""
        self._book = AccountBook(
            server.accounts, self.trust, self.resolver, server.clock, self._wall
        )
        self._book.adopt()
        server.accounts.check_activation = self._check_activation
        server.accounts.missing = self._book.miss
        if self._may_bootstrap():
            self._book.await_jwt(self.system_account)
        self.resolver.start(server, self._book)
        if self.system_account:
            self._book.find(self.system_account).addErrback(self._no_system_account)

    def _may_bootstrap(self) -> bool:
        """Whether the resolver waits for its first JWT of the system account, and that account's
        name is a key that all operators would let sign users."""
        return (
            isinstance(self.resolver, DirectoryResolver)
            and self.resolver.directory.is_new
            and is_public_key(self.system_account, KeyKind.ACCOUNT)
            and all(
                # the subject of a post-quantum operator is only the ID of its key
                is_public_key(each.subject) and not each.strict_signing_keys
                for each in self.trust.operators
            )
        )

    def stop(self) -> None:
        """Stop the resolver and all pending fetches."""
        self.resolver.stop()
        if self._book is not None:
            self._book.close()

    def authenticate(self, attempt: ConnectionAttempt) -> Identity | Deferred[Identity | None]:
        """Authenticate a client, at once if its account is known.

        :raises pubsub.errors.AuthenticationFailed: the client is refused.
        """
        token, user = self._user(attempt)
        if user.limits.proxy_required:
            require_proxy(attempt)
        wrong = [*user_problems(user), time_problem(user, self._wall())]
        if any(wrong):
            raise AuthenticationFailed(
                f"user JWT no longer valid: {'; '.join(filter(None, wrong))}"
            )
        if self._pinned and user.account not in self._pinned:
            self.accounts.count_refused()
            raise AuthenticationFailed(
                f"account {user.account} not listed as operator pinned account"
            )
        account = self.accounts.known(user.account)
        if account is not None:
            return self._admit(account, user, token, attempt)
        found = self.accounts.find(user.account)
        if self.accounts.lacks_jwt(user.account) and user.issuer == user.account:
            # the fetch goes on, but can take as long as the client would wait
            found.addErrback(lambda failure: failure.trap(CredentialsError, CancelledError))
            return self._admit(self._stand_in(), user, token, attempt)
        found.addErrback(self._not_found, user.account)
        return found.addCallback(self._admit, user, token, attempt)

    def _stand_in(self) -> AccountOptions:
        """The system account without a JWT: it has no signing keys and no revocations."""
        name = self.system_account
        operator = max(self.trust.operators, key=lambda each: each.system_account == name)
        return AccountOptions(name, claims=AccountClaims(issuer=operator.subject, subject=name))

    def _user(self, attempt: ConnectionAttempt) -> tuple[str, UserClaims]:
        """Return the user's token and its claims, or those of the sentinel."""
        token = attempt.connect.get("jwt", "")
        if token:
            try:
                return token, read_user(token, self.trust.allowed)
            except CredentialsError as error:
                if not self._sentinel:
                    raise AuthenticationFailed(f"user JWT not valid: {error}") from None
        if not self._sentinel:
            raise AuthenticationFailed("authentication requires a user JWT")
        try:
            return self._sentinel, read_user(self._sentinel, self.trust.allowed)
        except CredentialsError as error:
            raise AuthenticationFailed(f"default sentinel not valid: {error}") from None

    def _admit(
        self, account: AccountOptions, user: UserClaims, token: str, attempt: ConnectionAttempt
    ) -> Identity:
        claims = account.claims
        if isinstance(claims, AccountClaims) and not self.trust.trusts(
            claims.issuer, expired=attempt.connected
        ):
            raise AuthenticationFailed("account JWT not signed by trusted operator")
        try:
            user = verified(user, account, self.trust.allowed)
            return admit(user, token, account, attempt, self._wall(), self.trust.allowed)
        except CredentialsError as error:
            reason = f"user JWT not valid: {error}"
            raise AuthenticationFailed(reason, account=account.name) from None
        except AuthenticationFailed as error:
            raise AuthenticationFailed(str(error), error.fault, account.name) from None

    def _not_found(self, failure: Failure, name: str) -> AccountOptions:
        failure.trap(CredentialsError)
        # the JWT may have been pushed during the fetch
        if (pushed := self.accounts.known(name)) is not None:
            return pushed
        if self.accounts.lacks_jwt(name):
            return self._stand_in()
        reason = f"account JWT lookup error: {failure.getErrorMessage()}"
        fault = LoginNotChecked() if isinstance(failure.value, TooManyFetches) else None
        raise temporary(AuthenticationFailed(reason, fault), failure.value)

    def _check_activation(
        self,
        importer: AccountOptions,
        import_: StreamImport | ServiceImport,
        export: Export,
        exporter: AccountOptions,
    ) -> float | bool:
        return check_activation(importer, import_, export, exporter, self._wall, self.trust.allowed)

    def _no_system_account(self, failure: Failure) -> None:
        if self.accounts.lacks_jwt(self.system_account):
            remedy = "; push its JWT as a user that the account's own key has signed"
        elif isinstance(self.resolver, DirectoryResolver):
            remedy = "; if no other server has its JWT, add that to resolver_preload"
        else:
            remedy = ""
        self._log.error(
            "System account {account} could not be fetched: {error}{remedy}",
            remedy=remedy,
            account=self.system_account,
            error=failure.getErrorMessage(),
        )


@implementer(IAuthenticatorPlugin)
class OperatorPlugin:
    """Used if operators or trusted keys are configured."""

    name = "jwt"
    order = 10

    def create(self, options: Options) -> OperatorAuthenticator:
        """Create the authenticator for the configured operators.

        :raises pubsub.errors.NotConfigured: there are none.
        :raises pubsub.errors.InvalidOption: the options contradict each other.
        """
        if not options.operator and not options.trusted_keys:
            raise NotConfigured("no operator is configured")
        with concerning("operator"):
            trust = TrustedOperators(
                options.operator,
                options.trusted_keys,
                allowed=AllowedAlgorithms(options.allowed_algorithms),
            )
        if options.default_sentinel:
            _check_sentinel(options.default_sentinel)
        system_account = system_account_of(options) if options.operator else ""
        return OperatorAuthenticator(
            trust,
            create_resolver(options, trust),
            system_account,
            options.resolver_pinned_accounts,
            options.default_sentinel,
        )


def _check_sentinel(token: str) -> None:
    """Check that a sentinel needs no signature: it must be a bearer token, or become one by its
    scope.

    :raises pubsub.errors.InvalidOption: it needs a signature.
    """
    try:
        user = read_user(token)
    except CredentialsError:
        raise InvalidOption("default sentinel JWT not valid") from None
    if not user.needs_no_signature:
        raise InvalidOption("default sentinel must be a bearer token")
