"""The client that publishes system messages."""

from __future__ import annotations

from pubsub.interfaces import PeerKind
from tests.router.serving import NAMES, add_interest
from tests.system.fakes import FakeServer, Listener


def test_messages_have_a_sequence_number_and_a_time() -> None:
    bus = FakeServer().bus()
    first, second = bus.stamp(), bus.stamp()
    assert (first["seq"], second["seq"]) == (1, 2)
    assert first["time"] == "2026-08-21T14:50:11Z"
    assert list(first)[-2:] == ["seq", "time"]
    assert first["tags"] == ["rack:1"]


def test_has_interest_is_true_if_a_subscription_matches() -> None:
    server = FakeServer()
    bus = server.bus()
    assert not bus.has_interest("$SYS.ACCOUNT.A.CONNECT")
    Listener.on(server, "$SYS.ACCOUNT.*.CONNECT")
    assert bus.has_interest("$SYS.ACCOUNT.A.CONNECT")
    assert not bus.has_interest("$SYS.ACCOUNT.A.CONNECT", "A")


def test_subscribers_in_other_clusters_are_interest() -> None:
    server = FakeServer()
    bus, router = server.bus(), server.router
    west = router.attach(bus.client, PeerKind.GATEWAY, 9, bus.account)
    router.use_gateways(NAMES, [west])
    assert not bus.has_interest("$SYS.ACCOUNT.A.CONNECT")
    add_interest(west, b"$SYS.ACCOUNT.>", account=bus.account)
    assert bus.has_interest("$SYS.ACCOUNT.A.CONNECT")


def test_messages_are_published_in_the_system_account_or_another() -> None:
    server = FakeServer()
    bus = server.bus()
    system, other = Listener.on(server, "x"), Listener.on(server, "x", account="A")
    bus.publish("x", {"to": "system"})
    bus.publish("x", {"to": "A"}, "A")
    bus.publish("x", {"to": "system again"}, "SYS")
    assert system.take() == [("x", {"to": "system"}), ("x", {"to": "system again"})]
    assert other.take() == [("x", {"to": "A"})]
    server.clock.advance(0)


def test_json_is_escaped_as_in_go() -> None:
    server = FakeServer()
    listener = Listener.on(server, "x")
    server.bus().publish("x", {"a": "<é>"})
    assert listener.received[0].payload == '{"a":"\\u003cé\\u003e"}'.encode()


def test_closed_bus_publishes_nothing() -> None:
    server = FakeServer()
    bus, listener = server.bus(), Listener.on(server, "x")
    bus.close()
    bus.answer(b"x", b"{}")
    assert listener.received == []
