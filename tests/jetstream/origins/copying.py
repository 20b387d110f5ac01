"""Streams that copy others, and their backups."""

from __future__ import annotations

from typing import Any

from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.origins.identity import identity_at
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.origins.worlds import add, messages
from tests.jetstream.world import World

Saved = tuple[bytes, dict[str, Any]]


def save(world: World, name: str, backup_format: str = "2.15") -> Saved:
    world.jetstream.change_server_limits(
        ServerLimits(backup_format=backup_format), world.jetstream.usage.most
    )
    archive, _ = back_up(world, name)
    return archive, world.request(f"STREAM.INFO.{name}")["config"]


def load(world: World, saved: Saved) -> None:
    answer: Any = restore(world, *saved)[-1]
    assert "error" not in answer, answer


def payloads(world: World, name: str = "M") -> list[bytes]:
    return [each.payload for each in messages(world, name)]


def copying(world: World, kind: str) -> None:
    """Let the stream M copy the stream O, in one of three ways."""
    world.advance(1)
    assert not identity_at(world.now()).islower(), "the case of its letters matters"
    world.stream("O")
    source: dict[str, Any] = {"name": "O"}
    if kind == "given":
        world.consumer(stream="O", ack_policy="flow_control", deliver_subject="given")
        source["consumer"] = {"name": "c", "deliver_subject": "given"}
    add(world, **({"mirror": source} if kind == "mirror" else {"sources": [source]}))


def restored(world: World, backup_format: str) -> World:
    """Another server at the same time, with the stream S."""
    saved, other = save(world, "S", backup_format), World()
    other.advance(world.clock.seconds())
    load(other, saved)
    return other
