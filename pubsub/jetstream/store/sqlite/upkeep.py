"""Writes to a database, and keeps it in order: checkpoints, removals, free pages, the reserve.

A checkpoint copies the pages of the write-ahead log (WAL) into the database. SQLite's automatic
ones are switched off, because they hide their errors, and one of these loses data: a checkpoint
that a reader stops halfway does not sync the database. If the sync of the next one fails, Linux
forgets the pages of both, but SQLite repeats only those of the second.

Deleting rows writes as much as inserting them. So a large removal is committed as a range in the
table ``removals``, and its rows are deleted afterwards, in steps between the other transactions.

A full disk must not stop these steps. So a transaction that adds messages commits only if the
reserve covers, besides :data:`RESERVE`, what the database will grow by in the next checkpoint.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from pubsub.jetstream.store.sqlite.errors import is_full
from pubsub.jetstream.store.sqlite.reserve import RESERVE
from pubsub.jetstream.store.sqlite.rows import is_intact

if TYPE_CHECKING:
    from pubsub.jetstream.store.sqlite.reserve import ReserveFile

__all__ = ["PAGE", "Upkeep"]

#: The usual bytes of a page, for estimates.
PAGE = 4096
#: The bytes of the WAL above which a checkpoint is due, as in SQLite: a thousand pages.
_LONG_LOG = PAGE * 1000
#: The number of free pages to keep in a busy database; at twice as many, the others are released.
_SPARE = 1000
#: The bytes that a step writes, about: some milliseconds. On a full disk, they are fewer.
_STEP, _SMALL_STEP = 1024 * 1024, RESERVE // 16
#: The bytes that a row counts in a step besides its text; a whole page if less than this is free.
_ROW, _LITTLE_SPACE = 256, 64 * 1024 * 1024
#: Milliseconds to wait for a program that writes, and for readers before the WAL is emptied. The
#: reads of the reactor end within microseconds.
_FOR_WRITERS, _FOR_READERS = 5000, 10

_RANGE = "FROM messages WHERE stream = ? AND seq BETWEEN ? AND ?"


class Upkeep:
    """The upkeep of one database. Its methods wait for the disk, and raise ``sqlite3.Error`` and
    ``OSError``.

    A new one begins with a checkpoint. The WAL may have a transaction whose sync failed before the
    last process ended: it can be read, but is not on disk, and later ones would be lost with it.

    :param database: the only connection that writes.
    :param path: the file of the database.
    :ivar has_work: whether :meth:`step` has something to do.
    :ivar is_untidy: whether :meth:`tidy` has something to do.
    :ivar is_short: whether the disk was full, and no messages were added since.
    :ivar is_erasing: whether the WAL may have text that was to be overwritten.
    """

    def __init__(self, database: sqlite3.Connection, path: str, reserve: ReserveFile) -> None:
        self._database = database
        self._path = path
        self._log = f"{path}-wal"
        self._reserve = reserve
        #: whether the database has pages that no sync has covered, and whether they may be lost
        self._unsynced = self._doubtful = False
        #: whether the WAL is to be emptied: the last process may have ended while it was erasing
        self._empties = True
        #: the number of free pages to keep while the others are released, otherwise ``None``
        self._spare: int | None = None
        self.has_work = self.is_untidy = self.is_short = self.is_erasing = False
        self._page = self._ask("page_size")
        database.execute("PRAGMA wal_autocheckpoint = 0").fetchall()
        # The file gets this size when it is used from its beginning again. So it is larger only if
        # the WAL is long.
        database.execute(f"PRAGMA journal_size_limit = {_LONG_LOG}").fetchall()
        try:
            self.checkpoint(empty=True)
        except sqlite3.Error as error:
            if not is_full(error):
                raise
            self.is_short = True
        reserve.refill()
        self.is_short |= reserve.free_bytes() < _SMALL_STEP

    def _ask(self, pragma: str) -> int:
        ((value,),) = self._database.execute(f"PRAGMA {pragma}").fetchall()
        return int(value)

    # transactions

    def transact(self, act: Callable[[], object], keep: int) -> None:
        """Call a function in a transaction.

        :param keep: the bytes of the reserve that have to be left; 0 if it frees space.
        """
        database = self._database
        database.execute("BEGIN IMMEDIATE")
        try:
            act()
            if keep:
                growth = self._ask("page_count") * self._page - os.stat(self._path).st_size
                self._reserve.hold(keep + max(growth, 0))
            database.execute("COMMIT")
        except BaseException:
            database.rollback()
            raise
        self.is_short = self.is_short and keep < RESERVE

    def transact_with_reserve(self, act: Callable[[], object], keep: int, erase: bool) -> None:
        """The same after the disk was full, with the space of the WAL and of the reserve."""
        self._reserve.release()
        try:
            self.checkpoint(empty=True)
            if not keep and not erase:
                # overwriting a page that becomes free takes a page of the WAL
                self._database.execute("PRAGMA secure_delete = FAST").fetchall()
            self.transact(act, keep)
        finally:
            self._database.execute("PRAGMA secure_delete = ON").fetchall()
            # free pages may have text now, which erasing would not find
            self.is_short, self._spare = True, 0

    def is_full(self, error: BaseException) -> bool:
        """Whether an error is due to a full disk. SQLite reports some as errors of I/O."""
        if isinstance(error, sqlite3.OperationalError) and "I/O" in str(error):
            return self._reserve.free_bytes() < _SMALL_STEP
        return is_full(error)

    def room(self) -> int:
        """The free bytes besides the reserve. This does not wait for the disk."""
        return self._reserve.size + self._reserve.free_bytes() - RESERVE

    def after_transaction(self, erase: bool = False, removes: bool = True) -> None:
        """Do what is due at once, and find out what is left.

        :param erase: whether the transaction has deleted text that must not stay in the files.
        :param removes: whether it has removed messages.
        """
        self._empties |= erase
        self.is_erasing |= erase
        self.is_untidy = True
        try:
            if erase or self.is_short:
                self.checkpoint(empty=True)
            elif self._doubtful or os.stat(self._log).st_size > _LONG_LOG:
                self._checkpoint_with_reserve()
        finally:
            if self.is_short:
                self._reserve.refill()
        if not (removes or self.is_short):
            return
        free = self._ask("freelist_count")
        if self.is_short or (self._spare is None and free > 2 * _SPARE):
            self._spare = 0 if self.is_short else _SPARE
        if self._spare is not None and free <= self._spare:
            self._spare = None
        removals = self._database.execute("SELECT 1 FROM removals LIMIT 1").fetchall()
        self.has_work = self._spare is not None or bool(removals)

    # work between transactions

    def step(self, added: int = 0) -> None:
        """Release some free pages, or delete some rows of removed messages.

        :param added: the bytes that were stored since the last step. Removing has to keep up.
        """
        self.has_work = False
        free = self._reserve.free_bytes()
        size = max(min(max(_STEP, 2 * added), free // 8), _SMALL_STEP)
        if self._spare is None:
            act = partial(self._sweep, size, _ROW if free > _LITTLE_SPACE else PAGE)
        else:
            pages = min(size // PAGE, self._ask("freelist_count") - self._spare)
            act = partial(self._release_pages, pages)
        try:
            self.transact(act, 0)
        except sqlite3.Error as error:
            if not self.is_full(error):
                raise
            try:
                self.transact_with_reserve(act, 0, False)
            except sqlite3.Error:
                self._reserve.refill()
                raise
        self.after_transaction()

    def _release_pages(self, count: int) -> None:
        # The statement has no columns, so Python stops it after its first page.
        for _ in range(count):
            self._database.execute("PRAGMA incremental_vacuum(1)").close()

    def _sweep(self, size: int, row: int) -> None:
        """Delete rows of removed messages.

        :param size: their bytes; ``row``: what each counts besides its text.
        """
        database = self._database
        sizes = f"SELECT seq, ifnull(length(headers) + length(payload), 0) {_RANGE} ORDER BY seq"
        for removal in database.execute(
            "SELECT * FROM removals LIMIT ?", (size // row,)
        ).fetchall():
            stream, first, last, _ = removal
            # a damaged range could cover other messages
            if is_intact(removal):
                found = database.execute(sizes, (stream, first, last))
                for seq, text in found:
                    size -= row + text
                    if size <= 0:
                        last = seq
                        break
                found.close()
                database.execute(f"DELETE {_RANGE}", (stream, first, last))
                if size <= 0:
                    return
            sql = "DELETE FROM removals WHERE stream IS ? AND first_seq IS ?"
            if not database.execute(sql, (stream, first)).rowcount:
                raise sqlite3.DatabaseError("the table of removals is malformed")

    def tidy(self, idle: bool) -> None:
        """Repeat what has failed, or what a reader has prevented.

        :param idle: nothing is written at present, so all unused space is given back.
        """
        self._spare = 0 if idle else self._spare
        self.after_transaction()
        if self._empties or (idle and not self.has_work):
            self.checkpoint(empty=True)
        if idle and not self.has_work and not self._empties:
            self._reserve.refill()
            self.is_untidy = False

    # checkpoints

    def _checkpoint_with_reserve(self) -> None:
        try:
            self.checkpoint()
        except sqlite3.Error as error:
            if not is_full(error):
                raise
            self.is_short = True
            self.checkpoint(empty=True)

    def checkpoint(self, empty: bool = False) -> None:
        """Sync the WAL, and copy it into the database as far as readers allow.

        :param empty: also truncate it, unless a reader needs it. SQLite overwrites deleted text in
            its page, but the WAL has older copies of the page.
        """
        if self._doubtful:
            # writes all pages again
            self._database.execute("VACUUM")
            self._doubtful = self._unsynced = False
        if self.is_short:
            self._reserve.release()
        try:
            busy, pages, copied = self._truncate() if empty else self._copy("PASSIVE")
        except sqlite3.Error as error:
            # a full disk refuses writes, but forgets none
            self._doubtful = self._unsynced and not is_full(error)
            raise
        self._unsynced = bool(busy) or copied < pages
        if empty and not busy:
            self._empties = self.is_erasing = False

    def _truncate(self) -> tuple[int, int, int]:
        self._ask(f"busy_timeout = {_FOR_READERS}")
        try:
            return self._copy("TRUNCATE")
        finally:
            self._ask(f"busy_timeout = {_FOR_WRITERS}")

    def _copy(self, mode: str) -> tuple[int, int, int]:
        """Return whether a reader was in the way, the pages of the WAL, and those copied."""
        ((busy, pages, copied),) = self._database.execute(
            f"PRAGMA wal_checkpoint({mode})"
        ).fetchall()
        return busy, pages, copied

    def sync(self) -> None:
        """Make all transactions durable."""
        try:
            self._checkpoint_with_reserve()
        finally:
            if self.is_short:
                self._reserve.refill()
