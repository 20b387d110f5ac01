"""One HTTP connection: its limits of time and memory, its login, and the writing of answers.

A connection always has a deadline, unless the server owes the next step. It holds one request and
one answer at most: the next request is not parsed until the peer has read most of the last answer.
"""

from __future__ import annotations

from contextlib import suppress
from functools import lru_cache
from io import BytesIO
from math import inf
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, Deferred, ensureDeferred
from twisted.internet.protocol import connectionDone
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.web.http import RESPONSES, HTTPChannel, Request, datetimeToString

from pubsub.connection.closing import hang_up
from pubsub.http_gateway.answers import HttpAnswer, HttpError
from pubsub.http_gateway.arguments import credentials_of, subject_of, timeout_of
from pubsub.http_gateway.routing import allowed_origin, dispatch
from pubsub.http_gateway.session import GatewaySession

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
_date = lru_cache(maxsize=1)(datetimeToString)


class GatewayRequest(Request):
    """One call.

    :ivar timeout: seconds for each answer that it waits for.
    :ivar origin: that of the page that calls, if it is allowed.
    """

    _log = Logger()
    channel: Any
    content: Any
    args: Any
    timeout = 0.0
    origin: bytes | None = None

    def __init__(self, channel: GatewayChannel, queued: object = False) -> None:
        super().__init__(channel, parsePOSTFormSubmission=False)
        self._connection, self.clock = channel, channel.gateway.clock
        self._work: Deferred[None] | None = None
        self.body = b""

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
            self.check_origin()
            self.timeout = timeout_of(self.parameter(b"timeout"))
            answer = await dispatch(self)
            assert answer is not None, "events end only with an error"
        except HttpError as error:
            return error.answer()
        except CancelledError:
            raise
        except Exception:  # noqa: BLE001 (the peer gets an answer all the same)
            self._log.failure("A call of the HTTP gateway has failed")
            return HttpError(500, "an internal error: see the log of the server").answer()
        return answer

    def check_origin(self) -> None:
        """Set :attr:`origin`.

        :raises HttpError: it is not allowed.
        """
        self.origin = allowed_origin(self.requestHeaders, self._connection.gateway.origins)

    def send_answer(self, answer: HttpAnswer, *, is_last: bool, has_end: bool = True) -> None:
        """Write head and body with one system call. No value of a header has a line break: those
        of requests cannot, and those of replies are checked."""
        status, connection = answer.status, self._connection
        date = _date(int(self.clock.seconds()))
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

    def parameter(self, name: bytes) -> bytes | None:
        """Return a parameter of the query."""
        value: bytes | None = self.args.get(name, (None,))[0]
        return value

    async def session(self) -> GatewaySession:
        """Return a client of the caller's user.

        :raises HttpError: the server refuses it.
        """
        token = self.parameter(b"access_token")
        authorization = self.getHeader(b"Authorization") if token is None else b"Bearer " + token
        prefix = self.args.get(b"inbox_prefix", [b"_INBOX"])[0]
        return await self._connection.session(authorization, prefix, self.timeout)

    async def send_events(self, events: bytes) -> None:
        """Write a part of an answer without an end, and wait until the peer can take more."""
        if not self.startedWriting:
            # nginx would collect events
            headers = [(b"X-Accel-Buffering", b"no")]
            begin = HttpAnswer(200, b"retry: 1000\n\n", headers, b"text/event-stream")
            self.send_answer(begin, is_last=True, has_end=False)
        self._connection.send(events)
        await self._connection.drained()


class GatewayChannel(HTTPChannel):
    """One connection.

    :ivar deadline: when the gateway aborts it.
    :ivar is_blocked: the peer has much output to read.
    """

    requestFactory: Any = GatewayRequest
    transport: Any

    def __init__(self, gateway: HttpGateway) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.gateway = gateway
        self.deadline = inf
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
        self.gateway.connected(self)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End the call and the login."""
        super().connectionLost(reason)  # type: ignore[no-untyped-call]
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

    def lineReceived(self, line: bytes) -> None:
        """Receive a line of the head."""
        if not self._is_refused:
            super().lineReceived(line)  # type: ignore[no-untyped-call]

    def headerReceived(self, line: bytes) -> bool:
        """Receive a header."""
        try:
            return bool(super().headerReceived(line))  # type: ignore[no-untyped-call]
        except ValueError:
            # more digits than Python converts
            self._refuse(HttpError(400, "Content-Length is invalid"))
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
            self._refuse(HttpError(413, f"the body is above max_payload, {most} bytes"))
        return not self._is_refused

    def admits(self, size: int) -> bool:
        """Whether the body may grow to this size; if not, the request is answered."""
        if self._fits(size) and size > _SMALL:
            self._reserve(size)
            if self.gateway.bodies > self.gateway.options.max_pending:
                self._refuse(HttpError(503, "too many large bodies are arriving at once"))
        return not self._is_refused

    def _reserve(self, size: int) -> None:
        self.gateway.bodies += size - self._reserved
        self._reserved = size

    def _refuse(self, error: HttpError) -> None:
        """Answer a request that is incomplete. Closing now would reset the connection, and the peer
        would not see the answer; so its further input is dropped for a while."""
        if self._is_refused:
            return
        self._is_refused, request = True, self.requests[-1]
        request.gotLength(0)
        self._reserve(0)
        self._allow(_LINGER)
        with suppress(HttpError):
            request.check_origin()
        request.send_answer(error.answer(), is_last=True)

    def begin_call(self) -> bool:
        """Note that a request is complete; return False if it was refused."""
        if not self._is_refused:
            self._is_calling, self._pipelined, self.deadline = True, 0, inf
        return not self._is_refused

    def end_call(self) -> None:
        """Wait for the next request."""
        self._is_calling, self._is_idle = False, True
        self._reserve(0)
        self._allow(_IDLE)

    # the login

    async def session(
        self, authorization: bytes | None, prefix: bytes, timeout: float
    ) -> GatewaySession:
        """Return the client of the last call, or a new one if that had other credentials or the
        server has closed it."""
        session = self._session
        if session is not None and session.is_open and self._login == (authorization, prefix):
            return session
        credentials = credentials_of(authorization)
        if session is not None:
            session.close()
        self._login = None
        self._session = session = GatewaySession(
            self.gateway.clock, credentials, subject_of(prefix, "inbox_prefix")
        )
        self.gateway.port.connect(self.transport, session)
        await session.log_in(timeout + self.gateway.options.authorization.timeout)
        self._login = authorization, prefix
        return session

    # output

    def send(self, data: bytes) -> None:
        """Write now; Twisted's ``write`` waits for the next turn, with two more system calls."""
        getattr(self.transport, "write_now", self.transport.write)(data)

    async def drained(self) -> None:
        """Wait until the transport takes more. Meanwhile, messages wait in the server, whose limits
        for slow consumers apply."""
        if not self.is_blocked:
            return
        session, self._drained = self._session, Deferred()
        self._allow(self.gateway.options.write_deadline or _IDLE)
        if session is not None:
            session.transport.pauseProducing()
        await self._drained
        self.deadline = inf
        if session is not None:
            session.transport.resumeProducing()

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
