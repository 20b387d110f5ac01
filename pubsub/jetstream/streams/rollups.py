"""Completes rollups that replace too many messages for one turn of the reactor.

The new message is acknowledged before the old ones are gone. So a record
(``store/server_records.py``) is committed with it, and deleted after the last removal:
a start continues each rollup that has a record, and a rollup whose message was lost has none.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams.removal import remove_selected

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["Rollups"]

#: Seconds after a failed commit until the rollups continue.
_RETRY = 1.0


class Rollups:
    """The incomplete rollups of one stream."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self._timer: IDelayedCall | None = None
        #: whether the store may have records, and whether :meth:`recall` is waiting to begin
        self._used = self._planned = False

    def begin(self, subject: bytes, seq: int) -> None:
        """Remove the messages before a sequence whose subjects match, in steps."""
        OwnRecord.ROLLUP.add(self._stream.store, subject, str(seq))
        self._stream.commits.changed()
        self._used = True
        self._plan()

    def resume(self) -> None:
        """Let :meth:`recall` follow the present work of the stream. Gets wait for it."""
        if OwnRecord.ROLLUP.each(self._stream.store):
            self._plan()

    def _plan(self) -> None:
        if not self._planned:
            self._planned = True
            self._stream.rollups += 1
            self._stream.work.run(self._continue)

    def _continue(self) -> Steps[None]:
        self._planned = False
        try:
            yield from self.recall()
        finally:
            self._stream.rollups -= 1

    def recall(self) -> Steps[None]:
        """Complete the rollups that the store has, in steps."""
        stream = self._stream
        # the commit of a message may be under way
        failed = stream.commits.failed_last
        for number, (subject, record) in OwnRecord.ROLLUP.each(stream.store).items():
            if not number.isdecimal():
                continue
            self._used = True
            # a backup can end before the message
            if int(number) <= stream.store.last_seq:
                for step in remove_selected(stream, SubjectFilter([subject]), int(number)):
                    yield step
                    if stream.closed or stream.commits.failure_since(failed):
                        return
            record.destroy()
            stream.commits.changed()

    def revert(self) -> None:
        """Continue later, as the store has lost changes. At once, that would fail again."""
        if self._used and (self._timer is None or not self._timer.active()):
            self._timer = self._stream.clock.callLater(_RETRY, self._plan)

    def stop(self) -> None:
        """Stop the timer."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
