"""The server at which a request enters admits it, and learns of its end."""

import json
from collections import Counter

import pytest

from pubsub.jetstream.streams.stream import Stream
from tests.jetstream.clustered.looking import ask, clustered, code, config, problems
from tests.jetstream.clustered.topologies import _link_by_gateways, _start, _turn_off
from tests.simulation.cluster import Cluster

REFUSED = 10167


def admission_of(machine):
    return machine.server.jetstream.entry.admission


@pytest.fixture(autouse=True)
def _few_places(monkeypatch):
    monkeypatch.setattr("pubsub.jetstream.admission._PLACES", 4)


def follower_of(cluster):
    cluster.client().stream(num_replicas=3)
    return cluster.client(cluster.others(cluster.leader_of())[0])


@pytest.mark.parametrize("way", ["leader", "follower", "plain server", "gateway", "leaf", "import"])
def test_excess_is_refused_without_an_effect(way):
    with Cluster(4, jetstream="request_queue_limit: 5, domain: hub", start=False) as cluster:
        extra, prefix = cluster["n4"], "$JS.hub.API" if way == "leaf" else "$JS.API"
        if way == "gateway":
            _link_by_gateways(cluster, "EEEW")
        else:
            _turn_off(extra)
        if way == "leaf":
            cluster["n1"].config += "leafnodes { host: 192.0.2.1, port: 7422 }"
            extra = cluster.add()
            extra.config = (
                f"server_name: leaf, host: {extra.address}\n"
                "accounts { A { users: [{user: A, password: secret}] }, SYS {} }\n"
                'leafnodes { remotes: [{url: "nats://A:secret@192.0.2.1:7422", account: A}] }'
            )
        for each in cluster if way == "import" else ():
            service, prefix = '{account: A, subject: "$JS.API.>"}, to: "a.>"', "a"
            each.config = each.config.replace("A { ", 'A { exports: [{service: "$JS.API.>"}], ')
            each.config = each.config.replace("B { ", f"B {{ imports: [{{service: {service}}}], ")
        _start(cluster)
        follower = follower_of(cluster)
        client = {
            "leader": cluster.client(cluster.leader_of()),
            "follower": follower,
            "import": cluster.client("n2", "B"),
        }.get(way, cluster.client(extra))
        answers = {}
        for name in map("c{}".format, range(50)):
            body = json.dumps({"stream_name": "S", "config": {"durable_name": name}}).encode()
            answers[name] = client.begin(f"{prefix}.CONSUMER.CREATE.S.{name}", body)
        cluster.advance(1)
        assert {*map(code, answers.values())} == {0, REFUSED}
        created = [name for name in sorted(answers) if not code(answers[name])]
        assert follower.request("CONSUMER.NAMES.S")["consumers"] == created
        cluster.advance(0.1)
        members = [each for each in cluster if each.server.jetstream]
        assert not any(admission_of(each)._accounts for each in members)
        texts = [text for each in members for text in problems(each)]
        assert any("account 'A'" in it and "consumer_create for stream 'S'" in it for it in texts)
        assert any("the busiest client (" in line for line in cluster.log)
        cluster.advance(30)
        assert not any(map(problems, members))


def test_lost_ends_block_nothing(cluster):
    client = follower_of(cluster)
    cluster.patch.setattr(clustered(cluster.leader_of()).router.forwarding, "end", lambda _: None)
    answers = [ask(client, "STREAM.INFO.S") for _ in range(6)]
    cluster.advance(0.1)
    assert not all(answers)
    cluster.advance(10)
    assert [*map(code, answers)] == [0] * 6


def test_requests_at_a_failed_leader_do_not_delay_those_for_the_next(cluster, monkeypatch):
    monkeypatch.setattr("pubsub.jetstream.routing.arrivals.REQUEST_TIMEOUT", 100)
    client = follower_of(cluster)
    cluster.leader_of().pause()
    answers = [ask(client, "STREAM.INFO.S") for _ in range(6)]
    cluster.advance(4)
    assert [*map(code, answers[2:])] == [0] * 4


def test_operator_is_not_refused():
    with Cluster(3, jetstream="request_queue_limit: 1") as cluster:
        follower_of(cluster)
        api = "ACCOUNT.STREAM.CANCEL_MOVE.A.S"
        sent = {it: [ask(cluster.client("n1", it), api) for _ in range(30)] for it in ("A", "SYS")}
        cluster.advance(1)
        assert [REFUSED in map(code, each) for each in sent.values()] == [True, False]


def test_burst_that_outlasts_the_usual_timeout_creates_all_streams(cluster, monkeypatch):
    monkeypatch.setattr("pubsub.jetstream.admission._MAX_IN_FLIGHT", 1)
    cluster.links(*cluster, delay=0.05)
    answers = [ask(cluster.client(), f"STREAM.CREATE.S{n}", config(f"S{n}")) for n in range(20)]
    cluster.advance(5)
    assert admission_of(cluster["n1"]).waiting
    cluster.until(lambda: all(answers))
    assert Counter(map(code, answers)) == {0: 20}


def test_unchanged_update_writes_nothing_but_needs_the_quorum(cluster, monkeypatch):
    (client := cluster.client()).request("STREAM.CREATE.S", config())
    events, writes = client.listen("$JS.EVENT.ADVISORY.STREAM.UPDATED.S"), []
    cluster.advance(3)
    for disk in [each.disk for each in cluster]:
        monkeypatch.setattr(disk, "write", lambda *it, real=disk.write: writes.append(real(*it)))
    assert "error" not in client.request("STREAM.UPDATE.S", config())
    cluster.advance(0.1)
    assert (len(events), writes) == (1, [])
    assert "error" not in client.request("STREAM.UPDATE.S", config(max_msgs=5))
    assert writes
    cluster.partition(leader := cluster.leader_of())
    answers = ask(cluster.client(leader), "STREAM.UPDATE.S", config(max_msgs=5))
    cluster.advance(1)
    assert not answers


def test_equal_reads_share_an_answer_but_not_across_a_change(cluster, monkeypatch):
    monkeypatch.setattr("pubsub.jetstream.admission._PLACES", 96)
    client, infos = follower_of(cluster), []
    client.publish("S.a")
    monkeypatch.setattr(Stream, "info", lambda it, real=Stream.info: infos.append(it) or real(it))
    answers = [ask(client, f"STREAM.{it}.S") for it in ["INFO"] * 3 + ["PURGE"] + ["INFO"] * 3]
    cluster.advance(0.1)
    counts = [each.json.get("state", {}).get("messages") for [each] in answers]
    assert (counts, len(infos)) == ([1, 1, 1, None, 0, 0, 0], 2)
    client.connection.publish("S.a")
    assert client.request("STREAM.INFO.S")["state"]["messages"] == 1
