"""Writes files as nats-server does."""

from __future__ import annotations

import json
import struct
from collections.abc import Iterable
from hashlib import sha256

from pubsub.store_interfaces import StoredMessage
from pubsub.wire.highwayhash import highway_hash
from pubsub.wire.s2 import frames

__all__ = [
    "compressed",
    "make_block",
    "make_index",
    "make_record",
    "meta",
    "meta_sum",
    "number",
    "signed",
    "whole_index",
]


def make_record(message: StoredMessage, stream: str = "S", block: int = 1, flag: int = 0) -> bytes:
    """Encode a record of a file with messages."""
    seq, time, subject, headers, payload = message
    key = sha256(f"{stream}-{block}".encode()).digest()
    place = struct.pack("<QQ", seq | flag, time)
    text = subject + (len(headers).to_bytes(4, "little") + headers if headers else b"") + payload
    size = 30 + len(text)
    head = struct.pack("<I", size | (bool(headers) << 31)) + place
    checksum = highway_hash(key, place + subject + headers + payload)
    return head + struct.pack("<H", len(subject)) + text + checksum


def make_block(messages: Iterable[StoredMessage], stream: str = "S", block: int = 1) -> bytes:
    """Encode a file with messages."""
    return b"".join(make_record(message, stream, block) for message in messages)


def number(value: int) -> bytes:
    """Encode a number as Go's ``PutUvarint`` does."""
    packed = bytearray()
    while value > 0x7F:
        packed.append(value & 0x7F | 0x80)
        value >>= 7
    packed.append(value)
    return bytes(packed)


def signed(value: int) -> bytes:
    """Encode a number as Go's ``PutVarint`` does."""
    return number(value * 2 if value >= 0 else -value * 2 - 1)


def compressed(data: bytes) -> bytes:
    """Compress a file with messages."""
    return b"cmp\x01" + number(len(data)) + frames(data[:-8], first=True, effort=1) + data[-8:]


def make_index(first: int, last: int, deleted: Iterable[int] = ()) -> bytes:
    """Encode the ``.idx`` of a file, as nats-server 2.9 does."""
    gone = list(deleted)
    numbers = number(last - first + 1 - len(gone)) + number(1000)
    places = number(first) + signed(5) + number(last) + signed(6) + number(len(gone))
    return b"\x16\x01" + numbers + places + bytes(8) + b"".join(number(s - first) for s in gone)


def meta_sum(name: str, data: bytes) -> bytes:
    """The checksum of a configuration.

    :param name: that of the stream, or ``STREAM/CONSUMER``.
    """
    return highway_hash(sha256(name.encode()).digest(), data).hex().encode()


def meta(**config: object) -> bytes:
    """The configuration of a stream or consumer."""
    return json.dumps({"Created": "2026-01-02T03:04:05.000000006Z", **config}).encode()


def _encoded(seqs: Iterable[int], version: int) -> bytes:
    """A set of sequences, as nats-server encodes it."""
    size = {1: 4096, 2: 2048}[version]
    nodes: dict[int, int] = {}
    for seq in seqs:
        nodes[seq // size] = nodes.get(seq // size, 0) | 1 << seq % size
    parts = [b"\x16", bytes((version,)), struct.pack("<II", len(nodes), len(set(seqs)))]
    for place, bits in nodes.items():
        parts += [struct.pack("<Q", place * size), bits.to_bytes(size // 8, "little"), b"\1\0"]
    return b"".join(parts)


def whole_index(blocks: Iterable[tuple[int, int, set[int]]], last: int, version: int) -> bytes:
    """``index.db`` of a stream S with one subject."""
    parts = [b"\x0b", bytes((version,)), number(9), number(99), number(1), signed(5)]
    parts += [number(last), signed(6), number(1), number(3), b"s.a", number(9), number(1)]
    blocks = list(blocks)
    parts += [number(1), number(len(blocks))]
    for at, (first, end, gone) in enumerate(blocks, 1):
        parts += [number(at), number(9), number(first), signed(0), number(end), signed(-3)]
        parts += [number(len(gone)), *[b"\0"] * (min(version, 3) - 1)]
        parts += [_encoded(gone, 2)] if gone else []
    data = b"".join([*parts, number(len(blocks)), bytes(8)])
    return data + highway_hash(sha256(b"S").digest(), data)
