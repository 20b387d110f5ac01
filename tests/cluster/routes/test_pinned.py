"""Accounts with dedicated routes, and pools, changed by a reload."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pubsub.cluster.routes.pinned import CONFIRMATION_TIMEOUT
from pubsub.errors import ClosedState
from tests.cluster.network import Network, Node
from tests.cluster.raw import INFO, line, member


def reload(node: Node, **cluster: Any) -> None:
    """Reload a server with other options."""
    old = node.context.options.cluster
    node.context.options = replace(node.context.options, cluster=replace(old, **cluster))
    node.members.reloaded(old)


@pytest.fixture
def network() -> Network:
    """Two servers, of which one or both have ``routes`` to the other."""
    network = Network()
    for name, routes in (("a", ("b",)), ("b", ())):
        network.node(name, *routes, pool_size=3)
    network.start()
    return network


def dedicated(network: Network) -> list[dict[str, int]]:
    """The number of dedicated connections of each account on each server, without the system
    account."""
    return [
        {name: len(routes) for name, routes in node.members.dedicated.items() if name != "$SYS"}
        for node in network.nodes.values()
    ]


@pytest.mark.parametrize("first", ["a", "b"])
def test_added_account_moves_to_a_dedicated_route(network: Network, first: str) -> None:
    """The order of the reloads does not matter, and one reload is enough."""
    a, b = network.nodes["a"], network.nodes["b"]
    reload(network.nodes[first], accounts=("A",))
    network.settle(3)
    assert dedicated(network) == [{"A": 1}, {"A": 1}]
    reload(b if first == "a" else a, accounts=("A",))
    network.settle(3)
    assert dedicated(network) == [{"A": 1}, {"A": 1}]


def test_removed_account_returns_to_the_pool(network: Network) -> None:
    a, b = network.nodes["a"], network.nodes["b"]
    for node in (a, b):
        reload(node, accounts=("A",))
    network.settle(3)
    for node in (a, b):
        reload(node, accounts=())
    network.settle(3)
    assert dedicated(network) == [{}, {}]
    assert [len(remote.connections()) for remote in a.members.remotes.values()] == [3]


@pytest.mark.parametrize("size", [1, 5, -1])
def test_pool_size_may_change(network: Network, size: int) -> None:
    """While the two servers differ, the larger size applies."""
    a, b = network.nodes["a"], network.nodes["b"]
    reload(a, pool_size=size)
    network.settle(3)
    assert a.peers() == ["b"]
    reload(b, pool_size=size)
    network.settle(3)
    for node in (a, b):
        (remote,) = node.members.remotes.values()
        assert len(remote.connections()) == max(size, 1)


def test_other_server_is_notified_before_dedicated_routes_are_made() -> None:
    node = Network().node("a", pool_size=3)
    raw = member(node, route_pool_size=3, server_id="NX")
    # the pool's connection that carries the account
    (remote,) = node.members.remotes.values()
    remote.pool = [raw.protocol] * 3
    solicited: list[Any] = []
    node.members.solicitor.solicit = solicited.append  # type: ignore[method-assign]
    reload(node, accounts=("A",))
    (request,) = raw.received()
    assert '"route_account":"A"' in request
    assert solicited == []
    raw.send(line(b"INFO", INFO, route_acc_add_reqid="another"))
    assert solicited == []
    raw.send(line(b"INFO", INFO, route_acc_add_reqid="NA.1"))
    assert [(target.account, target.url.host) for target in solicited] == [("A", "192.168.1.1")]
    # and the wait is limited
    reload(node, accounts=("A", "B"))
    node.network.settle(CONFIRMATION_TIMEOUT + 0.1)
    assert [target.account for target in solicited] == ["A", "B"]


def test_routes_of_a_removed_account_are_not_made_again(network: Network) -> None:
    a, b = network.nodes["a"], network.nodes["b"]
    reload(a, accounts=("A",))
    network.settle(3)
    (route,) = a.members.dedicated["A"].values()
    reload(a, accounts=())
    assert route.closed_state is ClosedState.ROUTE_REMOVED
    assert route.no_reconnect
    assert b.peers() == ["a"]
