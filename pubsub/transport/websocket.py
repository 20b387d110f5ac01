"""WebSocket: a transport for the protocol of clients, which sees only the payload of frames.

:class:`UpgradeFactory` accepts connections. Each begins with TLS if that is configured, and then an
HTTP request (:mod:`pubsub.wire.upgrade`). After that, a :class:`WebSocketTransport` is between the
socket and the client's protocol: everything that the router writes in one flush is one frame.

All input is bounded: the time and size of a request, the number of connections without one, and the
size of frames, which is smaller before CONNECT.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from twisted.internet.interfaces import IAddress, IHandshakeListener, IReactorTime
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.logger import LogLevel
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.connection.closing import hang_up
from pubsub.errors import ClosedState
from pubsub.transport.admission import time_lost
from pubsub.transport.layer import READ, TransportLayer
from pubsub.wire.frames import FrameCodec
from pubsub.wire.upgrade import (
    Upgrade,
    UpgradeRefused,
    UpgradeRules,
    check_request,
    read_request,
    too_late,
)

__all__ = ["UpgradeFactory", "UpgradeProtocol", "WebSocketSettings", "WebSocketTransport"]

#: Maximum number of connections without a complete request, whose buffers a stranger can fill. One
#: more replaces the oldest.
MAX_REQUESTS = 4096
_TOO_EARLY = "client sent data before handshake is complete"
#: Seconds for the peer to accept the close frame after an error of its own.
_LINGER = 2.0


@dataclass(frozen=True)
class WebSocketSettings:
    """The parts of a server that its WebSocket listener uses.

    :ivar timeout: seconds for the request.
    :ivar accept: creates the client's protocol, from an accepted request, the peer's address and
        the connection, which knows the details of TLS.
    :ivar refused: called with a log line when a request is refused.
    :ivar max_frame: returns the current maximum size of a frame of a client.
    :ivar max_decompressed: returns the maximum size of a compressed frame after decompression.
    :ivar wall: returns epoch seconds.
    :ivar start_tls: begins TLS for ``(connection, protocol)``; ``None`` without TLS.
    :ivar tls_timeout: seconds for the TLS handshake.
    :ivar allow_handshake: returns whether another TLS handshake may begin now.
    :ivar has_certificate: returns whether the client of a connection has presented one.
    """

    rules: UpgradeRules
    clock: IReactorTime
    timeout: float
    accept: Callable[[Upgrade, Any, Any], Any]
    refused: Callable[[str], None]
    max_frame: Callable[[Any], int]
    max_decompressed: Callable[[], int]
    wall: Callable[[], float] = time.time
    start_tls: Callable[[Any, Any], None] | None = None
    tls_timeout: float = 0.0
    allow_handshake: Callable[[], bool] = lambda: True
    has_certificate: Callable[[Any], bool] = lambda connection: False


class UpgradeFactory(Factory):
    """Accepts the connections of WebSocket clients."""

    noisy = False

    def __init__(self, settings: WebSocketSettings) -> None:
        self.settings = settings
        #: the connections without a complete request, oldest first
        self._waiting: dict[UpgradeProtocol, None] = {}

    def buildProtocol(self, addr: IAddress | None) -> UpgradeProtocol:
        """Create the protocol for one connection."""
        return UpgradeProtocol(self, addr)

    def begun(self, protocol: UpgradeProtocol) -> None:
        """Store a new connection, and drop the oldest if there are too many."""
        if len(self._waiting) >= MAX_REQUESTS:
            next(iter(self._waiting)).drop()
        self._waiting[protocol] = None

    def ended(self, protocol: UpgradeProtocol) -> None:
        """Forget a connection, because its request is complete or it was closed."""
        self._waiting.pop(protocol, None)

    def close(self) -> None:
        """Drop the connections without a complete request."""
        for protocol in list(self._waiting):
            protocol.drop()


@implementer(IHandshakeListener)
class UpgradeProtocol(Protocol):
    """One connection: first TLS and the request, then frames, which the transport receives."""

    transport: Any
    #: see :class:`pubsub.transport.tls_protocol.TlsProtocol`
    speaks_http = True

    def __init__(self, factory: UpgradeFactory, address: Any) -> None:
        self._factory = factory
        self._address = address
        self._received = b""
        self._deadline: Any = None
        self._frames: WebSocketTransport | None = None

    def connectionMade(self) -> None:
        """Start the time limit, and TLS if that is configured."""
        settings = self._factory.settings
        self._factory.begun(self)
        if settings.start_tls is None:
            self._allow(settings.timeout)
        elif settings.allow_handshake():
            self._allow(settings.tls_timeout)
            settings.start_tls(self.transport, self)
        else:
            self.drop()

    def handshakeCompleted(self) -> None:
        """Start the time limit of the request, after TLS."""
        self._allow(self._factory.settings.timeout)

    def _allow(self, seconds: float) -> None:
        """Give the client this time for its next step."""
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self._factory.settings.clock.callLater(seconds, self._too_late)

    def dataReceived(self, data: bytes) -> None:
        """Receive a part of the request, or of the frames."""
        if self._frames is not None:
            self._frames.received(data)
            return
        self._received += data
        settings = self._factory.settings
        try:
            found = read_request(self._received)
            if found is None:
                return
            request, self._received = found
            upgrade = check_request(
                request,
                settings.rules,
                settings.wall(),
                lambda: settings.has_certificate(self.transport),
            )
            if self._received:
                raise UpgradeRefused(_TOO_EARLY, b"", final=True)
        except UpgradeRefused as refusal:
            self._refuse(refusal)
        else:
            self._upgrade(upgrade)

    def _refuse(self, refusal: UpgradeRefused) -> None:
        """Answer a refused request. The client may send another one after the answer, as in
        nats-server. One that is there already closes the connection, since thousands of them in one
        read would delay other clients."""
        peer = f"{getattr(self._address, 'host', '')}:{getattr(self._address, 'port', 0)}"
        self._factory.settings.refused(f"{peer} - websocket handshake error: {refusal.reason}")
        self.transport.write(refusal.answer)
        if refusal.final or self._received:
            hang_up(self.transport)

    def _upgrade(self, upgrade: Upgrade) -> None:
        """Answer the request, and let the client begin."""
        self._request_ended()
        self.transport.write(upgrade.answer)
        settings = self._factory.settings
        client = settings.accept(upgrade, self._address, self.transport)
        limit = settings.max_decompressed() if upgrade.compressed else 0
        codec = FrameCodec(settings.max_frame(client), limit, window_bits=upgrade.window_bits)
        self._frames = WebSocketTransport(
            self.transport, client, codec, settings.clock, settings.max_frame
        )
        client.makeConnection(self._frames)

    def _request_ended(self) -> None:
        self._factory.ended(self)
        deadline, self._deadline = self._deadline, None
        if deadline is not None:
            deadline.cancel()

    def _too_late(self) -> None:
        """Close the connection; with an answer if there is a part of a request, as in Go."""
        self._deadline = None
        if lost := time_lost(self.transport):
            self._allow(lost)
        elif self._received:
            self._refuse(too_late())
        else:
            self.drop()

    def drop(self) -> None:
        """Close a connection without a complete request."""
        self._request_ended()
        self.transport.abortConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Clean up after the connection was closed by either side."""
        self._request_ended()
        frames, self._frames = self._frames, None
        if frames is not None:
            frames.lost(reason)


class WebSocketTransport(TransportLayer):
    """The transport of a client's protocol, above the connection with the frames.

    :param below: the TCP connection, with or without TLS.
    :param client: the client's protocol.
    :param max_frame: returns the current maximum size of a frame of the client.
    """

    def __init__(
        self,
        below: Any,
        client: Any,
        codec: FrameCodec,
        clock: IReactorTime,
        max_frame: Callable[[Any], int],
    ) -> None:
        self._client = client
        self._codec = codec
        self._max_frame = max_frame
        #: answers to PINGs while the socket takes no output; only the last ones are kept
        self._answers = b""
        self._linger: Any = None
        super().__init__(below, client.dataReceived, clock)

    # input

    def add_input(self, data: bytes) -> None:
        """Store bytes from the connection."""
        self._codec.add(data)

    def has_encoded_input(self) -> bool:
        """Whether there are bytes that were not decoded."""
        return self._codec.has_input

    def decode(self, end: float) -> bytes:
        """Decode as many frames as the client takes at once, unless that takes too long."""
        codec, clock = self._codec, self._clock
        codec.limit(self._max_frame(self._client))
        found = [codec.receive()]
        size = len(found[0])
        while codec.has_input and size < READ and clock.seconds() < end:
            payload = codec.receive()
            found.append(payload)
            size += len(payload)
        self._answer(codec.answers())
        return b"".join(found)

    def _answer(self, frames: bytes) -> None:
        if self._full and self._codec.open:
            self._answers = frames or self._answers
        elif frames:
            self._send(frames)

    def input_processed(self) -> None:
        """Close the client after a close frame or an error of the peer; the answer was sent."""
        if self._codec.open or self._payload or self._paused or self.disconnecting:
            return
        failure = self._codec.failure
        if failure:
            self._client.log(LogLevel.error, f"read error: {failure}")
            self._client.close(ClosedState.READ_ERROR)
        else:
            self._client.close(ClosedState.CLIENT_CLOSED)

    # output

    def write(self, data: bytes) -> None:
        """Send ``data`` in one frame."""
        if data and self._codec.open:
            self._send(self._codec.encode(data))

    def output_resumed(self) -> None:
        """Send the answers that were kept, and resume the producer."""
        answers, self._answers = self._answers, b""
        if answers and self._codec.open:
            self._send(answers)
        super().output_resumed()

    # end

    def loseConnection(self) -> None:
        """Send a close frame with the reason, and close the connection."""
        if self.disconnecting:
            return
        self.disconnecting = True
        if self._codec.open:
            self._send(self._codec.close(self._client.closed_state or ClosedState.CLIENT_CLOSED))
        self._below.unregisterProducer()
        hang_up(self._below)

    def abortConnection(self) -> None:
        """Close the connection at once; but let a peer read which error it has made."""
        if self._codec.failure and not self.disconnecting and not self._full:
            self._linger = self._clock.callLater(_LINGER, self._linger_over)
            self.loseConnection()
        else:
            super().abortConnection()

    def _linger_over(self) -> None:
        self._linger = None
        self._below.abortConnection()

    def lost(self, reason: Failure) -> None:
        """Notify the client that the connection is closed."""
        self.ended()
        linger, self._linger = self._linger, None
        if linger is not None:
            linger.cancel()
        self._client.connectionLost(reason)
