"""Copies what can be read of a database whose structures are damaged to a new one.

SQLite refuses each statement that meets a damaged page, so one such page could stop all streams. A
table is read from both ends up to the damage. Messages are also found through their index, which
knows the sequences of those that are lost.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from contextlib import closing
from typing import Any

from pubsub.jetstream.store.sqlite.errors import is_damage
from pubsub.jetstream.store.sqlite.rows import INSERT_MESSAGE, head_sum, number

__all__ = ["copy_readable", "find_damage"]

#: the columns by which the tables without a rowid are sorted
_KEYS = {
    "removals": ("stream", "first_seq"),
    "positions": ("stream", "consumer"),
    "deliveries": ("stream", "consumer", "seq"),
    "messages_1": ("stream", "seq"),
}


def find_damage(database: sqlite3.Connection) -> str:
    """Read the whole database; return what is wrong with its structures, ``""`` if nothing."""
    try:
        found = str(database.execute("PRAGMA integrity_check(1)").fetchall()[0][0])
    except sqlite3.Error as error:
        if not is_damage(error):
            raise
        return str(error)
    return "" if found == "ok" else found.splitlines()[-1]


def copy_readable(source: sqlite3.Connection, path: str) -> None:
    """Write a new database with the readable rows of another one. It is not synced.

    :raises sqlite3.Error: there is no space, or not even the list of the tables can be read.
    """
    # lets SQLite read a file that is shorter than its header says
    source.execute("PRAGMA writable_schema = ON")
    with closing(sqlite3.connect(path, isolation_level=None)) as target:
        target.executescript(
            "PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;"
            " PRAGMA secure_delete = ON; BEGIN"
        )
        for mark in ("application_id", "user_version"):
            target.execute(f"PRAGMA {mark} = {source.execute(f'PRAGMA {mark}').fetchall()[0][0]}")
        sql = "SELECT type, name, sql FROM sqlite_master WHERE sql NOT NULL AND name NOT LIKE ?"
        schema = source.execute(sql, ("sqlite%",)).fetchall()
        for _, _, definition in schema:
            target.execute(definition)
        for kind, table, _ in schema:
            if kind == "table":
                _Table(source, target, table).copy()
        target.execute("COMMIT")


class _Table:
    """The copy of one table."""

    def __init__(self, source: sqlite3.Connection, target: sqlite3.Connection, name: str) -> None:
        self._source = source
        self._target = target
        self._name = name
        self._columns = [row[1] for row in target.execute(f"PRAGMA table_info({name})")]
        self._has_sums = "head_sum" in self._columns

    def copy(self) -> None:
        order = _KEYS.get(self._name, ("rowid",))
        self._scan(self._columns, "NOT INDEXED", order, self._add)
        if self._has_sums:
            columns = ["stream", "seq", "rowid"]
            self._scan(columns, "INDEXED BY sequences", ("stream", "seq"), self._add_indexed)

    def _scan(
        self, columns: list[str], index: str, order: tuple[str, ...], add: Callable[..., object]
    ) -> None:
        """Call a function with the rows before the first damage, and with those after the last."""
        errors: list[sqlite3.Error] = []

        def visit(*row: object) -> bool:
            try:
                add(*row)
            except sqlite3.Error as error:
                errors.append(error)
                raise
            return False

        # A cursor reads ahead, and would drop the last row before the damage. Python refuses to
        # pass text that is not UTF-8 to a function, so such a row ends the scan like damage.
        self._source.create_function("visit", len(columns), visit)
        for direction in ("ASC", "DESC"):
            by = ", ".join(f"{column} {direction}" for column in order)
            sql = f"SELECT 1 FROM {self._name} {index} WHERE visit({', '.join(columns)})"
            try:
                self._source.execute(f"{sql} ORDER BY {by}").fetchall()
                return
            except sqlite3.Error as error:
                if errors or not (is_damage(error) or "user-defined" in str(error)):
                    raise (errors or [error])[0] from None

    def _add(self, *row: Any) -> bool:
        """Copy a row, unless it is a message whose place is uncertain; return whether it was."""
        if self._has_sums and not _has_head(row):
            return False
        marks = ", ".join("?" * len(row))
        self._target.execute(f"INSERT OR IGNORE INTO {self._name} VALUES ({marks})", row)
        return True

    def _add_indexed(self, stream: object, seq: object, rowid: object) -> None:
        """Copy a message that the index knows, or note that it is lost."""
        sql = "SELECT 1 FROM messages WHERE stream = ? AND seq = ?"
        if self._target.execute(sql, (stream, seq)).fetchall():
            return
        try:
            rows = self._source.execute("SELECT * FROM messages WHERE rowid = ?", (rowid,))
            row = rows.fetchone()
        except sqlite3.Error as error:
            if not is_damage(error):
                raise
            row = None
        # with an intact row of another message, it is the index that was damaged
        if row is None or not self._add(*row):
            self._target.execute(INSERT_MESSAGE, (stream, seq, *[None] * 6))


def _has_head(row: Any) -> bool:
    """Whether the first checksum of a message is right."""
    stream, seq, time, subject, head, _, headers, payload = row
    if type(headers) is not bytes or type(payload) is not bytes:
        return False
    sizes = len(headers), len(payload)
    return bool(head == head_sum(stream, number(seq), number(time), subject, *sizes))
