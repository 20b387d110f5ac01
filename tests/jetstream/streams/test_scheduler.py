"""Schedules publish their messages: once each, and once after a time without a server."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from pubsub.jetstream import lazy_heap
from pubsub.jetstream.streams import scheduler
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.streams.schedules import moment, published, schedule
from tests.jetstream.world import World, file_store, loader
from tests.support.disk import Crash, TestDisk


def test_a_message_is_published_at_its_time(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    world.consumer(filter_subject="S.t")
    got = world.pull({"batch": 2})
    schedule(world, moment(10), "A: b")
    world.advance(9.9)
    assert got == []
    world.advance(0.2)
    (message,) = got
    assert (message.subject, message.payload) == ("S.t", b"x")
    assert message.headers[1:] == ["A: b", "Nats-Scheduler: S.a", "Nats-Schedule-Next: purge"]
    assert published(world, "S.a") == 0
    world.advance(100)
    assert published(world) == 1


def test_repeated_messages_have_regular_times(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    schedule(world, "@every 5s")
    for seconds in range(1, 21):
        world.advance(1)
        assert published(world) == seconds // 5
    assert published(world, "S.a") == 1


def test_many_messages_of_one_time_are_published_in_several_turns(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    for number in range(100):
        schedule(world, moment(5), subject=f"S.{number}")
    world.advance(4)
    world.clock.passes = 0.001
    world.clock.rightNow += 1
    world.turn()
    state = world.jetstream.accounts["A"].find("S").stream.store.subject_state(b"S.t")
    assert 0 < state.messages < 100
    world.clock.passes = 0.0
    world.advance()
    assert published(world) == 100


def test_the_source_provides_the_message(world: World) -> None:
    world.stream(allow_msg_schedules=True, allow_direct=True)
    world.publish("S.source", b"old", "A: b")
    schedule(world, "@every 5s", "Nats-Schedule-Source: S.source")
    world.publish("S.source", b"new")
    world.advance(5)
    (message,) = world.send("$JS.API.DIRECT.GET.S.S.t")
    assert message.payload == b"new"


def test_a_later_schedule_replaces_the_earlier_one(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    schedule(world, moment(5))
    schedule(world, moment(10))
    assert published(world, "S.a") == 1
    world.advance(7)
    assert published(world) == 0
    world.advance(7)
    assert published(world) == 1


def test_the_message_of_another_schedule_replaces_a_schedule(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    schedule(world, moment(10), subject="S.b")
    world.publish("S.a", b"x", f"Nats-Schedule: {moment(5)}", "Nats-Schedule-Target: S.b")
    world.advance(6)
    assert published(world, "S.b") == 2
    world.advance(6)
    assert published(world) == 0


def test_a_schedule_that_cannot_be_read_is_tried_again(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.stream(allow_msg_schedules=True)
    world.publish("S.source", b"right")
    schedule(world, moment(5), "Nats-Schedule-Source: S.source")
    store = world.jetstream.accounts["A"].find("S").stream.store
    load = getattr(store, loader(store))

    broken = 0

    def fail(seq: int) -> Any:
        if seq == broken:
            raise StoreFailed("the disk does not answer")
        return load(seq)

    monkeypatch.setattr(store, loader(store), fail)
    broken = 2
    world.advance(7)
    broken = 1
    world.advance(10)
    assert published(world) == 0
    broken = 0
    world.advance(10)
    (message,) = world.send("$JS.API.STREAM.MSG.GET.S", b'{"last_by_subj":"S.t"}')
    assert message.json["message"]["data"] == "cmlnaHQ="


def _purge(world: World) -> None:
    world.request("STREAM.PURGE.S", {"filter": "S.a"})


def _purge_all(world: World) -> None:
    world.request("STREAM.PURGE.S")


def _delete(world: World) -> None:
    world.request("STREAM.MSG.DELETE.S", {"seq": 1})


def _replace(world: World) -> None:
    world.publish("S.a", b"an ordinary message")


def _stop(world: World) -> None:
    world.publish("S.b", b"", "Nats-Scheduler: S.a", "Nats-Schedule-Next: purge")


@pytest.mark.parametrize("end", [_purge, _purge_all, _delete, _replace, _stop])
def test_a_schedule_ends_with_its_message(world: World, end: Any) -> None:
    world.stream(allow_msg_schedules=True)
    schedule(world, "@every 5s")
    world.advance(6)
    assert published(world) == 1
    end(world)
    left = published(world)
    world.advance(20)
    assert published(world) == left
    assert world.jetstream.accounts["A"].find("S").stream._intake.scheduler._schedules == {}


def test_a_message_above_a_limit_is_skipped(world: World) -> None:
    world.stream(allow_msg_schedules=True, max_msg_size=130)
    world.publish("S.source", bytes(100))
    schedule(world, "@every 5s", "Nats-Schedule-Source: S.source")
    world.advance(11)
    assert published(world) == 0
    config = {"name": "S", "subjects": ["S.>"], "allow_msg_schedules": True}
    world.request("STREAM.UPDATE.S", config)
    world.advance(5)
    assert published(world) == 1


def test_an_update_can_allow_schedules_but_not_forbid_them(world: World) -> None:
    world.stream()
    config = {"name": "S", "subjects": ["S.>"]}
    assert "error" not in world.request("STREAM.UPDATE.S", {**config, "allow_msg_schedules": True})
    schedule(world, moment(5))
    assert world.refused("STREAM.UPDATE.S", config) == 10052
    world.advance(6)
    assert published(world) == 1


class Place:
    """A server with streams on a disk, which can restart."""

    def __init__(self) -> None:
        self.disk = TestDisk()
        self.world = World(files=lambda clock: file_store(clock, self.disk))

    def restart(self, pause: float = 0.0) -> World:
        """Start another server after a crash; the time goes on."""
        seconds = self.world.clock.seconds() + pause
        self.disk.last_call = 2**63
        self.world = World(files=lambda clock: file_store(clock, self.disk))
        self.world.clock.advance(seconds)
        self.world.advance()
        return self.world


def test_missed_times_lead_to_one_message_after_a_restart() -> None:
    place = Place()
    place.world.stream(allow_msg_schedules=True)
    schedule(place.world, moment(10))
    schedule(place.world, "@every 5s", subject="S.b")
    schedule(place.world, "0 * * * * *", subject="S.c")
    place.world.advance(6)
    assert published(place.world) == 1
    place.disk.kill()
    world = place.restart(300)
    world.advance(0.3)
    assert published(world) == 4
    world.advance(4)
    assert published(world) == 4
    world.advance(1)
    assert published(world) == 5


def test_a_restart_does_not_repeat_consumed_messages() -> None:
    """The messages of a work queue are gone, but not the times of its schedules."""
    place = Place()
    place.world.stream(allow_msg_schedules=True, retention="workqueue")
    schedule(place.world, "@every 20s")
    for _ in range(3):
        place.world.advance(21)
    place.world.request("STREAM.PURGE.S", {"filter": "S.t"})
    place.disk.kill()
    world = place.restart()
    world.advance(10)
    assert published(world) == 0
    world.advance(10)
    assert published(world) == 1


def test_a_start_reads_only_later_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "_MANY", 10)
    place = Place()
    place.world.stream(allow_msg_schedules=True)
    schedule(place.world, "@every 20s")
    for _ in range(5):
        for _ in range(8):
            place.world.client().publish(b"S.b", b"x")
        place.world.advance(0.1)
    place.disk.kill()
    record = place.restart().jetstream.accounts["A"].find("S").stream.store.consumers()
    assert record["server.schedules"][1].progress().delivered[1] > 25
    assert place.world.request("CONSUMER.NAMES.S")["consumers"] == []


def test_a_schedule_fires_once_wherever_the_server_crashes() -> None:
    calls = 0
    for call in range(1, 1000):
        place = Place()
        world = place.world
        world.stream(allow_msg_schedules=True)
        schedule(world, moment(5))
        schedule(world, "@every 10s", subject="S.b")
        place.disk.last_call = place.disk.calls + call
        crashed = False
        try:
            world.advance(6)
            world.advance(5)
        except Crash:
            crashed = True
        place.disk.crash(Random(call))
        world = place.restart()
        world.advance(12 - world.clock.seconds())
        assert published(world) == 2, call
        assert published(world, "S.a") == 0
        calls += crashed or place.disk.stopped
        if not crashed:
            break
    assert calls > 3


def test_schedules_keep_their_times_when_those_of_replaced_ones_are_dropped(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lazy_heap, "_SLACK", 5)
    monkeypatch.setattr(lazy_heap, "_STEP", 2)
    world.stream(allow_msg_schedules=True)
    for number in range(3):
        schedule(world, moment(10 + number), subject=f"S.once.{number}")
    for _ in range(30):
        schedule(world, moment(20))
    for seconds, count in ((9.5, 0), (1, 1), (1, 2), (1, 3), (7, 3), (1, 4), (100, 4)):
        world.advance(seconds)
        assert published(world) == count
