"""Local interest that gateways receive."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.task import Clock

from pubsub.cluster.gateways.modes import SPARE_ACCOUNTS, InterestMode
from pubsub.cluster.gateways.propagation import MOST_REFUSED
from pubsub.steps import Slices
from tests.cluster.gateways.raw import CONNECT, INFO, OLD_INFO, a_server, accepted, inbound
from tests.cluster.gateways.world import Server
from tests.cluster.network import info_of
from tests.cluster.raw import Raw, line


def words(lines: list[str]) -> list[str]:
    """The lines, with INFO reduced to the command and the account."""
    return [
        f"{info_of(each)['gateway_cmd']} {info_of(each)['gateway_cmd_payload']}"
        if each.startswith("INFO")
        else each
        for each in lines
    ]


def optimistic(info: dict[str, Any] = OLD_INFO) -> tuple[Server, Raw]:
    """A server with the protocol before 2.9, and another one that connected to it."""
    server = a_server(interest_only=False)
    return server, inbound(server, info)


def publish(raw: Raw, *subjects: str, account: str = "$G") -> list[str]:
    """Send messages on these subjects from the other cluster; return the answers."""
    return words(raw.send(*(f"RMSG {account} {each} 1\r\nx".encode() for each in subjects)))


def test_all_interest_of_known_accounts_is_sent_to_each_gateway() -> None:
    """Also to old servers."""
    for info in (INFO, OLD_INFO):
        server = a_server(accounts=("$G", "A"))
        raw = inbound(server, info)
        server.client().send("SUB foo 1")
        assert raw.received() == ["RS+ $G foo"]
        announced = server.gateways.inbound[raw.protocol.cid].announced
        assert {name: there and there.mode for name, there in announced.items()} == {
            "$G": InterestMode.INTEREST_ONLY,
            "A": InterestMode.INTEREST_ONLY,
        }


def test_first_and_last_subscription_are_sent() -> None:
    """Those of queue groups, too; the last one without a weight."""
    server = a_server()
    raw = inbound(server)
    one, two = server.client(), server.client()
    for client in (one, two):
        client.send("SUB foo 1", "SUB foo q 2")
    assert raw.received() == ["RS+ $G foo", "RS+ $G foo q 1"]
    one.close()
    assert raw.received() == []
    two.send("UNSUB 1", "UNSUB 2")
    assert raw.received() == ["RS- $G foo", "RS- $G foo q"]


def test_new_account_is_announced_once() -> None:
    """Before its first subscription."""
    server = a_server(accounts=())
    raw = inbound(server)
    server.gateways.account_added("$G")
    server.gateways.account_added("$G")
    server.client().send("SUB foo 1")
    assert words(raw.received()) == ["2 JEc=", "3 JEc=", "RS+ $G foo"]


def test_unannounced_account_is_announced_with_its_first_interest() -> None:
    for first, expected in (("SUB foo 1", "RS+ $G foo"), ("SUB foo q 1", "RS+ $G foo q 1")):
        server = a_server(accounts=())
        raw = inbound(server)
        server.client().send(first)
        assert words(raw.received()) == ["2 JEc=", "3 JEc=", expected]


def test_long_interest_is_sent_in_pieces() -> None:
    """Without losing a subscription."""
    server = a_server()
    client = server.client()
    client.send(*(f"SUB some.subject.{number} {number}" for number in range(5000)))
    assert sent_first(server) == {f"RS+ $G some.subject.{number}" for number in range(5000)}


def sent_first(server: Server) -> set[str]:
    """Return the interest that a new gateway receives."""
    raw = accepted(server)
    lines = raw.send(line(b"CONNECT", CONNECT), line(b"INFO", INFO))
    return {each for each in lines if each.startswith("RS+")}


# the protocol of servers before 2.9


def test_optimistic_server_sends_only_queue_groups_at_first() -> None:
    server = a_server(interest_only=False)
    server.client().send("SUB foo 1", "SUB foo q 2")
    assert "gateway_iom" not in accepted(server).received()[0]
    assert sent_first(server) == {"RS+ $G foo q 1"}


def test_message_without_interest_is_refused_once() -> None:
    """With A- if its account has no subscriptions, else with RS-."""
    server, raw = optimistic()
    client = server.client()
    assert publish(raw, "foo", "foo") == ["A- $G"]
    client.send("SUB bar 1")
    assert raw.received() == ["A+ $G"]
    assert publish(raw, "bar") == []
    assert publish(raw, "foo", "foo", "foo.a", "foo.b") == [
        "RS- $G foo",
        "RS- $G foo.a",
        "RS- $G foo.b",
    ]
    client.send("SUB foo.* 2")
    assert raw.received() == ["RS+ $G foo.*"]
    client.send("SUB foo 3", "SUB other 4")
    assert raw.received() == ["RS+ $G foo"]
    client.send("UNSUB 3")
    assert raw.received() == []
    assert publish(raw, "foo") == ["RS- $G foo"]


def test_queue_group_revokes_the_refusal_of_an_account() -> None:
    """No A+ follows, now or later."""
    server, raw = optimistic()
    client = server.client()
    assert publish(raw, "foo") == ["A- $G"]
    client.send("SUB foo q 1")
    assert raw.received() == ["RS+ $G foo q 1"]
    client.send("SUB foo 2")
    assert raw.received() == []
    client.send("UNSUB 2")
    assert publish(raw, "foo") == ["RS- $G foo"]


def test_too_many_refusals_switch_to_interest_only_mode() -> None:
    """At a thousand, as in nats-server."""
    server, raw = optimistic()
    server.client().send("SUB bar 1")
    subjects = [f"foo.{number}" for number in range(MOST_REFUSED)]
    assert publish(raw, *subjects) == [f"RS- $G {each}" for each in subjects]
    assert publish(raw, "foo", "more") == ["2 JEc=", "RS+ $G bar", "3 JEc="]
    server.client().send("SUB foo 1")
    assert raw.received() == ["RS+ $G foo"]


def test_messages_of_unknown_accounts_are_refused() -> None:
    server = a_server()
    raw = inbound(server, OLD_INFO)
    assert publish(raw, "foo", "bar", account="X") == ["A- X"]
    server.gateways.account_added("X")
    assert words(raw.received()) == ["2 WA==", "3 WA=="]


@pytest.mark.parametrize("info", [INFO, OLD_INFO], ids=["new", "old"])
def test_in_interest_only_mode_no_subject_is_refused(info: dict[str, Any]) -> None:
    server = a_server()
    raw = inbound(server, info)
    server.client().send("SUB bar 1")
    raw.received()
    assert publish(raw, "foo") == []


def test_large_account_is_announced_in_later_turns_and_complete_after_them() -> None:
    server, clock = a_server(), Clock()
    server.gateways.context.interest.slices = Slices(clock)
    client = server.client()
    client.send("SUB work q w", *(f"SUB s{number} {number}" for number in range(3000)))
    raw = inbound(server)
    announced = server.gateways.inbound[raw.protocol.cid].announced["$G"]
    assert announced is not None
    assert announced.mode is InterestMode.TRANSITIONING
    client.send("UNSUB 0")
    clock.advance(0)
    *lines, last = words(raw.received())
    subjects = [f"RS+ $G s{number}" for number in range(1, 3000)]
    assert sorted(lines) == sorted(["RS- $G s0", "RS+ $G work q 1", *subjects])
    assert last.startswith("3 ")


def test_accounts_that_are_gone_are_forgotten_and_switched_again() -> None:
    server = a_server()
    raw = inbound(server, INFO)
    for name in map(str, range(3 * SPARE_ACCOUNTS)):
        server.gateways.account_added(name)
    announced = server.gateways.inbound[raw.protocol.cid].announced
    assert len(announced) <= SPARE_ACCOUNTS + 2
    assert "$G" in announced
    raw.received()
    server.gateways.account_added("0")
    assert words(raw.received()) == ["2 MA==", "3 MA=="]
