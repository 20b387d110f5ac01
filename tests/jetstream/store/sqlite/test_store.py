"""The database of all streams: its format, locks, and errors."""

from __future__ import annotations

import sqlite3
from pathlib import Path

import pytest
from twisted.internet.defer import execute
from twisted.internet.task import Clock

from pubsub.jetstream.store.sqlite.store import SqliteBackend, SqliteStore
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.stores import Sqlite


def open_store(directory: Path) -> SqliteStore:
    return SqliteBackend().open(str(directory), Clock(), execute)


def test_one_server_at_a_time(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    with pytest.raises(StoreFailed, match="in use by another server"):
        open_store(tmp_path)
    store.close()
    open_store(tmp_path).close()


def test_missing_directory_is_reported(tmp_path: Path) -> None:
    with pytest.raises(StoreFailed, match="No such file"):
        open_store(tmp_path / "none")


@pytest.mark.parametrize("sql", ["PRAGMA user_version = 5", "PRAGMA application_id = 1"])
def test_newer_or_foreign_database_is_not_changed(tmp_path: Path, sql: str) -> None:
    open_store(tmp_path).close()
    path = tmp_path / "streams.sqlite"
    database = sqlite3.connect(path)
    database.execute(sql)
    database.close()
    before = {each.name: each.read_bytes() for each in tmp_path.iterdir()}
    with pytest.raises(StoreFailed, match="newer version"):
        open_store(tmp_path)
    assert {each.name: each.read_bytes() for each in tmp_path.iterdir()} == before


def test_file_that_is_no_database_is_not_changed(tmp_path: Path) -> None:
    (tmp_path / "streams.sqlite").write_bytes(b"nothing of ours" * 100)
    with pytest.raises(StoreFailed, match="not a database"):
        open_store(tmp_path)


def test_only_the_user_of_the_server_can_read_it() -> None:
    place = Sqlite()
    place.settle(place.create().commit())
    files = [*Path(place.directory.name).iterdir()]
    assert len(files) == 5
    assert {path.stat().st_mode & 0o077 for path in files} == {0}
    place.close()


def test_syncs_reach_the_medium_on_macos() -> None:
    place = Sqlite()
    for pragma in ("fullfsync", "checkpoint_fullfsync"):
        assert place.store._database.execute(f"PRAGMA {pragma}").fetchall() == [(1,)]
    place.close()


def test_other_programs_can_read_it() -> None:
    """This is the main reason to use this store."""
    place = Sqlite()
    stream = place.create("ORDERS")
    stream.append(1, b"orders.new", b"", b"one")
    stream.append(2, b"orders.new", b"", b"two")
    assert place.settle(stream.commit()) is None
    database = sqlite3.connect(f"{place.directory.name}/streams.sqlite")
    rows = database.execute(
        "SELECT name, seq, payload FROM messages JOIN streams ON streams.id = stream"
    ).fetchall()
    database.close()
    assert rows == [("ORDERS", 1, b"one"), ("ORDERS", 2, b"two")]
    place.close()


def test_stream_that_is_destroyed_leaves_nothing() -> None:
    place = Sqlite()
    for name in ("S", "T"):
        stream = place.create(name)
        stream.append(1, b"a", b"", b"")
        stream.add_consumer("C", b"{}").delivered(1, 1, 1, 1)
        assert place.settle(stream.commit()) is None
    assert place.settle(place.streams.pop("S").destroy()) is None
    place.reopen()
    assert [*place.streams] == ["T"]
    for table in ("streams", "states", "messages", "consumers", "positions", "deliveries"):
        ((rows,),) = place.store._reader.execute(f"SELECT count(*) FROM {table}").fetchall()
        assert rows == 1
    place.close()
