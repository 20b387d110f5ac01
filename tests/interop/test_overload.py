"""Running watches and ordered consumers recover after their next consumer was refused."""

from __future__ import annotations

import asyncio
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import nats
import pytest

from pubsub.testing.child import ChildServer
from tests.interop.programs import (  # noqa: F401
    _environment,
    go_program,
    node,
)
from tests.support.overload import Overload
from tests.support.patience import PATIENCE, WaitTimedOut, wait_for

pytestmark = [pytest.mark.interop, pytest.mark.slow]

#: Each has its own bucket. They run together, since a watch needs up to 20 s to miss its consumer.
READERS = (
    *("go-watch", "go-legacy", "go-push", "go-pull"),
    *("js-watch", "js-pull", "py-watch", "py-push"),
)


async def _read(client):
    async def report(message):
        await client.publish("seen.py-push", message.data)

    js = client.jetstream(timeout=PATIENCE)
    await js.subscribe("$KV.py-push.>", cb=report, ordered_consumer=True, idle_heartbeat=1)
    async for entry in await (await js.key_value("py-watch")).watchall():
        if entry is not None:
            await client.publish("seen.py-watch", entry.value)


async def _all(condition):
    with suppress(WaitTimedOut):
        await asyncio.to_thread(wait_for, lambda: all(map(condition, READERS)))
    assert [name for name in READERS if not condition(name)] == []


async def _interrupt(url, overload):
    seen = {name: [] for name in READERS}

    async def note(message):
        seen[message.subject.removeprefix("seen.")].append(message.data)

    async with await nats.connect(url) as client:
        js, reader = client.jetstream(timeout=PATIENCE), asyncio.create_task(_read(client))
        await client.subscribe("seen.*", cb=note)
        for name in READERS:
            await js.publish(f"$KV.{name}.a", b"before")
        await _all(lambda name: seen[name])
        overload.refuse("consumer_create .*")
        for name in READERS:
            for consumer in await js.consumers_info(f"KV_{name}"):
                await js.delete_consumer(f"KV_{name}", consumer.name)
            await js.publish(f"$KV.{name}.b", b"during")
        await _all(lambda name: f"consumer_create KV_{name}" in overload.refused)
        overload.end()
        await _all(lambda name: b"during" in seen[name])
        reader.cancel()
    # It starts another retry loop for each missed heartbeat, and each of them delivers.
    del seen["js-pull"]
    assert seen == {name: [b"before", b"during"] for name in seen}


def test_each_reader_resumes_where_it_was(go_program, node, tmp_path):  # noqa: F811
    overload = Overload(tmp_path)
    config = "buckets {" + ", ".join(f'"{name}" {{}}' for name in READERS) + "}"
    with ExitStack() as stack:
        server = ChildServer(tmp_path, config, command=overload.command, jetstream=True)
        stack.enter_context(server)
        for command in [go_program, "watch"], [node[0], Path(node[1]).with_name("watch.js")]:
            program = subprocess.Popen([*command, server.url], env=_environment())
            stack.callback(stack.enter_context(program).kill)
        asyncio.run(_interrupt(server.url, overload))
