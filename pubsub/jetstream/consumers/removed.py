"""Keeps a consumer and its stream in agreement when the disk refuses or forgets changes.

A consumer forgets a message when the stream removes it, and a stream with the retention
``workqueue`` or ``interest`` removes a message when it was acknowledged. If the disk refuses the
removal, the message exists again. Then the consumer delivers it again if its acknowledgement was
due, and returns to it if it has skipped it (:class:`~pubsub.jetstream.consumers.cursor.Gaps`);
otherwise the message is removed later.

If bytes on the disk were damaged, acknowledgements or deliveries may be missing. Then the consumer
delivers all messages again that it may have to.

The stream notifies a consumer only of messages that its filters select. So a consumer that has
unacknowledged messages from earlier filters asks for all notifications until these are gone.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from pubsub.jetstream.streams.config import WORK_QUEUE
from pubsub.steps import Collected

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.progress import Dropped, Progress
    from pubsub.jetstream.filters import SubjectFilter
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
    :param wake: called when the consumer has more messages to deliver.
    """

    def __init__(
        self,
        reader: Consumer,
        progress: Progress,
        stream: StreamContext,
        retention: Retention,
        wake: Callable[[], object],
    ) -> None:
        #: ``None`` after :meth:`close`, so that the consumer is freed at once
        self._reader: Consumer | None = reader
        self._progress = progress
        self._stream = stream
        self._retention = retention
        self._selected: SubjectFilter | None = None
        self._wake = wake
        #: what lost commits had removed
        self._again: list[Dropped] = []
        self._timer: IDelayedCall | None = None
        #: the number of searches for acknowledged messages that have not ended
        self._searches = 0
        #: up to this sequence, the progress may have messages that the filters do not select
        self._foreign = 0
        if progress.damaged:
            stream.work.run(self._deliver_again)

    def resume(self) -> None:
        """The consumer was stored. The server may have stopped before it removed acknowledged
        messages."""
        if self._stream.store.first_seq < self._progress.next_seq:
            self._plan()

    def begin(self, selected: SubjectFilter | None) -> None:
        """The same as :meth:`select` for the filters with which the stream got the consumer."""
        self._selected = selected
        if self._progress.pending or self._progress.counts:
            self.select(selected)

    def select(self, selected: SubjectFilter | None) -> None:
        """The consumer has other filters. If it has unacknowledged messages,
        :meth:`drop_missing` has to follow."""
        progress, self._selected = self._progress, selected
        is_doubtful = (progress.pending or progress.counts) and self._selected is not None
        self._set_foreign(progress.next_seq - 1 if is_doubtful else 0)

    def _set_foreign(self, seq: int) -> None:
        self._foreign = seq
        if self._reader is not None:
            self._stream.select(self._reader, () if seq else self._reader.config.filters)

    def _check_foreign(self) -> None:
        progress = self._progress
        if not any(
            0 < each.first() <= self._foreign for each in (progress.pending, progress.counts)
        ):
            self._set_foreign(0)

    def _last_foreign(self, seqs: Iterable[int]) -> int:
        """The last one of some existing messages that the filters do not select; 0 for none."""
        selected, subject_of = self._selected, self._stream.store.subject_of
        if selected is None:
            return 0
        return max((seq for seq in seqs if not selected.matches(subject_of(seq))), default=0)

    @property
    def first_kept(self) -> int:
        """The stream keeps no message below this sequence because of the consumer."""
        if self._searches:
            return 0
        after = self._progress.floor[1] + 1
        return min(self._progress.counts.first() or after, after)

    def _deliver_again(self) -> Steps[None]:
        """Deliver the messages again that the consumer may not have acknowledged, in steps."""
        yield
        store, progress = self._stream.store, self._progress
        seq, again = progress.floor[1] + 1, Collected[int]()
        while 0 < seq < progress.next_seq:
            found, seq = store.search(self._selected, seq, _TOGETHER)
            again += [each for each in found if each < progress.next_seq]
            yield
        progress.doubt((seq for seq in again if not progress.count(seq)), self._stream.now())
        self._stream.commits.changed()
        self._wake()

    def update(self, cursor: Cursor) -> None:
        """Read the removals that the stream has not passed to the consumer and its cursor yet."""
        if (notices := self._stream.notices).backlog and self._reader is not None:
            cursor.update()
            notices.update_reader(self._reader)
        if self._foreign:
            self._check_foreign()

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
        store, known = self._stream.store, self._progress.known()
        foreign, begun = 0, self._stream.commits.begun
        while part := {*islice(known, _TOGETHER)}:
            first, last = store.first_seq, store.last_seq
            is_whole = store.messages > last - first and first <= min(part) <= max(part) <= last
            missing = set() if is_whole else {seq for seq in part if not store.subject_of(seq)}
            self.drop(sorted(missing))
            # this removes their deadlines
            self._progress.next_deadline()
            if self._foreign and self._reader is not None and self._reader.config.owner:
                self._drop_unselected(part - missing)
            elif self._foreign:
                foreign = max(foreign, self._last_foreign(part - missing))
            yield
        if self._foreign and not self._stream.commits.failure_since(begun):
            self._set_foreign(foreign)

    def _drop_unselected(self, seqs: Iterable[int]) -> None:
        """Only the filters of an own consumer are compared with its user's grants, so it must not
        deliver other messages again."""
        if self._progress.drop(sorted(seq for seq in seqs if self._last_foreign([seq]))):
            self._stream.commits.changed()

    def reverted(self, position: int) -> None:
        """The store has lost changes: removed messages may exist again.

        :param position: the sequence of the cursor, which may have returned to such a message.
        """
        again, self._again = self._again, []
        progress, subject_of = self._progress, self._stream.store.subject_of
        back = [each for each in again if each.seq < position and subject_of(each.seq)]
        if self._reader is not None and self._reader.config.owner:
            back = [each for each in back if not self._last_foreign([each.seq])]
        has_returned = position < progress.next_seq
        if has_returned:
            progress.rewind(position)
        if back or has_returned or not progress.is_kept:
            progress.remember(back)
        if (foreign := self._last_foreign(each.seq for each in back)) > self._foreign:
            self._set_foreign(foreign)
        self._plan()

    def _plan(self) -> None:
        if self._timer is None and self._retention.follows_consumers:
            self._searches += 1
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
            found, seq = store.search(self._selected, seq, _TOGETHER)
            if self._reader is not None and (keys := self._reader.sender.keys) is not None:
                # a whole backlog may wait in lines, and requests wait for these steps
                found = keys.outside_lines(found)
            for each in found:
                if each < progress.next_seq and not progress.count(each):
                    self._retention.acknowledged(each)
            yield
        self._searches -= 1

    def close(self) -> None:
        """Cancel the timer, and leave the consumer."""
        self._reader = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
