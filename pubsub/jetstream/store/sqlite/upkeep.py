"""The work on a database after its transactions: checkpoints, and releasing free pages.

A checkpoint copies the pages of the write-ahead log (WAL) into the database. SQLite's automatic
ones are switched off, because they hide their errors, and one of these loses data: a checkpoint
that a reader stops halfway does not sync the database. If the sync of the next one fails, Linux
forgets the pages of both, but SQLite repeats only those of the second.
"""

from __future__ import annotations

import os
import sqlite3

__all__ = ["Upkeep"]

#: The bytes of the WAL above which a checkpoint is due, as in SQLite: a thousand pages.
_LONG_LOG = 4096 * 1000
#: The number of free pages to keep in the database; at twice as many, the others are released.
_SPARE = 1000


class Upkeep:
    """The upkeep of one database. Its methods wait for the disk, and raise ``sqlite3.Error``.

    A new one begins with a checkpoint. The WAL may have a transaction whose sync failed before the
    last process ended: it can be read, but is not on disk, and later ones would be lost with it.

    :param database: the only connection that writes.
    :param path: the file of the database.
    """

    def __init__(self, database: sqlite3.Connection, path: str) -> None:
        self._database = database
        self._log = f"{path}-wal"
        #: whether the database has pages that no sync has covered, and whether they may be lost
        self._unsynced = self._doubtful = False
        #: whether the WAL may have text that was to be overwritten
        self._erase = False
        database.execute("PRAGMA wal_autocheckpoint = 0").fetchall()
        # The file gets this size when it is used from its beginning again. So it is larger only if
        # the WAL is long.
        database.execute(f"PRAGMA journal_size_limit = {_LONG_LOG}").fetchall()
        self.checkpoint()

    def after_transaction(self, erase: bool) -> None:
        """Do what is due.

        :param erase: whether the transaction has deleted text that must not stay in the files.
        """
        self._erase |= erase
        ((free,),) = self._database.execute("PRAGMA freelist_count").fetchall()
        if free > 2 * _SPARE:
            # execute() would release only one page
            self._database.executescript(f"PRAGMA incremental_vacuum({free - _SPARE})")
        if self._erase or self._doubtful or os.stat(self._log).st_size > _LONG_LOG:
            self.checkpoint()

    def checkpoint(self) -> None:
        """Sync the WAL, and copy it into the database as far as readers allow."""
        if self._doubtful:
            # writes all pages again
            self._database.execute("VACUUM")
            self._doubtful = self._unsynced = False
        # SQLite overwrites deleted text in its page. The WAL contains older copies of the page, so
        # it is truncated. Reads by the reactor can delay that, but only for microseconds.
        mode = "TRUNCATE" if self._erase else "PASSIVE"
        try:
            ((busy, pages, copied),) = self._database.execute(
                f"PRAGMA wal_checkpoint({mode})"
            ).fetchall()
        except sqlite3.Error as error:
            # a full disk refuses writes, but forgets none
            self._doubtful = self._unsynced and "full" not in str(error)
            raise
        self._unsynced, self._erase = bool(busy) or copied < pages, False
