"""Messages without acknowledgements share their commits when many streams get a few each."""

from __future__ import annotations

from functools import partial

import pytest

from pubsub.jetstream.streams.context import StreamContext
from tests.jetstream.store.disk import TestDisk
from tests.jetstream.world import World, file_store

NAMES = [f"S{number}" for number in range(12)]


def many_streams(disk: TestDisk) -> World:
    world = World(files=partial(file_store, disk=disk))
    for name in NAMES:
        world.stream(name)
    return world


@pytest.fixture
def world() -> World:
    return many_streams(TestDisk())


def context(world: World, name: str = "S11") -> StreamContext:
    return world.jetstream.accounts["A"].streams[name].stream.context


def publish(world: World, names: list[str], payload: bytes = b"") -> int:
    """Store a message in each stream, without running timers; return the number of commits."""
    before = sum(context(world, name).commits.begun for name in NAMES)
    for name in names:
        world.client().publish(f"{name}.a".encode(), payload)
        world.router.flush()
    return sum(context(world, name).commits.begun for name in NAMES) - before


def test_few_streams_commit_at_once(world: World) -> None:
    assert publish(world, NAMES[:8] * 5) == 40


def test_many_streams_commit_once_and_deliver_everything(world: World) -> None:
    world.consumer(stream="S11")
    got, before = world.pull({"batch": 9}, stream="S11"), context(world).commits.begun
    assert (publish(world, NAMES * 5), got) == (8, [])
    world.advance()
    assert (len(got), context(world).commits.begun) == (5, before + 1)
    assert {context(world, name).visible for name in NAMES} == {5}


def test_large_and_overdue_commits_do_not_wait(world: World) -> None:
    assert publish(world, NAMES, bytes(20_000)) == 12
    assert publish(world, NAMES) == 8
    world.clock.rightNow += 0.2
    assert publish(world, NAMES[::-1]) == 12


@pytest.mark.parametrize("subject", ["S11.a", "$JS.API.STREAM.INFO.S11"])
def test_an_answer_does_not_wait_for_the_queue(world: World, subject: str) -> None:
    publish(world, NAMES)
    context(world).account.commit_queue.close()
    (answer,) = world.send(subject)
    assert "error" not in answer.json
    assert context(world).visible > context(world, "S10").visible == 0


def test_a_server_that_stops_keeps_the_waiting_messages() -> None:
    disk = TestDisk()
    world = many_streams(disk)
    publish(world, NAMES * 2)
    context(world).account.commit_queue.close()
    world.close()
    world = World(files=partial(file_store, disk=disk))
    assert {context(world, name).store.messages for name in NAMES} == {2}


def test_a_stream_can_be_deleted_while_its_commit_waits(world: World) -> None:
    publish(world, NAMES)
    assert world.request("STREAM.DELETE.S10")["success"]
    assert context(world).visible == 1
