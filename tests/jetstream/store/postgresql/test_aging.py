"""The primary keys, and the work of a commit after a long history."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support.databases import database, missing

if missing():
    pytest.skip(missing(), allow_module_level=True)

import psycopg
from twisted.internet.task import Clock

from pubsub.jetstream.store.postgresql import catalog, tables
from pubsub.jetstream.store.postgresql.changes import FileBlock, FileChanges
from pubsub.jetstream.store.postgresql.primary_keys import RETRY, PrimaryKeys
from pubsub.jetstream.store.postgresql.sessions import Sessions, connection_options
from pubsub.jetstream.store.postgresql.writer import FencedWriter
from pubsub.store_interfaces import CatalogRecord
from tests.jetstream.store.postgresql.dumps import without_key
from tests.jetstream.store.postgresql.sharing import Server

Connection = psycopg.Connection[Any]

_DROP_KEY = "ALTER TABLE {0} DROP CONSTRAINT {0}_pkey"


def dump(url: str) -> Connection:
    """Hold a snapshot and a lock, as pg_dump does."""
    connection = psycopg.connect(url, autocommit=True)
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM pubsub_writer")
    return connection


class Shard:
    """The first of two shards, with the session of its active server."""

    def __init__(self) -> None:
        self.url = database().url_of(database().new_database())
        self.sessions = Sessions(Clock(), connection_options(self.url, 60), 1, shard=0)
        self.use = self.sessions.use
        self.use(catalog.check_shards, 2)
        self.use(tables.create_tables)
        self.epoch = self.use(tables.claim, self.use(tables.read_writer), "a")
        self.writer = FencedWriter(self.sessions, self.epoch, 0, 60, lambda: 0.0)
        self.url += "?options=-csearch_path%3Dpublic_shard_1,public"
        self._version = 0

    def drop_keys(self) -> None:
        for table in ("pubsub_writer", "pubsub_catalog"):
            database().sql(_DROP_KEY.format(table), self.url)

    def commit(self, file: int = 1) -> None:
        changes = FileChanges()
        changes.write(FileBlock(file, 0, b"x"))
        self.writer.write(changes)

    def work(self) -> None:
        """Run each statement that servers repeat."""
        self.commit()
        self.use(tables.show_life, self.epoch, self.writer.last)
        self.use(tables.read_writer)
        record = CatalogRecord("A", "S", 0, b"{}")
        assert self.use(catalog.write_catalog, self.epoch, 0, self._version, [record])
        self._version += 1
        self.use(catalog.read_catalog, self._version)

    def pages(self, work: Callable[[], None]) -> int:
        """The pages of the two tables with one row that some work reads."""
        sql = """SELECT pg_stat_get_blocks_fetched('pubsub_writer'::regclass)
            + pg_stat_get_blocks_fetched('pubsub_catalog'::regclass)"""

        def count(connection: Connection) -> int:
            connection.execute("SELECT pg_stat_force_next_flush()")
            return connection.execute(sql).fetchall()[0][0]

        before = self.use(count)
        work()
        return self.use(count) - before


@pytest.fixture
def shard() -> Iterator[Shard]:
    made = Shard()
    yield made
    made.sessions.close()


def test_each_table_has_a_primary_key(shard: Shard) -> None:
    """Logical replication refuses to update the others."""
    assert without_key(shard.url) == []
    shard.drop_keys()
    assert without_key(shard.url) == ["pubsub_catalog", "pubsub_writer"]


@pytest.mark.parametrize("has_keys", [True, False], ids=["keys", "control"])
def test_long_read_does_not_make_commits_read_more_pages(shard: Shard, has_keys: bool) -> None:
    if shard.use(lambda connection: connection.info.server_version) < 150000:
        pytest.skip("needs pg_stat_force_next_flush of PostgreSQL 15")
    if not has_keys:
        shard.drop_keys()
    shard.use(lambda connection: connection.execute("ANALYZE pubsub_writer, pubsub_catalog"))
    young = shard.pages(shard.work)
    with dump(shard.url):
        for _ in range(500):
            shard.work()
        during = shard.pages(shard.work)
    assert (max(during, shard.pages(shard.work)) <= 2 * young) == has_keys


def test_keys_are_added_after_a_dump_and_commits_go_on_meanwhile(shard: Shard) -> None:
    shard.drop_keys()
    clock = Clock()
    keys = PrimaryKeys(clock.seconds)
    with dump(shard.url):
        shard.use(keys.add)
        shard.work()
    # no commit waits for a second attempt so soon
    shard.use(keys.add)
    assert without_key(shard.url) == ["pubsub_writer"]
    clock.advance(RETRY)
    shard.use(keys.add)
    assert without_key(shard.url) == []
    shard.work()
    assert shard.use(lambda session: session.execute("SHOW lock_timeout").fetchall()) == [("1s",)]


def test_user_who_may_not_alter_the_tables_works_without_the_keys(shard: Shard) -> None:
    shard.drop_keys()
    as_admin = "postgresql://postgres@" + shard.url.partition("@")[2]
    for sql in ("ALTER TABLE {} OWNER TO postgres", "GRANT ALL ON {} TO PUBLIC"):
        database().sql(sql.format("pubsub_writer"), as_admin)
    shard.use(PrimaryKeys(lambda: 0.0).add)
    assert without_key(shard.url) == ["pubsub_writer"]
    shard.work()


def test_server_starts_during_a_dump_and_adds_the_key_later() -> None:
    url = database().new_schema()
    with psycopg.connect(url, autocommit=True) as connection:
        tables.create_tables(connection)
        connection.execute(_DROP_KEY.format("pubsub_writer"))
    server = Server("one", url)
    try:
        with dump(url):
            server.acquire()
            server.watch()
            assert server.publish(b"1") is None
            assert not server.streams.problems()
        assert without_key(url) == ["pubsub_writer"]
        server.live(RETRY)
        assert without_key(url) == []
        assert server.publish(b"2") is None
        assert server.active
    finally:
        server.kill()


def test_writer_keeps_nothing_for_removed_files(shard: Shard) -> None:
    removal = FileChanges()
    for file in range(1, 21):
        shard.commit(file)
        removal.remove(file)
    shard.commit(21)
    shard.writer.write(removal)
    assert [*shard.writer._small._runs] == [21]
