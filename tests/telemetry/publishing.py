"""Publishes a message that starts a trace."""

from __future__ import annotations

import nats

from tests.support.patience import PATIENCE
from tests.telemetry.tree import HEADERS


async def _publish(url: str) -> None:
    client = await nats.connect(url)
    await client.subscribe("orders.*")
    inbox = await client.subscribe("traces")
    await client.publish("orders.new", b"hi", headers=HEADERS)
    await inbox.next_msg(PATIENCE)
    await client.close()
