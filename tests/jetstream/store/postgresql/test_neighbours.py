"""Other streams in the same cluster of PostgreSQL, and servers that are busy or damaged."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import pytest_twisted

from pubsub.jetstream.store.files.store import FileStore
from tests.jetstream.store.postgresql.sites import SHORT, Node, Site
from tests.support.databases import database
from tests.support.patience import wait_for


def identity(node: Node) -> str:
    part: Any = node.server.part("jetstream")
    return part._shared.identity


@pytest_twisted.ensureDeferred
async def test_takeover_ends_no_session_of_a_copy_of_the_database(site: Site) -> None:
    """Its tables have the same numbers."""
    import psycopg

    name = database().new_database()
    url = database().url_of(name)
    await (await site.start(url)).server.close()
    database().sql(f"CREATE DATABASE {name}_copy OWNER {name} TEMPLATE {name}")
    stalled = "UPDATE pubsub_writer SET server = 'frozen', life = 1"
    with (
        psycopg.connect(f"{url}_copy", application_name="pubsub") as other,
        psycopg.connect(url, application_name="pubsub") as frozen,
    ):
        frozen.execute(stalled)
        frozen.execute(
            "SELECT pg_advisory_lock('pubsub_writer'::regclass::oid::int,"
            " (epoch & 2147483647)::int) FROM pubsub_writer"
        )
        frozen.commit()
        for each in (other, frozen):
            each.execute(stalled)
        await (await site.start(url, takeover=SHORT)).create()
        with pytest.raises(psycopg.OperationalError):
            frozen.execute("SELECT 1")
        assert other.execute("SELECT server FROM pubsub_writer").fetchall() == [("frozen",)]


@pytest.mark.parametrize("shards", [1, 2])
@pytest_twisted.ensureDeferred
async def test_servers_have_the_same_identity_if_they_share_streams(
    site: Site, shards: int
) -> None:
    name = database().new_database()
    url = database().url_of(name)
    first = await site.start(url, shards=shards)
    await first.server.close()
    database().sql(f"CREATE DATABASE {name}_copy OWNER {name} TEMPLATE {name}")
    database().sql("CREATE SCHEMA other", url)
    urls = [url, f"{url}?sslmode=disable", f"{url}_copy", f"{url}?options=-csearch_path%3Dother"]
    found = [identity(await site.start(each, shards=shards)) for each in urls]
    assert found[0] == found[1] == identity(first)
    assert len({"", *found}) == 4


@pytest.mark.parametrize("shards", [1, 2])
@pytest_twisted.ensureDeferred
async def test_server_shows_life_while_it_recovers_many_streams(
    site: Site, monkeypatch: pytest.MonkeyPatch, shards: int
) -> None:
    """Otherwise, servers that need longer than ``takeover`` would replace each other for ever."""
    url = database().url_of(database().new_database())
    schemas = ["public"] if shards == 1 else ["public_shard_1", "public_shard_2"]
    recover, recovered = FileStore.recover, []

    def lives() -> list[int]:
        rows = [database().sql(f"SELECT life FROM {each}.pubsub_writer", url) for each in schemas]
        return [life for ((life,),) in rows]

    def recover_slowly(store: FileStore) -> Any:
        recovered.append(store)
        if len(recovered) == shards:
            wait_for(lambda: min(map(abs, lives())) >= 3, "signs of life")
            # requests about this shard are still refused
            assert min(lives()) < 0
        return recover(store)

    monkeypatch.setattr(FileStore, "recover", recover_slowly)
    await (await site.start(url, shards=shards)).create()
    assert len(recovered) == shards


@pytest_twisted.ensureDeferred
async def test_damage_of_a_local_copy_does_not_reach_the_database(
    site: Site, tmp_path: Path
) -> None:
    url = database().new_schema()
    one = await site.start(url)
    await one.create()
    await one.store(b"intact")
    (log,) = tmp_path.rglob("*.log")
    log.write_bytes(log.read_bytes().replace(b"intact", b"broken"))
    await one.store(b"later")
    assert await one.messages() == {2: b"later"}
    assert "damaged" in await one.problem()
    await one.server.close()
    two = await site.start(url)
    assert await two.messages() == {1: b"intact", 2: b"later"}
    assert not await two.problem()
