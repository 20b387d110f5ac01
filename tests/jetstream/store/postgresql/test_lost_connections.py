"""Connections that are lost for one side only, or stay silent; and locks that others hold."""

from __future__ import annotations

import socket
from unittest.mock import Mock

import pytest
import pytest_twisted
from twisted.internet.defer import ensureDeferred

from pubsub.errors import PubSubError
from tests.jetstream.store.postgresql.sites import SHORT, Site
from tests.support.databases import database
from tests.support.patience import until


def sessions_of(name: str) -> set[int]:
    found = database().sql(f"SELECT pid FROM pg_stat_activity WHERE datname = '{name}'")
    return {pid for (pid,) in found}


@pytest_twisted.ensureDeferred
async def test_half_open_sessions_are_ended_and_the_server_keeps_the_streams(site: Site) -> None:
    name, relay = database().new_database(), site.relay(database())
    one = await site.start(relay.through(database().url_of(name)))
    await one.create()
    await one.store(b"before")
    former = sessions_of(name)
    assert len(former) == 2
    relay.forget()
    assert await one.ask("s", b"after") == {"stream": "S", "seq": 2}
    await until(lambda: not former & sessions_of(name), "the end of the former sessions")
    await one.until_healthy()
    assert not site.has_warned("has lost")


@pytest.mark.parametrize("fault", ["cut_after", "lose_answer_to"])
@pytest_twisted.ensureDeferred
async def test_message_is_stored_once_if_the_connection_ends_in_its_transaction(
    site: Site, fault: str
) -> None:
    url, relay = database().new_schema(), site.relay(database())
    one = await site.start(relay.through(url))
    await one.create()
    setattr(relay, fault, b"interrupted")
    assert await one.ask("s", b"interrupted") == {"stream": "S", "seq": 1}
    assert not getattr(relay, fault)
    await one.store(b"next")
    await one.server.close()
    assert await (await site.start(url)).messages() == {1: b"interrupted", 2: b"next"}


@pytest.mark.parametrize("can_reread", [True, False])
@pytest_twisted.ensureDeferred
async def test_next_server_ends_the_open_transaction_of_one_that_is_cut_off(
    site: Site, can_reread: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not can_reread:
        failing = Mock(side_effect=OSError("the local copy is unreadable"))
        monkeypatch.setattr("pubsub.jetstream.store.files.stream._read_synced", failing)
    url, relay = database().url_of(database().new_database()), site.relay(database())
    one = await site.start(f"{relay.through(url)}?application_name=one", takeover=SHORT)
    await one.create()
    first = await one.store(b"before")
    two = await site.start(url, "two", takeover=SHORT)
    relay.cut_after, relay.target = b"cut off", 0
    answered = one.ask("s", b"cut off")
    await until(lambda: not relay.cut_after, "the transaction")
    relay.silence()
    assert "error" in await answered
    assert "message" not in await one.api("STREAM.MSG.GET.S", seq=first + 1)
    last = await two.store(b"after")
    assert await two.messages() == {first: b"before", last: b"after"}
    assert "database" in await one.problem()


@pytest_twisted.ensureDeferred
@pytest.mark.slow
async def test_silent_connections_are_replaced(site: Site) -> None:
    url, relay = database().new_schema(), site.relay(database())
    one = await site.start(url)
    await one.create()
    await one.store(b"before")
    two = await site.start(relay.through(url), "two", takeover=SHORT)
    assert not await two.problem()
    relay.silence()
    await two.until_problem("does not answer")
    # as a standby
    await two.until_healthy()
    await one.server.close()
    assert await two.messages() == {1: b"before"}
    relay.silence()
    await two.until_problem("has lost the streams")
    assert (await two.messages())[1] == b"before"


@pytest_twisted.ensureDeferred
async def test_lock_of_an_operator_is_reported_and_left_alone(site: Site) -> None:
    import psycopg

    url = database().new_schema()
    one = await site.start(url)
    await one.create()
    with psycopg.connect(url) as operator:
        operator.execute("LOCK pubsub_blocks")
        answered = one.ask("s", b"waits")
        await one.until_problem("lock timeout")
        assert not answered.called
        operator.commit()
    assert await answered == {"stream": "S", "seq": 1}
    await one.until_healthy()


@pytest_twisted.ensureDeferred
async def test_server_without_its_database_says_so(site: Site) -> None:
    url, relay = database().new_schema(), site.relay(database())
    through, relay.target = relay.through(url), 0
    one = await site.start(through)
    assert "the database" in await one.problem()
    assert site.has_warned("no streams yet: the database")
    relay.target = database().port
    await one.create()
    assert not await one.problem()


@pytest_twisted.ensureDeferred
async def test_server_stops_while_it_connects(site: Site) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"postgresql://a@127.0.0.1:{silent.getsockname()[1]}/a?connect_timeout=1000"
        one = site.node(url)
        opening = one.server.open()

        async def refusal() -> None:
            with pytest.raises(PubSubError, match="stopped during its start"):
                await opening

        refused = ensureDeferred(refusal())
        silent.setblocking(False)
        accepted = []

        def has_connected() -> bool:
            try:
                accepted.append(silent.accept()[0])
            except BlockingIOError:
                return False
            return True

        await until(has_connected, "the connection")
        await one.server.close()
        await refused
        accepted[0].close()
