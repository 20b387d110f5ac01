"""Keeps a consumer and its stream in agreement when the disk refuses or forgets changes.

A consumer forgets a message when the stream removes it, and a stream with the retention
``workqueue`` or ``interest`` removes a message when it was acknowledged. If the disk refuses the
removal, the message exists again. Then the consumer delivers it again if its acknowledgement was
due, and returns to it if it has skipped it (:class:`~pubsub.jetstream.consumers.cursor.Gaps`);
otherwise the message is removed later.

If bytes on the disk were damaged, acknowledgements or deliveries may be missing. Then the consumer
delivers all messages again that it may have to.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from pubsub.jetstream.streams.config import WORK_QUEUE
from pubsub.steps import Collected

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.progress import Dropped, Progress
    from pubsub.jetstream.filters import SubjectFilter
    from pubsub.jetstream.interfaces import IStreamReader
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.retention import Retention
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoreFailed

__all__ = ["RemovedMessages"]

#: The number of messages that are forgotten, or examined, between two steps.
_TOGETHER = 256
#: Seconds until acknowledged messages are removed again. A full disk may need time.
_RETRY = 10.0


class RemovedMessages:
    """The messages that one consumer has to forget, to remember, or to remove again.

    :param reader: the consumer.
    :param selected: returns the current filter of the consumer, ``None`` for all messages.
    :param wake: called when the consumer has more messages to deliver.
    """

    def __init__(
        self,
        reader: IStreamReader,
        progress: Progress,
        stream: StreamContext,
        retention: Retention,
        selected: Callable[[], SubjectFilter | None],
        wake: Callable[[], object],
    ) -> None:
        self._reader = reader
        self._progress = progress
        self._stream = stream
        self._retention = retention
        self._selected = selected
        self._wake = wake
        #: what lost commits had removed
        self._again: list[Dropped] = []
        self._timer: IDelayedCall | None = None
        if stream.store.first_seq < progress.next_seq:
            # the server may have stopped before it removed acknowledged messages
            self._plan()

        if progress.damaged:
            stream.work.run(self._deliver_again)

    def _deliver_again(self) -> Steps[None]:
        """Deliver the messages again that the consumer may not have acknowledged, in steps."""
        yield
        store, progress = self._stream.store, self._progress
        seq, again = progress.floor[1] + 1, Collected[int]()
        while 0 < seq < progress.next_seq:
            found, seq = store.search(self._selected(), seq, _TOGETHER)
            again += [each for each in found if each < progress.next_seq]
            yield
        progress.doubt((seq for seq in again if not progress.count(seq)), self._stream.now())
        self._stream.commits.changed()
        self._wake()

    def update(self, cursor: Cursor) -> None:
        """Read the removals that the stream has not passed to the consumer and its cursor yet."""
        if (notices := self._stream.notices).backlog:
            cursor.update()
            notices.update_reader(self._reader)

    def drop(self, seqs: Sequence[int]) -> Sequence[Dropped]:
        """Forget messages that were removed from the stream; return what was known of them."""
        dropped = self._progress.drop(seqs)

        def failed(failure: StoreFailed) -> None:
            self._again += dropped

        if dropped:
            # the commit of the removal may have begun already
            self._stream.commits.touched()
            self._stream.commits.if_lost(failed)
        return dropped

    def drop_missing(self) -> Steps[None]:
        """Forget messages that are not in the stream any more, in steps."""
        subject_of, known = self._stream.store.subject_of, self._progress.known()
        while part := [*islice(known, _TOGETHER)]:
            # a message can be both pending and redelivered
            self.drop([seq for seq in sorted({*part}) if not subject_of(seq)])
            # this removes their deadlines
            self._progress.next_deadline()
            yield

    def reverted(self, position: int) -> None:
        """The store has lost changes: removed messages may exist again.

        :param position: the sequence of the cursor, which may have returned to such a message.
        """
        again, self._again = self._again, []
        progress, subject_of = self._progress, self._stream.store.subject_of
        back = [each for each in again if each.seq < position and subject_of(each.seq)]
        has_returned = position < progress.next_seq
        if has_returned:
            progress.rewind(position)
        if back or has_returned or not progress.is_kept:
            progress.remember(back)
        self._plan()

    def _plan(self) -> None:
        if self._timer is None and self._retention.follows_consumers:
            self._timer = self._stream.clock.callLater(_RETRY, self._begin)

    def _begin(self) -> None:
        self._timer = None
        self._stream.work.run(self._remove_acknowledged)

    def _remove_acknowledged(self) -> Steps[None]:
        """Remove delivered messages that need no acknowledgement any more, in steps."""
        store, progress = self._stream.store, self._progress
        seq = store.first_seq
        if self._stream.config.retention == WORK_QUEUE:
            # skipped messages wait for another consumer
            seq = max(seq, progress.skipped + 1)
        while 0 < seq < progress.next_seq and not self._stream.closed:
            found, seq = store.search(self._selected(), seq, _TOGETHER)
            for each in found:
                if each < progress.next_seq and not progress.count(each):
                    self._retention.acknowledged(each)
            yield

    def close(self) -> None:
        """Cancel the timer."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
