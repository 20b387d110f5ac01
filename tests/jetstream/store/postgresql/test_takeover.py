"""Two servers with one database: one of them is killed or frozen at work.

The silence after which a frozen server is replaced is long here, so that a busy machine does not
cause a takeover. The test ends the sessions of the frozen server instead, as a lost network does.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.errors import Error as NatsError

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.databases import Database, database, missing
from tests.support.patience import PATIENCE, make_nats_py_patient, wait_for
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
#: The messages that are on their way at the same time.
WINDOW = 50

Acked = dict[int, bytes]


class Lost(Exception):
    """An acknowledged message is not in the stream."""


def make_server(
    directory: Path,
    name: str,
    url: str,
    command: Sequence[str] = OWN_COMMAND,
    more: str = "",
    options: str = "",
) -> ChildServer:
    (directory / name).mkdir()
    config = (
        f"server_name: {name}\n"
        f'jetstream {{ store_dir: "{directory}/{name}/store", backend: postgresql\n'
        f'backend_options {{ url: "{url}&application_name={name}", takeover: "300s"\n'
        f"{options} }} }}\n{more}"
    )
    return ChildServer(directory / name, config, command=command)


async def connect(server: ChildServer) -> Any:
    async def ignore(error: Exception) -> None:
        """The server of this client ends."""

    return await nats.connect(server.url, error_cb=ignore, allow_reconnect=False)


async def publish(client: Any, acked: Acked, count: int, text: str) -> None:
    """Publish messages, and add those that are acknowledged, until the server ends."""
    stream = client.jetstream()

    async def publish_some(first: int) -> None:
        for number in range(first, count, WINDOW):
            payload = f"{text} {number}".encode()
            ack = await stream.publish("s", payload, timeout=PATIENCE)
            acked[ack.seq] = payload

    working = [asyncio.create_task(publish_some(first)) for first in range(WINDOW)]
    ended = asyncio.create_task(_until_closed(client))
    await asyncio.wait([ended, asyncio.gather(*working, return_exceptions=True)],
                       return_when=asyncio.FIRST_COMPLETED)  # fmt: skip
    for task in (*working, ended):
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError, NatsError):
            await task


async def _until_closed(client: Any) -> None:
    while not client.is_closed:
        await asyncio.sleep(0.01)


async def wait_for_streams(client: Any) -> None:
    """Return when this server has the streams."""
    while True:
        with contextlib.suppress(NatsError):
            await client.jetstream().stream_info("S")
            return
        await asyncio.sleep(0.02)


async def check(client: Any, acked: Acked) -> None:
    """Check that the stream has all acknowledged messages.

    :raises Lost: it has not.
    """
    stream = client.jetstream()
    last = (await stream.stream_info("S")).state.last_seq
    if acked and max(acked) > last:
        raise Lost(acked[max(acked)])
    found = await asyncio.gather(*(stream.get_msg("S", seq) for seq in acked))
    for message, payload in zip(found, acked.values(), strict=True):
        if message.data != payload:
            raise Lost(payload)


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


async def _stale_answer(frozen: ChildServer, other: ChildServer, acked: Acked) -> None:
    """Publish to a frozen server that is replaced meanwhile, and let it continue."""
    client, survivor = await connect(frozen), await connect(other)
    await client.jetstream().add_stream(name="S", subjects=["s"])
    await publish(client, acked, 100, "before")
    answers = await client.subscribe("answers")
    await client.flush()
    os.kill(frozen.pid, signal.SIGSTOP)
    try:
        await client.publish("s", b"stale", reply="answers")
        _end_sessions("one")
        await wait_for_streams(survivor)
        await publish(survivor, acked, 10, "after")
    finally:
        os.kill(frozen.pid, signal.SIGCONT)
    answer = await answers.next_msg(timeout=PATIENCE)
    # the answer is empty if the stream has been closed already
    found = json.loads(answer.data or b'{"error":{}}')
    if "error" not in found:
        acked[found["seq"]] = b"stale"
    await check(survivor, acked)
    await client.close()
    await survivor.close()


def _end_sessions(name: str) -> None:
    """End the sessions of a server, as PostgresSQL does when it does not reach the server."""
    import psycopg

    with psycopg.connect(database().url()) as connection:
        connection.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = %s",
            (name,),
        )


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
