"""Hints: the index data of closed segments, so that the next start need not read the segments.

A hint is a file beside its segment. It contains the segment's part of the index, and the entries
that remove older messages. Hints are optional: if one is missing or does not match its segment, the
segment is read.

The file begins with ``MAGIC``, and continues with sections, each after its
length. Numbers have the byte order of the processor; hints with another order are ignored. The
index is in *slices*, one for each block with messages. A thin slice has only their rows, like a
packed block. Each column is compressed, or a formula if its numbers are evenly spaced, or plain if
it is short.

The last section is the *appendix*. Its pages are read only when a stream needs them::

    pages     copies of headers (see ``header_pages``)
    summary   sections: the list of the pages with their checksums, then the compressed columns
    footer    the offsets of the last section and of the summary, whether there is a list, the
              CRC-32 of all before the last section, the summary and these fields, and ``_APPENDIX``

Version 1 has a row for each sequence, and subject numbers of 32 bits. Its last section begins with
all columns in plain form, and may have nothing else. Its magic is followed by the CRC-32 of the
rest, and the footer's leaves out both.
"""

from __future__ import annotations

import errno
import struct
import sys
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from heapq import merge
from io import BytesIO
from itertools import chain, groupby
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.blocks import BLOCK, Block, constant, subject_array
from pubsub.jetstream.store.columns import Column, expand, is_even, pack, sum_live
from pubsub.jetstream.store.compressed import CompressedColumn
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.damage import Fault, FileFindings
from pubsub.jetstream.store.files.header_pages import page_range
from pubsub.jetstream.store.subjects import PackedSubjects
from pubsub.wire.crc32 import crc32

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk

__all__ = [
    "Hint",
    "HintPage",
    "HintedSubjects",
    "Slice",
    "frozen_columns",
    "hint_path",
    "list_pages",
    "read_hint",
    "read_pages",
    "store_hint",
    "write_hint",
]

MAGIC = f"pubsub hint 2 {sys.byteorder}\n".encode()
_MAGIC_1 = f"pubsub hint 1 {sys.byteorder}\n".encode()
#: Version 2 has pages with the keys of message ids. A release ignores a version that it does not
#: know, and reads the headers from the messages.
_APPENDIX = b"appendix 2\n"
_KNOWN_APPENDICES = (b"appendix 1\n", _APPENDIX)
#: The number of bytes at the end of a segment that a hint is compared with.
_TAIL = 32
#: The bytes of subjects that a start keeps while it reads later hints.
_KEPT_SUBJECTS = 4 << 20

_numbers = struct.Struct("<QQQQ")
_length = struct.Struct("<Q")
_page = struct.Struct("<BQQQII")
_footer = struct.Struct("<QQ?")
_START_1, _END = len(_MAGIC_1) + _length.size, _footer.size + _length.size + len(_APPENDIX)
#: first sequence, length, rows, messages, their bytes; the bytes of the positions and four columns
_slice = struct.Struct("<QHHHQ5H")
#: first sequence, length, messages, their bytes; for each column its kind and two numbers
_slice_1 = struct.Struct("<QIIQ" + "cQq" * 4)
#: The first byte of a column of evenly spaced numbers, which has the first one and the distance,
#: and of a plain column, which has a type code and the numbers.
_EVEN, _PLAIN = b"=", b"."
_even = struct.Struct("<Qq")
#: The number of rows to encode before other threads may run, where a slice counts as some more.
_REST_AFTER, _SLICE_ROWS = 4096, 64


class Slice(NamedTuple):
    """A range of the columns of an index, see :mod:`pubsub.jetstream.store.blocks`."""

    #: the first sequence, and the number of sequences
    start: int
    length: int
    #: the distance of each row from the first sequence; ``None`` if each sequence has a row
    positions: Column | None
    #: subject, preceding, size, and place, of which only the offset in the segment is stored
    columns: Sequence[Column]
    #: the number of messages in the range, and their bytes
    live: int = 0
    live_size: int = 0
    #: the state of the block
    version: object = None

    def block(self, base: int = 0) -> Block:
        """A frozen block with these rows, whose position 0 is the first sequence."""
        block = Block()
        block.freeze(self.columns, base, self.positions)
        block.live = self.live
        return block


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
    #: the encoded list of the pages; ``None`` if the headers are only in the messages
    pages: bytes | None = None
    #: whether the file should be written again in the present format
    is_old: bool = False


class HintPage(NamedTuple):
    """Where a hint has the values of a header for the messages between two sequences."""

    name: int
    first: int
    last: int
    offset: int
    size: int
    checksum: int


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
    pages: Sequence[bytes] | None,
) -> Hint | None:
    """Write the hint of a segment, and read it back. Runs in a thread.

    :param hint: the contents, except for those in the other arguments.
    :param new: the numbers of the subjects that are new in the segment, if known.
    :param pack_subjects: returns the subjects with some numbers that still have messages.
    :param removals: the offsets of entries that remove messages.
    :return: the hint without the slices of few rows, which an index does not adopt.
    """
    descriptor = disk.open(path)
    try:
        entries = []
        for offset in removals:
            length = records.record_size(disk.read(descriptor, 4, offset), 0)
            entries.append(disk.read(descriptor, length, offset))
    finally:
        disk.close(descriptor)
    numbers = _numbers_in(disk, hint.slices) if new is None else new
    hint = hint._replace(removals=b"".join(entries))
    return store_hint(disk, path, size, hint._replace(subjects=pack_subjects(numbers)), pages)


def _numbers_in(disk: Disk, slices: Iterable[Slice]) -> Iterator[int]:
    """The subject numbers of slices, each once. One set of all would take ten times the memory."""
    parts = [array("Q", sorted({*each.columns[0]} - {0})) for each in _resting(disk, slices)]
    for count, (number, _) in enumerate(groupby(merge(*parts)), 1):
        yield number
        if not count % _REST_AFTER:
            disk.rest()


def store_hint(
    disk: Disk, path: str, size: int, hint: Hint, pages: Sequence[bytes] | None
) -> Hint | None:
    """The same for a complete hint, with these pages of headers."""
    descriptor = disk.open(path)
    try:
        sections: list[bytes | memoryview] = [_fingerprint(disk, descriptor, size)]
    finally:
        disk.close(descriptor)
    numbers, lengths = map(bytes, hint.subjects[:2])
    if len(numbers) > len(lengths) and pack(wide := array("Q", numbers))[0] != "Q":
        numbers = bytes(expand(wide, 0, False))
    sections += [_numbers.pack(*hint[:4]), hint.removals, array("Q", hint.lost).tobytes()]
    sections += [numbers, lengths, hint.subjects.texts]
    table, columns = bytearray(), bytearray()
    for each in _resting(disk, hint.slices):
        _encode_slice(each, table, columns)
    front, listed = [MAGIC, *_with_lengths([*sections, bytes(table)])], bytearray()
    end = sum(map(len, front))
    at = start = end + _length.size
    for page in pages or ():
        listed += _page.pack(*page_range(page), at, len(page), crc32(page))
        at += len(page)
    summary = b"".join(_with_lengths([bytes(listed), bytes(columns)]))
    summary += _footer.pack(end, at, pages is not None)
    checksum = reduce(lambda before, part: crc32(part, before), [*front, summary], 0)
    summary += _length.pack(checksum) + _APPENDIX
    length = _length.pack(at - start + len(summary))
    disk.replace(hint_path(path), *front, length, *pages or (), summary)
    # the subjects must not be in memory twice
    del front, sections, hint, numbers, lengths
    return read_hint(disk, path, least_rows=blocks.FEW_ROWS + 1)


def _with_lengths(sections: Iterable[bytes | memoryview]) -> list[bytes | memoryview]:
    return [part for section in sections for part in (_length.pack(len(section)), section)]


def _split(data: bytes, at: int = 0) -> Iterator[bytes]:
    while at < len(data):
        start = at + _length.size
        at = start + _length.unpack_from(data, at)[0]
        yield data[start:at]


def _resting(disk: Disk, slices: Iterable[Slice]) -> Iterator[Slice]:
    """Let other threads run between slices."""
    rows = 0
    for each in slices:
        yield each
        rows += len(each.columns[0]) + _SLICE_ROWS
        if rows >= _REST_AFTER:
            disk.rest()
            rows = 0


def _encode_slice(each: Slice, table: bytearray, out: bytearray) -> None:
    """Add the description of a slice to a table, and its columns to others, if it has messages."""
    subject, *others = each.columns
    columns = [subject_array(subject), *[expand(column, 0, False) for column in others]]
    live, size = sum_live(columns[0], columns[2])
    if not live:
        return
    positions = each.positions
    if 2 * live <= len(subject):
        thin = each.block().packed()
        positions, columns = thin.positions, [*thin.columns[:3], expand(thin.place, 0, False)]
    parts = [
        b"" if positions is None else _encode(expand(positions, 0, False), True),
        *map(_encode, columns, (False, False, False, True)),
    ]
    table += _slice.pack(each.start, each.length, len(columns[0]), live, size, *map(len, parts))
    out += b"".join(parts)


def frozen_columns(block: Block) -> tuple[list[Column], int]:
    """The columns and the base of a block, as compact as a hint would have them."""
    base = min(block.place) >> 32 << 32
    if max(block.place) - base >> 32:
        # no hint has a block that lies in several segments
        base, place = 0, CompressedColumn.encode(block.place, ascending=False)
    else:
        place = _encode(expand(block.place, 0, False), True)
    return [_decode(each, block.room) for each in (*map(_encode, block.columns[:3]), place)], base


def _encode(numbers: array[int], ascending: bool = False) -> bytes:
    """Encode a column."""
    if len(numbers) <= blocks.FEW_ROWS:
        width, packed = pack(numbers)
        return _PLAIN + width.encode() + packed
    # only whole blocks share a constant column
    if is_even(numbers) and ((step := numbers[1] - numbers[0]) or len(numbers) == BLOCK):
        return _EVEN + _even.pack(numbers[0], step)
    return CompressedColumn.encode(numbers, ascending=ascending)


def _decode(data: bytes, count: int) -> Column:
    """Decode a column."""
    if data[:1] == _PLAIN:
        return array(chr(data[1]), data[2:])
    if data[:1] == _EVEN:
        first, step = _even.unpack_from(data, 1)
        return _spaced(first, step, count)
    return CompressedColumn(data, count)


def _spaced(first: int, step: int, count: int) -> Column:
    """A column of evenly spaced numbers."""
    if step:
        return range(first, first + step * count, step)
    return constant(first) if count == BLOCK else constant(first)[:count]


def _slices(table: bytes, compressed: Iterator[bytes], least_rows: int) -> Iterator[Slice]:
    """Decode the slices of a hint that have at least so many rows."""
    read = BytesIO(next(compressed)).read
    for start, length, rows, live, size, *sizes in _slice.iter_unpack(table):
        if rows < least_rows:
            read(sum(sizes))
            continue
        columns = [_decode(read(each), rows) for each in sizes if each]
        yield Slice(start, length, columns.pop(0) if sizes[0] else None, columns, live, size)


def _slices_1(table: bytes, compressed: Iterator[bytes]) -> Iterator[Slice]:
    """Decode the slices of version 1."""
    for start, count, live, size, *fields in _slice_1.iter_unpack(table):
        columns = [
            _spaced(first, step, count)
            if kind == _EVEN
            else CompressedColumn(next(compressed), count)
            for kind, first, step in zip(*[iter(fields)] * 3, strict=True)
        ]
        yield Slice(start, count, None, columns, live, size)


def _compress_all(table: bytes, columns: bytes) -> Iterator[bytes]:
    """Compress the columns of a hint without an appendix."""
    for _, count, _, _, *kinds in _slice_1.iter_unpack(table):
        for at, (name, offset) in enumerate(zip(kinds[::3], kinds[1::3], strict=True)):
            if name != _EVEN:
                numbers = array(name.decode())
                numbers.frombytes(columns[offset : offset + count * numbers.itemsize])
                yield CompressedColumn.encode(expand(numbers, 0, False), ascending=at == 3)


class _Parts(NamedTuple):
    """What a start needs of the file."""

    sections: Sequence[bytes]
    compressed: Iterator[bytes]
    pages: bytes | None
    has_appendix: bool
    is_version_1: bool


def _read_parts(disk: Disk, descriptor: int) -> _Parts | None:
    """Read and check a file; ``None`` if it is damaged."""
    size = disk.size(descriptor)
    footer = disk.read(descriptor, _END, max(size - _END, 0))
    if len(footer) == _END and footer.endswith(_KNOWN_APPENDICES):
        end, start, has_pages = _footer.unpack_from(footer)
        if len(MAGIC) <= end <= start <= size - _END:
            front = disk.read(descriptor, end, 0)
            summary = disk.read(descriptor, size - _END - start, start)
            is_1 = front.startswith(_MAGIC_1)
            checked = memoryview(front)[_START_1 if is_1 else 0 :]
            found = crc32(summary + footer[: _footer.size], crc32(checked))
            is_known = is_1 or front.startswith(MAGIC)
            if is_known and found == _length.unpack_from(footer, _footer.size)[0]:
                sections, rest = [*_split(front, _START_1 if is_1 else len(MAGIC))], _split(summary)
                listed = next(rest)
                pages = listed if has_pages else None
                return _Parts(sections, rest, pages, True, is_1)
    data = disk.read(descriptor, size, 0)
    if not data.startswith(_MAGIC_1 + _length.pack(crc32(memoryview(data)[_START_1:]))):
        return None
    *sections, columns = _split(data, _START_1)
    return _Parts(sections, _compress_all(sections[-1], columns), None, False, True)


def read_hint(
    disk: Disk, path: str, findings: FileFindings | None = None, *, least_rows: int = 0
) -> Hint | None:
    """Read the hint of a segment; ``None`` if it is missing, damaged, or does not match.

    :param least_rows: slices with fewer rows are not needed.
    """
    try:
        descriptor = disk.open(hint_path(path))
        try:
            parts = _read_parts(disk, descriptor)
        finally:
            disk.close(descriptor)
    except OSError:
        return None
    if parts is None:
        if findings is not None:
            findings.add(Fault.HINT_DAMAGED, hint_path(path))
        return None
    check, numbers, removals, lost, names, lengths, texts, table = parts.sections
    descriptor = disk.open(path)
    try:
        if _fingerprint(disk, descriptor, disk.size(descriptor)) != check:
            return None
    finally:
        disk.close(descriptor)
    if parts.is_version_1:
        slices = [*_slices_1(table, parts.compressed)]
    else:
        slices = [*_slices(table, parts.compressed, least_rows)]
    is_old = not parts.has_appendix or (parts.is_version_1 and _needs_version_2(slices, names))
    last_number, first_entry, end_entry, last_seq = _numbers.unpack(numbers)
    contents = removals, [*array("Q", lost)], PackedSubjects(names, lengths, texts), slices
    return Hint(last_number, first_entry, end_entry, last_seq, *contents, parts.pages, is_old)


class HintedSubjects(Sequence[PackedSubjects]):
    """The subjects of each hint, for a start. Those of a large stream are read a second time, one
    hint at a time: all together, they take up to half as much memory as the index that they fill.
    """

    def __init__(self, disk: Disk) -> None:
        self._disk, self._size = disk, 0
        self._parts: list[PackedSubjects | str] = []

    def add(self, path: str, subjects: PackedSubjects) -> None:
        """Add those of the next segment."""
        self._size += (size := sum(map(len, subjects)))
        self._parts.append(path if size and self._size > _KEPT_SUBJECTS else subjects)

    def __len__(self) -> int:
        return len(self._parts)

    def __getitem__(self, at: Any) -> Any:
        if not isinstance(part := self._parts[at], str):
            return part
        if (hint := read_hint(self._disk, part, least_rows=BLOCK + 1)) is None:
            raise OSError(errno.EIO, "the file cannot be read again", hint_path(part))
        return hint.subjects


def _needs_version_2(slices: Sequence[Slice], names: bytes) -> bool:
    """Whether a hint of version 1 has thin blocks, or high subject numbers. After a return, 0.6.0
    would count on from those while it reads the later segments, and run out of numbers."""
    numbers = chain(array("I", names), *(each.columns[0] for each in slices[:1]))
    is_thin = any(2 * each.live <= each.length == BLOCK for each in slices)
    return is_thin or max(numbers, default=0) >= 2**31


def list_pages(listed: bytes) -> list[HintPage]:
    """Decode a list of pages, which is in the order of the file, and of each name's sequences."""
    return [*map(HintPage._make, _page.iter_unpack(listed))]


def read_pages(disk: Disk, path: str, pages: Sequence[HintPage]) -> list[bytes] | None:
    """Read pages of a segment's hint; ``None`` if one cannot be read. Runs in a thread."""
    if not pages:
        return []
    start = pages[0].offset
    try:
        descriptor = disk.open(hint_path(path))
        try:
            data = disk.read(descriptor, pages[-1].offset + pages[-1].size - start, start)
        finally:
            disk.close(descriptor)
    except OSError:
        return None
    found = [data[each.offset - start : each.offset - start + each.size] for each in pages]
    return found if [*map(crc32, found)] == [each.checksum for each in pages] else None
