"""Push consumers deliver to a subject while it has subscribers."""

from __future__ import annotations

import pytest

from pubsub.interfaces import PeerKind, ServerPeer
from tests.jetstream.world import World
from tests.router.recording import Recorder
from tests.router.serving import NAMES

_SECOND = 10**9


@pytest.fixture
def filled(world: World) -> World:
    """A world with a stream that contains two messages."""
    world.stream()
    world.publish("S.a", b"1")
    world.publish("S.a", b"2")
    return world


def test_messages_wait_until_there_is_a_subscription(filled: World) -> None:
    filled.consumer(deliver_subject="d")
    assert "push_bound" not in filled.request("CONSUMER.INFO.S.c")
    got = filled.listen("d")
    assert [message.payload for message in got] == [b"1", b"2"]
    assert got[0].subject == "S.a"
    assert filled.request("CONSUMER.INFO.S.c")["push_bound"]
    filled.publish("S.a", b"3")
    assert len(got) == 3


def test_a_subscription_with_wildcards_counts(filled: World) -> None:
    filled.consumer(deliver_subject="d.x")
    assert len(filled.listen("d.*")) == 2


def test_a_cluster_in_optimistic_mode_counts_until_it_refuses(filled: World) -> None:
    filled.consumer(deliver_subject="d")
    link = filled.router.attach(Recorder("west", []), PeerKind.GATEWAY, 9, "$G")
    filled.router.use_gateways(NAMES, [link])
    for is_presumed in True, False:
        link.peer = ServerPeer(presumed=lambda account, subject, answer=is_presumed: answer)
        filled.advance(0)
        info = filled.request("CONSUMER.INFO.S.c")
        assert ("push_bound" in info, info["num_pending"]) == (is_presumed, 0)


def test_heartbeats(filled: World) -> None:
    filled.consumer(deliver_subject="d", idle_heartbeat=_SECOND)
    got = filled.listen("d")
    filled.advance(1)
    assert got[-1].headers == [
        "NATS/1.0 100 Idle Heartbeat",
        "Nats-Last-Consumer: 2",
        "Nats-Last-Stream: 2",
    ]


def test_delivery_stops_when_the_client_does_not_answer(world: World) -> None:
    world.stream()
    for _ in range(30):
        world.publish("S.a", bytes(100_000))
    world.consumer(deliver_subject="d", flow_control=True, idle_heartbeat=5 * _SECOND)
    got = world.listen("d")
    questions = [m for m in got if m.headers == ["NATS/1.0 100 FlowControl Request"]]
    assert len(got) < 30
    assert questions[0].reply.startswith("$JS.FC.S.c.")
    world.client().publish(questions[0].reply.encode(), b"")
    world.advance()
    assert len([m for m in got if m.payload]) == 30


def test_a_rate_limit_slows_delivery(filled: World) -> None:
    filled.consumer(deliver_subject="d", rate_limit_bps=400)
    got = filled.listen("d")
    assert len(got) == 1
    filled.advance(5)
    assert len(got) == 2


def test_flow_control_can_be_the_acknowledgement(filled: World) -> None:
    filled.consumer(deliver_subject="d", ack_policy="flow_control")
    got = filled.listen("d")
    assert filled.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 2
    filled.advance(1)
    question = next(m for m in got if m.headers == ["NATS/1.0 100 FlowControl Request"])
    block = b"NATS/1.0\r\nNats-Last-Consumer: 2\r\nNats-Last-Stream: 2\r\n\r\n"
    filled.client().publish(question.reply.encode(), b"", headers=block)
    filled.advance()
    assert filled.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 0


def test_the_end_of_a_burst_is_acknowledged_before_the_next_heartbeat(filled: World) -> None:
    """A heartbeat follows a full interval later, and says that the answer is missing."""
    filled.consumer(deliver_subject="d", ack_policy="flow_control", idle_heartbeat=20 * _SECOND)
    got = filled.listen("d")
    filled.advance(0.9)
    assert len(got) == 2
    filled.advance(0.2)
    (question,) = got[2:]
    assert question.headers == ["NATS/1.0 100 FlowControl Request"]
    filled.advance(19.7)
    assert got[3:] == []
    filled.advance(0.4)
    (heartbeat,) = got[3:]
    assert heartbeat.headers[-1] == f"Nats-Consumer-Stalled: {question.reply}"


def test_earlier_subscription_gets_the_messages_at_once(world: World) -> None:
    """Clients subscribe before they create the consumer, and the interest does not change then."""
    world.stream()
    world.publish("S.a", b"1")
    got = world.listen("to")
    world.advance(1)
    world.consumer(deliver_subject="to", idle_heartbeat=5 * 10**9, ack_policy="none")
    assert [message.payload for message in got] == [b"1"]


def test_a_subscriber_of_another_server_starts_the_delivery(world: World) -> None:
    """Mirrors behind leaf nodes subscribe after they have created their consumer."""
    world.stream()
    world.publish("S.a", b"text")
    world.consumer("c", deliver_subject="to", ack_policy="none")
    leaf = Recorder("leaf", [])
    leaf.link = world.router.attach(leaf, PeerKind.LEAF, 1, "A")
    world.advance(1)
    assert b"text" not in leaf.output
    leaf.link.add_interest("A", b"to", b"", 1, b"")
    world.advance()
    assert b"text" in leaf.output
