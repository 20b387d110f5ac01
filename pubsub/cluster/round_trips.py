"""Tells when another server has processed all that this one has sent, or is still at it."""

from __future__ import annotations

from collections import deque
from functools import cached_property

from twisted.internet.defer import Deferred

from pubsub.connection.base import Connection
from pubsub.connection.keepalive import NEVER
from pubsub.transport.tcp import input_silence, output_moves

__all__ = ["SynchronizedConnection"]


class SynchronizedConnection(Connection):
    """A connection that matches each PONG with its PING."""

    #: ``ping_sent`` at the last call of :meth:`_count_keepalive`
    _counted = NEVER

    @cached_property
    def unanswered(self) -> deque[Deferred[None]]:
        """One for each PING since :meth:`synchronize` that has no PONG yet."""
        return deque()

    def synchronize(self) -> Deferred[None]:
        """Return a Deferred that fires when the other server has processed everything that was sent
        so far. It never does if the connection ends before."""
        self._count_keepalive()
        if not self.unanswered:
            self.unanswered.extend(Deferred() for _ in range(self.pings_out))
        self.unanswered.append(Deferred())
        self.send(b"PING\r\n")
        return self.unanswered[-1]

    def is_transferring(self, seconds: float) -> bool:
        """Whether data has moved within some seconds, behind which a PING or PONG may wait."""
        silence = input_silence(self.transport)
        if silence is not None and silence < seconds:
            return True
        is_blocked = self.link is not None and bool(self.link.blocked_since)
        return is_blocked and output_moves(self.transport, seconds)

    def blocked_too_long(self, limit: float) -> None:
        """Keep a narrow link, on which the buffers below this connection take long to drain."""
        if not output_moves(self.transport, limit):
            super().blocked_too_long(limit)

    def _count_keepalive(self) -> None:
        """Keep the answer to a keepalive from passing for that to a later PING."""
        if self.unanswered and self.ping_sent != self._counted:
            self.unanswered.append(Deferred())
        self._counted = self.ping_sent

    def pong_received(self) -> None:
        """Process the answer to the earliest PING."""
        self._count_keepalive()
        super().pong_received()
        if self.unanswered:
            self.unanswered.popleft().callback(None)
