"""Answers across gateways: from other clusters to requesters here, and in the other direction.

Theory of operation. A message on a prefixed subject (:mod:`pubsub.router.python.prefixes`) from
another server is an answer for a requester in this cluster. It goes to the subscriber of the
subject without the prefix, or first to the server in the prefix.

A message with a prefixed reply subject is a request from another cluster. Clients and the server
itself receive the reply subject without the prefix, which is remembered for each of them
(``remember_reply``). What they publish there is the answer: it goes to the cluster in the prefix,
and to the hubs of this server, which may know that cluster, but to no other subscriber.

(nats-server: ``handleGatewayReply``, ``deliverMsg``, ``handleGWReplyMap``.)
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from pubsub.interfaces import PeerKind
from pubsub.router.python.backlog import match_and_deliver
from pubsub.router.python.gateway_delivery import send_to_gateways
from pubsub.router.python.message_traces import send_traced
from pubsub.router.python.on_behalf import marked
from pubsub.router.python.prefixes import GatewayPrefix, gateway_prefix_of
from pubsub.router.python.server_delivery import ANSWERS, Targets, send_frame, sizes_and_payload
from pubsub.router.python.subscription import Forwarder, RemoteSubscription
from pubsub.values.links import SUPERCLUSTER

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.message import Message
    from pubsub.router.python.state import Link, Router

__all__ = ["send_gateway_reply", "lacks_interest", "deliver_gateway_reply", "find_mapped_reply"]


# --- from other clusters ----------------------------------------------------------------


def deliver_gateway_reply(
    link: Link, home: Account, message: Message, payload: bytes
) -> int | None:
    """Deliver an answer to the requester here; return the number of links that receive it.

    The result is ``None`` if the message is not an answer from another cluster.
    """
    gateways = link.router.gateways
    if gateways.names is None or not link.capabilities & SUPERCLUSTER:
        return None
    prefix = gateway_prefix_of(message.subject)
    if prefix is None:
        return None
    if not gateways.is_local_cluster(prefix):
        return 0
    if link.kind == PeerKind.GATEWAY and prefix.server and prefix.server != gateways.names.server:
        route = _route_to(link.router, home, prefix)
        if route is not None:
            _forward(route, home, message, payload)
            return 1
    message.subject = prefix.subject
    message.returned = message.any_queue = True
    return match_and_deliver(link.router, home, link, message, payload)


def _route_to(router: Router, home: Account, prefix: GatewayPrefix) -> Link | None:
    """The route to the server in the prefix: one for this account only, or else a shared one."""
    routes = [route for route in router.routes if route.peer.hash == prefix.server]
    for account in (home, None):
        for route in routes:
            if route.peer_account is account and not route.closed:
                return route
    return None


def _forward(route: Link, home: Account, message: Message, payload: bytes) -> bool:
    """Forward an answer with its prefix to the server of the requester; return whether it was
    sent."""
    if route.router.trace is not None:
        return send_traced(route, message, payload, partial(_forward, route, home))
    message, payload = marked(message, payload)
    sizes, payload = sizes_and_payload(route, message, payload)
    fields = [b"HMSG" if len(sizes) > 1 else b"RMSG"]
    if route.peer_account is None:
        fields.append(home.wire_name)
    fields.append(message.subject)
    if message.reply:
        fields.append(message.reply)
    send_frame(route, home, message, b" ".join([*fields, *sizes]), payload)
    return True


def lacks_interest(home: Account, subject: bytes) -> bool:
    """Whether another cluster should be notified that the subject has no subscribers here."""
    if home.services and subject.startswith(ANSWERS):
        return False
    result = home.find_briefly(subject)
    return result is not None and all(
        isinstance(entry, Forwarder) and entry.uncounted for entry in result.plain
    )


# --- to other clusters ------------------------------------------------------------------


def find_mapped_reply(owner: Link | Account, subject: bytes) -> bytes | None:
    """The prefixed reply subject, if ``owner`` received ``subject`` in its place."""
    return None if owner.mapped_replies is None else owner.mapped_replies.find(subject)


def send_gateway_reply(
    router: Router,
    home: Account,
    publisher: Link | None,
    message: Message,
    payload: bytes,
) -> int:
    """Send a message on a prefixed reply subject; return the number of links, but at least 1."""
    targets = Targets(publisher, message)
    for hub in router.hubs:
        if (hub.peer_account or hub.home) is home:
            targets.add(RemoteSubscription(hub, home, (b"", home.name, message.subject, b""), 1, 0))
    sent = targets.send(home, payload)
    return max(1, sent + send_to_gateways(router, home, publisher, message, payload, ()))
