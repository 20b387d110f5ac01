"""The files of the meta group, in the directory of the store.

``catalog`` is a snapshot: the text ``pubsub catalog 4`` and a newline, then frames (see
:mod:`~pubsub.jetstream.store.files.frames`), each with a checksum or encrypted. Their contents are
lines of JSON: a head with the membership, the position and the number of records, then the records.

``membership`` has format 2, with only the membership in its head. So a server still knows
its cluster when either file is damaged. Both are written as ``*.new``, synced and renamed.

``imported`` has the number of servers of the cluster from which ``pubsub-admin import`` has taken
replicas, as text. It has no effect once the server is a member.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from twisted.logger import Logger

from pubsub.consensus.interfaces import Position
from pubsub.jetstream.catalog.records import ClusterLevel, decode_change, encode_change
from pubsub.jetstream.store.files.disk import sync_file
from pubsub.jetstream.store.files.frames import COMPLETE, parse_head
from pubsub.jetstream.store.files.keys import plain_framing
from pubsub.store_interfaces import StoreFailed
from pubsub.values.levels import LEVEL, LEVEL_1

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.frames import Framing

__all__ = [
    "CatalogSnapshot",
    "MetaFiles",
    "MetaMembership",
    "Remembered",
    "has_been_member",
    "read_file",
    "write_file",
]

_T = TypeVar("_T")

#: The latest format. That of a catalog is one above its level, so that a server can go back to an
#: earlier release exactly until the level rises. Readers of format 1 may drop the field
#: ``consumers`` of a stream.
_VERSION = LEVEL + 1
_FORMAT = re.compile(rb"pubsub catalog ([0-9]{1,9})\n")
_CATALOG, _MEMBERSHIP, _IMPORTED = "catalog", "membership", "imported"


class MetaMembership(NamedTuple):
    """The meta group to which a server belongs."""

    #: the id of the group with which the cluster was founded
    cluster: int
    group: int
    #: the number of times that a rescue has replaced the group
    generation: int = 0

    def precedes(self, other: MetaMembership) -> bool:
        """Whether the other one is a later group of the same cluster."""
        return self.cluster == other.cluster and self.generation < other.generation


class CatalogSnapshot(NamedTuple):
    """The catalog at a position; see :meth:`~pubsub.jetstream.catalog.state.Catalog.contents`.

    :ivar name: that with which the server that has stored it has joined.
    :ivar position: with the index 0, the server is to found the group with this catalog.
    """

    membership: MetaMembership
    name: str
    position: Position
    numbers: Mapping[str, Any]
    records: Sequence[Any]

    def encode(self) -> bytes:
        """Return the lines; slow enough for a thread."""
        index, term, members = self.position
        head = {"position": [index, term, members.hex()], "numbers": self.numbers}
        return _encode(self.membership, self.name, head, self.records)

    @classmethod
    def decode(cls, data: bytes) -> CatalogSnapshot:
        """The inverse of :meth:`encode`.

        :raises ValueError: the data is incomplete, or no snapshot.
        """
        membership, name, head, lines = _decode(data)
        try:
            index, term, members = head["position"]
            position = Position(index, term, bytes.fromhex(members))
            records = [decode_change(json.loads(line)) for line in lines]
            return cls(membership, name, position, head["numbers"], records)
        except (LookupError, TypeError) as error:
            raise ValueError(f"no snapshot: {error!r}") from None


def _encode(
    membership: MetaMembership, name: str, head: Mapping[str, Any], records: Sequence[Any]
) -> bytes:
    first = {"membership": membership, "name": name, "records": len(records), **head}
    lines: Iterable[object] = [first, *map(encode_change, records)]
    return "\n".join(json.dumps(line, separators=(",", ":")) for line in lines).encode()


def _decode(data: bytes) -> tuple[MetaMembership, str, dict[str, Any], list[bytes]]:
    first, *lines = data.split(b"\n")
    try:
        head = json.loads(first)
        if head["records"] != len(lines):
            raise ValueError("its end is missing")
        return MetaMembership(*head["membership"]), head["name"], head, lines
    except (LookupError, TypeError) as error:
        raise ValueError(f"no snapshot: {error!r}") from None


class Remembered(NamedTuple):
    """What the files of a server say at its start."""

    #: true even if both are damaged
    was_member: bool
    membership: MetaMembership | None
    #: that with which it has joined
    name: str
    #: possibly that of an earlier group
    snapshot: CatalogSnapshot | None
    #: the number of servers that may have copies of its imported streams, itself included
    imported: int = 0


def has_been_member(disk: Disk, directory: str) -> bool:
    """Whether the store in a directory belongs to a cluster, even if both files are damaged."""
    names = disk.list(directory) if disk.is_directory(directory) else ()
    return _CATALOG in names or _MEMBERSHIP in names


def read_file(disk: Disk, path: str) -> bytes:
    """Read a whole file."""
    descriptor = disk.open(path)
    try:
        return disk.read(descriptor, disk.size(descriptor), 0)
    finally:
        disk.close(descriptor)


def write_file(disk: Disk, path: str, data: bytes) -> None:
    """Replace a file durably, and at once."""
    disk.replace(f"{path}.new", data)
    descriptor = disk.open(f"{path}.new")
    try:
        sync_file(disk, descriptor, path)
    finally:
        disk.close(descriptor)
    disk.rename(f"{path}.new", path)
    disk.sync_directory(path.rpartition("/")[0])


class MetaFiles:
    """Reads and writes the files. All methods block, and raise OSError.

    :param framing: returns the encoding of a file by its name.
    """

    _log = Logger()

    def __init__(
        self, disk: Disk, directory: str, framing: Callable[[str], Framing] = plain_framing
    ) -> None:
        self.disk = disk
        self.directory = directory
        self.imported_path = f"{directory}/{_IMPORTED}"
        self._framing = framing
        self._sound: set[str] = set()
        self._damaged: set[str] = set()

    @property
    def has_damaged_catalog(self) -> bool:
        """Whether :meth:`recall` could not read that file, and it has not been replaced since."""
        return _CATALOG in self._damaged - self._sound

    @property
    def lacks_catalog(self) -> bool:
        """Whether that file is missing or damaged, or lacks the encryption that the store has."""
        return _CATALOG not in self._sound

    @property
    def lacks_membership(self) -> bool:
        """The same for the other file."""
        return _MEMBERSHIP not in self._sound

    def recall(self) -> Remembered:
        """Read both files; log those that are damaged.

        :raises StoreFailed: a later release has written one, or ``imported`` is damaged.
        """
        if not has_been_member(self.disk, self.directory):
            return Remembered(False, None, "", None, self._read_imported())
        snapshot = self._unless_damaged(_CATALOG, self.read_catalog)
        membership, name = self._unless_damaged(_MEMBERSHIP, self.read_membership) or (None, "")
        if snapshot is not None:
            # A server that joins writes the membership first; one that founds, the catalog.
            own = snapshot.membership
            if membership is None or membership.precedes(own):
                membership, name = own, snapshot.name
        return Remembered(True, membership, name, snapshot)

    def _unless_damaged(self, name: str, read: Callable[[], _T]) -> _T | None:
        try:
            return read()
        except ValueError as error:
            self._sound.discard(name)
            self._damaged.add(name)
            self._log.error(
                "{path} is unreadable: {error}. It will be fetched from the other servers",
                path=f"{self.directory}/{name}",
                error=str(error),
            )
            return None

    def read_catalog(self) -> CatalogSnapshot | None:
        """Return the snapshot, if there is one.

        :raises ValueError: it is damaged.
        :raises StoreFailed: a later release has written it.
        """
        data = self._read(_CATALOG)
        return None if data is None else CatalogSnapshot.decode(data)

    def read_membership(self) -> tuple[MetaMembership, str] | None:
        """Return the membership and the server's name, like :meth:`read_catalog`."""
        data = self._read(_MEMBERSHIP)
        return None if data is None else _decode(data)[:2]

    def write_catalog(self, snapshot: CatalogSnapshot) -> None:
        """Replace the snapshot durably."""
        levels = (each.level for each in snapshot.records if isinstance(each, ClusterLevel))
        self._write(_CATALOG, snapshot.encode(), next(levels, LEVEL_1) + 1)

    def write_membership(self, membership: MetaMembership, name: str) -> None:
        """Replace the membership durably."""
        self._write(_MEMBERSHIP, _encode(membership, name, {}, ()), LEVEL_1 + 1)

    def write_imported(self, servers: int) -> None:
        """Note that the store has replicas from a cluster with at least so many servers."""
        if servers > self._read_imported():
            write_file(self.disk, self.imported_path, b"%d\n" % servers)

    def _read_imported(self) -> int:
        try:
            return int(read_file(self.disk, self.imported_path))
        except FileNotFoundError:
            return 0
        except ValueError:
            raise StoreFailed(f"{self.imported_path} has no number of servers") from None

    def _read(self, name: str) -> bytes | None:
        disk, path = self.disk, f"{self.directory}/{name}"
        if name not in disk.list(self.directory):
            return None
        data = read_file(disk, path)
        found = _FORMAT.match(data)
        if found is None:
            raise ValueError("its first line is damaged")
        version = int(found[1])
        # the version is part of the checksums, so a flipped bit does not make a later release
        framing = self._framing(f"{name} {version}")
        framing.accepts_plain = True
        at, size, is_sound = found.end(), 0, True
        parts: list[bytes] = []
        while at < len(data) or not parts:
            head = parse_head(data, at, framing.salt)
            if head is not None and version > _VERSION:
                raise StoreFailed(f"{path} has format {version}, which needs a later release")
            part = head and framing.decode(data[at : at + head.length], size)
            if head is None or not part:
                raise ValueError(f"it is damaged at byte {at}")
            is_sound = is_sound and bool(head.cipher or not framing.cipher)
            parts.append(part)
            at, size = at + head.length, size + len(part)
        if is_sound:
            self._sound.add(name)
        return b"".join(parts)

    def _write(self, name: str, data: bytes, version: int) -> None:
        disk, path = self.disk, f"{self.directory}/{name}"
        frames = self._framing(f"{name} {version}").encode_all(data, 0, COMPLETE, compress=True)
        magic = b"pubsub catalog %d\n" % version
        write_file(disk, path, b"".join([magic, *(frame for _, frame in frames)]))
        self._sound.add(name)
