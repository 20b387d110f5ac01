"""The catalog of a database with several shards: the configurations of all streams.

Each shard has its tables (:mod:`~pubsub.jetstream.store.postgresql.tables`) in a schema of its own.
Those of the catalog are in the schema that the connection string selects.

The catalog has a version, which increases with each change. A server can change it only if it knows
the latest version. So two servers cannot create streams at the same time that exclude each other.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any
from uuid import uuid4

import psycopg
from psycopg import sql

from pubsub.jetstream.store.postgresql.tables import read_writer
from pubsub.store_interfaces import CatalogPage, CatalogRecord, StoreFailed

if TYPE_CHECKING:
    from psycopg import Connection

__all__ = ["check_shards", "read_catalog", "use_shard", "write_catalog"]

_TABLES = """
CREATE TABLE pubsub_catalog (
    shards integer NOT NULL, database text NOT NULL, version bigint NOT NULL,
    forgotten bigint NOT NULL
);
CREATE TABLE pubsub_streams (
    account text, stream text, shard integer NOT NULL, version bigint NOT NULL, config bytea,
    PRIMARY KEY (account, stream)
);
CREATE INDEX pubsub_streams_version ON pubsub_streams (version);
"""
# the fence: another server may have the shard meanwhile
_WRITE = """
WITH fence AS (SELECT epoch FROM pubsub_writer WHERE epoch = %(epoch)s FOR SHARE),
latest AS (
    UPDATE pubsub_catalog SET version = version + 1
    WHERE version = %(version)s AND EXISTS (SELECT FROM fence) RETURNING version
)
INSERT INTO pubsub_streams
SELECT account, stream, %(shard)s, latest.version, config
FROM latest, unnest(%(accounts)s::text[], %(streams)s::text[], %(configs)s::bytea[])
    AS written (account, stream, config)
ON CONFLICT (account, stream) DO UPDATE
SET shard = excluded.shard, version = excluded.version, config = excluded.config
"""
#: The number of versions after which the rows of deleted streams are removed.
KEPT = 1000
_FORGET = """
WITH latest AS (
    UPDATE pubsub_catalog SET forgotten = greatest(version - %(kept)s, 0) RETURNING forgotten
)
DELETE FROM pubsub_streams USING latest WHERE config IS NULL AND version <= forgotten
"""


def use_shard(connection: Connection[Any], shard: int) -> None:
    """Let a new connection use the tables of one shard, and of the catalog."""
    ((schema,),) = connection.execute("SELECT current_schema()").fetchall()
    if schema is None:
        raise psycopg.ProgrammingError("no schema has been selected")
    own = f"{schema}_shard_{shard + 1}"
    with connection.transaction():
        _lock(connection)
        if not connection.execute("SELECT FROM pg_namespace WHERE nspname = %s", (own,)).rowcount:
            connection.execute(sql.SQL("CREATE SCHEMA {}").format(sql.Identifier(own)))
    path = sql.SQL("SET search_path TO {}, {}").format(sql.Identifier(own), sql.Identifier(schema))
    connection.execute(path)


def _lock(connection: Connection[Any]) -> None:
    """Let no other server create tables during this transaction."""
    connection.execute("SELECT pg_advisory_xact_lock(hashtext('pubsub_writer'))")


def check_shards(connection: Connection[Any], shards: int) -> None:
    """Create the catalog if there are several shards, before all other tables.

    :raises StoreFailed: the database has another number of shards.
    """
    with connection.transaction():
        _lock(connection)
        ((catalog, writer),) = connection.execute(
            "SELECT to_regclass('pubsub_catalog'), to_regclass('pubsub_writer')"
        ).fetchall()
        if catalog is not None:
            ((existing,),) = connection.execute("SELECT shards FROM pubsub_catalog").fetchall()
        elif writer is not None:
            existing = 1
        else:
            existing = shards
            if shards > 1:
                _create(connection, shards)
    if existing != shards:
        raise StoreFailed(f"the database was created with shards: {existing}, not {shards}")


def _create(connection: Connection[Any], shards: int) -> None:
    ((schema,),) = connection.execute("SELECT (current_schemas(false))[2]").fetchall()
    connection.execute(sql.SQL("SET LOCAL search_path TO {}").format(sql.Identifier(schema)))
    connection.execute(_TABLES)
    connection.execute("INSERT INTO pubsub_catalog VALUES (%s, %s, 0, 0)", (shards, str(uuid4())))


def read_catalog(connection: Connection[Any], version: int) -> CatalogPage:
    """Return the changes since a version: see :class:`pubsub.store_interfaces.IShard`."""
    with connection.transaction():
        # one state of both tables
        connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        ((database, latest, forgotten),) = connection.execute(
            "SELECT database, version, forgotten FROM pubsub_catalog"
        ).fetchall()
        complete = version < forgotten
        rows: Sequence[tuple[str, str, int, bytes | None]] = ()
        if latest != version:
            rows = connection.execute(
                "SELECT account, stream, shard, config FROM pubsub_streams WHERE version > %s",
                (0 if complete else version,),
            ).fetchall()
    records = [CatalogRecord(*row[:3], row[3] or b"") for row in rows]
    return CatalogPage(database, latest, complete, records)


def write_catalog(
    connection: Connection[Any],
    epoch: int,
    shard: int,
    version: int,
    records: Sequence[CatalogRecord],
) -> bool:
    """Write records of one shard: see :class:`pubsub.store_interfaces.IShard`.

    :raises StoreFailed: another server has taken over the shard.
    """
    # one statement, so that a server that is frozen in the meantime holds no lock
    values = {
        "epoch": epoch,
        "version": version,
        "shard": shard,
        "accounts": [record.account for record in records],
        "streams": [record.stream for record in records],
        "configs": [record.config or None for record in records],
    }
    if connection.execute(_WRITE, values).rowcount:
        if version % KEPT == 0:
            connection.execute(_FORGET, {"kept": KEPT})
        return True
    if read_writer(connection).epoch != epoch:
        raise StoreFailed("another server has taken over the stream")
    return False
