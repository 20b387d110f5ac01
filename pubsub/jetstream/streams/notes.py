"""What a stream has to know about the headers of its messages: their ids and TTLs.

A stream that starts reads them from its store. A follower notes them as they arrive, so
that it can take over at once; and it reads the earlier ones in the background.
"""

from __future__ import annotations

import heapq
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import compress, pairwise, repeat
from operator import itemgetter
from typing import TYPE_CHECKING, TypeVar

from pubsub.jetstream.lazy_heap import LazyHeap
from pubsub.jetstream.store.server_records import all_records
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.duplicates import Duplicates, IdColumns
from pubsub.jetstream.streams.fetching import retrying
from pubsub.jetstream.streams.id_records import has_had_ids, ids_after
from pubsub.jetstream.streams.stored_headers import HeaderReader, each_part, values_in
from pubsub.jetstream.streams.timeline import SKEW, Timeline
from pubsub.router.large_dicts import SequenceDict

if TYPE_CHECKING:
    from pubsub.jetstream.store.interfaces import Headed
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.jetstream.streams.stored_headers import HeaderValues
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["MessageNotes", "MessageTtls", "as_long_as", "first_in_window", "read_ids"]

#: The number of removed messages whose TTLs are forgotten with each entry.
_FEW = 1024
#: The number of sequences whose ids are put in order together, in about a millisecond.
_SPAN = 2048

#: The bytes of an entry in ``ends`` (a tuple, two numbers and a pointer), and of one in ``kept``.
_END_SIZE, _KEPT_SIZE = 152, 82

_Result = TypeVar("_Result")
#: Columns whose ids are joined like lines of headers. As objects, those that a start reads would
#: take more memory than their table.
_Packed = tuple[Sequence[int], Sequence[int], bytes]


class MessageTtls:
    """The messages that have a TTL, and removed ones until :meth:`prune` finds them.

    :ivar ends: a heap of (expiry time, sequence).
    :ivar kept: the messages with ``Nats-TTL: never``, which ``max_age`` does not remove.
    :ivar unread: the sequences whose TTLs are only in the store.
    """

    def __init__(self, unread: range = range(0)) -> None:
        self.ends: LazyHeap[tuple[int, int]] = LazyHeap()
        self.kept: SequenceDict[None] = SequenceDict()
        self._kept_seqs: LazyHeap[int] = LazyHeap()
        self.unread = unread
        self.reader = HeaderReader(h.TTL, strict=False)

    @classmethod
    def of(cls, config: StreamConfig, store: IStreamStore) -> MessageTtls:
        """Those of a store whose messages were not read."""
        return cls(range(store.first_seq, store.last_seq + 1)) if config.allow_msg_ttl else cls()

    @property
    def nbytes(self) -> int:
        """The bytes of the TTLs on the heap."""
        return _END_SIZE * len(self.ends) + _KEPT_SIZE * len(self.kept)

    def add(self, seq: int, stored: int, ttl: int) -> None:
        """Add a message; ``stored`` and ``ttl`` are nanoseconds."""
        if ttl != h.NO_EXPIRY:
            heapq.heappush(self.ends, (stored + ttl, seq))
        elif seq not in self.kept:
            self.kept[seq] = None
            heapq.heappush(self._kept_seqs, seq)

    def prune(self, store: IStreamStore, slices: Slices) -> None:
        """Forget the messages that the store has removed, if these may be the majority."""
        if self.ends:
            self.ends.prune(store.messages, lambda end: store.subject_of(end[1]), slices)
        if self._kept_seqs:
            self._kept_seqs.prune(store.messages, partial(self._check_kept, store), slices)

    def _check_kept(self, store: IStreamStore, seq: int) -> bool:
        """Return whether a kept message exists; forget it otherwise."""
        if not store.subject_of(seq):
            del self.kept[seq]
        return seq in self.kept

    def read_some(self, store: IStreamStore) -> None:
        """Read the first messages of ``unread``. One that cannot be read expires like others.

        :raises NotCached: they are being fetched.
        """
        found, self.unread = self.reader.read(store, self.unread)
        self.add_headers(found)

    def add_headers(self, found: HeaderValues) -> None:
        """Add the messages whose header is valid, which that of a copied one need not be."""
        ttls = {value: h.read_ttl(value) for value in {*found.values} if h.is_ttl(value)}
        for seq, stored, value in zip(*found, strict=True):
            if (ttl := ttls.get(value)) is None:
                continue
            # a follower comes here for each message, so the usual TTL takes no call
            if ttl > 0:
                heapq.heappush(self.ends, (stored + ttl, seq))
            else:
                self.add(seq, stored, ttl)

    def free(self, slices: Slices) -> None:
        """Free the memory in steps."""
        self.ends.free(slices)
        self._kept_seqs.free(slices)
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
        self._last_time = store.last_time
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
            ids = IdColumns(*values_in(h.MSG_ID, seqs, times, headers))
            if gone := [*ids_after(records, self.last_seq)]:
                # the time 0 only keeps the id of the last message, and is in no window
                ids = _in_order([ids, *gone], 0)
            if ids.ids:
                self.ids.add_all(ids)
                self.ids.forget(ids.times[-1])
        if self.config.allow_msg_ttl:
            self.ttls.add_headers(values_in(h.TTL, seqs, times, headers))

    def applied(self, store: IStreamStore, slices: Slices) -> None:
        """An entry was applied, and its messages are noted."""
        ends, added, self.last_seq = self.ttls.ends, store.last_seq - self.last_seq, store.last_seq
        if store.last_time < self._last_time - SKEW:
            # ids with times in the future would keep all later ones in memory
            self.ids.timeline = Timeline(store)
        self._last_time = store.last_time
        first_seq = store.first_seq if ends else 0
        # some more than were added: all of them could take too long
        for _ in range(2 * added + _FEW) if ends else ():
            # renewals mostly remove the oldest messages, which need no search
            if not ends or (ends[0][1] >= first_seq and store.subject_of(ends[0][1])):
                break
            heapq.heappop(ends)
        self.ttls.prune(store, slices)

    def read(self, store: IStreamStore, now: Callable[[], int]) -> Steps[None]:
        """Read what is only in the store of a follower, in steps. A stream that has had no ids may
        never need them."""

        def pages() -> Iterator[IdColumns]:
            return ids_after([(name, each.data) for name, each in all_records(store).items()], 0)

        if self.unread and self.config.mirror is None and has_had_ids(store):
            timeline = self.ids.timeline = Timeline(store)
            first = yield from first_in_window(store, timeline, self.ids.window, now())
            seqs = range(first, self.unread + 1)
            stored = yield from read_ids(store, seqs, self.ids.window, pages, now)
            stored.extend(self.ids)
            self.ids, self.unread = stored, 0
        while self.ttls.unread:
            yield from retrying(self.ttls.read_some, store)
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


def first_in_window(store: IStreamStore, timeline: Timeline, window: int, now: int) -> Steps[int]:
    """The first message whose id may still count, else ``last_seq + 1``."""
    if store.last_time < now - window and not timeline.setbacks:
        return int(store.last_seq) + 1
    return (yield from retrying(timeline.seq_at, now - window, now))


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
    spans: dict[int, list[_Packed]] = {}
    timeline = Timeline(store)

    def add(seqs: Sequence[int], times: Sequence[int], ids: Sequence[bytes]) -> None:
        if timeline.setbacks:
            # a clock that was behind must not put ids out of the window
            times = [*map(max, times, map(timeline.born, seqs, times, repeat(now())))]
        _divide(IdColumns(array("Q", seqs), array("Q", times), ids), spans)

    yield from each_part(store, h.MSG_ID, seqs, lambda found: add(*found))
    # only now, since messages may have been removed in the meantime
    for page in pages():
        end = bisect_left(page.seqs, seqs.stop)
        add(page.seqs[:end], page.times[:end], page.ids[:end])
        yield
    count = sum(len(part[0]) for parts in spans.values() for part in parts)
    stored, oldest = Duplicates(window, count), max(now() - window, 0)
    for number in sorted(spans):
        parts = [
            IdColumns(own, times, text.split(b"\r\n")) for own, times, text in spans.pop(number)
        ]
        stored.add_all(_in_order(parts, oldest))
        yield
    return stored


def _divide(columns: IdColumns, spans: dict[int, list[_Packed]]) -> None:
    """Add ids to the spans of their sequences."""
    (seqs, times, ids), start = columns, 0
    while start < len(seqs):
        number = seqs[start] // _SPAN
        end = bisect_left(seqs, (number + 1) * _SPAN, start)
        part = seqs[start:end], times[start:end], b"\r\n".join(ids[start:end])
        spans.setdefault(number, []).append(part)
        start = end


def _in_order(parts: Sequence[IdColumns], oldest: int) -> IdColumns:
    """Join ids, each once, and leave out those up to a time. There is no Python code for each."""
    parts = sorted((each for each in parts if each.ids), key=lambda each: each.seqs[0])
    if not parts:
        return IdColumns((), (), ())
    seqs, times, ids = array("Q"), array("Q"), list[bytes]()
    for part in parts:
        seqs.extend(part.seqs)
        times.extend(part.times)
        ids += part.ids
    found = IdColumns(seqs, times, ids)
    overlap = any(one.seqs[-1] >= other.seqs[0] for one, other in pairwise(parts))
    if not overlap and min(found.times) > oldest:
        return found
    rows = [*compress(zip(*found, strict=True), map(oldest.__lt__, found.times))]
    by_seq = dict(zip(map(itemgetter(0), rows), rows, strict=True))
    ordered = map(by_seq.__getitem__, sorted(by_seq))
    return IdColumns(*zip(*ordered, strict=True)) if rows else IdColumns((), (), ())
