"""Carries API requests from one server of a cluster to another.

Theory of operation. The router sends a request to all servers, like any message. Only the server
at which it has entered takes it; it passes it on in the system account, where no client can see or
forge it. So exactly one server has a request at any time, and only that one can answer.

The system account has its own connections. A request could overtake what its client has sent
before: the subscription for the answer, messages, acknowledgements. So a server notes the *copies*
that the router brings in the client's account, and a request waits until its copy is there.

A hub sends a request to each server of a cluster of leaf nodes, so it enters several times. These
servers all pass it to the same one, which drops the duplicates.

The server that has admitted a request keeps a place for it, until the server at which it ends
reports that. An earlier release reports nothing, so passing a request to one ends it.
"""

from __future__ import annotations

import json
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from itertools import count
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.end_of_turn import EndOfTurnCall
from pubsub.interfaces import InternalMessage
from pubsub.jetstream.lifecycle.interfaces import Passage
from pubsub.values.levels import LEVEL_5

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.interfaces import IInternalClient
    from pubsub.jetstream.api.entry import EnteredRequest
    from pubsub.jetstream.replicas.assignments import Assignments

__all__ = ["Forwarding"]

#: Seconds that a request waits for its copy. None comes if the account was unknown here.
_COPY = 0.25
#: Further seconds while its answer would be lost: under load, the account's route can lag.
_LATE_COPY = 1.75
#: Seconds between two looks for the subscription to an answer.
_GLANCE = 0.002
#: A copy is remembered until so many others have come, or twice as many. Its request may wait in
#: a full queue meanwhile.
_COPIES = 32768
#: Seconds after which a report counts as lost: as long as a client waits.
_REPORT_TIMEOUT = 5.0
#: Seconds between two checks for lost reports.
_CHECK_INTERVAL = 0.25
#: Seconds for which duplicates of a hub's request are expected: as long as its client waits.
_DUPLICATES = 5.0


def _key(account: str, message: InternalMessage) -> int:
    return hash((account, message.reply or message.subject))


class Forwarding:
    """Sends requests to other servers, and receives theirs.

    :param client: a client of the system account.
    :param prefix: returns that of the subject of a server, whose key follows it.
    :param release: frees the place of a request that this server has admitted.
    :param arrived: called with each request that is this server's now, in their order.
    :param lacks_interest: whether an account that is served here has no subscription to a subject.
    """

    _log = Logger()

    def __init__(
        self,
        client: IInternalClient,
        clock: IReactorTime,
        prefix: Callable[[int], bytes],
        homes: Assignments,
        release: Callable[[EnteredRequest], object],
        arrived: Callable[[Passage], object],
        lacks_interest: Callable[[str, bytes], bool] = lambda account, subject: False,
    ) -> None:
        self._lacks_interest = lacks_interest
        self._client = client
        self._clock = clock
        self._prefix = prefix
        self._arrived = arrived
        self._copies: set[int] = set()
        self._older: set[int] = set()
        #: by account: the requests behind one whose copy is missing, and until when they wait
        self._early: dict[str, deque[tuple[Passage, float]]] = {}
        self._timers: dict[str, IDelayedCall] = {}
        #: by the hash of a hub's request: its time, and how often it has entered at each server
        self._from_hubs: OrderedDict[int, tuple[float, Counter[int]]] = OrderedDict()
        self._homes, self._meta, self._free = homes, homes.meta, release
        #: By their numbers, the requests from here that were passed on: to whom, and when.
        self._away: dict[int, tuple[EnteredRequest, int, float]] = {}
        self._check: IDelayedCall | None = None
        self._numbers = count(1)
        #: By server, the numbers of its requests that have ended here in this turn.
        self._ended: defaultdict[int, list[int]] = defaultdict(list)
        self._reporting = EndOfTurnCall(clock, self._report)
        #: Below cluster level 5, the servers that are known to send reports.
        self._reporters: set[int] = set()
        client.subscribe(self._subject(homes.meta.server), self._received)
        client.subscribe(self._subject(homes.meta.server) + b".ENDED", self._reported)

    def _subject(self, server: int) -> bytes:
        return b"%b.%d" % (self._prefix(server), server)

    @property
    def is_idle(self) -> bool:
        """Whether no request waits for its copy."""
        return not self._early

    def send(self, passage: Passage, server: int) -> bool:
        """Pass a request on; return False if this server still has it, as there is no route."""
        *parts, _ = message = passage.message
        ticket, now = passage.ticket, self._clock.seconds()
        receipt = passage.receipt if ticket is None else (self._meta.server, next(self._numbers))
        head = [
            passage.account,
            passage.client,
            passage.cluster,
            passage.deadline - now,
            passage.is_imported,
            passage.hops + 1,
            [*map(len, parts)],
            passage.failed,
            passage.from_hub_at,
            passage.incarnation,
            passage.is_admitted,
            *receipt,
        ]
        payload = b"".join([json.dumps(head).encode(), b"\n", *message])
        if not self._client.publish(self._subject(server), payload):
            return False
        if self._meta.level < LEVEL_5 and server not in self._reporters:
            self.end(passage)
        elif ticket is not None:
            self._away[receipt[1]] = ticket, server, now
            self._check = self._check or self._clock.callLater(_CHECK_INTERVAL, self._release_lost)
        return True

    def end(self, passage: Passage) -> None:
        """Free the place of a request, wherever it was admitted."""
        server, number = passage.receipt
        if passage.ticket is not None:
            self._free(passage.ticket)
        elif server:
            self._ended[server].append(number)
            self._reporting.plan()

    def _report(self) -> None:
        while self._ended:
            server, numbers = self._ended.popitem()
            report = b" ".join(b"%d" % each for each in (self._meta.server, *numbers))
            self._client.publish(self._subject(server) + b".ENDED", report)

    def _reported(self, report: InternalMessage) -> None:
        try:
            server, *numbers = map(int, report.payload.split())
        except ValueError:
            self._log.warn("Another server has sent a report that is unreadable")
            return
        self._reporters.add(server)
        for number in numbers:
            if away := self._away.pop(number, None):
                self._free(away[0])

    def _release_lost(self) -> None:
        """The requests at a server that has failed must not delay those for its successor."""
        oldest = self._clock.seconds() - _REPORT_TIMEOUT
        for number, (ticket, server, sent) in [*self._away.items()]:
            replica = self._homes.replica(ticket.account, ticket.stream)
            is_deposed = replica is not None and replica.leader not in (0, server)
            if sent <= oldest or is_deposed or not self._meta.is_online(server):
                del self._away[number]
                self._free(ticket)
                # It may have been rolled back.
                self._reporters.discard(server)
        self._check = None
        if self._away:
            self._check = self._clock.callLater(_CHECK_INTERVAL, self._release_lost)

    def _received(self, carrier: InternalMessage) -> None:
        head, _, rest = carrier.payload.partition(b"\n")
        now = self._clock.seconds()
        try:
            fields = json.loads(head)
            account, client, cluster, left, is_imported, hops, sizes, failed, *more = fields
            one, two, three = sizes
            two, three = one + two, one + two + three
            message = InternalMessage(rest[:one], rest[one:two], rest[two:three], rest[three:])
            describe = {**client}.copy
            passage = Passage(str(account), message, describe, cluster, now + left, is_imported)
            passage.hops, passage.failed = int(hops), [*map(int, failed)]
            # Earlier releases send fewer fields.
            hub, incarnation, is_admitted, entry, number = map(int, [*more, 0, 0, 0, 0, 0][:5])
            passage.from_hub_at, passage.incarnation = hub, incarnation
            passage.is_admitted, passage.receipt = bool(is_admitted), (entry, number)
        except (ValueError, TypeError, RecursionError):
            self._log.warn("Another server has passed on a request that is unreadable")
            return
        self._early.setdefault(passage.account, deque()).append((passage, now + _COPY))
        self._release(passage.account)

    def is_duplicate(self, passage: Passage, server: int) -> bool:
        """Whether a request that a server has received from a hub has come by another one, too.
        A client may send an equal request again, so each server's are counted."""
        known, now = self._from_hubs, self._clock.seconds()
        while known and next(iter(known.values()))[0] < now - _DUPLICATES:
            known.popitem(last=False)
        subject, reply, _, payload = passage.message
        key = hash((passage.account, subject, reply, payload))
        counts = known.pop(key, (now, Counter()))[1]
        known[key], taken = (now, counts), max(counts.values(), default=0)
        counts[server] += 1
        return counts[server] <= taken

    def copy_received(self, account: str, message: InternalMessage) -> None:
        """Note that everything has arrived that the client has sent before a request."""
        if len(self._copies) >= _COPIES:
            self._older, self._copies = self._copies, set()
        self._copies.add(_key(account, message))
        if account in self._early:
            # not within the router's delivery, and after the streams have taken their messages
            self._plan(account, 0)

    def _plan(self, account: str, seconds: float) -> None:
        timer = self._timers.get(account)
        if timer is not None and timer.active():
            timer.cancel()
        self._timers[account] = self._clock.callLater(seconds, self._release, account)

    def _release(self, account: str) -> None:
        waiting, now = self._early.get(account, deque()), self._clock.seconds()
        while waiting:
            passage, until = waiting[0]
            reply = b"" if passage.is_imported else passage.message.reply
            if now >= until and reply and self._lacks_interest(account, reply):
                until += _LATE_COPY
            if now < until and not self._is_due(passage):
                self._plan(account, min(until - now, _GLANCE if passage.is_imported else _COPY))
                return
            self._arrived(waiting.popleft()[0])
        self._early.pop(account, None)
        timer = self._timers.pop(account, None)
        if timer is not None and timer.active():
            timer.cancel()

    def _is_due(self, passage: Passage) -> bool:
        reply = passage.message.reply
        if passage.is_imported:
            # Its copy has another reply subject.
            return not reply or self._client.has_interest(reply)
        key = _key(passage.account, passage.message)
        return key in self._copies or key in self._older

    def close(self) -> None:
        """Drop the requests that wait."""
        self._reporting.cancel()
        if self._check is not None:
            self._check.cancel()
            self._check = None
        self._early.clear()
        for account in [*self._timers]:
            self._release(account)
