"""A hub sends a request to each server of a cluster of leaf nodes, so it enters several times.

Unless the request has a taker, these servers all pass it to the same one, which drops the
duplicates. That can fail, so only reads rely on it.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from typing import TYPE_CHECKING

from pubsub.jetstream.timeouts import CLIENT_TIMEOUT

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.routing.request import RoutedRequest

__all__ = ["HubDuplicates"]


class HubDuplicates:
    """The requests from hubs whose clients may still wait."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        #: By the hash of a request, its time, and how often it has entered at each server.
        self._known: OrderedDict[int, tuple[float, Counter[int]]] = OrderedDict()

    def has(self, routed: RoutedRequest) -> bool:
        """Count a request, and return whether it has come by another server, too. A client may
        send an equal request again, so each server's are counted."""
        known, now = self._known, self._clock.seconds()
        while known and next(iter(known.values()))[0] < now - CLIENT_TIMEOUT:
            known.popitem(last=False)
        subject, reply, _, payload = routed.message
        key = hash((routed.account, subject, reply, payload))
        counts = known.pop(key, (now, Counter()))[1]
        known[key], taken = (now, counts), max(counts.values(), default=0)
        counts[routed.hub] += 1
        return counts[routed.hub] <= taken
