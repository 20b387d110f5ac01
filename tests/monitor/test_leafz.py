"""``/leafz`` and leaf nodes in ``/varz``, with nats-server's fields."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pubsub.config.options import (
    LeafNodeOptions,
    LeafRemoteOptions,
    LeafUrl,
    OcspPeerOptions,
    TlsOptions,
)
from pubsub.errors import BadMonitorQuery
from pubsub.monitor.connz import ConnzOptions, connz
from pubsub.monitor.leafz import LeafzOptions, leaf_block, leafz
from pubsub.monitor.query import Query
from pubsub.router.python.backend import PythonBackend
from pubsub.state.traffic import routed_traffic
from tests.cluster.leafnodes.world import World
from tests.monitor.fakes import FakeServer
from tests.monitor.links import LinkedLeafs
from tests.support.finished import finished

FIELDS = [
    "id", "name", "is_spoke", "is_isolated", "account", "ip", "port", "rtt", "in_msgs", "out_msgs",
    "in_bytes", "out_bytes", "subscriptions", "subscriptions_list", "compression",
]  # fmt: skip


@pytest.fixture
def busy(server: FakeServer) -> FakeServer:
    """A hub with one leaf node that has sent a message."""
    world = World(PythonBackend())
    hub, spoke = world.pair(hub="isolate: true")
    hub.client().subscribe("s")
    spoke.client().subscribe("t")
    spoke.client().publish("s", b"hello")
    hub.leaf.rtt = 0.001
    server.leafs = LinkedLeafs(hub)  # type: ignore[assignment]
    return server


def test_without_leaf_nodes_the_list_is_empty(server: FakeServer) -> None:
    page = finished(leafz(server, LeafzOptions()))
    assert list(page) == ["server_id", "now", "leafnodes", "leafs"]
    assert (page["leafnodes"], page["leafs"]) == (0, [])
    assert leaf_block(server) == {}


def test_fields_match_nats_server(busy: FakeServer) -> None:
    page = finished(leafz(busy, LeafzOptions(subscriptions=True)))
    (row,) = page["leafs"]
    assert list(row) == FIELDS
    assert (row["name"], row["account"], row["is_spoke"]) == ("spoke", "$G", False)
    assert (row["in_msgs"], row["in_bytes"], row["subscriptions"]) == (1, 5, 2)
    assert "t" in row["subscriptions_list"]
    assert routed_traffic(busy.leafs.table).in_bytes == 5


def test_subscriptions_and_accounts_are_selected_by_parameters(busy: FakeServer) -> None:
    (row,) = finished(leafz(busy, LeafzOptions()))["leafs"]
    assert "subscriptions_list" not in row
    assert finished(leafz(busy, LeafzOptions(account="A")))["leafs"] == []
    assert finished(leafz(busy, LeafzOptions(account="$G")))["leafnodes"] == 1


def test_query_parameters_are_read() -> None:
    assert LeafzOptions.from_query(Query(b"subs=1&acc=A")) == LeafzOptions(True, "A")
    with pytest.raises(BadMonitorQuery):
        LeafzOptions.from_query(Query(b"subs=x"))


def test_varz_has_a_leafnode_block(busy: FakeServer) -> None:
    checked = TlsOptions(verify=True, ocsp_peer=OcspPeerOptions())
    remote = LeafRemoteOptions((LeafUrl("h"),), "A", tls=checked, deny_imports=("x",))
    leafnodes = LeafNodeOptions(port=-1, tls=checked, remotes=(remote,))
    busy.options = replace(busy.options, leafnodes=leafnodes)
    assert leaf_block(busy) == {
        "host": "0.0.0.0",
        "port": 17422,
        "auth_timeout": 2,
        "tls_timeout": 2,
        "tls_required": True,
        "tls_verify": True,
        "remotes": [
            {
                "local_account": "A",
                "urls": ["h:7422"],
                "tls_timeout": 2,
                "deny": {"imports": ["x"]},
                "tls_ocsp_peer_verify": True,
            }
        ],
        "tls_ocsp_peer_verify": True,
    }


def test_connz_lists_leaf_nodes(busy: FakeServer) -> None:
    """By account, subscription and cid."""
    (leaf,) = busy.leafs.linked()

    def rows(**options: Any) -> list[dict[str, Any]]:
        return [*finished(connz(busy, ConnzOptions(**options)))["connections"]]

    (row,) = rows(detail=True)
    assert (row["cid"], row["kind"], "type" in row) == (leaf.cid, "Leafnode", False)
    details = [*row["subscriptions_list_detail"]]
    assert "t" in [each["sid"] for each in details]
    assert all(each["sid"] == each["subject"] for each in details)
    assert len(rows(account=leaf.account)) == len(rows(account=leaf.account, filter_subject="t"))
    assert [row["cid"] for row in rows(cid=leaf.cid)] == [leaf.cid]
