"""Three servers are one JetStream: each request has one answer, whichever server it is sent to."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.consensus.kit import needs_engine
from tests.simulation.cluster import Cluster

pytestmark = needs_engine


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3) as cluster:
        yield cluster


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("storage", ["file", "memory"])
def test_all_servers_have_the_same_stream(cluster: Cluster, replicas: int, storage: str) -> None:
    one, two, three = map(cluster.client, cluster)
    created = one.stream(num_replicas=replicas, storage=storage, retention="workqueue")
    assert len(created["cluster"].get("replicas", [])) == replicas - 1
    two.consumer()
    assert [each.publish("S.a")["seq"] for each in (one, two, three)] == [1, 2, 3]
    assert len(three.pull({"batch": 1})) == 1
    for each in one, two, three:
        assert each.request("STREAM.INFO.S")["state"]["messages"] == 3
        assert each.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 1
        assert each.request("STREAM.NAMES")["streams"] == ["S"]
        assert [info["state"]["messages"] for info in each.request("STREAM.LIST")["streams"]] == [3]
        assert each.request("INFO")["streams"] == 1
        assert each.refused("STREAM.INFO.T") == 10059
    assert two.request("STREAM.DELETE.S")["success"]
    assert [each.refused("STREAM.INFO.S") for each in (one, two, three)] == [10059] * 3


def test_a_stream_and_its_consumer_survive_their_leader(cluster: Cluster) -> None:
    cluster.client().stream()
    cluster.client().consumer()
    cluster.client().publish("S.a")
    first = cluster.leader_of("S")
    first.power_cut()
    client = cluster.client(cluster.others(first, cluster.leader_of("S"))[0])
    assert client.request("STREAM.INFO.S")["state"]["messages"] == 1
    assert client.publish("S.a")["seq"] == 2
    first.start()
    cluster.settle()
    cluster.leader_of("S").power_cut()
    client = cluster.client(cluster.leader_of("S"))
    assert len(client.pull({"batch": 2})) == 2
