"""The age of the oldest message that a consumer has not finished."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from pubsub.steps import wait_until
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.steps import Steps

__all__ = ["AgeReader"]

#: Seconds for which one page waits for the times of messages, so that it survives a hanging disk.
_MAX_DISK_WAIT = 1.0


class AgeReader:
    """Reads the ages of unfinished messages for one page."""

    def __init__(self) -> None:
        self._wait_left = _MAX_DISK_WAIT

    def read(self, consumer: Consumer) -> Steps[float | None]:
        """The seconds since the oldest one was stored; ``None`` if that is unknown at present."""
        # This is loaded only with JetStream.
        from pubsub.jetstream.streams.fetching import NotCached, time_now

        stream = consumer.unfinished.stream
        seq = None if stream.closed else consumer.unfinished.oldest()
        if not seq:
            return seq
        for is_last in (False, False, True):
            try:
                time = 0 if stream.closed else time_now(stream.store, seq)
            except NotCached as miss:
                has_arrived = partial(getattr, miss.ready, "called")
            except StoreFailed:
                break
            else:
                return max(stream.now() - time, 0) / 1e9 if time else None
            if is_last or self._wait_left <= 0:
                break
            began = stream.clock.seconds()
            yield wait_until(stream.clock, has_arrived, self._wait_left)
            self._wait_left -= stream.clock.seconds() - began
        return None
