"""The HTTP server of the monitoring port.

The server does not reveal its software, stores no request body, and logs requests at ``debug``
only. It uses ``twisted.web.http``, since ``twisted.web.server`` has more features than needed here,
and importing that would take half of the server's start time.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

from twisted.internet.defer import CancelledError, ensureDeferred
from twisted.internet.interfaces import IAddress, IPushProducer, IReactorTime
from twisted.logger import Logger, LogPublisher
from twisted.python.failure import Failure
from twisted.web.http import HTTPChannel, HTTPFactory, Request, datetimeToString
from zope.interface import implementer

from pubsub.monitor.pages import METHOD_NOT_ALLOWED, Answer, Caller, Pages
from pubsub.state.interfaces import IServerState
from pubsub.steps import Slices
from pubsub.values.addresses import host_port
from pubsub.values.http_limits import LONGEST_HEADER_NAME
from pubsub.values.origins import PROXY_HEADERS, is_loopback, names_this_machine

if TYPE_CHECKING:
    from pubsub.monitor.access import HttpUsers
    from pubsub.monitor.profile_pages import ProfilePages
    from pubsub.monitor.stalls import Stall

__all__ = ["MonitorRequest", "MonitorSite", "monitor_site"]

#: Maximum size of a request's body. No page uses a body, but some clients send a small one.
_MAX_BODY_BYTES = 64 * 1024
_TEXT = "text/plain; charset=utf-8"
_UNAUTHORIZED = Answer(
    401,
    [b"Unauthorized\n"],
    _TEXT,
    {"WWW-Authenticate": 'Basic realm="NATS monitoring", charset="UTF-8"'},
)
#: Time limit for idle connections in seconds; long enough for one request per minute.
_IDLE_SECONDS = 75


class MonitorRequest(Request):
    """A request whose body is discarded on arrival."""

    _log = Logger()
    _body_bytes = 0

    def gotLength(self, length: int | None) -> None:
        """Allocate nothing for the body; called when the headers are complete."""
        Request.gotLength(self, 0)

    def handleContentChunk(self, data: bytes) -> None:
        """Discard a part of the body, and close the connection if the body is too long."""
        fits = self._body_bytes <= _MAX_BODY_BYTES
        self._body_bytes += len(data)
        if fits and self._body_bytes > _MAX_BODY_BYTES and self.channel is not None:
            self.channel.loseConnection()

    def process(self) -> None:
        """Answer the request when the page is complete."""
        # The time limit is for receiving the request, not for the answer.
        received = getattr(self.channel.transport, "request_received", None)
        if received is not None:
            received()
        # A page of another site cannot send this header, although the browser of an operator would
        # add the password to its requests.
        operation = self.method == b"POST" and self.getHeader("X-Requested-With") == "dashboard"
        path = unquote(self.path.decode("ascii", "replace"), errors="replace")
        if path == "*":
            # Health checks also use OPTIONS *, which is about the whole server.
            self._send(Answer(200 if self.method == b"OPTIONS" else 400, [], _TEXT))
            return
        # Other pages only read, and ignore the method as in nats-server: HAProxy sends OPTIONS.
        pages = self.channel.site.pages  # type: ignore[attr-defined]
        is_strict = not isinstance(pages, Pages) or path.startswith(pages.dashboard_base)
        if is_strict and self.method not in (b"GET", b"HEAD") and not operation:
            self._send(METHOD_NOT_ALLOWED)
            return
        made = ensureDeferred(self._answer(path, operation))
        self.notifyFinish().addErrback(lambda _: made.cancel())
        made.addErrback(self._failed, path)
        made.addCallback(self._send)
        made.addErrback(lambda reason: reason.trap(CancelledError))

    async def _answer(self, path: str, operation: bool) -> Answer:
        _, _, query = self.uri.partition(b"?")
        site: MonitorSite = self.channel.site  # type: ignore[attr-defined]
        caller = await self._identify(site)
        if caller is None:
            return _UNAUTHORIZED
        pages, users = site.pages, site.users
        if isinstance(pages, Pages) and path == pages.login_path:
            logins = await site.slices.run(pages.logins())
            if site.users is not users:
                caller = await self._identify(site)
            return _UNAUTHORIZED if caller is None else logins.answer(self, caller)
        work = (pages.operate if operation else pages.answer)(path, query, caller)
        answer = await site.slices.run(work)
        if site.users is not users:
            # The answer may be a stream of events, which the reload could not end yet.
            now = await self._identify(site)
            if now is None or (caller.operator and not now.operator):
                return _UNAUTHORIZED
        return answer

    async def _identify(self, site: MonitorSite) -> Caller | None:
        """Return the sender among the current users, which a reload may replace meanwhile."""
        while (users := site.users) is not None:
            caller = await users.identify(self)
            if site.users is users:
                return caller
        return Caller(self.getHeader("Accept") or "", is_stranger=not self._is_local())

    def _is_local(self) -> bool:
        """Whether the sender is a program on this machine, or a page of this port in its browser.

        A browser lets a page read the answer of another origin only if it has sent ``Origin``.
        """
        host, origin = self.getHeader("Host") or "localhost", self.getHeader("Origin")
        # the sidecar of a service mesh connects from loopback to the address of its pod
        ends = self.getClientAddress(), self.getHost()  # type: ignore[no-untyped-call]
        return (
            all(is_loopback(getattr(end, "host", "")) for end in ends)
            and names_this_machine(host)
            and (origin is None or origin.partition("://")[2] == host)
            and not any(map(self.requestHeaders.hasHeader, PROXY_HEADERS))
        )

    def _failed(self, reason: Failure, path: str) -> Answer:
        """The answer if creating the page has failed, without internal details."""
        if reason.check(CancelledError):
            reason.raiseException()
        self._log.failure(
            "Error answering a monitoring request for {path}", failure=reason, path=path
        )
        return Answer(500, [b"Internal Server Error\n"], _TEXT)

    def _send(self, answer: Answer) -> None:
        self.setResponseCode(answer.code)
        headers = {
            "Date": datetimeToString().decode("ascii"),
            "Content-Type": answer.content_type,
            **answer.headers,
        }
        if answer.write is None:
            headers["Content-Length"] = str(sum(map(len, answer.body)))
        if self.getHeader("X-Requested-With") == "dashboard":
            # The browser would hold the answer back from the page, and ask for a password.
            headers.pop("WWW-Authenticate", None)
        for name, value in headers.items():
            self.responseHeaders.setRawHeaders(name, [value])
        if answer.write is not None and self.method != b"HEAD":
            answer.write(self)
            return
        _Body(self, () if self.method == b"HEAD" else answer.body).resumeProducing()


@implementer(IPushProducer)
class _Body:
    """Writes a body as fast as the client reads it, and then ends the response."""

    def __init__(self, request: Any, pieces: Sequence[bytes]) -> None:
        self._request = request
        #: the pieces that are not written yet, the next one last
        self._pieces = list(reversed(pieces))
        self._paused = False
        request.registerProducer(self, True)

    def resumeProducing(self) -> None:
        """Write the next piece, since the transport has room."""
        self._paused = False
        while not self._paused:
            if self._pieces:
                self._request.write(self._pieces.pop())
            else:
                self.stopProducing()
                self._request.unregisterProducer()
                self._request.finish()

    def pauseProducing(self) -> None:
        """Do nothing: a piece is written only when the transport has room."""
        self._paused = True

    def stopProducing(self) -> None:
        """Discard the rest, since the connection is closed."""
        self._paused = True
        self._pieces.clear()


class _MonitorChannel(HTTPChannel):
    #: Twisted logs only that it closes an idle connection, and each browser leaves several.
    _log = Logger(observer=LogPublisher())

    def headerReceived(self, line: bytes) -> bool:
        """Ignore a header with a very long name; no page reads one."""
        if line.find(b":") > LONGEST_HEADER_NAME:
            return True
        return bool(super().headerReceived(line))  # type: ignore[no-untyped-call]


class MonitorSite(HTTPFactory):
    """The factory of the monitoring port.

    :param pages: create the answers.
    :param clock: measures the timeouts, and schedules the steps of long pages.
    :param users: authenticates all requests; ``None`` if everybody may send them.
    """

    _log = Logger()
    protocol: Any = _MonitorChannel

    def __init__(
        self, pages: Pages | ProfilePages, clock: IReactorTime, users: HttpUsers | None = None
    ) -> None:
        super().__init__(timeout=_IDLE_SECONDS, reactor=clock)
        self.pages = pages
        self.users = users
        self.slices = Slices(clock)

    def buildProtocol(self, addr: IAddress | None) -> Any:
        """Serve a new connection."""
        channel: Any = super().buildProtocol(addr)
        channel.requestFactory = MonitorRequest
        channel.site = self
        return channel

    def startFactory(self) -> None:
        """Start nothing: the base class would run a timer for an access log."""

    def stopFactory(self) -> None:
        """Stop the timer that ``/metrics`` may have started."""
        self.pages.stop()

    def log(self, request: Any) -> None:
        """Log one line for each request, at ``debug``."""
        address = request.getClientAddress()
        self._log.debug(
            "monitoring: {client} {method} {uri} {code}",
            client=host_port(getattr(address, "host", ""), getattr(address, "port", 0)),
            method=request.method.decode("ascii", "replace"),
            uri=request.uri.decode("ascii", "backslashreplace"),
            code=request.code,
        )


def monitor_site(
    state: IServerState,
    clock: IReactorTime,
    users: HttpUsers | None = None,
    stalls: Iterable[Stall] = (),
) -> MonitorSite:
    """The site for ``http_port`` or ``https_port`` of the server that ``state`` describes."""
    pages = Pages(state, clock, state.options.http_base_path, stalls)
    return MonitorSite(pages, clock, users)
