"""The conditions for storing a message.

The first condition that fails determines the error, and nats-server has two orders: one for single
messages (``processJetStreamMsg``), and one for the messages of batches
(``checkMsgHeadersPreClusteredProposal``). Each is a list of headers with their checks. A check runs
when its header has a value, and raises :class:`ApiError` to refuse the message.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pubsub.errors import MessageNotStored, go_quote
from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError, Problem
from pubsub.jetstream.store.interfaces import NotCached
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.config import NEW, StreamConfig
from pubsub.jetstream.streams.counters import Total, add_increment, check_increment
from pubsub.jetstream.streams.overdraft import may_overdraw
from pubsub.jetstream.streams.protection import check_rollup
from pubsub.jetstream.streams.quota import StagedUsage
from pubsub.jetstream.streams.schedules import check_schedule
from pubsub.jetstream.streams.space import NewMessage
from pubsub.store_interfaces import StoredMessage, StoreFailed
from pubsub.wire.headers import get_header
from pubsub.wire.message_ids import copy_scope, plain_id

if TYPE_CHECKING:
    from pubsub.interfaces import IStreamHook
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.intake import Intake
    from pubsub.jetstream.streams.retention import Retention

__all__ = [
    "UNWANTED",
    "Checks",
    "Duplicate",
    "Staging",
    "check_discarding",
    "check_max_msg_size",
    "check_sealed",
]

#: the instructions in the headers of a message
_Given = Mapping[bytes, bytes]
#: The error for messages that a hook refuses. nats-server has no hooks, and so no code for it.
_REFUSED = Problem(errors.BAD_REQUEST.number, 400, "{}")
#: The sender of a dead letter, which may run another release, recognizes this error by its text.
UNWANTED = "the stream has interest retention, and no consumer for the dead letter"


class Duplicate(Exception):
    """A message with this id is already stored.

    :ivar seq: the sequence of that message; 0 if it is an earlier one of the same batch.
    """

    def __init__(self, seq: int) -> None:
        super().__init__(seq)
        self.seq = seq


def check_sealed(config: StreamConfig) -> None:
    """Refuse all messages for a sealed stream."""
    if config.sealed:
        raise ApiError(errors.STREAM_SEALED)


def check_max_msg_size(headers: bytes, payload: bytes, stream: StreamContext) -> None:
    """Refuse a message that is too large for its stream."""
    if 0 <= stream.config.max_msg_size < len(headers) + len(payload):
        raise stream.rejection("max_msg_size", ApiError(errors.STREAM_MESSAGE_EXCEEDS_MAXIMUM))


def check_discarding(headers: bytes, given: _Given) -> None:
    """Refuse a dead letter that no consumer needs, or its sender would take it for stored."""
    origin = h.MSG_ID in given and get_header(headers, b"Dead-Letter-Stream")
    if origin and given[h.MSG_ID].startswith(origin + b"."):
        raise ApiError(errors.STREAM_STORE_FAILED, UNWANTED)


def _check_size(subject: bytes, headers: bytes, payload: bytes) -> None:
    """Refuse a message that is too large for every stream."""
    if len(subject) + len(headers) + len(payload) > h.LARGEST:
        raise ApiError(errors.STREAM_STORE_FAILED, "message too large")
    if len(subject) > h.MAX_SUBJECT:
        raise ApiError(errors.STREAM_STORE_FAILED, "subject too long")
    if len(headers) > h.MAX_HEADERS:
        raise ApiError(errors.STREAM_HEADER_EXCEEDS_MAXIMUM)


class Checks:
    """Checks the single messages of one stream. Subjects are those under which they are stored.

    :ivar total: the total of the last checked message, if the messages are counters.
    """

    def __init__(self, stream: StreamContext, intake: Intake, retention: Retention) -> None:
        self._stream, self._intake, self._retention = stream, intake, retention
        self.total = Total(0, {})
        #: the number of checked messages that will be stored before the next one
        self._count = 0

    def published(
        self, subject: bytes, headers: bytes, payload: bytes, now: int
    ) -> tuple[bytes, bytes, _Given, bool]:
        """Check a message of a client; return the headers and payload to store, the instructions in
        the headers, and whether a consumer needs the message.

        :raises Duplicate: a message with this id is already stored.
        """
        stream, config = self._stream, self._stream.config
        hook = stream.account.hook()
        if hook is not None and (changed := self._hook(hook, subject, headers, payload)):
            headers, payload = changed
        given = h.read_headers(headers) if headers else {}
        if h.REQUEST_INFO in given:
            headers = h.without_headers(headers, [h.REQUEST_INFO])
        if given or config.allow_msg_counter:
            check_sealed(config)
            check_max_msg_size(headers, payload, stream)
            _check_size(subject, headers, payload)
            check_increment(given, payload, config)
            if config.sources and config.scopes_copies and (key := given.get(h.MSG_ID)):
                self._id({h.MSG_ID: copy_scope(key, payload) + plain_id(key)}, subject, now)
            for header, check in _SINGLE:
                if not header or given.get(header):
                    check(self, given, subject, now)
            if given.get(h.SCHEDULE):
                headers, given = self._with_rollup(headers, given, subject, now)
            if config.allow_msg_counter:
                headers, payload, self.total = add_increment(self._counter, subject, headers, given)
            if given.get(h.TTL):
                self._ttl_valid(given, subject, now)
        return headers, payload, given, self.limits(subject, headers, payload, given)

    def limits(self, subject: bytes, headers: bytes, payload: bytes, given: _Given) -> bool:
        """Check a message as it will be stored; return whether a consumer needs it. These are the
        only conditions for copies, and for the messages of schedules."""
        stream = self._stream
        if stream.commits.broken:
            raise errors.not_stored(stream.commits.broken)
        check_sealed(stream.config)
        check_max_msg_size(headers, payload, stream)
        _check_size(subject, headers, payload)
        interest, has_budget = self._retention.has_interest(subject), stream.memory.budget.is_active
        if interest:
            if stream.quota is not None:
                stream.quota.admit(subject, headers, given.get(h.ROLLUP, b""), StagedUsage())
            size, space = stream.store.size_of(subject, headers, payload), self._intake.space
            # both would return at once, but the calls take much of the time of a plain message
            if stream.store.size + size > space.ceiling() and not may_overdraw(stream, headers):
                space.check([NewMessage(subject, size, given)])
            if stream.config.discard == NEW:
                self._retention.admit(subject, size, rollup=bool(given.get(h.ROLLUP)))
            if has_budget:
                space.check_memory([NewMessage(subject, size, given, headers)])
        elif has_budget:
            self._intake.space.check_memory((), [given])
        return interest

    def _hook(
        self, hook: IStreamHook, subject: bytes, headers: bytes, payload: bytes
    ) -> tuple[bytes, bytes] | None:
        """Pass a message to the hook; return its headers and payload if they were changed."""
        account, name = self._stream.account.name, self._stream.config.name
        try:
            return hook.storing(account, name, subject, headers, payload)
        except MessageNotStored as refusal:
            problem = errors.STREAM_STORE_FAILED if refusal.is_temporary else _REFUSED
            raise ApiError(problem, refusal) from None

    def _with_rollup(
        self, headers: bytes, given: _Given, subject: bytes, now: int
    ) -> tuple[bytes, _Given]:
        """Let a schedule replace the earlier messages of its subject, which has only one."""
        if h.ROLLUP not in given:
            headers = h.add_headers(headers, [(h.ROLLUP, b"sub")])
            given = {**given, h.ROLLUP: b"sub"}
            self._rollup(given, subject, now)
        return headers, given

    def _counter(self, subject: bytes) -> StoredMessage | None:
        try:
            return self._intake.predecessors.load(subject)
        except NotCached:
            # the prepared message was removed while other conditions were examined
            raise ApiError(errors.STREAM_STORE_FAILED, "counter has changed, retry") from None

    # one check for each header

    def _stream_name(self, given: _Given, subject: bytes, now: int) -> None:
        if given[h.EXPECTED_STREAM] != self._stream.config.name.encode():
            raise ApiError(errors.STREAM_NOT_MATCH)

    def _ttl_allowed(self, given: _Given, subject: bytes, now: int) -> None:
        if not self._stream.config.allow_msg_ttl and h.is_ttl(given[h.TTL]):
            raise ApiError(errors.MESSAGE_TTL_DISABLED)

    def _ttl_valid(self, given: _Given, subject: bytes, now: int) -> None:
        h.read_ttl(given[h.TTL])

    def _last_seq(self, given: _Given, subject: bytes, now: int) -> None:
        last = self._stream.store.last_seq + self._count
        if h.read_number(given[h.EXPECTED_LAST_SEQ]) != last:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE, last)
        if self._count:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE_CONSTANT)

    def _last_subject_seq(self, given: _Given, subject: bytes, now: int) -> None:
        pattern = given.get(h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT) or subject
        last = self._intake.last_sequences.find(pattern)
        if h.read_number(given[h.EXPECTED_LAST_SUBJECT_SEQ]) != last:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE, last)

    def _other_subject(self, given: _Given, subject: bytes, now: int) -> None:
        if not given.get(h.EXPECTED_LAST_SUBJECT_SEQ):
            raise ApiError(errors.STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_INVALID)

    def _schedule(self, given: _Given, subject: bytes, now: int) -> None:
        check_schedule(given, subject, self._stream, now, self._has_schedule)

    def _has_schedule(self, subject: bytes) -> bool:
        """Whether the last message of a subject is a schedule, or there is none."""
        try:
            last = self._intake.predecessors.load(subject)
        except NotCached:
            # a hook has named the subject, and cannot be called again
            return subject in self._intake.scheduler.subjects
        except StoreFailed:
            return True
        return last is None or h.SCHEDULE in h.read_headers(last.headers)

    def _source(self, given: _Given, subject: bytes, now: int) -> None:
        raise ApiError(errors.MESSAGE_SOURCE_HDR_NOT_ALLOWED)

    def _id(self, given: _Given, subject: bytes, now: int) -> None:
        if stored := self._stream.ids.known().find(given[h.MSG_ID], now):
            raise Duplicate(stored)

    def _last_id(self, given: _Given, subject: bytes, now: int) -> None:
        if given[h.EXPECTED_LAST_MSG_ID] != (last := plain_id(self._stream.ids.last())):
            raise ApiError(errors.STREAM_WRONG_LAST_MSG_ID, last.decode(errors="replace"))

    def _rollup(self, given: _Given, subject: bytes, now: int) -> None:
        config, value = self._stream.config, given[h.ROLLUP]
        if not config.allow_rollup_hdrs or config.deny_purge:
            raise ApiError(errors.STREAM_ROLLUP_FAILED, "rollup not permitted")
        if value.lower() not in (b"sub", b"all"):
            text = value.decode(errors="replace")
            raise ApiError(errors.STREAM_ROLLUP_FAILED, f'rollup value invalid: "{text}"')
        check_rollup(config, value, subject)


class Staging(Checks):
    """Checks the messages of one batch before any of them is stored.

    The conditions of a message apply to the stream as it will be with the earlier messages of the
    batch. Where these would have to be stored first, a condition is refused.

    :ivar size: the bytes that the checked messages add to the stream.
    """

    def __init__(self, stream: StreamContext, intake: Intake, retention: Retention) -> None:
        super().__init__(stream, intake, retention)
        self._ids: set[bytes] = set()
        #: the number of checked messages of each subject
        self._subjects: dict[bytes, int] = {}
        #: whether the last one of a subject is a schedule
        self._scheduled: dict[bytes, bool] = {}
        self._totals: dict[bytes, Total] = {}
        self._usage = StagedUsage()
        self.size = 0

    def check(
        self, subject: bytes, headers: bytes, payload: bytes, given: _Given, now: int
    ) -> tuple[bytes, bytes, _Given]:
        """Check the next message, which has passed :func:`check_sealed` and
        :func:`check_max_msg_size`; return the headers and payload to store, and the instructions.

        :raises Duplicate: a message with this id is already stored or checked.
        """
        stream, config = self._stream, self._stream.config
        if stream.commits.broken:
            raise errors.not_stored(stream.commits.broken)
        hook = stream.account.hook()
        if hook is not None and (changed := self._hook(hook, subject, headers, payload)):
            headers, payload = changed
            check_max_msg_size(headers, payload, stream)
            given = h.read_headers(headers)
        _check_size(subject, headers, payload)
        if given or config.allow_msg_counter:
            check_increment(given, payload, config)
            for header, check in _BATCH:
                if not header or given.get(header):
                    check(self, given, subject, now)
            if config.allow_msg_counter:
                headers, payload, self._totals[subject] = add_increment(
                    self._counter,
                    subject,
                    headers,
                    given,
                    self._totals.get(subject),
                )
                check_max_msg_size(headers, payload, stream)
                _check_size(subject, headers, payload)
            for header, check in _BATCH_AFTER_COUNTER:
                if not header or given.get(header):
                    check(self, given, subject, now)
            if given.get(h.SCHEDULE):
                headers, given = self._with_rollup(headers, given, subject, now)
        self._count += 1
        self._subjects[subject] = self._subjects.get(subject, 0) + 1
        if self._scheduled or h.SCHEDULE in given:
            self._scheduled[subject] = bool(given.get(h.SCHEDULE))
        self.size += stream.store.size_of(subject, headers, payload)
        if stream.quota is not None and self._retention.has_interest(subject):
            stream.quota.admit(subject, headers, given.get(h.ROLLUP, b""), self._usage)
        if config.discard == NEW:
            self._check_room(subject, rolls_up=bool(given.get(h.ROLLUP)))
        return headers, payload, given

    def _ttl_allowed(self, given: _Given, subject: bytes, now: int) -> None:
        # Unlike a single message, this one gets the error for an invalid TTL, too. "0" is invalid,
        # and "00" stands for no TTL.
        value = given[h.TTL]
        if not self._stream.config.allow_msg_ttl and (value == b"0" or value.strip(b"0")):
            raise ApiError(errors.MESSAGE_TTL_DISABLED)

    def _id(self, given: _Given, subject: bytes, now: int) -> None:
        if given[h.MSG_ID] in self._ids:
            raise Duplicate(0)
        super()._id(given, subject, now)
        self._ids.add(given[h.MSG_ID])

    def _last_subject_seq(self, given: _Given, subject: bytes, now: int) -> None:
        if (given.get(h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT) or subject) in self._subjects:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE_CONSTANT)
        super()._last_subject_seq(given, subject, now)

    def _last_id(self, given: _Given, subject: bytes, now: int) -> None:
        # only a fast batch may have this header, and nats-server reports a failure of the store
        if (wanted := given[h.EXPECTED_LAST_MSG_ID]) != (last := plain_id(self._stream.ids.last())):
            text = f"last msgid mismatch: {go_quote(wanted)} vs {go_quote(last)}"
            raise ApiError(errors.STREAM_STORE_FAILED, text)

    def _has_schedule(self, subject: bytes) -> bool:
        if subject in self._subjects:
            return self._scheduled.get(subject, False)
        return super()._has_schedule(subject)

    def _rollup(self, given: _Given, subject: bytes, now: int) -> None:
        super()._rollup(given, subject, now)
        kind = given[h.ROLLUP].lower().decode()
        # it must not remove messages of its own batch
        if subject in self._subjects or (kind == "all" and self._count):
            raise ApiError(errors.STREAM_ROLLUP_FAILED, f"batch rollup {kind} invalid")

    def _check_room(self, subject: bytes, *, rolls_up: bool) -> None:
        """Check that a stream that refuses new messages has room for the whole batch. Unlike for a
        single message, the messages that it replaces do not count as removed."""
        config, store = self._stream.config, self._stream.store
        if 0 < config.max_msgs < store.messages + self._count:
            raise self._retention.full("max_msgs")
        if 0 < config.max_bytes < store.size + self.size:
            raise self._retention.full("max_bytes")
        if config.discard_new_per_subject and not rolls_up:
            known = store.subject_state(subject)
            stored = known.messages if known is not None else 0
            if stored + self._subjects[subject] > config.max_msgs_per_subject:
                raise self._retention.full("max_msgs_per_subject")


#: Stands for a check that always runs: schedules have several headers, and some must not be empty.
_ANY = b""
_SINGLE = (
    (h.EXPECTED_STREAM, Checks._stream_name),
    (h.TTL, Checks._ttl_allowed),
    (h.EXPECTED_LAST_SUBJECT_SEQ, Checks._last_subject_seq),
    (h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT, Checks._other_subject),
    (h.EXPECTED_LAST_SEQ, Checks._last_seq),
    (_ANY, Checks._schedule),
    (h.SOURCE, Checks._source),
    (h.MSG_ID, Checks._id),
    (h.EXPECTED_LAST_MSG_ID, Checks._last_id),
    (h.ROLLUP, Checks._rollup),
)
_BATCH = (
    (h.EXPECTED_STREAM, Staging._stream_name),
    (h.TTL, Staging._ttl_allowed),
    (h.TTL, Staging._ttl_valid),
    (h.MSG_ID, Staging._id),
    (h.SOURCE, Staging._source),
)
_BATCH_AFTER_COUNTER = (
    (h.EXPECTED_LAST_SEQ, Staging._last_seq),
    (h.EXPECTED_LAST_SUBJECT_SEQ, Staging._last_subject_seq),
    (h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT, Staging._other_subject),
    (_ANY, Staging._schedule),
    (h.ROLLUP, Staging._rollup),
    (h.EXPECTED_LAST_MSG_ID, Staging._last_id),
)
