"""A partition delays the successor's copies of messages that the old leader has stored."""

from __future__ import annotations

import pytest

from pubsub.parts.interest_flush import InterestFlush
from tests.consensus.kit import needs_engine
from tests.jetstream.replicas.test_handover_behind_hubs import (
    behind,
    ignore_signals,
    is_duplicate_logged,
)
from tests.jetstream.replicas.test_invisible_handover import assert_clean
from tests.simulation.cluster import Cluster

pytestmark = needs_engine


def prepare(cluster):
    """Create the stream; return a client of its leader, and its followers."""
    cluster.client().stream()
    cluster.advance(1)
    operator = cluster.client(cluster.leader_of())
    followers = operator.request("STREAM.INFO.S")["cluster"]["replicas"]
    return operator, *(cluster[each["name"]] for each in followers)


def hand_over(
    cluster,
    operator,
    successor,
    sender,
    *,
    to=None,
    begin=0.0,
    seconds=6.0,
    pause=0.25,
    publisher=None,
    reply="",
):
    """Publish on both sides of a one-way partition; return the number of messages per subject."""
    clients, sent, start = [operator, cluster.client(publisher or sender)], 0, cluster.scheduler.now
    cluster.scheduler.after(begin, cluster.block, [sender], [to or successor])
    body = b'{"placement":{"preferred":"%b"}}' % successor.name.encode()
    operator.begin("$JS.API.STREAM.LEADER.STEPDOWN.S", body)
    while (elapsed := cluster.scheduler.now - start) < seconds:
        for each in clients:
            each.connection.publish("S.equal", reply=reply)
            each.begin("S.request", b"", ["Nats-Trace-Dest: t"] * (sent % 3 == 0))
            sent += 1
        cluster.advance(0.005 if elapsed < 0.15 else pause)
    assert successor.server.jetstream.cluster.homes.replica("A", "S").leads
    return sent


def stored_after_healing(cluster, operator):
    cluster.heal()
    assert_clean(cluster)
    counts = operator.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]["subjects"]
    return counts["S.request"], counts["S.equal"]


# The partition begins before the invitation, before the marker, and before the cut.
@pytest.mark.parametrize(
    ("begin", "seconds", "more"),
    [(0, 6, ""), (0.045, 6, ""), (0.055, 6, ""), (0, 6, "router: python"), (0.045, 1, "")],
)
def test_each_message_is_stored_once(begin, seconds, more):
    with Cluster(3, more=more) as cluster:
        operator, successor, sender = prepare(cluster)
        cluster.links(delay=0.01)
        sent = hand_over(cluster, operator, successor, sender, begin=begin, seconds=seconds)
        assert stored_after_healing(cluster, operator) == (sent, sent)
        assert not is_duplicate_logged(cluster)


def test_it_is_not_if_the_successor_ignores_silent_servers():
    with Cluster(3) as cluster:
        cluster.patch.setattr(InterestFlush, "silent", lambda _: set())
        operator, successor, sender = prepare(cluster)
        sent = hand_over(cluster, operator, successor, sender)
        assert min(stored_after_healing(cluster, operator)) > sent


@pytest.mark.parametrize("silent", ["hub", "hub without markers", "server behind the hub"])
def test_requests_from_hubs_are_stored_once_and_no_message_is_lost(silent):
    with behind("cluster" if "behind" in silent else "one") as (cluster, hubs):
        operator, successor, third = prepare(cluster)
        sender, to = hubs[0], None
        if "behind" in silent:
            sender, to = (hubs[cluster.machines.index(each)] for each in (third, successor))
        elif "without" in silent:
            ignore_signals(sender)
        sent = hand_over(cluster, operator, successor, sender, to=to)
        requests, equal = stored_after_healing(cluster, operator)
        assert requests == sent <= equal
        assert is_duplicate_logged(cluster) == (equal > sent)


def test_equal_messages_after_the_partition_are_not_taken_for_delayed_ones():
    with Cluster(3) as cluster:
        operator, successor, sender = prepare(cluster)
        # The sender never learns of the successor's tap, so all its digests stay unused.
        cluster.block([successor], [sender])
        publish = cluster.client(sender).connection.publish
        cluster.links(delay=0.01)
        hand_over(cluster, operator, successor, sender, pause=0.015, seconds=2.6)
        cluster.heal()
        cluster.advance(0.05)
        store = successor.server.jetstream.cluster.homes.replica("A", "S").store
        before = store.last_seq
        publish("S.equal")
        cluster.advance(1)
        assert store.last_seq == before + 1


@pytest.mark.parametrize("end", ["deletion", "step-down", "disconnection"])
def test_the_successor_does_not_wait_for_ever(end):
    with Cluster(3) as cluster:
        operator, successor, sender = prepare(cluster)
        hand_over(cluster, operator, successor, sender)
        assert successor.server.jetstream.flush.markers.watchers
        if end == "disconnection":
            cluster.network.reset(sender.address, successor.address)
        else:
            verb = "DELETE" if end == "deletion" else "LEADER.STEPDOWN"
            operator.begin(f"$JS.API.STREAM.{verb}.S")
        cluster.advance(5)
        assert_clean(cluster)


def test_the_stream_can_change_during_the_partition():
    with Cluster(3) as cluster:
        operator, successor, sender = prepare(cluster)
        config = operator.request("STREAM.INFO.S")["config"]
        operator.request("STREAM.UPDATE.S", config | {"subjects": [*config["subjects"], "gone"]})
        sent = hand_over(cluster, operator, successor, sender)
        operator.request("STREAM.UPDATE.S", config | {"num_replicas": 1})
        cluster.advance(5)
        assert successor.server.jetstream.cluster.homes.replica("A", "S") is None
        assert operator.send("gone")[0].headers[0].startswith("NATS/1.0 503")
        assert stored_after_healing(cluster, operator) == (sent, sent)


def test_the_digests_of_one_server_do_not_match_the_messages_of_another():
    with Cluster(3) as cluster:
        operator, successor, isolated = prepare(cluster)
        publish, others = cluster.client(isolated).connection.publish, cluster.others(isolated)
        cluster.links(delay=0.01)
        cluster.scheduler.after(0.025, cluster.block, [isolated], others)
        cluster.scheduler.after(0.025, cluster.block, others, [isolated])
        sent = hand_over(cluster, operator, successor, isolated, publisher=operator.machine)
        for _ in range(20):
            publish("S.equal")
        cluster.advance(0.1)
        assert stored_after_healing(cluster, operator) == (sent, sent + 20)


@pytest.mark.parametrize("reply", ["", "fixed"])
def test_a_healthy_hub_loses_nothing_while_another_one_is_silent(reply):
    with behind("cluster") as (cluster, hubs):
        operator, successor, third = prepare(cluster)
        silent, healthy = (hubs[cluster.machines.index(each)] for each in (third, successor))
        publish = cluster.client(healthy).connection.publish
        hand_over(cluster, operator, successor, silent, to=healthy, reply=reply)
        before = operator.request("STREAM.INFO.S")["state"]["messages"]
        for _ in range(20):
            publish("S.equal", reply=reply)
        cluster.advance(1)
        assert operator.request("STREAM.INFO.S")["state"]["messages"] == before + 20
