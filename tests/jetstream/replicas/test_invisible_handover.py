"""Clients that never retry notice no planned change of leader, whichever way they come."""

from __future__ import annotations

import json
from functools import partial
from random import Random

import pytest
from twisted.internet.defer import succeed
from twisted.internet.task import deferLater

from pubsub.cluster.routes.markers import RouteMarkers
from pubsub.consensus.group import RaftGroup
from pubsub.health.conditions import HealthCheck
from pubsub.jetstream.consumers.pull import PullRequests
from pubsub.jetstream.disk_watch import DiskWatch
from pubsub.jetstream.lifecycle.members import CatalogMembers
from pubsub.jetstream.replicas import handover
from pubsub.jetstream.replicas.handover_buffer import HandoverBuffer
from pubsub.jetstream.store.proposals import Proposals
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams.fast_batches import FastBatches
from tests.jetstream.clustered.topologies import _edit, _link_by_gateways, _start, _turn_off
from tests.jetstream.replicas.failover import SECOND, failover
from tests.jetstream.replicas.handovers import assert_clean, leaf_of, share, warnings
from tests.monitor.clustered.pages import get
from tests.simulation.cluster import Cluster
from tests.simulation.model import Violation
from tests.simulation.routine import OPERATIONS, Routine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def health_warnings(cluster, query=""):
    found = (it for each in cluster for it in get(each, f"/healthz?{query}")[1].get("warnings", ()))
    return [each["warning"] for each in found if each["condition"] == "handover_failed"]


@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize(("storage", "more"), [("file", ""), ("memory", "router: python")])
def test_clients_of_each_server(operation, storage, more):
    with Cluster(4, more=more) as cluster:
        Routine(cluster, Random(1), storage=storage).perform(operation)
        assert warnings(cluster) == []
        assert_clean(cluster)


@pytest.mark.parametrize(
    "fault",
    [
        (HandoverBuffer, "skip", lambda *_: iter(())),
        (HandoverBuffer, "replay", lambda *_: None),
        (RouteMarkers, "send", lambda *_: None),
        (PullRequests, "restore", lambda *_: None),
        (FastBatches, "restore", lambda *_: None),
    ],
    ids=lambda fault: f"{fault[0].__name__}.{fault[1]}",
)
def test_they_notice_if_a_step_is_left_out(fault):
    with Cluster(3) as cluster:
        cluster.patch.setattr(*fault)
        cluster.links(delay=0.001)
        with pytest.raises(Violation, match="invariant 19"):
            Routine(cluster, Random(1)).perform("step_down")


def test_clients_behind_a_plain_server_a_gateway_a_leaf_node_and_an_import():
    with Cluster(5, jetstream="domain: hub", start=False) as cluster:
        _link_by_gateways(cluster, "EEEEW")
        _edit(cluster["n4"], "domain: hub", "domain: hub, enabled: false")
        for each in cluster:
            share(each)
        cluster["n1"].config += "leafnodes { host: 192.0.2.1, port: 7422 }"
        leaf = cluster.add()
        _edit(leaf, r"cluster \{.*", leaf_of(cluster["n1"]))
        _turn_off(leaf)
        _start(cluster)
        cluster.links("n5", leaf, delay=0.005)
        routine = Routine(cluster, Random(1))
        for way in [("n4",), ("n5",), (leaf, "A", "$JS.hub.API")]:
            routine.add_user(*way)
        for name in "n1", "n4", "n5":
            routine.add_user(name, "B", "JS.A")
        routine.during(routine.step_down)
        # a link ends with its server
        victim = next(
            each for each in cluster.machines[1:3] if not each.server.gateways.table.inbound
        )
        if routine.leader is not victim:
            routine.during(partial(routine.step_down, victim.name))
        routine.during(lambda: (victim.stop(), cluster.until(lambda: not victim.is_up)))
        assert warnings(cluster) == []
        assert_clean(cluster)


def test_a_move_to_another_cluster():
    with Cluster(4, start=False) as cluster:
        _link_by_gateways(cluster, "EEWW")
        _start(cluster)
        cluster.network.latency = 0.005
        routine = Routine(cluster, Random(1), num_replicas=2)
        for each in cluster:
            routine.add_user(each)
        routine.during(partial(routine.update, placement={"cluster": "W"}))
        assert routine.leader.name in ("n3", "n4")
        assert warnings(cluster) == []
        assert_clean(cluster)


def test_a_server_with_workers_gives_no_marker_for_two_clusters():
    with Cluster(4, start=False) as cluster:
        _link_by_gateways(cluster, "EEWW")
        _start(cluster)
        cluster["n2"].server.cluster.context.relay._has_workers = True
        results = []
        for name in "n1", "n3":
            with cluster[name].process.entered():
                flush = cluster[name].server.jetstream.flush
                flush.everywhere(b"token", is_far=True).addCallback(results.append)
            cluster.advance(1)
        assert results == [(True, True), (True, False)]


def test_what_a_stopping_server_passes_on_last_arrives():
    """Its next process may replace the routes at once, with whatever is still on them."""
    with Cluster(3) as cluster:
        client = cluster.client("n2")
        got, stopping = client.listen("last"), cluster["n1"]
        router = stopping.server.jetstream.cluster.router
        account = stopping.server.jetstream.accounts["A"]
        cluster.advance(1)

        def is_idle(_):
            cluster.network.shape(stopping.address, client.machine.address, 0.2, 0)
            return account.client.publish(b"last", b"") or True

        cluster.patch.setattr(type(router), "is_idle", property(is_idle))
        stopping.stop()
        cluster.until(lambda: not stopping.is_up)
        assert got


def test_the_old_leader_replays_if_the_transfer_fails():
    with Cluster(3) as cluster:
        routine = Routine(cluster, Random(1))
        leader = routine.leader
        for each in cluster:
            routine.add_user(each)
        cluster.patch.setattr(RaftGroup, "transfer", lambda *_: succeed(False))
        routine.during(lambda: routine.operator.refused("STREAM.LEADER.STEPDOWN.R"))
        assert (routine.leader, warnings(cluster)) == (leader, [])
        assert health_warnings(cluster) == []
        assert_clean(cluster)


def until_cut(world):
    """Begin a handover between the servers without the client; return both when it has cut."""
    world.wait_for_followers()
    old = world.leader()
    (successor,) = world.cluster.others(old, world.client.machine)
    world.cluster.links(delay=0.01)
    world.begin_step_down(to=successor)
    world.cluster.until(lambda: not world.cluster.serving())
    return old, successor


@pytest.mark.parametrize("dies", [0, 1], ids=["leader", "successor"])
@pytest.mark.parametrize("delay", [0, 0.03, 0.06, 0.09])
def test_a_crash_in_the_middle_is_a_failover_that_stores_nothing_twice(dies, delay):
    with failover() as world:
        world.stream()
        victim, answers = until_cut(world)[dies], []
        world.cluster.scheduler.after(delay, victim.crash)
        for number in range(30):
            answers.append(world.client.begin(f"S.{number}"))
            world.cluster.advance(0.005)
        world.cluster.advance(6)
        world.client.publish("S.last")
        stored = world.client.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]
        acknowledged = {f"S.{n}" for n, each in enumerate(answers) if each and each[0].payload}
        assert {*stored["subjects"].values()} == {1}
        assert acknowledged <= stored["subjects"].keys()
        assert len(acknowledged) == 30 or warnings(world.cluster)
        assert_clean(world.cluster)


@pytest.mark.parametrize("bound", ["exceeds max_buffered_size", "takes over 0.12 s"])
def test_past_a_bound_it_is_a_failover_and_is_reported(bound):
    with failover(jetstream="max_buffered_size: 10000") as world:
        world.stream()
        if "takes" in bound:
            world.cluster.patch.setattr(handover, "_LIFETIME", 0.12)
        _, successor = until_cut(world)
        lost = world.client.send("S.a", bytes(1 if "takes" in bound else 10_000))
        assert (lost, world.leader()) == ([], successor)
        assert any(bound in each for each in warnings(world.cluster))
        assert world.client.publish("S.a")["seq"] == 1
        assert_clean(world.cluster)
        assert any(bound in each and "A > S" in each for each in health_warnings(world.cluster))
        assert health_warnings(world.cluster, "account=B") == []
        assert {get(each, it.path)[0] for each in world.cluster for it in HealthCheck} == {200}
        world.cluster.advance(60)
        assert health_warnings(world.cluster) == []


def test_a_server_that_pauses_is_waited_for_and_a_dead_one_is_logged():
    with Cluster(4) as cluster:
        routine = Routine(cluster, Random(1))
        slow = cluster.others(routine.leader, "n1")[-1]
        routine.add_user(slow)
        cluster.network.latency = 0.005

        def with_a_pause():
            cluster.block([slow], cluster.others(slow))
            cluster.scheduler.after(1, cluster.heal)
            routine.step_down()

        routine.during(with_a_pause)
        assert warnings(cluster) == []
        cluster.others(routine.leader, "n1")[-1].power_cut()
        cluster.advance(2)
        routine.step_down()
        assert {*warnings(cluster)} == {"a connected server does not answer"}


@pytest.mark.parametrize("cause", ["disks", "distance", "pause", "to leader", "to successor"])
def test_a_slow_handover_loses_nothing(cause):
    with Cluster(3, jetstream="sync_interval: always") as cluster:
        cluster.client().stream()
        old = cluster.leader_of()
        successor, third = cluster.others(old)
        client, answers = cluster.client(third), []
        cluster.advance(1)
        if cause == "disks":
            for each in cluster:
                each.slow_syncs(1.5)
        elif cause.startswith("to"):
            # a backlog of 12 s on one route
            target = old if cause == "to leader" else successor
            cluster.client(target).listen("bulk")
            cluster.network.shape(third.address, target.address, 0, 100_000)
            for _ in range(120):
                client.connection.publish("bulk", bytes(10_000))
        else:
            cluster.links(delay=0.3 if cause == "distance" else 0.01)
        group = successor.server.jetstream.cluster.homes.replica("A", "S").group
        body = b'{"placement":{"preferred":"%b"}}' % successor.name.encode()
        done = cluster.client(old).begin("$JS.API.STREAM.LEADER.STEPDOWN.S", body)
        if cause == "pause":
            cluster.until(lambda: not group.leader)
            cluster.advance(0.01)
            successor.pause()
            cluster.scheduler.after(1.2, successor.pause, False)
        for _ in range(50):
            answers.append(client.begin("S.a"))
            cluster.advance(0.2)
        cluster.until(lambda: done and all(answers))
        assert [each.json["seq"] for (each,) in answers] == [*range(1, 51)]
        assert done[0].json.get("success")
        assert (cluster.leader_of(), warnings(cluster)) == (successor, [])
        assert_clean(cluster)


@pytest.mark.parametrize(("seconds", "is_hurried"), [(0.8, False), (3.0, False), (0.8, True)])
def test_a_leader_with_a_slow_disk_hands_over_like_any_other(seconds, is_hurried):
    with Cluster(3) as cluster:
        if is_hurried:
            cluster.patch.setattr(DiskWatch, "_is_hung", property(lambda watch: watch.is_slow))
        cluster.client().stream()
        slow = cluster.leader_of()
        client, answers = cluster.client(cluster.others(slow)[0]), []
        slow.slow_syncs(seconds)
        for _ in range(150):
            client.connection.publish("S.plain")
            answers.append(client.begin("S.a"))
            cluster.advance(seconds / 10)
        assert cluster.leader_of() is not slow
        is_exact = [it.json["seq"] for each in answers for it in each] == [*range(2, 301, 2)]
        assert (is_exact, bool(warnings(cluster))) == (not is_hurried, is_hurried)
        assert_clean(cluster)


@pytest.mark.parametrize("is_widened", [True, False])
def test_the_backlog_of_a_slow_disk_is_committed_within_the_handover(is_widened):
    with Cluster(3) as cluster:
        # each message fills an entry, as one of 200 kB does
        cluster.patch.setattr("pubsub.jetstream.store.proposals._SHARED_BYTES", 1)
        # a backlog of 50 windows
        cluster.patch.setattr("pubsub.jetstream.store.proposals._FULL", 4)
        if not is_widened:
            cluster.patch.setattr(Proposals, "widen", lambda _: None)
        cluster.client().stream()
        slow = cluster.leader_of()
        client, answers = cluster.client(cluster.others(slow)[0]), []
        slow.slow_syncs(3.0)
        for _ in range(200):
            answers.append(client.begin("S.a"))
            cluster.advance(0.05)
        cluster.until(lambda: all(answers) or warnings(cluster), 70)
        is_exact = [it.json["seq"] for each in answers for it in each] == [*range(1, 201)]
        assert (is_exact, not warnings(cluster)) == (is_widened, is_widened)


def test_requests_that_wait_for_a_slow_disk_go_to_the_successor():
    with Cluster(3) as cluster:
        config = cluster.client().stream()["config"]
        slow = cluster.leader_of()
        client = cluster.client(cluster.others(slow)[0])
        slow.slow_syncs(1)
        for number in range(60):
            body = json.dumps(config | {"description": str(number)}).encode()
            answers = client.begin("$JS.API.STREAM.UPDATE.S", body)
            cluster.advance(0.25)
        assert (cluster.leader_of() is slow, warnings(cluster)) == (False, [])
        assert answers[0].json["config"]["description"] == "59"


def test_the_record_of_an_earlier_handover_is_not_replayed():
    with failover() as world:
        world.stream()
        world.wait_for_followers()
        cluster, old = world.cluster, world.leader()
        (successor,) = cluster.others(old, world.client.machine)

        async def leave_an_earlier_record(self, hosted, buffer, entrances, _):
            batches = hosted.stream.fast_batches.save()
            record = {"token": "0" * 16, "taken": "", "clients": {}, "batches": batches}
            OwnRecord.HANDOVER.put(hosted.stream.store, json.dumps(record).encode())
            hosted.stream.context.commits.changed()
            await deferLater(old.process, 1)
            buffer.cut(entrances)

        cluster.patch.setattr(handover.Handover, "_drain", leave_an_earlier_record)
        world.begin_step_down(to=successor)
        cluster.advance(0.5)
        assert world.client.publish("S.a")["seq"] == 1
        cluster.advance(2)
        assert (world.leader(), world.state()["messages"]) == (successor, 1)
        assert "the previous leader has not completed it" in warnings(cluster)


def test_an_open_atomic_batch_fails_as_a_whole():
    with failover() as world:
        world.stream(allow_atomic=True)
        world.client.send("S.a", b"", ["Nats-Batch-Id: b", "Nats-Batch-Sequence: 1"])
        until_cut(world)
        last = "Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1"
        assert world.client.publish("S.a", b"", *last)["error"]["err_code"] == 10176
        assert world.state()["messages"] == 0


def test_a_pull_keeps_its_expiry_its_heartbeats_and_its_count():
    with failover() as world:
        world.stream()
        world.client.consumer()
        world.client.publish("S.a")
        got = world.client.pull({"batch": 5, "expires": 5 * SECOND, "idle_heartbeat": 2 * SECOND})
        end = world.cluster.scheduler.now + 5.1
        world.cluster.advance(1.5)
        world.step_down()
        world.cluster.advance(end - world.cluster.scheduler.now)
        assert [each.headers[0].split()[1] for each in got[1:]] == ["100", "100", "408"]
        assert "Nats-Pending-Messages: 4" in got[-1].headers


@pytest.mark.parametrize("requester", [0, 1])
def test_a_list_has_a_stream_that_moves_to_a_server_that_has_answered(monkeypatch, requester):
    with Cluster(3) as cluster:
        cluster.client().stream()
        leader, answer = cluster.leader_of(), CatalogMembers._answer
        others = cluster.others(leader)

        def answer_late(members, *given):
            if members._accounts["A"].server_name == leader.name:
                yield deferLater(members._clock, 1)
            yield from answer(members, *given)

        monkeypatch.setattr(CatalogMembers, "_answer", answer_late)
        client = cluster.client(others[requester])
        answers = client.begin("$JS.API.STREAM.LIST", b"")
        cluster.advance(0.1)
        client.request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": others[0].name}})
        cluster.until(lambda: answers)
        assert [each["config"]["name"] for each in answers[0].json["streams"]] == ["S"]
