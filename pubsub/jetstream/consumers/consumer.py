"""One consumer: it delivers the messages of a stream, and tracks their acknowledgements.

::

    stream ──▶ Cursor ──▶ Consumer ──▶ PullRequests or PushSubject ──▶ clients
                              ▲ │                                        │
                              │ ▼                                        │
                           Progress ◀────────── acknowledgements ◀───────┘

The parts do not call each other. This file is long because it is the one place that orders them:
what may be delivered, what a timer, an acknowledgement or an update changes, and when that is
committed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.gojson import go_json
from pubsub.jetstream.compiled import UNLIMITED
from pubsub.jetstream.consumers.acks import (
    Ack,
    AckKind,
    Delivery,
    read_ack,
    read_delivery,
    write_delivery,
)
from pubsub.jetstream.consumers.config import (
    ACK_ALL,
    ACK_EXPLICIT,
    ACK_FLOW_CONTROL,
    ACK_NONE,
    PRIORITIZED,
    ConsumerConfig,
)
from pubsub.jetstream.consumers.cursor import Cursor
from pubsub.jetstream.consumers.dead_letters import DeadLetters
from pubsub.jetstream.consumers.delivery import DistantMessages, OriginalPace, Runs
from pubsub.jetstream.consumers.events import ConsumerEvents
from pubsub.jetstream.consumers.inactivity import Inactivity
from pubsub.jetstream.consumers.priority import PinnedClient
from pubsub.jetstream.consumers.progress import EarlierMessages, Progress
from pubsub.jetstream.consumers.pull import PullRequests
from pubsub.jetstream.consumers.push import PushSubject, read_last
from pubsub.jetstream.consumers.read_ahead import ReadAhead
from pubsub.jetstream.consumers.record import ConsumerRecord
from pubsub.jetstream.consumers.removed import RemovedMessages
from pubsub.jetstream.consumers.rules import check_reset
from pubsub.jetstream.consumers.subjects import AnswerSubjects
from pubsub.jetstream.fields import render_moment, render_progress
from pubsub.jetstream.interfaces import IStreamReader
from pubsub.jetstream.status import status
from pubsub.jetstream.streams.fetching import is_unavailable
from pubsub.jetstream.streams.headers import add_headers
from pubsub.steps import current_items, for_each
from pubsub.store_interfaces import StoreFailed
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IInternalClient
    from pubsub.jetstream.interfaces import IAdvisories
    from pubsub.jetstream.streams.answers import Answers
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.retention import Retention
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore, StoredMessage

__all__ = ["Consumer"]

_SECOND = 1_000_000_000
#: The most messages to deliver, or overdue ones to handle, before the reactor runs other work.
_AT_ONCE = 256
#: Seconds until a subscriber with much pending output is checked again.
_HELD = 0.002
#: The fields that decide when, and whether, pending messages are delivered again.
_FOR_PENDING = ("ack_wait", "backoff", "max_deliver", "deliver_subject")
#: The most seconds of a timer. Reactors cannot wait for years, which a client can ask for.
_FARTHEST = 86400.0


@implementer(IStreamReader)
class Consumer:
    """A consumer of one stream.

    :param config: complete and valid (:mod:`pubsub.jetstream.consumers.rules`).
    :param cursor: the position of the consumer.
    :param progress: at the position of the cursor, or recalled from the store.
    :param ended: called when the consumer was inactive for its ``inactive_threshold``.
    """

    def __init__(
        self,
        name: str,
        config: ConsumerConfig,
        created: int,
        stream: StreamContext,
        retention: Retention,
        store: IConsumerStore,
        outlet: IInternalClient,
        advisories: IAdvisories,
        ended: Callable[[Consumer], object],
        cursor: Cursor,
        progress: Progress,
    ) -> None:
        self.name, self.config = name, config
        self.created, self.store = created, store
        self._stream, self._retention, self._outlet = stream, retention, outlet
        self._events = ConsumerEvents(advisories, stream.config.name, name, stream.account.name)
        self._ended = ended
        self._seconds: Callable[[], float] = stream.clock.seconds
        self.answers = AnswerSubjects(stream.account, stream.config.name, name)
        self._cursor, self._progress = cursor, progress
        self._removed = RemovedMessages(
            self._progress, stream, retention, lambda: self._cursor.selected, self.wake
        )
        self._dead_letters = DeadLetters(config, outlet, stream, name, self._progress)
        self._earlier = EarlierMessages(self._progress, self._done, self.wake)
        self._pinned = PinnedClient(
            config,
            self._seconds,
            stream.now,
            lambda pin: self._events.pinned(self.config, pin),
            lambda reason: self._events.unpinned(self.config, reason),
        )
        self.pulls = PullRequests(config, outlet, stream, self._last, self._pinned)
        self.push: PushSubject | None = None
        if config.is_push:
            self.push = PushSubject(config, outlet, self._seconds, self._last, self.answers)
        self._last_delivered = self._last_acked = 0
        self._pace = OriginalPace(config, stream.store, self._seconds)
        self._runs = Runs(config, stream, self.answers)
        self._distant = DistantMessages(stream, name, self.wake)
        self._ahead = ReadAhead(stream, self._deliver_read)
        self._inactivity = Inactivity(config, stream, progress, self.pulls, self.push, self.wake)
        self._busy = self._closed = False
        #: the number of requests whose answers the deliveries wait for
        self._unanswered = 0
        #: whether the end of the pause has to be announced
        self._was_paused = self.is_paused
        self._timer: IDelayedCall | None = None
        stream.add_reader(name, self, listed=not config.direct)
        # clients subscribe to the deliver subject before they create the consumer
        self._plan(soon=self.push is not None)

    def _last(self) -> tuple[int, int]:
        return self._progress.consumer_seq, self._progress.next_seq - 1

    def _deadline(self, count: int) -> float:
        """The acknowledgement deadline of a message after its ``count``-th delivery."""
        return self._seconds() + self.config.wait_after(count)

    # delivering

    @property
    def is_paused(self) -> bool:
        """Whether delivery is paused."""
        until = self.config.pause_until
        return until > 0 and until > self._stream.now()

    def wait_for_answer(self) -> None:
        """Deliver nothing until the current request about the stream has its answer. So the client
        gets the answer before the effects of its request, which are durable by then."""

        def answered() -> None:
            self._unanswered -= 1
            self.wake()

        def refused(failure: StoreFailed) -> None:
            # the stream and its consumers return to their stored state in this turn
            self._stream.clock.callLater(0, self._stream.account.slices.call, answered)

        self._unanswered += 1
        # this work follows the request, whose answer waits for the commit by then
        self._stream.work.run(self._stream.commits.after, answered, refused)

    def wake(self) -> None:
        """Deliver all messages that can be delivered."""
        if self._busy:
            return
        self._busy = True
        try:
            cursor, visible = self._cursor, self._stream.visible
            self._removed.update(self, cursor)
            more = cursor.counted < visible or cursor.counted < cursor.horizon
            more = more and not cursor.advance(visible)
            if self.is_paused:
                self.pulls.at_end()
            elif not self._unanswered:
                more = self._runs.must_wait() or self._deliver() or more
        finally:
            self._busy = self._closed
        self._plan(soon=more)

    def _deliver(self) -> bool:
        """Deliver some messages; return whether more messages may be ready."""
        left, end = _AT_ONCE, self._seconds() + TURN / 2
        while left == _AT_ONCE or (left > 0 and self._seconds() < end):
            if not (self.push.active if self.push is not None else self.pulls):
                return False
            seq, again = self._next()
            if not seq:
                if self.push is None or self._cursor.horizon > self._stream.visible:
                    self._at_end()
                return self._cursor.is_searching
            done = 0 if again else self._run(seq)
            left -= done or 1
            if done:
                continue
            if self._runs.is_held or self._distant.must_wait(seq):
                return False
            message = self._load(seq)
            if message is not None and not self._send(message, again):
                return False
        return True

    def _at_end(self) -> None:
        """No durable message can be delivered now."""
        cursor = self._cursor
        if cursor.is_searching or self._is_full() or (self._pace.until and self._delay()):
            return
        if cursor.horizon > self._stream.visible and not self._delay() and not cursor.is_short:
            self._ahead.begin(cursor)
        if self.push is None and not self._ahead.is_waiting:
            self.pulls.at_end()

    def _deliver_read(self, messages: Sequence[StoredMessage], left: int) -> None:
        """Deliver messages that were read before their commit, see :class:`ReadAhead`."""
        if self._busy:
            return
        self._busy = True
        try:
            self._removed.update(self, self._cursor)
            for message in () if self._unanswered or self.is_paused else messages:
                if self._is_full() or self._delay() or not self._send(message, False, left - 1):
                    break
                left -= 1
                if not self._stream.store.subject_of(message.seq):
                    self._removed.drop([message.seq])
                if not left:
                    self.pulls.at_end()
        finally:
            self._busy = self._closed
        self.wake()

    def _run(self, seq: int) -> int:
        """Deliver a batch of new messages; return their number."""
        if self._pace.until:
            return 0
        progress, most = self._progress, self.config.max_ack_pending
        acks = self.config.ack_policy != ACK_NONE
        most = most - len(progress.pending) if acks and most > 0 else UNLIMITED
        if self._cursor.horizon and self._cursor.is_short:
            most = min(most, self._cursor.left - 1)
        run = (target := self.push or self.pulls).next_run()
        seqs, size = self._runs.deliver(run, self._cursor, seq, progress.consumer_seq, most)
        if seqs:
            self._last_delivered = now = self._stream.now()
            progress.next_seq = max(progress.next_seq, self._cursor.seq)
            if acks:
                progress.delivered_all(seqs, now, self._deadline(1))
            else:
                progress.passed(seqs[-1], len(seqs))
                # an update of the stream may have changed its retention
                self._retention.acknowledged_all(seqs)
            self._stream.commits.touched(1 if seqs[-1] - seqs[0] < len(seqs) else len(seqs))
            target.ran(len(seqs), size)
        return len(seqs)

    def _is_full(self) -> bool:
        """Whether ``max_ack_pending`` messages are waiting for their acknowledgements."""
        most = self.config.max_ack_pending
        return self.config.ack_policy != ACK_NONE and 0 < most <= len(self._progress.pending)

    def _next(self) -> tuple[int, bool]:
        """The next message and whether it is a redelivery; 0 if there is none."""
        seq = self._progress.next_again()
        if seq:
            return seq, True
        if self._is_full() or self._delay() or self._ahead.is_waiting:
            self._cursor.is_searching = False
            return 0, False
        if self._cursor.horizon and self._cursor.left <= 1 and self._cursor.is_short:
            self._cursor.is_searching = True
            return 0, False
        return self._cursor.peek(self._stream.visible), False

    def _load(self, seq: int) -> StoredMessage | None:
        """Load a message, or return ``None``. A deleted or damaged one is skipped; after another
        failure, delivery waits for the next attempt."""
        store = self._stream.store
        try:
            message = store.load(seq)
        except StoreFailed as error:
            if is_unavailable(store, seq):
                self._distant.try_later(seq, error)
                return None
            self._events.skipped(seq, error)
            message = None
        if message is None:
            if self._cursor.is_ahead(seq):
                self._cursor.take(seq)
            self._progress.drop([seq])
        return message

    def _send(self, message: StoredMessage, again: bool, left: int | None = None) -> bool:
        """Deliver a message; return whether delivery can go on.

        :param left: for a message that was read ahead, the number of those that followed it.
        """
        headers, payload = message.headers, message.payload
        if self.config.headers_only:
            size_field = (b"Nats-Msg-Size", b"%d" % len(payload))
            headers, payload = add_headers(headers, [size_field]), b""
        count = self._progress.count(message.seq) + 1
        is_read_ahead = left is not None
        if left is None:
            left = self._cursor.left - (0 if again else 1)
        delivery = Delivery(message.seq, self._progress.consumer_seq + 1, count)
        reply = self.answers.ack + write_delivery(delivery, message.time, max(left, 0))
        size = len(message.subject) + len(reply) + len(headers) + len(payload)
        if self.push is not None:
            target = self.push.choose(size)
        else:
            target = self.pulls.choose(size, left + 1, len(self._progress.pending))
        if not target:
            return False
        if self._pinned.id:
            headers = add_headers(headers, [(b"Nats-Pin-Id", self._pinned.id.encode())])
        shown = b"%b@%b" % (reply, message.subject)
        if not self._outlet.publish(target, payload, shown, headers):
            (self.push or self.pulls).undelivered()
            return self.push is None and not is_read_ahead
        if is_read_ahead and not self._stream.store.subject_of(message.seq):
            self._cursor.skip_to(message.seq + 1)
        elif not again:
            self._cursor.take(message.seq)
        self._delivered(message, again, count)
        (self.push or self.pulls).sent(size)
        return True

    def _delivered(self, message: StoredMessage, again: bool, count: int) -> None:
        self._last_delivered = now = self._stream.now()
        if not again:
            self._progress.next_seq = max(self._progress.next_seq, message.seq + 1)
            self._pace.delivered(message.time)
        if self.config.ack_policy == ACK_NONE:
            self._progress.passed(message.seq)
            self._retention.acknowledged(message.seq)
        else:
            self._progress.delivered(message.seq, now, self._deadline(count))
        self._stream.commits.touched()

    def _delay(self) -> float:
        """Seconds until ``replay_policy`` and the rate limit allow the next new message."""
        if not (self.config.rate_limit_bps or self._pace.until):
            return 0.0
        limit = self.push.delay() if self.push is not None else 0.0
        pace = self._pace.delay(self._cursor.peek(self._stream.visible)) if self._pace else 0.0
        return max(limit, pace)

    # timers

    def _plan(self, *, soon: bool = False) -> None:
        """Set the timer for the next thing to do."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
        if self._closed:
            return
        now = self._seconds()
        times = [self._progress.next_deadline(), self._pinned.deadline()]
        times.append(None if self._unanswered else self._inactivity.deadline())
        times.append(self.push.next_tick() if self.push is not None else self.pulls.next_tick())
        delay = self._delay()
        times.append(now + delay if soon or delay else None)
        times.append(now + _HELD if self._runs.is_held else None)
        if self._was_paused or self.is_paused:
            times.append(now + (self.config.pause_until - self._stream.now()) / _SECOND)
        due = min((time for time in times if time is not None), default=float("inf"))
        if due != float("inf"):
            call, seconds = self._stream.account.slices.call, min(max(0.0, due - now), _FARTHEST)
            self._timer = self._stream.clock.callLater(seconds, call, self._tick)

    def _tick(self) -> None:
        if self._closed:
            return
        for seq in self._progress.overdue(self._seconds(), _AT_ONCE):
            self._again(seq)
        self._pinned.tick()
        if self.push is not None:
            self.push.tick()
            if self.config.ack_policy == ACK_FLOW_CONTROL and self._progress.pending:
                self.push.request_flow_control()
        else:
            self.pulls.tick()
        if self._was_paused and not self.is_paused:
            self.announce_pause()
        if not self._unanswered and self._inactivity.check():
            self.end()
        else:
            self.wake()

    def end(self) -> None:
        """Let the account delete the consumer."""
        self._ended(self)

    def announce_pause(self) -> None:
        """Publish whether the consumer is paused now."""
        self._was_paused = self.is_paused
        self._events.paused(self._was_paused, self.config.pause_until)

    def _again(self, seq: int) -> None:
        """Deliver a message again, unless it has reached ``max_deliver``."""
        count = self._progress.count(seq)
        if 0 < self.config.max_deliver <= count:
            self._dead_letters.move(seq, b"max_deliver", count, partial(self._abandon, seq, count))
        else:
            self._progress.repeat(seq)

    def _postpone(self, seq: int, delay: float | None = None) -> None:
        """Let a pending message be due in ``delay`` seconds; by default after a whole wait."""
        wait = self.config.wait_after(self._progress.count(seq))
        delay = wait if delay is None else delay
        self._progress.postpone(seq, delay, wait, self._seconds(), self._stream.now())
        self._stream.commits.touched()
        if not delay:
            self._again(seq)

    def _abandon(self, seq: int, count: int) -> None:
        """Stop delivering a message, but keep it in the stream."""
        if seq in self._progress.pending:
            self._events.max_deliver_reached(seq, count)
            self._progress.stop_redelivery(seq)
            self._stream.commits.touched()

    # acknowledgements

    def acknowledged(self, subject: bytes, reply: bytes, payload: bytes) -> Steps[None] | None:
        """Handle an acknowledgement, whose subject begins with ``$JS.ACK.``.

        :return: steps that acknowledge many messages; later messages for the consumer wait.
        """
        delivery, ack = read_delivery(subject), read_ack(payload)
        flow_control = self.config.flow_control
        if delivery is None:
            return None
        if self._cursor.is_ahead(delivery.stream_seq) and not flow_control:
            # The message has not been delivered, or only before a reset. It is not confirmed as
            # done, since it will come again.
            if ack.kind == AckKind.NEXT:
                self.pull_requested(reply, ack.text)
            elif reply and not ack.is_final:
                self._outlet.publish(reply, b"")
            return None
        self._inactivity.used()
        apply = partial(self._apply, delivery, ack, reply)
        check = partial(self._dead_letters.check, delivery, ack, apply)
        if self.config.ack_policy == ACK_ALL and ack.is_final:
            return self._earlier.before(delivery.stream_seq, delivery.consumer_seq, check)
        check()
        return None

    def _apply(self, delivery: Delivery, ack: Ack, reply: bytes) -> None:
        """Apply an acknowledgement, and confirm it."""
        self._act(delivery, ack, reply)
        if ack.kind == AckKind.NEXT:
            self.pull_requested(reply, ack.text)
            return
        if reply:
            if ack.kind != AckKind.UNKNOWN:
                self._stream.commits.changed()
            self._stream.commits.after(partial(self._outlet.publish, reply, b""))
        self.wake()

    def _act(self, delivery: Delivery, ack: Ack, reply: bytes) -> None:
        seq = delivery.stream_seq
        if ack.kind in (AckKind.ACK, AckKind.NEXT):
            known = self._progress.pending.get(seq)
            if known is not None:
                took = max(self._stream.now() - known.time, 0)
                self._events.acknowledged(delivery, self.config, took)
            self._done(seq, delivery.consumer_seq)
        elif ack.kind == AckKind.TERM:
            self._done(seq, delivery.consumer_seq)
            self._events.terminated(delivery, ack.text.decode(errors="replace"))
        elif seq not in self._progress.pending:
            return
        elif ack.kind == AckKind.PROGRESS:
            self._postpone(seq)
        elif ack.kind == AckKind.NAK:
            if not self._progress.floor[0] < delivery.consumer_seq <= self._progress.consumer_seq:
                return
            self._events.refused(delivery)
            self._postpone(seq, ack.delay / _SECOND)

    def _done(self, seq: int, consumer_seq: int) -> None:
        """Mark a message as acknowledged, and with some ack policies all earlier ones."""
        if self.config.ack_policy == ACK_EXPLICIT:
            self._finish(self._removed.finished([seq], self._progress.acknowledge_all([seq])))
        elif self.config.ack_policy != ACK_NONE:
            self._finish(self._progress.acknowledge_to(seq, consumer_seq))

    def _finish(self, seqs: Sequence[int]) -> None:
        """Let the stream remove acknowledged messages."""
        self._last_acked = self._stream.now()
        if seqs:
            self._stream.commits.touched()
        self._retention.acknowledged_all(seqs)

    def flow_controlled(self, subject: bytes, headers: bytes) -> Steps[None] | None:
        """Handle the client's answer to a flow control request, see :meth:`acknowledged`."""
        if self.push is None or not self.push.answered(subject):
            return None
        work = None
        if self.config.ack_policy == ACK_FLOW_CONTROL:
            last = read_last(headers)
            if 0 < last[0] < self._cursor.seq:
                work = self._earlier.before(*last, partial(self._done, *last))
        self.wake()
        return work

    def acknowledged_all(self, seqs: list[int], confirmations: Answers | None) -> None:
        """Handle plain acknowledgements of these messages, with the ack policy ``explicit``.

        :param confirmations: the answers to clients that requested a confirmation.
        """
        self._finish(self._removed.finished(seqs, self._progress.acknowledge_all(seqs)))
        self._inactivity.used()
        if confirmations:
            self._stream.commits.changed()
            self._stream.commits.after(partial(confirmations.send_all, b""))
        self.wake()

    # pull requests

    def pull_requested(self, reply: bytes, text: bytes) -> None:
        """Handle a pull request."""
        if not reply:
            self.wake()
            return
        if self.push is not None:
            self._outlet.publish(reply, b"", headers=status(409, "Consumer is push based"))
            self.wake()
            return
        self._cursor.advance(self._stream.visible)
        left = self._cursor.left or int(self._cursor.is_short)
        self.pulls.add(reply, text, left + self._progress.waiting_again)
        if self.config.priority_policy == PRIORITIZED:
            # requests that arrive together are served in the order of their priorities
            self._plan(soon=True)
        else:
            self.wake()

    def unpin(self) -> None:
        """Unpin the pinned client, so that another one can be pinned."""
        self.wait_for_answer()
        if not self._pinned.id:
            self._events.unpinned(self.config, "admin")
        self._pinned.unpin("admin")

    def reset(self, seq: int) -> Steps[int]:
        """Restart the consumer at a stream sequence, and return that sequence.

        :param seq: the sequence to start with, 0 for the first one that is not acknowledged.
        :raises ApiError: the deliver policy does not allow this sequence.
        """
        start = seq or self._progress.floor[1] + 1
        if seq:
            check_reset(self.config, seq, self._stream.store.seq_at)
        self.wait_for_answer()
        snapshot = self._cursor.snapshot
        yield from self._move(Cursor.begin(self.config, self._stream, start))
        if self._closed:
            return start
        if start > self._progress.floor[1] + 1 or self._progress.counts:
            # the consumer does not need the messages before its new start any more
            self._retention.release()
        self._progress.free(self._stream.account.slices)
        self._progress.start(start)
        self._pace.restart()
        self._last_delivered = self._last_acked = 0
        if snapshot != self._cursor.snapshot:
            self.store.update(go_json(self.record.to_json()))
        self._stream.commits.changed()
        return start

    # notifications from the stream (IStreamReader)

    def added(self) -> bool:
        """More messages can be delivered now; return False to be called again in another step."""
        is_counted = self._cursor.advance(self._stream.visible)
        if is_counted:
            self.wake()
        return is_counted

    def removed(self, seqs: Sequence[int], reason: str) -> None:
        """Messages were removed from the stream."""
        if dropped := self._removed.drop(seqs):
            self._events.removed(dropped, reason)
            self._plan(soon=True)

    def purged(self) -> Steps[None]:
        """Forget the missing messages in steps, after all but a few were removed."""
        yield from self._removed.drop_missing()
        self.wake()

    def skip_to(self, seq: int) -> Steps[None]:
        """Move past purged messages, in steps: the stream has none for this consumer below a
        sequence."""
        begun, progress = self._stream.commits.begun, self._progress
        self._removed.update(self, self._cursor)
        if 0 < progress.pending.first() < seq:
            yield from self._removed.drop_missing()
        if self._closed or self._stream.commits.failure_since(begun):
            return
        self._cursor.skip_to(seq)
        progress.skip_to(min(seq, self._cursor.first))
        self._stream.commits.changed()

    def reverted(self) -> None:
        """The store has lost changes: removed messages may exist again."""
        self._ahead.discard()
        self._removed.reverted(self._cursor.seq)
        self._stream.account.slices.call(self.wake)

    def needs(self, seq: int, subject: bytes) -> bool:
        """Whether the stream has to keep the message for this consumer."""
        if not self._cursor.matches(subject):
            return False
        explicit = self.config.ack_policy in (ACK_EXPLICIT, ACK_NONE)
        return self._cursor.is_ahead(seq) or self._progress.needs(seq, explicit)

    # configuration and state

    def interest_changed(self, change: int) -> None:
        """Subscriptions to the deliver subject were added or removed."""
        if self.push is not None and self.push.check_interest():
            self.wake()
        elif not self._closed:
            self._plan()

    def _move(self, begin: Steps[Cursor]) -> Steps[None]:
        """Replace the cursor in steps. Nothing is delivered in the meantime."""
        self._busy = True
        self._ahead.discard()
        try:
            self._cursor = yield from self._cursor.replace(begin)
        finally:
            self._busy = self._closed
            if self._closed:
                self._cursor.close()

    @property
    def record(self) -> ConsumerRecord:
        """What the store keeps besides the progress."""
        return ConsumerRecord(self.created, self.config, self._cursor.snapshot)

    def update(self, config: ConsumerConfig, *, is_stored: bool = False) -> Steps[None]:
        """Apply a new configuration, which is complete and valid.

        :param is_stored: whether the store has it already.
        """
        self.wait_for_answer()
        before = self.config
        if before.filters != config.filters:
            yield from self._move(self._cursor.with_filters(config, self._progress.next_seq))
            if self._closed:
                return
            self._retention.release()
            if not self._cursor.snapshot and self._cursor.seq > self._progress.next_seq:
                # after a restart, the new filters must not apply to what the old ones have passed
                self._progress.skip_to(self._cursor.seq)
        self.config = self.pulls.config = self._dead_letters.config = config
        for part in (self.push, self._pinned, self._runs, self._inactivity):
            if part is not None:
                part.configure(config)
        if before.pause_until != config.pause_until:
            self.announce_pause()
        if not is_stored:
            self.store.update(go_json(self.record.to_json()))
            self._stream.commits.changed()
        if any(getattr(before, name) != getattr(config, name) for name in _FOR_PENDING):
            yield from self._update_pending(before.deliver_subject != config.deliver_subject)

    def _update_pending(self, has_moved: bool) -> Steps[None]:
        """Apply the configuration to the pending messages, in steps.

        :param has_moved: whether the deliver subject is another one. The subscribers of the old one
            have left, so their messages are due at once.
        """
        progress = self._progress

        def update(item: tuple[int, object]) -> None:
            seq = item[0]
            if self._closed or seq not in progress.pending:
                return
            if has_moved or progress.is_repeated(seq):
                self._postpone(seq, 0.0)
            else:
                wait = self.config.wait_after(progress.count(seq))
                progress.set_wait(seq, wait, self._seconds(), self._stream.now())

        progress.forget_deadlines(self._stream.account.slices)
        yield from for_each(current_items(progress.pending), update)
        if has_moved or progress.waiting_again:
            self._stream.commits.changed()

    def state(self) -> dict[str, Any]:
        """The part of ``ConsumerInfo`` that changes with the messages."""
        return {
            "delivered": render_progress(*self._last(), self._last_delivered),
            "ack_floor": render_progress(*self._progress.floor, self._last_acked),
            **self._progress.numbers(self.config.max_deliver),
            "num_waiting": self.pulls.count(),
            "num_pending": self._cursor.left,
        }

    def info(self) -> dict[str, Any]:
        """``ConsumerInfo``, as answers contain it."""
        now = self._stream.now()
        info: dict[str, Any] = {
            "stream_name": self._stream.config.name,
            "name": self.name,
            "created": render_moment(self.created),
            "config": self.config.to_json(),
            **self.state(),
        }
        if self.push is not None and self.push.active:
            info["push_bound"] = True
        if self.is_paused:
            info.update(paused=True, pause_remaining=self.config.pause_until - now)
        info["ts"] = render_moment(now)
        if self.config.priority_groups:
            info["priority_groups"] = [self._pinned.info()]
        return info

    # shutdown

    def stop(self, *, moves: bool = False) -> None:
        """Stop delivering, as another server goes on, or this one is shutting down."""
        self._close()
        text = "Leadership Change" if moves else "Server Shutdown"
        self.pulls.end_all(409, text, at_shutdown=not moves)

    def destroy(self, *, with_stream: bool = False) -> None:
        """Delete the consumer; ``with_stream`` if the store will delete both at once."""
        self._close()
        self._progress.free(self._stream.account.slices)
        self.pulls.end_all(409, "Consumer Deleted")
        if not (with_stream and self.config.is_stored):
            self.store.destroy()
        if not with_stream:
            self._stream.commits.changed()
            self._retention.release()

    def _close(self) -> None:
        self._stream.remove_reader(self.name)
        self._cursor.close()
        self._ahead.discard()
        self._busy = self._closed = True
        for part in (self._dead_letters, self._earlier, self._removed, self._distant):
            part.close()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
