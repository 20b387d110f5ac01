"""An operator gives a stream other servers. Its messages and consumers go along."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.jetstream.clustered.topologies import _link_by_gateways, _start
from tests.jetstream.operations.kit import at_rest, copies, filled, running, servers, tagged
from tests.jetstream.world import Received, World
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

REMOVE, EVACUATE = "STREAM.PEER.REMOVE.S", "STREAM.PEER.EVACUATE.S"
MOVE, UPDATE, CANCEL = "ACCOUNT.STREAM.MOVE.A.S", "STREAM.UPDATE.S", "STREAM.CANCEL_MOVE.S"
ALL = {"n1", "n2", "n3", "n4"}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with tagged(4) as cluster:
        yield cluster


def stop_the_spare(cluster: Cluster) -> str:
    """Stop the server without a replica, so that a change that needs it cannot end."""
    (spare,) = ALL - servers(cluster)
    cluster[spare].crash()
    cluster.advance(3)
    return spare


@pytest.mark.parametrize(
    ("api", "role", "storage"),
    [
        pytest.param(REMOVE, "leader", "file", marks=pytest.mark.slow),
        (REMOVE, "dead leader", "memory"),
        (REMOVE, "dead follower", "file"),
        (EVACUATE, "leader", "memory"),
        pytest.param(EVACUATE, "follower", "file", marks=pytest.mark.slow),
    ],
)
def test_another_server_takes_the_place_of_a_peer(
    cluster: Cluster, api: str, role: str, storage: str
) -> None:
    filled(cluster, storage=storage)
    info = cluster.client().request("STREAM.INFO.S")["cluster"]
    name = peer = info["leader"]
    if "follower" in role:
        name, peer = info["replicas"][0]["name"], info["replicas"][0]["peer"]
    if "dead" in role:
        cluster[name].crash()
        cluster.advance(0.1)
    assert running(cluster).request(api, {"peer": peer})["success"]
    assert at_rest(cluster) == ALL - {name}
    if "dead" in role:
        cluster[name].start()
        cluster.settle()
        cluster.until(lambda: name not in copies(cluster))


def test_a_peer_stays_if_no_other_server_fits(cluster: Cluster) -> None:
    filled(cluster, placement={"tags": ["!n4"]})
    client = cluster.client("n4")
    for api in REMOVE, EVACUATE, "CONSUMER.PEER.REMOVE.S.c", "CONSUMER.PEER.EVACUATE.S.c":
        assert client.refused(api, {"peer": "n1"}) == 10075
        assert client.refused(api, {"peer": "n4"}) == 10040
        assert client.refused(api) == client.refused(api, {"peer": ""}) == 10003
        assert client.refused(api, {"peer": 1}) == 10025
        assert client.refused(api.replace(".S", ".T"), {"peer": "n1"}) == 10059
    assert client.refused("CONSUMER.PEER.REMOVE.S.d", {"peer": "n1"}) == 10014
    assert client.refused(MOVE, {"server": "n1"}) == 10005
    assert client.refused(MOVE, {"server": "n4"}) == 10040
    assert client.refused(MOVE, {"server": "n9"}) == 10044
    assert client.refused(MOVE, {"server": "n1", "cluster": "D"}) == 10044
    assert client.refused(CANCEL) == 10129
    assert at_rest(cluster) == ALL - {"n4"}


def test_the_only_server_of_a_stream_is_replaced_only_with_its_data(cluster: Cluster) -> None:
    filled(cluster, num_replicas=1)
    first = cluster.leader_of("S")
    assert cluster.client().request(REMOVE, {"peer": first.name})["success"]
    (second,) = at_rest(cluster)
    assert second != first.name

    cluster[second].crash()
    cluster.advance(3)
    assert running(cluster).refused(REMOVE, {"peer": second}) == 10075
    assert running(cluster).request(EVACUATE, {"peer": second})["success"]
    cluster.advance(3)
    assert running(cluster).refused("STREAM.INFO.S") == 10118
    cluster[second].start()
    cluster.settle()
    assert second not in at_rest(cluster)


def test_a_stream_without_a_quorum_keeps_its_survivor_and_waits_for_other_peers() -> None:
    with tagged(5) as cluster:
        filled(cluster, placement={"tags": ["any"]})
        one, two, three = sorted(servers(cluster))
        cluster[one].crash()
        cluster[two].crash()
        cluster.advance(4)
        assert cluster.client(three).refused(REMOVE, {"peer": three}) == 10075
        assert cluster.client(three).request(REMOVE, {"peer": one})["success"]
        cluster.advance(5)
        assert cluster.serving("S") == []
        cluster[two].start()
        assert at_rest(cluster) > {two, three}


def test_the_account_and_the_system_account_may_move_a_stream(cluster: Cluster) -> None:
    config = filled(cluster, num_replicas=1)
    for machine, account in zip(cluster, ["A", "SYS", "SYS", "A"], strict=True):
        holder = cluster.leader_of("S")
        target = cluster.others(holder)[-1].name
        body = {"server": holder.name, "tags": [target]}
        assert cluster.client(machine, "B").refused(MOVE, body) == 10035
        answer = cluster.client(machine, account).request(MOVE, body)
        assert answer["type"] == "io.nats.jetstream.api.v1.stream_update_response"
        assert answer["config"] == config
        assert at_rest(cluster) == {target}
    system = cluster.client("n2", "SYS")
    assert system.refused("ACCOUNT.STREAM.MOVE.A.T", {}) == 10059
    assert system.refused("ACCOUNT.STREAM.MOVE.C.S", {}) == 10035
    assert system.refused("ACCOUNT.STREAM.CANCEL_MOVE.A.S") == 10129


def test_servers_that_fit_a_new_placement_keep_their_replicas(cluster: Cluster) -> None:
    config, client = filled(cluster, max_bytes=800_000_000), cluster.client()
    before = servers(cluster)
    assert "error" not in client.request(UPDATE, {**config, "placement": {"tags": ["any"]}})
    assert servers(cluster) == before
    leader = cluster.leader_of("S").name
    placement = {"tags": [f"!{leader}"]}
    answer = client.request(UPDATE, {**config, "placement": placement})
    assert answer["config"]["placement"] == placement
    assert at_rest(cluster) == ALL - {leader}
    assert client.request("STREAM.INFO.S")["config"]["placement"] == placement


@pytest.mark.parametrize("account", ["A", pytest.param("SYS", marks=pytest.mark.slow)])
def test_a_move_excludes_other_changes_until_it_is_cancelled(
    cluster: Cluster, account: str
) -> None:
    config = filled(cluster)
    before, spare = servers(cluster), stop_the_spare(cluster)
    client = running(cluster)
    moving = {**config, "placement": {"tags": [f"!{min(before)}"]}}
    assert client.refused(UPDATE, {**moving, "num_replicas": 2}) == 10123
    assert client.refused(UPDATE, {**moving, "retention": "interest"}) == 10123
    assert "desired" in client.request(UPDATE, moving)["cluster"]
    assert client.refused(UPDATE, {**moving, "num_replicas": 1}) == 10124
    assert client.refused(UPDATE, {**moving, "retention": "interest"}) == 10124
    assert client.refused(UPDATE, {**config, "placement": {"tags": ["any"]}}) == 10124
    assert client.refused(MOVE, {}) == 10124
    assert "error" not in client.request(UPDATE, {**moving, "max_msgs": 9})
    cluster.advance(2)
    desired = client.request("STREAM.INFO.S")["cluster"]["desired"]
    assert desired["status"]["description"] == f"waiting for {spare} to come online"

    api = CANCEL if account == "A" else "ACCOUNT.STREAM.CANCEL_MOVE.A.S"
    answer = cluster.client(client.machine, account).request(api)
    assert answer["type"] == "io.nats.jetstream.api.v1.stream_cancel_move_response"
    assert answer["config"] == {**config, "max_msgs": 9}
    assert at_rest(cluster) == before
    assert client.refused(CANCEL) == 10129


def test_changes_of_the_number_of_replicas_stack_and_are_cancelled_together(
    cluster: Cluster,
) -> None:
    config = filled(cluster, num_replicas=1)
    before = servers(cluster)
    cluster.others(*before)[-1].crash()
    cluster.advance(3)
    client = running(cluster)
    for replicas in 2, 4:
        got = client.begin(f"$JS.API.{UPDATE}", encoded({**config, "num_replicas": replicas}))
    cluster.until(lambda: got)
    assert got[0].json["config"]["num_replicas"] == 4
    assert client.request("STREAM.INFO.S")["cluster"]["desired"]["origin"] == {"replicas": 1}
    assert client.refused(MOVE, {}) == 10226
    moving = {**config, "num_replicas": 4, "placement": {"tags": ["any"]}}
    assert client.refused(UPDATE, moving) == 10226
    assert client.request(CANCEL)["config"] == config
    assert at_rest(cluster) == before


def test_the_replacement_of_a_peer_is_no_move(cluster: Cluster) -> None:
    filled(cluster)
    before, spare = servers(cluster), stop_the_spare(cluster)
    client = running(cluster)
    assert client.request(EVACUATE, {"peer": min(before)})["success"]
    assert "origin" not in client.request("STREAM.INFO.S")["cluster"]["desired"]
    assert client.refused(CANCEL) == 10129
    assert client.refused(MOVE, {}) == 10226
    assert copies(cluster) == before
    cluster[spare].start()
    cluster.settle()
    assert at_rest(cluster) == ALL - {min(before)}


def encoded(body: Any) -> bytes:
    return json.dumps(body).encode()


@pytest.mark.parametrize("replicas", [1, 3])
def test_publishers_get_an_answer_to_each_message_while_the_leader_moves(
    cluster: Cluster, replicas: int
) -> None:
    config, client = filled(cluster, num_replicas=replicas), cluster.client()
    leader = cluster.leader_of("S")
    moving = {**config, "placement": {"tags": [f"!{leader.name}"]}}
    updated = client.begin(f"$JS.API.{UPDATE}", encoded(moving))
    answers: list[list[Received]] = []
    for _ in range(300):
        answers.append(cluster.client(leader).begin("S.a"))
        cluster.advance(0.002)
    assert cluster.leader_of("S") is not leader
    assert "error" not in updated[0].json
    assert [len(each) for each in answers] == [1] * 300
    stored = [each[0].json["seq"] for each in answers if each[0].payload]
    assert stored == [*range(4, 4 + len(stored))]
    assert leader.name not in at_rest(cluster, 3 + len(stored))


def test_a_stream_goes_to_another_cluster_if_its_own_has_no_other_server() -> None:
    with Cluster(4, start=False) as cluster:
        _link_by_gateways(cluster, "EEWW")
        _start(cluster)
        filled(cluster, num_replicas=2)
        assert servers(cluster) == {"n1", "n2"}
        assert cluster.client("n3").refused(REMOVE, {"peer": "n1"}) == 10075
        assert "error" not in cluster.client("n4", "SYS").request(MOVE, {"server": "n1"})
        assert at_rest(cluster) == {"n3", "n4"}
        assert cluster.client().request("STREAM.INFO.S")["cluster"]["name"] == "W"


def test_a_stream_gets_no_replicas_if_its_server_has_too_many_replicated_ones() -> None:
    with tagged(4, jetstream="limits { max_ha_assets: 1 }") as cluster:
        client = cluster.client()
        holder = client.stream("T", num_replicas=2)["cluster"]["leader"]
        config = {
            **filled(cluster, num_replicas=1, placement={"tags": [holder]}),
            "placement": None,
        }
        assert client.refused(UPDATE, {**config, "num_replicas": 2}) == 10023


@pytest.mark.parametrize("api", [MOVE, REMOVE, "CONSUMER.PEER.EVACUATE.S.c"])
def test_a_server_that_is_in_no_cluster_says_so(api: str) -> None:
    assert World().refused(api, {"peer": "n1"}) == 10010
