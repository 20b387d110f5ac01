"""An operator asks for another leader of a stream."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.jetstream.operations.kit import filled, tagged
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

STREAM, CONSUMER = "STREAM.LEADER.STEPDOWN.S", "CONSUMER.LEADER.STEPDOWN.S.c"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with tagged(3) as cluster:
        yield cluster


def test_another_server_leads_when_the_answer_comes(cluster: Cluster) -> None:
    filled(cluster)
    for seq, (machine, api) in enumerate(zip([*cluster] * 2, [STREAM, CONSUMER] * 3, strict=True)):
        client, before = cluster.client(machine), cluster.leader_of("S")
        answer, kind = client.request(api), api.split(".")[0].lower()
        assert answer == {
            "type": f"io.nats.jetstream.api.v1.{kind}_leader_stepdown_response",
            "success": True,
        }
        assert client.request("CONSUMER.INFO.S.c")["cluster"]["leader"] != before.name
        assert client.publish("S.a")["seq"] == seq + 4


def test_a_placement_chooses_the_successor(cluster: Cluster) -> None:
    filled(cluster)
    client = cluster.client()
    for choice in 0, 1, 1, 0:
        name = cluster.others(cluster.leader_of("S"))[choice].name
        assert client.request(STREAM, {"placement": {"preferred": name}})["success"]
        assert cluster.leader_of("S").name == name
        name = cluster.others(name)[choice].name
        placement = {"cluster": "C", "tags": ["any", name.upper()]}
        assert client.request(CONSUMER, {"placement": placement})["success"]
        assert cluster.leader_of("S").name == name


def test_the_leader_stays_if_no_follower_fits(cluster: Cluster) -> None:
    filled(cluster)
    client, leader = cluster.client(), cluster.leader_of("S")
    for placement, text in [
        ({"preferred": leader.name}, f'preferred server "{leader.name}" is already leader'),
        ({"preferred": "n9"}, 'preferred server "n9" not known'),
        ({"tags": [leader.name]}, "no replacement peer connected"),
        ({"cluster": "D"}, "no replacement peer connected"),
    ]:
        error = client.request(STREAM, {"placement": placement})["error"]
        assert error == {"code": 400, "err_code": 10005, "description": text}
    assert client.refused(STREAM, {"placement": 1}) == 10025
    assert client.refused("STREAM.LEADER.STEPDOWN.T") == 10059
    assert client.refused("CONSUMER.LEADER.STEPDOWN.S.d") == 10014
    assert cluster.leader_of("S") is leader


def test_another_follower_stands_in_for_a_preferred_one_that_is_down(cluster: Cluster) -> None:
    filled(cluster)
    down, other = cluster.others(cluster.leader_of("S"))
    down.crash()
    cluster.advance(3)
    client = cluster.client(other)
    assert client.refused(STREAM, {"placement": {"tags": [down.name]}}) == 10005
    assert client.request(STREAM, {"placement": {"preferred": down.name}})["success"]
    assert cluster.leader_of("S") is other


def test_a_stream_with_one_replica_stays_where_it_is(cluster: Cluster) -> None:
    filled(cluster, num_replicas=1)
    holder = cluster.leader_of("S")
    assert all(cluster.client(each).request(STREAM)["success"] for each in cluster)
    assert cluster.client().request(CONSUMER)["success"]
    assert cluster.leader_of("S") is holder
