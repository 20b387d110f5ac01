"""What an archive has of consumers, and that a restore changes nothing about them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pubsub.jetstream.backups.contents import SavedConsumer
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.backups.packing import PACKERS
from pubsub.jetstream.natsfiles.writing import exported_consumers
from pubsub.values.jetstream import NO_LIMITS
from pubsub.wire.gojson import go_json
from tests.jetstream.backups.copies import restore
from tests.jetstream.origins.copying import load, payloads, restored, save
from tests.jetstream.origins.worlds import add, wait
from tests.jetstream.world import World

SECOND = 10**9
pytestmark = pytest.mark.parametrize("backup_format", PACKERS)


def test_hidden_consumers_and_records_are_no_consumers(backup_format: str) -> None:
    world = World()
    world.stream("O")
    world.stream("S", sources=[{"name": "O"}])
    world.consumer()
    add(world, "M", mirror={"name": "S"})
    wait(world, 1)
    hosted = world.jetstream.accounts["A"].find("S")
    assert len(hosted.consumers) == 2
    contents = BackupReader().feed(save(world, "S", backup_format)[0])
    assert [each.name for each in contents if isinstance(each, SavedConsumer)] == [b"c"]
    # earlier versions have stored them
    hosted.stream.store.add_consumer("old", go_json({"created": 1, "config": {"direct": True}}))
    assert [each.name for each in exported_consumers(hosted.stream.store)] == ["c"]


@pytest.mark.parametrize(("answer", "due"), [(b"", 30), (b'-NAK {"delay":%d}' % (90 * SECOND), 90)])
def test_redelivery_keeps_its_time(backup_format: str, answer: bytes, due: int) -> None:
    world = World()
    world.stream()
    world.consumer(ack_wait=30 * SECOND)
    world.publish("S.a")
    (message,) = world.pull()
    if answer:
        world.send(message.reply, answer)
    wait(world, 20)
    other = restored(world, backup_format)
    got = other.pull({"batch": 1})
    wait(other, due - 22)
    assert got == []
    wait(other, 3)
    assert [each.subject for each in got] == ["S.a"]


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({"deliver_policy": "last_per_subject", "filter_subject": "S.>"}, [b"3", b"4", b"5", b"6"]),
        ({"deliver_policy": "by_start_sequence", "opt_start_seq": 6}, [b"6"]),
        ({"deliver_policy": "new"}, [b"5", b"6"]),
    ],
)
def test_consumer_keeps_its_start(backup_format: str, config: Any, expected: list[bytes]) -> None:
    world = World()
    world.stream()
    for seq, subject in enumerate("abab", 1):
        world.publish(f"S.{subject}", b"%d" % seq)
    world.consumer(**config)
    for each in (restored(world, backup_format), world):
        for seq in (5, 6):
            each.publish("S.c", b"%d" % seq)
        assert [message.payload for message in each.pull({"batch": 9})] == expected


def test_message_that_was_given_up_stays_in_a_work_queue(backup_format: str) -> None:
    world = World()
    world.stream(retention="workqueue")
    world.consumer(ack_wait=SECOND, max_deliver=1)
    world.publish("S.a")
    world.pull({"batch": 2})
    wait(world, 3)
    other = restored(world, backup_format)
    wait(other, 3)
    assert [each.request("STREAM.INFO.S")["state"]["messages"] for each in (world, other)] == [1, 1]


def test_ids_of_removed_messages_stay_in_their_window(backup_format: str) -> None:
    world = World()
    world.stream(max_msgs=1, duplicate_window=60 * SECOND)
    for name in "ab":
        world.publish("S.a", b"", f"Nats-Msg-Id: {name}")
    wait(world, 40)
    other = restored(world, backup_format)
    for seq, name in enumerate("ab", 1):
        answer = other.publish("S.a", b"", f"Nats-Msg-Id: {name}")
        assert answer == {"stream": "S", "seq": seq, "duplicate": True}
    wait(other, 21)
    assert other.publish("S.a", b"", "Nats-Msg-Id: a") == {"stream": "S", "seq": 3}


def test_schedule_keeps_its_time(backup_format: str) -> None:
    world = World()
    world.stream(allow_msg_schedules=True)
    world.publish("S.plan", b"", "Nats-Schedule: @every 30s", "Nats-Schedule-Target: S.a")
    wait(world, 50)
    other = restored(world, backup_format)
    for seconds, last in ((8, 2), (3, 3)):
        wait(other, seconds)
        assert other.request("STREAM.INFO.S")["state"]["last_seq"] == last


def test_origin_keeps_the_messages_that_its_mirror_does_not_have(backup_format: str) -> None:
    world = World()
    world.stream(retention="interest")
    add(world, "M", mirror={"name": "S"})
    wait(world, 1)
    world.publish("S.a", b"copied")
    wait(world, 3)
    mirror = save(world, "M", backup_format)
    world.jetstream.accounts["A"].find("M").origins.close()
    world.publish("S.a", b"waiting")
    other = restored(world, backup_format)
    assert other.request("STREAM.INFO.S")["state"]["consumer_count"] == 1
    load(other, mirror)
    wait(other, 5)
    assert payloads(other) == [b"copied", b"waiting"]


def test_account_limits_the_restored_consumers(backup_format: str) -> None:
    world = World()
    world.stream()
    for name in "cd":
        world.consumer(name)
    limited = World(limits=replace(NO_LIMITS, max_consumers=1))
    answer: Any = restore(limited, *save(world, "S", backup_format))[-1]
    assert answer["error"]["err_code"] == 10026
