"""Reads a changing stream for a backup, so that no key or object falls between its two versions.

A key that is overwritten before its turn loses its old message, and the new one lies beyond the end
of the backup. So the scan runs in *rounds*. Each ends at the sequence that was the last when it
began, and copies the messages that are replaced before their turn: by the limit of their subject, a
rollup or a purge. If a copy is impossible, the round drops all copies, and another round follows.

The last round is complete. So the backup has all messages of the moment when that round began,
except for those that have been discarded since: by age, size, acknowledgement or deletion. These
are never copied. It may also have older messages, which earlier rounds have read. Each round names
those, since a restore would otherwise apply the stream's limits, and drop others in their place.
"""

from __future__ import annotations

import heapq
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from math import inf
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from pubsub.jetstream.compiled import is_compiled_store
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.streams.config import LIMITS
from pubsub.jetstream.streams.fetching import NotCached, load_now
from pubsub.jetstream.streams.memory_budget import Holdings, MemoryShare
from pubsub.jetstream.streams.search import each_message
from pubsub.store_interfaces import StoredMessage, StoreFailed

if COMPILED:
    from pubsub.jetstream.native.archiving import pack_stored

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["StreamScan"]

Item = TypeVar("Item")
_Messages: TypeAlias = "Iterator[StoredMessage | Deferred[Any] | None]"
_Entries: TypeAlias = "Iterator[bytes | StoredMessage | Deferred[Any] | None]"

#: The bytes of the copies: at most the default window of a backup. The least is allowed even
#: without room in the memory budget, or one busy key could prevent the backup of a full server.
_ROOM, _LEAST_ROOM = 8 * 1024 * 1024, 128 * 1024
#: The memory of a copy besides its texts.
_PER_COPY = 256
#: The most messages to examine for one removal, which cannot be interrupted: about 15 ms.
_AT_ONCE = 4096
#: The number of messages to read at once: in Python, and in compiled code.
_ENTRIES, _RUN = 32, 2048
#: A round has gained on the writers if it has less than this share of the previous one's messages.
#: The backup fails at that many rounds without a gain, which bounds its size.
_GAIN, _STALLS = 0.9, 8


def _size(message: StoredMessage) -> int:
    return _PER_COPY + len(message.subject) + len(message.headers) + len(message.payload)


class StreamScan:
    """A context in which the messages of a stream are read once, in their order.

    :param began: its steps are done at once when a round after the first one has begun. It gets
        the first and the last sequence of each range that was read, and has been removed since.
    :ivar last: the end of the present round.
    """

    def __init__(self, stream: StreamContext, began: Callable[[array[int]], Steps[None]]) -> None:
        self._stream, self._store, self._began = stream, stream.store, began
        #: the first sequence that has not had its turn
        self._next = max(self._store.first_seq, 1)
        self.last: int = self._store.last_seq
        #: messages from ``_next`` to ``last``, none while another round is needed; and a heap of
        #: their sequences
        self._copies: dict[int, StoredMessage] = {}
        self._order: list[int] = []
        self._nbytes = 0
        self._needs_round = False
        #: the ranges for ``began``, and the number of commits before this round's removals
        self._outdated, self._commits = array("Q"), stream.commits.begun
        self._first_capacity = self._capacity
        self._share = MemoryShare(stream.account.memory, stream.account.name)

    def __enter__(self) -> StreamScan:
        self._stream.watchers[self._removing] = None
        self._share.hold(lambda: Holdings(copies=self._nbytes + 8 * len(self._outdated)))
        return self

    def __exit__(self, *exception: object) -> None:
        del self._stream.watchers[self._removing]
        self._share.hold(None)

    # reading

    def messages(self) -> _Messages:
        """The messages; ``None`` where the work can be interrupted, and Deferreds to wait for.

        :raises StoreFailed: a message cannot be read or written, the writers are too fast, or a
            limit was raised.
        """
        return self._rounds(self._read_some)

    def entries(self) -> _Entries:
        """The same, but compiled code encodes runs of messages as entries of an archive."""
        return self._rounds(self._pack_some)

    def _rounds(self, read: Callable[[], Iterator[Item]]) -> Iterator[Item | Deferred[Any] | None]:
        store, stalls = self._store, 0
        before = store.messages
        while True:
            while self._next <= self.last:
                yield from read()
                yield None
            if not self._needs_round:
                return
            rest = store.count(None, self._next)
            before, stalls = rest, stalls + (rest >= _GAIN * before)
            if stalls == _STALLS:
                raise StoreFailed("messages are replaced faster than the backup is transferred")
            if any(
                0 < old < (new or inf)
                for old, new in zip(self._first_capacity, self._capacity, strict=True)
            ):
                # a restore would apply the old ones to this round
                raise StoreFailed("a limit of the stream was raised during the backup")
            self.last, self._needs_round = store.last_seq, False
            outdated, self._outdated = self._outdated, array("Q")
            commits, self._commits = self._commits, self._stream.commits.begun
            yield from self._began(outdated)
            # it may have brought some of them back
            if outdated and (failure := self._stream.commits.failure_since(commits)):
                raise failure

    @property
    def _capacity(self) -> list[int]:
        """The limits that drop messages; 0 for none."""
        config = self._stream.config
        return [
            max(it, 0) for it in (config.max_msgs, config.max_bytes, config.max_msgs_per_subject)
        ]

    @property
    def _limit(self) -> int:
        """The sequence before which messages come from the store."""
        return self._order[0] if self._order else self.last + 1

    def _pack_some(self) -> _Entries:
        store, limit = self._store, self._limit
        if is_compiled_store(store) and self._next < limit:
            found, following = store.search(None, self._next, min(_RUN, limit - self._next))
            seqs = [*found[: bisect_left(found, limit)]]
            entries, count = pack_stored(store, seqs)
            self._next = min(found[count] if count < len(found) else following or limit, limit)
            if count:
                yield entries
            if count or not seqs:
                return
        yield from self._read_some()

    def _read_some(self) -> _Messages:
        """Read the next messages, which may be copies, distant or damaged."""
        count = 0
        for message in each_message(self._store, None, self._next):
            if not isinstance(message, StoredMessage):
                yield message
            elif message.seq >= self._limit:
                # It is loaded again in its turn, since it may be erased until then.
                break
            else:
                self._next, count = message.seq + 1, count + 1
                yield message
                if count == _ENTRIES:
                    return
        self._next = self._limit
        while count < _ENTRIES and self._next in self._copies:
            copy = self._copies.pop(heapq.heappop(self._order))
            self._next, count = copy.seq + 1, count + 1
            self._nbytes -= _size(copy)
            self._note_outdated((copy.seq,))
            self._share.count()
            yield copy

    # removals

    @property
    def _has_keys(self) -> bool:
        config = self._stream.config
        return config.max_msgs_per_subject > 0 and config.retention == LIMITS

    def _removing(self, seqs: Sequence[int], replaced: bool) -> None:
        if seqs[0] < self._next:
            self._note_outdated(seqs[: bisect_left(seqs, self._next)])
        if self._needs_round or not (replaced or self._has_keys or self._copies):
            return
        unread = seqs[bisect_left(seqs, self._next) : bisect_right(seqs, self.last)]
        if not unread:
            return
        if len(unread) > _AT_ONCE or not all(map(self._copy if replaced else self._can_go, unread)):
            self._copies, self._order, self._nbytes, self._needs_round = {}, [], 0, True
        self._share.count()

    def _note_outdated(self, seqs: Sequence[int]) -> None:
        ranges, first, last = self._outdated, seqs[0], seqs[-1]
        if last - first >= len(seqs):
            ranges.extend(chain.from_iterable(zip(seqs, seqs, strict=True)))
        elif ranges and ranges[-1] == first - 1:
            ranges[-1] = last
            return
        else:
            ranges.extend((first, last))
        self._share.count()

    def _can_go(self, seq: int) -> bool:
        """Whether a message can be discarded. Its key may live on beyond the end of the round."""
        if seq in self._copies:
            # a failed commit has brought it back, and this may be its erasure
            return False
        subject = self._store.subject_of(seq) if self._has_keys else b""
        state = self._store.subject_state(subject) if subject else None
        return state is None or state.last <= self.last

    def _copy(self, seq: int) -> bool:
        """Keep a message; return whether that was possible without a wait, and within the room."""
        try:
            message = load_now(self._store, seq)
        except NotCached, StoreFailed:
            return False
        if message is not None and seq not in self._copies:
            self._copies[seq] = message
            heapq.heappush(self._order, seq)
            self._nbytes += _size(message)
        # The copies take at most half of what is left, so that writes go on.
        spare = (self._share.budget.room().free + self._share.size) // 2
        return self._nbytes <= min(max(spare, _LEAST_ROOM), _ROOM)
