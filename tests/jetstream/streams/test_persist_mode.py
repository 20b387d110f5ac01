"""An async stream acknowledges before the sync, and its neighbours do not."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest
from twisted.logger import capturedLogs, formatEvent
from zope.interface.verify import verifyObject

from pubsub.jetstream.store.postgresql.store import DatabaseStore
from pubsub.jetstream.store.sharded import ShardedStore
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.store_interfaces import IAsyncStore, StoreFailed
from tests.jetstream.store.stores import Files, Threads
from tests.jetstream.world import World, example_store, file_store
from tests.simulation.cluster import Cluster
from tests.support.disk import TestDisk
from tests.support.needs.engine import needs_engine

COUNT = 20
ASYNC = {"name": "S", "subjects": ["S.>"], "persist_mode": "async"}


def fill(client: Any) -> None:
    for _ in range(COUNT):
        for name in "SD":
            assert "error" not in client.publish(f"{name}.a", bytes(2000))


def last(client: Any, name: str) -> int:
    return int(client.request(f"STREAM.INFO.{name}")["state"]["last_seq"])


@pytest.mark.parametrize(
    ("act", "is_synced"),
    [
        pytest.param(lambda world: world.advance(119), False, id="within the interval"),
        pytest.param(lambda world: world.advance(120), True, id="after it"),
        pytest.param(World.close, True, id="shutdown"),
        pytest.param(
            lambda world: world.request("STREAM.UPDATE.S", ASYNC | {"max_msgs": 99}),
            True,
            id="update",
        ),
    ],
)
def test_a_power_failure_takes_only_the_unsynced_messages_of_async_streams(
    act: Callable[[World], object], is_synced: bool
) -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream(persist_mode="async")
    world.stream("D")
    fill(world)
    act(world)
    disk.crash(Random(1))
    with capturedLogs() as events:
        world = World(files=lambda clock: file_store(clock, disk))
    assert (last(world, "S") == COUNT, last(world, "D")) == (is_synced, COUNT)
    (line,) = (line for line in map(formatEvent, events) if "persist_mode" in line)
    assert "A > S" in line


@pytest.mark.parametrize("change", ["create", "update", "erase", "remove"])
def test_only_some_changes_wait_for_their_sync(change: str) -> None:
    files = Files()
    verifyObject(IAsyncStore, files.store)
    stream: Any = files.create()
    files.store.defer_syncs(stream)

    def waits() -> bool:
        stream.append(1, b"a", b"", b"")
        end = stream.log.held.target
        return bool(files.settle(stream.commit().addCallback(lambda _: stream.log.synced > end)))

    if change != "create":
        assert [waits(), waits()] == [True, False]
        stream.update(b"{ }") if change == "update" else stream.remove(2, change == "erase")
    assert [waits(), waits()] == [change != "remove", False]


def test_a_refused_message_is_not_redelivered_in_place_of_a_lost_one() -> None:
    """After a failed sync, it has the sequence of a pending one until its commit has failed."""

    def fail(name, path):
        if name == "sync":
            raise OSError(errno.EIO, "Input/output error")

    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream(persist_mode="async")
    world.consumer()
    world.advance(120)
    for _ in range(COUNT):
        world.publish("S.a", b"lost")
    assert len(world.pull(COUNT)) == COUNT
    disk.on_call = fail
    world.advance(120)
    assert last(world, "S") == 0
    pulls = []
    for _ in range(COUNT):
        for _ in range(COUNT):
            world.begin("S.a", b"refused")
        pulls.append(world.begin("$JS.API.CONSUMER.MSG.NEXT.S.c", b"1"))
        world.turn()
    world.advance(1)
    assert [each.payload for got in pulls for each in got if each.payload] == []


def test_closing_syncs_even_if_the_last_commit_fails() -> None:
    files = Files()
    stream: Any = files.create()
    files.store.defer_syncs(stream)
    for _ in range(COUNT):
        stream.append(1, b"a", b"", bytes(2000))
        files.settle(stream.commit())
    stream.append(1, b"a", b"", bytes(100_000))
    with files.full_disk():
        assert files.settle(stream.close()).check(StoreFailed)
    files.crash(1)
    assert files.streams["S"].last_seq == COUNT


@pytest.mark.parametrize(
    "store", [example_store, lambda clock, path: SqliteStore(str(path), clock, Threads(clock))]
)
def test_other_stores_warn_of_async_streams(store: Any, tmp_path: Path) -> None:
    world = World(files=lambda clock: store(clock, tmp_path))
    world.stream(persist_mode="async")
    world.close()
    with capturedLogs() as events:
        world = World(files=lambda clock: store(clock, tmp_path))
    assert any("A > S" in line and "no effect" in line for line in map(formatEvent, events))
    assert "error" not in world.request("STREAM.CREATE.S", ASYNC)
    assert "error" not in world.request("STREAM.UPDATE.S", ASYNC | {"max_msgs": 9})
    assert world.publish("S.a")["seq"] == 1
    world.close()


def test_postgresql_does_not_inherit_async_streams_from_the_file_store() -> None:
    assert not any(map(IAsyncStore.implementedBy, (DatabaseStore, ShardedStore)))


@needs_engine
@pytest.mark.parametrize("way", ["created", "declared", "moved"])
def test_an_unreplicated_stream_in_a_cluster_is_async(way: str) -> None:
    entry = 'streams { S { account: A, subjects: ["S.>"], persist_mode: async } }'
    with Cluster(3, more=entry * (way == "declared")) as cluster:
        client = cluster.client()
        client.stream("D", num_replicas=1)
        if way != "declared":
            client.stream(persist_mode="async", num_replicas=1)
        home = cluster.leader_of("S")
        if way == "moved":
            cluster.client(account="SYS").request("ACCOUNT.STREAM.MOVE.A.S", {"server": home.name})
            cluster.advance(10)
            assert cluster.leader_of("S") is not home
        for end in ("power_cut", "crash", "power_cut"):
            before = {name: last(client, name) for name in "SD"}
            fill(client)
            for machine in cluster:
                getattr(machine, end)()
            for machine in cluster:
                machine.start()
            cluster.settle()
            kept = {name: last(client, name) - before[name] for name in "SD"}
            assert kept["D"] == COUNT
            assert kept["S"] == COUNT if end == "crash" else 0 <= kept["S"] < COUNT
