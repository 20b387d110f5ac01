"""Gossip: members announce a new server, and connect to it."""

from __future__ import annotations

from pubsub.cluster.routes.protocol import Target
from pubsub.config.options import RouteUrl
from tests.cluster.network import Network, info_of
from tests.cluster.raw import CONNECT, INFO, accepted, line, member


def test_new_member_is_announced_to_the_others() -> None:
    """With its reachable address, and without fields meant for this server only."""
    node = Network().node("a")
    raw = member(node)
    raw.received()
    other = accepted(node)
    third = {**INFO, "server_id": "NY", "server_name": "y", "host": "y", "nonce": "n"}
    other.send(line(b"CONNECT", CONNECT, name="NY"), line(b"INFO", third))
    (announcement,) = raw.received()
    info = info_of(announcement)
    assert (info["server_id"], info["ip"]) == ("NY", "nats-route://192.168.1.1:6222/")
    assert "nonce" not in info
    # the new server connected here and is already known to the others, so they need not announce it
    # (gossipDisabled)
    assert info["gossip_mode"] == 1


def test_announced_server_is_connected_to() -> None:
    network = Network()
    node = network.node("a")
    network.node("y")
    raw = member(node)
    announcement = {**INFO, "server_id": "NY", "host": "y", "ip": "nats-route://y:6222/"}
    raw.send(line(b"INFO", announcement))
    network.settle(0.2)
    assert node.peers() == ["x", "y"]


def test_own_and_known_servers_are_not_connected_to() -> None:
    network = Network()
    node = network.node("a", "y")
    raw = member(node)
    for server_id, ip in (("NA", "nats-route://a:6222/"), ("NX", "nats-route://x:6222/")):
        raw.send(line(b"INFO", INFO, server_id=server_id, ip=ip))
    # it is one of routes
    raw.send(line(b"INFO", INFO, server_id="NY", host="y", ip="nats-route://y:6222/"))
    # nor to an invalid address
    raw.send(line(b"INFO", INFO, server_id="NZ", ip="nonsense"))
    network.settle(0.2)
    assert node.peers() == ["x"]


def test_announced_server_gets_the_configured_password() -> None:
    network = Network()
    node = network.node("a", user="u", password="p")
    network.node("b", "a", user="u", password="p")
    network.node("c", user="u", password="p")
    node.members.solicitor.solicit(_to("c"))
    network.nodes["b"].members.solicitor.solicit(_to("a"))
    network.settle(1)
    assert node.peers() == ["b", "c"]
    assert network.nodes["c"].peers() == ["a", "b"]


def test_announced_server_gets_the_password_of_a_reload() -> None:
    """Its URL has the credentials from before the reload."""
    network = Network()
    node = network.node("a", user="u", password="new")
    network.node("b", user="u", password="new")
    node.members.solicitor.reconnect(_to("b"))
    network.settle(1)
    assert node.peers() == ["b"]


def _to(host: str) -> Target:
    return Target(RouteUrl(host, 6222, "u", "p"), False)
