"""Opens the stores that the tests compare."""

from __future__ import annotations

import errno
import itertools
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from copy import deepcopy
from random import Random
from typing import TYPE_CHECKING, Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.jetstream.store import blocks, index, indexed
from pubsub.jetstream.store.blocks import constant
from pubsub.jetstream.store.files import hint_writer, hints, placed, replay
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.jetstream.store.subjects import SubjectTable
from pubsub.key_value import KeyValueBackend
from pubsub.store_interfaces import (
    EncryptionKeys,
    IDistantArchive,
    ISegmentArchive,
    IStore,
    IStreamStore,
    StoreExtras,
)
from tests.support.disk import Crash, TestDisk

if TYPE_CHECKING:
    from pubsub.jetstream.store.postgresql.shared import PostgresqlStreams

CREATED = 1_700_000_000_000_000_000


def use_small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use small blocks, so that few messages fill blocks of an index."""
    for module in (blocks, index, indexed, hint_writer, hints, placed, replay):
        monkeypatch.setattr(module, "BLOCK", 16)
    monkeypatch.setattr(index, "_TOGETHER", 4)
    monkeypatch.setattr(blocks, "FEW_ROWS", 2)
    monkeypatch.setattr(hints, "constant", lambda value: constant.__wrapped__(value))


def start_numbers_at(monkeypatch: pytest.MonkeyPatch, used: int) -> None:
    """Let new indexes begin as if they had had so many subjects."""
    monkeypatch.setattr(index, "SubjectTable", lambda numbers=0: SubjectTable(numbers or used))


class Threads:
    """Runs functions as if in a thread: their results come in another turn of the reactor."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.held: list[Callable[[], None]] | None = None

    def __call__(self, function: Callable[..., Any], *args: Any) -> Deferred[Any]:
        done: Deferred[Any] = Deferred()

        def run() -> None:
            try:
                result = function(*args)
            except Crash:
                # the server has ended, so nothing can receive the result
                return
            except Exception:  # noqa: BLE001  (what threads do)
                self._clock.callLater(0, done.errback, Failure())
            else:
                self._clock.callLater(0, done.callback, result)

        if self.held is None:
            run()
        else:
            self.held.append(run)
        return done

    def hold(self) -> None:
        """Run nothing until ``release``."""
        self.held = []

    def step(self) -> None:
        """Run the held functions, and hold later ones."""
        held, self.held = self.held or [], []
        for function in held:
            function()

    def release(self) -> None:
        """Run the held functions, and stop holding."""
        held, self.held = self.held or [], None
        for function in held:
            function()


class Files:
    """A store in files on a disk in memory, which can be opened repeatedly.

    :cvar keys: for encrypted files.
    :cvar compressed: whether streams are compressed.
    """

    keys: EncryptionKeys | None = None
    compressed = False

    def __init__(self, sync_interval: float = 0.0) -> None:
        self._sync_interval = sync_interval
        self.disk = TestDisk()
        self.clock = Clock()
        self.threads = Threads(self.clock)
        self._ids = itertools.count(1)
        self.open()

    def make_archive(self) -> ISegmentArchive | None:
        """Open the archive for older segments, if there is one."""
        return None

    def open(self) -> None:
        """Open the store, which must not be open."""
        self.store = FileStore(
            "/store",
            self.clock,
            self.threads,
            self._sync_interval,
            self.disk,
            lambda: next(self._ids).to_bytes(8, "big"),
            StoreExtras(self.keys, self.make_archive(), 2000),
        )
        self.streams = {stream.name: stream for _, stream in self.store.recover()}
        self._compress()

    def _compress(self) -> None:
        for stream in self.streams.values():
            self.store.compress(stream, self.compressed)

    def copy(self) -> Files:
        """A copy of the disk, without open files."""
        other = type(self).__new__(type(self))
        other.disk = deepcopy(self.disk)
        other._sync_interval = self._sync_interval
        other._ids = itertools.count(1000)
        return other

    def create(self, name: str = "S", first_seq: int = 1) -> IStreamStore:
        stream = self.store.create("A", name, b"{}", CREATED, first_seq)
        self.streams[name] = stream
        self._compress()
        return stream

    def settle(self, done: Deferred[Any]) -> Any:
        """The result of a Deferred that needs only turns of the reactor, and no time."""
        results: list[Any] = []
        done.addBoth(results.append)
        for _ in range(4):
            self.clock.advance(0)
        assert results, "it has not fired"
        return results[0]

    def stop_before_sync(self) -> None:
        """Let the threads write, and end each of them at its first sync."""

        def stop(name: str, path: str) -> None:
            if name == "sync":
                raise Crash(name, path)

        self.disk.on_call = stop
        self.clock.advance(0)

    def reopen(self) -> None:
        """Close the store properly, and open it again."""
        for stream in self.streams.values():
            assert self.settle(stream.close()) is None
        assert self.settle(self.store.close()) is None
        assert not self.disk.open_files
        self.open()

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        """Let all writes fail because the disk is full."""
        free, self.disk.free = self.disk.free, 0
        yield
        self.disk.free = free

    def crash(self, seed: int) -> None:
        """Simulate a power failure, and restart the server."""
        self.disk.crash(Random(seed))
        self.restart()

    def abandon(self) -> None:
        """Do nothing: no connection has to be closed."""

    def restart(self) -> None:
        """Restart the server after it was killed."""
        self.clock = Clock()
        self.threads = Threads(self.clock)
        self.open()


class EncryptedFiles(Files):
    """The same, with encrypted files."""

    keys = EncryptionKeys("a secret")


class CompressedFiles(Files):
    """The same, with compressed streams."""

    compressed = True


@implementer(ISegmentArchive)
class ArchiveInMemory:
    """An archive on the disk of the store, so that a crash affects both."""

    def __init__(self, disk: TestDisk) -> None:
        self._disk = disk
        if "/archive" not in disk.tree:
            disk.make_directory("/archive")

    def add(self, name: str, path: str) -> None:
        self._disk.replace(f"/archive/{name}", self._disk.copy_of(path))
        descriptor = self._disk.open(f"/archive/{name}")
        self._disk.sync(descriptor)
        self._disk.close(descriptor)
        self._disk.sync_directory("/archive")

    def read(self, name: str, size: int, offset: int) -> bytes:
        return self._disk.copy_of(f"/archive/{name}")[offset : offset + size]

    def remove(self, name: str) -> None:
        if f"/archive/{name}" in self._disk.tree:
            self._disk.remove(f"/archive/{name}")


class ArchivedFiles(Files):
    """The same, with an archive."""

    def make_archive(self) -> ISegmentArchive:
        return ArchiveInMemory(self.disk)


@implementer(IDistantArchive)
class DistantArchiveInMemory(ArchiveInMemory):
    """The same, as if behind a network."""


class DistantFiles(Files):
    """Files with an archive behind a network."""

    def make_archive(self) -> ISegmentArchive:
        return DistantArchiveInMemory(self.disk)


class Memory:
    """A store in memory."""

    def __init__(self) -> None:
        self.store: IStore = MemoryStore()
        self.streams: dict[str, IStreamStore] = {}

    def create(self, name: str = "S", first_seq: int = 1) -> IStreamStore:
        stream = self.store.create("A", name, b"{}", CREATED, first_seq)
        self.streams[name] = stream
        return stream

    def settle(self, done: Deferred[Any]) -> Any:
        results: list[Any] = []
        done.addBoth(results.append)
        return results[0]

    def reopen(self) -> None:
        """Do nothing: a store in memory cannot be opened again."""

    def abandon(self) -> None:
        """Do nothing: no connection has to be closed."""


class Sqlite:
    """A store in a database."""

    def __init__(self, sync_interval: float = 0.0) -> None:
        self._sync_interval = sync_interval
        self.directory = tempfile.TemporaryDirectory(prefix="pubsub-test-")
        self.open(self.directory.name)

    def open(self, directory: str) -> None:
        """Open the store in a directory."""
        self.clock = Clock()
        self.threads = Threads(self.clock)
        self.store = SqliteStore(directory, self.clock, self.threads, self._sync_interval)
        self.streams = {stream.name: stream for _, stream in self.store.recover()}

    def create(self, name: str = "S", first_seq: int = 1) -> IStreamStore:
        stream = self.store.create("A", name, b"{}", CREATED, first_seq)
        self.streams[name] = stream
        return stream

    def settle(self, done: Deferred[Any]) -> Any:
        """The result of a Deferred that needs only turns of the reactor, and no time."""
        results: list[Any] = []
        done.addBoth(results.append)
        for _ in range(4):
            self.clock.advance(0)
        assert results, "it has not fired"
        return results[0]

    def close(self) -> None:
        """Close the store properly."""
        for stream in self.streams.values():
            assert self.settle(stream.close()) is None
        assert self.settle(self.store.close()) is None

    def reopen(self) -> None:
        """Close the store properly, and open it again."""
        self.close()
        self.open(self.directory.name)

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        """Prevent the database from growing."""
        self.store._database.execute("PRAGMA max_page_count = 1").fetchall()
        yield
        self.store._database.execute("PRAGMA max_page_count = 1000000").fetchall()

    def crash(self, seed: int) -> None:
        """Restart the server with the current files."""
        left = tempfile.TemporaryDirectory(prefix="pubsub-test-")
        for name in os.listdir(self.directory.name):
            if not name.endswith("-shm"):
                shutil.copy(f"{self.directory.name}/{name}", left.name)
        self.abandon()
        self.directory = left
        self.open(left.name)

    def abandon(self) -> None:
        """Close the files as a killed server does, without ending transactions."""
        self.store._reader.close()
        self.store._database.close()
        os.close(self.store._lock)


class DictBackend(KeyValueBackend):
    """A key-value database in a dictionary, which all copies of the plugin share.

    :ivar faults: by the name of a method, a function that is called before it.
    """

    name = "dict"

    def __init__(self) -> None:
        self.data: dict[bytes, bytes] = {}
        self.faults: dict[str, Callable[..., object]] = {}

    def connect(self, directory: str) -> None:
        pass

    def get(self, key: bytes) -> bytes | None:
        self.faults.get("get", bool)(key)
        return self.data.get(key)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        return ((key, self.data[key]) for key in sorted(k for k in self.data if start <= k < end))

    def write(self, changes: Iterable[tuple[bytes, bytes | None]]) -> None:
        changes = dict(changes)
        self.faults.get("write", bool)(changes)
        for key, value in changes.items():
            assert len(key) <= 27
            self.data.pop(key, None) if value is None else self.data.update({key: value})
        self.faults.get("written", bool)(changes)

    def close(self) -> None:
        pass


class KeyValue(Sqlite):
    """A store in a key-value database."""

    def __init__(self) -> None:
        self.backend = DictBackend()
        super().__init__()

    def open(self, directory: str) -> None:
        self.clock = Clock()
        self.threads = Threads(self.clock)
        self.store: Any = self.backend.open(directory, self.clock, self.threads)
        self.streams = {stream.name: stream for _, stream in self.store.recover()}

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        def refuse(changes: dict[bytes, bytes | None]) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

        self.backend.faults["write"] = refuse
        yield
        del self.backend.faults["write"]

    def crash(self, seed: int) -> None:
        self.abandon()
        self.open(self.directory.name)

    def abandon(self) -> None:
        os.close(self.store._lock)


def close_files(shared: PostgresqlStreams) -> None:
    """Close the files of a server as the system does when it ends."""
    disk = getattr(shared, "_disk", None)
    for descriptor in [*disk._open] if disk is not None else ():
        disk.close(descriptor)
    if shared._lock >= 0:
        os.close(shared._lock)
        shared._lock = -1


class Postgresql:
    """A store in PostgreSQL. The server at work has the name of its directory."""

    def __init__(self, sync_interval: float = 0.0) -> None:
        self._sync_interval = sync_interval
        # Its modules do not load on Windows, where the other stores are tested, too.
        from tests.support.databases import database

        self.url = database().new_schema()
        self.open()

    def open(self) -> None:
        """Take over the streams with a new server."""
        from pubsub.jetstream.store.postgresql.sessions import Sessions, connection_options
        from pubsub.jetstream.store.postgresql.shared import PostgresqlStreams

        self.directory = tempfile.TemporaryDirectory(prefix="pubsub-test-")
        self.clock: Any = MemoryReactorClock()
        self.threads = Threads(self.clock)
        options = connection_options(self.url, 10)
        # at each look, much time has passed: a server that has ended is replaced at once
        times = itertools.count(0, 100)
        self.shared = PostgresqlStreams(
            self.directory.name,
            self.clock,
            self.directory.name,
            lambda most: Sessions(self.clock, options, most, lambda *args: self.threads(*args)),
            10,
            self._sync_interval,
            seconds=lambda: next(times),
        )
        self.shared.pause = 0.0
        acquired = self.shared.acquire()
        for _ in range(20):
            self.clock.advance(0)
        self.store = self.settle(acquired)
        assert isinstance(self.store, FileStore), self.store
        self.streams = {stream.name: stream for _, stream in self.store.recover()}

    def create(self, name: str = "S", first_seq: int = 1) -> IStreamStore:
        stream = self.store.create("A", name, b"{}", CREATED, first_seq)
        self.streams[name] = stream
        return stream

    def settle(self, done: Deferred[Any]) -> Any:
        """The result of a Deferred that needs only turns of the reactor, and no time."""
        results: list[Any] = []
        done.addBoth(results.append)
        for _ in range(8):
            self.clock.advance(0)
        assert results, "it has not fired"
        return results[0]

    def close(self) -> None:
        """Close the store properly, and let another server take over."""
        for stream in self.streams.values():
            assert self.settle(stream.close()) is None
        assert self.settle(self.store.close()) is None
        assert self.settle(self.shared.release()) is None
        assert self.settle(self.shared.close()) is None

    def reopen(self) -> None:
        """Close the store properly, and let another server take over."""
        self.close()
        self.open()

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        """Let the database take no more data."""
        disk = self.shared._disk
        before, disk.most_waiting = disk.most_waiting, 0
        yield
        disk.most_waiting = before

    def crash(self, seed: int) -> None:
        """Kill the server, and let another one take over."""
        self.abandon()
        self.open()

    def abandon(self) -> None:
        """End the sessions of the server as if it was killed, and close its files."""
        ended, self.shared._sessions = self.shared._sessions, []
        for sessions in ended:
            sessions.close()
        close_files(self.shared)
