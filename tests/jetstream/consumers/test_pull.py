"""Pull requests, and the reasons for their end."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.jetstream.world import Received, World

_SECOND = 10**9


@pytest.fixture
def filled(world: World) -> World:
    """A world with a stream that contains the messages 1 to 3."""
    world.stream()
    for number in range(1, 4):
        world.publish("S.a", b"%d" % number)
    return world


def _status(messages: list[Received]) -> list[str]:
    return [m.headers[0].removeprefix("NATS/1.0 ") for m in messages if m.headers]


@pytest.mark.parametrize(
    ("config", "body", "status"),
    [
        ({"deliver_subject": "d"}, {}, "409 Consumer is push based"),
        ({}, {"idle_heartbeat": 2, "expires": 3}, "400 Bad Request - heartbeat value too large"),
        ({"max_batch": 2}, {"batch": 3}, "409 Exceeded MaxRequestBatch of 2"),
        (
            {"max_expires": _SECOND},
            {"expires": 2 * _SECOND},
            "409 Exceeded MaxRequestExpires of 1s",
        ),
        ({"max_bytes": 100}, {"max_bytes": 101}, "409 Exceeded MaxRequestMaxBytes of 100"),
        ({}, {"min_pending": 1}, "400 Bad Request - Not a Overflow Priority consumer"),
        ({}, {"id": "x"}, "400 Bad Request - Not a Pinned Client Priority consumer"),
        ({}, {"priority": 10}, "400 Bad Request - Priority must be between 0 and 9"),
        (
            {"priority_policy": "overflow", "priority_groups": ["g"]},
            {},
            "400 Bad Request - Priority Group missing",
        ),
        (
            {"priority_policy": "overflow", "priority_groups": ["g"]},
            {"group": "h"},
            "400 Bad Request - Invalid Priority Group",
        ),
    ],
)
def test_a_request_is_refused(
    filled: World, config: dict[str, Any], body: Any, status: str
) -> None:
    filled.consumer(**config)
    assert _status(filled.pull(body)) == [status]


def test_a_request_may_have_4096_bytes(filled: World) -> None:
    filled.consumer()
    subject, body = "$JS.API.CONSUMER.MSG.NEXT.S.c", b'{"no_wait":true,"batch":1}'
    (message,) = filled.send(subject, body.ljust(4096))
    assert message.payload == b"1"
    assert _status(filled.send(subject, body.ljust(4097))) == [
        "400 Bad Request - longer than 4096 bytes"
    ]


def test_a_request_ends_with_its_batch(filled: World) -> None:
    filled.consumer()
    got = filled.pull({"batch": 2, "expires": _SECOND})
    filled.advance(2)
    assert [message.payload for message in got] == [b"1", b"2"]


def test_a_request_ends_with_its_time(filled: World) -> None:
    filled.consumer()
    got = filled.pull({"batch": 5, "expires": _SECOND})
    filled.advance(1)
    assert _status(got) == ["408 Request Timeout"]
    assert got[-1].headers[1:] == ["Nats-Pending-Messages: 2", "Nats-Pending-Bytes: 0"]


def test_no_wait_pull_request_gets_404_when_stream_is_empty(filled: World) -> None:
    filled.consumer(deliver_policy="new")
    assert _status(filled.pull({"no_wait": True})) == ["404 No Messages"]


def test_no_wait_pull_request_ends_with_the_existing_messages(filled: World) -> None:
    filled.consumer()
    got = filled.pull({"batch": 5, "no_wait": True, "expires": 60 * _SECOND})
    assert [message.payload for message in got] == [b"1", b"2", b"3", b""]
    assert _status(got) == ["404 No Messages"]


def test_pull_request_ends_before_the_message_that_exceeds_max_bytes(filled: World) -> None:
    filled.consumer()
    got = filled.pull({"batch": 5, "max_bytes": 70})
    assert [message.payload for message in got] == [b"1", b""]
    assert _status(got) == ["409 Message Size Exceeds MaxBytes"]


def test_status_of_a_finished_batch_has_the_remaining_bytes(filled: World) -> None:
    filled.consumer()
    *_, end = filled.pull({"batch": 1, "max_bytes": 1000})
    assert end.headers[0] == "NATS/1.0 409 Batch Completed"
    assert end.headers[1] == "Nats-Pending-Messages: 0"


def test_requests_take_turns(filled: World) -> None:
    filled.consumer(deliver_policy="new")
    one = filled.pull({"batch": 2, "expires": 60 * _SECOND})
    two = filled.pull({"batch": 2, "expires": 60 * _SECOND})
    for number in range(4):
        filled.publish("S.a", b"%d" % number)
    assert [message.payload for message in one] == [b"0", b"2"]
    assert [message.payload for message in two] == [b"1", b"3"]


def test_pull_request_of_a_disconnected_client_gets_no_message(filled: World) -> None:
    filled.consumer(deliver_policy="new")
    filled.client().publish(
        b"$JS.API.CONSUMER.MSG.NEXT.S.c", b'{"expires":60000000000}', b"_INBOX.nobody"
    )
    filled.advance()
    got = filled.pull({"expires": 60 * _SECOND})
    filled.publish("S.a", b"x")
    assert [message.payload for message in got] == [b"x"]


def test_heartbeats_are_sent_while_there_are_no_messages(filled: World) -> None:
    filled.consumer(deliver_policy="new")
    got = filled.pull({"expires": 10 * _SECOND, "idle_heartbeat": _SECOND})
    filled.advance(1)
    filled.advance(1)
    assert _status(got) == ["100 Idle Heartbeat"] * 2
    assert got[0].headers[1:] == ["Nats-Last-Consumer: 0", "Nats-Last-Stream: 3"]


def test_only_so_many_requests_may_wait(filled: World) -> None:
    filled.consumer(deliver_policy="new", max_waiting=1)
    filled.pull({"expires": 60 * _SECOND})
    assert _status(filled.pull({"expires": 60 * _SECOND})) == ["409 Exceeded MaxWaiting"]
    silent = {"expires": 60 * _SECOND, "idle_heartbeat": 5 * _SECOND}
    assert filled.pull(silent) == []


def test_requests_end_with_their_consumer(filled: World) -> None:
    filled.consumer(deliver_policy="new")
    got = filled.pull({"expires": 60 * _SECOND})
    filled.request("CONSUMER.DELETE.S.c")
    assert _status(got) == ["409 Consumer Deleted"]


def test_body_of_a_pull_request_may_be_the_batch_size(filled: World) -> None:
    filled.consumer()
    got = filled.send("$JS.API.CONSUMER.MSG.NEXT.S.c", b"2")
    assert len(got) == 2
    assert len(filled.send("$JS.API.CONSUMER.MSG.NEXT.S.c", b"abc")) == 1


def test_overflow_serves_a_request_when_enough_is_pending(filled: World) -> None:
    filled.consumer(priority_policy="overflow", priority_groups=["g"], deliver_policy="new")
    got = filled.pull({"group": "g", "min_pending": 2, "expires": 60 * _SECOND, "batch": 5})
    filled.publish("S.a")
    assert got == []
    filled.publish("S.a")
    assert len(got) == 1


def test_the_lowest_priority_number_is_served_first(filled: World) -> None:
    filled.consumer(priority_policy="prioritized", priority_groups=["g"], deliver_policy="new")
    wanted = {"group": "g", "expires": 60 * _SECOND, "batch": 2}
    low = filled.pull({**wanted, "priority": 5})
    high = filled.pull({**wanted, "priority": 1})
    for _ in range(3):
        filled.publish("S.a")
    assert (len(high), len(low)) == (2, 1)


def test_requests_that_arrive_together_are_served_by_priority(filled: World) -> None:
    filled.consumer(priority_policy="prioritized", priority_groups=["g"])
    subject = b"$JS.API.CONSUMER.MSG.NEXT.S.c"
    answers = {priority: filled.listen(f"inbox.{priority}") for priority in (5, 1)}
    for priority in answers:
        body = b'{"group":"g","batch":2,"expires":60000000000,"priority":%d}' % priority
        filled.client().publish(subject, body, b"inbox.%d" % priority)
    filled.advance()
    assert [each.payload for each in answers[1] + answers[5]] == [b"1", b"2", b"3"]


@pytest.mark.parametrize("config", [{}, {"priority_policy": "overflow"}])
def test_requests_may_end_while_their_messages_are_delivered(
    filled: World, config: dict[str, Any]
) -> None:
    """A client in the process of the server gets its messages at once, and may delete the consumer
    or stop JetStream."""
    groups = {"priority_groups": ["g"]} if config else {}
    filled.consumer(**config, **groups)
    got: list[bytes] = []

    def received(message: Any) -> None:
        got.append(message.payload)
        if len(got) == 1:
            filled.jetstream.close()

    filled.client().subscribe(b"in", received)
    body = b'{"batch": 3, "group": "g"}' if config else b"3"
    filled.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", body, b"in")
    filled.advance()
    assert got[0] == b"1"


#: more requests than one step handles
_MANY = 700


def _pull_many(world: World, body: dict[str, Any]) -> list[Received]:
    got = world.listen("many")
    for _ in range(_MANY):
        world.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", json.dumps(body).encode(), b"many")
    world.advance()
    return got


@pytest.mark.parametrize(
    ("end", "status"),
    [
        (lambda world: world.advance(60), "408 Request Timeout"),
        (lambda world: world.request("CONSUMER.DELETE.S.c"), "409 Consumer Deleted"),
        (lambda world: world.request("STREAM.DELETE.S"), "409 Consumer Deleted"),
        (lambda world: (world.jetstream.close(), world.advance()), "409 Server Shutdown"),
    ],
)
def test_each_of_many_requests_ends_once(filled: World, end: Any, status: str) -> None:
    filled.consumer(deliver_policy="new", max_waiting=_MANY)
    got = _pull_many(filled, {"expires": 60 * _SECOND})
    assert filled.request("CONSUMER.INFO.S.c")["num_waiting"] == _MANY
    end(filled)
    assert _status(got) == [status] * _MANY


def test_each_of_many_requests_gets_its_heartbeats(filled: World) -> None:
    filled.consumer(deliver_policy="new", max_waiting=_MANY)
    got = _pull_many(filled, {"expires": 60 * _SECOND, "idle_heartbeat": _SECOND})
    for seconds in (1, 2):
        filled.advance(1)
        assert _status(got) == ["100 Idle Heartbeat"] * _MANY * seconds


def test_many_requests_without_waiting_end_after_the_last_message(world: World) -> None:
    world.stream()
    world.consumer(max_waiting=_MANY)
    got = _pull_many(world, {"batch": 9, "no_wait": True, "expires": 60 * _SECOND})
    for _ in range(_MANY):
        world.client().publish(b"S.a", b"")
    world.advance()
    assert _status(got) == ["404 No Messages"] * _MANY


def test_request_is_found_behind_many_that_wait_for_an_overflow(filled: World) -> None:
    filled.consumer(
        priority_policy="overflow", priority_groups=["g"], deliver_policy="new", max_waiting=1000
    )
    others = _pull_many(filled, {"group": "g", "min_pending": 9})
    got = filled.pull({"group": "g"})
    filled.publish("S.a", b"x")
    assert ([message.payload for message in got], others) == ([b"x"], [])
    # the search for a request ends, too, if there is none
    filled.publish("S.a", b"y")
    assert others == []


def test_requests_without_subscriptions_are_dropped_part_by_part(filled: World) -> None:
    filled.consumer(deliver_policy="new", max_waiting=_MANY)
    sid = filled.client().subscribe(b"gone", lambda _: None)
    for _ in range(_MANY):
        filled.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"1", b"gone")
    filled.advance()
    filled.client().unsubscribe(sid)
    counts = [filled.request("CONSUMER.INFO.S.c")["num_waiting"] for _ in range(2)]
    assert counts == [_MANY - 512, 0]
