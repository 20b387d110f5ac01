"""Two servers with the shards of one database, each active for its streams."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from nats.errors import Error as NatsError

from pubsub.testing.child import ChildServer
from tests.jetstream.store.postgresql.takeovers import connect, make_server
from tests.support.databases import database, missing
from tests.support.patience import PATIENCE, make_nats_py_patient
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(missing()), reason=missing())]

NAMES = [f"S{number}" for number in range(6)]

Servers = tuple[ChildServer, ChildServer]


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    """A cluster of two."""
    make_nats_py_patient()
    url, ports = database().new_schema(), (free_port(), free_port())
    one, two = (
        make_server(
            tmp_path,
            name,
            url,
            options="shards: 2",
            more=f'cluster {{ name: c, listen: "127.0.0.1:{own}", pool_size: 1\n'
            f'routes: ["nats://127.0.0.1:{other}"] }}',
        )
        for name, own, other in (("one", *ports), ("two", *reversed(ports)))
    )
    with one, two:
        yield one, two


async def accepted(request: Callable[[], Awaitable[Any]]) -> Any:
    """Repeat a request until it is not refused: a server that has given up a shard refuses those
    about its streams until it knows its successor."""
    while True:
        with contextlib.suppress(NatsError):
            return await request()


async def stream_infos(client: Any) -> dict[str, Any]:
    """Describe each stream, when all have a server."""
    stream_info = client.jetstream().stream_info
    return {name: await accepted(partial(stream_info, name)) for name in NAMES}


async def leaders(client: Any) -> dict[str, str]:
    """The server of each stream, when all have one."""
    return {name: info.cluster.leader for name, info in (await stream_infos(client)).items()}


async def until_shared(client: Any) -> dict[str, str]:
    """Wait until both servers have streams."""
    while True:
        found = await leaders(client)
        if len(set(found.values())) == 2:
            return found
        await asyncio.sleep(0.05)


async def create(client: Any) -> None:
    add = client.jetstream().add_stream
    for name in NAMES:
        await accepted(partial(add, name=name, subjects=[f"{name}.>"]))


async def publish(
    client: Any, acked: Counter[str], rounds: int, ended: asyncio.Event | None = None
) -> None:
    """Publish to all streams; count the acknowledged messages.

    :param ended: is set before this is cancelled: nats.py can turn that into an error.
    """

    async def publish_to(name: str) -> None:
        for number in range(rounds):
            if ended is not None and ended.is_set():
                return
            with contextlib.suppress(NatsError):
                await client.jetstream().publish(f"{name}.x", b"%d" % number, timeout=PATIENCE)
                acked[name] += 1

    await asyncio.gather(*map(publish_to, NAMES))


async def check(client: Any, acked: Counter[str]) -> None:
    """Check that the streams have at least the acknowledged messages."""
    for name, info in (await stream_infos(client)).items():
        assert info.state.messages >= acked[name]


def test_each_server_is_active_for_its_streams(servers: Servers) -> None:
    one, two = servers

    async def run() -> None:
        client, acked = await connect(two), Counter[str]()
        await create(client)
        await until_shared(client)
        await publish(client, acked, 20)
        assert all(acked[name] == 20 for name in NAMES)
        assert sorted(await _names(client)) == NAMES
        ended = asyncio.Event()
        publishing = asyncio.create_task(publish(client, acked, 10**9, ended))
        while min(acked.values()) < 30:
            await asyncio.sleep(0.001)
        one.kill()
        assert set((await leaders(client)).values()) == {"two"}
        ended.set()
        publishing.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await publishing
        await check(client, acked)
        before = acked.copy()
        await publish(client, acked, 10)
        assert acked - before == Counter(dict.fromkeys(NAMES, 10))
        # the killed one gets a shard again, without a loss
        one.start()
        await until_shared(client)
        await check(client, acked)
        await client.close()

    asyncio.run(run())


async def _names(client: Any) -> list[str]:
    return [info.config.name for info in await accepted(client.jetstream().streams_info)]


def test_server_that_stops_leaves_its_streams_to_the_other(servers: Servers) -> None:
    one, two = servers

    async def run() -> None:
        client, acked = await connect(one), Counter[str]()
        await create(client)
        await until_shared(client)
        await publish(client, acked, 10)
        two.stop()
        assert set((await leaders(client)).values()) == {"one"}
        await publish(client, acked, 10)
        assert all(acked[name] == 20 for name in NAMES)
        await check(client, acked)
        await client.close()

    asyncio.run(run())
