"""Makes a store fail, or run out of space."""

from __future__ import annotations

from pubsub.jetstream.streams.config import FILE
from tests.jetstream.world import World


def failing(operation, number):
    def fail(name, path):
        if name == operation and path.endswith(".log"):
            raise OSError(number, "failed", path)

    return fail


def limit(world: World, size: int, of_server: bool = False) -> None:
    account = world.jetstream.accounts["A"]
    account.homes.usages[of_server].most[FILE] = size
