"""Turns an HTTP request of the page into a WebSocket."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol, connectionDone

from pubsub.transport.websocket import WebSocketTransport
from pubsub.wire.frames import FrameCodec
from pubsub.wire.upgrade import Request, UpgradeRefused, UpgradeRules, check_request

if TYPE_CHECKING:
    from twisted.internet.interfaces import IPushProducer, IReactorTime
    from twisted.logger import LogLevel
    from twisted.python.failure import Failure

    from pubsub.errors import ClosedState

__all__ = ["BrowserSocket", "event_response", "request_head"]

#: Maximum bytes of a frame. The page cuts long messages into frames of half this size.
_MAX_FRAME = 128 * 1024


class BrowserSocket(Protocol):
    """The connection after the HTTP request.

    :param client: receives the payload of the frames.
    :param clients: contains the client while it is connected.
    """

    transport: Any

    def __init__(
        self, client: Any, acceptance: bytes, clock: IReactorTime, clients: set[Any]
    ) -> None:
        self._client = client
        self._acceptance = acceptance
        self._clock = clock
        self._clients = clients

    def take_over(self, request: Any) -> None:
        """End HTTP on the connection of a request."""
        request.channel.transport.switch_protocol(self)

    def connectionMade(self) -> None:
        """Answer the request, and let the client begin."""
        client, codec = self._client, FrameCodec(_MAX_FRAME, 0)
        self.transport.write(self._acceptance)
        self._frames = WebSocketTransport(
            self.transport, client, codec, self._clock, lambda _: _MAX_FRAME
        )
        self._clients.add(client)
        client.makeConnection(self._frames)

    def dataReceived(self, data: bytes) -> None:
        """Receive frames."""
        self._frames.received(data)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Notify the client."""
        self._clients.discard(self._client)
        self._frames.lost(reason)


class _EventSocket(Protocol):
    """A WebSocket with the methods of an HTTP request that a stream of events uses."""

    transport: Any
    closed_state: ClosedState | None = None

    def __init__(self) -> None:
        self.channel: _EventSocket | None = self
        self._finished: Deferred[None] = Deferred()

    def registerProducer(self, producer: IPushProducer, streaming: bool) -> None:
        """Pause a producer while the browser does not read."""
        self.transport.registerProducer(producer, streaming)

    def write(self, data: bytes) -> None:
        """Send one frame."""
        self.transport.write(data)

    def notifyFinish(self) -> Deferred[None]:
        """Fails when the connection is closed."""
        return self._finished

    def close(self, state: ClosedState) -> None:
        """End the connection after a close frame or an invalid one."""
        self.closed_state = state
        self.transport.loseConnection()

    def log(self, level: LogLevel, text: str) -> None:
        """Log nothing, as for an invalid HTTP request."""

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """The browser has left."""
        self.channel = None
        self._finished.errback(reason)


def event_response(request: Any, clock: IReactorTime) -> Any:
    """Return where to write events: a WebSocket if the page asks for one, or else the request.

    Over HTTP/1.1, the tabs of a browser share six connections, but WebSockets do not count.
    """
    head = request_head(request)
    # Any site can read a WebSocket, and the browser would add the viewer's password. It hides an
    # ordinary response from them.
    if head.first("origin").partition("://")[2] != head.first("host"):
        return request
    try:
        upgrade = check_request(head, UpgradeRules(), clock.seconds())
    except UpgradeRefused:
        return request
    socket = _EventSocket()
    BrowserSocket(socket, upgrade.answer, clock, set()).take_over(request)
    return socket


def request_head(request: Any) -> Request:
    """The method and the headers of an HTTP request."""
    headers = {
        name.decode("latin-1").lower(): [value.decode("latin-1") for value in values]
        for name, values in request.requestHeaders.getAllRawHeaders()
    }
    return Request(request.method.decode("ascii"), "", False, headers)
