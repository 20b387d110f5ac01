"""The NATS client that makes the calls of one HTTP connection.

It speaks the client protocol, so the server checks it as it checks any other. It has one operation
under way at most, as HTTP/1.1 has. So an ``-ERR``, which names no operation, belongs to that one.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol, connectionDone

from pubsub.http_gateway.answers import HttpError

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime
    from twisted.python.failure import Failure

    from pubsub.client.registration import RegisteredClient
    from pubsub.errors import ClientFault
    from pubsub.interfaces import IClient

__all__ = ["InboxMessage", "GatewaySession"]

#: With ``verbose``, the lack of +OK shows that a hook has dropped a message.
_CONNECT = {
    "verbose": True,
    "pedantic": False,
    "headers": True,
    "no_responders": True,
    "lang": "http",
}
#: the status for a text in ``-ERR``; the others are refusals of permissions and hooks
_STATUS = (
    ("authorization violation", 401),
    ("authentication timeout", 503),
    ("authentication", 401),
    ("maximum payload", 413),
    ("maximum control line", 414),
    ("maximum account active connections", 429),
    ("maximum connections exceeded for this user", 429),
    ("maximum subscriptions", 429),
    ("throttling", 429),
    ("rate limit", 429),
    ("maximum connections", 503),
    ("stale connection", 503),
)
_NO_SUBSCRIPTION = b"-ERR 'Permissions Violation for Subscription"
#: Bytes of unread deliveries above which more are dropped. A pull requests far less, but anyone
#: may publish to an inbox. A message also counts with about the size of its objects.
_MOST_UNREAD, _PER_MESSAGE = 2**20, 256


class InboxMessage(NamedTuple):
    """A message for the inbox of a session."""

    subject: bytes
    reply: bytes
    headers: bytes
    payload: bytes

    @property
    def status(self) -> bytes:
        """The three digits in the first line of the headers, or ``b""``."""
        return self.headers[9:12] if self.headers[8:9] == b" " else b""

    def check_available(self) -> None:
        """Raise the error of a stream that is overloaded or cannot read, or of a missing grant."""
        if self.status in (b"403", b"429", b"500", b"503") and not self.payload:
            text = self.headers.splitlines()[0][13:].decode(errors="replace")
            raise HttpError(503 if self.status == b"500" else int(self.status), text)

    def fields(self) -> list[tuple[bytes, bytes]]:
        """Return the headers. The block may be any bytes; lines without a name are left out."""
        pairs = (line.partition(b":") for line in self.headers.splitlines()[1:])
        return [(key, value.strip()) for key, colon, value in pairs if key and colon]


class GatewaySession(Protocol):
    """The client protocol of one user.

    :param credentials: fields of CONNECT.
    :param prefix: that of the inbox.
    :ivar deliveries: collects all messages for :meth:`receive`. While it is ``None``, all but an
        awaited answer are dropped.
    """

    transport: Any
    _served_as: IClient

    def __init__(self, clock: IReactorTime, credentials: Mapping[str, str], prefix: bytes) -> None:
        self._clock, self._credentials = clock, credentials
        self._inbox = b"%b.%b." % (prefix, os.urandom(11).hex().encode())
        self._is_subscribed = self._is_accepted = False
        #: the number of the last reply subject; the PINGs without a PONG
        self._requests = self._pings = 0
        self.account = self.user = self.jwt = ""
        self._input: list[bytes] = []
        #: if positive, the bytes that the next message lacks, so that a long one is joined once
        self._missing = 0
        self._waiting: Deferred[Any] | None = None
        #: the reply subject whose message ends the wait; ``b""`` if PONG does
        self._awaited = b""
        self._refusal: HttpError | None = None
        #: replaces the next refusal, which would seem final
        self._temporary: HttpError | None = None
        self._is_lost = self._is_receiving = False
        self._unread = 0
        #: One timer serves many waits: it may fire before the deadline, and is then set again.
        self._timer: IDelayedCall | None = None
        self._deadline = 0.0
        self.deliveries: list[InboxMessage] | None = None
        #: the buckets whose leaders the user may not ask, and those without direct gets
        self.reads_directly: set[bytes] = set()
        self.reads_from_leader: set[bytes] = set()

    @property
    def is_open(self) -> bool:
        """Whether it can make further calls."""
        return not self._is_lost and not self.transport.disconnecting

    def set_idle(self, on_close: Callable[[], object] | None) -> None:
        """See :meth:`pubsub.client.registration.RegisteredClient.set_idle`."""
        cast("RegisteredClient", self._served_as).set_idle(on_close)

    # operations; each raises HttpError

    async def log_in(self, timeout: float) -> None:
        """Authenticate the user."""
        connect = json.dumps({**_CONNECT, **self._credentials}).encode()
        try:
            await self._perform(b"CONNECT %b\r\n" % connect, timeout)
        except HttpError as error:
            self.close()
            if error.status == 414:
                raise HttpError(431, "the credentials are too long") from None
            raise
        identity = self._served_as.identity
        self.account, self.user, self.jwt = identity.account, identity.user, identity.jwt

    async def publish(self, subject: bytes, headers: bytes, payload: bytes, timeout: float) -> None:
        """Publish a message, and wait until the server has accepted it."""
        await self._perform(_frame(subject, b"", headers, payload), timeout)

    async def request(
        self, subject: bytes, headers: bytes, payload: bytes, timeout: float
    ) -> InboxMessage:
        """Return the first answer."""
        if not self._is_subscribed:
            # first by itself: a user without an inbox must not publish, and then get a refusal
            await self._perform(b"SUB %b* 1\r\n" % self._inbox, timeout)
            self._is_subscribed = True
        reply = self._reply_subject()
        answer: InboxMessage = await self._perform(
            _frame(subject, reply, headers, payload), timeout, reply
        )
        if answer.status == b"503" and not answer.payload:
            raise HttpError(503, f"no responders on {subject.decode()}")
        return answer

    def send(self, subject: bytes, headers: bytes, payload: bytes) -> bytes:
        """Publish a request without waiting, and return its reply subject."""
        reply = self._reply_subject()
        self.transport.write(_frame(subject, reply, headers, payload))
        return reply

    def _reply_subject(self) -> bytes:
        self._requests += 1
        return b"%b%d" % (self._inbox, self._requests)

    async def receive(self, timeout: float) -> list[InboxMessage]:
        """Return the next :attr:`deliveries`; none after the timeout."""
        if not self.deliveries:
            self._is_receiving, self._awaited = True, b""
            await self._wait(timeout)
        received, self.deliveries = self.deliveries or [], []
        return received

    def close(self) -> None:
        """Disconnect. Input that the server is holding back is dropped."""
        if self.is_open and self._pings and not self._is_accepted:
            self.transport.abortConnection()
        elif self.is_open:
            self.transport.loseConnection()

    def _perform(self, operation: bytes, timeout: float, reply: bytes = b"") -> Deferred[Any]:
        """Wait for the answer on ``reply``; without one, until the server has done it."""
        self._is_accepted, self._awaited = False, reply
        self._is_receiving = False
        self._pings += 1
        self.transport.write(operation + b"PING\r\n")
        return self._wait(timeout)

    def _wait(self, timeout: float) -> Deferred[Any]:
        if self._is_lost:
            raise self._refusal or _lost()
        self._waiting, self._refusal = Deferred(), None
        self._deadline = self._clock.seconds() + timeout
        if self._timer is None:
            self._timer = self._clock.callLater(timeout, self._check_deadline)
        elif self._timer.getTime() > self._deadline:
            self._timer.reset(timeout)
        return self._waiting

    def _check_deadline(self) -> None:
        self._timer = None
        if self._waiting is None:
            return
        if (left := self._deadline - self._clock.seconds()) > 0:
            self._timer = self._clock.callLater(left, self._check_deadline)
        elif self._is_receiving:
            self._finish(None)
        else:
            if not self._is_accepted:
                # a late -ERR would be taken for that of the next operation
                self.close()
            self._finish(HttpError(504, "there was no answer within the timeout"))

    def _finish(self, result: InboxMessage | HttpError | None) -> None:
        waiting, self._waiting = self._waiting, None
        # it has been called if the peer has gone
        if waiting is None or waiting.called:
            return
        if isinstance(result, HttpError):
            waiting.errback(result)
        else:
            waiting.callback(result)

    # input

    def dataReceived(self, data: bytes) -> None:
        """Parse the server's output."""
        self._input.append(data)
        self._missing -= len(data)
        if self._missing > 0:
            return
        buffer, at = b"".join(self._input), 0
        while (end := buffer.find(b"\r\n", at) + 2) > 1:
            line = buffer[at:end]
            if not line.startswith((b"MSG ", b"HMSG ")):
                at = end
                self._line_received(line.rstrip())
                continue
            # the publisher has chosen the subjects, and only a space separates fields
            verb, subject, _, *rest = line[:-2].split(b" ")
            size = int(rest.pop())
            if len(buffer) < end + size + 2:
                self._missing = end + size + 2 - len(buffer)
                break
            cut, at = end + (int(rest.pop()) if verb == b"HMSG" else 0), end + size + 2
            headers, payload = buffer[end:cut], buffer[cut : at - 2]
            self._message_received(InboxMessage(subject, b"".join(rest), headers, payload))
        self._input = [buffer[at:]] if at < len(buffer) else []
        if self.deliveries and self._is_receiving:
            self._finish(None)

    def served_as(self, client: IClient) -> None:
        """See :meth:`pubsub.part_interfaces.IClientPort.connect`."""
        self._served_as = client

    def temporarily_refused(self, fault: ClientFault) -> None:
        """See :meth:`pubsub.part_interfaces.IClientPort.connect`."""
        refusal = _refusal(fault.wire)
        text = "the server cannot check the request now: see its log"
        self._temporary = refusal if refusal.is_passing else HttpError(503, text)

    def _line_received(self, line: bytes) -> None:
        if line == b"+OK":
            self._is_accepted = True
        elif line == b"PING":
            self.transport.write(b"PONG\r\n")
        elif line == b"PONG":
            self._pings -= 1
            # an earlier one belongs to an operation that has had its answer
            if self._pings or self._is_receiving:
                return
            if not self._is_accepted:
                self._refused(HttpError(403, "a hook has dropped the message"))
            elif not self._awaited:
                self._finish(None)
        elif line.startswith(b"-ERR"):
            refusal = _refusal(line[5:].strip(b"'").decode(errors="replace"))
            # a reload has removed the inbox
            is_deaf = self._is_subscribed and line.startswith(_NO_SUBSCRIPTION)
            if is_deaf and self.deliveries is None:
                refusal = HttpError(503, "permissions have changed; the message may have arrived")
            if is_deaf or refusal.status != 403:
                self.transport.loseConnection()
            self._refused(refusal)

    def _refused(self, refusal: HttpError) -> None:
        self._refusal, self._temporary = self._temporary or refusal, None
        self._finish(self._refusal)

    def _message_received(self, message: InboxMessage) -> None:
        if message.subject == self._awaited:
            self._finish(message)
        elif self.deliveries is not None:
            unread = self._unread if self.deliveries else 0
            if unread < _MOST_UNREAD:
                self._unread = unread + sum(map(len, message)) + _PER_MESSAGE
                self.deliveries.append(message)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Fail the operation."""
        self._is_lost = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._finish(self._refusal or _lost())


def _lost() -> HttpError:
    return HttpError(503, "the server has ended the login")


def _refusal(text: str) -> HttpError:
    # without the subject, which is in quotes
    before, _, rest = text.lower().partition('"')
    known = before + rest.rpartition('"')[2]
    return HttpError(next((status for each, status in _STATUS if each in known), 403), text)


def _frame(subject: bytes, reply: bytes, headers: bytes, payload: bytes) -> bytes:
    """The callers have checked that subjects have no white space."""
    size = len(headers) + len(payload)
    if not headers:
        return b"PUB %b %b %d\r\n%b\r\n" % (subject, reply, size, payload)
    return b"HPUB %b %b %d %d\r\n%b%b\r\n" % (subject, reply, len(headers), size, headers, payload)
