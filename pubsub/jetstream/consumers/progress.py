"""The progress of a consumer: delivered, acknowledged, and unacknowledged messages.

There are two kinds of sequences. *Stream sequences* identify messages; *consumer sequences* count
deliveries, including redeliveries. All messages up to the *floor* are acknowledged.

A store keeps one time for each pending message, as nats-server does: the message is due again when
``ack_wait``, or its step of ``backoff``, has passed since then. That is the time of the delivery,
until a client asks for an earlier or later redelivery, which moves the time as far.

This is one file because the pending messages, their deadlines, the floor and the store have to
agree after each change.
"""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from itertools import count, islice, repeat, takewhile
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.consumers.key_rule import is_mark
from pubsub.jetstream.consumers.retries import MAX_UNCOUNTED, is_retry_time, retry_time
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.lazy_heap import LazyHeap
from pubsub.jetstream.limits import MAX_DELIVERIES
from pubsub.router.large_dicts import SequenceDict
from pubsub.steps import current_items, for_each, sort_sequences
from pubsub.store_interfaces import ConsumerProgress, PendingAck

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.key_progress import KeyProgress
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import IConsumerStore

__all__ = ["Dropped", "EarlierMessages", "Progress"]

_SECOND = 1_000_000_000
#: The most seconds that a stored time is away from its deadline, or a deadline from now: 25 years.
#: So every stored time is after 1970, and fits into 63 bits.
_LONGEST = 25 * 365 * 86400.0
#: The number of messages that are acknowledged at once: this takes a millisecond.
_TOGETHER = 1024


class _Pending:
    """A delivered message that is not acknowledged yet."""

    __slots__ = ("consumer_seq", "deadline", "time")

    def __init__(self, consumer_seq: int, time: int, deadline: float) -> None:
        #: the consumer sequence of the first delivery
        self.consumer_seq = consumer_seq
        #: when the wait for the acknowledgement began, nanoseconds since 1970
        self.time = time
        #: when to deliver the message again, in seconds of the reactor's clock, without the shift
        self.deadline = deadline


def skip_done(
    seqs: list[int], pending: Mapping[int, _Pending], again: Container[int], deadline: float
) -> bool:
    """Remove messages from the end of ``seqs`` until one has this deadline; return if one has."""
    while seqs:
        known = pending.get(seqs[-1])
        if known is not None and known.deadline == deadline and seqs[-1] not in again:
            return True
        seqs.pop()
    return False


if COMPILED:
    from pubsub.jetstream.native.progress import acknowledge_all, delivered_all

    if not TYPE_CHECKING:
        from pubsub.jetstream.native.progress import PendingDelivery as _Pending
        from pubsub.jetstream.native.progress import skip_done


class Dropped(NamedTuple):
    """What was known of a message that the stream has removed."""

    seq: int
    #: ``None`` if no acknowledgement was due
    pending: _Pending | None
    #: 0 for a single one
    deliveries: int


class _Redeliveries:
    """The messages to deliver again, in the order in which they were added."""

    __slots__ = ("_last", "numbers", "seqs")

    def __init__(self) -> None:
        #: the place in the order of each message, and the reverse
        self.numbers: SequenceDict[int] = SequenceDict()
        self.seqs: SequenceDict[int] = SequenceDict()
        self._last = 0

    def __len__(self) -> int:
        return len(self.numbers)

    def add(self, seqs: Iterable[int]) -> None:
        """Add messages at the end, unless they are waiting already."""
        numbers, by_number, last = self.numbers, self.seqs, self._last
        for seq in seqs:
            if seq not in numbers:
                last = numbers[seq] = last + 1
                by_number[last] = seq
        self._last = last

    def discard_all(self, seqs: Iterable[int]) -> None:
        """Remove those of some messages that are waiting."""
        for seq in seqs if self.numbers else ():
            if number := self.numbers.pop(seq, 0):
                del self.seqs[number]

    def discard(self, seq: int) -> None:
        """Remove a message if it is waiting."""
        number = self.numbers.pop(seq, 0)
        if number:
            del self.seqs[number]

    def first(self) -> int:
        """The next message; 0 if there is none."""
        return self.seqs.get(self.seqs.first(), 0)

    def firsts(self, most: int) -> list[int]:
        """Some of the next messages."""
        first = self.seqs.first()
        return [*filter(None, map(self.seqs.get, range(first, min(first + most, self._last + 1))))]


class Progress:
    """The progress of one consumer, which is also written to its store.

    :param first_seq: the first stream sequence that a new consumer delivers; 0 for an old one.
    :ivar next_seq: all lower sequences were delivered, do not match the filters, or follow a mark.
    :ivar consumer_seq: the consumer sequence of the last delivery.
    :ivar floor: the consumer sequence and stream sequence of the floor.
    :ivar counts: the number of deliveries of each message that was delivered more than once.
    :ivar skipped: up to this stream sequence, the consumer may have passed messages that match its
        filters and were not acknowledged: at its start, at a reset, or with other filters.
    :ivar longest_delay: no NAK has asked for more nanoseconds, so a stored time that is further
        ahead comes from a wrong clock. ``None`` while pending messages may be from a backup or an
        earlier release.
    :ivar withheld: the pending messages whose last delivery a deny list has stopped. They are not
        stored as such: after a restart, their next delivery shows it again.
    :ivar retrying: the pending messages that wait for a retry: for their delay, and then for room
        among those in flight. None of them is withheld, or marked for redelivery.
    :ivar marks: by sequence, the keys whose messages wait from there on.
    :ivar keys: sets the marks and the floor of a consumer that delivers in order per key.
    """

    def __init__(self, store: IConsumerStore, first_seq: int = 0) -> None:
        self._store = store
        self.skipped = 0
        self.longest_delay: int | None = None
        self.next_seq = 0
        self.consumer_seq = 0
        self.floor = (0, 0)
        self.marks: dict[int, int] = {}
        self.keys: KeyProgress | None = None
        #: in the order of the stream, as new messages are delivered in order, except with ``keys``
        self.pending: SequenceDict[_Pending] = SequenceDict()
        self.counts: SequenceDict[int] = SequenceDict()
        self.withheld: dict[int, None] = {}
        self.retrying: SequenceDict[bool] = SequenceDict()
        #: those of them whose delay has ended
        self._due_retries = _Redeliveries()
        #: whether the store may have lost pending messages
        self.damaged = False
        self._again = _Redeliveries()
        #: A heap of deadlines, each with a stream sequence and the messages that have the deadline,
        #: the first message last. Entries that no longer agree with ``pending`` are ignored.
        self._deadlines: LazyHeap[tuple[float, int, list[int]]] = LazyHeap()
        #: the deadlines have at most about ``consumer_seq - _thinned`` sequences
        self._thinned = 0
        #: the seconds to add to each of these deadlines, and to those in ``pending``
        self._shift = 0.0
        if first_seq:
            self._begin_at(first_seq)

    def start(self, first_seq: int) -> None:
        """Restart at a stream sequence."""
        self._clear()
        self._begin_at(first_seq)

    def _begin_at(self, first_seq: int) -> None:
        self.next_seq = first_seq
        self.consumer_seq = 0
        self.floor = (0, first_seq - 1)
        self._store.replace(ConsumerProgress((0, first_seq - 1), self.floor))

    def move_to(self, store: IConsumerStore) -> None:
        """Write the progress to another store from now on."""
        store.replace(self._store.progress())
        self._store = store

    def last(self) -> tuple[int, int]:
        """The consumer sequence and stream sequence of the last delivery."""
        return self.consumer_seq, self.next_seq - 1

    def numbers(self, max_deliver: int) -> dict[str, int]:
        """The numbers of unacknowledged and redelivered messages, as in ``ConsumerInfo``."""
        return {
            "num_ack_pending": len(self.pending),
            "num_redelivered": 0 if max_deliver == 1 else len(self.counts),
        }

    @property
    def in_flight(self) -> int:
        """The number of messages that count towards ``max_ack_pending``."""
        return len(self.pending) - len(self.withheld) - min(len(self.retrying), MAX_UNCOUNTED)

    def _clear(self) -> None:
        self.retrying, self._due_retries = SequenceDict(), _Redeliveries()
        self.pending, self.counts, self._again = SequenceDict(), SequenceDict(), _Redeliveries()
        self._deadlines, self.marks, self.withheld, self._shift = LazyHeap(), {}, {}, 0.0
        self._thinned = 0

    def free(self, slices: Slices) -> None:
        """Free the state in steps, before the consumer starts again or is deleted."""
        if self.keys is not None:
            self.keys.close()
            self.keys = None
        if not (self.pending or self.counts or self._deadlines or self.marks):
            return
        for items in (self.pending, self.counts, self._again.numbers, self._again.seqs):
            slices.empty(items)
        for retries in (self.retrying, self._due_retries.numbers, self._due_retries.seqs):
            slices.empty(retries)
        self._deadlines.free(slices)
        slices.empty(self.marks)
        slices.empty(self.withheld)
        self._clear()

    def recall(
        self,
        seconds: Callable[[], float],
        wait_after: Callable[[int], float],
        now: Callable[[], int] | None = None,
    ) -> Steps[None]:
        """Load the progress from the store, in steps.

        :param seconds: the reactor's clock.
        :param wait_after: returns how long to wait for the acknowledgement of a message with this
            number of deliveries.
        :param now: returns the time in nanoseconds since 1970. Without it, all waits begin anew.
        """
        kept = self._store.progress()
        self._clear()
        self.consumer_seq, last = kept.delivered
        self.next_seq = last + 1
        self.floor = kept.ack_floor
        self.damaged = getattr(self._store, "damaged", False)
        yield from for_each(
            current_items(kept.redelivered), lambda item: self.counts.__setitem__(*item)
        )
        for seqs in (yield from _in_order(kept.pending)):
            clocks = seconds(), now() if now is not None else None
            self._recall_part(seqs, kept.pending, wait_after, *clocks)
            yield

    def _recall_part(
        self,
        seqs: Iterable[int],
        kept: Mapping[int, PendingAck],
        wait_after: Callable[[int], float],
        seconds: float,
        now: int | None,
    ) -> None:
        """Load some pending messages. Those that were delivered together share a deadline."""
        pending, counts = self.pending, self.counts or None
        groups: dict[float, list[int]] = {}
        group: list[int] = []
        last_time, last_count, deadline, is_retry = -1, 0, 0.0, False
        for seq in seqs:
            consumer_seq, time = kept[seq]
            deliveries = 1 if counts is None else counts.get(seq, 1)
            if time != last_time or deliveries != last_count:
                if is_mark(time):
                    self.marks[seq] = time
                    continue
                last_time, last_count, is_retry = time, deliveries, is_retry_time(time)
                waited = 0 if now is None else self._waited(time, now)
                deadline = seconds - waited / _SECOND + min(wait_after(deliveries), _LONGEST)
                group = groups.setdefault(deadline, [])
            pending[seq] = _Pending(consumer_seq, time, deadline)
            group.append(seq)
            if is_retry:
                self.retrying[seq] = True
        for deadline, group in groups.items():
            heapq.heappush(self._deadlines, (deadline, group[0], group[::-1]))

    def _waited(self, time: int, now: int) -> int:
        """The nanoseconds since the time of a pending message; negative during a NAK's delay."""
        return now - time if self.longest_delay is None else max(now - time, -self.longest_delay)

    # deliveries

    def count(self, seq: int) -> int:
        """The number of deliveries of a message; 0 for a new one."""
        return self.counts.get(seq, 1 if seq in self.pending else 0)

    def deadline(self, seq: int) -> float:
        """When a pending message is due again, by the reactor's clock."""
        return self.pending[seq].deadline + self._shift

    def delivered(self, seq: int, now: int, deadline: float) -> None:
        """Record a delivery, whose acknowledgement is due at the deadline."""
        if seq in self.pending:
            self.withheld.pop(seq, None)
            self.redelivered([seq], now, lambda count: deadline)
            return
        self.consumer_seq += 1
        self.pending[seq] = _Pending(self.consumer_seq, now, deadline)
        self._store.delivered(self.consumer_seq, seq, now, 1)
        self.wait(seq, deadline)

    def redelivered(
        self, seqs: Sequence[int], now: int, deadline_after: Callable[[int], float]
    ) -> None:
        """Record further deliveries of messages.

        :param deadline_after: returns the deadline for a number of deliveries.
        """
        self.consumer_seq += len(seqs)
        counts = self.counts
        # a client in this process may have acknowledged a message already
        for deliveries, part in self._by_count(filter(self.pending.__contains__, seqs)).items():
            following = min(deliveries + 1, MAX_DELIVERIES)
            for seq in part:
                counts[seq] = following
            self._renew(part, following, now, deadline_after(following))
            self._await(part)
        self.store_position()

    def _by_count(self, seqs: Iterable[int]) -> dict[int, list[int]]:
        """Pending messages by the number of their deliveries."""
        found: dict[int, list[int]] = defaultdict(list)
        count_of = self.counts.get
        for seq in seqs:
            found[count_of(seq, 1)].append(seq)
        return found

    def _renew(self, seqs: list[int], deliveries: int, time: int, deadline: float) -> None:
        """Change and write pending messages; :meth:`store_position` has to follow. Each keeps the
        consumer sequence of its first delivery, which the floor depends on."""
        pending, write = self.pending, self._store.delivered
        deadline -= self._shift
        self._end_retries(seqs)
        for seq in seqs:
            known = pending[seq]
            known.time, known.deadline = time, deadline
            write(known.consumer_seq, seq, time, deliveries)

    def _await(self, seqs: list[int]) -> None:
        """Let pending messages wait for the deadline that they all have."""
        self._again.discard_all(seqs)
        heapq.heappush(self._deadlines, (self.pending[seqs[0]].deadline, seqs[0], seqs[::-1]))

    def store_position(self) -> None:
        """Write the sequences of the last delivery, and the floor."""
        # stores have no method for this alone: the first call also sets the floor
        self._store.passed(self.consumer_seq, self.next_seq - 1)
        self._store.acknowledged((), self.floor)

    def store_mark(self, seq: int) -> None:
        """Write one of the marks. Stores keep nothing with the consumer sequence 0, so before the
        first delivery, that delivery or :meth:`store_position` has to follow."""
        self._store.delivered(self.consumer_seq or 1, seq, self.marks[seq], 1)

    def unstore_mark(self, seq: int, floor: tuple[int, int]) -> None:
        """Remove a former mark from the store; ``floor`` is the new floor."""
        self.floor = floor
        self._store.acknowledged([seq], floor)

    def skip_to(self, seq: int) -> None:
        """Pass the messages below a sequence, none of which is left to deliver."""
        before = self.next_seq, self.floor
        self.next_seq = max(self.next_seq, seq)
        if self.keys is not None:
            self.keys.store_marks(self.next_seq)
            self.floor = self.keys.floor()
        elif not self.pending:
            self.floor = (self.consumer_seq, self.next_seq - 1)
        else:
            self.floor = (self.floor[0], max(self.floor[1], min(seq, self.pending.first()) - 1))
        if before != (self.next_seq, self.floor):
            self.store_position()

    def delivered_all(self, seqs: Sequence[int], now: int, deadline: float) -> None:
        """Record the deliveries of new messages, whose acknowledgements are due at the deadline."""
        if COMPILED:
            delivered_all(self, [*seqs], now, deadline - self._shift)
            return
        for seq in seqs:
            self.delivered(seq, now, deadline)

    def delivered_unordered(
        self, seqs: list[int], firsts: Container[int], now: int, deadline: float
    ) -> None:
        """The same for messages in any order, below ``next_seq``.

        :param firsts: those that replace marks. The store gets them last, since it may write at
            any time, and without its mark, a line's earlier messages count as delivered.
        """
        pending, write, last = self.pending, self._store.delivered, []
        for number, seq in enumerate(seqs, self.consumer_seq + 1):
            pending[seq] = _Pending(number, now, deadline - self._shift)
            if seq in firsts:
                last.append((number, seq))
            else:
                write(number, seq, now, 1)
        for number, seq in last:
            write(number, seq, now, 1)
        self.consumer_seq += len(seqs)
        self._await(seqs)
        self.store_position()

    def passed(self, seq: int, count: int = 1) -> None:
        """Record ``count`` deliveries without acknowledgements; ``seq`` is the last message."""
        self.consumer_seq += count
        self.floor = (self.consumer_seq, seq)
        self._store.passed(self.consumer_seq, seq)

    def wait(self, seq: int, deadline: float) -> None:
        """Set another deadline for a pending message, until the next restart."""
        self.pending[seq].deadline = deadline = deadline - self._shift
        self._again.discard(seq)
        if self.retrying:
            self._end_retries([seq])
        heapq.heappush(self._deadlines, (deadline, seq, [seq]))

    def shift_waits(self, before: float, wait: float) -> bool:
        """Move all deadlines at once, as the seconds that each message may wait have changed;
        return whether that was possible. Due messages and retries need new times."""
        shift = self._shift + wait - before
        if self._again or self.retrying or max(before, wait, abs(shift)) > _LONGEST:
            return False
        self._shift = shift
        return True

    def set_waits(
        self, seqs: Iterable[int], wait_after: Callable[[int], float], seconds: float, now: int
    ) -> None:
        """Set the deadlines of pending messages from their times.

        :param wait_after: returns the seconds that the configuration allows for an acknowledgement
            after a number of deliveries.
        :param seconds: the time of the reactor's clock, and ``now`` in nanoseconds since 1970.
        """
        pending = self.pending
        parts: Mapping[int, Iterable[int]] = self._by_count(seqs) if self.counts else {1: seqs}
        groups: list[list[int]] = []
        for deliveries, part in parts.items():
            wait, time, deadline = min(wait_after(deliveries), _LONGEST), -1, 0.0
            for seq in part:
                if (known := pending.get(seq)) is None:
                    continue
                if known.time != time:
                    time = known.time
                    deadline = seconds - self._waited(time, now) / _SECOND + wait - self._shift
                    groups.append([])
                known.deadline = deadline
                groups[-1].append(seq)
        for group in groups:
            self._await(group)

    def postpone(
        self,
        seqs: list[int],
        delay: float | None,
        wait_after: Callable[[int], float],
        seconds: float,
        now: int,
    ) -> list[int]:
        """Let pending messages be due in ``delay`` seconds, also after a restart; ``None`` stands
        for a whole wait. The other arguments are those of :meth:`set_waits`.

        :return: those that are due at once, and marked for redelivery.
        """
        due: set[int] = set()
        for deliveries, part in self._by_count(seqs).items():
            wait = min(wait_after(deliveries), _LONGEST)
            own = wait if delay is None else min(delay, _LONGEST)
            time = max(now + round((own - wait) * _SECOND), 0)
            self._renew(part, deliveries, time, seconds + own)
            if own:
                self._await(part)
            else:
                due.update(part)
        self.store_position()
        repeated = [*filter(due.__contains__, seqs)]
        self.repeat(repeated)
        return repeated

    def pending_parts(self) -> Steps[Iterator[Sequence[int]]]:
        """The pending messages, some at a time. The progress may change between two parts."""
        return _in_order(self.pending)

    def forget_deadlines(self, slices: Slices) -> None:
        """Let no message become overdue until it has a new deadline."""
        self._deadlines.free(slices)
        self._deadlines = LazyHeap()

    def prune(self, slices: Slices) -> None:
        """Free the deadlines that have ended behind an earlier one that has not."""
        pending, last = len(self.pending), self.consumer_seq
        self._deadlines.prune(pending, self._is_awaited, slices)
        # A message that is never acknowledged keeps the sequences of all that came with it.
        if last - max(self.floor[0], self._thinned) > 2 * pending + _TOGETHER:
            self._thinned = last - pending
            slices.start(self._thin_out(self._deadlines))

    def _thin_out(self, deadlines: Iterable[tuple[float, int, list[int]]]) -> Steps[None]:
        """Leave only pending messages in the deadlines. One that moves in the heap meanwhile may
        have to wait for the next time."""
        work = 0
        for _, _, seqs in deadlines:
            work += len(seqs) + 1
            seqs[:] = filter(self.pending.__contains__, seqs)
            if work > _TOGETHER:
                work = 0
                yield

    def _is_awaited(self, entry: tuple[float, int, list[int]]) -> bool:
        return skip_done(entry[2], self.pending, self._again.numbers, entry[0])

    def last_deadline(self) -> Steps[float]:
        """Find the latest deadline of a pending message, in steps."""
        last = float("-inf")

        def compare(item: tuple[int, _Pending]) -> None:
            nonlocal last
            last = max(last, item[1].deadline)

        yield from for_each(current_items(self.pending), compare)
        return last + self._shift

    def needs(self, seq: int, explicit: bool) -> bool:
        """Whether a delivered message has to stay in the stream.

        :param explicit: whether each message is acknowledged by itself.
        """
        # a message that reached ``max_deliver`` stays until a limit of the stream removes it
        return seq in self.pending or seq in self.counts or (not explicit and seq > self.floor[1])

    # retries

    def retry(
        self,
        seqs: Iterable[int],
        delays: Sequence[float],
        wait_after: Callable[[int], float],
        seconds: float,
        now: int,
    ) -> None:
        """Let pending messages wait for a retry. See :meth:`set_waits` for the last arguments.

        :param delays: the seconds after the first, second, … delivery; the last one repeats.
        """
        for deliveries, part in self._by_count(seqs).items():
            delay = min(delays[min(deliveries, len(delays)) - 1], _LONGEST)
            time = now + round((delay - min(wait_after(deliveries), _LONGEST)) * _SECOND)
            self._renew(part, deliveries, retry_time(max(time, 0)), seconds + delay)
            self._await(part)
            for seq in part:
                self.retrying[seq] = True
                self.withheld.pop(seq, None)
        self.store_position()

    def block(self, seq: int) -> None:
        """Let a pending message count as a waiting retry until its deadline, or a restart."""
        if seq not in self._again.numbers:
            self.retrying[seq] = True
            self.withheld.pop(seq, None)

    def keep_retries(
        self, seqs: Iterable[int], wait_after: Callable[[int], float], seconds: float, now: int
    ) -> None:
        """Store the times that give waiting messages the same deadlines with other waits."""
        for seq in filter(self.retrying.__contains__, seqs):
            left = self.pending[seq].deadline + self._shift - seconds
            self.retry([seq], [left], wait_after, seconds, now)

    def admissible_retries(self, max_ack_pending: int) -> int:
        """The number of due retries that have room. No waiting message counts here, or too many of
        them would block each other."""
        due = len(self._due_retries)
        room = max_ack_pending - len(self.pending) + len(self.withheld) + len(self.retrying)
        return due if max_ack_pending <= 0 else max(min(due, room), 0)

    def admit_retries(self, max_ack_pending: int, most: int) -> None:
        """Mark up to ``most`` of them for redelivery."""
        for _ in range(min(self.admissible_retries(max_ack_pending), most)):
            seqs = [self._due_retries.first()]
            self._end_retries(seqs)
            self._again.add(seqs)

    def ignore_retries(self, slices: Slices) -> None:
        """Let all recalled messages count as in flight, as the consumer has no retry delays."""
        slices.empty(self.retrying)
        self.retrying = SequenceDict()

    def _end_retries(self, seqs: Sequence[int]) -> None:
        if self.retrying:
            for seq in seqs:
                self.retrying.pop(seq, None)
            self._due_retries.discard_all(seqs)

    # redelivery

    def repeat(self, seqs: Sequence[int]) -> None:
        """Mark pending messages for redelivery; retries wait for :meth:`admit_retries`."""
        if retrying := self.retrying:
            self._due_retries.add(filter(retrying.__contains__, seqs))
            seqs = [seq for seq in seqs if seq not in retrying]
        self._again.add(seqs)

    def split_repeated(self, seqs: Sequence[int]) -> tuple[list[int], Sequence[int]]:
        """Those of some messages that are marked for redelivery, and the others."""
        again = self._again.numbers
        if not again:
            return [], seqs
        return [seq for seq in seqs if seq in again], [seq for seq in seqs if seq not in again]

    def next_again(self) -> int:
        """The next message to deliver again; 0 if there is none."""
        return self._again.first() if self._again.seqs else 0

    def first_again(self, most: int) -> tuple[list[int], list[int]]:
        """The next messages to deliver again, and the number that each one's delivery will have."""
        seqs, count_of = self._again.firsts(most), self.counts.get
        counts = map(count_of, seqs, repeat(1))
        return seqs, [each + 1 if each < MAX_DELIVERIES else MAX_DELIVERIES for each in counts]

    @property
    def waiting_again(self) -> int:
        """The number of messages to deliver again."""
        return len(self._again)

    def next_deadline(self) -> float | None:
        """The earliest deadline of a pending message; ``None`` if there is none."""
        deadlines = self._deadlines
        while deadlines:
            deadline, _, seqs = deadlines[0]
            if skip_done(seqs, self.pending, self._again.numbers, deadline):
                return deadline + self._shift
            heapq.heappop(deadlines)
        return None

    def overdue(self, now: float, most: int) -> list[int]:
        """The messages whose deadline has passed, in the order of the stream; if these are more
        than ``most``, the ones with the earliest deadlines."""
        found: set[int] = set()
        deadline = self.next_deadline()
        while deadline is not None and deadline <= now and len(found) < most:
            (kept, _, seqs), again = self._deadlines[0], self._again.numbers
            while len(found) < most and skip_done(seqs, self.pending, again, kept):
                found.add(seqs.pop())
            deadline = self.next_deadline()
        return sorted(found)

    # acknowledgements

    def acknowledge(self, seq: int) -> bool:
        """Acknowledge one message; return whether it was pending, or had reached
        ``max_deliver``."""
        known = self.pending.pop(seq, None)
        if known is None and seq not in self.counts:
            return False
        self._forget(seq)
        if known is not None:
            self._move_floor(known.consumer_seq, seq)
        self._store.acknowledged([seq], self.floor)
        return True

    def acknowledge_all(self, seqs: list[int]) -> list[int]:
        """Acknowledge these messages; return those for which :meth:`acknowledge` is true."""
        if COMPILED:
            done: list[int] = acknowledge_all(self, seqs)
            for seq in done if self.withheld else ():
                self.withheld.pop(seq, None)
            if self.retrying:
                self._end_retries(done)
            return done
        return [seq for seq in seqs if self.acknowledge(seq)]

    def part_up_to(self, seq: int, most: int) -> int:
        """The last one of the first ``most`` pending messages, if more of them are not later than
        ``seq``; otherwise 0."""
        part = [*islice(self.pending, most + 1)]
        return part[-2] if len(part) > most and part[-1] <= seq else 0

    def acknowledge_to(self, seq: int, consumer_seq: int) -> list[int]:
        """Acknowledge a message and all earlier ones; return those that were pending."""
        if seq <= self.floor[1] or consumer_seq <= self.floor[0]:
            return []
        known = self.pending.get(seq)
        if known is not None:
            consumer_seq = known.consumer_seq
        done = [*takewhile(lambda number: number <= seq, self.pending)]
        self._drop(done)
        self.floor = (consumer_seq, seq)
        if not self.pending:
            self.floor = (self.consumer_seq, self.next_seq - 1)
        self._store.acknowledged(done, self.floor)
        # this removes their deadlines
        self.next_deadline()
        return done

    def stop_redelivery(self, seq: int) -> None:
        """Stop redelivering a message that reached ``max_deliver``; it is not acknowledged."""
        known = self.pending.pop(seq, None)
        self.withheld.pop(seq, None)
        self._again.discard(seq)
        self._end_retries([seq])
        if known is not None:
            count = self.counts.setdefault(seq, 1)
            self._move_floor(known.consumer_seq, seq)
            self._store.given_up(seq, count, self.floor)

    def known(self) -> Iterator[int]:
        """The messages that are pending, then those that were delivered more than once. The
        progress may change while they are read."""
        for items in (self.pending, self.counts):
            for seq, _ in current_items(items):
                yield seq

    def drop(self, seqs: Iterable[int]) -> list[Dropped]:
        """Forget messages that were removed from the stream; return what was known of them."""
        if not self.pending and not self.counts:
            return []
        gone = [seq for seq in seqs if seq in self.pending or seq in self.counts]
        if not gone:
            return []
        dropped = [Dropped(seq, self.pending.get(seq), self.counts.get(seq, 0)) for seq in gone]
        self._drop(gone)
        if self.keys is not None:
            self.floor = self.keys.finished(gone)
        elif self.pending:
            lowest = self.pending.first()
            floor = (self.pending[lowest].consumer_seq - 1, lowest - 1)
            self.floor = max(self.floor, floor)
        else:
            self.floor = (self.consumer_seq, self.next_seq - 1)
        self._store.acknowledged(gone, self.floor)
        return dropped

    @property
    def is_kept(self) -> bool:
        """Whether the store still has the complete progress after a failed commit."""
        return getattr(self._store, "keeps_lost_changes", False)

    def doubt(self, seqs: Iterable[int], now: int) -> None:
        """Deliver these messages again, as they may be unacknowledged, and write the complete
        progress."""
        numbers, past = count(self.floor[0] + 1), -self._shift
        self.remember([Dropped(seq, _Pending(next(numbers), now, past), 0) for seq in seqs])
        self.damaged = False

    def rewind(self, seq: int) -> None:
        """Forget the deliveries of this message and all later ones. Call :meth:`remember` next."""
        self._drop([each for each in self.known() if each >= seq])
        self.marks = {each: mark for each, mark in self.marks.items() if each < seq}
        self.next_seq = seq
        if self.floor[1] >= seq:
            self.floor = (self.consumer_seq, seq - 1)
        elif not self.pending:
            self.floor = (self.consumer_seq, self.floor[1])

    def remember(self, dropped: Iterable[Dropped]) -> None:
        """Reverse :meth:`drop`, as the messages exist again, and write the complete progress, since
        the store may have lost parts of it."""
        for seq, known, deliveries in dropped:
            if deliveries:
                self.counts[seq] = deliveries
            if known is not None:
                self.pending[seq] = known
                self.wait(seq, known.deadline + self._shift)
        if self.pending:
            ordered = sorted(self.pending.items())
            self.pending = SequenceDict(dict(ordered))
            lowest, first = ordered[0]
            if lowest <= self.floor[1]:
                self.floor = (first.consumer_seq - 1, lowest - 1)
        if self.keys is not None:
            self.keys.replaced()
        self._store.replace(self.snapshot())

    def _drop(self, seqs: Iterable[int]) -> None:
        for seq in seqs:
            self.pending.pop(seq, None)
            self._forget(seq)

    def _forget(self, seq: int) -> None:
        self.counts.pop(seq, None)
        self.withheld.pop(seq, None)
        self._again.discard(seq)
        if self.retrying:
            self._end_retries([seq])

    def _move_floor(self, consumer_seq: int, seq: int) -> None:
        """After an acknowledgement, raise the floor to just before the first pending message."""
        if self.keys is not None:
            self.floor = self.keys.finished([seq])
        elif not self.pending:
            self.floor = (self.consumer_seq, self.next_seq - 1)
        elif consumer_seq == self.floor[0] + 1:
            # it is an earlier one if an order that was removed since has delivered it later
            lowest = self.pending.first()
            self.floor = (self.pending[lowest].consumer_seq - 1, lowest - 1)

    def snapshot(self) -> ConsumerProgress:
        """The complete progress in the form that stores use."""
        pending = {seq: PendingAck(p.consumer_seq, p.time) for seq, p in self.pending.items()}
        for seq, mark in self.marks.items():
            if seq < self.next_seq:
                pending[seq] = PendingAck(self.consumer_seq or 1, mark)
        return ConsumerProgress(self.last(), self.floor, pending, dict(self.counts))


def _in_order(items: Mapping[int, object]) -> Steps[Iterator[Sequence[int]]]:
    """The keys of a dictionary that can change meanwhile, in ascending order and in parts. Each
    part has only keys that exist when it is read."""
    ranges: Mapping[int, Iterable[int]] | None = getattr(items, "ranges", None)
    if ranges is not None:
        return (sorted(ranges.get(number, ())) for number in sorted(ranges))
    ordered = yield from sort_sequences(seq for seq, _ in current_items(items))
    parts = iter(lambda: [*islice(ordered, _TOGETHER)], [])
    return ([*filter(items.__contains__, part)] for part in parts)


class EarlierMessages:
    """Acknowledges many earlier messages in steps, as if the client had done so one part after the
    other. The ack policies ``all`` and ``flow_control`` need this.

    :param acknowledge: acknowledges all messages up to a stream sequence.
    :param wake: called after the steps, as more messages can be delivered.
    """

    def __init__(
        self,
        progress: Progress,
        acknowledge: Callable[[int, int], object],
        wake: Callable[[], object],
    ) -> None:
        self._progress = progress
        self._acknowledge = acknowledge
        self._wake = wake
        self._closed = False

    def before(self, seq: int, consumer_seq: int, act: Callable[[], object]) -> Steps[None] | None:
        """Call ``act``, which acknowledges all messages up to ``seq``. If these are many, return
        steps that acknowledge most of them before."""
        if self._progress.part_up_to(seq, _TOGETHER):
            return self._in_parts(seq, consumer_seq, act)
        act()
        return None

    def _in_parts(self, seq: int, consumer_seq: int, act: Callable[[], object]) -> Steps[None]:
        while (part := self._progress.part_up_to(seq, _TOGETHER)) and not self._closed:
            self._acknowledge(part, consumer_seq)
            yield
        if not self._closed:
            act()
            self._wake()

    def close(self) -> None:
        """End the steps, because the consumer ends."""
        self._closed = True
