"""The options, descriptions and counters of the router and its links."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

__all__ = [
    "BACKLOG_IS_FULL",
    "BATCHED",
    "CALLED_BACK",
    "COUNTED",
    "HEADER_ROOM",
    "LIMITED",
    "LONGEST_CACHED",
    "MQTT",
    "PARSED",
    "SERVER",
    "SUPERCLUSTER",
    "TURN",
    "GatewayNames",
    "InternalMessage",
    "LinkCounters",
    "LinkOptions",
    "PeerKind",
    "RouterSettings",
    "ServerPeer",
    "SubscriptionInfo",
    "TrafficCounters",
]


#: Seconds that one turn of the reactor may spend on input and output that earlier turns have left
#: over. All other links wait for this time, and again while all output is written. The goal is a
#: delay below 20 ms, which leaves room for steps that cannot be divided. With less than 2 ms, a
#: read of 1 MiB of small messages, the most efficient size, would not be processed in one piece.
TURN = 0.003

#: The line that both routers log when they begin to drop messages of the server.
BACKLOG_IS_FULL = (
    "Account {account}: more than {size} bytes (max_pending) of the server's own messages wait for "
    "very many subscriptions, so further ones are dropped; max_subscriptions limits their number"
)


#: The capabilities of a link: bits of :attr:`PeerKind.capabilities`. The routers test these, so
#: that a new kind of peer needs one row in the table below. They are plain numbers, since a test of
#: an ``IntFlag`` takes as long as a delivery. ``router/native/types.pxd`` has the same numbers.
#:
#: The router parses the link's input.
PARSED = 1
#: The link's messages are counted for its account.
COUNTED = 2
#: The limits of clients, the reserved subjects and the message hook apply.
LIMITED = 4
#: Messages are passed to the link's handler as objects, not to the transport as text.
CALLED_BACK = 8
#: The handler receives messages in batches, once per turn.
BATCHED = 16
#: Another server is at the other end, with its own verbs and subscriptions.
SERVER = 32
#: That server belongs to the same cluster or supercluster. It has already processed the imports for
#: its messages, and forwards only messages from clients and leaf nodes.
SUPERCLUSTER = 64
#: The client speaks MQTT. No kind has this bit: ``IRouter.mqtt_link`` adds it.
MQTT = 128
#: Reserved: the compiled router sets this for the links of restricted users.
RESTRICTED = 256
#: Reserved: likewise for links with a guard.
GUARDED = 1024

#: The longest subject in caches, which count only entries. An MQTT topic can be 50 times as long.
LONGEST_CACHED = 4096


class PeerKind(enum.IntEnum):
    """The kind of peer at the other end of a link."""

    #: an application, over any protocol
    CLIENT = 0
    #: another server of this cluster
    ROUTE = 1
    #: a server of another cluster
    GATEWAY = 2
    #: a leaf node, or a hub of this server
    LEAF = 3
    #: a Python callable inside this process: each message is passed to
    #: :meth:`ILinkHandler.message_received`
    INTERNAL = 4
    #: a stream: messages are collected and passed to :meth:`ILinkHandler.batch_received` once per
    #: turn
    SINK = 5

    @property
    def capabilities(self) -> int:
        """The capabilities of this kind: a sum of :data:`PARSED` and the other constants."""
        return _CAPABILITIES[self]


_CAPABILITIES = {
    PeerKind.CLIENT: PARSED | COUNTED | LIMITED,
    PeerKind.ROUTE: PARSED | SERVER | SUPERCLUSTER,
    PeerKind.GATEWAY: PARSED | SERVER | SUPERCLUSTER,
    PeerKind.LEAF: PARSED | SERVER,
    PeerKind.INTERNAL: CALLED_BACK,
    PeerKind.SINK: CALLED_BACK | BATCHED,
}


@dataclass(frozen=True)
class RouterSettings:
    """The options of a router. Assign new ones to ``IRouter.settings`` for a reload."""

    #: maximum length of a protocol line, in bytes
    max_control_line: int = 4096
    #: pending output, in bytes, at which a client is a slow consumer
    max_pending: int = 64 * 1024 * 1024
    #: maximum number of tokens in a subscription of a client, 0 for no limit
    max_sub_tokens: int = 0
    #: drop messages for a consumer above 75 % of max_pending instead of pausing publishers
    no_fast_producer_stall: bool = False
    #: False recomputes every match: nats-server's ``disable_sublist_cache``
    cache: bool = True
    #: the seed of the random choice among queue group members, for tests
    seed: int = 0
    #: maximum length of CONNECT, which can contain a JWT; 0 for ``max_control_line``
    max_connect_line: int = 0

    def most_pending(self, kind: PeerKind) -> int:
        """The pending output at which a link of this kind is a slow consumer.

        Routes and gateways carry the traffic of many clients, and closing them loses all pending
        messages. So their limit is four times as high (nats-server has none for them).
        """
        return self.max_pending * (4 if kind in (PeerKind.ROUTE, PeerKind.GATEWAY) else 1)


@dataclass(frozen=True)
class LinkOptions:
    """The options of a link, from CONNECT and the identity.

    The defaults are those of a client that has not sent CONNECT
    (nats-server: verbose and pedantic are true when absent).
    """

    #: confirm each command with ``+OK``
    verbose: bool = True
    #: check the subject of each published message
    pedantic: bool = True
    #: deliver the client's own messages to its subscriptions
    echo: bool = True
    #: whether the client supports headers
    headers: bool = False
    #: answer a request without subscribers with the status 503
    no_responders: bool = False
    #: maximum payload of the client, including headers; -1 for no limit
    max_payload: int = 1024 * 1024
    #: maximum number of subscriptions; 0 or less for no limit
    max_subscriptions: int = 0


#: The bytes by which the headers of a message on a leaf node link may exceed ``max_payload``, as
#: servers add some to valid messages. A stream stores no larger header block.
HEADER_ROOM = 64 * 1024


@dataclass(frozen=True)
class ServerPeer:
    """Describes the server at the other end of a ROUTE, GATEWAY or LEAF link.

    The defaults are those of a link whose CONNECT and INFO have not been read.
    """

    #: the only account of the link, which its lines do not contain (leaf nodes, pinned routes)
    account: str = ""
    headers: bool = True
    #: leaf: the cluster of the other server, to which its messages and interest are not sent back
    origin: str = ""
    #: leaf: this server is a leaf node of the other one
    spoke: bool = False
    #: leaf: receives neither subscriptions nor messages of other leaf nodes
    isolated: bool = False
    #: route: supports the origin of messages and interest from leaf nodes (LS+, LMSG)
    leaf_origins: bool = True
    #: route: the hash of the other server's id in mapped replies; outbound gateway: that of the
    #: other cluster's name (6 characters, ``b""`` if unknown)
    hash: bytes = b""
    #: outbound gateway: the hash of the other cluster in ``$GR.`` replies (4 characters)
    old_hash: bytes = b""
    #: outbound gateway: the other server supports only ``$GR.`` replies (before nats-server 2.2)
    old_replies: bool = False
    #: outbound gateway: called with account and subject; returns whether to send a message without
    #: announced interest. The results are cached until ``peer`` is assigned again. None: never send
    #: them
    presumed: Callable[[str, bytes], bool] | None = None
    #: inbound gateway: the other server sends messages without announced interest, and must be
    #: notified of subjects without subscribers
    optimistic: bool = False
    #: whether it continues message traces
    tracing: bool = False
    #: leaf: this server opened the link, and so knows the role of each end. Otherwise, ``spoke`` is
    #: a claim of the other end, which does not exempt it from permissions
    solicited: bool = False
    #: route: the other end is another worker of this server, which has no other routes. So messages
    #: are forwarded between it and the other servers of the cluster, and hubs.
    worker: bool = False
    #: leaf: the largest message that the other server accepts, -1 for any. For a larger one, the
    #: router calls ``message_too_large(subject, size)`` of the link's handler instead of sending it
    max_payload: int = -1
    #: leaf: the bytes by which headers may exceed that limit
    header_room: int = 0


class GatewayNames(NamedTuple):
    """The hashes that identify this server in replies that cross gateways:
    ``_GR_.<cluster>.<server>.<reply>``."""

    #: hash of the cluster's name, 6 characters
    cluster: bytes
    #: hash of the server's id, 6 characters
    server: bytes
    #: hash of the cluster's name in ``$GR.<hash>.<reply>``, 4 characters
    old_cluster: bytes


class SubscriptionInfo(NamedTuple):
    """One subscription, as /connz and /subsz list it."""

    #: the name of its account
    account: str
    #: the id of its connection
    cid: int
    #: the id that the subscriber has chosen
    sid: bytes
    #: can have wildcards
    subject: bytes
    #: the queue group, ``b""`` for none
    queue: bytes
    #: the number of messages so far
    delivered: int
    #: the subscription ends after this number of deliveries, 0 for never
    max: int
    #: for interest of another server: the cluster of the leaf node that subscribed, if any
    origin: bytes = b""


class TrafficCounters(NamedTuple):
    """Numbers of messages and of payload bytes (with headers, without CRLF)."""

    #: the messages that the server has received
    in_msgs: int
    #: their bytes
    in_bytes: int
    #: the messages that the server has sent
    out_msgs: int
    #: their bytes
    out_bytes: int


class LinkCounters(NamedTuple):
    """The traffic and the state of a link."""

    #: the messages that the server has received
    in_msgs: int
    #: their bytes
    in_bytes: int
    #: the messages that the server has sent
    out_msgs: int
    #: their bytes
    out_bytes: int
    #: output that the kernel or the transport has not accepted yet, in bytes
    pending_bytes: int
    #: the number of its present subscriptions
    subscriptions: int
    #: how often publishers were paused because of this link
    stalls: int


class InternalMessage(NamedTuple):
    """A message for a client inside the server."""

    #: as it is delivered, after mappings and imports
    subject: bytes
    #: the reply subject, ``b""`` without one
    reply: bytes
    #: a whole header block, ``b""`` without one
    headers: bytes
    #: the body, without the headers
    payload: bytes
