"""Reads the messages of an origin, through a consumer of that stream.

Theory of operation. The origin can be a stream of this server, of another account, or of a server
behind a leaf node: requests and messages reach it through subjects. The reader has one of these
states::

    WAITING ──(time)──▶ REQUESTING ──(answer)──▶ READING ◀──(room, or none)──▶ HOLDING
       ▲                     │                      │                             │
       └──(error, no answer)─┴───(gap, silence)─────┴──────(room after a gap)─────┘

The consumer is created again whenever a message may be missing. It begins after the last message
that was copied, so each message is copied once. In state READING, the origin sends heartbeats, each
second if the user has not configured its consumer, and flow control requests. They are answered
when the earlier messages are durable here: an origin that is a work queue then removes them.

The subject of the requests has subscribers while the origin's server is connected, directly or
through other servers. When they return after an interruption, the reader creates the consumer
again at once: the origin may have been started again, and then has no consumer.

:mod:`~pubsub.jetstream.origins.liveness` decides when a consumer is silent, and
:mod:`~pubsub.jetstream.origins.retries` when the next request is due.

While the stream refuses a message of an external origin, the reader is HOLDING what arrives, flow
control requests included, so that the origin stops and nothing crosses the link twice.

An origin may have been rolled back (:mod:`~pubsub.jetstream.origins.rollback`). If it does not
check that itself, the sign is a delivery with a copied sequence and a time after the landmark. A
consumer with acknowledgements repeats such sequences anyway; otherwise the reader requests a second
consumer that begins at that time, and reads the one that begins earlier.

Whatever keeps messages from being copied is the reader's ``error``, which the stream's info shows,
and the log once. That of a request ends with the next consumer; one that a new consumer may have
again ends only when a message is copied, or a heartbeat shows that none is missing.

This is one file because it is one state machine.
"""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.consumers.config import ACK_FLOW_CONTROL, ACK_NONE
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.origins.held import BlockedOrigins, HeldMessages
from pubsub.jetstream.origins.identity import SHARED
from pubsub.jetstream.origins.liveness import OriginLiveness
from pubsub.jetstream.origins.names import Delivered, read_delivered
from pubsub.jetstream.origins.requests import LEVELS, ConsumerAnswer, OriginStart
from pubsub.jetstream.origins.retries import RetryPolicy
from pubsub.jetstream.status import LAST_CONSUMER, LAST_STREAM
from pubsub.jetstream.streams.epochs import EPOCHS, Epochs, agreement, read_epochs
from pubsub.jetstream.streams.fetching import NotCached, arrival
from pubsub.jetstream.streams.headers import add_headers, read_number
from pubsub.router.subjects import is_publishable
from pubsub.runtime.slots import Slotted
from pubsub.steps import complete
from pubsub.store_interfaces import StoreFailed
from pubsub.values.links import TURN
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.errors import Problem
    from pubsub.jetstream.interest import InterestObservers
    from pubsub.jetstream.origins.interfaces import ICopier
    from pubsub.jetstream.origins.requests import OriginRequests
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.router.internal import MessageSink
    from pubsub.router_interfaces import Batch
    from pubsub.steps import Steps

__all__ = ["OriginReader"]

#: Seconds in which the reader works off the deliveries that were ahead of a probe's answer.
_BACKLOG = 2.0
#: Seconds between two attempts to store a held message.
_ROOM = 0.5
#: Seconds for which a consumer's gaps are collected for one log line: they are usual in a bucket.
_REMINDER = 60.0
#: The number of missing messages up to which an origin counts as copied: nats-server's
#: dgetCaughtUpThresh.
_FEW = 10
#: The number of messages that get a commit of their own, which costs as much as copying them.
_LARGE = 128

#: invalid JSON, which each server refuses without any effect
_PROBE = b"probe"
_CONTROL = b"NATS/1.0 100 "
_NO_RESPONDERS = b"NATS/1.0 503"
_FLOW_CONTROL = b"$JS.FC."
#: errors of servers that do not know the requested level
_OLDER = (errors.REQUIRED_API_LEVEL.number, errors.INVALID_JSON.number)


class _State(enum.Enum):
    """See the theory of operation."""

    WAITING = enum.auto()
    REQUESTING = enum.auto()
    READING = enum.auto()
    HOLDING = enum.auto()
    CLOSED = enum.auto()


class OriginReader(metaclass=Slotted):
    """Reads one origin for one stream.

    :param copier: stores the messages.
    :param client: publishes in the account of the stream.
    :param make_sink: creates the receiver of the messages, with the method that processes them.
    :param required: the error if the given consumer has another ack policy than ``flow_control``.
    :param caught_up: called while the origin has only few messages that were not copied.
    :param interest: notifies the reader of subscriptions to the subject of its requests.
    :param blocked: shared by the readers of the account.
    :param diverged: called when a mirror turns out to differ from its origin.
    :ivar missed: the number of sequences that the origin has removed before they were copied.
    :ivar lag: the number of messages that the origin had after the last one.
    :ivar error: why messages are not copied, ``None`` if they are.
    """

    _log = Logger()

    def __init__(
        self,
        stream: StreamContext,
        requests: OriginRequests,
        copier: ICopier,
        client: IInternalClient,
        make_sink: Callable[[Callable[[Batch, float], Steps[None] | None]], MessageSink],
        required: Problem,
        caught_up: Callable[[], object],
        interest: InterestObservers,
        blocked: BlockedOrigins,
        diverged: Callable[[], object],
    ) -> None:
        self._stream = stream
        self._requests = requests
        self._copier = copier
        self._client = client
        self._required = required
        self._caught_up, self._diverged = caught_up, diverged
        self._blocked, self._held = blocked, HeldMessages(blocked)
        source = copier.source
        self._is_external = source.external is not None
        filters = {source.filter_subject, *(each.src for each in source.subject_transforms)}
        self._wants_all = filters <= {"", ">"} and not requests.is_given
        self._seconds: Callable[[], float] = stream.clock.seconds
        self._sink = make_sink(stream.notices.paced(self.receive))
        self._state = _State.WAITING
        self._timer: IDelayedCall | None = None
        #: the subscription for the answer to the request
        self._inbox = self._probe_reply = b""
        self._requested_name = ""
        self._level = LEVELS[0]
        self._retries, self._liveness = RetryPolicy(), OriginLiveness()
        #: whether the origin checks positions, and so also knows rare heartbeats
        self._is_checked = False
        #: whether messages after the held ones were dropped, and whether a mirror has passed some
        self._is_cut = self._has_passed = False
        #: whether the consumer has acknowledgements, and whether it ends after the next one
        self._acknowledges = self._has_gap = False
        self.missed, self._missed_logged, self._reminded = 0, 0, -_REMINDER
        self._consumer = b""
        #: the last delivery of the consumer: consumer sequence, and stream sequence
        self._delivered = (0, 0)
        self.lag = 0
        self.error: ApiError | None = None
        #: whether the error outlasts the creation of a consumer, and its text if it was logged
        self._is_lasting, self._logged = False, ""
        self._deliver_subject = ""
        self._interest = interest
        interest.add(requests.subject, self)
        self._block(copier.obstacle)
        self._wait()

    @property
    def active(self) -> int:
        """Nanoseconds since the last message of the origin; -1 if there was none."""
        if (last_seen := self._liveness.last_seen) is None:
            return -1
        return round((self._seconds() - last_seen) * 1_000_000_000)

    def _report(self, error: ApiError | None, lasting: bool = False, blocks: bool = False) -> None:
        """Set or end the error, and log a change.

        :param blocks: the error is a warning of ``/healthz``.
        """
        self.error, self._is_lasting = error, lasting
        text = error.text if error is not None else ""
        self._block(self._copier.obstacle or (text if blocks else ""))
        if text != self._logged and self._log_line(
            f"cannot be copied: {text}" if text else "is copied again", warning=bool(text)
        ):
            self._logged = text

    def _block(self, reason: str) -> None:
        if reason:
            name = self._stream.config.name
            text = f"Stream {name} cannot copy its origin {self._requests.origin}: {reason}"
            self._blocked.reasons[self] = name, text
        else:
            self._blocked.reasons.pop(self, None)

    def _log_line(self, text: str, warning: bool = True, always: bool = False) -> bool:
        """Log something about the origin, unless the stream has logged too much."""
        stream = self._stream
        if warning and not always and not stream.may_log():
            return False
        (self._log.warn if warning else self._log.info)(
            "Stream {account} > {stream}: its origin {origin} {text}",
            account=stream.account.name,
            stream=stream.config.name,
            origin=self._requests.origin,
            text=text,
        )
        return True

    # requesting a consumer

    def _wait(self, pause: float = 0.0) -> None:
        """Schedule the next request."""
        delay = pause + self._retries.delay(self._seconds())
        self._enter(_State.WAITING, delay, partial(self._in_turn, self._request))

    def _enter(self, state: _State, seconds: float, then: Callable[[], object]) -> None:
        self._state = state
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = self._stream.clock.callLater(seconds, then)

    def retry(self) -> None:
        """Create the consumer again, as messages may be missing."""
        if self._state == _State.HOLDING:
            self._cut()
        elif self._state == _State.READING:
            self._leave()
            self._wait()

    def _back_off(self, *, is_costly: bool = False) -> None:
        """Give up a consumer."""
        pause = self._retries.back_off(is_costly=is_costly)
        self._leave()
        self._wait(pause if self._is_external else 0.0)

    def restart(self) -> None:
        """Read again, as the store has lost changes."""
        if self._state == _State.WAITING:
            # an answer that is under way is about a position that is lost
            self._end_inbox()
        elif self._state != _State.CLOSED:
            text = "the store cannot write: free space, or repair the disk"
            self._report(self._requests.error(text), lasting=True)
            self._retries.stopped_at(self._copier.seq)
            self._back_off()

    def configured(self, heartbeat: float) -> None:
        """The stream was updated, which also lets an operator end a pause."""
        if self._state == _State.WAITING and self._retries.setbacks:
            self._wait()
        if heartbeat != self._requests.heartbeat:
            self._requests.heartbeat = heartbeat
            if self._state != _State.READING and self._inbox and not self._held:
                self._request()
            self.retry()

    def interest_changed(self, change: int) -> None:
        """Create the consumer again if the origin's server was disconnected, and is back.

        The subscriber may also be a tool that displays all messages. This does no harm, since the
        minimum time between two requests applies.
        """
        if self._state == _State.CLOSED:
            return
        if change and self._requests.heartbeat:
            # a new connection may come before the end of the old one
            is_new = self._liveness.doubt(self._seconds())
            if is_new and self._state == _State.READING:
                self._check_silence()
        if change < 0:
            self._retries.is_interrupted = True
        elif self._retries.is_interrupted and self._state == _State.HOLDING:
            self._cut()
        elif self._retries.reconnected(is_new=change > 0, is_waiting=self._state == _State.WAITING):
            self._leave()
            self._wait()

    def _leave(self) -> None:
        """End the subscriptions, and log the collected gaps: there may be no later occasion."""
        self._log_missed()
        self._consumer = b""
        self._held.clear()
        complete(self._sink.listen(()))
        self._end_inbox()

    def _end_inbox(self) -> None:
        if self._inbox:
            self._client.unsubscribe(self._inbox)
            self._inbox = b""

    def _in_turn(self, act: Callable[[], object]) -> None:
        """Call a function when there is time, unless the state has changed by then: a stream may
        have hundreds of sources."""

        def call() -> None:
            if self._state != _State.CLOSED and self._timer is timer:
                act()

        timer = self._timer
        self._stream.account.slices.call(call)

    def _position(self) -> int:
        """The sequence that the origin must have reached; 0 if that is unknown."""
        copier = self._copier
        # The configured start may be ahead of the origin. A restore can move the position below it.
        is_at_start = copier.seq + 1 == copier.source.opt_start_seq and not copier.landmark.seq
        is_reached = (copier.identity or copier.epochs) and not is_at_start
        # a migration lets a stream be ahead of its local origin, which has no epochs then
        seq: int = copier.seq if self._is_external or copier.epochs else copier.landmark.seq
        return seq if is_reached and not copier.obstacle else 0

    def _request(self, first: ConsumerAnswer | None = None) -> None:
        """Request a consumer; after a ``first`` one, that which begins after the landmark."""
        self._leave()
        has_interest = self._stream.outlet.has_interest
        if self._is_external and not has_interest(self._requests.subject.encode()):
            # the inbox of each attempt would be announced to all leaf nodes
            self._not_sent()
            return
        account, landmark = self._stream.account, self._copier.landmark
        is_unheard = self._is_external and account.subscribers.are_watching(
            account.name, self._requests.subject.encode()
        )
        self._retries.sent(self._seconds(), is_unheard=is_unheard)
        start = self._copier.start() if first is None else OriginStart(time=landmark.time + 1)
        subject, headers, payload, consumer = self._requests.next(
            self._level,
            start,
            self._copier.identity,
            b"%d %d %d" % (self._position(), *landmark),
            self._copier.epochs,
        )
        self._requested_name = consumer
        reply = self._requests.reply_subject(self._stream.account, consumer)
        self._inbox = self._client.subscribe(reply, partial(self._answered, first))
        wait, is_final = self._retries.timeout(
            is_reset=self._requests.is_given, may_elect=account.cluster is not None
        )
        self._enter(_State.REQUESTING, wait, self._unanswered if is_final else self._repeat)
        if not self._client.publish(subject, payload, reply, headers):
            self._not_sent()
        elif self._requests.names_domain(self._stream.account.domain):
            # the subscriber may be a tool that displays all messages
            self._report(self._unreached("no responders for"))

    def _not_sent(self) -> None:
        self._leave()
        delay = self._retries.not_sent(self._seconds())
        self._enter(_State.WAITING, delay, partial(self._in_turn, self._request))
        self._report(self._unreached("no responders for"))

    def _unreached(self, what: str) -> ApiError:
        """The error for a request that has not reached the origin."""
        if self._requests.names_domain(self._stream.account.domain):
            return self._requests.error("external names this server's own domain: remove it")
        return self._requests.error(
            f"{what} {self._requests.subject}: check that the origin's server is connected, and"
            " that imports and permissions allow the request and its answer on $JSC.R.>"
        )

    def _repeat(self) -> None:
        if self._retries.repeat():
            self._report(self._unreached("no answer to"))
        self._wait()

    def _unanswered(self) -> None:
        self._failed(self._unreached("no answer to"))

    def _failed(self, error: ApiError) -> None:
        self._retries.failed()
        self._report(error)
        self._level = LEVELS[0]
        self._wait()

    def _answered(self, first: ConsumerAnswer | None, message: InternalMessage) -> None:
        """Accept an answer until the next request is sent: it may queue behind other traffic."""
        if self._state not in (_State.REQUESTING, _State.WAITING):
            return
        self._end_inbox()
        self._requests.latency = self._retries.answered(self._seconds())
        self._enter(_State.REQUESTING, self._retries.timeout()[0], self._unanswered)
        # the origin answers all requests at once that have waited for the same commit
        self._in_turn(partial(self._take_answer, message, first))

    def _take_answer(self, message: InternalMessage, first: ConsumerAnswer | None) -> None:
        if message.headers.startswith(_NO_RESPONDERS):
            self._failed(self._unreached("no responders for"))
            return
        shared = read_number(get_header(message.headers, SHARED) or b"0")
        shared = shared if shared <= MAX_SEQ else 0
        try:
            answer = ConsumerAnswer.read(message)
            if self._requests.is_given:
                if answer.ack_policy != ACK_FLOW_CONTROL:
                    raise ApiError(self._required)
            elif self._level and not answer.sourcing:
                # The server ignores what it does not know: it did not make the name unique.
                self._level = 0
                if answer.is_used:
                    self._request()
                    return
            read = partial(self._read, answer)
            if answer.identity and self._copier.identity not in ("", answer.identity):
                self._replace_origin(shared, read)
            elif answer.agreed is not None and answer.agreed >= self._position():
                read()
            elif answer.agreed is not None and answer.epochs:
                self._replace_origin(answer.agreed, read, rolled_back=True)
            elif answer.agreed is not None:
                self._start_over()
            elif first is not None:
                self._read(answer if answer.delivered < self._copier.landmark.seq else first)
            elif self._is_external and self._copier.landmark.seq and answer.ack_policy == ACK_NONE:
                self._request(answer)
            else:
                read()
        except ApiError as error:
            self._refused(error, shared, read_epochs(get_header(message.headers, EPOCHS)))

    def _start_over(self) -> None:
        """Copy all that remains: times show that the origin was restored, but not to where."""
        self._replace_origin(0, self._wait, rolled_back=True)

    def _replace_origin(
        self, shared: int, then: Callable[[], object], rolled_back: bool = False
    ) -> None:
        """The origin has another identity, or uses sequences again.

        :param then: called when the position is durable. With one commit for both, a crash could
            leave the old position with the new epochs.
        """

        def proceed() -> None:
            try:
                if self._state == _State.REQUESTING and self._timer is timer:
                    then()
            except ApiError as error:
                self._failed(error)

        how = (
            "restored, so copying restarts and may duplicate messages"
            if rolled_back
            else "created again"
        )
        how = f"restored up to sequence {shared}" if shared else how
        self._log_line(
            f"was {how}; it had been copied up to sequence {self._copier.seq}", always=True
        )
        self._copier.forget_origin(shared)
        if obstacle := self._copier.obstacle:
            self._log_line(f"cannot be copied: {obstacle}")
            self._block(obstacle)
            self._diverged()
        self._copier.end_batch()
        self._leave()
        self._enter(_State.REQUESTING, self._retries.timeout()[0], self._wait)
        timer = self._timer
        self._stream.commits.after(proceed)

    def _refused(self, error: ApiError, shared: int, epochs: Epochs) -> None:
        def request_again() -> None:
            self._copier.learn(epochs)
            self._wait()

        if error.problem.number == errors.CONSUMER_STREAM_IDENTITY_MISMATCH.number:
            self._replace_origin(shared, request_again)
        elif error.problem.number == errors.STREAM_TOO_MANY_REQUESTS.number:
            pause, is_reported = self._retries.overloaded()
            if is_reported and not self._is_lasting:
                self._report(error)
            self._wait(pause)
        elif error.problem.number in _OLDER and self._level:
            self._level = LEVELS[LEVELS.index(self._level) + 1]
            self._request()
        else:
            self._failed(error)

    def _read(self, answer: ConsumerAnswer) -> None:
        """Receive the messages of a new consumer."""
        subject = (self._requests.deliver_subject or answer.deliver_subject).encode()
        if not is_publishable(subject):
            raise ApiError(errors.INVALID_JSON, "invalid consumer create response")
        copied, has_begun = self._copier.seq, self._has_begun()
        if copied and self._copier.epochs and not answer.epochs:
            self._log_line("has no epochs any more: only timestamps can reveal a restore")
        self._copier.learn(answer.epochs)
        self._copier.begin(answer.delivered, answer.identity)
        if has_begun and copied < answer.delivered:
            # the origin has removed them, or its consumer is ahead of a stream that was restored
            skipped = f"{copied + 1} to {answer.delivered}"
            self._log_line(f"no longer delivers sequences {skipped}; skipping them", always=True)
            if self._wants_all:
                self.missed += answer.delivered - copied
                self._missed_logged += answer.delivered - copied
        self._is_checked = answer.agreed is not None
        self._acknowledges = answer.ack_policy == ACK_FLOW_CONTROL
        self._is_cut = self._has_gap = self._has_passed = False
        self._consumer = answer.consumer
        self._delivered = 0, answer.delivered
        self._retries.succeeded()
        self._deliver_subject = subject.decode()
        if not self._is_lasting:
            self._report(None)
        elif self._is_external and self._retries.setbacks:
            self.lag = answer.pending
        self._liveness.begin(self._seconds(), answer.heartbeat)
        self._check_silence()
        if answer.pending < _FEW and not self._copier.obstacle:
            self._caught_up()
        # the origin begins to deliver when it learns of this subscription
        complete(self._sink.listen([subject]))

    # silence

    def _check_silence(self) -> None:
        is_rare = self._is_checked and not self._requests.is_given
        left = self._liveness.deadline(self._requests.heartbeat * is_rare) - self._seconds()
        if left > 0:
            self._enter(_State.READING, left, self._check_silence)
        elif self._is_external:
            self._probe()
        else:
            self._give_up()

    def _probe(self) -> None:
        """Find out whether deliveries are in flight. The probe needs no further permission."""
        now = self._seconds()
        if not self._liveness.is_probing:
            # the answer to an earlier probe is ahead of later deliveries
            self._end_inbox()
            self._probe_reply = self._requests.reply_subject(
                self._stream.account, self._requested_name
            )
            self._inbox = self._client.subscribe(self._probe_reply, self._probe_answered)
        elif self._liveness.is_congested(now):
            text = (
                "no message, heartbeat or answer: the link is congested or down. Check the"
                " network; if the link is only slow, the transfer continues"
            )
            self._report(self._requests.error(text), lasting=True)
        self._enter(_State.READING, self._liveness.probe(now), self._check_silence)
        if not self._client.publish(self._requests.subject.encode(), _PROBE, self._probe_reply):
            self._give_up()

    def _probe_answered(self, message: InternalMessage) -> None:
        def conclude() -> None:
            if self._liveness.is_probing and not self._sink.has_backlog:
                self._give_up()
            else:
                self._enter(_State.READING, _BACKLOG, self._check_silence)

        if self._state == _State.READING:
            # earlier deliveries reach the reader at the end of the turn
            self._enter(_State.READING, 0.0, conclude)

    def _give_up(self) -> None:
        """Replace a consumer that has fallen silent."""
        if self._liveness.give_up():
            # without the random end, so that the text stays the same
            subject = (
                self._requests.deliver_subject or f"{self._deliver_subject.rpartition('.')[0]}.*"
            )
            text = (
                f"no message or heartbeat on {subject}: check that imports and permissions allow it"
            )
            self._report(self._requests.error(text), lasting=True)
        self.retry()

    # receiving messages

    def receive(self, batch: Batch, end: float) -> Steps[None] | None:
        """Copy the first messages of a batch.

        :param end: when to stop, in seconds of the reactor's clock.
        """
        stream = self._stream
        if self._state == _State.HOLDING:
            self._hold(batch, end)
            return None
        if self._state != _State.READING:
            # of an earlier consumer, or for a stream that is closed now
            while batch and self._seconds() < end:
                batch.popleft()
            return None
        self._liveness.received(self._seconds())
        if stream.quota is not None and not stream.quota.is_ready:
            return stream.quota.index.build()
        needs_ids = stream.ids.is_unprepared and (stream.config.sources or stream.ids.are_due)
        if needs_ids and (reading := stream.ids.prepare_soon()) is not None:
            return reading
        before = stream.store.last_seq
        # the small batches of many sources are committed together, at the end of the turn
        at_once, work = len(batch) >= _LARGE, None
        if at_once:
            stream.commits.hold()
        try:
            while batch and self._state == _State.READING:
                if self._take_run(batch, end):
                    break
                message = batch.popleft()
                try:
                    self._take(*message[1:])
                except NotCached as miss:
                    work = self._take_later(miss, deque([message]))
                    break
                if self._seconds() >= end:
                    break
            self._copier.end_batch()
            if stream.store.last_seq != before:
                stream.appended()
            stream.count()
        finally:
            if at_once:
                stream.commits.flush()
        return work

    def _take_later(self, miss: NotCached, batch: Batch) -> Steps[None]:
        """Copy a message when the total of its counter, or the one with its id, is fetched."""
        try:
            yield from arrival(miss.ready)
        except StoreFailed as failure:
            if self._state == _State.READING:
                error = ApiError(errors.STREAM_STORE_FAILED, str(failure))
                if self._stream.config.allow_msg_counter:
                    error = ApiError(errors.MESSAGE_COUNTER_BROKEN)
                self._not_copied(self._copier.seq + 1, error)
                self.retry()
            return
        while batch and self._state == _State.READING:
            yield from self.receive(batch, self._seconds()) or ()

    def _take_run(self, batch: Batch, end: float) -> bool:
        """Copy ordinary messages; return whether the batch is empty now."""
        before, seq = self._delivered[0], self._copier.seq
        if not seq:
            # the sequences before the first message may be no gap
            return False
        run = self._copier.copy_run(batch, self._consumer, before, end)
        if run.consumer_seq != before:
            self._delivered = run.consumer_seq, run.seq
            self._copied(run.pending, run.seq - seq - (run.consumer_seq - before))
        return not batch

    def _take(self, subject: bytes, reply: bytes, headers: bytes, payload: bytes) -> None:
        if not payload and headers.startswith(_CONTROL):
            self._control(reply, headers)
            return
        delivered = read_delivered(reply)
        if delivered is None or delivered.consumer != self._consumer or delivered.times > 1:
            # of an earlier consumer
            return
        consumer_seq, seq = self._delivered
        if delivered.seq <= self._copier.seq:
            if self._is_reused(delivered):
                self._start_over()
                return
            is_repeated = delivered.consumer_seq <= consumer_seq
            if is_repeated and self._requests.is_given and self._copier.epochs:
                # its owner may have created the consumer again, and then it announces no epoch
                self._back_off()
                return
            self._has_passed = bool(self._copier.obstacle)
            # a consumer with acknowledgements begins with the first message that has none
            if delivered.consumer_seq == consumer_seq + 1 and delivered.seq > seq:
                self._delivered = delivered.consumer_seq, delivered.seq
            return
        if delivered.consumer_seq != consumer_seq + 1:
            self._lost()
            return
        missing = delivered.seq - self._copier.seq - 1 if self._has_begun() else 0
        try:
            self._copier.copy(delivered, subject, headers, payload)
        except ApiError as error:
            self._not_copied(delivered.seq, error)
            if self._is_external and self._lacks_room(error, len(headers) + len(payload)):
                self.lag = max(self.lag, delivered.pending + 1)
                self._held.put_back((subject, reply, headers, payload))
                self._enter(_State.HOLDING, _ROOM, partial(self._in_turn, self._store_held))
            else:
                self._retries.stopped_at(self._copier.seq)
                self._back_off(is_costly=True)
            return
        self._delivered = delivered.consumer_seq, delivered.seq
        self._copied(delivered.pending, missing)

    def _has_begun(self) -> bool:
        """Whether all sequences after the position are wanted, so that an absent one is a gap."""
        copier = self._copier
        if copier.seq or not copier.identity or self._requests.is_given:
            return bool(copier.seq)
        # the origin had no message yet at the first contact
        start = copier.start()
        return start.seq <= 1 and not start.time

    def _is_reused(self, delivered: Delivered) -> bool:
        """Whether the time of a delivery shows that its sequence has a new message."""
        seq, time = self._copier.landmark
        return not self._copier.epochs and delivered.seq <= seq and delivered.time > time

    def _copied(self, pending: int, missing: int) -> None:
        """Messages were copied.

        :param pending: the number of messages that the origin had after them.
        :param missing: the number of sequences before and between them that had no message.
        """
        self.lag = max(pending - 1, 0)
        if missing > 0 and self._wants_all:
            self.missed += missing
        if pending < _FEW and not self._copier.obstacle:
            self._caught_up()
        if self._state == _State.READING:
            self._flows()

    def _not_copied(self, seq: int, error: ApiError) -> None:
        problem = error.problem._replace(text="{}")
        text = f"message {seq} is not stored: {error.text}"
        self._report(ApiError(problem, text), lasting=True, blocks=True)

    def _lost(self, confirmed: bool = False) -> None:
        """A delivery is missing. If it is the same one again, a server on the way drops it."""
        is_same = self._retries.stuck_at == self._copier.seq
        is_again = is_same and self._is_checked and self._is_external
        if is_again and self._acknowledges and self._delivered[0] and not confirmed:
            # wait for a flow control request, or each attempt would repeat the messages before it
            self._has_gap = True
            return
        if self._retries.stopped_at(self._copier.seq):
            text = (
                f"the message after sequence {self._copier.seq} does not arrive: the servers on"
                " the way log it if it exceeds their max_payload; otherwise check permissions, and"
                " whether a wildcard subscription starts the origin's consumer too early"
            )
            self._report(self._requests.error(text), lasting=True, blocks=True)
            # the rate limit of nats-server lets no large message pass
            self._requests.trickles = is_again and not self._requests.is_given
        self._back_off(is_costly=not self._requests.trickles)

    # while the stream is full

    def _lacks_room(self, error: ApiError, size: int) -> bool:
        """Whether waiting helps. Otherwise an operator may delete the message in the origin."""
        is_full = error.problem.code >= 500 or error.problem == errors.ACCOUNT_RESOURCES_EXCEEDED
        return is_full and not 0 < self._stream.config.max_bytes < size

    def _hold(self, batch: Batch, end: float) -> None:
        self._liveness.received(self._seconds())
        reply = b""
        while batch:
            message = batch.popleft()[1:]
            # heartbeats have no reply subject
            if (reply := message[1]) and not self._is_cut and not self._held.add(message):
                self._cut()
            if self._seconds() >= end:
                break
        if delivered := read_delivered(reply):
            self.lag = max(self.lag, len(self._held) + delivered.pending)

    def _cut(self) -> None:
        """Receive no more, and request the rest when the held messages are stored."""
        self._is_cut = True
        complete(self._sink.listen(()))

    def _store_held(self) -> None:
        stream, timer, pause = self._stream, self._timer, 0.0
        before, end = stream.store.last_seq, self._seconds() + TURN / 3
        # a refusal or a gap sets another timer
        while self._held and self._timer is timer:
            message = self._held.take()
            try:
                self._take(*message)
            except NotCached:
                self._held.put_back(message)
                pause = _ROOM
            if pause or self._seconds() >= end:
                break
        self._copier.end_batch()
        if stream.store.last_seq != before:
            stream.appended()
            stream.count()
        if self._timer is not timer or self._state != _State.HOLDING:
            return
        if self._held:
            self._enter(_State.HOLDING, pause, partial(self._in_turn, self._store_held))
        elif self._is_cut:
            self._back_off()
        else:
            self._check_silence()
            self._flows()

    # heartbeats and flow control

    def _follows(self, epochs: Epochs) -> bool:
        """Learn the epochs that a consumer announces, if they continue the known ones. Those of a
        restored origin may not, nor the late ones of an earlier leader."""
        latest, position = self._copier.epochs[-1:], self._position()
        if is_continued := agreement(latest, epochs, position) == position:
            self._copier.learn(epochs)
        return is_continued

    def _control(self, reply: bytes, headers: bytes) -> None:
        announced = get_header(headers, EPOCHS)
        if announced is not None and not self._follows(read_epochs(announced)):
            # only the newest form of a request is answered with epochs
            self._level = LEVELS[0]
            self._leave()
            self._wait()
            return
        if reply:
            if _is_flow_control(reply):
                self._confirm(reply)
                if self._has_gap:
                    self._lost(confirmed=True)
            return
        last = get_header(headers, LAST_CONSUMER)
        stalled = get_header(headers, b"Nats-Consumer-Stalled")
        if last is not None and 0 < read_number(last) != self._delivered[0]:
            self._lost(confirmed=stalled is not None)
        elif stalled is not None and _is_flow_control(stalled):
            self._stall(stalled)
        else:
            self._retries.setbacks = 0
            self._flows()

    def _confirm(self, request: bytes) -> None:
        """Answer a flow control request when everything up to here is durable."""
        if self._has_passed and self._acknowledges:
            # a work queue would remove messages that the mirror does not have
            return
        last = self._delivered[0], min(self._delivered[1], self._copier.seq)
        fields = zip((LAST_CONSUMER, LAST_STREAM), map(b"%d".__mod__, last), strict=True)
        headers = add_headers(b"", fields)
        # the position of the copier is a change, too
        self._copier.end_batch()
        self._stream.commits.after(partial(self._client.publish, request, b"", headers=headers))

    def _stall(self, request: bytes) -> None:
        """The origin still waits for the answer to a flow control request: send another one."""
        if not self._liveness.stall(request, self._seconds(), self._requests.latency):
            return
        if self._liveness.is_stalled:
            self._report(ApiError(errors.SOURCE_CONSUMER_FLOW_CONTROL_STALLED))
        self._confirm(request)

    def _flows(self) -> None:
        """Nothing is missing, and the origin does not wait for an answer."""
        if self.error is not None:
            self._report(None)
        self._liveness.flows()
        if self.missed > self._missed_logged and self._seconds() >= self._reminded + _REMINDER:
            self._log_missed()
        if self._requests.trickles:
            self._requests.trickles = False
            self.retry()

    def _log_missed(self) -> None:
        if count := self.missed - self._missed_logged:
            self._missed_logged, self._reminded = self.missed, self._seconds()
            # a mirror shows its gaps
            if self._stream.config.mirror is None:
                text = f"has removed {count} messages that were not copied, before sequence"
                remedy = "if its limits removed them, raise those limits"
                self._log_line(f"{text} {self._copier.seq}; {remedy}", always=True)

    def close(self) -> None:
        """Stop reading. The origin deletes the consumer after a while."""
        if self._state == _State.CLOSED:
            return
        self._leave()
        self._sink.close()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._interest.remove(self._requests.subject, self)
        self._block("")
        self._state = _State.CLOSED

    def describe(self) -> dict[str, Any]:
        """The fields of the stream's info that depend on the reader."""
        found: dict[str, Any] = {"lag": self.lag, "active": self.active}
        obstacle = self._copier.obstacle
        error = self._requests.error(obstacle) if obstacle else self.error
        if error is not None:
            found["error"] = error.to_json()
        return found


def _is_flow_control(subject: bytes) -> bool:
    """Whether answers may be published to this subject: other clients can send a message, too."""
    return subject.startswith(_FLOW_CONTROL) and is_publishable(subject)
