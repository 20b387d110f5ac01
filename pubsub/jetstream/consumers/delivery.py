"""The sending half of a consumer: which message goes to which client, and when.

::

    stream ──▶ Cursor ──▶ Sender ──▶ PullRequests or PushSubject ──▶ clients
                            │
                            ▼
                         Progress

Nothing here is stored: a sender starts from a :class:`Progress` and a cursor at its position. It
reads from the progress which messages are pending or due again, and records its deliveries there.
It does not know the consumer, which handles the acknowledgements and sets the timer.

This is one file because one loop weighs all that can delay the next message.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream.compiled import Run, compiled_delivery
from pubsub.jetstream.consumers.acks import Delivery, write_delivery
from pubsub.jetstream.consumers.config import ACK_FLOW_CONTROL, ACK_NONE, ORIGINAL, ConsumerConfig
from pubsub.jetstream.consumers.holds import Holds
from pubsub.jetstream.consumers.key_rule import rule_of, tokens_of
from pubsub.jetstream.consumers.priority import PinnedClient
from pubsub.jetstream.consumers.pull import PullRequests
from pubsub.jetstream.consumers.push import PushSubject
from pubsub.jetstream.consumers.read_ahead import ReadAhead
from pubsub.jetstream.consumers.receivers import DeliveryLog, describe_receivers
from pubsub.jetstream.consumers.sorted_order import order_for
from pubsub.jetstream.consumers.weak import weakly
from pubsub.jetstream.limits import MAX_DELIVERIES
from pubsub.jetstream.status import status
from pubsub.jetstream.streams.commits import CONFIRMED
from pubsub.jetstream.streams.fetching import (
    NotCached,
    is_unavailable,
    load_now,
    prefetch,
    time_now,
)
from pubsub.jetstream.streams.headers import add_headers
from pubsub.router.internal import BacklogPace
from pubsub.router.subjects import escape_line_breaks
from pubsub.runtime.slots import Slotted
from pubsub.store_interfaces import StoreFailed
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IInternalClient
    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.events import ConsumerEvents
    from pubsub.jetstream.consumers.keys import KeyOrder
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.consumers.removed import RemovedMessages
    from pubsub.jetstream.consumers.subjects import AnswerSubjects
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.retention import Retention
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["DistantMessages", "OriginalPace", "Sender"]

_SECOND = 1_000_000_000
#: The most messages to deliver before the reactor runs other work.
_AT_ONCE = 256
#: Seconds until a stream that is behind with storing the deliveries is checked again.
_HELD = 0.002
#: The maximum number of messages in one batch: less than a millisecond of work.
_LONGEST = 2048
#: the maximum number of bytes in one batch
_LARGEST = 1024 * 1024
#: Seconds until the next attempt if a message cannot be read.
_AGAIN = 1.0
#: The most messages to fetch after a cache miss; the store also limits their bytes.
_PREFETCHED = 1024
#: So many of them are searched between two looks at the clock: they may be far apart.
_SEARCHED = 32
#: The bytes after which a consumer accepts holds. Most send less, and save that subscription.
_UNHELD = 256 * 1024
#: About so many withheld messages are retried in each ``ack_wait``: the default of
#: ``max_ack_pending``, which bounds that work for other messages.
_WITHHELD_RETRIES = 1000


class Sender(metaclass=Slotted):
    """Sends the messages of one consumer, and records each delivery in its progress.

    :param answers: the subjects for the answers of clients.
    :param wake: called when more messages may be ready; it has to call :meth:`deliver`.
    :ivar cursor: the position in the stream; :meth:`move` replaces it.
    :ivar keys: chooses the new messages instead of the cursor, for order per key, turns and
        priorities.
    :ivar last_delivered: the time of the last delivery, nanoseconds since 1970; 0 for none.
    :ivar is_busy: whether :meth:`deliver` must not be called: a delivery or a :meth:`move` is under
        way, or the sender is closed.
    :ivar unanswered: the number of requests whose answers the deliveries wait for.
    """

    def __init__(
        self,
        name: str,
        config: ConsumerConfig,
        stream: StreamContext,
        retention: Retention,
        outlet: IInternalClient,
        answers: AnswerSubjects,
        events: ConsumerEvents,
        cursor: Cursor,
        progress: Progress,
        removed: RemovedMessages,
        wake: Callable[[], object],
    ) -> None:
        self._name, self._config, self.cursor = name, config, cursor
        self._stream, self._retention, self._outlet = stream, retention, outlet
        self._answers, self._events, self._wake = answers, events, wake
        self._progress, self._removed = progress, removed
        self._seconds: Callable[[], float] = stream.clock.seconds
        self.pinned = PinnedClient(
            config, self._seconds, stream.now, weakly(self._pinned), weakly(self._unpinned)
        )
        self.pulls = PullRequests(config, outlet, stream, progress.last, self.pinned)
        self._deliveries = DeliveryLog(progress)
        self.push: PushSubject | None = None
        if config.is_push:
            self.push = PushSubject(
                config, outlet, stream.account, self._seconds, progress.last, answers, stream.epochs
            )
        self._compiled = compiled_delivery(config, stream, answers)
        self._backlog = BacklogPace(stream.outlet)
        self._distant = DistantMessages(stream, name, wake)
        self._pace = OriginalPace(config, stream, self._seconds, self._distant)
        self._ahead = ReadAhead(stream, weakly(self._deliver_read))
        self.last_delivered = self.unanswered = 0
        self.is_busy = self._closed = False
        self._confirmed_until, self._is_late = 0.0, False
        #: whether the last batch was empty, because a stream that stores it is behind
        self._is_held = False
        self._holds: Holds | None = None
        #: the bytes of all deliveries
        self._sent = 0
        #: the last prefetch, as its last sequence and its number of messages; and the messages of
        #: the earlier ones, since the last that was wasted
        self._prefetched_to = self._prefetched = self._used = 0
        #: how many redeliveries to prepare for a batch; few if the last one has ended early
        self._repeats = _AT_ONCE
        #: ``next_seq`` of the progress when a message was last withheld
        self._withheld_at = 0
        self.keys: KeyOrder | None = None
        self._order_by_keys()

    @property
    def left(self) -> int:
        """The number of messages that were not delivered yet."""
        return self.cursor.left if self.keys is None else self.cursor.left + self.keys.left

    def is_ahead(self, seq: int, subject: bytes = b"") -> bool:
        """Whether a message has not been delivered yet.

        :param subject: that of the message, if the caller knows it.
        """
        return self.cursor.is_ahead(seq) or (
            self.keys is not None
            and self.keys.is_waiting(seq, subject or self._stream.store.subject_of(seq))
        )

    # delivering

    @property
    def is_paused(self) -> bool:
        """Whether delivery is paused."""
        until = self._config.pause_until
        return until > 0 and until > self._stream.now()

    @property
    def waits_for_acks(self) -> bool:
        """Whether an acknowledgement may give :meth:`deliver` work."""
        has_limit = self.keys is not None and self.keys.waits_for_acks
        return self.push is not None or has_limit or self.is_busy or self._is_full()

    @property
    def is_current(self) -> bool:
        """Whether it has counted all messages, and no client waits for one of them."""
        cursor = self.cursor
        cursor.update()
        is_counted = cursor.counted >= max(self._stream.visible, cursor.horizon)
        return is_counted and self.push is None and self.keys is None and not self.pulls

    def wait_for_answer(self, *, is_new: bool = False) -> None:
        """Deliver nothing until the current request about the stream has its answer. So the client
        gets the answer before the effects of its request, which are durable by then.

        :param is_new: do not wait for later requests, during which its client would give up.
        """

        def answered() -> None:
            self.unanswered -= 1
            self._wake()

        def refused(failure: StoreFailed) -> None:
            # the stream and its consumers return to their stored state in this turn
            self._stream.clock.callLater(0, self._stream.account.slices.call, answered)

        self.unanswered += 1
        # this work follows the request, whose answer waits for the commit by then
        work, commits = self._stream.work, self._stream.commits
        (work.run_next if is_new else work.run)(lambda: commits.after(answered, refused))

    def deliver(self) -> bool:
        """Deliver what can be delivered in this turn; return whether to be called again soon."""
        self.is_busy = True
        try:
            cursor, visible = self.cursor, self._stream.visible
            self._removed.update(cursor)
            more = cursor.counted < visible or cursor.counted < cursor.horizon
            more = more and not cursor.advance(visible)
            if self.keys is not None:
                more = self.keys.step() or more
                if self.keys.is_needless:
                    self._order_by_keys()
            # an update that is not durable yet may be undone, and must leave no lines then
            if self.keys is not None and not self.unanswered:
                more = self.keys.sort() or more
            if self.is_paused:
                self.pulls.at_end()
            elif self._stream.expiring is not None:
                self._stream.expiring[self._wake] = None
            elif self.keys is not None and self.keys.is_loading:
                # a redelivery, too, may turn out to belong into a line
                more = True
            elif not self.unanswered:
                self._is_held = False
                # earlier messages of the server have to be delivered first
                more = self._backlog.must_wait() or self._deliver() or more
                # mirrors and sources adapt their windows to the link, which is usually enough
                if self._sent > _UNHELD and not self._config.is_for_copies:
                    self._accept_holds()
        finally:
            self.is_busy = self._closed
        return more

    def _deliver(self) -> bool:
        """Deliver some messages; return whether more messages may be ready."""
        if (own := self._answers.own) is not None and own.namesakes.are_possible:
            own.make_room(len(self._progress.pending))
        left, end = _AT_ONCE, self._seconds() + TURN / 2
        holds, most_sent = self._holds, self._sent + _LARGEST
        while left == _AT_ONCE or (left > 0 and self._sent < most_sent and self._seconds() < end):
            if not (self.push.active if self.push is not None else self.pulls):
                return self.keys is not None and self.keys.look_ahead()
            seq, again = self._next()
            if not seq:
                if self.push is None or self.cursor.horizon > self._stream.visible:
                    self._at_end()
                return self.cursor.is_searching
            if holds is not None and holds.inboxes and not self._pass_held(holds):
                return False
            if self._stream.commits.is_in_doubt and self._seconds() >= self._confirmed_until:
                self._confirm()
                return False
            if again and seq in self._progress.withheld and self._postpone_withheld(seq):
                left -= 1
                continue
            done = self._run_again() if again else self._run(seq)
            left -= done or 1
            if done and self._compiled.congested:
                # so that a hold can arrive before more is sent
                self._accept_holds()
                return True
            if done:
                continue
            if self._is_held or self._distant.must_wait(seq):
                return False
            message = self._load(seq)
            if message is not None and not self._send(message, again):
                return False
        return True

    def _accept_holds(self) -> None:
        if self._closed:
            return
        if self._holds is None:
            self._holds = self.pulls.holds = Holds(self._stream, self._outlet, self._wake)
        self._holds.listen(self._answers.ack)

    def _pass_held(self, holds: Holds) -> bool:
        """Return whether there is a target that is not held."""
        if self.push is None:
            return self.pulls.pass_held()
        return self._config.deliver_subject.encode() not in holds

    def _confirm(self) -> None:
        """Deliver nothing until a quorum has confirmed this leader. One that has stalled would
        repeat messages that were acknowledged to its successor."""

        def ended(failure: StoreFailed | None = None) -> None:
            # A late confirmation may date from before a stall. If the next one is late, too, the
            # commits are slow, which must not stop all deliveries: then it counts from its end.
            was_late, self._is_late = self._is_late, self._stream.commits.is_in_doubt
            if was_late and self._is_late:
                self._confirmed_until = self._seconds() + CONFIRMED
            self.unanswered -= 1
            self._wake()

        self.unanswered += 1
        self._stream.commits.after_takeover(ended, ended)

    def _at_end(self) -> None:
        """No durable message can be delivered now."""
        cursor = self.cursor
        if cursor.is_searching or self._is_full() or (self._pace.until and self._delay()):
            return
        if cursor.counted < self._stream.visible:
            # it counts the rest in the next turn
            return
        if self.keys is not None:
            # a client that has just acknowledged a message expects the next one of its key
            if self.keys.is_expecting:
                return
        elif cursor.horizon > self._stream.visible and not self._delay() and not cursor.is_short:
            self._ahead.begin(cursor)
        if self.push is None and not self._ahead.is_waiting:
            self.pulls.at_end()

    def _deliver_read(self, messages: Sequence[StoredMessage], left: int) -> None:
        """Deliver messages that were read before their commit, see :class:`ReadAhead`."""
        if self.is_busy:
            return
        self.is_busy = True
        try:
            self._removed.update(self.cursor)
            waits = self.unanswered or self.is_paused or self._stream.expiring is not None
            if messages and self.cursor.horizon <= messages[-1].seq:
                # none was replaced in the meantime, so they can be delivered as one batch
                messages = ()
            for message in () if waits else messages:
                if self._is_full() or self._delay() or not self._send(message, False, left - 1):
                    break
                left -= 1
                if not self._stream.store.subject_of(message.seq):
                    self._removed.drop([message.seq])
                if not left and not self._is_full():
                    self.pulls.at_end()
        finally:
            self.is_busy = self._closed
        self._wake()

    def _run(self, seq: int) -> int:
        """Deliver a batch of new messages with compiled code; return their number."""
        if self._pace.until:
            return 0
        self._is_held = False
        cursor, progress, target = self.cursor, self._progress, self.push or self.pulls
        if self._compiled is None or (run := target.next_run()) is None:
            return 0
        most, credit = min(run.most, _LONGEST), min(run.credit, _LARGEST)
        acks = self._config.ack_policy != ACK_NONE
        if acks and self._config.max_ack_pending > 0:
            most = min(most, self._config.max_ack_pending - progress.in_flight)
        if cursor.horizon and cursor.is_short:
            most = min(most, cursor.left - 1)
        if self.keys is not None:
            return self._run_by_keys(self.keys, seq, run._replace(most=most, credit=credit))
        visible, ack = min(self._stream.visible, cursor.counted), self._answers.ack
        seqs, size = self._compiled.run(
            cursor, seq, visible, progress.consumer_seq, run.targets, most, credit, ack
        )
        self._is_held = self._compiled.full
        self._sent += size
        if seqs:
            self.last_delivered = now = self._stream.now()
            progress.next_seq = max(progress.next_seq, cursor.seq)
            if acks:
                progress.delivered_all(seqs, now, self._deadline(1))
            else:
                progress.passed(seqs[-1], len(seqs))
                # an update of the stream may have changed its retention
                self._retention.acknowledged_all(seqs)
            if self._config.is_stored or self._stream.replication is not None:
                self._stream.commits.touched(1 if seqs[-1] - seqs[0] < len(seqs) else len(seqs))
            if self.push is None:
                self._deliveries.add(seqs, run.targets, now)
            target.ran(len(seqs), size)
        return len(seqs)

    def _run_again(self) -> int:
        """Deliver a batch of pending messages again with compiled code; return their number."""
        self._is_held = False
        progress, target = self._progress, self.push or self.pulls
        if self._compiled is None or progress.withheld or (run := target.next_run()) is None:
            return 0
        seqs, counts = progress.first_again(min(run.most, self._repeats))
        if not seqs:
            return 0
        done, size = self._compiled.run(
            *(self.cursor, seqs[0], self._stream.visible, progress.consumer_seq, run.targets),
            *(len(seqs), min(run.credit, _LARGEST), self._answers.ack),
            chosen=seqs,
            passed=self.left - self.cursor.left,
            counts=counts,
        )
        self._is_held = self._compiled.full
        self._sent += size
        self._repeats = min(2 * len(done) + 1, _AT_ONCE)
        if done:
            self.last_delivered = now = self._stream.now()
            progress.redelivered(done, now, self._deadline)
            self._stream.commits.touched(len(done))
            if self.push is None:
                self._deliveries.add(done, run.targets, now)
            target.ran(len(done), size)
        return len(done)

    def _run_by_keys(self, keys: KeyOrder, seq: int, run: Run) -> int:
        """The rest of :meth:`_run` if the order is per key."""
        if run.most <= 0:
            return 0
        targets, most, credit = run
        chosen, number = keys.offer(seq, most), self._progress.consumer_seq
        visible, ack = self._stream.visible, self._answers.ack
        seqs, size = self._compiled.run(
            self.cursor, seq, visible, number, targets, most, credit, ack, chosen, keys.left
        )
        self._is_held = self._compiled.full
        self._sent += size
        if seqs:
            self.last_delivered = now = self._stream.now()
            keys.delivered_all(chosen[: len(seqs)], now, self._deadline(1))
            self._stream.commits.touched(1 if isinstance(seqs, range) else len(seqs))
            if self.push is None:
                self._deliveries.add(array("q", chosen[: len(seqs)]), targets, now)
            (self.push or self.pulls).ran(len(seqs), size)
        return len(seqs)

    def _is_full(self) -> bool:
        """Whether ``max_ack_pending`` messages are waiting for their acknowledgements."""
        most = self._config.max_ack_pending
        # This runs four times per delivery, and the upper bound is cheaper than the count.
        if not 0 < most <= len(self._progress.pending):
            return False
        return self._config.ack_policy != ACK_NONE and most <= self._progress.in_flight

    def _next(self) -> tuple[int, bool]:
        """The next message and whether it is a redelivery; 0 if there is none."""
        seq = self._progress.next_again()
        # the sequence of a lost message may now belong to one that is about to be refused
        if seq and self._stream.once_visible <= self._stream.visible:
            return seq, True
        if self._is_full() or self._delay() or self._ahead.is_waiting:
            self.cursor.is_searching = False
            return 0, False
        if self.cursor.horizon and self.cursor.left <= 1 and self.cursor.is_short:
            self.cursor.is_searching = True
            return 0, False
        if self.keys is not None:
            return self.keys.peek(), False
        return self.cursor.peek(self._stream.visible), False

    def _load(self, seq: int) -> StoredMessage | None:
        """Load a message, or return ``None``. A deleted or damaged one is skipped; after another
        failure, delivery waits for the next attempt."""
        store = self._stream.store
        try:
            message = load_now(store, seq)
        except NotCached as miss:
            self._distant.wait(seq, miss)
            if miss.is_new:
                self._prefetch(seq)
            return None
        except StoreFailed as error:
            if is_unavailable(store, seq):
                self._distant.try_later(seq, error)
                return None
            self._events.skipped(seq, error)
            message = None
        if message is None:
            if self.keys is not None and seq not in self._progress.pending:
                self.keys.skip(seq)
            elif self.cursor.is_ahead(seq):
                self.cursor.take(seq)
            self._progress.drop([seq])
        return message

    def _prefetch(self, seq: int) -> None:
        """Fetch what clients wait for after a message that is not cached. Beyond that, read half as
        many as were delivered from earlier prefetches: at most a third of the reads is wasted."""
        config, size = self._config, self.pulls.wanted_bytes
        wanted = self.pulls.wanted if self.push is None else _AT_ONCE
        if seq in self._progress.pending:
            prefetch(self._stream.store, self._progress.first_again(min(wanted, _AT_ONCE))[0])
            return
        if config.ack_policy != ACK_NONE and config.max_ack_pending > 0:
            wanted = min(wanted, config.max_ack_pending - self._progress.in_flight)
        store = self._stream.store
        if size:
            wanted = min(wanted, size * store.messages // max(store.size, 1))
        if wanted < 1 or config.rate_limit_bps or self._pace.until:
            wanted = 1
        self._used = self._used + self._prefetched if seq > self._prefetched_to else 0
        self._prefetched_to, self._prefetched = seq, 1
        most = min(wanted - 1 + self._used // 2, _PREFETCHED)
        chosen = None if self.keys is None else self.keys.following(most)
        if chosen is not None:
            # their sequences do not rise, so they would not show whether a prefetch was wasted
            self._prefetched = 0
        following = self._following(seq, most) if chosen is None else iter(chosen)
        prefetch(store, following, id(self), wanted - 1)

    def _following(self, seq: int, left: int) -> Iterator[int]:
        """The messages that are probably delivered after one. Counts those that the store takes."""
        end = self._seconds() + TURN / 2
        while left and (found := self.cursor.upcoming(min(left, _SEARCHED), seq + 1)):
            for seq in found:
                yield seq
                self._prefetched_to = seq
                self._prefetched += 1
            left = left - len(found) if self._seconds() < end else 0

    def _send(self, message: StoredMessage, again: bool, left: int | None = None) -> bool:
        """Deliver a message; return whether delivery can go on.

        :param left: for a message that was read ahead, the number of those that followed it.
        """
        headers, payload = message.headers, message.payload
        if self._config.headers_only:
            size_field = (b"Nats-Msg-Size", b"%d" % len(payload))
            headers, payload = add_headers(headers, [size_field]), b""
        count = min(self._progress.count(message.seq) + 1, MAX_DELIVERIES)
        is_read_ahead = left is not None
        if left is None:
            left = self.left - (0 if again else 1)
        delivery = Delivery(message.seq, self._progress.consumer_seq + 1, count)
        answers = self._answers
        reply = answers.ack + write_delivery(delivery, message.time, max(left, 0), answers.zeros)
        if answers.own is not None and answers.own.times is not None:
            answers.own.times[message.seq] = message.time
        size = len(message.subject) + len(reply) + len(headers) + len(payload)
        if self.push is not None:
            target = self.push.choose(size)
        else:
            target = self.pulls.choose(size, left + 1, len(self._progress.pending))
        if not target:
            return False
        if self.pinned.id:
            headers = add_headers(headers, [(b"Nats-Pin-Id", self.pinned.id.encode())])
        shown = b"%b@%b" % (reply, escape_line_breaks(message.subject))
        denials = getattr(self._outlet, "denials", 0)
        is_sent = self._outlet.publish(target, payload, shown, headers)
        if not is_sent and denials == getattr(self._outlet, "denials", 0):
            (self.push or self.pulls).undelivered()
            return self.push is None and not is_read_ahead
        if is_read_ahead and not self._stream.store.subject_of(message.seq):
            self.cursor.skip_to(message.seq + 1)
        elif not again:
            (self.keys or self.cursor).take(message.seq)
        self._delivered(message, again, count)
        if is_sent:
            self._sent += size
            if self.push is None:
                self._deliveries.add((message.seq,), (target,), self.last_delivered)
            (self.push or self.pulls).sent(size)
        else:
            self.withheld(message.seq, count)
        return True

    def withheld(self, seq: int, count: int) -> None:
        """A deny list has stopped the ``count``-th delivery of a message. That stays pending, since
        another subscriber may get it, but does not count towards ``max_ack_pending``."""
        progress = self._progress
        if self._stream.may_log():
            self._events.denied(seq, self._stream.store.subject_of(seq))
        if seq in progress.pending and progress.count(seq) == count:
            progress.withheld[seq], self._withheld_at = None, progress.next_seq
            if len(progress.withheld) > _WITHHELD_RETRIES:
                self._retry_later(seq)

    def _postpone_withheld(self, seq: int) -> bool:
        """Skip a retry that would exceed ``max_ack_pending``, or take the turn of a new message:
        retries could use up all pull requests from another server. Return whether it did."""
        # with an order per key, the new messages may all wait for this one
        has_new = self.keys is None and self.cursor.left > 0
        is_turn_of_new = has_new and self._withheld_at == self._progress.next_seq
        if is_skipped := is_turn_of_new or self._is_full():
            self._retry_later(seq)
        return is_skipped

    def _retry_later(self, seq: int) -> None:
        progress = self._progress
        waits = max(len(progress.withheld) / _WITHHELD_RETRIES, 1)
        progress.wait(seq, self._seconds() + waits * self._config.wait_after(progress.count(seq)))

    def _delivered(self, message: StoredMessage, again: bool, count: int) -> None:
        self.last_delivered = now = self._stream.now()
        if not again:
            self._progress.next_seq = max(self._progress.next_seq, message.seq + 1)
            self._pace.delivered(message.time)
        if self._config.ack_policy == ACK_NONE:
            self._progress.passed(message.seq)
            self._retention.acknowledged(message.seq)
        else:
            self._progress.delivered(message.seq, now, self._deadline(count))
        self._stream.commits.touched()

    def _delay(self) -> float:
        """Seconds until ``replay_policy`` and the rate limit allow the next new message."""
        if not (self._config.rate_limit_bps or self._pace.until):
            return 0.0
        limit = self.push.delay() if self.push is not None else 0.0
        pace = self._pace.delay(self.cursor.peek(self._stream.visible)) if self._pace else 0.0
        return max(limit, pace)

    def _deadline(self, count: int) -> float:
        """The acknowledgement deadline of a message after its ``count``-th delivery."""
        return self._seconds() + self._config.wait_after(count)

    # requests of clients

    def add_pull(self, reply: bytes, text: bytes, headers: bytes) -> bool:
        """Add a pull request, or refuse it; see :meth:`PullRequests.add`."""
        if self.push is not None:
            self._outlet.publish(reply, b"", headers=status(409, "Consumer is push based"))
            return False
        is_counted = self.cursor.advance(self._stream.visible)
        left = self.left or int(not is_counted or (self.keys is not None and self.keys.is_loading))
        return self.pulls.add(reply, text, headers, left + self._progress.waiting_again)

    def receivers(self) -> Steps[dict[str, Any]]:
        """Describe who gets the messages; see :func:`describe_receivers`."""
        account, waiting = self._stream.account, self.pulls.replies()
        return describe_receivers(account, self._config, self._deliveries, self._progress, waiting)

    def _pinned(self, pin: str) -> None:
        self._events.pinned(self._config, pin)

    def _unpinned(self, reason: str) -> None:
        self._events.unpinned(self._config, reason)

    def unpin(self) -> None:
        """Unpin the pinned client, so that another one can be pinned."""
        self.wait_for_answer()
        if not self.pinned.id:
            self._events.unpinned(self._config, "admin")
        self.pinned.unpin("admin")

    # timers

    def due_times(self, now: float, soon: bool) -> list[float | None]:
        """When :meth:`tick` or :meth:`deliver` has something to do; ``None`` stands for never.

        :param soon: whether more messages may be ready.
        """
        target = self.pulls if self.push is None else self.push
        times = [self.pinned.deadline(), target.next_tick()]
        if (delay := self._delay()) or soon:
            times.append(now + delay)
        if self._is_held:
            times.append(now + _HELD)
        if self._holds is not None and self._holds.inboxes:
            times.append(self._holds.deadline())
        return times

    def tick(self) -> None:
        """Send heartbeats, and end the requests and the pin that have expired."""
        self.pinned.tick()
        if self._holds is not None:
            self._holds.expire()
        if self.push is not None:
            self.push.tick()
            if self._config.ack_policy == ACK_FLOW_CONTROL and self._progress.pending:
                self.push.request_flow_control()
        else:
            self.pulls.tick()

    # position and configuration

    def move(self, begin: Steps[Cursor]) -> Steps[None]:
        """Replace the cursor in steps. Nothing is delivered in the meantime."""
        self.is_busy = True
        self._ahead.discard()
        try:
            self.cursor = yield from self.cursor.replace(begin)
        finally:
            self.is_busy = self._closed
            if self._closed:
                self.cursor.close()
        if self.keys is not None and not self._closed:
            self.keys.follow(self.cursor)

    def return_to(self, marks: dict[int, int]) -> None:
        """Deliver the messages of some keys from these marks on, which the cursor has passed."""
        progress = self._progress
        progress.marks.update(marks)
        progress.floor = progress.floor[0], min(progress.floor[1], min(marks) - 1)
        progress.remember(())
        self._stream.commits.changed()
        if self.keys is None:
            self._order_by_keys()
        else:
            self.keys.purged()

    def divide_lines(self, marks: dict[int, int]) -> None:
        """Replace all marks with those of :meth:`KeyOrder.find_marks`."""
        assert self.keys is not None
        self.keys.close()
        self.keys, self._progress.marks = None, marks
        self._progress.remember(())
        self._stream.commits.changed()
        self._order_by_keys()

    def restart(self) -> None:
        """Forget the last delivery, as the consumer was reset."""
        self._pace.restart()
        self.last_delivered = 0
        self._end_keys()
        self._order_by_keys()

    def reverted(self) -> None:
        """Forget the messages that were read before their commit, which the store has lost."""
        self._ahead.discard()

    def configure(self, config: ConsumerConfig) -> None:
        """Apply a new configuration."""
        self._config = self.pulls.config = config
        if self.push is not None:
            self.push.configure(config)
        self.pinned.configure(config)
        self._compiled = compiled_delivery(config, self._stream, self._answers)
        self._order_by_keys()

    def _order_by_keys(self) -> None:
        """Apply the rule for keys. The lines outlast it, and keep their tokens."""
        rule, progress, earlier = rule_of(self._config), self._progress, self.keys
        if earlier is not None and (rule is None or earlier.may_revert):
            tokens = earlier.tokens
        elif progress.marks:
            tokens = tokens_of(next(iter(progress.marks.values())))
        elif rule is not None:
            tokens = rule.tokens
        else:
            self._end_keys()
            return
        if rule is None and earlier is not None and earlier.is_finished:
            self._end_keys()
            return
        kind = order_for(rule, tokens, len(progress.marks), earlier)
        if type(earlier) is kind and earlier.tokens == tokens and earlier.configure(rule):
            return
        if earlier is not None:
            earlier.close()
        self._ahead.discard()
        self.keys = kind(rule, tokens, self._stream, self.cursor, progress, self._wake, self._name)
        if earlier is not None and earlier.tokens == tokens:
            self.keys.succeed(earlier)

    def _end_keys(self) -> None:
        if self.keys is not None:
            self.keys.close()
        if self._progress.keys is not None:
            self._progress.keys.close()
        self.keys = self._progress.keys = None

    def priority_groups(self) -> list[dict[str, Any]]:
        """The field of that name in ``ConsumerInfo``."""
        return [self.pinned.info()]

    def close(self) -> None:
        """Deliver nothing any more. The pull requests stay until the consumer ends them."""
        self.cursor.close()
        if self.keys is not None:
            self.keys.close()
        if self._progress.keys is not None:
            self._progress.keys.close()
        self._ahead.discard()
        self.is_busy = self._closed = True
        self._distant.close()
        if self._holds is not None:
            self._holds.close()


class OriginalPace:
    """``replay_policy: original``: delivers the messages that were in the stream when the consumer
    started at the intervals at which they were stored.

    :param seconds: returns the time of the reactor's clock.
    :ivar until: the last stream sequence to delay; 0 if there is none.
    """

    def __init__(
        self,
        config: ConsumerConfig,
        stream: StreamContext,
        seconds: Callable[[], float],
        distant: DistantMessages,
    ) -> None:
        self.until = stream.store.last_seq if config.replay_policy == ORIGINAL else 0
        self._stream = stream
        self._seconds = seconds
        self._distant = distant
        #: the last message: when it was stored, and when it was delivered
        self._last: tuple[int, float] | None = None

    def __bool__(self) -> bool:
        """Whether the next message may have to wait."""
        return self._last is not None

    def delivered(self, time: int) -> None:
        """Record the delivery of a message that was stored at ``time``."""
        if self.until:
            self._last = (time, self._seconds())

    def restart(self) -> None:
        """Deliver the next message at once, as it does not follow the last one."""
        self._last = None

    def delay(self, seq: int) -> float:
        """Seconds until the message ``seq`` may be delivered; 0 stands for no message."""
        if self._last is None or not seq or seq > self.until:
            self._last = None
            return 0.0
        stored, delivered = self._last
        born, now = self._stream.timeline.born, self._stream.now()
        try:
            time = time_now(self._stream.store, seq)
        except NotCached as miss:
            self._distant.wait(seq, miss)
            return _AGAIN
        gap = (born(seq, time, now) - born(seq - 1, stored, now)) / _SECOND
        return delivered + gap - self._seconds()


class DistantMessages:
    """Delays deliveries of messages that are not cached, or cannot be read at present.

    :param consumer: its name.
    :param wake: delivers messages; called when one was fetched.
    """

    _log = Logger()

    def __init__(self, stream: StreamContext, consumer: str, wake: Callable[[], object]) -> None:
        self._stream = stream
        self._consumer = consumer
        self._wake = wake
        #: the sequences that are being fetched
        self._fetching: set[int] = set()
        self._timer: IDelayedCall | None = None
        self._closed = False

    def must_wait(self, seq: int) -> bool:
        """Whether a message is on its way, or has to wait. Then ``wake`` is called later."""
        return self._timer is not None or seq in self._fetching

    def wait(self, seq: int, miss: NotCached) -> None:
        """Call ``wake`` when a message has been fetched."""
        if seq not in self._fetching:
            self._fetching.add(seq)
            miss.ready.addCallback(self._fetched, seq)

    def _fetched(self, failure: StoreFailed | None, seq: int) -> None:
        self._fetching.discard(seq)
        if self._closed:
            return
        if failure is None:
            # thousands of consumers may wait for one message
            self._stream.account.slices.call(self._wake)
        else:
            self.try_later(seq, failure)

    def try_later(self, seq: int, failure: StoreFailed) -> None:
        """Let all messages wait for a while, as one cannot be read."""
        if self._timer is None:
            if self._stream.may_log():
                self._log.warn(
                    "Consumer {stream} > {consumer} waits for message {seq}: {error}",
                    stream=self._stream.config.name,
                    consumer=self._consumer,
                    seq=seq,
                    error=failure,
                )
            self._timer = self._stream.clock.callLater(_AGAIN, self._try_again)

    def _try_again(self) -> None:
        self._timer = None
        self._wake()

    def close(self) -> None:
        """Stop the timer."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
