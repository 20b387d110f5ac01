"""The copies of an API request that reach other servers of a cluster.

The router sends a request to all servers, like any message, but only its entry server takes it.
That one forwards it in the system account, which has its own connections. So the request could
overtake what its client has sent before: the subscription for the answer, messages,
acknowledgements. It therefore waits for its *copy* in the client's account.

A hub sends a request to each server of a cluster of leaf nodes, so it enters several times. These
servers all pass it to the same one, which drops the *duplicates*.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Container
from typing import TYPE_CHECKING

from pubsub.end_of_turn import EndOfTurnCall
from pubsub.jetstream.subscribers import Subscribers

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.interfaces import IInternalClient, InternalMessage, IServerAccess
    from pubsub.jetstream.api.routed_request import RoutedRequest

__all__ = ["CopyBarrier", "HubDuplicates"]

#: Seconds that a request waits for its copy. None comes if the account was unknown here.
_COPY_TIMEOUT = 0.25
#: Further seconds while its answer would be lost: under load, the account's route can lag.
_INTEREST_TIMEOUT = 1.75
#: Seconds between two looks at the requests that wait.
_POLL_INTERVAL = 0.002
#: A generation of copies ends with so many, or after so many seconds, and is remembered until the
#: next one ends. Their requests may wait in a full queue meanwhile.
_MAX_COPIES, _MAX_GENERATION_AGE = 32768, 30.0
#: Seconds for which duplicates of a hub's request are expected. Later ones are past their deadline.
_DUPLICATE_WINDOW = 5.0


class CopyBarrier:
    """Keeps forwarded requests behind the earlier messages of their clients.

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
        self._copies: set[int] = set()
        self._older: set[int] = set()
        self._generation_ends = 0.0
        #: By account, the requests from one whose copy is missing, and until when they wait.
        self._early: dict[str, deque[tuple[RoutedRequest, float]]] = {}
        self._timer: IDelayedCall | None = None
        self._releasing = EndOfTurnCall(server.clock, self._release)

    @property
    def is_idle(self) -> bool:
        """Whether no request waits for its copy."""
        return not self._early

    def copy_received(self, account: str, message: InternalMessage) -> None:
        """Note that everything has arrived that the client has sent before a request."""
        now = self._clock.seconds()
        if len(self._copies) >= _MAX_COPIES or now >= self._generation_ends:
            self._older, self._copies = self._copies, set()
            self._generation_ends = now + _MAX_GENERATION_AGE
        self._copies.add(hash((account, message.reply or message.subject)))
        if account in self._early:
            # The streams have to take their messages of this delivery first.
            self._releasing.plan()

    def submit(self, routed: RoutedRequest) -> None:
        """Let a request go on when its copy is here."""
        if routed.account not in self._early and self._is_due(routed):
            self._arrived(routed)
            return
        until = self._clock.seconds() + _COPY_TIMEOUT
        self._early.setdefault(routed.account, deque()).append((routed, until))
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
            # Its copy has another reply subject.
            return not reply or self._client.has_interest(reply)
        key = hash((routed.account, reply or subject))
        return key in self._copies or key in self._older

    def _has_waited(self, routed: RoutedRequest, until: float) -> bool:
        now, account = self._clock.seconds(), routed.account
        reply = b"" if routed.is_imported or account not in self._accounts else routed.message.reply
        if now >= until and reply and not self._subscribers.exist(account, reply):
            until += _INTEREST_TIMEOUT
        return now >= until

    def close(self) -> None:
        """Drop the requests that wait."""
        self._early.clear()
        self._releasing.cancel()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


class HubDuplicates:
    """The recent requests from hubs."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        #: By the hash of a request, its time, and how often it has entered at each server.
        self._known: OrderedDict[int, tuple[float, Counter[int]]] = OrderedDict()

    def has(self, routed: RoutedRequest) -> bool:
        """Count a request, and return whether it has come by another server, too. A client may
        send an equal request again, so each server's are counted."""
        known, now = self._known, self._clock.seconds()
        while known and next(iter(known.values()))[0] < now - _DUPLICATE_WINDOW:
            known.popitem(last=False)
        subject, reply, _, payload = routed.message
        key = hash((routed.account, subject, reply, payload))
        counts = known.pop(key, (now, Counter()))[1]
        known[key], taken = (now, counts), max(counts.values(), default=0)
        counts[routed.hub] += 1
        return counts[routed.hub] <= taken
