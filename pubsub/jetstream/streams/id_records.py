"""Keeps the ids of removed messages in the store of their stream, until they leave the window.

The ids are the configurations of records (``store/server_records.py``), so each store
can keep them, and commits them together with the removals. A record consists of *pages*::

    version (1 byte), number of ids (4), length of their text (4), the newest time (8), the highest
    sequence (8), the sequences (8 each), the times (8 each), the ids with CR LF between them

Each commit with removals adds a record, and small records are joined from time to time. An id may
be in several pages. The record ``server.ids`` has no pages: it shows that messages have had ids.
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, starmap
from typing import TYPE_CHECKING, NamedTuple

from twisted.logger import Logger

from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams.duplicates import IdColumns

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.store_interfaces import IConsumerStore, IStreamStore

__all__ = ["IdRecords", "has_had_ids", "ids_after"]

_IDS = OwnRecord.IDS
_VERSION = _IDS.version
_HEAD = struct.Struct("<BIIQQ")
#: The bytes from which on a record is not joined with others. One is at most four times as large,
#: and is encoded, copied or decoded in a fraction of a millisecond.
_FULL = 32 * 1024
#: The number of ids that may wait for a commit; they are encoded in about a millisecond.
_WAITING = 4096
#: The number of small records that are joined.
_SMALL = 32
#: The number of records that are deleted in one turn of the reactor.
_AT_ONCE = 256
#: Bounds for the seconds between two searches for expired records. An update can shorten the
#: window at any time.
_SHORTEST, _LONGEST = 1.0, 60.0
_SECOND = 1_000_000_000


class _Record(NamedTuple):
    """A record with pages."""

    kept: IConsumerStore
    pages: bytes
    #: the newest time and the highest sequence in them
    time: int
    seq: int


def _encode(columns: IdColumns) -> Iterator[tuple[bytes, int, int]]:
    """Encode ids as pages; each comes with its newest time and its highest sequence."""
    seqs, times, ids = columns
    if len(ids) > 1 and sum(map(len, ids)) + 18 * len(ids) > 2 * _FULL:
        for half in (slice(len(ids) // 2), slice(len(ids) // 2, None)):
            yield from _encode(IdColumns(seqs[half], times[half], ids[half]))
    elif ids:
        text, newest = b"\r\n".join(ids), max(times)
        head = _HEAD.pack(_VERSION, len(ids), len(text), newest, seqs[-1])
        yield head + struct.pack(f"<{2 * len(ids)}Q", *seqs, *times) + text, newest, seqs[-1]


def _heads(pages: bytes) -> Iterator[tuple[int, int, int, int, int]]:
    """For each page: where its columns begin and end, its number of ids, its time and sequence.

    :raises ValueError: the bytes are no pages of this version.
    """
    end = 0
    while end + _HEAD.size <= len(pages) and pages[end] == _VERSION:
        _, count, length, time, seq = _HEAD.unpack_from(pages, end)
        start = end + _HEAD.size
        end = start + 16 * count + length
        if pages.count(b"\r\n", end - length, end) != count - 1 or end > len(pages):
            raise ValueError("a page is incomplete")
        yield start, end, count, time, seq
    if end != len(pages) or not pages:
        raise ValueError("the format is unknown")


def _decode(pages: bytes, after: int = -1) -> Iterator[IdColumns]:
    """Decode the pages that have a sequence above ``after``."""
    for start, end, count, _, seq in _heads(pages):
        if seq > after:
            numbers = struct.unpack_from(f"<{2 * count}Q", pages, start)
            ids = pages[start + 16 * count : end].split(b"\r\n")
            yield IdColumns(numbers[:count], numbers[count:], ids)


def has_had_ids(store: IStreamStore) -> bool:
    """Whether messages with ids were published to a stream."""
    return OwnRecord.HAS_IDS.get(store) is not None


def ids_after(records: Iterable[tuple[str, bytes]], seq: int) -> Iterator[IdColumns]:
    """The ids of the messages after a sequence in some records of a store, which have any names."""
    for name, pages in records:
        # the start of the stream reports a record that cannot be read
        with suppress(ValueError):
            for page in _decode(pages, seq) if name.startswith(_IDS.prefix) else ():
                start = bisect_right(page.seqs, seq)
                yield IdColumns(page.seqs[start:], page.times[start:], page.ids[start:])


class IdRecords:
    """The stored ids of one stream.

    :ivar exist: whether messages of the stream have had ids.
    """

    _log = Logger()

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self.exist = False
        #: all records with pages, by their numbers
        self._records: dict[int, _Record] = {}
        #: the numbers of those that will be joined, and their bytes
        self._small: list[int] = []
        self._small_size = self._number = 0
        self._timer: IDelayedCall | None = None
        #: the ids that the next commit has to write, and their number
        self._waiting: list[IdColumns] = []
        self._count = 0
        # These stores write removals last. With others, a crash could keep a removal, and lose the
        # later changes of the same commit.
        self._most = _WAITING if type(stream.store) in (FileStream, MemoryStream) else 0

    def __bool__(self) -> bool:
        return bool(self._records or self._waiting)

    def load(self) -> None:
        """Find the records in the store, at the start and after it has lost changes."""
        store = self._stream.store
        # the store has lost the removals of these, too
        self._waiting, self._count = [], 0
        self.exist = has_had_ids(store)
        self._records, self._small, self._small_size = {}, [], 0
        for digits, (pages, kept) in _IDS.each(store).items():
            if digits.isdecimal():
                self._number = max(self._number, int(digits))
                self._adopt(int(digits), pages, kept)
        # A backup or a damaged store can end before these messages. Their sequences will be used
        # again, and their publishers have to be able to send them again.
        for number in [n for n, record in self._records.items() if record.seq > store.last_seq]:
            for seqs, times, ids in _decode(self._records[number].pages):
                end = bisect_right(seqs, store.last_seq)
                for page in _encode(IdColumns(seqs[:end], times[:end], ids[:end])):
                    self._write(*page)
            self._delete(number)
            self._stream.commits.touched()
        self._plan()

    def _adopt(self, number: int, pages: bytes, kept: IConsumerStore) -> None:
        try:
            *_, times, seqs = zip(*_heads(pages), strict=True)
        except ValueError as error:
            if self._stream.may_log():
                self._log.warn(
                    "Stream {stream}: cannot read the ids of some removed messages: {error}. "
                    "Their duplicates may be accepted; check the disk",
                    stream=self._stream.config.name,
                    error=error,
                )
        else:
            self._keep(number, _Record(kept, pages, max(times), max(seqs)))

    def begin(self) -> None:
        """Record that messages of the stream have ids."""
        OwnRecord.HAS_IDS.add(self._stream.store)
        self._stream.commits.touched()
        self.exist = True

    def add(self, columns: IdColumns) -> None:
        """Store ids with the next commit, if they are in the window or that of the last message."""
        self._waiting.append(columns)
        self._count += len(columns.ids)
        if self._count >= self._most:
            self.flush()
        else:
            self._stream.commits.before_commit = self.flush

    def flush(self) -> None:
        """Pass the waiting ids to the store."""
        stream, waiting = self._stream, self._waiting
        if not waiting:
            return
        self._waiting, self._count, columns = [], 0, waiting[0]
        oldest, last = stream.now() - stream.config.duplicate_window, stream.store.last_seq
        if len(waiting) > 1:
            rows = sorted(chain.from_iterable(starmap(zip, waiting)))
            columns = IdColumns(*zip(*rows, strict=True))
        if min(columns.times) <= oldest:
            rows = [row for row in zip(*columns, strict=True) if row[1] > oldest or row[0] == last]
            if not rows:
                return
            columns = IdColumns(*zip(*rows, strict=True))
        for page in _encode(columns):
            self._write(*page)
            if len(self._small) >= _SMALL or self._small_size >= _FULL:
                self._join()
        if self._timer is None:
            self._plan()

    def _write(self, pages: bytes, time: int, seq: int) -> None:
        self._number += 1
        kept = _IDS.add(self._stream.store, pages, str(self._number))
        self._keep(self._number, _Record(kept, pages, time, seq))

    def _keep(self, number: int, record: _Record) -> None:
        self._records[number] = record
        if len(record.pages) < _FULL:
            self._small.append(number)
            self._small_size += len(record.pages)

    def _join(self) -> None:
        numbers = self._small[-_SMALL:]
        kept, pages, times, seqs = zip(*map(self._records.pop, numbers), strict=True)
        self._small, self._small_size = [], 0
        # first the new record, since a crash can lose the later changes of a commit
        self._write(b"".join(pages), max(times), max(seqs))
        for each in kept:
            each.destroy()

    def _delete(self, number: int) -> None:
        record = self._records.pop(number)
        record.kept.destroy()
        if number in self._small:
            self._small.remove(number)
            self._small_size -= len(record.pages)

    def pages(self) -> Iterator[IdColumns]:
        """The ids that are stored now, in any order."""
        self.flush()
        stored = [record.pages for record in self._records.values()]
        return (columns for pages in stored for columns in _decode(pages))

    def find(self, seq: int) -> bytes:
        """The id of the last message of the stream; ``b""`` if no record has it."""
        self.flush()
        for record in self._records.values():
            for seqs, _, ids in _decode(record.pages) if record.seq == seq else ():
                if seqs[-1] == seq:
                    return ids[-1]
        return b""

    def _plan(self) -> None:
        if self._timer is None and self._records:
            seconds = self._stream.config.duplicate_window / _SECOND / 4
            seconds = min(max(seconds, _SHORTEST), _LONGEST)
            self._timer = self._stream.clock.callLater(seconds, self._expire)

    def _expire(self) -> None:
        """Delete the records whose ids have left the window, but keep that of the last message."""
        stream, self._timer = self._stream, None
        now, born = stream.now(), stream.timeline.born
        oldest, last = now - stream.config.duplicate_window, stream.store.last_seq
        expired = [
            n
            for n, each in self._records.items()
            if born(each.seq, each.time, now) <= oldest and each.seq < last
        ]
        for number in expired[:_AT_ONCE]:
            self._delete(number)
        if expired:
            stream.commits.touched()
        if len(expired) > _AT_ONCE:
            self._timer = stream.clock.callLater(0, self._expire)
        self._plan()

    def stop(self) -> None:
        """Stop the timer."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
