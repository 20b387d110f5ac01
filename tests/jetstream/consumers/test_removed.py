"""Consumers of a stream whose changes the disk refused: removed messages exist again."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import Deferred, succeed

from pubsub.jetstream.store.files.store import FileStore
from tests.jetstream.store.disk import TestDisk
from tests.jetstream.world import World

SECOND = 10**9


def _in_thread(function: Callable[..., object], *arguments: object) -> Deferred[object]:
    return succeed(function(*arguments))


class Full:
    """A server whose disk is full from :meth:`fill` to :meth:`clear`."""

    def __init__(self) -> None:
        self.disk = TestDisk()
        self.world = self.start()

    def start(self) -> World:
        return World(files=lambda clock: FileStore("/store", clock, _in_thread, disk=self.disk))

    def fill(self) -> None:
        self.disk.free = 0

    def clear(self) -> None:
        self.disk.free = 2**40


def numbers(messages: list[Any]) -> list[int]:
    return [int(message.reply.split(".")[5]) for message in messages if message.reply]


@pytest.mark.parametrize(
    "remove",
    [
        lambda world: world.publish("S.0", b"x" * 100),
        lambda world: world.request("STREAM.MSG.DELETE.S", {"seq": 1}),
        lambda world: world.request("STREAM.PURGE.S", {"seq": 2}),
        lambda world: world.request("STREAM.PURGE.S", {}),
        lambda world: world.request("STREAM.PURGE.S", {"filter": "S.0"}),
    ],
    ids=["limit", "delete", "purge to a sequence", "purge", "purge a subject"],
)
def test_message_whose_removal_failed_is_delivered_again(remove: Callable[[World], Any]) -> None:
    full = Full()
    world = full.world
    world.stream(max_msgs_per_subject=1)
    for number in range(3):
        world.publish(f"S.{number}", b"%d" % number)
    world.consumer(ack_wait=SECOND)
    assert numbers(world.pull({"batch": 3})) == [1, 2, 3]
    full.fill()
    assert "error" in remove(world)
    full.clear()
    info = world.request("CONSUMER.INFO.S.c")
    assert (info["num_ack_pending"], info["ack_floor"]["stream_seq"]) == (3, 0)
    world.advance(1.1)
    assert numbers(world.pull({"batch": 3, "no_wait": True})) == [1, 2, 3]
    world.close()


@pytest.mark.parametrize("retention", ["workqueue", "interest"])
def test_acknowledged_message_whose_removal_failed_is_removed_later(retention: str) -> None:
    full = Full()
    world = full.world
    world.stream(retention=retention)
    world.consumer(ack_wait=SECOND)
    world.publish("S.a", b"1")
    world.publish("S.a", b"2")
    first, _ = world.pull({"batch": 2})
    full.fill()
    assert not world.send(first.reply)
    full.clear()
    world.advance(60)
    again = world.pull({"batch": 2, "no_wait": True})
    assert 2 in numbers(again)
    for message in again:
        if message.reply:
            world.send(message.reply)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0
    world.close()


@pytest.mark.parametrize("filters", [{}, {"filter_subject": "S.*"}, {"filter_subject": "S.0"}])
def test_undelivered_message_whose_removal_failed_is_delivered(filters: dict[str, str]) -> None:
    full = Full()
    world = full.world
    world.stream()
    for number in range(3):
        world.publish(f"S.{number}")
    world.consumer(**filters)
    before = world.request("CONSUMER.INFO.S.c")["num_pending"]
    full.fill()
    assert "error" in world.request("STREAM.MSG.DELETE.S", {"seq": 1})
    full.clear()
    assert world.request("CONSUMER.INFO.S.c")["num_pending"] == before
    assert numbers(world.pull({"batch": 3, "no_wait": True})) == [1, 2, 3][:before]
    world.close()


def test_last_message_of_a_subject_whose_removal_failed_is_delivered() -> None:
    full = Full()
    world = full.world
    world.stream()
    for number in (0, 1, 1):
        world.publish(f"S.{number}")
    world.consumer(deliver_policy="last_per_subject", filter_subject="S.*")
    full.fill()
    assert "error" in world.request("STREAM.MSG.DELETE.S", {"seq": 1})
    full.clear()
    assert numbers(world.pull({"batch": 3, "no_wait": True})) == [1, 3]
    world.close()


def test_acknowledged_message_whose_removal_failed_is_removed_after_a_crash() -> None:
    full = Full()
    world = full.world
    world.stream(retention="workqueue")
    world.consumer(filter_subject="S.a")
    for subject in ("S.other", "S.a", "S.a"):
        world.publish(subject)
    first, second = world.pull({"batch": 2})
    full.fill()
    world.send(first.reply)
    full.clear()
    world.send(second.reply)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 2
    full.disk.crash(Random(1))
    world = full.start()
    world.advance(11)
    info = world.request("STREAM.INFO.S", {"subjects_filter": ">"})
    assert info["state"]["subjects"] == {"S.other": 1}
    world.close()


@pytest.mark.parametrize("filters", [{}, {"filter_subject": "S.1"}])
def test_messages_are_delivered_again_if_the_record_of_their_delivery_is_damaged(
    filters: dict[str, str],
) -> None:
    full = Full()
    world = full.world
    world.stream()
    for number in range(8):
        world.publish(f"S.{number % 2}")
    world.consumer(ack_wait=SECOND, **filters)
    selected = [seq for seq in range(1, 9) if not filters or seq % 2 == 0]
    assert numbers(world.pull({"batch": 2})) == selected[:2]
    world.advance(0.1)
    (path,) = (path for path in full.disk.tree if path.endswith(".log"))
    log = full.disk.tree[path]
    assert log is not None
    damaged = len(log.data) - 1
    (third,) = world.pull()
    world.send(third.reply)
    world.advance(10)
    for data in (log.data, log.durable):
        data[damaged] ^= 1
    full.disk.crash(Random(1))
    for _ in range(2):
        world = full.start()
        world.advance(1.1)
        again = numbers(world.pull({"batch": 8, "no_wait": True}))
        # the acknowledged message may come again, too
        assert set(again) | {selected[2]} == set(selected)
        world.advance(1.1)
        full.disk.crash(Random(1))


def test_a_confirmed_acknowledgement_is_durable_after_a_refused_one() -> None:
    full = Full()
    world = full.world
    world.stream(retention="workqueue")
    world.consumer()
    world.publish("S.a")
    (message,) = world.pull()
    full.fill()
    assert not world.send(message.reply)
    full.clear()
    assert len(world.send(message.reply)) == 1
    full.disk.crash(Random(1))
    world = full.start()
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0


@pytest.mark.parametrize("keeps", [True, False])
def test_failed_write_replaces_the_progress_only_if_the_store_does_not_keep_it(keeps: bool) -> None:
    full = Full()
    world = full.world
    world.stream()
    world.publish("S.1")
    world.consumer()
    world.pull()
    kept: Any = world.jetstream.accounts["A"].streams["S"].stream.store.consumers()["c"][1]
    replaced: list[object] = []
    kept.replace = replaced.append
    kept.keeps_lost_changes &= keeps
    full.fill()
    assert "error" in world.publish("S.2", bytes(100_000))
    assert bool(replaced) != keeps
