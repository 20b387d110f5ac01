"""When, and in which batches, a consumer delivers its messages."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.compiled import Run, compiled_delivery
from pubsub.jetstream.consumers.config import ORIGINAL, ConsumerConfig
from pubsub.jetstream.streams.fetching import fetch
from pubsub.router.internal import BacklogPace

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.subjects import AnswerSubjects
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.store_interfaces import IStreamStore, StoreFailed

__all__ = ["DistantMessages", "OriginalPace", "Runs"]

_SECOND = 1_000_000_000
#: The maximum number of messages in one batch: less than a millisecond of work.
_LONGEST = 2048
#: the maximum number of bytes in one batch
_LARGEST = 1024 * 1024
#: Seconds until the next attempt if a message cannot be read.
_AGAIN = 1.0


class Runs:
    """Delivers batches of new messages of one consumer.

    :param answers: the subjects for the acknowledgements of messages.
    :ivar is_held: the last batch ended because a subscriber has too much pending output.
    """

    def __init__(
        self, config: ConsumerConfig, stream: StreamContext, answers: AnswerSubjects
    ) -> None:
        self._stream = stream
        self._answers = answers
        self._pace = BacklogPace(stream.outlet)
        self.is_held = False
        self.configure(config)

    def configure(self, config: ConsumerConfig) -> None:
        """Apply a new configuration."""
        self._compiled = compiled_delivery(config, self._stream)

    def must_wait(self) -> bool:
        """Whether earlier messages of the server have to be delivered first. The consumer asks this
        before each attempt to deliver, which also ends :attr:`is_held`."""
        self.is_held = False
        return self._pace.must_wait()

    def deliver(
        self, run: Run | None, cursor: Cursor, seq: int, consumer_seq: int, most: int
    ) -> tuple[Sequence[int], int]:
        """Deliver new messages; return their sequences and total bytes: none without compiled code.

        :param seq: the first message.
        :param consumer_seq: the consumer sequence of the last delivery.
        """
        self.is_held = False
        if self._compiled is None or run is None or not cursor.in_order:
            return [], 0
        most, credit = min(most, run.most, _LONGEST), min(run.credit, _LARGEST)
        visible = min(self._stream.visible, cursor.counted)
        found: tuple[Sequence[int], int] = self._compiled.run(
            cursor, seq, visible, consumer_seq, run.targets, most, credit, self._answers.ack
        )
        self.is_held = self._compiled.full
        return found


class OriginalPace:
    """``replay_policy: original``: delivers the messages that were in the stream when the consumer
    started at the intervals at which they were stored.

    :param seconds: returns the time of the reactor's clock.
    :ivar until: the last stream sequence to delay; 0 if there is none.
    """

    def __init__(
        self, config: ConsumerConfig, store: IStreamStore, seconds: Callable[[], float]
    ) -> None:
        self.until = store.last_seq if config.replay_policy == ORIGINAL else 0
        self._store = store
        self._seconds = seconds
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
        gap = (self._store.time_of(seq) - stored) / _SECOND
        return delivered + gap - self._seconds()


class DistantMessages:
    """Delays deliveries of messages that are in a distant archive, or cannot be read at present.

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

    def must_wait(self, seq: int) -> bool:
        """Whether a message has to be fetched first. Then ``wake`` is called later."""
        if self._timer is not None:
            return True
        ready = fetch(self._stream.store, seq)
        if ready is None:
            return False
        if seq not in self._fetching:
            self._fetching.add(seq)
            ready.addCallback(self._fetched, seq)
        return True

    def _fetched(self, failure: StoreFailed | None, seq: int) -> None:
        self._fetching.discard(seq)
        if failure is None:
            self._wake()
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
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
