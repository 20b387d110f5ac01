"""``/gatewayz`` and gateways in ``/varz``, with nats-server's fields."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.config.options import GatewayUrl, RemoteGatewayOptions, TlsOptions
from pubsub.errors import BadMonitorQuery
from pubsub.monitor.gatewayz import GatewayzOptions, gateway_block, gatewayz
from pubsub.monitor.query import Query
from tests.cluster.gateways.raw import OLD_INFO, command, inbound, outbound
from tests.cluster.gateways.world import World
from tests.monitor.fakes import FakeServer
from tests.monitor.links import LinkedGateways
from tests.support.finished import finished

#: what nats-server 2.15.2 shows of a connection
CONNECTION = [
    "cid", "kind", "ip", "port", "start", "last_activity", "rtt", "uptime", "idle",
    "pending_bytes", "in_msgs", "out_msgs", "in_bytes", "out_bytes", "subscriptions", "name",
]  # fmt: skip


@pytest.fixture
def busy(server: FakeServer) -> FakeServer:
    """A server with a gateway to another cluster, and one from there."""
    own = World().server("a", "A", to={"B": ["x"]}, accounts=["$G", "X"])
    own.gateways.start(7222)
    raw = outbound(own)
    raw.send(command(2), b"RS+ $G foo", b"RS+ $G bar q 1", command(3))
    raw.send(b"A- X")
    own.client().send("PUB foo 5", "hello")
    inbound(own).send(b"RMSG $G baz 2", b"hi")
    server.gateways = LinkedGateways(own)  # type: ignore[assignment]
    server.options = replace(own.context.options)
    return server


def test_without_gateways_both_lists_are_empty(server: FakeServer) -> None:
    page = finished(gatewayz(server, GatewayzOptions(name="B", accounts=True)))
    assert list(page) == ["server_id", "now", "outbound_gateways", "inbound_gateways"]
    assert page["outbound_gateways"] == page["inbound_gateways"] == {}
    assert gateway_block(server) == {}


def test_fields_and_their_order_match_nats_server(busy: FakeServer) -> None:
    page = finished(gatewayz(busy, GatewayzOptions()))
    assert list(page) == [
        *("server_id", "now", "name", "host", "port"), "outbound_gateways", "inbound_gateways",
    ]  # fmt: skip
    assert (page["name"], page["host"], page["port"]) == ("A", "out", 7222)
    outbound = page["outbound_gateways"]["B"]
    assert list(outbound) == ["configured", "connection"]
    assert outbound["configured"] is True
    connection = outbound["connection"]
    assert list(connection) == CONNECTION
    assert (connection["kind"], connection["name"]) == ("Gateway", "NX")
    assert (connection["out_msgs"], connection["out_bytes"]) == (1, 5)
    assert connection["subscriptions"] == 2
    [inbound] = page["inbound_gateways"]["B"]
    assert inbound["configured"] is False
    assert (inbound["connection"]["in_msgs"], inbound["connection"]["in_bytes"]) == (1, 2)


def test_accounts_are_listed_only_on_request(busy: FakeServer) -> None:
    page = finished(gatewayz(busy, GatewayzOptions(accounts=True)))
    usual = {"interest_mode": "Interest-Only", "interest_only_threshold": 1000}
    assert page["outbound_gateways"]["B"]["accounts"] == [
        {"name": "$G", **usual, "num_subs": 2, "num_queue_subs": 1},
        {"name": "X", "interest_mode": "Optimistic", "interest_only_threshold": 1000},
    ]
    [inbound] = page["inbound_gateways"]["B"]
    assert inbound["accounts"] == [{"name": "$G", **usual}, {"name": "X", **usual}]


def test_one_account_or_one_cluster_can_be_selected(busy: FakeServer) -> None:
    page = finished(gatewayz(busy, GatewayzOptions(account="$G", name="B")))
    [account] = page["outbound_gateways"]["B"]["accounts"]
    assert account["name"] == "$G"
    page = finished(gatewayz(busy, GatewayzOptions(account="nobody")))
    assert "accounts" not in page["outbound_gateways"]["B"]
    page = finished(gatewayz(busy, GatewayzOptions(name="Z")))
    assert (page["outbound_gateways"], page["inbound_gateways"]) == (None, {})


def test_subscriptions_are_listed_with_accounts(busy: FakeServer) -> None:
    page = finished(gatewayz(busy, GatewayzOptions(account="$G", subscriptions=True)))
    [account] = page["outbound_gateways"]["B"]["accounts"]
    assert sorted(account["subscriptions_list"]) == ["bar", "foo"]
    page = finished(gatewayz(busy, GatewayzOptions(account="$G", detail=True)))
    [account] = page["outbound_gateways"]["B"]["accounts"]
    details = sorted(account["subscriptions_list_detail"], key=lambda row: row["subject"])
    assert [list(row) for row in details] == [
        ["subject", "qgroup", "sid", "msgs", "cid"],
        ["subject", "sid", "msgs", "cid"],
    ]
    page = finished(gatewayz(busy, GatewayzOptions(subscriptions=True)))
    assert "accounts" not in page["outbound_gateways"]["B"]


def test_no_interest_entries_are_counted_in_optimistic_mode(server: FakeServer) -> None:
    own = World().server("a", "A", to={"B": ["x"]}, interest_only=False)
    own.gateways.start(7222)
    outbound(own, OLD_INFO).send(b"RS- $G foo", b"RS- $G bar")
    own.client().send("SUB other 1")
    inbound(own, OLD_INFO).send(b"RMSG $G baz 2", b"hi", b"RMSG X baz 2", b"hi")
    server.gateways = LinkedGateways(own)  # type: ignore[assignment]
    page = finished(gatewayz(server, GatewayzOptions(accounts=True)))
    usual = {"interest_mode": "Optimistic", "interest_only_threshold": 1000}
    [there] = page["outbound_gateways"]["B"]["accounts"]
    assert there == {
        "name": "$G", "interest_mode": "Optimistic", "no_interest_count": 2,
        "interest_only_threshold": 1000,
    }  # fmt: skip
    [row] = page["inbound_gateways"]["B"]
    assert row["accounts"] == [
        {**there, "no_interest_count": 1},
        {"name": "X", **usual},
    ]


def test_query_parameters_are_read() -> None:
    def read(query: bytes) -> GatewayzOptions:
        return GatewayzOptions.from_query(Query(query))

    assert read(b"") == GatewayzOptions()
    assert read(b"gw_name=B&accs=1&acc_name=X&subs=1") == GatewayzOptions("B", True, "X", True)
    assert read(b"subs=detail") == GatewayzOptions(detail=True)
    for query in (b"subs=x", b"accs=x"):
        with pytest.raises(BadMonitorQuery, match="Error decoding boolean for"):
            read(query)


def test_varz_has_a_gateway_block(busy: FakeServer) -> None:
    gateway = replace(
        busy.options.gateway,
        tls=TlsOptions(timeout=3.0),
        timeout=4.0,
        advertise="out",
        connect_retries=3,
        reject_unknown_cluster=True,
        write_deadline=2.0,
        write_timeout="close",
        gateways=(
            RemoteGatewayOptions("A", (GatewayUrl("a", 1),)),
            RemoteGatewayOptions("B", (GatewayUrl("x", 7222),), TlsOptions(timeout=1.0)),
        ),
    )
    busy.options = replace(busy.options, gateway=gateway)
    busy.gateways.tls_not_after = 1787323811.0
    assert list(gateway_block(busy).items()) == [
        ("name", "A"), ("host", "a"), ("port", 17222), ("auth_timeout", 4), ("tls_timeout", 3),
        ("tls_required", True), ("tls_verify", True), ("advertise", "out"),
        ("connect_retries", 3),
        ("gateways", [
            {"name": "A", "urls": ["a:1"]},
            {"name": "B", "tls_timeout": 1, "urls": ["x:7222"]},
        ]),
        ("reject_unknown", True), ("write_deadline", 2_000_000_000),
        ("write_timeout", "close"), ("tls_cert_not_after", "2026-08-21T14:50:11Z"),
    ]  # fmt: skip
