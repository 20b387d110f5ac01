"""Creates and watches mirrors and sources on real servers."""

from __future__ import annotations

import asyncio
import json
import time
from typing import Any

from nats.aio.client import Client

from tests.support.patience import PATIENCE


async def ask(client: Client, subject: str, body: Any = None) -> Any:
    """Send a request to the API of the client's server."""
    payload = b"" if body is None else json.dumps(body).encode()
    answer = await client.request(f"$JS.API.{subject}", payload, timeout=PATIENCE)
    return json.loads(answer.data)


async def messages(client: Client, stream: str, count: int) -> list[Any]:
    """Wait until a stream has so many messages, and return them."""
    end = time.monotonic() + PATIENCE
    while True:
        info = await ask(client, f"STREAM.INFO.{stream}")
        if info["state"]["messages"] == count:
            break
        assert time.monotonic() < end, info
        await asyncio.sleep(0.1)
    first, last = info["state"]["first_seq"], info["state"]["last_seq"]
    answers = [
        await ask(client, f"STREAM.MSG.GET.{stream}", {"seq": seq})
        for seq in range(first, last + 1)
    ]
    return [answer["message"] for answer in answers if "message" in answer]


async def active(client: Client, stream: str) -> None:
    """Wait until a stream receives heartbeats of its source."""
    end = time.monotonic() + PATIENCE
    while (await ask(client, f"STREAM.INFO.{stream}"))["sources"][0]["active"] < 0:
        assert time.monotonic() < end
        await asyncio.sleep(0.1)


async def create(client: Client, name: str, **config: Any) -> None:
    """Create a stream."""
    answer = await ask(client, f"STREAM.CREATE.{name}", {"name": name, **config})
    assert "error" not in answer, answer


async def publish(client: Client, subject: str, count: int) -> None:
    """Publish messages with consecutive numbers as payloads."""
    for number in range(count):
        await client.request(subject, b"%d" % number, timeout=PATIENCE)
