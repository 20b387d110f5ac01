"""``replay_policy: original``: delivers messages at the intervals at which they were stored."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.jetstream.consumers.config import ORIGINAL, ConsumerConfig

if TYPE_CHECKING:
    from pubsub.store_interfaces import IStreamStore

__all__ = ["OriginalPace"]

_SECOND = 1_000_000_000


class OriginalPace:
    """Delays messages that were in the stream when the consumer started.

    :param seconds: returns the time of the reactor's clock.
    :ivar until: the last stream sequence to delay; 0 if there is none.
    """

    def __init__(
        self, config: ConsumerConfig, store: IStreamStore, seconds: Callable[[], float]
    ) -> None:
        self.until = store.last_seq if config.replay_policy == ORIGINAL else 0
        self._store = store
        self._seconds = seconds
        #: the last message: when it was stored, and when it was delivered
        self._last: tuple[int, float] | None = None

    def __bool__(self) -> bool:
        """Whether the next message may have to wait."""
        return self._last is not None

    def delivered(self, time: int) -> None:
        """Record the delivery of a message that was stored at ``time``."""
        if self.until:
            self._last = (time, self._seconds())

    def restart(self) -> None:
        """Deliver the next message at once, as it does not follow the last one."""
        self._last = None

    def delay(self, seq: int) -> float:
        """Seconds until the message ``seq`` may be delivered; 0 stands for no message."""
        if self._last is None or not seq or seq > self.until:
            self._last = None
            return 0.0
        stored, delivered = self._last
        gap = (self._store.time_of(seq) - stored) / _SECOND
        return delivered + gap - self._seconds()
