"""The database for all streams of a server: ``streams.sqlite`` in ``store_dir``.

The database uses WAL mode, so that reads do not wait for writes, and ``synchronous = FULL``, so
that each completed transaction is on disk.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from twisted.logger import Logger
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.sqlite.stream import SqliteStream
from pubsub.jetstream.store.sqlite.transactions import Transactions, store_failed
from pubsub.jetstream.store.sqlite.upkeep import Upkeep
from pubsub.store_interfaces import IStore, IStoreBackend, IStreamStore, StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

__all__ = ["SqliteBackend", "SqliteStore"]

#: "nats" in ``PRAGMA application_id``, and the version of the tables in ``user_version``.
_APPLICATION = 0x6E617473
_VERSION = 1

_TABLES = """
CREATE TABLE streams (
    id INTEGER PRIMARY KEY, account TEXT, name TEXT, config BLOB, created INTEGER,
    last_seq INTEGER, last_time INTEGER
);
CREATE TABLE messages (
    stream INTEGER, seq INTEGER, time INTEGER, subject BLOB, headers BLOB, payload BLOB,
    PRIMARY KEY (stream, seq)
) WITHOUT ROWID;
CREATE TABLE consumers (
    stream INTEGER, name TEXT, config BLOB,
    delivered INTEGER, delivered_seq INTEGER, floor INTEGER, floor_seq INTEGER,
    PRIMARY KEY (stream, name)
) WITHOUT ROWID;
CREATE TABLE deliveries (
    stream INTEGER, consumer TEXT, seq INTEGER, number INTEGER, time INTEGER, count INTEGER,
    PRIMARY KEY (stream, consumer, seq)
) WITHOUT ROWID;
"""


def _open(path: str, full_sync: bool) -> sqlite3.Connection:
    """Open the database for writing; create it if it does not exist.

    :raises StoreFailed: another program or a newer version has created the database.
    """
    database = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
    try:
        ((application,),) = database.execute("PRAGMA application_id")
        ((version,),) = database.execute("PRAGMA user_version")
        new = not database.execute("SELECT 1 FROM sqlite_master").fetchall()
        if not new and (application, version) != (_APPLICATION, _VERSION):
            raise StoreFailed(
                f"{path} was written by a newer version of pubsub or by another program"
            )
        if new:
            database.execute("PRAGMA auto_vacuum = INCREMENTAL")
        database.execute("PRAGMA journal_mode = WAL").fetchall()
        database.execute(f"PRAGMA synchronous = {'FULL' if full_sync else 'NORMAL'}")
        database.execute("PRAGMA secure_delete = ON").fetchall()
        if new:
            marks = f"PRAGMA application_id = {_APPLICATION}; PRAGMA user_version = {_VERSION};"
            database.executescript(f"BEGIN; {_TABLES} {marks} COMMIT;")
    except BaseException:
        database.close()
        raise
    return database


@implementer(IStore)
class SqliteStore:
    """The store for all streams in one database."""

    _log = Logger()

    def __init__(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
    ) -> None:
        self._directory = directory
        self._in_thread = in_thread
        self._disk = Disk()
        self._lock = self._open_lock()
        path = self._make_file("streams.sqlite")
        try:
            self._database = _open(path, not sync_interval)
            self._upkeep = Upkeep(self._database, path)
            self._reader = sqlite3.connect(path, isolation_level=None)
        except (sqlite3.Error, StoreFailed) as error:
            self._disk.close(self._lock)
            if isinstance(error, StoreFailed):
                raise
            raise store_failed(f"open {path}", error) from error
        self._transactions = Transactions(
            self._database, self._upkeep, clock, in_thread, sync_interval
        )

    def _make_file(self, name: str) -> str:
        """Create a file that only the user of this server may access; return its path."""
        path = f"{self._directory}/{name}"
        try:
            if not os.path.exists(path):
                self._disk.close(self._disk.open(path, create=True))
        except OSError as error:
            raise store_failed(f"make {path}", error) from error
        return path

    def _open_lock(self) -> int:
        lock = self._disk.open(self._make_file("streams.sqlite-lock"))
        try:
            self._disk.lock(lock)
        except OSError as error:
            self._disk.close(lock)
            raise StoreFailed(f"{self._directory} is in use by another server") from error
        return lock

    def recover(self) -> Iterable[tuple[str, IStreamStore]]:
        """Recover the existing streams."""
        found: list[tuple[str, IStreamStore]] = []
        try:
            for key, account, name, config, created, *last in self._reader.execute(
                "SELECT * FROM streams"
            ).fetchall():
                stream = SqliteStream(
                    key, name, config, created, 1, self._reader, self._transactions
                )
                stream.read(*last)
                found.append((account, stream))
        except sqlite3.Error as error:
            raise store_failed("read the database", error) from error
        return found

    def create(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> SqliteStream:
        """Create a stream without messages."""
        # a random id: a stream that is deleted and created again gets another one
        key = int.from_bytes(os.urandom(8), "big") >> 1
        stream = SqliteStream(
            key, name, config, created, first_seq, self._reader, self._transactions
        )
        stream.insert(account)
        return stream

    def free_bytes(self) -> int:
        """The free space in the file system."""
        return self._disk.free_bytes(self._directory)

    def close(self) -> Deferred[None]:
        """Close the database; all streams are closed."""
        return self._transactions.stop().addCallback(self._close)

    def _close(self, _: object) -> Deferred[None]:
        self._reader.close()
        closed = self._in_thread(self._close_database)
        return closed.addCallback(lambda _: self._disk.close(self._lock))

    def _close_database(self) -> None:
        """Copy the WAL into the database, and close it. Runs in a thread."""
        # Closing copies it, too, and keeps it if that fails. But it does not know of pages that an
        # earlier checkpoint has lost.
        with suppress(sqlite3.Error):
            self._upkeep.checkpoint()
        self._database.close()


@implementer(IPlugin, IStoreBackend)
class SqliteBackend:
    """The plugin for ``backend: sqlite``."""

    name = "sqlite"

    def open(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
    ) -> SqliteStore:
        """Open the database in a directory."""
        return SqliteStore(directory, clock, in_thread, sync_interval)
