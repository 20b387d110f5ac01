"""Opens a database: checks its format, converts an older one, and rebuilds a damaged one.

The database uses WAL mode, so that reads do not wait for writes, and ``synchronous = FULL``, so
that each completed transaction is on disk.
"""

from __future__ import annotations

import os
import sqlite3
import struct
from contextlib import closing, suppress
from glob import escape, glob
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.store.files.disk import Disk, lock_failed
from pubsub.jetstream.store.sqlite.errors import is_damage, store_failed
from pubsub.jetstream.store.sqlite.findings import SUSPECT
from pubsub.jetstream.store.sqlite.migration import migrate
from pubsub.jetstream.store.sqlite.reading import StreamReader
from pubsub.jetstream.store.sqlite.rebuild import copy_readable, find_damage
from pubsub.jetstream.store.sqlite.reserve import RESERVE, ReserveFile
from pubsub.jetstream.store.sqlite.rows import APPLICATION, LEAST_WRITTEN, TABLES, VERSION
from pubsub.jetstream.store.sqlite.upkeep import Upkeep
from pubsub.jetstream.store.sqlite.wal import check_log
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from pubsub.jetstream.store.sqlite.findings import DatabaseFindings
    from pubsub.jetstream.store.sqlite.reading import FoundStream, Unopened

__all__ = [
    "DATABASE",
    "OpenDatabase",
    "check_format",
    "connect",
    "connect_unchanged",
    "lock_database",
    "report_originals",
]

DATABASE = "streams.sqlite"
#: the suffixes of the lock, and of a damaged database that was replaced
_LOCK, _DAMAGED = "-lock", ".damaged-"
_WAL_MODE = 2
#: the start of the file: its format, the size of a page, the version that SQLite needs to write it
#: (2 for WAL mode), ``user_version`` and ``application_id``
_header = struct.Struct(">16sHB41xi4xi")


def lock_database(path: str) -> int:
    """Keep other servers from a database; return a descriptor to close.

    :raises StoreFailed: another one has it, or it is missing.
    """
    try:
        lock = os.open(path + _LOCK, os.O_RDWR | os.O_CREAT, 0o600)
    except OSError as error:
        raise store_failed(f"make {path}{_LOCK}", error) from error
    try:
        Disk().lock(lock)
    except OSError as error:
        os.close(lock)
        raise lock_failed(os.path.dirname(path), error) from error
    # the lock gets a size when the database has its tables
    if os.fstat(lock).st_size and not (os.path.exists(path) and os.path.getsize(path)):
        os.close(lock)
        raise StoreFailed(
            f"{path} is missing or empty: put it back, or remove {path}{_LOCK} to start without"
            " streams"
        )
    return lock


def connect(path: str, uri: bool = False) -> sqlite3.Connection:
    """Connect to a database, in which text may be damaged."""
    database = sqlite3.connect(path, isolation_level=None, check_same_thread=False, uri=uri)
    database.text_factory = lambda text: text.decode(errors="replace")
    return database


def connect_unchanged(path: str) -> sqlite3.Connection:
    """Connect to a database without a checkpoint at the end, and without creating a WAL."""
    mode = "mode=ro" if os.path.exists(f"{path}-wal") else "immutable=1"
    return connect(f"{Path(path).absolute().as_uri()}?{mode}", uri=True)


def check_format(path: str) -> int:
    """Return the bytes of a page, 0 for an empty file. This changes nothing.

    :raises StoreFailed: another program or a newer version has written the database.
    """
    with open(path, "rb") as file:
        start = file.read(_header.size)
    if not start:
        return 0
    kind, page, mode, version, application = _header.unpack(start.ljust(_header.size, b"\0"))
    if kind != b"SQLite format 3\0" or mode > _WAL_MODE:
        raise StoreFailed(f"cannot open {path}: file is not a database")
    has_tables = bool(application or version)
    # the first page may be newer in the WAL; damage is found later
    with suppress(sqlite3.Error, UnicodeError), closing(connect_unchanged(path)) as database:
        ((application,),) = database.execute("PRAGMA application_id")
        ((version,),) = database.execute("PRAGMA user_version")
        has_tables = bool(database.execute("SELECT 1 FROM sqlite_master").fetchall())
    if has_tables and (application != APPLICATION or not 0 < version <= VERSION):
        raise StoreFailed(
            f"{path} was written by a newer version of pubsub or by another program: it has format"
            f" {version}, and this version reads 1 to {VERSION}"
        )
    return 65536 if page == 1 else int(page)


def report_originals(path: str, findings: DatabaseFindings) -> None:
    """Report the damaged databases that were replaced."""
    for original in glob(f"{escape(path)}{_DAMAGED}*"):
        text = f"it was rebuilt after damage; move the original, {original}, away or delete it"
        findings.report(original, StoreProblem(text))


class OpenDatabase:
    """A database that this process has locked, and what it contains.

    :param lock: from :func:`lock_database`.
    :param full_sync: whether each transaction is synced.
    :param examine: check the structures of SQLite even without a sign of damage.
    :raises StoreFailed: it cannot be opened.
    :ivar writer: the only connection that writes.
    """

    _log = Logger()

    writer: sqlite3.Connection
    upkeep: Upkeep
    streams: list[FoundStream]
    unopened: list[Unopened]

    def __init__(
        self,
        path: str,
        lock: int,
        full_sync: bool,
        findings: DatabaseFindings,
        *,
        examine: bool = False,
    ) -> None:
        self._path = path
        self._full_sync = full_sync
        self._findings = findings
        try:
            if not os.path.exists(path):
                # only the user of this server may access it
                os.close(os.open(path, os.O_CREAT | os.O_WRONLY, 0o600))
            page = check_format(path)
            self._reserve = ReserveFile(f"{path}-reserve")
            try:
                self._open(page, examine or os.path.exists(path + SUSPECT))
                if not os.fstat(lock).st_size:
                    Disk().sync_directory(os.path.dirname(path))
                    os.ftruncate(lock, 1)
            except BaseException:
                self._abandon()
                raise
        except (sqlite3.Error, OSError, UnicodeError) as error:
            raise store_failed(f"open {path}", error) from error
        report_originals(path, findings)

    def _open(self, page: int, examine: bool) -> None:
        if self._reserve.free_bytes() < RESERVE:
            self._reserve.release()
        if page and check_log(f"{self._path}-wal", page, mend=self._full_sync):
            self._report_log()
        damage, is_read = "", False
        try:
            self._read()
            is_read = True
        except sqlite3.Error as error:
            if not is_damage(error):
                raise
            damage = str(error)
        if is_read and (
            examine
            or self.unopened
            or self._findings.problems
            or any(stream.damage for stream in self.streams)
        ):
            self._log.info("Examining the structures of {path}", path=self._path)
            damage = find_damage(self.writer)
        if damage:
            self._mend(damage, is_read)
        if SUSPECT not in self._findings.problems:
            Path(self._path + SUSPECT).unlink(missing_ok=True)

    def _report_log(self) -> None:
        if self._full_sync:
            text = "its write-ahead log was damaged; the transactions after the damage are kept"
            self._findings.report("log", StoreProblem(text))
        else:
            self._log.warn(
                "{path}: the last transactions are lost: its write-ahead log has a gap, as after a"
                " power failure within the sync_interval",
                path=self._path,
            )

    def _read(self) -> None:
        """Connect, bring the tables up to date, and read them."""
        self.writer = database = connect(self._path)
        new = not database.execute("SELECT 1 FROM sqlite_master").fetchall()
        if new:
            database.execute("PRAGMA auto_vacuum = INCREMENTAL")
        # on macOS, an ordinary sync leaves the data in the cache of the drive
        database.executescript("PRAGMA fullfsync = ON; PRAGMA checkpoint_fullfsync = ON")
        database.execute("PRAGMA journal_mode = WAL").fetchall()
        database.execute(f"PRAGMA synchronous = {'FULL' if self._full_sync else 'NORMAL'}")
        database.execute("PRAGMA secure_delete = ON").fetchall()
        database.execute("PRAGMA cell_size_check = ON")
        if new:
            marks = f"PRAGMA application_id = {APPLICATION}; PRAGMA user_version = {LEAST_WRITTEN};"
            database.executescript(f"BEGIN; {';'.join(TABLES)}; {marks} COMMIT;")
        self.upkeep = Upkeep(database, self._path, self._reserve)
        migrate(database, self._path, self.upkeep)
        self.streams, self.unopened = StreamReader(database).read()

    def _mend(self, damage: str, is_read: bool) -> None:
        """Replace the database by a copy without the damage, or go on with it.

        :param is_read: whether it can be used as it is.
        """
        self._log.error(
            "{path} is damaged: {text}. Rebuilding it from the readable data; check the disk",
            path=self._path,
            text=damage,
        )
        new = f"{self._path}.new"
        try:
            self._copy(new)
        except (sqlite3.Error, OSError) as error:
            Path(new).unlink(missing_ok=True)
            if not is_read:
                raise
            self._findings.suspect(f"it is damaged ({damage}), and cannot be rebuilt: {error}")
            return
        self.writer.close()
        names = (f"{self._path}{_DAMAGED}{each}" for each in count(1))
        os.link(self._path, next(name for name in names if not os.path.exists(name)))
        os.rename(new, self._path)
        Disk().sync_directory(os.path.dirname(self._path))
        self._read()

    def _copy(self, new: str) -> None:
        """Write a durable copy of what can be read."""
        # the WAL would be applied to the copy
        self.writer.execute("PRAGMA writable_schema = ON")
        ((busy, _, _),) = self.writer.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        if busy:
            raise sqlite3.OperationalError("another program reads it")
        descriptor = os.open(new, os.O_CREAT | os.O_TRUNC | os.O_RDWR, 0o600)
        try:
            copy_readable(self.writer, new)
            Disk().sync(descriptor)
        finally:
            os.close(descriptor)

    def _abandon(self) -> None:
        if hasattr(self, "writer"):
            self.writer.close()
        with suppress(OSError):
            self._reserve.refill()
        self._reserve.close()

    def close(self) -> None:
        """Copy the WAL into the database, and close it. This waits for the disk."""
        # Closing copies it, too, and keeps it if that fails. But it does not know of pages that an
        # earlier checkpoint has lost.
        with suppress(sqlite3.Error, OSError):
            self.upkeep.sync()
        self._abandon()
