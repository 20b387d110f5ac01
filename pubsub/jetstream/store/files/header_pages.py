"""The copies of headers in a hint, from which a stream rebuilds its ids, TTLs and schedules.

A *page* has the values of one header for some messages of a block. Numbers have the byte order of
the processor, like all of a hint::

    the number of the name in ``NAMES`` (1 byte), a sequence (8), the number of messages (4),
    their distances from that sequence (2 each), their times (8 each), their values, each with CR LF
"""

from __future__ import annotations

import struct
from array import array
from collections.abc import Container, Iterable, Sequence
from itertools import compress
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.columns import expand, expand_positions
from pubsub.jetstream.store.files import records
from pubsub.wire.headers import get_header
from pubsub.wire.message_ids import MSG_ID, id_key

if COMPILED:
    from pubsub.jetstream.native.stored_headers import copy_headers

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.hints import Slice

__all__ = [
    "NAMES",
    "PLAIN_IDS",
    "HeaderValues",
    "collect_pages",
    "decode_page",
    "page_range",
    "without",
]

#: The headers that hints have, with their numbers. A change needs another version of the appendix.
#: The values of ``MSG_ID`` are the keys of :mod:`pubsub.wire.message_ids`.
NAMES = {MSG_ID: 4, b"Nats-TTL": 1, b"Nats-Schedule": 2, b"Nats-Scheduler": 3}
#: The number of the pages in which 0.4 has ids without their scopes. They are never used.
PLAIN_IDS = 0
#: The bytes of a segment that are read at once. After each read, the thread has to wait for the
#: interpreter.
_WINDOW = 2 * 1024 * 1024

_head = struct.Struct("=BQI")
_distance, _time = struct.Struct("=H"), struct.Struct("=Q")


class HeaderValues(NamedTuple):
    """The messages in which a header is not empty, in the order of the stream."""

    seqs: Sequence[int]
    times: Sequence[int]
    values: Sequence[bytes]

    def only(self, chosen: Sequence[object]) -> HeaderValues:
        """The messages at whose positions something is true."""
        seqs, times = [*compress(self.seqs, chosen)], [*compress(self.times, chosen)]
        return HeaderValues(seqs, times, [*compress(self.values, chosen)])


def _seqs(page: bytes) -> array[int]:
    _, start, count = _head.unpack_from(page)
    return expand(array("H", page[_head.size : _head.size + 2 * count]), start, True)


def page_range(page: bytes) -> tuple[int, int, int]:
    """The number of a page's name, and its first and last sequence."""
    seqs = _seqs(page)
    return page[0], seqs[0], seqs[-1]


def decode_page(page: bytes) -> HeaderValues:
    """Decode a page, without Python code for each message."""
    seqs = _seqs(page)
    times, values = _head.size + 2 * len(seqs), _head.size + 10 * len(seqs)
    return HeaderValues(seqs, array("Q", page[times:values]), page[values:-2].split(b"\r\n"))


def without(page: bytes, removed: Container[int]) -> bytes:
    """A page without some messages; ``b""`` if none is left."""
    if not any(map(removed.__contains__, _seqs(page))):
        return page
    found = decode_page(page)
    seqs, times, values = found.only([seq not in removed for seq in found.seqs])
    if not seqs:
        return b""
    numbers = bytes(array("H", [seq - seqs[0] for seq in seqs])) + bytes(array("Q", times))
    return _head.pack(page[0], seqs[0], len(seqs)) + numbers + b"\r\n".join([*values, b""])


def _copy_headers(
    data: bytes,
    offset: int,
    salt: int,
    columns: Sequence[array[int]],
    start: int,
    at: int,
    names: tuple[bytes, ...],
    out: list[bytearray],
) -> int:
    """Copy the headers of the messages from a row on; return the row of the first one that is
    damaged, or not within the data.

    :param offset: that of the data in their segment.
    :param columns: position, subject, size and offset; position 0 has the sequence ``start``.
    :param out: gets the distances, times and values of each name.
    """
    positions, subjects, sizes, places = columns
    for each in compress(range(at, len(subjects)), subjects[at:]):
        begin, seq = places[each] - offset, start + positions[each]
        is_within = 0 <= begin <= len(data) - sizes[each] - records.UNCOUNTED
        record = records.read_record(data, begin, salt) if is_within else None
        if record is None or (record.kind, record.seq) != (records.MESSAGE, seq):
            return each
        for number, name in enumerate(names if record.headers else ()):
            if value := get_header(record.headers, name):
                value = id_key(record.headers, value) if name == MSG_ID else value
                out[3 * number] += _distance.pack(positions[each])
                out[3 * number + 1] += _time.pack(record.time)
                out[3 * number + 2] += value + b"\r\n"
    return len(subjects)


def collect_pages(disk: Disk, path: str, salt: int, slices: Iterable[Slice]) -> list[bytes] | None:
    """Copy the headers of the messages of a segment. Runs in a thread.

    :return: ``None`` if a message cannot be read. A stream that needs the headers then loads the
        messages, which reports that.
    """
    pages: list[bytes] = []
    try:
        descriptor = disk.open(path)
        try:
            is_whole = all(_collect(disk, descriptor, salt, each, pages) for each in slices)
        finally:
            disk.close(descriptor)
    except OSError:
        return None
    return pages if is_whole else None


def _collect(disk: Disk, descriptor: int, salt: int, part: Slice, pages: list[bytes]) -> bool:
    copy = copy_headers if COMPILED else _copy_headers
    subjects = expand(part.columns[0], 0, True)
    rows = range(len(subjects))
    sizes, places = (expand(each, 0, False) for each in part.columns[2:])
    columns = [expand_positions(part.positions or rows), subjects, sizes, places]
    at = next(compress(rows, subjects), len(subjects))
    last = next(compress(reversed(rows), reversed(subjects)), -1)
    while at <= last:
        offset, before = places[at], at
        size = max(min(places[last] + sizes[last] - offset, _WINDOW), sizes[at])
        data = disk.read(descriptor, size + records.UNCOUNTED, offset)
        out = [bytearray() for _ in range(3 * len(NAMES))]
        at = copy(data, offset, salt, columns, part.start, at, (*NAMES,), out)
        if at == before:
            return False
        for number, name in enumerate(NAMES):
            if count := len(out[3 * number]) // 2:
                head = _head.pack(NAMES[name], part.start, count)
                pages.append(b"".join([head, *out[3 * number : 3 * number + 3]]))
    return True
