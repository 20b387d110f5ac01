"""A server without links to others behaves like one whose links are all closed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from zope.interface.verify import verifyObject

from pubsub.cluster.interfaces import IGatewayLinks, ILeafLinks, IMembers, IRouteLinks
from pubsub.config.build import configure
from pubsub.config.options import (
    ClusterOptions,
    GatewayOptions,
    LeafNodeOptions,
    LeafRemoteOptions,
    LeafUrl,
    Options,
)
from pubsub.monitor.gatewayz import GatewayzOptions, gatewayz
from pubsub.monitor.leafz import LeafzOptions, leafz
from pubsub.monitor.routez import RoutezOptions, routez
from pubsub.monitor.varz import varz
from pubsub.parts.links import ServerLinks
from pubsub.parts.standalone import NoLinks, may_be_linked
from pubsub.server import PubSubServer
from pubsub.system.statsz import server_stats
from tests.support.finished import finished

#: a server that could have leaf nodes, but has none
LINKED = "leafnodes {}"


def server(text: str) -> PubSubServer:
    text = f'listen: "127.0.0.1:-1"\nserver_name: n\n{text}'
    return PubSubServer(configure(text=text, path="f").options, reactor)


@pytest.mark.parametrize(
    ("text", "links"),
    [
        ("", NoLinks),
        ("cluster { name: C }", NoLinks),
        (LINKED, ServerLinks),
        ("leafnodes { port: -1 }", ServerLinks),
        ("cluster { port: -1 }", ServerLinks),
        ("gateway { name: A, port: -1 }", ServerLinks),
    ],
)
def test_links_are_created_only_if_configured(text: str, links: type) -> None:
    assert type(server(text).part("links")) is links


@pytest.mark.parametrize("text", ["", LINKED])
def test_servers_with_and_without_links_keep_the_same_contracts(text: str) -> None:
    one = server(text)
    for contract, links in (
        (IRouteLinks, one.cluster),
        (IMembers, one.cluster.members),
        (IGatewayLinks, one.gateways),
        (ILeafLinks, one.leafs),
    ):
        assert verifyObject(contract, links)


PAGES: list[Callable[[Any], Any]] = [
    lambda state: routez(state, RoutezOptions()),
    lambda state: leafz(state, LeafzOptions()),
    lambda state: gatewayz(state, GatewayzOptions()),
    varz,
    lambda state: server_stats(state, 1),
]
#: fields that differ between servers or over time
OWN = {"server_id", "now", "start", "uptime", "cpu", "mem", "config_load_time", "config_digest"}


@pytest.mark.parametrize("page", PAGES, ids=["routez", "leafz", "gatewayz", "varz", "statsz"])
def test_monitoring_pages_have_the_same_fields(page: Callable[[Any], Any]) -> None:
    shown, expected = finished(page(server(""))), finished(page(server(LINKED)))
    assert list(shown) == list(expected)
    for name in shown.keys() - OWN:
        assert shown[name] == expected[name], name


def test_cluster_name_is_announced() -> None:
    one = server("cluster { name: C }")
    assert one.cluster.add_cluster_info(one.info).cluster == "C"
    assert not one.cluster.enabled


@pytest_twisted.ensureDeferred
async def test_reload_may_rename_the_cluster() -> None:
    one = server("cluster { name: C }")
    await one.open()
    renamed = replace(one.options, cluster=ClusterOptions(name="D"))
    one._read_options = lambda: renamed
    one.reload()
    assert one.info.cluster == "D"
    await one.close()


@pytest_twisted.ensureDeferred
async def test_standalone_server_opens_and_closes() -> None:
    one = server("")
    await one.open()
    links = one.part("links")
    assert one.info.connect_urls == ()
    assert links.announce_lame_duck() == ((), ())
    parts = (one.cluster, one.gateways, one.leafs)
    assert not any(part.addresses() or part.port for part in parts)
    assert one.leafs.disconnected_remotes() == one.leafs.linked() == ()
    links.tick()
    one._read_options = lambda: one.options
    one.reload()
    await one.close()


HUBS = (LeafRemoteOptions((LeafUrl("hub"),), account="SYS"),)


@pytest.mark.parametrize(
    ("options", "linked"),
    [
        (Options(), False),
        (Options(cluster=ClusterOptions(port=-1)), True),
        (Options(gateway=GatewayOptions(name="A", port=7222)), True),
        (Options(leafnodes=LeafNodeOptions(port=7422)), True),
        (Options(leafnodes=LeafNodeOptions(remotes=HUBS)), True),
        (Options(leafnodes=LeafNodeOptions(remotes=(replace(HUBS[0], account="A"),))), False),
    ],
)
def test_only_links_of_the_system_account_may_carry_system_events(
    options: Options, linked: bool
) -> None:
    """A leaf node receives the events of its hub only in the system account."""
    assert may_be_linked(options, "SYS") is linked
