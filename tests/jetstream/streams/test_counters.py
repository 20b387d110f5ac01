"""Counters add up, also after a restart and in batches."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from tests.jetstream.streams.limiting import failing
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk


def add(world: World, value: object, *headers: str, subject: str = "S.a") -> Any:
    """Add a number; return the answer."""
    return world.publish(subject, b"", f"Nats-Incr: {value}", *headers)


def test_each_subject_has_a_total(world: World) -> None:
    world.stream(allow_msg_counter=True)
    assert add(world, 5) == {"stream": "S", "seq": 1, "val": "5"}
    assert add(world, "+3")["val"] == "8"
    assert add(world, -10)["val"] == "-2"
    assert add(world, 1, subject="S.b")["val"] == "1"
    message = world.request("STREAM.MSG.GET.S", {"last_by_subj": "S.a"})["message"]
    assert (message["seq"], message["data"]) == (3, "eyJ2YWwiOiItMiJ9")


def test_numbers_can_be_long(world: World) -> None:
    world.stream(allow_msg_counter=True)
    longest = int("9" * 4000)
    assert add(world, longest)["val"] == str(longest)
    assert add(world, longest)["val"] == str(2 * longest)
    assert add(world, longest + 1)["error"]["err_code"] == 10171


@pytest.mark.parametrize("limits", [{}, {"max_msgs_per_subject": 1}])
def test_totals_survive_a_crash(limits: dict[str, int]) -> None:
    disk = TestDisk()
    for expected in ("1", "2", "3"):
        world = World(files=lambda clock: file_store(clock, disk))
        if expected == "1":
            world.stream(allow_msg_counter=True, **limits)
        assert add(world, 1)["val"] == expected
        disk.kill()


@pytest.mark.usefixtures("backend")
def test_a_lost_total_is_not_taken_for_the_next_message_with_its_sequence() -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream(allow_msg_counter=True, allow_atomic=True)
    add(world, 1)
    disk.on_call = failing("write", errno.EIO)
    assert "error" in add(world, 10)
    disk.on_call = lambda name, path: None
    batch = "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1"
    assert add(world, 100, *batch)["seq"] == 2
    assert add(world, 0)["val"] == "101"


def test_a_total_follows_deletions(world: World) -> None:
    world.stream(allow_msg_counter=True)
    add(world, 1)
    world.request("STREAM.MSG.DELETE.S", {"seq": add(world, 10)["seq"]})
    assert add(world, 100)["val"] == "101"
    world.request("STREAM.PURGE.S")
    assert add(world, 5)["val"] == "5"


def test_a_repeated_message_is_not_added_again(world: World) -> None:
    world.stream(allow_msg_counter=True)
    add(world, 5, "Nats-Msg-Id: 1")
    assert add(world, 5, "Nats-Msg-Id: 1") == {"stream": "S", "seq": 1, "duplicate": True}
    assert add(world, 0)["val"] == "5"


@pytest.mark.parametrize(
    ("payload", "headers", "code"),
    [
        (b"", [], 10169),
        (b"5", ["Nats-Incr: 1"], 10170),
        (b"", ["Nats-Incr: x"], 10171),
        (b"", ["Nats-Incr: 1_0"], 10171),
        (b"", ["Nats-Incr: 1", "Nats-Rollup: sub"], 10171),
        (b"", ["Nats-Incr: 1", "Nats-Expected-Last-Sequence: 0"], 10171),
    ],
)
def test_other_messages_are_refused(
    world: World, payload: bytes, headers: list[str], code: int
) -> None:
    world.stream(allow_msg_counter=True, allow_rollup_hdrs=True)
    assert world.publish("S.a", payload, *headers)["error"]["err_code"] == code


def test_other_streams_refuse_increments(world: World) -> None:
    world.stream()
    assert add(world, 1)["error"]["err_code"] == 10168


def test_the_total_counts_for_the_size_of_a_message(world: World) -> None:
    world.stream(allow_msg_counter=True, max_msg_size=40)
    assert add(world, 1)["val"] == "1"
    assert add(world, 9**10)["error"]["err_code"] == 10054


@pytest.mark.parametrize(
    ("payload", "sources"),
    [(b"x", "{}"), (b"5", "{}"), (b'{"val":"x"}', "{}"), (b'{"val":"5"}', "[]")],
)
def test_a_total_that_cannot_be_read_is_an_error(
    world: World, payload: bytes, sources: str
) -> None:
    world.stream(allow_msg_counter=True)
    store = world.jetstream.accounts["A"].find("S").stream.store
    headers = f"NATS/1.0\r\nNats-Counter-Sources: {sources}\r\n\r\n".encode()
    store.append(1, b"S.a", headers, payload)
    assert add(world, 1)["error"]["err_code"] == 10172
    assert add(world, 1, subject="S.b")["val"] == "1"


def test_a_batch_adds_each_of_its_messages(world: World) -> None:
    world.stream(allow_msg_counter=True, allow_atomic=True)
    add(world, 1)
    batch = "Nats-Batch-Id: b"
    world.send("S.a", b"", [batch, "Nats-Batch-Sequence: 1", "Nats-Incr: 2"])
    answer = add(world, 3, batch, "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
    assert answer == {"stream": "S", "seq": 3, "batch": "b", "count": 2}
    assert add(world, 0)["val"] == "6"
