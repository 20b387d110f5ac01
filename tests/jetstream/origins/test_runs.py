"""Runs of copied messages. ``tests/jetstream/native/test_copying.py`` compares their results with
those of plain code."""

from __future__ import annotations

from collections import deque

from pubsub.jetstream.origins.runs import CopiedRun, CopyRuns
from pubsub.jetstream.origins.transforms import OriginTransforms
from pubsub.jetstream.streams.config import StreamSource
from pubsub.router.python.backend import PythonBackend
from tests.jetstream.origins.worlds import add, fill, messages
from tests.jetstream.world import World
from tests.support.needs.router import native_backend


def test_plain_code_copies_no_runs() -> None:
    world = World()
    assert isinstance(world.backend, PythonBackend)
    world.stream("S")
    stream = world.jetstream.accounts["A"].find("S").stream
    runs = CopyRuns(stream.context, stream.copies, OriginTransforms(StreamSource(name="O")))
    batch = deque([(b"1", b"a", b"$JS.ACK.O.c.1.1.1.5.0", b"", b"")])
    assert runs.copy(batch, b"c", 0, 0, 1.0) == CopiedRun(0, 0)
    assert len(batch) == 1


def test_new_limits_apply_to_the_next_run() -> None:
    World.backend, before = native_backend(), World.backend
    try:
        world = World()
    finally:
        World.backend = before
    world.stream("O")
    add(world, mirror={"name": "O"})
    world.advance(1)
    fill(world, 5)
    config = world.request("STREAM.INFO.M")["config"]
    world.request("STREAM.UPDATE.M", {**config, "max_msgs": 2, "metadata": {}})
    fill(world, 5)
    assert [each.seq for each in messages(world)] == [9, 10]
