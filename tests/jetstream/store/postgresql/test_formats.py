"""Databases that other versions have written, and the catalog under encryption."""

from __future__ import annotations

import gzip
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted

from pubsub.errors import ConfigError
from tests.jetstream.store.postgresql.sites import Node, Site, eventually
from tests.support.databases import database

STORES = Path(__file__).parents[3] / "testdata" / "stores"
KEY = 'encryption_key: "the key of the stored streams, 32+"'
OTHER = 'encryption_key: "another key, which is long enough"'
#: the files of earlier formats, and the options of their servers
EARLIER: dict[str, dict[str, Any]] = {
    "plain": {},
    "encrypted-shards": {"shards": 2, "jetstream": KEY},
}


def dump(url: str) -> bytes:
    """The statements that create a database, without session settings and commands of psql."""
    text = subprocess.check_output(["pg_dump", "--inserts", "--no-owner", "--no-acl", url])
    return re.sub(rb"(?m)^((--|\\|SET |SELECT pg_catalog.set_config).*)?\n", b"", text)


def restore(kind: str, version: int = 1) -> str:
    """Create a database from a dump; return its connection string."""
    url = database().url_of(database().new_database())
    text = gzip.decompress((STORES / f"postgresql-{version}-{kind}.sql.gz").read_bytes())
    database().sql(text.decode(), url)
    return url


def contents(url: str) -> dict[str, list[Any]]:
    """The rows of all our tables, and an empty list for each schema."""
    tables = "SELECT schemaname || '.' || tablename FROM pg_tables WHERE tablename ~ '^pubsub'"
    schemas = database().sql("SELECT nspname FROM pg_namespace", url)
    found = {
        table: sorted(database().sql(f"SELECT * FROM {table}", url), key=repr)
        for (table,) in database().sql(tables, url)
    }
    return {**found, **{name: [] for (name,) in schemas}}


async def check_streams(node: Node) -> None:
    assert await node.names() == ["EVENTS", "Größe", "ORDERS"]
    assert await node.messages("ORDERS") == {1: b"orders 1", 3: b"orders 3"}
    assert await node.messages("Größe") == {seq: b"size %d" % seq for seq in (1, 2, 3)}
    info = await node.api("STREAM.INFO.ORDERS")
    assert info["config"]["description"] == "secret of orders"
    consumer = await node.api("CONSUMER.INFO.ORDERS.C")
    assert (consumer["ack_floor"]["stream_seq"], consumer["num_pending"]) == (1, 1)
    overlapping = await node.api("STREAM.CREATE.T", name="T", subjects=["size.b"])
    assert overlapping["error"]["err_code"] == 10065
    assert not await node.problem()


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
