"""Streams and consumers publish no faster than the router delivers to very many subscriptions."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pubsub.interfaces import PeerKind
from tests.jetstream.world import World
from tests.router.recording import Recorder


def crowd(world: World, subject: bytes) -> None:
    """Add so many subscriptions that a few messages exhaust the budget. None may receive them."""
    link = world.router.attach(Recorder("crowd", []), PeerKind.CLIENT, 1, "A")
    link.set_permissions(None, None, lambda *_: False)
    for sid in range(140):
        link.subscribe(subject, b"", b"%d" % sid)


def turns_until(world: World, done: Callable[[], object]) -> int:
    """Run turns; return an upper bound for the number of messages that have waited at a time."""
    most = 0
    for _ in range(100_000):
        if done():
            return most
        world.turn()
        most = max(most, len(world.router.waiting_messages("A")))
    pytest.fail("the work does not end")


def test_consumers_take_turns_and_wait_for_their_deliveries(world: World) -> None:
    world.stream()
    for name in "cd":
        crowd(world, f"to.{name}".encode())
    got = {name: world.listen(f"to.{name}") for name in "cd"}
    for name in "cd":
        world.consumer(name, ack_policy="none", deliver_subject=f"to.{name}")
    world.router.share_turns(world.clock, units=1)
    for number in range(1000):
        world.client().publish(b"S.a", b"%d" % number)
    most = turns_until(world, lambda: 1000 in map(len, got.values()))
    assert min(map(len, got.values())) >= 500
    assert 0 < most <= 2 * 256
    turns_until(world, lambda: {*map(len, got.values())} == {1000})
    for messages in got.values():
        assert [int(message.payload) for message in messages] == list(range(1000))


def test_stream_stores_no_more_until_its_republished_messages_are_delivered(world: World) -> None:
    world.stream(republish={"src": "S.>", "dest": "again.>"})
    crowd(world, b"again.a")
    got = world.listen("again.a")
    store = world.jetstream.accounts["A"].streams["S"].stream.store
    publisher = world.router.attach(Recorder("publisher", []), PeerKind.CLIENT, 2, "A")
    world.router.share_turns(world.clock, 0.0, 1)
    for payload in (b"1", b"2"):
        publisher.publish(b"S.a", b"", b"", payload)
    turns_until(world, lambda: world.router.waiting_messages("A") and store.last_seq == 2)
    publisher.publish(b"S.a", b"", b"", b"3")
    for _ in range(20):
        world.turn()
    assert store.last_seq == 2
    turns_until(world, lambda: len(got) == 3)
    assert [message.payload for message in got] == [b"1", b"2", b"3"]


def test_consumer_continues_if_a_redelivery_is_due_while_its_subscriber_is_behind(
    world: World,
) -> None:
    world.stream()
    reader = Recorder("reader", [])
    link = world.router.attach(reader, PeerKind.CLIENT, 1, "A")
    link.subscribe(b"to", b"", b"1")
    link.pause_output()
    world.consumer(deliver_subject="to", ack_wait=10**9, max_deliver=2)
    for _ in range(4):
        world.publish("S.a", b"x" * 800_000)
    world.advance(1.5)
    link.resume_output()
    for _ in range(10):
        world.advance(0.5)
    assert reader.output.count(b"MSG S.a ") == 8


def test_consumer_does_not_wait_for_a_watcher_with_much_pending_output(world: World) -> None:
    world.stream()
    link = world.router.attach(Recorder("watcher", []), PeerKind.CLIENT, 1, "A")
    link.subscribe(b">", b"", b"1")
    link.pause_output()
    for _ in range(8):
        world.publish("S.a", b"x" * 800_000)
    got = world.listen("to")
    world.consumer(deliver_subject="to")
    world.advance(1)
    assert len(got) == 8
