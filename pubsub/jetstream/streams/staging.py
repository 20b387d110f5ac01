"""Checks the messages of a batch before any of them is stored.

The conditions in the headers of a message apply to the stream as it will be with the earlier
messages of the batch. Where these would have to be stored first, a condition is refused.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.config import NEW
from pubsub.jetstream.streams.counters import Total, add_increment, check_increment
from pubsub.jetstream.streams.last_sequences import LastSequences
from pubsub.jetstream.streams.schedules import check_schedule

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["Staging"]


class Staging:
    """The state of a stream together with the checked messages of a batch.

    The checks have the order of nats-server (``checkMsgHeadersPreClusteredProposal``), which is not
    that for single messages.

    :param now: when the messages are stored, in nanoseconds since 1970.
    :param find_id: returns the sequence of the message with an id, 0 if there is none.
    :param has_schedule: whether the last message of a subject is a schedule, or there is none.
    :ivar size: the bytes that the checked messages add to the stream.
    """

    def __init__(
        self,
        stream: StreamContext,
        now: int,
        find_id: Callable[[bytes], int],
        has_schedule: Callable[[bytes], bool],
        last_sequences: LastSequences | None = None,
    ) -> None:
        self._last_sequences = last_sequences or LastSequences(stream)
        self._stream = stream
        self._now = now
        self._find_id = find_id
        self._has_schedule = has_schedule
        #: whether the last message of a subject is a schedule
        self._scheduled: dict[bytes, bool] = {}
        self._refuses = stream.config.discard == NEW
        self._ids: set[bytes] = set()
        #: the number of checked messages, and those of each subject
        self._count = 0
        self._subjects: dict[bytes, int] = {}
        #: the totals of counters
        self._totals: dict[bytes, Total] = {}
        self.size = 0

    def check(
        self, subject: bytes, headers: bytes, payload: bytes, given: Mapping[bytes, bytes]
    ) -> tuple[bytes, bytes, Mapping[bytes, bytes]]:
        """Check the next message; return the headers and payload to store, and the instructions in
        the headers.

        :param subject: the subject under which it will be stored.
        :param given: the instructions in the headers.
        :raises ApiError: the message is refused.
        """
        h.check_size(subject, headers, payload)
        check_increment(given, payload, self._stream.config)
        if given:
            self._check_message(given)
        if self._stream.config.allow_msg_counter:
            headers, payload, self._totals[subject] = add_increment(
                self._stream.store, subject, headers, given, self._totals.get(subject)
            )
            h.check_limits(headers, payload, self._stream.config)
        if given:
            self._check_last_seq(given)
            self._check_last_subject_seq(given, subject)
            scheduled = check_schedule(given, subject, self._stream, self._now, self._is_schedule)
            if scheduled and h.ROLLUP not in given:
                headers = h.add_headers(headers, [(h.ROLLUP, b"sub")])
                given = {**given, h.ROLLUP: b"sub"}
            self._check_rollup(given, subject)
        self._count += 1
        self._subjects[subject] = self._subjects.get(subject, 0) + 1
        if self._scheduled or h.SCHEDULE in given:
            self._scheduled[subject] = h.SCHEDULE in given
        self.size += self._stream.store.size_of(subject, headers, payload)
        if self._refuses:
            self._check_limits(subject, rolls_up=bool(given.get(h.ROLLUP)))
        return headers, payload, given

    def _check_message(self, given: Mapping[bytes, bytes]) -> None:
        """Check what does not depend on other messages of the batch, except for the id."""
        config = self._stream.config
        if given.get(h.EXPECTED_STREAM, config.name.encode()) not in (b"", config.name.encode()):
            raise ApiError(errors.STREAM_NOT_MATCH)
        if given.get(h.TTL):
            if not config.allow_msg_ttl and h.is_ttl(given[h.TTL]):
                raise ApiError(errors.MESSAGE_TTL_DISABLED)
            h.read_ttl(given[h.TTL])
        message_id = given.get(h.MSG_ID)
        if message_id:
            if message_id in self._ids or self._find_id(message_id):
                raise ApiError(errors.ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE)
            self._ids.add(message_id)
        if given.get(h.SOURCE):
            raise ApiError(errors.MESSAGE_SOURCE_HDR_NOT_ALLOWED)

    def _check_last_seq(self, given: Mapping[bytes, bytes]) -> None:
        value = given.get(h.EXPECTED_LAST_SEQ)
        if not value:
            return
        last = self._stream.store.last_seq + self._count
        if h.read_number(value) != last:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE, last)
        if self._count:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE_CONSTANT)

    def _check_last_subject_seq(self, given: Mapping[bytes, bytes], subject: bytes) -> None:
        value, other = (
            given.get(h.EXPECTED_LAST_SUBJECT_SEQ),
            given.get(h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT),
        )
        if not value:
            if other:
                raise ApiError(errors.STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_INVALID)
            return
        subject = other or subject
        if subject in self._subjects:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE_CONSTANT)
        last = self._last_sequences.find(subject)
        if h.read_number(value) != last:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE, last)

    def _is_schedule(self, subject: bytes) -> bool:
        if subject in self._subjects:
            return self._scheduled.get(subject, False)
        return self._has_schedule(subject)

    def _check_rollup(self, given: Mapping[bytes, bytes], subject: bytes) -> None:
        """Check that a rollup does not remove messages of its own batch."""
        value = given.get(h.ROLLUP, b"")
        if not value:
            return
        h.check_rollup(value, self._stream.config)
        if value.lower() == b"sub" and subject in self._subjects:
            raise ApiError(errors.STREAM_ROLLUP_FAILED, "batch rollup sub invalid")
        if value.lower() == b"all" and self._count:
            raise ApiError(errors.STREAM_ROLLUP_FAILED, "batch rollup all invalid")

    def _check_limits(self, subject: bytes, *, rolls_up: bool) -> None:
        """Check that a stream that refuses new messages has room for the whole batch."""
        config, store = self._stream.config, self._stream.store
        if 0 < config.max_msgs < store.messages + self._count:
            raise ApiError(errors.STREAM_STORE_FAILED, "maximum messages exceeded")
        if 0 < config.max_bytes < store.size + self.size:
            raise ApiError(errors.STREAM_STORE_FAILED, "maximum bytes exceeded")
        if config.discard_new_per_subject and not rolls_up:
            known = store.subject_state(subject)
            stored = known.messages if known is not None else 0
            if stored + self._subjects[subject] > config.max_msgs_per_subject:
                raise ApiError(errors.STREAM_STORE_FAILED, "maximum messages per subject exceeded")
