"""Copies many messages at once, with compiled code if that can be used."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from pubsub.jetstream.origins.transforms import OriginTransforms
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.copies import Copies
    from pubsub.router_interfaces import Batch

__all__ = ["CopiedRun", "CopyRuns"]


class CopiedRun(NamedTuple):
    """The position after some messages were copied."""

    #: the consumer sequence of the last one
    consumer_seq: int
    #: the last sequence of the origin
    seq: int
    #: the number of messages that the origin had after the last one
    pending: int = 0
    #: the origin's sequence and time of the one with the latest time
    latest: int = 0
    time: int = 0


class CopyRuns:
    """Copies the ordinary messages of one origin, see ``native/copying.pyx``.

    :param transforms: those of the origin.
    """

    def __init__(self, stream: StreamContext, copies: Copies, transforms: OriginTransforms) -> None:
        self._stream = stream
        self._copies = copies
        self._transforms = transforms
        #: the configuration for which the compiled object was made
        self._config: StreamConfig | None = None
        self._compiled: Any = None
        self._source: tuple[bytes, bytes, bytes] | None = None

    def name_source(self, head: bytes, middle: bytes, tail: bytes) -> None:
        """Store messages as those of a source, see ``CompiledCopies.name_source``."""
        self._source = head, middle, tail
        self._config = None

    def copy(
        self, batch: Batch, consumer: bytes, consumer_seq: int, seq: int, end: float
    ) -> CopiedRun:
        """Copy the first messages of a batch, and remove them from it.

        :param consumer: the consumer that has sent them.
        :param consumer_seq: the consumer sequence of the last copied message.
        :param seq: the origin's sequence up to which everything is copied.
        :param end: when to stop, in seconds of the reactor's clock.
        """
        if self._config is not self._stream.config:
            self._prepare()
        if self._compiled is None or self._stream.ids.failure is not None:
            return CopiedRun(consumer_seq, seq)
        # a mirror has the times of its origin
        now = self._stream.now() if self._source is None else self._stream.stamp()
        return CopiedRun(*self._compiled.copy(batch, consumer, consumer_seq, seq, now, end))

    def _prepare(self) -> None:
        """Create the compiled object for the current configuration."""
        self._config = self._stream.config
        self._compiled = None if self._transforms.random else self._copies.compile(self._transforms)
        if self._compiled is not None and self._source is not None:
            self._compiled.name_source(*self._source)
