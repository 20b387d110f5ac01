"""Incoming leaf node connections, as exact bytes and one byte at a time."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.cluster.leafnodes.accepting import permission_lists
from pubsub.errors import ClosedState
from pubsub.interfaces import Permissions
from tests.cluster.leafnodes.world import Wire, World, a_hub, connect, infos


def test_first_info_is_that_of_the_leaf_node_port(world: World) -> None:
    (info,) = infos(Wire(a_hub(world)).received())
    nonce = info.pop("nonce")
    assert len(nonce) == 15
    assert info == {
        "header_room": 65536,
        "server_id": "Nhub",
        "server_name": "hub",
        "version": "2.15.0",
        "proto": 3,
        "go": "python",
        "host": "127.0.0.1",
        "port": 7422,
        "headers": True,
        "auth_required": True,
        "max_payload": 1048576,
        "ip": "127.0.0.1:7422",
        "client_id": 1,
        "leafnode_urls": ["127.0.0.1:7422"],
        "info_on_connect": True,
        "compression": "off",
        "api_lvl": 5,
    }


def test_connect_is_answered_with_info_and_all_interest(world: World, pieces: int) -> None:
    server = a_hub(world)
    server.client().subscribe("a.b")
    server.client().subscribe("a.b", "q")
    server.client().subscribe("a.b", "q")
    wire = Wire(server, pieces)
    wire.received()
    answer = wire.send(connect(remote_account="ACC"))
    (info,) = infos(answer)
    assert info["connect_info"] is True
    assert info["remote_account"] == "$G"
    assert "nonce" not in info
    lines = answer.splitlines()[1:]
    loop = server.context.propagation.loop_subject("$G")
    assert sorted(lines) == sorted([b"LS+ a.b", b"LS+ a.b q 2", b"LS+ " + loop])
    leaf = server.leaf
    assert (leaf.remote_server, leaf.remote_account, leaf.account) == ("x", "ACC", "$G")


def test_interest_changes_are_sent(world: World) -> None:
    server = a_hub(world)
    wire = Wire(server)
    wire.send(connect())
    client = server.client()
    first, second = client.subscribe("s"), client.subscribe("s")
    assert wire.received() == b"LS+ s\r\n"
    client.unsubscribe(first)
    assert wire.received() == b""
    client.unsubscribe(second)
    assert wire.received() == b"LS- s\r\n"
    first, second = client.subscribe("s", "q"), client.subscribe("s", "q")
    assert wire.received() == b"LS+ s q 1\r\nLS+ s q 2\r\n"
    client.unsubscribe(first)
    client.unsubscribe(second)
    assert wire.received() == b"LS+ s q 1\r\nLS- s q\r\n"


def test_connect_must_come_first(world: World, pieces: int) -> None:
    wire = Wire(a_hub(world), pieces)
    wire.received()
    wire.transport.write(b"PING\r\n")
    assert wire.received() == b"-ERR 'Authorization Violation'\r\n"
    assert wire.closed


def test_missing_connect_times_out(world: World) -> None:
    wire = Wire(a_hub(world, "authorization { timeout: 1 }"))
    wire.received()
    world.pass_time(1.1)
    assert wire.received() == b"-ERR 'Authentication Timeout'\r\n"
    assert wire.closed


@pytest.mark.parametrize(
    ("text", "fields", "error", "state"),
    [
        ("", {"lang": "go"}, "attempted to connect to leaf node port", "WRONG_PORT"),
        ("", {"cluster": "a b"}, "cluster name cannot contain spaces", "PROTOCOL_VIOLATION"),
        ("", {"cluster": "_"}, "cluster name is reserved", "PROTOCOL_VIOLATION"),
        (
            "",
            {"gateway": "G"},
            'Rejecting connection from gateway "G" on the leafnode port',
            "WRONG_GATEWAY",
        ),
        (
            "min_version: 2.9.0",
            {"version": "2.8.9"},
            'connection rejected since minimum version required is "2.9.0"',
            "MINIMUM_VERSION_REQUIRED",
        ),
    ],
)
def test_other_connections_on_this_port_get_an_error(
    world: World, text: str, fields: dict[str, Any], error: str, state: str
) -> None:
    server = a_hub(world, text)
    wire = Wire(server)
    wire.received()
    (leaf,) = server.table.open.values()
    assert wire.send(connect(**fields)).endswith(f"-ERR '{error}'\r\n".encode())
    assert wire.closed
    assert leaf.closed_state is ClosedState[state]


def test_server_of_a_cluster_with_the_same_name_is_refused(world: World) -> None:
    server = a_hub(world, more="cluster { name: C }")
    wire = Wire(server)
    wire.received()
    answer = wire.send(connect(cluster="C"))
    assert answer == b"-ERR 'remote leafnode has same cluster name'\r\n"
    assert wire.closed


@pytest.mark.parametrize("argument", [b"{", b"[]", b'{"name": 1}', b'{"deny_pub": "x"}'])
def test_malformed_connect_closes(world: World, argument: bytes) -> None:
    wire = Wire(a_hub(world))
    wire.received()
    assert wire.send(b"CONNECT %b\r\n" % argument) == b""
    assert wire.closed


TWO_ACCOUNTS = """
accounts { A { users [ { user: a, password: a } ] }, B { users [ { user: b, password: b } ] } }
"""


def test_second_connect_may_change_user_and_account(world: World) -> None:
    """Interest of the first account ends."""
    server = a_hub(world, more=TWO_ACCOUNTS)
    one, two = server.client("A"), server.client("B")
    two.subscribe("wanted.in.b")
    wire = Wire(server)
    wire.send(connect(user="a", isolate=True, **{"pass": "a"}) + b"LS+ foo\r\n")
    answer = wire.send(connect(user="b", **{"pass": "b"}))
    assert b'"remote_account":"B"' in answer
    assert b"LS+ wanted.in.b\r\n" in answer
    assert (server.leaf.account, server.leaf.isolated, server.remote_interest()) == ("B", False, [])
    wire.send(b"LS+ bar\r\n")
    one.publish("foo", b"1")
    one.publish("bar", b"2")
    two.publish("foo", b"3")
    two.publish("bar", b"4")
    assert wire.received() == b"LMSG bar 1\r\n4\r\n"
    one.subscribe("late.in.a")
    assert wire.received() == b""


def test_refused_second_connect_closes(world: World) -> None:
    server = a_hub(world, more=TWO_ACCOUNTS)
    wire = Wire(server)
    wire.send(connect(user="a", **{"pass": "a"}) + b"LS+ foo\r\n")
    assert wire.send(connect(user="a", **{"pass": "b"})) == b"-ERR 'Authorization Violation'\r\n"
    assert wire.closed
    assert server.router.subscription_count("A") == 0
    assert not server.table.open


PERMISSIONS = """
accounts { A { users [ { user: u, password: p, permissions {
    publish { allow: ["in.>", "both"], deny: "in.not" }
    subscribe { allow: ["out.>", "both"], deny: "out.not" }
} } ] } }
"""


def test_leaf_node_may_refuse_subjects_with_the_hash_of_an_account(world: World) -> None:
    server = a_hub(world)
    client = server.client()
    wire = Wire(server)
    wire.received()
    refused = ["own.{{account-hash()}}", "other.{{account-hash-leaf-remote()}}"]
    wire.send(connect(remote_account="A", deny_pub=refused))
    wire.send(b"LS+ >\r\n")
    for subject in ("own.NUmM6cRx", "other.szMpdrwD", "own.szMpdrwD"):
        client.publish(subject, b"")
    assert wire.received() == b"LMSG own.szMpdrwD 0\r\n\r\n"


def test_permissions_of_the_user_are_sent_and_enforced(world: World) -> None:
    server = a_hub(world, more=PERMISSIONS)
    client = server.client("A")
    client.subscribe("in.>")
    client.subscribe("elsewhere")
    wire = Wire(server)
    wire.received()
    answer = wire.send(connect(user="u", deny_pub=["out.deny"], **{"pass": "p"}))
    (info,) = infos(answer)
    assert info["import"] == {"allow": ["out.>", "both"], "deny": ["out.not"]}
    assert info["export"] == {"allow": ["in.>", "both"], "deny": ["in.not"]}
    lines = [
        line for line in answer.splitlines() if line.startswith(b"LS+") and b"$LDS" not in line
    ]
    assert lines == [b"LS+ in.>"]
    wire.send(b"LS+ out.>\r\n")
    for subject in ("out.x", "out.not", "out.deny", "both"):
        client.publish(subject, b"")
    assert wire.received() == b"LMSG out.x 0\r\n\r\n"
    wire.send(b"LMSG in.x 1\r\n1\r\n")
    assert client.received == [(b"in.x", b"1")]
    assert wire.send(b"LMSG in.not 1\r\n2\r\n") == (
        b"-ERR 'Permissions Violation for Publish to \"in.not\"'\r\n"
    )
    wire.send(b"LMSG in.x 1\r\n3\r\n")
    assert client.received[1:] == [(b"in.x", b"3")]
    assert server.table.forbidden == 2, "out.not and in.not"


def test_reconnected_server_replaces_its_old_connection(world: World) -> None:
    server = a_hub(world)
    first = Wire(server)
    first.send(connect(remote_account="R"))
    second = Wire(server)
    second.send(connect(remote_account="R"))
    assert first.received().endswith(b"-ERR 'Duplicate Remote LeafNode Connection'\r\n")
    assert first.closed
    third = Wire(server)
    third.send(connect(remote_account="R2"))
    assert not second.closed
    assert len(server.table.linked) == 2


def test_server_with_the_same_name_and_another_user_replaces_nothing(world: World) -> None:
    """Names of servers are not secret."""
    users = "{ user: a, password: p }, { user: b, password: p }"
    server = a_hub(world, f"authorization {{ users [ {users} ] }}")
    first, second = Wire(server), Wire(server)
    first.send(connect(remote_account="R", user="a", **{"pass": "p"}))
    second.send(connect(remote_account="R", user="b", **{"pass": "p"}))
    assert (first.closed, second.closed) == (False, False)


def test_stopping_server_accepts_no_leaf_node(world: World) -> None:
    server = a_hub(world)
    server.table.closing = True
    wire = Wire(server)
    assert wire.received() == b""
    assert wire.closed


def test_invalid_unicode_in_connect_is_replaced(world: World) -> None:
    """An unpaired surrogate, written as an escape, cannot be encoded for other servers."""
    server = a_hub(world)
    wire = Wire(server)
    odd = b"\\ud800"
    wire.send(
        b'CONNECT {"name":"%b","cluster":"%b","version":"2.10.0","deny_pub":["%b"]}\r\n'
        % (odd, odd, odd)
    )
    assert (server.leaf.remote_server, server.leaf.remote_cluster) == ("\ufffd", "\ufffd".encode())
    server.client().publish("a", b"1")


def test_sent_permissions_are_those_of_the_user() -> None:
    """``import`` lists the subjects that the leaf node may subscribe to. An empty list allows
    nothing."""
    assert permission_lists(None) == (None, None)
    permissions = Permissions(publish_allow=(), subscribe_deny=("x",))
    assert permission_lists(permissions) == ((None, ("x",)), ((), ()))


@pytest.mark.parametrize(
    ("name", "error"), [("my cluster", b"cannot contain spaces"), ("_", b"is reserved")]
)
def test_later_info_with_an_invalid_cluster_closes_the_link(world: World, name, error) -> None:
    server = a_hub(world)
    wire = Wire(server)
    wire.send(connect())
    assert wire.send(b'INFO {"cluster":"mine"}\r\nPING\r\n') == b"PONG\r\n"
    answer = wire.send(b'INFO {"cluster":"%b"}\r\nPING\r\n' % name.encode())
    assert error in answer
    assert b"PONG" not in answer
