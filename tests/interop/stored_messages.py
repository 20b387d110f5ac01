"""All messages of a stream, for comparisons between servers."""

from __future__ import annotations

import json
from typing import Any

from nats.aio.client import Client

from tests.support.patience import PATIENCE

__all__ = ["stored_messages"]


async def stored_messages(client: Client, stream: str) -> list[Any]:
    """Return the messages with their sequences and times, as the API describes them."""
    found: list[Any] = []
    while True:
        seq = found[-1]["seq"] + 1 if found else 1
        request = json.dumps({"seq": seq, "next_by_subj": ">"}).encode()
        subject = f"$JS.API.STREAM.MSG.GET.{stream}"
        answer = await client.request(subject, request, timeout=PATIENCE)
        message = json.loads(answer.data).get("message")
        if message is None:
            return found
        found.append(message)
