"""The directories of streams: their names, and how they are found, moved and removed.

``store`` draws the tree. Each move has an order of steps and syncs in which a crash can make no
stream look missing, and can bring no deleted one back.

A stream is deleted from the moment at which ``deleted/ID`` exists. That is its own directory, which
needs no free space; or an empty one, as overlayfs cannot rename the directories of a lower layer.
For the same reason, a stream may move to ``lost+found`` file by file. Until that is complete, it
has the empty subdirectory ``superseded``, so that no start opens the rest.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
from collections.abc import Iterable

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.damage import Fault, FileFindings, Finding
from pubsub.jetstream.store.files.disk import Disk, is_full, store_failed
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.manifest import Manifest
from pubsub.runtime.portable_files import name_fault
from pubsub.store_interfaces import StoreFailed

__all__ = ["JOURNALS", "StreamDirectories", "id_of", "quote"]

#: the name of the directory with the journals
JOURNALS = "journal"
_SUPERSEDED = "superseded"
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


def _check_id(disk: Disk, directory: str) -> None:
    """:raises StoreFailed: the files of another stream have replaced those in a directory."""
    first = next((name for name in disk.list(directory) if name.endswith(".log")), None)
    if first is not None:
        descriptor = disk.open(f"{directory}/{first}")
        try:
            header = records.parse_header(disk.read(descriptor, records.HEADER_SIZE, 0))
        finally:
            disk.close(descriptor)
        if header is not None and header.stream_id != id_of(directory):
            raise StoreFailed(f"{directory} was not removed: it now holds another stream")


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
    :ivar ended: the directories that are not gone yet, but that no start will open.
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
        self.ended: set[str] = set()
        #: the names of the accounts' directories, with those that are about to be created
        self._accounts: set[str] = set()

    def make_missing(self) -> None:
        """Create the directories that each store has."""
        for path in (self.streams, self.journals, self._trash, self._lost):
            if not self._disk.is_directory(path):
                self._disk.make_directory(path)

    def path(self, account: str, name: str, stream_id: bytes) -> str:
        """The directory of a stream."""
        return f"{self.streams}/{quote(account)}/{quote(name)}.{stream_id.hex()}"

    def claim(self, account: str, name: str) -> None:
        """Check that this system allows the directory of a new stream.

        :raises StoreFailed: it does not.
        """
        parent = quote(account)
        if fault := name_fault(parent, self._accounts):
            raise StoreFailed(f"rename the account {account}: {fault}")
        if fault := name_fault(quote(name)):
            raise StoreFailed(f"rename the stream {name}: {fault}")
        self._accounts.add(parent)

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
            self._accounts.add(account)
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
        """Return the directories in ``deleted``, and free their space if that is possible."""
        found = []
        for name in self._disk.list(self._trash):
            path = f"{self._trash}/{name}"
            if _STREAM_ID.fullmatch(name) and self._disk.is_directory(path):
                with contextlib.suppress(OSError):
                    _remove_files(self._framed, path)
                self._manifest.discard(bytes.fromhex(name))
                found.append(path)
            else:
                findings.add(Fault.STRAY, path)
        return found

    def remove_unfinished(self) -> None:
        """Remove the streams that have not replaced others."""
        if self._disk.is_directory(self._building):
            _remove_files(self._framed, self._building)

    def remove_empty_accounts(self, streams: Iterable[str]) -> None:
        """Remove the empty directories of accounts. Later on, commits may create streams in them,
        or have yet to sync them.

        :param streams: the directories of the known streams, whose accounts need no attempt.
        """
        for account in self._accounts - {path.split("/")[-2] for path in streams}:
            parent = f"{self.streams}/{account}"
            with contextlib.suppress(OSError):
                if self._disk.is_directory(parent) and not self._disk.list(parent):
                    self._disk.remove_directory(parent)
                    self._accounts.remove(account)

    def is_superseded(self, directory: str) -> bool:
        """Whether a move to ``lost+found`` has begun."""
        return self._disk.is_directory(f"{directory}/{_SUPERSEDED}")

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
        """Take a stream out of the manifest, and call :meth:`put_aside`. Runs in a thread."""
        # in this order, a crash cannot make the stream look missing
        self._manifest.discard(id_of(directory))
        self._manifest.write(sync=True)
        return self.put_aside(directory)

    def put_aside(self, directory: str) -> str:
        """Move a stream to ``lost+found`` if it exists; return its path there. Runs in a thread."""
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
        # an interrupted move continues in the last directory of that name
        following = "+" if self.is_superseded(path) else ""
        while following + name in names:
            name = f"+{name}"
        target = f"{self._lost}/{name}"
        if not following:
            try:
                self._framed.rename(path, target)
            except OSError as error:
                if error.errno != errno.EXDEV or not self._disk.is_directory(path):
                    raise
            else:
                return target
            self._begin_move(path, target)
        self._disk.sync_directory(path)
        self.ended.add(path)
        self._move_files(path, target)
        self.ended.discard(path)
        return target

    def _begin_move(self, path: str, target: str) -> None:
        self._disk.make_directory(target)
        try:
            self._disk.sync_directory(self._lost)
            self._disk.make_directory(f"{path}/{_SUPERSEDED}")
        except OSError:
            self._disk.remove_directory(target)
            raise

    def _move_files(self, path: str, target: str) -> None:
        disk = self._framed
        with contextlib.suppress(FileExistsError):
            disk.make_directory(target)
        for name in disk.list(path):
            if name != _SUPERSEDED:
                move = self._move_files if disk.is_directory(f"{path}/{name}") else disk.rename
                move(f"{path}/{name}", f"{target}/{name}")
        disk.sync_directory(target)
        disk.sync_directory(path)
        _remove_directory(disk, path)

    # deletion; these methods run in a thread

    def _mark_of(self, directory: str) -> str:
        return f"{self._trash}/{id_of(directory).hex()}"

    def mark_deleted(self, directory: str) -> None:
        """Begin to delete a stream that is still open. After an error, it is unchanged."""
        with contextlib.suppress(FileNotFoundError):
            _check_id(self._framed, directory)
        try:
            with contextlib.suppress(FileExistsError):
                self._disk.make_directory(self._mark_of(directory))
        except OSError as error:
            if not is_full(error):
                raise
            # This is the last resort, as the open stream cannot find its files afterwards.
            self._framed.rename(directory, self._mark_of(directory))

    def sync_mark(self, directory: str) -> None:
        """Make the deletion of a stream durable."""
        if directory not in self.ended:
            self._disk.sync_directory(self._trash)
            self.ended.add(directory)

    def unmark_deleted(self, directory: str) -> bool:
        """Undo :meth:`mark_deleted`; return whether that was possible."""
        self.ended.discard(directory)
        try:
            with contextlib.suppress(FileNotFoundError):
                self._disk.remove_directory(self._mark_of(directory))
            self._disk.sync_directory(self._trash)
        except OSError:
            return False
        return True

    def remove(self, directory: str) -> None:
        """Delete the files of a closed stream, or those that an earlier attempt has left."""
        disk, mark = self._framed, self._mark_of(directory)
        is_marked = disk.is_directory(mark)
        if disk.is_directory(directory):
            if not is_marked:
                _check_id(disk, directory)
        elif not is_marked and id_of(directory) not in self._manifest.streams:
            # its first write has failed, or only the last sync of an earlier attempt
            self.ended.discard(directory)
            return
        try:
            if directory != mark:
                disk.rename(directory, mark)
        except OSError:
            if not is_marked:
                disk.make_directory(mark)
        self.sync_mark(directory)
        if directory != mark and disk.is_directory(directory):
            _remove_files(disk, directory)
            disk.remove_directory(directory)
        with contextlib.suppress(FileNotFoundError):
            disk.sync_directory(os.path.dirname(directory))
        _remove_files(disk, mark)
        self._manifest.discard(id_of(directory))
        # otherwise the next start finds the empty directory
        with contextlib.suppress(OSError):
            self._manifest.write(sync=True)
            _remove_directory(disk, mark)
        self.ended.discard(directory)
