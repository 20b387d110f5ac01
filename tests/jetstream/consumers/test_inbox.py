"""Consumers receive the messages of their clients once per turn, in order."""

from __future__ import annotations

from typing import Any

from twisted.internet.task import Clock

from pubsub.interfaces import InternalMessage, RouterSettings
from pubsub.jetstream.consumers.inbox import ConsumerInbox
from pubsub.steps import Slices
from tests.jetstream.world import World


def test_a_callback_that_fails_does_not_stop_the_others(
    logged_failures: Any,
) -> None:
    router = World.backend.create(RouterSettings())
    clock = Clock()
    inbox = ConsumerInbox(router, "A", clock, Slices(clock))
    got: list[InternalMessage] = []

    def fail(message: InternalMessage) -> None:
        raise ValueError("on purpose")

    inbox.subscribe(b"a", fail)
    inbox.subscribe(b"b", got.append)
    gone = inbox.subscribe(b"c", got.append)
    for subject in (b"a", b"b", b"c", b"b"):
        router.publish("A", subject, b"reply", b"NATS/1.0\r\n\r\n", b"x")
    assert got == []
    inbox.unsubscribe(gone)
    router.flush()
    assert got == [InternalMessage(b"b", b"reply", b"NATS/1.0\r\n\r\n", b"x")] * 2
    assert len(logged_failures.flush(ValueError)) == 1


def test_a_request_finds_the_message_that_was_refused_before_it(world: World) -> None:
    world.stream()
    world.publish("S.a", b"1")
    world.consumer()
    got = world.listen("got")
    client = world.client()
    request = b"$JS.API.CONSUMER.MSG.NEXT.S.c"
    client.publish(request, b"1", b"got")
    world.advance()
    client.publish(got[0].reply.encode(), b"-NAK")
    client.publish(request, b'{"no_wait":true}', b"got")
    world.advance()
    assert [each.payload for each in got] == [b"1", b"1"]


def test_many_requests_are_handled_in_several_turns_in_their_order(world: World) -> None:
    """In one turn, thousands of pull requests would delay all clients."""
    world.stream()
    for number in range(9):
        world.publish("S.a", b"%d" % number)
    world.consumer()
    got = world.listen("got.*")
    for number in range(9):
        world.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"1", b"got.%d" % number)
    world.clock.passes = 0.001
    world.turn()
    assert 0 < len(got) < 9
    world.advance()
    assert [each.payload for each in got] == [b"%d" % number for number in range(9)]


def test_many_plain_acknowledgements_are_handled_in_several_turns(world: World) -> None:
    world.stream()
    for _ in range(600):
        world.client().publish(b"S.a", b"x")
    world.advance()
    world.consumer()
    got = world.pull({"batch": 600})
    for message in got:
        world.client().publish(message.reply.encode(), b"")
    world.clock.passes = 0.003
    world.turn()
    assert 0 < world.request("CONSUMER.INFO.S.c")["num_ack_pending"] < 600
    world.advance()
    assert world.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 0


def test_a_request_gets_the_room_that_an_acknowledgement_behind_it_makes(world: World) -> None:
    world.stream()
    for number in range(2):
        world.publish("S.a", b"%d" % number)
    world.consumer(max_ack_pending=1)
    got, client, request = world.listen("got"), world.client(), b"$JS.API.CONSUMER.MSG.NEXT.S.c"
    client.publish(request, b"1", b"got")
    world.advance()
    client.publish(request, b'{"no_wait":true}', b"got")
    client.publish(got[0].reply.encode(), b"+ACK")
    world.advance()
    assert [each.payload for each in got] == [b"0", b"1"]


def test_equal_requests_of_one_turn_get_a_message_each_and_then_wait(world: World) -> None:
    world.stream()
    for number in range(3):
        world.publish("S.a", b"%d" % number)
    world.consumer()
    got, client = [world.listen(f"got.{number}") for number in range(5)], world.client()
    for number in range(5):
        client.publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"1", b"got.%d" % number)
    world.advance()
    assert [len(each) for each in got] == [1, 1, 1, 0, 0]
    world.publish("S.a", b"3")
    world.advance()
    assert [message.payload for each in got for message in each] == [b"0", b"1", b"2", b"3"]
