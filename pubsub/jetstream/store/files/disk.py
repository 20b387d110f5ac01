"""All file operations of the store.

The tests replace this layer by one that loses unsynced data, tears writes, and fails.

This is one file because the operations and the cache of their descriptors share the rules for a
shortage of descriptors.
"""

from __future__ import annotations

import contextlib
import errno
import os
import sys
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.extensions import COMPILED
from pubsub.runtime import durable, portable_files
from pubsub.runtime.descriptors import descriptor_limit, is_scarce
from pubsub.runtime.portable_files import DIRECTORY, files
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.files.cold_reads import ColdReads

if sys.platform != "win32":
    import fcntl

__all__ = [
    "Disk",
    "OpenFiles",
    "SyncFailed",
    "is_full",
    "is_shortage",
    "lock_failed",
    "open_patiently",
    "read_nowait",
    "store_failed",
    "sync_file",
    "sync_paths",
]

#: The bytes of a new file that are written at once.
_PIECE = 512 * 1024
#: errors for a full file system or an exceeded quota
_FULL = (errno.ENOSPC, errno.EDQUOT)
#: errors for too many open files, in this process or on this machine
_SCARCE = (errno.EMFILE, errno.ENFILE)
#: errors of file systems that cannot allocate space without writing it
_CANNOT_ALLOCATE = (errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS)
#: The number of attempts to open a file that must be synced: they take about a second.
_ATTEMPTS = 5_000
#: The most bytes to read ahead when records are read in sequence.
READ_AHEAD = 65_536
#: The number of files with read-ahead data.
MOST_AHEAD = 32
#: The number of evicted files that may wait for their close during the start.
_MOST_SURPLUS = 64
#: The number of descriptors to keep open, unless the process has few: see :meth:`Disk.most_open`.
MOST_OPEN = 16_384
#: Below this limit, it takes less: a program that embeds the server cannot make it shrink.
_LOW_LIMIT = 1024
#: The cache keeps an eighth of its size when connections need descriptors, but at most so many
#: files. That is at most half of what the ports spare.
_MOST_RESERVED = 256
#: When descriptors run out, the cache is halved, down to this size. It grows by 1/32 after so many
#: evictions: each shortage stops the commits for up to a second.
_FEWEST_OPEN, _EVICTIONS = 8, 256
#: From this number of files on, the whole disk is synced first: that is faster.
MANY_FILES = 200
#: ``F_GET_SEALS`` of Linux, which only files in memory support
_GET_SEALS = 1034


def is_full(error: OSError) -> bool:
    """Whether an error says that there is no space left."""
    return error.errno in _FULL


def is_shortage(error: OSError) -> bool:
    """Whether an error ends when space or descriptors become free."""
    return error.errno in _FULL or error.errno in _SCARCE


def store_failed(action: str, error: OSError) -> StoreFailed:
    """Convert an error of the operating system."""
    text = f"cannot {action}: {error.strerror or error}"
    return StoreFailed(text, full=is_full(error))


def lock_failed(directory: str, error: OSError) -> StoreFailed:
    """Convert an error of :meth:`Disk.lock`."""
    # SMB reports the lock of another process as EACCES.
    if error.errno in (errno.EAGAIN, errno.EACCES):
        return StoreFailed(
            f"{directory} is in use by another server; stop that one and wait for its exit, or "
            "choose another store_dir. For several processes, such as web workers, run one "
            "pubsub-server and connect each to its URL"
        )
    return StoreFailed(
        f"cannot lock {directory}: {error.strerror}; its file system has to support flock"
    )


def read_nowait(descriptor: int, size: int, offset: int) -> bytes:
    """:meth:`Disk.read_cached` for a real file."""
    if not hasattr(os, "RWF_NOWAIT"):
        try:
            from pubsub.jetstream.store.files.preadv2 import read_with_libc
        except ImportError, OSError:
            # Python has no ctypes, or is linked statically
            raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS)) from None
        return read_with_libc(descriptor, size, offset)
    data = bytearray(size)
    try:
        return bytes(memoryview(data)[: os.preadv(descriptor, [data], offset, os.RWF_NOWAIT)])
    except BlockingIOError:
        return b""


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.reader import read_nowait


class Disk:
    """File operations, by descriptor for files and by path for directories. All raise OSError.

    :cvar needs_journal: whether a sync of several files takes longer than one of a journal.
    :cvar distant: whether some files are far away, see :meth:`fetch`.
    :ivar is_blind: whether :meth:`read_cached` may wait, as the system cannot report a miss.
    """

    needs_journal = True
    distant = is_blind = False

    @property
    def can_reserve(self) -> bool:
        """Whether :meth:`allocate` sets space aside for later writes. Subclasses keep their data in
        other places."""
        return type(self) is Disk

    def most_open(self) -> int:
        """The number of files to cache while connections do not need their descriptors."""
        limit = descriptor_limit()
        return min(max(limit // (4 if limit < _LOW_LIMIT else 2), _FEWEST_OPEN), MOST_OPEN)

    def is_scarce(self, descriptor: int) -> bool:
        """Whether a new descriptor is one of the last. Subclasses have their own numbers."""
        return type(self) is Disk and is_scarce(descriptor, descriptor_limit())

    def open(self, path: str, create: bool = False) -> int:
        """Open a file for reading and writing."""
        flags = os.O_RDWR | getattr(os, "O_CLOEXEC", 0)
        if not create:
            # On a frozen file system, Linux opens a file for writing only if its name is cached.
            files.stat(path)
        return files.open(path, flags | os.O_CREAT | os.O_EXCL if create else flags, 0o600)

    def close(self, descriptor: int) -> None:
        """Close a file."""
        os.close(descriptor)

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        """Write all of the data."""
        written = files.pwrite(descriptor, data, offset)
        while written < len(data):
            written += files.pwrite(descriptor, memoryview(data)[written:], offset + written)

    def encode(
        self, path: str, data: bytes | bytearray, offset: int
    ) -> tuple[int, bytes | bytearray]:
        """Prepare to append to a segment; return the offset and the bytes for the file itself.

        This and the next three methods access no file: a job of ``io`` does that.
        """
        return offset, data

    def pad(self, path: str, start: int, end: int) -> tuple[int, int]:
        """Prepare to write zeros ahead; return their offset and size in the file itself."""
        return start, end - start

    def cut(self, path: str, size: int) -> int:
        """Prepare to truncate between two appends; return the size for the file itself."""
        return size

    def adopt(self, path: str, descriptor: int) -> None:
        """Accept a descriptor of the file itself."""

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
        # Windows reports no blocks, and its files have no holes.
        used = min(found.st_size, getattr(found, "st_blocks", found.st_size) * 512)
        for offset in range(used, size, READ_AHEAD):
            # a file system that compresses would need no space for zeros
            self.write(descriptor, os.urandom(min(READ_AHEAD, size - offset)), offset)

    def write_again(self, descriptor: int, start: int, end: int) -> None:
        """Write existing bytes again, as the system may have them only in its cache."""
        self.write(descriptor, self.read(descriptor, end - start, start), start)

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read up to ``size`` bytes; fewer only at the end of the file."""
        data = files.pread(descriptor, size, offset)
        while len(data) < size:
            more = files.pread(descriptor, size - len(data), offset + len(data))
            if not more:
                break
            data += more
        return data

    def read_cached(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read up to ``size`` bytes without waiting: as many as are in the page cache."""
        return read_nowait(descriptor, size, offset)

    def is_in_memory(self, descriptor: int) -> bool:
        """Whether a file has no device to wait for, as on tmpfs."""
        with contextlib.suppress(OSError):
            return sys.platform == "linux" and fcntl.fcntl(descriptor, _GET_SEALS) >= 0
        return False

    def keep_access_time(self, descriptor: int) -> None:
        """Let reads not record their time, for which they would wait for the file system's log."""
        if hasattr(os, "O_NOATIME"):
            # only the owner of the file may do this
            with contextlib.suppress(OSError):
                fcntl.fcntl(descriptor, fcntl.F_SETFL, os.O_NOATIME)

    def announce(self, descriptor: int, size: int, offset: int) -> None:
        """Let the system begin to read, so that several reads of one thread overlap."""
        if hasattr(os, "posix_fadvise"):
            with contextlib.suppress(OSError):
                os.posix_fadvise(descriptor, offset, size, os.POSIX_FADV_WILLNEED)

    def is_distant(self, descriptor: int) -> bool:
        """Whether a file is far away."""
        return False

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

    def replace(self, path: str, *parts: bytes | bytearray | memoryview) -> None:
        """Write a new file, or replace an existing one."""
        with contextlib.suppress(FileNotFoundError):
            self.remove(path)
        descriptor = self.open(path, create=True)
        try:
            self.write_parts(descriptor, parts)
        finally:
            self.close(descriptor)

    def write_parts(self, descriptor: int, parts: Iterable[bytes | bytearray | memoryview]) -> None:
        """Fill a new file in pieces, since joining or encrypting all at once would copy it."""
        piece, offset = bytearray(), 0
        for part in parts:
            for at in range(0, len(part), _PIECE):
                piece += part[at : at + _PIECE]
                if len(piece) >= _PIECE:
                    self.write(descriptor, piece, offset)
                    piece, offset = bytearray(), offset + len(piece)
        self.write(descriptor, piece, offset)

    def size(self, descriptor: int) -> int:
        """The size of a file."""
        return os.fstat(descriptor).st_size

    def truncate(self, descriptor: int, size: int) -> None:
        """Truncate a file."""
        files.ftruncate(descriptor, size)

    def sync(self, descriptor: int) -> None:
        """Return when all data of the file is on the storage device."""
        durable.sync_data(descriptor)

    def sync_directory(self, path: str) -> None:
        """Return when the names in a directory are on the storage device."""
        descriptor = files.open(path, DIRECTORY)
        try:
            durable.sync_file(descriptor)
        finally:
            os.close(descriptor)

    def sync_all(self, *paths: str) -> None:
        """Return when the file systems of these paths have tried to write all their data.

        Errors are not reported.
        """
        devices: dict[object, str] = {}
        for path in paths:
            with contextlib.suppress(OSError):
                # On Windows, a sync covers only its own path.
                devices[path if sys.platform == "win32" else os.stat(path).st_dev] = path
        for path in devices.values():
            with contextlib.suppress(OSError):
                durable.sync_file_system(path)

    def rest(self) -> None:
        """Let other threads run."""
        time.sleep(0.0001)

    def list(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        return sorted(files.listdir(path))

    def is_directory(self, path: str) -> bool:
        """Whether the path is an existing directory."""
        return files.path.isdir(path)

    def make_directory(self, path: str) -> None:
        """Create a directory that only the user of this server may access."""
        files.mkdir(path, 0o700)

    def rename(self, path: str, new: str) -> None:
        """Rename a file or directory."""
        files.rename(path, new)

    def remove(self, path: str) -> None:
        """Remove a file."""
        files.unlink(path)

    def remove_directory(self, path: str) -> None:
        """Remove an empty directory."""
        files.rmdir(path)

    def free_bytes(self, path: str) -> int:
        """The free space for files in a directory."""
        return portable_files.free_bytes(path)

    def lock(self, descriptor: int) -> None:
        """Lock a file until it is closed. Fails at once if another process has locked it."""
        portable_files.lock(descriptor)

    def unlock(self, descriptor: int) -> None:
        """Unlock a file. Closing is not enough while a forked process has the descriptor, too."""
        with contextlib.suppress(OSError):
            portable_files.unlock(descriptor)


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


def sync_paths(
    disk: Disk,
    paths: Collection[str],
    context: Callable[[str], contextlib.AbstractContextManager[object]] = contextlib.nullcontext,
) -> None:
    """Sync files, except for those that do not exist any more.

    :param context: encloses the sync of each path.
    :raises SyncFailed: a sync has failed.
    :raises OSError: a file cannot be opened, for example because too many are open.
    """
    if len(paths) >= MANY_FILES:
        # this reports no errors, but the following syncs do
        disk.sync_all(*{os.path.dirname(path) for path in paths})
    for path in paths:
        try:
            descriptor = open_patiently(disk, path)
        except FileNotFoundError:
            continue
        try:
            with context(path):
                sync_file(disk, descriptor, path)
        finally:
            disk.close(descriptor)


class _Ahead:
    """The read-ahead data of a file.

    :ivar following: the offset at which the next read of a sequence will start.
    :ivar first: the offset at which that sequence has started.
    """

    __slots__ = ("data", "first", "following", "start")

    def __init__(self) -> None:
        self.start = self.first = 0
        self.data = b""
        self.following = -1


class OpenFiles:
    """Caches the descriptors of recently used files, so that 10,000 streams need only a few.

    Only :meth:`descriptor`, :meth:`close`, and :meth:`read` with ``wait`` can block.

    :param most: the number of files to keep open, besides those that are being synced; by default
        :meth:`Disk.most_open`.
    :param in_thread: closes files, which takes long if it frees a deleted one.
    :ivar cold: fetches the cache misses; ``None`` if all readers may wait.
    """

    def __init__(
        self,
        disk: Disk,
        most: int = 0,
        in_thread: Callable[..., Deferred[Any]] | None = None,
    ) -> None:
        self.disk = disk
        self.cold: ColdReads | None = None
        self._most = most or disk.most_open()
        #: the same at present
        self.room: float = self._most
        self._reserved = min(max(self._most // 8, _FEWEST_OPEN), _MOST_RESERVED)
        self._in_thread = in_thread
        self._open: OrderedDict[str, int] = OrderedDict()
        self._held: dict[str, int] = {}
        self._ahead: OrderedDict[str, _Ahead] = OrderedDict()
        #: the number of threads that read each descriptor, and those to close after that
        self._lent: dict[int, int] = {}
        self._unwanted: set[int] = set()
        #: the descriptors that wait for the thread that closes them
        self._closing: deque[int] = deque()
        #: the same for files that still exist, whose close is short even on a frozen file system
        self._surplus: deque[int] = deque()
        self._has_closer = False

    def cached(self, path: str, size: int, most: int, offset: int, is_recent: bool) -> bytes:
        """Between ``size`` and ``most`` bytes of a file; none after a miss or an error.

        :param is_recent: whether to take them for cached if the system cannot tell.
        """
        cold = self.cold
        if cold is not None and path in cold.kept and (data := cold.find(path, size, most, offset)):
            return data
        descriptor = self._open.get(path)
        if descriptor is None or (self.disk.is_blind and not is_recent):
            return b""
        if (
            cold is not None
            and path in cold.pending
            and cold.reading(path, (offset, offset + size))
        ):
            # a reader that overtook its prefetch would read all of it twice
            return b""
        self._open.move_to_end(path)
        try:
            data = self.disk.read_cached(descriptor, most, offset)
        except OSError:
            return b""
        return data if len(data) >= size else b""

    def read(
        self,
        path: str,
        size: int,
        offset: int,
        end: int,
        wait: bool = True,
        is_recent: bool = False,
    ) -> bytes:
        """Read bytes of a file that are never modified.

        :param end: the offset from which on bytes may still be modified: these are not read ahead.
        :param wait: false to return only what is :meth:`cached`.
        """
        ahead = self._ahead.get(path)
        if ahead is None:
            ahead = self._ahead[path] = _Ahead()
            if len(self._ahead) > MOST_AHEAD:
                self._ahead.popitem(last=False)
        at = offset - ahead.start
        sequential = offset == ahead.following
        ahead.following = offset + size
        if not sequential:
            ahead.first = offset
        if at >= 0 and at + size <= len(ahead.data):
            return ahead.data[at : at + size]
        # half of what the sequence has used so far
        most = max(size, min(size + (offset - ahead.first) // 2, READ_AHEAD, end - offset))
        data = b"" if self.cold is None else self.cached(path, size, most, offset, is_recent)
        if wait and not data:
            data = self.disk.read(self.descriptor(path), most, offset)
        if sequential:
            self._ahead.move_to_end(path)
            ahead.start, ahead.data = offset, data
        return data[:size]

    def changed(self, path: str) -> None:
        """Discard what was read ahead of a file whose existing bytes were modified."""
        self._ahead.pop(path, None)
        if self.cold is not None:
            self.cold.discard(path)

    def peek(self, path: str) -> int | None:
        """The descriptor of a file if it is open, valid until the next call."""
        return self._open.get(path)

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
            self._close_waiting()
            descriptor = self.disk.open(path, create)
        self.adopt(path, descriptor)
        if len(self._surplus) > _MOST_SURPLUS:
            # the start opens all files within one turn
            self._close_waiting()
        return descriptor

    def adopt(self, path: str, descriptor: int) -> None:
        """Add a descriptor that a thread has opened; close it if the file is open already."""
        if path in self._open:
            self.close_later(descriptor, exists=True)
            return
        self.disk.keep_access_time(descriptor)
        self._open[path] = descriptor
        if len(self._open) > self.room + len(self._held):
            self.room = min(self.room + self.room / 32 / _EVICTIONS, self._most)
            self._close_oldest()
        if self.has_spare and self.disk.is_scarce(descriptor):
            self.give_way()

    @property
    def has_spare(self) -> bool:
        """Whether :meth:`give_way` would close files."""
        return len(self._open) - len(self._held) > self._reserved

    def give_way(self) -> None:
        """Close up to half of the files, as the process is running out of descriptors."""
        if self.has_spare:
            idle = len(self._open) - len(self._held)
            self.room = min(max(idle // 2, self._reserved), self.room)
            for _ in range(idle - int(self.room)):
                self._close_oldest()

    def is_worth_retrying(self, path: str, error: OSError) -> bool:
        """Whether a file that a thread has failed to open is open now, or there is room for it."""
        return path in self._open or (error.errno in _SCARCE and self._shrink())

    def _shrink(self) -> bool:
        """Leave descriptors to the threads, which cannot evict a file; false if all are held."""
        self.room = min(max(len(self._open) // 2, _FEWEST_OPEN), self.room)
        surplus = max(len(self._open) - int(self.room), 1)
        return sum(self._close_oldest() for _ in range(surplus)) > 0

    def _close_oldest(self) -> bool:
        """Close the file that has not been used for the longest time; return false if all are being
        synced."""
        for path in self._open:
            if path not in self._held:
                self.close_later(self._open.pop(path), exists=True)
                return True
        return False

    def hold(self, path: str) -> int | None:
        """The descriptor of a file, valid until ``release``; ``None`` if it is not open."""
        descriptor = self._open.get(path)
        if descriptor is None:
            return None
        self._open.move_to_end(path)
        self._held[path] = self._held.get(path, 0) + 1
        return descriptor

    def release(self, path: str) -> None:
        """Release a descriptor from ``hold``."""
        if others := self._held.pop(path) - 1:
            self._held[path] = others

    def lend(self, path: str) -> int | None:
        """The descriptor of a file if it is open. Nothing closes it before :meth:`take_back`."""
        descriptor = self._open.get(path)
        if descriptor is not None:
            self._lent[descriptor] = self._lent.get(descriptor, 0) + 1
        return descriptor

    def take_back(self, descriptor: int) -> None:
        """End the use of a descriptor from :meth:`lend`."""
        if others := self._lent.pop(descriptor) - 1:
            self._lent[descriptor] = others
        elif descriptor in self._unwanted:
            self._unwanted.remove(descriptor)
            self.close_later(descriptor)

    def forget(self, path: str) -> None:
        """Close a file that is no longer needed."""
        self.changed(path)
        descriptor = self._open.pop(path, None)
        if descriptor is not None:
            self.close_later(descriptor)

    def close_later(self, descriptor: int, *, exists: bool = False) -> None:
        """Close a descriptor that is not in the cache, in a thread."""
        if descriptor in self._lent:
            self._unwanted.add(descriptor)
            return
        (self._surplus if exists else self._closing).append(descriptor)
        if not self._has_closer or self._in_thread is None:
            self._start_closer()

    def _start_closer(self, _: object = None) -> None:
        self._has_closer = bool(self._closing or self._surplus)
        if self._in_thread is None:
            self._close_waiting()
        elif self._has_closer:
            self._in_thread(self._close_waiting).addCallback(self._start_closer)

    def close_surplus(self) -> None:
        """Make room for a descriptor, even if the thread that closes them hangs. In a thread."""
        self._close_all(self._surplus)

    def _close_waiting(self) -> None:
        self._close_all(self._surplus)
        self._close_all(self._closing)

    def _close_all(self, descriptors: deque[int]) -> None:
        # two threads may do this at once
        with contextlib.suppress(IndexError):
            while True:
                # the descriptor is gone even then, and only a sync makes data durable
                with contextlib.suppress(OSError):
                    self.disk.close(descriptors.popleft())

    def close(self) -> None:
        """Close all files."""
        self._in_thread = None
        if self.cold is not None:
            self.cold.close()
        while self._open:
            self.close_later(self._open.popitem()[1])
        self._close_waiting()
