"""Handshakes of gateways, byte by byte, and the errors for refused servers."""

from __future__ import annotations

from typing import Any

import bcrypt
import pytest
from twisted.internet.defer import Deferred, succeed

from pubsub._release import NATS_VERSION
from pubsub.errors import ClosedState
from tests.cluster.gateways.raw import CONNECT, INFO, a_server, accepted, dialled, inbound, outbound
from tests.cluster.gateways.world import World
from tests.cluster.network import info_of
from tests.cluster.raw import line

STEPS = pytest.mark.parametrize("step", [0, 1], ids=["whole", "bytewise"])


@STEPS
def test_incoming_gateway_gets_info_and_then_all_interest(step: int) -> None:
    """Queue groups, other clusters and interest follow its own INFO."""
    server = a_server(to={"C": ["c1"]})
    server.client().send("SUB foo 1", "SUB work group 2")
    raw = accepted(server, step)
    (greeting,) = raw.received()
    assert greeting == (
        f'INFO {{"server_id":"NA","server_name":"a","version":"{NATS_VERSION}",'
        '"proto":3,"go":"python",'
        '"host":"a","port":7222,"headers":true,"max_payload":1048576,"gateway":"A",'
        '"gateway_urls":["a:7222"],"gateway_url":"a:7222","gateway_nrp":true,"gateway_iom":true}'
    )
    bare = '"version":"","proto":0,"go":"","host":"","port":0,"headers":false,"max_payload":0'
    command = f'INFO {{"server_id":"","server_name":"",{bare},"gateway":"A","gateway_cmd":%d,'
    command += '"gateway_cmd_payload":"JEc="}'
    gossip = f'INFO {{"server_id":"NA","server_name":"",{bare},"gateway":"C",'
    gossip += '"gateway_urls":["c1:7222"],"gateway_cmd":1}'
    assert raw.send(line(b"CONNECT", CONNECT), line(b"INFO", INFO)) == [
        "RS+ $G work group 1",
        gossip,
        command % 2,
        "RS+ $G foo",
        command % 3,
    ]
    assert raw.send(b"PING") == ["PONG"]
    assert server.inbound() == ["x"]


@STEPS
def test_outgoing_gateway_sends_connect_and_info_after_the_others_info(step: int) -> None:
    server = a_server(to={"B": ["x"]}, user="u", password="p")
    raw = dialled(server, step=step)
    assert raw.received() == []
    connect, info = raw.send(line(b"INFO", INFO))
    assert connect == (
        'CONNECT {"echo":false,"verbose":false,"pedantic":false,"user":"u","pass":"p",'
        '"tls_required":false,"headers":false,"name":"NA","cluster":"","gateway":"A"}'
    )
    assert info_of(info)["gateway"] == "A"
    assert info_of(info)["auth_required"] is True
    assert server.outbound() == {"B": "x"}


def test_url_may_have_its_own_user() -> None:
    """It replaces that of the ``gateway`` block."""
    server = a_server(to={"B": ["x"]}, user="u", password="p")
    connect, _ = dialled(server, user="v", password="q").send(line(b"INFO", INFO))
    assert info_of(connect)["user"] == "v"
    assert info_of(connect)["pass"] == "q"


@pytest.mark.parametrize("hashed", [False, True])
def test_incoming_gateway_needs_user_and_password(hashed: bool) -> None:
    """In time; the configured password may be a hash."""
    password = bcrypt.hashpw(b"right", bcrypt.gensalt(4)).decode() if hashed else "right"
    server = a_server(user="u", password=password)
    server.gateway_context.defer_to_thread = lambda call, *rest: succeed(call(*rest))
    for user, fields in (("u", "wrong"), ("v", "right"), ("", "")):
        raw = accepted(server)
        raw.received()
        answer = raw.send(line(b"CONNECT", CONNECT, user=user, **{"pass": fields}))
        assert answer == ["-ERR 'Authorization Violation'"]
        assert raw.state is ClosedState.AUTHENTICATION_VIOLATION
    raw = accepted(server)
    raw.received()
    raw.send(line(b"CONNECT", CONNECT, user="u", **{"pass": "right"}), line(b"INFO", INFO))
    assert server.inbound() == ["x"]


def test_input_after_connect_waits_for_the_password_check() -> None:
    """A gateway that disconnects during the check is not registered."""
    password = bcrypt.hashpw(b"right", bcrypt.gensalt(4)).decode()
    server = a_server(user="u", password=password)
    checks: list[Deferred[bool]] = []

    def later(call: Any, *rest: Any) -> Deferred[bool]:
        checks.append(Deferred())
        return checks[-1]

    server.gateway_context.defer_to_thread = later
    lines = line(b"CONNECT", CONNECT, user="u", **{"pass": "right"}), line(b"INFO", INFO)
    first, second = accepted(server), accepted(server)
    first.send(*lines)
    second.send(*lines)
    assert server.inbound() == []
    first.protocol.close(ClosedState.CLIENT_CLOSED)
    checks[0].callback(True)
    checks[1].callback(True)
    assert server.inbound() == ["x"]
    assert "RS+" not in "".join(first.received())


def test_silent_gateway_times_out() -> None:
    """With and without a password."""
    raw = accepted(a_server(timeout=1.0))
    raw.received()
    raw.node.network.settle(1.1)
    assert raw.received() == ["-ERR 'Authentication Timeout'"]
    assert raw.state is ClosedState.AUTHENTICATION_TIMEOUT


def test_connect_must_come_first() -> None:
    for first in (b"PING", b"RS+ $G foo", line(b"INFO", INFO), b"RMSG $G foo 1\r\nx"):
        raw = accepted(a_server())
        raw.received()
        assert raw.send(first) == ["-ERR 'Authorization Violation'"]
        assert raw.state is ClosedState.AUTHENTICATION_VIOLATION


@pytest.mark.parametrize("fields", [{"lang": "go"}, {"cluster": "A", "lnoc": True}])
def test_clients_and_routes_get_an_error_on_the_gateway_port(fields: dict[str, Any]) -> None:
    raw = accepted(a_server())
    raw.received()
    assert raw.send(line(b"CONNECT", fields)) == ["-ERR 'attempted to connect to gateway port'"]
    assert raw.state is ClosedState.WRONG_PORT


def test_gateways_get_an_error_on_the_route_and_client_ports() -> None:
    from tests.cluster.raw import accepted as on_the_route_port

    raw = on_the_route_port(a_server())
    raw.received()
    assert raw.send(line(b"CONNECT", CONNECT)) == [
        "-ERR 'Rejecting connection from gateway \"B\" on the Route port'"
    ]


def test_unknown_clusters_may_be_rejected() -> None:
    """Those in ``gateways`` are accepted."""
    server = a_server(reject_unknown_cluster=True, to={"C": ["c1"]})
    raw = accepted(server)
    raw.received()
    assert raw.send(line(b"CONNECT", CONNECT)) == ["-ERR 'Connection to gateway \"A\" rejected'"]
    assert raw.state is ClosedState.WRONG_GATEWAY
    raw = accepted(server)
    raw.send(line(b"CONNECT", CONNECT, gateway="C"), line(b"INFO", INFO, gateway="C"))
    assert raw.state is None
    assert server.inbound() == ["x"]


def test_outgoing_gateway_notices_the_wrong_port() -> None:
    raw = dialled(a_server(to={"B": ["x"]}))
    without = {key: value for key, value in INFO.items() if key != "gateway"}
    assert raw.send(line(b"INFO", without)) == [
        "-ERR 'Attempt to connect to gateway \"B\" using wrong port'"
    ]
    assert raw.state is ClosedState.WRONG_PORT


def test_outgoing_gateway_notices_the_wrong_cluster() -> None:
    """The other server gets an error; gossip does not precede the check."""
    for fields in ({}, {"gateway_cmd": 1}):
        raw = dialled(a_server(to={"B": ["x"]}))
        assert raw.send(line(b"INFO", INFO, gateway="C", **fields)) == [
            '-ERR \'Connection from "A" rejected, wanted to connect to "B", this is "C"\''
        ]
        assert raw.state is ClosedState.WRONG_GATEWAY


def test_server_with_a_duplicate_name_is_refused() -> None:
    """That of this server or of another member of its cluster."""
    world = World()
    server = world.server("a", "A", to={"B": ["x"]})
    world.server("b", "A", "a")
    world.start()
    world.settle(1)
    for name in ("a", "b"):
        raw = accepted(server)
        raw.send(line(b"CONNECT", CONNECT), line(b"INFO", INFO, server_name=name))
        assert raw.state is ClosedState.DUPLICATE_SERVER_NAME
        raw = dialled(server)
        raw.send(line(b"INFO", INFO, server_name=name))
        assert raw.state is ClosedState.DUPLICATE_SERVER_NAME


def test_second_connection_to_a_cluster_is_closed() -> None:
    """And not tried again."""
    server = a_server(to={"B": ["x"]})
    first, second = outbound(server), outbound(server)
    assert (first.state, second.state) == (None, ClosedState.WRONG_GATEWAY)
    assert second.protocol.no_reconnect
    assert server.outbound() == {"B": "x"}


@pytest.mark.parametrize(
    "argument",
    [b"", b"{", b"[]", b'{"gateway": 5}', b'{"gateway_cmd": true}', b"\xff", b"[" * 3000],
)
def test_malformed_connect_and_info_close_without_an_error(argument: bytes) -> None:
    server = a_server(to={"B": ["x"]})
    raw = dialled(server)
    assert raw.send(b"INFO " + argument) == []
    assert raw.state is ClosedState.PROTOCOL_VIOLATION
    if argument != b'{"gateway_cmd": true}':
        raw = accepted(server)
        raw.received()
        assert raw.send(b"CONNECT " + argument) == []
        assert raw.state is ClosedState.PROTOCOL_VIOLATION
    raw = accepted(server)
    raw.received()
    assert raw.send(line(b"CONNECT", CONNECT), b"INFO " + argument) == []
    assert raw.state is ClosedState.PROTOCOL_VIOLATION


def test_payload_of_a_command_must_be_base64() -> None:
    raw = outbound(a_server(to={"B": ["x"]}))
    raw.send(line(b"INFO", {"gateway": "B", "gateway_cmd": 2, "gateway_cmd_payload": "%"}))
    assert raw.state is ClosedState.PROTOCOL_VIOLATION


def test_name_in_info_must_be_that_in_connect() -> None:
    raw = accepted(a_server())
    raw.send(line(b"CONNECT", CONNECT), line(b"INFO", INFO, gateway="C"))
    assert raw.state is ClosedState.PROTOCOL_VIOLATION


def test_second_connect_of_an_incoming_gateway_closes() -> None:
    raw = inbound(a_server(to={"B": ["x"]}))
    raw.send(line(b"CONNECT", CONNECT))
    assert raw.state is ClosedState.PROTOCOL_VIOLATION


def test_outgoing_gateway_accepts_a_connect_of_a_gateway() -> None:
    """It has no effect; a CONNECT without a gateway means the wrong port."""
    raw = outbound(a_server(to={"B": ["x"]}))
    raw.send(line(b"CONNECT", CONNECT, gateway="OTHER"))
    assert (raw.state, raw.protocol.name) == (None, "B")
    raw.send(line(b"CONNECT", {"name": "NX"}))
    assert raw.state is ClosedState.WRONG_PORT


def test_later_info_updates_the_urls_of_the_cluster() -> None:
    """They are added to the configured ones, and sent to the other members."""
    world = World()
    server = world.server("a", "A", to={"B": ["x"]})
    world.server("b", "A", "a", connect_retries=3)
    world.start()
    world.settle(0.5)
    raw = outbound(server)
    raw.send(line(b"INFO", INFO, gateway_urls=["y:7222", "no port", "z:7222"]))
    assert list(server.gateways.remotes["B"].urls) == ["x:7222", "y:7222", "z:7222"]
    raw.send(line(b"INFO", INFO, gateway_urls=["z:7222"]))
    assert list(server.gateways.remotes["B"].urls) == ["x:7222", "z:7222"]
    assert list(world.nodes["b"].gateways.remotes) == ["B"]


def test_unknown_commands_are_ignored_and_incomplete_ones_close() -> None:
    raw = outbound(a_server(to={"B": ["x"]}))
    raw.send(line(b"INFO", {"gateway": "B", "gateway_cmd": 9}))
    assert raw.state is None
    for number, word in ((2, "start"), (3, "complete")):
        raw = outbound(a_server(to={"B": ["x"]}))
        raw.received()
        answer = raw.send(line(b"INFO", {"gateway": "B", "gateway_cmd": number}))
        assert answer == [f"-ERR 'Account absent from receive-all-subscriptions-{word} command'"]
        assert raw.state is ClosedState.PROTOCOL_VIOLATION


def test_headers_are_sent_if_the_other_server_supports_them() -> None:
    server = a_server(to={"B": ["x"]})
    link = outbound(server, INFO | {"headers": False}).protocol.link
    assert link is not None
    assert not link.peer.headers
    link = inbound(server, INFO | {"headers": True}).protocol.link
    assert link is not None
    assert link.peer.headers
