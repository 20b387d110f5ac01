"""The format of a stream's log.

A log consists of segments. A segment is a file that begins with a header of 48 bytes::

    0   8  b"pubsub\\r\\n"
    8   2  version of the format: 1; 2 for a joined segment that has an entry for its end;
           3 if the number at 28 needs more than 32 bits
    10  2  checksum: 1 is the CRC-32 of zlib; in version 3, the upper 16 bits of the number at 28
    12  4  the CRC-32 of the other 44 bytes
    16  8  the id of the stream, which is never used for another stream
    24  4  the number of the segment, its lower 32 bits; the name of the file has all
    28  4  the number of the last segment that this one replaces; the same as the number above
           unless several segments were joined
    32  8  the number of its first entry
    40  8  the number of the entry after its last one; 0 if the segment was not joined, and so
           still has all its entries

Entries follow, one record each. Numbers are little-endian::

    0   4  length of the record
    4   4  CRC-32 of everything after this field, seeded with that of the id of the stream: so a
           payload that contains the bytes of an entry is not mistaken for one
    8   1  kind
    9   1  flags: 1 there are headers; 2 all before this entry was on disk when it was written;
           4 a checkpoint begins; 8 it ends
    10  2  length of the subject
    12  4  number of the entry, its lower 32 bits
    16  8  sequence
    24  8  time, nanoseconds since 1970
    32  4  length of the headers; only if there are any
    ..     subject, headers, payload

A message has 32 bytes more than its text, or 36 with headers. Entries that are not messages use the
fields as described at the constants of their kinds.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from pubsub.jetstream.extensions import COMPILED
from pubsub.wire.crc32 import crc32 as crc32_of_group

__all__ = [
    "Header",
    "Record",
    "add_record",
    "make_header",
    "pack_ranges",
    "parse_header",
    "read_record",
    "undamaged",
]

MAGIC = b"pubsub\r\n"
VERSION = 1
JOINED = 2
WIDE = NEWEST = 3
CRC32 = 1

#: A message.
MESSAGE = 1
#: Sequences without messages; ``sequence`` is the last one. ``time`` is that of an erased message.
SKIPPED = 2
#: Removed messages; the payload contains pairs of sequences: first, last.
REMOVED = 3
#: Like REMOVED, but the bytes of the messages have to be overwritten, too.
ERASED = 4
#: All messages below ``sequence`` were removed.
FLOOR = 5
#: The stream: name, account (in the headers), creation time, last sequence; the payload contains
#: the first sequence, the time of the last message, and the configuration.
STREAM = 6
#: A consumer: name and configuration. It is a new consumer if there is none with this name.
CONSUMER = 7
#: The consumer with this name was deleted.
CONSUMER_REMOVED = 8
#: The complete progress of a consumer (:mod:`pubsub.jetstream.store.files.consumers`).
PROGRESS = 9
#: Changes to the progress of a consumer.
PROGRESS_CHANGED = 10
#: All bytes below an offset were on disk when this was written: ``sequence`` is the number of the
#: segment, ``time`` the offset. The payload contains the last sequence of the stream.
SYNCED = 11
#: The next entries belong together, and count only if all of them are undamaged: ``time`` is their
#: size in bytes, ``sequence`` their CRC-32.
GROUP = 12
#: The position of a replica, after the entries that lead to it; see ``positions``.
APPLIED = 13
OF_CONSUMERS = (CONSUMER, CONSUMER_REMOVED, PROGRESS, PROGRESS_CHANGED)
#: The kinds of entries at the beginning of a segment: the state of the stream. An entry of the kind
#: STREAM is the first and the last one.
STATE = (STREAM, CONSUMER, PROGRESS)

HAS_HEADERS = 1
#: Everything before this entry was on disk when it was written.
ALL_SYNCED = 2
#: In entries of the kind STREAM: see :mod:`pubsub.jetstream.store.files.checkpoint`.
CHECKPOINT_BEGINS, CHECKPOINT_ENDS = 4, 8
#: In entries of the kind APPLIED: more commits of the same entry of the group follow.
CONTINUED = 4

#: the size of a record without its text
FIXED = 32
#: Bytes of a message's record that do not count, so that stream sizes equal nats-server's.
UNCOUNTED = 2
HEADER_SIZE = 48
#: the bits of its number that an entry contains
ENTRY_BITS = 0xFFFFFFFF
#: the same for the number of a segment, in its header and in a journal
NUMBER_BITS = 0xFFFFFFFF

_header = struct.Struct("<8sHHI8sIIQQ")
_record = struct.Struct("<IIBBHIQQ")
_sums = struct.Struct("<II")
_fields = struct.Struct("<BBHIQQ")
_length = struct.Struct("<I")
_stream = struct.Struct("<QQ")
#: Matches the kind of a possible record: a known kind and flag, a sequence below 2**56. The
#: lookahead also finds overlapping candidates; the first byte outside it lets a search skip zeros.
_candidate = re.compile(rb"(?s)[\x01-\x0d](?=[\x00-\x0b].{13}\x00.{8})")
_KIND_AT = 8


#: length, checksum, kind, flags, length of the subject, entry, sequence, time
unpack_record = _record.unpack_from


class Header(NamedTuple):
    """The header of a segment."""

    version: int
    checksum: int
    stream_id: bytes
    number: int
    last_number: int
    first_entry: int
    end_entry: int

    def is_of(self, stream_id: bytes, number: int) -> bool:
        """Whether it belongs to the segment of a stream with this number."""
        fits = number <= self.last_number if self.end_entry else number == self.last_number
        return fits and (self.stream_id, self.number) == (stream_id, number & NUMBER_BITS)


class Record(NamedTuple):
    """A decoded entry."""

    kind: int
    flags: int
    entry: int
    seq: int
    time: int
    subject: bytes
    headers: bytes
    payload: bytes


def make_header(
    stream_id: bytes, number: int, first_entry: int, last_number: int = 0, end_entry: int = 0
) -> bytes:
    """Encode the header of a segment."""
    upper, last = divmod(last_number or number, NUMBER_BITS + 1)
    start = (MAGIC, WIDE, upper) if upper else (MAGIC, JOINED if end_entry else VERSION, CRC32)
    fields = (stream_id, number & NUMBER_BITS, last, first_entry, end_entry)
    return _header.pack(*start, crc32(_header.pack(*start, 0, *fields)), *fields)


def parse_header(data: bytes) -> Header | None:
    """Decode the header of a segment; ``None`` if it is damaged."""
    if len(data) < HEADER_SIZE:
        return None
    magic, version, checksum, found, *fields = _header.unpack_from(data)
    if magic != MAGIC:
        return None
    if crc32(_header.pack(magic, version, checksum, 0, *fields)) != found:
        return None
    header = Header(version, checksum, *fields)
    if version == WIDE:
        return header._replace(checksum=CRC32, last_number=checksum << 32 | header.last_number)
    return header


def add_record(
    buffer: bytearray,
    kind: int,
    entry: int,
    seq: int,
    time: int,
    subject: bytes = b"",
    headers: bytes = b"",
    payload: bytes = b"",
    flags: int = 0,
    salt: int = 0,
) -> None:
    """Append an entry to a buffer.

    :param salt: the CRC-32 of the id of the stream.
    """
    entry &= ENTRY_BITS
    if headers:
        start = _fields.pack(kind, flags | HAS_HEADERS, len(subject), entry, seq, time)
        start += _length.pack(len(headers)) + subject + headers
    else:
        start = _fields.pack(kind, flags, len(subject), entry, seq, time) + subject
    buffer += _sums.pack(len(start) + len(payload) + 8, crc32(payload, crc32(start, salt)))
    buffer += start
    buffer += payload


def read_record(data: bytes, at: int = 0, salt: int = 0) -> Record | None:
    """Decode the entry at an offset; ``None`` if there is none, or it is damaged."""
    left = len(data) - at
    if left < FIXED:
        return None
    length, found, kind, flags, subject_length, entry, seq, time = _record.unpack_from(data, at)
    if not FIXED <= length <= left or crc32(memoryview(data)[at + 8 : at + length], salt) != found:
        return None
    start = at + FIXED
    end = at + length
    headers_length = 0
    if flags & HAS_HEADERS:
        (headers_length,) = _length.unpack_from(data, start)
        start += 4
    text = start + subject_length
    payload = text + headers_length
    texts = data[start:text], data[text:payload], data[payload:end]
    # The constructor of a named tuple is Python code.
    return tuple.__new__(Record, (kind, flags, entry, seq, time, *texts))


def blank_record(start: bytes, size: int, salt: int = 0) -> bytes:
    """Encode an entry without text that replaces a message.

    :param start: the first bytes of the message.
    """
    _, _, _, flags, _, entry, seq, time = _record.unpack_from(start)
    out = bytearray()
    padding = bytes(size - FIXED)
    flags &= ALL_SYNCED
    add_record(out, SKIPPED, entry, seq, time, payload=padding, flags=flags, salt=salt)
    return bytes(out)


def size_group(start: bytes, group: bytes | memoryview, salt: int = 0) -> bytes:
    """Encode the entry before a group again, when the group is complete.

    :param start: the entry as it was written at first.
    """
    _, _, kind, flags, _, entry, _, _ = _record.unpack_from(start)
    out = bytearray()
    add_record(out, kind, entry, crc32_of_group(group), len(group), flags=flags, salt=salt)
    return bytes(out)


def ends_joined(record: Record) -> bool:
    """Whether this is the last entry of a joined segment, in which numbers cannot show a cut."""
    return record.kind == SKIPPED and bool(record.flags & CHECKPOINT_ENDS)


def record_size(data: bytes | bytearray | memoryview, at: int) -> int:
    """The length of the record at an offset."""
    length: int = _length.unpack_from(data, at)[0]
    return length


def undamaged(data: bytes, at: int, salt: int = 0) -> Iterator[tuple[int, Record]]:
    """Find the undamaged entries from an offset on; yield them with their offsets."""
    while True:
        record = read_record(data, at, salt)
        if record is None:
            for found in _candidate.finditer(data, at + _KIND_AT):
                at = found.start() - _KIND_AT
                record = read_record(data, at, salt)
                if record is not None:
                    break
            else:
                return
        yield at, record
        at += record_size(data, at)


def pack_ranges(seqs: Iterable[int]) -> bytes:
    """Encode sequences as the payload of REMOVED."""
    ends: list[int] = []
    for seq in sorted(seqs):
        if ends and seq == ends[-1] + 1:
            ends[-1] = seq
        else:
            ends += (seq, seq)
    return struct.pack(f"<{len(ends)}Q", *ends)


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.runs import pack_ranges


def pack_pairs(ranges: Iterable[tuple[int, int]]) -> bytes:
    """Encode ranges from ``unpack_ranges`` as the payload of REMOVED."""
    return b"".join(_stream.pack(*seqs) for seqs in ranges)


def unpack_ranges(payload: bytes) -> Iterator[tuple[int, int]]:
    """Decode the payload of REMOVED: the first and the last sequence of each range."""
    return struct.iter_unpack("<QQ", payload)


def pack_number(number: int) -> bytes:
    """Encode the payload of SYNCED."""
    return number.to_bytes(8, "little")


def unpack_number(payload: bytes) -> int:
    """Decode the payload of SYNCED."""
    return int.from_bytes(payload, "little")


def pack_stream(first_seq: int, last_time: int, config: bytes) -> bytes:
    """Encode the payload of STREAM."""
    return _stream.pack(first_seq, last_time) + config


def unpack_stream(payload: bytes) -> tuple[int, int, bytes]:
    """Decode the payload of STREAM: first sequence, time of the last message, and configuration."""
    first_seq, last_time = _stream.unpack_from(payload)
    return first_seq, last_time, payload[_stream.size :]
