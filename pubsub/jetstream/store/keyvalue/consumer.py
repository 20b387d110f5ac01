"""The progress of a consumer in a key-value database: a key for it, and one for each delivery."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.jetstream.store.keyvalue import layout
from pubsub.jetstream.store.progress import KeptProgress
from pubsub.store_interfaces import ConsumerProgress, IConsumerStore

if TYPE_CHECKING:
    from pubsub.jetstream.store.keyvalue.interfaces import Changes
    from pubsub.jetstream.store.keyvalue.stream import KeyValueStream

__all__ = ["KeyValueConsumer"]


@implementer(IConsumerStore)
class KeyValueConsumer(KeptProgress):
    """The progress of one consumer.

    :param own_id: that of its stream, followed by its own.
    :param progress: as the database has it.
    """

    def __init__(
        self,
        stream: KeyValueStream,
        own_id: bytes,
        name: str,
        config: bytes,
        progress: ConsumerProgress,
    ) -> None:
        super().__init__()
        super().replace(progress)
        self.keeps_lost_changes = True
        self.id, self.name, self.config = own_id, name, config
        self._stream = stream
        #: the messages whose deliveries the next commit writes or deletes
        self._touched: set[int] = set()
        #: whether the database may have deliveries; the server's own records never do
        self.has_deliveries = bool(progress.pending or progress.redelivered)

    def delivered(self, consumer_seq: int, stream_seq: int, time: int, count: int) -> None:
        """Record a delivery that needs an acknowledgement."""
        super().delivered(consumer_seq, stream_seq, time, count)
        self.touch((stream_seq,))

    def passed(self, consumer_seq: int, stream_seq: int) -> None:
        """Record a delivery that needs no acknowledgement."""
        super().passed(consumer_seq, stream_seq)
        self.touch(())

    def acknowledged(self, stream_seqs: Iterable[int], floor: tuple[int, int]) -> None:
        """Remove messages from the pending ones."""
        seqs = tuple(stream_seqs)
        super().acknowledged(seqs, floor)
        self.touch(seqs)

    def given_up(self, stream_seq: int, count: int, floor: tuple[int, int]) -> None:
        """Remove a message from the pending ones, but keep the number of its deliveries."""
        super().given_up(stream_seq, count, floor)
        self.touch((stream_seq,))

    def replace(self, progress: ConsumerProgress) -> None:
        """Replace the complete progress."""
        self.touch([*self._pending, *self._redelivered, *progress.pending, *progress.redelivered])
        super().replace(progress)

    def touch(self, seqs: Iterable[int]) -> None:
        """Let the next commit write the position, and the deliveries of these messages."""
        self._touched.update(seqs)
        self._stream.changed[self] = None

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        if self._stream.consumer(self.name) is self:
            undo = partial(setattr, self, "config", self.config)
            self._stream.change(
                {layout.CONSUMER + self.id: layout.description(config, self.name)}, undo
            )
        self.config = config

    def destroy(self) -> None:
        """Delete the consumer."""
        self._stream.remove_consumer(self)

    def write(self) -> None:
        """Add the progress to the commit that begins; if that fails, to the next one."""
        touched, self._touched = self._touched, set()
        self.has_deliveries |= bool(touched)
        position = layout.numbers(*self._delivered, *self._floor)
        changes: Changes = {layout.POSITION + self.id: position}
        prefix = layout.DELIVERY + self.id
        for seq in touched:
            pending, count = self._pending.get(seq), self._redelivered.get(seq, 0)
            if pending is not None:
                value = b"1 %d %d %d" % (*pending, count)
            else:
                value = b"0 0 0 %d" % count if count else b""
            changes[layout.numbered(prefix, seq)] = value or None
        self._stream.change(changes, partial(self.touch, touched))
