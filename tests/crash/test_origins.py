"""Mirrors and sources copy each message once, even if both servers have power failures."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.aio.client import Client
from nats.errors import Error

from pubsub.testing.child import ChildServer
from tests.crash.child import CrashServer
from tests.crash.lab import Broken
from tests.support.patience import PATIENCE
from tests.support.ports import free_port

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

_EXTERNAL = {"api": "$JS.origin.API", "deliver": ""}


class _Lab:
    """Two servers: one with the origins, the other with the copies."""

    def __init__(self, directory: Path, fault: str) -> None:
        port = free_port()
        self.origin = self._server(directory, "origin", f'listen: "127.0.0.1:{port}"', "-")
        remote = f'remotes: [ {{ url: "nats://127.0.0.1:{port}" }} ], reconnect: 1'
        self.copy = self._server(directory, "copy", remote, fault)
        #: payloads whose storage in the origins was confirmed
        self.confirmed: set[str] = set()
        self._number = 0

    def _server(self, directory: Path, name: str, leafnodes: str, fault: str) -> ChildServer:
        place = directory / name
        disk = place / "disk"
        disk.mkdir(parents=True)
        config = (
            f'server_name: {name}\njetstream {{ store_dir: "{disk}", domain: {name} }}\n'
            f"leafnodes {{ {leafnodes} }}\n"
        )
        return CrashServer(place, config, variables={"PUBSUB_DISK": str(disk)}, fault=fault)

    async def create(self) -> None:
        """Create two origins, a mirror, and a work queue with a source."""
        async with _client(self.origin) as there, _client(self.copy) as here:
            await _ask(there, "STREAM.CREATE.O", name="O", subjects=["o.>"])
            await _ask(there, "STREAM.CREATE.W", name="W", subjects=["w.>"], retention="workqueue")
            mirror = {"name": "O", "external": _EXTERNAL}
            await _ask(here, "STREAM.CREATE.M", name="M", mirror=mirror)
            sources = [{"name": name, "external": _EXTERNAL} for name in "OW"]
            await _ask(here, "STREAM.CREATE.S", name="S", sources=sources)

    async def publish(self, seconds: float) -> None:
        """Publish to both origins until the time is over or a server has ended."""
        async with _client(self.origin) as client:
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                self._number += 1
                waiting = []
                for subject in ("o.a", "w.a"):
                    payload = f"{subject} {self._number}"
                    waiting.append((payload, client.request(subject, payload.encode(), timeout=1)))
                for payload, answer in waiting:
                    with suppress(Error):
                        if "error" not in json.loads((await answer).data):
                            self.confirmed.add(payload)

    async def wait_for_removal(self) -> None:
        """Wait until the work queue has removed messages, since these were copied."""
        end = time.monotonic() + PATIENCE / 2
        async with _client(self.origin) as client:
            while (await _ask(client, "STREAM.INFO.W"))["state"]["first_seq"] <= 1:
                assert time.monotonic() < end
                await asyncio.sleep(0.02)

    async def crash(self, server: ChildServer) -> None:
        """Let a server have a power failure while messages are copied."""
        goal, end = len(self.confirmed) + 4, time.monotonic() + PATIENCE / 2
        while len(self.confirmed) < goal:
            assert time.monotonic() < end, "the origins confirm nothing"
            await self.publish(0.1)
        publishing = asyncio.create_task(self.publish(1.0))
        await asyncio.sleep(0.7)
        server.kill()
        with suppress(Error, OSError):
            await publishing
        server.start()

    async def check(self) -> None:
        """Check that all confirmed messages were copied, and none twice."""
        async with _client(self.origin) as there, _client(self.copy) as here:
            end = time.monotonic() + PATIENCE / 2
            if b'"error"' in (await here.request("$JS.API.STREAM.INFO.S", timeout=30)).data:
                raise Broken("the copies are lost with their stream")
            while missing := self.confirmed - set(await _payloads(here, "S")):
                if time.monotonic() > end:
                    raise Broken(f"{len(missing)} of {len(self.confirmed)} messages are lost")
                await asyncio.sleep(0.5)
            twice = [
                text for text, count in Counter(await _payloads(here, "S")).items() if count > 1
            ]
            if twice:
                raise Broken(f"{len(twice)} of {len(self.confirmed)} messages were copied twice")
            # the mirror resumes independently of the sources
            origin, end = await _payloads(there, "O"), time.monotonic() + PATIENCE / 2
            while len(await _payloads(here, "M")) < len(origin) and time.monotonic() < end:
                await asyncio.sleep(0.5)
            if await _payloads(here, "M") != origin:
                raise Broken("the mirror differs from its origin")


@asynccontextmanager
async def _client(server: ChildServer) -> AsyncIterator[Client]:
    """A client that is closed at the end of a block."""

    async def ignore(error: Exception) -> None:
        """Ignore errors, since servers are killed intentionally."""

    client = await nats.connect(server.url, allow_reconnect=False, error_cb=ignore)
    try:
        yield client
    finally:
        await client.close()


async def _ask(client: Client, subject: str, **body: Any) -> Any:
    payload = json.dumps(body).encode()
    answer = json.loads((await client.request(f"$JS.API.{subject}", payload, timeout=30)).data)
    assert "error" not in answer, answer
    return answer


async def _payloads(client: Client, stream: str) -> list[str]:
    """The payloads of all messages."""
    state = (await _ask(client, f"STREAM.INFO.{stream}"))["state"]
    subscription = await client.subscribe(client.new_inbox())
    config = {"deliver_subject": subscription.subject, "ack_policy": "none"}
    if not state["messages"]:
        return []
    await _ask(client, f"CONSUMER.CREATE.{stream}", stream_name=stream, config=config)
    found = [await subscription.next_msg(timeout=30) for _ in range(state["messages"])]
    await subscription.unsubscribe()
    return [message.data.decode() for message in found]


@pytest.fixture
def lab(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[_Lab]:
    made = _Lab(tmp_path, getattr(request, "param", "-"))
    with made.origin, made.copy:
        yield made


async def _scenario(lab: _Lab) -> None:
    await lab.create()
    await lab.publish(0.5)
    await lab.wait_for_removal()
    lab.copy.kill()
    lab.copy.start()
    for server in (lab.copy, lab.origin, lab.copy):
        await lab.crash(server)
    await lab.check()


@pytest.mark.slow
def test_each_message_is_copied_once(lab: _Lab) -> None:
    asyncio.run(_scenario(lab))
    assert len(lab.confirmed) > 10


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lab", "text"),
    [("confirms copies early", "are lost"), ("forgets positions", "copied twice")],
    indirect=["lab"],
)
def test_a_fault_is_detected(lab: _Lab, text: str) -> None:
    with pytest.raises(Broken, match=text):
        asyncio.run(_scenario(lab))
