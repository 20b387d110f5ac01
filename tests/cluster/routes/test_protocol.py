"""A route: its transport, limits and end."""

from __future__ import annotations

from dataclasses import replace

import pytest
from twisted.internet.interfaces import IHandshakeListener, IProtocolFactory, IPushProducer
from twisted.logger import LogEvent, formatEvent, globalLogPublisher
from zope.interface.verify import verifyObject

from pubsub.cluster.routes.protocol import RouteFactory, RouteProtocol
from pubsub.config.options import TlsOptions
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.errors import ClosedState
from pubsub.interfaces import ILinkHandler, Permissions
from tests.cluster.network import Network
from tests.cluster.raw import CONNECT, INFO, Raw, line, member, target


def test_protocol_provides_its_interfaces() -> None:
    route = member(Network().node("a")).protocol
    for interface in (ILinkHandler, IPushProducer, IHandshakeListener):
        assert verifyObject(interface, route)
    route.stall(1.0)
    assert route.request_info(True) == b""
    assert not route.operation_before_connect()


def test_invalid_input_closes_the_route() -> None:
    raw = member(Network().node("a"))
    assert raw.send(b"GARBAGE") == ["-ERR 'Unknown Protocol Operation'"]
    assert raw.state is ClosedState.PROTOCOL_VIOLATION
    assert raw.transport.disconnecting


def test_slow_route_has_a_bounded_queue() -> None:
    """Four times that of a client; above it, the route is closed. Publishers are not delayed."""
    node = Network().node("a")
    raw = member(node)
    raw.send(b"RS+ $G foo")
    node.router.settings = replace(node.router.settings, max_pending=1000)
    raw.protocol.pauseProducing()
    client = node.client()
    for _ in range(30):
        client.send("PUB foo 100", "x" * 100)
    assert raw.state is None
    for _ in range(30):
        client.send("PUB foo 100", "x" * 100)
    assert raw.state is ClosedState.SLOW_CONSUMER_PENDING_BYTES
    assert raw.transport.disconnected


def test_output_continues_when_the_transport_has_room() -> None:
    node = Network().node("a")
    raw = member(node)
    raw.send(b"RS+ $G foo")
    raw.protocol.pauseProducing()
    node.client().send("PUB foo 1", "x")
    assert raw.received() == []
    raw.protocol.resumeProducing()
    assert raw.received() == ["RMSG $G foo 1", "x"]


def test_peer_that_does_not_close_is_aborted() -> None:
    network = Network()
    node = network.node("a")
    raw = member(node)
    raw.protocol.close(ClosedState.SERVER_SHUTDOWN)
    assert not raw.transport.disconnected
    network.settle(3)
    assert raw.transport.disconnected


def test_tls_handshake_comes_first_and_has_a_time_limit() -> None:
    network = Network()
    tls = TlsOptions(verify=True, timeout=2.0)
    node = network.node("a", tls=tls)
    calls: list[object] = []
    node.context.serve_tls = lambda *arguments: calls.append("serve")
    node.context.join_tls = lambda transport, protocol, host: calls.append(host)
    node.context.tls_details = lambda transport: TlsDetails("1.3")
    accepted = Raw(node, RouteProtocol(node.members))
    dialled = Raw(node, RouteProtocol(node.members, target()))
    assert calls == ["serve", "x"]
    assert accepted.received() == dialled.received() == []
    accepted.protocol.handshakeCompleted()
    assert accepted.received()[0].startswith("INFO ")
    accepted.send(line(b"CONNECT", CONNECT), line(b"INFO", INFO))
    network.settle(2.5)
    assert dialled.state is ClosedState.TLS_HANDSHAKE_ERROR
    assert accepted.state is None


def test_only_pinned_certificates_are_accepted() -> None:
    network = Network()
    tls = TlsOptions(verify=True, pinned_certs=frozenset({"ab" * 32}))
    node = network.node("a", tls=tls)
    node.context.serve_tls = lambda *arguments: None
    raw = Raw(node, RouteProtocol(node.members))
    raw.protocol.handshakeCompleted()
    assert raw.state is ClosedState.TLS_HANDSHAKE_ERROR


def test_stopping_server_accepts_no_route() -> None:
    node = Network().node("a")
    node.members.close_all()
    raw = Raw(node, RouteProtocol(node.members))
    assert raw.state is ClosedState.SERVER_SHUTDOWN
    assert raw.received() == []


def test_protocol_lines_are_traced() -> None:
    node = Network().node("a")
    node.context.options = replace(node.context.options, trace=True)
    events: list[LogEvent] = []
    globalLogPublisher.addObserver(events.append)
    try:
        raw = member(node)
        raw.send(b"RS+ $G foo", b"RMSG $G foo 2", b"hi", b"PING")
    finally:
        globalLogPublisher.removeObserver(events.append)
    lines = [formatEvent(event) for event in events if event.get("trace")]
    for end in ("<<- [RS+ $G foo]", "<<- [RMSG $G foo 2]", '<<- MSG_PAYLOAD: ["hi"]'):
        assert any(line.endswith(f"192.168.1.1:54321 - rid:1 - {end}") for line in lines), lines


def test_the_factory_makes_routes_in_both_directions() -> None:
    members = Network().node("a").members
    assert verifyObject(IProtocolFactory, RouteFactory(members))
    assert not RouteFactory(members).buildProtocol(None).dialled
    dialled = RouteFactory(members, target()).buildProtocol(None)
    assert (dialled.dialled, dialled.explicit, dialled.url) == (True, True, target().url)


# the interest of the other server


def remote_interest(node: object) -> list[tuple[str, bytes, bytes]]:
    """Return the interest of the other server in the router."""
    found = node.router.subscriptions()  # type: ignore[attr-defined]
    return sorted((each.account, each.subject, each.queue) for each in found)


def test_interest_begins_and_ends() -> None:
    node = Network().node("a")
    raw = member(node)
    raw.send(b"RS+ $G foo", b"rs+ $G bar q 3", b"LS+ far B baz", b"RS+ $G foo", b"A+ $G", b"A- $G")
    assert remote_interest(node) == [("$G", b"bar", b"q"), ("$G", b"foo", b""), ("B", b"baz", b"")]
    raw.send(b"RS- $G foo", b"RS- $G bar q", b"LS- far B baz", b"RS- $G never")
    assert remote_interest(node) == []
    assert raw.state is None


def test_interest_ends_with_the_route() -> None:
    node = Network().node("a")
    raw = member(node)
    raw.send(b"RS+ $G foo", b"LS+ far $G foo")
    raw.send(b"-ERR 'bye'")
    assert remote_interest(node) == []


def test_old_servers_have_one_interest_for_all_origins() -> None:
    """One interest is stored, and removed by the first end of any of them."""
    node = Network().node("a")
    raw = member(node, lnocu=False, ln=False)
    raw.send(b"LS+ far $G foo", b"RS+ $G foo")
    assert remote_interest(node) == [("$G", b"foo", b"")]
    raw.send(b"LS- $G foo")
    assert remote_interest(node) == []


def test_bad_subjects_are_refused_but_do_not_close() -> None:
    node = Network().node("a")
    raw = member(node)
    assert raw.send(b"RS+ $G foo..bar") == ["-ERR 'Invalid Subscription'"]
    assert raw.state is None


def test_interest_that_may_not_be_exported_is_ignored() -> None:
    node = Network().node("a", permissions=Permissions(subscribe_allow=("open.*",)))
    raw = member(node)
    raw.send(b"RS+ $G open.a", b"RS+ $G secret")
    assert remote_interest(node) == [("$G", b"open.a", b"")]


@pytest.mark.parametrize("lnocu", [True, False])
def test_interest_that_may_no_longer_be_exported_is_dropped(lnocu: bool) -> None:
    """Also the interest of leaf nodes of the other server."""
    node = Network().node("a")
    raw = member(node, lnocu=lnocu, ln=lnocu)
    raw.send(b"LS+ far $G secret", b"LS+ far $G open.a", b"RS+ $G secret.plain")
    old = node.context.options.cluster
    changed = replace(old, permissions=Permissions(subscribe_allow=("open.*",)))
    node.context.options = replace(node.context.options, cluster=changed)
    node.members.reloaded(old)
    assert remote_interest(node) == [("$G", b"open.a", b"")]


def test_interest_in_an_account_that_gets_a_dedicated_route_is_dropped() -> None:
    """The earlier interest of the other server and its leaf nodes is dropped."""
    node = Network().node("a", pool_size=3)
    raw = member(node, route_pool_size=3)
    raw.send(b"LS+ far A foo", b"RS+ A bar")
    assert len(remote_interest(node)) == 2
    raw.send(line(b"INFO", INFO, route_account="A", route_acc_add_reqid="2"))
    assert "A" in node.members.dedicated
    assert remote_interest(node) == []
