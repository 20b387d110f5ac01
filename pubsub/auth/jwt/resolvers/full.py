"""A directory with all accounts, synchronized between servers (``resolver { type: full }``).

(nats-server: ``DirAccResolver``.)
"""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.auth.jwt.remote_lookups import Lookups
from pubsub.auth.jwt.requests import FULL, Dialect, DirectoryRequests
from pubsub.auth.jwt.resolvers.directory import AccountDirectory
from pubsub.auth.jwt.resolvers.packs import PackExchange
from pubsub.errors import AccountEnded, CredentialsError
from pubsub.health.overloads import OverloadLog, overloads_of
from pubsub.interfaces import IAccountBook, IAccountResolver, InternalMessage, IServerAccess

__all__ = ["DirectoryResolver", "FullResolver"]

#: Seconds between two searches for expired JWTs, as in nats-server.
_EXPIRE_EVERY = 60.0
#: Maximum number of requests that are answered at a time; further ones are ignored.
_MAX_ANSWERING = 4096


@implementer(IAccountResolver)
class DirectoryResolver:
    """The common part of the two resolvers with a directory.

    :param directory: the stored JWTs.
    :param timeout: seconds that other servers have to answer.
    :param expire_every: seconds.
    """

    _log = Logger()
    _dialect: Dialect

    def __init__(
        self,
        directory: AccountDirectory,
        timeout: float = 1.9,
        expire_every: float = _EXPIRE_EVERY,
    ) -> None:
        self.directory = directory
        self._timeout = timeout
        self._expire_every = expire_every
        self._server: IServerAccess | None = None
        self._requests: DirectoryRequests | None = None
        self._lookups: Lookups | None = None
        self._timers: dict[str, IDelayedCall] = {}

    def start(self, server: IServerAccess, book: IAccountBook) -> None:
        """Receive updates, and answer requests for stored accounts."""
        self._server = server
        self._overload = OverloadLog(server.clock.seconds, "The resolver", overloads_of(server))
        self._requests = DirectoryRequests(server, book, self.directory, self._dialect)
        self._lookups = Lookups(self._requests.responder, self._timeout, book.trust)
        # before all other accesses; in a thread, since the directory may be large
        self._requests.in_turn(self.directory.scan).addErrback(self.log_failure)
        for account in book.names():
            # the account was applied before a reload, and its file may have changed since
            loaded = server.defer_to_thread(self.directory.load, account)
            loaded.addCallback(self._reload, account).addErrback(self.log_failure)
        self.every("expire", self._expire_every, self._expire)

    def fetch(self, account: str) -> Deferred[str]:
        """Return the JWT from the directory, otherwise request it from another server."""
        if self._server is None:
            return fail(CredentialsError("the resolver has not been started"))
        loaded = self._server.defer_to_thread(self.directory.load, account)
        loaded.addErrback(self._unreadable, account)
        loaded.addCallback(self._loaded, account)
        return loaded

    def stop(self) -> None:
        """Stop receiving requests, and stop using the directory."""
        for timer in self._timers.values():
            timer.cancel()
        self._timers.clear()
        if self._lookups is not None:
            self._lookups.close()
        if self._requests is not None:
            self._requests.close()

    def every(self, name: str, seconds: float, function: Any) -> None:
        """Call ``what`` every ``seconds``; the first time after ``seconds``."""
        assert self._server is not None
        clock = self._server.clock

        def again() -> None:
            self._timers[name] = clock.callLater(seconds, again)
            function()

        self._timers[name] = clock.callLater(seconds, again)

    def log_failure(self, failure: Failure) -> None:
        """Log the failure of work in the background."""
        self._log.failure("Error in JWT directory {path}", failure, path=str(self.directory.path))

    def _reload(self, token: str, account: str) -> None:
        assert self._requests is not None
        if token:
            self._requests.apply(account, token)

    def _expire(self) -> None:
        assert self._requests is not None
        self._requests.in_turn(self.directory.expire).addErrback(self.log_failure)

    def _unreadable(self, failure: Failure, account: str) -> str:
        failure.trap(OSError)
        self._log.error(
            "Cannot read the JWT of {account} in {path}: {error}",
            account=account,
            path=str(self.directory.path),
            error=failure.getErrorMessage(),
        )
        return ""

    def _loaded(self, token: str, account: str) -> str | Deferred[str]:
        if token:
            return token
        assert self._lookups is not None
        found = self._lookups.find(account)
        return found.addCallbacks(self._found, self._not_found, (account,), errbackArgs=(account,))

    def _not_found(self, failure: Failure, account: str) -> Deferred[str]:
        """Say if the account was deleted: then the server does not miss its streams."""
        assert self._server is not None

        def refuse(request: object) -> str:
            if isinstance(request, str) and request:
                raise AccountEnded(f"account {account} was deleted")
            failure.raiseException()

        return self._server.defer_to_thread(self.directory.deletion_request, account).addBoth(
            refuse
        )

    def _found(self, token: str, account: str) -> Deferred[str]:
        """Store the JWT that another server has sent. The account does not exist if it was deleted
        after this JWT was issued."""
        assert self._requests is not None

        def store() -> str:
            self.directory.save_if_newer(account, token)
            kept = self.directory.load(account)
            if not kept:
                raise CredentialsError("the account was deleted")
            return kept

        return self._requests.in_turn(store)


class FullResolver(DirectoryResolver):
    """Stores all JWTs, sends them to other servers, and periodically requests those that it lacks.

    :param interval: seconds.
    """

    _dialect = FULL

    def __init__(
        self, directory: AccountDirectory, timeout: float = 1.9, interval: float = 60.0
    ) -> None:
        super().__init__(directory, timeout)
        self._interval = interval
        self._packs: PackExchange | None = None
        self._answering = 0

    def start(self, server: IServerAccess, book: IAccountBook) -> None:
        """Receive updates, answer other servers, and send requests to them."""
        super().start(server, book)
        assert self._requests is not None
        responder = self._requests.responder
        responder.subscribe(b"$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", self._lookup_received)
        self._packs = PackExchange(self._requests, self.directory, book.trust)
        self.every("sync", self._interval, self._packs.request)
        self._log.info("Managing all jwt in exclusive directory {path}", path=self.directory.path)

    def stop(self) -> None:
        """Stop receiving requests, and stop using the directory."""
        if self._packs is not None:
            self._packs.close()
        super().stop()

    def _lookup_received(self, message: InternalMessage) -> None:
        if not message.reply:
            return
        assert self._server is not None
        if self._answering >= _MAX_ANSWERING:
            sender = self._server.router.requester()
            self._overload.add("account_lookups", "it drops lookups of accounts", sender=sender)
            return
        account = message.subject.decode("ascii", "replace").split(".")[3]
        self._answering += 1
        loaded = self._server.defer_to_thread(self.directory.load, account)
        loaded.addCallback(self._answer_lookup, message.reply)
        loaded.addErrback(self._no_lookup, account).addBoth(self._answered_lookup)

    def _answer_lookup(self, token: str, reply: bytes) -> None:
        assert self._requests is not None
        # if the account is unknown, the answer is empty, so that the requester does not wait
        self._requests.responder.publish(reply, token.encode("utf-8"))

    def _no_lookup(self, failure: Failure, account: str) -> None:
        failure.trap(CredentialsError, OSError)
        self._log.error(
            "Error looking up account {account}: {error}",
            account=account,
            error=failure.getErrorMessage(),
        )

    def _answered_lookup(self, outcome: object) -> object:
        self._answering -= 1
        return outcome
