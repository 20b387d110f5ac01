"""Of requests that arrive together, exactly as many succeed as there is room for."""

import json

import pytest

from tests.jetstream.clustered.looking import config
from tests.jetstream.clustered.topologies import _link_by_gateways, _start
from tests.simulation.cluster import Cluster

#: one stream of this size fits on a server
LARGE = 700 * 2**20


def race(cluster, entrances, action, configs):
    """Send all requests at once; return the error numbers, 0 for success."""
    clients = [cluster.client(each) for each in entrances]
    for client in clients:
        client.request("INFO")
    answers = [
        client.begin(f"$JS.API.STREAM.{action}.{each['name']}", json.dumps(each).encode())
        for client, each in zip(clients * len(configs), configs, strict=False)
    ]
    cluster.until(lambda: all(answers), 5)
    return sorted(each.json.get("error", {}).get("err_code", 0) for (each,) in answers)


@pytest.mark.parametrize("entrances", [["n1"], ["n1", "n2", "n3"]], ids=len)
@pytest.mark.parametrize(
    ("clusters", "replicas", "size", "room"),
    [
        ("EEE", 1, LARGE, 3),
        pytest.param("EEE", 1, LARGE // 8, 33, marks=pytest.mark.slow),
        ("EEEE", 2, LARGE, 2),
        ("EEWW", 2, LARGE, 2),
    ],
)
def test_new_streams(clusters, replicas, size, room, entrances):
    with Cluster(len(clusters), start=False) as cluster:
        _link_by_gateways(cluster, clusters)
        _start(cluster)
        for more in (0, 2, 0):
            names = [f"S{number}" for number in range(room + more)]
            configs = [config(name, num_replicas=replicas, max_bytes=size) for name in names]
            assert race(cluster, entrances, "CREATE", configs) == [0] * room + [10005] * more
            for name in names:
                cluster.client().request(f"STREAM.DELETE.{name}")


def test_streams_that_grow(cluster):
    for machine in cluster:
        cluster.client().stream(machine.name)
        preferred = {"placement": {"preferred": machine.name}}
        cluster.client().request(f"STREAM.LEADER.STEPDOWN.{machine.name}", preferred)
    configs = [config(machine.name, max_bytes=LARGE) for machine in cluster]
    assert race(cluster, cluster, "UPDATE", configs) == [0, 10047, 10047]
