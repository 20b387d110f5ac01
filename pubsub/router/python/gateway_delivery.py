"""Sending to other clusters: which of them need a message, and the frame for each.

Theory of operation. The subscriptions of other clusters have a separate index in each account
(``Account.gateway_index``), since they do not belong to this cluster. For a subject they become one
:class:`GatewayMatch` for each gateway with subscriptions. The result is cached until subscriptions,
gateways, or assumptions about old gateways change.

A message goes to a gateway if that cluster has a subscription without a queue group, or a queue
group without members in this cluster and in nearer clusters. A message on the prefixed reply
subject of a cluster (:mod:`pubsub.router.python.prefixes`) goes to that cluster in any case.
(nats-server: ``sendMsgToGateways``, ``gatewayInterest``.)
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Container, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING

from pubsub.interfaces import PeerKind
from pubsub.router.python.index import BRIEF
from pubsub.router.python.message_traces import send_traced
from pubsub.router.python.on_behalf import marked
from pubsub.router.python.prefixes import MAPPED_SECONDS, gateway_prefix_of
from pubsub.router.python.server_delivery import (
    ANSWERS,
    report_long_line,
    room_in_line,
    send_frame,
    server_may_receive,
    sizes_and_payload,
)
from pubsub.values.links import SUPERCLUSTER

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.message import Message
    from pubsub.router.python.state import GatewayMatch, Link, Router

__all__ = ["send_to_gateways"]

_NO_QUEUES: list[bytes] = []


# --- replies to new subscriptions -------------------------------------------------------


def _has_recent_subscriber(router: Router, account: Account, reply: bytes) -> bool:
    """Whether ``reply`` has a new subscription, which other clusters may not have received."""
    now = router.monotonic()
    if now - account.last_subscribed >= MAPPED_SECONDS:
        return False
    entries = account.few_matching(reply, BRIEF)
    # If finding out takes long: the prefix does no harm.
    return entries is None or any(now - entry.since < MAPPED_SECONDS for entry in entries)


def _prefixed_reply(router: Router, account: Account, link: Link, reply: bytes) -> bytes:
    """The reply subject for other clusters; ``link`` is the gateway to the first of them."""
    names = router.gateways.names
    if not reply or names is None or not _has_recent_subscriber(router, account, reply):
        return reply
    if link.peer.old_replies:
        return b"$GR.%b.%b" % (names.old_cluster, reply)
    return b"_GR_.%b.%b.%b" % (names.cluster, names.server, reply)


# --- sending ----------------------------------------------------------------------------


def _is_for_gateways(publisher: Link | None, message: Message) -> bool:
    """Whether this server sends the message to other clusters."""
    if publisher is None or not publisher.capabilities & SUPERCLUSTER or message.via:
        return True
    return message.returned and not message.subject.startswith(ANSWERS)


def send_to_gateways(
    router: Router,
    account: Account,
    publisher: Link | None,
    message: Message,
    payload: bytes,
    served: Container[bytes],
    matches: Sequence[GatewayMatch] | None = None,
) -> int:
    """Send to the gateways with subscriptions, or to that of the prefix; return their number.

    :param served: queue groups that have received the message.
    :param matches: the gateways for the subject, if they were found in steps.
    """
    gateways = router.gateways
    if not gateways.links or not _is_for_gateways(publisher, message):
        return 0
    prefix = gateway_prefix_of(message.subject)
    if prefix is not None:
        chosen = [(link, _NO_QUEUES) for link in gateways.links if prefix.leads_to(link.peer)]
    else:
        only = None
        if publisher is not None and publisher.kind == PeerKind.LEAF and not message.via:
            # The leaf node, or the server that sent the message there, serves the others.
            # It knows none of those for a subject that this server has mapped.
            only = frozenset(message.queues) if message.queues or not message.any_queue else None
        if matches is None:
            matches = gateways.match(account, message.subject)
        chosen = _choose(account, message, matches, served, only)
    if not chosen:
        return 0
    reply = _prefixed_reply(router, account, chosen[0][0], message.reply)
    return sum(
        _send(account, publisher, link, message, reply, queues, payload) for link, queues in chosen
    )


def _choose(
    account: Account,
    message: Message,
    matches: Sequence[GatewayMatch],
    served: Container[bytes],
    only: Container[bytes] | None,
) -> list[tuple[Link, list[bytes]]]:
    """The gateways for a message, and their queue groups: each group is served by one cluster."""
    chosen = []
    done: set[bytes] = set()
    for link, plain, groups in matches:
        queues = [
            queue
            for queue in groups
            if queue not in served and queue not in done and (only is None or queue in only)
        ]
        if queues:
            ends = [*accumulate(len(queue) + 1 for queue in queues)]
            room = room_in_line(link, message.subject, message.reply)
            if ends[-1] > room:
                del queues[bisect_right(ends, room) :]
                report_long_line(link, account, message)
        done.update(queues)
        if plain or queues:
            chosen.append((link, queues))
    return chosen


def _send(
    account: Account,
    publisher: Link | None,
    link: Link,
    message: Message,
    reply: bytes,
    queues: list[bytes],
    payload: bytes,
) -> bool:
    if link.router.trace is not None:
        return send_traced(
            link,
            message,
            payload,
            lambda changed, body: _send(account, publisher, link, changed, reply, queues, body),
        )
    if link.closed or not server_may_receive(link, message.subject):
        return False
    if room_in_line(link, message.subject, message.reply) < 0:
        report_long_line(link, account, message)
        return False
    message, payload = marked(message, payload)
    sizes, payload = sizes_and_payload(link, message, payload)
    verb = b"HMSG" if len(sizes) > 1 else b"RMSG"
    fields = [verb, account.wire_name, message.subject]
    if queues:
        fields += [b"+", reply] if reply else [b"|"]
        fields += queues
    elif reply:
        fields.append(reply)
    link.expect_answer(reply)
    send_frame(link, account, message, b" ".join([*fields, *sizes]), payload, publisher)
    return True
