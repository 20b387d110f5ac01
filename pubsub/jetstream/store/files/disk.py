"""All file operations of the store.

The tests replace this layer by one that loses unsynced data, tears writes, and fails.
"""

from __future__ import annotations

import contextlib
import errno
import os
import time
from collections import OrderedDict
from collections.abc import Collection
from typing import TYPE_CHECKING

from pubsub import durable
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

try:
    import fcntl
except ImportError:  # pragma: no cover  (not on Windows)
    fcntl = None  # type: ignore[assignment]

__all__ = [
    "Disk",
    "OpenFiles",
    "SyncFailed",
    "is_full",
    "open_patiently",
    "store_failed",
    "sync_file",
    "sync_paths",
]

#: errors for a full file system or an exceeded quota
_FULL = (errno.ENOSPC, errno.EDQUOT)
#: errors for too many open files, in this process or on this machine
_SCARCE = (errno.EMFILE, errno.ENFILE)
#: errors of file systems that cannot allocate space without writing it
_CANNOT_ALLOCATE = (errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS)
#: The number of attempts to open a file that must be synced: they take about a second.
_ATTEMPTS = 5_000
#: The number of bytes to read ahead when records are read in sequence.
READ_AHEAD = 65_536
#: The number of files with read-ahead data.
MOST_AHEAD = 32
#: The number of files to keep open for a sync; others are opened again for it.
MOST_HELD = 64
#: The number of descriptors to keep open. A process may have 1,024 or more, mostly for connections.
MOST_OPEN = 256
#: From this number of files on, the whole disk is synced first: that is faster.
MANY_FILES = 200


def is_full(error: OSError) -> bool:
    """Whether an error says that there is no space left."""
    return error.errno in _FULL


def store_failed(action: str, error: OSError) -> StoreFailed:
    """Convert an error of the operating system."""
    text = f"cannot {action}: {error.strerror or error}"
    return StoreFailed(text, full=is_full(error))


class Disk:
    """File operations, by descriptor for files and by path for directories. All raise OSError.

    :cvar needs_journal: whether a sync of several files takes longer than one of a journal.
    :cvar distant: whether some files are far away, see :meth:`fetch`.
    """

    needs_journal = True
    distant = False

    @property
    def can_reserve(self) -> bool:
        """Whether :meth:`allocate` sets space aside for later writes. Subclasses keep their data in
        other places."""
        return type(self) is Disk

    def open(self, path: str, create: bool = False) -> int:
        """Open a file for reading and writing."""
        flags = os.O_RDWR | getattr(os, "O_CLOEXEC", 0)
        return os.open(path, flags | os.O_CREAT | os.O_EXCL if create else flags, 0o600)

    def close(self, descriptor: int) -> None:
        """Close a file."""
        os.close(descriptor)

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        """Write all of the data."""
        written = os.pwrite(descriptor, data, offset)
        while written < len(data):
            written += os.pwrite(descriptor, memoryview(data)[written:], offset + written)

    def append(
        self, descriptor: int, data: bytes | bytearray, offset: int
    ) -> tuple[int, bytes | bytearray]:
        """Write data behind all other; return where it is in the file, and its bytes there."""
        self.write(descriptor, data, offset)
        return offset, data

    def write_ahead(self, descriptor: int, start: int, end: int) -> None:
        """Write zeros behind all data, so that later writes do not change the size of the file."""
        self.write(descriptor, bytes(end - start), start)

    def allocate(self, descriptor: int, size: int) -> None:
        """Make a file, whose contents do not matter, occupy so many bytes of the disk."""
        if hasattr(os, "posix_fallocate"):
            try:
                os.posix_fallocate(descriptor, 0, size)
            except OSError as error:
                if error.errno not in _CANNOT_ALLOCATE:
                    raise
            else:
                return
        found = os.fstat(descriptor)
        for offset in range(min(found.st_size, found.st_blocks * 512), size, READ_AHEAD):
            # a file system that compresses would need no space for zeros
            self.write(descriptor, os.urandom(min(READ_AHEAD, size - offset)), offset)

    def write_again(self, descriptor: int, start: int, end: int) -> None:
        """Write existing bytes again, as the system may have them only in its cache."""
        self.write(descriptor, self.read(descriptor, end - start, start), start)

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read up to ``size`` bytes; fewer only at the end of the file."""
        data = os.pread(descriptor, size, offset)
        while len(data) < size:
            more = os.pread(descriptor, size - len(data), offset + len(data))
            if not more:
                break
            data += more
        return data

    def fetch(self, descriptor: int, size: int, offset: int) -> Deferred[StoreFailed | None] | None:
        """Begin to fetch bytes that are far away, so that :meth:`read` does not have to wait.

        :return: a Deferred with the reason if that is not possible; ``None`` if the bytes are here.
        """
        return None

    def time_of(self, descriptor: int, seq: int) -> int:
        """The time of a message, if it is known without reading the message; otherwise 0."""
        return 0

    def map(self, path: str) -> memoryview:
        """Read a whole file. A real mapping would wait for the disk with the interpreter's lock."""
        descriptor = self.open(path)
        try:
            return memoryview(self.read(descriptor, self.size(descriptor), 0))
        finally:
            self.close(descriptor)

    def replace(self, path: str, data: bytes) -> None:
        """Write a new file, or replace an existing one."""
        with contextlib.suppress(FileNotFoundError):
            self.remove(path)
        descriptor = self.open(path, create=True)
        try:
            self.write(descriptor, data, 0)
        finally:
            self.close(descriptor)

    def size(self, descriptor: int) -> int:
        """The size of a file."""
        return os.fstat(descriptor).st_size

    def truncate(self, descriptor: int, size: int) -> None:
        """Truncate a file."""
        os.ftruncate(descriptor, size)

    def sync(self, descriptor: int) -> None:
        """Return when all data of the file is on the storage device."""
        durable.sync_data(descriptor)

    def sync_directory(self, path: str) -> None:
        """Return when the names in a directory are on the storage device."""
        descriptor = os.open(path, os.O_RDONLY)
        try:
            durable.sync_file(descriptor)
        finally:
            os.close(descriptor)

    def sync_all(self) -> None:
        """Return when the system has tried to write the data of all programs to the storage device.

        Errors are not reported.
        """
        os.sync()

    def rest(self) -> None:
        """Let other threads run."""
        time.sleep(0.0001)

    def list(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        return sorted(os.listdir(path))

    def is_directory(self, path: str) -> bool:
        """Whether the path is an existing directory."""
        return os.path.isdir(path)

    def make_directory(self, path: str) -> None:
        """Create a directory that only the user of this server may access."""
        os.mkdir(path, 0o700)

    def rename(self, path: str, new: str) -> None:
        """Rename a file or directory."""
        os.rename(path, new)

    def remove(self, path: str) -> None:
        """Remove a file."""
        os.unlink(path)

    def remove_directory(self, path: str) -> None:
        """Remove an empty directory."""
        os.rmdir(path)

    def free_bytes(self, path: str) -> int:
        """The free space for files in a directory."""
        found = os.statvfs(path)
        return found.f_bavail * found.f_frsize

    def lock(self, descriptor: int) -> None:
        """Lock a file until it is closed. Fails at once if another process has locked it."""
        if fcntl is not None:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)


class SyncFailed(OSError):
    """Data was lost, and later syncs of the file cannot be trusted; ``filename`` is its path."""


def open_patiently(disk: Disk, path: str, *, create: bool = False) -> int:
    """Open a file; wait a second if too many files are open. Runs in a thread.

    :raises OSError: there were still too many, or the file cannot be opened.
    """
    for _ in range(_ATTEMPTS):
        try:
            return disk.open(path, create)
        except OSError as error:
            if error.errno not in _SCARCE:
                raise
        disk.rest()
    return disk.open(path, create)


def sync_file(disk: Disk, descriptor: int, path: str) -> None:
    """Sync an open file.

    :raises SyncFailed: the sync has failed.
    """
    try:
        disk.sync(descriptor)
    except OSError as error:
        raise SyncFailed(error.errno, error.strerror, path) from error


def sync_paths(disk: Disk, paths: Collection[str]) -> None:
    """Sync files, except for those that do not exist any more.

    :raises SyncFailed: a sync has failed.
    :raises OSError: a file cannot be opened, for example because too many are open.
    """
    if len(paths) >= MANY_FILES:
        # this reports no errors, but the following syncs do
        disk.sync_all()
    for path in paths:
        try:
            descriptor = open_patiently(disk, path)
        except FileNotFoundError:
            continue
        try:
            sync_file(disk, descriptor, path)
        finally:
            disk.close(descriptor)


class _Ahead:
    """The read-ahead data of a file.

    :ivar following: the offset at which the next read of a sequence will start.
    """

    __slots__ = ("data", "following", "start")

    def __init__(self) -> None:
        self.start = 0
        self.data = b""
        self.following = -1


class OpenFiles:
    """Caches the descriptors of recently used files, so that 10,000 streams need only a few.

    :param most: the number of files to keep open, besides those that are being synced.
    """

    def __init__(self, disk: Disk, most: int = MOST_OPEN) -> None:
        self.disk = disk
        self._most = most
        self._open: OrderedDict[str, int] = OrderedDict()
        self._held: dict[str, int] = {}
        self._ahead: OrderedDict[str, _Ahead] = OrderedDict()

    def read(self, path: str, size: int, offset: int, end: int) -> bytes:
        """Read bytes of a file that are never modified.

        :param end: the offset from which on bytes may still be modified: these are not read ahead.
        """
        ahead = self._ahead.get(path)
        if ahead is None:
            ahead = self._ahead[path] = _Ahead()
            if len(self._ahead) > MOST_AHEAD:
                self._ahead.popitem(last=False)
        at = offset - ahead.start
        sequential = offset == ahead.following
        ahead.following = offset + size
        if at >= 0 and at + size <= len(ahead.data):
            return ahead.data[at : at + size]
        descriptor = self.descriptor(path)
        if not sequential:
            return self.disk.read(descriptor, size, offset)
        self._ahead.move_to_end(path)
        ahead.start = offset
        ahead.data = self.disk.read(descriptor, max(size, min(READ_AHEAD, end - offset)), offset)
        return ahead.data[:size]

    def changed(self, path: str) -> None:
        """Discard the read-ahead data of a file whose existing bytes were modified."""
        self._ahead.pop(path, None)

    def descriptor(self, path: str, create: bool = False) -> int:
        """The descriptor of a file, valid until the next call."""
        descriptor = self._open.get(path)
        if descriptor is not None:
            self._open.move_to_end(path)
            return descriptor
        try:
            descriptor = self.disk.open(path, create)
        except OSError as error:
            if error.errno not in _SCARCE or not self._close_oldest():
                raise
            descriptor = self.disk.open(path, create)
        self._open[path] = descriptor
        if len(self._open) > self._most + len(self._held):
            self._close_oldest()
        return descriptor

    def _close_oldest(self) -> bool:
        """Close the file that has not been used for the longest time; return false if all are being
        synced."""
        for path in self._open:
            if path not in self._held:
                self.disk.close(self._open.pop(path))
                return True
        return False

    def hold(self, path: str) -> int | None:
        """The descriptor of a file, valid until ``release``; ``None`` if too many are held."""
        if len(self._held) >= MOST_HELD:
            return None
        descriptor = self._open.get(path) or self.descriptor(path)
        self._held[path] = self._held.get(path, 0) + 1
        return descriptor

    def release(self, path: str) -> None:
        """Release a descriptor from ``hold``."""
        if others := self._held.pop(path) - 1:
            self._held[path] = others

    def forget(self, path: str) -> None:
        """Close a file that is no longer needed."""
        self._ahead.pop(path, None)
        descriptor = self._open.pop(path, None)
        if descriptor is not None:
            self.disk.close(descriptor)

    def close(self) -> None:
        """Close all files."""
        while self._open:
            self.disk.close(self._open.popitem()[1])
