"""nats-server's files with messages: ``msgs/N.blk``.

Such a file consists of records. Numbers are little-endian::

    0   4  the length of the record; the highest bit is set if there are headers
    4   8  the sequence; the highest bit is set if the message was erased, and the next one if an
           earlier message was deleted, whose sequence this is (since nats-server 2.10)
    12  8  the time, nanoseconds since 1970
    20  2  the length of the subject
    ..     subject, the length of the headers (4, only if there are any), headers, payload
    ..  8  the HighwayHash of the sequence, the time, and all texts

In a compressed file, these bytes follow: ``cmp``, 1, the size of the records, and the records in
the S2 format, except for the last 8 bytes, which are not compressed.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator
from hashlib import sha256

from pubsub.jetstream.backups.bounds import Bounds, check_size
from pubsub.jetstream.natsfiles.numbers import Numbers
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.highwayhash import highway_hash
from pubsub.wire.s2 import InvalidS2, S2Reader

__all__ = ["DELETED", "ERASED", "LARGEST", "Damaged", "decompress", "read_block"]

#: Called with the offset of damage, and the sequence of the message before it.
Damaged = Callable[[int, int], object]

_HEADERS = 1 << 31
#: bits of the sequence
ERASED, DELETED = 1 << 63, 1 << 62
_fields = struct.Struct("<IQQH")
_length = struct.Struct("<I")
_CHECKSUM = 8
_SMALLEST = _fields.size + _CHECKSUM
#: The maximum size of a record. nats-server regards larger ones as damaged.
LARGEST = 32 * 1024 * 1024
_COMPRESSED = b"cmp\x01"
#: An S2 stream begins with these bytes. They distinguish it from a record with 24,145,251 bytes.
_S2 = b"\xff\x06\x00\x00S2sTwO"
#: the maximum size of everything up to there
_LONGEST_HEAD = 24
#: The bytes to hash in search of records behind damage, for each byte of the file and besides. Text
#: that looks like the start of long records everywhere would take hours.
_SEARCH, _LEAST_SEARCH = 16, 256 * 1024 * 1024


def decompress(data: bytes, bounds: Bounds | None = None) -> tuple[bytes, bool]:
    """Return the records in a file, and whether they are complete.

    :raises InvalidArchive: they are too large.
    """
    if not data.startswith(_COMPRESSED):
        return data, True
    start = data.find(_S2, 0, _LONGEST_HEAD)
    if start < 0:
        return data, True
    size = Numbers(data, len(_COMPRESSED)).unsigned()
    bounds = bounds or Bounds()
    check_size("a message file", size, bounds.file)
    bounds.expand(size)
    found = bytearray()
    reader = S2Reader()
    try:
        for part in reader.feed(data[start:-_CHECKSUM]):
            found += part
            if len(found) > size:
                bounds.expand(len(found) - size)
                del found[size:]
                return bytes(found), False
    except InvalidS2:
        return bytes(found), False
    found += data[-_CHECKSUM:]
    return bytes(found), len(found) == size and reader.is_complete


def read_block(
    stream: str, number: int, data: bytes, damaged: Damaged
) -> Iterator[tuple[int, StoredMessage]]:
    """Yield the records of a file: a flag, and the message.

    The flag is ``ERASED`` or ``DELETED`` if only the sequence and the time matter; otherwise 0.

    :param stream: the name of the stream.
    :param number: the number in the name of the file.
    :param data: all records, from :func:`decompress`.
    :param damaged: called at damage; if it raises no error, reading continues behind the damage.
    """
    key = sha256(f"{stream}-{number}".encode()).digest()
    at = last = 0
    effort = _LEAST_SEARCH + _SEARCH * len(data)
    while at < len(data):
        size = _size_of(data, at, key)
        if not size:
            damaged(at, last)
            at, effort = _next_record(data, at + 1, key, effort - _claimed(data, at))
            if at < 0:
                return
            continue
        flag, message = _read_record(data, at, at + size - _CHECKSUM)
        last = message.seq or last
        yield flag, message
        at += size


def _size_of(data: bytes, at: int, key: bytes) -> int:
    """The size of the record at an offset; 0 if there is none, or it is damaged."""
    if len(data) - at < _SMALLEST:
        return 0
    length, _, _, subject = _fields.unpack_from(data, at)
    size: int = length & ~_HEADERS
    text = at + _fields.size
    # after the subject, the length of the headers is not part of the hashed text
    rest = text + subject + (_length.size if length & _HEADERS else 0)
    end = at + size - _CHECKSUM
    if size > LARGEST or rest > end or end + _CHECKSUM > len(data):
        return 0
    hashed = data[at + 4 : at + 20] + data[text : text + subject] + data[rest:end]
    return size if highway_hash(key, hashed) == data[end : end + _CHECKSUM] else 0


def _read_record(data: bytes, at: int, end: int) -> tuple[int, StoredMessage]:
    """Decode an undamaged record, whose texts end at ``end``."""
    length, seq, time, size = _fields.unpack_from(data, at)
    flag = seq & (ERASED | DELETED)
    if flag or not seq:
        return flag or ERASED, StoredMessage(seq & ~flag, time, b"", b"", b"")
    text = at + _fields.size
    headers = payload = text + size
    if length & _HEADERS:
        headers += _length.size
        payload = min(headers + _length.unpack_from(data, headers - _length.size)[0], end)
    texts = data[text : text + size], data[headers:payload], data[payload:end]
    return 0, StoredMessage(seq, time, *texts)


#: Matches the possible start of a record: a length below 64 MiB, and a sequence below 2**48, with
#: any flags. The lookahead also finds overlapping candidates.
_candidate = re.compile(rb"(?s)(?=...[\x00-\x03\x80-\x83].{6}\x00[\x00\x40\x80])")


def _claimed(data: bytes, at: int) -> int:
    """The effort to check whether there is a record at an offset, in bytes."""
    size = int.from_bytes(data[at : at + _length.size], "little") & ~_HEADERS
    return (size if size <= min(LARGEST, len(data) - at) else 0) + _SEARCH // 2


def _next_record(data: bytes, at: int, key: bytes, effort: int) -> tuple[int, int]:
    """The offset of the first undamaged record from an offset on, -1 if none is found with this
    effort; and the effort that is left."""
    for found in _candidate.finditer(data, at):
        if effort < 0:
            break
        if _size_of(data, found.start(), key):
            return found.start(), effort
        effort -= _claimed(data, found.start())
    return -1, effort
