"""Adds the primary keys that the tables of earlier releases lack.

Logical replication refuses to update a table without one, and each commit would scan all dead
versions of the row. The formats stay the same: servers work with and without the keys.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import psycopg
from psycopg.errors import InvalidTableDefinition
from twisted.logger import Logger

if TYPE_CHECKING:
    from collections.abc import Callable

    from psycopg import Connection

__all__ = ["RETRY", "PrimaryKeys"]

#: Seconds between two attempts.
RETRY = 60.0
#: How long an attempt waits for readers of a table, such as a dump. Commits queue behind it.
_LOCK_TIMEOUT = "50ms"
_KEYS = {"pubsub_writer": "change", "pubsub_catalog": "version"}
_WITHOUT_KEY = """
SELECT name FROM unnest(%s::text[]) name WHERE to_regclass(name) IS NOT NULL
    AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = to_regclass(name) AND indisprimary)
"""
# One request, so that a server that is frozen in the meantime holds no lock.
_ADD = f"""
SELECT set_config('lock_timeout', '{_LOCK_TIMEOUT}', true); ALTER TABLE {{}} ADD PRIMARY KEY ({{}})
"""


class PrimaryKeys:
    """The keys of one shard's tables, and of the catalog.

    A server adds them only when it has the streams or takes them over: an active server of an
    earlier release scans the table, which is larger with a key.

    :param seconds: returns a monotonic time.
    """

    _log = Logger()

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._due = seconds()
        #: the connection that has seen all keys; after a failover, the next one may not
        self._complete: object = None
        self._reported: set[str] = set()

    def add(self, connection: Connection[Any]) -> None:
        """Try to add the missing keys, unless an attempt has failed recently."""
        if connection is self._complete or self._seconds() < self._due:
            return
        missing = connection.execute(_WITHOUT_KEY, ([*_KEYS],)).fetchall()
        added = [self._add_to(connection, table) for (table,) in missing]
        if all(added):
            self._complete = connection
        else:
            self._due = self._seconds() + RETRY

    def _add_to(self, connection: Connection[Any], table: str) -> bool:
        try:
            connection.execute(_ADD.format(table, _KEYS[table]), prepare=False)
        except InvalidTableDefinition:
            # the server of another shard was faster
            return True
        except psycopg.Error as error:
            if connection.closed:
                raise
            if table not in self._reported:
                self._reported.add(table)
                self._log.warn(
                    "JetStream: the table {table} has no primary key yet ({error}); the server "
                    "works without it, and tries again every {seconds:g} seconds",
                    table=table,
                    error=error.diag.message_primary,
                    seconds=RETRY,
                )
            return False
        self._log.info("JetStream: the table {table} has a primary key now", table=table)
        return True
