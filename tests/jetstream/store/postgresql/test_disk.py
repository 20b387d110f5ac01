"""The files of the active server, and their copy on a waiting one."""

from __future__ import annotations

import atexit
import errno
import os
import tempfile
import time
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from tests.support.databases import database, missing

if missing():
    pytest.skip(missing(), allow_module_level=True)

import psycopg
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule
from twisted.internet.defer import execute
from twisted.internet.testing import MemoryReactorClock

from pubsub.jetstream.store.postgresql import small_blocks, tables
from pubsub.jetstream.store.postgresql.changes import FileChanges
from pubsub.jetstream.store.postgresql.disk import DatabaseDisk
from pubsub.jetstream.store.postgresql.local_copy import LocalCopy
from pubsub.jetstream.store.postgresql.sessions import Sessions, connection_options
from pubsub.jetstream.store.postgresql.writer import FencedWriter
from tests.support.thorough import rounds


def files_in(directory: str) -> dict[str, bytes | None]:
    """The contents of all files; ``None`` for a directory."""
    paths = Path(directory).rglob("*")
    return {
        str(path.relative_to(directory)): None if path.is_dir() else path.read_bytes()
        for path in paths
    }


@cache
def connections() -> tuple[psycopg.Connection[Any], Sessions]:
    """Two connections to the same tables, which all examples use."""
    url = database().new_schema()
    connection = psycopg.connect(url, autocommit=True)
    tables.create_tables(connection)
    sessions = Sessions(MemoryReactorClock(), connection_options(url, 60), 1, execute)
    atexit.register(sessions.close)
    return connection, sessions


class Copies(RuleBasedStateMachine):
    """Random operations, after which a waiting server must have the same files."""

    @initialize()
    def open(self) -> None:
        self.directory = tempfile.TemporaryDirectory(prefix="pubsub-test-")
        self.connection, sessions = connections()
        self.connection.execute("TRUNCATE pubsub_files, pubsub_blocks")
        self.connection.execute("UPDATE pubsub_writer SET change = 0, renamed = 0")
        self.epoch = tables.claim(self.connection, tables.read_writer(self.connection), "a")
        self.writer = FencedWriter(sessions, self.epoch, 0, 0, time.monotonic)
        self.copy = LocalCopy(f"{self.directory.name}/waiting")
        self.copy.clear()
        self.root = f"{self.directory.name}/active"
        os.mkdir(self.root)
        self.disk = DatabaseDisk(self.root, {}, 1, self.write)
        self.directories = [self.root]
        self.files: dict[str, int] = {}
        self.names = 0
        first = f"{self.root}/first"
        self.files[first] = self.disk.open(first, create=True)

    def write(self, changes: FileChanges) -> None:
        self.writer.write(changes)

    def new_name(self, data: st.DataObject) -> str:
        self.names += 1
        return f"{data.draw(st.sampled_from(self.directories))}/{self.names}"

    @rule(data=st.data())
    def make_directory(self, data: st.DataObject) -> None:
        self.directories.append(self.new_name(data))
        self.disk.make_directory(self.directories[-1])

    @rule(data=st.data())
    def create(self, data: st.DataObject) -> None:
        path = self.new_name(data)
        self.files[path] = self.disk.open(path, create=True)

    def file(self, data: st.DataObject) -> str:
        return data.draw(st.sampled_from([*self.files]))

    @precondition(lambda self: self.files)
    @rule(data=st.data(), text=st.binary(min_size=1, max_size=9), back=st.integers(0, 12))
    def write_some(self, data: st.DataObject, text: bytes, back: int) -> None:
        descriptor = self.files[self.file(data)]
        self.disk.write(descriptor, text, max(self.disk.size(descriptor) - back, 0))

    @precondition(lambda self: self.files)
    @rule(data=st.data(), count=st.integers(3, 9), back=st.integers(0, 3))
    def append_slowly(self, data: st.DataObject, count: int, back: int) -> None:
        """Append, with a commit after each write, and possibly truncate the file after that."""
        descriptor = self.files[self.file(data)]
        for _ in range(count):
            self.disk.write(descriptor, b"a", self.disk.size(descriptor))
            self.disk.flush()
        if back:
            self.disk.truncate(descriptor, self.disk.size(descriptor) - back)

    @precondition(lambda self: self.files)
    @rule(data=st.data(), back=st.integers(0, 12))
    def truncate(self, data: st.DataObject, back: int) -> None:
        descriptor = self.files[self.file(data)]
        self.disk.truncate(descriptor, max(self.disk.size(descriptor) - back, 0))

    @precondition(lambda self: self.files)
    @rule(data=st.data(), replace=st.booleans())
    def rename(self, data: st.DataObject, replace: bool) -> None:
        old = self.file(data)
        new = self.file(data) if replace else self.new_name(data)
        if old != new:
            self.disk.rename(old, new)
            if new in self.files:
                # as after the removal of an open file
                self.disk.write(self.files[new], b"to nothing", 0)
                self.disk.close(self.files[new])
            self.files[new] = self.files.pop(old)

    @precondition(lambda self: len(self.directories) > 1)
    @rule(data=st.data())
    def rename_directory(self, data: st.DataObject) -> None:
        old = data.draw(st.sampled_from(self.directories[1:]))
        self.names += 1
        new = f"{self.root}/{self.names}"
        self.disk.rename(old, new)

        def moved(path: str) -> str:
            return new + path[len(old) :] if f"{path}/".startswith(f"{old}/") else path

        self.directories = [moved(path) for path in self.directories]
        self.files = {moved(path): descriptor for path, descriptor in self.files.items()}

    @precondition(lambda self: self.files)
    @rule(data=st.data())
    def remove(self, data: st.DataObject) -> None:
        path = self.file(data)
        self.disk.remove(path)
        self.disk.close(self.files.pop(path))

    @rule()
    def remove_empty_directories(self) -> None:
        for path in self.directories[1:]:
            if not os.listdir(path):
                self.disk.remove_directory(path)
                self.directories.remove(path)

    @rule()
    def follow(self) -> None:
        """Let the waiting server copy what has changed since the last time."""
        self.disk.flush()
        self.copy.follow(self.connection)

    def teardown(self) -> None:
        if not hasattr(self, "disk"):
            return
        for descriptor in self.files.values():
            self.disk.close(descriptor)
        # twice: a takeover may fail after the files were moved
        for _ in range(2):
            self.follow()
            root = f"{self.directory.name}/waiting/taken-over"
            names = self.copy.arrange(self.connection, root)
            assert files_in(root) == files_in(self.root)
            assert {name.path for name in names.values()} == files_in(root).keys()
        self.directory.cleanup()


@pytest.fixture(autouse=True)
def _few_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Merge blocks often."""
    monkeypatch.setattr(small_blocks, "MERGED", 3)


TestCopies = Copies.TestCase
TestCopies.settings = settings(max_examples=rounds(8, 40), stateful_step_count=30)


@pytest.mark.parametrize("merges", [1, 2, 5])
def test_slow_publisher_leaves_few_blocks_and_the_same_file(merges: int) -> None:
    copies = Copies()
    copies.open()
    descriptor = next(iter(copies.files.values()))
    for number in range(merges * small_blocks.MERGED + 1):
        copies.disk.write(descriptor, b"%d " % number, copies.disk.size(descriptor))
        copies.disk.flush()
    assert len([*tables.new_blocks(copies.connection, 0)]) == merges + 1
    # truncated bytes must not come back with the next merge
    for _ in range(small_blocks.MERGED - 1):
        copies.disk.write(descriptor, b"a", copies.disk.size(descriptor))
        copies.disk.flush()
    copies.disk.truncate(descriptor, 1)
    # compares the files
    copies.teardown()


def make_disk(tmp_path: Path, written: list[FileChanges]) -> Any:
    return DatabaseDisk(str(tmp_path), {}, 1, written.append)


def test_only_threads_wait_for_the_database(tmp_path: Path) -> None:
    written: list[FileChanges] = []
    disk = make_disk(tmp_path, written)
    descriptor = disk.open(f"{tmp_path}/a", create=True)
    disk.write(descriptor, b"text", 0)
    disk.sync(descriptor)
    disk.sync_directory(str(tmp_path))
    disk.sync_all()
    assert written == []
    disk.run(disk.sync, descriptor)
    assert [group.size for group in written] == [4]
    disk.run(disk.sync, descriptor)
    assert len(written) == 1
    disk.close(descriptor)


def test_data_that_waits_for_the_database_is_limited(tmp_path: Path) -> None:
    disk = make_disk(tmp_path, [])
    disk.most_waiting = 10
    descriptor = disk.open(f"{tmp_path}/a", create=True)
    disk.write(descriptor, b"12345678", 0)
    with pytest.raises(OSError, match="waiting for the database"):
        disk.write(descriptor, b"123", 8)
    assert disk.size(descriptor) == 8
    disk.flush()
    disk.write(descriptor, b"123", 8)
    disk.close(descriptor)


def test_a_failure_concerns_all_streams_whose_changes_were_lost(tmp_path: Path) -> None:
    """A commit writes the changes of all streams. If it fails, those of the others do, too."""

    def fail(changes: FileChanges) -> None:
        raise OSError(errno.EIO, "another server has taken over")

    disk = DatabaseDisk(str(tmp_path), {}, 1, fail)
    files = [disk.open(str(tmp_path / name), create=True) for name in "ab"]
    for file in files:
        disk.write(file, b"message", 0)
    for file in files:
        with pytest.raises(OSError, match="taken over"):
            disk.run(disk.sync, file)
        disk.close(file)
