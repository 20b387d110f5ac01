"""Carries API requests from their entry server to another server, and their ends back.

Invariant: a forwarded request expires at its receiver no later than at its entry server, however
long it is on its way. That needs no common clock. Servers send each other readings of their own
clocks, called *tokens*. A token was read before it arrived, so adding the time since its arrival
gives a lower bound of its server's clock. Deadlines are translated with that bound; the margin is
the drift of two clocks in some seconds. A token expires when the two servers lose contact.

The requests, returns and ends of one turn travel as one batch in the system account, where no
client can see or forge them. A batch is a line of JSON, followed by the parts of its requests.

A release below cluster level 5 sends no tokens. It exchanges single requests, and their receiver
becomes their entry server, with the time that was left when they were sent.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from io import BytesIO
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.logger import Logger

from pubsub.end_of_turn import EndOfTurnCall
from pubsub.gojson import go_json
from pubsub.interfaces import InternalMessage
from pubsub.jetstream.api.copies import CopyBarrier
from pubsub.jetstream.api.routed_request import RoutedRequest

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IServerAccess
    from pubsub.jetstream.api.routing import RequestRouter
    from pubsub.jetstream.catalog.meta import MetaGroup

__all__ = ["Forwarding"]

#: Seconds between two checks for requests to give up.
_POLL_INTERVAL = 0.1
#: The bytes above which a batch takes no further request.
_MAX_BATCH_BYTES = 32 * 1024
_BATCH = b".BATCH"
_UNREADABLE = "Another server has passed on a request that is unreadable"
_UNFINISHED = "another server has not finished it in time, and its outcome is unknown"
_SLOW = "another server still has it, and may answer after the client's timeout"


class _Batch:
    """What this server has for another one in this turn."""

    def __init__(self) -> None:
        #: The receiver's token with which the first request was sent.
        self.token = 0.0
        self.requests: list[tuple[Any, ...]] = []
        self.returns: list[tuple[Any, ...]] = []
        self.ends: list[int] = []
        self.parts = bytearray()


class _Forwarded(NamedTuple):
    routed: RoutedRequest
    server: int
    sent: float


class Forwarding:
    """Sends requests to other servers, and receives theirs.

    :param prefix: returns the prefix of a server's subjects, which its key follows.
    """

    _log = Logger()

    def __init__(
        self,
        router: RequestRouter,
        server: IServerAccess,
        prefix: Callable[[int], bytes],
        meta: MetaGroup,
    ) -> None:
        self._router, self._client, self._clock = router, router.client, server.clock
        self._prefix, self._meta = prefix, meta
        self.copies = CopyBarrier(server, router.client, router.dispatchers, router.route)
        #: By their numbers, the requests from here that other servers have.
        self._away: dict[int, _Forwarded] = {}
        #: By account and stream, the one server that has changes among those, and how many.
        self._changes: dict[tuple[str, str], list[int]] = {}
        self._timer: IDelayedCall | None = None
        self._batches: defaultdict[int, _Batch] = defaultdict(_Batch)
        self._flushing = EndOfTurnCall(server.clock, self._flush)
        self._client.subscribe(self._subject(meta.server), self._single_received)
        self._client.subscribe(self._subject(meta.server) + _BATCH, self._batch_received)

    def _subject(self, server: int) -> bytes:
        return b"%b.%d" % (self._prefix(server), server)

    def _has_lost_contact(self, server: int, since: float) -> bool:
        host = self._meta.host
        return host is not None and host.in_contact_since(server) > since

    @property
    def is_idle(self) -> bool:
        """Whether no request waits here, or can return."""
        return self.copies.is_idle and not self._batches and not self._away

    # at the entry server

    def would_overtake(self, routed: RoutedRequest, server: int) -> bool:
        """Whether an earlier change of its stream may still return from a different server."""
        changes = self._changes.get(routed.key)
        return changes is not None and changes[0] != server and not routed.entry

    def send(self, routed: RoutedRequest, server: int) -> bool:
        """Forward a request; return False if this server has to keep it for now."""
        now, token = self._clock.seconds(), self._meta.tokens.get(server)
        if self.would_overtake(routed, server) or self._has_lost_contact(server, now):
            return False
        if token is None:
            return self._send_single(routed, server)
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
        if not routed.hub:
            self._away[routed.number] = _Forwarded(routed, server, now)
            if not routed.row.is_reading:
                self._changes.setdefault(routed.key, [server, 0])[1] += 1
            self._timer = self._timer or self._clock.callLater(_POLL_INTERVAL, self._expire)
        return True

    def _forget(self, number: int) -> RoutedRequest:
        routed = self._away.pop(number).routed
        if not routed.row.is_reading:
            self._changes[routed.key][1] -= 1
            if not self._changes[routed.key][1]:
                del self._changes[routed.key]
        return routed

    def _is_given_up(self, forwarded: _Forwarded) -> bool:
        routed, server, sent = forwarded
        return self._clock.seconds() > routed.deadline or self._has_lost_contact(server, sent)

    def _expire(self) -> None:
        for number in [number for number, each in self._away.items() if self._is_given_up(each)]:
            routed, server, sent = self._away[number]
            self.end(self._forget(number))
            if self._has_lost_contact(server, sent):
                self._router.log_drop(routed.account, routed.message.subject, _UNFINISHED)
            else:
                self._router.log_drop(routed.account, routed.message.subject, _SLOW, "is slow")
        self._timer = self._clock.callLater(_POLL_INTERVAL, self._expire) if self._away else None

    def _returned(
        self, number: int, account: str, subject: str, hint: int, founder: int, failed: list[int]
    ) -> None:
        if number not in self._away or self._is_given_up(self._away[number]):
            reason = "it has reached no leader in time, and has had no effect"
            self._router.log_drop(account, str(subject).encode(errors="replace"), reason)
            return
        routed = self._forget(number)
        routed.founder, routed.failed = int(founder), (*map(int, failed),)
        self._router.targets.redirect(routed.key, 0 if founder else int(hint))
        self._router.returned(routed)

    # at any server

    def end(self, routed: RoutedRequest) -> None:
        """Free the place of a request at its entry server."""
        if routed.ticket is not None:
            self._router.admission.end(routed.ticket)
            self._router.barriers.end(routed)
        elif routed.entry and not self._router.is_closed:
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
                if number in self._away:
                    self.end(self._forget(number))
            for returned in returns:
                self._returned(*returned)
            requests = [_decode(sender, row, source) for row in rows]
            is_stale = rows and not self._is_valid(sender, token)
        except (ValueError, TypeError, OverflowError, RecursionError):
            self._log.warn(_UNREADABLE)
            return
        for routed in requests:
            if is_stale and routed.entry:
                routed.deadline = -inf
            self.copies.submit(routed)

    def _is_valid(self, sender: int, token: float) -> bool:
        # A token from the future was read before a reboot.
        return token <= self._clock.seconds() and not self._has_lost_contact(sender, token)

    # releases below cluster level 5

    def _send_single(self, routed: RoutedRequest, server: int) -> bool:
        record = self._meta.catalog.find(*routed.key)
        head = (
            routed.account,
            routed.describe(),
            None if routed.founder else routed.cluster,
            routed.deadline - self._clock.seconds(),
            routed.is_imported,
            routed.retries + 1,
            [*map(len, routed.message[:3])],
            routed.failed,
            routed.hub,
            record.created if record is not None else 0,
        )
        payload = b"".join([go_json(head), b"\n", *routed.message])
        if is_sent := bool(self._client.publish(self._subject(server), payload)):
            self.end(routed)
        return is_sent

    def _single_received(self, carrier: InternalMessage) -> None:
        source = BytesIO(carrier.payload)
        try:
            fields = json.loads(source.readline())
            account, client, cluster, left, is_imported, hops, sizes, failed, *more = fields
            message = InternalMessage(*map(source.read, [*sizes, -1]))
            encode, deadline = partial(go_json, {**client}), self._clock.seconds() + left
            founder = self._meta.server if cluster is None else 0
            cluster = str(client.get("cluster", "") if founder else cluster)
            routed = RoutedRequest(str(account), message, encode, cluster, deadline, is_imported)
            routed.retries, routed.failed = int(hops), (*map(int, failed),)
            routed.founder, routed.hub = founder, int(next(iter(more), 0))
        except (ValueError, TypeError, OverflowError, RecursionError):
            self._log.warn(_UNREADABLE)
            return
        self.copies.submit(routed)

    def close(self) -> None:
        """Send the last batches, and drop the requests that wait."""
        self._flushing.cancel()
        self._flush()
        self.copies.close()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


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
