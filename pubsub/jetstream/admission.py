"""Admission control: decides when an API request begins, or that it is refused. It does no I/O.

Invariant: a ticket either begins or is refused, once. So a refused request has had no effect.

A few requests are in flight, and the others wait at the server where they entered. Accounts take
turns, and so do the clients of an account. A client's requests for one stream stay in order.

* **Shares.** A stream's first request in flight needs no place. It may take as many places as its
  account has left. So a slow stream takes at most half of them, and never blocks another.
* **Windows.** A request in flight cannot be refused any more, so it must not wait for long. A
  stream's share shrinks while its requests take much longer than its fastest one did.
* **Distance.** A request on the wire is no work for any server, so it takes no place. By Little's
  law, a stream has as many of those as it answers within a round trip. A busy processor also
  makes answers slow, so this applies only if some server is known to be far away.
* **Overload.** Requests are refused only while their account's queue keeps growing: see
  :class:`~pubsub.health.work_queue.Growth`. A client is then overloaded if its own queue has stood
  for ``BURST`` seconds, and still grows or has a request of that age. The account is overloaded if
  a client has had no turn for so long. Requests then wait for at most ``SHORT_WAIT``: the oldest
  are refused, whose clients would give up first.
* **Urgent requests** free resources. They have places of their own, and only a full queue refuses
  them. They overtake their client's requests for other consumers, which cannot depend on them.
* **Reading comes first.** A request in a socket has no age, and cannot be refused. So only a few
  requests begin in a turn while the server is behind with its input.
* **Bounds.** If an account's queue is full, its busiest client loses its newest request.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable
from math import inf
from typing import TYPE_CHECKING, Generic, TypeVar

from pubsub.health.work_queue import BURST, SHORT_WAIT, Growth
from pubsub.jetstream.timeouts import GRACE, TRANSIT
from pubsub.runtime.end_of_turn import EndOfTurnCall

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

__all__ = ["BURST", "SHORT_WAIT", "RequestAdmission", "RequestTicket"]

#: The places that the accounts with a queue divide. Half of them fill a commit round.
_PLACES = 96
#: The requests in flight of one account, however many streams they are for, and its urgent ones.
_MAX_IN_FLIGHT, _MAX_URGENT = 256, 64
#: The seconds that requests may wait in flight, and the smallest window that enforces this.
_MAX_DELAY, _MIN_WINDOW = 2 * TRANSIT, 8
#: The requests of one account that may be on the wire: over 10,000 a second at 150 ms.
_MAX_ON_WIRE = 2048
#: The seconds of a round trip up to which a server is near. A share then allows 4,800 a second.
_NEAR = 0.01
#: A queue grows if it exceeds its earlier peak by this factor, and by ``_PLACES``. That of a client
#: with a fixed window of requests never does.
_GROWTH = 1.1
#: The bytes of all queues. An account may use as many as are still free.
_MAX_QUEUED_BYTES = 64 * 1024 * 1024
#: Requests that begin in one turn of the reactor, and that are refused. Each lot takes a few ms.
_BEGUN_PER_TURN, _REFUSED_PER_TURN = 64, 512
#: Those that begin beside unread input. They take about half as long as the router reads in a turn.
_BEGUN_WHILE_BEHIND = 16


class RequestTicket:
    """What admission control knows of a request.

    :param client: identifies the sender within the account.
    :param size: the bytes that it takes while it waits.
    :param consumer: the only consumer that it concerns, if there is one.
    :ivar arrived: when it was submitted, on the clock.
    :ivar started: when it took its place in flight.
    """

    __slots__ = (
        "account", "arrived", "client", "consumer", "is_reading", "is_urgent", "size", "started",
        "stream",
    )  # fmt: skip

    arrived: float
    started: float

    def __init__(
        self,
        account: str,
        stream: str,
        client: Hashable,
        size: int,
        is_reading: bool,
        is_urgent: bool,
        consumer: str = "",
    ) -> None:
        self.account, self.stream, self.client, self.size = account, stream, client, size
        self.is_reading, self.is_urgent, self.consumer = is_reading, is_urgent, consumer


_T = TypeVar("_T", bound=RequestTicket)


class _ClientQueue(Generic[_T]):
    """The waiting requests of one client. It exists only while there are any."""

    def __init__(self, now: float) -> None:
        #: All of them in their order, and the same by stream.
        self.tickets: OrderedDict[_T, None] = OrderedDict()
        self.lanes: dict[str, deque[_T]] = {}
        #: Their number by stream and consumer.
        self.targets: dict[tuple[str, str], int] = {}
        #: The streams of the lanes that are not blocked, in the order of their turns.
        self.ready: OrderedDict[str, None] = OrderedDict()
        self.since = self.last_turn = now
        #: The greatest length in the first ``BURST`` seconds.
        self.peak = 0
        self.is_overloaded = False

    def precedes(self, ticket: _T) -> bool:
        """Whether an urgent request has to stay behind one of these."""
        stream, targets = ticket.stream, self.targets
        if not ticket.consumer:
            return stream in self.lanes
        return (stream, ticket.consumer) in targets or (stream, "") in targets


class _Window:
    """Limits the requests in flight for a stream, as long as others wait for it or are on the wire.

    :ivar on_wire: those that have no place.
    """

    def __init__(self, is_distant: bool) -> None:
        self.size, self.on_wire = _PLACES, 0
        #: The time that distance or a slow disk explains. Fewer requests would not shorten it.
        self._fastest = inf
        #: The times of the recent ends. One more request may be on the wire for each.
        self.ends: deque[float] = deque(maxlen=_MAX_ON_WIRE if is_distant else 0)

    def adapt(self, now: float, seconds: float, placed: int) -> None:
        """Take account of a request that has ended after this time, and of those with a place."""
        in_flight = placed + self.on_wire
        self._fastest = min(self._fastest, seconds)
        is_late = seconds - self._fastest > _MAX_DELAY
        self.size = max(_MIN_WINDOW, min(self.size - 1, in_flight) if is_late else self.size + 1)
        # With the ends of only one round trip, the rate would take seconds to rise.
        oldest = now - min(2 * self._fastest, _MAX_DELAY)
        self.ends.append(now)
        while self.ends and self.ends[0] <= oldest:
            self.ends.popleft()


class _AccountQueue(Generic[_T]):
    """The requests of one account. It exists while any wait or are in flight."""

    def __init__(self) -> None:
        self.in_flight: dict[_T, None] = {}
        #: Those that need no place.
        self.urgent: dict[_T, None] = {}
        self.on_wire: dict[_T, None] = {}
        #: The number in ``in_flight`` for each stream that has any.
        self.streams: dict[str, int] = {}
        #: The clients that wait, in the order of ``last_turn``.
        self.clients: OrderedDict[Hashable, _ClientQueue[_T]] = OrderedDict()
        #: Each lane is ready, or is blocked by a stream that has a request in flight or is freed.
        self.ready: OrderedDict[_ClientQueue[_T], None] = OrderedDict()
        self.blocked: dict[str, OrderedDict[_ClientQueue[_T], None]] = {}
        self.freed: OrderedDict[str, None] = OrderedDict()
        #: Those of the streams that are blocked, or have requests on the wire.
        self.windows: dict[str, _Window] = {}
        #: The number of waiting requests, indexed by ``is_reading``, and their bytes.
        self.counts, self.size = [0, 0], 0
        #: The client with the longest queue, as far as the arrivals have shown.
        self.busiest: _ClientQueue[_T] | None = None
        self.is_overloaded = False
        self.growth = Growth()

    @property
    def unanswered(self) -> int:
        """The number of requests that wait or are in flight."""
        return sum(self.counts) + len(self.in_flight) + len(self.urgent) + len(self.on_wire)

    def has_wire(self, stream: str) -> bool:
        """Whether a further request for a stream may be on the wire."""
        window = self.windows.get(stream)
        if window is None or len(self.on_wire) >= _MAX_ON_WIRE:
            return False
        return window.on_wire < len(window.ends)

    def drop_window(self, stream: str) -> None:
        """Forget the window of a stream unless it is in use."""
        if stream in self.windows and not (stream in self.blocked or self.windows[stream].on_wire):
            del self.windows[stream]


class RequestAdmission(Generic[_T]):
    """The API requests that have entered at one server.

    :param begin: starts the work of a request, which has to call :meth:`end`. It must not raise.
    :param refuse: answers a request with an error. Its second argument is a request of the
        account's busiest client.
    :param limits: the changes, and the reading requests, that may wait in one account.
    :param is_behind: whether the server has input that it has had no time to read.
    :ivar distance: returns the seconds of a round trip to the farthest server of the cluster.
    :ivar begun: the number of requests that have begun.
    :ivar waited: the seconds that those have waited in total.
    """

    def __init__(
        self,
        clock: IReactorTime,
        begin: Callable[[_T], object],
        refuse: Callable[[_T, _T], object],
        limits: tuple[int, int],
        is_behind: Callable[[], bool] = bool,
    ) -> None:
        self.limits, self._is_behind = limits, is_behind
        self.distance: Callable[[], float] = float
        self.begun, self.refused, self.waited = 0, 0, 0.0
        self._clock, self._on_begin, self._on_refusal = clock, begin, refuse
        self._accounts: dict[str, _AccountQueue[_T]] = {}
        #: The accounts with waiting requests, and those of them that may be able to begin one.
        self._queued: dict[_AccountQueue[_T], None] = {}
        self._due: OrderedDict[_AccountQueue[_T], None] = OrderedDict()
        #: The clients whose requests are refused if they have arrived before this time.
        self._cutoffs: OrderedDict[_ClientQueue[_T], float] = OrderedDict()
        self._size = 0
        self._turn = EndOfTurnCall(clock, self._serve)
        self._timer: IDelayedCall | None = None

    @property
    def waiting(self) -> int:
        """The number of requests in the queues."""
        return sum(sum(account.counts) for account in self._queued)

    def submit(self, ticket: _T) -> None:
        """Begin a request now if it overtakes nobody, or else queue it."""
        now = ticket.arrived = self._clock.seconds()
        account = self._accounts.get(ticket.account)
        if account is None:
            account = self._accounts[ticket.account] = _AccountQueue()
        # Near the limit, the places that have just become free are for those who wait.
        is_full = (
            bool(account.ready) or len(account.freed) + len(account.in_flight) >= _MAX_IN_FLIGHT
        )
        must_wait = is_full or self._is_blocked(account, ticket.stream)
        if must_wait and self._may_hurry(account, ticket):
            client = account.clients.get(ticket.client)
            must_wait = client is not None and client.precedes(ticket)
        if must_wait:
            self._enqueue(account, ticket, now)
        else:
            self._begin(account, ticket, now)

    def end(self, ticket: _T) -> None:
        """Free the place of a request. Further calls have no effect."""
        if (account := self._accounts.get(ticket.account)) is None:
            return
        if ticket in account.in_flight:
            del account.in_flight[ticket]
            if others := account.streams.pop(ticket.stream) - 1:
                account.streams[ticket.stream] = others
            if account.blocked or account.windows:
                self._free_stream(account, ticket)
        elif ticket in account.on_wire:
            del account.on_wire[ticket]
            account.windows[ticket.stream].on_wire -= 1
            self._free_stream(account, ticket)
        else:
            account.urgent.pop(ticket, None)
        if account.clients:
            self._due[account] = None
            self._turn.plan()
        elif not (account.in_flight or account.urgent or account.on_wire):
            del self._accounts[ticket.account]

    def withdraw(self, name: str) -> list[_T]:
        """Forget an account, and return its waiting requests."""
        account = self._accounts.pop(name, None) or _AccountQueue()
        waiting = [(client, each) for client in account.clients.values() for each in client.tickets]
        for client, ticket in waiting:
            self._dequeue(account, client, ticket)
        return [ticket for _, ticket in waiting]

    # places

    def _free_stream(self, account: _AccountQueue[_T], ended: _T) -> None:
        stream = ended.stream
        if stream in account.blocked:
            account.freed[stream] = None
            if stream not in account.windows:
                account.windows[stream] = _Window(self.distance() > _NEAR)
        elif stream not in account.windows:
            return
        now = self._clock.seconds()
        account.windows[stream].adapt(now, now - ended.started, account.streams.get(stream, 0))
        account.drop_window(stream)

    def _has_share(self, account: _AccountQueue[_T], stream: str) -> bool:
        used, window = account.streams.get(stream, 0), account.windows.get(stream)
        if window is not None and used + window.on_wire >= window.size:
            return False
        if not used or (window is not None and account.has_wire(stream)):
            return True
        taken = len(account.in_flight) - len(account.streams)
        return used + 1 < _PLACES // (len(self._queued) or 1) - taken

    def _is_blocked(self, account: _AccountQueue[_T], stream: str) -> bool:
        return stream in account.blocked or not self._has_share(account, stream)

    def _may_hurry(self, account: _AccountQueue[_T], ticket: _T) -> bool:
        return ticket.is_urgent and len(account.urgent) < _MAX_URGENT

    def _begin(self, account: _AccountQueue[_T], ticket: _T, now: float) -> None:
        if ticket.is_urgent and self._may_hurry(account, ticket):
            account.urgent[ticket] = None
        elif account.windows and account.has_wire(ticket.stream):
            account.on_wire[ticket] = None
            account.windows[ticket.stream].on_wire += 1
        else:
            account.in_flight[ticket] = None
            account.streams[ticket.stream] = account.streams.get(ticket.stream, 0) + 1
        ticket.started = now
        self.begun += 1
        self.waited += now - ticket.arrived
        self._on_begin(ticket)

    def _expire(self) -> None:
        """Free the places of the requests that never end, as on a frozen disk."""
        now = self._clock.seconds()
        self._timer = self._clock.callLater(_MAX_DELAY, self._expire)
        for account in self._queued:
            for ticket in [*account.in_flight, *account.urgent, *account.on_wire]:
                if ticket.started + GRACE <= now:
                    self.end(ticket)

    # queues

    def _enqueue(self, account: _AccountQueue[_T], ticket: _T, now: float) -> None:
        if (client := account.clients.get(ticket.client)) is None:
            client = account.clients[ticket.client] = _ClientQueue(now)
            if not self._queued:
                self._timer = self._clock.callLater(_MAX_DELAY, self._expire)
            self._queued[account] = None
        if (lane := client.lanes.get(ticket.stream)) is None:
            lane = client.lanes[ticket.stream] = deque()
            if self._is_blocked(account, ticket.stream):
                account.blocked.setdefault(ticket.stream, OrderedDict())[client] = None
            else:
                client.ready[ticket.stream] = account.ready[client] = self._due[account] = None
        lane.append(ticket)
        client.tickets[ticket], target = None, (ticket.stream, ticket.consumer)
        client.targets[target] = client.targets.get(target, 0) + 1
        account.counts[ticket.is_reading] += 1
        account.size += ticket.size
        self._size += ticket.size
        if account.busiest is None or len(client.tickets) >= len(account.busiest.tickets):
            account.busiest = client
        self._turn.plan()
        self._detect_overload(account, client, now)
        self._apply_bounds(account, client, ticket)

    def _dequeue(self, account: _AccountQueue[_T], client: _ClientQueue[_T], ticket: _T) -> None:
        """Remove a request that is the first or the last of its lane."""
        stream, lane = ticket.stream, client.lanes[ticket.stream]
        removed = lane.popleft() if lane[0] is ticket else lane.pop()
        assert removed is ticket
        del client.tickets[ticket]
        if others := client.targets.pop((stream, ticket.consumer)) - 1:
            client.targets[stream, ticket.consumer] = others
        account.counts[ticket.is_reading] -= 1
        account.size -= ticket.size
        self._size -= ticket.size
        if not lane:
            del client.lanes[stream]
            self._unlist(account, client, stream)
        if not client.tickets:
            del account.clients[ticket.client]
            self._cutoffs.pop(client, None)
        if not account.clients:
            del self._queued[account]
            self._due.pop(account, None)
            account.is_overloaded, account.growth = False, Growth()
        if not self._queued and self._timer is not None:
            self._turn.cancel()
            self._timer.cancel()
            self._timer = None

    def _unlist(self, account: _AccountQueue[_T], client: _ClientQueue[_T], stream: str) -> None:
        """Make a lane neither ready nor blocked."""
        if stream in client.ready:
            del client.ready[stream]
            if not client.ready:
                del account.ready[client]
        else:
            del account.blocked[stream][client]
            if not account.blocked[stream]:
                del account.blocked[stream]
                account.freed.pop(stream, None)
                account.drop_window(stream)

    # turns

    def _serve(self) -> None:
        now = self._clock.seconds()
        for _ in range(_REFUSED_PER_TURN):
            if not self._cutoffs:
                break
            self._shed_oldest(*next(iter(self._cutoffs.items())), now)
        for _ in range(_BEGUN_WHILE_BEHIND if self._is_behind() else _BEGUN_PER_TURN):
            if not self._due:
                break
            account, _none = self._due.popitem(last=False)
            if (account.freed or account.ready) and len(account.in_flight) < _MAX_IN_FLIGHT:
                self._due[account] = None
                self._take_turn(account, now)
        if self._due or self._cutoffs:
            self._turn.plan()

    def _take_turn(self, account: _AccountQueue[_T], now: float) -> None:
        """Begin a request, or block a lane. Of the next ready client and the next one that a stream
        has freed, the one that has waited longer for a turn goes first."""
        choices = []
        if account.freed:
            stream = next(iter(account.freed))
            if not self._has_share(account, stream):
                del account.freed[stream]
                return
            account.freed.move_to_end(stream)
            choices.append((next(iter(account.blocked[stream])), stream))
        if account.ready:
            client = next(iter(account.ready))
            stream = next(iter(client.ready))
            if self._is_blocked(account, stream):
                self._unlist(account, client, stream)
                account.blocked.setdefault(stream, OrderedDict())[client] = None
                return
            choices.insert(0, (client, stream))
        client, stream = min(choices, key=lambda choice: choice[0].last_turn)
        if stream in client.ready:
            client.ready.move_to_end(stream)
            account.ready.move_to_end(client)
        else:
            account.blocked[stream].move_to_end(client)
        ticket, client.last_turn = client.lanes[stream][0], now
        account.clients.move_to_end(ticket.client)
        self._dequeue(account, client, ticket)
        self._begin(account, ticket, now)

    # refusals

    def _detect_overload(
        self, account: _AccountQueue[_T], client: _ClientQueue[_T], now: float
    ) -> None:
        account.growth.note(account.unanswered, now)
        if is_new := now - client.since < BURST:
            client.peak = max(client.peak, len(client.tickets))
        if not account.growth.is_lasting(now):
            account.is_overloaded = client.is_overloaded = False
            return
        if not is_new and (
            client.is_overloaded
            or len(client.tickets) > client.peak * _GROWTH + _PLACES
            or now - next(iter(client.tickets)).arrived >= BURST
        ):
            client.is_overloaded, self._cutoffs[client] = True, now - SHORT_WAIT
        while True:
            key, starved = next(iter(account.clients.items()))
            if now - starved.last_turn < (SHORT_WAIT if account.is_overloaded else BURST):
                return
            account.is_overloaded, self._cutoffs[starved] = True, now - SHORT_WAIT
            starved.last_turn = now
            account.clients.move_to_end(key)

    def _shed_oldest(self, client: _ClientQueue[_T], cutoff: float, now: float) -> None:
        ticket = next(iter(client.tickets))
        account = self._accounts[ticket.account]
        if self._may_hurry(account, ticket):
            self._dequeue(account, client, ticket)
            self._begin(account, ticket, now)
        elif ticket.is_urgent or ticket.arrived > cutoff:
            del self._cutoffs[client]
        else:
            self._refuse(account, client, ticket)

    def _apply_bounds(self, account: _AccountQueue[_T], own: _ClientQueue[_T], new: _T) -> None:
        kind, busiest = new.is_reading, account.busiest or own
        while new in own.tickets and (
            account.counts[kind] > self.limits[kind]
            or account.size > _MAX_QUEUED_BYTES - self._size
        ):
            last = (
                next(reversed(busiest.tickets)) if len(busiest.tickets) > len(own.tickets) else new
            )
            if last is not new and last.is_reading == kind:
                self._refuse(account, busiest, last)
            else:
                self._refuse(account, own, new)

    def _refuse(self, account: _AccountQueue[_T], client: _ClientQueue[_T], ticket: _T) -> None:
        example = next(iter((account.busiest or client).tickets), ticket)
        account.growth.refused += 1
        self._dequeue(account, client, ticket)
        # This forgets the account if it has no other request.
        if not account.clients:
            self.end(ticket)
        self.refused += 1
        self._on_refusal(ticket, example)
