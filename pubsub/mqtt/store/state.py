"""Sessions and shared subscriptions in memory, and the index of their filters."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

from pubsub.jetstream.patterns import PatternTree
from pubsub.router.subjects import has_wildcard
from pubsub.wire.mqtt.topics import Filter

if TYPE_CHECKING:
    from collections import deque

    from pubsub.connection.deadlines import Deadline
    from pubsub.mqtt.channel import Attach, Operation, WillMessage

__all__ = [
    "RELEASED",
    "Attachment",
    "FilterIndex",
    "Flight",
    "Group",
    "Queue",
    "ClientServer",
    "StoredSession",
    "Subscription",
]

#: An unacknowledged message: its sequence, the flags of its PUBLISH, the subscription id, its size,
#: and the group to which it returns if the client leaves.
Flight: TypeAlias = "tuple[int, int, int, int, Group | None]"
#: a message with QoS 2 between PUBREC and PUBCOMP
RELEASED: Flight = (0, 0, 0, 0, None)

#: The options as in SUBSCRIBE, the subscription id, and the last sequence before its start.
Subscription: TypeAlias = tuple[int, int, int]

#: The subjects with cached matches, and the length of the longest one: at most some megabytes.
_CACHED, _LONGEST_CACHED = 8192, 256


class Queue:
    """The messages that wait for a session or a group."""

    __slots__ = ("cursor", "dropped", "ended", "max_queued", "name", "progress_seq", "waiting")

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
    """A session. There are many without a client, so empty collections are ``None``."""

    __slots__ = (
        "attachment",
        "client_id",
        "deadline",
        "expiry",
        "filters",
        "flights",
        "held",
        "number",
        "offline_since",
        "record_seq",
        "since",
        "user",
        "will",
    )

    def __init__(self, name: bytes, client_id: bytes, cursor: int) -> None:
        super().__init__(name, cursor)
        self.client_id = client_id
        self.user = ""
        self.expiry = self.record_seq = 0
        #: milliseconds since 1970; 0 while it is attached
        self.offline_since = 0
        #: when its last client has connected, in microseconds
        self.since = 0
        self.filters: dict[tuple[bytes, bytes], Subscription] = {}
        #: by packet id, in the order in which they were sent
        self.flights: dict[int, Flight] = {}
        #: the packet ids of the client's messages with QoS 2 before PUBREL, and the running number
        #: of the last such message
        self.held: set[int] | None = None
        self.number = 0
        self.will: WillMessage | None = None
        self.attachment: Attachment | None = None
        #: for the will, and then for the expiry
        self.deadline: Deadline | None = None


class Group(Queue):
    """A shared subscription."""

    __slots__ = ("free", "key", "members", "returned", "unsettled")

    def __init__(self, name: bytes, key: tuple[bytes, bytes], cursor: int) -> None:
        super().__init__(name, cursor)
        self.key = key
        self.members = 0
        #: the attached members that may have room, the next one first
        self.free: dict[StoredSession, None] = {}
        #: the messages up to the cursor that no member has acknowledged or, with QoS 2, taken over;
        #: and a heap of those among them that no member has
        self.unsettled: set[int] = set()
        self.returned: list[int] = []


class ClientServer:
    """The other end of a channel, which may also be in this process."""

    def __init__(self, subject: bytes) -> None:
        self.subject = subject
        #: the numbers of the last lists of operations, and the seconds since one was received
        self.received = self.sent = self.silence = 0
        self.attachments: dict[int, Attachment] = {}
        #: operations that need no commit
        self.prompt: list[Operation] = []


class Attachment:
    """The connection that has a session."""

    __slots__ = (
        "cid",
        "groups",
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
        self.window = min(request.window, 0xFFFF)
        #: the bytes that may still be sent without an acknowledgement
        self.room = request.window_bytes - sum(flight[3] for flight in session.flights.values())
        self.last_id = next(reversed(session.flights), 0)
        self.started = False
        #: the packet ids of an earlier connection that were not sent again yet, the next one last
        self.repeats: list[int] = []
        #: the groups that have found it without room
        self.groups: dict[Group, None] = {}


class FilterIndex:
    """Finds the queues for a message."""

    def __init__(self) -> None:
        #: A pair stands for a filter's only subscriber, in a quarter of the memory.
        self._tables: dict[bytes, dict[Queue, Subscription] | tuple[Queue, Subscription]] = {}
        self._patterns: PatternTree[bytes] = PatternTree()
        self._cache: dict[bytes, list[dict[Queue, Subscription]]] = {}

    def add(self, subject: bytes, queue: Queue, subscription: Subscription) -> None:
        """Add or replace the filter with a subject."""
        table = self._tables.get(subject)
        if isinstance(table, dict):
            table[queue] = subscription
            return
        self._cache.clear()
        if table is not None:
            self._tables[subject] = dict((table, (queue, subscription)))
        else:
            self._tables[subject] = queue, subscription
            if has_wildcard(subject.removesuffix(b".>")):
                for each in Filter(subject, b"").subjects:
                    self._patterns.add(each.decode("latin-1"), subject)

    def remove(self, subject: bytes, queue: Queue) -> None:
        """Remove a filter, if it exists."""
        table = self._table(subject) if subject in self._tables else {}
        if table.pop(queue, None) is not None and not table:
            del self._tables[subject]
            self._cache.clear()
            for each in Filter(subject, b"").subjects:
                self._patterns.remove(each.decode("latin-1"), subject)

    def _table(self, subject: bytes) -> dict[Queue, Subscription]:
        table = self._tables[subject]
        return table if isinstance(table, dict) else {table[0]: table[1]}

    def match(self, subject: bytes) -> list[dict[Queue, Subscription]]:
        """The subscribers of each filter that matches."""
        found = self._cache.get(subject)
        if found is None:
            filters = self._patterns.matching(subject.decode("latin-1"))
            if subject.startswith(b"$"):
                filters = [each for each in filters if each.startswith(b"$")]
            # Each device of a fleet has a filter such as ``devices/7/#``. Looking these up by
            # their text saves the nodes of a tree, which would be half of a session's memory.
            filters += (subject, subject + b".>")
            end = len(subject)
            while (end := subject.rfind(b".", 0, end)) > 0:
                filters.append(subject[:end] + b".>")
            found = [self._table(each) for each in filters if each in self._tables]
            if len(self._cache) >= _CACHED:
                self._cache.clear()
            if len(subject) <= _LONGEST_CACHED:
                self._cache[subject] = found
        return found
