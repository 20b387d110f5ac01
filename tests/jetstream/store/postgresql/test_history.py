"""Numbers that a database uses again after it has lost its last transactions."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.databases import database, missing

if missing():
    pytest.skip(missing(), allow_module_level=True)

import psycopg

from pubsub.jetstream.store.postgresql import tables
from pubsub.jetstream.store.postgresql.changes import FileBlock, FileChanges, FileName
from pubsub.jetstream.store.postgresql.local_copy import LocalCopy

TABLES = ("pubsub_writer", "pubsub_blocks", "pubsub_files", "pubsub_epochs")


class Writers:
    """Appends to one file, as one server after the other."""

    def __init__(self, connection: psycopg.Connection[Any], directory: Path) -> None:
        self.connection = connection
        self._directory = directory
        self.copy = LocalCopy(str(directory / "copy"))
        self.copy.clear()
        self.take_over()

    def take_over(self) -> None:
        self.epoch = tables.claim(self.connection, tables.read_writer(self.connection), "a")

    def append(self, text: bytes) -> None:
        """Write a block for each byte."""
        for byte in text:
            last, changes = tables.read_writer(self.connection).change, FileChanges()
            changes.name(1, FileName("file", directory=False))
            changes.write(FileBlock(1, last, bytes([byte])))
            tables.write(self.connection, self.epoch, last, changes)

    @contextmanager
    def lost(self) -> Iterator[None]:
        """Undo all that is written meanwhile."""
        for table in TABLES:
            self.connection.execute(f"CREATE TABLE old_{table} AS TABLE {table}")
        yield
        for table in TABLES:
            self.connection.execute(f"TRUNCATE {table}; INSERT INTO {table} TABLE old_{table}")

    def follow(self) -> int:
        """Return the number of steps that the waiting server needs."""
        steps: list[None] = []
        self.copy.follow(self.connection, lambda: steps.append(None))
        return len(steps)

    def copied(self) -> bytes:
        self.follow()
        self.copy.arrange(self.connection, str(self._directory / "root"))
        return (self._directory / "root" / "file").read_bytes()


@pytest.fixture
def writers(tmp_path: Path) -> Iterator[Writers]:
    with psycopg.connect(database().new_schema(), autocommit=True) as connection:
        tables.create_tables(connection)
        yield Writers(connection, tmp_path)


@pytest.mark.parametrize("lost_turns", [0, 1, 2])
@pytest.mark.parametrize("new", [b"", b"X", b"XYZ", b"UVWXYZ"])
def test_copy_has_only_what_the_database_has(writers: Writers, lost_turns: int, new: bytes) -> None:
    writers.append(b"ab")
    with writers.lost():
        for _ in range(lost_turns):
            writers.take_over()
        writers.append(b"cde")
        writers.follow()
    writers.take_over()
    writers.append(new)
    assert writers.copied() == b"ab" + new


def test_takeovers_cause_no_new_copy(writers: Writers) -> None:
    writers.append(b"abcdef")
    assert writers.follow() == 6
    for byte in (b"g", b"h"):
        writers.take_over()
        writers.append(byte)
    assert writers.follow() == 2
    assert writers.copied() == b"abcdefgh"


def test_interrupted_copy_continues(writers: Writers) -> None:
    writers.append(b"abcdef")

    def fail() -> None:
        raise OSError("the disk is full")

    with pytest.raises(OSError, match="full"):
        writers.copy.follow(writers.connection, fail)
    assert writers.follow() == 5
    assert writers.copied() == b"abcdef"


def test_server_whose_takeover_was_lost_is_fenced_by_the_next_one(writers: Writers) -> None:
    """Both have the same turn, and write a block with the same number."""
    with writers.lost():
        writers.take_over()
    stale = writers.epoch
    writers.take_over()
    assert tables.turn_of(stale) == tables.turn_of(writers.epoch)
    writers.append(b"a")
    changes = FileChanges()
    changes.write(FileBlock(1, 0, b"stale"))
    for before in (0, 1):
        with pytest.raises(tables.Superseded):
            tables.write(writers.connection, stale, before, changes)
    with pytest.raises(tables.Superseded):
        tables.show_life(writers.connection, stale)
    assert writers.copied() == b"a"


def test_active_server_notices_lost_blocks_without_writing(writers: Writers) -> None:
    writers.append(b"a")
    with writers.lost():
        writers.append(b"b")
    assert tables.show_life(writers.connection, writers.epoch, 1) == ""
    with pytest.raises(tables.Rewound):
        tables.show_life(writers.connection, writers.epoch, 2)
