"""The nats command backs up an account of this server, and restores it at another one: old and new
versions of nats-server."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.aio.client import Client
from nats.js.api import AckPolicy, ConsumerConfig

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.docs.howtos import run
from tests.interop.nats_cli import Commands
from tests.interop.various_streams import (
    ask,
    create_streams,
    describe,
    describe_streams,
    new_stream,
    publish,
)
from tests.support.needs.programs import program, version_of
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop

#: seconds for one answer
_WAIT = PATIENCE
#: a gap that is longer than the ones within a file
_GAP = 1500


@pytest.fixture(params=["older_server", "followed_server"])
def other_server(request: pytest.FixtureRequest) -> str:
    """An old nats-server, and a current one."""
    return str(request.getfixturevalue(request.param))


async def _fill(client: Client, memory: bool) -> None:
    """Create streams of all kinds, with ``memory`` also one that only exists in memory."""
    js = client.jetstream(timeout=_WAIT)
    await create_streams(client, {})
    await new_stream(client, "NEW", subjects=["new"])
    if not memory:
        return
    await new_stream(client, "MEMORY", subjects=["m.>"], storage="memory", allow_msg_ttl=True)
    await js.publish("m.a", b"first")
    await publish(client, "m.b", _GAP, b"%d")
    await js.purge_stream("MEMORY", subject="m.b.*")
    await js.publish("m.a", b"expires", headers={"Nats-TTL": "1h"})
    config = ConsumerConfig(ack_policy=AckPolicy.EXPLICIT, mem_storage=True, ack_wait=_WAIT)
    reader = await js.pull_subscribe("m.>", durable="m", config=config)
    first, _ = await reader.fetch(2, timeout=_WAIT)
    await first.nak()
    await reader.fetch(1, timeout=_WAIT)


async def _described(client: Client, memory: bool) -> dict[str, Any]:
    """Everything that has to be the same on both servers."""
    streams = ("NEW", "MEMORY") if memory else ("NEW",)
    found = {**await describe(client), **await describe_streams(client, *streams)}
    for name in streams:
        # nats-server 2.15 lists 0 for a new stream, and version 2.9 leaves out long gaps
        for field in ("num_deleted", "deleted"):
            found[name][1].pop(field, None)
    if not memory:
        return found
    info = await ask(client, "CONSUMER.INFO.MEMORY.m", {})
    names = "delivered", "ack_floor", "num_ack_pending", "num_redelivered", "num_pending"
    # the overhead of a message in memory is another one
    del found["MEMORY"][1]["bytes"]
    found["MEMORY.m"] = [info[name] for name in names]
    for place in found["MEMORY.m"][:2]:
        place.pop("last_active", None)
    return found


def _back_up(directory: Path, fill: Callable[[Client], Awaitable[None]], config: str = "") -> Path:
    """Back up an account of this server; return the directory with its streams."""
    backup = directory / "backup"

    async def connect() -> None:
        client = await nats.connect(server.url)
        await fill(client)
        await client.close()

    config = f'jetstream {{ store_dir: "{directory}", {config} }}'
    with ChildServer(directory, config, command=OWN_COMMAND) as server:
        run(connect)
        Commands(server, directory).run("account", "backup", str(backup), "--force")
    return backup


def test_an_account_moves_to_any_version(other_server: str, tmp_path: Path) -> None:
    described = {}
    # up to this version, the command itself refuses to back up streams in memory
    memory = version_of(program("NATS_CLI", "nats")) > (0, 5, 0)

    async def leave(client: Client) -> None:
        await _fill(client, memory)
        described.update(await _described(client, memory))

    async def arrive() -> None:
        client = await nats.connect(server.url)
        assert await _described(client, memory) == described
        await client.close()

    backup = _back_up(tmp_path, leave, "backup_format: 2.9")
    place = tmp_path / "theirs"
    place.mkdir()
    with ChildServer(place, args=["-js", "-sd", str(place)], command=[other_server]) as server:
        Commands(server, tmp_path).run("account", "restore", str(backup))
        run(arrive)


def test_old_versions_refuse_the_usual_format(older_server: str, tmp_path: Path) -> None:
    async def fill(client: Client) -> None:
        await new_stream(client, "S", subjects=["s"])

    backup = _back_up(tmp_path, fill)
    place = tmp_path / "theirs"
    place.mkdir()
    with ChildServer(place, args=["-js", "-sd", str(place)], command=[older_server]) as server:
        commands = Commands(server, tmp_path)
        with pytest.raises(AssertionError, match="restore failed"):
            commands.run("account", "restore", str(backup))
