"""Fills and drains a consumer with keys."""

from __future__ import annotations

from typing import Any

from pubsub.jetstream.consumers.key_rule import LIMIT
from tests.jetstream.consumers.servers import HOUR, fetch, sequences
from tests.jetstream.world import Received, World

ONE = {LIMIT: "1"}


def fill(world: World, names: Any, metadata: dict[str, str] = ONE, **config: Any) -> None:
    """Publish a message for each name, and create the consumer."""
    for name in names:
        world.client().publish(f"S.{name}".encode(), b"")
    world.advance()
    world.consumer(metadata=metadata, **{"ack_wait": HOUR, **config})


def drain(world: World, got: list[Received]) -> list[int]:
    """Acknowledge these messages and all later ones; return the later ones."""
    seqs: list[int] = []
    while got:
        for message in got:
            world.send(message.reply)
        got = fetch(world)
        seqs += sequences(got)
    return seqs


def consumer_of(world: World) -> Any:
    return world.jetstream.accounts["A"].streams["S"].consumers["c"]
