"""Moves messages that a consumer cannot deliver to another subject, as dead letters.

A message is a dead letter when it was delivered ``max_deliver`` times without an acknowledgement,
or when a client has terminated its delivery (``+TERM``). nats-server only publishes an advisory:
each application has to fetch the message itself.

A dead letter stays pending until the stream that stores its subject has acknowledged it. So a crash
loses nothing: the consumer sends the dead letter again, and the stream recognizes a duplicate by
its message id.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from twisted.internet.defer import CancelledError
from twisted.logger import Logger

from pubsub.errors import RequestTimeout
from pubsub.gojson import InvalidJson, decode_object
from pubsub.jetstream.consumers.acks import AckKind
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.fetching import NotCached, is_unavailable, load_now
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.long_json import LONG

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.consumers.acks import Ack, Delivery
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["SUBJECT", "DeadLetters"]

#: The key in the metadata of a consumer that configures the subject of dead letters.
SUBJECT = "pubsub.dead_letter_subject"
#: Seconds to wait for the stream's acknowledgement. A plain subscriber sends none.
_PATIENCE = 5.0
#: Seconds until a dead letter that a stream refused is sent again.
_RETRY = 30.0
#: Headers of the original message that a dead letter does not keep: instructions for streams, and
#: the headers of an earlier failure. Otherwise, a message that fails again and again would grow.
_REPLACED = (
    b"Dead-Letter-Reason",
    b"Dead-Letter-Subject",
    b"Dead-Letter-Stream",
    b"Dead-Letter-Consumer",
    b"Dead-Letter-Sequence",
    b"Dead-Letter-Deliveries",
    h.MSG_ID,
    h.EXPECTED_STREAM,
    h.EXPECTED_LAST_SEQ,
    h.EXPECTED_LAST_SUBJECT_SEQ,
    h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT,
    h.EXPECTED_LAST_MSG_ID,
    h.ROLLUP,
    h.TTL,
)


class DeadLetters:
    """Sends the dead letters of one consumer.

    :param client: publishes in the account of the stream.
    """

    _log = Logger()

    def __init__(
        self,
        config: ConsumerConfig,
        client: IInternalClient,
        stream: StreamContext,
        consumer: str,
        progress: Progress,
    ) -> None:
        self.config = config
        self._client = client
        self._stream = stream
        self._consumer = consumer
        self._progress = progress
        self._closed = False
        #: by stream sequence: requests without an answer, and the functions to call after it
        self._sending: dict[int, tuple[Deferred[None], list[Callable[[], object]]]] = {}

    @property
    def _subject(self) -> bytes:
        return self.config.metadata.get(SUBJECT, "").encode()

    def check(self, delivery: Delivery, ack: Ack, done: Callable[[], object]) -> None:
        """Move the message if the client has terminated its delivery, and call ``done``."""
        if ack.kind == AckKind.TERM:
            self.move(delivery.stream_seq, ack.text or b"terminated", delivery.times, done)
        else:
            done()

    def move(self, seq: int, reason: bytes, deliveries: int, done: Callable[[], object]) -> None:
        """Send a message as a dead letter if the consumer is configured to, and call ``done``.

        :param reason: ``b"max_deliver"``, or the reason that the client gave.
        :param done: called when the dead letter is stored, or at once if none is sent. If a stream
                refuses the dead letter, it is sent again later, as the message remains pending.
        """
        message = None
        if self._subject and seq in self._progress.pending:
            try:
                message = load_now(self._stream.store, seq)
            except NotCached as miss:
                # if it fails, the message is overdue again later
                self._progress.wait(seq, self._stream.clock.seconds() + _RETRY)
                miss.ready.addCallback(self._fetched, seq, reason, deliveries, done)
                return
            except StoreFailed:
                if is_unavailable(self._stream.store, seq):
                    self._progress.wait(seq, self._stream.clock.seconds() + _RETRY)
                    return
        if message is None:
            done()
            return
        self._progress.wait(seq, self._stream.clock.seconds() + _RETRY)
        if seq in self._sending:
            self._sending[seq][1].append(done)
        else:
            self._send(message, reason, deliveries, [done])

    def _fetched(
        self,
        failed: StoreFailed | None,
        seq: int,
        reason: bytes,
        deliveries: int,
        done: Callable[[], object],
    ) -> None:
        if failed is None and not self._closed:
            self.move(seq, reason, deliveries, done)

    def _send(
        self,
        message: StoredMessage,
        reason: bytes,
        deliveries: int,
        waiting: list[Callable[[], object]],
    ) -> None:
        stream, consumer = self._stream.config.name.encode(), self._consumer.encode()
        # An earlier stream of the same name may have used the same sequence, but at another time.
        number = b"%b.%b.%d.%d" % (stream, consumer, message.seq, message.time)
        headers = h.add_headers(
            h.without_headers(message.headers, _REPLACED),
            [
                (h.MSG_ID, number),
                (b"Dead-Letter-Reason", reason),
                (b"Dead-Letter-Subject", message.subject),
                (b"Dead-Letter-Stream", stream),
                (b"Dead-Letter-Consumer", consumer),
                (b"Dead-Letter-Sequence", b"%d" % message.seq),
                (b"Dead-Letter-Deliveries", b"%d" % deliveries),
            ],
        )
        answer = self._client.request(self._subject, message.payload, _PATIENCE, headers)
        # a request that nothing has received has failed by now
        sent = answer.addCallbacks(self._is_stored, self._unanswered, errbackArgs=(answer.called,))
        self._sending[message.seq] = (sent, waiting)  # type: ignore[assignment]
        sent.addCallback(self._ended, message.seq, waiting)
        sent.addErrback(lambda reason: reason.trap(CancelledError))

    def _ended(self, stored: bool, seq: int, waiting: list[Callable[[], object]]) -> None:
        self._sending.pop(seq, None)
        if stored:
            for done in waiting:
                done()

    def _is_stored(self, answer: InternalMessage) -> bool:
        """Whether the answer is not an error from a stream."""
        if len(answer.payload) > LONG:
            return True
        try:
            error = decode_object(answer.payload).get("error")
        except InvalidJson:
            return True
        if error is None:
            return True
        if self._stream.may_log():
            self._log.warn(
                "Dead letters of consumer {stream} > {name} are refused on {subject}: {error}",
                stream=self._stream.config.name,
                name=self._consumer,
                subject=self._subject.decode(errors="replace"),
                error=str(error),
            )
        return False

    def _unanswered(self, reason: Failure, is_lost: bool) -> bool | Deferred[bool]:
        reason.trap(RequestTimeout)
        account = self._stream.account
        if account.cluster is None:
            return self._is_done(is_lost)
        is_done: Deferred[bool] = account.slices.run(self._ask(is_lost))
        return is_done

    def _ask(self, is_lost: bool) -> Steps[bool]:
        """Whether no answer was to be expected. A stream may be silent as it has no leader."""
        catalog = self._stream.account.homes
        try:
            names = yield from catalog.names(self._subject.decode(errors="replace"))
        except ApiError:
            return False
        configs = map(catalog.find, names)
        return all(each is not None and each.no_ack for each in configs) and self._is_done(is_lost)

    def _is_done(self, is_lost: bool) -> bool:
        account = self._stream.account
        is_lost = is_lost or not account.subscribers.exist(account.name, self._subject)
        if is_lost and self._stream.may_log():
            self._log.warn(
                "Dead letter of consumer {stream} > {name} is lost: nothing receives {subject}",
                stream=self._stream.config.name,
                name=self._consumer,
                subject=self._subject.decode(errors="replace"),
            )
        return True

    def close(self) -> None:
        """Cancel the requests without an answer: after a restart the consumer sends them again."""
        self._closed = True
        sending, self._sending = self._sending, {}
        for sent, _ in sending.values():
            sent.cancel()
