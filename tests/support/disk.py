"""A disk in memory with the faults of a real one: it can lose unsynced data, write only a part of
the last data, raise errors, and be full.

Changes of names behave as in the journal of a file system: a crash loses only the last ones, and
never one without those after it.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Callable
from random import Random
from weakref import WeakSet

from pubsub.jetstream.store.files.disk import Disk
from tests.support import blocking

#: the number of bytes that a disk writes completely or not at all
SECTOR = 512
#: the unit of the page cache
PAGE = 4096
#: as many as a new file of the Raft log has
_ZEROS = bytes(4 * 2**20)


class Crash(BaseException):
    """The machine stops. This is no ``Exception``, so that no error handler catches it."""


class _Contents:
    """Bytes whose zeros at the end are only counted: a file of the Raft log has megabytes of them.

    :ivar is_exposed: whether a test has got the array, which it may read or change at any time.
    """

    def __init__(self) -> None:
        self._array = bytearray()
        self._zeros = 0
        self.is_exposed = False

    def __len__(self) -> int:
        return len(self._array) + self._zeros

    def __contains__(self, part: bytes) -> bool:
        return part in self.read(len(self._array) + len(part), 0)

    def _resize(self, size: int) -> None:
        del self._array[size:]
        if self.is_exposed:
            self._array += bytes(size - len(self._array))
        self._zeros = size - len(self._array)

    def expose(self) -> bytearray:
        self.is_exposed = True
        self._resize(len(self))
        return self._array

    def read(self, size: int, offset: int) -> bytes:
        found = bytes(self._array[offset : offset + size])
        return found.ljust(min(size, len(self) - offset), b"\0")

    def put(self, offset: int, data: bytes | None) -> None:
        """Apply a write, or a truncation if there is no data."""
        if data is None:
            self._resize(offset)
            return
        size, gap = max(len(self), offset + len(data)), offset - len(self._array)
        if gap < 0:
            self._array[offset : offset + len(data)] = data
        elif not _ZEROS.startswith(data):
            self._array += bytes(gap) + data
        self._resize(size)

    def assign(self, other: _Contents) -> None:
        self._array[:] = other._array
        self._resize(len(other))


class File:
    """One file: the data that programs read, and the data on the medium.

    :ivar changes: the number of writes and truncations so far.
    :ivar failed: whether a sync has failed.
    :ivar uncached: the numbers of the pages that are not in the page cache.
    """

    def __init__(self) -> None:
        self._data, self._durable = _Contents(), _Contents()
        #: the number of changes that have reached the medium, or were lost in a crash
        self._settled = 0
        self.uncached: set[int] = set()
        self.changes = 0
        self.failed = False
        #: since the last sync: writes with their offsets, and truncations
        self.pending: list[tuple[int, bytes | None]] = []

    @property
    def data(self) -> bytearray:
        """What programs read. A test may damage it."""
        return self._data.expose()

    @property
    def durable(self) -> bytearray:
        """What is on the medium. A test may damage it."""
        return self._durable.expose()

    @property
    def size(self) -> int:
        return len(self._data)

    def read(self, size: int = 2**62, offset: int = 0) -> bytes:
        return self._data.read(size, offset)

    def __contains__(self, part: bytes) -> bool:
        return part in self._data

    def free(self) -> None:
        self._data, self._durable, self.pending = _Contents(), _Contents(), []

    def _change(self, offset: int, data: bytes | None) -> None:
        self._data.put(offset, data)
        self.pending.append((offset, data))
        self.changes += 1

    def write(self, data: bytes, offset: int) -> None:
        self._change(offset, bytes(data))
        self.cache(len(data), offset)

    def cache(self, size: int, offset: int) -> None:
        if self.uncached and size:
            self.uncached.difference_update(range(offset // PAGE, -(-(offset + size) // PAGE)))

    def truncate(self, size: int) -> None:
        self._change(size, None)

    def sync(self, changes: int | None = None) -> None:
        """Make everything durable, or only the changes before the start of the sync."""
        taken = self._take(changes)
        self._settled += len(taken)
        # Repeating the changes is faster than copying, and the same unless a test has interfered.
        is_exposed = self._data.is_exposed or self._durable.is_exposed
        if changes is None and not self.failed and (is_exposed or self._settled != self.changes):
            self._durable.assign(self._data)
            return
        for offset, data in taken:
            self._durable.put(offset, data)

    def fail(self, changes: int) -> None:
        """Let a sync fail. As in Linux, later syncs do not repeat it: these changes are readable,
        but never become durable."""
        self._take(changes)
        self.failed = True

    def _take(self, changes: int | None) -> list[tuple[int, bytes | None]]:
        first = self.changes - len(self.pending)
        count = len(self.pending) if changes is None else max(0, changes - first)
        taken, self.pending = self.pending[:count], self.pending[count:]
        return taken

    def crash(self, chance: Random, *, tears: bool = False) -> None:
        """Change the file to a state that a power failure can leave.

        :param tears: whether each pending write keeps about half of its sectors.
        """
        found = _Contents()
        found.assign(self._durable)
        share = 0.5 if tears else chance.choice((0.0, 1.0, 0.5))
        begun = len(self.pending) if tears else chance.randint(0, len(self.pending))
        for offset, data in self.pending[:begun]:
            if data is None:
                found.put(offset, None)
                continue
            at = offset
            while at < offset + len(data):
                end = min((at // SECTOR + 1) * SECTOR, offset + len(data))
                if chance.random() < share:
                    found.put(at, data[at - offset : end - offset])
                at = end
        self._data, self._durable = found, _Contents()
        self._durable.assign(found)
        self.pending, self._settled = [], self.changes
        self.failed = False


Tree = dict[str, File | None]


class TestDisk(Disk):
    """Files in memory.

    :ivar on_call: called before each operation with its name and path. It may raise the operation's
        error, or return the number of bytes that a write stores before the disk is full.
    :ivar calls: the number of operations so far.
    :ivar last_call: the number of the operation at which the machine stops.
    :ivar is_guarded: whether a server runs on it, see :mod:`tests.support.blocking`.
    :ivar has_cache: false if every read is a miss; ``PUBSUB_COLD=1`` sets that for all tests.
    """

    __test__ = False
    is_guarded = False
    has_cache = not os.environ.get("PUBSUB_COLD")

    def __init__(self) -> None:
        self.tree: Tree = {"/store": None}
        self._durable: Tree = dict(self.tree)
        self._changes: list[tuple[str, ...]] = []
        self._durable_changes = 0
        self._created: dict[str, File] = {}
        self._open: dict[int, tuple[str, File]] = {}
        #: The last descriptor of killed programs. Their generators close some when collected.
        self._dead = 2
        self._locked: set[int] = set()
        self.calls = 0
        self.last_call = 2**63
        self.free = 2**40
        self.on_call: Callable[[str, str], int | None] = lambda name, path: None

    def _guard(self, name: str) -> None:
        if self.is_guarded:
            blocking.check(name)

    def _call(self, name: str, path: str) -> int | None:
        self._guard(name)
        self.calls += 1
        if self.calls >= self.last_call:
            raise Crash(name, path)
        return self.on_call(name, path)

    @property
    def stopped(self) -> bool:
        """Whether the machine has stopped."""
        return self.calls >= self.last_call

    # events of the machine

    def crash(self, chance: Random, *, tears: bool = False) -> None:
        """Simulate a power failure and a restart."""
        kept = chance.choice((0, len(self._changes), chance.randint(0, len(self._changes))))
        self._make_durable(kept)
        self.tree = dict(self._durable)
        for file in {id(file): file for file in self.tree.values() if file}.values():
            file.crash(chance, tears=tears)
        self.kill()

    def drop_cache(self) -> None:
        """Empty the page cache."""
        for file in filter(None, self.tree.values()):
            file.uncached = {*range(file.size // PAGE + 1)}

    def kill(self) -> None:
        """End the program, while the machine continues to run."""
        self._changes = [] if self.tree == self._durable else self._changes
        self._open, self._dead = {}, max(self._open, default=self._dead)
        self._locked = set()
        self.last_call = 2**63
        self.on_call = lambda name, path: None

    def crash_at(self, call: int, function: Callable[[], object]) -> bool:
        """Run a function, let the machine stop at an operation, and simulate a power failure;
        return whether the function ended before that."""
        self.last_call = self.calls + call
        ended = False
        with contextlib.suppress(Crash):
            function()
            ended = True
        self.crash(Random(call))
        return ended

    def file(self, path: str) -> File:
        """An existing file."""
        found = self._find(path)
        assert found is not None
        return found

    def copy_of(self, path: str) -> bytes:
        """The bytes that programs read from a file."""
        return self.file(path).read()

    @property
    def open_files(self) -> int:
        """The number of open files."""
        return len(self._open)

    def _apply(self, tree: Tree, change: tuple[str, ...]) -> None:
        kind, path, *rest = change
        if kind == "create":
            tree[path] = self._created[rest[0]]
        elif kind == "make":
            tree[path] = None
        elif kind == "remove":
            del tree[path]
        else:
            for name in [name for name in tree if name == path or name.startswith(f"{path}/")]:
                tree[rest[0] + name[len(path) :]] = tree.pop(name)

    def _change(self, *change: str) -> None:
        self._apply(self.tree, change)
        self._changes.append(change)

    def _find(self, path: str) -> File | None:
        if path not in self.tree:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory")
        return self.tree[path]

    # operations of programs

    def open(self, path: str, create: bool = False) -> int:
        self._call("open", path)
        if create:
            if path in self.tree:
                raise FileExistsError(errno.EEXIST, "File exists")
            self._find(path.rpartition("/")[0])
            made = f"{path} {self.calls}"
            self._created[made] = File()
            self._change("create", path, made)
        file = self._find(path)
        if file is None:
            raise IsADirectoryError(errno.EISDIR, "Is a directory")
        descriptor = max(self._open, default=self._dead) + 1
        self._open[descriptor] = (path, file)
        return descriptor

    def close(self, descriptor: int) -> None:
        if 2 < descriptor <= self._dead:
            return
        path, file = self._open.pop(descriptor)
        if self.tree.get(path) is not file and file not in self.tree.values():
            # this frees the blocks of a deleted file
            self._guard("remove")
        self._locked.discard(descriptor)

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        path, file = self._open[descriptor]
        most = self._call("write", path)
        if most is None:
            most = self.free
        file.write(bytes(data[:most]), offset)
        if most < len(data):
            raise OSError(errno.ENOSPC, "No space left on device")

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        path, file = self._open[descriptor]
        self._call("read", path)
        file.cache(size, offset)
        return file.read(size, offset)

    def read_cached(self, descriptor: int, size: int, offset: int) -> bytes:
        if uncached := self._open[descriptor][1].uncached:
            pages = range(offset // PAGE, (offset + size) // PAGE + 1)
            size = min(size, min(uncached.intersection(pages), default=pages.stop) * PAGE - offset)
        if size <= 0 or not self.has_cache:
            return b""
        was_guarded, self.is_guarded = self.is_guarded, False
        try:
            return self.read(descriptor, size, offset)
        finally:
            self.is_guarded = was_guarded

    def is_in_memory(self, descriptor: int) -> bool:
        return False

    def keep_access_time(self, descriptor: int) -> None:
        pass

    def announce(self, descriptor: int, size: int, offset: int) -> None:
        self._guard("read")

    def map(self, path: str) -> memoryview:
        self._call("map", path)
        file = self._find(path)
        assert file is not None
        return memoryview(file.read())

    def size(self, descriptor: int) -> int:
        return self._open[descriptor][1].size

    def truncate(self, descriptor: int, size: int) -> None:
        path, file = self._open[descriptor]
        self._call("truncate", path)
        file.truncate(size)

    def sync(self, descriptor: int) -> None:
        path, file = self._open[descriptor]
        try:
            self._call("sync", path)
        except OSError:
            file.fail(file.changes)
            raise
        file.sync()

    def sync_directory(self, path: str) -> None:
        self._call("sync_directory", path)
        self._find(path)
        self._sync_names(path, len(self._changes))

    def _sync_names(self, path: str | None, changes: int) -> None:
        """Make the names in a directory durable, or all names.

        :param changes: the number of changes before the start of the sync.
        """
        touched = [
            number
            for number, (_, *paths) in enumerate(self._changes[: max(0, changes)], 1)
            if path is None or any(each.rpartition("/")[0] == path for each in paths)
        ]
        self._make_durable(max(touched, default=0))

    def _make_durable(self, changes: int) -> None:
        """Make the first changes of names durable."""
        for change in self._changes[:changes]:
            self._apply(self._durable, change)
            if change[0] == "create":
                del self._created[change[2]]
        del self._changes[:changes]
        self._durable_changes += changes

    def sync_all(self, *paths: str) -> None:
        self._call("sync_all", "")
        self._sync_names(None, len(self._changes))
        for file in self.tree.values():
            if file is not None:
                file.sync()

    def rest(self) -> None:
        pass

    def list(self, path: str) -> list[str]:
        self._guard("list")
        self._find(path)
        return sorted(
            name[len(path) + 1 :] for name in self.tree if name.rpartition("/")[0] == path
        )

    def is_directory(self, path: str) -> bool:
        self._guard("is_directory")
        return path in self.tree and self.tree[path] is None

    def make_directory(self, path: str) -> None:
        self._call("make_directory", path)
        if path in self.tree:
            raise FileExistsError(errno.EEXIST, "File exists")
        if path.count("/") > 1:
            self._find(path.rpartition("/")[0])
        self._change("make", path)

    def rename(self, path: str, new: str) -> None:
        self._call("rename", path)
        self._find(path)
        self._change("rename", path, new)

    def remove(self, path: str) -> None:
        self._call("remove", path)
        self._find(path)
        self._change("remove", path)

    def remove_directory(self, path: str) -> None:
        self._call("remove_directory", path)
        if TestDisk.list(self, path):
            raise OSError(errno.ENOTEMPTY, "Directory not empty")
        self._change("remove", path)

    def free_bytes(self, path: str) -> int:
        self._guard("free_bytes")
        return self.free

    def most_open(self) -> int:
        # A seed gives the same history with any limit of open files.
        return 256

    def lock(self, descriptor: int) -> None:
        path = self._open[descriptor][0]
        if any(self._open[other][0] == path for other in self._locked):
            raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")
        self._locked.add(descriptor)

    def unlock(self, descriptor: int) -> None:
        self._locked.discard(descriptor)


#: The disks of simulated clusters that have ended.
DISCARDED: WeakSet[TestDisk] = WeakSet()


def free_discarded() -> None:
    """Free their files after a test: they may be large, and full collections are rare."""
    while DISCARDED:
        for file in filter(None, DISCARDED.pop().tree.values()):
            file.free()


class SmallDisk(TestDisk):
    """A disk that fills up: files occupy whole blocks, also removed ones while they are open."""

    can_reserve = True
    BLOCK = 4096

    def __init__(self, capacity: int) -> None:
        super().__init__()
        self.capacity = capacity

    def _blocks(self, size: int) -> int:
        return -(-size // self.BLOCK) * self.BLOCK

    def free_bytes(self, path: str) -> int:
        files = {*self.tree.values(), *(file for _, file in self._open.values())}
        return self.capacity - sum(self._blocks(file.size) for file in files if file)

    def _largest(self, descriptor: int) -> int:
        return self._blocks(self.size(descriptor)) + self.free_bytes("")

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        self.free = max(self._largest(descriptor) - offset, 0)
        super().write(descriptor, data, offset)

    def allocate(self, descriptor: int, size: int) -> None:
        if size > self._largest(descriptor):
            raise OSError(errno.ENOSPC, "No space left on device")
        self.truncate(descriptor, max(size, self.size(descriptor)))

    def fill(self) -> None:
        """Let another program take all free space."""
        self.capacity -= self.free_bytes("")
