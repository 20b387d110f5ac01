"""What a server with MQTT clients and the session store of their account send to each other.

Theory of operation
===================

The store runs where the stream ``$MQTT_state`` runs: in this process, in the first worker, on the
leader of its replicas, or on a hub. A server opens a *channel* to it, and *attaches* the session of
each client. Both ends send lists of *operations*, usually one list in a turn.

The lists of a channel are numbered, and are never repeated. A missing number, silence, a failed
commit or a failover ends the channel. Then the server opens another one, and attaches its clients
again: see :mod:`pubsub.mqtt.clients.session`.

A channel outlasts a handover. The successor gets each list that the old leader has
not taken, and the state of the channel: see :mod:`pubsub.mqtt.store.checkpoint`. Its own lists take
another route, so the server holds them back until the last one of the old leader has arrived.

An operation is its name, the id of a connection, and arguments. The store ignores those of a
connection that has lost its session to another one. It sends nothing before the changes that it
depends on are committed. A *note* is an operation about a connection that has ended. It has a
number in place of the id, and is repeated on each channel until the store has committed it.

Two connections with one client id
----------------------------------

A CONNECT can reach the store long after its client has given up and gone to another server. It must
not discard what the client has there. The store gives each connection an *epoch*; for a persistent
session that is above all earlier sequences of the stream, and is committed. A connection that
attaches again needs the latest one.

A new connection that would displace another, or end a session sooner, is *contested*: the store
names the epoch and the age of the other. The server repeats ``attach`` with that epoch only if its
own client is the later one: see :meth:`~pubsub.mqtt.clients.session.ClientSession.contested`. Each
age is measured on one monotonic clock, so the times of two servers are never compared.

If the subscriptions of a user are limited, ``RIGHTS`` precedes its ``attach`` or ``discard`` in the
same list: see :mod:`pubsub.mqtt.takeover_rights`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, MutableMapping
from dataclasses import dataclass
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

__all__ = [
    "BOUNDS_USERS",
    "BY_FILTERS",
    "FOREVER",
    "FROM_RETAINED",
    "FROM_STORE",
    "IS_DIRECT",
    "KEEPS_MEMBERS",
    "KNOWS_DENIED",
    "MOST_BYTES",
    "MOVED",
    "MOVING",
    "NEARBY",
    "NOTES",
    "PATIENCE",
    "READING",
    "RESERVES",
    "RIGHTS",
    "ROWS",
    "NOTHING_RETAINED",
    "SILENCE",
    "TO_RETAINED",
    "TO_STORE",
    "WILL",
    "WILL_GRACE",
    "WILL_WAIT",
    "AfterRoutes",
    "Attach",
    "Nearby",
    "Operation",
    "WillMessage",
]

Operation = tuple[Any, ...]
#: Calls a function after a round trip on the routes of an account, or after a short timeout.
AfterRoutes = Callable[[str, Callable[[], object]], None]

#: the Session Expiry Interval of a session that never expires
FOREVER = 0xFFFF_FFFF
#: In place of a subscription id, which is always lower: those of all filters that match.
BY_FILTERS = 1 << 28
#: Seconds without a sign of life after which a server is taken for dead. It sends one each second.
SILENCE = 10
#: Seconds for which a new connection waits for the server of the previous one, which may be about
#: to report a DISCONNECT. Then the store publishes the will.
WILL_GRACE = 0.5
#: The most seconds for which it then waits for the commit of that will. Persistent sessions get the
#: will only after that, so the client's first message with QoS 0 would overtake it.
WILL_WAIT = 2.0
#: Payloads of this size end a list of operations: it has to be a short message for a route.
MOST_BYTES = 256 * 1024
#: Flags in place of the id, which earlier releases ignore. In the first ``ping``: no server with
#: another store is on the way. In ``welcome``: the store reads the operation ``denied``.
IS_DIRECT = KNOWS_DENIED = 1
#: In ``welcome`` and ``committed``: clean sessions with shared subscriptions outlast the channel.
KEEPS_MEMBERS = 2
#: In the first ``ping`` and in ``welcome``: this end knows the operation ``reserve``.
RESERVES = 4
#: In ``welcome`` and ``committed``: the store and its successors read ``attach_bounded``.
BOUNDS_USERS = 8
#: In ``pong``: a handover begins; this is the first operation of the successor.
MOVING, MOVED = 1, 2
#: A session waits for the next store so many times ``js_api_timeout``: the first request may go to
#: the dead leader, and the next leader has to read the stream.
PATIENCE = 4


@dataclass
class Nearby:
    """How a server and a store with the same router exchange operations without encoding them."""

    receive: Callable[[int, list[Operation]], None]
    #: The server's lists by their numbers. It publishes an empty list in place of each, which keeps
    #: the order with its messages.
    lists: dict[int, list[Operation]]
    #: By client id, the clean sessions of a single server that the store has had no need to know.
    unattached: Mapping[bytes, Any]
    #: set by the store: whether it has nothing to end or to commit for a client id
    is_unknown: Callable[[bytes], bool] | None = None
    #: set by the store: a successor in another process may get the lists, so they are encoded
    may_move: bool = False


#: The channels that servers in this process have opened, by the ``id`` of their router and their
#: subject.
NEARBY: dict[tuple[int, bytes], Nearby] = {}
#: The same for the services of retained messages, by their address: whether it is certain at once
#: that a filter, given by its subject, matches none.
NOTHING_RETAINED: MutableMapping[tuple[int, bytes], Callable[[bytes], bool]] = WeakValueDictionary()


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
    #: milliseconds since CONNECT
    age: int
    #: The client has had its CONNACK.
    again: bool
    #: the epoch that it has from an earlier channel, and that of a contest that it has won; or 0
    epoch: int = 0
    replaces: int = 0
    #: Its server may be connected to others; or at least has several workers.
    has_links: bool = False
    has_others: bool = False


class WillMessage(NamedTuple):
    """The message for the end of a connection without DISCONNECT."""

    subject: bytes
    headers: bytes
    payload: bytes
    #: seconds until it is published, and from then until it expires (0 for never)
    delay: int
    lifetime: int


#: the number of filters that are left, and both sequences of ``TO_RETAINED``
_POSITION = (int, int, int)
#: The retained messages for a SUBSCRIBE: a number, the packed subjects of its filters, a position.
READING = (int, (bytes, bytes), _POSITION)
WILL = (bytes, bytes, bytes, int, int)
#: subject, queue group, options as in SUBSCRIBE, subscription id
_FILTER = (bytes, bytes, int, int)
#: subject, headers, payload
_MESSAGE = (bytes, bytes, bytes)
_ATTACH = (int, (bytes, str, bool, *[int] * 6, bool, int, int, bool, bool), [WILL])

#: The subject of the channel, the number of the list, and operations. See ``SessionStore``.
TO_STORE = (
    bytes,
    int,
    [
        {
            "ping": (int,),
            "bye": (int,),
            "informed": (int,),
            "attach": _ATTACH,
            # the same for a restricted user, with ``max_sessions_per_user``
            "attach_bounded": (*_ATTACH, int),
            "denied": (int, [str]),
            "start": (int,),
            "rejoin": (int, bytes),
            "subscribe": (int, [_FILTER]),
            "unsubscribe": (int, [(bytes, bytes)]),
            "reading": (int, *READING),
            "page": (int, int, _POSITION, (bytes, bytes), int, int),
            "acknowledged": (int, bytes),
            "received": (int, bytes),
            "reserve": (int, bytes),
            "released": (int, bytes),
            "sync": (int,),
            "detach": (int, int, bool),
            # the notes
            "left": (int, bytes, int, int, bool),
            "discard": (int, bytes, int),
            "settle_will": (int, int, int),
        }
    ],
)

NOTES = ("left", "discard", "settle_will")
#: The start of the operation with the takeover rights for the next one. No connection has this id,
#: so a store of 0.6.0 ignores it.
RIGHTS = ("denied", 0)

#: The operations of the store with many rows, which are packed for another process: the position
#: of the rows, and their shape.
ROWS = {"attached": (4, _FILTER), "deliver": (2, (int, int, int, *_MESSAGE))}
_COLUMNS = [(bytes, bytes)]

#: The number of the list, 0 to end the channel, and operations. See ``MqttAccount``.
FROM_STORE = (
    int,
    [
        {
            "pong": (int,),
            "stream": (int, str, [str]),
            "confirm": (int,),
            "in_use": (int,),
            "welcome": (int,),
            "attached": (int, bool, bytes, _COLUMNS, bytes, int, int, [READING]),
            "contested": (int, int, int, bool),
            "committed": (int, int),
            "noted": (int,),
            "ended": (int, int),
            "deliver": (int, _COLUMNS),
            "reserved": (int, bytes, [int]),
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
