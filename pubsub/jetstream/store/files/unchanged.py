"""A disk that is never changed: a store can be opened on it, and recovers as it would at the next
start of the server, but all changes are in memory and in temporary files."""

from __future__ import annotations

import errno
import os
import shutil
import tempfile
from collections.abc import Callable

from zope.interface import implementer

from pubsub.jetstream.store.files.disk import Disk
from pubsub.runtime.portable_files import files
from pubsub.store_interfaces import ISegmentArchive

__all__ = ["UnchangedArchive", "UnchangedDisk"]


class UnchangedDisk(Disk):
    """The files in a directory. Those that the store changes are copied before.

    :param ignored: the end of the names of files that the store must not find.
    :param progress: called with the number of bytes after each read.
    """

    def __init__(
        self,
        directory: str,
        ignored: str = "",
        progress: Callable[[int], object] = lambda size: None,
    ) -> None:
        #: the names in each directory, with the original path of each file; "" for directories
        self._names: dict[str, dict[str, str]] = {}
        for found, directories, names in os.walk(directory, followlinks=True):
            # The store joins its paths with slashes, on Windows, too.
            path = directory + found[len(directory) :].replace(os.sep, "/")
            self._names[path] = dict.fromkeys(directories, "") | {
                name: f"{path}/{name}"
                for name in names
                if not ignored or not name.endswith(ignored)
            }
        #: the descriptors of temporary files by original path
        self._copies: dict[str, int] = {}
        self._open: dict[int, str] = {}
        self._locked: list[int] = []
        self._progress = progress

    def _original(self, path: str) -> str:
        """The original path of a file."""
        directory, _, name = path.rpartition("/")
        original = self._names.get(directory, {}).get(name)
        if original is None:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", path)
        return original

    def open(self, path: str, create: bool = False) -> int:
        """Open a file; a new one is temporary."""
        if create:
            directory, _, name = path.rpartition("/")
            if name in self._names[directory]:
                raise FileExistsError(errno.EEXIST, "File exists", path)
            original = self._names[directory][name] = f"new {len(self._copies)}"
            self._copies[original] = _temporary_file()
        original = self._original(path)
        copy = self._copies.get(original)
        descriptor = files.open(original, os.O_RDONLY) if copy is None else os.dup(copy)
        self._open[descriptor] = original
        return descriptor

    def close(self, descriptor: int) -> None:
        """Close a file."""
        self._open.pop(descriptor, None)
        os.close(descriptor)

    def _copy(self, descriptor: int) -> None:
        """Replace an open file by a copy, also for all others who have opened it."""
        original = self._open[descriptor]
        if original in self._copies:
            return
        copy = self._copies[original] = _temporary_file()
        with open(original, "rb") as source, open(copy, "wb", closefd=False) as target:
            shutil.copyfileobj(source, target)
        for each, path in self._open.items():
            if path == original:
                os.dup2(copy, each, inheritable=False)

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read up to ``size`` bytes."""
        found = super().read(descriptor, size, offset)
        self._progress(len(found))
        return found

    def read_cached(self, descriptor: int, size: int, offset: int) -> bytes:
        """Do the same: an offline tool may wait."""
        return self.read(descriptor, size, offset)

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        """Write to the copy of a file."""
        self._copy(descriptor)
        super().write(descriptor, data, offset)

    def write_again(self, descriptor: int, start: int, end: int) -> None:
        """Do nothing."""

    def truncate(self, descriptor: int, size: int) -> None:
        """Truncate the copy of a file."""
        self._copy(descriptor)
        super().truncate(descriptor, size)

    def sync(self, descriptor: int) -> None:
        """Do nothing."""

    def sync_directory(self, path: str) -> None:
        """Do nothing."""

    def sync_all(self, *paths: str) -> None:
        """Do nothing."""

    def list(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        if path not in self._names:
            raise PermissionError(errno.EACCES, "Cannot read the directory", path)
        return sorted(self._names[path])

    def is_directory(self, path: str) -> bool:
        """Whether the path is a directory."""
        directory, _, name = path.rpartition("/")
        return path in self._names or self._names.get(directory, {}).get(name) == ""

    def make_directory(self, path: str) -> None:
        """Remember a new directory."""
        directory, _, name = path.rpartition("/")
        self._names[directory][name] = ""
        self._names[path] = {}

    def rename(self, path: str, new: str) -> None:
        """Remember the new name of a file or directory."""
        original = self._original(path)
        self.remove(path)
        directory, _, name = new.rpartition("/")
        self._names[directory][name] = original
        for each in [each for each in self._names if f"{each}/".startswith(f"{path}/")]:
            self._names[new + each[len(path) :]] = self._names.pop(each)

    def remove(self, path: str) -> None:
        """Forget a file."""
        self._original(path)
        directory, _, name = path.rpartition("/")
        del self._names[directory][name]

    def remove_directory(self, path: str) -> None:
        """Forget an empty directory."""
        self.remove(path)
        del self._names[path]

    def lock(self, descriptor: int) -> None:
        """Lock a file until this disk is released. Fails at once if another process has locked
        it."""
        super().lock(descriptor)
        # the copy of the file is not locked
        self._locked.append(os.dup(descriptor))

    def unlock(self, descriptor: int) -> None:
        """Do nothing: the lock lasts until :meth:`release`."""

    def release(self) -> None:
        """Close all files, and remove the temporary ones."""
        for descriptor in (*self._open, *self._copies.values(), *self._locked):
            os.close(descriptor)
        self._open.clear()
        self._copies.clear()
        self._locked.clear()


@implementer(ISegmentArchive)
class UnchangedArchive:
    """An archive from which nothing is removed, although the store no longer needs it."""

    def __init__(self, inner: ISegmentArchive) -> None:
        self._inner = inner

    def add(self, name: str, path: str) -> None:
        """Refuse a copy.

        :raises OSError: always.
        """
        raise OSError(errno.EROFS, "The archive must not be changed")

    def read(self, name: str, size: int, offset: int) -> bytes:
        """Read a part of a copy."""
        return self._inner.read(name, size, offset)

    def remove(self, name: str) -> None:
        """Do nothing."""


def _temporary_file() -> int:
    try:
        with tempfile.TemporaryFile() as file:
            return os.dup(file.fileno())
    except OSError:
        # A container with a read-only root may have no directory for temporary files.
        if hasattr(os, "memfd_create"):
            return os.memfd_create("pubsub")
        # Some builds of Python lack that call. This directory is in memory too, but often small.
        with tempfile.TemporaryFile(dir="/dev/shm") as file:
            return os.dup(file.fileno())
