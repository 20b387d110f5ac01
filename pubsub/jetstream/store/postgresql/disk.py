"""Files on the disk of this server, whose changes are also written to a database."""

from __future__ import annotations

import errno
import itertools
from collections.abc import Callable, Mapping
from threading import Lock, local
from typing import Any

from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.name_locks import NameLocks
from pubsub.jetstream.store.postgresql.changes import FileBlock, FileChanges, FileName

__all__ = ["DatabaseDisk"]

#: The bytes that may wait for the database. They are in memory, and a database that is slower than
#: the publishers must not fill it. This is more than one segment, which is sometimes written again.
MOST_WAITING = 128 * 1024 * 1024
#: The number of an open file that was removed.
_REMOVED = 0


class DatabaseDisk(Disk):
    """The disk of the active server.

    A sync makes *all* earlier changes durable, in their order. Therefore a sync has nothing to do
    in the thread of the reactor, where nothing waits for it: the next one in another thread
    includes its changes. So the reactor never waits for the database.

    :param root: the directory of the store.
    :param names: the existing files by their numbers.
    :param first: the number of the first new file.
    :param write: writes changes to the database, and returns when they are durable. Called in
        threads; it raises OSError.
    """

    needs_journal = False

    def __init__(
        self,
        root: str,
        names: Mapping[int, FileName],
        first: int,
        write: Callable[[FileChanges], object],
    ) -> None:
        self._root = root
        self._numbers = {name.path: file for file, name in names.items()}
        self._directories = {name.path for name in names.values() if name.directory}
        self._next = itertools.count(first)
        self._write = write
        self._open: dict[int, int] = {}
        self._changes = FileChanges()
        self._names = NameLocks()
        #: held while changes are added, or taken; never during I/O
        self._adding = Lock()
        #: held while changes are written
        self._writing = Lock()
        #: why changes were lost, perhaps those of several streams
        self._failure = ""
        self._thread = local()
        #: the maximum number of waiting bytes
        self.most_waiting = MOST_WAITING

    def run(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function in a thread that may wait for the database."""
        self._thread.may_wait = True
        try:
            return function(*arguments)
        finally:
            self._thread.may_wait = False

    def flush(self) -> None:
        """Return when the database has all earlier changes.

        :raises OSError: it may not have them.
        """
        with self._writing:
            with self._adding:
                changes, self._changes = self._changes, FileChanges()
            if self._failure:
                raise OSError(errno.EIO, self._failure)
            if changes:
                try:
                    self._write(changes)
                except OSError as error:
                    self._failure = str(error.strerror)
                    raise

    # files

    def open(self, path: str, create: bool = False) -> int:
        """Open a file for reading and writing."""
        with self._names(path):
            descriptor = super().open(path, create)
            with self._adding:
                if create:
                    self._add_name(path, directory=False)
                self._open[descriptor] = self._numbers[self._relative(path)]
        return descriptor

    def close(self, descriptor: int) -> None:
        """Close a file."""
        with self._adding:
            del self._open[descriptor]
        super().close(descriptor)

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        """Write all of the data."""
        if self._changes.size + len(data) > self.most_waiting:
            raise OSError(errno.ENOSPC, "too much data is waiting for the database")
        overwrites = offset < self.size(descriptor)
        super().write(descriptor, data, offset)
        self._add_block(descriptor, offset, bytes(data), overwrites=overwrites)

    def _add_block(
        self, descriptor: int, offset: int, data: bytes | None, *, overwrites: bool = False
    ) -> None:
        with self._adding:
            number = self._open[descriptor]
            if number != _REMOVED:
                self._changes.write(FileBlock(number, offset, data), overwrites=overwrites)

    def truncate(self, descriptor: int, size: int) -> None:
        """Truncate a file."""
        super().truncate(descriptor, size)
        self._add_block(descriptor, size, None)

    def write_ahead(self, descriptor: int, start: int, end: int) -> None:
        """Do nothing: this only makes the syncs of a real disk faster."""

    def write_again(self, descriptor: int, start: int, end: int) -> None:
        """Do nothing: the files were copied from the database, which has all their bytes."""

    def sync(self, descriptor: int) -> None:
        """Return when the database has all data, or at once in the thread of the reactor."""
        if getattr(self._thread, "may_wait", False):
            self.flush()

    def sync_directory(self, path: str) -> None:
        """The same for names."""
        self.sync(-1)

    def sync_all(self, *paths: str) -> None:
        """The same for all files."""
        self.sync(-1)

    # names

    def _relative(self, path: str) -> str:
        return path.removeprefix(f"{self._root}/")

    def _add_name(self, path: str, *, directory: bool) -> None:
        name = FileName(self._relative(path), directory)
        number = self._numbers[name.path] = next(self._next)
        self._changes.name(number, name)
        if directory:
            self._directories.add(name.path)

    def make_directory(self, path: str) -> None:
        """Create a directory that only the user of this server may access."""
        with self._names(path):
            super().make_directory(path)
            with self._adding:
                self._add_name(path, directory=True)

    def rename(self, path: str, new: str) -> None:
        """Rename a file or directory."""
        with self._names(path, new):
            super().rename(path, new)
            self._renamed(path, new)

    def _renamed(self, path: str, new: str) -> None:
        with self._adding:
            old, new = self._relative(path), self._relative(new)
            moved = [old]
            if old in self._directories:
                moved += [each for each in self._numbers if each.startswith(f"{old}/")]
            if new in self._numbers:
                self._remove_name(new)
            for each in moved:
                name = FileName(new + each[len(old) :], each in self._directories)
                self._numbers[name.path] = number = self._numbers.pop(each)
                self._changes.name(number, name)
                if name.directory:
                    self._directories.remove(each)
                    self._directories.add(name.path)

    def _remove_name(self, name: str) -> None:
        number = self._numbers.pop(name)
        self._changes.remove(number)
        for descriptor, file in self._open.items():
            if file == number:
                self._open[descriptor] = _REMOVED

    def remove(self, path: str) -> None:
        """Remove a file."""
        with self._names(path):
            super().remove(path)
            with self._adding:
                self._remove_name(self._relative(path))

    def remove_directory(self, path: str) -> None:
        """Remove an empty directory."""
        with self._names(path):
            super().remove_directory(path)
            with self._adding:
                self._directories.remove(self._relative(path))
                self._remove_name(self._relative(path))
