"""The constants in which clients, routes, gateways and leaf nodes differ.

The values are nats-server's unless a comment says otherwise.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from math import inf

from pubsub.interfaces import PeerKind

__all__ = ["CLIENT", "GATEWAY", "LEAFNODE", "MQTT", "MQTT_WS", "ROUTE", "ConnectionKind"]


@dataclass(frozen=True)
class ConnectionKind:
    """One kind of connection. All times are seconds.

    Compare ``peer``, never the object: connections over WebSocket have a copy of their kind.
    """

    peer: PeerKind
    #: the peer in log lines: ``Router connection closed``
    name: str
    #: the connection in log lines: ``TLS route handshake error``
    noun: str
    #: the handshake in log lines
    tls_handshake: str
    #: the prefix of the connection id in log lines: ``cid:5``
    id_tag: str
    #: time until the first PING, which measures the round trip
    first_ping: float
    #: maximum time between two PINGs, even if ``ping_interval`` is longer
    longest_ping_interval: float
    #: whether a PING is sent even if the peer sent something within the interval
    always_pinged: bool
    #: time for the peer to accept the last output. nats-server allows ``write_deadline`` for this;
    #: a peer that never reads must not occupy memory for so long.
    linger: float


#: Clients may have slow networks.
CLIENT = ConnectionKind(
    PeerKind.CLIENT,
    "Client",
    "client",
    "TLS handshake",
    "cid",
    first_ping=2.0,
    longest_ping_interval=inf,
    always_pinged=False,
    linger=5.0,
)
MQTT = replace(CLIENT, id_tag="mid")
MQTT_WS = replace(CLIENT, id_tag="mid_ws")

ROUTE = ConnectionKind(
    PeerKind.ROUTE,
    "Router",
    "route",
    "TLS route handshake",
    "rid",
    first_ping=1.0,
    longest_ping_interval=30.0,
    always_pinged=True,
    linger=2.0,
)
#: Messages go to the nearest cluster first, so the distance is measured more often.
GATEWAY = ConnectionKind(
    PeerKind.GATEWAY,
    "Gateway",
    "gateway",
    "TLS gateway handshake",
    "gid",
    first_ping=1.0,
    longest_ping_interval=15.0,
    always_pinged=True,
    linger=2.0,
)
LEAFNODE = ConnectionKind(
    PeerKind.LEAF,
    "Leafnode",
    "leafnode",
    "TLS leafnode handshake",
    "lid",
    first_ping=1.0,
    longest_ping_interval=inf,
    always_pinged=False,
    linger=2.0,
)
