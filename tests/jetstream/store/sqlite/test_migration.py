"""An earlier database opens with all its contents, also after a crash during its conversion."""

from __future__ import annotations

import gzip
import itertools
import os
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import execute
from twisted.internet.task import Clock

from pubsub.jetstream.store.sqlite import migration, opening
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.jetstream.store.sqlite.upkeep import Upkeep
from pubsub.store_interfaces import StoreFailed
from pubsub.testing.child import ChildServer
from tests.jetstream.store.sqlite.released import check_whole
from tests.mqtt.device import Nats

#: written by the last version with format 1
OLD = Path(__file__).parents[3] / "testdata" / "stores" / "sqlite-1.gz"


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / "streams.sqlite").write_bytes(gzip.decompress(OLD.read_bytes()))
    return tmp_path / "old"


@pytest.mark.parametrize("version", [1, 2, 3, 4])
def test_earlier_database_is_converted(directory: Path, version: int) -> None:
    stored = OLD.with_name(f"sqlite-{version}.gz").read_bytes()
    (directory / "streams.sqlite").write_bytes(gzip.decompress(stored))
    with closing(sqlite3.connect(directory / "streams.sqlite")) as database:
        assert database.execute("PRAGMA user_version").fetchall() == [(version,)]
    check_whole(directory)
    with closing(sqlite3.connect(directory / "streams.sqlite")) as database:
        assert migration.is_migrated(database)
        assert database.execute("PRAGMA user_version").fetchall() == [
            (4 if version == 1 else version,)
        ]
    check_whole(directory)


def test_the_first_write_of_a_member_raises_the_format(tmp_path: Path) -> None:
    (path := tmp_path / "pubsub/streams.sqlite").parent.mkdir()
    path.write_bytes(gzip.decompress(OLD.with_name("sqlite-3.gz").read_bytes()))
    config = f'server_name: s, jetstream {{ store_dir: "{tmp_path}", backend: sqlite }}\n'
    config += "cluster { name: c, listen: 127.0.0.1:-1 }"
    with ChildServer(tmp_path, config) as server, Nats(server.port) as client:
        assert "error" not in client.request("$JS.API.STREAM.CREATE.NEW", {"name": "NEW"})
        server.kill()
    with closing(sqlite3.connect(path)) as database:
        assert database.execute("PRAGMA user_version").fetchall() == [(4,)]


def test_conversion_goes_on_after_a_crash_in_any_transaction(
    directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    transact, crashed = Upkeep.transact, list[Path]()

    def keep_files() -> None:
        crashed.append(tmp_path / str(len(crashed)))
        shutil.copytree(directory, crashed[-1], ignore=shutil.ignore_patterns("*-shm", "*-reserve"))

    def watched(self: Upkeep, act: Any, keep: int) -> None:
        # a small cache makes SQLite write pages before the commit
        self._database.execute("PRAGMA cache_size = 1")
        transact(self, lambda: (act(), keep_files()), keep)
        keep_files()

    with monkeypatch.context() as patch:
        patch.setattr(migration, "_TOGETHER", 200)
        patch.setattr(Upkeep, "transact", watched)
        check_whole(directory)
    assert len(crashed) >= 10
    for each in crashed:
        check_whole(each)


def test_conversion_that_fails_loses_nothing(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*arguments: object) -> None:
        raise sqlite3.OperationalError("database or disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(migration, "message_row", full)
        with pytest.raises(StoreFailed, match="disk is full"):
            SqliteStore(str(directory), Clock(), execute)
    check_whole(directory)


def test_long_conversion_shows_its_progress(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    times = itertools.count(0, 10)
    monkeypatch.setattr(migration, "_TOGETHER", 200)
    monkeypatch.setattr(migration._log, "info", lambda text, **f: lines.append(text.format(**f)))
    monkeypatch.setattr(opening, "migrate", lambda *a: migration.migrate(*a, lambda: next(times)))
    check_whole(directory)
    assert lines[1].endswith("streams.sqlite: 2 of 7 messages")
    assert lines[-1].endswith("streams.sqlite: 7 messages")


def test_newer_format_that_is_only_in_the_log_is_left_untouched(
    directory: Path, tmp_path: Path
) -> None:
    with closing(sqlite3.connect(directory / "streams.sqlite")) as database:
        database.execute("PRAGMA user_version = 5")
        shutil.copytree(directory, tmp_path / "new")
    files = [tmp_path / "new" / name for name in ("streams.sqlite", "streams.sqlite-wal")]
    before = [*map(Path.read_bytes, files)]
    with pytest.raises(StoreFailed, match="format 5, and this version reads 1 to 4"):
        SqliteStore(os.fspath(tmp_path / "new"), Clock(), execute)
    assert [*map(Path.read_bytes, files)] == before
