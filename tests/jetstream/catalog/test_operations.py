"""What the system account can ask of the meta group."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pubsub.jetstream.catalog import operations
from pubsub.jetstream.catalog.info import peer_id
from tests.jetstream.catalog.kit import formed, health, logged, meta_of, servers_of, stored
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

STEP_DOWN = "META.LEADER.STEPDOWN"


def refusal(cluster: Cluster, api: str, body: Any) -> tuple[int, str]:
    error = cluster.client("n1", "SYS").request(api, body)["error"]
    return error["err_code"], error["description"]


def test_the_leader_steps_down_for_any_server_or_a_chosen_one() -> None:
    with Cluster(3, more="server_tags: [{name}]") as cluster:
        admin = cluster.client("n2", "SYS")
        events = admin.listen("$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED")
        first = formed(cluster)
        assert admin.request(STEP_DOWN) == {
            "type": "io.nats.jetstream.api.v1.meta_leader_stepdown_response",
            "success": True,
        }
        second = formed(cluster)
        (third,) = cluster.others(first, second)
        for placement in ({"tags": [third.name.upper()]}, {"preferred": "n1"}):
            assert admin.request(STEP_DOWN, {"placement": placement})["success"]
            formed(cluster)
        elected = [json.loads(each.payload) for each in events]
        assert [each["leader"] for each in elected] == [second.name, third.name, "n1"]
        assert [each["name"] for each in elected[-1]["replicas"]] == ["n2", "n3"]
        for placement, text in (
            ({"preferred": "n1"}, 'preferred server "n1" is already leader'),
            ({"preferred": "x"}, 'preferred server "x" not known'),
            ({"cluster": "x"}, "no replacement peer connected"),
        ):
            assert refusal(cluster, STEP_DOWN, {"placement": placement}) == (10005, text)


@pytest.mark.parametrize("api", ["SERVER.REMOVE", "SERVER.EVACUATE"])
def test_bad_requests_are_refused_and_other_accounts_cannot_ask(api: str) -> None:
    with Cluster(3) as cluster:
        formed(cluster)
        for body, code in ((None, 10003), ([1], 10025), ({"x": 1}, 10025), ({"peer": "x"}, 10044)):
            assert refusal(cluster, api, body)[0] == code
        cluster.client().send(f"$JS.API.{api}", b'{"peer": "n3"}')
        servers = meta_of(formed(cluster)).catalog.servers.values()
        assert [each.evacuating for each in servers] == [False] * 3


def test_streams_of_a_removed_server_get_another_one_or_wait_for_the_next() -> None:
    with Cluster(4) as cluster:
        client, admin = cluster.client(), cluster.client("n1", "SYS")
        events = admin.listen("$JS.EVENT.ADVISORY.SERVER.REMOVED")
        client.stream()
        client.publish("S.a")
        for expected in (3, 2):
            victim = servers_of(cluster)[-1]
            cluster[victim].crash()
            formed(cluster)
            assert admin.request("SERVER.REMOVE", {"peer_id": peer_id(victim)})["success"]
            cluster.advance(2)
            assert len(servers_of(cluster)) == expected
            assert victim not in servers_of(cluster)
            assert json.loads(events.pop().payload)["server"] == victim
        assert len(meta_of(formed(cluster)).group.members.replicas) == 2
        cluster.add().start()
        cluster.advance(5)
        assert "n5" in servers_of(cluster)
        assert stored(cluster, "n5") == 1


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.slow
def test_a_removed_server_stays_away_until_a_later_restart(
    leads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(operations, "_BARRED", 20 * 10**9)
    with Cluster(3, more="server_tags: [{name}]") as cluster:
        leader = formed(cluster)
        victim = leader if leads else cluster.others(leader)[0]
        others = cluster.others(victim)
        cluster.client().stream(num_replicas=1, placement={"tags": [victim.name]})
        cluster.client().publish("S.a")
        assert cluster.client("n1", "SYS").request("SERVER.REMOVE", {"peer": victim.name})[
            "success"
        ]
        for _ in range(2):
            cluster.advance(6)
            assert "this server was removed from the cluster" in health(victim)
            assert len(meta_of(formed(cluster, others)).group.members.replicas) == 2
            assert cluster.client(others[0]).refused("STREAM.INFO.S") == 10118
            victim.restart()
        assert logged(cluster, "its only replica is on a removed server")
        cluster.advance(10)
        formed(cluster)
        assert cluster.leader_of() is victim
        assert stored(cluster, others[0]) == 1


@pytest.mark.slow
def test_a_removed_server_that_returns_does_not_bring_a_deleted_stream_back() -> None:
    with Cluster(3) as cluster:
        cluster.patch.setattr(operations, "_BARRED", 0)
        cluster.client().stream()
        cluster["n3"].crash()
        formed(cluster)
        assert cluster.client("n1", "SYS").request("SERVER.REMOVE", {"peer": "n3"})["success"]
        cluster.advance(2)
        assert cluster.client().request("STREAM.DELETE.S")["success"]
        cluster["n3"].start()
        formed(cluster)
        cluster.advance(2)
        assert cluster.client("n3").refused("STREAM.INFO.S") == 10059


def test_a_removal_that_would_cost_the_quorum_is_refused() -> None:
    with Cluster(3) as cluster:
        formed(cluster)
        cluster["n3"].crash()
        formed(cluster)
        text = "the other servers would have no quorum"
        assert refusal(cluster, "SERVER.REMOVE", {"peer": "n2"}) == (10041, text)


@pytest.mark.slow
def test_an_evacuated_server_gives_its_streams_away_and_takes_none_until_its_restart() -> None:
    with Cluster(4) as cluster:
        client, names = cluster.client("n2"), [f"S{number}" for number in range(8)]
        for number, name in enumerate(names):
            client.stream(name, num_replicas=1 if number < 4 else 3)
            client.publish(f"{name}.a")
        assert sum("n1" in servers_of(cluster, name) for name in names) == 4
        assert cluster.client("n2", "SYS").request("SERVER.EVACUATE", {"peer": "n1"})["success"]
        cluster.advance(5)
        assert formed(cluster).name != "n1"
        assert not any("n1" in servers_of(cluster, name) for name in names)
        assert [stored(cluster, "n1", name) for name in names] == [1] * 8
        assert cluster["n1"].server.jetstream.usage.stored["file"] == 0
        assert client.refused("STREAM.CREATE.T", {"name": "T", "num_replicas": 4}) == 10005
        cluster["n1"].restart()
        formed(cluster)
        client.stream("T", num_replicas=4)


def rescue(cluster: Cluster, needed: int) -> list[Any]:
    body = json.dumps({"quorum_needed": needed}).encode()
    answers = cluster.client("n1", "SYS").send("$JS.API.META.RESCUE", body)
    return sorted((json.loads(each.payload) for each in answers), key=lambda each: each["server"])


def test_a_rescue_forms_a_new_group_which_returning_servers_join() -> None:
    with Cluster(5, more="server_tags: [{name}]") as cluster:
        client, admin = cluster.client(), cluster.client("n1", "SYS")
        events = admin.listen("$JS.EVENT.ADVISORY.SERVER.META_RESCUE")
        client.stream(num_replicas=1, placement={"tags": ["n1"]})
        assert {each["error"]["err_code"] for each in rescue(cluster, 2)} == {10224}
        # the survivors never learn of this stream
        cluster.partition("n1", "n2")
        formed(cluster, cluster.others("n1", "n2"))
        cluster.client("n3").stream("T", num_replicas=1, placement={"tags": ["n3"]})
        cluster.client("n3").publish("T.a")
        for machine in cluster.others("n1", "n2"):
            machine.crash()
        cluster.heal()
        cluster.advance(6)
        for needed, text in ((0, "between 1 and"), (4, "between 1 and"), (3, "only 2 servers")):
            assert [text in it["error"]["description"] for it in rescue(cluster, needed)] == [
                True
            ] * 2
        assert [(it["prev_quorum"], it["new_quorum"]) for it in rescue(cluster, 2)] == [(3, 2)] * 2
        formed(cluster)
        assert len(events) == 2
        assert admin.request("SERVER.REMOVE", {"peer": "n5"})["success"]
        assert client.stream("U", num_replicas=2)
        assert stored(cluster, "n2") == 0
        for name in ("n3", "n4"):
            cluster[name].start()
        formed(cluster)
        cluster.leader_of("T")
        assert [stored(cluster, "n4", name) for name in "STU"] == [0, 1, 0]


def test_the_pages_describe_the_group_as_nats_server_does() -> None:
    with Cluster(3) as cluster:
        leader = formed(cluster)
        cluster["n3"].crash()
        cluster.advance(1)
        admin = cluster.client("n2", "SYS")
        (answer,) = admin.send("$SYS.REQ.SERVER.PING.JSZ", b'{"leader_only": true}')
        group = json.loads(answer.payload)["data"]["meta_cluster"]
        assert (group["name"], group["leader"], group["peer"]) == ("C", "n1", peer_id(leader.name))
        assert (group["cluster_size"], group["quorum_needed"]) == (3, 2)
        states = [(it["name"], it["current"], it.get("offline")) for it in group["replicas"]]
        assert states == [("n2", True, None), ("n3", False, True)]
        answers = [json.loads(each.payload) for each in admin.send("$SYS.REQ.SERVER.PING")]
        metas = {each["server"]["name"]: each["statsz"]["jetstream"]["meta"] for each in answers}
        assert [(it["leader"], "replicas" in it) for _, it in sorted(metas.items())] == [
            ("n1", True),
            ("n1", False),
        ]


@pytest.mark.parametrize("how", ["enter_lame_duck", "shutdown"])
def test_a_leaving_server_hands_its_leaderships_over(how: str) -> None:
    with Cluster(3, more="server_tags: [{name}]") as cluster:
        cluster.client().stream()
        machine = cluster.leader_of()
        if formed(cluster) is not machine:
            cluster.client("n1", "SYS").request(
                STEP_DOWN, {"placement": {"preferred": machine.name}}
            )
        cluster.client(machine).listen("keeps.it.running")
        others = cluster.others(machine)
        # so that no closed route starts an election
        cluster.patch.setattr(machine.server.cluster.members, "close_all", lambda: None)
        cluster.patch.setattr(machine.server.part("jetstream").replication.founding, "close", list)
        cluster.patch.setattr(machine.server, "_on_stopped", None)
        with machine.process.entered():
            getattr(machine.server, how)()
        formed(cluster, others, seconds=0.5)
        assert cluster.serving() in ([others[0]], [others[1]])
        config = {"name": "T", "placement": {"tags": [machine.name]}}
        if how == "enter_lame_duck":
            assert cluster.client(others[0]).refused("STREAM.CREATE.T", config) == 10005
