"""Reload of the ``leafnodes`` block."""

from __future__ import annotations

import base64
from dataclasses import replace
from typing import Any

import pytest

from pubsub.cluster.leafnodes.reload import reconsider
from pubsub.connection.handshake_settings import PeerCertificate, TlsDetails
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import ClosedState
from pubsub.interfaces import Identity, Permissions
from pubsub.values.accounts import UserOptions
from tests.cluster.leafnodes.world import Client, Server, Wire, World, a_hub, connect, infos


def text(*remotes: str) -> str:
    """Return a configuration with these remotes."""
    return f"leafnodes {{ remotes [ {', '.join(f'{{ {each} }}' for each in remotes)} ] }}"


A, B = 'url: "127.0.0.1:7001"', 'url: "127.0.0.1:7002"'


@pytest.fixture
def hubs(world: World) -> tuple[Server, Server]:
    """Create two hubs."""
    return (
        world.server("a", "leafnodes { port: 7001 }"),
        world.server("b", "leafnodes { port: 7002 }"),
    )


def links(*servers: Server) -> list[int]:
    return [len(server.table.linked) for server in servers]


def test_remotes_are_added_and_removed(world: World, hubs: tuple[Server, Server]) -> None:
    server = world.server("s", "leafnodes { }").start()
    server.reload(text(A))
    assert links(*hubs) == [1, 0]
    first = server.leaf
    server.reload(text(B, A))
    assert links(*hubs) == [1, 1]
    assert first.closed_state is None
    server.reload(text(B))
    assert links(*hubs) == [0, 1]
    assert first.closed_state == ClosedState.CLIENT_CLOSED
    server.reload("leafnodes { }")
    assert links(*hubs) == [0, 0]
    world.pass_time(10)
    assert links(*hubs) == [0, 0]
    assert len(world.attempts) == 2


def test_remote_may_be_disabled_and_enabled(world: World, hubs: tuple[Server, Server]) -> None:
    server = world.server("s", text(A)).start()
    for _ in range(3):
        server.reload(text(f"{A}, disabled: true"))
        world.pass_time(5)
        assert links(hubs[0], server) == [0, 0]
        server.reload(text(A))
        assert links(hubs[0], server) == [1, 1]
    world.pass_time(30)
    assert len(world.attempts) == 4


def test_initially_disabled_remote_may_be_enabled(
    world: World, hubs: tuple[Server, Server]
) -> None:
    server = world.server("s", text(f"{A}, disabled: true")).start()
    server.reload(text(A))
    assert links(hubs[0]) == [1]


def test_remote_may_be_disabled_while_it_connects(world: World) -> None:
    server = world.server("s", text(A)).start()
    world.pass_time(3)
    count = len(world.attempts)
    server.reload(text(f"{A}, disabled: true"))
    world.pass_time(5)
    assert len(world.attempts) == count
    server.reload(text(A))
    world.pass_time(3)
    assert count + 3 <= len(world.attempts) <= count + 8


def crossing(sender: Client, receiver: Client) -> str:
    """Return which of the subjects a, b and c reach a client."""
    receiver.messages.clear()
    for subject in "abc":
        sender.publish(subject, b"")
    return "".join(subject.decode() for subject, _ in receiver.received)


def listening(client: Client) -> Client:
    """Subscribe to a, b and c."""
    for subject in "abc":
        client.subscribe(subject)
    return client


@pytest.mark.parametrize("option", ["deny_exports", "deny_imports"])
def test_only_a_shorter_deny_list_of_a_remote_reconnects_it(
    world: World, hubs: tuple[Server, Server], option: str
) -> None:
    server = world.server("s", text(A)).start()
    sender, receiver = (server, hubs[0]) if option == "deny_exports" else (hubs[0], server)
    source, client, old = sender.client(), listening(receiver.client()), server.leaf
    server.reload(text(f"{A}, {option}: [a, b]"))
    assert (server.leaf, crossing(source, client)) == (old, "c")
    server.reload(text(f"{A}, {option}: a"))
    assert old.closed_state == ClosedState.CLIENT_CLOSED
    world.pass_time(1.1)
    assert crossing(source, client) == "bc"


@pytest.mark.parametrize("remote", ["", "hub: true"])
@pytest.mark.parametrize("owner", ["user", "account"])
def test_changed_permissions_apply_without_closing_the_link(
    world: World, owner: str, remote: str
) -> None:
    hub = world.server("hub", "leafnodes { port: 7001 }, accounts { A { mappings { m: c } } }")
    account = hub.clients.accounts.find("A")

    def permit(permissions: Permissions | None) -> None:
        own = permissions if owner == "user" else None
        hub.context.authenticator = Answering(account="A", permissions=own)
        if owner == "account":
            hub.clients.accounts.replace_all([replace(account, default_permissions=permissions)])
        elif hub.table.linked:
            reconsider(hub.leaf)
        world.settle()

    permit(Permissions(publish_allow=("a",), subscribe_allow=("b",)))
    spoke = world.server("s", text(f"{A}, {remote}")).start()
    link, clients = hub.leaf, [hub.client("A"), spoke.client()]
    at_hub, at_spoke = map(listening, clients)
    for permissions, up, down in [
        (Permissions(publish_allow=("a", "b"), subscribe_allow=("b", "c")), "ab", "bc"),
        (Permissions(publish_deny=("a",), subscribe_allow=("c",)), "bc", "c"),
        (None, "abc", "abc"),
        (Permissions(publish_allow=("c",), subscribe_deny=("c",)), "c", "ab"),
    ]:
        permit(permissions)
        assert (crossing(at_spoke, at_hub), crossing(at_hub, at_spoke)) == (up, down)
        if up.endswith("bc"):
            assert (b"m", b"") in spoke.remote_interest()
    assert hub.leaf is link


@pytest.mark.parametrize("changed", ["hub", "spoke"])
def test_links_are_replaced_when_jetstream_is_turned_on(world: World, changed: str) -> None:
    """The new link denies requests that both servers would answer."""
    hub, spoke = world.pair()
    old = spoke.leaf
    server = hub if changed == "hub" else spoke
    block = "port: 7422" if changed == "hub" else f"remotes [ {{ {A.replace('7001', '7422')} }} ]"
    server.reload(f"leafnodes {{ {block} }}\njetstream {{ domain: other }}")
    assert old.closed_state is not None
    world.pass_time(1.1)
    assert links(hub, spoke) == [1, 1]
    assert spoke.leaf is not old


@pytest.mark.parametrize(
    "more",
    [
        "dial_timeout: 3s",
        "no_randomize: true",
        "jetstream_cluster_migrate { leader_migrate_delay: 5s }",
    ],
)
def test_options_for_the_next_attempt_keep_the_connection(
    world: World, hubs: tuple[Server, Server], more: str
) -> None:
    server = world.server("s", text(A)).start()
    old = server.leaf
    server.reload(text(f"{A}, {more}"))
    server.reload(text(f"{A}, {more}"))
    assert server.leaf is old
    assert server.remotes[0].options == server.options.leafnodes.remotes[0]


def accepted(server: Server, **fields: Any) -> Wire:
    wire = Wire(server)
    wire.received()
    wire.send(connect(**fields))
    return wire


USERS = "authorization {{ users [ {{ user: a, password: {} }}, {{ user: b, password: b }} ] }}"


def test_changed_users_of_the_listener_are_disconnected(world: World) -> None:
    server = a_hub(world, USERS.format("a"))
    a = accepted(server, user="a", name="a", **{"pass": "a"})
    b = accepted(server, user="b", name="b", **{"pass": "b"})
    server.reload(f"leafnodes {{ port: 7422\n{USERS.format('other')} }}")
    assert (a.closed, b.closed) == (True, False)
    assert not accepted(server, user="a", **{"pass": "other"}).closed
    server.reload("leafnodes { port: 7422 }")
    assert b.closed


def test_leaf_node_stays_when_its_user_moves_to_the_listener(world: World) -> None:
    server = a_hub(world, USERS.format("a"))
    accepted(server, user="a", name="a", **{"pass": "a"})
    leaf = server.leaf
    # as if it had logged in as one of the users for clients
    leaf.listed = UserOptions("a", "a")
    reconsider(leaf)
    world.settle()
    assert leaf.closed_state is None


@pytest.mark.parametrize("kind", ["user: {0}, password: {0}", "nkey: {1}"])
def test_changed_single_user_is_disconnected(world: World, kind: str) -> None:
    key = KeyPair.generate("U").public_key
    server = a_hub(world, f"authorization {{ {kind.format('a', key)} }}")
    wire = accepted(server)
    assert wire.closed
    server.reload("leafnodes { port: 7422 }")
    wire = accepted(server)
    assert not wire.closed
    server.reload(f"leafnodes {{ port: 7422, authorization {{ {kind.format('b', key)} }} }}")
    assert wire.closed


def test_proxy_that_is_no_longer_trusted_disconnects_its_leaf_nodes(world: World) -> None:
    pair = KeyPair.generate("N")
    users = "authorization { user: u, password: p }"
    trusted = f"proxies {{ trusted [ {{ key: {pair.public_key} }} ] }}"
    server = a_hub(world, users, trusted)
    wires = []
    for signed in (True, False):
        wire = Wire(server)
        (info,) = infos(wire.received())
        signature = base64.urlsafe_b64encode(pair.sign(info["nonce"].encode())).rstrip(b"=")
        proxy = {"proxy_sig": signature.decode()} if signed else {}
        wire.send(connect(name=str(signed), user="u", **{"pass": "p"}, **proxy))
        wires.append(wire)
    server.reload(f"leafnodes {{ port: 7422\n{users} }}")
    assert [wire.closed for wire in wires] == [True, False]


def test_leaf_node_whose_certificate_is_no_longer_pinned_is_disconnected(world: World) -> None:
    server = a_hub(world)
    pinned, other = accepted(server, name="p"), accepted(server, name="o")
    first = next(iter(server.table.linked.values()))
    first.tls = TlsDetails("1.3", "", (PeerCertificate(b"", "", "a" * 64, ""),))
    second = list(server.table.linked.values())[1]
    second.tls = TlsDetails("1.3", "", (PeerCertificate(b"", "", "b" * 64, ""),))
    tls = f'tls {{ cert_file: c, key_file: k, pinned_certs: ["{"a" * 64}"] }}'
    server.reload(f"leafnodes {{ port: 7422\n{tls} }}")
    assert (pinned.closed, other.closed) == (False, True)


class Answering:
    """Accepts every leaf node with the same identity."""

    required = True

    def __init__(self, **identity: Any) -> None:
        self.identity = Identity(**identity)

    def authenticate(self, attempt: object) -> Identity:
        return self.identity


@pytest.mark.parametrize(
    ("rights", "stays"),
    [
        ({}, True),
        ({"permissions": Permissions(publish_allow=("a",))}, True),
        ({"limits": {"max_payload": 5}}, False),
        ({"account": "B"}, False),
    ],
)
def test_leaf_node_with_unchanged_account_and_limits_stays(
    world: World, rights: dict[str, Any], stays: bool
) -> None:
    """An authentication service may return another key and expiry each time."""
    server = a_hub(world)
    context = server.context
    context.authenticator = Answering(nkey="UA", expires=context.client.wall() + 5)
    accepted(server)
    leaf = server.leaf
    context.authenticator = Answering(nkey="UB", expires=context.client.wall() + 60, **rights)
    reconsider(leaf)
    assert (leaf.closed_state is None) is stays
    if stays:
        assert leaf.identity.nkey == "UB"
        world.clock.advance(50)
        assert leaf.closed_state is None
        world.clock.advance(20)
        assert leaf.closed_state is ClosedState.AUTHENTICATION_EXPIRED
