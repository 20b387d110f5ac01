"""nats.js, the JavaScript client, under Node.js.

The package ``nats`` is searched for in the directory in the environment variable NATS_JS (``npm
install --prefix DIRECTORY nats``), then in the default directories of Node.js.
"""

from __future__ import annotations

import asyncio
import subprocess

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.conftest import Start
from tests.interop.programs import _environment, node

__all__ = ["node"]

pytestmark = pytest.mark.interop

STEPS = [
    "connect",
    "publish and subscribe",
    "queue groups",
    "request and reply",
    "headers",
    "no responders",
    "automatic unsubscribe",
    "drain",
]


def test_program_that_uses_all_calls_succeeds(node: list[str], server: ChildServer) -> None:
    done = subprocess.run(
        [*node, f"127.0.0.1:{server.port}"],
        env=_environment(), capture_output=True, text=True, timeout=60,
    )  # fmt: skip
    output = (done.stdout + done.stderr).splitlines()
    assert output == [f"{step}: ok" for step in STEPS]


def test_client_reconnects_after_the_server_was_killed(node: list[str], start: Start) -> None:
    asyncio.run(asyncio.wait_for(_reconnect(node, start()), 60))


async def _reconnect(node: list[str], server: ChildServer) -> None:
    program = await asyncio.create_subprocess_exec(
        *node, f"127.0.0.1:{server.port}", "reconnect",
        env=_environment(), stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    assert program.stdout is not None
    assert await program.stdout.readline() == b"subscribed\n"
    server.kill()
    assert await program.stdout.readline() == b"disconnect\n"
    server.start()
    assert await program.stdout.readline() == b"reconnect\n"
    assert await program.stdout.readline() == b"received again\n"
    assert await program.wait() == 0
