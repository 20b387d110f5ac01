"""Fetches the accounts of stored streams, which a resolver knows but no client has asked for.

Without this, a stream would neither store imported messages nor copy its sources until the first
client of its account connects.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from pubsub.errors import AccountEnded

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime
    from twisted.python.failure import Failure

    from pubsub.interfaces import IAccounts

__all__ = ["StreamOwners"]

#: Seconds until accounts are fetched again. The pause doubles: a resolver or a route that starts
#: with this server is there soon, and a deleted account is missing for good.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 15.0
#: The number of accounts that are fetched at a time. Clients need most of the resolver's capacity.
_TOGETHER = 32
#: Maximum seconds that the start waits for the resolver, which may need routes that open later.
_PATIENCE = 1.0


class StreamOwners:
    """Fetches accounts again and again, as long as they are wanted.

    :param wanted: returns the accounts that have streams, and are unknown or have expired.
    :param has_streams: whether an account has any.
    :ivar ended: the accounts with streams that are known to have expired, or to be deleted.
    :ivar errors: why the last attempt has failed, by account.
    """

    _log = Logger()

    def __init__(
        self,
        accounts: IAccounts,
        clock: IReactorTime,
        wanted: Callable[[], Iterable[str]],
        has_streams: Callable[[str], bool],
    ) -> None:
        self.ended: set[str] = set()
        self.errors: dict[str, str] = {}
        self._accounts = accounts
        self._clock = clock
        self._wanted = wanted
        self._has_streams = has_streams
        self._pause = _FIRST_PAUSE
        self._timer: IDelayedCall | None = None
        #: the rest of this round, and the accounts that are being fetched
        self._queue: list[str] = []
        self._fetching: set[str] = set()
        #: the accounts of :meth:`fetch_once`, and when they may be fetched again
        self._tried: set[str] = set()
        self._tried_until = 0.0
        self._settled: Deferred[None] | None = None
        self._closed = False

    def fetch(self) -> None:
        """Fetch the wanted accounts now, if the server has a resolver."""
        self._pause = _FIRST_PAUSE
        self._round()

    def settled(self) -> Deferred[None]:
        """Fires when the resolver has answered for all accounts, or has had enough time."""
        if not self._fetching:
            return succeed(None)
        self._settled = settled = Deferred[None]()
        return settled.addTimeout(_PATIENCE, self._clock, onTimeoutCancel=lambda *_: None)

    def _settle(self) -> None:
        settled, self._settled = self._settled, None
        if settled is not None and not settled.called:
            settled.callback(None)

    def fetch_once(self, name: str) -> None:
        """Fetch an unknown account with clients on another server, unless that was just tried."""
        if self._accounts.missing is None or self._accounts.find(name) is not None:
            return
        if self._clock.seconds() >= self._tried_until:
            self._tried.clear()
            self._tried_until = self._clock.seconds() + _LONGEST_PAUSE
        if name not in self._tried and name not in self._fetching:
            self._tried.add(name)
            self._queue.append(name)
            self._go_on()

    def forget(self, name: str) -> None:
        """The account is there, or has no streams."""
        self.ended.discard(name)
        self.errors.pop(name, None)

    def _round(self) -> None:
        self._cancel()
        for name in [*self.ended, *self.errors]:
            if not self._has_streams(name):
                self.forget(name)
        names = dict.fromkeys([*self._wanted(), *self._queue])
        self._queue = [name for name in names if name not in self._fetching]
        self._go_on()

    def _go_on(self) -> None:
        missing = self._accounts.missing
        if missing is None or self._closed:
            return
        while self._queue and len(self._fetching) < _TOGETHER:
            name = self._queue.pop()
            fetched = missing(name)
            if fetched is not None:
                self._fetching.add(name)
                fetched.addErrback(self._failed, name).addCallback(self._answered, name)
        if not self._fetching and self._timer is None and any(self._wanted()):
            self._timer = self._clock.callLater(self._pause, self._round)
            self._pause = min(2 * self._pause, _LONGEST_PAUSE)

    def _failed(self, failure: Failure, name: str) -> None:
        if self._closed or not self._has_streams(name):
            return
        if failure.check(AccountEnded):
            self.ended.add(name)
        if name not in self.errors:
            self._log.warn(
                "The streams of account {account} wait for its JWT: {error}",
                account=name,
                error=failure.getErrorMessage(),
            )
        self.errors[name] = failure.getErrorMessage()

    def _answered(self, _: object, name: str) -> None:
        self._fetching.discard(name)
        self._go_on()
        if not self._fetching:
            self._settle()

    def _cancel(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None

    def close(self) -> None:
        """Fetch no more accounts."""
        self._closed = True
        self._cancel()
        self._settle()
