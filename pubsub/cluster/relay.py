"""Round trips and markers that go beyond the next server: through hubs and other clusters.

Theory of operation. The two copies of a message for two servers part at some server *upstream* of
them. A request travels there against the direction of messages, and so behind all interest:

==================  ========================================
a request from      goes on to
==================  ========================================
a leaf node         routes, inbound gateways and hubs
a route             inbound gateways
another cluster     no other server
==================  ========================================

Its answer returns behind all earlier messages. A request can also make each server write a marker
(see :mod:`pubsub.cluster.routes.markers`), which travels downstream like a message. A server in
between merges the messages of several senders, whose markers pass it at different times. So it
names the *path* of each marker and each run of messages: the ids of the connections that they have
taken so far. The path of its own is empty.

=============================  ====================================================================
signal                         meaning
=============================  ====================================================================
``flush,NUMBER,HOPS,TOKEN``    make a round trip; with a token, send paths and its markers for a
                               minute
``mark,NUMBER,HOPS,TOKEN``     the same, and write the marker first
``path,PATH``                  of the messages that follow. It also confirms a request at once
``marker,PATH,SERVER,TOKEN``   the marker of a server
``done,NUMBER,FLAGS``          the answer to a request
=============================  ====================================================================

:mod:`pubsub.cluster.fences` has further ones. A signal ends the interest of a queue group in an
invalid subject. No client can cause such a line, and a server that does not know it ignores it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from weakref import WeakSet

from twisted.internet.defer import ensureDeferred
from twisted.internet.task import deferLater

from pubsub.cluster.fences import HOPS
from pubsub.interfaces import PeerKind
from pubsub.steps import wait_until

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.cluster.deliveries import InterruptedDeliveries
    from pubsub.cluster.round_trips import SynchronizedConnection
    from pubsub.connection.deadlines import Deadlines

__all__ = ["Flushed", "MarkerRelay"]

#: Seconds to wait for a silent server, and how many times as long for one whose answer is behind
#: its other messages, or depends on further servers.
_SILENCE, _ROUNDS = 2.0, 10
#: Seconds for a server that passes on no request to reach those behind it.
_ONWARD: Final = 0.1
#: Seconds for which a token is kept: the longest handover.
_LIFETIME: Final = 60.0
#: What a leaf node may have at a time: requests in flight, and the tokens of all its streams.
_REQUESTS, _TOKENS = 1 << 10, 1 << 14
#: All fields are bounded, as they are stored and passed on.
_VALID: Final = re.compile(
    rb"(flush|mark),\d{1,18},\d,\w{0,32}|path,[\d.]{0,99}|marker,[\d.]{0,99},\w{1,12},\w{1,32}"
    rb"|done,\d{1,18},[01]{2}|fence,\d{1,18},\d|(fencing|fenced|late),\d{1,18}"
)


class Flushed(NamedTuple):
    """The result of a round trip."""

    #: all servers have answered in time
    is_answered: bool = False
    #: all upstream servers can write markers
    has_markers: bool = False


@dataclass
class _Token:
    """The connections that get the markers of one handover."""

    receivers: dict[SynchronizedConnection, None] = field(default_factory=dict)
    is_marked: bool = False


class MarkerRelay:
    """Sends, answers and passes on the signals of one server.

    :param sources: returns its routes, inbound gateways and connections to hubs.
    :ivar watchers: by token; called with the connection, the path and the server of each marker.
        The connection of this server's own is ``None``.
    :ivar fences: those of JetStream; see :class:`~pubsub.jetstream.interfaces.HubFence`.
    """

    def __init__(
        self,
        sources: Callable[[], Iterable[SynchronizedConnection]],
        server_id: str,
        clock: IReactorTime,
        deadlines: Deadlines,
        deliveries: InterruptedDeliveries,
        *,
        has_workers: bool,
    ) -> None:
        self.sources, self.deliveries = sources, deliveries
        self.watchers: dict[bytes, Callable[[Any, bytes, bytes], object]] = {}
        self.fences: WeakSet[Any] = WeakSet()
        self._clock, self._deadlines = clock, deadlines
        self._id, self._has_workers = server_id[-12:].encode(), has_workers
        self._numbers = count(1)
        self._tokens: dict[bytes, _Token] = {}
        #: the connections that get paths, with the number of their tokens
        self._receivers: dict[SynchronizedConnection, int] = {}
        #: by the number of a request in flight
        self._answers: dict[bytes, dict[SynchronizedConnection, Flushed]] = {}

    def hub_linked(self, hub: SynchronizedConnection) -> None:
        """Offer all fences one request on a new connection."""

        def changed() -> None:
            for call in calls:
                call()

        if self.fences:
            request = hub.fence(changed, is_far=True)
            calls = [call for each in self.fences if (call := each.extend(hub, request))]

    # round trips

    async def flush(
        self,
        upstream: Sequence[SynchronizedConnection],
        near: Sequence[SynchronizedConnection] = (),
        token: bytes = b"",
        *,
        marks: bool = False,
        hops: int = HOPS,
    ) -> Flushed:
        """Make a round trip to some servers and all upstream of them, and to ``near`` ones."""
        if marks:
            self._mark(token)
        number = b"%d" % next(self._numbers)
        answers = self._answers[number] = {}
        requested = [each for each in upstream if not each.is_overdue]
        for each in requested:
            each.signal(b"%b,%b,%d,%b" % (b"mark" if marks else b"flush", number, hops, token))
        is_answered = await self._ping([*near, *upstream])
        if not all(each.knows_signals for each in upstream):
            await deferLater(self._clock, _ONWARD)
            is_answered = await self._ping([*near, *upstream])
        requested = [each for each in requested if each.knows_signals and not each.is_overdue]
        is_answered &= await wait_until(
            self._clock,
            lambda: all(each in answers or each.closed_state for each in requested),
            _SILENCE * _ROUNDS,
        )
        del self._answers[number]
        for each in requested:
            each.has_silent_source = not answers.get(each, Flushed()).is_answered
        return Flushed(
            is_answered and all(each.is_answered for each in answers.values()),
            all(answers.get(each, Flushed()).has_markers for each in upstream)
            and not (self._has_workers and self._spans_clusters(token)),
        )

    def _spans_clusters(self, token: bytes) -> bool:
        """Whether one copy of a message takes a gateway, and one does not take that gateway. Each
        worker then makes the copies itself, in no order with the markers of this process."""
        receivers = self._tokens.get(token, _Token()).receivers
        has_gateway = any(each.kind.peer == PeerKind.GATEWAY for each in receivers)
        return has_gateway and len(receivers) + (token in self.watchers) > 1

    async def _ping(self, connections: Sequence[SynchronizedConnection]) -> bool:
        pongs = {each: each.synchronize() for each in connections if not each.is_overdue}

        def pending() -> list[SynchronizedConnection]:
            return [each for each, pong in pongs.items() if not (pong.called or each.closed_state)]

        def received(each: SynchronizedConnection) -> int:
            return each.link.counters().in_msgs if each.link is not None else 0

        for _ in range(_ROUNDS):
            before = {each: received(each) for each in pending()}
            if await wait_until(self._clock, lambda: not pending(), _SILENCE):
                return len(pongs) == len(connections)
            if all(received(each) == before[each] for each in pending()):
                break
        for each in pending():
            each.overdue = pongs[each]
        return False

    # signals

    def received(self, connection: SynchronizedConnection, signal: bytes) -> None:
        """Handle a signal. An unknown one may be that of a later release."""
        match signal.split(b",") if _VALID.fullmatch(signal) else ():
            case b"flush" | b"mark" as verb, number, hops, token:
                marks = verb == b"mark"
                ensureDeferred(self._answer(connection, number, int(hops), token, marks=marks))
            case b"path", path if connection.is_source:
                connection.knows_signals, connection.path = True, path
                for each in self._receivers:
                    if connection.feeds(each):
                        each.renew_sender_reports()
            case b"fence", number, hops:
                sources = [each for each in self.sources() if each.feeds(connection)]
                connection.received_fences.add(int(number), sources, min(int(hops), HOPS))
            case b"fencing" | b"fenced" | b"late" as verb, number:
                connection.sent_fences.received(verb, int(number))
            case b"marker", path, server, token if connection.is_source:
                self._pass_on(connection, path, server, token)
            case b"done", number, flags if connection.is_source and number in self._answers:
                self._answers[number][connection] = Flushed(flags[:1] == b"1", flags[1:] == b"1")

    async def _answer(
        self,
        requester: SynchronizedConnection,
        number: bytes,
        hops: int,
        token: bytes,
        *,
        marks: bool,
    ) -> None:
        requester.signal(b"path," + requester.sent_path)
        result = Flushed()
        is_limited = requester.kind.peer == PeerKind.LEAF
        if not hops:
            result = Flushed(is_answered=True)
        elif not is_limited or requester.requests < _REQUESTS:
            if requester.link is None or (
                is_limited and self._receivers.get(requester, 0) >= _TOKENS
            ):
                token = b""
            if token:
                self._add_receiver(requester, token)
            upstream = [each for each in self.sources() if each.feeds(requester)]
            requester.requests += 1
            result = await self.flush(upstream, (), token, marks=marks, hops=min(hops, HOPS) - 1)
            requester.requests -= 1
        requester.signal(b"done,%b,%d%d" % (number, result[0], result.has_markers and bool(token)))

    # markers

    def _add_receiver(self, connection: SynchronizedConnection, token: bytes) -> None:
        if token not in self._tokens:
            self._tokens[token] = _Token()
            self._deadlines.add(_LIFETIME, self._forget, token)
        if connection not in (receivers := self._tokens[token].receivers):
            receivers[connection] = None
            self._receivers[connection] = self._receivers.get(connection, 0) + 1
            connection.gets_paths = True
            connection.renew_sender_reports()

    def _forget(self, token: bytes) -> None:
        for each in self._tokens.pop(token).receivers:
            self._receivers[each] -= 1
            if not self._receivers[each]:
                del self._receivers[each]
                each.gets_paths = False
                each.renew_sender_reports()

    def _mark(self, token: bytes) -> None:
        if token in self._tokens and not self._tokens[token].is_marked:
            self._tokens[token].is_marked = True
            self.deliveries.complete()
            self._pass_on(None, b"", self._id, token)

    def _pass_on(
        self, source: SynchronizedConnection | None, path: bytes, server: bytes, token: bytes
    ) -> None:
        if token in self.watchers:
            self.watchers[token](source, path, server)
        onward = b"" if source is None else source.path_through(path)
        for each in self._tokens.get(token, _Token()).receivers:
            if source is None or (source.feeds(each) and path.count(b".") < HOPS):
                each.signal(b"marker,%b,%b,%b" % (onward, server, token))
