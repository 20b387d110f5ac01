"""Carries API requests from one server of a cluster to another.

Theory of operation. The router sends a request to all servers, like any message. Only the server
at which it has entered takes it; it passes it on in the system account, where no client can see or
forge it. So exactly one server has a request at any time, and only that one can answer.

The system account has its own connections. A request could overtake what its client has sent
before: the subscription for the answer, messages, acknowledgements. So a server notes the *copies*
that the router brings in the client's account, and a request waits until its copy is there.

A hub sends a request to each server of a cluster of leaf nodes, so it enters several times. These
servers all pass it to the same one, which drops the duplicates.
"""

from __future__ import annotations

import json
from collections import Counter, OrderedDict, deque
from collections.abc import Callable
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.interfaces import InternalMessage
from pubsub.jetstream.lifecycle.interfaces import Passage

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.interfaces import IInternalClient

__all__ = ["Forwarding"]

#: Seconds that a request waits for its copy. None comes if the account was unknown here.
_COPY = 0.25
#: Further seconds while its answer would be lost: under load, the account's route can lag.
_LATE_COPY = 1.75
#: Seconds between two looks for the subscription to an answer.
_GLANCE = 0.002
#: A copy is remembered until so many others have come, or twice as many.
_COPIES = 8192
#: Seconds for which duplicates of a hub's request are expected: as long as its client waits.
_DUPLICATES = 5.0


def _key(account: str, message: InternalMessage) -> int:
    return hash((account, message.reply or message.subject))


class Forwarding:
    """Sends requests to other servers, and receives theirs.

    :param client: a client of the system account.
    :param prefix: returns that of the subject of a server, whose key follows it.
    :param server: the key of this server.
    :param arrived: called with each request that is this server's now, in their order.
    :param lacks_interest: whether an account that is served here has no subscription to a subject.
    """

    _log = Logger()

    def __init__(
        self,
        client: IInternalClient,
        clock: IReactorTime,
        prefix: Callable[[int], bytes],
        server: int,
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
        client.subscribe(b"%b.%d" % (prefix(server), server), self._received)

    @property
    def is_idle(self) -> bool:
        """Whether no request waits for its copy."""
        return not self._early

    def send(self, passage: Passage, server: int) -> bool:
        """Pass a request on; return False if this server still has it, as there is no route."""
        *parts, _ = message = passage.message
        head = [
            passage.account,
            passage.client,
            passage.cluster,
            passage.deadline - self._clock.seconds(),
            passage.is_imported,
            passage.hops + 1,
            [*map(len, parts)],
            passage.failed,
            passage.from_hub_at,
            passage.incarnation,
        ]
        payload = b"".join([json.dumps(head).encode(), b"\n", *message])
        return bool(self._client.publish(b"%b.%d" % (self._prefix(server), server), payload))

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
            passage.from_hub_at, passage.incarnation = map(int, [*more, 0, 0][:2])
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
        self._early.clear()
        for account in [*self._timers]:
            self._release(account)
