"""Deletes, purges, updates and descriptions of one stream."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub import steps
from pubsub.jetstream.consumers.consumer import Consumer
from tests.jetstream.world import World


@pytest.fixture
def filled(world: World) -> World:
    """A world with a stream that contains six messages on S.a, S.b, S.c, S.a, S.b, S.c."""
    world.stream()
    for _ in range(2):
        for subject in ("S.a", "S.b", "S.c"):
            world.publish(subject, b"12345")
    return world


def test_an_empty_stream(world: World) -> None:
    state = world.stream()["state"]
    assert state == {
        "messages": 0,
        "bytes": 0,
        "first_seq": 0,
        "first_ts": "0001-01-01T00:00:00Z",
        "last_seq": 0,
        "last_ts": "0001-01-01T00:00:00Z",
        "consumer_count": 0,
    }


def test_a_stream_may_begin_with_another_sequence(world: World) -> None:
    state = world.stream(first_seq=100)["state"]
    assert (state["first_seq"], state["last_seq"]) == (100, 99)
    assert world.publish("S.a")["seq"] == 100


def test_a_list_of_deleted_messages_that_no_client_could_get_is_refused(world: World) -> None:
    world.stream()
    world.publish("S.a")
    world.jetstream.accounts["A"].streams["S"].stream.store.skip(20_000_000)
    error = world.request("STREAM.INFO.S", {"deleted_details": True})["error"]
    assert (error["err_code"], "max_pending" in error["description"]) == (10051, True)
    assert world.request("STREAM.INFO.S")["state"]["num_deleted"] == 20_000_000


def test_the_state_counts_messages_subjects_and_gaps(filled: World) -> None:
    assert filled.request("STREAM.MSG.DELETE.S", {"seq": 2})["success"]
    body = {"deleted_details": True, "subjects_filter": "S.*"}
    state = filled.request("STREAM.INFO.S", body)["state"]
    assert state["messages"] == 5
    assert (state["num_subjects"], state["num_deleted"], state["deleted"]) == (3, 1, [2])
    assert state["subjects"] == {"S.a": 2, "S.b": 1, "S.c": 2}


@pytest.mark.parametrize(
    ("body", "purged", "left"),
    [
        (None, 6, []),
        ({"keep": 2}, 4, [5, 6]),
        ({"seq": 3}, 2, [3, 4, 5, 6]),
        ({"seq": 1}, 0, [1, 2, 3, 4, 5, 6]),
        ({"filter": "S.a"}, 2, [2, 3, 5, 6]),
        ({"filter": "S.a", "keep": 1}, 1, [2, 3, 4, 5, 6]),
        ({"filter": "S.*", "seq": 2}, 1, [2, 3, 4, 5, 6]),
        ({"filter": "x"}, 0, [1, 2, 3, 4, 5, 6]),
    ],
)
def test_a_purge_removes_what_it_selects(
    filled: World, body: Any, purged: int, left: list[int]
) -> None:
    answer = filled.request("STREAM.PURGE.S", body)
    assert (answer["success"], answer["purged"]) == (True, purged)
    found = [filled.request("STREAM.MSG.GET.S", {"seq": seq}) for seq in range(1, 7)]
    assert [answer["message"]["seq"] for answer in found if "message" in answer] == left


def test_sequences_go_on_after_a_purge(filled: World) -> None:
    filled.request("STREAM.PURGE.S")
    state = filled.request("STREAM.INFO.S")["state"]
    assert (state["first_seq"], state["last_seq"]) == (7, 6)
    assert filled.publish("S.a")["seq"] == 7


def test_sealed_stream_stores_and_removes_nothing(filled: World) -> None:
    filled.request("STREAM.UPDATE.S", {"name": "S", "subjects": ["S.>"], "sealed": True})
    assert filled.publish("S.a")["error"]["err_code"] == 10109
    assert filled.refused("STREAM.PURGE.S") == 10109
    assert filled.refused("STREAM.MSG.DELETE.S", {"seq": 1}) == 10109


def test_deletes_and_purges_can_be_denied(world: World) -> None:
    world.stream(deny_delete=True, deny_purge=True)
    world.publish("S.a")
    assert world.refused("STREAM.PURGE.S") == 10110
    assert world.refused("STREAM.MSG.DELETE.S", {"seq": 1}) == 10057


def test_an_update_changes_the_subjects(filled: World) -> None:
    filled.request("STREAM.UPDATE.S", {"name": "S", "subjects": ["T.>"]})
    assert filled.send("S.a") == []
    assert filled.publish("T.a")["seq"] == 7


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_a_purge_can_raise_the_next_sequence(world: World, storage: str) -> None:
    world.stream(storage=storage)
    world.publish("S.a")
    world.request("STREAM.PURGE.S", {"seq": 9, "filter": "S.*"})
    assert world.publish("S.a")["seq"] == 2
    assert world.request("STREAM.PURGE.S", {"seq": 2**40})["purged"] == 1
    # the stream also continues in another segment
    for number in range(5):
        assert world.publish("S.a", bytes(600_000))["seq"] == 2**40 + number
    assert world.request("STREAM.MSG.GET.S", {"last_by_subj": "S.*"})["message"]["seq"] == 2**40 + 4


@pytest.mark.parametrize(
    ("storage", "seq", "error"),
    [
        ("file", 0, (10057, "no message found")),
        ("file", 1, (10057, "no message found")),
        ("file", 3, (10043, "sequence 3 not found")),
        ("file", 5, (10057, "stream store EOF")),
        ("memory", 0, (10043, "sequence 0 not found")),
        ("memory", 1, (10043, "sequence 1 not found")),
        ("memory", 5, (10043, "sequence 5 not found")),
    ],
)
def test_deletion_of_a_missing_message_is_refused(
    world: World, storage: str, seq: int, error: tuple[int, str]
) -> None:
    """The texts are those of nats-server's two stores."""
    world.stream(storage=storage)
    for _ in range(4):
        world.publish("S.a")
    for gone in (1, 3):
        assert world.request("STREAM.MSG.DELETE.S", {"seq": gone})["success"]
    refused = world.request("STREAM.MSG.DELETE.S", {"seq": seq})["error"]
    assert (refused["err_code"], refused["description"]) == error


def test_no_purge_uses_up_the_sequences(world: World) -> None:
    world.stream()
    answer = world.request("STREAM.PURGE.S", {"seq": 2**64 - 1})
    assert answer["error"]["description"] == "sequence must not exceed 4611686018427387904"
    assert world.publish("S.a")["seq"] == 1


def test_consumers_hear_once_of_purges_that_were_requested_together(
    filled: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    filled.consumer()
    filled.pull({"batch": 6})
    notified: list[Consumer] = []
    purged = Consumer.purged

    def record(self: Consumer) -> steps.Steps[None]:
        notified.append(self)
        return purged(self)

    monkeypatch.setattr(Consumer, "purged", record)
    monkeypatch.setattr(steps, "TURN", 0.0)
    for seq in (2, 3, 4):
        filled.begin("$JS.API.STREAM.PURGE.S", b'{"seq":%d}' % seq)
    filled.advance()
    assert (len(notified), filled.request("CONSUMER.INFO.S.c")["num_ack_pending"]) == (1, 3)
    filled.request("STREAM.PURGE.S")
    assert (len(notified), filled.request("CONSUMER.INFO.S.c")["num_ack_pending"]) == (2, 0)
