"""Requests the JWT of an account from other servers.

Theory of operation. A request is a message in the system account, on ``$SYS.REQ.ACCOUNT.<public
key>.CLAIMS.LOOKUP``. Servers with all JWTs answer it; the answer is empty if they do not have the
account. The first valid answer ends the request. An invalid answer (not a JWT, another account, not
signed by a trusted operator) counts as empty.

The account does not exist if there were as many empty answers as links that the request was sent
over, and a short time has passed, since many servers can be behind one link to another cluster. If
the request reached no server, it is repeated, since after a start, clients can connect before the
links to other servers exist. The time limit ends all requests.

(nats-server: ``Server.fetch``. It sends one request and uses the first answer that is not empty.)
"""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, fail
from twisted.logger import Logger

from pubsub.auth.jwt.validation import account_problems
from pubsub.errors import CredentialsError, temporary

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.auth.jwt.operators import TrustedOperators
    from pubsub.auth.jwt.requests import SystemResponder
    from pubsub.credentials.account_claims import AccountClaims
    from pubsub.interfaces import InternalMessage

__all__ = ["Lookups", "check_account"]

_SUBJECT = "$SYS.REQ.ACCOUNT.{}.CLAIMS.LOOKUP"
#: seconds until a request without a receiver is repeated
_AGAIN = 0.1
#: seconds to wait for more answers after each link has sent one
_GRACE = 0.25
#: Maximum number of answers to one request that are checked. Each needs the verification of a
#: signature, and other servers could send any number.
_MAX_ANSWERS = 16


def check_account(account: str, token: str | bytes, trust: TrustedOperators) -> AccountClaims:
    """Return the claims of a JWT from another server, if it may be stored.

    :raises pubsub.errors.CredentialsError: it is not a valid JWT of this account, or no
        trusted operator signed it.
    """
    claims = trust.decode_account(token)
    if claims.subject != account:
        raise CredentialsError("jwt subject nkey and provided nkey do not match")
    if not trust.trusts(claims.issuer):
        raise CredentialsError("account JWT not signed by trusted operator")
    problems = account_problems(claims)
    if problems:
        raise CredentialsError(f"validation errors: [{' '.join(problems[:8])}]")
    return claims


class Lookups:
    """The requests of one resolver.

    :param responder: sends and receives messages in the system account.
    :param timeout: seconds for one request.
    :param trust: the operators that may sign the answers.
    """

    def __init__(self, responder: SystemResponder, timeout: float, trust: TrustedOperators) -> None:
        self.responder = responder
        self.timeout = timeout
        self.trust = trust
        # One subscription for all requests: distant servers receive it before the first request.
        self._inbox = b"$SYS._INBOX.%s." % secrets.token_hex(8).encode("ascii")
        self._count = 0
        self._waiting: dict[bytes, _Lookup] = {}
        responder.subscribe(self._inbox + b"*", self._received)

    def find(self, account: str) -> Deferred[str]:
        """Request the JWT of an account from other servers.

        :raises pubsub.errors.CredentialsError: (by the Deferred) no server has the account, or none
            answers in time.
        """
        if self.responder.client is None:
            return fail(CredentialsError("account jwt not found"))
        self._count += 1
        name = b"%d" % self._count
        lookup = _Lookup(self, account, self._inbox + name)
        self._waiting[name] = lookup
        lookup.answer.addBoth(self._answered, name)
        lookup.send()
        return lookup.answer

    def close(self) -> None:
        """End all requests."""
        for lookup in list(self._waiting.values()):
            lookup.end(temporary(CredentialsError("fetching jwt failed due to shutdown")))

    def _received(self, message: InternalMessage) -> None:
        lookup = self._waiting.get(message.subject[len(self._inbox) :])
        if lookup is not None:
            lookup.answer_received(message.payload)

    def _answered(self, outcome: object, name: bytes) -> object:
        self._waiting.pop(name).stop()
        return outcome


class _Lookup:
    """One request."""

    _log = Logger()

    def __init__(self, of: Lookups, account: str, inbox: bytes) -> None:
        self._of = of
        self._account = account
        self._inbox = inbox
        self.answer: Deferred[str] = Deferred()
        #: number of links that the request was sent over; -1 while it is being sent
        self._links = -1
        self._empty = 0
        self._bad = 0
        #: the next attempt, or the end of the wait for more answers
        self._next: IDelayedCall | None = None
        self._late = of.responder.server.clock.callLater(
            of.timeout, self.end, temporary(CredentialsError("fetching jwt timed out"))
        )

    def send(self) -> None:
        """Send the request, and repeat it if it had no receiver."""
        client = self._of.responder.client
        subject = _SUBJECT.format(self._account).encode("ascii")
        self._next = None
        self._links = client.publish(subject, b"", self._inbox) if client is not None else 0
        if self.answer.called:
            return
        if self._links:
            self._consider()
        elif client is not None and self._of.responder.server.may_be_linked():
            self._next = self._of.responder.server.clock.callLater(_AGAIN, self.send)
        else:
            self._give_up()

    def answer_received(self, payload: bytes) -> None:
        """Process one answer."""
        if payload and self._bad < _MAX_ANSWERS:
            try:
                check_account(self._account, payload, self._of.trust)
            except CredentialsError as error:
                self._bad += 1
                self._log.error(
                    "Another server's JWT of account {account} cannot be used: {error}",
                    account=self._account,
                    error=str(error),
                )
            else:
                self.answer.callback(payload.decode("ascii"))
                return
        self._empty += 1
        self._consider()

    def end(self, error: CredentialsError) -> None:
        """End the request without a valid answer."""
        if not self.answer.called:
            self.answer.errback(error)

    def stop(self) -> None:
        """The caller has cancelled the request."""
        for call in (self._late, self._next):
            if call is not None and call.active():
                call.cancel()

    def _consider(self) -> None:
        if not 0 < self._links <= self._empty or self._next is not None:
            return
        server = self._of.responder.server
        if server.may_be_linked():
            self._next = server.clock.callLater(_GRACE, self._give_up)
        else:
            self._give_up()

    def _give_up(self) -> None:
        self.end(CredentialsError("account jwt not found"))
