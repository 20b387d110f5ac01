"""Messages of the server and of imports for many subscriptions: later turns deliver them."""

from __future__ import annotations

import random
import re
from dataclasses import replace

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.interfaces import PeerKind, ResponseType, ServiceRoute
from pubsub.steps import complete
from tests.router.recording import QUIET, World
from tests.support.turns import Turns

#: More subscriptions than the router of these tests serves at once.
MANY = 200


@pytest.fixture
def turns(world: World) -> Turns:
    """The turns of a router in which every delivery takes a slice."""
    turns = Turns()
    world.router.share_turns(turns, 0.0, 1)
    return turns


def subscribe(world: World, name: str, subject: bytes, count: int, account: str = "$G") -> None:
    """Give a link so many more subscriptions to a subject."""
    link = world.peers[name].link if name in world.peers else world.attach(name, account=account)
    first = link.counters().subscriptions
    for sid in range(first, first + count):
        assert link.subscribe(subject, b"", b"%d" % sid)


def payloads(world: World, name: str) -> list[bytes]:
    """The payloads of the messages that a link has received since the last call."""
    return re.findall(rb"(?s)H?MSG [^\r]*\r\n(?:NATS/1.0.*?\r\n\r\n)?(\w*)\r\n", world.output(name))


def publish(world: World, subject: bytes, payload: bytes, account: str = "$G") -> int:
    return world.router.publish(account, subject, b"", b"", payload)


# --- messages of the server -------------------------------------------------------------


def test_without_a_scheduler_the_message_is_delivered_at_once(world: World) -> None:
    subscribe(world, "reader", b"a", 2000)
    assert publish(world, b"a", b"x") == 2000
    assert not world.router.waiting_messages("$G")


@pytest.mark.parametrize("size", [1, 10_000, 100_000])
def test_another_link_is_answered_during_the_delivery(
    world: World, turns: Turns, size: int
) -> None:
    subscribe(world, "reader", b"a", MANY)
    world.attach("other")
    headers, payload = b"NATS/1.0\r\nA: b\r\n\r\n", b"x" * size
    assert world.router.publish("$G", b"a", b"r", headers, payload) == 1
    turns.next()
    assert world.feed("other", b"PING\r\n") == b"PONG\r\n"
    assert world.peers["reader"].output.count(b"HMSG") < MANY
    turns.finish()
    line = b"HMSG a %%d r 18 %d\r\n" % (18 + size)
    assert world.output("reader") == b"".join(
        line % sid + headers + payload + b"\r\n" for sid in range(MANY)
    )


def test_later_messages_wait_behind_it(world: World, turns: Turns) -> None:
    subscribe(world, "crowd", b"a", MANY)
    subscribe(world, "reader", b"*", 1)
    link = world.attach("server", kind=PeerKind.INTERNAL)
    assert link.publish(b"a", b"", b"", b"1") == 1
    assert link.publish(b"b", b"", b"", b"2") == 1
    assert publish(world, b"b", b"3") == 1
    assert publish(world, b"no.subscriber", b"4") == 0
    link.close()
    del link, world.peers["server"]
    turns.finish()
    assert payloads(world, "reader") == [b"1", b"2", b"3"]
    assert publish(world, b"b", b"5") == 1
    assert payloads(world, "reader") == [b"5"]


def test_other_accounts_and_clients_do_not_wait(world: World, turns: Turns) -> None:
    subscribe(world, "crowd", b"a", MANY)
    subscribe(world, "reader", b"b", 1)
    subscribe(world, "tenant", b"b", 1, "T")
    world.attach("client")
    publish(world, b"a", b"1")
    publish(world, b"b", b"2", "T")
    world.feed("client", b"PUB b 1\r\n3\r\n")
    assert payloads(world, "tenant") == [b"2"]
    assert not world.router.waiting_messages("T")
    while not (found := payloads(world, "reader")):
        turns.next()
    assert found == [b"3"]
    assert world.router.waiting_messages("$G")


def test_messages_for_some_subscriptions_share_a_budget_until_the_next_flush(
    world: World, turns: Turns
) -> None:
    subscribe(world, "reader", b"a", 50)
    assert [publish(world, b"a", b"%d" % n) for n in range(4)] == [50, 50, 1, 1]
    turns.finish()
    assert payloads(world, "reader") == [b"%d" % n for n in range(4) for _ in range(50)]
    assert publish(world, b"a", b"x") == 50


def test_messages_for_few_subscriptions_have_no_budget(world: World, turns: Turns) -> None:
    subscribe(world, "reader", b"a", 8)
    assert {publish(world, b"a", b"x") for _ in range(1000)} == {8}


def test_numbers_show_which_messages_wait(world: World, turns: Turns) -> None:
    subscribe(world, "reader", b"a", MANY)
    assert not world.router.waiting_messages("$G")
    assert not world.router.waiting_messages("unknown")
    publish(world, b"a", b"1")
    (first,) = world.router.waiting_messages("$G")
    publish(world, b"a", b"2")
    both = world.router.waiting_messages("$G")
    assert both[0] == first < both[-1]
    while world.router.waiting_messages("$G") == both:
        turns.next()
    assert list(world.router.waiting_messages("$G")) == [both[-1]]
    assert payloads(world, "reader").count(b"1") == MANY
    turns.finish()
    assert not world.router.waiting_messages("$G")


def test_messages_above_max_pending_are_dropped_with_one_log_line(
    world: World, turns: Turns
) -> None:
    world.router.settings = replace(world.router.settings, max_pending=25_000)
    subscribe(world, "reader", b"a", MANY)
    with capturedLogs() as events:
        results = [publish(world, b"a", b"%d" % n * 10_000) for n in range(6)]
    assert results == [1, 1, 1, 0, 0, 0]
    (line,) = map(formatEvent, events)
    assert line.startswith("Account $G: more than 25000 bytes (max_pending) of the server's own")
    turns.finish()
    assert {payload[:1] for payload in payloads(world, "reader")} == {b"0", b"1", b"2"}
    assert publish(world, b"a", b"x") == 1


def test_subscriber_publishes_during_the_delivery(world: World, turns: Turns) -> None:
    subscribe(world, "crowd", b"b", MANY)
    relay = world.attach("relay", kind=PeerKind.INTERNAL)
    for sid in range(MANY):
        relay.subscribe(b"a", b"", b"%d" % sid)

    def received(sid: bytes, *_: bytes) -> None:
        if int(sid) % 100 == 0:
            relay.publish(b"b", b"", b"", sid)
            relay.resume_input()

    world.peers["relay"].on["message_received"] = received
    publish(world, b"a", b"")
    turns.finish()
    assert payloads(world, "crowd") == [b"0"] * MANY + [b"100"] * MANY


def subscribe_to_maze(world: World, name: str, account: str = "$G") -> bytes:
    """Subscribe to 4,096 subjects; return the beginning of a subject that leads to all of them."""
    link = world.attach(name, account=account)
    for number in range(4096):
        path = b".".join(b"*" if number >> bit & 1 else b"a" for bit in range(12))
        link.subscribe(path + b".end", b"", b"%d" % number)
    return b"a." * 12


def test_long_matching_is_left_to_later_turns(world: World, turns: Turns) -> None:
    path = subscribe_to_maze(world, "maze")
    subscribe(world, "reader", b">", 1)
    assert publish(world, path + b"wall", b"x") == 1
    assert payloads(world, "reader") == []
    turns.finish()
    assert payloads(world, "reader") == [b"x"]


def test_few_matching_gives_up_on_many_subscriptions_and_on_long_matching(world: World) -> None:
    path = subscribe_to_maze(world, "maze")
    subscribe(world, "reader", b"b", 2)
    world.peers["reader"].link.subscribe(b"b", b"q", b"member")
    router = world.router
    assert router.few_matching("$G", b"b", 3) == router.matching("$G", b"b") != []
    assert router.few_matching("$G", b"b", 2) is None
    assert router.few_matching("$G", b"b", 1) is None
    assert router.few_matching("$G", b"c", 0) == []
    assert router.few_matching("$G", path + b"wall", 5) is None
    assert router.matching("$G", path + b"wall") == []


# --- imports ----------------------------------------------------------------------------


@pytest.fixture
def importing(world: World, turns: Turns) -> World:
    """The requester ``a`` with an inbox; its account A imports ``help`` from B."""
    subscribe(world, "a", b"inbox", 1, "A")
    world.router.set_service_imports("A", [ServiceRoute(b"help", "B", export=("B", "help"))])
    return world


def test_requester_waits_until_its_request_is_delivered(importing: World, turns: Turns) -> None:
    subscribe(importing, "b", b"help", MANY, "B")
    importing.feed("a", b"PUB help inbox 1\r\n1\r\nPUB help 1\r\n2\r\nPING\r\n")
    for _ in range(20):
        turns.next()
    assert 0 < importing.peers["b"].output.count(b"MSG") < MANY
    assert importing.output("a") == b""
    assert not importing.router.waiting_messages("B")
    turns.finish()
    assert payloads(importing, "b") == [b"1"] * MANY + [b"2"] * MANY
    assert importing.output("a") == b"PONG\r\n"


def test_answer_is_delivered_in_turns(importing: World, turns: Turns) -> None:
    subscribe(importing, "crowd", b"inbox", MANY, "A")
    subscribe(importing, "b", b"help", 1, "B")
    importing.feed("a", b"PUB help inbox 0\r\n\r\n")
    turns.finish()
    (reply,) = re.findall(rb"_R_\S+", importing.output("b"))
    importing.feed("b", b"PUB %b 2\r\nok\r\n" % reply)
    for _ in range(20):
        turns.next()
    assert 0 < importing.peers["crowd"].output.count(b"MSG") < MANY
    turns.finish()
    assert payloads(importing, "crowd") == [b"ok"] * MANY


def test_answers_of_the_server_wait_only_in_the_account_of_the_requester(
    importing: World, turns: Turns
) -> None:
    route = ServiceRoute(b"help", "B", response=ResponseType.STREAM)
    importing.router.set_service_imports("A", [route])
    subscribe(importing, "crowd", b"inbox", MANY, "A")
    service = importing.attach("service", kind=PeerKind.INTERNAL, account="B")
    service.subscribe(b"help", b"", b"1")
    importing.peers["service"].on["message_received"] = lambda _, __, reply, *rest: [
        service.publish(reply, b"", b"", text) for text in (b"1", b"2")
    ]
    importing.feed("a", b"PUB help inbox 0\r\n\r\n")
    while not importing.router.waiting_messages("A"):
        turns.next()
    assert not importing.router.waiting_messages("B")
    turns.finish()
    assert payloads(importing, "crowd") == [b"1"] * MANY + [b"2"] * MANY


@pytest.mark.parametrize("accepting", [None, "A", "B", "C"])
def test_requester_is_notified_if_no_subscriber_in_any_account_accepts_its_request(
    importing: World, turns: Turns, accepting: str | None
) -> None:
    """Each account has many subscriptions that must not receive it, and imports from the next."""
    importing.router.set_service_imports("B", [ServiceRoute(b"help", "C")])
    for account in "ABC":
        subscribe(importing, f"denied{account}", b"help", MANY, account)
        importing.peers[f"denied{account}"].link.set_permissions(None, None, lambda *_: False)
    if accepting is not None:
        subscribe(importing, "service", b"help", 1, accepting)
    importing.feed("a", b"PUB help inbox 0\r\n\r\nPING\r\n")
    turns.finish()
    status = b"HMSG inbox 0 36 36\r\nNATS/1.0 503\r\nNats-Subject: help\r\n\r\n\r\n"
    assert importing.output("a") == (b"" if accepting else status) + b"PONG\r\n"
    assert len(importing.router.pending_answers("C", 9)) == (accepting == "C")


def test_requester_without_the_option_is_not_notified(importing: World, turns: Turns) -> None:
    subscribe(importing, "denied", b"help", MANY, "B")
    importing.peers["denied"].link.set_permissions(None, None, lambda *_: False)
    importing.peers["a"].link.options = replace(QUIET, no_responders=False)
    importing.feed("a", b"PUB help inbox 0\r\n\r\n")
    turns.finish()
    assert importing.output("a") == b""


def test_waiting_request_does_not_pass_an_export_twice(importing: World, turns: Turns) -> None:
    subscribe(importing, "b", b"help", MANY, "B")
    subscribe(importing, "a", b"help", 1)
    importing.router.set_service_imports("B", [ServiceRoute(b"help", "A", export=("A", "help"))])
    importing.feed("a", b"PUB help 1\r\nx\r\n")
    turns.finish()
    assert payloads(importing, "b") == [b"x"] * MANY
    assert payloads(importing, "a") == [b"x"] * 2


def test_pending_requests_expire_in_steps(importing: World, turns: Turns) -> None:
    importing.router.share_turns(None)
    subscribe(importing, "b", b"help", 1, "B")
    importing.feed("a", b"PUB help inbox 0\r\n\r\n" * MANY + b"UNSUB 0\r\n")
    left = len(importing.router.pending_answers("B", MANY))
    assert 0 < left < MANY
    steps = importing.router.expire_responses()
    next(steps)
    assert 0 < len(importing.router.pending_answers("B", MANY)) < left
    assert complete(steps) == left
    assert importing.router.pending_answers("B", MANY) == []


@pytest.mark.parametrize("seed", range(8))
def test_links_and_imports_come_and_go_while_messages_wait(
    importing: World, turns: Turns, seed: int
) -> None:
    """A permanent subscription gets the messages of each publisher once, and in order."""
    chance, router = random.Random(seed), importing.router
    subscribe(importing, "crowd", b"help", 130, "B")
    subscribe(importing, "reader", b"*", 1, "B")
    sent: dict[bytes, list[bytes]] = {}
    for number in range(12):
        name, kind = b"p%d" % number, chance.choice([PeerKind.CLIENT, PeerKind.INTERNAL])
        link = importing.attach(name.decode(), kind=kind, account="A")
        router.set_service_imports("A", [ServiceRoute(b"help", "B", export=("B", f"{number}"))])
        sent[name] = [name + b"x%d" % n for n in range(2)]
        for payload in sent[name]:
            link.publish(b"help", b"inbox", b"", payload)
        link.close()
        del link, importing.peers[name.decode()]
        importing.peers["crowd"].link.unsubscribe(b"%d" % chance.randrange(130))
        importing.peers["crowd"].link.subscribe(b"help", b"", b"new%d" % number)
        for _ in range(chance.randrange(300)):
            turns.next()
    turns.finish()
    got = payloads(importing, "reader")
    assert {name: [each for each in got if each.startswith(name + b"x")] for name in sent} == sent
