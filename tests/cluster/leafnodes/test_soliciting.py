"""Handshakes of outgoing leaf node connections, as exact bytes."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import pytest

from pubsub._release import NATS_VERSION
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.credentials.nkeys import KeyPair
from pubsub.credentials.signatures import is_signed_by
from pubsub.errors import ClosedState
from tests.cluster.leafnodes.soliciting import connect_of, info, second, spoke
from tests.cluster.leafnodes.world import Hub, World


def test_connect_introduces_the_leaf_node(world: World) -> None:
    hub = Hub(world, 7422)
    spoke(world, "deny_imports: [a.b, c]\nrequest_isolation: true").start()
    assert hub.received() == b""
    assert connect_of(hub.send(info())) == {
        "max_payload": 1048576,
        "header_room": 65536,
        "version": NATS_VERSION,
        "server_id": "Nspoke",
        "name": "spoke",
        "cluster": "spoke",
        "headers": True,
        "deny_pub": ["a.b", "c"],
        "isolate": True,
        "compress_mode": "not supported",
        "remote_account": "$G",
        "protocol": 3,
    }


def test_leaf_node_without_a_cluster_names_none(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world)
    server.context.cluster_name = str
    server.start()
    assert "cluster" not in connect_of(hub.send(info()))


def test_info_may_arrive_in_pieces(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world).start()
    for byte in info(compression="s2_auto") + second():
        hub.wires[-1].transport.write(bytes([byte]))
        world.settle()
    data = hub.received()
    assert connect_of(data)["compress_mode"] == "off"
    loop = server.context.propagation.loop_subject("$G")
    assert data.endswith(b"\r\nLS+ %b\r\n" % loop)
    leaf = server.leaf
    assert (leaf.remote_server, leaf.remote_account, leaf.spoke) == ("there", "THERE", True)


def test_old_hub_sends_no_second_info(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world).start()
    hub.send(info(info_on_connect=False))
    assert server.leaf.linked


def test_only_local_interest_is_sent(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world).start()
    client = server.client()
    client.subscribe("s")
    client.subscribe("s", "q")
    lines = hub.send(info() + second())
    assert b"LS+ s\r\n" in lines
    assert b"LS+ s q 1\r\n" in lines
    assert hub.send(b"LS+ theirs\r\n") == b""
    client.publish("theirs", b"m")
    assert hub.received() == b"LMSG theirs 1\r\nm\r\n"
    assert hub.send(b"LMSG s 2\r\nhi\r\n") == b""
    assert client.received == [(b"s", b"hi")]


def test_url_may_have_user_and_password(world: World) -> None:
    hub = Hub(world, 7422)
    spoke(world, url="nats://me:p%40ss@127.0.0.1:7422").start()
    shown = connect_of(hub.send(info()))
    assert (shown["user"], shown["pass"]) == ("me", "p@ss")
    assert "auth_token" not in shown


def test_url_with_only_a_user_is_also_a_token(world: World) -> None:
    hub = Hub(world, 7422)
    spoke(world, url="nats://secret@127.0.0.1:7422").start()
    shown = connect_of(hub.send(info()))
    assert (shown["user"], shown["auth_token"]) == ("secret", "secret")


def test_nkey_signs_the_nonce(world: World) -> None:
    pair = KeyPair.generate("U")
    hub = Hub(world, 7422)
    spoke(world, f"nkey: {pair.seed}").start()
    shown = connect_of(hub.send(info()))
    assert shown["nkey"] == pair.public_key
    signature = base64.urlsafe_b64decode(shown["sig"] + "==")
    assert is_signed_by(pair.public_key, b"abc", signature)


def test_credentials_file_is_read_for_each_connection(world: World, tmp_path: Path) -> None:
    pair = KeyPair.generate("U")
    file = tmp_path / "user.creds"
    hub = Hub(world, 7422)
    server = spoke(world, f'credentials: "{file}"').start()
    hub.send(info())
    assert not server.table.linked
    file.write_text(
        "-----BEGIN NATS USER JWT-----\nabc.def.ghi\n------END NATS USER JWT------\n\n"
        f"-----BEGIN USER NKEY SEED-----\n{pair.seed}\n------END USER NKEY SEED------\n"
    )
    world.pass_time(1.1)
    shown = connect_of(hub.send(info()))
    assert shown["jwt"] == "abc.def.ghi"
    assert is_signed_by(pair.public_key, b"abc", base64.urlsafe_b64decode(shown["sig"] + "=="))


def test_permissions_of_the_hub_and_own_denials_are_enforced(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world, "deny_imports: in.no\ndeny_exports: out.no").start()
    client = server.client()
    for subject in ("in.*", "in.no", "else", "$KV.>"):
        client.subscribe(subject)
    hub.send(info())
    lines = hub.send(
        second(
            **{"import": {"allow": ["in.>"], "deny": ["in.never"]}, "export": {"allow": ["out.>"]}}
        )
    )
    assert [line for line in lines.splitlines() if b"$LDS" not in line] == [b"LS+ in.*"]
    assert hub.send(b"LS+ >\r\nLS+ secret\r\n") == b""
    for subject in ("out.yes", "out.no", "secret", "$JS.API.INFO"):
        client.publish(subject, b"")
    assert hub.received() == b"LMSG out.yes 0\r\n\r\n"
    for subject in (b"in.yes", b"in.no", b"in.never", b"else"):
        assert hub.send(b"LMSG %b 0\r\n\r\n" % subject) == b""
    assert client.received == [(b"in.yes", b"")]


def test_denied_subjects_may_contain_the_hashes_of_accounts(world: World) -> None:
    """The account of the hub is known when the hub has answered CONNECT."""
    hub = Hub(world, 7422)
    remote = """
        deny_exports: [ "own.{{account-hash()}}", "other.{{account-hash-leaf-remote()}}" ]
        deny_imports: "other.{{account-hash-leaf-remote()}}"
    """
    server = spoke(world, remote).start()
    client = server.client()
    hub.send(info())
    hub.send(info(connect_info=True, remote_account="A"))
    hub.send(b"LS+ >\r\n")
    for subject in ("own.szMpdrwD", "other.NUmM6cRx", "own.NUmM6cRx"):
        client.publish(subject, b"")
    assert hub.received() == b"LMSG own.NUmM6cRx 0\r\n\r\n"
    client.subscribe("other.>")
    hub.send(b"LMSG other.NUmM6cRx 0\r\n\r\nLMSG other.szMpdrwD 0\r\n\r\n")
    assert client.received == [(b"other.szMpdrwD", b"")]


def test_permissions_may_change_while_connected(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world).start()
    client = server.client()
    client.subscribe("a")
    client.subscribe("b")
    hub.send(info() + second())
    assert hub.send(second(**{"import": {"allow": ["a"]}})) == b"LS- b\r\n"
    assert hub.send(second(**{"import": {"allow": ["a", "b"]}})) == b"LS+ b\r\n"


@pytest.mark.parametrize(
    ("line", "state"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n", ClosedState.PARSE_ERROR),
        (b"INFO {\r\n", ClosedState.PROTOCOL_VIOLATION),
        (b"INFO []\r\n", ClosedState.PROTOCOL_VIOLATION),
        (b'INFO {"leafnode_urls": "x"}\r\n', ClosedState.PROTOCOL_VIOLATION),
        (info(leafnode_urls=None, info_on_connect=False), ClosedState.WRONG_PORT),
        (info(client_id=0), ClosedState.WRONG_PORT),
        (info(cluster="a b"), ClosedState.PROTOCOL_VIOLATION),
    ],
)
def test_connection_to_another_kind_of_port_is_closed(
    world: World, line: bytes, state: ClosedState
) -> None:
    hub = Hub(world, 7422)
    server = spoke(world).start()
    (leaf,) = server.table.open.values()
    hub.send(line)
    assert leaf.closed_state is state
    assert hub.wires[-1].closed


def test_hub_may_send_no_urls(world: World) -> None:
    """Its block has no_advertise."""
    hub = Hub(world, 7422)
    server = spoke(world).start()
    (leaf,) = server.table.open.values()
    assert connect_of(hub.send(info(leafnode_urls=None)))
    assert leaf.closed_state is None


def test_data_between_info_and_tls_closes(world: World) -> None:
    """An attacker in the network could have inserted it."""
    hub = Hub(world, 7422)
    server = spoke(world).start()
    (leaf,) = server.table.open.values()
    hub.send(info(tls_required=True) + b"LS+ stolen\r\n")
    assert leaf.closed_state is ClosedState.TLS_HANDSHAKE_ERROR
    assert hub.wires[-1].closed


@pytest.mark.parametrize("remote", ['url: "tls://127.0.0.1"', "tls { insecure: true }"])
def test_hub_cannot_turn_off_tls(world: World, remote: str) -> None:
    """INFO is not encrypted: an attacker in the network may have removed ``tls_required``."""
    hub = Hub(world, 7422)
    url = "" if remote.startswith("url") else 'url: "127.0.0.1", '
    server = world.server("s", f"leafnodes {{ remotes [ {{ {url}{remote} }} ] }}")
    begun: list[Any] = []
    server.context.join_tls = lambda *arguments: begun.append(arguments)
    server.start()
    assert hub.send(info()) == b""
    assert len(begun) == 1


def test_announced_urls_count_only_inside_tls(world: World) -> None:
    """The leaf node sends its credentials there, so an attacker must not insert a URL."""
    hub = Hub(world, 7422)
    server = spoke(world)

    def join_tls(transport: Any, leaf: Any, *rest: Any) -> None:
        world.clock.callLater(0, leaf.handshakeCompleted)

    server.context.join_tls = join_tls
    server.context.tls_details = lambda transport: TlsDetails("1.3")
    server.start()
    (remote,) = server.remotes
    hub.send(info(tls_required=True, leafnode_urls=["evil.example:7422"]))
    assert [url.host for url in remote.urls] == ["127.0.0.1"]
    hub.send(second(leafnode_urls=["other.example:7422"]))
    assert [url.host for url in remote.urls] == ["other.example", "127.0.0.1"]


def test_endless_first_line_closes(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world).start()
    (leaf,) = server.table.open.values()
    hub.send(b"x" * 300_000)
    assert leaf.closed_state is ClosedState.PARSE_ERROR


def test_silent_hub_times_out(world: World) -> None:
    hub = Hub(world, 7422)
    spoke(world, "first_info_timeout: 500ms").start()
    world.pass_time(0.6)
    assert hub.wires[0].closed


def test_hub_that_does_not_answer_connect_times_out(world: World) -> None:
    hub = Hub(world, 7422)
    spoke(world).start()
    hub.send(info())
    world.pass_time(2.1)
    assert hub.wires[0].data.endswith(b"-ERR 'Stale Connection'\r\n")
    assert hub.wires[0].closed


def test_remote_of_a_removed_account_does_not_connect(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world, "account: A", "accounts { A { } }")
    server.clients.accounts.remove("A")
    server.start()
    assert hub.wires[0].closed
    world.pass_time(1.1)
    assert len(hub.wires) > 1


def test_hub_in_the_cluster_of_an_own_leaf_node_is_a_loop(world: World) -> None:
    hub = Hub(world, 7422)
    server = world.server(
        "middle", 'leafnodes { port: 7500, remotes [ { url: "127.0.0.1", no_randomize: true } ] }'
    )
    world.server("below", 'leafnodes { remotes [ { url: "127.0.0.1:7500" } ] }').start()
    server.start()
    answer = hub.send(info(cluster="below") + second())
    assert b'-ERR \'Loop detected for leafnode account="$G".' in answer
    world.pass_time(29)
    assert len(hub.wires) == 1
    world.pass_time(2)
    assert len(hub.wires) == 2
