"""The inboxes that get no deliveries for now, as a connection on the way to them is congested.

:mod:`pubsub.connection.congestion` describes the requests.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.router.subjects import has_wildcard, matches
from pubsub.values.jetstream import HOLD, HOLD_SECONDS, MOST_HOLDS

if TYPE_CHECKING:
    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["Holds"]

#: The longest request: its inbox has to fit into a control line of the default length.
_LONGEST = 4096
#: The most held subscriptions with a wildcard other than a final ``*``. They are searched.
_MAX_PATTERNS = 4


class Holds:
    """The holds on one consumer.

    :param wake: delivers messages, and sets the timer for :meth:`expire`.
    :ivar inboxes: the number of holds on each subject, which may have wildcards.
    """

    def __init__(
        self, stream: StreamContext, outlet: IInternalClient, wake: Callable[[], object]
    ) -> None:
        self._stream, self._outlet, self._wake = stream, outlet, wake
        self.inboxes: dict[bytes, int] = {}
        #: when the holds expire, by holder and inbox, the earliest first
        self._ends: dict[tuple[bytes, bytes], float] = {}
        #: the inboxes that a look-up cannot find
        self._patterns: set[bytes] = set()
        self._sids: dict[bytes, bytes] = {}
        self._is_waking = False

    def listen(self, prefix: bytes) -> None:
        """Receive the requests for deliveries whose ack subjects have this prefix."""
        if prefix not in self._sids:
            self._sids[prefix] = self._outlet.subscribe(prefix + HOLD, self._requested)

    def __contains__(self, subject: bytes) -> bool:
        return (
            subject in self.inboxes
            or subject.rpartition(b".")[0] + b".*" in self.inboxes
            or any(matches(subject, each) for each in self._patterns)
        )

    def _requested(self, message: InternalMessage) -> None:
        fields = message.payload.split(b" ") if len(message.payload) <= _LONGEST else []
        if len(fields) != 3 or fields[0] not in (b"+", b"-"):
            return
        sign, holder, inbox = fields
        if (holder, inbox) in self._ends:
            self._end(holder, inbox)
        if sign == b"+" and len(self._ends) < MOST_HOLDS:
            self._ends[holder, inbox] = self._stream.clock.seconds() + HOLD_SECONDS
            self.inboxes[inbox] = self.inboxes.get(inbox, 0) + 1
            if has_wildcard(inbox.removesuffix(b".*")) and len(self._patterns) < _MAX_PATTERNS:
                self._patterns.add(inbox)
        if not self._is_waking:
            # the router is in the middle of a delivery
            self._is_waking = True
            self._stream.clock.callLater(0, self._changed)

    def _changed(self) -> None:
        self._is_waking = False
        if self._sids:
            self._stream.account.slices.call(self._wake)

    def _end(self, holder: bytes, inbox: bytes) -> None:
        del self._ends[holder, inbox]
        if others := self.inboxes.pop(inbox) - 1:
            self.inboxes[inbox] = others
        else:
            self._patterns.discard(inbox)

    def deadline(self) -> float | None:
        """When the next hold expires."""
        return next(iter(self._ends.values()), None)

    def expire(self) -> None:
        """End the holds that were not renewed."""
        now = self._stream.clock.seconds()
        while (end := self.deadline()) is not None and end <= now:
            self._end(*next(iter(self._ends)))

    def close(self) -> None:
        """Receive no more requests."""
        while self._sids:
            self._outlet.unsubscribe(self._sids.popitem()[1])
