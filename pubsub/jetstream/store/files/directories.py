"""The directories of streams: their names, and how they are found, moved and removed.

``store`` draws the tree. Each move has an order of steps and syncs in which a crash can make no
stream look missing, and can bring no deleted one back.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.damage import Fault, FileFindings, Finding
from pubsub.jetstream.store.files.disk import Disk, store_failed
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.manifest import Manifest
from pubsub.store_interfaces import StoreFailed

__all__ = ["JOURNALS", "StreamDirectories", "id_of", "quote"]

#: the name of the directory with the journals
JOURNALS = "journal"
#: File names may have 255 bytes, of which the ID needs 17.
_LONGEST_NAME = 200
_STREAM_ID = re.compile(r"[0-9a-f]{16}")
_STREAM_DIRECTORY = re.compile(r".*\.([0-9a-f]{16})")


def quote(name: str) -> str:
    """Encode a name as a file name without dots, slashes or other special characters."""
    quoted = re.sub(r"[^A-Za-z0-9_-]", lambda found: _quote_character(found[0]), name)
    return quoted[:_LONGEST_NAME]


def _quote_character(character: str) -> str:
    return "".join(f"%{byte:02x}" for byte in character.encode())


def id_of(directory: str) -> bytes:
    """The ID of the stream in a directory."""
    return bytes.fromhex(directory[-16:])


def _remove_stream(disk: Disk, directory: str, stream_id: bytes, trash: str) -> None:
    """Delete the files of a stream if its directory still contains that stream. Runs in a thread.

    The empty directory in ``trash`` is the record of the deletion until the manifest has one.
    """
    first = next((name for name in disk.list(directory) if name.endswith(".log")), None)
    if first is not None:
        descriptor = disk.open(f"{directory}/{first}")
        try:
            header = records.parse_header(disk.read(descriptor, records.HEADER_SIZE, 0))
        finally:
            disk.close(descriptor)
        if header is not None and header.stream_id != stream_id:
            raise StoreFailed(f"{directory} was not removed: it now holds another stream")
    path = f"{trash}/{stream_id.hex()}"
    disk.rename(directory, path)
    disk.sync_directory(trash)
    disk.sync_directory(os.path.dirname(directory))
    _remove_files(disk, path)


def _remove_files(disk: Disk, path: str) -> None:
    for name in disk.list(path):
        each = f"{path}/{name}"
        with contextlib.suppress(FileNotFoundError):
            if disk.is_directory(each):
                _remove_directory(disk, each)
                continue
            if name.endswith(".pack"):
                # it may refer to a copy in the archive, like a segment
                disk.rename(each, f"{each}.log")
                each += ".log"
            disk.remove(each)


def _remove_directory(disk: Disk, path: str) -> None:
    _remove_files(disk, path)
    disk.remove_directory(path)
    disk.sync_directory(os.path.dirname(path))


class StreamDirectories:
    """The directories of one store. Their methods raise OSError.

    :param framed: the disk for whatever removes or renames segments, which may be in an archive.
    """

    def __init__(self, root: str, disk: Disk, framed: FramedDisk, manifest: Manifest) -> None:
        self._disk = disk
        self._framed = framed
        self._manifest = manifest
        self.streams = f"{root}/streams"
        self.journals = f"{root}/{JOURNALS}"
        self._trash = f"{root}/deleted"
        self._lost = f"{root}/lost+found"
        self._building = f"{root}/building"

    def make_missing(self) -> None:
        """Create the directories that each store has."""
        for path in (self.streams, self.journals, self._trash, self._lost):
            if not self._disk.is_directory(path):
                self._disk.make_directory(path)

    def path(self, account: str, name: str, stream_id: bytes) -> str:
        """The directory of a stream."""
        return f"{self.streams}/{quote(account)}/{quote(name)}.{stream_id.hex()}"

    def path_beside(self, name: str, stream_id: bytes) -> str:
        """The directory of a stream until it replaces the one with its name."""
        return f"{self._building}/{quote(name)}.{stream_id.hex()}"

    # at the start

    def find_streams(self, findings: FileFindings) -> list[str]:
        """The directories of the streams.

        :raises StoreFailed: those of an account cannot be listed, so no name is known to be free.
        """
        disk, found = self._disk, []
        for account in disk.list(self.streams):
            parent = f"{self.streams}/{account}"
            try:
                names = disk.list(parent) if disk.is_directory(parent) else None
            except OSError as error:
                raise store_failed(f"list {parent}", error) from error
            for path in [parent] if names is None else (f"{parent}/{name}" for name in names):
                if _STREAM_DIRECTORY.fullmatch(path) and disk.is_directory(path):
                    found.append(path)
                else:
                    findings.add(Fault.STRAY, path)
        return found

    def find_deleted(self, findings: FileFindings) -> list[str]:
        """Remove the files of deleted streams; return their directories."""
        found = []
        for name in self._disk.list(self._trash):
            path = f"{self._trash}/{name}"
            if _STREAM_ID.fullmatch(name) and self._disk.is_directory(path):
                _remove_files(self._framed, path)
                self._manifest.discard(bytes.fromhex(name))
                found.append(path)
            else:
                findings.add(Fault.STRAY, path)
        return found

    def forget_deleted(self, paths: Iterable[str]) -> None:
        """Remove what :meth:`find_deleted` has found, as the manifest lacks these streams now."""
        for path in paths:
            _remove_directory(self._framed, path)

    def remove_unfinished(self) -> None:
        """Remove the streams that have not replaced others."""
        if self._disk.is_directory(self._building):
            _remove_files(self._framed, self._building)

    # moves

    def move_in(self, source: str, directory: str) -> None:
        """Give a complete stream its place. Runs in a thread."""
        parent = os.path.dirname(directory)
        with contextlib.suppress(FileExistsError):
            self._disk.make_directory(parent)
        self._disk.sync_directory(self.streams)
        self._framed.rename(source, directory)
        self._disk.sync_directory(parent)
        self._disk.sync_directory(self._building)

    def move_out(self, directory: str) -> str:
        """Move a stream to ``lost+found`` if it exists; return its path there. Runs in a thread."""
        # in this order, a crash cannot make the stream look missing
        if self._manifest.discard(id_of(directory)):
            self._manifest.write(sync=True)
        if not self._disk.is_directory(directory):
            return ""
        path = self.move_to_lost(directory)
        self._disk.sync_directory(self._lost)
        self._disk.sync_directory(os.path.dirname(directory))
        Finding(Fault.STREAM_SUPERSEDED, directory, path).log()
        return path

    def move_to_lost(self, path: str) -> str:
        """Move a file or directory to ``lost+found``; return its path there."""
        names, name = self._disk.list(self._lost), os.path.basename(path)
        while name in names:
            name = f"+{name}"
        self._framed.rename(path, f"{self._lost}/{name}")
        return f"{self._lost}/{name}"

    def remove(self, directory: str, stream_id: bytes) -> None:
        """Delete the files of a stream. Runs in a thread."""
        if stream_id not in self._manifest.streams and not self._disk.is_directory(directory):
            # its first write has failed
            return
        _remove_stream(self._framed, directory, stream_id, self._trash)
        try:
            if self._manifest.discard(stream_id):
                self._manifest.write(sync=True)
        except OSError:
            # the next start finds the empty directory
            return
        with contextlib.suppress(FileNotFoundError):
            _remove_directory(self._framed, f"{self._trash}/{stream_id.hex()}")
