"""Which copies in an archive belong to a store: the directory ``archiving``.

A copy of a store refers to the same archive as its original, and cannot know whether that is still
in use. So it removes only what it has uploaded itself, until an operator lets it take over. ::

    owner      what a copy of the files does not preserve: inodes, the machine, and the path
    copy       only in a copy: the names that it has inherited
    location   the archive with which a server has last opened the store, and the store's random ID
    NAME       empty: an upload or a removal has begun, see ``ledger``

The first three are lines between ``pubsub archiving 1`` and their CRC-32. Earlier releases ignore
this directory, so only the times of its files can show that a store without ``owner`` is a copy.
"""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Container, Iterable, Iterator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from zlib import crc32

from pubsub.jetstream.store.files import frames, records, references
from pubsub.jetstream.store.files.disk import Disk

__all__ = ["COPY_MARK", "NAME", "STORE_MARK", "ArchiveOwnership", "UsedCopies"]

#: the name of a copy in the archive: the IDs of its stream and segment, and a random number
NAME = re.compile(r"[0-9a-f]{16}-[0-9a-f]{8,}-[0-9a-f]{8}")
#: In the archive, this says that a copy of a store uploads segments with the original's IDs.
COPY_MARK = "pubsub-copy-"
#: This says that a store uploads segments, which others with the same archive take for unknown.
STORE_MARK = "pubsub-store-"
_HEAD = b"pubsub archiving 1\n"
_MACHINE_ID = "/etc/machine-id"
#: what Docker and Podman put into a container, and what Kubernetes and systemd tell it
_CONTAINER_FILES = ("/.dockerenv", "/run/.containerenv")
_CONTAINER_VARIABLES = ("KUBERNETES_SERVICE_HOST", "container")
#: in the order in which streams move, so that a search beside a running server misses none
_PARENTS = ("building", "streams", "lost+found", "deleted")
_STREAM = re.compile(r"[0-9a-f]{16}$")
_SEGMENT = re.compile(r"([0-9a-f]{8,}).*\.log")


class UsedCopies:
    """The copies to which the files of a store refer, with those of streams that were put aside.

    :param only: the IDs of the streams to look at; by default all.
    :ivar streams: the IDs of all streams that have a directory, with their last segment's number.
    :ivar local: the beginnings of the names that segments would get if they were uploaded now.
    :raises OSError: a directory cannot be listed.
    """

    def __init__(self, disk: Disk, root: str, only: Container[str] | None = None) -> None:
        self._disk = disk
        self.streams: dict[str, int] = {}
        self.local: set[str] = set()
        #: names, and for a file that cannot be read the beginning of any name that it may have
        self.names: set[str] = set()
        for parent in _PARENTS:
            for stream, directory in self._directories(f"{root}/{parent}"):
                self.streams.setdefault(stream, 0)
                for name in self._list(directory) if only is None or stream in only else ():
                    if segment := _SEGMENT.fullmatch(name):
                        self.streams[stream] = max(self.streams[stream], int(segment[1], 16))
                        self._read(f"{directory}/{name}", f"{stream}-{segment[1]}")

    def __contains__(self, name: str) -> bool:
        return _is_among(name, self.names)

    def _list(self, path: str) -> list[str]:
        with suppress(FileNotFoundError):
            return self._disk.list(path) if self._disk.is_directory(path) else []
        return []

    def _directories(self, parent: str) -> Iterator[tuple[str, str]]:
        for name in self._list(parent):
            if self._disk.is_directory(path := f"{parent}/{name}"):
                # the name of an account may look like an ID
                if found := _STREAM.search(name):
                    yield found[0], path
                if not found or parent.endswith("/streams"):
                    yield from self._directories(path)

    def _read(self, path: str, segment: str) -> None:
        try:
            descriptor = self._disk.open(path)
            try:
                start = self._disk.read(descriptor, references.LARGEST, 0)
            finally:
                self._disk.close(descriptor)
        except FileNotFoundError:
            return
        except OSError:
            start = b""
        if name := references.name_in(start):
            self.names.add(name)
        elif references.is_reference(start) or not start.startswith((records.MAGIC, frames.MAGIC)):
            self.names.add(segment)
        else:
            self.local.add(segment)


def _is_among(name: str, names: Container[str]) -> bool:
    return name in names or name.rpartition("-")[0] in names


def _digest(text: str) -> str:
    return sha256(os.fsencode(text)).hexdigest()[:16]


def _is_in_container() -> bool:
    return any(map(os.path.exists, _CONTAINER_FILES)) or any(map(os.getenv, _CONTAINER_VARIABLES))


def _has_copied_times(root: str) -> bool:
    """Whether a program such as ``cp -a``, rsync or tar has set the time of a directory back."""
    with suppress(FileNotFoundError):
        status = os.stat(f"{root}/streams")
        # A change of its owner looks the same, and Kubernetes may make one at each mount.
        return status.st_ctime > status.st_mtime + 1 and not _is_in_container()
    return False


def _identity(root: str) -> list[str]:
    """A device number is no part of it, since that may change with each boot."""
    inodes, machine = [], ""
    for name in ("pubsub-store", "streams"):
        # the disks of simulations have none
        with suppress(FileNotFoundError):
            inodes.append(str(os.stat(f"{root}/{name}").st_ino))
    # that of a container comes with its image or its node, and changes while its volume stays
    if not _is_in_container():
        with suppress(OSError):
            machine = Path(_MACHINE_ID).read_text("latin-1").strip()
    return [" ".join(inodes), _digest(machine), os.path.realpath(root).replace("\n", " ")]


class ArchiveOwnership:
    """The directory ``archiving`` of a store. The methods wait for the disk, and raise OSError.

    :ivar inherited: the names that the original may need; ``None`` if this store is the original.
    """

    def __init__(self, disk: Disk, root: str) -> None:
        self._disk, self._root = disk, root
        self.directory = f"{root}/archiving"
        self.inherited: set[str] | None = None
        self._identity: list[str] = []
        self._is_saved = False

    def _read(self, name: str) -> list[str] | None:
        """The lines of a file: none if it is damaged, and ``None`` if it does not exist."""
        try:
            data = bytes(self._disk.map(f"{self.directory}/{name}"))
        except FileNotFoundError:
            return None
        is_whole = data.startswith(_HEAD) and data[-9:] == b"%08x\n" % crc32(data[:-9])
        return os.fsdecode(data[len(_HEAD) : -9]).split("\n")[:-1] if is_whole else []

    def _write(self, name: str, lines: Iterable[str]) -> None:
        disk, path = self._disk, f"{self.directory}/{name}"
        if not disk.is_directory(self.directory):
            disk.make_directory(self.directory)
            disk.sync_directory(self._root)
        data = _HEAD + os.fsencode("".join(f"{line}\n" for line in lines))
        disk.replace(f"{path}.new", data, b"%08x\n" % crc32(data))
        descriptor = disk.open(f"{path}.new")
        try:
            disk.sync(descriptor)
        finally:
            disk.close(descriptor)
        disk.rename(f"{path}.new", path)
        disk.sync_directory(self.directory)

    def begun(self) -> list[str]:
        """The files that stand for uploads and removals. Each begins with the name of a copy."""
        names = self._disk.list(self.directory) if self._disk.is_directory(self.directory) else []
        return [name for name in names if NAME.match(name)]

    # the original and its copies

    def load(self) -> bool:
        """Find out whether the store is a copy; return whether that is new. Writes nothing."""
        self._identity = _identity(self._root)
        owner, copy = self._read("owner"), self._read("copy")
        is_new = copy == [] or (owner is not None and not self._is_same(owner))
        if owner is None and copy is None and _has_copied_times(self._root):
            is_new = self._has_archived()
        if is_new:
            self.inherited = UsedCopies(self._disk, self._root).names
            self.inherited.update(name.partition(".")[0] for name in self.begun())
        else:
            self.inherited = None if copy is None else {*copy[1:]}
        self._is_saved = owner == self._identity and not is_new
        return is_new

    def _has_archived(self) -> bool:
        return any(map(NAME.fullmatch, UsedCopies(self._disk, self._root).names))

    def _is_same(self, owner: list[str]) -> bool:
        if len(owner) != len(self._identity) or owner[:-1] != self._identity[:-1]:
            return False
        # Both a move and the snapshot of a volume keep the inodes, but only a move leaves nothing.
        path = owner[-1]
        return not os.path.exists(f"{path}/archiving") or os.path.samefile(path, self._root)

    def save(self) -> None:
        """Write what :meth:`load` has found, unless that is done."""
        if not self._is_saved:
            if self.inherited is not None:
                self._write("copy", ["inherited", *sorted(self.inherited)])
            self._write("owner", self._identity)
            self._is_saved = True

    def is_inherited(self, name: str) -> bool:
        """Whether the original may need a copy. This does not wait."""
        return _is_among(name, self.inherited or ())

    def marks(self) -> list[str]:
        """The names with which this store says in the archive that it uploads, and is a copy."""
        marks = [f"{STORE_MARK}{each}.txt" for each in (self._read("location") or [])[1:]]
        if self.inherited is not None:
            marks.append(f"{COPY_MARK}{_digest(' '.join(self._identity))}.txt")
        return marks

    def take_over(self) -> None:
        """Make this store the original, also while a server uses it."""
        self.inherited = None
        self.save()
        with suppress(FileNotFoundError):
            self._disk.remove(f"{self.directory}/copy")
        self._disk.sync_directory(self.directory)

    def refresh(self) -> None:
        """Notice a call of :meth:`take_over` in another process."""
        if self.inherited is not None:
            self.save()
            if "copy" not in self._disk.list(self.directory):
                self.inherited = None

    # the archive

    def is_location(self, location: str) -> bool:
        """Whether a server has last opened the store with this archive."""
        return (self._read("location") or [])[:1] == [_digest(location)]

    def has_used(self, location: str) -> bool:
        """The same; if an earlier release has written the store, whether it has used any."""
        return self.is_location(location) if self._read("location") else self._has_archived()

    def set_location(self, location: str) -> None:
        """Record the archive. A URL may contain a password, so the file has only a digest."""
        if not self.is_location(location):
            self._write("location", [_digest(location), secrets.token_hex(8)])
