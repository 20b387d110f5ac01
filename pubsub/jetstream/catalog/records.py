"""The records of the replicated catalog, and the changes that servers propose.

A server is named by its key (:func:`~pubsub.consensus.interfaces.server_key`). Entries and
snapshots contain the records as JSON arrays, so a new field goes to the end, and has a default.
An earlier release drops such a field, and stops at a new kind of change: both need a new level of
the cluster (:mod:`pubsub.values.levels`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, TypeAlias

from pubsub.consensus.interfaces import server_key
from pubsub.values.levels import LEVEL_1

__all__ = [
    "GONE",
    "Adopted",
    "Change",
    "ClusterLevel",
    "Confirm",
    "Delete",
    "Evacuate",
    "FormerPlacement",
    "RemoveServer",
    "ServerRecord",
    "StreamRecord",
    "Tombstone",
    "decode_change",
    "encode_change",
]

#: In place of the summary of a copy: an operator has removed this offline server
#: from a stream without a quorum. The server deletes the item if it returns in time.
GONE = "--"


class FormerPlacement(NamedTuple):
    """A stream before a change of its servers that is under way, so that it can be cancelled."""

    servers: tuple[int, ...]
    config: bytes
    #: when the change began, in nanoseconds since 1970
    began: int
    #: whether it is a move, and not a change of the number of replicas
    is_move: bool


class StreamRecord(NamedTuple):
    """A stream. As a change, it replaces the record that has its ``version``."""

    account: str
    name: str
    #: its incarnation: the time at which its store was created
    created: int
    #: its configuration as JSON
    config: bytes
    #: the id of its group; 0 if it has one replica
    group: int = 0
    #: the servers that should have it
    wanted: tuple[int, ...] = ()
    #: the servers that had it when its members were last the wanted ones
    present: tuple[int, ...] = ()
    #: the server that is still to create it, or to found its group; then 0
    founding: int = 0
    origin: FormerPlacement | None = None
    #: Why it is not served, such as copies that differ. Then it claims no subjects.
    offline: str = ""
    #: set by the catalog at each change; 0 for a stream that it does not have yet
    version: int = 0
    #: Server, incarnation and summary of each copy from the time before the servers were a cluster;
    #: see :mod:`~pubsub.jetstream.replicas.comparison`.
    copies: tuple[tuple[int, int, str], ...] = ()
    #: those of a stream in memory; see :mod:`~pubsub.jetstream.replicas.durables`
    consumers: str = ""
    #: by server, the consumers of ``copies`` until one of them is the stream
    offered: tuple[tuple[int, str], ...] = ()
    #: while it is ``founding``: the id of the first replica of its group
    founder: int = 0
    #: The ids that servers are still to take, each with an index at which its server had no member;
    #: see :mod:`~pubsub.jetstream.replicas.reservations`.
    reserved: tuple[tuple[int, int], ...] = ()
    #: the last term of its group whose leader an operator has chosen
    chosen_term: int = 0

    @property
    def servers(self) -> tuple[int, ...]:
        """All servers that may have its data, sorted."""
        former = self.origin.servers if self.origin is not None else ()
        copies = (server for server, _, _ in self.copies)
        return tuple(sorted({*self.wanted, *self.present, *former, *copies, self.founding} - {0}))


class ServerRecord(NamedTuple):
    """A member of the meta group. As a change, it adds or replaces all but ``evacuating`` and
    ``adopted``."""

    name: str
    #: that of its Raft log: another one means that the server has lost its data
    identity: int = 0
    cluster: str = ""
    #: in lower case
    tags: tuple[str, ...] = ()
    #: the maximum bytes of its streams; -1 for no limit
    max_file: int = -1
    max_memory: int = -1
    #: the maximum number of its streams that have several replicas; 0 for no limit
    max_ha_assets: int = 0
    #: whether its streams of ``storage: file`` can have several replicas
    replicates: bool = True
    #: whether it gives its streams away, and takes no new ones
    evacuating: bool = False
    #: whether it has offered the streams that it had before it joined
    adopted: bool = False
    #: the key of the name with which it has joined; a server keeps it when it is renamed
    first_key: int = 0
    #: That of its release. It may be too low in a catalog that an earlier release has stored.
    level: int = LEVEL_1

    @property
    def key(self) -> int:
        """The key by which streams and groups name it."""
        return self.first_key or server_key(self.name)


class Tombstone(NamedTuple):
    """A deleted stream: only this allows a server to remove its data."""

    account: str
    name: str
    created: int
    #: the servers that have not confirmed yet that they have removed it
    servers: tuple[int, ...]
    #: that of its :class:`Delete`
    time: int = 0


class Delete(NamedTuple):
    """Replaces the record of this incarnation by a tombstone.

    :ivar version: that which the record must have; 0 for any.
    :ivar time: in nanoseconds since 1970, if most servers of the stream were out of reach, and so
        may have gone on; otherwise 0. It does not allow them to remove later messages.
    """

    account: str
    name: str
    created: int
    version: int = 0
    time: int = 0


class Confirm(NamedTuple):
    """A server has durably removed a deleted stream."""

    account: str
    name: str
    created: int
    server: int


class Evacuate(NamedTuple):
    """Sets ``evacuating`` of a server."""

    server: int
    evacuating: bool = True


class Adopted(NamedTuple):
    """Sets ``adopted`` of a server."""

    server: int


class RemoveServer(NamedTuple):
    """Removes a server, which may not return before a time in nanoseconds since 1970."""

    server: int
    until: int


class ClusterLevel(NamedTuple):
    """Raises the level of the cluster. Earlier releases cannot read a snapshot with it."""

    level: int


Change: TypeAlias = (
    StreamRecord
    | Delete
    | Confirm
    | ServerRecord
    | Evacuate
    | Adopted
    | RemoveServer
    | ClusterLevel
)

_KINDS: dict[str, Any] = {
    "stream": StreamRecord,
    "server": ServerRecord,
    "tombstone": Tombstone,
    "delete": Delete,
    "confirm": Confirm,
    "evacuate": Evacuate,
    "adopted": Adopted,
    "remove": RemoveServer,
    "level": ClusterLevel,
}
_NAMES = {kind: name for name, kind in _KINDS.items()}


def encode_change(change: Change | Tombstone) -> list[Any]:
    """Return what :func:`json.dumps` can encode."""
    if not isinstance(change, StreamRecord):
        return [_NAMES[type(change)], *change]
    record: Any = change
    origin = record.origin and record.origin._replace(config=_text(record.origin.config))
    return ["stream", *record._replace(config=_text(change.config), origin=origin)]


def decode_change(encoded: Sequence[Any]) -> Any:
    """The inverse of :func:`encode_change`. Fields of later releases are left out.

    :raises ValueError: it is of an unknown kind, or incomplete.
    """
    try:
        kind = _KINDS[encoded[0]]
        change = _build(kind, encoded[1:])
        if kind is not StreamRecord:
            return change
        origin = change.origin and _build(FormerPlacement, change.origin)
        origin = origin and origin._replace(config=_bytes(origin.config))
        return change._replace(config=_bytes(change.config), origin=origin)
    except (LookupError, TypeError, AttributeError) as error:
        raise ValueError(f"no record of the catalog: {error!r}") from None


def _build(kind: Any, values: Sequence[Any]) -> Any:
    return kind(*map(_frozen, values[: len(kind._fields)]))


def _frozen(value: object) -> object:
    return tuple(map(_frozen, value)) if type(value) is list else value


def _text(config: bytes) -> str:
    return config.decode(errors="surrogateescape")


def _bytes(config: str) -> bytes:
    return config.encode(errors="surrogateescape")
