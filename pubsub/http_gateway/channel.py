"""One HTTP connection: its limits of time and memory, its login, and the writing of answers.

A connection always has a deadline, unless the server owes the next step. It holds one request and
one answer at most: the next request is not parsed until the peer has read most of the last answer.
A large body is read only after its sender has logged in.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import cached_property, lru_cache
from io import BytesIO
from math import inf
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, Deferred, ensureDeferred
from twisted.internet.interfaces import IHalfCloseableProtocol
from twisted.internet.protocol import connectionDone
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.web.http import RESPONSES, HTTPChannel, Request, datetimeToString
from zope.interface import alsoProvides, implementer

from pubsub.connection.closing import hang_up
from pubsub.http_gateway.answers import HttpAnswer, HttpError
from pubsub.http_gateway.arguments import credentials_of, subject_of, timeout_of
from pubsub.http_gateway.routing import allowed_origin, cookie_token, is_rebound, route
from pubsub.http_gateway.session import GatewaySession
from pubsub.transport.unsent import unsent_bytes
from pubsub.values.http_limits import LONGEST_HEADER_NAME, LONGEST_TOKEN

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.http_gateway.part import HttpGateway

__all__ = ["GatewayChannel", "GatewayRequest"]

#: Seconds: for the headers of a request, for its body, until the next request, and for a refused
#: peer to read the answer while it is still sending.
_HEAD, _BODY, _IDLE, _LINGER = 10.0, 60.0, 75.0, 3.0
#: Bodies up to this size do not count for the limit of all: large ones must not keep them out.
_SMALL = 16_384
#: Input during a call. Twisted stops reading long before, except while the peer does not read.
_MOST_PIPELINED = 512 * 1024
#: Bytes, about: of the objects for a header besides two copies of it, and of a full output buffer.
_PER_HEADER, _BLOCKED = 256, 96 * 1024
#: Seconds after the end of input until a call checks that its peer is there: most have ended then.
_HALF_CLOSED = 6.0
#: A browser neither renders an answer, nor lets another site embed it; no cache keeps it.
_GUARDS = (
    b"X-Content-Type-Options: nosniff\r\n"
    b"Content-Security-Policy: default-src 'none'; sandbox\r\n"
    b"Cross-Origin-Resource-Policy: same-origin\r\n"
    b"Cache-Control: no-store\r\n"
)
_FOR_PAGES = (
    b"Access-Control-Allow-Origin: %b\r\n"
    b"Access-Control-Allow-Credentials: true\r\n"
    b"Access-Control-Expose-Headers: %b\r\n"
)
_REBOUND = (
    "without credentials, Host must be localhost, a loopback address or a host in allowed_origins;"
    " a proxy has to add X-Forwarded-For"
)
_date = lru_cache(maxsize=1)(datetimeToString)


class GatewayRequest(Request):
    """One call.

    :ivar timeout: seconds for each answer that it waits for.
    :ivar origin: that of the page that calls, if it is allowed.
    :ivar header_lines: as they were written; Twisted changes the case of names.
    :ivar other_parameters: the query without the :attr:`parameters` of the call.
    """

    _log = Logger()
    channel: Any
    content: Any
    target = other_parameters = b""
    has_events = False
    timeout = 0.0
    origin: bytes | None = None

    def __init__(self, channel: GatewayChannel, queued: object = False) -> None:
        super().__init__(channel, parsePOSTFormSubmission=False)
        self._connection, self.clock = channel, channel.gateway.clock
        self._work: Deferred[None] | None = None
        self.gateway, self.body = channel.gateway, b""
        self.header_lines: list[bytes] = []
        self.parameters: dict[bytes, bytes] = {}

    def parseCookies(self) -> None:
        """Spend no memory on cookies."""

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        """Hide the query from Twisted, which would also split it at semicolons."""
        super().requestReceived(command, b"/", version)  # type: ignore[no-untyped-call]

    def gotLength(self, length: int | None) -> None:
        """Keep the body in memory; Twisted would write a large one to a file."""
        self.content = BytesIO()

    def handleContentChunk(self, data: bytes) -> None:
        """Collect the body, within the limits."""
        if self._connection.admits(self.content.tell() + len(data)):
            self.content.write(data)

    def process(self) -> None:
        """Begin the call."""
        if self._connection.begin_call():
            self.body = self.content.getvalue()
            self._work = ensureDeferred(self._run())

    def connectionLost(self, reason: Failure) -> None:
        """Drop the work."""
        super().connectionLost(reason)  # type: ignore[no-untyped-call]
        if self._work is not None:
            self._work.cancel()

    async def _run(self) -> None:
        try:
            answer = await self._answer()
            if self.startedWriting:
                self._connection.send(b"event: failure\ndata: %b\n" % answer.body)
            else:
                self.send_answer(answer, is_last=self._connection.gateway.is_leaving)
            if self._work is None:
                # It has needed no waiting. Thousands of such requests may be in one read.
                await deferLater(self.clock, 0)
            await self._connection.drained()
        except CancelledError:
            return
        self._connection.end_call()
        self.finish()  # type: ignore[no-untyped-call]

    async def _answer(self) -> HttpAnswer:
        try:
            answer = await self.prepare()()
            assert answer is not None, "events end only with an error"
        except HttpError as error:
            return error.answer()
        except CancelledError:
            raise
        except Exception:  # noqa: BLE001 (the peer gets an answer all the same)
            self._log.failure("A call of the HTTP gateway has failed")
            return HttpError(500, "an internal error: see the log of the server").answer()
        return answer

    def prepare(self) -> Callable[[], Awaitable[HttpAnswer | None]]:
        """Read the head, and return the call.

        :raises HttpError: the head is invalid.
        """
        self.check_origin()
        call = route(self)
        self.timeout = timeout_of(self.parameters.get(b"timeout"))
        if len(self.requestHeaders.getRawHeaders(b"Authorization", ())) > 1:
            raise HttpError(400, "Authorization is repeated")
        return call

    def check_origin(self) -> None:
        """Set :attr:`origin`.

        :raises HttpError: it is not allowed.
        """
        self.origin = allowed_origin(self.requestHeaders, self._connection.gateway.origins)

    def send_answer(self, answer: HttpAnswer, *, is_last: bool, has_end: bool = True) -> None:
        """Write head and body with one system call. No value of a header has a line break: those
        of requests cannot, and those of replies are checked."""
        status, connection = answer.status, self._connection
        date = _date(int(time.time()))
        lines = [
            b"HTTP/1.1 %d %b\r\nDate: %b\r\n" % (status, RESPONSES.get(status, b""), date),
            _GUARDS,
        ]
        lines += [b"%b: %b\r\n" % each for each in answer.headers]
        if status not in (204, 304):
            lines.append(b"Content-Type: %b\r\n" % answer.content_type)
            lines.append(b"Content-Length: %d\r\n" % len(answer.body) if has_end else b"")
        if self.origin is not None:
            lines.append(_FOR_PAGES % (self.origin, b", ".join(dict(answer.headers))))
        if is_last or not connection.persistent:
            lines.append(b"Connection: close\r\n")
            connection.persistent = False
        self.startedWriting = 1
        connection.send(b"".join([*lines, b"\r\n", answer.body * (self.method != b"HEAD")]))

    # for the calls

    @property
    def authorization(self) -> bytes | None:
        """The credentials, as the value of the header."""
        token, header = self.parameters.get(b"access_token"), self.getHeader(b"Authorization")
        if token is None and header is None:
            token = self._cookie_token
        return header if token is None else b"Bearer " + token

    @cached_property
    def _cookie_token(self) -> bytes | None:
        name = self.gateway.options.http_gateway.token_cookie
        return cookie_token(self.requestHeaders, name, self.gateway.origins) if name else None

    async def session(self) -> GatewaySession:
        """Return a client of the caller's user.

        :raises HttpError: the server refuses it.
        """
        prefix = self.parameters.get(b"inbox_prefix", b"_INBOX")
        session = await self._connection.session(self.authorization, prefix, self.timeout)
        if self.gateway.is_local and self._needs_no_secret(session):
            port = self._connection.transport.getHost().port
            if is_rebound(self.requestHeaders, port, self.gateway.origins):
                raise HttpError(403, _REBOUND)
        return session

    def _needs_no_secret(self, session: GatewaySession) -> bool:
        """To have sent a secret proves nothing, since the server ignores one that it needs not."""
        options = self.gateway.options
        return (
            self.authorization is None
            or not options.has_credentials
            or session.user == (options.no_auth_user or None)
            or session.jwt == (options.default_sentinel or None)
        )

    async def send_events(self, events: bytes) -> None:
        """Write a part of an answer without an end, and wait until the peer can take more."""
        if not self.startedWriting:
            self.has_events = True
            # nginx would collect events
            headers = [(b"X-Accel-Buffering", b"no")]
            begin = HttpAnswer(200, b"retry: 1000\n\n", headers, b"text/event-stream")
            self.send_answer(begin, is_last=True, has_end=False)
        self._connection.send(events)
        await self._connection.drained()


@implementer(IHalfCloseableProtocol)
class GatewayChannel(HTTPChannel):
    """One connection.

    :ivar deadline: when the gateway calls :meth:`expire`.
    :ivar probe_at: from when on it calls :meth:`probe`.
    :ivar is_blocked: the peer has much output to read.
    """

    requestFactory: Any = GatewayRequest
    transport: Any

    def __init__(self, gateway: HttpGateway) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.gateway = gateway
        if gateway.takes_long_tokens:
            self.MAX_LENGTH = self.totalHeadersSize = HTTPChannel.totalHeadersSize + LONGEST_TOKEN
        self.host = ""
        self.deadline = self.probe_at = inf
        #: the bytes of the current head; the output that was left at the last look
        self._head = self._unsent = 0
        #: the login for a large body, and whether it has succeeded
        self._early_login: Deferred[None] | None = None
        self._is_admitted = False
        self._is_idle = self._is_calling = self._is_refused = False
        self._pipelined = self._reserved = 0
        self.is_blocked = False
        self._drained: Deferred[None] | None = None
        self._session: GatewaySession | None = None
        self._login: tuple[bytes | None, bytes] | None = None

    def _allow(self, seconds: float) -> None:
        self.deadline = self.gateway.clock.seconds() + seconds

    def connectionMade(self) -> None:
        """Begin the time for the first request."""
        super().connectionMade()  # type: ignore[no-untyped-call]
        self._allow(_HEAD)
        self.host = self.transport.getPeer().host
        if hasattr(self.transport, "can_half_close"):
            # or the TLS layer would not learn of the end of input
            alsoProvides(self.transport, IHalfCloseableProtocol)
        self.gateway.connected(self)

    def readConnectionLost(self) -> None:
        """Answer the complete requests, then close: after each call, the end is read again."""
        if not self._is_calling:
            self.loseConnection()
        elif self.requests[0].has_events:
            self.probe_at = 0.0
            self.probe()
        else:
            self.probe_at = self.gateway.clock.seconds() + _HALF_CLOSED

    def writeConnectionLost(self) -> None:
        """Do nothing: the server never closes only its own side."""

    def probe(self) -> None:
        """Write bytes that mean nothing. Only an error tells a peer that has gone from one that has
        closed its sending side."""
        if self._is_calling and not self.is_blocked:
            request = self.requests[0]
            if request.has_events:
                self.send(b":\n\n")
            elif not request.startedWriting and request.clientproto == b"HTTP/1.1":
                self.send(b"HTTP/1.1 100 Continue\r\n\r\n")

    def expire(self) -> bool:
        """Close, unless the peer is still reading; return whether it has left output unread."""
        before, self._unsent = self._unsent, unsent_bytes(self.transport)
        if self._unsent not in (0, before):
            self._allow(self.gateway.options.write_deadline or _IDLE)
            return False
        if self.requests and not (self._is_calling or self._is_refused):
            self.refuse(HttpError(408, "the request has not arrived in time"))
            return False
        self.transport.abortConnection()
        return self._unsent > 0

    def shed(self) -> None:
        """Close at once, to make room for others."""
        self.refuse(HttpError(503, "too many connections are waiting for their login"))
        self.transport.abortConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End the call and the login."""
        super().connectionLost(reason)  # type: ignore[no-untyped-call]
        self._is_refused = True
        self._cancel_early_login()
        self._reserve(0)
        if self._session is not None:
            self._session.close()
        self.gateway.disconnected(self)

    def loseConnection(self) -> None:
        """Close after the answer, without waiting for the other end of TLS."""
        self._is_refused = True
        self._allow(self.gateway.options.write_deadline or _IDLE)
        super().loseConnection()  # type: ignore[no-untyped-call]
        hang_up(self.transport)

    # requests

    def dataReceived(self, data: bytes) -> None:
        """Receive a part of a request."""
        if self._login is None and not self._is_refused:
            if self._is_idle and not self.requests:
                # the memory of earlier requests is free
                self.gateway.unauthenticated.discard(self)
                self.gateway.unauthenticated.add(self)
            self.gateway.unauthenticated.charge(self, len(data))
        if self._is_refused:
            return
        if self._is_calling:
            self._pipelined += len(data)
            if self._pipelined > _MOST_PIPELINED:
                self._is_refused = True
                self.transport.abortConnection()
                return
        elif self._is_idle:
            self._is_idle = False
            self._allow(_HEAD)
        super().dataReceived(data)  # type: ignore[no-untyped-call]
        if self.requests and not (self._is_calling or self._is_refused or self._is_admitted):
            request = self.requests[-1]
            if self._early_login is None and request.content and request.content.tell() > _SMALL:
                self._early_login = ensureDeferred(self._log_in_early(request))

    def lineReceived(self, line: bytes) -> None:
        """Receive a line of the head."""
        self._head += len(line)
        if self._head > self.totalHeadersSize:
            self.lineLengthExceeded(line)
        if self._is_refused:
            return
        is_first = not self.requests
        super().lineReceived(line)  # type: ignore[no-untyped-call]
        if is_first and self.requests and not self._is_refused:
            self.requests[-1].method, self.requests[-1].target, _ = line.split(b" ")

    def lineLengthExceeded(self, line: bytes) -> None:
        """Refuse a head that is too long."""
        text = f"the request line and the headers have more than {self.totalHeadersSize} bytes"
        self.refuse(HttpError(431 if self.requests else 414, text))

    def headerReceived(self, line: bytes) -> bool:
        """Receive a header."""
        lines = self.requests[-1].header_lines
        if line.find(b":") > LONGEST_HEADER_NAME or len(lines) >= self.maxHeaders:
            self.refuse(HttpError(431, "there are too many headers, or a name is too long"))
            return False
        lines.append(line)
        if self._login is None:
            self.gateway.unauthenticated.charge(self, len(line) + _PER_HEADER)
        try:
            return bool(super().headerReceived(line))  # type: ignore[no-untyped-call]
        except ValueError:
            # more digits than Python converts
            self.refuse(HttpError(400, "Content-Length is invalid"))
            return False

    def allHeadersReceived(self) -> None:
        """Refuse a body that is too large, before ``100 Continue``."""
        if self._is_refused or not self._fits(self.length or 0):
            self.requests[-1].gotLength(0)
            return
        self._is_idle = False
        self._allow(_BODY)
        super().allHeadersReceived()  # type: ignore[no-untyped-call]

    def _fits(self, size: int) -> bool:
        if size > (most := self.gateway.options.max_payload):
            self.refuse(HttpError(413, f"the body is above max_payload, {most} bytes"))
        return not self._is_refused

    def admits(self, size: int) -> bool:
        """Whether the body may grow to this size; if not, the request is answered."""
        if not self._fits(size) or size <= _SMALL:
            return not self._is_refused
        gateway, is_anonymous = self.gateway, self.requests[-1].authorization is None
        if not (self._is_admitted or is_anonymous):
            # Unchecked credentials must not displace others. Input stops after this read.
            return True
        if not gateway.make_room(self, size - self._reserved, is_anonymous=is_anonymous):
            self.refuse(HttpError(503, "too many large bodies are arriving at once"))
        elif self._is_admitted:
            self._reserve(size)
            if is_anonymous:
                gateway.anonymous_bodies.setdefault(self, gateway.clock.seconds())
        return not self._is_refused

    def _reserve(self, size: int) -> None:
        self.gateway.bodies += size - self._reserved
        self._reserved = size
        if not size:
            self.gateway.anonymous_bodies.pop(self, None)

    def refuse(self, error: HttpError) -> None:
        """Answer a request that is incomplete. Closing now would reset the connection, and the peer
        would not see the answer; so its further input is dropped for a while."""
        if self._is_refused:
            return
        self._is_refused = True
        request = self.requests[-1] if self.requests else GatewayRequest(self)
        self._cancel_early_login()
        if self._session is not None:
            self._session.close()
        request.gotLength(0)
        self._reserve(0)
        self._allow(_LINGER)
        with suppress(HttpError):
            request.check_origin()
        if not request.startedWriting:
            request.send_answer(error.answer(), is_last=True)

    def begin_call(self) -> bool:
        """Note that a request is complete; return False if it was refused."""
        if not self._is_refused:
            self._is_calling, self._pipelined, self.deadline = True, 0, inf
            self._cancel_early_login()
            self.gateway.anonymous_bodies.pop(self, None)
        return not self._is_refused

    def end_call(self) -> None:
        """Wait for the next request."""
        self._is_calling, self._is_idle = False, True
        self._reserve(0)
        self._allow(_IDLE)
        self._head, self._is_admitted, self.probe_at = 0, False, inf
        if self._session is not None and self._session.is_open:
            self._session.set_idle(self._log_out)
        else:
            self._log_out()

    # the login

    def _log_out(self) -> None:
        """End the login. The connection stays open, as a proxy may be sending a request on it."""
        if self._session is not None:
            self._session.close()
        if not self._is_refused:
            self._login = None
            self.gateway.unauthenticated.add(self)

    async def _log_in_early(self, request: GatewayRequest) -> None:
        """Leave the rest of a large body in the kernel until its sender is known."""
        self.transport.pauseProducing()
        try:
            try:
                request.prepare()
                await request.session()
            finally:
                self._early_login = None
                self.transport.resumeProducing()
        except HttpError as error:
            self.refuse(error)
        except CancelledError:
            pass
        else:
            self._is_admitted = True
            self.admits(request.content.tell())

    def _cancel_early_login(self) -> None:
        login, self._early_login = self._early_login, None
        if login is not None:
            login.cancel()

    async def session(
        self, authorization: bytes | None, prefix: bytes, timeout: float
    ) -> GatewaySession:
        """Return the client of the last call, or a new one if that had other credentials or the
        server has closed it."""
        session = self._session
        if session is not None and session.is_open and self._login == (authorization, prefix):
            session.set_idle(None)
            return session
        credentials = credentials_of(authorization)
        if self._is_refused:
            raise HttpError(503, "the connection is closing")
        if session is not None:
            # Its client lasts a little longer, and must not end the next login if it gives way.
            session.set_idle(None)
            session.close()
        self._login = None
        self._session = session = GatewaySession(
            self.gateway.clock, credentials, subject_of(prefix, "inbox_prefix")
        )
        self.gateway.port.connect(self.transport, session)
        self.gateway.unauthenticated.add(self)
        await session.log_in(timeout + self.gateway.options.authorization.timeout)
        self._login = authorization, prefix
        self.gateway.unauthenticated.discard(self)
        return session

    # output

    def send(self, data: bytes) -> None:
        """Write now; Twisted's ``write`` waits for the next turn, with two more system calls."""
        getattr(self.transport, "write_now", self.transport.write)(data)

    async def drained(self) -> None:
        """Wait until the transport takes more. The session goes on reading, or the server would
        close it as a slow consumer; it has requested one answer or one batch at most."""
        if not self.is_blocked:
            return
        self._drained, self._unsent = Deferred(), unsent_bytes(self.transport)
        self._allow(self.gateway.options.write_deadline or _IDLE)
        self.gateway.unauthenticated.charge(self, _BLOCKED)
        await self._drained
        self.deadline = inf

    def pauseProducing(self) -> None:
        """Note that the transport's buffer is full."""
        self.is_blocked = True
        super().pauseProducing()  # type: ignore[no-untyped-call]

    def resumeProducing(self) -> None:
        """Let the call go on."""
        self.is_blocked = False
        super().resumeProducing()  # type: ignore[no-untyped-call]
        drained, self._drained = self._drained, None
        if drained is not None and not drained.called:
            drained.callback(None)
