"""Databases that other versions have written, and the catalog under encryption."""

from __future__ import annotations

from typing import Any

import pytest
import pytest_twisted

from pubsub.errors import ConfigError
from tests.jetstream.store.postgresql.dumps import (
    EARLIER,
    KEY,
    check_streams,
    restore,
)
from tests.jetstream.store.postgresql.sites import Site, eventually
from tests.support.databases import database

OTHER = 'encryption_key: "another key, which is long enough"'


def contents(url: str) -> dict[str, list[Any]]:
    """The rows of all our tables, and an empty list for each schema."""
    tables = "SELECT schemaname || '.' || tablename FROM pg_tables WHERE tablename ~ '^pubsub'"
    schemas = database().sql("SELECT nspname FROM pg_namespace", url)
    found = {
        table: sorted(database().sql(f"SELECT * FROM {table}", url), key=repr)
        for (table,) in database().sql(tables, url)
    }
    return {**found, **{name: [] for (name,) in schemas}}


@pytest.mark.parametrize("version", [1, 2, 3, 4])
@pytest.mark.parametrize("kind", EARLIER)
@pytest_twisted.ensureDeferred
async def test_earlier_format_opens_whole_and_is_migrated(
    site: Site, kind: str, version: int
) -> None:
    url = restore(kind, version)
    for seq in (4, 5):
        node = await site.start(url, **EARLIER[kind])
        await check_streams(node)
        assert await node.store(b"events %d" % seq, "events.a") == seq
        assert await node.messages("EVENTS") == {n: b"events %d" % n for n in range(1, seq + 1)}
        await node.server.close()
    found = contents(url)
    assert {rows[0][0] for table, rows in found.items() if table.endswith("_writer")} == {4}
    assert all(rows[0][4] == 3 for table, rows in found.items() if table.endswith("b_catalog"))
    assert (b"secret of" in repr(found).encode()) == (kind == "plain")


@pytest_twisted.ensureDeferred
async def test_format_stays_while_a_server_of_format_1_is_active(site: Site) -> None:
    import psycopg

    url = restore("plain")
    with psycopg.connect(url, autocommit=True) as old:
        old.execute("UPDATE pubsub_writer SET server = 'old', life = 1")
        old.execute(
            "SELECT pg_advisory_lock('pubsub_writer'::regclass::oid::int, epoch::int)"
            " FROM pubsub_writer"
        )
        before = contents(url)
        node = await site.start(url)
        assert not await node.problem()
        assert contents(url) == before
        old.execute("UPDATE pubsub_writer SET server = ''; NOTIFY pubsub_streams")
        await check_streams(node)


@pytest.mark.parametrize("jetstream", ["", OTHER])
@pytest_twisted.ensureDeferred
async def test_server_without_the_key_migrates_nothing(site: Site, jetstream: str) -> None:
    url = restore("encrypted-shards")
    before = contents(url)
    with pytest.raises(ConfigError, match="encryption_key"):
        await site.start(url, shards=2, jetstream=jetstream)
    assert contents(url) == before


@pytest.mark.parametrize(
    ("shards", "table"), [(1, "pubsub_writer"), (2, "pubsub_catalog"), (3, "pubsub_catalog")]
)
@pytest_twisted.ensureDeferred
async def test_newer_format_is_refused_and_left_untouched(
    site: Site, shards: int, table: str
) -> None:
    url = database().url_of(database().new_database())
    one = await site.start(url, shards=min(shards, 2))
    await one.create()
    await one.server.close()
    column = "wish" if shards == 1 else "shards"
    database().sql(
        f"UPDATE {table} SET format = format + 1; ALTER TABLE {table} DROP {column}", url
    )
    before = contents(url)
    with pytest.raises(ConfigError, match=r"format [45]: .* newer version"):
        await site.start(url, shards=shards)
    assert contents(url) == before


@pytest_twisted.ensureDeferred
async def test_waiting_server_reports_that_a_newer_one_has_taken_over(site: Site) -> None:
    url = database().new_schema()
    await site.start(url)
    two = await site.start(url, "two")
    database().sql("UPDATE pubsub_writer SET format = format + 1", url)
    await two.until_problem("newer version")


@pytest_twisted.ensureDeferred
async def test_other_number_of_shards_is_refused_and_changes_nothing(site: Site) -> None:
    url = restore("plain")
    before = contents(url)
    with pytest.raises(ConfigError, match="created with shards: 1, not 2"):
        await site.start(url, shards=2)
    assert contents(url) == before


@pytest_twisted.ensureDeferred
async def test_waiting_server_with_a_wrong_key_does_not_start(site: Site) -> None:
    """It would fail only when it is needed."""
    url = database().new_schema()
    await (await site.start(url, jetstream=KEY)).create()
    for jetstream, error in (("", "set encryption_key"), (OTHER, "is not the key")):
        with pytest.raises(ConfigError, match=error):
            await site.start(url, "two", jetstream=jetstream)
    two = await site.start(url, "two", jetstream=f"{OTHER}, prev_{KEY}")
    assert not await two.problem()


@pytest_twisted.ensureDeferred
async def test_catalog_follows_the_key(site: Site) -> None:
    url = database().new_schema()
    names = []
    for jetstream in ("", KEY, f"{OTHER}, prev_{KEY}, cipher: aes", OTHER):
        node = await site.start(url, shards=2, jetstream=jetstream)
        names.append(f"S{len(names)}")
        await node.create(names[-1], f"patients.{len(names)}")
        assert await node.names() == names
        await node.server.close()
        configs = database().sql("SELECT config FROM pubsub_streams", url)
        assert [b"patients" in config for (config,) in configs] == [not jetstream] * len(names)
    with pytest.raises(ConfigError, match="is not the key"):
        await site.start(url, shards=2, jetstream=KEY)


@pytest_twisted.ensureDeferred
async def test_encrypted_catalog_takes_no_rows_that_were_written_without_the_key(
    site: Site,
) -> None:
    url = database().new_schema()
    node = await site.start(url, shards=2, jetstream=KEY)
    await node.create()
    database().sql(
        "UPDATE pubsub_catalog SET version = version + 1;"
        "INSERT INTO pubsub_streams SELECT '$G', 'PLAIN', 0, version, '{\"name\":\"PLAIN\"}'"
        " FROM pubsub_catalog;"
        "INSERT INTO pubsub_streams SELECT account, 'COPIED', 0, version + 1, config"
        " FROM pubsub_streams WHERE stream = 'S'",
        url,
    )
    assert await node.names() == ["S"]


@pytest_twisted.ensureDeferred
async def test_catalog_that_cannot_be_read_is_reported(site: Site) -> None:
    url = database().new_schema()
    node = await site.start(url, shards=2)
    await node.create()
    database().sql("UPDATE pubsub_catalog SET format = format + 1", url)
    await node.until_problem("cannot read the catalog")
    database().sql("UPDATE pubsub_catalog SET format = format - 1", url)
    await node.until_healthy()


@pytest_twisted.ensureDeferred
async def test_catalog_that_has_lost_a_stream_gets_it_back(site: Site) -> None:
    """As after a failover that the shards have survived. The version is used again."""
    url = database().new_schema()
    node = await site.start(f"{url}&application_name=rewound", shards=2)
    await node.create()
    await node.create("T", "t")
    assert await node.names() == ["S", "T"]
    database().sql(
        "DELETE FROM pubsub_streams WHERE stream = 'T'; COMMIT;"
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'rewound'",
        url,
    )

    async def is_back() -> bool:
        return len(database().sql("SELECT 1 FROM pubsub_streams", url)) == 2

    await eventually(is_back, "the correction")
    assert await node.names() == ["S", "T"]
