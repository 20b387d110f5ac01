"""The live views of unchanged clients follow a promotion and a demotion."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import AsyncExitStack
from pathlib import Path
from subprocess import PIPE

import nats
import pytest

from pubsub.testing.child import ChildServer
from tests.interop.programs import (  # noqa: F401
    _environment,
    go_program,
    node,
)
from tests.support.patience import PATIENCE

pytestmark = [pytest.mark.interop, pytest.mark.slow]

CONFIG = """authorization {
  timeout: 60
  default_permissions { buckets { B { read: "%s" } } }
  users: [
    { user: admin, password: secret, permissions {} }, { user: py, password: secret }
    { user: go, password: secret }, { user: js, password: secret }
  ]
}"""
VIEWS = [f"{c}-{view}" for c in ("go", "js", "py") for view in ("watch", "ordered", "durable")]


async def python_views(client, lines):
    js = client.jetstream(timeout=PATIENCE)
    for view, options in ("ordered", {"ordered_consumer": True}), ("durable", {"durable": "py"}):

        async def got(message, view=view):
            if view == "durable":
                await message.ack_sync(PATIENCE)
            lines.put_nowait(f"py-{view} {message.data.decode()}")

        await js.subscribe("$KV.B.>", cb=got, manual_ack=True, **options)
    watch = await (await js.key_value("B")).watchall()
    while True:
        if entry := await watch.updates(4 * PATIENCE):
            lines.put_nowait(f"py-watch {entry.value.decode()}")


async def program_views(child, lines):
    async for line in child.stdout:
        lines.put_nowait(line.decode())


async def change_roles(server, commands):
    async with AsyncExitStack() as stack:
        logins = (nats.connect(server.url, user=u, password="secret") for u in ("admin", "py"))
        admin, user = [await stack.enter_async_context(await each) for each in logins]
        bucket = await admin.jetstream(timeout=PATIENCE).create_key_value(bucket="B")
        lines = asyncio.Queue()
        stack.callback(asyncio.create_task(python_views(user, lines)).cancel)
        for command in commands:
            child = await asyncio.create_subprocess_exec(
                *command, server.url, env=_environment(), stdout=PIPE
            )
            stack.push_async_callback(child.wait)
            stack.callback(child.kill)
            stack.callback(asyncio.create_task(program_views(child, lines)).cancel)
        for number, keys in enumerate(("own.>", ">", "own.>")):
            if number:
                await asyncio.to_thread(server.reload, CONFIG % keys)
            other, own = f"other.{number}", f"own.{number}"
            for key in (other, own):
                await bucket.put(key, key.encode())
            seen = defaultdict(list)
            while not all(own in seen[view] for view in VIEWS):
                view, value = (await asyncio.wait_for(lines.get(), PATIENCE)).split()
                seen[view].append(value)
            assert seen == dict.fromkeys(VIEWS, [other, own] if keys == ">" else [own])


def test_live_views_continue_with_exactly_the_new_rights(go_program, node, tmp_path):  # noqa: F811
    commands = (go_program, "views"), (node[0], str(Path(node[1]).with_name("views.js")))
    with ChildServer(tmp_path, CONFIG % "own.>", jetstream=True) as server:
        asyncio.run(change_roles(server, commands))
