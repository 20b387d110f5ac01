"""Deliveries to many subscriptions: other links are served in between, and the order is kept."""

from __future__ import annotations

import random
import re
from dataclasses import replace

import pytest

from pubsub.interfaces import PeerKind
from tests.router.recording import QUIET, World
from tests.support.turns import Turns

SUBJECTS = [b"a.b", b"a.*", b"*.b", b"*.*", b"a.>", b">"]


@pytest.fixture
def turns() -> Turns:
    """The turns of a router in which every delivery and every step of matching takes a slice."""
    return Turns()


@pytest.fixture
def stepwise(world: World, turns: Turns) -> World:
    """A router that interrupts each delivery."""
    world.router.share_turns(turns, 0.0, 1)
    return world


def subscribe(world: World, name: str, *subjects: bytes) -> None:
    """Subscribe a new link to each subject, with sids from 1."""
    world.attach(name)
    for sid, subject in enumerate(subjects, 1):
        subject, _, queue = subject.partition(b" ")
        assert world.peers[name].link.subscribe(subject, queue, b"%d" % sid)


def received(world: World, name: str) -> list[tuple[int, bytes]]:
    """The sid and the payload of each message that a link has received."""
    lines = re.findall(rb"MSG \S+ (\d+) (?:\S+ )?\d+\r\n(.*)\r\n", world.peers[name].output)
    return [(int(sid), payload) for sid, payload in lines]


def test_another_link_is_answered_during_a_delivery(stepwise: World, turns: Turns) -> None:
    subscribe(stepwise, "reader", *[b"a"] * 5)
    stepwise.attach("publisher")
    stepwise.attach("other")
    assert stepwise.feed("publisher", b"PUB a 1\r\nx\r\nPING\r\n") == b""
    assert len(received(stepwise, "reader")) < 5
    assert stepwise.feed("other", b"PING\r\n") == b"PONG\r\n"
    assert len(received(stepwise, "reader")) < 5
    turns.finish()
    assert received(stepwise, "reader") == [(sid, b"x") for sid in range(1, 6)]
    assert stepwise.output("publisher") == b"PONG\r\n"


@pytest.mark.parametrize("closes", [False, True])
def test_only_interrupted_deliveries_are_advanced(
    stepwise: World, turns: Turns, closes: bool
) -> None:
    subscribe(stepwise, "reader", *[b"a"] * 5)
    for name in "one", "two":
        stepwise.attach(name)
        stepwise.feed(name, b"PUB a 1\r\nx\r\nPUB a 1\r\ny\r\nPING\r\n")
    if closes:
        stepwise.peers["one"].link.close()
    while stepwise.router.advance_delivery():
        stepwise.router.flush()
    assert [payload for _, payload in received(stepwise, "reader")] == [b"x"] * 10
    turns.finish()
    assert len(received(stepwise, "reader")) == (15 if closes else 20)
    assert stepwise.output("two") == b"PONG\r\n"


def test_all_subscribers_get_the_messages_of_a_publisher_in_order(
    stepwise: World, turns: Turns
) -> None:
    subscribe(stepwise, "reader", *SUBJECTS)
    subscribe(stepwise, "second", *reversed(SUBJECTS))
    for name in ("one", "two"):
        stepwise.attach(name)
        lines = b"".join(b"PUB a.b 2\r\n%b%d\r\n" % (name[:1].encode(), n) for n in range(9))
        stepwise.feed(name, lines)
    turns.finish()
    for reader in ("reader", "second"):
        for sid in range(1, 7):
            got = [payload for number, payload in received(stepwise, reader) if number == sid]
            for publisher in (b"o", b"t"):
                assert [payload for payload in got if payload[:1] == publisher] == [
                    b"%b%d" % (publisher, n) for n in range(9)
                ]


def test_message_published_by_a_handler_follows_the_unfinished_one(
    stepwise: World, turns: Turns
) -> None:
    subscribe(stepwise, "reader", b"a", b"a")
    link = stepwise.attach("publisher")
    stepwise.feed("publisher", b"PUB a 1\r\n1\r\n")
    assert link.publish(b"a", b"", b"", b"2") == 1, "it waits"
    turns.finish()
    assert received(stepwise, "reader") == [(1, b"1"), (2, b"1"), (1, b"2"), (2, b"2")]


def test_message_is_delivered_after_its_publisher_has_disconnected(
    stepwise: World, turns: Turns
) -> None:
    subscribe(stepwise, "reader", *SUBJECTS)
    link = stepwise.attach("publisher")
    stepwise.feed("publisher", b"PUB a.b r 1\r\nx\r\nPUB a.b 1\r\ny\r\n")
    link.close()
    stepwise.peers.pop("publisher")
    del link
    turns.finish()
    assert received(stepwise, "reader") == [(sid, b"x") for sid in range(1, 7)]


def test_ended_and_new_subscriptions_get_nothing(stepwise: World, turns: Turns) -> None:
    subscribe(stepwise, "reader", *[b"a"] * 4)
    stepwise.attach("publisher")
    stepwise.feed("publisher", b"PUB a 1\r\nx\r\n")
    link = stepwise.peers["reader"].link
    link.unsubscribe(b"4")
    assert link.subscribe(b"a", b"", b"5")
    turns.finish()
    assert received(stepwise, "reader") == [(sid, b"x") for sid in (1, 2, 3)]


def test_each_queue_group_gets_a_message_once(stepwise: World, turns: Turns) -> None:
    subjects = [b"a g%d" % (number % 5) for number in range(20)]
    subscribe(stepwise, "reader", *subjects)
    stepwise.attach("publisher")
    for _ in range(3):
        stepwise.feed("publisher", b"PUB a 1\r\nx\r\n")
        turns.finish()
        groups = [(sid - 1) % 5 for sid, _ in received(stepwise, "reader")]
        assert groups == [0, 1, 2, 3, 4]
        stepwise.output("reader")


def test_requester_is_notified_if_no_subscriber_accepts_its_request(
    stepwise: World, turns: Turns
) -> None:
    subscribe(stepwise, "requester", b"inbox", b"a", b"a.*")
    stepwise.peers["requester"].link.options = replace(QUIET, echo=False)
    stepwise.feed("requester", b"PUB a inbox 0\r\n\r\nPUB a.b inbox 0\r\n\r\n")
    turns.finish()
    assert stepwise.output("requester").count(b"NATS/1.0 503") == 2


@pytest.mark.parametrize("size", [10, 10_000, 100_000])
def test_payload_is_kept_until_the_last_delivery(stepwise: World, turns: Turns, size: int) -> None:
    subscribe(stepwise, "reader", b"a", b"a", b"a")
    stepwise.attach("publisher")
    stepwise.attach("other")
    payload = b"x" * size
    stepwise.feed("publisher", b"PUB a r.1 %d\r\n%b\r\n" % (size, payload))
    stepwise.feed("other", b"PUB b %d\r\n%b\r\n" % (size, b"y" * size))
    turns.finish()
    assert stepwise.output("reader") == b"".join(
        b"MSG a %d r.1 %d\r\n%b\r\n" % (sid, size, payload) for sid in (1, 2, 3)
    )


def test_other_server_gets_the_message_for_its_remaining_subscription(
    stepwise: World, turns: Turns
) -> None:
    route = stepwise.attach("route", kind=PeerKind.ROUTE)
    assert route.add_interest("$G", b"a.*", b"", 1, b"")
    assert route.add_interest("$G", b"a.b", b"", 1, b"")
    subscribe(stepwise, "reader", *[b"a.b"] * 5)
    stepwise.attach("publisher")
    stepwise.feed("publisher", b"PUB a.b 1\r\nx\r\n")
    while len(received(stepwise, "reader")) < 3:
        turns.next()
    route.remove_interest("$G", b"a.*", b"", b"")
    turns.finish()
    assert stepwise.output("route") == b"RMSG $G a.b 1\r\nx\r\n"


def test_closed_server_gets_nothing(stepwise: World, turns: Turns) -> None:
    route = stepwise.attach("route", kind=PeerKind.ROUTE)
    assert route.add_interest("$G", b"a", b"", 1, b"")
    subscribe(stepwise, "reader", *[b"a"] * 5)
    stepwise.attach("publisher")
    stepwise.feed("publisher", b"PUB a 1\r\nx\r\n")
    while len(received(stepwise, "reader")) < 3:
        turns.next()
    route.close()
    del route
    gone = stepwise.peers.pop("route")
    turns.finish()
    assert gone.output == b""
    assert len(received(stepwise, "reader")) == 5


@pytest.mark.parametrize("seed", range(20))
def test_subscriptions_come_and_go_during_deliveries(
    stepwise: World, turns: Turns, seed: int
) -> None:
    """Permanent subscriptions receive each message once; the others share their lists and nodes."""
    chance = random.Random(seed)
    subjects = [b"a.b.c", b"a.*.c", b"*.b.*", b"*.*.*", b"a.>", b"*.b.>", b"a.b.c q", b"*.*.c p"]
    subscribe(stepwise, "reader", *subjects)
    busy = stepwise.attach("busy")
    for name in ("one", "two"):
        stepwise.attach(name)
        stepwise.feed(name, b"".join(b"PUB a.b.c 1\r\n%d\r\n" % n for n in range(5)))
    while turns.calls:
        turns.next()
        for _ in range(3):
            sid = b"%d" % chance.randrange(30)
            busy.unsubscribe(sid)
            if chance.random() < 0.6:
                subject, _, queue = chance.choice([*subjects, b"a.b.c x", b"*.*.c x"]).partition(
                    b" "
                )
                busy.subscribe(subject, queue and b"x", sid)
    got = received(stepwise, "reader")
    for sid in range(1, 9):
        payloads = [payload for number, payload in got if number == sid]
        assert sorted(payloads) == [b"%d" % (n // 2) for n in range(10)]


def test_next_message_waits_if_a_subscriber_resumes_the_publisher(
    stepwise: World, turns: Turns
) -> None:
    reader = stepwise.attach("reader", kind=PeerKind.INTERNAL)
    for sid in (b"1", b"2", b"3"):
        reader.subscribe(b"a", b"", sid)
    link = stepwise.attach("publisher")
    stepwise.peers["reader"].on["message_received"] = lambda *_: link.resume_input()
    stepwise.feed("publisher", b"PUB a 1\r\nx\r\nPUB a 1\r\ny\r\n")
    turns.finish()
    payloads = [call[-1] for call in stepwise.calls() if call[1] == "message_received"]
    assert payloads == [b"x"] * 3 + [b"y"] * 3


def test_subscription_that_begins_during_matching_gets_the_next_message(
    stepwise: World, turns: Turns
) -> None:
    subscribe(stepwise, "reader", *SUBJECTS)
    stepwise.attach("publisher")
    stepwise.feed("publisher", b"PUB a.b 1\r\nx\r\n")
    subscribe(stepwise, "late", b"a.b")
    turns.finish()
    stepwise.feed("publisher", b"PUB a.b 1\r\ny\r\n")
    turns.finish()
    assert received(stepwise, "late") == [(1, b"y")]


def test_message_of_another_server_is_delivered_in_turns(stepwise: World, turns: Turns) -> None:
    subscribe(stepwise, "reader", b"a p", b"a q", b"a r", b"a s")
    stepwise.attach("route", kind=PeerKind.ROUTE)
    stepwise.feed("route", b"RMSG $G a | p r s 1\r\nx\r\n")
    while not received(stepwise, "reader"):
        turns.next()
    assert len(received(stepwise, "reader")) < 3
    turns.finish()
    assert received(stepwise, "reader") == [(1, b"x"), (3, b"x"), (4, b"x")]
