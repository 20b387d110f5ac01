"""``docs/internals/peer-claims.rst``: fields that a peer sends about itself give it no rights.

Each row of the page's tables has a test here, and each field that the server reads has a row.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from pubsub.auth.proxies import TrustedProxies
from pubsub.auth.userpass import UserPassAuthenticator
from pubsub.cluster.routes.protocol import RouteProtocol
from pubsub.config.options import AuthorizationOptions, Options, TlsOptions
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import AuthenticationFailed, ClosedState
from pubsub.interfaces import ConnectionAttempt, Identity, Permissions
from pubsub.router.python.backend import PythonBackend
from pubsub.wire import connect as client_connect
from pubsub.wire.server_lines import (
    GatewayConnect,
    GatewayInfo,
    LeafConnect,
    LeafInfo,
    RouteConnect,
    RouteInfo,
    ServerLine,
)
from tests.client.conftest import Peer
from tests.client.conftest import Server as ClientServer
from tests.cluster import raw as routes
from tests.cluster.gateways import raw as gateways
from tests.cluster.leafnodes import soliciting as hubs
from tests.cluster.leafnodes.world import Hub, Wire, World, a_hub, connect
from tests.cluster.network import Network
from tests.cluster.raw import line
from tests.docs.howtos import DOCS

PAGE = DOCS / "internals" / "peer-claims.rst"
CLIENTS, PROXY = "Clients: CONNECT", "Clients: the PROXY header of a load balancer"
ROUTES, GATEWAYS = "Routes: CONNECT and INFO", "Gateways: CONNECT and INFO"
LEAFS = "Leaf nodes that connect here: CONNECT"
HUBS = "Hubs that this server connects to: INFO"

Test = Callable[..., None]
#: section and fields of the rows that are tested here
TESTED: list[tuple[str, frozenset[str]]] = []


def row(section: str, fields: str) -> Callable[[Test], Test]:
    """Register the row that a test covers."""
    TESTED.append((section, frozenset(fields.split())))
    return lambda test: test


def rows() -> list[tuple[str, frozenset[str]]]:
    """Section and fields of each row of the page."""
    found = []
    text = PAGE.read_text(encoding="utf-8")
    _, *parts = re.split(r"^(\S.*)\n-{5,}\n", text, flags=re.MULTILINE)
    for title, body in zip(parts[::2], parts[1::2], strict=True):
        for first in re.findall(r"^   \* - (.*?)^     - ", body, re.MULTILINE | re.DOTALL)[1:]:
            fields = re.findall(r"``(.+?)``", first) or first.split()
            found.append((title, frozenset(fields)))
    return found


def test_each_row_has_a_test_and_each_test_a_row() -> None:
    assert sorted(TESTED, key=str) == sorted(rows(), key=str)


def read_by(*lines: type[ServerLine]) -> set[str]:
    """The fields that these lines read."""
    keys = {(line, wire.key) for line in lines for _, wire in line.wire_fields()}
    return {key for line, key in keys if key not in line.UNREAD.split()}


def test_each_field_that_is_read_has_a_row() -> None:
    documented: dict[str, set[str]] = {}
    for section, fields in rows():
        documented.setdefault(section, set()).update(fields)
    assert set(client_connect._FIELDS) == documented[CLIENTS]
    assert read_by(RouteConnect, RouteInfo) <= documented[ROUTES]
    assert read_by(GatewayConnect, GatewayInfo) <= documented[GATEWAYS]
    assert read_by(LeafConnect) <= documented[LEAFS]
    assert read_by(LeafInfo) <= documented[HUBS]


# clients

DENIED = Permissions(publish_deny=("x",))
VIOLATION = b"-ERR 'Authorization Violation'\r\n"


def known(connect: bytes) -> Peer:
    """A client that may not publish ``x``, with these fields in CONNECT."""
    return ClientServer().start(Options()).connect_as(Identity("u", permissions=DENIED), connect)


def may_not(peer: Peer) -> bool:
    return b"Permissions Violation for Publish" in peer.send(b"PUB x 0\r\n\r\n")


@row(CLIENTS, "user pass auth_token nkey jwt sig")
def test_credentials_are_checked() -> None:
    options = Options(authorization=AuthorizationOptions(user="u", password="p"))
    server = ClientServer().start(options, UserPassAuthenticator("u", "p"))
    assert server.accept().send(b'CONNECT {"user":"u","pass":"q"}\r\n').endswith(VIOLATION)
    assert server.connect(b'{"user":"u","pass":"p"}').protocol.named


@row(CLIENTS, "proxy_sig")
def test_proxy_must_sign_the_nonce() -> None:
    key, other = KeyPair.generate("N"), KeyPair.generate("N")
    proxies = TrustedProxies([key.public_key])

    def by(signer: KeyPair) -> ConnectionAttempt:
        signature = client_signature(signer, b"nonce")
        return ConnectionAttempt({"proxy_sig": signature}, "1.2.3.4:5", nonce=b"nonce")

    assert proxies.checked(by(key)).trusted_proxy
    with pytest.raises(AuthenticationFailed):
        proxies.checked(by(other))


def client_signature(pair: KeyPair, nonce: bytes) -> str:
    import base64

    return base64.urlsafe_b64encode(pair.sign(nonce)).rstrip(b"=").decode()


@row(CLIENTS, "account new_account")
@pytest.mark.parametrize("fields", [b'{"account":"A"}', b'{"new_account":true}'])
def test_client_cannot_choose_its_account(fields: bytes) -> None:
    assert ClientServer().accept().send(b"CONNECT " + fields + b"\r\n").endswith(VIOLATION)


@row(CLIENTS, "name lang version")
def test_name_of_a_client_is_only_displayed() -> None:
    peer = known(b'{"name":"admin","lang":"go","version":"9","verbose":false}')
    assert may_not(peer)
    assert peer.protocol.describe().name == "admin"


@row(CLIENTS, "echo verbose pedantic headers no_responders protocol")
@pytest.mark.parametrize("value", [b"true", b"false"])
def test_format_fields_change_no_permission(value: bytes) -> None:
    names = (b"echo", b"verbose", b"pedantic", b"headers", b"no_responders")
    fields = b",".join(b'"%b":%b' % (name, value) for name in names)
    assert may_not(known(b'{"protocol":1,%b}' % fields))


@row(CLIENTS, "tls_required remote_account import export")
def test_fields_of_servers_are_ignored_in_clients() -> None:
    lists = b'"import":{"allow":[">"]},"export":{"allow":[">"]}'
    peer = known(b'{"verbose":false,"tls_required":false,"remote_account":"$SYS",%b}' % lists)
    assert may_not(peer)
    assert peer.protocol.identity.account == "$G"


@row(PROXY, "Source address")
def test_proxied_address_is_used_only_with_proxy_protocol() -> None:
    header = b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"
    behind = ClientServer().start(Options(proxy_protocol=True)).accept()
    behind.send(header)
    assert behind.protocol.host == "192.0.2.1"
    direct = ClientServer().start(Options()).accept()
    assert b"Unknown Protocol Operation" in direct.send(header)
    assert direct.protocol.host == "1.2.3.4"


# routes


@row(ROUTES, "user pass")
def test_route_must_send_user_and_password_first() -> None:
    node = Network().node("a", user="u", password="p")
    for fields in (line(b"CONNECT", routes.CONNECT, user="u"), line(b"INFO", routes.INFO), b"PING"):
        raw = routes.accepted(node)
        raw.send(fields)
        assert raw.state is ClosedState.AUTHENTICATION_VIOLATION


@row(ROUTES, "lang client_id")
def test_client_is_refused_on_the_route_port() -> None:
    node = Network().node("a")
    route = routes.accepted(node)
    route.send(line(b"CONNECT", routes.CONNECT, lang="go"))
    dialled = routes.Raw(node, RouteProtocol(node.members, routes.target()))
    dialled.send(line(b"INFO", routes.INFO, client_id=5))
    assert (route.state, dialled.state) == (ClosedState.WRONG_PORT,) * 2


@row(ROUTES, "cluster cluster_dynamic")
@pytest.mark.parametrize(("ours", "after"), [("C", "C"), ("", "D")])
def test_only_a_generated_cluster_name_changes(ours: str, after: str) -> None:
    node = Network().node("a", name=ours)
    raw = routes.accepted(node)
    raw.send(line(b"CONNECT", routes.CONNECT, cluster="D"))
    assert node.context.name.value == after
    assert raw.state is (ClosedState.CLUSTER_NAME_CONFLICT if ours else None)


@row(ROUTES, "name server_id server_name")
def test_member_cannot_have_the_id_of_this_server() -> None:
    assert routes.member(Network().node("a"), server_id="NA").state is ClosedState.DUPLICATE_ROUTE
    named = routes.member(Network().node("a"), server_name="a")
    assert named.state is ClosedState.DUPLICATE_SERVER_NAME


@row(ROUTES, "route_pool_size route_pool_idx route_account route_acc_add_reqid")
@pytest.mark.parametrize(
    "fields", [{"route_pool_size": 10**9}, {"route_pool_size": 3, "route_account": "A"}]
)
def test_number_of_routes_of_a_member_is_limited(fields: dict[str, Any]) -> None:
    raw = routes.member(Network().node("a", pool_size=3), **fields)
    assert raw.state is ClosedState.PROTOCOL_VIOLATION


@row(ROUTES, "host port ip auth_required gossip_mode nonce")
def test_advertised_route_urls_cannot_turn_off_tls() -> None:
    node = Network().node("a", user="u", password="p")
    met: list[Any] = []
    connecting = node.context.connect
    node.context.connect = lambda host, port, factory: (
        met.append(factory.buildProtocol(None)),
        connecting(host, port, factory),
    )[-1]
    raw = routes.accepted(node)
    raw.send(
        line(b"CONNECT", routes.CONNECT, user="u", **{"pass": "p"}), line(b"INFO", routes.INFO)
    )
    third = {"server_id": "NZ", "ip": "nats-route://z:6222/", "auth_required": True}
    raw.send(line(b"INFO", routes.INFO, **third, tls_required=False))
    (route,) = met
    assert (route.url.host, route.url.user, route.url.password) == ("z", "u", "p")
    tls = TlsOptions(cert_file="c")
    old = node.context.options
    node.context.options = replace(old, cluster=replace(old.cluster, tls=tls))
    assert route.tls_options() is tls


@row(ROUTES, "connect_urls ws_connect_urls leafnode_urls gateway_url ldm")
@pytest.mark.parametrize("hidden", [False, True])
def test_client_urls_of_a_member_are_advertised_unless_turned_off(hidden: bool) -> None:
    node = Network().node("a", no_advertise=hidden)
    routes.member(node)
    assert bool(node.urls_pushed) is not hidden


@row(ROUTES, "import export")
def test_member_cannot_widen_route_permissions() -> None:
    node = Network().node("a", permissions=Permissions(subscribe_allow=("a",)))
    everything = {"allow": [">"]}
    raw = routes.member(node, **{"import": everything, "export": everything})
    raw.send(b"RS+ $G a", b"RS+ $G secret")
    assert [each.subject for each in node.router.subscriptions("$G")] == [b"a"]


@row(ROUTES, "gateway gateway_urls gateway_cmd")
def test_gateway_fields_are_ignored_without_a_gateway_block() -> None:
    raw = routes.member(Network().node("a"))
    raw.send(line(b"INFO", routes.INFO, gateway="B", gateway_urls=["b:1"], gateway_cmd=1))
    assert raw.state is None
    raw = routes.accepted(Network().node("a"))
    raw.send(line(b"CONNECT", routes.CONNECT, gateway="B"))
    assert raw.state is ClosedState.WRONG_GATEWAY


@row(ROUTES, "headers lnoc lnocu ln proto")
def test_member_decides_whether_it_gets_headers() -> None:
    fields = {"headers": False, "lnoc": False, "ln": False, "proto": 3}
    link = routes.member(Network().node("a"), **fields).protocol.link
    assert link is not None
    assert (link.peer.headers, link.peer.leaf_origins, link.peer.tracing) == (False, False, True)


@row(ROUTES, "compression")
@pytest.mark.parametrize("mode", ["s2_best", "off"])
def test_member_decides_whether_the_connection_is_compressed(mode: str) -> None:
    raw = routes.accepted(Network().node("a"))
    info = line(b"INFO", routes.INFO, compression=mode)
    raw.protocol.dataReceived(line(b"CONNECT", routes.CONNECT) + b"\r\n" + info + b"\r\n")
    raw.node.network.settle(0.05)
    # the beginning of a compressed stream
    assert (b"\xff\x06\x00\x00" in raw.transport.value()) is (mode == "s2_best")


@row(ROUTES, "jetstream domain")
@row(ROUTES, "version tls_required")
def test_other_fields_of_a_member_do_not_affect_its_link() -> None:
    more = {"version": "9", "tls_required": True, "domain": "D", "jetstream": True}
    peers = [
        routes.member(Network().node("a"), **fields).protocol.link.peer  # type: ignore[union-attr]
        for fields in ({}, more)
    ]
    assert peers[0] == peers[1]


# gateways


@row(GATEWAYS, "user pass")
def test_gateway_must_send_user_and_password_first() -> None:
    raw = gateways.accepted(gateways.a_server(user="u", password="p"))
    raw.send(line(b"CONNECT", gateways.CONNECT, user="u"))
    assert raw.state is ClosedState.AUTHENTICATION_VIOLATION


@row(GATEWAYS, "gateway")
def test_gateway_cannot_change_its_name() -> None:
    server = gateways.a_server(to={"B": ["x"]}, reject_unknown_cluster=True)
    two_names = gateways.inbound(server, gateways.INFO | {"gateway": "C"})
    wrong = gateways.outbound(server, gateways.INFO | {"gateway": "C"})
    unknown = gateways.accepted(server)
    unknown.send(line(b"CONNECT", gateways.CONNECT, gateway="C"))
    assert [raw.state for raw in (two_names, wrong, unknown)] == [
        ClosedState.PROTOCOL_VIOLATION,
        ClosedState.WRONG_GATEWAY,
        ClosedState.WRONG_GATEWAY,
    ]


@row(GATEWAYS, "name server_id server_name")
def test_gateway_cannot_have_the_name_of_a_member() -> None:
    raw = gateways.inbound(gateways.a_server(), gateways.INFO | {"server_name": "a"})
    assert raw.state is ClosedState.DUPLICATE_SERVER_NAME


@row(GATEWAYS, "gateway_urls")
def test_number_of_gateway_urls_is_limited() -> None:
    server = gateways.a_server()
    many = [f"x{number}:7222" for number in range(3000)]
    raw = gateways.inbound(server, gateways.INFO | {"gateway_urls": many})
    assert raw.state is None
    assert len(server.gateways.remotes["B"].urls) == 1024


@row(GATEWAYS, "gateway_cmd gateway_cmd_payload")
def test_gateway_commands_count_only_on_outbound_connections() -> None:
    server = gateways.a_server(to={"B": ["x"]})
    inbound, outbound = gateways.inbound(server), gateways.outbound(server)
    for raw in (inbound, outbound):
        raw.send(gateways.command(2))
    assert (
        list(inbound.protocol.interest.accounts),
        list(outbound.protocol.interest.accounts),
    ) == (  # type: ignore[attr-defined]
        [],
        ["$G"],
    )


@row(GATEWAYS, "headers gateway_nrp gateway_iom proto")
def test_gateway_decides_whether_it_gets_headers() -> None:
    raw = gateways.inbound(gateways.a_server(), gateways.INFO | {"headers": False})
    assert raw.protocol.link is not None
    assert raw.protocol.link.peer.headers is False


@row(GATEWAYS, "domain")
@row(GATEWAYS, "version tls_required")
def test_other_fields_of_a_gateway_have_no_effect_without_jetstream() -> None:
    peers = [
        gateways.inbound(gateways.a_server(), gateways.INFO | more).protocol.link.peer  # type: ignore[union-attr]
        for more in ({}, {"version": "9", "tls_required": True, "domain": "D"})
    ]
    assert peers[0] == peers[1]


# leaf nodes

USER = """accounts { A { users [ { user: l, password: p, permissions {
    publish: ["x", "$JS.API.INFO"], subscribe: ["x", "y"] } } ] } }"""


@pytest.fixture
def world() -> Iterator[World]:
    made = World(PythonBackend())
    yield made
    made.stop()


def leaf(world: World, **fields: Any) -> Wire:
    """A leaf node that may publish ``x``, with these fields in CONNECT."""
    server = world.servers[0] if world.servers else a_hub(world, more=USER)
    wire = Wire(server)
    wire.received()
    wire.send(connect(**{"user": "l", "pass": "p", **fields}))
    return wire


def passes(world: World, wire: Wire, subject: str) -> bool:
    """Whether a message of the leaf node on that subject arrives."""
    client = world.servers[0].client("A")
    client.subscribe(">")
    wire.send(f"LMSG {subject} 1\r\n!\r\n".encode())
    delivered = client.received == [(subject.encode(), b"!")]
    client.close()
    return delivered


@row(LEAFS, "user pass auth_token nkey jwt sig proxy_sig")
def test_leaf_node_must_be_a_user_and_has_its_permissions(world: World) -> None:
    assert leaf(world, **{"pass": "wrong"}).closed
    wire = leaf(world)
    assert passes(world, wire, "x")
    assert not passes(world, wire, "secret")


@row(LEAFS, "is_hub")
@pytest.mark.parametrize("hub", [True, False])
def test_leaf_node_that_claims_to_be_a_hub_keeps_its_permissions(world: World, hub: bool) -> None:
    for subject in ("secret", "_GR_.aaaaaa.bbbbbb.secret", "$GR.aaaa.secret", "$JS.ACK.a.b"):
        assert not passes(world, leaf(world, is_hub=hub), subject)
    assert passes(world, leaf(world, is_hub=hub), "_GR_.aaaaaa.bbbbbb.x")


@row(LEAFS, "deny_pub isolate")
def test_leaf_node_can_only_narrow_what_it_receives(world: World) -> None:
    wire = leaf(world, deny_pub=["y"], isolate=True)
    wire.send(b"LS+ >\r\n")
    for subject in ("x", "y", "secret"):
        world.servers[0].client("A").publish(subject, b"")
    assert wire.received() == b"LMSG x 0\r\n\r\n"


@row(LEAFS, "name cluster remote_account")
def test_leaf_node_names_do_not_close_links_of_others(world: World) -> None:
    more = USER.replace("} } ] } }", "} }, { user: m, password: p } ] } }\ncluster { name: HERE }")
    a_hub(world, more=more)
    same = {"name": "n", "cluster": "C", "remote_account": "R"}
    first, other = leaf(world, **same), leaf(world, user="m", **same)
    assert (first.closed, other.closed) == (False, False)
    assert not leaf(world, **same).closed
    assert first.closed
    assert leaf(world, cluster="HERE").closed


@row(LEAFS, "domain jetstream")
@pytest.mark.parametrize("fields", [{}, {"domain": "D", "jetstream": True}])
def test_leaf_node_needs_permission_for_jetstream(world: World, fields: dict[str, Any]) -> None:
    assert passes(world, leaf(world, **fields), "$JS.API.INFO")
    assert not passes(world, leaf(world, **fields), "$JS.API.STREAM.DELETE.S")


@row(LEAFS, "version")
def test_min_version_checks_only_the_claimed_version(world: World) -> None:
    a_hub(world, "min_version: 2.9.0", USER)
    old, young = leaf(world, version="2.8.0"), leaf(world, version="9.9.9")
    assert (old.closed, young.closed) == (True, False)
    assert not passes(world, young, "secret")


@row(LEAFS, "lang gateway")
@pytest.mark.parametrize("fields", [{"lang": "go"}, {"gateway": "G"}])
def test_clients_and_gateways_are_refused_on_the_leaf_node_port(
    world: World, fields: dict[str, Any]
) -> None:
    assert leaf(world, **fields).closed


@row(LEAFS, "headers protocol compress_mode server_id")
def test_format_fields_of_a_leaf_node_change_no_permission(world: World) -> None:
    wire = leaf(world, headers=False, protocol=9, compress_mode="off", server_id="NHUB")
    assert not passes(world, wire, "secret")


GENEROUS = {"max_payload": 2**40, "header_room": 2**40, "go": "python"}
LARGE = b"LMSG x 2000000\r\n" + bytes(2_000_000) + b"\r\n"


@row(LEAFS, "max_payload header_room go")
def test_leaf_node_limits_only_what_it_receives(world: World) -> None:
    wire = leaf(world, is_hub=True, **GENEROUS)
    client = world.servers[0].client("A")
    client.subscribe(">")
    wire.send(LARGE + b"LMSG secret 0\r\n\r\nLMSG x 0\r\n\r\n")
    assert client.received == [(b"x", b"")]


# hubs


def linked(world: World, remote: str = "", **fields: Any) -> tuple[Hub, bytes]:
    """Connect to a hub with these fields in its first INFO; return the hub and the CONNECT that it
    received."""
    hub = Hub(world, 7422)
    hubs.spoke(world, remote).start()
    return hub, hub.send(hubs.info(**fields))


@row(HUBS, "leafnode_urls ws_connect_urls")
@pytest.mark.parametrize("ignored", [False, True])
def test_advertised_hub_urls_may_be_ignored(world: World, ignored: bool) -> None:
    """``test_soliciting.py`` tests that they cannot turn off TLS."""
    linked(world, f"ignore_discovered_servers: {str(ignored).lower()}", leafnode_urls=["other:1"])
    hosts = {url.host for url in world.servers[0].remotes[0].urls}
    assert ("other" in hosts) is not ignored


@row(HUBS, "import export")
def test_hub_cannot_widen_permissions_of_the_remote(world: World) -> None:
    hub, _ = linked(world, "deny_imports: in, deny_exports: out")
    everything = {"allow": [">"]}
    hub.send(hubs.second(**{"import": everything, "export": everything}) + b"LS+ >\r\n")
    client = world.servers[0].client()
    client.subscribe("in")
    client.publish("out", b"")
    client.publish("fine", b"")
    assert b"LMSG fine 0\r\n" in (got := hub.received())
    assert b"LMSG out" not in got
    hub.send(b"LMSG in 0\r\n\r\n")
    assert client.received == []


@row(HUBS, "tls_required")
@pytest.mark.parametrize(("url", "begins"), [("tls://127.0.0.1", True), ("127.0.0.1", False)])
def test_hub_cannot_turn_off_tls(world: World, url: str, begins: bool) -> None:
    hub = Hub(world, 7422)
    server = hubs.spoke(world, url=url)
    begun: list[Any] = []
    server.context.join_tls = lambda *arguments: begun.append(arguments)
    server.start()
    fields = hub.send(hubs.info(tls_required=False))
    assert (bool(begun), fields.startswith(b"CONNECT")) == (begins, not begins)


@row(HUBS, "nonce")
def test_nonce_of_a_hub_is_signed_only_for_that_hub(world: World) -> None:
    pair = KeyPair.generate("U")
    _, fields = linked(world, f"nkey: {pair.seed}", nonce="once")
    assert hubs.connect_of(fields)["sig"] == client_signature(pair, b"once")


@row(HUBS, "server_id server_name cluster domain jetstream remote_account")
def test_names_of_a_hub_are_only_displayed(world: World) -> None:
    hub, _ = linked(world, server_name="there", cluster="C", domain="D")
    hub.send(hubs.second())
    assert world.servers[0].leaf.remote_server == "there"
    assert world.servers[0].leaf.account == "$G"


@row(HUBS, "client_id info_on_connect connect_info")
def test_hub_that_does_not_finish_the_handshake_is_closed(world: World) -> None:
    hub, _ = linked(world)
    world.pass_time(2.1)
    assert hub.wires[0].closed


@row(HUBS, "max_payload header_room go")
def test_hub_limits_only_what_it_receives(world: World) -> None:
    hub, _ = linked(world, "deny_imports: secret", **GENEROUS)
    hub.send(hubs.second(**GENEROUS))
    client = world.servers[0].client()
    client.subscribe(">")
    hub.send(LARGE + b"LMSG secret 0\r\n\r\nLMSG x 0\r\n\r\n")
    assert client.received == [(b"x", b"")]


@row(HUBS, "headers compression version proto")
def test_hub_decides_whether_it_gets_headers(world: World) -> None:
    hub, _ = linked(world, headers=False)
    hub.send(hubs.second(headers=False) + b"LS+ a\r\n")
    world.servers[0].client().publish("a", b"!", headers=b"NATS/1.0\r\nA: b\r\n\r\n")
    assert hub.received().endswith(b"LMSG a 1\r\n!\r\n")
