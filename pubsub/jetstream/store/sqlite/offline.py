"""Examines and repairs a database while no server uses it."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.store.sqlite.consumer import progress_rows
from pubsub.jetstream.store.sqlite.errors import is_damage, store_failed
from pubsub.jetstream.store.sqlite.findings import DatabaseFindings
from pubsub.jetstream.store.sqlite.migration import is_migrated
from pubsub.jetstream.store.sqlite.opening import (
    DATABASE,
    OpenDatabase,
    check_format,
    connect,
    connect_unchanged,
    lock_database,
    report_originals,
)
from pubsub.jetstream.store.sqlite.reading import StreamReader
from pubsub.jetstream.store.sqlite.rebuild import copy_readable, find_damage
from pubsub.jetstream.store.sqlite.rows import is_intact, replace, stored
from pubsub.jetstream.store.sqlite.store import report_unopened
from pubsub.jetstream.store.sqlite.stream import SqliteStream
from pubsub.jetstream.store.sqlite.wal import check_log
from pubsub.store_interfaces import StoreFailed, StoreProblem
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from pubsub.jetstream.store.sqlite.reading import FoundStream
    from pubsub.store_interfaces import IStreamStore

__all__ = ["UnchangedDatabase", "has_database", "repair_database", "unchanged_database"]


class UnchangedDatabase(NamedTuple):
    """The streams with their accounts, which can only be read, and what is wrong."""

    streams: Sequence[tuple[str, IStreamStore]]
    problems: Sequence[StoreProblem]


def has_database(directory: Path) -> bool:
    """Whether a directory is that of a store with ``backend: sqlite``."""
    return any((directory / name).exists() for name in (DATABASE, f"{DATABASE}-lock"))


@contextmanager
def unchanged_database(
    directory: Path, *, thorough: bool, progress: Callable[[int], object] = lambda size: None
) -> Iterator[UnchangedDatabase]:
    """Read the streams of a database within a ``with`` block, without changing it.

    :param thorough: also check large messages, and the structures of SQLite.
    :param progress: called with the size of each message.
    :raises StoreFailed: it is in use, has another format, or cannot be read.
    """
    path = str(directory / DATABASE)
    findings = DatabaseFindings(path, changes=False)
    with ExitStack() as stack:
        stack.callback(os.close, lock_database(path))
        try:
            database = _readable(path, thorough, findings, stack)
            found, unopened = StreamReader(database, thorough, progress).read()
        except (sqlite3.Error, OSError, UnicodeError) as error:
            raise store_failed(f"read {path}", error) from error
        report_unopened(unopened, findings)
        report_originals(path, findings)
        streams = [(each.account, SqliteStream(each, database, None, findings)) for each in found]
        yield UnchangedDatabase(streams, [*findings.problems.values()])


def _readable(
    path: str, thorough: bool, findings: DatabaseFindings, stack: ExitStack
) -> sqlite3.Connection:
    """Connect to a database, or to a temporary copy if the server would rebuild it."""
    if check_log(f"{path}-wal", check_format(path), mend=False):
        text = "its write-ahead log is damaged; what follows the damage is not examined here"
        findings.report("log", StoreProblem(text))
    database = stack.enter_context(closing(connect_unchanged(path)))
    try:
        if not is_migrated(database):
            raise StoreFailed(f"{path} has an older format: start the server once to convert it")
        damage = find_damage(database) if thorough else ""
    except sqlite3.Error as error:
        if not is_damage(error):
            raise
        damage = str(error)
    if not damage:
        return database
    findings.report("structures", StoreProblem(f"it is damaged, and has to be rebuilt: {damage}"))
    copy = f"{stack.enter_context(TemporaryDirectory(prefix='pubsub-'))}/{DATABASE}"
    copy_readable(database, copy)
    return stack.enter_context(closing(connect(copy)))


def repair_database(directory: Path) -> Sequence[StoreProblem]:
    """Accept what is lost, so that the server stops reporting it; return these problems.

    Damaged messages and consumers are deleted. A stream whose configuration is damaged gets one
    without subjects and limits, and a consumer whose progress is damaged returns to its ack floor.

    :raises StoreFailed: the database is in use, or cannot be opened or written.
    """
    path = str(directory / DATABASE)
    findings = DatabaseFindings(path, changes=False)
    with ExitStack() as stack:
        stack.callback(os.close, lock := lock_database(path))
        opened = stack.enter_context(
            closing(OpenDatabase(path, lock, True, findings, examine=True))
        )
        # the originals stay
        findings.problems.clear()
        report_unopened(opened.unopened, findings)
        try:
            opened.upkeep.transact(partial(_repair, opened, findings), 0)
        except (sqlite3.Error, OSError) as error:
            raise store_failed(f"repair {path}", error) from error
    return [*findings.problems.values()]


def _repair(opened: OpenDatabase, findings: DatabaseFindings) -> None:
    database = opened.writer
    for row in database.execute("SELECT * FROM streams").fetchall():
        if not is_intact(row):
            database.execute("DELETE FROM streams WHERE id = ?", row[:1])
    for key, account, name, _ in opened.unopened:
        limits = ("max_consumers", "max_msgs", "max_bytes", "max_msgs_per_subject", "max_msg_size")
        config = {"name": name, "storage": "file", "num_replicas": 1, **dict.fromkeys(limits, -1)}
        sql, values = replace("streams", key, account, name, go_json(config), 0)
        database.execute(sql.replace("REPLACE", "INSERT OR IGNORE"), values)
    for found in StreamReader(database, thorough=True).read()[0]:
        if found.damage:
            if found.key not in findings.problems:
                SqliteStream(found, database, None, findings)
            _accept_losses(database, found)


def _accept_losses(database: sqlite3.Connection, found: FoundStream) -> None:
    key, index = found.key, found.index
    lost = [(key, stored(seq)) for seq in found.damage.lost]
    database.executemany("DELETE FROM messages WHERE stream = ? AND seq = ?", lost)
    state = index.first_seq, index.last_seq, found.last_time, index.messages
    database.execute(*replace("states", key, found.account, found.name, *state))
    for table in ("consumers", "positions", "deliveries"):
        database.execute(f"DELETE FROM {table} WHERE stream = ?", (key,))
    for name, (config, progress, damaged) in found.consumers.items():
        floor = progress.ack_floor
        kept = type(progress)(floor, floor) if damaged else progress
        database.execute(*replace("consumers", key, name, config))
        for statement in progress_rows((key, name), kept, {*kept.pending, *kept.redelivered}):
            database.execute(*statement)
