"""Receives published messages: checks their headers, stores them, and acknowledges them.

All messages of a reactor turn are handled and committed together. The conditions for storing one
are in :mod:`~pubsub.jetstream.streams.checks`.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.compiled import compiled_intake
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.status import status
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.answers import Answers
from pubsub.jetstream.streams.checks import Checks, Duplicate, check_discarding
from pubsub.jetstream.streams.commits import ignore
from pubsub.jetstream.streams.counters import SOURCES
from pubsub.jetstream.streams.groups import Groups
from pubsub.jetstream.streams.last_sequences import LastSequences
from pubsub.jetstream.streams.predecessors import Predecessors
from pubsub.jetstream.streams.republishing import Republisher
from pubsub.jetstream.streams.scheduler import Scheduler
from pubsub.jetstream.streams.space import Space
from pubsub.jetstream.streams.traces import StreamTraces
from pubsub.router.transforms import SubjectTransform
from pubsub.steps import awaited, complete
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.interfaces import IMessageTrace
    from pubsub.jetstream.streams.commits import Waiting
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.duplicates import Duplicates
    from pubsub.jetstream.streams.expiry import Expiry
    from pubsub.jetstream.streams.retention import Retention
    from pubsub.router_interfaces import Batch
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoreFailed

__all__ = ["Intake"]

#: what the trace of a message of a batch contains if the message was only to be traced
_ONLY_TRACED = "batch publish does not support trace-only messages"
#: The number of waiting messages whose counters are fetched with that of the first one.
_NEXT = 64
#: the headers of messages that can need much work before they are stored
_SLOW = re.compile(rb"\r\nNats-(?:Expected-Last-Subject-Sequence|Rollup|Batch-Commit|Scheduler)")


class _Held(NamedTuple):
    """A message that is stored after some work in steps."""

    work: Steps[None]
    subject: bytes
    reply: bytes
    headers: bytes
    payload: bytes


class Intake:
    """Stores the published messages of one stream.

    :ivar transform: converts the subjects of messages, ``None`` if they are stored as published.
    :ivar republisher: publishes stored messages again, ``None`` if that is not configured.
    """

    _log = Logger()

    def __init__(self, stream: StreamContext, retention: Retention, expiry: Expiry) -> None:
        self._stream = stream
        self._retention = retention
        self.expiry = expiry
        self.space = Space(stream)
        self._ids = stream.ids
        self.last_sequences = LastSequences(stream)
        self.predecessors = Predecessors(stream.store)
        #: the message for which all later ones have to wait, if there is one
        self.held: _Held | None = None
        #: fires when the stream has started
        self.starting: Deferred[None] | None = None
        #: whether the stream stops; and whether it then lacks something that messages wait for
        self._is_stopping = self._gave_up = False
        #: a batch that is not stored completely yet, and the result of :meth:`_may_have_ids`
        self._searched: tuple[Batch, bool] | None = None
        #: by published subject: the counters that were prepared for the next message or batch
        self._chosen: dict[bytes, list[bytes]] = {}
        #: the start of the answer for a stored message; the sequence and a brace follow
        self.ack = b""
        self.traces = StreamTraces()
        #: returns the waiting messages that exceed a number of bytes
        self.collect: Callable[[int], Batch] = lambda most: deque()
        self.checks = Checks(stream, self, retention)
        self._groups = Groups(stream, self, retention)
        self.fast = self._groups.fast
        self.scheduler = Scheduler(stream, self.store_own)
        self.configure()
        self.recall()

    def configure(self) -> None:
        """Apply a new configuration."""
        config = self._stream.config
        self.duplicates.window = config.duplicate_window
        ack: dict[str, object] = {"stream": config.name}
        if self._stream.account.domain:
            ack["domain"] = self._stream.account.domain
        self.ack = go_json(ack)[:-1] + b',"seq":'
        transform, again = config.subject_transform, config.republish
        self.transform = (
            SubjectTransform(transform.src.encode(), transform.dest.encode())
            if transform is not None and transform.dest
            else None
        )
        self.republisher = Republisher(self._stream, again) if again and again.dest else None
        self._groups.configure()
        self.scheduler.configure()
        self._compiled = compiled_intake(self, self._stream, self.ack)

    def end_waits(self) -> None:
        """The stream stops: refuse a message that has to wait for a read, and all later ones."""
        self._is_stopping = True
        self._gave_up |= self.starting is not None
        if self.held is not None:
            complete(self._store_held(self.held))

    def stop(self) -> None:
        """Drop the open batches, and stop the timers."""
        self._groups.stop()
        self.scheduler.stop()
        self._ids.stop()
        self.last_sequences.clear()

    @property
    def duplicates(self) -> Duplicates:
        """The message ids that are in memory."""
        return self._ids.recent

    @property
    def atomic_batches(self) -> dict[bytes, Any]:
        """The open atomic batches by their ids."""
        return self._groups.atomic.open

    @property
    def fast_batches(self) -> dict[bytes, Any]:
        """The open fast batches by their ids."""
        return self._groups.fast.open

    @property
    def compiled(self) -> Any:
        """The compiled code for ordinary messages; ``None`` if it cannot be used now."""
        is_plain = self._stream.account.hook() is None and self._ids.failure is None
        quota = self._stream.quota
        return self._compiled if is_plain and (quota is None or quota.is_ready) else None

    @property
    def varies(self) -> bool:
        """Whether messages of one subject can be stored under different ones."""
        return self.transform is not None and self.transform.random

    def has_interest(self, subject: bytes) -> bool:
        """Whether to store new messages with a subject."""
        return self._retention.has_interest(subject)

    def recall(self) -> None:
        """Discard the ids in memory; they are read from the store again when one is needed."""
        self._ids.recall()

    def revert(self, failure: StoreFailed | None = None) -> None:
        """Forget the messages that the store has lost."""
        self._ids.revert(failure)
        self.last_sequences.clear()
        self.predecessors.clear()
        self._groups.revert()
        if self._compiled is not None:
            self._compiled.revert()

    def known_ids(self) -> Duplicates:
        """The ids of all messages in the duplicate window."""
        return self._ids.known()

    # messages

    def receive(self, batch: Batch, end: float) -> Steps[None] | None:
        """Store the first messages of a batch, and acknowledge them when they are durable.

        A message may have to wait for work in steps, such as reading the ids of older messages
        after a restart. Then all later messages wait, too.

        :param end: when to stop, in seconds of the reactor's clock.
        :return: the work to do first if messages have to wait for it.
        """
        stream, now = self._stream, self._stream.stamp()
        if stream.closed:
            while batch:
                batch.popleft()
            self.traces.forget()
            return None
        if self.starting is not None:
            return awaited(self.starting)
        if self._gave_up:
            self._drop_unprepared(batch)
            return None
        if self.held is not None:
            return self._store_held(self.held)
        if stream.replication is not None and stream.replication.is_congested:
            return self._wait(stream.replication.drained(), "replicas store")
        if stream.backlog is not None and stream.backlog.is_congested:
            return self._wait(stream.backlog.drained(), "disk stores")
        if stream.quota is not None and not stream.quota.is_ready:
            return self._until_stop(stream.quota.index.build())
        ids = self._ids
        # a hook may add an id
        needs_ids = ids.is_unprepared and (
            ids.are_due or self._may_have_ids(batch) or stream.account.hook() is not None
        )
        if needs_ids and (reading := ids.prepare_soon()) is not None:
            return self._until_stop(reading)
        store, commits = stream.store, stream.commits
        waiting: list[Waiting] | None = None
        before = store.last_seq
        commits.hold()
        try:
            # compiled code reads only the router's batches, not those of a replay
            compiled = None if isinstance(batch, deque) else self.compiled
            if stream.config.sources and stream.config.scopes_copies and self._may_have_ids(batch):
                # it knows only the plain keys
                compiled = None
            answers = (compiled or self).store_all(batch, now, end)
            if (last := store.last_seq) == before:
                self._confirm(answers)
            else:
                if stream.config.allow_msg_ttl:
                    self.expiry.drop_removed(2 * (last - before))
                if stream.config.allow_msg_schedules:
                    self.scheduler.mark(before)
                    self.scheduler.drop_removed(2 * (last - before))
                waiting = [(partial(stream.show, last, commits.begun), ignore)]
                if answers and not stream.config.no_ack:
                    waiting.append((answers.send, partial(self._refuse, answers)))
        finally:
            if self._searched and not batch:
                self._searched = None
            commits.flush(waiting)
            if not stream.closed:
                stream.count()
        if self.held is not None and stream.config.allow_msg_counter:
            self.predecessors.prefetch({self.transformed(each[1]) for each in islice(batch, _NEXT)})
        return self.held and self._store_held(self.held)

    def _may_have_ids(self, batch: Batch) -> bool:
        """Search a batch only once. For a long backlog, that takes all the time of a turn."""
        if self._searched is None or self._searched[0] is not batch:
            self._searched = batch, _contains(batch, b"Msg-Id")
        return self._searched[1]

    def _wait(self, drained: Steps[None], bottleneck: str) -> Steps[None]:
        """Wait out a congestion, and refuse the messages for which there is no room meanwhile."""
        stream, error = self._stream, ApiError(errors.STREAM_TOO_MANY_REQUESTS)
        reason = (
            f"they arrive faster than its {bottleneck} them; "
            "publishers should wait for acknowledgements"
        )
        for waiting in drained:
            yield waiting
            if refused := self.collect(stream.account.server_limits.max_buffered_size):
                text, reply = "it drops messages", next(iter(refused))[2]
                stream.overload.count("publishes", text, len(refused), reply)
                cause = stream.overload.cause(text)
                self._drop(refused, error, reason + cause, status(429, "Too Many Requests"))

    def _until_stop(self, work: Steps[None]) -> Steps[None]:
        """Do the work that messages wait for, or give up if it needs a read as the stream stops."""
        for waiting in work:
            if waiting is not None and self._is_stopping:
                self._gave_up = True
                work.close()
                return
            yield waiting

    def _drop_unprepared(self, refused: Batch) -> None:
        reason = "it is stopping and cannot validate them; publishers should retry"
        self._drop(refused, ApiError(errors.CLUSTER_NOT_AVAIL), reason)

    def _drop(self, refused: Batch, error: ApiError, reason: str, code: bytes = b"") -> None:
        """Empty a batch, and answer each of its messages with an error."""
        stream, answer = self._stream, self._refusal(error)
        if stream.may_log():
            self._log.warn(
                "Stream {account} > {stream} drops messages, as {reason}",
                reason=reason,
                account=stream.account.name,
                stream=stream.config.name,
            )
        while refused:
            _, subject, reply, headers, _ = refused.popleft()
            if headers and (trace := self.traces.find(headers)[0]) is not None:
                trace.stored(stream.config.name, subject, True, error.text)
                trace.finish()
            if reply and not stream.config.no_ack:
                stream.outlet.publish(reply, answer, headers=code)

    def _confirm(self, answers: Answers) -> None:
        """Send answers when all changes so far are durable."""
        if answers and not self._stream.config.no_ack:
            self._stream.commits.after(answers.send, partial(self._refuse, answers))

    def _store_held(self, held: _Held) -> Steps[None]:
        stream = self._stream
        yield from self._until_stop(held.work)
        if self.held is not held:
            # ``end_waits`` has answered it
            return
        self.held = None
        if stream.closed:
            return
        if self._gave_up:
            self._drop_unprepared(deque([(b"", *held[1:])]))
            return
        answers, before = Answers(stream.outlet), stream.store.last_seq
        answer = self._answer(*held[1:], stream.stamp())
        if held.reply and answer:
            answers.add(held.reply, answer)
        if stream.store.last_seq != before:
            stream.appended()
            self.scheduler.mark(before)
        self._confirm(answers)
        stream.count()

    def _prepare(self, subject: bytes, headers: bytes) -> Steps[None]:
        """Do in steps what would take long when a message is stored, or the batch that it ends."""
        given = h.read_headers(headers)
        messages, has_counters = [(subject, given)], self._stream.config.allow_msg_counter
        if h.BATCH_COMMIT in given and (
            batch := self.atomic_batches.get(given.get(h.BATCH_ID, b""))
        ):
            messages += [(m.subject, m.given) for m in batch.messages if m.given or has_counters]
        patterns, ended, needs_trimming, rolls_up_all = set(), [], False, False
        for published, each in messages:
            needs_trimming |= h.EXPECTED_LAST_SUBJECT_SEQ in each
            rolls_up_all |= h.ROLLUP in each and each[h.ROLLUP].lower() == b"all"
            if h.SCHEDULER in each:
                ended.append(each[h.SCHEDULER])
            if each.get(h.EXPECTED_LAST_SUBJECT_SEQ):
                other = each.get(h.EXPECTED_LAST_SUBJECT_SEQ_SUBJECT)
                patterns.add(other or self.transformed(published))
        if needs_trimming or ended:
            yield from self._retention.finish_trimming()
        if has_counters:
            yield from self._prepare_counters([each for each, _ in messages])
        elif self._stream.config.allow_msg_schedules:
            yield from self.predecessors.prepare(ended)
        if rolls_up_all and self._stream.config.allow_rollup_hdrs:
            yield from self._ids.save_before(self._stream.store.last_seq + 1)
        if patterns:
            yield from self.last_sequences.prepare(patterns)

    def _prepare_counters(self, subjects: Sequence[bytes]) -> Steps[None]:
        """Transform subjects only once, as the result may be random, and load their totals."""
        yield from self._retention.finish_trimming()
        self._chosen = {}
        counters = [*map(self.transformed, subjects)]
        for subject, counter in zip(subjects, counters, strict=True):
            self._chosen.setdefault(subject, []).append(counter)
        yield from self.predecessors.prepare(counters)

    def store_all(self, batch: Batch, now: int, end: float) -> Answers:
        """Store the first messages of a batch, and remove them from it; return the answers to their
        publishers."""
        answers, seconds = Answers(self._stream.outlet), self._stream.clock.seconds
        while batch:
            _, subject, reply, headers, payload = batch.popleft()
            answer = self.answer(subject, reply, headers, payload, now)
            if reply and answer:
                answers.add(reply, answer)
            if self.held is not None or seconds() >= end:
                break
        return answers

    def run_stored(self, last_id: bytes, crowded: Collection[bytes], full: bool) -> None:
        """Called after ordinary messages were stored, without :meth:`store`.

        :param last_id: the id of the last message, ``b""`` if it has none.
        :param crowded: subjects that may exceed ``max_msgs_per_subject``.
        :param full: whether the stream may exceed ``max_msgs``, ``max_bytes`` or a quota.
        """
        self._ids.recent.last = last_id
        if crowded or full:
            self._retention.trim_run(crowded)
        self.expiry.plan()

    def answer(
        self, subject: bytes, reply: bytes, headers: bytes, payload: bytes, now: int
    ) -> bytes:
        """Store a message; return the answer to its publisher, ``b""`` for none.

        The caller must not pass further messages if this one is :attr:`held` afterwards.
        """
        work = None
        if headers and _SLOW.search(headers):
            work = self._prepare(subject, headers)
        elif self._stream.config.allow_msg_counter:
            work = self._prepare_counters((subject,))
        if work is not None:
            for _ in work:
                self.held = _Held(work, subject, reply, headers, payload)
                return b""
        return self._answer(subject, reply, headers, payload, now)

    def _answer(
        self, subject: bytes, reply: bytes, headers: bytes, payload: bytes, now: int
    ) -> bytes:
        if headers:
            trace, headers = self.traces.find(headers)
            if trace is not None:
                return self._answer_traced(trace, subject, reply, headers, payload, now)
        try:
            return self._store(subject, reply, headers, payload, now)
        except Duplicate as known:
            return b'%b%d,"duplicate": true}' % (self.ack, known.seq)
        except ApiError as error:
            return self._refusal(error)

    def _store(
        self, subject: bytes, reply: bytes, headers: bytes, payload: bytes, now: int
    ) -> bytes:
        """Store a message, or add it to its batch; return the answer, ``b""`` for none.

        :raises ApiError: the message is refused.
        """
        if self._groups.has(reply, headers):
            return self._groups.store(subject, reply, headers, payload, now)
        seq = self.store(subject, headers, payload, now)
        if self._stream.config.allow_msg_counter:
            return b'%b%d,"val":"%d"}' % (self.ack, seq, self.checks.total.value)
        return b"%b%d}" % (self.ack, seq)

    def _answer_traced(
        self,
        trace: IMessageTrace,
        subject: bytes,
        reply: bytes,
        headers: bytes,
        payload: bytes,
        now: int,
    ) -> bytes:
        """As :meth:`answer`, with an entry in the trace of the message."""
        if trace.only and self._groups.has(reply, headers):
            # the next message of the batch is refused, since this one is missing
            trace.stored(self._stream.config.name, b"", True, _ONLY_TRACED)
            trace.finish()
            return b""
        shown = chosen[-1] if (chosen := self._chosen.get(subject)) else self.transformed(subject)
        interest, answer, reason = self._retention.has_interest(shown), b"", ""
        try:
            if trace.only:
                self.checks.published(shown, headers, payload, now)
            else:
                answer = self._store(subject, reply, headers, payload, now)
        except Duplicate as known:
            answer, reason = b'%b%d,"duplicate": true}' % (self.ack, known.seq), str(known)
        except ApiError as error:
            answer, reason = self._refusal(error), str(error)
        trace.stored(self._stream.config.name, shown, interest, reason)
        trace.finish()
        return answer

    def _refusal(self, error: ApiError) -> bytes:
        answer = {"error": error.to_json(), "stream": self._stream.config.name, "seq": 0}
        return go_json(answer)

    def _refuse(self, answers: Answers, failure: StoreFailed) -> None:
        """Answer with an error, as the store has lost the messages of the turn."""
        answers.send_all(self._refusal(errors.not_stored(failure)))

    def store(self, subject: bytes, headers: bytes, payload: bytes, now: int) -> int:
        """Store one message; return its sequence.

        :raises ApiError: the message is refused.
        """
        subject = self.destination(subject)
        headers, payload, given, interest = self.checks.published(subject, headers, payload, now)
        if given and not interest:
            check_discarding(headers, given)
        seq = self.keep(subject, headers, payload, now, given, interest=interest)
        if self._stream.config.allow_msg_counter and self._compiled and SOURCES not in headers:
            self._compiled.total_stored(subject, seq, self.checks.total.value)
        return seq

    def keep(
        self,
        subject: bytes,
        headers: bytes,
        payload: bytes,
        now: int,
        given: Mapping[bytes, bytes],
        *,
        interest: bool,
    ) -> int:
        """Store a message that was checked; return its sequence.

        :param given: the instructions in its headers.
        :param interest: whether a consumer needs the message.
        """
        stream = self._stream
        store = stream.store
        ttl = h.read_ttl(given[h.TTL]) if given.get(h.TTL) else 0
        message_id, rollup = given.get(h.MSG_ID, b""), given.get(h.ROLLUP, b"").lower()
        if not interest:
            store.skip()
            stream.commits.changed()
            self._ids.skipped(message_id, now)
            self._roll_up(rollup, subject)
            if stream.config.allow_msg_schedules:
                self.scheduler.stored(0, subject, given, now)
            return int(store.last_seq)
        if ttl > 0:
            headers, ttl = self.expiry.prolonged(headers, ttl)
        before = store.subject_state(subject) if self.republisher is not None else None
        if stream.quota is not None:
            stream.quota.index.appending(subject, headers)
        seq = store.append(now, subject, headers, payload)
        self._ids.recent.add(message_id, seq, now)
        if ttl:
            self.expiry.add(seq, now, ttl)
        if rollup and stream.quota is not None:
            # The replaced messages make room in the quota.
            self._roll_up(rollup, subject)
            rollup = b""
        # nats-server applies the limits first, too: they count the messages that a rollup removes
        self._retention.trim(subject)
        if rollup:
            self._roll_up(rollup, subject)
        if stream.config.allow_msg_schedules and (given or subject in self.scheduler.subjects):
            self.scheduler.stored(seq, subject, given, now)
        self.expiry.plan()
        if self.republisher is not None:
            last = before.last if before is not None else 0
            self.republisher.publish(subject, headers, payload, seq, now, last)
        return seq

    def _roll_up(self, kind: bytes, subject: bytes) -> None:
        """Remove the messages that the one with the last sequence replaces."""
        if kind == b"sub":
            self._retention.roll_up(subject)
        elif kind == b"all":
            self._stream.remove_before(self._stream.store.last_seq)

    def store_own(self, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message that the stream itself publishes; return its sequence.

        :raises ApiError: the message exceeds a limit.
        """
        subject, given, now = (
            self.transformed(subject),
            h.read_headers(headers),
            self._stream.stamp(),
        )
        interest = self.checks.limits(subject, headers, payload, given)
        return self.keep(subject, headers, payload, now, given, interest=interest)

    def destination(self, subject: bytes) -> bytes:
        """The same as :meth:`transformed`, once for each published message."""
        if self._chosen and (chosen := self._chosen.get(subject)):
            return chosen.pop()
        return subject if self.transform is None else self.transformed(subject)

    def transformed(self, subject: bytes) -> bytes:
        """The subject under which a message is stored."""
        return (self.transform and self.transform.match(subject)) or subject


def _contains(messages: Batch, text: bytes) -> bool:
    """Whether a text may be in the headers of one of the messages."""
    search = getattr(messages, "contains", None)
    if search is not None:
        return bool(search(text))
    return any(text in headers for _, _, _, headers, _ in messages)
