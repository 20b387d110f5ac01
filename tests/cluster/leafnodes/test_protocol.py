"""Leaf node connections between two servers in memory, with both routers."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.interfaces import IHandshakeListener, IPushProducer
from zope.interface.verify import verifyObject

from pubsub.cluster.interest_lines import parse_interest
from pubsub.cluster.leafnodes import accepting
from pubsub.config.options import TlsOptions
from pubsub.connection.handshake_settings import PeerCertificate, TlsDetails
from pubsub.errors import ClosedState
from pubsub.interfaces import IAccountMember, ILinkHandler, InternalMessage
from pubsub.system.message_traces import MessageTracer
from pubsub.wire.headers import get_header
from tests.cluster.leafnodes.soliciting import info, second
from tests.cluster.leafnodes.world import Hub, Wire, World, a_hub, connect


def test_protocol_provides_its_interfaces(world: World) -> None:
    hub, _ = world.pair()
    for interface in (IAccountMember, ILinkHandler, IPushProducer, IHandshakeListener):
        assert verifyObject(interface, hub.leaf)


def test_messages_cross_in_both_directions_with_headers(world: World) -> None:
    hub, spoke = world.pair()
    here, there = hub.client(), spoke.client()
    here.subscribe("a.>")
    there.subscribe("b.*")
    there.publish("a.x", b"one", headers=b"NATS/1.0\r\nk: v\r\n\r\n")
    here.publish("b.x", b"two")
    assert here.received == [(b"a.x", b"one")]
    assert here.messages[0].headers == b"NATS/1.0\r\nk: v\r\n\r\n"
    assert there.received == [(b"b.x", b"two")]


def test_request_is_answered_over_the_link(world: World) -> None:
    hub, spoke = world.pair()
    hub.client().answer("svc.hub", b"from the hub")
    spoke.client().answer("svc.spoke", b"from the spoke")
    assert spoke.client().request("svc.hub", b"?") == [b"from the hub"]
    assert hub.client().request("svc.spoke", b"?") == [b"from the spoke"]


def test_queue_group_prefers_local_members(world: World) -> None:
    hub, spoke = world.pair()
    here, there = hub.client(), spoke.client()
    here.subscribe("work", "q")
    sid = there.subscribe("work", "q")
    for _ in range(20):
        there.publish("work", b"")
    assert (len(here.messages), len(there.messages)) == (0, 20)
    there.unsubscribe(sid)
    there.publish("work", b"")
    assert (len(here.messages), len(there.messages)) == (1, 20)


def test_earlier_subscriptions_receive_messages_over_a_new_link(world: World) -> None:
    hub = world.server("hub", "leafnodes { port: 7422 }")
    spoke = world.server("spoke", 'leafnodes { remotes [ { url: "127.0.0.1" } ] }')
    here, there = hub.client(), spoke.client()
    here.subscribe("early")
    there.subscribe("early", "q")
    spoke.start()
    assert hub.remote_interest() == [(b"early", b"q")]
    assert spoke.remote_interest() == [(b"early", b"")]


def test_hub_forwards_messages_between_leaf_nodes(world: World) -> None:
    hub, one = world.pair()
    two = world.server("two", 'leafnodes { remotes [ { url: "127.0.0.1" } ] }').start()
    listener = two.client()
    listener.subscribe("x")
    one.client().publish("x", b"hello")
    assert listener.received == [(b"x", b"hello")]
    assert len(hub.table.linked) == 2


def test_isolated_leaf_nodes_get_no_interest_of_each_other(world: World) -> None:
    _, one = world.pair(hub="isolate: true")
    two = world.server("two", 'leafnodes { remotes [ { url: "127.0.0.1" } ] }').start()
    two.client().subscribe("x")
    assert one.remote_interest() == []


def test_leaf_node_may_request_isolation(world: World) -> None:
    hub, one = world.pair(remote="request_isolation: true")
    two = world.server("two", 'leafnodes { remotes [ { url: "127.0.0.1" } ] }').start()
    two.client().subscribe("x")
    one.client().subscribe("y")
    assert one.remote_interest() == []
    assert two.remote_interest() == [(b"y", b"")]
    assert hub.remote_interest() == [(b"x", b""), (b"y", b"")]


def test_each_remote_connects_one_account(world: World) -> None:
    hub = world.server(
        "hub",
        """
        accounts {
            A { users [ { user: a, password: a } ] }
            B { users [ { user: b, password: b } ] }
        }
        leafnodes { port: 7422 }
        """,
    )
    spoke = world.server(
        "spoke",
        """
        accounts { X { }, Y { } }
        leafnodes { remotes [
            { url: "nats://a:a@127.0.0.1:7422", account: X }
            { url: "nats://b:b@127.0.0.1:7422", account: Y }
        ] }
        """,
    ).start()
    in_a, in_b = hub.client("A"), hub.client("B")
    in_a.subscribe("s")
    in_b.subscribe("s")
    spoke.client("X").publish("s", b"from x")
    spoke.client("Y").publish("s", b"from y")
    assert in_a.received == [(b"s", b"from x")]
    assert in_b.received == [(b"s", b"from y")]


def test_fifty_reconnects_leave_no_subscription(world: World) -> None:
    hub, spoke = world.pair()
    here, there = hub.client(), spoke.client()
    here.subscribe("a.>")
    here.subscribe("a.*", "q")
    there.subscribe("b")
    before = [server.router.stats()["num_subscriptions"] for server in (hub, spoke)]
    for turn in range(50):
        world.cut([7422])
        assert hub.remote_interest() == [] == spoke.remote_interest()
        world.pass_time(0.3 * (turn % 4))
        world.mend()
        world.pass_time(1.0)
        assert len(hub.table.linked) == len(spoke.table.linked) == 1
        there.publish("a.x", b"%d" % turn)
        here.publish("b", b"%d" % turn)
    after = [server.router.stats()["num_subscriptions"] for server in (hub, spoke)]
    assert after == before
    assert len(there.received) == 50
    assert hub.table.alive == spoke.table.alive == 1


PERMISSIONS = """
accounts { A { users [ { user: u, password: p, permissions {
    publish { allow: ["in.>", "both"], deny: "in.not" }
    subscribe { allow: ["out.>", "both"], deny: "out.not" }
} } ] } }
"""


def test_messages_and_interest_cross(world: World, pieces: int) -> None:
    server = a_hub(world)
    client = server.client()
    client.subscribe("in.>")
    wire = Wire(server, pieces)
    wire.send(connect())
    assert wire.send(b"LMSG in.x 2\r\nhi\r\nLS+ out.*\r\nLS+ q.q g 3\r\n") == b""
    assert client.received == [(b"in.x", b"hi")]
    client.publish("out.1", b"there")
    assert wire.received() == b"LMSG out.1 5\r\nthere\r\n"
    client.publish("q.q", b"", reply="r")
    assert wire.received() == b"LMSG q.q + r g 0\r\n\r\n"
    wire.send(b"LS- out.*\r\nLS- q.q g\r\n")
    assert server.remote_interest() == []


@pytest.mark.parametrize(
    "line", [b"LS+ a b\r\n", b"LS+ a b 1 x\r\n", b"PUB a 0\r\n", b"RS+ $G a\r\n"]
)
def test_lines_that_leaf_nodes_do_not_send_close(world: World, line: bytes) -> None:
    wire = Wire(a_hub(world))
    wire.send(connect())
    wire.send(line)
    assert wire.closed


def test_leaf_node_may_subscribe_only_where_its_user_may(world: World) -> None:
    wire = Wire(a_hub(world, more=PERMISSIONS))
    wire.received()
    wire.send(connect(user="u", **{"pass": "p"}))
    assert wire.send(b"LS+ >\r\n") == b""
    assert wire.send(b"LS+ secret\r\n") == (
        b"-ERR 'Permissions Violation for Subscription to \"secret\"'\r\n"
    )
    assert world.servers[0].remote_interest() == [(b">", b"")]


def test_interest_that_jetstream_filters_is_no_violation(world: World) -> None:
    wire = Wire(server := a_hub(world))
    wire.send(connect())
    assert wire.send(b"LS+ $JS.API.INFO\r\nPING\r\n") == b"PONG\r\n"
    assert (server.remote_interest(), server.table.forbidden) == ([], 0)


@pytest.mark.parametrize("program", ["python", "go1.25"])
def test_a_hub_gets_no_copies_of_mqtt_for_which_it_would_close(world: World, program: str) -> None:
    hub, lists = Hub(world, 7422), {"allow": ["a.*"], "deny": ["a.not"]}
    spoke = world.server("spoke", 'leafnodes { remotes [{url: "127.0.0.1:7422"}] }').start()
    hub.send(info(go=program) + second(go=program, **{"import": lists, "export": lists}))
    hub.send(b"LS+ $MQTT.>\r\n")
    for subject in ("$MQTT.msgs.a.not", "$MQTT.msgs.b", "$MQTT.msgs.a.1"):
        spoke.client().subscribe(subject)
        spoke.client().publish(subject, b"")
    allowed = b"LS+ $MQTT.msgs.a.1\r\nLMSG $MQTT.msgs.a.1 0\r\n\r\n"
    assert hub.received() == (allowed if program == "python" else b"")


def test_loop_subject_sent_back_by_a_leaf_node_closes_the_link(world: World) -> None:
    server = a_hub(world)
    wire = Wire(server)
    wire.send(connect())
    loop = server.context.propagation.loop_subject("$G")
    assert wire.send(b"LS+ %b\r\n" % loop) == (
        b'-ERR \'Loop detected for leafnode account="$G".'
        b" Delaying attempt to reconnect for 30s'\r\n"
    )
    assert wire.closed


PINNED = PeerCertificate(b"", "", "a" * 64, "")
OTHER = PeerCertificate(b"", "", "b" * 64, "")
PINS = f'tls {{ cert_file: c, key_file: k, pinned_certs: ["{"a" * 64}"] }}'


def test_plain_text_ends_where_tls_is_required(world: World) -> None:
    """At either end."""
    for text in ("tls { cert_file: c, key_file: k }", ""):
        hub, spoke = world.pair()
        links = hub.leaf, spoke.leaf
        if text:
            hub.reload(f"leafnodes {{ port: 7422, {text} }}")
        else:
            remote = 'url: "127.0.0.1:7422", tls { insecure: true }'
            spoke.reload(f"leafnodes {{ remotes [ {{ {remote} }} ] }}")
        near = links[0] if text else links[1]
        assert near.closed_state is ClosedState.TLS_HANDSHAKE_ERROR


@pytest.mark.parametrize(("shown", "stays"), [(PINNED, True), (OTHER, False), (None, False)])
def test_pinned_certificates_count_for_hubs_too(world: World, shown: Any, stays: bool) -> None:
    """As in nats-server, the certificates are those of the listener's block."""
    world.server("hub", "leafnodes { port: 7422 }")
    text = f'leafnodes {{ port: 7500, {PINS}, remotes [ {{ url: "127.0.0.1:7422" }} ] }}'
    leaf = world.server("middle", text).start().leaf
    leaf.tls = TlsDetails("1.3", "", (shown,) if shown is not None else ())
    assert leaf.check_tls() is stays
    assert leaf.closed_state is (None if stays else ClosedState.TLS_HANDSHAKE_ERROR)


def test_tls_refusal_depends_on_the_tls_block_of_the_link(world: World) -> None:
    """For a leaf node, that of the listener; for a hub, that of the remote; otherwise the
    defaults."""
    request_info: list[Any] = []

    def refuse(details: TlsDetails, options: TlsOptions | None) -> str:
        request_info.append(options)
        return "refused"

    hub, spoke = world.pair()
    options = hub.context.client.options
    with_tls = replace(options.leafnodes, tls=TlsOptions(cert_file="c", key_file="k"))
    hub.context.client.options = replace(options, leafnodes=with_tls)
    for server in (hub, spoke):
        leaf, server.context.chain_refusal = server.leaf, refuse
        leaf.tls = TlsDetails("1.3")
        assert not leaf.check_tls()
        assert leaf.closed_state is ClosedState.TLS_HANDSHAKE_ERROR
    assert request_info == [None, TlsOptions()]


ACCOUNTS = """
accounts {
    A { imports [ { service: { account: B, subject: svc }, share: %s } ] }
    B { exports [ { service: svc } ] }
}
"""
USERS = "authorization { users [ { user: u, password: p, account: A } ] }"


def request_info(world: World, share: str) -> dict[str, Any]:
    """Return the description that a service receives for a request from a leaf node, which claims
    another identity."""
    server = a_hub(world, USERS, ACCOUNTS % share)
    service = server.client("B")
    service.subscribe("svc")
    wire = Wire(server)
    wire.received()
    wire.send(connect(user="u", **{"pass": "p"}))
    server.leaf.rtt = 0.002
    headers = b'NATS/1.0\r\nNats-Request-Info: {"acc":"ADMIN","user":"root"}\r\nk: v\r\n\r\n'
    wire.send(b"HMSG svc r %d %d\r\n%b\r\n" % (len(headers), len(headers), headers))
    (message,) = service.messages
    return described(message)


def described(message: InternalMessage) -> dict[str, Any]:
    assert message.headers.count(b"Nats-Request-Info") == 1
    assert get_header(message.headers, b"k") == b"v"
    info: dict[str, Any] = json.loads(get_header(message.headers, b"Nats-Request-Info") or b"")
    return info


def test_request_info_describes_the_link_and_not_its_clients(world: World) -> None:
    assert request_info(world, "false") == {"acc": "A", "rtt": 2000000}


def test_request_info_is_detailed_for_a_shared_import(world: World) -> None:
    info = request_info(world, "true")
    assert info.pop("start")
    assert info.pop("id")
    info.pop("host", None)
    assert info == {
        "acc": "A",
        "user": "u",
        "name": "x",
        "ver": "2.15.0",
        "rtt": 2000000,
        # the name of the leaf node; this server is "hub"
        "server": "x",
        "kind": "Leafnode",
    }


def test_request_info_of_a_hub_contains_only_its_name(world: World) -> None:
    """Only the connecting end sends CONNECT, with its name and version."""
    a_hub(world)
    remotes = 'leafnodes { remotes [ { url: "nats-leaf://127.0.0.1:7422", account: A } ] }'
    spoke = world.server("spoke", remotes + ACCOUNTS % "true").start()
    info = json.loads(spoke.leaf.request_info(True))
    assert info.pop("start")
    assert info.pop("id")
    info.pop("host", None)
    assert info == {"acc": "A", "server": "hub", "kind": "Leafnode"}


def test_detailed_request_info_lists_other_clusters(world: World) -> None:
    """Those that this server has gateways to."""
    server = a_hub(world, USERS, ACCOUNTS % "true")
    server.clients.alternates = lambda: ["WEST", "EAST"]
    wire = Wire(server)
    wire.received()
    wire.send(connect(user="u", **{"pass": "p"}))
    assert json.loads(server.leaf.request_info(True))["alts"] == ["WEST", "EAST"]
    assert "alts" not in json.loads(server.leaf.request_info(False))


@pytest.mark.parametrize("excess", [0, 1])
def test_interest_that_is_too_long_for_a_route_is_ignored(world: World, excess: int) -> None:
    hub, spoke = world.pair()
    queue = b"q" * (15 * 4096 - len(b"long") + excess)
    spoke.leaf.send_interest(b"LS+ long %b 1\r\n" % queue)
    spoke.client().subscribe("short")
    assert sorted(hub.remote_interest()) == [(b"long", queue), (b"short", b"")][excess:]


@pytest.mark.parametrize(
    ("payload", "headers"),
    [(b"x" * (2**20 + 1), b""), (b"", b"NATS/1.0\r\nNats-Trace-Dest: $NRG.x\r\n\r\n")],
    ids=["too large", "refused trace"],
)
def test_refused_message_leaves_the_link_open(world: World, payload: bytes, headers: bytes) -> None:
    pair = world.pair()
    for sender, receiver in pair, pair[::-1]:
        receiver.router.set_message_tracer(MessageTracer(None))
        reader, writer = receiver.client(), sender.client()
        reader.subscribe("a")
        writer.publish("a", payload, headers=headers)
        writer.publish("a", b"next")
        assert reader.received == [(b"a", b"next")]


def test_sender_drops_what_exceeds_the_limit_of_the_other_end(world: World) -> None:
    hub, spoke = world.pair(spoke="max_payload: 100")
    for sender, receiver, most in (hub, spoke, 100), (spoke, hub, 2**20), (spoke, hub, 50):
        if most == 50:
            hub.reload("leafnodes { port: 7422 }\nmax_payload: 50")
        reader, writer, before = receiver.client(), sender.client(), sender.leaf.oversized
        reader.subscribe("a")
        for size, added in (most + 1, 1), (most, 2**16), (most, 60_000):
            writer.publish("a", bytes(size), headers=b"NATS/1.0\r\nA: %b\r\n\r\n" % (b"a" * added))
        assert (reader.received, sender.leaf.oversized - before) == ([(b"a", bytes(most))], 2)


def test_leaf_node_that_tells_no_limit_gets_that_of_the_hub(world: World) -> None:
    hub = a_hub(world, more="max_payload: 20")
    wire = Wire(hub)
    wire.send(connect() + b"LS+ a\r\n")
    hub.client().publish("a", bytes(20), headers=b"NATS/1.0\r\n\r\n")
    hub.client().publish("a", bytes(20))
    assert wire.received() == b"LMSG a 20\r\n%b\r\n" % bytes(20)
    wire.send(b"LMSG a 21\r\n%b\r\n" % bytes(21))
    assert (hub.leaf.oversized, wire.closed) == (2, False)


@pytest.mark.parametrize(("silence", "seconds"), [(2.0, 2.0), (0.5, 6.5)])
def test_input_prolongs_the_tls_handshake_within_a_bound(
    world: World, monkeypatch: pytest.MonkeyPatch, silence: float, seconds: float
) -> None:
    monkeypatch.setattr(accepting, "input_silence", lambda transport: silence)
    monkeypatch.setattr(accepting.AcceptedLeaf, "tls_options", lambda self: TlsOptions())
    wire = Wire(world.server("hub", "leafnodes { port: 7422 }", serve_tls=lambda *_: None))
    wire.send(b"\x16\x03\x01\x02\x00\x01")
    world.pass_time(seconds - 0.1)
    assert not wire.closed
    world.pass_time(0.6)
    assert wire.closed


def test_other_white_space_is_part_of_a_subscription(world: World) -> None:
    hub, spoke = world.pair()
    (there := spoke.client()).subscribe("a\fb", "q\vr")
    hub.client().publish("a\fb", b"x")
    assert there.received == [(b"a\fb", b"x")]
    assert parse_interest(b"RS+", b"A a\fb q\vr 2", "", False)[2:] == (b"a\fb", b"q\vr", 2)
