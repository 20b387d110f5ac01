"""What a stream has to know about the headers of its messages: their ids and TTLs.

A stream that starts has to read its messages for that. A follower notes them as they arrive, so
that it can take over at once; and it reads the earlier ones in the background.
"""

from __future__ import annotations

import heapq
import re
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, compress, starmap
from operator import itemgetter
from typing import TYPE_CHECKING, TypeVar

from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.duplicates import Duplicates, IdColumns
from pubsub.jetstream.streams.id_records import has_had_ids, ids_after
from pubsub.jetstream.streams.search import each_message
from pubsub.router.large_dicts import SequenceDict
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.store.interfaces import Headed
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["MessageNotes", "MessageTtls", "as_long_as", "read_ids"]

#: the first header of a name, as :func:`~pubsub.jetstream.streams.headers.read_headers` finds it
_ID, _TTL = (re.compile(rb"(?s)\r\n%b(?::|(?=\r\n))(.*?)\r\n" % name) for name in (h.MSG_ID, h.TTL))
#: The number of removed messages whose TTLs are forgotten with each entry.
_FEW = 1024
#: The number of messages that are read in one step, and of ids from records.
_MESSAGES, _IDS = 32, 256

_Result = TypeVar("_Result")


class MessageTtls:
    """The messages that have a TTL.

    :ivar ends: a heap of (expiry time, sequence).
    :ivar kept: the messages with ``Nats-TTL: never``, which ``max_age`` does not remove.
    :ivar unread: the sequences whose TTLs are only in the store.
    """

    def __init__(self, unread: range = range(0)) -> None:
        self.ends: list[tuple[int, int]] = []
        self.kept: SequenceDict[None] = SequenceDict()
        self.unread = unread

    @classmethod
    def of(cls, config: StreamConfig, store: IStreamStore) -> MessageTtls:
        """Those of a store whose messages were not read."""
        return cls(range(store.first_seq, store.last_seq + 1)) if config.allow_msg_ttl else cls()

    def add(self, seq: int, stored: int, ttl: int) -> None:
        """Add a message; ``stored`` and ``ttl`` are nanoseconds."""
        if ttl == h.NO_EXPIRY:
            self.kept[seq] = None
        else:
            heapq.heappush(self.ends, (stored + ttl, seq))

    def read_some(self, store: IStreamStore) -> None:
        """Read the first messages of ``unread``. One that cannot be read expires like others."""
        unread = self.unread
        found, seq = store.search(None, unread.start, _MESSAGES)
        for each in found[: bisect_left(found, unread.stop)]:
            with suppress(StoreFailed):
                if (message := store.load(each)) is not None:
                    self.add_header(each, message.time, h.read_headers(message.headers).get(h.TTL))
        self.unread = range(seq or unread.stop, unread.stop)

    def add_header(self, seq: int, stored: int, value: bytes | None) -> None:
        """Add a message if its header is valid, which that of a copied one need not be."""
        if value and h.is_ttl(value):
            self.add(seq, stored, h.read_ttl(value))

    def free(self, slices: Slices) -> None:
        """Free the memory in steps."""
        slices.empty(self.ends)
        slices.empty(self.kept)


class MessageNotes:
    """The ids and TTLs of the messages in a store.

    :param now: nanoseconds since 1970.
    :ivar last_seq: that of the store after the last entry.
    :ivar unread: the ids up to this sequence are only in the store; 0 if there are none.
    :ivar unread_at: a time after that of all those messages.
    """

    def __init__(self, config: StreamConfig, store: IStreamStore, now: int) -> None:
        self.config, self.last_seq = config, store.last_seq
        self.ids = Duplicates(config.duplicate_window)
        self.unread, self.unread_at = store.last_seq, max(now, store.last_time)
        self.ttls = MessageTtls.of(config, store)

    def fits(self, config: StreamConfig) -> bool:
        """Whether the notes are also complete for another configuration."""
        own = self.config
        return (own.duplicate_window, own.allow_msg_ttl, own.mirror is None) == (
            config.duplicate_window,
            config.allow_msg_ttl,
            config.mirror is None,
        )

    def add(self, messages: Sequence[Headed], records: Sequence[tuple[str, bytes]]) -> None:
        """Note the messages after ``last_seq``. There is no Python code for each id.

        :param records: the new ones of the store, with the ids of messages that are gone already.
        """
        seqs, times, _, headers = zip(*messages, strict=True) if messages else ((),) * 4
        if self.config.mirror is None:
            ids = _values(_ID, seqs, times, headers)
            if gone := [*ids_after(records, self.last_seq)]:
                # the time 0 only keeps the id of the last message, and is in no window
                rows = filter(itemgetter(1), _rows((ids, *gone)))
                ids = (
                    IdColumns(*zip(*ordered, strict=True)) if (ordered := sorted({*rows})) else ids
                )
            if ids.ids:
                self.ids.add_all(ids)
                self.ids.forget(ids.times[-1])
        if self.config.allow_msg_ttl:
            for seq, time, value in zip(*_values(_TTL, seqs, times, headers), strict=True):
                self.ttls.add_header(seq, time, value)

    def applied(self, store: IStreamStore) -> None:
        """An entry was applied, and its messages are noted."""
        ends, added, self.last_seq = self.ttls.ends, store.last_seq - self.last_seq, store.last_seq
        # some more than were added: all of them could take too long
        for _ in range(2 * added + _FEW) if ends else ():
            if not ends or store.subject_of(ends[0][1]):
                break
            heapq.heappop(ends)

    def read(self, store: IStreamStore, now: Callable[[], int]) -> Steps[None]:
        """Read what is only in the store of a follower, in steps. A stream that has had no ids may
        never need them."""

        def pages() -> Iterator[IdColumns]:
            return ids_after([(name, each[0]) for name, each in store.consumers().items()], 0)

        if self.unread and self.config.mirror is None and has_had_ids(store):
            seqs = range(store.seq_at(now() - self.ids.window), self.unread + 1)
            stored = yield from read_ids(store, seqs, self.ids.window, pages, now)
            stored.extend(self.ids)
            self.ids, self.unread = stored, 0
        while self.ttls.unread:
            self.ttls.read_some(store)
            yield

    def revert(self, store: IStreamStore, slices: Slices) -> None:
        """Forget the changes that a leader had not committed. It may have let messages expire."""
        self.ids.revert(store.last_seq, b"")
        self.last_seq, self.unread = store.last_seq, min(self.unread, store.last_seq)
        self.ttls.free(slices)
        self.ttls = MessageTtls.of(self.config, store)

    def free(self, slices: Slices) -> None:
        """Free the memory in steps."""
        self.ttls.free(slices)
        if self.ids:
            slices.run(self.ids.clear())


def as_long_as(condition: Callable[[], bool], steps: Steps[_Result]) -> Steps[_Result | None]:
    """Do steps while a condition holds; return their result, or ``None`` if they were ended."""
    try:
        while condition():
            yield next(steps)
    except StopIteration as end:
        result: _Result = end.value
        return result
    return None


def read_ids(
    store: IStreamStore,
    seqs: range,
    window: int,
    pages: Callable[[], Iterable[IdColumns]],
    now: Callable[[], int],
) -> Steps[Duplicates]:
    """Read the ids in the window, in steps.

    :param seqs: from the first message in the window to the last one whose id is wanted.
    :param pages: returns the ids in the records.
    """
    stored = Duplicates(window)
    for message in each_message(store, None, seqs.start):
        if message is None:
            yield
        elif message.seq >= seqs.stop:
            break
        elif message.headers:
            message_id = h.read_headers(message.headers).get(h.MSG_ID, b"")
            stored.add(message_id, message.seq, message.time)
    # only now, since messages may have been removed in the meantime
    runs: list[list[IdColumns]] = []
    for number, page in enumerate(pages(), 1):
        # most pages continue the one before
        if not runs or runs[-1][-1].seqs[-1] > page.seqs[0]:
            runs.append([])
        runs[-1].append(page)
        if number % _IDS == 0 or len(page.ids) > _IDS // 8:
            yield
    if not runs:
        return stored
    joined, last, oldest = Duplicates(window), 0, max(now() - window, 0)
    rows = heapq.merge(*map(_rows, [[stored.between(0, seqs.stop)], *runs]))
    for number, (seq, time, message_id) in enumerate(rows, 1):
        if last < seq < seqs.stop and time > oldest:
            joined.add(message_id, seq, time)
            last = seq
        if number % _IDS == 0:
            yield
    yield from stored.clear()
    return joined


def _rows(pages: Iterable[IdColumns]) -> Iterator[tuple[int, int, bytes]]:
    return chain.from_iterable(starmap(zip, pages))


def _values(
    header: re.Pattern[bytes], seqs: Sequence[int], times: Sequence[int], headers: Sequence[bytes]
) -> IdColumns:
    """The messages in which a header is not empty, with its values."""
    found = [*map(header.search, headers)]
    values = [*map(bytes.strip, map(itemgetter(1), filter(None, found)))]
    return IdColumns(
        [*compress(compress(seqs, found), values)],
        [*compress(compress(times, found), values)],
        [*filter(None, values)],
    )
