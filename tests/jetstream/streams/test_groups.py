"""The messages of a batch are stored like single ones, with everything that belongs to that."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from tests.jetstream.streams.prices import Prices
from tests.jetstream.streams.tracing import Publisher
from tests.jetstream.world import World


def publish(world: World, *messages: Sequence[Any], name: str = "b") -> Any:
    """Publish an atomic batch: subject, payload and headers of each message; return the last
    answer."""
    for number, (subject, payload, *headers) in enumerate(messages, 1):
        fields = [f"Nats-Batch-Id: {name}", f"Nats-Batch-Sequence: {number}", *headers]
        if number == len(messages):
            fields.append("Nats-Batch-Commit: 1")
        (answer,) = world.send(subject, payload, fields)
    return answer


def stored(world: World) -> list[tuple[int, str, bytes]]:
    """The sequence, subject and payload of each message."""
    store = world.jetstream.accounts["A"].find("S").stream.store
    found = []
    message = store.next_message(None, 0)
    while message is not None:
        found.append((message.seq, message.subject.decode(), message.payload))
        message = store.next_message(None, message.seq + 1)
    return found


@pytest.mark.parametrize("name", ["b", 'quoted "b"', "back\\slash", "<a> & ö"])
def test_the_answer_names_the_batch(world: World, name: str) -> None:
    world.stream(allow_atomic=True)
    answer = publish(world, ["S.a", b"1"], ["S.b", b"2"], name=name)
    quoted = name.replace("\\", "\\\\").replace('"', '\\"')
    expected = f'{{"stream":"S","seq":2,"batch":"{quoted}","count":2}}'
    assert answer.payload.decode() == expected


def test_limits_apply_after_the_whole_batch(world: World) -> None:
    world.stream(allow_atomic=True, max_msgs_per_subject=1, max_msgs=2)
    answer = publish(world, ["S.a", b"1"], ["S.a", b"2"], ["S.b", b"3"], ["S.c", b"4"])
    assert answer.json["seq"] == 4
    assert stored(world) == [(3, "S.b", b"3"), (4, "S.c", b"4")]


def test_replaced_messages_of_a_batch_do_not_count_for_the_limits(world: World) -> None:
    """Also if a later message of the batch needs more work than others."""
    world.stream(allow_atomic=True, allow_msg_ttl=True, max_msgs_per_subject=1, max_msgs=3)
    world.publish("S.c", b"0")
    publish(world, ["S.a", b"1"], ["S.a", b"2"], ["S.a", b"3"], ["S.b", b"4", "Nats-TTL: 1h"])
    assert stored(world) == [(1, "S.c", b"0"), (4, "S.a", b"3"), (5, "S.b", b"4")]


def test_messages_that_no_consumer_needs_use_their_sequences(world: World) -> None:
    world.stream(allow_atomic=True, retention="interest")
    world.consumer(filter_subject="S.b")
    assert publish(world, ["S.a", b"1"], ["S.b", b"2"], ["S.a", b"3"]).json["seq"] == 3
    assert stored(world) == [(2, "S.b", b"2")]


def test_subjects_are_transformed(world: World) -> None:
    world.stream(allow_atomic=True, subject_transform={"src": "S.a", "dest": "T.a"})
    publish(world, ["S.a", b"1"], ["S.b", b"2"])
    assert stored(world) == [(1, "T.a", b"1"), (2, "S.b", b"2")]


def test_stored_messages_are_published_again(world: World) -> None:
    world.stream(allow_atomic=True, republish={"src": ">", "dest": "again.>"})
    again = world.listen("again.>")
    publish(world, ["S.a", b"1"], ["S.a", b"2"])
    assert [(each.payload, each.headers[-1]) for each in again] == [
        (b"1", "Nats-Last-Sequence: 0"),
        (b"2", "Nats-Last-Sequence: 1"),
    ]


def test_a_ttl_removes_its_message(world: World) -> None:
    world.stream(allow_atomic=True, allow_msg_ttl=True)
    publish(world, ["S.a", b"1", "Nats-TTL: 2s"], ["S.b", b"2"])
    world.advance(3)
    assert stored(world) == [(2, "S.b", b"2")]


def test_the_requester_is_not_stored(world: World) -> None:
    world.stream(allow_atomic=True)
    publish(world, ["S.a", b"1", 'Nats-Request-Info: {"acc":"B"}'])
    message = world.request("STREAM.MSG.GET.S", {"seq": 1})["message"]
    assert "Nats-Request-Info" not in message["hdrs"]


def test_a_hook_sees_all_messages_and_can_refuse_the_batch(world: World) -> None:
    world.stream(allow_atomic=True)
    world.hook = Prices()
    assert publish(world, ["S.a", b"1"], ["S.b", b"x"]).json["error"]["err_code"] == 10003
    assert stored(world) == []
    assert publish(world, ["S.a", b"1"], ["S.b", b"2"]).json["seq"] == 2
    assert stored(world) == [(1, "S.a", b"1.00"), (2, "S.b", b"2.00")]


def test_traced_messages_of_a_batch_are_stored_with_it(world: World) -> None:
    world.stream(allow_atomic=True)
    publisher = Publisher(world)
    batch = "Nats-Batch-Id: b"
    event = publisher.publish("S.a", batch, "Nats-Batch-Sequence: 1")
    assert event == {"type": "js", "stream": "S", "subject": "S.a"}
    assert stored(world) == []
    publisher.publish("S.a", batch, "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
    assert b'"seq":2,"batch":"b","count":2}' in publisher.answer()


def test_an_empty_id_is_no_batch(world: World) -> None:
    world.stream()
    assert world.publish("S.a", b"", "Nats-Batch-Id: ") == {"stream": "S", "seq": 1}
