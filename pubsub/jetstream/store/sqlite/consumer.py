"""The progress of a consumer in a database: one row for it, and one for each pending message.

The row of a message contains the number and the time of its last delivery, which are NULL if it is
not pending, and the count of its deliveries, which is NULL after the first one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from operator import itemgetter

from zope.interface import implementer

from pubsub.jetstream.store.progress import KeptProgress
from pubsub.jetstream.store.sqlite.rows import Statement, pending_row, replace, stored
from pubsub.store_interfaces import ConsumerProgress, IConsumerStore

__all__ = ["SqliteConsumer", "progress_rows"]

_DELETE = "DELETE FROM deliveries WHERE stream = ? AND consumer = ?"
_DELETE_ONE = f"{_DELETE} AND seq = ?"


def progress_rows(
    key: tuple[int, str], progress: ConsumerProgress, seqs: Iterable[int], damaged: bool = False
) -> Iterator[Statement]:
    """The statements that write the position of a consumer, and its rows for some messages.

    :param damaged: the progress is not complete, which the next start has to notice again.
    """
    delivered, floor, pending, redelivered = progress
    for seq in seqs:
        ack, count = pending.get(seq), redelivered.get(seq)
        if ack is None and count is None:
            yield _DELETE_ONE, (*key, stored(seq))
        elif ack is not None and count is None:
            yield pending_row(*key, seq, *ack)
        else:
            yield replace("deliveries", *key, seq, *(ack or (None, None)), count)
    counts = -1 if damaged else len(pending), len(redelivered)
    yield replace("positions", *key, *delivered, *floor, *counts)


@implementer(IConsumerStore)
class SqliteConsumer(KeptProgress):
    """The progress of one consumer.

    :param key: the id of the stream, and the name of the consumer.
    :param add: adds a statement to the next commit.
    :param changed: the consumers whose progress the next commit has to write.
    :param on_failure: called with a function that reverts a change.
    """

    def __init__(
        self,
        key: tuple[int, str],
        config: bytes,
        add: Callable[[Statement], object],
        changed: dict[SqliteConsumer, None],
        on_failure: Callable[[Callable[[], object]], object],
    ) -> None:
        super().__init__()
        self.keeps_lost_changes = True
        self.key = key
        self.config = config
        self._add = add
        self._changed = changed
        self._on_failure = on_failure
        self._touched: set[int] = set()
        #: those of them that have no row
        self._unwritten: set[int] = set()
        self._replaced = False
        #: removes this consumer from the consumers of the stream; returns whether it was one
        self.forget: Callable[[], bool] = lambda: False

    def delivered(self, consumer_seq: int, stream_seq: int, time: int, count: int) -> None:
        """Record a delivery that needs an acknowledgement."""
        if not (
            stream_seq in self._touched
            or stream_seq in self._pending
            or stream_seq in self._redelivered
        ):
            self._unwritten.add(stream_seq)
        super().delivered(consumer_seq, stream_seq, time, count)
        self._touched.add(stream_seq)
        self._changed[self] = None

    def passed(self, consumer_seq: int, stream_seq: int) -> None:
        """Record a delivery that needs no acknowledgement."""
        super().passed(consumer_seq, stream_seq)
        self._changed[self] = None

    def acknowledged(self, stream_seqs: Iterable[int], floor: tuple[int, int]) -> None:
        """Remove messages from the pending ones."""
        seqs = tuple(stream_seqs)
        super().acknowledged(seqs, floor)
        self._touched.update(seqs)
        # what is acknowledged before its delivery was written needs no statement
        self._touched -= self._unwritten.intersection(seqs)
        self._changed[self] = None

    def given_up(self, stream_seq: int, count: int, floor: tuple[int, int]) -> None:
        """Remove a message from the pending ones, but keep the number of its deliveries."""
        super().given_up(stream_seq, count, floor)
        self._touched.add(stream_seq)
        self._changed[self] = None

    def replace(self, progress: ConsumerProgress) -> None:
        """Replace the complete progress."""
        super().replace(progress)
        self._replaced = True
        self._changed[self] = None

    def restore(self, progress: ConsumerProgress, damaged: bool) -> None:
        """Set the progress that was read from the database."""
        super().replace(progress)
        self.damaged = damaged

    def _write_again(self, touched: set[int], replaced: bool) -> None:
        """Repeat the changes of a failed commit with the next one."""
        self._touched |= touched
        self._unwritten.clear()
        self._replaced |= replaced
        self._changed[self] = None

    def write(self) -> None:
        """Add the changes to the next commit."""
        touched = self._touched
        self._on_failure(partial(self._write_again, touched, self._replaced))
        if self._replaced:
            self._add((_DELETE, self.key))
            touched = {*self._pending, *self._redelivered}
        # equal statements are executed together
        rows = progress_rows(self.key, self.progress(), touched, self.damaged)
        for statement in sorted(rows, key=itemgetter(0)):
            self._add(statement)
        self._touched, self._unwritten = set(), set()
        self._replaced = False

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        self._on_failure(partial(setattr, self, "config", self.config))
        self.config = config
        self._add(replace("consumers", *self.key, bytes(config)))

    def destroy(self) -> None:
        """Delete the consumer."""
        self._changed.pop(self, None)
        if self.forget():
            self._add((_DELETE, self.key))
            self._add(("DELETE FROM positions WHERE stream = ? AND consumer = ?", self.key))
            self._add(("DELETE FROM consumers WHERE stream = ? AND name = ?", self.key))
