"""The selection of streams that use compiled code."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.compiled import compiled_intake
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.store.memory import MemoryStream
from tests.jetstream.world import World


def _is_compiled(world: World, **config: Any) -> bool:
    name = "S" if not config else f"S{len(world.jetstream.accounts['A'].streams)}"
    world.stream(name, **config)
    stream = world.jetstream.accounts["A"].find(name).stream
    return compiled_intake(stream._intake, stream.context, b"") is not None


def test_ordinary_streams_have_one(world: World) -> None:
    compiled = COMPILED and world.router.name == "native"
    assert _is_compiled(world) == compiled
    assert _is_compiled(world, max_msgs=5, retention="workqueue") == compiled
    assert _is_compiled(world, storage="memory") == compiled
    assert _is_compiled(world, retention="interest") == compiled
    assert _is_compiled(world, subject_transform={"src": ">", "dest": "other.>"}) == compiled
    assert _is_compiled(world, republish={"src": ">", "dest": "again.>"}) == compiled


class OwnStream(MemoryStream):
    """A stream of a third-party store, which overrides methods that store messages."""


@pytest.mark.parametrize("store", [object(), OwnStream("S", b"{}", 0, 1)])
def test_other_stores_have_none(world: World, store: Any) -> None:
    """Compiled code would not call their methods, and their messages would be lost."""
    world.stream()
    stream = world.jetstream.accounts["A"].find("S").stream
    stream.context.store = store
    stream.context.capabilities = capabilities(store)
    assert compiled_intake(stream._intake, stream.context, b"") is None
