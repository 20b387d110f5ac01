"""Stores messages that clients publish in groups.

The messages of an atomic batch are stored when it is complete: all or none. Those of a fast batch
are stored at once, and acknowledged together.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.batches import AtomicBatches, WaitingMessage, render_ack
from pubsub.jetstream.streams.checks import Duplicate, Staging
from pubsub.jetstream.streams.config import INTEREST
from pubsub.jetstream.streams.fast_batches import FastBatches, fast_reply
from pubsub.jetstream.streams.space import NewMessage
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.intake import Intake
    from pubsub.jetstream.streams.retention import Retention
    from pubsub.store_interfaces import StoreFailed

__all__ = ["Groups"]

#: the beginning of the header that all messages of an atomic batch have
_ATOMIC = b"\r\n%b:" % h.BATCH_ID


class Groups:
    """Stores the batches of one stream.

    :param intake: stores the single messages.
    """

    def __init__(self, stream: StreamContext, intake: Intake, retention: Retention) -> None:
        self._stream = stream
        self._intake = intake
        self._retention = retention
        #: the open atomic batches
        self.atomic = AtomicBatches(stream)
        #: the open fast batches
        self.fast = FastBatches(stream, self._store_one, self._send, lambda: intake.ack)

    def configure(self) -> None:
        """Apply a new configuration."""
        if not self._stream.config.allow_atomic:
            self.atomic.clear()
        if not self._stream.config.allow_batched:
            self.fast.clear()

    def revert(self) -> None:
        """The store has lost messages, so the clients have to begin fast batches again."""
        self.fast.clear()

    def stop(self) -> None:
        """Drop the open batches."""
        self.atomic.clear()
        self.fast.clear()

    def has(self, reply: bytes, headers: bytes) -> bool:
        """Whether a message belongs to a batch."""
        return bool(fast_reply(reply, headers)) or (
            _ATOMIC in headers and bool(h.read_headers(headers)[h.BATCH_ID])
        )

    def store(
        self, subject: bytes, reply: bytes, headers: bytes, payload: bytes, now: int
    ) -> bytes:
        """Store a message of a batch, now or when its batch is complete; return the answer, ``b""``
        for none.

        :raises ApiError: the message or the whole batch is refused.
        """
        if fast_reply(reply, headers):
            self.fast.receive(subject, reply, headers, payload, now)
            return b""
        stream, given = self._stream, h.read_headers(headers)
        messages = self.atomic.add(subject, headers, payload, given, now, reply)
        if messages is None:
            if reply and not stream.config.no_ack:
                # an empty message: the batch continues
                stream.outlet.publish(reply, b"")
            return b""
        self._store_all(messages, now)
        head = b"%b%d" % (self._intake.ack, stream.store.last_seq)
        return render_ack(head, given[h.BATCH_ID], len(messages))

    # atomic batches

    def _store_all(self, messages: Sequence[WaitingMessage], now: int) -> None:
        """Store the messages of an atomic batch.

        :raises ApiError: one is refused. Then none is stored.
        """
        stream, intake, append = self._stream, self._intake, self._stream.store.append
        if (compiled := intake.compiled) is not None and compiled.store_together(messages, now):
            return
        config, staging, checked = stream.config, Staging(stream, intake, self._retention), []
        for subject, headers, payload, given in messages:
            subject = intake.destination(subject)
            if given.get(h.EXPECTED_LAST_MSG_ID):
                name = h.EXPECTED_LAST_MSG_ID.decode()
                raise ApiError(errors.ATOMIC_PUBLISH_UNSUPPORTED_HEADER_BATCH, name)
            try:
                checked.append((subject, *staging.check(subject, headers, payload, given, now)))
            except Duplicate:
                raise ApiError(errors.ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE) from None
        size_of, wanted = stream.store.size_of, self._retention.has_interest
        new = [
            NewMessage(each[0], size_of(*each[:3]), each[3], each[1])
            for each in checked
            if wanted(each[0])
        ]
        intake.space.check(new)
        if stream.memory.budget.is_active:
            intake.space.check_memory(new, [each[3] for each in checked if not wanted(each[0])])
        # ``keep`` applies the limits to all messages, so it has to store the earlier ones, too.
        ordinary = (
            intake.republisher is None
            and stream.quota is None
            and config.retention != INTEREST
            and not config.allow_msg_schedules
            and not any(given for *_, given in checked)
        )
        with stream.store.together():
            for subject, headers, payload, given in checked:
                if ordinary:
                    append(now, subject, headers, payload)
                else:
                    interest = self._retention.has_interest(subject)
                    intake.keep(subject, headers, payload, now, given, interest=interest)
        crowded = {each[0] for each in checked} if config.max_msgs_per_subject > 0 else ()
        intake.run_stored(checked[-1][3].get(h.MSG_ID, b""), crowded, full=True)

    # fast batches

    def _store_one(
        self,
        subject: bytes,
        headers: bytes,
        payload: bytes,
        given: Mapping[bytes, bytes],
        now: int,
    ) -> int:
        """Store a message of a fast batch; return its sequence.

        :raises ApiError: it is refused.
        :raises Duplicate: a message with this id is already stored.
        """
        intake, staging = self._intake, Staging(self._stream, self._intake, self._retention)
        subject = intake.destination(subject)
        if h.REQUEST_INFO in given:
            headers = h.without_headers(headers, [h.REQUEST_INFO])
        headers, payload, given = staging.check(subject, headers, payload, given, now)
        interest = self._retention.has_interest(subject)
        new = [NewMessage(subject, staging.size, given, headers)] if interest else []
        if interest:
            intake.space.check(new)
        if self._stream.memory.budget.is_active:
            intake.space.check_memory(new, () if interest else [given])
        return intake.keep(subject, headers, payload, now, given, interest=interest)

    def _send(self, reply: bytes, answer: bytes) -> None:
        """Send an answer when all messages so far are durable."""
        commits = self._stream.commits
        commits.changed()
        commits.after(
            partial(self._stream.outlet.publish, reply, answer), partial(self._lost, reply)
        )

    def _lost(self, reply: bytes, failure: StoreFailed) -> None:
        """Answer with an error, as the store has lost the messages."""
        error = errors.not_stored(failure).to_json()
        answer = {"error": error, "stream": self._stream.config.name, "seq": 0}
        self._stream.outlet.publish(reply, go_json(answer))
