"""The keys and values in the database: format 1.

``S`` is the id of a stream, ``C`` that of a consumer; both are 8 random bytes, so that a name which
is used again gets other keys. ``N`` is a sequence in 8 bytes, big-endian.

=========  =====================================================================================
version    the number of the format, in decimal
writes     the number of writes so far, in decimal
s S        a stream: ``[account, name, created]`` in JSON, a line feed, its configuration
t S        its state: first and last sequence, time of the last message, number of messages
i S N      a message in the index: time (8 bytes), size (4 bytes), subject
m S N      its contents: length of the headers (4 bytes), headers, payload
c S C      a consumer: ``[name]`` in JSON, a line feed, its configuration
p S C      its position: last delivery and acknowledgement floor, two numbers each
a S C N    a delivery: 1 if it is pending, consumer sequence, time, count (0 for the first one)
g END      garbage: the value is the first key of a range up to ``END`` that has yet to be deleted
=========  =====================================================================================

Numbers without a size are decimal, and separated by spaces. Except for the first two, each value
begins with the CRC-32 of its key and its other bytes. A start reads everything but ``m``. To delete
an ``i`` of a garbage range includes its ``m``.
"""

from __future__ import annotations

import json
from struct import Struct
from typing import Any
from zlib import crc32

from pubsub.store_interfaces import StoreFailed

__all__ = [
    "CONSUMER",
    "CONTENTS",
    "DELIVERY",
    "GARBAGE",
    "INDEX",
    "INDEX_HEAD",
    "POSITION",
    "STATE",
    "STREAM",
    "VERSION",
    "VERSION_KEY",
    "WRITES_KEY",
    "Corrupt",
    "described",
    "description",
    "end_of",
    "numbered",
    "numbers",
    "sealed",
    "unsealed",
]

VERSION = 1
VERSION_KEY, WRITES_KEY = b"version", b"writes"
STREAM, STATE, INDEX, CONTENTS = b"s", b"t", b"i", b"m"
CONSUMER, POSITION, DELIVERY, GARBAGE = b"c", b"p", b"a", b"g"
INDEX_HEAD = Struct(">QI")

#: The bytes of the longest key, that of garbage which ends with a delivery.
_LONGEST = 27


class Corrupt(StoreFailed):
    """A value is missing, or is not what was written."""


def numbered(prefix: bytes, seq: int) -> bytes:
    """The key for a sequence."""
    return prefix + seq.to_bytes(8, "big")


def end_of(prefix: bytes) -> bytes:
    """A key above all those with a prefix, and below all later ones."""
    return prefix.ljust(_LONGEST - (prefix != GARBAGE), b"\xff")


def sealed(key: bytes, value: bytes) -> bytes:
    """A value with its checksum."""
    return crc32(value, crc32(key)).to_bytes(4, "big") + value


def unsealed(key: bytes, stored: bytes | None) -> bytes:
    """The inverse of :func:`sealed`.

    :raises Corrupt: the value is missing, or has another checksum.
    """
    if stored is None:
        raise Corrupt(f"the key {key.hex()} is missing")
    value = bytes(stored[4:])
    if crc32(value, crc32(key)).to_bytes(4, "big") != stored[:4]:
        raise Corrupt(f"the value of the key {key.hex()} is corrupt")
    return value


def numbers(*values: int) -> bytes:
    """A value that consists of numbers."""
    return b" ".join([b"%d" % each for each in values])


def description(config: bytes, *fields: str | int) -> bytes:
    """The value for a stream or a consumer."""
    return json.dumps(fields).encode() + b"\n" + config


def described(value: bytes) -> tuple[bytes, list[Any]]:
    """The inverse of :func:`description`."""
    fields, _, config = value.partition(b"\n")
    return config, json.loads(fields)
