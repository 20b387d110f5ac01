"""Which server has the streams, with a clock that the tests advance."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.databases import database, missing

if missing():
    pytest.skip(missing(), allow_module_level=True)

import psycopg
from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock
from zope.interface.verify import verifyObject

from pubsub.errors import ConfigError
from pubsub.jetstream.store.postgresql import tables
from pubsub.jetstream.store.postgresql.shared import GONE, PostgresqlBackend
from pubsub.store_interfaces import (
    EncryptionKeys,
    IHurriedStore,
    IIdentifiedStore,
    IMeasuredStore,
    IReportingStore,
    ISegmentArchive,
    IShard,
    ISharedStoreBackend,
    StoreExtras,
    StoreFailed,
)
from tests.jetstream.store.postgresql.sharing import DELAY, PATIENCE, Server
from tests.jetstream.store.stores import ArchiveInMemory
from tests.support.disk import TestDisk


@pytest.fixture
def servers() -> Iterator[tuple[Server, Server]]:
    url = database().new_schema()
    one, two = Server("one", url), Server("two", url)
    one.acquire()
    one.watch()
    two.acquire()
    yield one, two
    one.kill()
    two.kill()


def test_one_server_has_the_streams(servers: tuple[Server, Server]) -> None:
    one, two = servers
    assert one.active
    assert one.publish(b"1") is None
    for _ in range(2 * int(PATIENCE)):
        one.live(1)
        two.live(1)
    assert one.active
    assert not two.active


def test_server_that_stops_hands_over_at_once(servers: tuple[Server, Server]) -> None:
    one, two = servers
    assert one.publish(b"1") is None
    one.recovered[0].close()
    one.live()
    one.stores[0].close()
    one.live()
    # requests are refused until another server has the streams
    assert one.streams.vacant
    assert not two.streams.vacant
    one.streams.release()
    one.live()
    two.live()
    assert two.active
    assert two.recover() == [b"1"]


def test_server_whose_session_has_ended_is_replaced_soon(servers: tuple[Server, Server]) -> None:
    one, two = servers
    assert one.publish(b"1") is None
    two.live()
    one.kill()
    two.live(GONE / 2)
    assert not two.active
    two.live(GONE + 1)
    assert two.active
    assert two.recover() == [b"1"]


def test_frozen_server_is_replaced_later_and_its_commits_fail(
    servers: tuple[Server, Server],
) -> None:
    one, two = servers
    assert one.publish(b"1") is None
    two.live()
    two.live(PATIENCE / 2)
    assert not two.active
    two.live(PATIENCE)
    assert two.active
    assert two.recover() == [b"1"]
    # the first server continues, and does not know that time has passed
    failure = one.publish(b"stale")
    assert failure.check(StoreFailed)
    assert "another server has taken over" in failure.getErrorMessage()
    assert two.publish(b"2") is None
    one.live(1)
    assert one.losses == ["another server has taken over"]
    two.kill()
    one.acquire()
    one.live(GONE + 1)
    assert one.recover() == [b"1", b"2"]


def test_without_the_fence_a_stale_message_is_acknowledged(
    servers: tuple[Server, Server], monkeypatch: pytest.MonkeyPatch
) -> None:
    """This shows that the test above can fail."""
    one, two = servers
    assert one.publish(b"1") is None
    two.live()
    two.live(PATIENCE + 1)
    assert two.recover() == [b"1"]
    write = tables.write

    def write_always(connection: Any, epoch: int, before: int, *changes: Any) -> int:
        row = tables.read_writer(connection)
        return write(connection, row.epoch, row.change, *changes)

    monkeypatch.setattr(tables, "write", write_always)
    monkeypatch.setattr(tables, "show_life", lambda *arguments: "")
    assert one.publish(b"stale") is None


def test_server_that_does_not_reach_the_database_gives_up_before_it_is_replaced(
    servers: tuple[Server, Server], monkeypatch: pytest.MonkeyPatch
) -> None:
    one, two = servers
    assert one.publish(b"1") is None

    def fail(*arguments: Any) -> None:
        raise StoreFailed("the network is down")

    for sessions in one.streams._sessions:
        monkeypatch.setattr(sessions, "use", fail)
    steps = 0
    while not two.active:
        one.live(DELAY)
        two.live(DELAY)
        steps += 1
        assert not (one.active and two.active)
        assert steps * DELAY < 2 * PATIENCE
    assert one.losses == ["the network is down"]
    assert one.publish(b"2").check(StoreFailed)
    assert two.recover() == [b"1"]


def test_active_server_keeps_its_streams_when_the_database_restarts(
    servers: tuple[Server, Server],
) -> None:
    """Even if the other server connects again before it."""
    one, two = servers
    assert one.publish(b"1") is None
    two.live()

    def fail(*arguments: Any) -> None:
        raise StoreFailed("the database is starting")

    with pytest.MonkeyPatch.context() as patch:
        for each in servers:
            each.end_connections()
            for sessions in each.streams._sessions:
                patch.setattr(sessions, "use", fail)
            each.live(PATIENCE / 2)
    # it looks at the database first
    two.live(GONE - 2 * DELAY)
    assert not two.active
    for _ in range(round(2 * GONE / DELAY)):
        one.live(DELAY)
        two.live(DELAY)
        assert one.active
        assert not two.active
    assert one.publish(b"2") is None


def test_server_notices_a_database_that_does_not_answer(servers: tuple[Server, Server]) -> None:
    """It must not wait for the end of its request."""
    one, _ = servers
    for sessions in one.streams._sessions:
        sessions.in_thread = lambda *arguments: Deferred()
    one.live(PATIENCE)
    assert one.losses == ["the database does not answer"]


def test_store_is_not_closed_while_a_thread_waits_for_the_database(
    servers: tuple[Server, Server],
) -> None:
    """The thread may hold a lock for which the reactor would wait."""
    one, _ = servers
    store, hanging = one.stores[0], Deferred[None]()
    store._run = lambda *arguments: hanging
    store._in_thread(store._manifest.write)
    closed: list[None] = []
    store.close().addCallback(closed.append)
    one.live()
    assert not closed
    hanging.callback(None)
    assert closed


def test_server_that_was_too_busy_to_show_life_keeps_its_streams(
    servers: tuple[Server, Server],
) -> None:
    one, _ = servers
    while not one.streams._shown.called:
        one.live(DELAY)
    one.clock.advance(2 * PATIENCE)
    one.live()
    assert one.active
    assert one.publish(b"1") is None


def test_server_without_the_encryption_key_changes_nothing() -> None:
    url = database().new_schema()
    one = Server("one", url)
    one.streams._extras = StoreExtras(EncryptionKeys("a secret"))
    one.acquire()
    assert one.publish(b"hidden text") is None
    with psycopg.connect(url) as connection:
        (stored,) = connection.execute(
            "SELECT string_agg(data, '' ORDER BY change) FROM pubsub_blocks"
        ).fetchall()
    assert b"hidden text" not in stored[0]
    one.kill()
    two = Server("two", url)
    for keys in (None, EncryptionKeys("another")):
        two.streams._extras = StoreExtras(keys)
        two.acquire()
        two.live(GONE + 1)
        assert two.stores.pop().check(StoreFailed)
    two.streams._extras = StoreExtras(EncryptionKeys("a secret"))
    two.acquire()
    two.live(GONE + 1)
    assert two.recover() == [b"hidden text"]
    two.kill()


def test_server_that_returns_after_a_crash_is_ready_when_it_has_its_streams(
    servers: tuple[Server, Server],
) -> None:
    one, two = servers
    assert one.publish(b"1") is None
    one.kill()
    two.kill()
    again = Server("one", one.url)
    settled: list[None] = []
    again.streams.settled().addCallback(settled.append)
    again.acquire()
    assert not settled
    again.live(GONE)
    assert settled
    assert again.recover() == [b"1"]
    again.kill()


def test_a_directory_belongs_to_one_server(servers: tuple[Server, Server]) -> None:
    one, _ = servers
    other = one.make()
    results: list[Any] = []
    other.acquire().addBoth(results.append)
    assert results[0].check(StoreFailed)
    assert "in use by another server" in results[0].getErrorMessage()


def test_waiting_server_can_stop(servers: tuple[Server, Server]) -> None:
    _, two = servers
    closed: list[Any] = []
    two.streams.settled().addCallback(closed.append)
    two.streams.close().addCallback(closed.append)
    two.live()
    assert closed == [None, None]
    assert two.stores == []


def open_backend(options: dict[str, Any], extras: StoreExtras | None = None) -> Any:
    backend = PostgresqlBackend()
    verifyObject(ISharedStoreBackend, backend)
    return backend.open_shared(
        "/none", MemoryReactorClock(), "a", 0.0, options, extras or StoreExtras()
    )


def test_store_provides_its_interfaces(servers: tuple[Server, Server]) -> None:
    for each in open_backend({"url": "dbname=x", "takeover": "5s", "shards": 2}):
        for interface in (IShard, IReportingStore, IIdentifiedStore, IHurriedStore):
            verifyObject(interface, each)
    verifyObject(IMeasuredStore, servers[0].stores[0])


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({}, "requires url and also accepts takeover"),
        ({"url": "dbname=x", "other": 1}, "requires url and also accepts takeover"),
        ({"url": "dbname=x", "takeover": "soon"}, "error parsing takeover"),
        ({"url": "dbname=x", "takeover": "1s"}, "at least 3s"),
        ({"url": "password 'secret"}, "url is not a valid connection string"),
    ],
)
def test_invalid_options_are_refused_without_the_password(
    options: dict[str, Any], error: str
) -> None:
    with pytest.raises(ConfigError, match=error) as caught:
        open_backend(options)
    assert "secret" not in str(caught.value)


def test_archive_is_refused() -> None:
    archive = ArchiveInMemory(TestDisk())
    verifyObject(ISegmentArchive, archive)
    with pytest.raises(ConfigError, match="supports no archive"):
        open_backend({"url": "dbname=x"}, StoreExtras(archive=archive))


def test_streams_are_vacant_until_their_new_server_has_opened_them() -> None:
    server = Server("waiting", database().new_schema())
    with psycopg.connect(server.url, autocommit=True) as connection:
        tables.create_tables(connection)
        epoch = tables.claim(connection, tables.read_writer(connection), "new")
        server.acquire()
        assert server.streams.vacant
        tables.show_life(connection, epoch)
        server.live()
        assert not server.streams.vacant
    server.kill()
