"""Invariant: the requests of one client for one stream begin in the order in which it sent them.

Admission releases them in that order, and the stream's own queue keeps it. In between, a request
waits in three places:

=====================  ========================  ===============================================
where                  at which server           behind what
=====================  ========================  ===============================================
``LifecycleBarriers``  the entry server          its client's creation or deletion of the stream
``StreamQueues``       any                       the stream's requests that are held, or may come
                                                 back from another place
``MessageBarrier``     one that it is sent to    its client's messages
=====================  ========================  ===============================================
"""

from __future__ import annotations

from bisect import insort
from collections import deque
from collections.abc import Callable, Container, Hashable
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.routing.request import BEHIND_LIFECYCLE, BEHIND_MESSAGES, FORWARDED, HELD
from pubsub.jetstream.subscribers import Subscribers
from pubsub.jetstream.timeouts import GRACE, INTEREST_TIMEOUT, ORIGINAL_TIMEOUT, TRANSIT
from pubsub.runtime.end_of_turn import EndOfTurnCall

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.interfaces import IInternalClient, InternalMessage, IServerAccess
    from pubsub.jetstream.routing.attempts import Attempt
    from pubsub.jetstream.routing.request import RequestState, RoutedRequest

__all__ = ["HERE", "Forwarded", "LifecycleBarriers", "MessageBarrier", "StreamQueues"]

#: Instead of a server's key.
HERE = 0
#: Seconds between two looks at the requests that wait for their originals.
_POLL_INTERVAL = 0.002
#: A generation of originals ends with so many, or after so many seconds, and is remembered until
#: the next one ends. Their requests may wait in a full queue meanwhile.
_MAX_ORIGINALS, _MAX_GENERATION_AGE = 32768, GRACE / 2


class Forwarded(NamedTuple):
    """A request from here that another server has."""

    routed: RoutedRequest
    server: int
    sent: float


class StreamQueues:
    """For each account and stream, the requests that a later one must not overtake.

    :ivar held: those that wait here, sorted by their numbers. Only the first one is tried.
    :ivar away: those that are forwarded, by their numbers.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._clock, self.held_bytes = clock, 0
        self.held: dict[tuple[str, str], list[RoutedRequest]] = {}
        self.away: dict[int, Forwarded] = {}
        #: The one server that has changes from here, and their number.
        self._forwarded: dict[tuple[str, str], list[int]] = {}
        #: The last request from here in the queue of a local stream.
        self._running: dict[tuple[str, str], Attempt] = {}

    def is_first(self, routed: RoutedRequest) -> bool:
        """Whether a request is held, and no earlier one."""
        return routed.key in self.held and self.held[routed.key][0] is routed

    def may_go(self, routed: RoutedRequest, server: int) -> bool:
        """Whether no earlier request can come back from a place other than a server or ``HERE``."""
        changes, last = self._forwarded.get(routed.key), self._running.get(routed.key)
        if changes is not None and changes[0] != server and not routed.entry:
            return False
        # A stream that has left returns the requests in its queue only some steps later.
        if server == HERE or last is None or last.has_begun:
            return True
        return self._clock.seconds() > last.routed.deadline

    def add_held(self, routed: RoutedRequest) -> None:
        """Note a request that has become ``HELD``."""
        self.held_bytes += routed.size
        insort(self.held.setdefault(routed.key, []), routed, key=attrgetter("number"))

    def add_forwarded(self, forwarded: Forwarded) -> None:
        """Note a request that has become ``FORWARDED``. A read may be overtaken."""
        routed, server, _ = forwarded
        self.away[routed.number] = forwarded
        if not routed.row.is_reading:
            self._forwarded.setdefault(routed.key, [server, 0])[1] += 1

    def add_running(self, attempt: Attempt) -> None:
        """Note a request that has become ``RUNNING`` or ``CREATING``."""
        routed = attempt.routed
        if not routed.entry and routed.key[1] in attempt.account.streams:
            self._running[routed.key] = attempt

    def move(self, routed: RoutedRequest, state: RequestState) -> None:
        """Take a request out of its container, and let it enter a state."""
        key = routed.key
        if routed.state is HELD:
            self.held_bytes -= routed.size
            self.held[key].remove(routed)
            if not self.held[key]:
                del self.held[key]
        elif routed.state is FORWARDED:
            del self.away[routed.number]
            if key in self._forwarded and not routed.row.is_reading:
                self._forwarded[key][1] -= 1
                if not self._forwarded[key][1]:
                    del self._forwarded[key]
        elif key in self._running:
            self.remove_running(routed)
        routed.enter(state)

    def remove_running(self, routed: RoutedRequest) -> None:
        """Let later requests overtake one that is ``RUNNING`` or ``CREATING``."""
        if routed.key in self._running and self._running[routed.key].routed is routed:
            del self._running[routed.key]


class _Barrier(NamedTuple):
    first: RoutedRequest
    waiting: list[RoutedRequest]
    timer: IDelayedCall


def _lane(routed: RoutedRequest) -> Hashable:
    return routed.key, routed.ticket and routed.ticket.client


class LifecycleBarriers:
    """The creations and deletions in flight that were admitted here. Admission control bounds the
    requests behind them.

    These two changes end outside the queue of their stream. Other clients do not wait for them,
    since a deletion without a meta leader must not stall a stream that works.

    :param is_barrier: whether a request would create or delete its stream.
    :param proceed: routes a request.
    :param refuse: answers a request that has waited too long.
    """

    def __init__(
        self,
        clock: IReactorTime,
        is_barrier: Callable[[RoutedRequest], bool],
        proceed: Callable[[RoutedRequest], object],
        refuse: Callable[[RoutedRequest], object],
    ) -> None:
        self._clock, self._is_barrier = clock, is_barrier
        self._proceed, self._refuse = proceed, refuse
        self._barriers: dict[Hashable, _Barrier] = {}

    @property
    def is_idle(self) -> bool:
        """Whether no request waits."""
        return not any(each.waiting for each in self._barriers.values())

    def submit(self, routed: RoutedRequest) -> None:
        """Route a request now, or after its client's creation or deletion."""
        if self._barriers and (barrier := self._barriers.get(_lane(routed))):
            routed.enter(BEHIND_LIFECYCLE)
            barrier.waiting.append(routed)
            return
        if self._is_barrier(routed):
            left = max(routed.deadline - self._clock.seconds(), 0)
            timer = self._clock.callLater(left, self._lift, _lane(routed))
            self._barriers[_lane(routed)] = _Barrier(routed, [], timer)
        self._proceed(routed)

    def end(self, routed: RoutedRequest) -> None:
        """Note the end of a request. Those behind it go on when its answer has left."""
        barrier = self._barriers.get(_lane(routed)) if self._barriers else None
        if barrier is not None and barrier.first is routed:
            barrier.timer.reset(0)

    def _lift(self, lane: Hashable) -> None:
        for routed in self._barriers.pop(lane).waiting:
            if routed.deadline - self._clock.seconds() < TRANSIT:
                # It would not reach its server in time, and get no answer at all.
                self._refuse(routed)
            else:
                self.submit(routed)

    def close(self) -> None:
        """Drop the requests that wait."""
        while self._barriers:
            self._barriers.popitem()[1].timer.cancel()


class MessageBarrier:
    """Keeps forwarded requests behind the earlier messages of their clients.

    A request is forwarded in the system account, which has its own connections. So it could
    overtake the subscription for its answer, messages and acknowledgements. But all servers also
    get its *original* in the client's account, behind those.

    :param client: a client of the system account.
    :param accounts: the names of those that have JetStream here.
    :param arrived: called with each request that may go on, in their order.
    """

    def __init__(
        self,
        server: IServerAccess,
        client: IInternalClient,
        accounts: Container[str],
        arrived: Callable[[RoutedRequest], object],
    ) -> None:
        self._clock, self._client = server.clock, client
        self._accounts, self._arrived = accounts, arrived
        self._subscribers = Subscribers(server.router, server.clock)
        self._originals: set[int] = set()
        self._older: set[int] = set()
        self._generation_ends = 0.0
        #: By account, the requests from one whose original is missing, and their arrivals.
        self._early: dict[str, deque[tuple[RoutedRequest, float]]] = {}
        self._timer: IDelayedCall | None = None
        self._releasing = EndOfTurnCall(server.clock, self._release)

    @property
    def is_idle(self) -> bool:
        """Whether no request waits for its original."""
        return not self._early

    def original_received(self, account: str, message: InternalMessage) -> None:
        """Note that everything has arrived that the client has sent before a request."""
        now = self._clock.seconds()
        if len(self._originals) >= _MAX_ORIGINALS or now >= self._generation_ends:
            self._older, self._originals = self._originals, set()
            self._generation_ends = now + _MAX_GENERATION_AGE
        self._originals.add(hash((account, message.reply or message.subject)))
        if account in self._early:
            # The streams have to take their messages of this delivery first.
            self._releasing.plan()

    def submit(self, routed: RoutedRequest) -> None:
        """Let a request go on when its original is here."""
        if routed.account not in self._early and self._is_due(routed):
            self._arrived(routed)
            return
        routed.enter(BEHIND_MESSAGES)
        self._early.setdefault(routed.account, deque()).append((routed, self._clock.seconds()))
        self._timer = self._timer or self._clock.callLater(_POLL_INTERVAL, self._poll)

    def _poll(self) -> None:
        self._timer = self._clock.callLater(_POLL_INTERVAL, self._poll) if self._early else None
        self._release()

    def _release(self) -> None:
        for account, waiting in [*self._early.items()]:
            while waiting and (self._is_due(waiting[0][0]) or self._has_waited(*waiting[0])):
                self._arrived(waiting.popleft()[0])
            if not waiting:
                self._early.pop(account, None)

    def _is_due(self, routed: RoutedRequest) -> bool:
        subject, reply, _, _ = routed.message
        if routed.is_imported:
            # Its original has another reply subject.
            return not reply or self._client.has_interest(reply)
        key = hash((routed.account, reply or subject))
        return key in self._originals or key in self._older

    def _has_waited(self, routed: RoutedRequest, arrived: float) -> bool:
        waited, account = self._clock.seconds() - arrived, routed.account
        reply = b"" if routed.is_imported or account not in self._accounts else routed.message.reply
        return waited >= ORIGINAL_TIMEOUT and (
            not reply or self._subscribers.exist(account, reply) or waited >= INTEREST_TIMEOUT
        )

    def close(self) -> None:
        """Drop the requests that wait."""
        self._early.clear()
        self._releasing.cancel()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
