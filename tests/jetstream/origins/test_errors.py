"""A copy that cannot start or go on says why, in the stream's info and once in the log."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.values.jetstream import NO_LIMITS
from tests.jetstream.origins.scripted import _Origin
from tests.jetstream.origins.worlds import add, fill, messages, state, wait
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk


@pytest.fixture
def events() -> Iterator[Any]:
    with capturedLogs() as found:
        yield found


@pytest.fixture(params=["mirror", "sources"])
def kind(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def copy(world: World, kind: str, config: Any = None, **source: Any) -> None:
    source = {"name": "O", **source}
    add(world, **(config or {}), **{kind: source if kind == "mirror" else [source]})


def check(world: World, events: Any, text: str) -> None:
    """The error is there whenever a client looks, and was logged once."""
    for _ in range(45):
        assert text in state(world)["error"]["description"]
        world.advance(1)
    (line,) = [formatEvent(each) for each in events if text in formatEvent(each)]
    assert re.match(r"Stream A > M: its origin O (at \$JS\.\w+\.API )?cannot be copied: ", line)


def check_end(world: World, events: Any) -> None:
    wait(world, 60)
    assert "error" not in state(world)
    assert "Stream A > M: its origin O is copied again" in map(formatEvent, events)


@pytest.mark.parametrize("watched", [False, True])
def test_own_domain(kind: str, events: Any, watched: bool) -> None:
    world = World(domain="shop")
    world.stream("O")
    if watched:
        world.listen("$JS.shop.>")
    copy(world, kind, external={"api": "$JS.shop.API"})
    wait(world, 1)
    check(world, events, "external names this server's own domain")


def test_missing_origin(kind: str, events: Any) -> None:
    world = World()
    copy(world, kind)
    wait(world, 1)
    check(world, events, "stream not found")
    world.stream("O")
    check_end(world, events)


def test_refused_consumer(kind: str, events: Any) -> None:
    world = World()
    world.stream("O")
    copy(world, kind, consumer={"name": "c", "deliver_subject": "given"})
    wait(world, 1)
    check(world, events, "consumer not found")
    world.consumer(stream="O", ack_policy="flow_control", deliver_subject="given")
    check_end(world, events)


def test_no_responders(kind: str, events: Any) -> None:
    world = World()
    copy(world, kind, external={"api": "$JS.hub.API"})
    wait(world, 1)
    check(world, events, "no responders for $JS.hub.API.CONSUMER.CREATE.O")
    assert state(world)["error"]["err_code"] == (10029 if kind == "mirror" else 10045)


def test_no_responders_behind_an_import() -> None:
    world = World()
    (request,) = _Origin(world).requests
    world.client().publish(request.reply.encode(), b"", headers=b"NATS/1.0 503\r\n\r\n")
    world.advance()
    assert "no responders for ext.CONSUMER.CREATE.O" in state(world)["error"]["description"]


def test_answers_that_a_permission_stops(events: Any) -> None:
    world = World()
    _Origin(world)
    wait(world, 31)
    check(world, events, "no answer to ext.CONSUMER.CREATE.O")


def test_deliveries_that_a_permission_stops() -> None:
    world = World()
    origin = _Origin(world)
    origin.answer(origin.requests[0])
    wait(world, 12)
    origin.answer(origin.requests[1])
    assert "no message or heartbeat on to.M.*" in state(world)["error"]["description"]
    origin.control()
    assert "error" not in state(world)


@pytest.mark.parametrize(
    ("config", "text"),
    [
        ({"max_msgs": 1, "discard": "new"}, "message 2 is not stored: maximum messages exceeded"),
        ({"max_msg_size": 300}, "message 2 is not stored: message size exceeds maximum"),
    ],
)
def test_stream_that_refuses_a_message(kind: str, events: Any, config: Any, text: str) -> None:
    world = World()
    world.stream("O")
    world.publish("O.a", b"small")
    world.publish("O.a", bytes(1000))
    copy(world, kind, config)
    wait(world, 1)
    check(world, events, text)
    unlimited = {**world.request("STREAM.INFO.M")["config"], "max_msgs": -1, "max_msg_size": -1}
    assert "error" not in world.request("STREAM.UPDATE.M", unlimited)
    check_end(world, events)
    assert len(messages(world)) == 2


def test_account_that_is_full_in_the_middle_of_a_batch(backend: None, kind: str) -> None:
    world = World(limits=replace(NO_LIMITS, max_storage=5000))
    world.stream("O", storage="memory")
    for _ in range(50):
        world.publish("O.a", bytes(500))
    copy(world, kind)
    wait(world, 1)
    assert 4000 < world.request("INFO")["storage"] <= 5000
    assert "is not stored: resource limits exceeded" in state(world)["error"]["description"]


def test_messages_that_the_origin_has_removed_meanwhile_are_logged(events: Any) -> None:
    world = World()
    origin = _Origin(world)
    origin.answer(origin.requests[0], delivered=4)
    origin.deliver(5, 1)
    wait(world, 12)
    origin.answer(origin.requests[1], delivered=9)
    (line,) = [text for text in map(formatEvent, events) if "no longer delivers" in text]
    assert line == "Stream A > M: its origin O no longer delivers sequences 6 to 9; skipping them"


def test_full_disk(kind: str) -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream("O", storage="memory")
    copy(world, kind)
    wait(world, 1)
    free, disk.free = disk.free, 0
    world.publish("O.a", bytes(3_000_000))
    fill(world, 2)
    wait(world, 5)
    assert "error" in state(world)
    disk.free = free
    wait(world, 30)
    assert (len(messages(world)), state(world).get("error")) == (3, None)
