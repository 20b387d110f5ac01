"""Delays deliveries of messages that are in a distant archive, or cannot be read at present."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.streams.fetching import fetch

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.store_interfaces import IStreamStore, StoreFailed

__all__ = ["DistantMessages", "is_unavailable"]

#: Seconds until the next attempt if a message cannot be read.
_AGAIN = 1.0


def is_unavailable(store: IStreamStore, seq: int) -> bool:
    """Whether a message that the store has failed to load still exists, instead of being lost."""
    return bool(store.subject_of(seq)) and seq not in store.lost


class DistantMessages:
    """Fetches the messages of one consumer.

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
