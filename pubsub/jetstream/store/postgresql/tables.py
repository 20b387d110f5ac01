"""The tables in the database, and all statements that use them.

``pubsub_writer`` has one row, which fences the others: it names the server that may write, with an
*epoch* that increases whenever another server takes over. Each transaction of the active server
updates this row, and fails if the epoch is not its own any more.

``pubsub_blocks`` contains what was written to the files, each block with many messages. Its rows
are numbered in the order of the writes, so that a waiting server can copy the latest ones.
``pubsub_files`` has the names of the files.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from psycopg import IntegrityError

from pubsub.jetstream.store.postgresql.changes import FileBlock, FileChanges, FileName
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from psycopg import Connection, Cursor

    from pubsub.jetstream.store.postgresql.small_blocks import BlockRun

__all__ = [
    "CHANNEL",
    "Superseded",
    "WriterRow",
    "claim",
    "create_tables",
    "file_names",
    "hold_session",
    "make_wish",
    "new_blocks",
    "read_writer",
    "release",
    "show_life",
    "wait_for_release",
    "write",
]

#: waiting servers are notified on it when the active one stops, and when another one has opened the
#: streams
CHANNEL = "pubsub_streams"
_FORMAT = 1

# Blocks are not compressed: that would take the database longer than everything else.
_TABLES = """
CREATE TABLE pubsub_files (id bigint PRIMARY KEY, path text NOT NULL, directory boolean NOT NULL);
CREATE TABLE pubsub_blocks (
    change bigint PRIMARY KEY, file bigint NOT NULL, position bigint NOT NULL, data bytea
);
ALTER TABLE pubsub_blocks ALTER data SET STORAGE EXTERNAL;
CREATE INDEX pubsub_blocks_file ON pubsub_blocks (file);
CREATE TABLE pubsub_writer (
    format integer NOT NULL, epoch bigint NOT NULL, server text NOT NULL, change bigint NOT NULL,
    renamed bigint NOT NULL, life bigint NOT NULL, wish text NOT NULL
);
"""
_FIRST_WRITER = "INSERT INTO pubsub_writer VALUES (%s, 0, '', 0, 0, 0, '')"

# The last column: whether the session of the active server has ended. While it exists, it has this
# lock (see claim).
_WRITER = """
SELECT format, epoch, server, change, renamed, life, wish, pg_try_advisory_xact_lock(
    'pubsub_writer'::regclass::oid::int, (epoch % 2147483648)::int)
FROM pubsub_writer
"""
_LOCK = "SELECT pg_advisory_lock('pubsub_writer'::regclass::oid::int, (%s %% 2147483648)::int)"

# A column that may not be null gets null if another server has taken over. So the transaction
# fails, although all its statements are sent at once.
_FENCE = """
UPDATE pubsub_writer SET
    change = CASE WHEN epoch = %(epoch)s AND change = %(before)s THEN %(last)s::bigint END,
    renamed = CASE WHEN %(renames)s THEN %(last)s::bigint ELSE renamed END
"""
_WRITE = "INSERT INTO pubsub_blocks VALUES (%s, %s, %s, %b)"
_NAME = """
INSERT INTO pubsub_files VALUES (%s, %s, %s) ON CONFLICT (id) DO UPDATE SET path = excluded.path
"""
# An erased message must not stay in older blocks.
_OVERWRITE = """
UPDATE pubsub_blocks SET data = overlay(
    data PLACING substr(%(data)b, greatest(position - %(start)s, 0)::int + 1,
        (least(position + length(data), %(end)s) - greatest(position, %(start)s))::int)
    FROM greatest(%(start)s - position, 0)::int + 1)
WHERE file = %(file)s AND change < %(first)s
    AND position < %(end)s AND position + length(data) > %(start)s
"""
# The number of a merged block is lower than those of all blocks that are written after it.
_MERGE = """
INSERT INTO pubsub_blocks
SELECT %(number)s, file, min(position), string_agg(data, '' ORDER BY change) FROM pubsub_blocks
WHERE file = %(file)s AND change BETWEEN %(first)s AND %(last)s GROUP BY file
"""
_MERGED = (
    "DELETE FROM pubsub_blocks WHERE file = %(file)s AND change BETWEEN %(first)s AND %(last)s"
)
# Sessions that may have stopped in the middle of a transaction, which locks the row.
_END_WRITERS = """
SELECT pg_terminate_backend(pid) FROM pg_locks
WHERE relation = 'pubsub_writer'::regclass AND mode IN ('RowExclusiveLock', 'RowShareLock')
    AND pid <> pg_backend_pid()
"""
_CLAIM = """
UPDATE pubsub_writer SET epoch = epoch + 1, server = %s, life = 0, wish = ''
WHERE epoch = %s AND change = %s AND life = %s RETURNING epoch
"""


class Superseded(Exception):
    """Another server has taken over."""


class WriterRow(NamedTuple):
    """The state of the row in ``pubsub_writer``."""

    epoch: int
    #: the server that may write; ``""`` if it has stopped
    server: str
    #: the number of the last block
    change: int
    #: the same at the last change of a name
    renamed: int
    #: changes while the server lives, even if it writes nothing; 0 until it has opened the streams
    life: int
    #: another server that should have the streams; ``""`` if there is none
    wish: str
    #: whether the session of the server has ended
    ended: bool


def create_tables(connection: Connection[Any]) -> None:
    """Create the tables if they do not exist.

    :raises StoreFailed: a newer version of this server has created them.
    """
    with connection.transaction():
        # two servers may start at the same time
        connection.execute("SELECT pg_advisory_xact_lock(hashtext('pubsub_writer'))")
        if connection.execute("SELECT to_regclass('pubsub_writer')").fetchall() == [(None,)]:
            connection.execute(_TABLES)
            connection.execute(_FIRST_WRITER, (_FORMAT,))
    read_writer(connection)


def read_writer(connection: Connection[Any]) -> WriterRow:
    """Return the state of the active server.

    :raises StoreFailed: the tables have a newer format.
    """
    ((written, *row),) = connection.execute(_WRITER).fetchall()
    if written != _FORMAT:
        raise StoreFailed("the tables were written by a newer version of pubsub")
    return WriterRow(*row)


def claim(connection: Connection[Any], seen: WriterRow, server: str) -> int:
    """Take over, unless the active server has changed anything since the row was read; return the
    new epoch, or 0."""
    if seen.server and not seen.ended:
        connection.execute(_END_WRITERS)
    found = connection.execute(_CLAIM, (server, seen.epoch, seen.change, seen.life)).fetchall()
    if not found:
        return 0
    epoch: int = found[0][0]
    hold_session(connection, epoch)
    return epoch


def hold_session(connection: Connection[Any], epoch: int) -> None:
    """Let the waiting servers notice the end of this connection."""
    connection.execute(_LOCK, (epoch,))


def show_life(connection: Connection[Any], epoch: int) -> str:
    """Show the waiting servers that the active one lives; return the name of the server that should
    have the streams instead, or ``""``.

    :raises Superseded: another server has taken over.
    """
    sql = "UPDATE pubsub_writer SET life = life + 1 WHERE epoch = %s RETURNING wish, life"
    found = connection.execute(sql, (epoch,)).fetchall()
    if not found:
        raise Superseded
    wish: str = found[0][0]
    if found[0][1] == 1:
        # the others do not refuse requests any more
        connection.execute(f"NOTIFY {CHANNEL}")
    return wish


def make_wish(connection: Connection[Any], epoch: int, server: str) -> None:
    """Let the active server release the streams for this one, unless another one was faster."""
    sql = "UPDATE pubsub_writer SET wish = %s WHERE epoch = %s AND wish = ''"
    connection.execute(sql, (server, epoch))


def release(connection: Connection[Any], epoch: int) -> None:
    """Let another server take over at once."""
    with connection.transaction():
        connection.execute("UPDATE pubsub_writer SET server = '' WHERE epoch = %s", (epoch,))
        connection.execute(f"NOTIFY {CHANNEL}")


def wait_for_release(connection: Connection[Any], seconds: float) -> None:
    """Return when another server has become active or has stopped, or after a time."""
    connection.execute(f"LISTEN {CHANNEL}")
    for _ in connection.notifies(timeout=seconds, stop_after=1):
        return


def write(
    connection: Connection[Any],
    epoch: int,
    before: int,
    changes: FileChanges,
    merge: Sequence[BlockRun] = (),
) -> int:
    """Write changes in one transaction, and return the number of the last block.

    :param before: the result of the previous call.
    :param merge: earlier blocks to replace by a single one for each run.
    :raises Superseded: another server has taken over; nothing was written.
    """
    first = before + len(merge) + 1
    blocks = [(first + at, *block) for at, block in enumerate(changes.blocks())]
    last = max(before + len(merge) + len(blocks), before + 1)
    fence = {"epoch": epoch, "before": before, "last": last, "renames": bool(changes.names)}
    try:
        with connection.pipeline(), connection.cursor() as cursor:
            cursor.execute("BEGIN")
            for number, run in enumerate(merge, before + 1):
                place = {"number": number, "file": run.file, "first": run.first, "last": run.last}
                cursor.execute(_MERGE, place)
                cursor.execute(_MERGED, place)
            _write_files(cursor, changes, blocks, first)
            # last, so that the row is locked for a short time only
            cursor.execute(_FENCE, fence)
            cursor.execute("COMMIT")
    except IntegrityError:
        # of the fence, or of the number of a block that the other server has written
        connection.rollback()
        row = read_writer(connection)
        if (row.epoch, row.change) == (epoch, last):
            # the connection broke after an earlier attempt had succeeded
            return last
        raise Superseded from None
    return last


def _write_files(
    cursor: Cursor[Any], changes: FileChanges, blocks: list[tuple[Any, ...]], first: int
) -> None:
    """Write names and blocks.

    :param first: the number of the first block.
    """
    names = [(file, *name) for file, name in changes.names.items() if name is not None]
    removed = [(file,) for file, name in changes.names.items() if name is None]
    for sql, rows in ((_NAME, names), (_WRITE, blocks)):
        if rows:
            cursor.executemany(sql, rows)
    for file, start, data in changes.overwrites:
        place = {"file": file, "start": start, "end": start + len(data or b""), "first": first}
        cursor.execute(_OVERWRITE, {"data": data, **place})
    if removed:
        cursor.executemany("DELETE FROM pubsub_blocks WHERE file = %s", removed)
        cursor.executemany("DELETE FROM pubsub_files WHERE id = %s", removed)


def new_blocks(connection: Connection[Any], after: int) -> Iterator[tuple[int, FileBlock]]:
    """Return the blocks after the one with the number ``after``, with their numbers."""
    sql = "SELECT * FROM pubsub_blocks WHERE change > %s ORDER BY change"
    with connection.cursor(binary=True) as cursor:
        for number, file, position, data in cursor.stream(sql, (after,)):
            yield number, FileBlock(file, position, data)


def file_names(connection: Connection[Any]) -> dict[int, FileName]:
    """Return the names of all files, directories first."""
    rows = connection.execute("SELECT * FROM pubsub_files ORDER BY NOT directory, path").fetchall()
    return {file: FileName(path, directory) for file, path, directory in rows}
