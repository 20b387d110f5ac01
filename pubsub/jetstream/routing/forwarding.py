"""Carries API requests from their entry server to another server, and their ends back.

Invariant: a forwarded request expires at its receiver no later than at its entry server, however
long it is on its way. That needs no common clock. Servers send each other readings of their own
clocks, called *tokens*. A token was read before it arrived, so adding the time since its arrival
gives a lower bound of its server's clock. Deadlines are translated with that bound; the margin is
the drift of two clocks in some seconds. A token expires when the two servers lose contact.

The requests, returns and ends of one turn travel as one batch in the system account, where no
client can see or forge them. A batch is a line of JSON, followed by the parts of its requests.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from io import BytesIO
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.logger import Logger

from pubsub.interfaces import InternalMessage
from pubsub.jetstream.routing.request import RoutedRequest
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IInternalClient
    from pubsub.jetstream.catalog.meta import MetaGroup

__all__ = ["Forwarding", "Return"]

#: The bytes above which a batch takes no further request.
_MAX_BATCH_BYTES = 32 * 1024
_BATCH = b".BATCH"
_UNREADABLE = "Another server has passed on a request that is unreadable"


class _Batch:
    """What this server has for another one in this turn."""

    def __init__(self) -> None:
        #: The receiver's token with which the first request was sent.
        self.token = 0.0
        self.requests: list[tuple[Any, ...]] = []
        self.returns: list[tuple[Any, ...]] = []
        self.ends: list[int] = []
        self.parts = bytearray()


class Return(NamedTuple):
    """A request that comes back to its entry server, without having had an effect."""

    number: int
    #: For the log, if the entry server has forgotten it.
    account: str
    subject: str
    #: The server to try next, or 0.
    hint: int
    founder: int
    failed: Sequence[int]


class Forwarding:
    """Sends requests to other servers, and receives theirs.

    :param subject: returns the subject on which a server receives requests.
    :param received: called with each request from another server.
    :param ended: called with the number of each request from here that will not come back.
    """

    _log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        client: IInternalClient,
        subject: Callable[[int], bytes],
        meta: MetaGroup,
        received: Callable[[RoutedRequest], object],
        ended: Callable[[int], object],
        returned: Callable[[Return], object],
    ) -> None:
        self._clock, self._client, self._subject, self._meta = clock, client, subject, meta
        self._received, self._ended, self._returned = received, ended, returned
        self._batches: defaultdict[int, _Batch] = defaultdict(_Batch)
        self._flushing = EndOfTurnCall(clock, self._flush)
        client.subscribe(subject(meta.server) + _BATCH, self._batch_received)

    def has_lost_contact(self, server: int, since: float) -> bool:
        """Whether a server has been out of contact at any time after a reading of this clock."""
        host = self._meta.host
        return host is not None and host.in_contact_since(server) > since

    @property
    def is_idle(self) -> bool:
        """Whether all has been sent."""
        return not self._batches

    def send(self, routed: RoutedRequest, server: int) -> bool:
        """Forward a request to a server whose token is known; return whether it is there."""
        token = self._meta.tokens[server]
        parts = *routed.message, routed.encode_client()
        sizes, batch = [*map(len, parts)], self._batches.get(server)
        if batch is not None and len(batch.parts) + sum(sizes) > _MAX_BATCH_BYTES:
            self._flush()
        elif batch is None and not self._client.has_interest(self._subject(server) + _BATCH):
            return False
        batch, offset = self._batches[server], token.reading - token.received
        batch.token = batch.token or token.reading
        batch.parts += b"".join(parts)
        batch.requests.append((
            routed.number, routed.account, routed.cluster, routed.is_imported, routed.hub,
            int((routed.deadline + offset) * 1000), int((routed.horizon + offset) * 1000),
            routed.retries, routed.founder, routed.failed, sizes,
        ))  # fmt: skip
        self._flushing.plan()
        return True

    def end(self, routed: RoutedRequest) -> None:
        """Tell the entry server of a request that it will not come back."""
        self._batches[routed.entry].ends.append(routed.entry_number)
        self._flushing.plan()

    def give_back(self, routed: RoutedRequest, hint: int) -> None:
        """Return a request to its entry server, with the server to try next; 0 if none is known."""
        subject = routed.message.subject[:300].decode(errors="replace")
        returned = routed.entry_number, routed.account, subject, hint, routed.founder, routed.failed
        self._batches[routed.entry].returns.append(returned)
        self._flushing.plan()

    def _flush(self) -> None:
        while self._batches:
            server, batch = self._batches.popitem()
            own = self._meta.server, self._clock.seconds()
            head = go_json((*own, batch.token, batch.ends, batch.returns, batch.requests))
            self._client.publish(self._subject(server) + _BATCH, head + b"\n" + batch.parts)

    def _batch_received(self, carrier: InternalMessage) -> None:
        source = BytesIO(carrier.payload)
        try:
            sender, reading, token, ends, returns, rows = json.loads(source.readline().decode())
            self._meta.note_token(int(sender), float(reading))
            for number in ends:
                self._ended(number)
            for returned in returns:
                self._returned(Return(*returned))
            requests = [_decode(sender, row, source) for row in rows]
            is_stale = rows and not self._is_valid(sender, token)
        except ValueError, TypeError, OverflowError, RecursionError:
            self._log.warn(_UNREADABLE)
            return
        for routed in requests:
            if is_stale and routed.entry:
                routed.deadline = -inf
            self._received(routed)

    def _is_valid(self, sender: int, token: float) -> bool:
        # A token from the future was read before a reboot.
        return token <= self._clock.seconds() and not self.has_lost_contact(sender, token)

    def close(self) -> None:
        """Send the last batches."""
        self._flushing.cancel()
        self._flush()


def _decode(sender: int, row: list[Any], source: BytesIO) -> RoutedRequest:
    number, account, cluster, imported, hub, deadline, horizon, retries, founder, failed, sizes = (
        row
    )
    *parts, client = map(source.read, sizes)
    message, encode = InternalMessage(*parts), partial(bytes, client)
    routed = RoutedRequest(str(account), message, encode, str(cluster), deadline / 1000, imported)
    routed.horizon, routed.retries, routed.founder = horizon / 1000, int(retries), int(founder)
    routed.failed = (*map(int, failed),)
    if hub:
        # The server that drops the duplicates of a hub's request is its entry server.
        routed.hub = int(hub)
    else:
        routed.entry, routed.entry_number = sender, number
    return routed
