"""One host name for all routes."""

from __future__ import annotations

import re
from dataclasses import replace
from random import Random

import pytest
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.error import DNSLookupError
from twisted.internet.task import deferLater

from pubsub.cluster.routes.protocol import Target
from pubsub.config.options import RouteUrl
from pubsub.parts import routes
from tests.cluster.network import Network
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

A, B, C, D = (f"192.0.2.{number}" for number in range(1, 5))
NAME = RouteUrl("members", 6222)


def answer(addresses):
    return succeed([*addresses]) if addresses else fail(DNSLookupError("members"))


def member(network, address, dns, names=("members",), **options):
    node = network.node(address, *names, pool_size=3, **options)
    node.context.resolve = lambda host: answer(dns)
    node.start()
    return node


def is_mesh(network, each=4):
    nodes = network.nodes.values()
    return all(len([*node.members.routes()]) == each * (len(nodes) - 1) for node in nodes)


def unreached(node):
    return node.members.addresses.unreached(node.context.options.cluster.routes[0])


def reload(node, **changes):
    old = node.context.options
    node.context.options = replace(old, cluster=replace(old.cluster, **changes))
    node.members.reloaded(old.cluster)
    node.network.settle(3)


def test_server_follows_the_addresses_of_a_name():
    network, dns = Network(), []
    node = member(network, A, dns)
    for address, missing in (None, "members:6222"), (A, "only to this server"), (B, B):
        dns += [address] if address else []
        network.settle(1.5)
        assert missing in unreached(node)[0]
    member(network, B, dns, ())
    network.settle(2.5)
    assert (is_mesh(network), unreached(node)) == (True, [])
    member(network, C, dns, ())
    dns.append(C)
    network.settle(6)
    assert is_mesh(network)
    dns.remove(B)
    network.kill(B)
    network.settle(2)
    assert (unreached(node), node.members.solicitor.urls()) == ([], set())


def test_pool_is_filled_again_while_the_name_is_unknown():
    network, dns = Network(), [A, B]
    node, _ = member(network, A, dns), member(network, B, dns, ())
    network.settle()
    dns.clear()
    network.settle(6)
    node.members.first_routes()[0].transport.abortConnection()
    network.settle(2)
    assert is_mesh(network)


@pytest.mark.parametrize("listens", [True, False])
def test_members_may_have_ipv6_addresses_too(listens):
    network, dns = Network(), ["2001:db8::1", "2001:db8::2", A, B]
    nodes = [member(network, each, dns) for each in (A, B)]
    if listens:
        network.nodes.update(zip(dns[:2], nodes, strict=True))
    network.settle(4)
    connections = len(network.cables)
    network.settle(12)
    assert [(len([*n.members.routes()]), unreached(n)) for n in nodes] == [(4, [])] * 2
    assert len(network.cables) == connections


@pytest.mark.parametrize("name", ["localhost", "one.members", "public"])
def test_own_name_of_a_single_server_is_reached(name):
    node = member(Network(), A, [A], [name], advertise="public:6222")
    node.context.server_name = lambda: "one"
    node.network.settle()
    assert unreached(node) == []


def test_reloads_apply_to_each_address():
    network, dns = Network(), [A, B]
    node, other = member(network, A, dns, ()), member(network, B, dns, ())
    reload(node, routes=(NAME,))
    assert is_mesh(network)
    for changes, routes_to_each in ({"pool_size": 2}, 3), ({"accounts": ("$G",)}, 4):
        reload(other, **changes)
        reload(node, **changes)
        assert is_mesh(network, routes_to_each)
    reload(node, routes=())
    network.settle(6)
    assert (node.members.remotes, node.members.resolved) == ({}, {})


def test_hanging_dns_closes_no_route_and_repeats_no_lookup():
    network, lookups = Network(), []
    node = member(network, A, [B], ["one", "two", "three"])
    member(network, B, [], ())
    network.settle(3)
    node.context.resolve = lambda host: lookups.append(host) or Deferred()
    network.settle(12)
    assert (sorted(lookups), is_mesh(network)) == (["one", "three", "two"], True)


@needs_engine
@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(10, 50)))
def test_fresh_start_gives_a_full_mesh_and_one_jetstream(seed):
    """The servers start at once or not, and each sees an address in DNS at another time."""
    chance = Random(seed)
    spread, lag = chance.choice([0, 0.01, 2]), chance.choice([0, 3])
    with Cluster(3, seed, start=False) as cluster:
        begin = cluster.scheduler.now
        listed = {(a, b): begin + chance.uniform(0, lag) for a in cluster for b in cluster}

        def resolve(process, host):
            known = [
                b.address for b in cluster if listed[process.machine, b] <= cluster.scheduler.now
            ]
            return deferLater(process, 0.001, answer, chance.sample(known, len(known)))

        def is_complete():
            return all(len([*each.server.cluster.members.routes()]) == 8 for each in cluster)

        cluster.patch.setattr(routes, "resolve", resolve)
        for machine in chance.sample(cluster.machines, 3):
            named = 'routes: ["nats://members:6222"]'
            machine.config = re.sub(r"pool_size: 1, routes: \[.*\]", named, machine.config)
            machine.start()
            cluster.advance(chance.uniform(0, spread))
        cluster.settle()
        cluster.until(is_complete, 3)
        assert len({each.meta.membership for each in cluster}) == 1
        assert sum("Bootstrapping" in line for line in cluster.log) == 1
        assert cluster.failures == []


@needs_engine
@pytest.mark.parametrize(("name", "serves"), [("members", False), ("n1.members", True)])
def test_server_does_not_take_its_own_address_for_the_cluster(name, serves):
    with Cluster(1, start=False) as cluster:
        cluster.patch.setattr(routes, "resolve", lambda process, host: answer([A]))
        machine = cluster["n1"]
        machine.config = machine.config.replace("routes: []", f'routes: ["nats://{name}:6222"]')
        machine.start()
        cluster.advance(10)
        assert any("leads only to this server" in line for line in cluster.log) != serves


def test_server_that_was_announced_before_it_was_listed_is_dialled_again():
    network, dns = Network(), [A]
    node, _ = member(network, A, dns), member(network, B, dns, ())
    for account in ("", "$SYS"):
        node.members.solicit(Target(RouteUrl(B, 6222), False, account))
    network.settle()
    dns.append(B)
    network.settle(6)
    (route,) = node.members.dedicated["$SYS"].values()
    route.transport.abortConnection()
    network.settle(2)
    assert is_mesh(network)
