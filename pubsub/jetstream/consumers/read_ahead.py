"""Reads messages before they are durable, for a consumer whose messages keep being replaced.

A stream removes the old value of a key as soon as it stores the new one, but a consumer may deliver
the new one only when it is durable. With two busy writers, each value is gone again by then, and a
watcher would never get the key. So a consumer that has lost an undelivered message in this way
reads the latest messages at once, and delivers them when their commit has ended, even if they were
replaced in the meantime. The client sees the stream as it was when they were read.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pubsub.jetstream.streams.fetching import NotCached, load_now
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.store_interfaces import StoredMessage

__all__ = ["ReadAhead"]

#: The most messages, and about the most bytes, that one consumer keeps during a commit. They are
#: delivered at once, which takes a few milliseconds.
_MOST, _LARGEST = 128, 256 * 1024


class ReadAhead:
    """The messages that one consumer has read, and that are not durable yet.

    :param deliver: called at the end of the commit with the messages, none if they were lost, and
        with the number that the consumer had left to deliver, including them. It must not keep
        them: after this call, a client may get the confirmation that one was deleted.
    :ivar is_waiting: whether there are such messages. No later one may be delivered before them.
    """

    __slots__ = ("_deliver", "_messages", "_stream", "is_waiting")

    def __init__(
        self, stream: StreamContext, deliver: Callable[[Sequence[StoredMessage], int], object]
    ) -> None:
        self._stream = stream
        self._deliver = deliver
        self._messages: list[StoredMessage] = []
        self.is_waiting = False

    def begin(self, cursor: Cursor) -> None:
        """Read the next messages of a cursor that has no durable one left before its horizon."""
        stream = self._stream
        if self.is_waiting or not cursor.left:
            return
        size, left, shared = 0, cursor.left, stream.read_ahead
        # the consumer reports an unreadable message when it gets there
        with suppress(StoreFailed, NotCached):
            for seq in () if stream.commits.idle else cursor.upcoming(_MOST):
                if size > _LARGEST or not (
                    message := shared.get(seq) or load_now(stream.store, seq)
                ):
                    break
                self._messages.append(message)
                shared[seq] = message
                size += len(message.headers) + len(message.payload)
        if self._messages:
            self.is_waiting = True
            stream.commits.after(lambda: self._end(left), self._lost, confirmed=False)

    def discard(self) -> None:
        """Forget the messages, as the consumer has another position, or the store has lost them."""
        if self._messages:
            self._messages = []
            self._stream.read_ahead.clear()

    def _lost(self, failure: StoreFailed) -> None:
        self.discard()
        self._end(0)

    def _end(self, left: int) -> None:
        stream = self._stream
        messages = [each for each in self._messages if each.seq <= stream.visible]
        self.discard()
        self.is_waiting = False
        self._deliver(messages, left)
