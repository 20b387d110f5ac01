"""Three servers are one JetStream: each request has one answer, whichever server it is sent to."""

from __future__ import annotations

import json
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import fail

from pubsub.jetstream.routing import ordering
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.clustered.looking import (
    ask,
    clustered,
    code,
    config,
    holders,
    messages,
    problems,
)
from tests.jetstream.clustered.steering import _delay_account
from tests.simulation.client import NO_RESPONDERS
from tests.simulation.cluster import Cluster


@pytest.mark.parametrize(("replicas", "storage"), [(1, "file"), (2, "memory"), (3, "file")])
def test_all_servers_have_the_same_stream(cluster: Cluster, replicas: int, storage: str) -> None:
    one, two, three = map(cluster.client, cluster)
    events = three.listen("$JS.EVENT.ADVISORY.STREAM.*.S")
    created = one.stream(num_replicas=replicas, storage=storage, retention="workqueue")
    assert len(created["cluster"].get("replicas", [])) == replicas - 1
    two.consumer()
    assert [each.publish("S.a")["seq"] for each in (one, two, three)] == [1, 2, 3]
    assert len(three.pull({"batch": 1})) == 1
    for each in one, two, three:
        assert messages(each) == 3
        assert each.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 1
        assert each.request("STREAM.NAMES", {"subject": "S.a"})["streams"] == ["S"]
        assert [info["state"]["messages"] for info in each.request("STREAM.LIST")["streams"]] == [3]
        totals = each.request("INFO")
        assert (totals["streams"], totals["consumers"]) == (1, 1)
        assert each.refused("STREAM.INFO.T") == 10059
    assert cluster.client("n1", "B").refused("STREAM.INFO.S") == 10059
    assert two.request("STREAM.DELETE.S")["success"]
    assert [each.refused("STREAM.INFO.S") for each in (one, two, three)] == [10059] * 3
    assert [event.json["action"] for event in events if "action" in event.json] == [
        "create",
        "delete",
    ]
    assert holders(cluster) == []


def test_concurrent_creations_make_one_stream(cluster: Cluster) -> None:
    clients = [cluster.client(each) for each in cluster if cluster.client(each).connection]
    same = [ask(each, "STREAM.CREATE.S", config()) for each in clients * 2]
    differing = [
        ask(each, "STREAM.CREATE.T", config("T", max_msgs=n)) for n, each in enumerate(clients, 1)
    ]
    overlapping = [
        ask(each, f"STREAM.CREATE.U{n}", config(f"U{n}", subjects=["u"], num_replicas=1))
        for n, each in enumerate(clients)
    ]
    cluster.advance(1)
    assert [*map(code, same)] == [0] * 6
    assert len({answers[0].json["created"] for answers in same}) == 1
    assert sorted(map(code, differing)) == [0, 10058, 10058]
    assert sorted(map(code, overlapping)) == [0, 10065, 10065]
    assert clients[0].request("STREAM.NAMES")["total"] == 3


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(n, marks=pytest.mark.slow) for n in range(1, 8))]
)
def test_requests_have_one_answer_while_a_stream_comes_and_goes(seed: int) -> None:
    chance = Random(seed)
    consumer = {"stream_name": "S", "config": {"durable_name": "c"}}
    requests: list[tuple[str, Any, set[int]]] = [
        ("STREAM.CREATE.S", config(), {0, 10058}),
        ("STREAM.CREATE.S", config(num_replicas=1), {0, 10058}),
        ("STREAM.DELETE.S", None, {0, 10059}),
        ("STREAM.INFO.S", None, {0, 10059}),
        ("CONSUMER.INFO.S.c", None, {0, 10014, 10059}),
        ("CONSUMER.CREATE.S.c", consumer, {0, 10059}),
        ("STREAM.PURGE.S", None, {0, 10059}),
    ]
    with Cluster(3, seed=seed) as cluster:
        sent = []
        for _ in range(150):
            api, body, allowed = chance.choice(requests)
            sent.append((api, ask(cluster.client(chance.choice([*cluster])), api, body), allowed))
            cluster.advance(chance.choice([0, 0.001, 0.01]))
        cluster.advance(5)
        assert [(api, len(got)) for api, got, _ in sent if len(got) != 1] == []
        assert [(api, code(got)) for api, got, allowed in sent if code(got) not in allowed] == []
        assert sum(api == "STREAM.DELETE.S" and not code(got) for api, got, _ in sent) > 2
        assert [problems(each) for each in cluster] == [[], [], []]


@pytest.mark.parametrize("waits", [True, False])
def test_a_request_does_not_overtake_messages(
    cluster: Cluster, waits: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not waits:
        monkeypatch.setattr(ordering, "ORIGINAL_TIMEOUT", 0)
    cluster.client().stream(num_replicas=1)
    home = cluster.leader_of()
    entry = cluster.others(home)[0]
    connection = cluster.client(entry).connection
    delayed = _delay_account(entry, home)
    connection.publish("S.a")
    answers = ask(cluster.client(entry), "STREAM.INFO.S")
    cluster.advance(0.1)
    delayed.resumeProducing()
    cluster.advance(0.1)
    assert [each.json["state"]["messages"] for each in answers] == [int(waits)]


@pytest.mark.parametrize("waits", [True, False])
def test_an_answer_waits_for_a_subscription_on_a_route_that_lags(cluster, waits, monkeypatch):
    if not waits:
        monkeypatch.setattr(ordering, "INTEREST_TIMEOUT", 0)
    cluster.client().stream(num_replicas=1)
    home = cluster.leader_of()
    entry = cluster.others(home)[0]
    connection, answers = cluster.client(entry).connection, []
    delayed = _delay_account(entry, home)
    connection.subscribe("fresh", answers.append)
    connection.publish("$JS.API.STREAM.INFO.S", b"", (), "fresh")
    cluster.advance(1)
    delayed.resumeProducing()
    cluster.advance(0.1)
    assert len(answers) == waits


@pytest.mark.parametrize("waits", [True, False])
def test_all_servers_reach_what_is_created(cluster: Cluster, waits: bool) -> None:
    cluster.client().stream()
    home = cluster.leader_of()
    far = cluster.others(home)[0]
    if not waits:
        assert home.server.jetstream is not None
        home.server.jetstream.flush = None
    consumer = {"stream_name": "S", "config": {"durable_name": "c"}}
    for api, body, subject in (
        ("STREAM.UPDATE.S", config(subjects=["new"]), "new"),
        ("CONSUMER.CREATE.S.c", consumer, "$JS.API.CONSUMER.MSG.NEXT.S.c"),
    ):
        delayed = _delay_account(home, far)
        cluster.scheduler.after(0.3, delayed.resumeProducing)
        cluster.until(ask(cluster.client(home), api, body).__len__)
        (answer,) = cluster.client(far).send(subject, b'{"no_wait": true}')
        assert (answer.headers[:1] != [NO_RESPONDERS]) == waits
        cluster.advance(0.5)


@pytest.mark.slow
def test_a_burst_of_creations_is_answered_however_long_it_takes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # With fewer at a time, a small burst outlasts the time limit of a request.
    monkeypatch.setattr("pubsub.jetstream.replicas.assignments._CREATIONS", 8)
    # This random latency has outliers of 2 s, which the default timeout takes for a failure.
    with Cluster(3, jetstream='election_timeout: "5s"') as cluster:
        cluster.network.latency = 0.1
        # A steady delay makes the burst long, whatever the seed draws.
        cluster.links(*cluster, delay=0.1)
        sent = [ask(cluster.client(), f"STREAM.CREATE.S{n}", config(f"S{n}")) for n in range(64)]
        began = cluster.scheduler.now
        cluster.until(lambda: all(sent), 60)
        assert cluster.scheduler.now - began > 5
    assert {*map(code, sent)} == {0}
    assert {answers[0].json["cluster"]["leader"] for answers in sent} == {"n1", "n2", "n3"}


def _dropped(cluster):
    return [line for line in cluster.log if "gets no response" in line]


def _lag_behind_meta_leader(cluster, source="n1", target="n2"):
    """Let a round trip grow to 6 s, as behind a backlog; return a client of the late server."""
    leader, late = cluster["n1"], cluster["n2"]
    for step in range(1, 61):
        cluster.network.shape(cluster[source].address, cluster[target].address, step / 10, 0)
        cluster.advance(0.3)
    assert late.meta.leader == leader.meta.server
    return cluster.client(late)


@pytest.mark.parametrize("waits", [True, False])
@pytest.mark.parametrize(
    ("api", "expected"), [("NAMES", 0), ("INFO.T", 10059), ("CREATE.T", 0), ("DELETE.T", 10059)]
)
def test_a_request_waits_for_a_slow_meta_leader(cluster, api, expected, waits):
    if not waits:
        cluster.patch.setattr("pubsub.jetstream.catalog.meta._BUSY", 4)
    client = _lag_behind_meta_leader(cluster)
    answers = ask(client, f"STREAM.{api}", config("T") if api == "CREATE.T" else None)
    cluster.advance(30)
    assert [code([each]) for each in answers] == [expected] * waits
    assert [f"STREAM.{api}' of account A" in it for it in _dropped(cluster)] == [True] * (not waits)


def test_a_request_stops_waiting_when_a_slow_meta_leader_becomes_unreachable(cluster):
    client = _lag_behind_meta_leader(cluster)
    cluster.partition(client.machine)
    answers = ask(client, "STREAM.NAMES")
    cluster.until(lambda: _dropped(cluster), 15)
    assert answers == []


@pytest.mark.parametrize("checks", [True, False])
@pytest.mark.parametrize(
    ("api", "way"),
    [("DELETE", ("n1", "n2")), *((api, ("n2", "n1")) for api in ("DELETE", "PURGE", "UPDATE"))],
)
def test_a_late_request_spares_a_newer_stream(api, way, checks):
    with Cluster(3, more="server_tags: [{name}]") as cluster:
        if not checks:
            cluster.patch.setattr("pubsub.jetstream.routing.arrivals.REQUEST_TIMEOUT", 100)
        place, other = {"num_replicas": 1, "placement": {"tags": ["n3"]}}, cluster.client("n3")
        body = config(max_msgs=1, **place) if api == "UPDATE" else None
        ask(_lag_behind_meta_leader(cluster, *way), f"STREAM.{api}.S", body)
        cluster.advance(5)
        other.stream(**place)
        assert [other.publish("S.a")["seq"] for _ in range(2)] == [1, 2]
        cluster.advance(30)
        assert (other.request("STREAM.INFO.S").get("state", {}).get("messages") == 2) == checks
        assert bool(_dropped(cluster)) == checks


def test_an_operation_with_an_unknown_outcome_is_logged(cluster):
    meta = cluster["n1"].meta
    cluster.patch.setattr(
        meta, "write", lambda *it, real=meta.write: cluster.partition("n1") or real(*it)
    )
    answers = ask(cluster.client("n1", "SYS"), "SERVER.EVACUATE", {"peer": "n3"})
    (line,) = cluster.until(lambda: _dropped(cluster))
    assert "SERVER.EVACUATE" in line
    assert answers == []


def test_a_creation_is_not_retried_for_long_on_slow_disks(cluster):
    for each in cluster:
        each.slow_syncs(5)
    answers = ask(cluster.client("n2"), "STREAM.CREATE.S", config())
    cluster.until(lambda: answers or _dropped(cluster), 200)


@pytest.mark.parametrize("api", ["UPDATE", "CREATE"])
def test_a_stream_does_not_wait_for_a_slow_meta_leader(api):
    with Cluster(3, more="server_tags: [{name}]") as cluster:
        body = cluster.client().stream(num_replicas=1, placement={"tags": ["n2"]})["config"]
        client = _lag_behind_meta_leader(cluster)
        ask(client, f"STREAM.{api}.S", body)
        cluster.until(ask(client, "STREAM.INFO.S").__len__, 5)


def test_audits_name_the_client_of_another_server(cluster: Cluster) -> None:
    cluster.client().stream()
    entry = cluster.others(cluster.leader_of())[0]
    audits = cluster.client(entry).listen("$JS.EVENT.ADVISORY.API")
    messages(cluster.client(entry))
    (client,) = (each.json["client"] for each in audits)
    assert (client["user"], client["server"]) == ("A", entry.name)
    # The description of a client is cached, and must not serve for another one.
    audits = cluster.client(entry, "B").listen("$JS.EVENT.ADVISORY.API")
    cluster.client(entry, "B").request("STREAM.NAMES")
    assert [each.json["client"]["user"] for each in audits] == ["B"]


def test_a_stream_and_its_consumer_survive_their_leaders(cluster: Cluster) -> None:
    cluster.client().stream()
    cluster.client().consumer()
    cluster.client().publish("S.a")
    first = cluster.leader_of()
    first.crash()
    client = cluster.client(cluster.others(first)[0])
    cluster.advance(0.005)
    # it is held until there is a leader
    assert messages(client) == 1
    assert client.publish("S.a")["seq"] == 2
    first.start()
    cluster.settle()
    cluster.leader_of().power_cut()
    assert len(cluster.client(cluster.leader_of()).pull({"batch": 2})) == 2


def test_a_single_stream_is_offline_with_its_server(cluster: Cluster) -> None:
    cluster.client().stream(num_replicas=1)
    cluster.client().consumer()
    home = cluster.leader_of()
    home.crash()
    cluster.advance(3)
    client = cluster.client(cluster.others(home)[0])
    assert client.refused("STREAM.INFO.S") == 10118
    assert client.refused("CONSUMER.INFO.S.c") == 10119
    assert client.refused("STREAM.CREATE.S", config(num_replicas=1)) == 10118
    assert client.refused("STREAM.CREATE.S", config(max_msgs=1)) == 10058
    assert client.request("STREAM.LIST")["missing"] == ["S"]
    assert [each.headers[0] for each in client.send("S.a")] == [NO_RESPONDERS]
    home.start()
    assert cluster.leader_of() is home
    assert client.publish("S.a")["seq"] == 1


def test_without_a_quorum_nothing_is_acknowledged(cluster: Cluster) -> None:
    cluster.client().stream()
    cluster.client().publish("S.a")
    last = cluster.leader_of()
    client = cluster.client(last)
    core = client.listen("core")
    for each in cluster.others(last):
        each.crash()
    early = [client.begin("S.a"), ask(client, "STREAM.INFO.S"), ask(client, "STREAM.NAMES")]
    early += ask(client, "STREAM.CREATE.T", config("T")), ask(client, "STREAM.INFO.U")
    cluster.advance(15)
    assert early == [[]] * 5
    assert len(_dropped(cluster)) == 4
    for api, body in [
        *((api, None) for api in ("INFO", "STREAM.NAMES", "STREAM.INFO.T", "STREAM.PURGE.S")),
        ("STREAM.DELETE.S", None),
        ("STREAM.CREATE.T", config("T", num_replicas=1)),
    ]:
        assert client.refused(api, body) == 10008, api
    assert cluster.client(last, "SYS").refused("ACCOUNT.PURGE.A") == 10008
    info = client.request("STREAM.INFO.S")
    assert (info["state"]["messages"], info["cluster"].get("leader")) == (1, None)
    assert [each.headers[0] for each in client.send("S.a")] == [NO_RESPONDERS]
    client.connection.publish("core")
    cluster.until(core.__len__)
    assert any("no leader" in text for text in problems(last))


def test_a_single_stream_goes_on_without_the_meta_group(cluster: Cluster) -> None:
    cluster.client().stream(num_replicas=1)
    home = cluster.leader_of()
    for each in cluster.others(home):
        each.crash()
    cluster.advance(15)
    client = cluster.client(home)
    client.consumer()
    assert client.publish("S.a")["seq"] == messages(client) == 1
    assert client.refused("STREAM.UPDATE.S", config(num_replicas=1, max_msgs=5)) == 10008
    # it may have been deleted while its server was down
    home.restart()
    cluster.advance(1)
    assert cluster.serving() == []
    assert any("waits for the catalog" in text for text in problems(home))
    assert cluster.leader_of() is home
    assert (client.publish("S.a")["seq"], problems(home)) == (2, [])


def test_mirrors_and_sources_read_streams_of_other_servers(cluster: Cluster) -> None:
    client = cluster.client()
    client.stream(num_replicas=1)
    client.stream("M", subjects=[], num_replicas=1, mirror={"name": "S"})
    client.stream("T", sources=[{"name": "S"}])
    assert cluster.leader_of("S") is not cluster.leader_of("M")
    client.publish("S.a")
    cluster.advance(1)
    assert (messages(client, "M"), messages(client, "T")) == (1, 1)
    alternates = client.request("STREAM.INFO.S")["alternates"]
    assert alternates == [{"name": "S", "cluster": "C"}, {"name": "M", "cluster": "C"}]
    assert "alternates" not in client.request("STREAM.INFO.M")
    external = {"name": "E", "external": {"api": "$JS.hub.API"}}
    client.stream("E", subjects=[], num_replicas=1, mirror=external)
    assert "alternates" not in client.request("STREAM.INFO.E")
    cluster.leader_of("T").restart()
    cluster.settle()
    cluster.leader_of("T")
    client.publish("S.a")
    cluster.advance(15)
    assert (messages(client, "M"), messages(client, "T")) == (2, 2)


def test_an_unreadable_request_of_another_server_is_dropped(cluster: Cluster) -> None:
    one = cluster["n1"]
    subject = b"$NRG.API._.%d" % clustered(one).meta.server
    with one.process.entered():
        access: Any = one.server.jetstream
        client = access._server.internal_client("SYS")
        for head in [], [1, 1, 1, [[]], [], []], [1, 1, 1, [], [[1]], []], [1, 1, 1, [], [], [[1]]]:
            client.publish(subject + b".BATCH", json.dumps(head).encode() + b"\n")
    assert sum("unreadable" in line for line in cluster.log) == 4
    assert cluster.client(one).request("INFO")["streams"] == 0


@pytest.mark.parametrize(
    ("before", "asked", "update", "shown"),
    [
        ({}, 3, {"num_replicas": 1}, 1),
        ({}, 1, {"num_replicas": 2}, 1),
        ({}, 1, {"retention": "interest"}, 3),
        ({"retention": "workqueue", "num_replicas": 1}, 1, {"num_replicas": 3}, 3),
    ],
)
def test_a_shown_consumer_is_accepted_back_after_scaling(cluster, before, asked, update, shown):
    client = cluster.client()
    stream = client.stream(**before)["config"]
    client.consumer(num_replicas=asked)
    assert "error" not in client.request("STREAM.UPDATE.S", {**stream, **update})
    cluster.advance(2)
    consumer = client.request("CONSUMER.INFO.S.c")["config"]
    assert consumer["num_replicas"] == shown
    for action in ("create", "update"):
        body = {"stream_name": "S", "config": consumer, "action": action}
        assert client.request("CONSUMER.CREATE.S.c", body)["config"] == consumer


def test_scaling_is_tried_again_if_the_store_refuses_its_first_position(cluster, monkeypatch):
    client = cluster.client()
    client.stream(num_replicas=1)
    with monkeypatch.context() as patch:
        patch.setattr(FileStream, "set_position", lambda *_: fail(StoreFailed("no space")))
        client.request("STREAM.UPDATE.S", config("S", num_replicas=3))
        assert any("cannot follow the catalog: no space" in line for line in cluster.log)
    cluster.advance(3)
    assert client.publish("S.a")["seq"] == 1
    assert len(holders(cluster, "S")) == 3
