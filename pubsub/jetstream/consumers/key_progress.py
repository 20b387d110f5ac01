"""The progress of a consumer that delivers in order per key: what is stored, and what is durable.

Such a consumer passes over the messages of a key that is at its limit. The messages of one key are
delivered in their order, so one sequence says which of them are left: the *mark* of the key. Below
``Progress.next_seq``, a message is undelivered if, and only if, its key has a mark at or before it.

A store keeps a mark as a pending message whose time is :func:`~.key_rule.mark_of` the key. So marks
need no entry of their own, are in the same commits as deliveries, and stay valid when their
message is removed. A mark is stored when ``next_seq`` passes it, and before the delivery that does
so: a store may write between any two calls, and must not have a state that skips a message.

The ack floor stays below all marks. A consumer that falls back to its floor misses nothing.
"""

from __future__ import annotations

from bisect import bisect_left
from heapq import heappop, heappush
from itertools import filterfalse
from typing import TYPE_CHECKING

from pubsub.jetstream.consumers.key_rule import joined, keys_of, rule_of, tokens_of
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.lazy_heap import LazyHeap
from pubsub.router.large_dicts import PlainSequenceDict
from pubsub.steps import current_items, sort

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["KeyProgress", "check_marks"]

#: The number of messages whose keys are read in one step: half a millisecond.
_TOGETHER = 512
#: The number of marks that may wait to be stored: that takes two milliseconds.
_MOST_UNSTORED = 1024
#: Seconds until acknowledgements are committed again that the store has refused.
_RETRY = 1.0


def hold(
    held: dict[bytes, int], by_seq: dict[int, bytes], seqs: list[int], keys: list[bytes]
) -> None:
    """Count messages for their keys."""
    for seq, key in zip(seqs, keys, strict=True):
        by_seq[seq] = key
        held[key] = held.get(key, 0) + 1


def take_keys(by_seq: dict[int, bytes], seqs: Sequence[int]) -> list[bytes]:
    """Remove those of some messages that are known; return their keys."""
    return [by_seq.pop(seq) for seq in seqs if seq in by_seq]


def release(held: dict[bytes, int], keys: list[bytes]) -> None:
    """Count one message less for each key."""
    for key in keys:
        if (count := held.pop(key)) > 1:
            held[key] = count - 1


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.keys import hold, release, take_keys


def check_marks(progress: Progress, config: ConsumerConfig) -> bool:
    """Let a recalled progress fall back to its floor if its marks cannot be trusted: bytes were
    damaged, or a crash has kept only the first half of an update. Return whether it did."""
    rule, tokens = rule_of(config), {*map(tokens_of, progress.marks.values())}
    if rule is not None:
        # the lines of an earlier rule may be finer
        tokens.add(joined(rule.tokens, min(tokens, default=rule.tokens)))
    if len(tokens) <= (0 if progress.damaged else 1):
        return False
    progress.rewind(progress.floor[1] + 1)
    progress.remember(())
    progress.damaged = False
    return True


class KeyProgress:
    """The marks and the unacknowledged messages of the keys of one consumer.

    A message counts for its key until its acknowledgement is durable. So no crash makes a consumer
    deliver a message again after it has delivered the one that had to wait for it.

    :param tokens: the ``key_tokens`` of :class:`~.key_rule.KeyRule`.
    :ivar released: called with keys that have room for one more message; ``None`` if keys have no
        limit, so that no message waits for a commit.
    :ivar held: the number of messages that count for each key; none has 0.
    """

    def __init__(self, progress: Progress, stream: StreamContext, tokens: int) -> None:
        self._progress, self._stream = progress, stream
        self.released: Callable[[list[bytes]], object] | None = None
        self.tokens = tokens
        self.held: dict[bytes, int] = {}
        #: the key of each pending message, in the order of their first deliveries
        self._keys: PlainSequenceDict[bytes] = PlainSequenceDict()
        #: A heap with the marks and the pending messages that were not delivered in the order of
        #: the stream. It also has sequences that are neither any more.
        self._early: LazyHeap[int] = LazyHeap()
        #: a heap with the marks from ``next_seq`` on, and with former ones
        self._unstored: list[int] = []
        #: the keys of finished messages, by the number of the commit that they wait for
        self._finished: dict[int, list[bytes]] = {}
        #: those whose commit has failed
        self._refused: list[bytes] = []
        self._timer: IDelayedCall | None = None
        #: reads the keys of the pending messages; until then the floor stays where it is
        self._reading: Steps[None] | None = None
        self._closed = False
        self.replaced()

    def keys_at(self, seqs: Sequence[int]) -> list[bytes]:
        """The keys of messages."""
        return keys_of(self.subjects_at(seqs), self.tokens)

    def subjects_at(self, seqs: Sequence[int]) -> list[bytes]:
        """The subjects of messages; ``b""`` for missing ones."""
        store = self._stream.store
        together: Callable[[Sequence[int]], list[bytes]] | None
        together = getattr(store, "subjects_of", None)
        return together(seqs) if together is not None else [*map(store.subject_of, seqs)]

    # starting

    def replaced(self) -> None:
        """The pending messages and the marks are other ones. :meth:`step` reads their keys."""
        progress = self._progress
        release(self.held, [*self._keys.values()])
        self._early.free(self._stream.account.slices)
        self._keys, self._early = PlainSequenceDict(), LazyHeap(sorted(progress.marks))
        self._unstored = self._early[bisect_left(self._early, progress.next_seq) :]
        self._reading = self._read() if progress.pending else None

    def _read(self) -> Steps[None]:
        pending = self._progress.pending
        ordered = yield from sort((each.consumer_seq, seq) for seq, each in current_items(pending))
        while ordered:
            seqs = [seq for _, seq in ordered[:_TOGETHER] if seq in pending]
            del ordered[:_TOGETHER]
            hold(self.held, self._keys, seqs, self.keys_at(seqs))
            for seq in seqs:
                heappush(self._early, seq)
            yield

    def step(self) -> bool:
        """Read some more keys of pending messages; return whether all are read."""
        if self._reading is not None and next(self._reading, True):
            self._reading = None
        return self._reading is None

    # marks

    def add_mark(self, seq: int, mark: int) -> None:
        """Let the undelivered messages of a key begin at a sequence. Its former mark is removed
        after this call."""
        progress = self._progress
        progress.marks[seq] = mark
        heappush(self._early, seq)
        self._prune()
        if seq < progress.next_seq:
            progress.store_mark(seq)
            if not progress.consumer_seq:
                progress.store_position()
        else:
            heappush(self._unstored, seq)

    def remove_mark(self, seq: int) -> None:
        """Remove a mark whose message is not delivered."""
        progress = self._progress
        if progress.marks.pop(seq, 0) and seq < progress.next_seq:
            progress.unstore_mark(seq, self.floor())
            self._stream.commits.touched()

    def store_marks(self, seq: int) -> None:
        """Store the marks below a sequence, which ``next_seq`` is about to reach."""
        progress, unstored = self._progress, self._unstored
        while unstored and unstored[0] < seq:
            if (mark := heappop(unstored)) in progress.marks:
                progress.store_mark(mark)

    def limit_unstored(self, seq: int) -> None:
        """Move ``next_seq`` to the cursor's sequence if the delivery that would do so had to store
        many marks at once."""
        if (count := len(self._unstored)) > _MOST_UNSTORED and not self._closed:
            self._progress.skip_to(seq)
            self._stream.commits.touched(count)

    # deliveries

    def delivering(self, seq: int, key: bytes) -> None:
        """The progress is about to record the first delivery of a message, which replaces a mark
        at its sequence."""
        self._progress.marks.pop(seq, 0)
        self.store_marks(seq)
        hold(self.held, self._keys, [seq], [key])

    def delivered_all(self, seqs: list[int], keys: list[bytes], now: int, deadline: float) -> None:
        """Record the deliveries of messages from ``next_seq`` on, in the order of the stream."""
        progress, start = self._progress, 0
        hold(self.held, self._keys, seqs, keys)
        while start < len(seqs):
            self.store_marks(seqs[start])
            end = bisect_left(seqs, self._unstored[0], start + 1) if self._unstored else len(seqs)
            progress.next_seq = seqs[end - 1] + 1
            progress.delivered_all(seqs[start:end], now, deadline)
            start = end

    def delivered_from_lines(
        self, seqs: list[int], marks: dict[int, int], now: int, deadline: float
    ) -> None:
        """Record the deliveries of the first messages of some lines, in any order.

        :param marks: the new ones of these lines, by sequence. The messages have the former ones.
        """
        progress, end = self._progress, max(seqs) + 1
        hold(self.held, self._keys, seqs, self.keys_at(seqs))
        if len(seqs) > 1:
            # the store may write when it has only some of the deliveries
            self.store_marks(end)
        progress.marks.update(marks)
        firsts = {seq for seq in seqs if progress.marks.pop(seq, 0)}
        for seq in (*marks, *filterfalse(firsts.__contains__, seqs)):
            heappush(self._early, seq)
        for seq in marks:
            heappush(self._unstored, seq)
        progress.next_seq = max(progress.next_seq, end)
        self.store_marks(progress.next_seq)
        progress.delivered_unordered(seqs, firsts, now, deadline)

    def _prune(self) -> None:
        """Free the sequences that have ended behind an earlier one that has not."""
        most = len(self._progress.marks) + len(self._progress.pending)
        self._early.prune(most, self._is_open, self._stream.account.slices)

    # acknowledgements

    def finished(self, seqs: Sequence[int]) -> tuple[int, int]:
        """These messages are not pending any more; return the new floor."""
        if self._reading is not None:
            unread = [seq for seq in {*seqs} if seq not in self._keys]
            hold(self.held, self._keys, unread, self.keys_at(unread))
        keys = take_keys(self._keys, seqs)
        if self.released is None:
            release(self.held, keys)
        elif keys:
            self._release_later(keys)
        self._prune()
        return self.floor()

    def _release_later(self, keys: list[bytes]) -> None:
        commits = self._stream.commits
        commits.changed()
        number = commits.begun + 1
        if number in self._finished:
            self._finished[number] += keys
            return
        self._finished[number] = keys
        commits.after(
            lambda: self._release(number), lambda _: self._refuse(number), confirmed=False
        )

    def _release(self, number: int) -> None:
        if keys := self._finished.pop(number, None):
            release(self.held, keys)
            if self.released is not None:
                self.released(keys)

    def _refuse(self, number: int) -> None:
        self._refused += self._finished.pop(number, ())
        if self._refused and self._timer is None:
            self._timer = self._stream.clock.callLater(_RETRY, self._commit_again)

    def _commit_again(self) -> None:
        keys, self._refused, self._timer = self._refused, [], None
        self._release_later(keys)

    def is_releasing(self, keys: Collection[bytes]) -> bool:
        """Whether a commit is under way that gives room to one of these keys."""
        return any(any(map(keys.__contains__, each)) for each in self._finished.values())

    # the floor

    def _is_open(self, seq: int) -> bool:
        return seq in self._progress.marks or seq in self._keys

    @property
    def is_in_order(self) -> bool:
        """Whether there is no mark, and the pending messages are in the order of the stream."""
        early = self._early
        while early and not self._is_open(early[0]):
            heappop(early)
        return not early and self._reading is None

    def floor(self) -> tuple[int, int]:
        """The consumer sequence and the stream sequence up to which all is acknowledged."""
        progress = self._progress
        if self._reading is not None or self._closed:
            return progress.floor
        lowest = progress.next_seq if self.is_in_order else min(progress.next_seq, self._early[0])
        # later deliveries have higher sequences than this one, or are in the heap
        if first := self._keys.first():
            return progress.pending[first].consumer_seq - 1, min(first, lowest) - 1
        return progress.consumer_seq, lowest - 1

    def close(self) -> None:
        """Release no key any more, and free the state in steps."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._finished, self._reading, self._closed = {}, None, True
        for items in (self.held, self._keys):
            self._stream.account.slices.empty(items)
        self._early.free(self._stream.account.slices)
        self.held, self._keys, self._early = {}, PlainSequenceDict(), LazyHeap()
