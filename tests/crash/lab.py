"""A server that is killed while clients use it, with a record of the confirmations that they
received."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from random import Random
from typing import Any, TypeVar

import nats
from nats.aio.client import Client
from nats.errors import TimeoutError as NatsTimeout
from nats.js.api import AckPolicy, ConsumerConfig
from nats.js.errors import NotFoundError

from tests.crash.child import CrashServer
from tests.support.patience import PATIENCE

__all__ = ["Broken", "Lab", "Results", "read_all", "fetch_pending"]

#: Seconds until an unacknowledged message is delivered again.
ACK_WAIT = 0.3


Result = TypeVar("Result")


class Broken(AssertionError):
    """A promise was not kept."""


class Results:
    """The messages and confirmations that the clients received."""

    def __init__(self) -> None:
        #: payloads of acknowledged messages, by sequence
        self.acknowledged: dict[int, bytes] = {}
        #: payloads of messages that a consumer received
        self.delivered: dict[int, bytes] = {}
        #: messages whose acknowledgement by the consumer was confirmed
        self.confirmed: set[int] = set()

    @property
    def everything(self) -> bool:
        """Whether the clients received messages and confirmations of every kind."""
        return bool(self.acknowledged and self.delivered and self.confirmed)


class Lab:
    """One server, and its disk.

    :param fault: one of :data:`tests.crash.server.FAULTS`.
    :param scale: the amount of work: 1 takes a second.
    """

    def __init__(self, directory: Path, fault: str = "-", scale: int = 1, seed: int = 0) -> None:
        self.chance = Random(seed)
        self.scale = scale
        self.disk = directory / "disk"
        self.disk.mkdir()
        config = f"jetstream {{ store_dir: {str(self.disk)!r} }}".replace("'", '"')
        variables = {"PUBSUB_DISK": str(self.disk)}
        self.server = CrashServer(directory, config, ["-m", "-1"], variables=variables, fault=fault)

    def run(self, function: Callable[[Client], Awaitable[Result]]) -> Result:
        """Start the server if it is not running, and run ``function`` with a client."""
        if not self.server.running:
            self.server.start()

        async def connected() -> Result:
            async with self.client() as client:
                return await function(client)

        return asyncio.run(connected())

    @asynccontextmanager
    async def client(self) -> AsyncIterator[Client]:
        """Connect a client that does not reconnect after the end of the server."""

        async def ignore(error: Exception) -> None:
            """Ignore errors, since the server is killed intentionally."""

        client = await nats.connect(self.server.url, allow_reconnect=False, error_cb=ignore)
        try:
            yield client
        finally:
            await client.close()

    def streams(self) -> list[Path]:
        """The directories of the streams."""
        return sorted(self.disk.glob("pubsub/streams/*/*"))

    def memory(self) -> int:
        """Return the memory of the server in bytes."""
        fields = Path(f"/proc/{self.server.pid}/statm").read_text().split()
        return int(fields[1]) * os.sysconf("SC_PAGESIZE")

    def kill_at_work(self, name: str = "S") -> Results:
        """Kill the server while clients publish and consume."""
        results = Results()

        async def work(client: Client) -> None:
            stream = client.jetstream()
            await stream.add_stream(name=name, subjects=[f"{name}.>"])

            async def record(message: Any) -> None:
                results.delivered[message.metadata.sequence.stream] = message.data

            await stream.subscribe("", stream=name, cb=record, config=_no_acks())
            config = ConsumerConfig(ack_wait=ACK_WAIT, max_ack_pending=100_000)
            pulls = await stream.pull_subscribe("", "C", stream=name, config=config)
            workers = [
                asyncio.create_task(_publish(stream, f"{name}.{number}", results))
                for number in range(50)
            ]
            workers.append(asyncio.create_task(_consume(pulls, results)))
            deadline = time.monotonic() + PATIENCE
            while not results.everything and time.monotonic() < deadline:
                await asyncio.sleep(0.01)
            await asyncio.sleep(self.chance.uniform(0.15, 0.3) * self.scale)
            self.server.kill()
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)

        self.run(work)
        if not results.everything:
            raise RuntimeError(f"the server did nothing for {PATIENCE:g} seconds")
        return results


def _no_acks() -> ConsumerConfig:
    """Return a new object for each consumer, since the client modifies it."""
    return ConsumerConfig(ack_policy=AckPolicy.NONE, inactive_threshold=60)


async def _publish(stream: Any, subject: str, results: Results) -> None:
    number = 0
    while True:
        number += 1
        payload = f"{subject} {number}".encode()
        ack = await stream.publish(subject, payload)
        results.acknowledged[ack.seq] = payload


async def _consume(pulls: Any, results: Results) -> None:
    while True:
        messages = await pulls.fetch(50)
        # some messages remain unacknowledged
        await asyncio.gather(*(_confirm(message, results) for message in messages[:40]))


async def _confirm(message: Any, results: Results) -> None:
    await message.ack_sync()
    results.confirmed.add(message.metadata.sequence.stream)


async def read_all(client: Client, name: str = "S") -> dict[int, bytes]:
    """All messages of a stream, by sequence."""
    stream = client.jetstream()
    try:
        left = (await stream.stream_info(name)).state.messages
    except NotFoundError:
        return {}
    pulls = await stream.pull_subscribe("", stream=name, config=_no_acks())
    found: dict[int, bytes] = {}
    while len(found) < left:
        for message in await pulls.fetch(min(1000, left - len(found))):
            found[message.metadata.sequence.stream] = message.data
    return found


async def fetch_pending(client: Client, name: str = "S") -> set[int]:
    """Return the messages that the consumer has not received yet."""
    pulls = await client.jetstream().pull_subscribe_bind("C", name)
    found: set[int] = set()
    info, deadline = await pulls.consumer_info(), time.monotonic() + PATIENCE
    owed = (info.num_pending or 0) + (info.num_ack_pending or 0)
    await asyncio.sleep(ACK_WAIT)
    while True:
        known = len(found)
        with suppress(NatsTimeout, asyncio.TimeoutError):
            messages = await pulls.fetch(max(1000, owed), timeout=ACK_WAIT / 2)
            found |= {message.metadata.sequence.stream for message in messages}
        # silence alone may be that of a busy machine
        if len(found) == known and (known >= owed or time.monotonic() > deadline):
            return found
