"""Encodings, names, and the settings of roles and databases."""

from __future__ import annotations

from urllib.parse import quote

import pytest
import pytest_twisted

from pubsub.errors import ConfigError
from tests.jetstream.store.postgresql.sites import SHORT, Site, eventually
from tests.support.databases import database

#: It does not fit into an index, even if compressed.
LONG = "".join(chr(0x4E00 + (number**3 + number) % 20_011) for number in range(2000))


def end_sessions(name: str) -> None:
    database().sql(
        f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"
    )


@pytest.mark.parametrize(
    ("encoding", "account"),
    [("SQL_ASCII", "账户"), ("LATIN1", "账户%41"), ("EUC_KR", "é"), ("UTF8", LONG)],
    ids=["SQL_ASCII", "LATIN1", "EUC_KR", "long"],
)
@pytest_twisted.ensureDeferred
async def test_any_database_stores_any_name(site: Site, encoding: str, account: str) -> None:
    url = database().url_of(database().new_database(f"TEMPLATE template0 ENCODING '{encoding}'"))
    streams = sorted(["plain", "größe", "流", "a\0b", "NULL", "%41", "A"])
    options = {"shards": 2, "account": account}
    one = await site.start(url, "服务器", **options)
    for number, name in enumerate(streams):
        await one.create(name, f"s.{number}")
        await one.store(name.encode(), f"s.{number}")
    assert (await one.api("STREAM.DELETE.größe"))["success"]
    streams.remove("größe")
    assert await one.names() == streams
    await one.server.close()
    two = await site.start(url, "é\\x00", **options)
    assert await two.names() == streams
    for name in streams:
        assert await two.messages(name) == {1: name.encode()}
    assert not await two.problem()


@pytest.mark.parametrize("schema", ["Größe", 'a"b%s', "x" * 55])
@pytest_twisted.ensureDeferred
async def test_schema_may_have_any_name(site: Site, schema: str) -> None:
    quoted = '"' + schema.replace('"', '""') + '"'
    database().sql(f"CREATE SCHEMA {quoted}")
    url = database().url(quote(quoted))
    one = await site.start(url, shards=2)
    await one.create()
    await one.store(b"kept")
    await one.server.close()
    assert await (await site.start(url, shards=2)).messages() == {1: b"kept"}


@pytest.mark.parametrize("schema", ["y" * 56, "é" * 28])
@pytest_twisted.ensureDeferred
async def test_schema_whose_shards_would_have_the_same_name_is_refused(
    site: Site, schema: str
) -> None:
    database().sql(f"CREATE SCHEMA {schema}")
    with pytest.raises(ConfigError, match="is too long for the database"):
        await site.start(database().url(quote(schema)), shards=2)
    assert database().sql(f"SELECT 1 FROM pg_namespace WHERE nspname LIKE '{schema}_%'") == []


@pytest_twisted.ensureDeferred
async def test_settings_of_the_role_do_not_matter(site: Site) -> None:
    import psycopg

    name = database().new_database()
    url = database().url_of(name)
    for setting in (
        "statement_timeout = 200", "lock_timeout = 1", "idle_session_timeout = 200",
        "idle_in_transaction_session_timeout = 1", "default_transaction_isolation = serializable",
        "array_nulls = off", "bytea_output = escape", "client_encoding = LATIN1",
    ):  # fmt: skip
        database().sql(f"ALTER ROLE {name} SET {setting}")
    one = await site.start(url, shards=2)
    await one.create()
    await one.create("GONE", "gone")
    assert (await one.api("STREAM.DELETE.GONE"))["success"]
    await one.until_healthy()
    sessions = f"SELECT pid FROM pg_stat_activity WHERE usename = '{name}' ORDER BY 1"
    before = database().sql(sessions)
    site.warnings.clear()
    # a commit waits beyond all those limits, for a transaction that changes the same row
    with psycopg.connect(url.replace(f"//{name}", "//postgres")) as other:
        for shard in (1, 2):
            other.execute(f"UPDATE public_shard_{shard}.pubsub_writer SET life = life + 1")
        answered = one.ask("s", b"message")
        waits = (
            f"SELECT 1 FROM pg_stat_activity WHERE usename = '{name}' AND wait_event_type = 'Lock'"
            " AND query LIKE '%renamed%' AND query_start < now() - interval '0.3 s'"
        )

        async def has_waited() -> bool:
            return bool(database().sql(waits))

        await eventually(has_waited, "the wait for the lock")
    assert await answered == {"stream": "S", "seq": 1}
    assert set(before) <= set(database().sql(sessions))
    assert await one.names() == ["S"]


@pytest_twisted.ensureDeferred
async def test_read_only_database_is_reported_until_it_is_writable(site: Site) -> None:
    own = site.database()
    one = await site.start(own.url())
    await one.create()
    await one.store(b"before")
    own.configure("default_transaction_read_only", "on")
    await one.until_problem("read-only")
    answered = one.ask("s", b"waits")
    await one.api("INFO")
    assert not answered.called
    own.configure("default_transaction_read_only", "off")
    assert await answered == {"stream": "S", "seq": 2}
    await one.until_healthy()


@pytest_twisted.ensureDeferred
async def test_database_without_space_is_reported(site: Site) -> None:
    """It accepts the signs of life, which need no new space."""
    url = database().new_schema()
    one = await site.start(url, takeover=SHORT)
    await one.create()
    first = await one.store(b"before")
    database().sql(
        "CREATE FUNCTION no_space() RETURNS trigger LANGUAGE plpgsql"
        " AS 'BEGIN RAISE disk_full; END';"
        "CREATE TRIGGER no_space BEFORE INSERT ON pubsub_blocks EXECUTE FUNCTION no_space()",
        url,
    )
    assert "error" in await one.ask("s", b"refused")
    await one.until_problem("disk_full")
    database().sql("DROP FUNCTION no_space CASCADE", url)
    last = await one.store(b"after")
    assert await one.messages() == {first: b"before", last: b"after"}
    await one.until_healthy()


@pytest.mark.parametrize("shards", [1, 2])
@pytest_twisted.ensureDeferred
async def test_new_search_path_does_not_hide_the_streams(site: Site, shards: int) -> None:
    name = database().new_database()
    url = database().url_of(name)
    one = await site.start(url, shards=shards)
    await one.create()
    # the default path begins with a schema of this name
    database().sql(f"CREATE SCHEMA {name}", url)
    await one.server.close()
    two = await site.start(url, shards=shards)
    assert await two.names() == ["S"]
    database().sql(f"ALTER ROLE {name} SET search_path = {name}")
    end_sessions(name)
    assert await two.store(b"kept") == 1
    await two.server.close()
    with pytest.raises(ConfigError, match="the streams are in the schema public"):
        await site.start(url, shards=shards)
    assert database().sql(f"SELECT 1 FROM pg_tables WHERE schemaname ~ '^{name}'", url) == []
    three = await site.start(f"{url}?options=-csearch_path%3Dpublic", shards=shards)
    assert await three.messages() == {1: b"kept"}
    # other streams may be beside them
    other = await site.start(f"{url}?options=-csearch_path%3D{name}", shards=shards)
    assert await other.names() == []
