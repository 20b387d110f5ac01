"""How the JetStream servers of a domain find each other, and exchange the frames of their groups.

Each server announces itself every second on ``$NRG.HELLO.<domain>`` in the system account, and
receives frames on ``$NRG.FRAMES.<its id>.<id of the sender>``. Ids are new at each start, and keys
are not: of two running servers with one key, the others keep to the one that they heard first.

The domain only says which cluster a new server joins. The members of one meta group hear each other
in any domain, so that a rolling restart can change it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from itertools import cycle
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from zope.interface import implementer

from pubsub.consensus.interfaces import INetwork
from pubsub.jetstream.catalog.meta import Report
from pubsub.jetstream.catalog.records import ServerRecord, decode_change, encode_change
from pubsub.jetstream.catalog.snapshot import MetaMembership
from pubsub.transport.tcp import input_silence
from pubsub.values.levels import LEVEL_1

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.router.internal import InternalClient

__all__ = ["Hello", "Presence"]

#: Seconds without an announcement after which a server is offline.
OFFLINE = 5.0
#: Seconds without one after which another server may take over its key: it has been restarted.
_REPLACED = 2.5
#: Seconds without input after which a connection is idle: less than between two announcements.
_IDLE = 0.5
#: Seconds for which announcements may be behind the other input of a connection that is not.
_BEHIND = 60.0
#: The maximum number of servers; a system has hundreds at most.
_MOST = 4096


class Hello(NamedTuple):
    """The announcement of a server. A new field goes to the end, and has a default."""

    id: str
    record: ServerRecord
    report: Report
    membership: MetaMembership | None = None
    #: whether it has belonged to a cluster, even if it cannot tell to which
    was_member: bool = False
    #: why it takes no part; ``""`` if it does
    refusal: str = ""
    #: the id of the server that should found the cluster; ``""`` while it may not know all servers
    founder: str = ""
    has_streams: bool = False
    #: the term and the index of its catalog
    progress: tuple[int, int] = (0, 0)
    #: the key of the meta leader that it knows
    leader: int = 0
    #: the ids of servers whose key another one has
    duplicates: tuple[str, ...] = ()
    #: the keys of removed servers that may not return yet
    removed: tuple[int, ...] = ()
    is_stopping: bool = False
    #: that of its cluster; ``record`` has that of its release
    level: int = LEVEL_1
    #: The keys of servers below that level. They are in ``removed``, too, which is the only way to
    #: suspend a release of level 1.
    outdated: tuple[int, ...] = ()
    #: A receiver takes it from the subject, as level 1 has no such field.
    domain: str = ""
    #: A reading of its clock; see :mod:`pubsub.jetstream.routing.forwarding`.
    token: float = -1.0

    @property
    def essence(self) -> Hello:
        """The same without what changes all the time, and can wait for the next second."""
        own = self.report
        report = Report(is_leaving=own.is_leaving, is_full=own.is_full, hubs=own.hubs)
        if 0 <= own.memory_budget < own.memory_used:
            # Leaders have to learn at once that it is exceeded, but not by how much.
            report = report._replace(memory_budget=0)
        return self._replace(report=report, progress=(0, 0), token=-1.0)

    def encode(self) -> bytes:
        """Return JSON."""
        return json.dumps([self.id, encode_change(self.record), *self[2:]]).encode()

    @classmethod
    def decode(cls, data: bytes) -> Hello | None:
        """The inverse of :meth:`encode`; ``None`` for anything else."""
        try:
            name, record, report, membership, *fields = json.loads(data)[: len(cls._fields)]
            rest: list[Any] = [tuple(each) if type(each) is list else each for each in fields]
            report = Report(*report[: len(Report._fields)])
            membership = None if membership is None else MetaMembership(*membership)
            hello = cls(name, decode_change(record), report, membership, *rest)
        except ValueError, TypeError, LookupError, RecursionError:
            return None
        typed = hello if membership is not None else hello._replace(membership=_TYPES.membership)
        return hello if _is_like(typed, _TYPES) and name.isalnum() else None


#: has the type of each field, and one item for each sequence
_TYPES = Hello("", ServerRecord("", tags=("",)), Report(), MetaMembership(0, 0))._replace(
    duplicates=("",), removed=(0,), outdated=(0,)
)


def _is_like(value: Any, example: Any) -> bool:
    if type(value) is not type(example) or not isinstance(example, tuple):
        return type(value) is type(example)
    return all(map(_is_like, value, example if hasattr(example, "_fields") else cycle(example)))


@implementer(INetwork)
class Presence:
    """The other servers that form a cluster with this one, or can do so.

    :param client: a client of the system account; it is closed with this object.
    :param membership: returns that of this server.
    :param announced: called with the announcement of another server, and its previous one.
    :param requester: returns the connection that is delivering a message.
    :ivar peers: the latest announcements of the online servers, by key.
    :ivar duplicates: those of servers whose key this one or a peer has, by id.
    :ivar received: gets the frames.
    """

    def __init__(
        self,
        client: IInternalClient,
        clock: IReactorTime,
        server_id: str,
        key: int,
        domain: str,
        membership: Callable[[], MetaMembership | None],
        announced: Callable[[Hello, Hello | None], object],
        requester: Callable[[], object],
    ) -> None:
        self.peers: dict[int, Hello] = {}
        self.duplicates: dict[str, Hello] = {}
        self.received: Callable[[bytes], object] = lambda frame: None
        self._client = client = cast("InternalClient", client)
        self._clock = clock
        self._id, self._key = server_id, key
        self._membership, self._announced = membership, announced
        self._subject = f"$NRG.HELLO.{domain or '_'}".encode()
        self._requester = requester
        #: by id: the connection of its announcements, unless other servers pass them on
        self._connections: dict[str, object] = {}
        #: by id: when it was last heard
        self._times: dict[str, float] = {}
        #: By key: the subject for its frames, and that of frames from it. They outlast a silence.
        self._targets: dict[int, bytes] = {}
        self._sources: dict[int, bytes] = {}
        self._accepted: set[bytes] = set()
        self._level = LEVEL_1
        self._offline = OFFLINE
        client.subscribe(b"$NRG.HELLO.*", self._hello_received)
        client.subscribe_passively(f"$NRG.FRAMES.{server_id}.*".encode(), self._frame_received)

    def close(self) -> None:
        """Unsubscribe."""
        self._targets.clear()
        self._client.close()

    def ids(self) -> Collection[str]:
        """The ids of all servers that have announced themselves lately."""
        return self._times.keys()

    def require(self, level: int) -> None:
        """Exchange frames only with servers whose release has at least this level."""
        if level != self._level:
            self._level = level
            for hello in [*self.peers.values()]:
                self._accept(hello)

    def tolerate(self, outage: float) -> None:
        """Take no server for offline because of an outage of so many seconds."""
        # The last announcement may have come a second before the outage.
        self._offline = max(OFFLINE, outage + 1.0)

    def announce(self, hello: Hello) -> None:
        """Send an announcement to all servers."""
        self._client.publish(self._subject, hello.encode())

    def send(self, server: int, frame: bytes) -> None:
        """Send a frame to a server, if it has been heard."""
        subject = self._targets.get(server)
        if subject is not None:
            self._client.link.publish(subject, b"", b"", frame)

    def flush(self) -> None:
        """Write the frames to their connections."""
        self._client.flush()

    def is_receiving(self, server: int) -> bool:
        """Whether any bytes are arriving on the connection that carries a server's frames."""
        return server in self.peers and self._has_input(self.peers[server].id)

    def _has_input(self, server_id: str) -> bool:
        silence = input_silence(getattr(self._connections.get(server_id), "transport", None))
        return silence is not None and silence < _IDLE

    def _frame_received(self, subject: bytes, frame: bytes) -> None:
        if subject in self._accepted:
            self.received(frame)

    def _hello_received(self, message: InternalMessage) -> None:
        hello = Hello.decode(message.payload)
        if hello is None or hello.id == self._id:
            return
        is_member = hello.membership is not None and hello.membership == self._membership()
        if message.subject != self._subject and not is_member:
            return
        domain = message.subject.rpartition(b".")[2].decode(errors="replace")
        hello = hello._replace(domain=hello.domain if domain == "_" else domain)
        is_new = hello.id not in self._times
        if is_new and len(self._times) >= _MOST:
            return
        key, now = hello.record.key, self._clock.seconds()
        self._times[hello.id] = now
        if getattr(connection := self._requester(), "remote_id", "") == hello.id:
            self._connections[hello.id] = connection
        holder = self.peers.get(key, hello)
        before = self.duplicates.get(hello.id) or self.peers.get(key)
        before = before if before is not None and before.id == hello.id else None
        if key == self._key or (holder.id != hello.id and self._times[holder.id] > now - _REPLACED):
            self.duplicates[hello.id] = hello
        else:
            is_accepted = self.peers.get(key) is before is not None
            self._accept(hello)
            before = before if is_accepted else None
        self._announced(hello, before)

    def _accept(self, hello: Hello) -> None:
        key = hello.record.key
        self.duplicates.pop(hello.id, None)
        self.peers[key] = hello
        self._accepted.discard(self._sources.get(key, b""))
        if hello.record.level < self._level:
            self._targets.pop(key, None)
            return
        self._targets[key] = f"$NRG.FRAMES.{hello.id}.{self._id}".encode()
        self._sources[key] = f"$NRG.FRAMES.{self._id}.{hello.id}".encode()
        self._accepted.add(self._sources[key])

    def forget(self, server_id: str) -> int:
        """A server is gone; return its key if it was a peer, otherwise 0."""
        self._times.pop(server_id, None)
        self._connections.pop(server_id, None)
        self.duplicates.pop(server_id, None)
        key = next((key for key, hello in self.peers.items() if hello.id == server_id), 0)
        self.peers.pop(key, None)
        return key

    def expire(self) -> None:
        """Forget the servers that have been silent."""
        oldest = self._clock.seconds() - self._offline
        for server_id in [each for each, time in self._times.items() if time < oldest]:
            if self._times[server_id] < oldest - _BEHIND or not self._has_input(server_id):
                self.forget(server_id)
