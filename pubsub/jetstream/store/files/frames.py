"""The format of encrypted and compressed files.

Such a file consists of *frames*. Each contains the next part of the contents, 64 KiB at most, and
begins with a header of 36 bytes::

    0   4  b"\\x93psf"
    4   1  kind: 1 more frames may be appended to this file later; 2 the file is complete;
           3 an index of the frames before this one (see ``pack``); 4 complete, and compressed
           where that saves space
    5   1  cipher: 0 none, 1 ChaCha20-Poly1305, 2 AES-GCM with 256 bits; plus 16 if compressed
           with zlib
    6   2  0
    8   4  the size of the rest of the frame
    12  4  the size of the contents
    16  4  the offset of the contents in the whole file
    20  12 the nonce, or without a cipher the CRC-32 of the rest of the frame
    32  4  the CRC-32 of the header so far, seeded with that of the file's name

An encrypted frame ends in a tag of 16 bytes, which authenticates the contents and the header. Each
write of a log becomes one frame, or several ones if it is large. So a commit is encrypted as a
whole, and its size is all that a frame reveals.
"""

from __future__ import annotations

import os
import struct
import zlib
from array import array
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

if TYPE_CHECKING:
    from typing import Protocol

    class Aead(Protocol):
        """A cipher of ``cryptography`` that authenticates."""

        def encrypt(
            self, nonce: bytes, data: bytes | bytearray | memoryview, associated_data: bytes
        ) -> bytes:
            """Encrypt data, and append the tag."""

        def decrypt(self, nonce: bytes, data: bytes | memoryview, associated_data: bytes) -> bytes:
            """Check the tag, and decrypt the data."""


__all__ = [
    "AES",
    "CHACHA",
    "COMPLETE",
    "COMPRESSED",
    "GROWING",
    "HEAD",
    "INDEX",
    "MAGIC",
    "PART",
    "PLAIN",
    "FrameHead",
    "Framing",
    "decode_index",
    "encode_index",
    "is_complete",
    "make_aead",
    "parse_head",
]

MAGIC = b"\x93psf"
#: kinds of frames
GROWING, COMPLETE, INDEX, COMPRESSED = 1, 2, 3, 4
#: ciphers
PLAIN, CHACHA, AES = 0, 1, 2
_CIPHER = 15
#: the size of the tag behind encrypted data
_TAG = 16
_COMPRESSED = 16

#: The size of the contents of a frame: one message of a large file costs the decryption of this
#: much, and a smaller one compresses worse.
PART = 65_536
#: The speed is more important than the last percent.
_LEVEL = 1

_fields = struct.Struct("<4sBBHIII12s")
_sum = struct.Struct("<I")
#: the size of a header
HEAD = _fields.size + _sum.size


class FrameHead(NamedTuple):
    """The header of a frame."""

    kind: int
    codec: int
    #: the size of the whole frame
    length: int
    #: the size of its contents
    size: int
    #: the offset of the contents
    offset: int
    nonce: bytes

    @property
    def cipher(self) -> int:
        """The cipher of the contents."""
        return self.codec & _CIPHER

    @property
    def is_newer(self) -> bool:
        """Whether a later version of the format has made the frame."""
        return self.kind > COMPRESSED or self.codec & ~_COMPRESSED > AES


def parse_head(data: bytes, at: int, salt: int) -> FrameHead | None:
    """Decode the header of a frame; ``None`` if there is none, or it is damaged."""
    end = at + _fields.size
    if len(data) < at + HEAD or not data.startswith(MAGIC, at):
        return None
    if crc32(memoryview(data)[at:end], salt) != _sum.unpack_from(data, end)[0]:
        return None
    _, kind, codec, _, stored, size, offset, nonce = _fields.unpack_from(data, at)
    return FrameHead(kind, codec, HEAD + stored, size, offset, nonce)


def encode_index(places: array[int]) -> bytes:
    """Encode the places of all frames, and the end of the last one."""
    return struct.pack(f"<{len(places)}I", *places)


def decode_index(data: bytes) -> array[int]:
    """Decode what ``encode_index`` has encoded."""
    return array("I", struct.unpack(f"<{len(data) // 4}I", data))


def is_complete(start: bytes) -> bool:
    """Whether a file that begins with these bytes consists of frames, and never grows."""
    return start.startswith(MAGIC) and start[4:5] in (bytes([COMPLETE]), bytes([COMPRESSED]))


def make_aead(cipher: int, secret: bytes) -> Aead:
    """Create a cipher with a key of 32 bytes."""
    # this is the only part of the store that needs the library
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

    made: Aead = AESGCM(secret) if cipher == AES else ChaCha20Poly1305(secret)
    return made


class Framing:
    """Encodes and decodes the frames of one file.

    :param salt: the CRC-32 of the file's name.
    :param secret: the key of the file; ``b""`` without encryption.
    :param cipher: the cipher for new frames. Existing ones may have another one.
    :ivar accepts_plain: whether frames without a cipher are valid. Anybody can make those.
    """

    def __init__(self, salt: int, secret: bytes = b"", cipher: int = PLAIN) -> None:
        self.salt = salt
        self.cipher = cipher
        self.accepts_plain = not secret
        self._secret = secret
        self._aeads: dict[int, Aead] = {}

    def _aead(self, cipher: int) -> Aead:
        found = self._aeads.get(cipher)
        if found is None:
            found = self._aeads[cipher] = make_aead(cipher, self._secret)
        return found

    def encode(
        self,
        data: bytes | bytearray | memoryview,
        offset: int,
        kind: int = GROWING,
        *,
        compress: bool = False,
    ) -> bytes:
        """Encode one frame."""
        size, codec = len(data), self.cipher
        if compress:
            smaller = zlib.compress(data, _LEVEL)
            if len(smaller) < size:
                data, codec = smaller, codec | _COMPRESSED
        return self._encode(data, size, offset, kind, codec)

    def encode_like(self, old: bytes, data: bytes | bytearray) -> bytes | None:
        """Encode a frame of the same length that replaces another one; ``None`` if impossible.

        :param data: the new contents, as long as the old ones.
        """
        head = parse_head(old, 0, self.salt)
        if head is None:
            return None
        if head.codec & _COMPRESSED:
            room = head.length - HEAD - (_TAG if head.codec & _CIPHER else 0)
            smaller = zlib.compress(data, 9)
            if len(smaller) > room:
                return None
            # the decoder ignores what follows the compressed data
            data = smaller.ljust(room, b"\0")
        return self._encode(data, head.size, head.offset, head.kind, head.codec)

    def _encode(
        self, data: bytes | bytearray | memoryview, size: int, offset: int, kind: int, codec: int
    ) -> bytes:
        """Encode a frame.

        :param data: the contents, already compressed.
        """
        cipher = codec & _CIPHER
        if cipher:
            nonce, stored = os.urandom(12), len(data) + _TAG
        else:
            nonce, stored = _sum.pack(crc32(data)).ljust(12, b"\0"), len(data)
        head = _fields.pack(MAGIC, kind, codec, 0, stored, size, offset, nonce)
        if cipher:
            data = self._aead(cipher).encrypt(nonce, data, head)
        return b"".join((head, _sum.pack(crc32(head, self.salt)), data))

    def encode_all(
        self, data: bytes | bytearray, offset: int, kind: int = GROWING, *, compress: bool = False
    ) -> Iterator[tuple[int, bytes]]:
        """Encode data as frames; yield them with the offsets of their contents."""
        view = memoryview(data)
        for start in range(0, len(data), PART):
            at = offset + start
            yield at, self.encode(view[start : start + PART], at, kind, compress=compress)

    def decode(self, frame: bytes, offset: int) -> bytes | None:
        """Decode a frame with contents at this offset; ``None`` if it is damaged."""
        head = parse_head(frame, 0, self.salt)
        if head is None or head.length != len(frame) or head.offset != offset:
            return None
        data: bytes | memoryview = memoryview(frame)[HEAD:]
        cipher = head.codec & _CIPHER
        if cipher:
            data = self._decrypt(cipher, head.nonce, data, frame[: _fields.size])
        elif not self.accepts_plain or crc32(data) != _sum.unpack_from(head.nonce)[0]:
            return None
        found = _decompress(data, head.size) if head.codec & _COMPRESSED else bytes(data)
        return found if len(found) == head.size else None

    def _decrypt(self, cipher: int, nonce: bytes, data: bytes | memoryview, head: bytes) -> bytes:
        if not self._secret:
            return b""
        from cryptography.exceptions import InvalidTag

        try:
            return self._aead(cipher).decrypt(nonce, data, head)
        except InvalidTag:
            return b""


def _decompress(data: bytes | memoryview, size: int) -> bytes:
    """Decompress up to one byte more than ``size``; return ``b""`` if that is not possible."""
    try:
        return zlib.decompressobj().decompress(data, size + 1)
    except zlib.error:
        return b""
