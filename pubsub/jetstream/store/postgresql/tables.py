"""The tables in the database, and all statements that use them.

``pubsub_writer`` has one row, which fences the others: it names the server that may write, with an
*epoch* that increases whenever another server takes over. Each transaction of the active server
updates this row, and fails if the epoch is not its own any more. While any session keeps an old
snapshot, the table keeps all versions of the row. So its primary key is the column that each commit
increases, by which statements find the latest version without reading the others.

``pubsub_blocks`` contains what was written to the files, each block with many messages. Its rows
are numbered in the order of the writes, so that a waiting server can copy the latest ones.
``pubsub_files`` has the names of the files.

After a failover to an asynchronous replica, the database lacks its last transactions, and uses
their numbers again. So an epoch consists of the number of the *turn* and 32 random bits, and
``pubsub_epochs`` has the last block of each earlier epoch. Within an epoch, a number of a block is
never used twice: so both together identify the contents of all files.

Format 1 has neither that table nor the random bits. Format 3 has the tables of format 2, and files
of format 5: so a waiting server reports at once that it could not open them. In format 4, the files
may have the contents of format 7 whatever their marker says, as no cluster level holds these back.
The server that takes over changes the format.
"""

from __future__ import annotations

import secrets
from collections.abc import Generator, Sequence
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

from psycopg import IntegrityError
from psycopg.errors import LockNotAvailable

from pubsub.jetstream.store.postgresql.changes import FileBlock, FileChanges, FileName
from pubsub.jetstream.store.postgresql.schemas import Unusable, lock_definitions
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from psycopg import Connection, Cursor

    from pubsub.jetstream.store.postgresql.small_blocks import BlockRun

__all__ = [
    "CHANNEL",
    "FORMAT",
    "LATEST",
    "Rewound",
    "Superseded",
    "WriterRow",
    "check_format",
    "claim",
    "create_tables",
    "file_names",
    "has_change",
    "hold_session",
    "is_unique",
    "make_wish",
    "new_blocks",
    "read_writer",
    "release",
    "show_life",
    "show_opening",
    "storable",
    "turn_of",
    "wait_for_release",
    "write",
]

#: waiting servers are notified on it when the active one stops, and when another one has opened the
#: streams. All schemas of a database share it, so the payload is the number of ``pubsub_writer``.
CHANNEL = "pubsub_streams"
FORMAT = 4
#: The number of random bits in an epoch.
_RANDOM = 32
#: The number of turns after which a waiting server that has not looked copies everything again.
_TURNS = 1000

# Blocks are not compressed: that would take the database longer than everything else.
_TABLES = """
CREATE TABLE pubsub_files (id bigint PRIMARY KEY, path text NOT NULL, directory boolean NOT NULL);
CREATE TABLE pubsub_blocks (
    change bigint PRIMARY KEY, file bigint NOT NULL, position bigint NOT NULL, data bytea
);
ALTER TABLE pubsub_blocks ALTER data SET STORAGE EXTERNAL;
CREATE INDEX pubsub_blocks_file ON pubsub_blocks (file);
CREATE TABLE pubsub_writer (
    format integer NOT NULL, epoch bigint NOT NULL, server text NOT NULL, change bigint PRIMARY KEY,
    renamed bigint NOT NULL, life bigint NOT NULL, wish text NOT NULL
);
"""
_EPOCHS = "CREATE TABLE pubsub_epochs (epoch bigint PRIMARY KEY, change bigint NOT NULL)"
_FIRST_WRITER = "INSERT INTO pubsub_writer VALUES (%s, 0, '', 0, 0, 0, '')"
#: Selects the row of ``pubsub_writer`` by its key, even if a concurrent commit increases that.
LATEST = "change >= (SELECT max(change) FROM pubsub_writer)"

# The session of the active server holds this lock (see claim). It is a shared one, so that a former
# session of the server, which the database may not have ended yet, is not in the way.
_KEY = "'pubsub_writer'::regclass::oid::int, (epoch & 2147483647)::int"
_LOCK = f"SELECT pg_advisory_lock_shared({_KEY}) FROM (SELECT %s::bigint AS epoch) given"
_UNLOCK = f"SELECT pg_advisory_unlock_shared({_KEY}) FROM (SELECT %s::bigint AS epoch) given"
# The last column: whether that session has ended.
_WRITER = f"""
SELECT format, epoch, server, change, renamed, life, wish,
    CASE WHEN pg_try_advisory_lock({_KEY}) THEN pg_advisory_unlock({_KEY}) ELSE false END
FROM pubsub_writer WHERE {LATEST}
"""

# Columns that may not be null get null if another server has taken over. So the transaction fails,
# although all its statements are sent at once.
_FENCE = """
WITH fenced AS (
    UPDATE pubsub_writer SET change = %(last)s::bigint,
        renamed = CASE WHEN %(renames)s THEN %(last)s::bigint ELSE renamed END
    WHERE epoch = %(epoch)s AND change = %(before)s RETURNING change
)
INSERT INTO pubsub_epochs SELECT NULL, NULL WHERE NOT EXISTS (SELECT FROM fenced)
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
_CLAIM = """
WITH claimed AS (
    UPDATE pubsub_writer
    SET format = %(format)s, epoch = %(new)s, server = %(server)s, life = 0, wish = ''
    WHERE epoch = %(epoch)s AND change = %(change)s AND life = %(life)s RETURNING change
), forgotten AS (DELETE FROM pubsub_epochs WHERE epoch < %(oldest)s)
INSERT INTO pubsub_epochs SELECT %(epoch)s, change FROM claimed
"""
_LIFE = """
UPDATE pubsub_writer SET life = greatest(life, 0) + 1 WHERE epoch = %s AND change >= %s
RETURNING wish, life
"""
_OPENING = f"""
UPDATE pubsub_writer SET life = life + CASE WHEN life > 0 THEN 1 ELSE -1 END
WHERE epoch = %s AND {LATEST}
"""


class Superseded(Exception):
    """Another server has taken over."""

    reason = "another server has taken over"


class Rewound(Superseded):
    """The database lacks changes that it had committed."""

    reason = (
        "the database has lost its last transactions, as after a failover to an asynchronous "
        "replica or a restore; acknowledged messages may be missing"
    )


class WriterRow(NamedTuple):
    """The state of the row in ``pubsub_writer``."""

    epoch: int
    #: the server that may write; ``""`` if it has stopped
    server: str
    #: the number of the last block
    change: int
    #: the same at the last change of a name
    renamed: int
    #: changes while the server lives, even if it writes nothing; positive once it has the streams
    life: int
    #: another server that should have the streams; ``""`` if there is none
    wish: str
    #: whether the session of the server has ended
    ended: bool


def storable(server: str) -> str:
    """Return the name of a server as any database can store it."""
    return quote(server, safe=" !#$&'()*+,/:;=?@[]", errors="backslashreplace")


def is_unique(epoch: int) -> bool:
    """Whether an epoch has random bits, so that it is not used again after a failover."""
    return epoch >> _RANDOM > 0


def turn_of(epoch: int) -> int:
    """Return how many times a server has taken over."""
    return epoch >> _RANDOM or epoch


def _exists(connection: Connection[Any], table: str) -> bool:
    return connection.execute("SELECT to_regclass(%s)", (table,)).fetchall() != [(None,)]


def create_tables(connection: Connection[Any]) -> None:
    """Create the tables if they do not exist.

    :raises Unusable: a newer version of this server has created them.
    """
    with connection.transaction():
        # two servers may start at the same time
        lock_definitions(connection)
        if not _exists(connection, "pubsub_writer"):
            connection.execute(_TABLES + _EPOCHS)
            connection.execute(_FIRST_WRITER, (FORMAT,))
    # a newer format may have other columns
    check_format(connection.execute("SELECT format FROM pubsub_writer").fetchall())


def check_format(rows: Sequence[Sequence[Any]], newest: int = FORMAT) -> int:
    """Return the format, which is the first column of the only row of a table.

    :raises Unusable: it is a newer one.
    :raises StoreFailed: the table is damaged.
    """
    if len(rows) != 1:
        raise StoreFailed(f"a table in the database has {len(rows)} rows instead of one")
    written: int = rows[0][0]
    if written > newest:
        raise Unusable(
            f"the tables in the database have format {written}: they were written by a newer "
            "version of pubsub"
        )
    return written


def read_writer(connection: Connection[Any]) -> WriterRow:
    """Return the state of the active server.

    :raises Unusable: the tables have a newer format.
    """
    found = connection.execute(_WRITER).fetchall()
    check_format(found)
    return WriterRow(*found[0][1:])


def has_change(connection: Connection[Any], row: WriterRow, epoch: int, change: int) -> bool:
    """Whether the database contains all that was written up to a block of an epoch.

    :param row: its present state.
    """
    if row.epoch == epoch or not is_unique(row.epoch):
        return row.epoch >= epoch and row.change >= change
    sql = "SELECT FROM pubsub_epochs WHERE epoch = %s AND change >= %s"
    return bool(connection.execute(sql, (epoch, change)).rowcount)


def _superseded(connection: Connection[Any], epoch: int, change: int) -> Superseded:
    """Return why the fence has stopped a server that has written up to this block."""
    is_whole = has_change(connection, read_writer(connection), epoch, change)
    return Superseded() if is_whole else Rewound()


def claim(connection: Connection[Any], seen: WriterRow, server: str) -> int:
    """Take over, unless the active server has changed anything since the row was read; return the
    new epoch, or 0."""
    if not is_unique(seen.epoch):
        with connection.transaction():
            lock_definitions(connection)
            if not _exists(connection, "pubsub_epochs"):
                connection.execute(_EPOCHS)
    turn = turn_of(seen.epoch) + 1
    epoch = turn << _RANDOM | secrets.randbits(_RANDOM)
    values = {"format": FORMAT, "new": epoch, "oldest": (turn - _TURNS) << _RANDOM}
    if not connection.execute(_CLAIM, {**seen._asdict(), "server": server, **values}).rowcount:
        return 0
    # notifications would collect in memory, as nothing reads them
    connection.execute(f"UNLISTEN {CHANNEL}")
    hold_session(connection, epoch)
    return epoch


def hold_session(connection: Connection[Any], epoch: int) -> None:
    """Let the waiting servers notice the end of this connection."""
    connection.execute(_LOCK, (epoch,))


def show_life(connection: Connection[Any], epoch: int, last: int = 0) -> str:
    """Show the waiting servers that the active one lives; return the name of the server that should
    have the streams instead, or ``""``.

    :param last: the number of a block that was committed.
    :raises Superseded: another server has taken over, or the database lacks that block.
    """
    found = connection.execute(_LIFE, (epoch, last)).fetchall()
    if not found:
        raise _superseded(connection, epoch, last)
    wish: str = found[0][0]
    if found[0][1] == 1:
        # the others do not refuse requests any more
        _notify(connection)
    return wish


def show_opening(connection: Connection[Any], epoch: int) -> bool:
    """Show that the active server lives, without saying that it has opened the streams; return
    whether it is still the active one."""
    return bool(connection.execute(_OPENING, (epoch,)).rowcount)


def _notify(connection: Connection[Any]) -> None:
    """Let the waiting servers look at once, which they also do by themselves.

    This is a transaction of its own: until its end, it holds a lock that all databases share.
    """
    with suppress(LockNotAvailable):
        connection.execute(f"SELECT pg_notify('{CHANNEL}', 'pubsub_writer'::regclass::oid::text)")


def make_wish(connection: Connection[Any], epoch: int, server: str) -> None:
    """Let the active server release the streams for this one, unless another one was faster."""
    sql = f"UPDATE pubsub_writer SET wish = %s WHERE epoch = %s AND wish = '' AND {LATEST}"
    connection.execute(sql, (server, epoch))


def release(connection: Connection[Any], epoch: int) -> None:
    """Let another server take over at once."""
    connection.execute(
        f"UPDATE pubsub_writer SET server = '' WHERE epoch = %s AND {LATEST}", (epoch,)
    )
    connection.execute(_UNLOCK, (epoch,))
    _notify(connection)


def wait_for_release(connection: Connection[Any], seconds: float) -> None:
    """Return when another server has become active or has stopped, or after a time."""
    listening = connection.execute(
        f"SELECT 'pubsub_writer'::regclass::oid::text; LISTEN {CHANNEL}", prepare=False
    )
    # servers that write format 1 send no payload
    own = {"", listening.fetchall()[0][0]}
    with closing(connection.notifies(timeout=seconds)) as notifications:
        any(each.payload in own for each in notifications)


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
    :raises Superseded: another server has taken over, or the database lacks earlier blocks; nothing
        was written.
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
        # An earlier attempt may have committed without an answer. That it is visible does not mean
        # that the standbys have it, but they do when a later commit has waited for them.
        confirm = "UPDATE pubsub_writer SET change = change WHERE epoch = %s AND change = %s"
        if not connection.execute(confirm, (epoch, last)).rowcount:
            raise _superseded(connection, epoch, before) from None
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


def new_blocks(connection: Connection[Any], after: int) -> Generator[tuple[int, FileBlock]]:
    """Return the blocks after the one with the number ``after``, with their numbers."""
    sql = "SELECT * FROM pubsub_blocks WHERE change > %s ORDER BY change"
    with connection.cursor(binary=True) as cursor:
        for number, file, position, data in cursor.stream(sql, (after,)):
            yield number, FileBlock(file, position, data)


def file_names(connection: Connection[Any]) -> dict[int, FileName]:
    """Return the names of all files, directories first."""
    rows = connection.execute("SELECT * FROM pubsub_files ORDER BY NOT directory, path").fetchall()
    return {file: FileName(path, directory) for file, path, directory in rows}
