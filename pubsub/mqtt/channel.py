"""What a server with MQTT clients and the session store of their account send to each other.

Theory of operation
===================

The store runs where the stream ``$MQTT_state`` runs: in this process, in the first worker, on the
leader of its replicas, or on a hub. A server opens a *channel* to it, and *attaches* the session of
each client. Both ends send lists of *operations*, usually one list in a turn.

The lists of a channel are numbered, and are never repeated. A missing number, silence, a failed
commit or a new leader ends the channel. Then the server opens another one, and attaches its clients
again: see :mod:`pubsub.mqtt.clients.session`.

An operation is its name, the id of a connection, and arguments. The store ignores those of a
connection that has lost its session to another one. It sends nothing before the changes that it
depends on are committed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

__all__ = [
    "BY_FILTERS",
    "FOREVER",
    "FROM_RETAINED",
    "FROM_STORE",
    "MOST_BYTES",
    "NEARBY",
    "SILENCE",
    "TO_RETAINED",
    "TO_STORE",
    "Attach",
    "Operation",
    "WillMessage",
]

Operation = tuple[Any, ...]

#: the Session Expiry Interval of a session that never expires
FOREVER = 0xFFFF_FFFF
#: In place of a subscription id, which is always lower: those of all filters that match.
BY_FILTERS = 1 << 28
#: Seconds without a sign of life after which a server is taken for dead. It sends one each second.
SILENCE = 10
#: Payloads of this size end a list of operations: it has to be a short message for a route.
MOST_BYTES = 256 * 1024

#: The channels that servers in this process have opened, by the ``id`` of their router and their
#: subject. A store with the same router passes its operations without encoding them.
NEARBY: dict[tuple[int, bytes], Callable[[list[Operation]], None]] = {}


class Attach(NamedTuple):
    """The arguments of ``attach``. The limits are those of the client's server."""

    client_id: bytes
    user: str
    clean: bool
    #: seconds; 0 if the session ends with the connection
    expiry: int
    #: the most unacknowledged messages, and their bytes
    window: int
    window_bytes: int
    max_queued: int
    max_sessions: int
    #: when the client connected, in microseconds since 1970
    since: int
    #: The client has had its CONNACK, so it gives way to one that has connected later.
    again: bool


class WillMessage(NamedTuple):
    """The message for the end of a connection without DISCONNECT."""

    subject: bytes
    headers: bytes
    payload: bytes
    #: seconds until it is published, and from then until it expires (0 for never)
    delay: int
    lifetime: int


#: subject, queue group, options as in SUBSCRIBE, subscription id
_FILTER = (bytes, bytes, int, int)
#: subject, headers, payload
_MESSAGE = (bytes, bytes, bytes)

#: The subject of the channel, the number of the list, and operations. See ``SessionStore``.
TO_STORE = (
    bytes,
    int,
    [
        {
            "ping": (int,),
            "bye": (int,),
            "attach": (int, (bytes, str, bool, int, int, int, int, int, int, bool)),
            "will": (int, (*_MESSAGE, int, int)),
            "start": (int,),
            "subscribe": (int, [_FILTER]),
            "unsubscribe": (int, [(bytes, bytes)]),
            "put": (int, *_MESSAGE, int, int),
            "acknowledged": (int, bytes),
            "received": (int, bytes),
            "released": (int, bytes),
            "sync": (int,),
            "detach": (int, int, bool),
        }
    ],
)

#: The number of the list, 0 to end the channel, and operations. See ``MqttAccount``.
FROM_STORE = (
    int,
    [
        {
            "pong": (int,),
            "stream": (int, str, [str]),
            "in_use": (int,),
            "welcome": (int,),
            "attached": (int, bool, bytes, [_FILTER], bytes, int),
            "ended": (int, int),
            "deliver": (int, [(int, int, int, *_MESSAGE)]),
            "synced": (int,),
        }
    ],
)

#: Requests retained messages: the subjects of filters, the sequence at which to go on with the
#: first one, and the last sequence (0 for the present one).
TO_RETAINED = ([bytes], int, int)
#: The position of a filter, and the packed subjects, headers and payloads for it; the number of
#: completed filters; and both sequences for the next request.
FROM_RETAINED = (int, (bytes, bytes), int, int, int)
