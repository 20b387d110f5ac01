"""Keeps a cluster member that has stood still from undoing what its clients did meanwhile.

What has waited in its sockets may have timed out, and have been repeated through another member.
Its age is unknown: the kernel dates only the last segment, and a paused machine gets the old ones
again. So each peer gets a PING after a freeze, and its input is *late* up to the answer.

* A late deletion, purge or update is refused.
* A late message for a stream is dropped if it has a reply subject and its client has left.

A timer notices a freeze. If input is read first, the router's late hook does.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from math import inf
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.grants.labels import original_subject
from pubsub.health.conditions import LATE_MESSAGES_DROPPED
from pubsub.interfaces import IMessageHook
from pubsub.jetstream.timeouts import REQUEST_TIMEOUT
from pubsub.parts.part import ServerPart
from pubsub.router.guards import api_request
from pubsub.transport.tcp import peer_state
from pubsub.values.connection_type import ConnectionType
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.client.context import ClientContext
    from pubsub.client.protocol import ClientProtocol
    from pubsub.cluster.round_trips import SynchronizedConnection
    from pubsub.interfaces import ILink

__all__ = ["FreezeWatch"]

#: Seconds between two readings of the clock. A freeze can seem longer by so much.
_INTERVAL = 0.25
#: Seconds of TCP's longest delay before a retransmission, which is also no longer than the outage.
_LONGEST_BACKOFF = 120.0
#: The types of the requests that could undo later work, by the start of their subjects.
_DESTRUCTIVE = {
    b"STREAM.DELETE.": "stream_delete",
    b"STREAM.PURGE.": "stream_purge",
    b"STREAM.UPDATE.": "stream_update",
    b"STREAM.MSG.DELETE.": "stream_msg_delete",
    b"CONSUMER.DELETE.": "consumer_delete",
    b"CONSUMER.PAUSE.": "consumer_pause",
    b"CONSUMER.RESET.": "consumer_reset",
    b"ACCOUNT.PURGE.": "account_purge",
}
_CONSUMER_CHANGES = b"CONSUMER.CREATE.", b"CONSUMER.DURABLE.CREATE."
_UPDATE = re.compile(rb'"action"\s*:\s*"update"')
#: The code is that of other requests that have waited too long, and have had no effect.
_ERROR = {
    "code": 429,
    "err_code": 10167,
    "description": "too many requests: it has waited in a frozen server, and has had no effect",
}


def _refusal(subject: bytes, payload: bytes) -> bytes:
    """The answer to a late message; ``b""`` unless it is a destructive request."""
    request = api_request(original_subject(subject))
    kind = next((kind for start, kind in _DESTRUCTIVE.items() if request.startswith(start)), "")
    if request.startswith(_CONSUMER_CHANGES) and _UPDATE.search(payload):
        kind = "consumer_create"
    if not kind:
        return b""
    return go_json({"type": f"io.nats.jetstream.api.v1.{kind}_response", "error": _ERROR})


@implementer(IMessageHook)
class FreezeWatch(ServerPart):
    """Watches one process of a server with routes or gateways.

    :param links: returns the links whose requests enter the cluster here.
    """

    name = "freezes"
    _log = Logger()

    def __init__(
        self, context: ClientContext, links: Callable[[], Iterable[SynchronizedConnection]]
    ) -> None:
        self._context, self._links = context, links
        self._timer: IDelayedCall | None = None
        #: when the reactor was last seen to turn, and when input ceases to be late without a PONG
        self._turned = self._expiry = 0.0
        #: the clients with late input, and the number of the PONG that ends it
        self._clients: dict[ClientProtocol, float] = {}
        #: those that have closed their connections during a freeze
        self._gone: set[ClientProtocol] = set()
        #: the links with late input, and the round trip that ends it
        self._round_trips: dict[object, Deferred[None]] = {}
        #: not yet logged
        self._refused = self._dropped = 0

    def start(self) -> None:
        """Begin to watch."""
        self._turned = self._context.monotonic()
        self._turn()

    def stop(self) -> None:
        """Cease to watch."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._context.router.set_late_hook(None, 0.0)
            self._report()

    def late_refusal(self, sender: object, subject: bytes, payload: bytes) -> bytes | None:
        """Decide about the message that a connection is delivering, and count a refusal.

        :returns: ``None`` if it is not late; else the answer that refuses it, or ``b""``.
        """
        self._check()
        if not self._is_late(sender):
            return None
        answer = _refusal(subject, payload)
        self._refused += bool(answer)
        return answer

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        """Decide about a client's message after a freeze (IMessageHook)."""
        context = self._context
        client = context.registry.open.get(link.cid)
        self._check()
        if client is None or not self._is_late(client):
            return True
        path = context.accounts.service_path(link.account, subject)
        if answer := next(filter(None, (_refusal(name, payload) for _, name in path)), b""):
            self._refused += 1
            # An answer to a closed socket would cause a reset, which loses the rest of its input.
            if reply and client not in self._gone:
                inbox = b"" if client.restriction is None else client.restriction.inbox
                context.router.publish(link.account, inbox + reply, b"", b"", answer)
            return False
        is_abandoned = bool(reply) and client in self._gone
        stored = context.accounts.outlines.stored
        if is_abandoned and any(stored(account).includes(name) for account, name in path):
            self._dropped += 1
            return False
        return True

    def _is_late(self, sender: Any) -> bool:
        if sender in self._clients:
            return bool(sender.pongs < self._clients[sender])
        return sender in self._round_trips and not self._round_trips[sender].called

    def _turn(self) -> None:
        self._timer = self._context.clock.callLater(_INTERVAL, self._turn)
        self._check()
        self._turned = self._context.monotonic()
        self._clients = {k: v for k, v in self._clients.items() if self._is_awaited(k)}
        self._round_trips = {k: v for k, v in self._round_trips.items() if self._is_awaited(k)}
        self._gone.intersection_update(self._clients)
        self._context.router.set_late_hook(self, 0.0 if self._clients else REQUEST_TIMEOUT)
        self._report()

    def _is_awaited(self, peer: Any) -> bool:
        """Whether a connection may have more late input. A peer that never answers must not keep
        the hook, which slows down all clients."""
        has_time = self._turned < self._expiry or peer.paused or peer in self._gone
        return bool(has_time and peer.closed_state is None and self._is_late(peer))

    def _check(self) -> None:
        """Notice a freeze that has just ended."""
        context, now = self._context, self._context.monotonic()
        seconds = now - self._turned
        if seconds <= REQUEST_TIMEOUT or self._timer is None:
            return
        self._turned = now
        if not context.options.jetstream.enabled:
            return
        self._log.warn("This server has stood still for {seconds:.1f}s", seconds=seconds)
        self._expiry = max(self._expiry, now + min(seconds, _LONGEST_BACKOFF))
        for client in [*context.registry.open.values()]:
            # A client publishes only after its login, and may take a PING for the end of that.
            if client.connection_type is not ConnectionType.MQTT and client.ping_postponed() <= 0:
                self._mark(client)
        self._round_trips = {each: each.synchronize() for each in self._links()}
        context.registry.flush_soon()
        context.router.set_late_hook(self, 0.0)

    def _mark(self, client: ClientProtocol) -> None:
        _, has_left = peer_state(client.transport)
        if has_left:
            # A PING would cause a reset, and so lose its core messages.
            self._gone.add(client)
        self._clients[client] = inf if has_left else client.ping()

    def _report(self) -> None:
        if self._refused or self._dropped:
            text = (
                f"after a freeze, refused {self._refused} deletions, purges or updates, and dropped"
                f" {self._dropped} stream messages of clients that have left"
            )
            self._refused = self._dropped = 0
            self._log.warn("JetStream: {text}", text=text)
            self._context.registry.late_deliveries.add(LATE_MESSAGES_DROPPED.problem(text))
