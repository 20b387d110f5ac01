"""Delivers batches of messages with compiled code, if it is available."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.compiled import compiled_delivery
from pubsub.router.internal import BacklogPace

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.subjects import AnswerSubjects
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["UNLIMITED", "Run", "Runs"]

#: The maximum number of messages in one batch: less than a millisecond of work.
_LONGEST = 2048
#: the maximum number of bytes in one batch
_LARGEST = 1024 * 1024
UNLIMITED = 2**62


class Run(NamedTuple):
    """The targets and limits of the next batch."""

    #: the subjects that get the messages, in rotation
    targets: Sequence[bytes]
    #: the maximum number of messages
    most: int = UNLIMITED
    #: the maximum number of bytes; the message that exceeds it is still delivered
    credit: int = UNLIMITED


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
