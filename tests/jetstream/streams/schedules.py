"""Publishes schedules, and counts their messages."""

from __future__ import annotations

from typing import Any

from tests.jetstream.world import World

_TARGET = "Nats-Schedule-Target: S.t"


def schedule(world: World, pattern: str, *headers: str, subject: str = "S.a") -> Any:
    return world.publish(subject, b"x", f"Nats-Schedule: {pattern}", _TARGET, *headers)


def published(world: World, subject: str = "S.t") -> int:
    """The number of messages of a subject."""
    state = world.request("STREAM.INFO.S", {"subjects_filter": subject})["state"]
    return int(state.get("subjects", {}).get(subject, 0))


def moment(seconds: int) -> str:
    """A pattern for a time after the start of the world."""
    return f"@at 2026-01-02T03:04:{5 + seconds:02}Z"
