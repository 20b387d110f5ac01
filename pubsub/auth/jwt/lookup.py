"""Fetches, verifies and applies the accounts of operator mode when they are needed.

Theory of operation. An account is *known* once its JWT was applied to
:class:`pubsub.interfaces.IAccounts`. :meth:`AccountBook.find` returns a known account at once
unless it has expired; otherwise it calls the resolver, once for all waiting clients. The JWT is
verified (signature, trusted operator, content, validity in time) and applied. The accounts that it
imports from are fetched first, so that the imports are complete for the first client. Their own
imports, and accounts that are already being fetched, do not delay it, since accounts can import
from each other: :mod:`pubsub.accounts` requests missing accounts (:meth:`AccountBook.miss`), and
completes the imports when the exporting account appears.

(nats-server: ``lookupAccount``, ``fetchAccount``, ``updateAccount``,
``updateAccountWithClaimJWT``, ``verifyAccountClaims``, ``removeCb``.)
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from twisted.internet.defer import CancelledError, Deferred, DeferredList, fail, succeed
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.auth.jwt.account import account_options
from pubsub.auth.jwt.operators import TrustedOperators
from pubsub.auth.jwt.validation import account_problems
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.claims import time_problem
from pubsub.credentials.jwt import written_algorithm
from pubsub.credentials.nkeys import KeyKind, is_key_id
from pubsub.errors import AccountEnded, ConfigError, CredentialsError, OutdatedJwt, temporary
from pubsub.interfaces import IAccountBook
from pubsub.values.accounts import AccountOptions

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IAccountResolver, IAccounts

__all__ = ["AccountBook", "TooManyFetches", "verify_account"]

#: Seconds before an expired account is fetched again, since each of its clients causes a look-up.
#: nats-server's value.
_TOO_SOON = 1.0
#: Maximum number of accounts that are fetched at a time, since clients can name accounts that do
#: not exist. Above it, clients of unknown accounts are refused. Known accounts need no fetch.
_MAX_FETCHES = 256

#: ``then(token, name)``: creates the account from the fetched token
_Fetched = Callable[[str, str], "AccountOptions | Deferred[AccountOptions]"]


class TooManyFetches(CredentialsError):
    """The resolver was not asked, because it is busy with other accounts."""

    is_temporary = True


@dataclass
class _Known:
    token: str
    #: epoch seconds when the account was applied
    updated: float


def verify_account(
    token: str, trust: TrustedOperators, now: float, known: bool = False
) -> AccountClaims:
    """Return the claims of an account, after checking that it is valid now.

    :param known: whether the server uses this JWT already, so that its operator may have expired.
    :raises pubsub.errors.CredentialsError: no trusted operator signed the JWT, or it is invalid.
    """
    claims = trust.decode_account(token)
    if not trust.trusts(claims.issuer, expired=known):
        raise CredentialsError("account JWT not signed by trusted operator")
    problems = account_problems(claims)
    late = time_problem(claims, now)
    if late:
        problems.append(late)
    if problems:
        refusal = AccountEnded if 0 < claims.expires <= now else CredentialsError
        raise refusal(f"account validation failed: {'; '.join(problems[:8])}")
    strict = claims.strict or trust.is_strict(claims.issuer)
    return replace(claims, strict=strict, token=token)


@implementer(IAccountBook)
class AccountBook:
    """The accounts whose JWTs this server has applied.

    :param accounts: the accounts of the server.
    :param trust: the operators that may sign accounts.
    :param resolver: the source of their JWTs.
    :param clock: the reactor, or a Clock in tests.
    :param wall: returns epoch seconds.
    """

    _log = Logger()

    def __init__(
        self,
        accounts: IAccounts,
        trust: TrustedOperators,
        resolver: IAccountResolver,
        clock: IReactorTime,
        wall: Callable[[], float] = time.time,
    ) -> None:
        self.trust = trust
        self._accounts = accounts
        self._resolver = resolver
        self._clock = clock
        self._wall = wall
        self._known: dict[str, _Known] = {}
        self._fetching: dict[str, list[Deferred[AccountOptions]]] = {}
        #: accounts in use before their first JWT, and whether the resolver has failed to find it
        self._awaited: dict[str, bool] = {}

    def adopt(self) -> None:
        """Take over the accounts whose JWTs were applied before a reload, if they are still
        trusted."""
        for name in self._accounts.names():
            claims = self._claims(name)
            if claims is None:
                continue
            if self._still_accepts(claims):
                # Operators and limits may have changed, so the next JWT counts as changed.
                self._known[name] = _Known("", 0.0)
            else:
                self._accounts.remove(name)

    def _still_accepts(self, claims: AccountClaims) -> bool:
        """Whether the configuration accepts an account that was accepted before."""
        allowed = self.trust.allowed.allows_jwt(written_algorithm(claims.token))
        return allowed and self.trust.trusts(claims.issuer, expired=True)

    def await_jwt(self, name: str) -> None:
        """Apply the first JWT of an account as soon as it is pushed, as for a known account."""
        if name not in self._known:
            self._awaited[name] = False

    def lacks_jwt(self, name: str) -> bool:
        """Whether the resolver had no JWT for an awaited account, and has never shown one."""
        return self._awaited.get(name, False)

    def is_known(self, name: str) -> bool:
        """Whether the account is awaited, or has been applied and not been deleted since."""
        return name in self._known or name in self._awaited

    def names(self) -> list[str]:
        """Return the names of the known and the awaited accounts."""
        return [*self._known, *self._awaited]

    def known(self, name: str) -> AccountOptions | None:
        """Return the account if it is known and has not expired."""
        if name not in self._known:
            return None
        options = self._accounts.find(name)
        return None if options is None or self._is_over(options) else options

    def find(self, name: str) -> Deferred[AccountOptions]:
        """Return the account, at once or after the resolver has answered.

        :raises pubsub.errors.CredentialsError: (by the Deferred) the account does not exist, is
            invalid or has expired.
        """
        options = self.known(name)
        if options is not None:
            return succeed(options)
        known = self._known.get(name)
        there = self._accounts.find(name) is not None
        if there and known is not None and self._wall() - known.updated < _TOO_SOON:
            return fail(AccountEnded(f"account {name} has expired"))
        if not is_key_id(name, KeyKind.ACCOUNT):
            return fail(CredentialsError("will only fetch valid account keys"))
        if name not in self._fetching and len(self._fetching) >= _MAX_FETCHES:
            return fail(TooManyFetches("too many accounts are being fetched"))
        return self._join(name, self._with_exporters)

    def miss(self, name: str) -> Deferred[AccountOptions]:
        """Do the same as :meth:`find`, but in the next turn, so that a chain of imports is not a
        chain of calls."""
        turn: Deferred[None] = deferLater(self._clock, 0)
        return turn.addCallback(lambda _: self.find(name))

    def apply(self, name: str, token: str) -> AccountOptions:
        """Apply ``token`` to the account; its clients are updated or closed.

        :raises pubsub.errors.CredentialsError: the token is invalid or belongs to another account.
        :raises pubsub.errors.OutdatedJwt: the account has a token that was issued later.
        """
        return self._install(name, token, self._verified(name, token))

    def count_refused(self) -> None:
        """Count a client whose account is not in ``resolver_pinned_accounts``."""
        self._accounts.refused_by_list += 1

    def disable(self, name: str) -> None:
        """Disable a deleted account, and close its clients."""
        if self._known.pop(name, None) is None:
            return
        self._log.debug("Disable account {name} due to remove", name=name)
        self._accounts.remove(name)

    def close(self) -> None:
        """The server is stopping: end all requests."""
        for waiting in list(self._fetching.values()):
            for deferred in list(waiting):
                deferred.cancel()

    # fetching

    def _join(self, name: str, then: _Fetched) -> Deferred[AccountOptions]:
        """Join the pending fetch of an account, or start one.

        :param then: creates the account from the fetched token.
        """

        def leave(deferred: Deferred[AccountOptions]) -> None:
            waiting = self._fetching.get(name, [])
            if deferred in waiting:
                waiting.remove(deferred)

        waiter: Deferred[AccountOptions] = Deferred(leave)
        if name in self._fetching:
            self._fetching[name].append(waiter)
            return waiter
        self._fetching[name] = [waiter]
        try:
            fetched = self._resolver.fetch(name)
        except Exception:  # noqa: BLE001 - a third party's resolver
            fetched = fail(Failure())
        if name in self._awaited:
            fetched.addCallbacks(self._has_jwt, self._has_no_jwt, (name,), errbackArgs=(name,))
        installed: Deferred[AccountOptions] = fetched.addCallback(then, name)
        installed.addCallback(self._settle).addBoth(self._answer, name)
        return waiter

    def _has_jwt(self, token: str, name: str) -> str:
        # even if it is invalid: an expired account must not count as one without restrictions
        self._awaited.pop(name, None)
        return token

    def _has_no_jwt(self, failure: Failure, name: str) -> Failure:
        if name in self._awaited:
            self._awaited[name] = failure.check(AccountEnded) is None
        return failure

    def _settle(self, options: AccountOptions) -> Deferred[AccountOptions]:
        settled: Deferred[None] = self._accounts.settled(options.name)
        return settled.addCallback(lambda _: options)

    def _alone(self, token: str, name: str) -> AccountOptions:
        return self._install(name, token, self._verified(name, token))

    def _with_exporters(self, token: str, name: str) -> AccountOptions | Deferred[AccountOptions]:
        claims = self._verified(name, token)
        lookups = [
            self._join(exporter, self._alone)
            for exporter in dict.fromkeys(import_.account for import_ in claims.imports)
            if is_key_id(exporter, KeyKind.ACCOUNT)
            and exporter not in self._known
            and exporter not in self._fetching
            and len(self._fetching) < _MAX_FETCHES
        ]
        if not lookups:
            return self._install(name, token, claims)

        def ready(_: object) -> AccountOptions:
            return self._install(name, token, claims)

        return DeferredList(lookups, consumeErrors=True).addCallback(ready)

    def _answer(self, outcome: AccountOptions | Failure, name: str) -> None:
        waiting = self._fetching.pop(name, [])
        if isinstance(outcome, Failure):
            if outcome.check(CredentialsError, CancelledError) is None:
                self._log.failure("Account {name} could not be fetched", outcome, name=name)
                outcome = Failure(temporary(CredentialsError("account fetch failed")))
            else:
                self._log.debug(
                    "Account fetch failed: {name}: {error}",
                    name=name,
                    error=outcome.getErrorMessage(),
                )
        for deferred in waiting:
            if isinstance(outcome, Failure):
                refusal = AccountEnded if outcome.check(AccountEnded) else CredentialsError
                deferred.errback(
                    Failure(temporary(refusal(outcome.getErrorMessage()), outcome.value))
                )
            else:
                deferred.callback(outcome)

    # applying

    def _verified(self, name: str, token: str) -> AccountClaims:
        current = self._claims(name)
        same = current is not None and current.token == token
        claims = verify_account(token, self.trust, self._wall(), same)
        if claims.subject != name:
            raise CredentialsError("account JWT belongs to another account")
        return claims

    def _claims(self, name: str) -> AccountClaims | None:
        """Return the claims in use, ``None`` for an account without any."""
        options = self._accounts.find(name)
        claims = options.claims if options is not None else None
        return claims if isinstance(claims, AccountClaims) else None

    def _install(self, name: str, token: str, claims: AccountClaims) -> AccountOptions:
        known, options = self._known.get(name), self._accounts.find(name)
        if known is not None and known.token == token and options is not None:
            known.updated = self._wall()
            return options
        current = self._claims(name)
        if (
            current is not None
            and current.issued_at > claims.issued_at
            and self.trust.trusts(current.issuer)
        ):
            # It would bring back signing keys that were removed, and revoked users.
            raise OutdatedJwt("jwt is older than the stored jwt, it must be re-issued")
        options = account_options(claims)
        try:
            self._accounts.update(options)
        except ConfigError as error:
            raise CredentialsError(f"account cannot be used: {error}") from error
        self._known[name] = _Known(token, self._wall())
        self._awaited.pop(name, None)
        return options

    def _is_over(self, options: AccountOptions) -> bool:
        return 0.0 < options.expires <= self._wall()
