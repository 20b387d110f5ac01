"""A bucket that changes while it is backed up."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.backups import scan
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.backups.packing import MESSAGES
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.natsfiles import writing
from pubsub.jetstream.streams.context import StreamContext
from pubsub.store_interfaces import StoredMessage
from tests.jetstream.world import World

_KEYS = 120
_BUCKET = {"max_msgs_per_subject": 1, "allow_rollup_hdrs": True, "discard": "new"}


@pytest.fixture(autouse=True)
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """The server reads only a few messages ahead of the client."""
    monkeypatch.setattr(scan, "_RUN", 4)
    monkeypatch.setattr(writing, "_LARGE", 4000)


def value(text: str) -> bytes:
    return text.encode().ljust(1000)


def put(world: World, keys: Iterable[object], text: str, *headers: str) -> None:
    answers = [world.begin(f"S.{key}", value(text), headers) for key in keys]
    world.advance()
    assert all("error" not in answer.json for (answer,) in answers)


def bucket(world: World, **config: Any) -> World:
    world.stream(**_BUCKET | config)
    put(world, range(_KEYS), "old")
    return world


def context(world: World, name: str = "S") -> StreamContext:
    return world.jetstream.accounts["A"].streams[name].stream.context


def transfer(
    world: World, work: Callable[[int], object], backup_format: str = MESSAGES, name: str = "S"
) -> tuple[bytes, str]:
    """Do some work after each chunk of a backup; return the archive and the final status."""
    limits, watchers = ServerLimits(backup_format=backup_format), len(context(world, name).watchers)
    world.jetstream.change_server_limits(limits, world.jetstream.usage.most)
    got = world.listen("backup")
    request = {"deliver_subject": "backup", "chunk_size": 8192, "window_size": 8192}
    world.request(f"STREAM.SNAPSHOT.{name}", request)
    for number in range(2000):
        while len(got) <= number:
            world.advance(0.001)
        if not got[number].payload:
            assert len(context(world, name).watchers) == watchers
            return b"".join(each.payload for each in got), got[-1].headers[0]
        work(number)
        world.client().publish(got[number].reply.encode(), b"")
    raise AssertionError("the backup does not end")


def archived(archive: bytes) -> list[StoredMessage]:
    return [each for each in BackupReader().feed(archive) if isinstance(each, StoredMessage)]


def rewrite(world: World) -> Callable[[int], object]:
    """Overwrite each key once, in no order, and faster than the backup reads."""
    keys = Random(1).sample(range(_KEYS), _KEYS)
    return lambda number: put(world, keys[20 * number : 20 * number + 20], "new")
