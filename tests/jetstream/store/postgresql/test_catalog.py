"""The catalog of a database with several shards."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.databases import database, missing

if missing():
    pytest.skip(missing(), allow_module_level=True)

import psycopg

from pubsub.jetstream.store.postgresql import tables
from pubsub.jetstream.store.postgresql.catalog import (
    KEPT,
    check_shards,
    read_catalog,
    write_catalog,
)
from pubsub.jetstream.store.postgresql.schemas import Schema
from pubsub.store_interfaces import CatalogRecord, StoreFailed

Connection = psycopg.Connection[Any]


def connect(url: str, shard: int = -1, shards: int = 2) -> Connection:
    """Connect like a server to one shard; -1 for the only one."""
    connection = psycopg.connect(url, autocommit=True)
    if shard >= 0:
        Schema().use(connection, shard)
    check_shards(connection, shards)
    tables.create_tables(connection)
    return connection


def claim(connection: Connection, server: str = "a") -> int:
    return tables.claim(connection, tables.read_writer(connection), server)


def record(stream: str, shard: int = 0, config: bytes = b"{}") -> CatalogRecord:
    return CatalogRecord("A", stream, shard, config)


def test_shards_have_tables_of_their_own_and_one_catalog() -> None:
    url = database().new_schema()
    with connect(url, 0) as one, connect(url, 1) as two:
        epochs = claim(one), claim(two, "b")
        assert tables.read_writer(one).server == "a"
        assert tables.read_writer(two).server == "b"
        assert write_catalog(one, epochs[0], 0, 0, [record("S"), record("T")])
        assert write_catalog(two, epochs[1], 1, 1, [record("U", 1, b'{"a":"\\u0000\\\\"}')])
        page = read_catalog(two, -1)
        assert (page.version, page.complete) == (2, True)
        assert sorted(page.records) == [
            record("S"), record("T"), record("U", 1, b'{"a":"\\u0000\\\\"}')
        ]  # fmt: skip
        assert write_catalog(one, epochs[0], 0, 2, [record("S", 0, b"")])
        assert read_catalog(two, 2) == (page.database, 3, False, [record("S", 0, b"")])
        assert read_catalog(two, 3).records == []


def test_change_of_an_earlier_version_is_not_written() -> None:
    with connect(database().new_schema(), 0) as one:
        epoch = claim(one)
        assert write_catalog(one, epoch, 0, 0, [record("S")])
        assert not write_catalog(one, epoch, 0, 0, [record("T")])
        assert read_catalog(one, -1).records == [record("S")]


def test_server_that_has_lost_the_shard_cannot_change_the_catalog() -> None:
    with connect(database().new_schema(), 0) as one:
        stale = claim(one)
        claim(one, "b")
        with pytest.raises(StoreFailed, match="another server has taken over"):
            write_catalog(one, stale, 0, 0, [record("S")])
        assert read_catalog(one, -1).records == []


def test_deleted_streams_are_forgotten_after_many_changes() -> None:
    with connect(database().new_schema(), 0) as one:
        epoch = claim(one)
        assert write_catalog(one, epoch, 0, 0, [record("kept"), record("gone")])
        assert write_catalog(one, epoch, 0, 1, [record("gone", 0, b"")])
        one.execute("UPDATE pubsub_catalog SET version = %s", (2 * KEPT,))
        assert write_catalog(one, epoch, 0, 2 * KEPT, [record("last")])
        assert one.execute("SELECT count(*) FROM pubsub_streams").fetchall() == [(2,)]
        # a server that knows only an earlier version gets all streams
        for version, complete in ((1, True), (KEPT, True), (KEPT + 1, False), (2 * KEPT, False)):
            page = read_catalog(one, version)
            assert page.complete == complete
            assert len(page.records) == (2 if complete else 1)


@pytest.mark.parametrize(("first", "second"), [(1, 2), (2, 1), (2, 3)])
def test_number_of_shards_cannot_change(first: int, second: int) -> None:
    url = database().new_schema()
    connect(url, 0 if first > 1 else -1, first).close()
    with pytest.raises(StoreFailed, match=f"created with shards: {first}, not {second}"):
        connect(url, 0 if second > 1 else -1, second)
    connect(url, 0 if first > 1 else -1, first).close()


def test_missing_schema_is_reported() -> None:
    url = database().url("missing")
    with psycopg.connect(url) as one, pytest.raises(psycopg.Error, match="no schema"):
        Schema().use(one, 0)
