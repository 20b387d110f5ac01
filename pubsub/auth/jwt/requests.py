"""Requests about account JWTs in the system account, which ``nsc push`` and similar tools send.

:class:`UpdateRequests` is for resolvers that store nothing (memory, URL): it only updates accounts
in use. :class:`DirectoryRequests` is for resolvers with a directory; a :class:`Dialect` contains
the differences between these. Answers are nats-server's (``accounts.go``: ``DirAccResolver.Start``,
``CacheDirAccResolver.Start``; ``events.go``: ``accountClaimUpdate``).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, DeferredLock
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.auth.jwt.account import mapping_problems
from pubsub.auth.jwt.deletions import accounts_to_delete
from pubsub.auth.jwt.resolvers.directory import AccountDirectory, Deletion
from pubsub.auth.jwt.validation import account_problems
from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.jwt import decode_generic
from pubsub.errors import CredentialsError
from pubsub.wire.gojson import go_json
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.interfaces import IAccountBook, IInternalClient, InternalMessage, IServerAccess

__all__ = ["CACHE", "FULL", "Dialect", "DirectoryRequests", "UpdateRequests"]

_UPDATE = (b"$SYS.ACCOUNT.*.CLAIMS.UPDATE", b"$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE")

_OK, _FAILED = 200, 500
#: the name in answers for an account whose JWT is invalid
_UNKNOWN = "n/a"
#: maximum number of requests that wait for the directory; each contains a JWT
_MAX_WAITING = 1024


class SystemResponder:
    """Receives requests in the system account and answers them.

    :param server: the server. Without a system account, no requests are received.
    """

    _log = Logger()

    def __init__(self, server: IServerAccess, wall: Callable[[], float] = time.time) -> None:
        self.server = server
        self._wall = wall
        self._sequence = 0
        self.client: IInternalClient | None = None
        if server.system_account:
            client: IInternalClient = server.internal_client(server.system_account)
            # this server's own requests are for other servers
            client.link.options = replace(client.link.options, echo=False)
            self.client = client

    def subscribe(
        self, subject: bytes, callback: Callable[[InternalMessage], None], queue: bytes = b""
    ) -> None:
        """Call ``callback`` for each request."""
        if self.client is not None:
            self.client.subscribe(subject, callback, queue)

    def publish(self, subject: bytes, payload: bytes, reply: bytes = b"") -> None:
        """Publish a message, unless there is no system account or it was closed."""
        if self.client is not None and subject:
            self.client.publish(subject, payload, reply)

    def answer(
        self, reply: bytes, account: str, message: str, error: Exception | str | None = None
    ) -> None:
        """Answer with ``{"server": …, "data" or "error": …}`` (``respondToUpdate``)."""
        body: dict[str, Any] = {"account": account} if account else {}
        if error is None:
            self._log.debug("{message} - {account}", message=message, account=account)
            self._send(reply, {"data": {**body, "code": _OK, "message": message}})
            return
        self._log.error(
            "{message} - {account} - {error}", message=message, account=account, error=str(error)
        )
        description = f"{message} - {error}"
        self._send(reply, {"error": {**body, "code": _FAILED, "description": description}})

    def answer_list(self, reply: bytes, names: Sequence[str]) -> None:
        """Answer with ``{"data": […], "server": …}``, in this order."""
        if reply:
            self._publish(reply, {"data": list(names), "server": self._stamp()})

    def _send(self, reply: bytes, body: dict[str, Any]) -> None:
        if reply:
            self._publish(reply, {"server": self._stamp(), **body})

    def _stamp(self) -> dict[str, Any]:
        """Return the description of this server, with the number and time of the message
        (``ServerInfo``)."""
        self._sequence += 1
        return {
            **self.server.server_info(),
            "seq": self._sequence,
            "time": rfc3339(self._wall()),
        }

    def _publish(self, reply: bytes, body: dict[str, Any]) -> None:
        self.publish(reply, go_json(body))

    def close(self) -> None:
        """Stop receiving requests."""
        if self.client is not None:
            self.client.close()
            self.client = None


class UpdateRequests:
    """Updates of accounts in use, for resolvers that store nothing."""

    def __init__(self, server: IServerAccess, book: IAccountBook) -> None:
        self._responder = SystemResponder(server)
        self._book = book
        for subject in _UPDATE:
            self._responder.subscribe(subject, self._received)

    def close(self) -> None:
        """Stop receiving updates."""
        self._responder.close()

    def _received(self, message: InternalMessage) -> None:
        # The router is processing a message now, and an update can cause many changes in it.
        self._responder.server.clock.callLater(0, self._update, message)

    def _update(self, message: InternalMessage) -> None:
        account = _account_in(message.subject)
        failed = "jwt update resulted in error"
        if not message.payload:
            self._responder.answer(
                message.reply, account, "jwt update error", "request body is empty"
            )
            return
        try:
            token = message.payload.decode("ascii")
            if self._book.trust.decode_account(token).subject != account:
                raise CredentialsError("subject does not match jwt content")
            if not self._book.is_known(account):
                self._responder.answer(message.reply, account, "jwt update skipped")
                return
            self._book.apply(account, token)
        except (CredentialsError, UnicodeDecodeError) as error:
            self._responder.answer(message.reply, account, failed, error)
            return
        self._responder.answer(message.reply, account, "jwt updated")


@dataclass(frozen=True)
class Dialect:
    """The subjects and answers of a resolver with a directory."""

    updated: str
    failed: str
    invalid: str
    #: the answer for accounts without clients, which are not stored; ``""``: they are
    skipped: str = ""


FULL = Dialect("jwt updated", "jwt update resulted in error", "jwt validation failed")
CACHE = Dialect(
    "jwt updated cache",
    "jwt update cache resulted in error",
    "jwt update cache validation failed",
    "jwt update cache skipped",
)


@dataclass(frozen=True)
class _Outcome:
    account: str
    message: str
    error: Exception | str | None = None
    #: the JWT to apply
    token: str = ""


class DirectoryRequests:
    """Updates, lists and deletes the JWTs in a directory.

    Signatures are verified and files written in threads, one request at a time.

    :param directory: the stored JWTs.
    :param dialect: :data:`FULL` or :data:`CACHE`.
    """

    _log = Logger()

    def __init__(
        self,
        server: IServerAccess,
        book: IAccountBook,
        directory: AccountDirectory,
        dialect: Dialect,
    ) -> None:
        self.responder = SystemResponder(server)
        self._server = server
        self._book = book
        self._directory = directory
        self._dialect = dialect
        self._lock = DeferredLock()
        for subject in _UPDATE:
            self.responder.subscribe(subject, self._update_one)
        self.responder.subscribe(b"$SYS.REQ.CLAIMS.UPDATE", self._update_any)
        self.responder.subscribe(b"$SYS.REQ.CLAIMS.LIST", self._list)
        self.responder.subscribe(b"$SYS.REQ.CLAIMS.DELETE", self._delete)

    def close(self) -> None:
        """Stop receiving requests."""
        self.responder.close()

    def in_turn(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Run ``function`` in a thread, after all earlier requests."""
        return self._lock.run(self._server.defer_to_thread, function, *arguments)

    def apply(self, account: str, token: str) -> None:
        """Apply a new JWT if its account is in use."""
        if not self._book.is_known(account):
            return
        try:
            self._book.apply(account, token)
        except CredentialsError as error:
            self._log.error(
                "Update for account {account} resulted in error {error}",
                account=account,
                error=str(error),
            )

    def delete(self, account: str, request: str) -> bool:
        """Delete an account's file; runs in a thread. Return whether to disable the account.

        The file may be gone while the account is in use: it has expired, or another worker has
        deleted it first.
        """
        return self._directory.delete(account, request) or self._book.is_known(account)

    def disable(self, account: str) -> None:
        """Close the clients of an account that was deleted."""
        self._book.disable(account)

    # updates

    def _update_one(self, message: InternalMessage) -> None:
        self._update(message, _account_in(message.subject))

    def _update_any(self, message: InternalMessage) -> None:
        self._update(message, "")

    def _is_busy(self, message: InternalMessage, account: str = "") -> bool:
        busy = len(self._lock.waiting) >= _MAX_WAITING
        if busy:
            self.responder.answer(
                message.reply, account, "request refused", "too many requests are waiting"
            )
        return busy

    def _update(self, message: InternalMessage, account: str) -> None:
        if self._is_busy(message, account):
            return
        saved = self.in_turn(self._keep, message.payload, account, self._book.names())
        saved.addCallback(self._kept, message.reply)
        saved.addErrback(self._broken)

    def _kept(self, outcome: _Outcome, reply: bytes) -> None:
        if outcome.token:
            self.apply(outcome.account, outcome.token)
        self.responder.answer(reply, outcome.account, outcome.message, outcome.error)

    def _keep(self, payload: bytes, account: str, in_use: Sequence[str]) -> _Outcome:
        """Store a JWT; runs in a thread. ``account`` is from the subject, ``""`` if that contains
        none."""
        words = self._dialect
        cached = bool(words.skipped)
        try:
            token = payload.decode("ascii")
            claims = self._book.trust.decode_account(token)
        except (CredentialsError, UnicodeDecodeError) as error:
            return _Outcome(account if cached and account else _UNKNOWN, words.failed, error)
        name = account or claims.subject
        if not self._book.trust.trusts(claims.issuer):
            return _Outcome(name, words.failed, "account JWT issuer is not trusted")
        wrong = self._wrong(claims)
        if wrong and account and not cached:
            # only a full resolver reports invalid claims before an account that does not match
            return _Outcome(claims.subject, words.invalid, wrong)
        if claims.subject != name:
            return _Outcome(name, words.failed, "subject does not match jwt content")
        if cached and name not in in_use:
            return _Outcome(name, words.skipped)
        if wrong:
            return _Outcome(name, words.invalid, wrong)
        try:
            self._directory.update(name, token, claims)
        except (CredentialsError, OSError) as error:
            return _Outcome(name, words.failed, error)
        # It is applied even if the file had it already, since workers share the directory.
        return _Outcome(name, words.updated, token=token)

    @staticmethod
    def _wrong(claims: AccountClaims) -> str:
        problems = account_problems(claims) or [*mapping_problems(claims)]
        return f"validation errors: [{' '.join(problems)}]" if problems else ""

    # list and delete

    def _list(self, message: InternalMessage) -> None:
        if message.reply and not self._is_busy(message):
            listed = self.in_turn(lambda: [key for key, _ in self._directory.packs()])
            listed.addCallback(lambda names: self.responder.answer_list(message.reply, names))
            listed.addErrback(self._broken)

    def _delete(self, message: InternalMessage) -> None:
        if self._is_busy(message):
            return
        deleted = self.in_turn(self._remove, message.payload)
        deleted.addCallback(self._removed, message.reply)
        deleted.addErrback(self._broken)

    def _removed(self, outcome: tuple[list[str], _Outcome], reply: bytes) -> None:
        deleted, answer = outcome
        for account in deleted:
            self._book.disable(account)
        self.responder.answer(reply, "", answer.message, answer.error)

    def _remove(self, payload: bytes) -> tuple[list[str], _Outcome]:
        """Delete accounts; runs in a thread. Return the deleted accounts and the answer."""
        subject, request = "", payload.decode("ascii", "replace")
        try:
            subject = decode_generic(request, self._book.trust.key_of).subject
            accounts = accounts_to_delete(
                request, self._book.trust, self._server.system_account, time.time()
            )
            if self._directory.deletion is Deletion.REFUSED:
                raise CredentialsError("delete must be enabled in server config")
        except CredentialsError as error:
            return [], _Outcome("", f"delete accounts request by {subject} failed", error)
        deleted, passed, errors = [], 0, []
        for account in accounts:
            try:
                if self.delete(account, request):
                    deleted.append(account)
                passed += 1
            except (CredentialsError, OSError) as error:
                errors.append(str(error))
        if not errors:
            return deleted, _Outcome("", f"deleted {passed} accounts")
        message = f"deleted {passed} accounts, failed for {len(errors)}"
        return deleted, _Outcome("", message, "\n".join(errors))

    def _broken(self, failure: Failure) -> None:
        self._log.failure("A request about account JWTs failed", failure)


def _account_in(subject: bytes) -> str:
    tokens = subject.decode("ascii", "replace").split(".")
    return tokens[3] if len(tokens) == 6 else tokens[2]
