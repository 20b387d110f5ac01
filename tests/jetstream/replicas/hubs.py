"""A simulated cluster whose servers are leaf nodes of different hubs."""

from __future__ import annotations

from contextlib import contextmanager

from tests.jetstream.clustered.topologies import _edit, _link_by_gateways, _start, _turn_off
from tests.jetstream.replicas.handovers import leaf_of, warnings
from tests.simulation.cluster import Cluster

#: the cluster of each hub; those with several names have gateways
HUBS = {"one": "H", "cluster": "HHH", "supercluster": "HHHW", "hub of hubs": "HH"}


@contextmanager
def behind(kind, *, names="", seed=1, more="", edit=lambda cluster: None):
    """Yield the cluster of n1 to n3, which connect to different hubs, and those hubs."""
    with Cluster(3, seed, "domain: edge", more, start=False) as cluster:
        edge, hubs = [*cluster], [cluster.add() for _ in HUBS[kind]]
        _link_by_gateways(hubs, names or HUBS[kind])
        for each in hubs:
            each.config += f"leafnodes {{ host: {each.address}, port: 7422 }}\n"
            if kind != "supercluster":
                _edit(each, r"gateway \{.*", "")
        for each, hub in zip(edge, hubs * 3, strict=False):
            each.config += leaf_of(hub)
        if kind == "hub of hubs":
            top = cluster.add()
            _edit(top, r"cluster \{.*", f"leafnodes {{ host: {top.address}, port: 7422 }}")
            for each in hubs:
                _edit(each, r"leafnodes \{", leaf_of(top).removesuffix("}\n") + ",")
            hubs.append(top)
        for each in hubs:
            _turn_off(each)
        edit(cluster)
        _start(cluster)
        cluster.network.latency = 0.005
        yield cluster, hubs


def ignore_signals(hub):
    """As a nats-server or an earlier release does."""
    hub.server.leafs.context.relay = hub.server.cluster.context.relay = None


def is_duplicate_logged(cluster):
    return any("may store messages twice" in each for each in warnings(cluster))


def lead_two(cluster):
    """Let n1 lead two streams, without the choice that would exempt them from balancing."""
    for name in "S", "T":
        cluster.client().stream(name)
        while cluster.leader_of(name).name != "n1":
            cluster.advance(0.5)
            cluster.client().request(f"STREAM.LEADER.STEPDOWN.{name}")
