"""Hints: the index data of closed segments, so that the next start need not read the segments.

A hint is a file beside its segment. It contains the segment's part of the index, and the entries
that remove older messages. Hints are optional: if one is missing or does not match its segment, the
segment is read.

The file begins with ``MAGIC`` and the CRC-32 of the rest, which consists of sections with their
lengths. Numbers have the byte order of the processor; hints with another order are ignored. Each
column of the index has the smallest width that fits its numbers, or is a formula if these are
evenly spaced. The index uses the columns directly in the mapped file, so that messages need no
memory until they are accessed.
"""

from __future__ import annotations

import struct
import sys
from array import array
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Literal, NamedTuple, cast
from zlib import crc32

from pubsub.jetstream.store.blocks import BLOCK, constant
from pubsub.jetstream.store.columns import Column, expand, is_even, pack, sum_live
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.damage import Fault, FileFindings
from pubsub.jetstream.store.subjects import PackedSubjects

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk

__all__ = ["Hint", "Slice", "hint_path", "read_hint", "write_hint"]

MAGIC = f"pubsub hint 1 {sys.byteorder}\n".encode()
#: The number of bytes at the end of a segment that a hint is compared with.
_TAIL = 32

_numbers = struct.Struct("<QQQQ")
_length = struct.Struct("<Q")
#: first sequence, count, messages, their bytes; for each column its kind and two numbers
_slice = struct.Struct("<QIIQ" + "cQq" * 4)
#: Kinds of columns: evenly spaced numbers (with the first one and the distance), or numbers of a
#: fixed width (with their offset in the section of columns).
_EVEN = b"="


class Slice(NamedTuple):
    """A range of the columns of an index, see :mod:`pubsub.jetstream.store.blocks`."""

    #: the first sequence
    start: int
    #: subject, preceding, size, and place, of which only the offset in the segment is stored
    columns: Sequence[Column]
    #: the number of messages in the range, and their bytes
    live: int = 0
    live_size: int = 0
    #: the version of the block
    version: int = 0


class Hint(NamedTuple):
    """The contents of a hint."""

    #: the number of the last segment that this one replaces
    last_number: int
    first_entry: int
    #: the number of the entry after the last one
    end_entry: int
    last_seq: int
    #: the entries that remove older messages
    removals: bytes
    #: the sequences of damaged messages
    lost: Sequence[int]
    #: new subjects by their numbers; older ones are in earlier hints, or in the messages
    subjects: PackedSubjects
    slices: Sequence[Slice]
    #: the file, if the hint was read
    mapped: memoryview = memoryview(b"")


def hint_path(path: str) -> str:
    """The path of the hint for a segment."""
    return f"{path.removesuffix('.log')}.hint"


def _fingerprint(disk: Disk, descriptor: int, size: int) -> bytes:
    """Bytes that identify the contents of a segment."""
    start = disk.read(descriptor, records.HEADER_SIZE, 0)
    end = disk.read(descriptor, _TAIL, max(size - _TAIL, 0))
    return _length.pack(size) + start + end


def write_hint(
    disk: Disk,
    path: str,
    size: int,
    hint: Hint,
    new: range | None,
    pack_subjects: Callable[[Iterable[int]], PackedSubjects],
    removals: Sequence[int],
) -> Hint | None:
    """Write the hint of a segment, and read it back. Runs in a thread.

    :param hint: the contents, except for those in the other arguments.
    :param new: the numbers of the subjects that are new in the segment, if known.
    :param pack_subjects: returns the subjects with some numbers that still have messages.
    :param removals: the offsets of entries that remove messages.
    """
    descriptor = disk.open(path)
    try:
        check = _fingerprint(disk, descriptor, size)
        entries = []
        for offset in removals:
            length = records.record_size(disk.read(descriptor, 4, offset), 0)
            entries.append(disk.read(descriptor, length, offset))
    finally:
        disk.close(descriptor)
    numbers: Iterable[int] | None = new
    if numbers is None:
        numbers = set[int]().union(*(each.columns[0] for each in hint.slices)) - {0}
    sections = [check, _numbers.pack(*hint[:4]), b"".join(entries)]
    sections += [array("Q", hint.lost).tobytes(), *map(bytes, pack_subjects(numbers))]
    table, columns = bytearray(), bytearray()
    for each in hint.slices:
        numbers_of = [expand(column, 0, False) for column in each.columns]
        kinds = [_encode(column, columns) for column in numbers_of]
        sums = each.start, len(numbers_of[0]), *sum_live(numbers_of[0], numbers_of[2])
        table += _slice.pack(*sums, *(part for kind in kinds for part in kind))
        disk.rest()
    sections += [bytes(table), bytes(columns)]
    data = b"".join(part for section in sections for part in (_length.pack(len(section)), section))
    target = hint_path(path)
    disk.replace(target, b"".join((MAGIC, _length.pack(crc32(data)), data)))
    return read_hint(disk, path)


def _encode(numbers: array[int], columns: bytearray) -> tuple[bytes, int, int]:
    """Return the kind of a column and two numbers; append its data to ``columns`` if needed."""
    if is_even(numbers):
        return _EVEN, numbers[0], numbers[1] - numbers[0] if len(numbers) > 1 else 0
    offset = len(columns)
    width, packed = pack(numbers)
    columns += packed
    return width.encode(), offset, 0


def _decode(kind: tuple[bytes, int, int], count: int, columns: memoryview) -> Column:
    """Decode a column."""
    name, value, step = kind
    if name != _EVEN:
        width = cast("Literal['B', 'H', 'I']", name.decode())
        found = columns[value : value + count * array(width).itemsize].cast(width)
        # the index copies partial blocks anyway: copy here, before the file is unloaded
        return found if count == BLOCK else array("I", found)
    if step:
        return range(value, value + step * count, step)
    return constant(value) if count == BLOCK else constant(value)[:count]


def read_hint(disk: Disk, path: str, findings: FileFindings | None = None) -> Hint | None:
    """Read the hint of a segment; ``None`` if it is missing, damaged, or does not match."""
    try:
        view = disk.map(hint_path(path))
    except OSError:
        return None
    at = len(MAGIC) + _length.size
    if view[: len(MAGIC)] != MAGIC or _length.pack(crc32(view[at:])) != view[len(MAGIC) : at]:
        if findings is not None:
            findings.add(Fault.HINT_DAMAGED, hint_path(path))
        return None
    sections = []
    while at < len(view):
        (length,) = _length.unpack_from(view, at)
        at += _length.size
        sections.append(view[at : at + length])
        at += length
    check, numbers, removals, lost, names, lengths, texts, table, columns = sections
    descriptor = disk.open(path)
    try:
        if _fingerprint(disk, descriptor, disk.size(descriptor)) != check:
            return None
    finally:
        disk.close(descriptor)
    subjects = PackedSubjects(bytes(names), bytes(lengths), bytes(texts))
    slices = []
    for start, count, live, size, *kinds in _slice.iter_unpack(table):
        parts = [_decode(kind, count, columns) for kind in zip(*[iter(kinds)] * 3, strict=True)]
        slices.append(Slice(start, parts, live, size))
    last_number, first_entry, end_entry, last_seq = _numbers.unpack(numbers)
    entries, damaged = bytes(removals), [*lost.cast("Q")]
    disk.unload(view)
    return Hint(
        last_number, first_entry, end_entry, last_seq, entries, damaged, subjects, slices, view
    )
