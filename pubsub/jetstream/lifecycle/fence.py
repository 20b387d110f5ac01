"""Invariant: a leader takes no message that another server has sent before the leader's election.

A stream is a plain subscriber, so a stalled connection can bring it a copy of a message that an
earlier leader has stored. A new leader therefore sends a PING on each server connection, and its
stream drops what precedes the PONG. No earlier leader can commit a message that follows the PONG.
Hubs and the servers with gateways do the same on their own connections, and label what precedes
those answers: see :mod:`pubsub.cluster.fences`.

The only exception is a handover, whose buffer knows exactly what the old leader has taken.

A leader may be elected while a hub is out of reach, so it fences each new connection to that hub
until one has answered. It fences no later one: what waits behind the hub then was sent to this
leader, and is usually the only copy. Nor is a delay behind a nats-server or an earlier release
fenced.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.interfaces import FencedSource, LinkFlush, SourceConnection
    from pubsub.router.internal import MessageSink

__all__ = ["Fence"]

#: Seconds for which dropped messages are collected for one line of the log.
_LOG_INTERVAL = 2.5


class Fence:
    """Contains the connections whose current messages may be older than it.

    Create it before the stream subscribes. Then a message that was sent because of that
    subscription follows the PONG, and a healthy failover loses nothing more.

    :param warn: logs a text about the stream.
    :param dropped: called for each dropped message.
    :param is_far: whether to look behind routes, because other clusters may have had a leader.
    """

    def __init__(
        self,
        clock: IReactorTime,
        links: LinkFlush,
        warn: Callable[[str], object],
        dropped: Callable[[], object],
        *,
        is_far: bool = False,
    ) -> None:
        self._clock, self._warn, self._dropped = clock, warn, dropped
        self._unlogged = 0
        self._sinks: tuple[MessageSink, ...] = ()
        #: the hubs that have answered
        self._hubs: tuple[object, ...] = ()
        self._open: dict[object, FencedSource] = {
            each: each.fence(partial(self._changed, each), is_far=is_far)
            for each in links.sources(is_far=is_far)
        }
        links.relay.fences.add(self)

    def extend(self, hub: SourceConnection, request: FencedSource) -> Callable[[], object] | None:
        """See :class:`~pubsub.jetstream.interfaces.HubFence`."""
        if hub.hub_key in self._hubs:
            return None
        self._open[hub] = request
        self._changed(hub)
        return partial(self._changed, hub)

    def _changed(self, connection: SourceConnection) -> None:
        if connection in self:
            # The router remembers that it has admitted the connection.
            for sink in self._sinks:
                self.protect(sink)
        elif connection in self._open and not self._open[connection].is_open:
            if (key := connection.hub_key) and key not in self._hubs:
                self._hubs += (key,)
            self.lift(connection)

    def __contains__(self, connection: object) -> bool:
        return connection in self._open and self._open[connection].is_late

    def lacks_pong(self, connection: object) -> bool:
        """Whether the server at the other end has not answered."""
        return connection in self._open and not self._open[connection].has_pong

    def is_open(self, connection: object) -> bool:
        """Whether that server, or one behind it, has not answered."""
        return connection in self._open

    @property
    def is_lifted(self) -> bool:
        """Whether each connection has answered or ended, and those behind it."""
        return not self._open

    def lift(self, connection: SourceConnection) -> None:
        """Admit all further messages of a connection."""
        self._open.pop(connection, None)

    def protect(self, sink: MessageSink) -> None:
        """Keep the messages of the fenced connections from a sink."""
        if sink not in self._sinks:
            self._sinks += (sink,)
        if not self.is_lifted:
            sink.filter_senders(partial(self._admits, sink))

    def _admits(self, sink: MessageSink, sender: object) -> bool:
        if sender in self:
            self.count_drop()
            return False
        if self.is_lifted:
            sink.filter_senders(None)
        return True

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
