"""The S2 stream format, in which nats-server compresses archives and connections between servers.

S2 is an extension of Snappy by the author of github.com/klauspost/compress. A stream consists of
chunks with a type, a length of 3 bytes, and a checksum of the data. Each chunk is compressed for
itself, or not at all. Only the compiled modules compress; the code in Python reads everything, but
writes uncompressed chunks.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from pubsub.runtime.extensions import are_enabled

__all__ = ["COMPRESSES", "LARGEST", "InvalidS2", "S2Reader", "frames", "skippable"]

_COMPRESSED, _PLAIN, _IDENTIFIER = 0x00, 0x01, 0xFF
#: chunk types from here on can be skipped if they are unknown
_SKIPPABLE = 0x80
_BODIES = (b"S2sTwO", b"sNaPpY")
_START = b"\xff\x06\x00\x00S2sTwO"
#: The size of the data in each chunk that is written. Other writers use up to 4 MiB.
_CHUNK = 65536
#: Bytes of a number before its last one: sizes have up to 32 bits.
_LONGEST_NUMBER = 4
#: The maximum size of a chunk after decompression, as in the reference implementation.
LARGEST = 4 * 1024 * 1024


class InvalidS2(ValueError):
    """The data is damaged, or is not an S2 stream."""


def _make_table() -> tuple[int, ...]:
    table = []
    for byte in range(256):
        for _ in range(8):
            byte = byte >> 1 ^ (0x82F63B78 if byte & 1 else 0)
        table.append(byte)
    return tuple(table)


_TABLE = _make_table()


def crc32c(data: bytes) -> int:
    """The CRC-32C of the data."""
    crc, table = 0xFFFFFFFF, _TABLE
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFFFFFF


def _bytes(block: bytes, at: int, size: int) -> bytes:
    """Return a part of the block; raise IndexError if it is cut off."""
    if at + size > len(block):
        raise IndexError
    return block[at : at + size]


def _number(block: bytes, at: int, size: int) -> int:
    return int.from_bytes(_bytes(block, at, size), "little")


def expand(block: bytes, at: int, size: int) -> bytes | None:
    """Decompress the literals and copies of a block, which start at ``at``.

    :param size: the number of bytes that they must have.
    :returns: ``None`` if the block is damaged.
    """
    try:
        found = _expand(block, at, size)
    except IndexError:
        return None
    return bytes(found) if len(found) == size else None


def _expand(block: bytes, at: int, size: int) -> bytearray:
    """Decode literals and copies; raise IndexError if they are damaged."""
    found, offset, end = bytearray(), 0, len(block)
    while at < end and len(found) <= size:
        tag = block[at]
        kind, length = tag & 3, tag >> 2
        if kind == 0:
            more = max(0, length - 59)
            if more:
                length = _number(block, at + 1, more)
            at += 1 + more
            found += _bytes(block, at, length + 1)
            at += length + 1
            continue
        if kind == 1:
            length &= 7
            near = (tag & 0xE0) << 3 | block[at + 1]
            at += 2
            if near:
                offset = near
            elif length >= 5:
                # repeat the last offset; 1 to 3 more bytes contain a greater length
                more = length - 4
                extra = _number(block, at, more)
                length = extra + (4, 1 << 8, 1 << 16)[more - 1]
                at += more
            length += 4
        else:
            width = 2 if kind == 2 else 4
            offset = _number(block, at + 1, width)
            length += 1
            at += 1 + width
        start = len(found) - offset
        if offset == 0 or start < 0 or len(found) + length > size:
            # a copy of data that does not exist
            raise IndexError
        piece = found[start : start + length]
        # a copy may overlap its own output
        found += (piece * (length // len(piece) + 1))[:length] if len(piece) < length else piece
    return found


def chunks(data: bytes, effort: int) -> bytes:
    """Encode data as uncompressed chunks. The compiled version compresses them."""
    parts = []
    for start in range(0, len(data), _CHUNK):
        part = data[start : start + _CHUNK]
        size = len(part) + 4
        parts += [b"\x01" + size.to_bytes(3, "little"), struct.pack("<I", _checksum(part)), part]
    return b"".join(parts)


#: Whether :func:`frames` can compress.
COMPRESSES = False

if are_enabled() and not TYPE_CHECKING:
    try:
        from pubsub.wire.native.s2_blocks import chunks, crc32c, expand

        COMPRESSES = True
    except ImportError:
        # not compiled
        pass


def _checksum(data: bytes) -> int:
    """The masked CRC-32C of the format: rotated and offset, as CRCs of data with CRCs are weak."""
    crc = crc32c(data)
    return ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF


def frames(data: bytes, *, first: bool, effort: int = 0) -> bytes:
    """Encode data as chunks.

    :param first: start with the stream identifier.
    :param effort: how many earlier positions are searched for the longest match with each position:
        1 is fast. 0: do not compress.
    """
    return _START + chunks(data, effort) if first else chunks(data, effort)


def skippable(kind: int, data: bytes) -> bytes:
    """Encode a chunk that readers skip unless they know its type, which is 0x80 to 0xFD."""
    return bytes([kind]) + len(data).to_bytes(3, "little") + data


class S2Reader:
    """Decodes a stream that arrives in pieces of any size.

    It decompresses one chunk at a time, when the next one is requested: the caller has to bound
    what it keeps of them.

    :param known: functions that get the contents of skippable chunks, in parts, by their type.
    :ivar largest: the maximum size of a chunk after decompression. A stranger should not get the
        memory for :data:`LARGEST`.
    """

    def __init__(
        self, largest: int = LARGEST, known: Mapping[int, Callable[[bytes], object]] | None = None
    ) -> None:
        self.largest = largest
        self._buffer = bytearray()
        self._started = False
        self._known = known or {}
        #: the number of bytes to skip, and the function that gets them
        self._skipped = 0
        self._receiver: Callable[[bytes], object] | None = None

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Add data, and yield the contents of the chunks that are complete.

        :raises InvalidS2: the stream is damaged.
        """
        self.add(data)
        while (content := self.read()) is not None:
            yield content

    def add(self, data: bytes) -> None:
        """Add data for :meth:`read`."""
        self._buffer += data

    def read(self) -> bytes | None:
        """Return the content of the next chunk, ``None`` if it is incomplete.

        :raises InvalidS2: the stream is damaged.
        """
        buffer = self._buffer
        while True:
            if self._skipped:
                skipped = min(self._skipped, len(buffer))
                if self._receiver is not None:
                    self._receiver(bytes(buffer[:skipped]))
                del buffer[:skipped]
                self._skipped -= skipped
            if len(buffer) < 4:
                return None
            kind, size = buffer[0], buffer[1] | buffer[2] << 8 | buffer[3] << 16
            if _SKIPPABLE <= kind < _IDENTIFIER and self._started:
                del buffer[:4]
                self._skipped, self._receiver = size, self._known.get(kind)
                continue
            if not self._started and kind != _IDENTIFIER:
                raise InvalidS2("no S2 stream")
            if kind not in (_COMPRESSED, _PLAIN, _IDENTIFIER):
                raise InvalidS2(f"unsupported chunk type {kind}")
            if size > _longest(self.largest):
                raise InvalidS2("a chunk is too large")
            if len(buffer) < 4 + size:
                return None
            chunk = bytes(buffer[4 : 4 + size])
            del buffer[: 4 + size]
            if kind != _IDENTIFIER:
                return self._content(kind, chunk)
            if chunk not in _BODIES:
                raise InvalidS2("no S2 stream")
            self._started = True

    def _content(self, kind: int, chunk: bytes) -> bytes:
        if len(chunk) < 4:
            raise InvalidS2("a chunk is cut off")
        content = _decompress(chunk[4:], self.largest) if kind == _COMPRESSED else chunk[4:]
        if len(content) > self.largest:
            raise InvalidS2("a chunk is too large")
        if _checksum(content) != int.from_bytes(chunk[:4], "little"):
            raise InvalidS2("a chunk has a wrong checksum")
        return content

    @property
    def is_complete(self) -> bool:
        """Whether the data so far ends at the end of a chunk."""
        return not self._buffer and not self._skipped


def _longest(size: int) -> int:
    """The maximum size of a chunk with that much data: compression may add a sixth (Snappy's
    MaxCompressedLength)."""
    return 36 + size + size // 6


def _decompress(block: bytes, largest: int) -> bytes:
    """Decompress a block.

    :raises InvalidS2: the block is damaged.
    """
    size = at = 0
    try:
        while block[at] & 0x80 and at < _LONGEST_NUMBER:
            size |= (block[at] & 0x7F) << 7 * at
            at += 1
        size |= block[at] << 7 * at
        if size > largest:
            raise InvalidS2("a block is too large")
        found = expand(block, at + 1, size)
    except IndexError:
        found = None
    if found is None:
        raise InvalidS2("a block is damaged")
    return found
