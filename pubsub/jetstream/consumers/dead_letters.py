"""Moves messages that a consumer cannot deliver to another subject, as dead letters.

A message is a dead letter when it was delivered ``max_deliver`` times without an acknowledgement,
or when a client has terminated its delivery (``+TERM``). nats-server only publishes an advisory:
each application has to fetch the message itself.

A dead letter stays pending until the stream that stores its subject has acknowledged it. So a crash
loses nothing: the consumer sends the dead letter again, and the stream recognizes a duplicate by
its message id. If no stream is known to have the subject, the consumer goes on. A message that may
have reached neither a stream nor a subscriber then stays in its stream, even if it was terminated.

An attempt waits for room in a window of bytes, reads its message, and sends it. After a failure the
dead letter is blocked: it waits like a retry, so that other messages can finish and make room.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import filterfalse
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import CancelledError
from twisted.logger import Logger

from pubsub.jetstream.consumers.acks import AckKind
from pubsub.jetstream.consumers.config import ACK_EXPLICIT
from pubsub.jetstream.consumers.dead_letter_headers import dead_letter_headers
from pubsub.jetstream.consumers.dead_letter_target import (
    DISCARDED,
    DOUBTFUL,
    STORED,
    UNCONFIRMED,
    UNRECEIVED,
    DeadLetterTarget,
    LetterOutcome,
)
from pubsub.jetstream.consumers.exhausted import ExhaustedBacklog
from pubsub.jetstream.consumers.retries import MAX_UNCOUNTED
from pubsub.jetstream.streams.checks import UNWANTED
from pubsub.jetstream.streams.config import LIMITS, WORK_QUEUE
from pubsub.jetstream.streams.fetching import NotCached, is_unavailable, load_now
from pubsub.jetstream.streams.space import stored_size
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.gojson import omit_empty

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IInternalClient
    from pubsub.jetstream.consumers.acks import Ack, Delivery
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["MOVE", "SUBJECT", "DeadLetters"]

#: The key in the metadata of a consumer that configures the subject of dead letters.
SUBJECT = "pubsub.dead_letter_subject"
#: The key that decides whether a stored dead letter acknowledges its message; in a work queue, it
#: does by default. ``true`` also waits for a stream that has never answered.
MOVE = "pubsub.dead_letter_move"
#: Seconds until a dead letter that a stream refused is sent again.
_RETRY = 30.0
#: The bytes of messages that are read or sent at once; copying them takes a few milliseconds.
_WINDOW_BYTES = 4 * 1024 * 1024
#: The most waiting attempts that begin in one turn of the reactor.
_MAX_STARTS = 64
#: The reason of a ``+TERM`` without a text.
_TERMINATED = b"terminated"


class _Letter(NamedTuple):
    """A message that has failed."""

    seq: int
    reason: bytes
    deliveries: int
    #: called at the end, with whether a stream has stored the dead letter
    done: Callable[[bool], object]
    is_terminated: bool = False
    #: For a message that is not pending, and so has no deadline, this is called after a failure.
    failed: Callable[[str], object] | None = None


class DeadLetters:
    """Sends the dead letters of one consumer.

    :param client: publishes in the account of the stream.
    :param acknowledge: acknowledges messages that were given up earlier.
    :param changed: called after each attempt, which has made room or has set a deadline.
    """

    _log = Logger()

    def __init__(
        self,
        config: ConsumerConfig,
        client: IInternalClient,
        stream: StreamContext,
        consumer: str,
        progress: Progress,
        acknowledge: Callable[[list[int]], object],
        changed: Callable[[], object],
    ) -> None:
        self.config = config
        self._client = client
        self._stream = stream
        self._consumer = consumer
        self._progress = progress
        self._acknowledge, self._changed = acknowledge, changed
        self._target = self._find_target()
        #: by stream sequence, the failures that wait for the end of an attempt
        self._attempts: dict[int, list[_Letter]] = {}
        #: the attempts that wait for the window, and the bytes of those within it
        self._queued: deque[int] = deque()
        self._sizes: dict[int, int] = {}
        #: the bytes in the window, and those of them that the next turn frees
        self._window = self._freed = 0
        #: the dead letters that streams have confirmed in this turn
        self._just_stored = 0
        self._next_turn: IDelayedCall | None = None
        #: the requests without an answer
        self._sending: dict[int, Deferred[Any]] = {}
        self._backlog: ExhaustedBacklog | None = None
        #: Those whose last attempt has failed. Some may not be pending any more.
        self._unstored: dict[int, _Letter] = {}
        self._error = ""
        self._sent = self._lost = 0
        #: when the last dead letter has ended, by the reactor's clock
        self.last_ended: float | None = None
        #: the outcome of the last dead letter that has ended
        self._last = STORED
        self._is_closed = False

    def _find_target(self) -> DeadLetterTarget:
        subject = self.config.metadata.get(SUBJECT, "").encode()
        return DeadLetterTarget(
            subject, self._client, self._stream, self._consumer, lasts=self._lasts
        )

    def configure(self, config: ConsumerConfig) -> None:
        """Apply a new configuration. :meth:`find_exhausted` has to follow."""
        before, self.config = self.config, config
        if before.metadata.get(SUBJECT) != config.metadata.get(SUBJECT):
            self._target.forget_stream()
            self._target, self._last = self._find_target(), STORED

    @property
    def _lasts(self) -> bool:
        return self.config.is_stored or self._stream.replication is not None

    @property
    def moves(self) -> bool:
        """Whether a stored dead letter acknowledges its message."""
        default = "true" if self._stream.config.retention == WORK_QUEUE else "false"
        is_set = self.config.metadata.get(MOVE, default) == "true"
        return is_set and self.config.ack_policy == ACK_EXPLICIT

    @property
    def _insists(self) -> bool:
        """Whether the configuration says that only a stream can take a dead letter."""
        return self.moves and MOVE in self.config.metadata

    @property
    def _needs_stream(self) -> bool:
        return self._insists or (self._target.has_stream and self.config.ack_policy == ACK_EXPLICIT)

    @property
    def _has_last_copy(self) -> bool:
        """Whether acknowledging one message can remove it. The policy ``all`` could not keep it."""
        return self._stream.config.retention != LIMITS and self.config.ack_policy == ACK_EXPLICIT

    def keeps(self, seq: int) -> bool:
        """Whether ``+TERM`` has to leave a message, which was given up and may lack its letter."""
        progress = self._progress
        if not self._target.subject or seq in progress.pending or seq not in progress.counts:
            return False
        return self._has_last_copy or (self._backlog is not None and self._backlog.owes(seq))

    def check(self, delivery: Delivery, ack: Ack, done: Callable[[], object]) -> None:
        """Send the message if the client has terminated its delivery, and call ``done``."""
        if ack.kind == AckKind.TERM:
            seq, reason = delivery.stream_seq, ack.text or _TERMINATED
            self._attempt(_Letter(seq, reason, delivery.times, lambda _: done(), True))
        else:
            done()

    def exhausted(self, seq: int, deliveries: int, done: Callable[[bool], object]) -> None:
        """Send a message that has reached ``max_deliver``, if the consumer has dead letters.

        :param done: called with whether a stream has stored the dead letter; at once if none is
            sent. If a stream refuses it, the message remains pending, and is overdue again later.
        """
        self._attempt(_Letter(seq, b"max_deliver", deliveries, done))

    def terminated(self, seqs: list[int]) -> list[int]:
        """Those of some overdue messages that need :meth:`resend` instead of a redelivery."""
        if not (self._unstored or self._attempts):
            return []
        return [seq for seq in seqs if any(each.is_terminated for each in self._letters(seq))]

    def _letters(self, seq: int) -> list[_Letter]:
        return [*filter(None, [self._unstored.get(seq)]), *self._attempts.get(seq, ())]

    def resend(self, seqs: list[int]) -> None:
        """Repeat failed attempts."""
        for seq in seqs:
            if seq in self._attempts:
                self._postpone(seq)
            elif letter := self._unstored.get(seq):
                self._attempt(letter)

    def among_retries(self) -> int:
        """The number of blocked dead letters that the progress counts as waiting retries."""
        return sum(map(self._progress.retrying.__contains__, self._unstored))

    def is_moving(self, seq: int) -> bool:
        """Whether a dead letter is under way that will acknowledge this message."""
        return self.moves and seq in self._sizes

    def find_exhausted(self, before: ConsumerConfig) -> Steps[None]:
        """Look for messages that were given up earlier, after a start or an update.

        They are sent if the subject is new, or if a record lists them. Otherwise they may have dead
        letters already, and are only reported, if they should have moved.
        """
        is_new = SUBJECT not in before.metadata
        if not self._target.subject:
            self.drop_backlog()
            return
        backlog = self._open_backlog()
        if is_new:
            backlog.forget()
        yield from backlog.collect(owes_all=is_new, reports=self.moves and self._needs_stream)
        if text := backlog.problem():
            self._warn(f"is outstanding: {text}")

    def _open_backlog(self) -> ExhaustedBacklog:
        if self._backlog is None:
            self._backlog = ExhaustedBacklog(
                self._progress, self._stream, self._consumer, self._send_owed, lasts=self._lasts
            )
        return self._backlog

    def _send_owed(self, seq: int, text: bytes) -> None:
        """Begin a dead letter of the backlog; ``text`` is that of its ``+TERM``, if known."""
        backlog, count = self._open_backlog(), self._progress.count(seq)
        reason = text or (b"max_deliver" if 0 < self.config.max_deliver <= count else _TERMINATED)
        failed = partial(backlog.retry, _RETRY)
        self._attempt(_Letter(seq, reason, count, lambda _: backlog.sent(seq), bool(text), failed))

    def destroy(self) -> None:
        """Delete the records, as the consumer is deleted."""
        self.drop_backlog()
        self._target.forget_stream()

    def drop_backlog(self) -> None:
        """Owe no dead letters for earlier messages any more, not even after a restart."""
        if self._backlog is not None:
            self._backlog.close()
            self._backlog.forget()
            self._backlog = None

    # sending

    def _postpone(self, seq: int) -> None:
        if seq in self._progress.pending:
            self._progress.wait(seq, self._stream.clock.seconds() + _RETRY)
            if seq in self._unstored:
                self._progress.block(seq)

    def _is_needed(self, letter: _Letter) -> bool:
        known = self._progress.pending if letter.failed is None else self._progress.counts
        return bool(self._target.subject) and letter.seq in known

    def _attempt(self, letter: _Letter) -> None:
        seq = letter.seq
        if not self._is_needed(letter):
            self._unstored.pop(seq, None)
            letter.done(False)
            return
        self._postpone(seq)
        if seq in self._attempts:
            self._attempts[seq].append(letter)
            return
        self._attempts[seq] = [letter]
        if self._queued or self._window >= _WINDOW_BYTES:
            self._queued.append(seq)
        else:
            self._begin(seq)

    def _begin(self, seq: int) -> None:
        store = self._stream.store
        self._sizes[seq] = stored_size(store, seq) if store.subject_of(seq) else 0
        self._window += self._sizes[seq]
        self._load(self._attempts[seq])

    def _load(self, letters: list[_Letter]) -> None:
        seq, message = letters[0].seq, None
        try:
            if self._is_needed(letters[0]):
                message = load_now(self._stream.store, seq)
        except NotCached as miss:
            miss.ready.addCallback(self._fetched, letters)
            return
        except StoreFailed as error:
            if is_unavailable(self._stream.store, seq):
                self._fetched(error, letters)
                return
            self._lost += 1
            self._warn(f"is lost: message {seq} cannot be read: {error}")
        if message is not None:
            self._send(message, letters[0])
            return
        self._unstored.pop(seq, None)
        for letter in self._end_attempt(seq):
            letter.done(False)

    def _fetched(self, failed: StoreFailed | None, letters: list[_Letter]) -> None:
        seq = letters[0].seq
        if self._attempts.get(seq) is not letters:
            return
        if failed is None:
            self._load(letters)
            self._changed()
        else:
            self._ended(LetterOutcome(f"message {seq} cannot be read: {failed}"), seq)

    def _end_attempt(self, seq: int) -> list[_Letter]:
        """Its bytes are free only in the next turn, since a receiver may answer at once."""
        self._sending.pop(seq, None)
        self._freed += self._sizes.pop(seq)
        self._continue_later()
        return self._attempts.pop(seq)

    def _continue_later(self) -> None:
        if self._next_turn is None:
            self._next_turn = self._stream.clock.callLater(0, self._continue)

    def _continue(self) -> None:
        self._next_turn, self._window, self._freed = None, self._window - self._freed, 0
        # Each stored one shows that the cause of a failure may have ended, or has made room.
        for _ in range(min(self._just_stored, len(self._unstored))):
            self._retry_oldest()
        if self._just_stored and self._backlog is not None:
            self._backlog.resume()
        self._just_stored = 0
        for _ in range(_MAX_STARTS):
            if not self._queued or self._window >= _WINDOW_BYTES:
                return
            self._begin(self._queued.popleft())
            self._changed()
        self._continue_later()

    def _send(self, message: StoredMessage, letter: _Letter) -> None:
        names = self._stream.config.name.encode(), self._consumer.encode()
        headers, omitted = dead_letter_headers(
            message, *names, letter.reason, letter.deliveries, self.moves
        )
        if omitted:
            self._warn(f"has no room for the {omitted} longest headers of message {letter.seq}")
        target = self._target
        sent = target.send(message.payload, headers, needs_stream=self._needs_stream)
        self._sending[letter.seq] = sent
        sent.addCallback(self._answered, letter.seq, target)
        sent.addErrback(lambda reason: reason.trap(CancelledError))

    def _answered(self, outcome: LetterOutcome, seq: int, target: DeadLetterTarget) -> None:
        is_first = outcome is STORED and target is self._target and not target.has_stream
        if is_first:
            target.remember_stream()
        self._ended(outcome, seq)
        if is_first and self.moves and not self._insists:
            self._stream.account.slices.start(self._report_left())

    def _report_left(self) -> Steps[None]:
        if not self._is_closed:
            yield from self.find_exhausted(self.config)

    def _ended(self, outcome: LetterOutcome, seq: int) -> None:
        letters = sorted(self._end_attempt(seq), key=lambda each: each.is_terminated)
        letter, is_missed = letters[-1], outcome is UNRECEIVED or outcome is DISCARDED
        if outcome is STORED:
            self._finish(letters, outcome, stays=False)
        elif not outcome.is_streamless or self._insists:
            self._keep(letter, outcome.error)
        elif not (self._needs_stream or (is_missed and self._has_last_copy)):
            self._finish(letters, outcome, stays=outcome is DOUBTFUL and self._has_last_copy)
        elif letter.failed is not None or (self._needs_stream and self._may_block(seq)):
            self._keep(letter, outcome.error)
        else:
            self._owe(letters, outcome)
        self._changed()

    def _may_block(self, seq: int) -> bool:
        """Whether one more blocked dead letter leaves room for other messages."""
        return seq in self._unstored or len(self._progress.retrying) < MAX_UNCOUNTED

    def _finish(self, letters: list[_Letter], outcome: LetterOutcome, *, stays: bool) -> None:
        """End a dead letter that will not be sent again."""
        letter, is_stored = letters[-1], outcome is STORED
        self._count(outcome, letter.seq if stays else 0)
        self._just_stored += is_stored
        if letter.failed and not stays and (letter.is_terminated or (is_stored and self.moves)):
            self._acknowledge([letter.seq])
        self._give_up(letters, is_stored=is_stored, stays=stays)

    def _owe(self, letters: list[_Letter], outcome: LetterOutcome) -> None:
        """Let the consumer go on, and leave the message in its stream for a later dead letter."""
        letter = letters[-1]
        if self._is_needed(letter):
            text = letter.reason if letter.is_terminated else b""
            self._open_backlog().add(letter.seq, text, _RETRY, outcome.error)
            self.last_ended = self._stream.clock.seconds()
            self._warn(
                f"waits with message {letter.seq} in the stream: {outcome.error}. Create or"
                f" connect a stream for {self._target.name}"
            )
        self._give_up(letters, is_stored=False, stays=True)

    def _give_up(self, letters: list[_Letter], *, is_stored: bool, stays: bool) -> None:
        self._unstored.pop(letters[0].seq, None)
        for letter in letters:
            if stays and letter.is_terminated:
                # see :meth:`keeps`
                self._progress.stop_redelivery(letter.seq)
                self._stream.commits.touched()
            letter.done(is_stored)

    def _retry_oldest(self) -> None:
        seq = next(iter(self._unstored))
        letter = self._unstored[seq] = self._unstored.pop(seq)
        is_final = letter.is_terminated or 0 < self.config.max_deliver <= letter.deliveries
        if is_final and seq in self._progress.retrying and seq not in self._attempts:
            self._attempts[seq] = [letter]
            self._queued.append(seq)

    # reporting

    def _count(self, outcome: LetterOutcome, staying: int) -> None:
        """Count a dead letter that has ended; ``staying`` is its message, if doubt keeps that."""
        self._last, subject = outcome, self._target.name
        self.last_ended = self._stream.clock.seconds()
        is_lost = outcome is UNRECEIVED or outcome is DISCARDED
        self._lost, self._sent = self._lost + is_lost, self._sent + (not is_lost)
        if outcome is UNRECEIVED:
            self._warn(f"is lost: nothing receives {subject}. Create a stream for that subject")
        elif outcome is DISCARDED:
            self._warn(f"is lost on {subject}: {UNWANTED}")
        elif outcome is UNCONFIRMED or outcome is DOUBTFUL:
            stays = f", so message {staying} stays in the stream" if staying else ""
            self._warn(
                f"may be lost: no answer on {subject}{stays}. A subscriber can reply to confirm "
                f"it; for a stream, set {MOVE} to retry until it is stored"
            )

    def _keep(self, letter: _Letter, error: str) -> None:
        """Remember a failed attempt. The deadline of the message brings the next one."""
        if letter.failed is not None:
            letter.failed(error)
        elif letter.seq in self._progress.pending:
            self._unstored[letter.seq], self._error = letter, error
            self._progress.block(letter.seq)
        if len(self._unstored) > 2 * len(self._progress.pending):
            self._prune()
        self._warn(f"is refused on {self._target.name}: {error}")

    def _prune(self) -> None:
        for seq in [*filterfalse(self._progress.pending.__contains__, self._unstored)]:
            del self._unstored[seq]

    def _warn(self, text: str) -> None:
        stream = self._stream
        # health checks look only at these streams
        stream.account.failed.add(stream.config.name)
        if stream.may_log():
            self._log.warn(
                "Dead letter of consumer {stream} > {name} {text}",
                stream=stream.config.name,
                name=self._consumer,
                text=text,
            )

    def problem(self) -> str:
        """Why dead letters are not stored at present; ``""`` if nothing is wrong."""
        return self._failure() or (self._backlog.problem() if self._backlog else "")

    def _failure(self) -> str:
        outcome, subject = self._last, self._target.name
        if (outcome is STORED and not self._unstored) or not subject:
            return ""
        self._prune()
        if self._unstored:
            text = f"dead letters cannot be stored on {subject}: {self._error}"
            if 0 < self.config.max_ack_pending <= len(self._unstored) - MAX_UNCOUNTED:
                text += "; so many are blocked that the consumer delivers no new messages"
            return text
        if outcome is UNRECEIVED and not self._target.has_receiver():
            return f"dead letters are lost: nothing receives {subject}"
        if outcome is DISCARDED:
            return f"the last dead letter was lost on {subject}: {UNWANTED}"
        if outcome is DOUBTFUL and self._has_last_copy:
            return f"the last dead letter got no answer on {subject}, so its message has stayed"
        if (outcome is DOUBTFUL or outcome is UNCONFIRMED) and self._target.has_stream:
            return f"the last dead letter may be lost: the stream for {subject} did not answer"
        return ""

    def state(self) -> dict[str, Any]:
        """The field ``dead_letters`` of ``ConsumerInfo``, if the consumer has a subject."""
        if SUBJECT not in self.config.metadata:
            return {}
        error = omit_empty(error=self.problem())
        blocked = len(self._unstored) + (0 if self._backlog is None else self._backlog.owed)
        numbers = {"sent": self._sent, "lost": self._lost, "blocked": blocked}
        return {"dead_letters": {**numbers, **error}}

    def cancel(self) -> None:
        """Forget the unfinished dead letters, as their messages are delivered again."""
        self.drop_backlog()
        self._cancel_attempts()

    def close(self) -> None:
        """Cancel the requests without an answer: after a restart the consumer sends them again."""
        self._is_closed = True
        if self._backlog is not None:
            self._backlog.close()
        self._cancel_attempts()

    def _cancel_attempts(self) -> None:
        sending, self._sending, self._unstored = self._sending, {}, {}
        self._attempts, self._queued, self._sizes = {}, deque(), {}
        self._window = self._freed = 0
        if self._next_turn is not None:
            self._next_turn.cancel()
            self._next_turn = None
        for sent in sending.values():
            sent.cancel()
