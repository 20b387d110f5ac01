"""Replicas of the database: what is acknowledged, and what happens at a failover."""

from __future__ import annotations

import socket

import pytest
import pytest_twisted

from tests.jetstream.store.postgresql.sites import SHORT, Site
from tests.support.databases import Database, database
from tests.support.patience import until, wait_for

WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
LOST = "the database has lost its last transactions"


def stop_commits(primary: Database) -> None:
    """Let commits wait for a standby that does not exist."""
    primary.configure("synchronous_standby_names", "absent")


def has_message(server: Database, payload: bytes) -> bool:
    found = f"position('\\x{payload.hex()}'::bytea IN data) > 0"
    return bool(server.sql(f"SELECT 1 FROM pubsub_blocks WHERE {found}"))


async def end_waits(primary: Database, how: str, payload: bytes) -> None:
    """End the waits for the standby, until the primary shows a message, and then twice more."""

    def end_some() -> bool:
        return bool(primary.sql(f"SELECT {how}(pid) {WAITING}"))

    await until(lambda: end_some() and has_message(primary, payload), "the local commit")
    for _ in range(2):
        await until(end_some, "another commit")


@pytest.mark.parametrize("how", ["pg_cancel_backend", "pg_terminate_backend"])
@pytest_twisted.ensureDeferred
async def test_commit_that_has_not_waited_for_the_standby_is_not_acknowledged(
    site: Site, how: str
) -> None:
    primary = site.database()
    # neither lets a commit go on without the standby, nor hides that it has
    primary.configure("synchronous_commit", "local")
    primary.configure("client_min_messages", "error")
    one = await site.start(primary.url())
    await one.create()
    stop_commits(primary)
    await until(lambda: primary.sql(f"SELECT 1 {WAITING}"), "a commit that waits")
    answers: list[object] = []
    answered = one.ask("s", b"unconfirmed").addCallback(answers.append)
    await end_waits(primary, how, b"unconfirmed")
    assert not answers
    primary.configure("synchronous_standby_names", "")
    await answered
    assert answers == [{"stream": "S", "seq": 1}]
    await one.server.close()
    assert await (await site.start(primary.url())).messages() == {1: b"unconfirmed"}


@pytest_twisted.ensureDeferred
@pytest.mark.slow
async def test_publishers_get_an_error_when_commits_hang(site: Site) -> None:
    primary = site.database()
    one = await site.start(primary.url(), takeover=SHORT)
    await one.create()
    first = await one.store(b"before")
    stop_commits(primary)
    await until(lambda: primary.sql(f"SELECT 1 {WAITING}"), "a commit that waits")
    answer = await one.ask("s", b"waits")
    assert "error" in answer or not answer
    await one.until_problem("database")
    assert site.has_warned("has lost the streams")
    # the database can be read, which does not make it usable
    await one.until_problem("no streams yet")
    primary.configure("synchronous_standby_names", "")
    last = await one.store(b"after")
    await one.until_healthy()
    messages = await one.messages()
    assert (messages[first], messages[last]) == (b"before", b"after")


@pytest_twisted.ensureDeferred
async def test_server_stops_while_commits_hang(site: Site) -> None:
    """It does not wait for the end of ``takeover``, which is after that of this test."""
    primary = site.database()
    one = await site.start(primary.url())
    await one.create()
    stop_commits(primary)
    await until(lambda: primary.sql(f"SELECT 1 {WAITING}"), "a commit that waits")
    answered = one.ask("s", b"waits")
    await one.api("INFO")
    await one.server.close()
    assert "error" in await answered


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_servers_forget_what_an_asynchronous_replica_lacks(site: Site) -> None:
    """The waiting server reaches the new primary when that has used the lost numbers again."""
    primary = site.database()
    relay, slower = site.relay(primary), site.relay(primary)
    one = await site.start(relay.through(primary.url()))
    await one.create()
    await one.store(b"old")
    replica = site.database(primary)
    wait_for(lambda: has_message(replica, b"old"), "the replication")
    replica.stop()
    for number in range(10):
        await one.store(b"lag %d" % number)
    # it has copied them when it has started
    two = await site.start(slower.through(primary.url()), "two")
    primary.crash()
    replica.start()
    replica.sql("SELECT pg_promote()")
    relay.target = replica.port
    # without a message that would show it
    await until(lambda: site.has_warned(LOST), "the report of the loss")
    for number in range(20):
        await one.store(b"new %d" % number)
    slower.target = replica.port
    expected = dict(enumerate([b"old", *(b"new %d" % number for number in range(20))], 1))
    assert await one.messages() == expected
    await one.server.close()
    assert await two.messages() == expected
    await two.until_healthy()


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_standby_among_the_hosts_is_skipped_until_it_is_promoted(site: Site) -> None:
    primary = site.database()
    standby = site.database(primary)
    primary.configure("synchronous_standby_names", "*")
    url = primary.url().replace("127.0.0.1:", f"127.0.0.1:{standby.port},127.0.0.1:")
    one = await site.start(url)
    assert not await one.problem()
    await one.create()
    await one.store(b"before")
    primary.crash()
    answered = one.ask("s", b"meanwhile")
    await one.until_problem("the database")
    standby.sql("SELECT pg_promote()")
    assert await answered == {"stream": "S", "seq": 2}
    await one.until_healthy()
    assert not site.has_warned("has lost")
    await one.server.close()
    assert await (await site.start(url)).messages() == {1: b"before", 2: b"meanwhile"}


@pytest_twisted.ensureDeferred
async def test_silent_host_is_tried_only_once(site: Site) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        hosts = f"127.0.0.1:{silent.getsockname()[1]},127.0.0.1:"
        url = database().new_schema().replace("127.0.0.1:", hosts)
        one = await site.start(f"{url}&connect_timeout=2&application_name=silent")
        await one.create()
        for _ in range(3):
            await one.store(b"message")
            database().sql(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                " WHERE application_name = 'silent'"
            )
        assert await one.store(b"message") == 4
        silent.setblocking(False)
        silent.accept()[0].close()
        with pytest.raises(BlockingIOError):
            silent.accept()
