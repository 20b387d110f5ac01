"""Sends messages to other servers, once to each, however many of its subscriptions match.

These are servers of this cluster, leaf nodes and hubs; for other clusters see ``gateway_delivery``.

They are collected during the delivery, and receive the message after the local subscribers.
(nats-server: ``addSubToRouteTargets``, ``msgHeaderForRouteOrLeaf``.)
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from pubsub.errors import SlowConsumer
from pubsub.interfaces import PeerKind
from pubsub.router.long_lines import LINE_FACTOR
from pubsub.router.python.backpressure import report_server
from pubsub.router.python.message import Message
from pubsub.router.python.message_traces import send_traced
from pubsub.router.python.on_behalf import drops_renamed, marked
from pubsub.router.python.prefixes import imported_reply, without_prefix
from pubsub.router.python.subscription import RemoteSubscription
from pubsub.values.links import SERVER

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.state import Link

__all__ = [
    "ANSWERS",
    "Targets",
    "report_long_line",
    "room_in_line",
    "send_frame",
    "server_may_receive",
    "sizes_and_payload",
]

#: The first token of the subjects for answers from imported services.
ANSWERS = b"_R_."


def _cluster_of(link: Link) -> bytes:
    """The cluster at the other end of a leaf's link, ``b""`` if it has none."""
    return link.peer.origin.encode("utf-8", "surrogateescape")


def _origin_of(publisher: Link | None, message: Message) -> bytes:
    """The cluster of the leaf node that sent a message, to this server or to another one."""
    if publisher is not None and publisher.kind == PeerKind.LEAF:
        return _cluster_of(publisher)
    return message.origin


class Targets:
    """The servers that receive one message, in the order in which they were found."""

    __slots__ = ("_found", "_message", "_origin", "_publisher", "_room", "served")

    def __init__(self, publisher: Link | None, message: Message) -> None:
        self._publisher = publisher
        self._message = message
        # A message that an account imported through a service was not published there.
        self._origin = b"" if message.via else _origin_of(publisher, message)
        #: the matching subscriptions of each server, and the queue groups chosen there
        self._found: dict[Link, tuple[list[RemoteSubscription], list[bytes]]] = {}
        #: the bytes that each line has left for queue groups; negative if one did not fit
        self._room: dict[Link, int] = {}
        #: queue groups that the message was sent to on other servers
        self.served: list[bytes] = []

    def add(self, entry: RemoteSubscription) -> None:
        """Send the message to the server of ``entry``, and to its queue group if it has one."""
        found = self._found.get(entry.link)
        if found is None:
            found = self._found[entry.link] = ([], [])
        elif found[0] and self._is_renamed_in_vain(found[0][0]):
            del found[0][0]
        if entry.queue and self._take_room(entry):
            found[1].append(entry.queue)
        elif entry.queue and found[0]:
            return
        found[0].append(entry)

    def _is_renamed_in_vain(self, entry: RemoteSubscription) -> bool:
        """Whether an import gives the message a subject that its server may not receive. Another
        import may give it one that it may."""
        return entry.active and entry.primary is not None and self.is_denied(entry)

    def _take_room(self, entry: RemoteSubscription) -> bool:
        """Whether the line for the server of ``entry`` has room for its queue group."""
        link, message = entry.link, self._message
        room = self._room.get(link)
        if room is None:
            room = room_in_line(link, message.subject, message.reply)
        if room < 0:
            return False
        room = self._room[link] = room - len(entry.queue) - 1
        if room < 0:
            report_long_line(link, entry.home, message)
        return room >= 0

    def replace_ended(self) -> None:
        """Send to each server for its first subscription that has not ended since :meth:`add`."""
        for entries, _ in self._found.values():
            entries[0] = next((entry for entry in entries if entry.active), entries[0])

    def accepts_plain(self, entry: RemoteSubscription) -> bool:
        """Whether the server of ``entry``, which has no queue group, may receive the message."""
        link, publisher, message = entry.link, self._publisher, self._message
        routed = publisher is not None and publisher.kind == PeerKind.ROUTE
        if link.kind == PeerKind.ROUTE:
            if publisher is None or not routed:
                return link.peer.worker or not self.from_hub
            # One hop: the sender has sent it to all other servers, too.
            return publisher.peer.worker != link.peer.worker or message.answer or message.returned
        if link.kind != PeerKind.LEAF or link is publisher or self.is_echo(entry):
            return False
        if entry.primary is not None and message.via:
            # An account does not export as a stream what it has imported as a service.
            return False
        # Each server of a cluster has its own link to the hub, which its workers share.
        if not self.from_cluster_peer or not link.peer.spoke or message.answer:
            return True
        return message.subject.startswith(ANSWERS)

    @property
    def _from_leaf(self) -> bool:
        """Whether the message came from another leaf node or hub, here or at another server."""
        publisher, message = self._publisher, self._message
        if publisher is None or message.via:
            return False
        return publisher.kind == PeerKind.LEAF or bool(message.origin)

    @property
    def from_hub(self) -> bool:
        """Whether the message came from a hub of this server."""
        publisher = self._publisher
        return publisher is not None and publisher.kind == PeerKind.LEAF and publisher.peer.spoke

    @property
    def from_cluster_peer(self) -> bool:
        """Whether the message came from another server of this cluster, and not from a worker."""
        link = self._publisher
        return link is not None and link.kind == PeerKind.ROUTE and not link.peer.worker

    def is_echo(self, entry: RemoteSubscription) -> bool:
        """Whether the message would return to the cluster that it came from, or reach an isolated
        leaf node from another one.

        An imported message may return, since that cluster has it in another account only; but not
        to the hub that it came from: with imports at both ends there would be a loop.
        (nats-server: ``isLeafEcho``.)
        """
        if entry.link.peer.isolated and self._from_leaf:
            return True
        theirs = _cluster_of(entry.link)
        if entry.primary is None and not self._message.via:
            return bool(self._origin) and self._origin == theirs
        publisher = self._publisher
        if publisher is None or not (self.from_hub and entry.link.peer.spoke):
            return False
        # A hub without a cluster name may be the one that the message came from.
        return not theirs or _cluster_of(publisher) in (b"", theirs)

    def is_denied(self, member: RemoteSubscription) -> bool:
        """Whether a member behind a leaf node may not get the message, or has ended meanwhile."""
        allows, subject = member.link.deliver_check, self._message.subject
        if member.link.kind != PeerKind.LEAF or allows is None:
            return False
        if member.mapping is not None:
            subject = member.mapping(subject)
        return not (allows(without_prefix(subject), member.queue) and member.active)

    def is_from_cluster(self, origin: bytes) -> bool:
        """Whether the message came from the leaf nodes of the cluster ``origin``."""
        return bool(self._origin) and self._origin == origin

    def send(self, account: Account, payload: bytes) -> int:
        """Write the frames and return their number; adds to :attr:`served`."""
        sent = 0
        for entries, queues in list(self._found.values()):
            if self._send(account, entries[0], queues, payload):
                sent += 1
                self.served += queues
        return sent

    def _send(
        self, account: Account, entry: RemoteSubscription, queues: list[bytes], payload: bytes
    ) -> bool:
        link, message = entry.link, self._message
        if link.router.trace is not None:
            return send_traced(
                link, message, payload, partial(self._send_hop, account, entry, queues)
            )
        if link.no_deliveries or not entry.active:
            return False
        subject = message.subject if entry.mapping is None else entry.mapping(message.subject)
        # Permissions apply to the subject that crosses the link, which the other end checks, too.
        if not server_may_receive(link, subject) or link.no_deliveries or not entry.active:
            return False
        if entry.mapping is not None and drops_renamed(
            link.router, account, self._publisher, message, payload, subject
        ):
            return False
        reply = message.reply if entry.primary is None else imported_reply(message.reply)
        if room_in_line(link, subject, reply) < 0:
            report_long_line(link, account, message)
            return False
        message, payload = marked(message, payload)
        sizes, payload = sizes_and_payload(link, message, payload)
        if 0 <= link.peer.max_payload < len(payload):
            room = min(message.header_size, link.peer.header_room) if link.peer.headers else 0
            if len(payload) > link.peer.max_payload + room:
                link.handler.message_too_large(subject, len(payload))  # type: ignore[attr-defined]
                # as if a later server had dropped it: a consumer must not take its reader for gone
                return True
        head = self._head(account, link, subject, reply, queues, sizes)
        if link.sender is not None:
            self._report_sender(link)
        entry.delivered += 1
        link.expect_answer(reply)
        send_frame(link, account, self._message, head, payload, self._publisher, entry)
        return True

    def _report_sender(self, link: Link) -> None:
        """Tell the handler if the next frame has another sender."""
        publisher, cid, handler = self._publisher, 0, None
        if publisher is not None and publisher.capabilities & SERVER:
            cid, handler = publisher.cid, publisher.handler
        if link.sender != cid:
            link.sender = cid
            link.handler.sender_changed(handler)  # type: ignore[attr-defined]

    def _send_hop(
        self,
        account: Account,
        entry: RemoteSubscription,
        queues: list[bytes],
        message: Message,
        payload: bytes,
    ) -> bool:
        """Send the message with other headers."""
        before, self._message = self._message, message
        try:
            return self._send(account, entry, queues, payload)
        finally:
            self._message = before

    def _head(
        self,
        account: Account,
        link: Link,
        subject: bytes,
        reply: bytes,
        queues: list[bytes],
        sizes: list[bytes],
    ) -> bytes:
        """The line in front of the payload, without CRLF."""
        publisher = self._publisher
        verb, fields = b"LMSG", [subject]
        with_origin = False
        if link.kind == PeerKind.ROUTE:
            if link.peer_account is None:
                fields.insert(0, account.wire_name)
            leaf = publisher is not None and publisher.kind == PeerKind.LEAF
            with_origin = leaf and link.peer.leaf_origins and bool(self._origin)
            if with_origin:
                fields.insert(0, self._origin)
            else:
                verb = b"RMSG"
        if queues:
            fields += [b"+", reply] if reply else [b"|"]
            fields += queues
        elif reply:
            fields.append(reply)
        if len(sizes) > 1:
            verb = verb if with_origin else b"HMSG"
        elif with_origin:
            fields.append(b"0")
        return b" ".join([verb, *fields, *sizes])


# --- one frame --------------------------------------------------------------------------


def server_may_receive(link: Link, subject: bytes) -> bool:
    """Whether a server may receive messages on ``subject``; prefixes of replies are ignored."""
    return link.deliver_check is None or link.deliver_check(without_prefix(subject), b"")


def room_in_line(link: Link, subject: bytes, reply: bytes) -> int:
    """The bytes that a line for a server has for queue groups; negative if it is too long."""
    return link.router.settings.max_control_line * LINE_FACTOR - len(subject) - len(reply)


def report_long_line(link: Link, account: Account, message: Message) -> None:
    """Log that a message does not reach all subscribers of another server."""
    link.router.long_lines.report(account.name, message.subject, link.router.monotonic())


def sizes_and_payload(link: Link, message: Message, payload: bytes) -> tuple[list[bytes], bytes]:
    """The sizes that end the line, and the payload, with headers if the server supports them."""
    if not message.header_size:
        return [message.size_digits], payload
    if link.peer.headers:
        return [message.header_digits, message.size_digits], payload
    payload = payload[message.header_size :]
    return [b"%d" % len(payload)], payload


def send_frame(
    link: Link,
    account: Account,
    message: Message,
    head: bytes,
    payload: bytes,
    publisher: Link | None = None,
    sub: RemoteSubscription | None = None,
) -> None:
    """Queue one message of ``account`` for a server; ``head`` is its line without CRLF."""
    link.out_msgs += 1
    link.out_bytes += len(payload)
    traffic = account.server_traffic[link.kind]
    traffic[2] += 1
    traffic[3] += len(payload)
    before = link.pending_bytes
    link.write(b"%b\r\n%b\r\n" % (head, payload))
    if link.trace:
        verb, _, rest = head.partition(b" ")
        link.handler.traced("out", verb.decode(), rest)
        if payload:
            link.handler.traced("out", "MSG_PAYLOAD", payload)
    if link.pending_bytes > link.router.settings.most_pending(link.kind):
        link.handler.fault(SlowConsumer(f"{link.pending_bytes} bytes are pending"))
    else:
        report_server(publisher, link, account, sub, message, before)
