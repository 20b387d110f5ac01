"""Each message is copied once, whatever happens to the server, the copies or the origin."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.backups.packing import PACKERS
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.wire.s2 import S2Reader, frames
from tests.jetstream.origins.copying import copying, load, payloads, save
from tests.jetstream.origins.worlds import add, fill, state, wait
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk


def last_seq(world: World) -> int:
    return int(world.request("STREAM.INFO.M")["state"]["last_seq"])


def consume(world: World) -> None:
    world.consumer(stream="M")
    for message in world.pull({"batch": 3}, stream="M"):
        world.send(message.reply, b"+ACK")


#: a configuration, and what then removes the copies
REMOVALS: dict[str, tuple[dict[str, Any], Callable[[World], object]]] = {
    "purged": ({}, lambda world: world.request("STREAM.PURGE.M")),
    "consumed": ({"retention": "workqueue"}, consume),
    "expired": ({"max_age": 20 * 10**9, "duplicate_window": 10**9}, lambda world: wait(world, 21)),
    "replaced": ({"max_msgs": 1, "subjects": ["own"]}, lambda world: world.publish("own", b"own")),
}


@pytest.mark.parametrize("event", ["restart", "crash", "sqlite", *PACKERS])
@pytest.mark.parametrize(
    ("kind", "removal"), [*(("sources", each) for each in REMOVALS), ("mirror", "purged")]
)
def test_position_outlasts_the_copies(kind: str, removal: str, event: str, tmp_path: Path) -> None:
    disk = TestDisk()

    def start() -> World:
        if event == "sqlite":
            return World(files=lambda clock: SqliteStore(str(tmp_path), clock, Threads(clock)))
        return World(files=lambda clock: file_store(clock, disk))

    world = start()
    config, remove = REMOVALS[removal]
    world.stream("O")
    add(world, **config, **{kind: [{"name": "O"}] if kind == "sources" else {"name": "O"}})
    fill(world, 3)
    wait(world, 1)
    # the origin has a message that is older than the removal, and was not copied
    world.jetstream.accounts["A"].find("M").origins.close()
    world.publish("O.a", b"3")
    wait(world, 1)
    remove(world)
    wait(world, 1)
    assert payloads(world) in ([], [b"own"])
    before, now = last_seq(world), world.clock.seconds()
    saved = [save(world, name, event) for name in "OM"] if event in PACKERS else []
    if event == "crash":
        disk = deepcopy(disk)
        disk.crash(Random(1))
    else:
        world.close()
        disk = TestDisk() if saved else disk
    world = start()
    world.clock.rightNow = now + 1
    for each in saved:
        load(world, each)
    wait(world, 4)
    assert last_seq(world) == before + 1
    assert "error" not in state(world)
    world.close()


@pytest.mark.parametrize("kind", ["source", "given", "mirror"])
@pytest.mark.parametrize("later", [0, 2])
def test_origin_that_is_restored(world: World, kind: str, later: int) -> None:
    """``later`` messages were copied after the backup, whose sequences the origin uses again."""
    copying(world, kind)
    fill(world, 3)
    wait(world, 2)
    saved = save(world, "O")
    fill(world, later)
    wait(world, 2)
    world.request("STREAM.DELETE.O")
    load(world, saved)
    world.publish("O.a", b"new")
    wait(world, 20)
    old = [b"0", b"1", b"2", b"0", b"1"][: 3 + later]
    if kind == "mirror" and later:
        assert payloads(world) == old
        assert "its new messages up to sequence 5 are not" in state(world)["error"]["description"]
    else:
        assert payloads(world) == [*old, b"new"]
        assert "error" not in state(world)


def test_origin_that_is_restored_twice_before_the_source_is_back(world: World) -> None:
    copying(world, "source")
    fill(world, 2)
    wait(world, 2)
    copy = save(world, "M")
    world.request("STREAM.DELETE.M")
    for payload in (b"a", b"b"):
        saved = save(world, "O")
        world.request("STREAM.DELETE.O")
        world.advance(1)
        load(world, saved)
        world.publish("O.a", payload)
    load(world, copy)
    wait(world, 5)
    assert payloads(world) == [b"0", b"1", b"a", b"b"]


def test_backups_without_the_records_of_this_server(world: World) -> None:
    """As those of nats-server."""
    copying(world, "source")
    fill(world, 3)
    wait(world, 2)
    other = World()
    other.advance(100)
    for archive, config in (save(world, "O"), save(world, "M")):
        load(other, (frames(b"".join(S2Reader().feed(archive)), first=True), config))
    other.publish("O.a", b"new")
    wait(other, 5)
    assert payloads(other) == [b"0", b"1", b"2", b"new"]


@pytest.mark.parametrize("kind", ["source", "given", "mirror"])
def test_origin_that_is_created_again(world: World, kind: str) -> None:
    copying(world, kind)
    fill(world, 2)
    wait(world, 2)
    world.request("STREAM.DELETE.O")
    world.stream("O")
    if kind == "given":
        world.consumer(stream="O", ack_policy="flow_control", deliver_subject="given")
    world.publish("O.a", b"new")
    wait(world, 20)
    if kind != "mirror":
        assert payloads(world) == [b"0", b"1", b"new"]
        return
    assert "the origin was replaced" in state(world)["error"]["description"]
    fill(world, 2)
    wait(world, 2)
    assert payloads(world) == [b"0", b"1", b"1"]
    assert "the mirror has diverged" in state(world)["error"]["description"]


@pytest.mark.parametrize("start", [{}, {"opt_start_time": "1970-01-01T00:00:00Z"}])
def test_source_that_is_reached_late_misses_nothing(start: dict[str, Any]) -> None:
    """The stream has stored and removed other messages meanwhile, and was restarted."""
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    add(world, subjects=["own"], max_msgs=1, sources=[{"name": "O", **start}])
    wait(world, 1)
    world.stream("O")
    world.publish("O.a", b"early")
    for _ in range(2):
        world.advance(1)
        world.publish("own")
    world.close()
    world = World(files=lambda clock: file_store(clock, disk))
    wait(world, 2)
    assert (last_seq(world), payloads(world)) == (3, [b"early"])


def test_backup_of_a_busy_copy_has_the_position_of_its_last_message() -> None:
    """The newest copies are not durable yet when the backup begins."""
    world = World(files=file_store)
    copying(world, "mirror")
    add(world, "N", sources=[{"name": "O"}])
    fill(world, 2)
    wait(world, 1)
    streams = world.jetstream.accounts["A"].streams
    world.begin("O.a", b"2")
    while streams["M"].stream.store.last_seq + streams["N"].stream.store.last_seq < 6:
        world.turn()
    assert any(streams[name].stream.context.visible == 2 for name in "MN")
    begun = {name: PACKERS["2.15"](streams[name], True) for name in "MN"}
    first = {name: next(parts) for name, parts in begun.items()}
    world.publish("O.a", b"3")
    other = World()
    load(other, save(world, "O"))
    for name, parts in begun.items():
        archive = b"".join(each for each in (first[name], *parts) if isinstance(each, bytes))
        load(other, (frames(archive, first=True), streams[name].stream.config.to_json()))
    wait(other, 5)
    assert payloads(other, "M") == payloads(other, "N") == [b"0", b"1", b"2", b"3"]
