"""Invariant: a leader takes no message that another server has sent before the leader's election.

A stream is a plain subscriber, so a stalled connection can bring it a copy of a message that an
earlier leader has stored. A new leader therefore sends a PING on each server connection, and its
stream drops what precedes the PONG. No earlier leader can commit a message that follows the PONG.

The only exception is a handover, whose buffer knows exactly what the old leader has taken.

Precondition: the copies part at the other end of the connection. A delay behind a hub or behind a
gateway is not fenced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.interfaces import SourceConnection
    from pubsub.router.internal import MessageSink

__all__ = ["Fence"]

#: Seconds for which dropped messages are collected for one line of the log.
_LOG_INTERVAL = 2.5


class Fence:
    """Contains the connections that have not answered since it was created.

    Create it before the stream subscribes. Then a message that was sent because of that
    subscription follows the PONG, and a healthy failover loses nothing more.

    :param warn: logs a text about the stream.
    :param dropped: called for each dropped message.
    """

    def __init__(
        self,
        clock: IReactorTime,
        connections: Iterable[SourceConnection],
        warn: Callable[[str], object],
        dropped: Callable[[], object],
    ) -> None:
        self._clock, self._warn, self._dropped = clock, warn, dropped
        self._pending: set[SourceConnection] = set()
        self._unlogged = 0
        for each in connections:
            self._pending.add(each)
            each.synchronize().addCallback(lambda _, connection: self.lift(connection), each)

    def __contains__(self, connection: object) -> bool:
        return connection in self._pending

    @property
    def is_lifted(self) -> bool:
        """Whether each connection has answered or ended."""
        self._pending = {each for each in self._pending if each.link is not None}
        return not self._pending

    def lift(self, connection: SourceConnection) -> None:
        """Admit all further messages of a connection."""
        self._pending.discard(connection)

    def protect(self, sink: MessageSink) -> None:
        """Keep the messages of the fenced connections from a sink."""

        def admits(sender: object) -> bool:
            if sender in self:
                self.count_drop()
                return False
            if self.is_lifted:
                sink.filter_senders(None)
            return True

        if not self.is_lifted:
            sink.filter_senders(admits)

    def count_drop(self) -> None:
        """Count a dropped message, and log it soon."""
        if not self._unlogged:
            self._clock.callLater(_LOG_INTERVAL, self._log_drops)
        self._unlogged += 1
        self._dropped()

    def _log_drops(self) -> None:
        count, self._unlogged = self._unlogged, 0
        self._warn(
            f"dropped {count} late message{'s' * (count > 1)} from other servers, which an earlier "
            "leader may have stored. Retry unacknowledged messages with the same Nats-Msg-Id"
        )
