"""Leaf nodes and clusters as real processes, of this server and of nats-server."""

from __future__ import annotations

import asyncio

import nats
import pytest

from tests.cluster.leaf_pairs import Inbox, settled
from tests.support.aio import until
from tests.support.ports import free_port
from tests.support.servers import Cluster

pytestmark = pytest.mark.compared


def remote(port: int, more: str = "") -> str:
    """The configuration of a leaf node."""
    return f'leafnodes {{ remotes [ {{ url: "nats-leaf://127.0.0.1:{port}"\n{more} }} ] }}'


@pytest.mark.parametrize(
    ("hub", "one", "two"),
    [
        ("native", "python", "native"),
        ("newer", "native", "python"),
        ("python", "newer", "native"),
        ("native", "newer", "newer"),
    ],
)
def test_all_members_of_a_cluster_may_connect_to_one_hub(
    cluster: Cluster, hub: str, one: str, two: str
) -> None:
    """The hub has no cluster. No loop is reported, and each message arrives once."""
    port = free_port()

    def links() -> list[int]:
        return sorted(leaf["id"] for leaf in cluster.page("hub", "leafz")["leafs"] or [])

    async def run() -> None:
        cluster.start("hub", hub, f'leafnodes {{ listen: "127.0.0.1:{port}" }}')
        cluster.join("one", one, top=remote(port))
        cluster.join("two", two, "one", top=remote(port))
        await until(lambda: cluster.meshed("one", "two") and len(links()) == 2)
        before = links()
        above, first, second = [
            await nats.connect(cluster.servers[name].url) for name in ("hub", "one", "two")
        ]
        inbox = Inbox()
        await above.subscribe("all", cb=inbox.receive)
        for number, (publisher, other) in enumerate(((first, second), (second, first))):
            # If a member wrongly forwarded the hub's interest, it would arrive before this, in both
            # directions:
            await settled(publisher, other, f"route.{number}")
            await settled(other, publisher, f"back.{number}")
            await settled(publisher, above, f"link.{number}")
            await publisher.publish("all", b"%d" % number)
            # a second copy would take the path through the other member, and arrive before the last
            # of these
            await settled(publisher, other, f"after.{number}")
            await settled(other, above, f"last.{number}")
        assert [message.data for message in inbox.messages] == [b"0", b"1"]
        assert links() == before
        for client in (above, first, second):
            await client.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("near", "far"),
    [("native", "python"), ("newer", "native"), ("python", "newer")],
)
def test_isolated_leaf_node_gets_no_interest_of_other_leaf_nodes(
    cluster: Cluster, near: str, far: str
) -> None:
    """Also of those that are connected to other members."""
    ports = {"near": free_port(), "far": free_port()}

    def announced(name: str) -> list[str]:
        links = cluster.page(name, "leafz?subs=1")["leafs"] or []
        return [subject for link in links for subject in link.get("subscriptions_list") or []]

    async def run() -> None:
        for name, kind, *routes in (("near", near), ("far", far, "near")):
            listener = f'leafnodes {{ listen: "127.0.0.1:{ports[name]}"\nno_advertise: true }}'
            cluster.join(name, kind, *routes, top=listener)
        await until(lambda: cluster.meshed("near", "far"))
        cluster.start("source", "native", remote(ports["near"]))
        cluster.start("open", "native", remote(ports["far"]))
        cluster.start("isolated", "native", remote(ports["far"], "request_isolation: true"))
        clients = {
            name: await nats.connect(cluster.servers[name].url)
            for name in ("source", "near", "isolated")
        }
        inbox = Inbox()
        await clients["source"].subscribe("of.a.leaf", cb=inbox.receive)
        await until(lambda: "of.a.leaf" in announced("open"))
        await clients["near"].subscribe("of.a.client")
        await until(lambda: "of.a.client" in announced("isolated"))
        assert "of.a.leaf" not in announced("isolated")
        # the leaf node still receives the interest of clients in the cluster
        await clients["near"].publish("of.a.leaf", b"1")
        await until(lambda: inbox.messages)
        for client in clients.values():
            await client.close()

    asyncio.run(run())
