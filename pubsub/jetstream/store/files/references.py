"""Files that take the place of segments in an archive.

Such a file begins with five lines: ``pubsub archived 1``, the size of the copy in the archive, its
name, the size of the index that follows, and the CRC-32 of these lines. After them come the parts
of the segment that are often needed, so that they need not be read from the archive. Each consists
of frames (see ``frames``), so it is encrypted if the segment is:

1. the index of the segment's frames, as in the copy;
2. the first and last bytes of the segment, which identify it for its hint;
3. the sequences and times of its messages, in pairs. Ages and times are read far more often than
   messages.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from struct import Struct
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from pubsub.jetstream.store.files import frames, records
from pubsub.jetstream.store.files.torn import one_bit_away

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.frames import Framing

__all__ = [
    "ENDS",
    "LARGEST",
    "DamagedReference",
    "Reference",
    "is_reference",
    "make_reference",
    "name_in",
    "parse_reference",
    "read_times",
    "reference_version",
]

VERSION = 1
_START = b"pubsub archived %d\n" % VERSION
_FORMAT = re.compile(rb"pubsub archived ([0-9]+)\n")
#: the maximum size of the lines
LARGEST = 200
#: The number of bytes from the start and the end of a segment: more than its hint contains.
ENDS = 64
#: the sequence and the time of a message
_pair = Struct("<QQ")
#: The number of bytes to read at once.
_STEP = 1024 * 1024
#: The number of messages after which other threads may run: a tenth of a millisecond.
_TOGETHER = 64


def is_reference(start: bytes) -> bool:
    """Whether a file that begins with these bytes refers to an archive."""
    return bool(reference_version(start))


def reference_version(start: bytes) -> int:
    """The format of a file that refers to an archive, even with a changed bit; 0 for any other."""
    if named := _FORMAT.match(start):
        return int(named[1]) or VERSION
    changed = int.from_bytes(start[: len(_START)], "big") ^ int.from_bytes(_START, "big")
    return VERSION if changed.bit_count() == 1 else 0


def read_times(disk: Disk, segment: int, salt: int) -> bytes:
    """The sequences and times of the messages in a segment, in pairs. Runs in a thread."""
    times = bytearray()
    start, size = records.HEADER_SIZE, _STEP
    while data := disk.read(segment, size, start):
        end = 0
        for number, (at, record) in enumerate(records.undamaged(data, 0, salt)):
            end = at + records.record_size(data, at)
            if record.kind == records.MESSAGE:
                times += _pair.pack(record.seq, record.time)
            if number % _TOGETHER == 0:
                disk.rest()
        if end:
            start, size = start + end, _STEP
        elif len(data) < size:
            # the rest is damaged
            break
        else:
            # the next message is longer
            size *= 2
    return bytes(times)


def make_reference(
    name: str, size: int, index: bytes, ends: tuple[bytes, bytes], times: bytes, framing: Framing
) -> Iterator[bytes]:
    """Encode a file that refers to a copy in the archive, in parts.

    :param index: the frame with the index of the copy.
    :param ends: the first and the last bytes of the segment, the same number of both.
    """
    lines = _START + f"{size}\n{name}\n{len(index)}\n".encode()
    yield lines + b"%08x\n" % crc32(lines)
    yield index
    yield framing.encode(b"".join(ends), 0, frames.COMPLETE)
    for _, frame in framing.encode_all(times, 0, frames.COMPLETE):
        yield frame


def _parse_lines(data: bytes) -> tuple[str, int, int, int] | None:
    """Decode the lines: the name and size of the copy, the size of the index, and of the lines."""
    lines = data.split(b"\n", 5)
    text = b"\n".join(lines[:4]) + b"\n"
    if len(lines) != 6 or lines[4] != b"%08x" % crc32(text):
        return None
    return lines[2].decode(), int(lines[1]), int(lines[3]), len(text) + 9


def name_in(start: bytes) -> str:
    """The name of the copy in a file that begins with these bytes; ``""`` if it is not intact."""
    lines = _parse_lines(start) if start.startswith(_START) else None
    return lines[0] if lines else ""


class _Pairs(Sequence[int]):
    """The sequences among the pairs, for a binary search that decodes only a few frames."""

    def __init__(self, disk: Disk, descriptor: int, framing: Framing, place: int) -> None:
        self._disk, self._descriptor, self._place = disk, descriptor, place
        self._framing = framing
        first = frames.parse_head(self._read(frames.HEAD, 0), 0, framing.salt)
        #: the lengths of a frame that is full, and of all contents
        self._length = first.length if first is not None else 0
        left = disk.size(descriptor) - place
        overhead = self._length - first.size if first is not None else 0
        count = -(-left // self._length) if self._length else 0
        self._size = left - count * overhead
        self._number, self._part = -1, b""

    def _read(self, size: int, offset: int) -> bytes:
        return self._disk.read(self._descriptor, size, self._place + offset)

    def pair(self, number: int) -> tuple[int, int]:
        """A sequence and its time; zeros if they are damaged."""
        frame, offset = divmod(number * _pair.size, frames.PART)
        if frame != self._number:
            data = self._read(self._length, frame * self._length)
            self._part = self._framing.decode(data, frame * frames.PART) or b""
            self._number = frame
        if offset + _pair.size > len(self._part):
            return 0, 0
        found: tuple[int, int] = _pair.unpack_from(self._part, offset)
        return found

    def __len__(self) -> int:
        return self._size // _pair.size

    def __getitem__(self, number: int) -> int:  # type: ignore[override]
        return self.pair(number)[0]


class DamagedReference(OSError):
    """A file does not say to which copy in the archive it refers."""


class Reference(NamedTuple):
    """What a file says about a copy in the archive.

    :ivar frame_index: the frame with the index of the copy.
    """

    name: str
    size: int
    frame_index: bytes
    first: bytes
    last: bytes
    #: where the times are in the file
    times: int
    #: whether the file is damaged; then the parts of the segment may be empty
    damaged: bool = False

    def known(self, size: int, offset: int, end: int) -> bytes | None:
        """Return a part of the segment, if it is known without the archive.

        :param end: the size of the whole segment.
        """
        if offset + size <= len(self.first):
            return self.first[offset : offset + size]
        start = end - len(self.last)
        return self.last[offset - start :][:size] if offset >= start else None

    def time_of(self, seq: int, disk: Disk, descriptor: int, framing: Framing) -> int:
        """The time when a message of the segment was stored; 0 if it is unknown."""
        if self.damaged:
            return 0
        pairs = _Pairs(disk, descriptor, framing, self.times)
        number = bisect_left(pairs, seq)
        found, time = pairs.pair(number) if number < len(pairs) else (0, 0)
        return time if found == seq else 0


def parse_reference(disk: Disk, descriptor: int, path: str, framing: Framing) -> Reference:
    """Read a file that refers to an archive.

    :raises DamagedReference: not even the name of the copy can be read.
    """
    data = disk.read(descriptor, LARGEST, 0)
    intact = _parse_lines(data)
    lines = intact or next(filter(None, map(_parse_lines, one_bit_away(data))), None)
    if lines is None:
        raise DamagedReference(None, f"{path} should refer to an archive, but is damaged")
    name, size, length, start = lines
    index = disk.read(descriptor, length, start)
    place = start + length
    head = frames.parse_head(disk.read(descriptor, frames.HEAD, place), 0, framing.salt)
    ends = framing.decode(disk.read(descriptor, head.length, place), 0) if head else None
    if head is None or ends is None:
        return Reference(name, size, index, b"", b"", 0, damaged=True)
    first, last = ends[: len(ends) // 2], ends[len(ends) // 2 :]
    return Reference(name, size, index, first, last, place + head.length, damaged=not intact)
