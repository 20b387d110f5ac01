"""The cached signing keys of one issuer.

They are fetched at the start, then periodically, and when a token names an unknown key. At most one
fetch is in flight. One that fails, or finds no usable key, keeps the keys; a successful one
replaces all of them, so that the provider can withdraw a key.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from math import inf
from typing import Any, NamedTuple

from jwt import PyJWK, PyJWTError
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.errors import CredentialsError
from pubsub.transport.http_agent import failure_cause

__all__ = ["PAUSE", "REFRESH", "TIMEOUT", "IssuerKey", "IssuerKeys", "signing_keys"]

#: Seconds between fetches, and so the time for which a withdrawn key is still accepted.
REFRESH = 60.0
#: Seconds until a retry, and between the fetches that tokens cause: anybody can invent a key id.
PAUSE = 5.0
#: Seconds for a fetch. It outlasts the login that has caused it, so that the next one succeeds.
TIMEOUT = 10.0
#: Providers publish a handful of keys; loading this many takes a few milliseconds.
_MOST_KEYS = 100
#: Waiting logins that resume in one turn: each verifies a signature.
_AT_ONCE = 16
#: RFC 7518, section 3.3
_SHORTEST_RSA = 2048
#: The algorithms by the type of key. All are asymmetric: a published secret would be none.
_ALGORITHMS = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "EC": ("ES256", "ES384", "ES512"),
    "OKP": ("EdDSA",),
}


class IssuerKey(NamedTuple):
    """A public key, and the algorithms that a token may use with it."""

    key_id: object
    #: the entry of the key set
    entry: dict[str, Any]
    algorithms: list[str]

    def bound_to(self, algorithm: object) -> PyJWK:
        """The key for the algorithm of a token; for another one if that is not allowed."""
        allowed = (each for each in self.algorithms if each == algorithm)
        return PyJWK(self.entry, next(allowed, self.algorithms[0]))


def _load(entry: Any) -> IssuerKey | None:
    """Return ``None`` for a key that is not fit for signatures; sets also have other keys."""
    try:
        kind = entry["kty"]
        algorithms = [each for each in _ALGORITHMS[kind] if entry.get("alg", each) == each]
        signs = entry.get("use", "sig") == "sig" and "verify" in entry.get("key_ops", ["verify"])
        if not algorithms or not signs or "d" in entry:
            return None
        key = PyJWK(entry).key
    except PyJWTError, KeyError, TypeError, ValueError:
        return None
    if kind == "RSA" and key.key_size < _SHORTEST_RSA:
        return None
    return IssuerKey(entry.get("kid"), entry, algorithms)


def signing_keys(entries: list[Any]) -> list[IssuerKey]:
    """Return the usable keys of a key set.

    :raises pubsub.errors.CredentialsError: it has none, or too many.
    """
    if len(entries) > _MOST_KEYS:
        raise CredentialsError(f"it has more than {_MOST_KEYS} keys")
    if not (keys := [*filter(None, map(_load, entries))]):
        raise CredentialsError("it has no public signing key of a supported type and size")
    return keys


class IssuerKeys:
    """The keys of one issuer. They outlive a reload, during which the provider may be down.

    :ivar fetchers: one function of each authenticator that uses the keys. The latest is called,
        since it has the current authorities.
    :ivar problem: why the last fetch has failed, or ``""``.
    :ivar is_loaded: whether any fetch has succeeded.
    """

    _log = Logger()

    def __init__(self, issuer: str, clock: IReactorTime) -> None:
        self._issuer, self._clock = issuer, clock
        self.fetchers: list[Callable[[Any], Coroutine[Any, Any, list[Any]]]] = []
        self.problem = ""
        self.is_loaded = False
        self._keys: list[IssuerKey] = []
        self._fetch: Deferred[Any] | None = None
        self._waiting: dict[Deferred[None], None] = {}
        self._due = self._paused_until = -inf

    def find(self, key_id: object) -> IssuerKey | None:
        """Return a cached key. A token needs no key id if there is only one key."""
        if key_id is None:
            return self._keys[0] if len(self._keys) == 1 else None
        return next((each for each in self._keys if each.key_id == key_id), None)

    def tick(self) -> None:
        """Begin a fetch if one is due."""
        if self._fetch is None and self._clock.seconds() >= self._due:
            self._begin()

    def expire(self) -> None:
        """Make a fetch due, and let an unknown key cause one at once."""
        self._due = self._paused_until = -inf

    def refresh(self) -> Deferred[None] | None:
        """Wait for the end of a fetch; ``None`` if it is too early for another one."""
        now = self._clock.seconds()
        if self._fetch is None and now < self._paused_until:
            return None
        done: Deferred[None] = Deferred(lambda each: self._waiting.pop(each, None))
        self._waiting[done] = None
        if self._fetch is None:
            self._paused_until = now + PAUSE
            self._begin()
        return done

    def close(self) -> None:
        """Cancel the fetch, after the last of :attr:`fetchers` was removed."""
        if self._fetch is not None:
            self._fetch.cancel()

    def _begin(self) -> None:
        fetch = self._fetch = Deferred.fromCoroutine(self.fetchers[-1](self._clock))
        fetch.addTimeout(TIMEOUT, self._clock)
        fetch.addCallback(self._replace).addErrback(self._failed).addCallback(self._ended)

    def _replace(self, entries: list[Any]) -> None:
        self._keys, self.is_loaded = signing_keys(entries), True
        if self.problem:
            self._log.info("OIDC issuer {issuer} is available again", issuer=self._issuer)
        self.problem = ""

    def _failed(self, failure: Failure) -> None:
        effect = "cached keys are used" if self._keys else "its users cannot log in"
        cause = failure_cause(failure)
        problem = f"Cannot fetch the keys of OIDC issuer {self._issuer}, so {effect}: {cause}"
        if self.fetchers and problem != self.problem:
            self._log.warn("{problem}", problem=problem)
        self.problem = problem

    def _ended(self, _: None) -> None:
        self._fetch = None
        self._due = self._clock.seconds() + (PAUSE if self.problem else REFRESH)
        waiting, self._waiting = [*self._waiting], {}
        self._resume(waiting)

    def _resume(self, waiting: list[Deferred[None]]) -> None:
        for done in waiting[:_AT_ONCE]:
            if not done.called:
                done.callback(None)
        if rest := waiting[_AT_ONCE:]:
            self._clock.callLater(0, self._resume, rest)
