"""Tells when another server has processed all that this one has sent, or is still at it."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Final

from twisted.internet.defer import Deferred
from twisted.internet.protocol import connectionDone

from pubsub.cluster.fences import HOPS, FenceRequest, ReceivedFences, SentFences
from pubsub.connection.backpressure import FULL, READS, FullSignals, RemoteQueues
from pubsub.connection.base import Connection
from pubsub.connection.read_window import READS_SIZE, ReadWindow
from pubsub.health.overloads import Bottleneck
from pubsub.interfaces import PeerKind
from pubsub.transport.tcp import input_silence, is_unreachable, output_moves

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.cluster.relay import MarkerRelay

__all__ = ["SIGNAL", "SynchronizedConnection"]

#: The subject of the lines of :mod:`pubsub.cluster.relay`.
SIGNAL: Final = b"$NRG..RELAY"

#: With the default ``write_deadline``, routes and gateways wait for 30 s, as leaf nodes do.
_OUTAGE_DEADLINES = 3


class SynchronizedConnection(Connection):
    """A connection that matches each PONG with its PING, and carries signals."""

    #: how many of the ``pings_out`` keepalives were added to ``unanswered``
    _counted = 0
    #: the last PING for which a round trip has given up
    overdue: Deferred[None] | None = None
    #: whether the last round trip has given up on a server behind the other one
    has_silent_source = False
    #: whether the other server has confirmed a request, and the number of its own in flight
    knows_signals, requests = False, 0
    #: the path of the messages that arrive now, and of those that are sent
    path = sent_path = b""
    #: whether a handover needs the latter
    gets_paths = False
    #: The least ``rtt`` so far. Longer ones include the load of either server.
    shortest_rtt = 0.0

    @cached_property
    def unanswered(self) -> deque[Deferred[None]]:
        """One for each PING since :meth:`synchronize` that has no PONG yet."""
        return deque()

    def synchronize(self) -> Deferred[None]:
        """Return a Deferred that fires when the other server has processed everything that was sent
        so far. It never does if the connection ends before."""
        self._count_keepalive()
        self.unanswered.append(Deferred())
        self.send(b"PING\r\n")
        return self.unanswered[-1]

    @cached_property
    def sent_fences(self) -> SentFences:
        """The requests of this server to tell late messages from new ones."""
        return SentFences(self)

    @cached_property
    def received_fences(self) -> ReceivedFences:
        """Those of the other server."""
        return ReceivedFences(self)

    def fence(self, changed: Callable[[], object], *, is_far: bool) -> FenceRequest:
        """See :class:`~pubsub.jetstream.interfaces.SourceConnection`."""
        is_relayed = self.kind.peer == PeerKind.LEAF or (is_far and self.leads_to_gateways)
        return self.sent_fences.send(changed, HOPS if is_relayed else 0)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Also end the fences that wait for this connection."""
        super().connectionLost(reason)
        self.sent_fences.close()

    @property
    def hub_key(self) -> object:
        """See :class:`~pubsub.jetstream.interfaces.SourceConnection`."""
        return None

    @property
    def leads_to_gateways(self) -> bool:
        """Whether this is a route in a cluster with gateways."""
        return False

    @property
    def is_overdue(self) -> bool:
        """Whether round trips leave the other server out, until it has answered."""
        return self.overdue is not None and not self.overdue.called

    @property
    def is_source(self) -> bool:
        """Whether the other server can send one message to this server and to its peers. A leaf
        node or a worker sends it only here."""
        link = self.link
        if link is None:
            return False
        return bool(link.peer.spoke if link.kind == PeerKind.LEAF else not link.peer.worker)

    def feeds(self, other: SynchronizedConnection) -> bool:
        """Whether this is a source whose messages can leave on another connection."""
        if self.link is None or other.link is None or not self.is_source:
            return False
        if other.link.kind == PeerKind.LEAF:
            return not other.is_source
        return (self.link.kind, other.link.kind) == (PeerKind.GATEWAY, PeerKind.ROUTE)

    def signal(self, text: bytes) -> None:
        """Send a signal, in order with the messages."""
        if (link := self.link) is not None and self.closed_state is None:
            verb = b"RS-" if link.peer.account else b"RS- $G"
            self.send(
                b"%b %b %b\r\n" % (b"LS-" if link.kind == PeerKind.LEAF else verb, SIGNAL, text)
            )

    def signal_received(self, text: bytes, relay: MarkerRelay | None) -> None:
        """Handle a signal of the other server."""
        if self._remote_queues.received(text):
            self._remote_queues.request_reports(self.link)
        elif relay is not None:
            relay.received(self, text)

    @cached_property
    def _remote_queues(self) -> RemoteQueues:
        return RemoteQueues(self.context.deadlines.clock.seconds, self.describe_peer)

    @cached_property
    def _full_signals(self) -> FullSignals:
        return FullSignals(self.context.deadlines, self.signal)

    def queue_grew(
        self, publisher: object, size: int, account: str, pattern: bytes, subject: bytes
    ) -> None:
        """Also slow down the publisher for the full queues behind the other server."""
        super().queue_grew(publisher, size, account, pattern, subject)
        self._remote_queues.report(publisher, size, account, subject)

    @cached_property
    def read_window(self) -> ReadWindow:
        """The pulls and direct gets that the other server has not read yet."""
        return ReadWindow(
            self.context.deadlines.clock.seconds, self.synchronize, self.is_transferring, self.rtt
        )

    def reads_sent(self, publisher: object, account: str) -> None:
        """Slow down a sender of pulls or direct gets, if too many wait here or further on."""
        if isinstance(publisher, Connection):
            publisher.slow_down(self.count_reads(), READS_SIZE, account, READS)
            self._remote_queues.report(publisher, READS_SIZE, account, READS)

    def count_reads(self) -> Bottleneck:
        """Count a report of pulls and direct gets; return what their client has to wait for."""
        return Bottleneck(self.read_window.add(), self._describe_reads)

    def _describe_reads(self) -> str:
        return f"the pulls and direct gets that wait on {self.describe_peer()}"

    def describe_peer(self) -> str:
        """Also name the other server."""
        return f"{super().describe_peer()} to {self.peer_name()!r}"

    def is_reply_path_full(self) -> bool:
        """Whether answers to the other server's requests should wait, lest they close the link."""
        link = self.link
        return (
            link is not None
            and link.pending_bytes > FULL * self.context.router.settings.max_pending
            and not link.closed
        )

    def slow_down(self, queue: Bottleneck, size: int, account: str, pattern: bytes) -> None:
        """Keep reading, and let the other server pause its publishers."""
        if queue.is_local and not (self.link is not None and self.link.peer.worker):
            return
        # each end of a leaf connection has its own name for the account
        account = "" if self.kind.peer == PeerKind.LEAF else account
        if self._full_signals.add(queue.fill, account, pattern, is_local=queue.is_local):
            self.context.overloads.slowed(queue, self)

    def path_through(self, path: bytes) -> bytes:
        """Extend a path by this connection."""
        return b"%b.%d" % (path, self.cid)

    def renew_sender_reports(self) -> None:
        """Let the router report the sender of the next message, if the other server needs that."""
        is_needed = self.gets_paths or bool(self.received_fences)
        if self.link is not None:
            self.link.report_senders(is_needed)
        if not is_needed:
            self.sender_changed(None)

    def sender_changed(self, sender: object) -> None:
        """Label the next messages; see :meth:`~pubsub.interfaces.ILink.report_senders`."""
        self.received_fences.sender_changed(sender)
        path = b""
        if self.gets_paths and isinstance(sender, SynchronizedConnection) and sender.feeds(self):
            path = sender.path_through(sender.path)
        if path != self.sent_path:
            self.sent_path = path
            self.signal(b"path," + path)

    def is_transferring(self, seconds: float) -> bool:
        """Whether data has moved within some seconds, behind which a PING or PONG may wait."""
        silence = input_silence(self.transport)
        if silence is not None and silence < seconds:
            return True
        is_blocked = self.link is not None and bool(self.link.blocked_since)
        return is_blocked and output_moves(self.transport, seconds)

    def outage_timeout(self) -> float:
        """The seconds for which blocked output may wait while the network delivers nothing."""
        return _OUTAGE_DEADLINES * self.table.write_deadline()

    def blocked_too_long(self, limit: float) -> None:
        """Keep a narrow link, on which the buffers below this connection take long to drain, and
        one in a short network outage."""
        assert self.link is not None, "only a link can be blocked"
        blocked = self.context.monotonic() - self.link.blocked_since
        is_outage = is_unreachable(self.transport) and blocked < self.outage_timeout()
        if not (is_outage or output_moves(self.transport, limit)):
            super().blocked_too_long(limit)

    def _count_keepalive(self) -> None:
        """Keep the answer to a keepalive from passing for that to a later PING."""
        self.unanswered.extend(Deferred() for _ in range(self.pings_out - self._counted))
        self._counted = self.pings_out

    def pong_received(self) -> None:
        """Process the answer to the earliest PING."""
        self._count_keepalive()
        super().pong_received()
        self.shortest_rtt = min(self.shortest_rtt or self.rtt, self.rtt)
        self._counted = self.pings_out
        if self.unanswered:
            self.unanswered.popleft().callback(None)
