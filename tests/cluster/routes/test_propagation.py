"""Local interest that routes receive, limited by permissions."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from twisted.internet.task import Clock

from pubsub.config.options import ClusterOptions
from pubsub.interfaces import ILink, PeerKind, Permissions, ServerPeer
from pubsub.steps import Slices
from tests.cluster.network import Client, Network, Node
from tests.cluster.raw import CONNECT, INFO, accepted, line, member


def test_subjects_are_sent_once_and_queue_groups_at_each_change() -> None:
    node = Network().node("a")
    raw = member(node)
    raw.received()
    one, two = node.client(), node.client()
    one.send("SUB foo 1", "SUB foo 2", "SUB work q 3")
    two.send("SUB work q 1")
    assert raw.received() == ["RS+ $G foo", "RS+ $G work q 1", "RS+ $G work q 2"]
    one.close()
    two.close()
    assert sorted(raw.received()) == ["RS+ $G work q 1", "RS- $G foo", "RS- $G work q"]


def test_interest_is_sent_before_a_message_that_needs_it() -> None:
    """A request must not arrive before the subscription for its answer."""
    node = Network().node("a")
    raw = member(node)
    raw.send(b"RS+ $G service")
    node.client().send("SUB inbox 1", "PUB service inbox 1", "?")
    assert raw.received() == ["RS+ $G inbox", "RMSG $G service inbox 1", "?"]


def test_interest_of_leaf_nodes_is_sent_with_their_cluster() -> None:
    """Older servers receive the lines that they support."""
    node = Network().node("a")
    new, old, oldest = (
        member(node, server_id=f"N{n}", server_name=f"x{n}", lnocu=n < 2, ln=n < 1)
        for n in range(3)
    )
    leafs = [_leaf(node, cluster) for cluster in ("", "far")]
    client = node.client()
    for raw in (new, old, oldest):
        raw.received()
    client.send("SUB foo 1")
    assert [raw.received() for raw in (new, old, oldest)] == [["RS+ $G foo"]] * 3
    for leaf in leafs:
        leaf.add_interest("$G", b"foo", b"", 1, leaf.peer.origin.encode())
    assert new.received() == ["LS+ _ $G foo", "LS+ far $G foo"]
    assert old.received() == ["RS+ $G foo", "LS+ far $G foo"]
    oldest.received()
    client.send("UNSUB 1")
    assert new.received() == ["RS- $G foo"]
    # interest that the old server cannot distinguish remains
    assert old.received() == ["RS+ $G foo"]
    for leaf in leafs:
        leaf.remove_interest("$G", b"foo", b"", leaf.peer.origin.encode())
    assert new.received() == ["LS- _ $G foo", "LS- far $G foo"]
    assert old.received() == ["RS- $G foo", "LS- far $G foo"]
    assert oldest.received()[-1] == "LS- $G foo"


def test_interest_of_a_hub_is_not_sent_to_members() -> None:
    """They are connected to the same hub, and would send it back."""
    node = Network().node("a")
    raw = member(node)
    hub = _leaf(node, "")
    hub.peer = ServerPeer(account="$G", spoke=True)
    raw.received()
    hub.add_interest("$G", b"of.hub", b"", 1, b"")
    hub.add_interest("$G", b"of.hub", b"group", 1, b"")
    node.client().send("SUB of.client 1")
    assert raw.received() == ["RS+ $G of.client"]
    assert raw.send(b"PING") == ["PONG"]


def _leaf(node: Node, cluster: str) -> ILink:
    """Add a leaf node of this cluster, or without one."""
    handler: Any = Client(node).link.handler
    leaf = node.router.attach(handler, PeerKind.LEAF, node.cid(), "$G")
    leaf.peer = ServerPeer(account="$G", origin=cluster)
    return leaf


def test_interest_is_limited_by_import_permissions() -> None:
    """Also when these change."""
    node = Network().node("a", permissions=Permissions(publish_allow=("open.*",)))
    raw = member(node)
    raw.received()
    node.client().send("SUB open.a 1", "SUB shut.a 2")
    assert raw.received() == ["RS+ $G open.a"]
    old = node.context.options.cluster
    changed = replace(old, permissions=Permissions(publish_allow=("shut.*",)))
    node.context.options = replace(node.context.options, cluster=changed)
    node.members.reloaded(old)
    lines = raw.received()
    assert sorted(lines)[1:] == ["RS+ $G shut.a", "RS- $G open.a"]
    assert '"import":{"allow":["shut.*"]}' in sorted(lines)[0]


def test_more_export_permissions_of_the_other_server_send_more_interest() -> None:
    node = Network().node("a")
    raw = member(node, export={"deny": ["foo"]})
    raw.received()
    node.client().send("SUB foo 1", "SUB bar 2")
    raw.received()
    export = {"deny": ["bar"]}
    assert raw.send(line(b"INFO", INFO, export=export)) == ["RS+ $G foo"]


def test_long_interest_is_sent_in_pieces() -> None:
    """Without losing a subscription."""
    node = Network().node("a")
    node.client().send(*(f"SUB some.longer.subject.{n} {n}" for n in range(5000)))
    raw = accepted(node)
    raw.received()
    lines = raw.send(line(b"CONNECT", CONNECT), line(b"INFO", INFO))
    assert sorted(lines) == sorted(f"RS+ $G some.longer.subject.{n}" for n in range(5000))


def test_without_other_servers_nothing_is_sent() -> None:
    node = Network().node("a")
    node.client().send("SUB foo 1")
    assert node.context.options.cluster == ClusterOptions(
        name="C", host="a", port=6222, pool_size=-1
    )


def test_large_account_is_announced_in_later_turns() -> None:
    node, clock = Network().node("a"), Clock()
    node.interest.slices = Slices(clock)
    client = node.client()
    client.send(*(f"SUB s{number} {number}" for number in range(3000)))
    raw = member(node)
    assert [each for each in raw.received() if each.startswith("RS")] == []
    client.send("UNSUB 0")
    clock.advance(0)
    assert raw.received() == ["RS- $G s0", *(f"RS+ $G s{number}" for number in range(1, 3000))]
