"""Clusters form, heal, and carry messages."""

from __future__ import annotations

from typing import Any, cast

import pytest

from pubsub.cluster.routes.protocol import RouteProtocol
from pubsub.errors import ClosedState
from tests.cluster.network import Network
from tests.cluster.raw import member
from tests.support.needs.router import native_backend


@pytest.fixture(params=["python", "native"])
def network(request: pytest.FixtureRequest) -> Network:
    """A network without servers, with either router."""
    return Network(native_backend() if request.param == "native" else None)


def test_messages_cross_a_route_in_both_directions(network: Network) -> None:
    """A subscription receives messages from the other server, in both directions."""
    a, b = network.node("a"), network.node("b", "a")
    network.start()
    assert (a.peers(), b.peers()) == (["b"], ["a"])
    for here, there in ((a, b), (b, a)):
        listener, publisher = here.client(), there.client()
        listener.send("SUB foo.* 1")
        network.settle(0.1)
        publisher.send("PUB foo.bar 5", "hello")
        network.settle(0.1)
        assert listener.received() == ["MSG foo.bar 1 5", "hello"]


def test_existing_interest_is_sent_on_a_new_route(network: Network) -> None:
    """The complete interest, with the weights of queue groups."""
    a, b = network.node("a"), network.node("b", "a")
    one, two = a.client(), a.client()
    one.send("SUB plain 1", "SUB work group 2")
    two.send("SUB plain 1", "SUB work group 2")
    network.start()
    subscriptions = sorted((s.subject, s.queue) for s in b.router.subscriptions("$G"))
    assert subscriptions == [(b"plain", b""), (b"work", b"group")]


def test_a_new_server_that_knows_one_member_finds_all_others(network: Network) -> None:
    """The full mesh forms by gossip."""
    network.node("a")
    for name in "bcdefghi":
        network.node(name, "a")
    network.start()
    for name, node in network.nodes.items():
        assert node.peers() == sorted(set("abcdefghi") - {name})


@pytest.mark.parametrize("pool_size", [-1, 1, 3])
def test_servers_that_connect_to_each_other_end_with_one_pool(
    network: Network, pool_size: int
) -> None:
    """After closing a duplicate, both servers use the remaining connection."""
    names = "abcde"
    for name in names:
        network.node(name, *(set(names) - {name}), pool_size=pool_size)
    network.start()
    network.settle(10)
    for name, node in network.nodes.items():
        assert node.peers() == sorted(set(names) - {name})
        for remote in node.members.remotes.values():
            assert len(remote.connections()) == max(1, pool_size)
        if pool_size > 0:
            assert len(node.members.dedicated["$SYS"]) == len(names) - 1


def test_killed_server_rejoins_the_cluster(network: Network) -> None:
    """Its interest is removed, and restored when it reconnects."""
    a, b = network.node("a"), network.node("b", "a")
    b.client().send("SUB foo 1")
    network.start()
    assert len(list(a.router.subscriptions("$G"))) == 1
    network.kill("b")
    assert a.peers() == []
    assert not list(a.router.subscriptions("$G"))
    again = network.node("b", "a")
    again.client().send("SUB foo 1")
    again.start()
    network.settle(0.5)
    assert a.peers() == ["b"]
    assert len(list(a.router.subscriptions("$G"))) == 1


def test_members_announce_their_leaf_node_urls_to_each_other() -> None:
    """Until they leave."""
    network = Network()
    a, b = network.node("a"), network.node("b", "a")
    b.context.leafnode_url = lambda: "b:7422"
    changes: list[tuple[str, ...]] = []
    a.context.leafnode_urls_changed = lambda: changes.append(a.members.leafnode_urls.all())
    network.start()
    network.kill("b")
    assert changes == [("b:7422",), ()]


def test_members_announce_their_websocket_urls_to_each_other() -> None:
    """Until they leave, or enter lame duck mode."""
    network = Network()
    a, b = network.node("a"), network.node("b", "a")
    b.members.websocket_urls.own = ("b:8080",)
    changes: list[tuple[str, ...]] = []
    a.context.urls_changed = lambda: changes.append(a.members.websocket_urls.all())
    network.start()
    b.members.announce_lame_duck()
    network.settle(0.5)
    network.kill("b")
    assert changes == [("b:8080",), ()]


class Gateways:
    """The methods of gateways that members call."""

    url = "a:7222"

    def __init__(self) -> None:
        self.urls: list[str] = []
        self.add_url = self.urls.append
        self.remove_url = self.urls.remove

    def announce_clusters(self, route: RouteProtocol) -> None:
        """Do nothing: there are no other clusters."""


@pytest.mark.parametrize("ends", ["the other server", "this one"])
def test_only_the_end_of_another_server_is_announced(ends: str) -> None:
    """When this server stops, clients, leaf nodes and other clusters need the addresses of the
    others."""
    node = Network().node("a")
    node.context.gateways = gateways = cast("Any", Gateways())
    changes: list[tuple[str, ...]] = []
    node.context.leafnode_urls_changed = lambda: changes.append(node.members.leafnode_urls.all())
    raw = member(node, gateway_url="x:7222", leafnode_urls=["x:7422"])
    before = gateways.urls[:], changes[:], node.urls_pushed[:]
    assert before[0] == ["x:7222"]
    assert "x:7422" in changes[-1]
    assert "x:4222" in node.urls_pushed[-1]
    if ends == "this one":
        node.members.close_all()
        assert raw.state is ClosedState.SERVER_SHUTDOWN
        assert (gateways.urls, changes, node.urls_pushed) == before
    else:
        raw.send(b"-ERR 'bye'")
        assert gateways.urls == []
        assert "x:7422" not in changes[-1]
        assert "x:4222" not in node.urls_pushed[-1]


def test_a_route_of_the_configuration_is_tried_for_ever(network: Network) -> None:
    """Once per second, until the other server is available."""
    b = network.node("b", "a")
    network.start()
    network.settle(30)
    network.node("a")
    network.settle(1.2)
    assert b.peers() == ["a"]
