"""The schema with the tables.

The ``search_path`` of a role or a database can change at any time. A server that followed it would
find no tables, create empty ones, and work beside the servers that still use the others. So a
server chooses its schema once, and creates no tables if the path has only moved away from some.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any

from psycopg import ProgrammingError, sql

from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from psycopg import Connection

__all__ = ["Schema", "Unusable", "lock_definitions", "shard_schema"]

# The table that exists once for all streams: with shards, the writers are in other schemas.
_ANCHORS = """
SELECT pg_class.oid, nspname, relname, relowner, obj_description(pg_class.oid, 'pg_class') AS note
FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE relname IN ('pubsub_catalog', 'pubsub_writer') AND relkind = 'r'
"""
_IN_PATH = f"""
SELECT coalesce((
    SELECT nspname FROM ({_ANCHORS}) anchors WHERE nspname = ANY (current_schemas(false))
    ORDER BY array_position(current_schemas(false), nspname) LIMIT 1
), ''), current_schema(), source NOT IN ('client', 'session'), current_user
FROM pg_settings WHERE name = 'search_path'
"""
# another server may just have created those in the path
_NOTED = f"""
SELECT nspname FROM ({_ANCHORS}) anchors WHERE note = %s AND nspname <> ALL (current_schemas(false))
"""
_ANCHOR = f"""
SELECT oid, relname, note IS NULL AND pg_has_role(relowner, 'USAGE') FROM ({_ANCHORS}) anchors
WHERE nspname = %s ORDER BY relname LIMIT 1
"""


class Unusable(StoreFailed):
    """This server cannot use the database, and waiting does not help."""


def lock_definitions(connection: Connection[Any]) -> None:
    """Let no other server create or alter tables during this transaction."""
    connection.execute("SELECT pg_advisory_xact_lock(hashtext('pubsub_writer'))")


def shard_schema(connection: Connection[Any], schema: str, shard: int) -> str:
    """Return the name of the schema with the tables of a shard.

    :raises Unusable: PostgreSQL would shorten it, and so mix up the shards.
    """
    name = f"{schema}_shard_{shard + 1}"
    if connection.execute("SELECT %s::text::name::text", (name,)).fetchall() != [(name,)]:
        raise Unusable(f"the name {name} is too long for the database; use a shorter schema")
    return name


class Schema:
    """The schema that all connections of a server use."""

    def __init__(self) -> None:
        self._name = ""
        #: marks tables that were found without a ``search_path`` in the connection string
        self._note = ""

    def use(self, connection: Connection[Any], shard: int = -1) -> None:
        """Let a new connection use the tables of one shard, and of the catalog.

        :param shard: -1 if there is only one.
        :raises Unusable: the tables are in another schema, or its name is too long.
        """
        if not self._name:
            self._choose(connection)
        names = [self._name]
        if shard >= 0:
            names.insert(0, shard_schema(connection, self._name, shard))
        path = sql.SQL(", ").join(map(sql.Identifier, names))
        connection.execute(sql.SQL("SET search_path TO {}").format(path))

    def _choose(self, connection: Connection[Any]) -> None:
        ((existing, first, is_default, role),) = connection.execute(_IN_PATH).fetchall()
        if is_default:
            self._note = f"pubsub: the streams in the search_path of {role}"
        if not existing and is_default:
            for (other,) in connection.execute(_NOTED, (self._note,)).fetchall():
                raise Unusable(
                    f"the streams are in the schema {other} of the database, which is not in the "
                    f"search_path of {role} any more; choose a schema in the url, with "
                    "options=-csearch_path%3DNAME"
                )
        if first is None:
            raise ProgrammingError("no schema of the search_path exists, or may be used")
        self._name = self._name or existing or first

    def identify(self, connection: Connection[Any]) -> str:
        """Return a text that no other tables have, except those of replicas. The tables exist."""
        ((oid, table, may_note),) = connection.execute(_ANCHOR, (self._name,)).fetchall()
        if self._note and may_note:
            comment = sql.SQL("COMMENT ON TABLE {} IS {}")
            connection.execute(comment.format(sql.Identifier(self._name, table), self._note))
        ((database, is_allowed),) = connection.execute(
            "SELECT oid, has_function_privilege('pg_control_system()', 'EXECUTE') FROM pg_database"
            " WHERE datname = current_database()"
        ).fetchall()
        query = "SELECT system_identifier FROM pg_control_system()"
        cluster = connection.execute(query).fetchall()[0][0] if is_allowed else 0
        return hashlib.sha256(f"{cluster} {database} {oid}".encode()).hexdigest()[:32]
