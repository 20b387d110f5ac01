"""Leaders and followers on /jsz, /raftz, /metrics and the dashboard."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.monitor.dashboard.streams import ConsumerTable, StreamRates, StreamTable
from pubsub.monitor.metrics.replicas import FOLLOWERS, REPLICAS, REPLICATION
from pubsub.monitor.query import Query
from tests.monitor.clustered.pages import get, metrics
from tests.support.finished import finished

if TYPE_CHECKING:
    from tests.simulation.cluster import Cluster
    from tests.simulation.machine import Machine


def streams(machine: Machine, query: str) -> dict[str, Any]:
    (account,) = get(machine, f"/jsz?acc=A&{query}")[1]["account_details"]
    return {each["name"]: each for each in account.get("stream_detail", ())}


def test_jsz_has_the_streams_and_consumers_of_followers(cluster: Cluster) -> None:
    leader, client = cluster.leader_of(), cluster.client()
    client.pull({"batch": 1})
    cluster.advance(1)
    group = client.request("STREAM.INFO.S")["cluster"]["raft_group"]
    for machine in cluster:
        page, leads = get(machine, "/jsz?raft=1&acc=A")[1], int(machine is leader)
        totals = [page[name] for name in ("streams", "consumers", "messages", "ha_assets")]
        assert totals == [1, 1, 1, 2]
        assert page["bytes"] == page["storage"] == page["account_details"][0]["storage"] > 0
        assert page.get("streams_leader", 0) == page.get("consumers_leader", 0) == leads
        stream = streams(machine, "consumers=1&raft=1&config=1")["S"]
        assert (stream["cluster"]["leader"], stream["stream_raft_group"]) == (leader.name, group)
        (named,) = stream["consumer_raft_groups"]
        assert (named["name"], named["raft_group"][:6]) == ("c", "C-R3F-")
        assert [named] == streams(leader, "consumers=1&raft=1")["S"]["consumer_raft_groups"]
        assert (stream["state"]["last_seq"], stream["config"]["num_replicas"]) == (1, 3)
        (consumer,) = stream["consumer_detail"]
        assert (consumer["delivered"]["stream_seq"], consumer["num_ack_pending"]) == (1, 1)
        assert [*streams(machine, "streams=1&stream-leader-only=1")] == ["S"] * leads


def test_streams_with_one_replica_have_different_group_names(cluster: Cluster) -> None:
    for name in "TU":
        cluster.client().stream(name, num_replicas=1)
    found = [streams(cluster.leader_of(name), "streams=1&raft=1")[name] for name in "TU"]
    assert len({each["stream_raft_group"] for each in found}) == 2
    assert found[0]["cluster"] == {"name": "C", "leader": cluster.leader_of("T").name}


def test_requests_for_leaders_get_only_their_answers(cluster: Cluster) -> None:
    operator = cluster.client("n1", "SYS")
    (answer,) = operator.send("$SYS.REQ.SERVER.PING.JSZ", b'{"leader_only": true}')
    assert answer.json["server"]["name"] == answer.json["data"]["meta_cluster"]["leader"]
    request = b'{"streams": true, "stream_leader_only": true}'
    answers = [each.json for each in operator.send("$SYS.REQ.ACCOUNT.A.JSZ", request)]
    listing = [each["server"]["name"] for each in answers if "stream_detail" in each["data"]]
    assert (len(answers), listing) == (3, [cluster.leader_of().name])


def test_raftz_shows_the_groups_of_an_account(cluster: Cluster) -> None:
    leader = cluster.leader_of()
    away, follower = cluster.others(leader)
    away.crash()
    cluster.client(leader).publish("S.a")
    cluster.advance(3)
    assert [*get(leader, "/raftz")[1]["SYS"]] == ["_meta_"]
    assert get(leader, "/raftz?acc=B") == get(leader, "/raftz?acc=A&group=x") == (200, {})
    ((name, own),) = get(leader, "/raftz?acc=A")[1]["A"].items()
    other = get(follower, f"/raftz?acc=A&group={name}")[1]["A"][name]
    assert (own["state"], other["state"]) == ("LEADER", "FOLLOWER")
    assert own["id"] == own["leader"] == other["leader"]
    assert (own["size"], own["quorum_needed"], own["term"]) == (3, 2, other["term"])
    assert own["committed"] == own["applied"] == own["pindex"] == other["applied"]
    peers = {peer["name"]: peer for peer in own["peers"].values()}
    assert peers[follower.name]["last_replicated_index"] == own["committed"]
    assert peers[away.name]["last_replicated_index"] < own["committed"]
    answers = cluster.client(leader, "SYS").send("$SYS.REQ.SERVER.PING.RAFTZ", b'{"account":"A"}')
    assert [[*each.json["data"]["A"]] for each in answers] == [[name]] * 2


def test_sums_of_metrics_count_a_stream_once(cluster: Cluster) -> None:
    pages = [metrics(machine) for machine in cluster]

    def total(name: str) -> float:
        return sum(sum(page.get(name, {}).values()) for page in pages)

    for name in (
        "jetstream_server_total_streams", "jetstream_server_total_messages",
        "jetstream_server_total_consumers", "jetstream_stream_total_messages",
        "jetstream_consumer_num_pending", "pubsub_replica_leader", "pubsub_meta_leader",
    ):  # fmt: skip
        assert total(name) == 1, name
    assert total("jetstream_account_storage_used") == total("jetstream_stream_total_bytes")
    assert total("pubsub_replicas") == total("pubsub_replica_current") == 3
    assert total("pubsub_streams_degraded") == total("pubsub_replicas_not_current") == 0
    names = {each.name for group in (REPLICATION, REPLICAS, FOLLOWERS) for each in group.metrics}
    assert names <= metrics(cluster.leader_of()).keys()


def test_metrics_show_a_missing_follower_and_a_lost_quorum(cluster: Cluster) -> None:
    leader = cluster.leader_of()
    away, follower = cluster.others(leader)
    away.crash()
    for _ in range(3):
        cluster.client(leader).publish("S.a")
    cluster.advance(3)
    page = metrics(leader)

    def of(machine: Machine) -> list[float]:
        series = (page[f"pubsub_follower_{name}"] for name in ("current", "lag_entries"))
        return [value for each in series for key, value in each.items() if machine.name in key]

    assert (of(away), of(follower)) == ([0, 3], [1, 0])
    assert page["pubsub_streams_degraded"] == page["pubsub_meta_servers_offline"] == {(): 1}
    follower.crash()
    cluster.advance(5)
    page = metrics(leader)
    assert page["pubsub_replicas_without_leader"] == page["gnatsd_healthz_status"] == {(): 1}
    assert page["pubsub_meta_has_leader"] == {(): 0}


def table(machine: Machine) -> dict[str, Any]:
    with machine.process.entered():
        rates = StreamRates(machine.server, machine.process, lags=True)
        return finished(StreamTable(machine.server, rates, Query()).update())


def test_dashboard_shows_the_leader_and_the_lag_of_followers(cluster: Cluster) -> None:
    leader = cluster.leader_of()
    away, follower = cluster.others(leader)
    away.crash()
    cluster.client(leader).publish("S.a")
    cluster.advance(3)
    page = table(leader)
    assert (page["cluster"]["servers"], page["cluster"]["offline"]) == (3, [away.name])
    assert page["rows"][0]["replicas"] == {
        "leader": leader.name,
        "followers": [
            {"name": away.name, "state": "offline", "lag": 1},
            {"name": follower.name, "state": "current", "lag": 0},
        ],
        "problem": "",
    }
    (row,) = table(follower)["rows"]
    assert (row["replicas"]["leader"], row["messages"], row["consumers"], row["lag"]) == (
        leader.name, 2, 1, None,
    )  # fmt: skip
    consumers = ConsumerTable(follower.server, follower.process, Query(b"account=A&stream=S"))
    assert finished(consumers.update())["leader"] == leader.name
    leader.crash()
    cluster.advance(3)
    assert "no leader" in table(follower)["rows"][0]["replicas"]["problem"]
