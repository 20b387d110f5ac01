"""Streams and consumers of many kinds, for tests that move them between servers."""

from __future__ import annotations

import json
from typing import Any

from nats.aio.client import Client
from nats.js.api import AckPolicy, ConsumerConfig

from tests.interop.stored_messages import stored_messages
from tests.support.patience import PATIENCE

__all__ = ["ask", "create_streams", "describe", "describe_streams", "new_stream", "publish"]

#: seconds for one answer
_WAIT = PATIENCE
_SEQUENCES = ("consumer_seq", "stream_seq")


async def ask(client: Client, subject: str, body: Any) -> Any:
    """Send a request to the API; return the answer, which must be no error."""
    answer = await client.request(f"$JS.API.{subject}", json.dumps(body).encode(), timeout=_WAIT)
    found = json.loads(answer.data)
    assert "error" not in found, found
    return found


async def new_stream(client: Client, name: str, **config: Any) -> None:
    """Create a stream in files, unless the configuration says otherwise."""
    fields = {"name": name, "retention": "limits", "storage": "file", **config}
    await ask(client, f"STREAM.CREATE.{name}", fields)


async def publish(client: Client, subject: str, count: int, data: bytes) -> None:
    """Publish messages, a third of them with headers; the last one is acknowledged."""
    for number in range(count - 1):
        headers = {"N": str(number)} if number % 3 == 0 else None
        await client.publish(f"{subject}.{number % 10}", data % number, headers=headers)
    await client.jetstream(timeout=_WAIT).publish(f"{subject}.0", data % count)


async def create_streams(client: Client, config: dict[str, Any]) -> None:
    """Create streams with several files, deletions, limits, and consumers."""
    js = client.jetstream(timeout=_WAIT)
    # small streams have small files
    await new_stream(client, "S", subjects=["s.*"], max_bytes=120_000, **config)
    await publish(client, "s", 400, b"%d " + b"x" * 200)
    for seq in (1, 200, 201, 400):
        await js.delete_msg("S", seq)
    await js.purge_stream("S", subject="s.7")
    reader = await js.pull_subscribe("s.*", durable="c")
    first, second, third, *_ = await reader.fetch(5, timeout=_WAIT)
    await first.ack_sync(timeout=_WAIT)
    await third.ack_sync(timeout=_WAIT)
    await second.nak()
    await js.add_consumer("S", ConsumerConfig(durable_name="new", ack_policy=AckPolicy.EXPLICIT))
    await new_stream(client, "LATEST", subjects=["k.*"], max_msgs_per_subject=1)
    await publish(client, "k", 100, b"%d")
    await new_stream(client, "EMPTY", subjects=["e.*"])
    await publish(client, "e", 10, b"%d")
    await js.purge_stream("EMPTY")
    await new_stream(client, "WORK", subjects=["w.*"], retention="workqueue")
    await publish(client, "w", 20, b"%d")
    worker = await js.pull_subscribe("w.*", durable="w")
    for message in await worker.fetch(15, timeout=_WAIT):
        await message.ack_sync(timeout=_WAIT)


async def describe_streams(client: Client, *names: str) -> dict[str, Any]:
    """The states of streams, and all their messages."""
    found: dict[str, Any] = {}
    for name in names:
        info = await ask(client, f"STREAM.INFO.{name}", {"deleted_details": True})
        if not info["state"]["messages"]:
            # nats-server 2.9 shows another year after a restart
            del info["state"]["first_ts"]
        found[name] = info["created"], info["state"], info["config"]["subjects"]
        found[f"messages of {name}"] = await stored_messages(client, name)
    return found


async def describe(client: Client) -> dict[str, Any]:
    """Everything that has to be the same on both servers."""
    found = await describe_streams(client, "S", "LATEST", "EMPTY", "WORK")
    for name in ("S.c", "S.new", "WORK.w"):
        info = await ask(client, f"CONSUMER.INFO.{name}", {})
        places = [info[key][seq] for key in ("delivered", "ack_floor") for seq in _SEQUENCES]
        counts = [info[key] for key in ("num_ack_pending", "num_pending")]
        found[name] = places, counts, info["config"]["ack_policy"]
    return found
