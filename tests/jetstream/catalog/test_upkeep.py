"""The meta leader finds servers for the streams that need some, and says when it cannot."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.parts.replication import Replication
from tests.jetstream.catalog.kit import formed, health, logged, reload, servers_of, stored
from tests.jetstream.operations.kit import tagged
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def ask(cluster: Cluster, api: str, server: str) -> None:
    assert cluster.client("n1", "SYS").request(f"SERVER.{api}", {"peer": server})["success"]
    cluster.advance(2)


def test_a_stream_that_has_lost_a_replica_gets_a_server_that_fits_later() -> None:
    with tagged(4) as cluster:
        spare = cluster["n4"]
        spare.config = spare.config.replace('"any"', '"other"')
        reload(spare)
        cluster.advance(2)
        cluster.client().stream(placement={"tags": ["any"]})
        cluster.client().publish("S.a")
        cluster["n3"].crash()
        formed(cluster)
        ask(cluster, "REMOVE", "n3")
        cluster.advance(11)
        assert len(logged(cluster, "A > S has only 2 of its 3 replicas: no suitable peers")) == 1

        spare.config = spare.config.replace('"other"', '"any"')
        reload(spare)
        cluster.advance(3)
        assert servers_of(cluster) == ["n1", "n2", "n4"]
        assert stored(cluster, spare) == 1


@pytest.mark.parametrize(
    ("database", "reason"),
    [("n1", "the store of n1 supports no moves"), ("n2", "no other server can take the place")],
)
def test_a_stream_moves_neither_from_a_database_nor_into_one(
    monkeypatch: pytest.MonkeyPatch, database: str, reason: str
) -> None:
    def describe(replication: Replication) -> Any:
        record, report = original(replication)
        return record._replace(replicates=record.name != database), report

    original = Replication.describe
    monkeypatch.setattr(Replication, "describe", describe)
    with tagged(2) as cluster:
        client = cluster.client()
        for name, storage in ("S", "file"), ("M", "memory"):
            config = client.stream(
                name, num_replicas=1, storage=storage, placement={"tags": ["n1"]}
            )
            client.request(f"STREAM.UPDATE.{name}", {**config["config"], "placement": None})
        if database == "n2":
            elsewhere = {"name": "S", "subjects": ["S.>"], "placement": {"tags": ["n2"]}}
            assert client.refused("STREAM.UPDATE.S", elsewhere) == 10005
        ask(cluster, "EVACUATE", "n1")
        assert [servers_of(cluster, name) for name in "SM"] == [["n1"], ["n2"]]
        assert logged(cluster, f"A > S is not moved: {reason}").count(formed(cluster).name) == 1
        assert [health(each) for each in cluster] == ["", ""]
