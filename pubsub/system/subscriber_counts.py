"""``$SYS.DEBUG.SUBSCRIBERS``: the number of subscribers of a subject on all servers.

The server with the requester counts its own subscribers, and sends a request
(``$SYS.REQ.ACCOUNT.NSUBS``) to the other servers with connections of the account. It answers with
the sum when all have answered, or after half a second. So the requester receives one answer for any
number of servers (nats-server: debugSubscribers).
"""

from __future__ import annotations

import base64
from collections.abc import Container
from typing import TYPE_CHECKING

from pubsub.health.overloads import OverloadLog, overloads_of
from pubsub.router import subjects
from pubsub.steps import Steps, for_each
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import InternalMessage, IRouter, SubscriptionInfo
    from pubsub.system.bus import SystemBus

__all__ = ["SubscriberCounts", "count_subscribers"]

#: seconds to wait for other servers, as in nats-server
_TIMEOUT = 0.5
#: Maximum number of concurrent requests; further ones are not answered, because each causes a
#: search on all servers.
_MOST = 256
#: If more subscriptions than this match, those of the whole account are searched in steps.
_LISTED = 512


def count_subscribers(
    router: IRouter, clients: Container[int], account: str, subject: bytes, queue: bytes
) -> Steps[int]:
    """Return the number of subscribers of a subject in this process, in steps.

    :param clients: the ids of the clients that count.
    :param queue: count only the members of this queue group; ``b""`` for all subscribers.
    """
    few = None
    if subjects.is_valid_literal(subject):
        few = router.few_matching(account, subject, _LISTED)
    found = 0

    def count_client(row: SubscriptionInfo) -> None:
        nonlocal found
        if (few is not None or _overlaps(row.subject, subject)) and (
            not queue or row.queue == queue
        ):
            found += row.cid in clients

    yield from for_each(router.subscriptions(account) if few is None else few, count_client)
    return found


def _overlaps(subscribed: bytes, subject: bytes) -> bool:
    """Whether a subscription gets a literal subject, or is a part of one with wildcards."""
    if subjects.is_valid_literal(subject):
        return subjects.is_subset(subject, subscribed)
    return subjects.is_subset(subscribed, subject)


class SubscriberCounts:
    """Adds the numbers of subscribers on this and other servers.

    :param bus: sends the requests to the other servers.
    """

    def __init__(self, bus: SystemBus) -> None:
        self._bus = bus
        self._open: set[_Count] = set()
        self._number = 0
        self._overload = OverloadLog(
            bus.server.clock.seconds, "The server", overloads_of(bus.server)
        )

    def answer(self, reply: bytes, account: str, subject: bytes, queue: bytes, own: int) -> None:
        """Answer a request, at once or after the answers of the other servers.

        :param own: number of subscribers on this server.
        """
        bus = self._bus
        others = bus.server.accounts.servers_elsewhere(account)
        if not others:
            bus.answer(reply, b"%d" % own)
        elif len(self._open) < _MOST:
            self._number += 1
            inbox = f"$SYS._INBOX_.{bus.server.server_id}.{self._number}".encode()
            request = {"acc": account, "subject": subject.decode("utf-8", "replace")}
            if queue:
                request["queue"] = base64.b64encode(queue).decode("ascii")
            count = _Count(self, reply, inbox, own, others)
            self._open.add(count)
            bus.client.publish(b"$SYS.REQ.ACCOUNT.NSUBS", go_json(request), inbox)
        else:
            text = "it drops requests on $SYS.DEBUG.SUBSCRIBERS"
            self._overload.add("system_requests", text, sender=(bus.server.system_account, reply))

    def stop(self) -> None:
        """End all pending requests, because the server stops."""
        for count in list(self._open):
            count.end()


class _Count:
    """One request that waits for other servers."""

    def __init__(
        self, counts: SubscriberCounts, reply: bytes, inbox: bytes, own: int, others: int
    ) -> None:
        self._counts = counts
        self._bus = counts._bus
        self._reply = reply
        self._sum = own
        self._missing = others
        self._sid = self._bus.client.subscribe(inbox, self._count_received)
        self._late: IDelayedCall = self._bus.server.clock.callLater(_TIMEOUT, self._answer)

    def _count_received(self, message: InternalMessage) -> None:
        if message.payload.isdigit() and len(message.payload) < 10:
            self._sum += int(message.payload)
        self._missing -= 1
        if not self._missing:
            self._answer()

    def _answer(self) -> None:
        self.end()
        self._bus.answer(self._reply, b"%d" % self._sum)

    def end(self) -> None:
        """Stop waiting."""
        self._counts._open.discard(self)
        self._bus.client.unsubscribe(self._sid)
        if self._late.active():
            self._late.cancel()
