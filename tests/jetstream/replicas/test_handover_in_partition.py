"""A partition delays a new leader's copies of messages that an earlier leader has stored."""

from __future__ import annotations

import json
from collections import Counter
from contextlib import contextmanager
from unittest import mock

import pytest
from twisted.internet.task import deferLater

from pubsub.cluster.fences import ReceivedFences
from pubsub.connection.keepalive import send_ping
from pubsub.consensus.group import RaftGroup
from pubsub.health.conditions import HealthCheck
from pubsub.jetstream.lifecycle.fence import Fence
from pubsub.jetstream.replicas.handover import Handover
from pubsub.jetstream.replicas.handover_buffer import HandoverBuffer
from pubsub.jetstream.store.server_records import OwnRecord
from tests.jetstream.replicas.handovers import assert_clean, warnings
from tests.jetstream.replicas.hubs import (
    behind,
    ignore_signals,
    is_duplicate_logged,
    lead_two,
)
from tests.jetstream.store.model import messages_of
from tests.monitor.clustered.pages import get
from tests.simulation.cluster import Cluster
from tests.simulation.hooks import Hooks
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def prepare(cluster):
    """Create the stream; return a client of its leader, and its followers."""
    cluster.client().stream()
    cluster.advance(1)
    operator = cluster.client(cluster.leader_of())
    followers = operator.request("STREAM.INFO.S")["cluster"]["replicas"]
    return operator, *(cluster[each["name"]] for each in followers)


@contextmanager
def prepared(size=3, more=""):
    """Yield a cluster, the result of :func:`prepare` with one follower, and a third server. In a
    larger cluster, that one has no replica. All servers get a copy of each message."""
    with Cluster(size, more=more) as cluster:
        operator, successor, third = prepare(cluster)
        for each in cluster:
            cluster.client(each).listen("S.>")
        sender = [*cluster.others(operator.machine, successor, third), third][0]
        cluster.links(delay=0.01)
        yield cluster, operator, successor, sender


def replica_on(machine):
    return machine.server.jetstream.cluster.homes.replica("A", "S")


def step_down(operator, successor):
    body = b'{"placement":{"preferred":"%b"}}' % successor.name.encode()
    return operator.begin("$JS.API.STREAM.LEADER.STEPDOWN.S", body)


def publish(cluster, machines, seconds):
    """Return the answers to each request by its payload. An equal message precedes each one."""
    sent, start = {}, cluster.scheduler.now
    while (elapsed := cluster.scheduler.now - start) < seconds:
        for each in machines:
            payload = f"{each} {cluster.scheduler.now}".encode()
            cluster.client(each).connection.publish("S.equal", each.name.encode())
            headers = ["Nats-Trace-Dest: t"] * (len(sent) % 3 == 0)
            sent[payload] = cluster.client(each).begin("S.request", payload, headers)
        cluster.advance(0.008 if elapsed < 0.15 else 0.25)
    return sent


def outcome(cluster, sent):
    """Heal; return the servers whose messages are stored twice, and those that have lost some."""
    cluster.heal()
    assert_clean(cluster)
    store = cluster.leader_of().server.jetstream.accounts["A"].streams["S"].stream.store
    stored = Counter(each.payload for each in messages_of(store).values())
    assert all(stored[payload] for payload, got in sent.items() if got and got[0].payload)
    expected = Counter([*sent, *(each.split()[0] for each in sent)])
    differences = stored - expected, expected - stored
    return tuple({cluster[it.split()[0].decode()] for it in each} for each in differences)


def delay_copies(cluster, operator, sender):
    """Let the leader store some messages, whose copies for its followers are delayed."""
    cluster.block([sender], cluster.others(sender, operator.machine))
    sent = publish(cluster, [sender], 0.02)
    cluster.until(lambda: all(sent.values()))
    return sent


def hand_over(cluster, operator, successor):
    step_down(operator, successor)
    cluster.until(lambda: replica_on(successor).hosted)
    cluster.advance(3)


@pytest.mark.parametrize("is_fenced", [True, False], ids=["", "control"])
@pytest.mark.parametrize(
    "change", ["handover", "python router", "failover", "there and back", "one replica", "update"]
)
def test_a_new_leader_drops_delayed_copies_and_takes_what_follows(change, is_fenced):
    more = "router: python" * ("python" in change)
    with prepared(4, more=more) as (cluster, operator, successor, sender):
        if not is_fenced:
            cluster.patch.setattr(Fence, "protect", lambda *_: None)
        sent = delay_copies(cluster, operator, sender)
        if change == "failover":
            operator.machine.crash()
        else:
            hand_over(cluster, operator, successor)
        if change == "there and back":
            hand_over(cluster, operator, operator.machine)
            hand_over(cluster, operator, successor)
        elif change in ("one replica", "update"):
            config = operator.request("STREAM.INFO.S")["config"]
            config |= {"subjects": ["S.*"]} if change == "update" else {"num_replicas": 1}
            assert "error" not in operator.request("STREAM.UPDATE.S", config)
            cluster.advance(3)
        leader, dropped = cluster.leader_of(), 2 * len(sent) * is_fenced
        # These wait in the same stalled connection, but behind the PONG.
        sent |= publish(cluster, [sender], 0.02)
        assert outcome(cluster, sent) == (set() if is_fenced else {sender}, set())
        assert leader.server.jetstream.accounts["A"].late_drops.total == dropped
        assert sum(f"dropped {dropped} late messages" in each for each in cluster.log) == is_fenced


def test_interrupted_handover_does_not_say_that_the_stream_is_lost():
    def is_interrupted_after(seconds):
        with prepared() as (cluster, operator, successor, _):
            step_down(operator, successor)
            cluster.until(lambda: replica_on(operator.machine)._handover.buffer is not None)
            cluster.advance(seconds)
            cluster.partition(operator.machine)
            cluster.advance(20)
            assert not any("lost" in each for each in warnings(cluster))
            return "this server no longer leads" in warnings(cluster)

    assert any(map(is_interrupted_after, (0.06, 0.05, 0.07, 0.04, 0.08)))


def test_drops_are_a_warning_that_outlasts_the_leadership_and_fails_no_probe():
    def shown(machine, query=""):
        found = get(machine, f"/healthz{query}")[1].get("warnings", ())
        return [(each["condition"], each["warning"]) for each in found]

    with prepared(4) as (cluster, operator, successor, sender):
        sent = delay_copies(cluster, operator, sender)
        hand_over(cluster, operator, successor)
        assert shown(successor) == []
        outcome(cluster, sent)
        hand_over(cluster, operator, operator.machine)
        text = f"JetStream stream 'A > S': dropped {2 * len(sent)} late messages from other servers"
        for query in "", "?account=A&stream=S":
            assert shown(successor, query) == [("late_messages_dropped", text)]
        for query in "?account=B", "?account=A&stream=T", "?js-meta-only=true":
            assert shown(successor, query) == []
        assert {get(successor, each.path)[0] for each in HealthCheck} == {200}
        others = [name for each in cluster.others(successor) for name, _ in shown(each)]
        assert others == ["handover_failed"]
        cluster.advance(60)
        assert shown(successor) == []


@pytest.mark.parametrize("arrival", ["during", "after"])
def test_the_fence_outlasts_a_cancelled_handover(arrival):
    with prepared(4) as (cluster, operator, successor, sender):
        sent = delay_copies(cluster, operator, sender)
        hand_over(cluster, operator, successor)

        def fail(*_):
            if arrival == "during":
                cluster.heal()
            return deferLater(successor.process, 0.1, bool)

        cluster.patch.setattr(RaftGroup, "transfer", fail)
        done = step_down(operator, operator.machine)
        cluster.until(lambda: done)
        assert (outcome(cluster, sent), cluster.leader_of()) == ((set(), set()), successor)


def test_the_answers_to_keepalives_do_not_lift_the_fence():
    with prepared(4) as (cluster, operator, _, sender):
        followers = cluster.others(sender, operator.machine)
        cluster.block([sender], followers)
        for each in followers:
            with each.process.entered():
                for route in each.server.cluster.members.routes():
                    route.synchronize()
                    send_ping(route)
                    send_ping(route)
        cluster.advance(0.1)
        sent = delay_copies(cluster, operator, sender)
        operator.machine.crash()
        cluster.leader_of()
        assert outcome(cluster, sent) == (set(), set())


def test_without_the_filter_of_senders_delayed_copies_are_stored_twice():
    with prepared(4) as (cluster, operator, successor, sender):
        cluster.patch.setattr("pubsub.router.internal.MessageSink.filter_senders", lambda *_: None)
        sent = delay_copies(cluster, operator, sender)
        hand_over(cluster, operator, successor)
        assert outcome(cluster, sent) == ({sender}, set())


# The partition begins before the invitation, before the marker, and before the cut.
@pytest.mark.parametrize("begin", [0, 0.045, 0.055, 0.065])
def test_only_the_silent_server_loses_messages_and_none_that_was_acknowledged(begin):
    with prepared() as (cluster, operator, successor, sender):
        cluster.scheduler.after(begin, cluster.block, [sender], [successor])
        step_down(operator, successor)
        twice, lost = outcome(cluster, publish(cluster, [operator.machine, sender], 5))
        assert (twice, lost - {sender}, cluster.leader_of()) == (set(), set(), successor)
        assert any("late message" in each for each in cluster.log)
        assert not is_duplicate_logged(cluster)


def test_a_short_partition_loses_nothing():
    with prepared() as (cluster, operator, successor, sender):
        cluster.scheduler.after(0.045, cluster.block, [sender], [successor])
        step_down(operator, successor)
        assert outcome(cluster, publish(cluster, [operator.machine, sender], 1)) == (set(), set())


@pytest.mark.parametrize("waits", [True, False], ids=["", "control"])
def test_an_overloaded_route_loses_nothing_although_round_trips_give_up(waits):
    with prepared() as (cluster, operator, successor, sender):
        cluster.patch.setattr("pubsub.cluster.relay._ROUNDS", 1)
        if not waits:
            cluster.patch.setattr("pubsub.jetstream.replicas.handover_buffer._MAX_GAP", 0)
        cluster.network.shape(sender.address, successor.address, 0, 100_000)
        client = cluster.client(sender)
        answers = [client.begin("S.a", bytes(10_000)) for _ in range(60)]
        step_down(operator, successor)
        cluster.until(lambda: not cluster.serving())
        answers.append(client.begin("S.a"))
        cluster.advance(8)
        assert cluster.leader_of() is successor
        assert [it.json["seq"] for each in answers for it in each] == [*range(1, 61 + waits)]


def test_a_route_is_not_fenced_if_its_marker_and_all_copies_have_arrived():
    with prepared() as (cluster, operator, successor, sender):
        step_down(operator, successor)
        cluster.until(lambda: not cluster.serving())
        cluster.block([sender], [successor])
        assert outcome(cluster, publish(cluster, [sender], 4)) == (set(), set())


def name_servers_only_by_markers(patch):
    digest = HandoverBuffer._digest

    def by_marker(buffer, interest, copy):
        marker = buffer._markers.get(copy.path)
        with mock.patch.object(buffer, "_server_at", return_value=marker.server if marker else b""):
            return digest(buffer, interest, copy)

    patch.setattr(HandoverBuffer, "_digest", by_marker)


@pytest.mark.parametrize("has_rule", [True, False], ids=["", "control"])
@pytest.mark.parametrize("end", ["leader", "successor"])
def test_a_route_that_reconnects_after_its_marker_causes_no_duplicate(end, has_rule):
    with prepared(4) as (cluster, operator, successor, sender):
        if not has_rule:
            name_servers_only_by_markers(cluster.patch)
        drain, other = Handover._drain, successor if end == "successor" else operator.machine

        async def reconnect_first(*arguments):
            cluster.network.reset(sender.address, other.address)
            await deferLater(operator.machine.process, 3)
            await drain(*arguments)

        cluster.patch.setattr(Handover, "_drain", reconnect_first)
        step_down(operator, successor)
        assert bool(outcome(cluster, publish(cluster, [sender], 4))[0]) != has_rule


def test_copies_from_a_server_without_markers_arrive_just_before_the_election():
    with prepared(4) as (cluster, operator, successor, sender):
        sender.server.cluster.members.markers.received = lambda *_: None
        sent = delay_copies(cluster, operator, sender)
        step_down(operator, successor)
        cluster.until(lambda: not cluster.serving())
        assert outcome(cluster, sent) == (set(), set())


def test_the_record_has_the_version_that_the_previous_release_reads():
    with prepared() as (cluster, operator, successor, _):
        records = []

        def note(_, hosted):
            records.append(json.loads(OwnRecord.HANDOVER.get(hosted.stream.store).data))

        Hooks(cluster.patch, Counter()).before(Handover, "promoted", note)
        step_down(operator, successor)
        assert outcome(cluster, publish(cluster, cluster, 0.3)) == (set(), set())
        assert ([each["version"] for each in records], warnings(cluster)) == ([3], [])


@pytest.mark.parametrize("which", [0, 1])
def test_a_successor_with_a_silent_connection_is_the_last_choice(which):
    with prepared(4) as (cluster, operator, _, sender):
        followers = cluster.others(operator.machine, sender)
        cluster.block([sender], [followers.pop(which)])
        operator.begin("$JS.API.STREAM.LEADER.STEPDOWN.S")
        assert outcome(cluster, publish(cluster, [sender], 4)) == (set(), set())
        assert ([cluster.leader_of()], warnings(cluster)) == (followers, [])


def test_balancing_waits_until_no_connection_is_silent():
    with Cluster(3) as cluster:
        cluster.patch.setattr("pubsub.jetstream.replicas.balance._LASTING", 1.0)
        cluster.patch.setattr("pubsub.jetstream.replicas.balance._AGAIN", 3.0)
        lead_two(cluster)
        cluster.block(["n2"], ["n3"])
        cluster.advance(25)
        assert cluster.leader_of("S") is cluster.leader_of("T")
        cluster.heal()
        cluster.until(lambda: cluster.serving("S") != cluster.serving("T"))
        assert warnings(cluster) == []


@pytest.mark.parametrize("has_markers", [True, False])
def test_the_connection_to_a_hub_is_fenced(has_markers):
    with behind("one") as (cluster, (hub,)):
        operator, successor, _ = prepare(cluster)
        if not has_markers:
            ignore_signals(hub)
        cluster.block([hub], [successor])
        step_down(operator, successor)
        twice, lost = outcome(cluster, publish(cluster, [operator.machine, hub], 6))
        assert (twice, lost - {hub}, cluster.leader_of()) == (set(), set(), successor)


@pytest.mark.parametrize("is_fenced", [True, False])
def test_a_delay_behind_a_hub_is_fenced_or_its_duplicates_are_logged(is_fenced):
    with behind("cluster") as (cluster, hubs):
        operator, successor, third = prepare(cluster)
        silent, healthy = (hubs[cluster.machines.index(each)] for each in (third, successor))
        if not is_fenced:
            # as at a hub of release 0.6.0
            cluster.patch.setattr(ReceivedFences, "add", lambda *_: None)
        cluster.block([silent], [healthy])
        step_down(operator, successor)
        sent = publish(cluster, [operator.machine, silent], 6) | publish(cluster, [healthy], 0.1)
        assert outcome(cluster, sent) == ((set(), {silent}) if is_fenced else ({silent}, set()))
        assert is_duplicate_logged(cluster) != is_fenced
