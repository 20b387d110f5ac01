"""The catalog of a database with several shards: the configurations of all streams.

Each shard has its tables (:mod:`~pubsub.jetstream.store.postgresql.tables`) in a schema of its own.
Those of the catalog are in the schema that the connection string selects.

The catalog has a version, which increases with each change. A server can change it only if it knows
the latest version. So two servers cannot create streams at the same time that exclude each other.

Format 1 lacks the columns ``format``, ``keys`` (the secret of an encrypted catalog, like the file
of that name in a store) and ``names`` (see ``catalog_rows``).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any
from uuid import uuid4

from psycopg import sql

from pubsub.jetstream.store.postgresql.catalog_rows import CatalogRow, RowCodec
from pubsub.jetstream.store.postgresql.schemas import (
    Unusable,
    lock_definitions,
    shard_schema,
)
from pubsub.jetstream.store.postgresql.tables import LATEST, check_format, read_writer
from pubsub.store_interfaces import CatalogPage, CatalogRecord, StoreFailed

if TYPE_CHECKING:
    from psycopg import Connection

    from pubsub.jetstream.store.postgresql.key_files import KeyFiles

__all__ = ["check_shards", "open_catalog", "read_catalog", "write_catalog"]

_TABLES = """
CREATE TABLE pubsub_catalog (
    shards integer NOT NULL, database text NOT NULL, version bigint PRIMARY KEY,
    forgotten bigint NOT NULL, format integer NOT NULL, keys bytea
);
CREATE TABLE pubsub_streams (
    account text, stream text, shard integer NOT NULL, version bigint NOT NULL, config bytea,
    names text, PRIMARY KEY (account, stream)
);
CREATE INDEX pubsub_streams_version ON pubsub_streams (version);
"""
#: Format 4 has changed only the shards. A higher number here would cut the servers of 0.3.0 off
#: from the catalog during a rolling upgrade.
_FORMAT = 3
_FROM_FORMAT_1 = """
ALTER TABLE pubsub_catalog ADD format integer NOT NULL DEFAULT 1, ADD keys bytea;
ALTER TABLE pubsub_streams ADD names text;
"""
# whichever columns the table has
_FORMAT_OF = "coalesce((to_jsonb(pubsub_catalog) ->> 'format')::int, 1)"
_ROWS = "SELECT account, stream, shard, config, names FROM pubsub_streams WHERE version > %s"
# by its key, like the row of pubsub_writer
_STATE = """
SELECT format, database, version, forgotten, keys IS NOT NULL FROM pubsub_catalog
WHERE version = (SELECT max(version) FROM pubsub_catalog)
"""
# the fence: another server may have the shard meanwhile
_WRITE = f"""
WITH fence AS (SELECT epoch FROM pubsub_writer WHERE epoch = %(epoch)s AND {LATEST} FOR SHARE),
latest AS (
    UPDATE pubsub_catalog SET version = version + 1
    WHERE version = %(version)s AND EXISTS (SELECT FROM fence) RETURNING version
)
INSERT INTO pubsub_streams
SELECT account, stream, %(shard)s, latest.version, config, names
FROM latest, unnest(
    %(accounts)s::text[], %(streams)s::text[], %(configs)s::bytea[], %(names)s::text[]
) AS written (account, stream, config, names)
ON CONFLICT (account, stream) DO UPDATE
SET shard = excluded.shard, version = excluded.version, config = excluded.config
"""
_REWRITE = """
INSERT INTO pubsub_streams (account, stream, shard, config, names, version)
VALUES (%s, %s, %s, %s, %s, %s)
"""
_PLAIN = RowCodec()
#: The number of versions after which the rows of deleted streams are removed.
KEPT = 1000
_FORGET = """
WITH latest AS (
    UPDATE pubsub_catalog SET forgotten = greatest(version - %(kept)s, forgotten)
    RETURNING forgotten
)
DELETE FROM pubsub_streams USING latest WHERE config IS NULL AND version <= forgotten
"""


def check_shards(connection: Connection[Any], shards: int) -> None:
    """Create the catalog and the schemas if there are several shards, before all other tables.

    :raises Unusable: the database has another number of shards, or a newer format. Then nothing was
        changed.
    """
    with connection.transaction():
        lock_definitions(connection)
        ((catalog, writer, schemas),) = connection.execute(
            "SELECT to_regclass('pubsub_catalog'), to_regclass('pubsub_writer'),"
            " current_schemas(false)::text[]"
        ).fetchall()
        existing = shards if writer is None else 1
        if catalog is not None:
            _read_format(connection)
            ((existing,),) = connection.execute("SELECT shards FROM pubsub_catalog").fetchall()
        if existing != shards:
            raise Unusable(f"the database was created with shards: {existing}, not {shards}")
        if not schemas:
            raise StoreFailed("the schema of the streams is not in the database any more")
        if shards > 1 and writer is None:
            _create(connection, schemas[-1], shards, with_catalog=catalog is None)


def _create(connection: Connection[Any], schema: str, shards: int, *, with_catalog: bool) -> None:
    existing = {name for (name,) in connection.execute("SELECT nspname FROM pg_namespace")}
    for shard in range(shards):
        name = shard_schema(connection, schema, shard)
        if name not in existing:
            connection.execute(sql.SQL("CREATE SCHEMA {}").format(sql.Identifier(name)))
    if with_catalog:
        connection.execute(sql.SQL("SET LOCAL search_path TO {}").format(sql.Identifier(schema)))
        connection.execute(_TABLES)
        values = shards, str(uuid4()), _FORMAT
        connection.execute("INSERT INTO pubsub_catalog VALUES (%s, %s, 0, 0, %s)", values)


def _read_format(connection: Connection[Any]) -> int:
    found = connection.execute(f"SELECT {_FORMAT_OF} FROM pubsub_catalog").fetchall()
    return check_format(found, _FORMAT)


def open_catalog(connection: Connection[Any], key_files: KeyFiles) -> RowCodec:
    """Give the catalog the current format, encrypt it if this server has a key, and return the
    codec for its rows.

    Only a server that has opened a shard may call this: that proves that its key is the right one.

    :raises Unusable: the catalog has a newer format, or another key.
    """
    with connection.transaction():
        lock_definitions(connection)
        written = _read_format(connection)
        if written == 1:
            connection.execute(_FROM_FORMAT_1)
        ((stored,),) = connection.execute("SELECT keys FROM pubsub_catalog FOR UPDATE").fetchall()
        codec, contents = _PLAIN, stored
        if stored is not None or key_files.keys is not None:
            secret, contents = key_files.load(stored)
            assert key_files.keys is not None, "load has checked that"
            codec = RowCodec(secret, key_files.keys.cipher)
        if written != _FORMAT or contents != stored:
            update = "UPDATE pubsub_catalog SET format = %s, keys = %s"
            connection.execute(update, (_FORMAT, contents))
            if stored is None:
                _rewrite(connection, codec)
    return codec


def _rewrite(connection: Connection[Any], codec: RowCodec) -> None:
    """Encode all rows again, which are not encrypted so far."""
    rows = connection.execute(_ROWS, (0,)).fetchall()
    if not rows:
        return
    # all servers read the whole catalog again
    ((version,),) = connection.execute(
        "UPDATE pubsub_catalog SET version = version + 1, forgotten = version + 1 RETURNING version"
    ).fetchall()
    records = [_PLAIN.decode(CatalogRow(*row)) for row in rows]
    # unlike DELETE, this leaves no readable rows in the files of the database
    connection.execute("TRUNCATE pubsub_streams")
    with connection.cursor() as cursor:
        encoded = [(*codec.encode(record), version) for record in records if record.config]
        cursor.executemany(_REWRITE, encoded)


def read_catalog(
    connection: Connection[Any], version: int, codec: RowCodec = _PLAIN
) -> CatalogPage:
    """Return the changes since a version: see :class:`pubsub.store_interfaces.IShard`.

    :raises Unusable: another server has encrypted the catalog, or has given it a newer format.
    """
    with connection.transaction():
        # one state of both tables; the locks come first, since TRUNCATE ignores that
        connection.execute(
            "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ;"
            "LOCK pubsub_catalog, pubsub_streams IN ACCESS SHARE MODE"
        )
        found = connection.execute(_STATE).fetchall()
        check_format(found, _FORMAT)
        _, database, latest, forgotten, is_encrypted = found[0]
        if is_encrypted and not codec.is_encrypted:
            raise Unusable("the catalog in the database is encrypted; set encryption_key")
        complete = not forgotten <= version <= latest
        rows: Sequence[tuple[Any, ...]] = ()
        if latest != version:
            rows = connection.execute(_ROWS, (0 if complete else version,)).fetchall()
    records = [codec.decode(CatalogRow(*row)) for row in rows]
    return CatalogPage(database, latest, complete, records)


def write_catalog(
    connection: Connection[Any],
    epoch: int,
    shard: int,
    version: int,
    records: Sequence[CatalogRecord],
    codec: RowCodec = _PLAIN,
) -> bool:
    """Write records of one shard: see :class:`pubsub.store_interfaces.IShard`.

    :raises StoreFailed: another server has taken over the shard.
    """
    rows = [codec.encode(record) for record in records]
    # one statement, so that a server that is frozen in the meantime holds no lock
    values = {
        "epoch": epoch,
        "version": version,
        "shard": shard,
        "accounts": [row.account for row in rows],
        "streams": [row.stream for row in rows],
        "configs": [row.config for row in rows],
        "names": [row.names for row in rows],
    }
    if connection.execute(_WRITE, values).rowcount:
        if version % KEPT == 0:
            connection.execute(_FORGET, {"kept": KEPT})
        return True
    if read_writer(connection).epoch != epoch:
        raise StoreFailed("another server has taken over the stream")
    return False
