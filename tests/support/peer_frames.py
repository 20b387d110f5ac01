"""Frames of a WebSocket client, made and read by hand, as a second opinion about the library."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pubsub.wire.frames import FrameCodec

KEY = b"dGhlIHNhbXBsZSBub25jZQ=="
#: the answer to that key in RFC 6455, section 1.3
ACCEPT = b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
REQUEST = (
    b"GET / HTTP/1.1\r\nHost: localhost:8080\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: " + KEY + b"\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
ACCEPTED = (
    b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Accept: " + ACCEPT + b"\r\n\r\n"
)
TEXT, BINARY, CLOSE, PING, PONG = 0x81, 0x82, 0x88, 0x89, 0x8A
COMPRESSED = 0xC2


def masked(payload: bytes, first: int = BINARY, mask: bytes = b"\x01\x02\x03\x04") -> bytes:
    """Return a frame of a client; ``first`` is its first byte, with the opcode."""
    size = len(payload)
    if size < 126:
        length = bytes([0x80 | size])
    elif size < 65536:
        length = b"\xfe" + size.to_bytes(2, "big")
    else:
        length = b"\xff" + size.to_bytes(8, "big")
    hidden = bytes(byte ^ mask[place & 3] for place, byte in enumerate(payload))
    return bytes([first]) + length + mask + hidden


class Frame(NamedTuple):
    """A frame of the server."""

    first: int
    payload: bytes


def frames(data: bytes) -> Iterator[Frame]:
    """Read the frames of a server, which must be complete."""
    while data:
        size, start = data[1], 2
        if size == 126:
            size, start = int.from_bytes(data[2:4], "big"), 4
        elif size == 127:
            size, start = int.from_bytes(data[2:10], "big"), 10
        assert len(data) >= start + size, "the last frame is incomplete"
        yield Frame(data[0], data[start : start + size])
        data = data[start + size :]


def received(codec: FrameCodec, data: bytes) -> bytes:
    """Let a codec process all of ``data``, and return the payload."""
    codec.add(data)
    payload = b""
    while codec.has_input:
        payload += codec.receive()
    return payload
