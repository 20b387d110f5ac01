"""The ids of a stream's messages, which a restart does not change.

The store has the id of each message in the duplicate window, and that of the last message: in the
message itself, or in a record that is written *before* the message is removed
(:mod:`pubsub.jetstream.streams.id_records`). So a stream pays nothing for that unless it removes
messages with recent ids.

After a start, a stream that has had ids reads them in steps. Publishers and removals wait for that:
a removal needs the id of its message at once. Other streams look for ids when they get the first.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.duplicates import Duplicates, IdColumns
from pubsub.jetstream.streams.fetching import load_now, retrying
from pubsub.jetstream.streams.id_records import IdRecords
from pubsub.jetstream.streams.notes import MessageNotes, first_in_window, read_ids
from pubsub.steps import complete
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["MessageIds"]

#: The number of ids that are written without a look at the disk.
_FEW = 256
#: The number of ids that are written at once, in about a millisecond.
_TOGETHER = 4096
#: The number of steps that read the ids of a small stream, for which no message is put back.
_SHORT = 4
#: Seconds after a failure until the ids are read again.
_RETRY = 1.0
#: Seconds between two checks whether a full disk has space again.
_FULL_DISK = 1.0
#: An account reports at most this free space if the disk is full; no limit is exceeded so far.
_NO_DISK = -(2**61)


class MessageIds:
    """The ids of one stream.

    :ivar recent: the ids in memory. Until :meth:`read`, those from before the start are missing.
    :ivar failure: why they cannot be read at present.
    """

    _log = Logger()

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self._records = IdRecords(stream)
        self.recent = Duplicates(stream.config.duplicate_window)
        #: The ids up to this sequence are only in the store; 0 if all were read. The first of these
        #: messages within the window, 0 if it is unknown; and the time of the start.
        self._unread = self._first_unread = self._unread_at = 0
        #: ``recent.last`` is unknown while this is the last sequence
        self._unread_last = 0
        #: the steps that read the ids, which all callers share
        self._reading: Steps[None] | None = None
        self.failure: StoreFailed | None = None
        self._retry_at = 0.0
        #: the records have all ids of the window below this sequence
        self._saved = 0
        #: runs while the disk is full: then no ids are written, so that removals can make space
        self._full: IDelayedCall | None = None
        #: whether the records lack ids for that reason
        self._incomplete = False

    def recall(self) -> None:
        """Discard the ids in memory; they are read from the store when one is needed."""
        stream = self._stream
        self._records.flush()
        self.recent = Duplicates(stream.config.duplicate_window)
        self._unread = self._unread_last = stream.store.last_seq
        self._reading = None
        self._first_unread, self._unread_at = 0, max(stream.now(), stream.store.last_time)
        self._load_records()

    def adopt(self, notes: MessageNotes) -> None:
        """Begin with the ids that a follower has noted."""
        self.recent, self._unread, self._unread_at = notes.ids, notes.unread, notes.unread_at

    def leave(self, notes: MessageNotes) -> None:
        """Leave the ids to a follower, as the stream stops."""
        notes.ids, notes.unread, notes.unread_at = self.recent, self._unread, self._unread_at
        self.recent, self._unread = Duplicates(self.recent.window), 0

    def _load_records(self) -> None:
        self._saved = 0
        self._records.load()
        if self._records.exist:
            self._stream.watchers[self._removing] = None

    def revert(self, failure: StoreFailed | None = None) -> None:
        """Forget the ids of messages that the store has lost."""
        store = self._stream.store
        self.recent.revert(store.last_seq, b"")
        self._unread, self._unread_last = min(self._unread, store.last_seq), store.last_seq
        self._load_records()
        if failure is not None and failure.full and self._full is None and self._records.exist:
            self._wait_for_space(store.last_seq, store.size)
        elif self._incomplete and self._full is None:
            self._wait_for_space(store.last_seq, 0)

    def stop(self) -> None:
        """Stop the timers."""
        self._records.stop()
        if self._full is not None and self._full.active():
            self._full.cancel()

    # reading

    def known(self) -> Duplicates:
        """The ids of all messages in the window. Called before a message with an id is stored.

        :raises ApiError: some cannot be read.
        """
        if self._unread:
            # publishers and sources retry in steps, before they get here
            if self.failure is None:
                complete(self.prepare())
            if self.has_unread:
                raise ApiError(errors.STREAM_STORE_FAILED, str(self.failure))
        if not self._records.exist:
            self._records.begin()
            self._stream.watchers[self._removing] = None
        self.recent.timeline = self._stream.timeline
        return self.recent

    def last(self) -> bytes:
        """The id of the last message, even if it was removed; ``b""`` if it had none."""
        if self._unread_last:
            complete(self._read_last())
        return self.recent.last

    def _read_last(self) -> Steps[None]:
        store, seq = self._stream.store, self._unread_last
        found = (yield from self._load([seq])).ids if seq == store.last_seq else ()
        if seq and seq == self._unread_last:
            if seq == store.last_seq:
                self.recent.last = found[0] if found else self._records.find(seq)
            self._unread_last = 0

    @property
    def are_used(self) -> bool:
        """Whether the stream has had a message with an id."""
        return self._records.exist

    @property
    def has_unread(self) -> bool:
        """Whether the store may have ids of the window that are not in memory."""
        if self._unread and self._unread_at <= self._stream.now() - self.recent.window:
            self._unread, self._reading, self.failure = 0, None, None
        return bool(self._unread)

    @property
    def is_unprepared(self) -> bool:
        """Whether :meth:`known`, :meth:`last` or a removal may have to read the store."""
        if self._unread_last and self._unread_last != self._stream.store.last_seq:
            self._unread_last = 0
        return bool(self._unread_last or (self._unread and self.has_unread))

    @property
    def are_due(self) -> bool:
        """Whether removals have to wait for :meth:`prepare`."""
        return self._records.exist and self.is_unprepared

    def prepare(self) -> Steps[None]:
        """Read the ids, and that of the last message, in steps; or set ``failure``."""
        seconds = self._stream.clock.seconds
        if self.failure is None or seconds() >= self._retry_at:
            try:
                yield from self.read()
            except StoreFailed as error:
                self.failure, self._retry_at = error, seconds() + _RETRY
        if self._unread_last and not self._stream.closed:
            yield from self._read_last()

    def prepare_removals(self) -> Steps[None]:
        """The same if removals need it."""
        if self.are_due:
            yield from self.prepare()

    def prepare_soon(self) -> Steps[None] | None:
        """The same at once if it is little work; otherwise return the rest of it."""
        steps = self.prepare()
        for count, waiting in enumerate(islice(steps, _SHORT), 1):
            if waiting is not None or count == _SHORT:
                return steps
        return None

    def _first_to_read(self) -> Steps[int]:
        if not self._first_unread:
            stream = self._stream
            self._first_unread = yield from first_in_window(
                stream.store, stream.timeline, self.recent.window, stream.now()
            )
        return self._first_unread

    def read(self) -> Steps[None]:
        """Read the ids from before the start, in steps.

        :raises StoreFailed: a message cannot be read at present.
        """
        while self.has_unread and not self._stream.closed:
            steps, self._reading = self._reading or self._read_all(), None
            for waiting in islice(steps, 1):
                self._reading = steps
                yield waiting

    def _read_all(self) -> Steps[None]:
        stream, pages = self._stream, self._records.pages
        seqs = range((yield from self._first_to_read()), self._unread + 1)
        stored = yield from read_ids(stream.store, seqs, self.recent.window, pages, stream.now)
        # the configuration may have changed meanwhile
        stored.window = self.recent.window
        stored.extend(self.recent)
        self.recent, self._unread, self.failure = stored, 0, None

    def _load(self, seqs: Iterable[int]) -> Steps[IdColumns]:
        """Read the ids of these messages; a missing or damaged message has none."""
        found, store = Duplicates(0), self._stream.store
        for seq in seqs:
            with suppress(StoreFailed):
                if (message := (yield from retrying(load_now, store, seq))) is not None:
                    found.add(h.read_headers(message.headers).get(h.MSG_ID, b""), seq, message.time)
        return found.between(0, store.last_seq + 1)

    # writing

    def skipped(self, message_id: bytes, now: int) -> None:
        """The last sequence was skipped for a message that no consumer needs."""
        seq = self._stream.store.last_seq
        self.recent.add(message_id, seq, now)
        if message_id:
            self._write(IdColumns([seq], [now], [message_id]))

    def skip(self, count: int) -> None:
        """Skip sequences. The last id stays that of the last message."""
        store, last = self._stream.store, self.last()
        store.skip(count)
        if last and count:
            self._write(IdColumns([store.last_seq], [0], [last]))

    def _removing(self, seqs: Sequence[int], replaced: bool) -> None:
        """Store the ids of messages that are about to be removed."""
        stream, found = self._stream, IdColumns((), (), ())
        if isinstance(seqs, range) and len(seqs) > _TOGETHER and seqs[0] <= stream.store.first_seq:
            # a purge or a rollup, which has usually done this in steps
            complete(self.save_before(seqs[-1] + 1))
        elif seqs[-1] >= self._saved:
            if seqs[0] <= self._unread and self.has_unread:
                # other ids cannot be read; without this wait, these would be lost
                start = bisect_left(seqs, complete(self._first_to_read()))
                self._write(complete(self._load(seqs[start : bisect_right(seqs, self._unread)])))
            found = self.recent.select(seqs[bisect_left(seqs, self._saved) :])
            self._write(found)
        seq = seqs[-1]
        if seq == stream.store.last_seq and seq not in found.seqs[-1:] and (last := self.last()):
            # the time 0 is in no window
            self._write(IdColumns([seq], [0], [last]))

    def save_before(self, end: int) -> Steps[None]:
        """Store all ids below a sequence in steps, as their messages will be removed at once."""
        if self._records.exist and end > self._saved:
            if self.has_unread and end > (yield from self._first_to_read()):
                yield from self.read()
            yield from self._save(max(self._saved, self._stream.store.first_seq), end)

    def _save(self, first: int, end: int) -> Steps[None]:
        commits = self._stream.commits
        failed = commits.failed_last
        while not self._stream.closed and not commits.failure_since(failed):
            found = self.recent.between(first, end, _TOGETHER)
            if len(found.ids) > _FEW:
                self._check_disk()
            if found.ids:
                self._write(found)
                commits.touched(len(found.ids))
            if len(found.ids) < _TOGETHER:
                self._saved = max(self._saved, min(end, self._stream.store.last_seq + 1))
                return
            first = found.seqs[-1] + 1
            yield

    def _write(self, found: IdColumns) -> None:
        if not found.ids:
            return
        if self._full is None:
            self._records.add(found)
        elif not self._incomplete:
            self._incomplete = True
            self._log.warn(
                "Stream {stream}: the disk is full, so the ids of removed messages are not saved; "
                "their duplicates may be accepted after a restart. Free disk space",
                stream=self._stream.config.name,
            )

    def _check_disk(self) -> None:
        """Write no ids if the disk is full: many would use up its reserve, which a purge needs."""
        stream = self._stream
        if self._full is None and stream.account.free_space(stream.config.storage) <= _NO_DISK:
            self._wait_for_space(stream.store.last_seq, stream.store.size)

    def _wait_for_space(self, seq: int, size: int) -> None:
        """Write no ids until the stream has stored a message after ``seq``, or has lost half of its
        ``size``. Then write those that are missing."""
        stream = self._stream
        if stream.visible <= seq and 2 * stream.store.size >= size:
            self._full = stream.clock.callLater(_FULL_DISK, self._wait_for_space, seq, size)
            return
        self._full = None
        if self._incomplete:
            stream.work.run(self._complete_records)

    def _complete_records(self) -> Steps[None]:
        stream = self._stream
        failed = stream.commits.failed_last
        yield from self.read()
        yield from self._save(0, stream.store.last_seq + 1)

        def confirm() -> None:
            self._incomplete = self._full is not None

        stream.commits.changed()
        stream.commits.after(confirm, since=failed)
