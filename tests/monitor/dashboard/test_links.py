"""The neighbours of a server."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from pubsub.interfaces import LinkCounters
from pubsub.monitor.dashboard.links import LinkRates, Links
from tests.monitor.fakes import FakeLink, FakeServer
from tests.support.finished import finished


def connection(cid: int, **fields: Any) -> Any:
    """A connection to another server."""
    return SimpleNamespace(
        cid=cid, link=FakeLink(), rtt=0.001, host="192.0.2.1", port=cid, spoke=False, **fields
    )


def test_connections_to_one_server_are_added_up(server: FakeServer) -> None:
    server.clock.advance(1)
    routes = [connection(cid, remote_name="b", remote_id="NB") for cid in (1, 2)]
    routes[1].link = None
    server.cluster.members.routes = lambda: routes  # type: ignore[method-assign]
    view = Links(server, LinkRates(server, server.clock))
    finished(view.update())
    server.clock.advance(2)
    routes[0].link.traffic = LinkCounters(4, 40, 2, 20, 7, 0, 0)
    members = finished(view.update())["members"]
    assert members == {
        "total": 1,
        "rows": [
            {
                "in": 2.0, "out": 1.0, "bytes": 30.0, "connections": 2, "pending": 7, "name": "b",
                "address": "192.0.2.1:2", "rtt": 0.001,
            }
        ],
    }  # fmt: skip


def test_other_clusters_leaf_nodes_and_hubs(server: FakeServer) -> None:
    server.clock.advance(1)
    leaf, hub = connection(3, remote_server="leaf"), connection(4, remote_server="hub")
    hub.spoke = True
    there = connection(5, name="B")
    server.gateways.outbound = lambda: [there]  # type: ignore[method-assign]
    server.leafs.linked = lambda: [leaf, hub]  # type: ignore[method-assign]
    url = SimpleNamespace(address="192.0.2.9:7422")
    server.leafs.disconnected.append(SimpleNamespace(urls=[url]))
    drawn = finished(Links(server, LinkRates(server, server.clock)).update())
    assert (drawn["server"], drawn["missing"]) == ("edge", ["192.0.2.9:7422"])
    names = {
        kind: [row["name"] for row in drawn[kind]["rows"]] for kind in ("clusters", "leafs", "hubs")
    }
    assert names == {"clusters": ["B"], "leafs": ["leaf"], "hubs": ["hub"]}


def test_number_of_drawn_servers_is_limited(server: FakeServer) -> None:
    server.clock.advance(1)
    leafs = [connection(cid, remote_server=f"l{cid}") for cid in range(1000)]
    server.leafs.linked = lambda: leafs  # type: ignore[method-assign]
    drawn = finished(Links(server, LinkRates(server, server.clock)).update())
    assert (drawn["leafs"]["total"], len(drawn["leafs"]["rows"])) == (1000, 12)
