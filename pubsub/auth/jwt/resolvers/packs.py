"""Synchronizes directories of account JWTs between servers.

Theory of operation. At intervals a server sends the hash of its directory on
``$SYS.REQ.CLAIMS.PACK``. The queue group selects one other server, which answers: by turns one of
this cluster and one of another, since a whole cluster may have missed changes. If the hashes are
equal, the answer is empty. Otherwise there is one message for each JWT (``<public key>|<JWT>``),
and an empty one at the end. The requesting server stores JWTs that are new or were issued later,
and applies those of accounts in use. The other server does the same when it sends a request.
The answer also contains the requests that deleted accounts (``-<public key>|<JWT>``), since a
server that was down at that time still has these accounts. A deleted account is accepted again only
if its JWT was issued later.

Files are read and written in threads, a batch at a time, so that neither thousands of JWTs nor a
peer that sends endlessly block the server or fill its memory. Lines beyond the limits are dropped
and sent again at the next interval; JWTs that were stored before then only cost a hash.

(nats-server: ``DirAccResolver.Start``, ``DirJWTStore.PackWalk`` and ``Merge``.)
"""

from __future__ import annotations

import secrets
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, Any, TypeVar

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.auth.jwt.deletions import accounts_to_delete
from pubsub.auth.jwt.remote_lookups import check_account
from pubsub.auth.jwt.resolvers.directory import Deletion
from pubsub.credentials.jwt import MAX_TOKEN_SIZE
from pubsub.credentials.nkeys import KeyKind, is_key_id
from pubsub.errors import CredentialsError, OutdatedJwt

if TYPE_CHECKING:
    from pubsub.auth.jwt.operators import TrustedOperators
    from pubsub.auth.jwt.requests import DirectoryRequests
    from pubsub.auth.jwt.resolvers.directory import AccountDirectory
    from pubsub.interfaces import InternalMessage

__all__ = ["PackExchange"]

_T = TypeVar("_T")

_PACK = b"$SYS.REQ.CLAIMS.PACK"
_QUEUE = b"responder"
#: JWTs that are read or written in one batch, and applied in one turn of the reactor
_BATCH = 64
#: Seconds between two batches that are sent, since links may be slower than the disk, and pending
#: output takes memory.
_PAUSE = 0.01
#: Maximum number of servers that wait for an answer. Further ones have to repeat their request.
_MAX_REQUESTERS = 16
#: Maximum bytes of packs that wait to be written: about ten thousand JWTs.
_MAX_WAITING = 32 * 1024 * 1024
#: memory of a line besides its bytes
_OVERHEAD = 200
#: the mark before the name of a deleted account
_DELETED = "-"
#: the longest line: a public key, a bar, a JWT
_MAX_LINE = MAX_TOKEN_SIZE + 64


class PackExchange:
    """Requests the JWTs of other servers, and answers their requests.

    :param requests: the requests to the same directory, which are processed one at a time.
    :param trust: the operators that may sign the JWTs.
    """

    _log = Logger()

    def __init__(
        self, requests: DirectoryRequests, directory: AccountDirectory, trust: TrustedOperators
    ) -> None:
        self._requests = requests
        self._responder = requests.responder
        self._clock = requests.responder.server.clock
        self._directory = directory
        self._trust = trust
        self._closed = False
        #: the requests that wait for an answer; the first one is being answered
        self._requesters: deque[tuple[bytes, bytes]] = deque()
        #: lines that wait to be processed, and their size
        self._lines: deque[bytes] = deque()
        self._waiting = 0
        self._merging = False
        self._skipped = 0
        #: whether the last request was sent to another cluster
        self._distant = False
        self.inbox = b"$SYS._INBOX.%s.pack" % secrets.token_hex(8).encode("ascii")
        self._responder.subscribe(_PACK, self._request_received, _QUEUE)
        self._responder.subscribe(self.inbox, self._received)

    def close(self) -> None:
        """Stop sending, and drop received lines that were not processed."""
        self._closed = True
        self._requesters.clear()
        self._lines.clear()

    # requests

    def request(self) -> None:
        """Send a request to one other server, unless the last answer is still being processed."""
        if not self._merging:
            # after earlier requests: the hash is correct only when the directory has been read
            self._requests.in_turn(self._directory.hash).addCallback(self._send_request)

    def _send_request(self, digest: bytes) -> None:
        server = self._responder.server
        self._distant = not self._distant and server.send_to_cluster(
            server.system_account, _PACK, _QUEUE, self.inbox, digest
        )
        if not self._distant:
            self._responder.publish(_PACK, digest, self.inbox)

    def _received(self, message: InternalMessage) -> None:
        for line in message.payload.split(b"\n"):
            if line:
                self._store_line(line)
        if self._lines and not self._merging:
            self._merging = True
            self._next_batch()

    def _store_line(self, line: bytes) -> None:
        account, _, token = line.partition(b"|")
        if len(line) <= _MAX_LINE and self._directory.holds(account.decode("latin-1"), token):
            return
        size = len(line) + _OVERHEAD
        if self._waiting + size > _MAX_WAITING:
            self._skipped += 1
            return
        self._waiting += size
        self._lines.append(line)

    def _next_batch(self) -> None:
        batch = [self._lines.popleft() for _ in range(min(_BATCH, len(self._lines)))]
        if not batch:
            self._merging = False
            self._log_skipped()
            return
        self._waiting -= sum(len(line) + _OVERHEAD for line in batch)
        self._in_turn(self._merge, batch).addCallback(self._merged)

    def _merge(self, lines: list[bytes]) -> list[tuple[str, str]]:
        """Process received lines; runs in a thread. Return the accounts that are new or newer with
        their JWTs, and those that were deleted with ``""``."""
        changed, wrong, reason = [], 0, ""
        for line in lines:
            try:
                account, token = self._parts(line)
                if account.startswith(_DELETED):
                    if self._delete(account[len(_DELETED) :], token):
                        changed.append((account[len(_DELETED) :], ""))
                    continue
                claims = check_account(account, token, self._trust)
                if self._directory.save_if_newer(account, token, claims):
                    changed.append((account, token))
            except (CredentialsError, OSError) as error:
                wrong += 1
                reason = reason or str(error)
        if wrong:
            self._log.error(
                "Merging resulted in error: {error} ({wrong} of {count} JWTs of another server)",
                error=reason,
                wrong=wrong,
                count=len(lines),
            )
        return changed

    def _delete(self, account: str, request: str) -> bool:
        """Delete an account that another server has deleted; return whether it existed."""
        if account not in self._deleted_by(request):
            raise CredentialsError("the delete request does not list this account")
        if self._directory.deletion is Deletion.REFUSED:
            return False
        try:
            return self._requests.delete(account, request)
        except OutdatedJwt:
            return False

    def _deleted_by(self, request: str) -> list[str]:
        system_account = self._responder.server.system_account
        return accounts_to_delete(request, self._trust, system_account, time.time(), stored=True)

    def _parts(self, line: bytes) -> tuple[str, str]:
        """Return the two parts of a line: an account, and a JWT."""
        if len(line) > _MAX_LINE:
            raise CredentialsError("line in package is too long")
        parts = line.split(b"|")
        if len(parts) != 2:
            raise CredentialsError("line in package didn't contain 2 entries")
        try:
            account, token = (part.decode("ascii") for part in parts)
        except UnicodeDecodeError:
            raise CredentialsError("line in package is not text") from None
        if not is_key_id(account.removeprefix(_DELETED), KeyKind.ACCOUNT):
            raise CredentialsError("key to merge is not a valid public account key")
        return account, token

    def _merged(self, changed: list[tuple[str, str]]) -> None:
        if self._closed:
            return
        for account, token in changed:
            if token:
                self._requests.apply(account, token)
            else:
                self._requests.disable(account)
        # in a later turn, so that requests to push accounts are served in between
        self._clock.callLater(0, self._next_batch)

    def _log_skipped(self) -> None:
        skipped, self._skipped = self._skipped, 0
        if skipped:
            self._log.warn(
                "Another server sent too many account JWTs at once: {count} are left for the next"
                " exchange",
                count=skipped,
            )

    # answers

    def _request_received(self, message: InternalMessage) -> None:
        if not message.reply or len(self._requesters) >= _MAX_REQUESTERS:
            return
        self._requesters.append((message.reply, message.payload))
        if len(self._requesters) == 1:
            self._answer_next()

    def _answer_next(self) -> None:
        if self._requesters:
            reply, digest = self._requesters[0]
            self._in_turn(self._accounts_for, digest).addCallback(self._send, reply)

    def _accounts_for(self, digest: bytes) -> list[str]:
        """Return what to send to a server whose directory has that hash: the accounts, and those
        that were deleted with a mark."""
        if digest == self._directory.hash():
            return []
        deleted = (f"{_DELETED}{account}" for account in self._directory.deletions())
        return [*self._directory.names(), *deleted]

    def _send(self, keys: list[str], reply: bytes) -> None:
        self._send_some(iter(keys), reply)

    def _send_some(self, keys: Iterator[str], reply: bytes) -> None:
        """Send one batch, and the others after a pause."""
        batch = [] if self._closed else list(islice(keys, _BATCH))
        if batch:
            self._in_turn(self._packed, batch).addCallback(self._send_batch, keys, reply)
        elif not self._closed:
            self._responder.publish(reply, b"")
            self._requesters.popleft()
            self._answer_next()

    def _packed(self, keys: list[str]) -> list[tuple[str, str]]:
        """Read the JWTs of accounts and the requests that deleted accounts; runs in a thread."""
        found = list(self._directory.packs(key for key in keys if not key.startswith(_DELETED)))
        for key in keys:
            if key.startswith(_DELETED):
                account = key[len(_DELETED) :]
                with suppress(CredentialsError, OSError):
                    request = self._directory.deletion_request(account)
                    if account in self._deleted_by(request):
                        found.append((key, request))
        return found

    def _send_batch(self, packs: list[tuple[str, str]], rest: Iterator[str], reply: bytes) -> None:
        for account, token in packs:
            self._responder.publish(reply, f"{account}|{token}".encode())
        self._clock.callLater(_PAUSE, self._send_some, rest, reply)

    # both

    def _in_turn(self, function: Callable[..., list[_T]], *arguments: Any) -> Deferred[list[_T]]:
        """Return the result of a function, or ``None`` after an unexpected exception, which is
        logged."""
        return self._requests.in_turn(function, *arguments).addErrback(self._broken)

    def _broken(self, failure: Failure) -> list[Any]:
        self._log.failure("The exchange of account JWTs failed", failure)
        return []
