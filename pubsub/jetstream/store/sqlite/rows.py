"""The tables of the database, and the checksums of their rows.

SQLite has no checksums, so each row has its own. A message has two: ``head_sum`` covers what the
index in memory contains, and is compared at each start; ``text_sum`` continues it over headers and
payload. A row whose ``head_sum`` is NULL stands for a message that is known to be lost.

A missing row shows as a wrong count: ``states`` counts the messages of a stream, and ``positions``
the deliveries of a consumer. These two also repeat the names, so that a stream or a consumer whose
own row is damaged can be named.

Tables with large values have a rowid and an index: without a rowid, SQLite reads a whole row to
compare its key, which would slow down the neighbours of large messages.

SQLite's integers have a sign. A number from 2^63 on is a big-endian BLOB, which sorts after them.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any, TypeAlias
from zlib import crc32

__all__ = [
    "APPLICATION",
    "END",
    "INSERT_MANY",
    "INSERT_MESSAGE",
    "LEAST_WRITTEN",
    "MANY",
    "MARK_LOST",
    "TABLES",
    "VERSION",
    "Row",
    "Statement",
    "head_sum",
    "is_intact",
    "message_row",
    "number",
    "pending_row",
    "replace",
    "stored",
    "text_sum",
]

#: "nats" in ``PRAGMA application_id``, and the version of the tables in ``user_version``.
APPLICATION = 0x6E617473
VERSION = 4
#: What a database gets until ``SqliteStore.upgrade``: the format of the previous minor release.
LEAST_WRITTEN = 4

TABLES = (
    """CREATE TABLE streams (
    id INTEGER PRIMARY KEY, account TEXT, name TEXT, config BLOB, created INTEGER, checksum INTEGER
)""",
    """CREATE TABLE states (
    stream INTEGER PRIMARY KEY, account TEXT, name TEXT,
    first_seq INTEGER, last_seq INTEGER, last_time INTEGER, messages INTEGER, checksum INTEGER
)""",
    """CREATE TABLE messages (
    stream INTEGER, seq INTEGER, time INTEGER, subject BLOB, head_sum INTEGER, text_sum INTEGER,
    headers BLOB, payload BLOB
)""",
    "CREATE UNIQUE INDEX sequences ON messages (stream, seq)",
    # ranges of messages that are removed, but whose rows may still exist
    """CREATE TABLE removals (
    stream INTEGER, first_seq INTEGER, last_seq INTEGER, checksum INTEGER,
    PRIMARY KEY (stream, first_seq)
) WITHOUT ROWID""",
    """CREATE TABLE consumers (
    stream INTEGER, name TEXT, config BLOB, checksum INTEGER, UNIQUE (stream, name)
)""",
    """CREATE TABLE positions (
    stream INTEGER, consumer TEXT,
    delivered INTEGER, delivered_seq INTEGER, floor INTEGER, floor_seq INTEGER,
    pending INTEGER, redelivered INTEGER, checksum INTEGER,
    PRIMARY KEY (stream, consumer)
) WITHOUT ROWID""",
    """CREATE TABLE deliveries (
    stream INTEGER, consumer TEXT, seq INTEGER, number INTEGER, time INTEGER, count INTEGER,
    checksum INTEGER,
    PRIMARY KEY (stream, consumer, seq)
) WITHOUT ROWID""",
)

Row: TypeAlias = tuple[Any, ...]
#: SQL, and the values for its placeholders
Statement: TypeAlias = tuple[str, Sequence[object]]

INSERT_MESSAGE = "INSERT INTO messages VALUES (?, ?, ?, ?, ?, ?, ?, ?)"
#: Messages in one statement, which saves calls into SQLite. With ``OR FAIL``, SQLite needs no
#: journal to undo the statement; the whole transaction is undone anyway.
MANY = 32
INSERT_MANY = "INSERT OR FAIL INTO messages VALUES " + ",".join(["(?,?,?,?,?,?,?,?)"] * MANY)
#: keeps the bytes of the message, if it has a row
MARK_LOST = (
    "INSERT INTO messages (stream, seq) VALUES (?, ?)"
    " ON CONFLICT (stream, seq) DO UPDATE SET head_sum = NULL"
)

_PENDING = "REPLACE INTO deliveries VALUES (?, ?, ?, ?, ?, NULL, ?)"
#: what ``head_sum`` covers
_HEAD = b"%d %d %d %d %d %b"
_SIGN = 2**63
#: one more than 64 bits need, since the end of a range may be 2^64
_BYTES = 9
#: after all sequences
END = 2 ** (8 * _BYTES) - 1


def stored(value: int) -> int | bytes:
    """A number as the database contains it."""
    return value if value < _SIGN else value.to_bytes(_BYTES, "big")


def number(value: Any) -> int:
    """The reverse of :func:`stored`; 0 for what only damage can cause."""
    if type(value) is int:
        return value
    return int.from_bytes(value[:_BYTES], "big") if type(value) is bytes else 0


def _checksum(values: tuple[object, ...]) -> int:
    return crc32(b"%a" % (values,))


def replace(table: str, *values: int | str | bytes | None) -> Statement:
    """The statement that writes a row with its checksum, in any table but ``messages``."""
    row = tuple([stored(each) if type(each) is int and each >= _SIGN else each for each in values])
    return _replacing(table, len(row)), (*row, _checksum(row))


@cache
def _replacing(table: str, columns: int) -> str:
    return f"REPLACE INTO {table} VALUES (?{', ?' * columns})"


def is_intact(row: tuple[object, ...]) -> bool:
    """Whether a row is as :func:`replace` has written it."""
    return row[-1] == _checksum(row[:-1])


def head_sum(stream: int, seq: int, time: int, subject: bytes, headers: int, payload: int) -> int:
    """The first checksum of a message; -1 if a value has a wrong type.

    :param headers: their size, as ``payload``.
    """
    try:
        return crc32(_HEAD % (stream, seq, time, headers, payload, subject))
    except TypeError, ValueError, OverflowError:
        return -1


def text_sum(head: int, headers: bytes, payload: bytes) -> int:
    """The second checksum of a message; -1 if a value has a wrong type."""
    try:
        return crc32(payload, crc32(headers, head))
    except TypeError:
        return -1


def message_row(
    stream: int, seq: int, time: int, subject: bytes, headers: bytes, payload: bytes
) -> Row:
    """The values for :data:`INSERT_MESSAGE`."""
    head = crc32(_HEAD % (stream, seq, time, len(headers), len(payload), subject))
    text = crc32(payload, crc32(headers, head))
    numbers = (seq, time) if seq | time < _SIGN else (stored(seq), stored(time))
    # For each ``bytes`` and ``None``, Python's sqlite3 looks for an adapter, which takes longer
    # than a copy of a small message.
    return stream, *numbers, bytearray(subject), head, text, bytearray(headers), bytearray(payload)


def pending_row(stream: int, consumer: str, seq: int, delivery: int, time: int) -> Statement:
    """The same as :func:`replace` for a message that was delivered once, but faster."""
    row = stream, consumer, seq, delivery, time, None
    if seq | delivery | time >= _SIGN:
        return replace("deliveries", *row)
    return _PENDING, (stream, consumer, seq, delivery, time, crc32(b"%a" % (row,)))
