"""Two servers with one database: one of them is killed or frozen at work.

The silence after which a frozen server is replaced is long here, so that a busy machine does not
cause a takeover. The test ends the sessions of the frozen server instead, as a lost network does.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from pathlib import Path

import pytest
from nats.errors import Error as NatsError

from tests.jetstream.store.postgresql.takeovers import (
    Acked,
    Lost,
    _stale_answer,
    check,
    connect,
    make_server,
    publish,
    wait_for_streams,
)
from tests.support.databases import Database, database, missing
from tests.support.patience import make_nats_py_patient, wait_for
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(missing()), reason=missing())]

ROOT = Path(__file__).parents[4]
_CODE = """
import sys
sys.path[:1] = []
sys.path.append({root!r})
from tests.jetstream.store.postgresql.unfenced import main
sys.exit(main())
"""
#: A server that ignores that another one has taken over.
UNFENCED = (sys.executable, "-c", _CODE.format(root=str(ROOT)))


def test_killed_server_is_replaced_and_nothing_acknowledged_is_lost(tmp_path: Path) -> None:
    make_nats_py_patient()
    url = database().new_schema()
    one, two = make_server(tmp_path, "one", url), make_server(tmp_path, "two", url)

    async def run() -> None:
        acked: Acked = {}
        client = await connect(one)
        await client.jetstream().add_stream(name="S", subjects=["s"])
        publishing = asyncio.create_task(publish(client, acked, 10**9, "to one"))
        while len(acked) < 200:
            await asyncio.sleep(0.001)
        one.kill()
        await publishing
        other = await connect(two)
        await wait_for_streams(other)
        await check(other, acked)
        await publish(other, acked, 100, "to two")
        await check(other, acked)
        await other.close()
        # the killed one returns, waits, and takes over when the other one stops
        one.start()
        assert "two has the streams, and this server waits" in one.log
        client = await connect(one)
        two.stop()
        await wait_for_streams(client)
        assert len(acked) >= 300
        await check(client, acked)
        await client.close()

    with one, two:
        asyncio.run(run())


def test_frozen_server_writes_nothing_after_it_was_replaced(tmp_path: Path) -> None:
    make_nats_py_patient()
    url = database().new_schema()
    one, two = make_server(tmp_path, "one", url), make_server(tmp_path, "two", url)
    with one, two:
        asyncio.run(_stale_answer(one, two, {}))
        wait_for(lambda: "another server has taken over" in one.log, "the loss of the streams")


def test_server_without_the_fence_is_noticed(tmp_path: Path) -> None:
    """This fault shows that the test above can fail."""
    make_nats_py_patient()
    url = database().new_schema()
    one, two = make_server(tmp_path, "one", url, UNFENCED), make_server(tmp_path, "two", url)
    with one, two, pytest.raises(Lost, match="stale"):
        asyncio.run(_stale_answer(one, two, {}))


def test_client_of_a_cluster_stays_connected_when_another_server_takes_over(
    tmp_path: Path,
) -> None:
    """The server that waits forwards its requests to the active one, and then answers itself."""
    make_nats_py_patient()
    url = database().new_schema()
    ports = free_port(), free_port()
    one, two = (
        make_server(
            tmp_path,
            name,
            url,
            more=f'cluster {{ name: c, listen: "127.0.0.1:{own}", pool_size: 1\n'
            f'routes: ["nats://127.0.0.1:{other}"] }}',
        )
        for name, own, other in (("one", *ports), ("two", *reversed(ports)))
    )

    async def run() -> None:
        client = await connect(two)
        acked: Acked = {}
        while True:
            with contextlib.suppress(NatsError):
                # when the route is open
                await client.jetstream().add_stream(name="S", subjects=["s"])
                break
            await asyncio.sleep(0.02)
        await publish(client, acked, 100, "through the cluster")
        one.kill()
        await wait_for_streams(client)
        await publish(client, acked, 100, "directly")
        assert len(acked) == 200
        await check(client, acked)
        await client.close()

    with one, two:
        asyncio.run(run())


def test_publishers_wait_while_the_database_restarts(tmp_path: Path) -> None:
    make_nats_py_patient()
    own = Database(fsync="off")
    server = make_server(tmp_path, "one", own.new_schema())

    async def run() -> None:
        client = await connect(server)
        await client.jetstream().add_stream(name="S", subjects=["s"])
        acked: Acked = {}
        await publish(client, acked, 100, "before")
        own.stop()
        publishing = asyncio.create_task(publish(client, acked, 100, "meanwhile"))
        # this request has an answer when the server has received the messages before it
        await client.jetstream().get_msg("S", 1)
        assert len(acked) == 100
        own.start()
        await publishing
        assert len(acked) == 200
        await check(client, acked)
        await client.close()

    try:
        with server:
            asyncio.run(run())
    finally:
        own.remove()
