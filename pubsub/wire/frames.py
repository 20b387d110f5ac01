"""WebSocket frames, by the library ``websockets``, which has no I/O.

The library needs several microseconds for a frame, so
:class:`pubsub.wire.frame_reader.FrameReader` reads the messages of the peer. Import this module
only if a listener for WebSocket is configured, since the library is optional.
"""

from __future__ import annotations

import logging
import struct
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from websockets.extensions.permessage_deflate import PerMessageDeflate
from websockets.frames import Frame, Opcode
from websockets.protocol import Protocol, Side, State

from pubsub.errors import ClosedState
from pubsub.runtime.extensions import are_enabled
from pubsub.wire.frame_reader import FrameReader
from pubsub.wire.upgrade import MAX_WINDOW_BITS

if are_enabled() and not TYPE_CHECKING:
    # otherwise it is not compiled
    with suppress(ImportError):
        from pubsub.wire.native.frame_reader import FrameReader

__all__ = ["LARGEST_FRAME", "MAX_COMPRESSED", "SILENT", "FrameCodec", "close_status"]

#: Maximum bytes of a frame from any peer. nats-server has this limit for compressed messages. A
#: frame is buffered until it is complete.
LARGEST_FRAME = 64 * 1024 * 1024
#: Frames with more bytes are sent without compression: compressing this many takes 3 ms, for which
#: all other clients wait.
MAX_COMPRESSED = 128 * 1024
#: Frames with fewer bytes are sent without compression, as in nats-server.
_MIN_COMPRESSED = 65
#: the fastest level, as in nats-server
_SETTINGS = {"level": 1}
_MAX_REASON = 123

_NORMAL, _GOING_AWAY, _PROTOCOL_ERROR, _POLICY, _TOO_BIG, _INTERNAL = (
    1000, 1001, 1002, 1008, 1009, 1011,
)  # fmt: skip

#: nats-server's wsEnqueueCloseMessage
_STATUS = {
    ClosedState.CLIENT_CLOSED: _NORMAL,
    ClosedState.AUTHENTICATION_TIMEOUT: _POLICY,
    ClosedState.AUTHENTICATION_VIOLATION: _POLICY,
    ClosedState.SLOW_CONSUMER_PENDING_BYTES: _POLICY,
    ClosedState.SLOW_CONSUMER_WRITE_DEADLINE: _POLICY,
    ClosedState.MAX_ACCOUNT_CONNECTIONS_EXCEEDED: _POLICY,
    ClosedState.MAX_CONNECTIONS_EXCEEDED: _POLICY,
    ClosedState.MAX_CONTROL_LINE_EXCEEDED: _POLICY,
    ClosedState.MAX_SUBSCRIPTIONS_EXCEEDED: _POLICY,
    ClosedState.MISSING_ACCOUNT: _POLICY,
    ClosedState.AUTHENTICATION_EXPIRED: _POLICY,
    ClosedState.REVOCATION: _POLICY,
    ClosedState.PARSE_ERROR: _PROTOCOL_ERROR,
    ClosedState.PROTOCOL_VIOLATION: _PROTOCOL_ERROR,
    ClosedState.BAD_CLIENT_PROTOCOL_VERSION: _PROTOCOL_ERROR,
    ClosedState.MAX_PAYLOAD_EXCEEDED: _TOO_BIG,
    ClosedState.WRITE_ERROR: _GOING_AWAY,
    ClosedState.READ_ERROR: _GOING_AWAY,
    ClosedState.STALE_CONNECTION: _GOING_AWAY,
    ClosedState.SERVER_SHUTDOWN: _GOING_AWAY,
}

#: A logger for the library, which would log each frame if the root logger were at debug level.
SILENT = logging.Logger("pubsub.websocket", logging.CRITICAL + 1)


def close_status(state: ClosedState) -> int:
    """The status of the close frame for a reason."""
    return _STATUS.get(state, _INTERNAL)


class _Deflate(PerMessageDeflate):
    """Compression without context takeover, which would need 300 KB for each connection.

    :param max_size: of a decompressed frame.
    :param window_bits: the window for the output.
    """

    def __init__(self, max_size: int, window_bits: int) -> None:
        super().__init__(True, True, MAX_WINDOW_BITS, window_bits, _SETTINGS)
        self._max_size = max_size

    def decode(self, frame: Frame, *, max_size: int | None = None) -> Frame:
        """Decompress a frame; one that would become too large is an error."""
        return super().decode(frame, max_size=self._max_size)

    def encode(self, frame: Frame) -> Frame:
        """Compress a frame if its size is suitable."""
        suitable = _MIN_COMPRESSED <= len(frame.data) <= MAX_COMPRESSED
        return super().encode(frame) if suitable else frame


class _Server(Protocol):
    """The library's protocol on the side of a server."""

    def recv_frame(self, frame: Frame) -> None:
        """Process a frame. A close frame may come within a message, as for nats-server."""
        if frame.opcode is Opcode.CLOSE:
            self.current_size = None
        super().recv_frame(frame)


def _binary_header(size: int) -> bytes:
    """The header of a frame without a mask."""
    if size < 126:
        return bytes((0x82, size))
    if size < 65536:
        return struct.pack("!BBH", 0x82, 126, size)
    return struct.pack("!BBQ", 0x82, 127, size)


class FrameCodec:
    """One side of a connection after the HTTP request.

    :param max_frame: maximum bytes of a frame; a message may have any number of them.
    :param max_decompressed: maximum bytes of a compressed frame after decompression; 0 if
        compression was not agreed on.
    :param protocol: the side that has sent the request, ``None`` for the server's side.
    :param window_bits: the binary logarithm of the window with which the output is compressed.
    """

    def __init__(
        self,
        max_frame: int,
        max_decompressed: int = 0,
        protocol: Protocol | None = None,
        window_bits: int = MAX_WINDOW_BITS,
    ) -> None:
        self._protocol = protocol or _Server(
            Side.SERVER, state=State.OPEN, max_size=(None, max_frame), logger=SILENT
        )
        if max_decompressed:
            self._protocol.extensions = [_Deflate(max_decompressed, window_bits)]
        self._reader = FrameReader(self._protocol.side is Side.SERVER)
        self._max_frame = max_frame
        #: whether the output needs neither masks nor compression
        self._is_plain = self._protocol.side is Side.SERVER and not self._protocol.extensions
        #: the unread input begins at this position
        self._input = b""
        self._position = 0

    @property
    def open(self) -> bool:
        """Whether neither side has sent a close frame."""
        return self._protocol.state is State.OPEN

    @property
    def failure(self) -> str:
        """The error of the peer, ``""`` without one."""
        error = self._protocol.parser_exc
        return "" if error is None else str(error)

    def limit(self, max_frame: int) -> None:
        """Change the maximum size of a frame, from the next one on."""
        self._max_frame = self._protocol.max_fragment_size = max_frame

    def add(self, data: bytes) -> None:
        """Store input for :meth:`receive`."""
        self._input = self._input[self._position :] + data
        self._position = 0

    @property
    def has_input(self) -> bool:
        """Whether :meth:`receive` can continue."""
        return bool(self._input) and self.open

    def receive(self) -> bytes:
        """Process a part of the input that takes a few milliseconds at most.

        Afterwards, :meth:`answers` returns the frames to send because of the input.

        :returns: the payload of all messages in one piece.
        """
        data = self._input
        payload, others, position = self._reader.read(data, self._position, self._max_frame)
        if position == len(data):
            # an idle connection should not occupy the memory
            self._input, position = b"", 0
        self._position = position
        return payload + self._process(others) if others else payload

    def _process(self, frames: bytes) -> bytes:
        """Process frames that are not whole messages; return their payload.

        :param frames: they can be incomplete.
        """
        protocol = self._protocol
        protocol.receive_data(frames)
        events: list[Any] = protocol.events_received()
        return b"".join([each.data for each in events if each.opcode < Opcode.CLOSE])

    def answers(self) -> bytes:
        """Return the frames that answer PING and close frames, and those for errors."""
        return b"".join(self._protocol.data_to_send())

    def encode(self, data: bytes) -> bytes:
        """Return a frame with ``data``."""
        if self._is_plain:
            # the library needs several times as long
            return _binary_header(len(data)) + data
        self._protocol.send_binary(data)
        return b"".join(self._protocol.data_to_send())

    def close(self, state: ClosedState) -> bytes:
        """Return the close frame for a reason."""
        self._protocol.send_close(close_status(state), state.value[:_MAX_REASON])
        return b"".join(self._protocol.data_to_send())
