"""Compiled and plain code copy the same messages, with the same sequences, headers and times."""

from __future__ import annotations

from itertools import product
from random import Random
from typing import Any

import pytest

from pubsub.router.python.backend import PythonBackend
from tests.jetstream.origins.worlds import Stored, add, messages, wait
from tests.jetstream.world import World, file_store
from tests.support.needs.router import native_backend

_HEADERS = (
    (),
    (),
    ("A: b",),
    ("Nats-Msg-Id: %d",),
    ("Nats-Rollup: sub",),
    ("Nats-Expected-Stream: O", "A: b"),
    ("A: b", "Nats-TTL: 5"),
)

_LIMITS: tuple[dict[str, Any], ...] = (
    {},
    {"storage": "memory"},
    {"max_msgs": 20},
    {"max_bytes": 3000},
    {"max_msgs_per_subject": 2},
    {"max_msgs_per_subject": 3, "max_msgs": 10},
    {"max_msgs_per_subject": 3, "discard": "new"},
    {"discard": "new", "max_msgs": 30},
    {"max_msg_size": 120},
    {"allow_rollup_hdrs": True, "allow_msg_ttl": True},
    {"subject_transform": {"src": "O.*", "dest": "x.{{wildcard(1)}}"}},
    {"republish": {"src": ">", "dest": "again.>"}},
)


def _play(compiled: bool, origin: dict[str, Any], limits: dict[str, Any]) -> list[Stored]:
    """Publish random messages to an origin, and return its copies."""
    chance = Random(7)
    World.backend = native_backend() if compiled else PythonBackend()
    World.files = staticmethod(file_store)
    world = World()
    world.stream("O", allow_rollup_hdrs=True, allow_msg_ttl=True)

    def publish(count: int) -> None:
        for number in range(count):
            headers = [line.replace("%d", str(number)) for line in chance.choice(_HEADERS)]
            payload = b"x" * chance.randrange(60)
            world.publish(f"O.{chance.randrange(5)}", payload, *headers)

    publish(60)
    world.request("STREAM.MSG.DELETE.O", {"seq": 7})
    add(world, **origin, **limits)
    wait(world, 1)
    publish(60)
    wait(world, 3)
    return messages(world)


@pytest.mark.parametrize("headers", [b"x", b"xy", b"\r\n", b"NATS/1.0\r\n\r"])
@pytest.mark.parametrize("origin", ["mirror", "sources"])
def test_headers_can_be_any_text(origin: str, headers: bytes) -> None:
    World.backend = native_backend()
    world = World()
    world.stream("O")
    world.client().publish(b"O.a", b"text", b"", headers)
    place = {"name": "O"}
    add(world, **{origin: place if origin == "mirror" else [place]})
    wait(world, 1)
    stream = world.jetstream.accounts["A"].find("M").stream
    message = stream.store.load(1)
    assert message is not None
    assert message.payload == b"text"


@pytest.fixture(autouse=True)
def _keep_world(monkeypatch: pytest.MonkeyPatch) -> None:
    """Restore the backend of other tests."""
    monkeypatch.setattr(World, "backend", World.backend)
    monkeypatch.setattr(World, "files", staticmethod(World.files))


_TRANSFORMS = [{"src": "O.*", "dest": "z.{{wildcard(1)}}"}]
_ORIGINS: tuple[dict[str, Any], ...] = (
    {"mirror": {"name": "O", "subject_transforms": [{"src": "O.*", "dest": "y"}]}},
    {"sources": [{"name": "O", "filter_subject": "O.1"}]},
    {"sources": [{"name": "O", "subject_transforms": _TRANSFORMS}]},
)


@pytest.mark.parametrize(
    ("origin", "limits"),
    [
        *product(({"mirror": {"name": "O"}}, {"sources": [{"name": "O"}]}), _LIMITS),
        *((origin, {}) for origin in _ORIGINS),
    ],
    ids=str,
)
def test_both_copy_the_same(origin: dict[str, Any], limits: dict[str, Any]) -> None:
    compiled, plain = (_play(each, origin, limits) for each in (True, False))
    assert compiled == plain
    assert compiled
