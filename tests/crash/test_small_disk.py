"""A server on a real file system that is full can be emptied by its clients."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from pathlib import Path

import nats
import pytest
from nats.aio.client import Client

from pubsub.testing.child import ChildServer
from tests.crash.requests import Refused, api, ask, read_stream
from tests.support.pages import health
from tests.support.patience import PATIENCE

#: the error for a message that does not fit
FULL = 10023


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of 2 MB, in a namespace that lasts as long as a process of its own."""
    if shutil.which("unshare") is None:
        pytest.skip("needs unshare")
    (tmp_path / "disk").mkdir()
    script = 'mount -t tmpfs -o size=2m small "$0" && echo mounted && cat'
    command = ["unshare", "-rm", "sh", "-c", script, tmp_path / "disk"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        if not holder.stdout.readline():
            pytest.skip("needs the right to make a mount namespace")
        yield Path(f"/proc/{holder.pid}/root{tmp_path}/disk")


@pytest.fixture
def server(tmp_path: Path, disk: Path) -> Iterator[ChildServer]:
    config = f'jetstream {{ store_dir: "{disk}", max_file_store: 1GB }}'
    with ChildServer(tmp_path, config, ["-m", "-1"]) as running:
        yield running


def use(server: ChildServer, function: Callable[[Client], Awaitable[None]]) -> None:
    async def connected() -> None:
        async with await nats.connect(server.url) as client:
            await function(client)

    asyncio.run(connected())


def take_the_rest(disk: Path) -> None:
    with suppress(OSError), (disk / "other").open("ab", buffering=0) as file:
        while True:
            file.write(bytes(4096))


async def is_stored(client: Client, subject: str = "s.a") -> bool:
    try:
        await ask(client, subject, bytes(3000))
    except Refused as error:
        if error.code != FULL:
            raise
        return False
    return True


async def fill(client: Client, **config: object) -> None:
    await api(client, "STREAM.CREATE.S", name="S", subjects=["s.>"], allow_direct=True, **config)
    while all(await asyncio.gather(*(is_stored(client, f"s.{each}") for each in "aab"))):
        pass


async def resumes(client: Client) -> None:
    deadline = time.monotonic() + PATIENCE
    while not await is_stored(client):
        assert time.monotonic() < deadline, "messages are still refused"
        await asyncio.sleep(0.02)


def test_full_disk_is_read_and_purged_again_and_again(server: ChildServer, disk: Path) -> None:
    async def empty(client: Client) -> None:
        stored = await read_stream(client, "S")
        assert len(stored) > 100
        watch = await client.jetstream().subscribe("s.>", stream="S", ordered_consumer=True)
        assert (await watch.next_msg(PATIENCE)).data == bytes(3000)
        await watch.unsubscribe()
        await api(client, "STREAM.MSG.DELETE.S", seq=max(stored))
        await api(client, "STREAM.PURGE.S", **purge)
        await resumes(client)

    for purge in ({"filter": "s.a"}, {"keep": 1}, {}):
        use(server, fill)
        assert "is full" in health(server)
        assert "is full" in server.log
        if purge != {"keep": 1}:
            server.kill()
            take_the_rest(disk)
            server.start()
        take_the_rest(disk)
        use(server, empty)


def test_work_queue_is_consumed_beside_a_publisher_that_insists(
    server: ChildServer, disk: Path
) -> None:
    async def consume(client: Client) -> None:
        stored = await read_stream(client, "S")
        pulls = await client.jetstream().pull_subscribe("", "worker", stream="S")
        for seq in stored:
            (message,) = await pulls.fetch(1, PATIENCE)
            assert (message.metadata.sequence.stream, message.metadata.num_delivered) == (seq, 1)
            # these reach the server together with the acknowledgement
            for _ in range(3):
                await client.publish("s.c", bytes(3000))
            await message.ack_sync(PATIENCE)
        assert (await api(client, "STREAM.INFO.S"))["state"]["last_seq"] > max(stored)

    use(server, lambda client: fill(client, retention="workqueue"))
    server.stop()
    take_the_rest(disk)
    server.start()
    use(server, consume)
