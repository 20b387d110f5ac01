"""Routes as a server part."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import Deferred

from pubsub.config.build import configure
from pubsub.config.options import (
    ClusterOptions,
    LeafNodeOptions,
    LeafRemoteOptions,
    LeafUrl,
    Options,
    RouteUrl,
)
from pubsub.errors import ListenError, ReloadRefused
from pubsub.parts import routes
from pubsub.parts.routes import client_urls
from pubsub.server import PubSubServer
from tests.support.certs import Authority
from tests.support.patience import until


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (Options(host="127.0.0.1"), ("127.0.0.1:4222",)),
        (Options(client_advertise="out:1"), ("out:1",)),
        (Options(), ("10.0.0.1:4222", "[2001:db8::1]:4222")),
    ],
)
def test_client_urls_leave_out_loopback_and_link_local_addresses(
    options: Options, expected: tuple[str, ...]
) -> None:
    machine = ["127.0.0.1", "10.0.0.1", "169.254.0.1", "::1", "fe80::1", "2001:db8::1"]
    assert client_urls(options, 4222, lambda: machine) == expected


def options_of(*routes: int, extra: str = "", name: str = "C") -> Options:
    """Return the options of a member."""
    urls = ", ".join(f'"nats://127.0.0.1:{port}"' for port in routes)
    called = f"name: {name}," if name else ""
    return configure(
        text=f"""listen: "127.0.0.1:-1"
        cluster {{ {called} listen: "127.0.0.1:-1", routes: [{urls}] {extra} }}""",
        path="f",
    ).options


@pytest_twisted.inlineCallbacks
def test_two_servers_connect_and_disconnect() -> Any:
    """INFO has the cluster name and, while connected, the URL of the other server."""
    one = PubSubServer(options_of(), reactor)
    yield one.open()
    assert (one.info.cluster, one.info.connect_urls) == ("C", ())
    assert not one.info.cluster_dynamic
    two = PubSubServer(options_of(one.cluster.port), reactor)
    yield two.open()
    yield until(lambda: one.info.connect_urls and two.info.connect_urls)
    urls = {f"127.0.0.1:{server.port}" for server in (one, two)}
    assert set(one.info.connect_urls) == set(two.info.connect_urls) == urls
    two._clients.send_lame_duck_info()
    yield until(lambda: len(one.info.connect_urls) == 1)
    assert two.info.connect_urls == (f"127.0.0.1:{one.port}",)
    yield two.close()
    yield until(lambda: not one.cluster.members.remotes)
    yield one.close()
    assert one.cluster.members.alive == two.cluster.members.alive == 0


@pytest_twisted.inlineCallbacks
def test_members_that_disconnect_while_this_server_stops_are_still_announced() -> Any:
    """Its clients need their addresses. The port takes a moment to close."""
    one = PubSubServer(options_of(), reactor)
    yield one.open()
    two = PubSubServer(options_of(one.cluster.port), reactor)
    yield two.open()
    yield until(lambda: f"127.0.0.1:{two.port}" in one.info.connect_urls)
    announced = one.info.connect_urls
    port, closed = one.cluster._port, Deferred()
    one.cluster._port = SimpleNamespace(stopListening=lambda: closed)
    closing = one.cluster.close()
    yield two.close()
    yield until(lambda: not one.cluster.members.open)
    assert one.info.connect_urls == announced
    closed.callback(None)
    yield closing
    yield port.stopListening()
    yield one.close()


def server_of(text: str) -> PubSubServer:
    """Create a server on free ports."""
    text = f'listen: "127.0.0.1:-1"\n{text}'
    return PubSubServer(configure(text=text, path="f").options, reactor)


@pytest_twisted.inlineCallbacks
def test_gateways_and_leaf_nodes_of_a_stopping_server_still_know_the_other_members() -> Any:
    """They need these addresses to connect again."""
    member = """accounts { SYS {} }, system_account: SYS
        gateway { name: C, listen: "127.0.0.1:-1" }, leafnodes { listen: "127.0.0.1:-1" }
        cluster { name: C, listen: "127.0.0.1:-1", routes: [ROUTES] }"""
    one = server_of(member.replace("ROUTES", ""))
    yield one.open()
    two = server_of(member.replace("ROUTES", f'"nats://127.0.0.1:{one.cluster.port}"'))
    leaf = server_of(f'leafnodes {{ remotes [ {{ url: "127.0.0.1:{one.leafs.port}" }} ] }}')
    far = server_of(
        f"""gateway {{ name: D, listen: "127.0.0.1:-1"
        gateways: [ {{ name: C, url: "nats://127.0.0.1:{one.gateways.port}" }} ] }}"""
    )
    for server in (two, leaf, far):
        yield server.open()
    gateway_url, leaf_url = f"127.0.0.1:{two.gateways.port}", f"127.0.0.1:{two.leafs.port}"
    cluster, (hub,) = far.gateways.table.remotes["C"], leaf.leafs._remotes

    def known() -> tuple[bool, bool]:
        return gateway_url in cluster.urls, leaf_url in [url.address for url in hub._urls]

    yield until(lambda: all(known()))
    # the routes end first, while the other links can still carry an INFO
    yield one.cluster.close()
    yield two.close()
    yield until(lambda: not one.cluster.members.open)
    yield one.close()
    # the end of a connection arrives after all its INFOs
    yield until(lambda: not leaf.leafs.linked() and not far.gateways.table.outbound)
    still_known = known()
    yield leaf.close()
    yield far.close()
    assert still_known == (True, True)


def test_member_at_an_address_may_have_a_certificate_for_a_known_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    accepted: list[tuple[str, ...]] = []
    monkeypatch.setattr(routes, "join_server", lambda *arguments: accepted.append(arguments[-1]))
    tls = Authority(tmp_path).issue("a", both=True).options()
    cluster = ClusterOptions(name="C", port=-1, routes=(RouteUrl("b.example", 1),), tls=tls)
    server = PubSubServer(Options(cluster=cluster), reactor)
    for host in ("10.0.0.1", "c.example"):
        server.cluster.context.join_tls(None, None, host)
    assert accepted == [("b.example", "10.0.0.1"), ("c.example",)]


@pytest_twisted.inlineCallbacks
def test_accounts_get_the_name_of_the_cluster(
    monkeypatch: pytest.MonkeyPatch,
) -> Any:
    """A server without a configured name gets that of the others; some mappings depend on it."""
    one = PubSubServer(options_of(), reactor)
    yield one.open()
    two = PubSubServer(options_of(one.cluster.port, name=""), reactor)
    names: list[str] = []
    monkeypatch.setattr(two.accounts, "in_cluster", names.append)
    yield two.open()
    yield until(lambda: "C" in names)
    assert two.info.cluster == names[-1] == "C"
    yield two.close()
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_reload_adds_and_removes_routes() -> Any:
    """A change that needs a restart is refused."""
    one = PubSubServer(options_of(), reactor)
    yield one.open()
    wanted = [options_of()]
    two = PubSubServer(wanted[0], reactor, read_options=lambda: wanted[-1])
    yield two.open()
    wanted.append(options_of(one.cluster.port))
    two.reload()
    yield until(lambda: two.cluster.members.remotes)
    wanted.append(options_of())
    two.reload()
    yield until(lambda: not (two.cluster.members.remotes or one.cluster.members.remotes))
    wanted.append(configure(text="cluster { port: 0, name: C }", path="f").options)
    with pytest.raises(ReloadRefused, match="not supported for cluster host"):
        two.reload()
    yield two.close()
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_port_in_use_prevents_the_start() -> Any:
    one = PubSubServer(options_of(), reactor)
    yield one.open()
    text = f'listen: "127.0.0.1:-1"\ncluster {{ listen: "127.0.0.1:{one.cluster.port}" }}'
    two = PubSubServer(configure(text=text, path="f").options, reactor)
    with pytest.raises(ListenError) as caught:
        yield two.open()
    assert "cluster" in str(caught.value)
    yield one.close()


def test_server_without_routes_may_have_a_cluster_name() -> None:
    """Leaf node connections use it."""
    server = PubSubServer(configure(text="cluster { name: C }", path="f").options, reactor)
    assert not server.cluster.enabled
    assert server.cluster.add_cluster_info(server.info).cluster == "C"
    plain = PubSubServer(Options(), reactor)
    assert plain.cluster.add_cluster_info(plain.info) == plain.info


@pytest.mark.parametrize("name", ["", "edge"])
def test_leaf_node_without_a_cluster_has_its_configured_name_as_one(name: str) -> None:
    """The id of the server, which replaces a missing name, is not the name of a cluster."""
    hub = LeafRemoteOptions((LeafUrl("127.0.0.1", 1),))
    leafnodes = LeafNodeOptions(present=True, remotes=(hub,))
    server = PubSubServer(Options(server_name=name, leafnodes=leafnodes), reactor)
    assert server.cluster.add_cluster_info(server.info).cluster == name
