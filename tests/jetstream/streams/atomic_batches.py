"""Publishes atomic batches."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from tests.jetstream.world import World


def publish(world: World, *messages: Sequence[str]) -> Any:
    """Publish a batch: a subject and headers for each message; return the last answer."""
    for number, (subject, *headers) in enumerate(messages, 1):
        fields = ["Nats-Batch-Id: b", f"Nats-Batch-Sequence: {number}", *headers]
        if number == len(messages):
            fields.append("Nats-Batch-Commit: 1")
        (answer,) = world.send(subject, b"x", fields)
    return answer.json


def code(answer: Any) -> int:
    return int(answer.get("error", {}).get("err_code", 0))
