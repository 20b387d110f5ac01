"""Outgoing leaf node connections and their retries."""

from __future__ import annotations

import json

import pytest
from twisted.internet.defer import Deferred

from pubsub.config.options import LeafUrl
from tests.cluster.leafnodes.soliciting import info, second, spoke
from tests.cluster.leafnodes.world import Hub, World


def test_missing_hub_is_tried_at_least_once_a_second(world: World) -> None:
    spoke(world).start()
    world.pass_time(20)
    gaps = [
        later - earlier for earlier, later in zip(world.attempts, world.attempts[1:], strict=False)
    ]
    assert len(gaps) >= 18
    assert all(0.5 <= gap <= 1.05 for gap in gaps)


def test_leaf_node_reconnects_within_a_second(world: World) -> None:
    hub, server = world.pair()
    for seconds in (0.2, 3.3, 10.0):
        world.cut([7422])
        world.pass_time(seconds)
        world.mend()
        returned = world.now
        while not hub.table.linked:
            world.pass_time(0.05)
        assert world.now - returned <= 1.1
    assert server.leaf.linked


def test_reconnect_interval_is_configurable(world: World) -> None:
    server = world.server(
        "spoke", 'leafnodes { reconnect: 100ms, remotes [ { url: "127.0.0.1" } ] }'
    )
    server.start()
    world.pass_time(2, step=0.01)
    assert 19 <= len(world.attempts) <= 41


def test_hub_that_sends_an_error_is_tried_less_often(world: World) -> None:
    hub = Hub(world, 7422)
    spoke(world).start()
    times = []
    for _ in range(6):
        count = len(hub.wires)
        hub.send(info())
        hub.wires[-1].transport.write(b"-ERR 'Authorization Violation'\r\n")
        hub.wires[-1].transport.loseConnection()
        started = world.now
        while len(hub.wires) == count:
            world.pass_time(0.05)
        times.append(round(world.now - started))
    assert times == [2, 4, 8, 8, 8, 8]
    hub.send(info() + second())
    hub.wires[-1].transport.abortConnection()
    count, started = len(hub.wires), world.now
    while len(hub.wires) == count:
        world.pass_time(0.05)
    assert world.now - started <= 1.05


@pytest.mark.parametrize(
    ("error", "seconds"),
    [
        ("Loop detected for leafnode account", 30),
        ("remote leafnode has same cluster name", 30),
        ('connection rejected since minimum version required is "9.0.0"', 5),
    ],
)
def test_some_errors_delay_the_next_attempt(world: World, error: str, seconds: float) -> None:
    hub = Hub(world, 7422)
    spoke(world).start()
    hub.send(info() + second() + f"-ERR '{error}'\r\n".encode())
    hub.wires[-1].transport.loseConnection()
    world.pass_time(seconds - 1)
    assert len(hub.wires) == 1
    world.pass_time(1.1)
    assert len(hub.wires) == 2


def test_urls_are_tried_in_turn(world: World) -> None:
    server = world.server(
        "spoke",
        'leafnodes { remotes [ { urls: ["a:1", "b:2", "c:3"], no_randomize: true } ] }',
    )
    (remote,) = server.remotes
    tried = []
    for _ in range(4):
        remote._try()
        tried.append(remote.url.host)
    assert tried == ["a", "b", "c", "a"]


def test_urls_are_shuffled_unless_no_randomize_is_set(world: World) -> None:
    hosts = [f"h{number}:1" for number in range(20)]
    text = "leafnodes {{ remotes [ {{ urls: {}, no_randomize: {} }} ] }}"
    orders = [
        [
            url.host
            for url in world.server("s", text.format(json.dumps(hosts), kept)).remotes[0].urls
        ]
        for kept in ("true", "false")
    ]
    assert orders[0] == [host[:-2] for host in hosts]
    assert orders[1] != orders[0]
    assert sorted(orders[1]) == sorted(orders[0])


def test_urls_announced_by_the_hub_are_tried(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world).start()
    (remote,) = server.remotes
    others = ["127.0.0.1:7422", "other:7423"]
    hub.send(info(leafnode_urls=others) + second(leafnode_urls=others))
    assert [url.address for url in remote.urls] == ["other:7423", "127.0.0.1:7422"]
    hub.send(info(leafnode_urls=["127.0.0.1:7422", "third:1"]))
    assert [url.address for url in remote.urls] == ["third:1", "127.0.0.1:7422"]
    assert remote.certificate_names() == ("third", "127.0.0.1")


def test_announced_urls_may_be_ignored(world: World) -> None:
    hub = Hub(world, 7422)
    server = spoke(world, "ignore_discovered_servers: true").start()
    hub.send(info(leafnode_urls=["other:7423"]))
    assert server.remotes[0].urls == (LeafUrl("127.0.0.1"),)


def test_announced_urls_use_the_credentials_of_the_first_url(world: World) -> None:
    hub, other = Hub(world, 7422), Hub(world, 7500)
    spoke(world, url="nats://u:p@127.0.0.1:7422").start()
    hub.send(info(leafnode_urls=["127.0.0.1:7500"]) + second(leafnode_urls=["127.0.0.1:7500"]))
    hub.wires[-1].transport.abortConnection()
    world.pass_time(1.1)
    assert b'"user":"u","pass":"p"' in other.send(info())


def test_disabled_remote_does_not_connect(world: World) -> None:
    spoke(world, "disabled: true").start()
    world.pass_time(3)
    assert world.attempts == []


def test_stopped_remote_does_not_reconnect(world: World) -> None:
    hub, server = world.pair()
    server.remotes[0].stop()
    world.cut()
    world.pass_time(5)
    assert not hub.table.linked
    assert len(world.attempts) == 1


def test_loop_of_three_servers_is_detected(world: World) -> None:
    text = 'leafnodes {{ port: {}, remotes [ {{ url: "127.0.0.1:{}" }} ] }}'
    a = world.server("a", text.format(7001, 7002))
    b = world.server("b", text.format(7002, 7003))
    c = world.server("c", text.format(7003, 7001))
    for server in (a, b, c):
        server.start()
    world.pass_time(3)
    links = sum(1 for server in (a, b, c) for leaf in server.table.linked.values() if leaf.spoke)
    assert 1 <= links <= 2
    assert max(server.router.stats()["num_subscriptions"] for server in (a, b, c)) < 10


def test_loop_of_two_servers_is_detected(world: World) -> None:
    text = 'leafnodes {{ port: {}, remotes [ {{ url: "127.0.0.1:{}" }} ] }}'
    a = world.server("a", text.format(7001, 7002)).start()
    b = world.server("b", text.format(7002, 7001)).start()
    world.pass_time(3)
    assert len(a.table.linked) + len(b.table.linked) <= 2


def test_connecting_server_may_be_the_hub(world: World) -> None:
    below, hub = world.pair(remote="hub: true")
    assert below.leaf.spoke
    assert not hub.leaf.spoke
    other = world.server("other", 'leafnodes { remotes [ { url: "127.0.0.1:7600" } ] }')
    assert other.remotes
    client = below.client()
    client.subscribe("x")
    hub.client().publish("x", b"m")
    assert client.received == [(b"x", b"m")]


def test_hub_is_dialled_only_when_the_account_is_known(world: World, monkeypatch) -> None:
    hub, server = Hub(world, 7422), spoke(world)
    accounts, fetches = server.table.context.client.accounts, [Deferred(), Deferred()]
    answers = iter(fetches)
    accounts.missing = lambda _: next(answers)
    with monkeypatch.context() as patch:
        patch.setattr(accounts, "find", lambda _: None)
        server.start()
        fetches[0].errback(LookupError("the resolver is down"))
        world.pass_time(2)
    assert world.attempts == []
    fetches[1].callback(None)
    world.pass_time(0.05)
    hub.send(info() + second())
    assert (len(world.attempts), server.leaf.linked) == (1, True)
