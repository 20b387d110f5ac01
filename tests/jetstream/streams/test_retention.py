"""Limits and retention policies of streams."""

from __future__ import annotations

from typing import Any

import pytest

from tests.jetstream.world import World


def _sequences(world: World) -> list[int]:
    info = world.request("STREAM.INFO.S", {"deleted_details": True})["state"]
    gone = set(info.get("deleted", ()))
    return [seq for seq in range(info["first_seq"], info["last_seq"] + 1) if seq not in gone]


@pytest.mark.parametrize(
    ("config", "left"),
    [
        ({}, [1, 2, 3, 4]),
        ({"max_msgs": 2}, [3, 4]),
        ({"max_msgs_per_subject": 1}, [3, 4]),
        ({"max_bytes": 60}, [2, 3, 4]),
    ],
)
def test_oldest_messages_are_removed_when_a_limit_is_reached(
    world: World, config: dict[str, Any], left: list[int]
) -> None:
    world.stream(storage="memory", **config)
    for subject in ("S.a", "S.b", "S.a", "S.b"):
        world.publish(subject, b"1")
    assert _sequences(world) == left


def test_with_discard_new_a_message_may_replace_the_oldest_of_its_subject(world: World) -> None:
    world.stream(max_msgs=2, max_msgs_per_subject=1, discard="new")
    world.publish("S.a")
    world.publish("S.b")
    assert world.publish("S.c")["error"]["description"] == "maximum messages exceeded"
    assert world.publish("S.a")["seq"] == 3
    assert _sequences(world) == [2, 3]


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_with_discard_new_a_larger_message_does_not_remove_others(
    world: World, storage: str
) -> None:
    """A key-value bucket with ``max_bytes`` never loses a key because another one has grown."""
    world.stream(storage=storage, max_bytes=400, max_msgs_per_subject=1, discard="new")
    for subject in ("S.a", "S.b", "S.c"):
        world.publish(subject, b"x" * 60)
    refusal = world.publish("S.b", b"x" * 250)["error"]
    assert (refusal["err_code"], refusal["description"]) == (10077, "maximum bytes exceeded")
    assert world.publish("S.b", b"x" * 59)["seq"] == 4
    assert _sequences(world) == [1, 3, 4]


def test_a_work_queue_keeps_messages_until_they_are_acknowledged(world: World) -> None:
    world.stream(retention="workqueue")
    world.publish("S.a")
    world.publish("S.a")
    world.consumer()
    first, _ = world.pull({"batch": 2})
    assert _sequences(world) == [1, 2]
    world.send(first.reply, b"+ACK")
    assert _sequences(world) == [2]


def test_interest_retention_keeps_messages_that_a_consumer_selects(world: World) -> None:
    world.stream(retention="interest")
    assert world.publish("S.a") == {"stream": "S", "seq": 1}
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0
    world.consumer("a", filter_subject="S.a")
    world.consumer("all")
    world.publish("S.a")
    world.publish("S.b")
    for name in ("a", "all"):
        (message,) = world.pull({"batch": 1}, name)
        assert message.subject == "S.a"
        assert 2 in _sequences(world)
        world.send(message.reply)
    assert _sequences(world) == [3]


def test_messages_are_removed_with_the_last_consumer_that_selects_them(world: World) -> None:
    world.stream(retention="interest")
    world.consumer("a")
    world.consumer("b", filter_subject="S.b")
    world.publish("S.a")
    world.publish("S.b")
    world.request("CONSUMER.DELETE.S.a")
    assert _sequences(world) == [2]


@pytest.mark.parametrize(
    ("filters", "left"),
    [([], []), (["S.a"], [2, 3, 4]), (["S.a", "S.b"], [3, 4]), (["S.a", ""], [2, 3, 4])],
)
def test_a_change_to_interest_keeps_the_messages_of_consumers_that_are_still_to_come(
    world: World, filters: list[str], left: list[int]
) -> None:
    world.stream()
    for subject in ("S.a", "S.b", "S.c", "S.a"):
        world.publish(subject)
    for number, subject in enumerate(filters):
        world.consumer(f"c{number}", filter_subject=subject)
        world.send(world.pull({"batch": 1}, f"c{number}")[0].reply)
    world.request("STREAM.UPDATE.S", {"name": "S", "subjects": ["S.>"], "retention": "interest"})
    assert _sequences(world) == left
    world.consumer("late", filter_subject="S.c")
    for message in world.pull({"batch": 1}, "late"):
        world.send(message.reply)
    assert _sequences(world) == [seq for seq in left if seq != 3 or "" in filters]


def test_lower_limits_are_kept_at_once(world: World) -> None:
    world.stream()
    for _ in range(5):
        world.publish("S.a")
    world.request("STREAM.UPDATE.S", {"name": "S", "subjects": ["S.>"], "max_msgs": 2})
    assert _sequences(world) == [4, 5]


def test_many_messages_of_a_turn_can_exceed_the_limits(world: World) -> None:
    """More of them than are removed at once."""
    world.stream("S", max_msgs_per_subject=2)
    world.stream("T", max_msgs=3)
    world.stream("U", max_bytes=100)
    for number in range(9_000):
        for stream in "STU":
            world.client().publish(f"{stream}.{number // 8_999}".encode(), b"12345")
    world.advance()
    states = [world.request(f"STREAM.INFO.{stream}")["state"] for stream in "STU"]
    assert [state["messages"] for state in states] == [3, 3, states[2]["messages"]]
    assert 0 < states[2]["bytes"] <= 100


def test_large_message_removes_one_block_of_small_ones_in_its_turn(world: World) -> None:
    """The rest is removed in later turns, so that no turn becomes long."""
    world.stream("U", max_bytes=500_000)
    for _ in range(12_000):
        world.client().publish(b"U.a", b"1")
    world.advance()
    store = world.jetstream.accounts["A"].find("U").stream.store
    before = store.messages
    world.client().publish(b"U.b", b"x" * 400_000)
    while store.last_seq == 12_000:
        world.turn()
    assert 0 < before + 1 - store.messages <= 4096
    world.advance()
    assert store.size <= 500_000
