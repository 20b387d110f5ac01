"""The bytes of the Raft log.

A *write* is what one sync makes durable. Writes are numbered, and each fills whole sectors of one
file. A sector has 504 bytes of the write, and then a *stamp* that the write's number determines.
A disk writes a sector completely or not at all, so the stamps tell which sectors have arrived,
whatever a recycled file contained before. Without the stamps, a write consists of::

    header    its number, the sizes of the next two parts, the CRC-32 of the records, and its own
    records   states of groups, and entries without their bodies
    bodies    each has its CRC-32 in its record, so it can be read and erased alone

The *head* is a file of its own. It tells which writes must exist, and has the same sector twice.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import NamedTuple
from zlib import crc32

from pubsub.consensus.interfaces import LogFailed
from pubsub.wire.sectors import fill_sectors

VERSION = 1
#: the smallest sector of any disk
SECTOR = 512
_STAMP = 8
#: the bytes of a write in each sector
ROOM = SECTOR - _STAMP

#: The first byte of a record. BEGIN is a STATE that forgets the entries; an ENTRY replaces those
#: from its index on, and a COPY only its original. SEALED is added if the body is encrypted.
STATE, BEGIN, REMOVE, ENTRY, COPY, SEALED = 1, 2, 3, 4, 5, 128
#: type, group, replica, term, vote, commit index, index and term before the entries, restoring
state_record = struct.Struct("<BQQQQQQQ?")
#: type, group, index, term, kind, size of the data that follows, size and CRC-32 of the body
entry_record = struct.Struct("<BQQQBIII")

_header = struct.Struct("<QIII")
_sum = struct.Struct("<I")
HEADER_SIZE = _header.size + _sum.size
_contents = struct.Struct(f"{ROOM}s{_STAMP}x")
_stamps = struct.Struct(f"<{ROOM}xQ")

#: Spreads a number over all bits of its stamp; odd, so that the number can be found again.
_SPREAD = 0x9E3779B97F4A7C15
_GATHER = pow(_SPREAD, -1, 2**64)
#: A stamp with so many wrong bits is still recognized. Other bytes are that close once in 2**32.
_WRONG_BITS = 8
#: more writes than any file has
_LATER = 2**24


def sectors(size: int) -> int:
    """The bytes that so many bytes of a write occupy in a file."""
    return -(-size // ROOM) * SECTOR


def _stamp(identity: int, number: int) -> int:
    return (number * _SPREAD + identity) % 2**64


def encode_write(
    identity: int, number: int, records: bytes, bodies: Sequence[bytes | memoryview], size: int
) -> bytes:
    """Encode a write whose bodies have ``size`` bytes in all."""
    header = _header.pack(number, len(records), size, crc32(records))
    checksum = _sum.pack(crc32(header, identity & 0xFFFFFFFF))
    stamp = _stamp(identity, number).to_bytes(_STAMP, "little")
    return fill_sectors((header, checksum, records, *bodies), ROOM, stamp)


def without_stamps(data: bytes | memoryview) -> bytes:
    """The contents of the whole sectors in the data."""
    whole = memoryview(data)[: len(data) // SECTOR * SECTOR]
    return b"".join(chain.from_iterable(_contents.iter_unpack(whole)))


def span(at: int, size: int) -> tuple[int, int]:
    """The start and end of the sectors that contain a part of the contents of a file."""
    return at // ROOM * SECTOR, sectors(at + size)


def blank(data: bytearray, at: int, size: int) -> None:
    """Replace a part of the contents of sectors by zeros, and keep their stamps."""
    while size:
        sector, offset = divmod(at, ROOM)
        start, length = sector * SECTOR + offset, min(size, ROOM - offset)
        data[start : start + length] = bytes(length)
        at, size = at + length, size - length


class WriteHeader(NamedTuple):
    """The beginning of a write."""

    number: int
    records_size: int
    bodies_size: int
    checksum: int

    @property
    def length(self) -> int:
        """The bytes of the write in its file."""
        return sectors(HEADER_SIZE + self.records_size + self.bodies_size)


def parse_header(identity: int, data: bytes, at: int = 0) -> WriteHeader | None:
    """Decode the header of a write; ``None`` if there is none."""
    end = at + _header.size
    if data[end : end + _sum.size] != _sum.pack(crc32(data[at:end], identity & 0xFFFFFFFF)):
        return None
    return WriteHeader(*_header.unpack_from(data, at))


def _stamps_of(data: bytes) -> Iterator[int]:
    return chain.from_iterable(_stamps.iter_unpack(data[: len(data) // SECTOR * SECTOR]))


def arrived(identity: int, number: int, data: bytes) -> list[bool]:
    """For each whole sector of the data, whether it belongs to a write."""
    stamp = _stamp(identity, number)
    return [(each ^ stamp).bit_count() <= _WRONG_BITS for each in _stamps_of(data)]


def has_later(identity: int, number: int, data: bytes) -> bool:
    """Whether a sector belongs to a write after this one."""
    return any(
        number < (each - identity) * _GATHER % 2**64 < number + _LATER for each in _stamps_of(data)
    )


_MAGIC = b"pubsub raft %d\n" % VERSION
_FORMAT = re.compile(rb"pubsub raft ([0-9]{1,9})\n")
_head = struct.Struct("<QQQQQQ?")
_HEAD_END = len(_MAGIC) + _head.size
HEAD_SIZE = 2 * SECTOR


class LogHead(NamedTuple):
    """What the files of the log must contain. Later heads compare as greater.

    :ivar active_first: the number of the first write of the active file.
    :ivar synced: the number of a write that was durable when this head was written.
    :ivar first: the number of the first write that is needed.
    :ivar active: the name of the file that gets the writes, as a number.
    :ivar is_sealed: whether no file has a body without encryption.
    """

    identity: int
    active_first: int
    synced: int
    first: int
    active: int
    active_size: int
    is_sealed: bool

    def after_write(self) -> LogHead:
        """The head when one more write is durable."""
        # The constructor of a named tuple is Python code.
        return tuple.__new__(LogHead, (*self[:2], self.synced + 1, *self[3:]))

    def encode(self) -> bytes:
        """The whole file."""
        data = _MAGIC + _head.pack(*self)
        return (data + _sum.pack(crc32(data))).ljust(SECTOR, b"\0") * 2


def parse_head(data: bytes, path: str) -> LogHead | None:
    """Decode the later copy of the head; ``None`` if both are damaged.

    :raises LogFailed: it has a newer format.
    """
    heads = [
        LogHead(*_head.unpack_from(copy, len(_MAGIC)))
        for copy in (data[:SECTOR], data[SECTOR:])
        if copy.startswith(_MAGIC)
        and copy[_HEAD_END : _HEAD_END + _sum.size] == _sum.pack(crc32(copy[:_HEAD_END]))
    ]
    named = _FORMAT.match(data)
    # beside a valid copy, another version is a flipped bit
    if not heads and named and int(named[1]) > VERSION:
        raise LogFailed(
            f"{path} was written by a newer version of pubsub"
            f" (format of the Raft log: {int(named[1])})"
        )
    return max(heads, default=None)
