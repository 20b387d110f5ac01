"""``inactive_threshold`` deletes a consumer without clients, and no other one."""

from __future__ import annotations

from typing import Any

import pytest

from tests.jetstream.consumers.servers import HOUR, SECOND, exists, fetch
from tests.jetstream.world import World

_TEN = {"inactive_threshold": 10 * SECOND}


@pytest.fixture
def filled(world: World) -> World:
    world.stream()
    world.publish("S.a")
    return world


def _ends_after(world: World, seconds: float) -> bool:
    world.advance(seconds - 0.5)
    before = exists(world)
    world.advance(1)
    return before and not exists(world)


@pytest.mark.parametrize(
    ("config", "ack", "seconds"),
    [
        ({"ack_wait": 30 * SECOND}, b"+WPI", 40),
        ({"ack_wait": SECOND}, b"-NAK 1h", 3610),
        ({"ack_wait": HOUR}, b"-NAK 5s", 15),
        ({"ack_wait": HOUR}, b"+ACK", 10),
        ({"backoff": [0]}, b"+WPI", 10),
    ],
)
def test_threshold_counts_from_the_last_deadline(
    filled: World, config: dict[str, Any], ack: bytes, seconds: int
) -> None:
    filled.consumer(**_TEN, **config)
    filled.send(fetch(filled)[0].reply, ack)
    assert _ends_after(filled, seconds)


def test_step_of_the_backoff_is_awaited(filled: World) -> None:
    filled.consumer(**_TEN, backoff=[SECOND, HOUR])
    filled.pull({"batch": 2})
    filled.advance(1)
    assert _ends_after(filled, 3610)


def test_latest_of_many_deadlines_is_found(filled: World) -> None:
    for _ in range(500):
        filled.client().publish(b"S.a", b"")
    filled.consumer(**_TEN, ack_wait=SECOND)
    filled.send(fetch(filled, 501)[400].reply, b"-NAK 1h")
    filled.advance(20)
    assert _ends_after(filled, 3590)


@pytest.mark.parametrize("how", ["ack", "purge"])
def test_message_that_is_not_pending_any_more_is_not_awaited(filled: World, how: str) -> None:
    filled.consumer(**_TEN, ack_wait=HOUR)
    (message,) = fetch(filled)
    filled.advance(100)
    assert filled.send(message.reply if how == "ack" else "$JS.API.STREAM.PURGE.S")
    filled.advance(10.5)
    assert not exists(filled)


def _leave_push_consumer(world: World) -> str:
    """Let a subscriber get a message and leave; return the subject of the acknowledgement."""
    replies: list[bytes] = []
    sid = world.client().subscribe(b"d", lambda message: replies.append(message.reply))
    world.consumer(**_TEN, deliver_subject="d", ack_wait=HOUR)
    world.advance(100)
    world.client().unsubscribe(sid)
    world.advance()
    return replies[0].decode()


def test_push_consumer_does_not_wait_for_pending_messages(filled: World) -> None:
    _leave_push_consumer(filled)
    assert _ends_after(filled, 10)


def test_acknowledgement_keeps_a_push_consumer(filled: World) -> None:
    reply = _leave_push_consumer(filled)
    filled.advance(8)
    filled.send(reply)
    assert _ends_after(filled, 10)


def test_request_keeps_the_consumer_only_while_its_client_is_there(world: World) -> None:
    world.stream()
    world.consumer(**_TEN)
    sid = world.client().subscribe(b"inbox", lambda message: None)
    world.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"", b"inbox")
    for _ in range(5):
        world.advance(10)
    assert exists(world)
    world.client().unsubscribe(sid)
    world.advance(10)
    world.advance(10)
    # a request for the info would notice that the client has left
    assert world.request("CONSUMER.NAMES.S")["consumers"] == []


@pytest.mark.parametrize("config", [{}, {"deliver_subject": "d"}])
def test_new_threshold_counts_from_the_update(filled: World, config: dict[str, str]) -> None:
    filled.consumer(**config)
    filled.advance(3600)
    filled.consumer(**_TEN, **config)
    assert _ends_after(filled, 10)
