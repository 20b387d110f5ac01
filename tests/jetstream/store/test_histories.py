"""All stores have the same streams after random changes and crashes."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import run_state_machine_as_test

from pubsub.jetstream.store.files import reclaim, rollover, stream
from tests.jetstream.store.histories import Crashes, Histories
from tests.jetstream.store.stores import (
    EncryptedFiles,
    Files,
    KeyValue,
    Memory,
    Postgresql,
    Sqlite,
    start_numbers_at,
)
from tests.support.databases import missing
from tests.support.thorough import rounds


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a few messages fill a segment, and make its removed ones worth a join."""
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 1500)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 1500)
    monkeypatch.setattr(stream, "RECLAIM_AFTER", 100)
    monkeypatch.setattr(reclaim, "_LITTLE", 100)
    # the numbers of subjects soon need more than 32 bits
    start_numbers_at(monkeypatch, 2**32 - 4)


class MemoryHistories(Histories):
    make = Memory


class FileHistories(Crashes):
    make = Files


class EncryptedHistories(Crashes):
    make = EncryptedFiles


class SqliteHistories(Crashes):
    make = Sqlite


class KeyValueHistories(Crashes):
    make = KeyValue


class PostgresqlHistories(Crashes):
    make = Postgresql


#: whether there is a database for the tests
with_database = pytest.mark.skipif(bool(missing()), reason=missing())

TestMemory = MemoryHistories.TestCase
TestFiles = FileHistories.TestCase
TestEncrypted = EncryptedHistories.TestCase
TestSqlite = SqliteHistories.TestCase
TestKeyValue = KeyValueHistories.TestCase
TestPostgresql = with_database(PostgresqlHistories.TestCase)
TestMemory.settings = settings(max_examples=rounds(30, 150), stateful_step_count=30)
TestFiles.settings = TestEncrypted.settings = TestSqlite.settings = settings(
    max_examples=rounds(40, 200), stateful_step_count=30
)
TestKeyValue.settings = TestSqlite.settings
TestPostgresql.settings = settings(max_examples=rounds(15, 150), stateful_step_count=30)


class Forgetful(Files):
    """A store whose disk does not sync."""

    def open(self) -> None:
        super().open()
        disk: Any = self.disk
        disk.sync = lambda descriptor: None


class Hasty(Sqlite):
    """A store that reports a commit as successful before its end."""

    def open(self, directory: str) -> None:
        super().open(directory)
        transactions: Any = self.store._transactions
        transactions.add = lambda changes: changes.done.callback(None)


class Boastful(Postgresql):
    """A store that reports a commit as successful although the database has nothing of it."""

    def open(self) -> None:
        super().open()
        disk: Any = self.shared._disk
        disk.flush = lambda: None


@pytest.mark.parametrize("broken", [Forgetful, Hasty, pytest.param(Boastful, marks=with_database)])
def test_a_store_that_forgets_is_noticed(broken: Any) -> None:
    """These faults show that the tests above can fail."""
    machine = type("Broken", (Crashes,), {"make": broken})
    few = settings(max_examples=200, phases=[Phase.generate], database=None)
    with pytest.raises((AssertionError, KeyError, IndexError)):
        run_state_machine_as_test(machine, settings=few)


@pytest.mark.parametrize("machine", [FileHistories, EncryptedHistories])
def test_a_crash_after_a_restart_damages_nothing(machine: type[Crashes]) -> None:
    """At its end, the server records how much is on disk. That record may not be on disk itself."""
    for seed in range(150):
        life = machine()
        life.create(first=1)
        life.add_consumer()
        life.reopen()
        life.add_consumer()
        life.commit_slowly()
        life.crash(seed=seed)
        life.teardown()
