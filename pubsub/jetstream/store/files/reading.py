"""Loads the messages of a stream in files, and their times.

``load`` and ``time_of`` wait for the disk: plugins and offline tools call them. The server calls
``load_now`` and ``time_now``, which leave a cache miss to ``cold_reads``.
"""

from __future__ import annotations

import errno
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from twisted.internet.defer import succeed

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.disk import store_failed
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.placed import offset_of, segment_of
from pubsub.jetstream.store.interfaces import NotCached
from pubsub.jetstream.store.replicated import ReplicatedStream
from pubsub.store_interfaces import StoredMessage, StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.files.cold_reads import ColdReads
    from pubsub.jetstream.store.files.log import StreamLog
    from pubsub.jetstream.store.files.losses import Losses
    from pubsub.jetstream.store.files.placed import PlacedIndex

__all__ = ["ReadableStream"]

#: The distance of the messages whose times are remembered, and their number: 100 kB.
_ROUND, _TIMES = 32, 1024
#: The number of corrupt messages in a row that the search for a time passes over.
_CORRUPT = 32


class ReadableStream(ReplicatedStream):
    """The methods of ``FileStream`` that read messages.

    :ivar known_first_time: the time of the latest first message that was read; 0 if none was.
    """

    name: str
    log: StreamLog
    losses: Losses
    _index: PlacedIndex
    _closed: bool
    #: The times that are read again and again: by each info, and by each search for a time. 0 means
    #: that only the message itself has its time.
    _times: dict[int, int]
    known_first_time = 0
    #: for each segment that the archive has not returned, a message to try; ``None`` if none is due
    _unread: dict[str, int] | None = None

    # messages

    def load(self, seq: int) -> StoredMessage | None:
        """Load a message by its sequence."""
        return self.load_now(seq, wait=True)

    def load_now(self, seq: int, *, wait: bool = False) -> StoredMessage | None:
        """Load a message that is cached.

        :raises NotCached: it is being fetched.
        """
        found = self._index.find(seq)
        if found is None:
            if seq in self.losses.lost:
                raise StoreFailed(f"message {seq} of stream {self.name} is damaged")
            return None
        place, size = found[1], self._index.size_at(seq) + records.UNCOUNTED
        try:
            data = self.log.read(place, size, wait)
        except OSError as error:
            raise self._read_failed(seq, place, error) from error
        if not (data or wait):
            raise self._miss(seq, place, size)
        if self.losses.unreadable:
            self.losses.readable(self.log.path_of(place))
        record = records.read_record(data, 0, self.log.salt)
        if record is None or record.seq != seq:
            raise self._found_corrupt(seq, place)
        return StoredMessage(seq, record.time, record.subject, record.headers, record.payload)

    def _read_failed(self, seq: int, place: int, error: OSError) -> StoreFailed:
        if self._counts_as_damage(error):
            self.losses.readable(self.log.path_of(place))
            return self._found_corrupt(seq, place)
        self.losses.read_failed(self.log.path_of(place), error)
        if getattr(self.log.files.disk, "archive", None) is not None:
            if self._unread is None:
                self._unread = {}
                self._cold.probe_later(self._probe)
            self._unread[self.log.path_of(place)] = seq
        return store_failed(f"read {self.log.directory}", error)

    def _probe(self) -> None:
        """Repeat failed reads, one at a time: otherwise their reports would outlast an outage."""
        while self._unread and not self._closed:
            path = next(iter(self._unread))
            # if it fails again, it becomes the last one
            seq = self._index.next_seq(None, self._unread.pop(path))
            is_needed = seq and self.log.path_of(self._index.place_of(seq)) == path
            if is_needed and path in self.losses.unreadable and (ready := self.fetch(seq)):
                ready.addCallback(self._probed, path, seq)
                return
            self.losses.readable(path)
        self._unread = None

    def _probed(self, failure: StoreFailed | None, path: str, seq: int) -> None:
        if self._unread is not None and path in self.losses.unreadable:
            self._unread[path] = seq
            self._cold.probe_later(self._probe)
        else:
            self._probe()

    def _found_corrupt(self, seq: int, place: int) -> StoreFailed:
        # a replica keeps the message: the others have it, and a leader must not pass it over
        if not self.group:
            self._index.remove(seq)
        self.losses.message_damaged(seq, self.log.path_of(place), offset_of(place))
        return StoreFailed(f"message {seq} of stream {self.name} is damaged")

    def _counts_as_damage(self, error: OSError) -> bool:
        """Whether a failed read is a reason to take the message from another replica. An archive
        that fails would do so for all of them."""
        disk = self.log.files.disk
        is_local = not isinstance(disk, FramedDisk) or disk.archive is None
        return bool(self.group) and is_local and error.errno in (errno.EIO, errno.ENOENT)

    def peek(self, seq: int) -> StoredMessage | None:
        """Load an existing message; ``None``, without a report, if it cannot be read at once."""
        size = self._index.size_at(seq) + records.UNCOUNTED
        data = self.log.read(self._index.place_of(seq), size, wait=False)
        record = records.read_record(data, 0, self.log.salt)
        if record is None or record.seq != seq:
            return None
        return StoredMessage(seq, record.time, record.subject, record.headers, record.payload)

    # cache misses

    @property
    def _cold(self) -> ColdReads:
        assert self.log.files.cold is not None
        return self.log.files.cold

    @property
    def is_hanging(self) -> bool:
        """Whether a read of the store has not ended for seconds."""
        return bool(self._cold.problems)

    def fetch(self, seq: int) -> Deferred[StoreFailed | None] | None:
        """Begin to fetch a message that is not cached."""
        found = self._index.find(seq)
        if found is None:
            return None
        size = self._index.size_at(seq) + records.UNCOUNTED
        if self.log.read(found[1], size, wait=False):
            return None
        return self._miss(seq, found[1], size).ready

    def _miss(self, seq: int, place: int, size: int) -> NotCached:
        if self._closed:
            return NotCached(succeed(StoreFailed(f"stream {self.name} is closed")), is_new=False)
        cold, segment = self._cold, self.log.segments[segment_of(place)]
        before = cold.begun
        ready = cold.fetch(segment.path, size, offset_of(place), self.log.file_size(segment))
        return NotCached(ready.addCallback(self._fetched, seq, place), is_new=cold.begun > before)

    def _fetched(
        self, error: OSError | StoreFailed | None, seq: int, place: int
    ) -> StoreFailed | None:
        if isinstance(error, StoreFailed):
            return error
        if error is None and not self.losses.unreadable:
            return None
        if self._closed or seq not in self._index or self._index.place_of(seq) != place:
            return None
        if error is not None:
            return self._read_failed(seq, place, error)
        if self.peek(seq):
            self.losses.readable(self.log.path_of(place))
        return None

    def prefetch(self, seqs: Iterable[int], reader: int = 0, wanted: int | None = None) -> None:
        """Begin to fetch the first of some messages, which are probably not cached."""
        if not self._closed:
            self._cold.prefetch(self._in_files(seqs), reader or self.log.directory, wanted)

    def _in_files(self, seqs: Iterable[int]) -> Iterator[tuple[str, int, int]]:
        index, log, files = self._index, self.log, self.log.files
        key, path, end = -1, "", 0
        for seq in seqs:
            if (found := index.find(seq)) is None:
                continue
            if key != segment_of(found[1]):
                segment = log.segments[key := segment_of(found[1])]
                path, end = segment.path, log.file_size(segment)
                if (opened := files.peek(path)) is not None and files.disk.is_distant(opened):
                    # the archive reads ahead in threads of its own
                    return
            if (offset := offset_of(found[1])) < end:
                yield path, index.size_at(seq) + records.UNCOUNTED, offset

    def _must_fetch(self, seqs: Sequence[int]) -> bool:
        ready = self.fetch(seqs[0])
        if ready is not None:
            self.prefetch(seqs)
        return ready is not None

    # times

    def time_of(self, seq: int) -> int:
        """The time when a message was stored."""
        found = self._index.find(seq)
        if found is None:
            return 0
        try:
            time = self._times.get(seq) or self.log.time_of(found[1], seq)
            if not time and (message := self.load(seq)) is not None:
                time = message.time
        except StoreFailed:
            return 0
        return self._note_time(seq, found[1], time)

    def time_now(self, seq: int) -> int:
        """The same if the time is cached. An unreadable message counts as no older than the later
        ones: otherwise a read error would let it expire, with all before it.

        :raises NotCached: it is being fetched. That fetch does not fail.
        """
        if seq == self._index.first_seq and self._index.messages and (time := self._times.get(seq)):
            self.known_first_time = time
            return time
        found = self._index.find(seq)
        if found is None:
            return 0
        for _ in range(_CORRUPT):
            try:
                return self._note_time(
                    seq, found[1], self._times.get(seq) or self._read_time(seq, found[1])
                )
            except StoreFailed:
                seq = self._index.next_seq(None, seq + 1) if seq in self.losses.lost else 0
            if (found := self._index.find(seq)) is None:
                break
        return self.last_time

    def _read_time(self, seq: int, place: int) -> int:
        segment, is_first = self.log.segments[segment_of(place)], seq == self._index.first_seq
        if seq not in self._times and self.log.may_be_archived(segment) and not self._closed:
            ready = self._cold.fetch_time(segment.path, seq)
            raise NotCached(ready.addCallback(self._time_fetched, seq, is_first))
        try:
            message = self.load_now(seq)
        except NotCached as miss:
            if self._closed or seq in self.losses.lost or segment.path in self.losses.unreadable:
                raise StoreFailed(f"message {seq} is unreadable") from None
            size = self._index.size_at(seq) + records.UNCOUNTED

            def take_time(_: object) -> None:
                # not by the index, which may have lost a first message by now
                data = self._cold.find(segment.path, size, size, offset_of(place))
                if (record := records.read_record(data, 0, self.log.salt)) and record.seq == seq:
                    self._time_fetched(record.time, seq, is_first)

            miss.ready.addCallback(take_time)
            raise
        assert message is not None
        return message.time

    def _time_fetched(self, result: object, seq: int, is_first: bool) -> None:
        """Remember a time, since a search starts again after each miss."""
        if isinstance(result, (int, OSError)):
            self._remember(seq, result if isinstance(result, int) else 0)
            if is_first:
                self.known_first_time = self._times[seq] or self.known_first_time

    def _note_time(self, seq: int, place: int, time: int) -> int:
        is_first = seq == self._index.first_seq
        if is_first:
            self.known_first_time = time
        # a sequence that is on disk is never used again
        if (
            seq not in self._times
            and (is_first or seq % _ROUND == 0)
            and self.log.is_on_disk(place)
        ):
            if is_first:
                self._times = {each: known for each, known in self._times.items() if each > seq}
            self._remember(seq, time)
        return time

    def _remember(self, seq: int, time: int) -> None:
        if len(self._times) > _TIMES:
            del self._times[next(iter(self._times))]
        self._times[seq] = time
