"""The archive format of streams, as nats-server 2.15 writes and reads it (``server/archive``).

An archive is a list of entries: first ``state.json``, then one entry ``consumers/<name>`` for each
consumer, then the messages, whose entries have the subject as their name, then an empty entry.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple, cast

from pubsub.jetstream.backups.bounds import Bounds, check_size
from pubsub.jetstream.backups.contents import InvalidArchive, MessageRun
from pubsub.jetstream.extensions import COMPILED

if COMPILED:
    from pubsub.jetstream.native.archiving import find_run, list_run

__all__ = [
    "CONSUMERS",
    "END",
    "MAGIC",
    "ArchiveEntry",
    "ArchiveReader",
    "pack_entry",
    "pack_head",
    "split_run",
]

#: the first bytes of an archive
MAGIC = b"NATSARC1"
#: the beginning of the names of consumers
CONSUMERS = b"consumers/"
#: The maximum size of an entry that is no message: a consumer with two million pending messages.
_LARGEST = 128 * 1024 * 1024
#: Stores keep the length of a subject in 16 bits.
_LONGEST_NAME = 65535
#: The bytes from which on the state of a consumer is not copied: that takes milliseconds for each
#: megabyte, and 300,000 pending messages have 17 MB.
_LARGE = 1 << 20


class ArchiveEntry(NamedTuple):
    """A message, the state of the stream, or a consumer."""

    name: bytes
    #: nanoseconds since 1970
    time: int = 0
    seq: int = 0
    headers: bytes = b""
    payload: bytes = b""


#: the last entry of a complete archive
END = ArchiveEntry(b"")


def _pack_number(number: int) -> bytes:
    packed = bytearray()
    while number > 0x7F:
        packed.append(number & 0x7F | 0x80)
        number >>= 7
    packed.append(number)
    return bytes(packed)


def pack_entry(entry: ArchiveEntry) -> bytes:
    """Encode an entry."""
    return pack_head(entry, len(entry.payload)) + entry.payload


def pack_head(entry: ArchiveEntry, size: int) -> bytes:
    """Encode an entry without its payload, which has this size."""
    zigzag = entry.time * 2 if entry.time >= 0 else -entry.time * 2 - 1
    numbers = (len(entry.name), zigzag, entry.seq, len(entry.headers), size)
    head = b"".join([_pack_number(number) for number in numbers])
    return b"".join([head, entry.name, entry.headers])


def split_run(run: MessageRun) -> tuple[list[int], list[bytes], list[int]]:
    """The sequences and the subjects of its messages, and where each ends in its entries. Only
    compiled code finds runs."""
    return cast("tuple[list[int], list[bytes], list[int]]", list_run(run.entries))


class _Incomplete(Exception):
    """The entry is not complete yet: more bytes are needed."""


class ArchiveReader:
    """Parses an archive that arrives in pieces of any size."""

    def __init__(self, bounds: Bounds | None = None) -> None:
        self._bounds = bounds or Bounds()
        self._buffer = bytearray()
        self._started = False
        #: whether the last entry has been read
        self.is_complete = False

    def feed(self, data: bytes) -> Iterator[ArchiveEntry]:
        """Add data, and yield the entries that are complete.

        :raises InvalidArchive: the data is damaged, or is not an archive.
        """
        return cast("Iterator[ArchiveEntry]", self.feed_runs(data, joined=False))

    def feed_runs(self, data: bytes, *, joined: bool) -> Iterator[ArchiveEntry | MessageRun]:
        """The same; with ``joined`` and compiled code, ordinary messages are not decoded."""
        if self.is_complete:
            return
        self._buffer += data
        if not self._started:
            if len(self._buffer) < len(MAGIC):
                return
            if not self._buffer.startswith(MAGIC):
                raise InvalidArchive("the backup is older than nats-server 2.15, or damaged")
            del self._buffer[: len(MAGIC)]
            self._started = True
        at = 0
        try:
            while not self.is_complete:
                if joined and COMPILED and (run := find_run(self._buffer, at)):
                    at += len(run[0])
                    yield MessageRun(*run)
                    continue
                entry, at = self._read(at)
                if entry == END:
                    self.is_complete = True
                else:
                    yield entry
        except _Incomplete:
            pass
        finally:
            del self._buffer[:at]

    def _read(self, at: int) -> tuple[ArchiveEntry, int]:
        numbers = []
        for _ in range(5):
            number, at = self._number(at)
            numbers.append(number)
        named, zigzag, seq, headed, filled = numbers
        check_size("the name of an entry", named, _LONGEST_NAME)
        if seq:
            check_size(f"message {seq}", headed + filled, self._bounds.message)
        else:
            check_size("an entry", headed + filled, _LARGEST)
            self._bounds.check_held(min(headed + filled, len(self._buffer) - at))
        name_end, head_end = at + named, at + named + headed
        end = head_end + filled
        if end > len(self._buffer):
            raise _Incomplete
        time = zigzag >> 1 ^ -(zigzag & 1)
        name, headers = bytes(self._buffer[at:name_end]), bytes(self._buffer[name_end:head_end])
        if filled >= _LARGE and not seq and name.startswith(CONSUMERS):
            return ArchiveEntry(name, time, seq, headers, self._take(head_end, end)), 0
        with memoryview(self._buffer) as view:
            return ArchiveEntry(name, time, seq, headers, bytes(view[head_end:end])), end

    def _take(self, start: int, end: int) -> bytes:
        """Return a part of the buffer without copying it, as a ``bytearray``. The buffer continues
        with the bytes after it."""
        part, self._buffer = self._buffer, self._buffer[end:]
        del part[end:]
        del part[:start]
        return cast(bytes, part)

    def _number(self, at: int) -> tuple[int, int]:
        number = 0
        for shift in range(0, 70, 7):
            if at >= len(self._buffer):
                raise _Incomplete
            byte = self._buffer[at]
            at += 1
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                return number, at
        raise InvalidArchive("a number is too long")
