"""Converts a database of an earlier format.

Format 1 had no checksums. Format 3 has the tables of format 2, but its deliveries may be the marks
of keys, see ``consumers/key_progress.py``. Format 4 has them, too, but may have epochs and waiting
retries, like format 7 of the file store. Members of a cluster up to 0.6 wrote those in format 3.
Formats 2 and 3 only get the new number, with the first write, so they open on a full disk.

The database may be larger than the free space, so it is converted in place. The first transaction
converts all but the messages, and sets the version. The following ones each move some messages from
the table ``messages_1``, and the last one drops it. After a crash, the next start goes on there.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from functools import partial
from time import monotonic
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.store.sqlite.rows import (
    INSERT_MESSAGE,
    LEAST_WRITTEN,
    TABLES,
    message_row,
    replace,
)

if TYPE_CHECKING:
    from pubsub.jetstream.store.sqlite.upkeep import Upkeep

__all__ = ["is_migrated", "migrate"]

#: The bytes of the messages in one transaction, each with so many for its row.
_TOGETHER, _ROW = 2 * 1024 * 1024, 100
#: Seconds between two lines about the progress.
_REPORT = 5.0
_WITH_CHECKSUMS = 2

_log = Logger()


def _version(database: sqlite3.Connection) -> int:
    return int(database.execute("PRAGMA user_version").fetchall()[0][0])


def is_migrated(database: sqlite3.Connection) -> bool:
    """Whether the whole database has the current tables."""
    rest = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'messages_1'").fetchall()
    return _version(database) >= _WITH_CHECKSUMS and not rest


def migrate(
    database: sqlite3.Connection,
    path: str,
    upkeep: Upkeep,
    seconds: Callable[[], float] = monotonic,
) -> None:
    """Convert what is left to convert.

    :raises sqlite3.Error: the disk is full, or the database is damaged. Nothing is lost then.
    """
    if is_migrated(database):
        return
    _log.info("Converting {path} to format {version}", path=path, version=LEAST_WRITTEN)
    if _version(database) < _WITH_CHECKSUMS:
        upkeep.transact(partial(_convert_tables, database), 0)
    ((total,),) = database.execute("SELECT total(messages) FROM states").fetchall()
    ((done,),) = database.execute("SELECT count(*) FROM messages").fetchall()
    reported = seconds()
    while True:
        moved: list[int] = []
        upkeep.transact(partial(_move_messages, database, moved), 0)
        upkeep.checkpoint()
        if not moved:
            break
        done += sum(moved)
        if seconds() >= reported + _REPORT:
            reported = seconds()
            text = "Converting {path}: {done} of {total} messages"
            _log.info(text, path=path, done=done, total=int(total))
    _log.info("Converted {path}: {done} messages", path=path, done=done)


def _convert_tables(database: sqlite3.Connection) -> None:
    run = database.execute
    for table in ("streams", "messages", "consumers", "deliveries"):
        run(f"ALTER TABLE {table} RENAME TO {table}_1")
    for sql in TABLES:
        run(sql)
    for key, account, name, config, created, last, time in run("SELECT * FROM streams_1"):
        sql = "SELECT min(seq), count(*) FROM messages_1 WHERE stream = ?"
        ((first, count),) = run(sql, (key,)).fetchall()
        run(*replace("streams", key, account, name, config, created))
        run(*replace("states", key, account, name, first or last + 1, last, time, count))
    for key, name, config, *position in run("SELECT * FROM consumers_1"):
        pending = redelivered = 0
        sql = "SELECT seq, number, time, count FROM deliveries_1 WHERE stream = ? AND consumer = ?"
        for seq, number, time, count in run(sql, (key, name)):
            # the number was 0 for a message that is not pending
            again = count if count > 1 or not number else None
            run(*replace("deliveries", key, name, seq, number or None, time, again))
            pending += bool(number)
            redelivered += again is not None
        run(*replace("consumers", key, name, config))
        run(*replace("positions", key, name, *position, pending, redelivered))
    for table in ("streams", "consumers", "deliveries"):
        run(f"DROP TABLE {table}_1")
    run(f"PRAGMA user_version = {LEAST_WRITTEN}")


def _move_messages(database: sqlite3.Connection, moved: list[int]) -> None:
    """Move the first messages, and add their number to a list. Without any, drop their table."""
    rows, keys, size = [], [], 0
    found = database.execute("SELECT * FROM messages_1 ORDER BY stream, seq")
    for row in found:
        keys.append(row[:2])
        # a row with other types is damaged, and then counts as missing
        if [*map(type, row)] == [int, int, int, bytes, bytes, bytes]:
            rows.append(message_row(*row))
            size += sum(map(len, row[3:]))
        size += _ROW
        if size >= _TOGETHER:
            break
    found.close()
    if not keys:
        database.execute("DROP TABLE messages_1")
        return
    # first, so that the new rows use the pages of the old ones
    sql = "DELETE FROM messages_1 WHERE stream IS ? AND seq IS ?"
    if database.executemany(sql, keys).rowcount != len(keys):
        raise sqlite3.DatabaseError("the table of messages is malformed")
    database.executemany(INSERT_MESSAGE.replace("INSERT", "INSERT OR IGNORE"), rows)
    moved.append(len(keys))
