"""Delivers a message to its subscribers, in the simple way.

:mod:`pubsub.router.python.fast_path` does the same for the common case, prepared in advance.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.errors import SlowConsumer
from pubsub.interfaces import RouterSettings
from pubsub.router.python.backpressure import relief, report_client, report_sink
from pubsub.router.python.gateway_delivery import send_to_gateways
from pubsub.router.python.groups import deliver_to_group
from pubsub.router.python.latency_tracking import is_tracked, track_request
from pubsub.router.python.message import Message
from pubsub.router.python.message_traces import deliver_traced
from pubsub.router.python.on_behalf import drops_renamed
from pubsub.router.python.prefixes import ack_end, has_prefix, imported_reply
from pubsub.router.python.restrictions import is_visible
from pubsub.router.python.server_delivery import Targets
from pubsub.router.python.subscription import Forwarder, RemoteSubscription, Subscription
from pubsub.steps import Steps
from pubsub.values.links import BATCHED, CALLED_BACK, COUNTED, LIMITED, SERVER

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pubsub.router.python.account import Account
    from pubsub.router.python.index import Entry, Result
    from pubsub.router.python.state import GatewayMatch, Link, Router

__all__ = [
    "Fanout",
    "deliver_at_once",
    "deliver_to_subscriber",
    "frame_head",
    "stall_limit",
    "stall_publisher",
    "traced_payload",
]

_log = Logger()

#: How long a producer waits for a slow consumer, in seconds: above 75 % of max_pending, and at the
#: limit. nats-server's stallClientMinDuration and stallClientMaxDuration.
_SHORT_STALL = 0.002
_LONG_STALL = 0.005
#: Payloads of this size are shared by the output of all subscribers, as in the compiled router.
#: Copying a smaller one takes less time than the rest of its delivery.
_SHARED_PAYLOAD = 16384


def deliver_at_once(
    router: Router,
    account: Account,
    publisher: Link | None,
    result: Result,
    message: Message,
    payload: bytes,
) -> int:
    """Deliver to every plain subscription in ``result`` and to one member of each queue group.

    :return: the number of deliveries, including those to other servers.
    """
    plain = result.plain
    if len(plain) > 1 or result.groups:
        return Fanout(router, account, publisher, result, message, payload).at_once()
    # Most messages have one subscriber at most, and need no record of their progress.
    delivered = 0
    for entry in plain:
        if not isinstance(entry, RemoteSubscription):
            delivered = _deliver_to_one(router, publisher, entry, message, payload)
        elif entry.active and (targets := Targets(publisher, message)).accepts_plain(entry):
            targets.add(entry)
            delivered = targets.send(account, payload)
    if router.gateways.links:
        delivered += send_to_gateways(router, account, publisher, message, payload, ())
    return delivered


class Fanout:
    """One message on its way to the subscriptions in ``result``: first the plain ones, then the
    queue groups, and then the other servers.

    Both ways of delivering return the number of deliveries.
    """

    __slots__ = (
        "_account", "_delivered", "_message", "_payload", "_publisher", "_result", "_router",
        "_served", "_targets",
    )  # fmt: skip

    def __init__(
        self,
        router: Router,
        account: Account,
        publisher: Link | None,
        result: Result,
        message: Message,
        payload: bytes,
    ) -> None:
        self._router = router
        self._account = account
        self._publisher = publisher
        self._result = result
        self._message = message
        self._payload = payload
        #: the number of deliveries to plain subscriptions
        self._delivered = 0
        #: the queue groups that have received the message here
        self._served: set[bytes] = set()
        self._targets: Targets | None = None

    def at_once(self) -> int:
        """Deliver without interruption."""
        if self._result.plain:
            self._to_plain(self._result.plain)
        if self._result.groups:
            self._to_groups(self._result.groups)
        return self._to_servers()

    def in_steps(self, size: int) -> Steps[int]:
        """Deliver to ``size`` subscriptions or queue groups in each step."""
        plain, groups = self._result.plain, self._result.groups
        for start in range(0, len(plain), size):
            self._to_plain(plain[start : start + size])
            yield
        for start in range(0, len(groups), size):
            self._to_groups(groups[start : start + size])
            yield
        gateways, subject, matches = self._router.gateways, self._message.subject, None
        if gateways.takes_long(self._account, subject):
            matches = yield from gateways.match_in_steps(self._account, subject)
        if self._targets is not None:
            self._targets.replace_ended()
        return self._to_servers(matches)

    def _to_plain(self, entries: tuple[Entry, ...]) -> None:
        router, publisher, message = self._router, self._publisher, self._message
        for entry in entries:
            if isinstance(entry, RemoteSubscription):
                targets = self._targets = self._targets or Targets(publisher, message)
                if entry.active and targets.accepts_plain(entry):
                    targets.add(entry)
            else:
                self._delivered += _deliver_to_one(router, publisher, entry, message, self._payload)

    def _to_groups(self, groups: tuple[tuple[Entry, ...], ...]) -> None:
        router, publisher, message = self._router, self._publisher, self._message
        passed_on = publisher is not None and publisher.capabilities & SERVER
        if not (self._result.remote or passed_on):
            for members in groups:
                start = router.random.next() % len(members)
                if message.reply:
                    first = relief(members, members[start], message)
                    start = start if first is members[start] else members.index(first)
                for entry in members[start:] + members[:start]:
                    if _deliver_to_one(router, publisher, entry, message, self._payload):
                        self._served.add(entry.queue)
                        break
            return
        # The sender names the groups that it has chosen this server for.
        only_named = passed_on and (message.queues or not message.any_queue)
        targets = self._targets = self._targets or Targets(publisher, message)
        named = frozenset(message.queues)
        for members in groups:
            queue = members[0].queue
            if only_named and queue not in named:
                continue
            if deliver_to_group(
                members, publisher, targets, router.random, self._to_member, message
            ):
                self._served.add(queue)

    def _to_member(self, entry: Entry) -> bool:
        return bool(
            _deliver_to_one(self._router, self._publisher, entry, self._message, self._payload)
        )

    def _to_servers(self, matches: Sequence[GatewayMatch] | None = None) -> int:
        """Send to the other servers; return the number of all deliveries.

        :param matches: the gateways for the subject, if they were found in steps.
        """
        router, served = self._router, self._served
        delivered = self._delivered + len(served)
        if self._targets is not None:
            delivered += self._targets.send(self._account, self._payload)
            served.update(self._targets.served)
        if router.gateways.links:
            delivered += send_to_gateways(
                router,
                self._account,
                self._publisher,
                self._message,
                self._payload,
                served,
                matches,
            )
        return delivered


def _deliver_to_one(
    router: Router,
    publisher: Link | None,
    entry: Entry,
    message: Message,
    payload: bytes,
) -> int:
    """Deliver to one entry of the index; return the number of deliveries."""
    if isinstance(entry, Forwarder):
        if not entry.active:
            return 0
        if has_prefix(message.reply):
            entry.home.remember_reply(message.reply)
        return entry.forward(router, publisher, message, payload)
    assert isinstance(entry, Subscription)
    if entry.primary is None:
        return deliver_to_subscriber(publisher, entry, message, payload)
    if message.via:
        # An account does not export as a stream what it has imported as a service.
        return False
    if entry.mapping is not None:
        subject = entry.mapping(message.subject)
        if drops_renamed(router, entry.home, publisher, message, payload, subject):
            return False
        message = message.delivered_on(subject)
    if has_prefix(message.reply):
        message = message.delivered_on(message.subject)
        message.reply = imported_reply(message.reply)
    return deliver_to_subscriber(publisher, entry, message, payload)


def deliver_to_subscriber(
    publisher: Link | None, sub: Subscription, message: Message, payload: bytes
) -> bool:
    """Deliver to one subscription, if it may receive the message."""
    link = sub.link
    trace = link.router.trace
    if trace is not None:
        return deliver_traced(trace, publisher, sub, message, payload, deliver_to_subscriber)
    # Acks are also requested from streams, on subjects that no subscriber sees.
    if message.reply and (publisher is None or publisher.capabilities & (SERVER | CALLED_BACK)):
        message = _on_ack_subject(message)
    if link is publisher and not link.options.echo:
        return False
    if link.restriction and not is_visible(link.restriction, sub, message, payload):
        return False
    if link.deliver_check is not None and not link.deliver_check(message.subject, sub.queue):
        if publisher is not None:
            _note_denial(publisher, sub, message)
        return False
    if link.no_deliveries or not sub.active:
        return False
    sub.delivered += 1
    if not sub.max:
        return _send_to_link(publisher, sub, message, payload)
    primary = sub.primary or sub
    total = primary.total
    if total > sub.max:
        link.remove(primary)
        return False
    last = total == sub.max
    try:
        return _send_to_link(publisher, sub, message, payload)
    finally:
        if last:
            link.remove(primary)


def _note_denial(publisher: Link, sub: Subscription, message: Message) -> None:
    """See ``InternalClient.delivery_denied`` and ``RegisteredClient.delivery_withheld``."""
    if publisher.capabilities & CALLED_BACK:
        if hasattr(publisher.handler, "delivery_denied"):
            publisher.handler.delivery_denied()
    elif (
        publisher.capabilities & SERVER
        and sub.active
        and message.reply.startswith(b"$JS.ACK.")
        and hasattr(sub.link.handler, "delivery_withheld")
    ):
        sub.link.handler.delivery_withheld(sub.subject, message.reply)


def _send_to_link(
    publisher: Link | None, sub: Subscription, message: Message, payload: bytes
) -> bool:
    link = sub.link
    if link.mqtt is not None:
        return link.mqtt.deliver(publisher, sub, _without_prefix(link, message), payload)
    if message.header_size and not link.options.headers:
        payload = payload[message.header_size :]
        digits = b"%d" % len(payload)
        message = Message(message.subject, message.reply, len(payload), digits)
    link.out_msgs += 1
    link.out_bytes += message.size
    if link.capabilities & CALLED_BACK:
        owner = link if link.capabilities & COUNTED else link.home
        message = _without_prefix(owner, message)
        link.expect_answer(message.reply)
        _call_back(publisher, sub, message, payload)
        return True
    settings = link.router.settings
    behind = link.pending_bytes > stall_limit(settings)
    if behind and publisher is not None and publisher.capabilities & LIMITED:
        if settings.no_fast_producer_stall:
            return False
        stall_publisher(publisher, link)
    message = _without_prefix(link, message)
    link.expect_answer(message.reply)
    if publisher is not None and publisher.capabilities & SERVER and is_tracked(message.reply):
        track_request(link, message.subject, message.reply)
    if link.restriction is not None:
        message = message.delivered_on(message.subject.removeprefix(link.restriction.inbox))
    head, before = frame_head(sub, message), link.pending_bytes
    if message.size < _SHARED_PAYLOAD:
        link.write(b"%b\r\n%b\r\n" % (head, payload))
    else:
        for piece in (head + b"\r\n", payload, b"\r\n"):
            link.write(piece)
    if link.trace:
        verb, _, rest = head.partition(b" ")
        link.handler.traced("out", verb.decode(), rest)
        traced_payload(link, "out", payload)
    if link.capabilities & LIMITED and link.pending_bytes > settings.max_pending:
        link.handler.fault(SlowConsumer(f"{link.pending_bytes} bytes are pending"))
    else:
        report_client(publisher, sub, message, before, link.pending_bytes)
    return True


def _on_ack_subject(message: Message) -> Message:
    """The message on the subject behind the ``@`` of a JetStream reply, if there is one."""
    end = ack_end(message.reply)
    if not end:
        return message
    decoded = message.delivered_on(message.reply[end + 1 :])
    decoded.reply = message.reply[:end]
    return decoded


def _without_prefix(owner: Link | Account, message: Message) -> Message:
    """The message with its reply subject shortened; ``owner`` stores the prefixed one."""
    if not has_prefix(message.reply):
        return message
    message = message.delivered_on(message.subject)
    message.reply = owner.remember_reply(message.reply)
    return message


def frame_head(sub: Subscription, message: Message) -> bytes:
    """The MSG or HMSG line for a message to this subscriber, without CRLF."""
    reply = message.reply + b" " if message.reply else b""
    if message.header_size:
        return b"HMSG %b %b %b%b %b" % (
            message.subject, sub.sid, reply, message.header_digits, message.size_digits
        )  # fmt: skip
    return b"MSG %b %b %b%b" % (message.subject, sub.sid, reply, message.size_digits)


def _call_back(publisher: Link | None, sub: Subscription, message: Message, payload: bytes) -> None:
    link, cut = sub.link, message.header_size
    fields = (sub.sid, message.subject, message.reply, payload[:cut], payload[cut:])
    if link.capabilities & BATCHED:
        if (
            link.sender is not None
            and publisher is not None
            and publisher.capabilities & SERVER
            and not link.handler.admits_sender(publisher.handler)  # type: ignore[attr-defined]
        ):
            return
        link.batch.append(fields)
        link.make_dirty()
        if link.output_paused:
            link.router.turns.end_slice()
            report_sink(publisher, sub, message)
        return
    router = link.router
    before = router.current_requester
    router.current_requester = publisher.handler if publisher is not None else None
    try:
        link.handler.message_received(*fields)
    except Exception:  # noqa: BLE001 (third-party code; deliver to the others)
        _log.failure("A handler failed on {subject!r}", subject=message.subject)
    finally:
        # a subscriber may publish to another one
        router.current_requester = before


def stall_limit(settings: RouterSettings) -> int:
    """Pending bytes above which a consumer delays its producers: 75 %, as in nats-server."""
    return settings.max_pending // 4 * 3


def stall_publisher(publisher: Link, link: Link) -> None:
    """Pause the producer for a slow consumer, once per read."""
    if publisher.stalled:
        return
    publisher.stalled = True
    link.stalls += 1
    full = link.pending_bytes >= link.router.settings.max_pending
    publisher.handler.stall(_LONG_STALL if full else _SHORT_STALL)
    if hasattr(link.handler, "publisher_stalled"):
        link.handler.publisher_stalled(publisher.handler)


def traced_payload(link: Link, direction: str, payload: bytes) -> None:
    """Report a payload, including headers; the handler shortens it.

    An empty payload is not reported, as in nats-server.
    """
    if payload:
        link.handler.traced(direction, "MSG_PAYLOAD", payload)
