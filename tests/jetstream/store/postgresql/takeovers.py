"""Server processes that take over each other's streams, and their publishers."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import nats
from nats.errors import Error as NatsError

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.databases import database
from tests.support.patience import PATIENCE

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
