"""A stream in a cluster of leaf nodes changes its leader while the clients of hubs use it."""

from __future__ import annotations

from functools import partial
from random import Random

import pytest

from pubsub.cluster.relay import MarkerRelay
from pubsub.cluster.round_trips import SynchronizedConnection
from pubsub.jetstream.replicas import handover_buffer
from tests.jetstream.clustered.topologies import _edit
from tests.jetstream.replicas.handovers import assert_clean, share, warnings
from tests.jetstream.replicas.hubs import (
    HUBS,
    behind,
    ignore_signals,
    is_duplicate_logged,
    lead_two,
)
from tests.simulation.model import Violation
from tests.simulation.routine import Routine
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine


def step_down_under_load(cluster, hubs, seed=1):
    routine = Routine(cluster, Random(seed))
    for each in hubs:
        routine.add_user(each, "A", "$JS.edge.API").is_at_hub = True
    routine.add_user("n2")
    first = routine.leader.name
    for name in sorted({"n1", "n2", "n3"} - {first}):
        routine.during(partial(routine.step_down, name))


@pytest.mark.parametrize("seed", range(rounds(1, 20)))
@pytest.mark.parametrize(
    ("kind", "more"), [*((each, "") for each in HUBS), ("supercluster", "router: python")]
)
def test_equal_messages_are_stored_once_and_in_order(kind, more, seed):
    with behind(kind, seed=seed, more=more) as (cluster, hubs):
        step_down_under_load(cluster, hubs, seed)
        assert warnings(cluster) == []
        assert_clean(cluster)


def use_websocket(cluster):
    for each in cluster.machines[:3]:
        each.config = each.config.replace("nats://A:", "ws://A:").replace(":7422", ":8080")
    for each in cluster.machines[3:]:
        each.config += f"websocket {{ host: {each.address}, port: 8080, no_tls: true }}\n"


def test_a_hub_behind_websocket_takes_part_in_handovers():
    with behind("cluster", edit=use_websocket) as (cluster, hubs):
        assert all(each.is_websocket for each in cluster["n1"].server.leafs.linked())
        step_down_under_load(cluster, hubs)
        assert warnings(cluster) == []
        assert_clean(cluster)


@pytest.mark.parametrize(
    "step",
    [(MarkerRelay, "_mark"), (SynchronizedConnection, "sender_changed")],
    ids=lambda it: it[1],
)
def test_they_are_not_if_a_step_is_left_out(step):
    with behind("cluster") as (cluster, hubs):
        cluster.patch.setattr(*step, lambda *_: None)
        with pytest.raises(Violation, match="invariant 19"):
            step_down_under_load(cluster, hubs)


def surplus(cluster, send, pause=0.004):
    """Call ``send`` with a number during two handovers; return how many more are stored."""
    operator, sent = cluster.client(), 0
    operator.stream("S", "R.>")
    cluster.advance(1)
    for _ in range(2):
        done = operator.begin("$JS.API.STREAM.LEADER.STEPDOWN.S")
        while not done or sent % 50:
            send(sent := sent + 1)
            cluster.advance(pause)
        assert done[0].json["success"]
        cluster.advance(3)
    # Through hubs in two clusters, an answer can reach another member twice.
    return cluster.client(cluster.leader_of()).request("STREAM.INFO.S")["state"]["messages"] - sent


def test_a_sender_far_behind_hubs_in_two_clusters():
    with behind("supercluster", names="HHWW") as (cluster, hubs):
        cluster.links(hubs[-1], delay=0.25)
        publish = cluster.client(hubs[-1]).connection.publish
        assert surplus(cluster, lambda _: publish("R.a"), 0.02) == 0
        assert warnings(cluster) == []


@pytest.mark.parametrize("has_markers", [True, False])
@pytest.mark.parametrize("hashes_all", [False, True], ids=["", "control"])
def test_an_import_and_a_trace_change_each_copy_in_another_way(has_markers, hashes_all):
    def edit(cluster):
        for each in cluster.machines[:3]:
            _edit(each, r"account: A\}\]", "account: B}]")
            share(each)

    with behind("one", edit=edit) as (cluster, (hub,)):
        if not has_markers:
            ignore_signals(hub)
        if hashes_all:
            cluster.patch.setattr(handover_buffer, "_CHANGED_HEADERS", ())
            # A random delay of the hub could leave both handovers without a message.
            cluster.patch.setattr(cluster.scheduler, "delay", float)
        begin = cluster.client(hub).begin
        extra = surplus(cluster, lambda n: begin("R.a", b"%d" % n, ["Nats-Trace-Dest: t"]))
        assert extra >= 0
        assert bool(extra) == is_duplicate_logged(cluster) == hashes_all


@pytest.mark.parametrize("peer", ["hub", "one of the hubs"])
@pytest.mark.parametrize("header", ["Nats-Msg-Id: {}", "Event-Id: {}", "Equal: yes"])
def test_without_markers_nothing_is_lost_and_duplicates_are_logged(peer, header):
    with behind("cluster" if "hubs" in peer else "one") as (cluster, hubs):
        ignore_signals(hubs[0])
        publish = cluster.client(hubs[-1]).connection.publish
        extra = surplus(cluster, lambda n: publish("R.a", b"same", [header.format(n)]))
        is_identified = "Msg-Id" in header or "Event" in header
        assert extra == 0 if is_identified else extra >= 0
        assert is_duplicate_logged(cluster) != is_identified


@pytest.mark.parametrize("has_markers", [True, False])
def test_balancing_skips_a_stream_with_senders_that_have_no_marker(has_markers):
    with behind("one") as (cluster, (hub,)):
        cluster.patch.setattr("pubsub.jetstream.replicas.balance._LASTING", 1.0)
        if not has_markers:
            ignore_signals(hub)
        lead_two(cluster)
        for _ in range(200):
            for name in "S", "T":
                cluster.client(hub).connection.publish(f"{name}.a")
            cluster.advance(0.1)
        assert (cluster.leader_of("S") is not cluster.leader_of("T")) == has_markers
        assert warnings(cluster) == []


def test_a_successor_without_its_hub_is_the_last_choice():
    with behind("one", edit=lambda it: _edit(it["n3"], r"leafnodes .*", "")) as (cluster, _):
        client = cluster.client()
        client.stream()
        for _ in range(6):
            cluster.advance(1)
            client.request("STREAM.LEADER.STEPDOWN.S")
            assert (cluster.leader_of().name != "n3", warnings(cluster)) == (True, [])
        client.request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": "n3"}})
        assert warnings(cluster) == ["the successor lacks a connection to a hub"]


@pytest.mark.parametrize("edit", [lambda _: None, use_websocket], ids=["", "websocket"])
def test_a_hub_bounds_what_a_leaf_node_asks_for_and_forgets_it(edit):
    with behind("cluster", edit=edit) as (cluster, hubs):
        cluster.patch.setattr("pubsub.cluster.relay._TOKENS", 5)
        cluster.patch.setattr("pubsub.cluster.relay._LIFETIME", 2)
        (leaf,), relays = cluster["n1"].server.leafs.linked(), []
        relays += [each.server.cluster.context.relay for each in hubs]
        signals = [b"mark,1,6,t%d" % each for each in range(20)]
        signals += [b"", b"mark,1,x,t", b"path,.1", b"marker,,N,t1", b"done,1,11", b"flush,1,0,"]
        with cluster["n1"].process.entered():
            for each in signals:
                leaf.signal(each)
        cluster.advance(1)
        assert [len(each._tokens) for each in relays] == [5, 5, 5]
        assert [each.path for each in hubs[0].server.leafs.linked()] == [b""]
        cluster.advance(2)
        assert not any(each._tokens or each._receivers or each._answers for each in relays)
        assert (leaf.closed_state, cluster.failures) == (None, [])
