"""Sessions and shared subscriptions in memory."""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable
from math import inf
from types import MappingProxyType
from typing import TYPE_CHECKING, TypeAlias, cast

from pubsub.jetstream.extensions import COMPILED

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadline
    from pubsub.mqtt.channel import Attach, Operation, WillMessage

__all__ = [
    "CLEAN",
    "RELEASED",
    "RESERVED",
    "UNSTORED",
    "Attachment",
    "Counts",
    "Flight",
    "Group",
    "Queue",
    "ClientServer",
    "Sequences",
    "StoredSession",
    "Subscription",
]

#: An unacknowledged message: its sequence, the flags of its PUBLISH, the subscription id, its size,
#: and the group to which it returns if the client leaves.
Flight: TypeAlias = "tuple[int, int, int, int, Group | None]"
#: a message with QoS 2 between PUBREC and PUBCOMP
RELEASED: Flight = (0, 0, 0, 0, None)

#: Begins the name of a clean session that has records.
CLEAN = b"~"

#: The numbers of messages that are only in memory begin here, above all sequences.
UNSTORED = 1 << 52

#: The options as in SUBSCRIBE, the subscription id, and the last sequence before its start.
Subscription: TypeAlias = tuple[int, int, int]

#: by subject and queue group
_Filters: TypeAlias = dict[tuple[bytes, bytes], Subscription]
#: A packed filter, also in the record of its session: the subscription, and the sizes of the
#: subject and the queue group, which follow.
_FILTER = struct.Struct(">BIQII")
#: More filters are not packed, since that would delay other clients at each connection.
_MOST_PACKED = 128
#: shared by all offline sessions without flights
_NO_FLIGHTS = cast("dict[int, Flight]", MappingProxyType({}))


class QueueFields:
    """The fields of :class:`Queue` and :class:`StoredSession` that hold numbers."""

    __slots__ = (
        *("cursor", "dropped", "ended", "max_queued", "progress_seq", "waiting"),
        *("connected", "due", "expiry", "number", "offline_since", "record_seq", "since"),
    )


def unpack_filters(data: bytes) -> _Filters:
    """Reverse ``StoredSession.packed_filters``."""
    at, filters = 0, {}
    while at != len(data):
        options, identifier, since, subject_size, queue_size = _FILTER.unpack_from(data, at)
        subject = at + _FILTER.size
        queue = subject + subject_size
        at = queue + queue_size
        filters[data[subject:queue], data[queue:at]] = options, identifier, since
    return filters


Counts, Sequences = dict, deque

if COMPILED and not TYPE_CHECKING:
    from pubsub.mqtt.native.structures import Counts, QueueFields, Sequences, unpack_filters


class Queue(QueueFields):
    """The messages that wait for a session or a group."""

    __slots__ = ("name",)

    def __init__(self, name: bytes, cursor: int) -> None:
        #: identifies its records; ``b""`` for a session that has none
        self.name = name
        #: All messages up to this sequence have left ``waiting``, which is in the order of the
        #: stream. So the stream and the filters tell what waits, and that is never written.
        self.cursor = cursor
        self.waiting: deque[int] | None = None
        self.max_queued = self.dropped = self.progress_seq = 0
        self.ended = False


class StoredSession(Queue):
    """A session. There are many without a client, so :meth:`pack` makes these small."""

    __slots__ = (
        "_filters",
        "attachment",
        "client_id",
        "deadline",
        "flights",
        "held",
        "reserved",
        "user",
        "will",
    )

    def __init__(self, name: bytes, client_id: bytes, cursor: int, filters: bytes = b"") -> None:
        super().__init__(name, cursor)
        self.client_id = client_id
        self.user = ""
        self.expiry = self.record_seq = 0
        #: milliseconds since 1970; 0 while it is attached
        self.offline_since = 0
        #: the epoch of its last connection
        self.since = 0
        #: when that began at the latest, on the reactor's clock; ``-inf`` before this store
        self.connected = -inf
        self._filters: _Filters | bytes = filters
        #: by packet id, in the order in which they were sent; read-only while it is packed
        self.flights: dict[int, Flight] = {}
        #: the packet ids of the client's messages with QoS 2 before PUBREL, and the running number
        #: of the last such message
        self.held: set[int] | None = None
        self.number = 0
        #: by packet id, the number in the ``Nats-Msg-Id`` of such a message that a stream may have
        self.reserved: dict[int, int] | None = None
        self.will: WillMessage | None = None
        self.attachment: Attachment | None = None
        #: for the will, and then for the expiry; both belong to ``Expiries``
        self.deadline: Deadline | dict[StoredSession, None] | None = None
        self.due = 0.0

    @property
    def is_persistent(self) -> bool:
        """Whether another connection can resume it."""
        return self.name[:1] not in (b"", CLEAN)

    @property
    def filters(self) -> _Filters:
        """The filters, which stay unpacked."""
        if isinstance(self._filters, bytes):
            self._filters = self.read_filters()
        return self._filters

    def read_filters(self) -> _Filters:
        """The filters, for a caller that does not change them.

        :raises struct.error: they come from a malformed record.
        """
        if not isinstance(self._filters, bytes):
            return self._filters
        filters = unpack_filters(self._filters)
        if len(filters) > _MOST_PACKED:
            self._filters = filters
        return filters

    def packed_filters(self) -> bytes:
        """The filters as the constructor takes them."""
        if isinstance(self._filters, bytes):
            return self._filters
        parts: list[bytes] = []
        for (subject, queue), subscription in self._filters.items():
            parts += _FILTER.pack(*subscription, len(subject), len(queue)), subject, queue
        return b"".join(parts)

    def pack(self) -> None:
        """Free what only a session with a client needs."""
        self.flights = self.flights or _NO_FLIGHTS
        if isinstance(self._filters, dict) and len(self._filters) <= _MOST_PACKED:
            self._filters = self.packed_filters()


class Group(Queue):
    """A shared subscription."""

    __slots__ = (
        "floor",
        "free",
        "key",
        "members",
        "parked",
        "passed",
        "restricted",
        "returned",
        "unsettled",
    )

    def __init__(self, name: bytes, key: tuple[bytes, bytes], cursor: int) -> None:
        super().__init__(name, cursor)
        self.key = key
        self.members = 0
        #: stands in its record for a cursor at a message that is not in the stream
        self.floor = cursor
        #: the attached members that may have room, the next one first
        self.free: dict[StoredSession, None] = {}
        #: the messages up to the cursor that no member has acknowledged or, with QoS 2, taken over;
        #: and a heap of those among them that no member has
        self.unsettled: set[int] = set()
        self.returned: list[int] = []
        #: the attached members that may not read all its messages, with the test
        self.restricted: dict[StoredSession, Callable[[bytes, bytes], bool]] = {}
        #: the subjects of the unsettled messages that wait for a member that may read them, and
        #: the tests that none of these passes
        self.parked: dict[int, bytes] = {}
        self.passed: set[Callable[[bytes, bytes], bool]] = set()


#: A packet id that a connection still uses for a message which is not its own any more. As a flight
#: of a group, it is in no record and ends with the attachment.
RESERVED: Flight = (0, 0, 0, 0, Group(b"", (b"", b""), 0))


class ClientServer:
    """The other end of a channel, which may also be in this process."""

    def __init__(self, subject: bytes, is_direct: bool = True) -> None:
        self.subject = subject
        #: false if its messages may have to pass a server with another store
        self.is_direct = is_direct
        #: the same for all its channels
        self.name = subject.rpartition(b".")[0]
        #: the numbers of the last lists of operations, and the seconds since one was received
        self.received = self.sent = self.silence = 0
        #: whether its message ids come from reservations, and not from running numbers
        self.reserves = False
        self.attachments: dict[int, Attachment] = {}
        #: those of ``Nearby``, which still count after the server has ended the channel
        self.lists: dict[int, list[Operation]] = {}
        #: operations that need no commit
        self.prompt: list[Operation] = []
        #: those that wait to be encoded
        self.unsent: deque[Operation] = deque()


class Attachment:
    """The connection that has a session."""

    __slots__ = (
        "cid",
        "denied",
        "groups",
        "is_present",
        "last_id",
        "repeats",
        "room",
        "server",
        "session",
        "started",
        "window",
    )

    def __init__(
        self, server: ClientServer, cid: int, session: StoredSession, request: Attach
    ) -> None:
        self.server = server
        self.cid = cid
        self.session = session
        session.flights = session.flights or {}
        self.window = min(request.window, 0xFFFF)
        #: the bytes that may still be sent without an acknowledgement
        self.room = request.window_bytes
        self.last_id = 0
        for packet_id, flight in session.flights.items():
            self.room, self.last_id = self.room - flight[3], packet_id
        self.started = False
        #: until ``attach`` is answered: whether the session has existed before
        self.is_present: bool | None = None
        #: the deny list of its user, if it has shared subscriptions
        self.denied: tuple[str, ...] = ()
        #: the packet ids of an earlier connection that were not sent again yet, the next one last
        self.repeats: list[int] = []
        #: the groups that have found it without room
        self.groups: dict[Group, None] = {}
