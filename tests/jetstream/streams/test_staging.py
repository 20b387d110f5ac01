"""The conditions in the headers of a batch apply to the stream with its earlier messages."""

from __future__ import annotations

from typing import Any

import pytest

from tests.jetstream.streams.atomic_batches import code, publish
from tests.jetstream.world import World

_SUBJECT = "Nats-Expected-Last-Subject-Sequence"


@pytest.mark.parametrize(
    ("messages", "expected"),
    [
        ([["S.a", "Nats-Expected-Last-Sequence: 2"], ["S.b"]], 0),
        ([["S.a", "Nats-Expected-Last-Sequence: 1"], ["S.b"]], 10071),
        ([["S.a"], ["S.b", "Nats-Expected-Last-Sequence: 3"]], 10164),
        ([["S.a", f"{_SUBJECT}: 1"], ["S.b", f"{_SUBJECT}: 2"]], 0),
        ([["S.a"], ["S.a", f"{_SUBJECT}: 3"]], 10164),
        ([["S.c", f"{_SUBJECT}: 1", f"{_SUBJECT}-Subject: S.a"]], 0),
        ([["S.c", f"{_SUBJECT}: 2", f"{_SUBJECT}-Subject: S.a"]], 10071),
        ([["S.c", f"{_SUBJECT}-Subject: S.a"]], 10193),
        ([["S.a", "Nats-Msg-Id: 1"], ["S.b"]], 10201),
        ([["S.a", "Nats-Msg-Id: 2"], ["S.b", "Nats-Msg-Id: 2"]], 10201),
        ([["S.a"], ["S.b", "Nats-Expected-Last-Msg-Id: 1"]], 10177),
        ([["S.a", "Nats-Expected-Stream: T"]], 10060),
        ([["S.a", "Nats-TTL: 5s"]], 10166),
        ([["S.a", "Nats-Stream-Source: T"]], 10227),
        ([["S.b", "Nats-Rollup: sub"], ["S.b"]], 0),
        ([["S.b"], ["S.b", "Nats-Rollup: sub"]], 10111),
        ([["S.b"], ["S.a", "Nats-Rollup: all"]], 10111),
        ([["S.a", "A: " + "x" * 70_000]], 10097),
        ([["S.a", "A: " + "x" * 140_000], ["S.b"]], 10097),
        ([["S.a"], ["S.b", "A: " + "x" * 140_000]], 10097),
    ],
)
def test_a_condition_that_is_not_met_refuses_the_whole_batch(
    world: World, messages: list[list[str]], expected: int
) -> None:
    world.stream(allow_atomic=True, allow_rollup_hdrs=True)
    world.publish("S.a", b"1", "Nats-Msg-Id: 1")
    world.publish("S.b", b"2")
    assert code(publish(world, *messages)) == expected
    state = world.request("STREAM.INFO.S")["state"]
    assert state["last_seq"] == (2 if expected else 2 + len(messages))


@pytest.mark.parametrize(
    "config",
    [
        {"max_msgs": 3},
        {"max_bytes": 330},
        {"max_msgs_per_subject": 2, "discard_new_per_subject": True},
    ],
)
def test_a_stream_that_refuses_new_messages_needs_room_for_all(
    world: World, config: dict[str, Any]
) -> None:
    world.stream(allow_atomic=True, discard="new", **config)
    world.publish("S.a")
    assert code(publish(world, ["S.a"], ["S.b"], ["S.a"], ["S.c"])) == 10077
    assert world.request("STREAM.INFO.S")["state"]["last_seq"] == 1
    assert publish(world, ["S.a"], ["S.b"])["seq"] == 3


def test_the_ids_of_a_batch_are_known_afterwards(world: World) -> None:
    world.stream(allow_atomic=True)
    publish(world, ["S.a", "Nats-Msg-Id: 1"], ["S.b", "Nats-Msg-Id: 2"])
    assert world.publish("S.a", b"", "Nats-Msg-Id: 1") == {
        "stream": "S",
        "seq": 1,
        "duplicate": True,
    }
    assert world.publish("S.a", b"", "Nats-Expected-Last-Msg-Id: 2")["seq"] == 3


def test_an_account_needs_room_for_all(world: World) -> None:
    world.stream(allow_atomic=True)
    account = world.jetstream.accounts["A"]
    account.usage.most = {"file": 300, "memory": 300}
    assert code(publish(world, ["S.a"], ["S.b"], ["S.a"], ["S.c"])) == 10002
    assert publish(world, ["S.a"])["seq"] == 1
