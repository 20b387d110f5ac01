"""Requests keep their order, and are answered, while streams are created, move or are deleted."""

import pytest
from twisted.internet.task import deferLater

from pubsub.jetstream.routing.ordering import LifecycleBarriers, StreamQueues
from pubsub.steps import awaited
from tests.jetstream.catalog.kit import reload
from tests.jetstream.clustered.looking import ask, clustered, code, config

controlled = pytest.mark.parametrize("is_enabled", [True, False])


def remove_grace(cluster):
    for module in "attempts", "router":
        cluster.patch.setattr(f"pubsub.jetstream.routing.{module}.GRACE", 0)


def send(client, *verbs):
    bodies = {"CREATE": config(), "UPDATE": config(max_msgs=1)}
    return [ask(client, f"STREAM.{verb}.S", bodies.get(verb)) for verb in verbs]


@controlled
def test_pipelined_requests_keep_their_order(cluster, is_enabled):
    if not is_enabled:
        cluster.patch.setattr(LifecycleBarriers, "submit", lambda it, routed: it._proceed(routed))
    cluster.client().stream()
    codes = []
    for machine in cluster:
        answers = send(cluster.client(machine), "DELETE", "CREATE", "UPDATE", "INFO")
        cluster.advance(2)
        codes += map(code, answers)
    assert (codes == [0] * 12) == is_enabled


def test_slow_deletion_delays_only_its_client(cluster):
    cluster.client().stream()
    leader = cluster.leader_of()
    clustered(leader).homes.delete = lambda *_: deferLater(leader.server.clock, 60)
    client = cluster.client(leader)
    _, update = send(client, "DELETE", "UPDATE")
    (info,) = send(type(client)(leader, "A"), "INFO")
    cluster.advance(1)
    assert (update, code(info)) == ([], 0)
    cluster.advance(4)
    assert code(update) == 10008
    assert client.request("STREAM.INFO.S")["config"]["max_msgs"] == -1


@controlled
def test_creation_is_placed_after_a_long_wait_in_its_queue(cluster, is_enabled):
    if not is_enabled:
        remove_grace(cluster)
    entry, client = cluster["n1"], cluster.client("n1")
    clustered(entry).homes.first = lambda *_: cluster["n2"].meta.server
    with entry.process.entered():
        work = clustered(entry).router.dispatchers["A"]._work
        work.run(awaited, deferLater(entry.server.clock, 6))
    answers = send(client, "CREATE")
    cluster.advance(8)
    assert [code(each) for each in answers if each] == [0] * is_enabled


@controlled
def test_clients_create_the_same_streams_on_slow_disks(cluster, is_enabled):
    if not is_enabled:
        remove_grace(cluster)
    for machine in cluster:
        machine.slow_syncs(0.3)
    answers = [
        ask(cluster.client(machine), f"STREAM.CREATE.S{i}", config(f"S{i}", num_replicas=1))
        for machine in cluster
        for i in range(60)
    ]
    cluster.advance(15)
    assert {code(each) for each in answers if each} == {0}
    assert all(answers) == is_enabled


@pytest.mark.parametrize(("verbs", "right"), [("LEADER.STEPDOWN", 0), ("DELETE CREATE", 10167)])
def test_queued_deletion_tells_a_new_leader_from_a_new_stream(cluster, verbs, right):
    entry, queued = cluster["n1"], []
    cluster.client().stream()
    router = clustered(entry).router
    admitted, router._admitted = router._admitted, lambda *request: queued.append(request)
    (deletion,) = send(cluster.client(entry), "DELETE")
    cluster.advance(5)
    answers = send(cluster.client("n2"), *verbs.split())
    cluster.advance(2)
    assert not any(map(code, answers))
    with entry.process.entered():
        admitted(*queued[0])
    cluster.advance(2)
    assert code(deletion) == right


@controlled
def test_requests_stay_behind_the_queue_of_a_stream_that_has_left(cluster, is_enabled):
    if not is_enabled:
        cluster.patch.setattr(StreamQueues, "add_running", lambda *_: None)
    cluster.client().stream()
    old = cluster.leader_of()
    client, queued = cluster.client(old), []
    work = old.server.jetstream.accounts["A"].streams["S"].stream.context.work
    assert client.connection
    submit, work.submit = work.submit, lambda *request: queued.append(request)
    first = ask(client, "STREAM.UPDATE.S", config(max_msgs=1))
    cluster.until(queued.__len__)
    del work.submit
    cluster.client(cluster.others(old)[0]).request("STREAM.LEADER.STEPDOWN.S")
    second = ask(client, "STREAM.UPDATE.S", config(max_msgs=2))
    cluster.advance(0.5)
    with old.process.entered():
        submit(*queued[0])
    cluster.advance(1)
    assert (code(first), code(second)) == (0, 0)
    assert client.request("STREAM.INFO.S")["config"]["max_msgs"] == 1 + is_enabled


@pytest.mark.parametrize("has_begun", [True, False])
def test_creation_during_a_reload_gets_one_true_answer(cluster, has_begun):
    entry = cluster["n1"]
    client, router = cluster.client(entry), clustered(entry).router
    client.request("STREAM.NAMES")
    cluster.links(delay=0.005)
    if not has_begun:
        with entry.process.entered():
            router.dispatchers["A"]._work.run(awaited, deferLater(entry.server.clock, 1))
    answers = send(client, "CREATE")[0]
    cluster.advance(0.005)
    for old, new in ("enabled", "disabled"), ("disabled", "enabled"):
        entry.config = entry.config.replace(f"A {{ jetstream: {old}", f"A {{ jetstream: {new}")
        reload(entry)
        cluster.advance(0.01)
    cluster.advance(5)
    assert code(answers) == (0 if has_begun else 10039)
    assert (client.request("STREAM.NAMES")["total"], cluster.failures) == (has_begun, [])
