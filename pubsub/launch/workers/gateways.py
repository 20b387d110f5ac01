"""The gateways of all workers of a server, which are connections of the first one.

The other clusters see one server. Each other worker sends its messages through the first one, but
chooses their receivers itself, as a server with gateways of its own does::

                other worker                           first worker
    client ──▶ router ──▶ RelayedGateway ──messages──▶ GatewayRelay ──▶ GatewayProtocol ──▶ cluster
                               ▲                            │                 │
                               └──────────interest──────────┴─────────────────┘

So queue groups prefer members in this cluster, wherever they are connected, and the reply subjects
of new subscriptions are mapped (``_GR_.…``). Messages in the other direction reach the workers on
the routes between them, like those of other members of the cluster.

Everything is sent through the account of the workers, in order with the interest on the routes.
So when another cluster answers a request, the first worker knows the subscription for the answer.
The reply subject of these messages has the numbers that describe the payload.
"""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import LogLevel

from pubsub.cluster.gateways.info_lines import ALL_SUBS_START
from pubsub.cluster.gateways.remote_interest import RemoteInterest
from pubsub.cluster.round_trips import SIGNAL
from pubsub.connection.backpressure import READS, FullSignals, RemoteQueues
from pubsub.connection.read_window import READS_SIZE
from pubsub.errors import SlowConsumer
from pubsub.interfaces import GLOBAL_ACCOUNT, GatewayNames, PeerKind, ServerPeer
from pubsub.parts.standalone import NoGateways
from pubsub.router.internal import InternalClient
from pubsub.wire.server_lines import GatewayInfo

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from twisted.internet.interfaces import IReactorTime

    from pubsub.cluster.gateways.protocol import GatewayProtocol
    from pubsub.cluster.gateways.table import GatewayTable
    from pubsub.interfaces import IInternalClient, InternalMessage, IRouter

__all__ = ["GatewayRelay", "RelayedGateway", "RelayedGateways"]

#: From the other workers: messages for a gateway, and requests for the state of all gateways.
_MESSAGES, _JOIN = b"gateways.messages", b"gateways.join"
#: From the first worker, which has started: the others have to request the state again.
_STARTED = b"gateways.started"
#: Bytes of interest in one message.
_PIECE = 64 * 1024


class GatewayRelay:
    """Shares the gateways of the first worker with the other ones.

    :param client: of the server itself, in the account of the workers.
    """

    def __init__(self, table: GatewayTable, client: IInternalClient, clock: IReactorTime) -> None:
        self._table = table
        self._client = client
        self._clock = clock
        #: the subjects for the other workers
        self._workers: dict[bytes, None] = {}
        #: lines about the interest of other clusters that were not sent yet, by connection id
        self._lines: dict[int, list[bytes]] = {}
        #: beginnings of messages, by worker and connection id
        self._incomplete: dict[tuple[bytes, int], list[bytes]] = {}
        #: by connection id: tells the other workers when that gateway is full
        self._signals: dict[int, FullSignals] = {}
        context = table.context
        self._reordered = context.reordered
        context.reordered, context.announced = self._order_changed, self._interest_changed
        client.subscribe(_MESSAGES, self._messages_received)
        client.subscribe(_JOIN, self._joined)

    def start(self) -> None:
        """Let the workers of an earlier process with this number request the state."""
        self._client.publish(_STARTED, b"")

    # to the other workers

    def _joined(self, message: InternalMessage) -> None:
        """Send the state to a new worker."""
        self._send_lines()
        subject = message.payload
        self._workers[subject] = None
        self._publish([subject], self._state(new=True))
        for gateway in self._table.nearest():
            for piece in _pieces(gateway.interest.lines(gateway.name)):
                self._publish([subject], piece, b"%d" % gateway.cid)

    def _state(self, *, new: bool = False) -> bytes:
        gateways = [_describe(gateway) for gateway in self._table.nearest()]
        names = [name.decode() for name in self._table.names]
        return json.dumps({"new": new, "names": names, "gateways": gateways}).encode()

    def _order_changed(self) -> None:
        """Announce new, closed and reordered gateways."""
        self._reordered()
        self._signals = {cid: it for cid, it in self._signals.items() if cid in self._table.open}
        self._send_lines()
        self._publish(list(self._workers), self._state())

    def _interest_changed(self, cid: int, line: bytes) -> None:
        """Forward a line of another cluster at the end of this turn."""
        if not self._workers:
            return
        if not self._lines:
            self._clock.callLater(0, self._send_lines)
        self._lines.setdefault(cid, []).append(line)

    def _send_lines(self) -> None:
        lines, self._lines = self._lines, {}
        for cid, waiting in lines.items():
            for piece in _pieces(waiting):
                self._publish(list(self._workers), piece, b"%d" % cid)

    def _publish(self, workers: Iterable[bytes], payload: bytes, reply: bytes = b"") -> None:
        for worker in workers:
            if not self._client.publish(worker, payload, reply):
                # it has ended
                self._workers.pop(worker, None)

    # from the other workers

    def _messages_received(self, message: InternalMessage) -> None:
        """Send the messages of another worker."""
        worker, *numbers = message.reply.split(b".")
        cid, messages, size, reads, rest = map(int, numbers)
        parts = self._incomplete.pop((worker, cid), [])
        parts.append(message.payload)
        gateway = self._table.open.get(cid)
        if gateway is None or gateway.link is None:
            return
        if rest:
            # Messages of another worker must not get between these parts.
            self._incomplete[worker, cid] = parts
            return
        router = self._table.context.router
        router.relay(gateway.link, b"".join(parts), messages, size)
        pending = gateway.link.pending_bytes
        if pending > router.settings.most_pending(PeerKind.GATEWAY):
            gateway.fault(SlowConsumer(f"{pending} bytes are pending"))
            return
        if cid not in self._signals:
            deadlines = self._table.context.deadlines
            self._signals[cid] = FullSignals(deadlines, partial(self._signal, cid))
        queues = [(gateway.output(), b">"), *((gateway.count_reads(), READS) for _ in range(reads))]
        for queue, pattern in queues:
            if self._signals[cid].add(queue.fill, "", pattern):
                self._table.context.overloads.slowed(queue, "")

    def _signal(self, cid: int, text: bytes) -> None:
        self._interest_changed(cid, b"RS- $G %b %b\r\n" % (SIGNAL, text))


def _describe(gateway: GatewayProtocol) -> dict[str, Any]:
    """The description for :class:`RelayedGateway`."""
    assert gateway.link is not None
    peer = gateway.link.peer
    return {
        "cid": gateway.cid,
        "name": gateway.name,
        "server": gateway.remote_name,
        "interest_only": gateway.interest.interest_only,
        "headers": peer.headers,
        "tracing": peer.tracing,
        "hash": peer.hash.decode(),
        "old_hash": peer.old_hash.decode(),
        "old_replies": peer.old_replies,
    }


def _pieces(lines: Iterable[bytes]) -> Iterator[bytes]:
    """Join lines to pieces of limited size."""
    piece: list[bytes] = []
    size = 0
    for line in lines:
        piece.append(line)
        size += len(line)
        if size >= _PIECE:
            yield b"".join(piece)
            piece, size = [], 0
    if piece:
        yield b"".join(piece)


class RelayedGateway(InternalClient):
    """A gateway of the first worker, as another one sees it.

    :param worker: identifies this worker.
    :param client: of the server itself, in the account of the workers.
    :param description: see :func:`_describe`.
    """

    _kind = PeerKind.GATEWAY

    def __init__(
        self,
        router: IRouter,
        clock: IReactorTime,
        worker: bytes,
        client: IInternalClient,
        description: Mapping[str, Any],
    ) -> None:
        cid = description["cid"]
        super().__init__(router, GLOBAL_ACCOUNT, clock, cid)
        self.name: str = description["name"]
        self._server: str = description["server"]
        self._label = b"%b.%d" % (worker, cid)
        self._client = client
        #: the messages, and the bytes of their payloads, that were counted
        self._counted = 0, 0
        #: the calls of :meth:`reads_sent` that the first worker has yet to learn of
        self._reads = 0
        self._full = RemoteQueues(clock.seconds, lambda: f"the gateway to {self._server!r}")
        self.interest = RemoteInterest(self, router.accounts)
        self.interest.interest_only = description["interest_only"]
        self.link.peer = ServerPeer(
            headers=description["headers"],
            tracing=description["tracing"],
            hash=description["hash"].encode(),
            old_hash=description["old_hash"].encode(),
            old_replies=description["old_replies"],
            presumed=None if description["interest_only"] else self.interest.presumed,
        )

    def log(self, level: LogLevel, text: str) -> None:
        """Do nothing: the first worker logs the same."""

    # calls from the router (ILinkHandler)

    def peer_name(self) -> str:
        """The name of the other server in message traces."""
        return self._server

    def interest_received(self, verb: bytes, argument: bytes) -> None:
        """Process a change of the other cluster's interest, or a signal."""
        if not argument.startswith(b"$G %b " % SIGNAL):
            self.interest.received(verb, argument)
        elif self._full.received(argument.split()[-1]):
            self._full.request_reports(self.link)

    def queue_grew(
        self, publisher: object, size: int, account: str, pattern: bytes, subject: bytes
    ) -> None:
        """Slow down a publisher if the gateway, or a queue behind it, is full."""
        self._full.report(publisher, size, account, subject)

    def reads_sent(self, publisher: object, account: str) -> None:
        """Slow down a sender of pulls or direct gets, if too many wait on the gateway."""
        self._reads += 1
        self._full.report(publisher, READS_SIZE, account, READS)

    def info_received(self, argument: bytes) -> None:
        """Process INFO before or after all interest of an account."""
        info = GatewayInfo.parse(argument)
        if info.command == ALL_SUBS_START:
            self.interest.all_subs_started(info)
        else:
            self.interest.all_subs_completed(info)

    def transmit(self, data: bytes) -> None:
        """Send output to the first worker."""
        counters, (messages, size) = self.link.counters(), self._counted
        rest, numbers = counters.pending_bytes, (0, 0, 0)
        if not rest:
            self._counted = counters.out_msgs, counters.out_bytes
            numbers = counters.out_msgs - messages, counters.out_bytes - size, self._reads
            self._reads = 0
        self._client.publish(_MESSAGES, data, b"%b.%d.%d.%d.%d" % (self._label, *numbers, rest))


class RelayedGateways(NoGateways):
    """The gateways of a worker without connections to other clusters.

    :param worker: identifies this worker.
    :param client: of the server itself, in the account of the workers.
    :param reordered: called when the order of clusters by distance has changed.
    """

    def __init__(
        self,
        router: IRouter,
        clock: IReactorTime,
        worker: bytes,
        client: IInternalClient,
        reordered: Callable[[], object],
    ) -> None:
        self._router = router
        self._clock = clock
        self._worker = worker
        self._client = client
        self._reordered = reordered
        self._gateways: dict[int, RelayedGateway] = {}
        self._subject = b"gateways.to." + worker
        client.subscribe(self._subject, self._received)
        client.subscribe(_STARTED, lambda message: self.start())

    def start(self) -> None:
        """Request the state of all gateways."""
        self._client.publish(_JOIN, self._subject)

    def nearest(self) -> list[str]:
        """The names of the other clusters, the nearest first."""
        return [gateway.name for gateway in self._gateways.values()]

    def _received(self, message: InternalMessage) -> None:
        """Process the state of all gateways, or a change of the interest in one cluster."""
        if not message.reply:
            self._use(**json.loads(message.payload))
        elif gateway := self._gateways.get(int(message.reply)):
            gateway.link.feed(message.payload)

    def _use(self, new: bool, names: list[str], gateways: list[dict[str, Any]]) -> None:
        """Use these gateways, the nearest first.

        :param new: all of their interest follows.
        """
        before = {} if new else dict(self._gateways)
        gone = [each for cid, each in self._gateways.items() if cid not in before]
        self._gateways = {}
        for description in gateways:
            known = before.pop(description["cid"], None)
            self._gateways[description["cid"]] = known or RelayedGateway(
                self._router, self._clock, self._worker, self._client, description
            )
        links = [gateway.link for gateway in self._gateways.values()]
        self._router.use_gateways(GatewayNames(*map(str.encode, names)), links)
        for gateway in (*gone, *before.values()):
            gateway.close()
        self._reordered()
