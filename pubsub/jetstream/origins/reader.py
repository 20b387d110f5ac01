"""Reads the messages of an origin, through a consumer of that stream.

Theory of operation. The origin can be a stream of this server, of another account, or of a server
behind a leaf node: requests and messages reach it through subjects. The reader has one of these
states::

    WAITING ──(time)──▶ REQUESTING ──(answer)──▶ READING
       ▲                     │                      │
       └──(error, no answer)─┴──(gap, 10 s silence)─┘

The consumer is created again whenever a message may be missing. It begins after the last message
that was copied, so each message is copied once. In state READING, the origin sends heartbeats, each
second if the user has not configured its consumer, and flow control requests. They are answered
when the earlier messages are durable here: an origin that is a work queue then removes them.

The subject of the requests has subscribers while the origin's server is connected, directly or
through other servers. When they return after an interruption, the reader creates the consumer
again at once: the origin may have been started again, and then has no consumer.

Whatever keeps messages from being copied is the reader's ``error``, which the stream's info shows,
and the log once. That of a request ends with the next consumer; one that a new consumer may have
again ends only when a message is copied, or a heartbeat shows that none is missing.
"""

from __future__ import annotations

import enum
import random
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.consumers.config import ACK_FLOW_CONTROL
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.origins.identity import SHARED
from pubsub.jetstream.origins.names import read_delivered
from pubsub.jetstream.origins.requests import LEVELS, ConsumerAnswer
from pubsub.jetstream.status import LAST_CONSUMER, LAST_STREAM
from pubsub.jetstream.streams.fetching import NotCached, arrival
from pubsub.jetstream.streams.headers import add_headers, read_number
from pubsub.router.subjects import is_publishable
from pubsub.steps import complete
from pubsub.store_interfaces import StoreFailed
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

#: Seconds without any message after which the consumer is created again, and the number of missing
#: heartbeats if these take longer.
_SILENCE, _MISSING = 10.0, 3
#: Seconds to wait for an answer: for a new consumer, and for an existing one.
_ANSWER, _RESET = 30.0, 5.0
#: The same for the first attempt in a cluster, where an origin is silent while it elects a leader.
#: It doubles with each attempt.
_ELECTION = 2.0
#: Minimum seconds between two requests; more for each failure in a row, up to a maximum.
_PAUSE, _MORE, _LONGEST = 2.0, 10.0, 120.0
#: Each delay is longer by a random time in this range, so that many streams do not begin together.
_JITTER = 0.1, 0.2
#: The number of heartbeats after which a missing flow control answer is an error.
_STALLED = 3
#: The number of missing messages up to which an origin counts as copied: nats-server's
#: dgetCaughtUpThresh.
_FEW = 10
#: The number of messages that get a commit of their own, which costs as much as copying them.
_LARGE = 128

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
    CLOSED = enum.auto()


class OriginReader:
    """Reads one origin for one stream.

    :param copier: stores the messages.
    :param client: publishes in the account of the stream.
    :param make_sink: creates the receiver of the messages, with the method that processes them.
    :param required: the error if the given consumer has another ack policy than ``flow_control``.
    :param caught_up: called while the origin has only few messages that were not copied.
    :param interest: notifies the reader of subscriptions to the subject of its requests.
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
    ) -> None:
        self._stream = stream
        self._requests = requests
        self._copier = copier
        self._client = client
        self._required = required
        self._caught_up = caught_up
        self._seconds: Callable[[], float] = stream.clock.seconds
        self._sink = make_sink(stream.notices.paced(self.receive))
        self._state = _State.WAITING
        self._timer: IDelayedCall | None = None
        #: the subscription for the answer to the request
        self._inbox = b""
        self._level = LEVELS[0]
        self._failures = 0
        #: the requests in a row that were repeated early
        self._repeated = 0
        self._requested: float | None = None
        #: whether the origin's server has disconnected since the last request
        self._interrupted = False
        self._heard: float | None = None
        #: seconds without any message after which the consumer is created again
        self._silence = _SILENCE
        self._consumer = b""
        #: the last delivery of the consumer: consumer sequence, and stream sequence
        self._delivered = (0, 0)
        #: a flow control request that was answered, and in how many heartbeats it came again
        self._stalled = (b"", 0)
        self.lag = 0
        self.error: ApiError | None = None
        #: whether the error outlasts the creation of a consumer, and its text if it was logged
        self._is_lasting, self._logged = False, ""
        self._deliver_subject = ""
        self._interest = interest
        interest.add(requests.subject, self)
        self._wait()

    @property
    def active(self) -> int:
        """Nanoseconds since the last message of the origin; -1 if there was none."""
        if self._heard is None:
            return -1
        return round((self._seconds() - self._heard) * 1_000_000_000)

    def _report(self, error: ApiError | None, lasting: bool = False) -> None:
        """Set or end the error, and log a change."""
        self.error, self._is_lasting = error, lasting
        text = error.text if error is not None else ""
        if text != self._logged and self._log_line(
            f"cannot be copied: {text}" if text else "is copied again", warning=bool(text)
        ):
            self._logged = text

    def _log_line(self, text: str, warning: bool = True) -> bool:
        """Log something about the origin, unless the stream has logged too much."""
        stream = self._stream
        if warning and not stream.may_log():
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

    def _wait(self) -> None:
        """Schedule the next request."""
        delay = random.uniform(*_JITTER)
        if self._requested is not None:
            delay += max(0.0, self._requested + _PAUSE - self._seconds())
            delay += min(_MORE * self._failures, _LONGEST)
        self._enter(_State.WAITING, delay, partial(self._in_turn, self._request))

    def _enter(self, state: _State, seconds: float, then: Callable[[], object]) -> None:
        self._state = state
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = self._stream.clock.callLater(seconds, then)

    def retry(self) -> None:
        """Create the consumer again, as messages may be missing."""
        if self._state == _State.READING:
            self._leave()
            self._wait()

    def restart(self) -> None:
        """Read again, as the store has lost changes."""
        if self._state in (_State.REQUESTING, _State.READING):
            self._report(self._requests.error("the store cannot write"), lasting=True)
            # an answer that is under way is about a position that is lost
            self._leave()
            self._wait()

    def interest_changed(self, change: int) -> None:
        """Create the consumer again if the origin's server was disconnected, and is back.

        The subscriber may also be a tool that displays all messages. This does no harm, since the
        minimum time between two requests applies.
        """
        if self._state == _State.CLOSED:
            return
        if change < 0:
            self._interrupted = True
        elif self._interrupted or (self._failures and self._state == _State.WAITING):
            self._interrupted = False
            self._failures = 0
            self._leave()
            self._wait()

    def _leave(self) -> None:
        """End the subscriptions."""
        self._consumer = b""
        complete(self._sink.listen(()))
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

    def _request(self) -> None:
        self._leave()
        self._requested = self._seconds()
        self._interrupted = False
        subject, headers, payload, consumer = self._requests.next(
            self._level, self._copier.start(), self._copier.identity
        )
        reply = self._requests.reply_subject(self._stream.account, consumer)
        self._inbox = self._client.subscribe(reply, self._answered)
        wait = _RESET if self._requests.is_given else _ANSWER
        early = _ELECTION * 2**self._repeated
        if self._stream.account.cluster is not None and early < wait:
            self._enter(_State.REQUESTING, early, self._repeat)
        else:
            self._enter(_State.REQUESTING, wait, self._unanswered)
        if not self._client.publish(subject, payload, reply, headers):
            # Nothing was sent, so the next attempt costs nothing. The origin's server may connect
            # at any time, and the next request needs no pause then.
            self._leave()
            self._wait()
            self._requested, self._interrupted = None, True
            self._report(self._unreached("no responders for"))
        elif self._requests.names_domain(self._stream.account.domain):
            # the subscriber may be a tool that displays all messages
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
        if self._repeated:
            self._report(self._unreached("no answer to"))
        self._repeated += 1
        self._leave()
        self._wait()

    def _unanswered(self) -> None:
        self._failed(self._unreached("no answer to"))

    def _failed(self, error: ApiError) -> None:
        self._failures += 1
        self._report(error)
        self._level = LEVELS[0]
        self._leave()
        self._wait()

    def _answered(self, message: InternalMessage) -> None:
        if self._state != _State.REQUESTING:
            return
        self._client.unsubscribe(self._inbox)
        self._inbox, self._repeated = b"", 0
        # the origin answers all requests at once that have waited for the same commit
        self._in_turn(partial(self._take_answer, message))

    def _take_answer(self, message: InternalMessage) -> None:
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
            if answer.identity and self._copier.identity not in ("", answer.identity):
                self._replace_origin(shared)
            self._read(answer)
        except ApiError as error:
            self._refused(error, shared)

    def _replace_origin(self, shared: int) -> None:
        """The origin has another identity."""
        how = f"restored up to sequence {shared}" if shared else "created again"
        self._log_line(f"was {how}; it had been copied up to sequence {self._copier.seq}")
        self._copier.forget_origin(shared)
        if self._copier.obstacle:
            self._log_line(f"cannot be copied: {self._copier.obstacle}")

    def _refused(self, error: ApiError, shared: int) -> None:
        if error.problem.number == errors.CONSUMER_STREAM_IDENTITY_MISMATCH.number:
            self._replace_origin(shared)
            self._leave()
            self._wait()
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
        copied = self._copier.seq
        self._copier.begin(answer.delivered, answer.identity)
        if 0 < copied < answer.delivered:
            # the origin has removed them, or its consumer is ahead of a stream that was restored
            skipped = f"{copied + 1} to {answer.delivered}"
            self._log_line(f"does not deliver the sequences {skipped} any more")
        self._consumer = answer.consumer
        self._delivered = 0, answer.delivered
        self._stalled = b"", 0
        self._failures = 0
        self._deliver_subject = subject.decode()
        if not self._is_lasting:
            self._report(None)
        self._heard = self._seconds()
        self._silence = max(_SILENCE, _MISSING * answer.heartbeat)
        self._enter(_State.READING, self._silence, self._check_silence)
        if answer.pending < _FEW:
            self._caught_up()
        # the origin begins to deliver when it learns of this subscription
        complete(self._sink.listen([subject]))

    def _check_silence(self) -> None:
        silence = self._seconds() - (self._heard or 0.0)
        if silence >= self._silence:
            # without the random end, so that the text stays the same
            subject = (
                self._requests.deliver_subject or f"{self._deliver_subject.rpartition('.')[0]}.*"
            )
            text = (
                f"no message or heartbeat on {subject}: check that imports and permissions allow it"
            )
            self._report(self._requests.error(text), lasting=True)
            self.retry()
        else:
            self._enter(_State.READING, self._silence - silence, self._check_silence)

    # receiving messages

    def receive(self, batch: Batch, end: float) -> Steps[None] | None:
        """Copy the first messages of a batch.

        :param end: when to stop, in seconds of the reactor's clock.
        """
        stream = self._stream
        if self._state != _State.READING:
            # of an earlier consumer, or for a stream that is closed now
            while batch and self._seconds() < end:
                batch.popleft()
            return None
        self._heard = self._seconds()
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
        """Copy a counter when its present total has been fetched."""
        try:
            yield from arrival(miss.ready)
        except StoreFailed:
            if self._state == _State.READING:
                self._not_copied(self._copier.seq + 1, ApiError(errors.MESSAGE_COUNTER_BROKEN))
            return
        while batch and self._state == _State.READING:
            yield from self.receive(batch, self._seconds()) or ()

    def _take_run(self, batch: Batch, end: float) -> bool:
        """Copy ordinary messages; return whether the batch is empty now."""
        before, _ = self._delivered
        run = self._copier.copy_run(batch, self._consumer, before, end)
        if run.consumer_seq != before:
            self._delivered = run.consumer_seq, run.seq
            self._copied(run.pending)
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
            # a consumer with acknowledgements begins with the first message that has none
            if delivered.consumer_seq == consumer_seq + 1 and delivered.seq > seq:
                self._delivered = delivered.consumer_seq, delivered.seq
            return
        if delivered.consumer_seq != consumer_seq + 1:
            self.retry()
            return
        try:
            self._copier.copy(delivered, subject, headers, payload)
        except ApiError as error:
            self._not_copied(delivered.seq, error)
            return
        self._delivered = delivered.consumer_seq, delivered.seq
        self._copied(delivered.pending)

    def _copied(self, pending: int) -> None:
        """Messages were copied.

        :param pending: the number of messages that the origin had after them.
        """
        self.lag = max(pending - 1, 0)
        if pending < _FEW:
            self._caught_up()
        self._flows()

    def _not_copied(self, seq: int, error: ApiError) -> None:
        """Try again later, since the stream may have room then."""
        problem = error.problem._replace(text="{}")
        self._report(ApiError(problem, f"message {seq} is not stored: {error.text}"), lasting=True)
        self.retry()

    # heartbeats and flow control

    def _control(self, reply: bytes, headers: bytes) -> None:
        if reply:
            if _is_flow_control(reply):
                self._confirm(reply)
            return
        last = get_header(headers, LAST_CONSUMER)
        stalled = get_header(headers, b"Nats-Consumer-Stalled")
        if last is not None and 0 < read_number(last) != self._delivered[0]:
            self.retry()
        elif stalled is not None and _is_flow_control(stalled):
            self._stall(stalled)
        else:
            self._flows()

    def _confirm(self, request: bytes) -> None:
        """Answer a flow control request when everything up to here is durable."""
        last = self._delivered[0], self._copier.seq
        fields = zip((LAST_CONSUMER, LAST_STREAM), map(b"%d".__mod__, last), strict=True)
        headers = add_headers(b"", fields)
        # the position of the copier is a change, too
        self._copier.end_batch()
        self._stream.commits.after(partial(self._client.publish, request, b"", headers=headers))

    def _stall(self, request: bytes) -> None:
        """The origin still waits for the answer to a flow control request: send another one."""
        known, count = self._stalled
        self._stalled = request, count + 1 if request == known else 1
        if self._stalled[1] == _STALLED:
            self._report(ApiError(errors.SOURCE_CONSUMER_FLOW_CONTROL_STALLED))
        self._confirm(request)

    def _flows(self) -> None:
        """Nothing is missing, and the origin does not wait for an answer."""
        if self.error is not None:
            self._report(None)
        self._stalled = b"", 0

    def close(self) -> None:
        """Stop reading. The origin deletes the consumer after a while."""
        if self._state == _State.CLOSED:
            return
        self._leave()
        self._sink.close()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._interest.remove(self._requests.subject, self)
        self._state = _State.CLOSED

    def describe(self) -> dict[str, Any]:
        """The fields of the stream's info that depend on the reader."""
        found: dict[str, Any] = {"lag": self.lag, "active": self.active}
        obstacle = self._copier.obstacle
        error = self.error or (self._requests.error(obstacle) if obstacle else None)
        if error is not None:
            found["error"] = error.to_json()
        return found


def _is_flow_control(subject: bytes) -> bool:
    """Whether answers may be published to this subject: other clients can send a message, too."""
    return subject.startswith(_FLOW_CONTROL) and is_publishable(subject)
