"""A new leader tells late messages from new ones behind hubs and gateways, path by path."""

from __future__ import annotations

import pytest

from pubsub.cluster.fences import ReceivedFences
from pubsub.cluster.relay import MarkerRelay
from pubsub.parts.interest_flush import InterestFlush
from tests.jetstream.clustered.looking import config
from tests.jetstream.clustered.topologies import _edit, _link_by_gateways, _start, _turn_off
from tests.jetstream.replicas.hubs import behind, ignore_signals
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def stored(cluster, machine="n2"):
    return cluster.client(machine).request("STREAM.INFO.S")["state"]["messages"]


def server_links(machine):
    inbound = table.inbound.values() if (table := machine.server.gateways.table) else ()
    return [*machine.server.cluster.members.routes(), *machine.server.leafs.linked(), *inbound]


def assert_nothing_is_left(cluster):
    cluster.advance(1)
    for each in (link for it in cluster if it.is_up for link in server_links(it)):
        assert not any([each.sent_fences._open, each.received_fences, each.received_fences._passed])
    assert cluster.failures == []


def fail_over(cluster, sender, delayed, kept_from):
    """n1 stores a message and crashes; the copy for the others waits between two servers."""
    cluster.client().stream()
    if cluster.leader_of().name != "n1":
        cluster.client().request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": "n1"}})
    for each in "n2", "n3":
        cluster.client(each).listen("S.>")
    cluster.advance(1)
    cluster.block([delayed], kept_from)
    assert cluster.client(sender).publish("S.a")["seq"] == 1
    cluster["n1"].crash()
    cluster.leader_of()
    cluster.advance(0.5)


@pytest.mark.parametrize(
    ("kind", "options", "kept_from"),
    [
        ("cluster", {}, ["n5", "n6"]),
        ("cluster", {"more": "router: python"}, ["n5", "n6"]),
        ("supercluster", {"names": "HWWW"}, ["n5", "n6", "n7"]),
    ],
    ids=["route", "Python router", "gateway"],
)
@pytest.mark.parametrize("is_fenced", [True, False])
def test_a_late_path_is_dropped_and_the_others_are_served(kind, options, kept_from, is_fenced):
    with behind(kind, **options) as (cluster, _):
        if not is_fenced:
            cluster.patch.setattr(ReceivedFences, "add", lambda *_: None)
        fail_over(cluster, "n4", "n4", kept_from)
        # longer than the tokens of a handover last
        cluster.advance(62 if is_fenced and not options else 0)
        # The router remembers the admission of the last of these.
        assert [cluster.client(each).publish("S.a")["seq"] for each in ("n5", "n6")] == [2, 3]
        cluster.heal()
        cluster.advance(1)
        assert stored(cluster) == 4 - is_fenced
        assert cluster.client("n4").publish("S.a")["seq"] == 5 - is_fenced
        assert_nothing_is_left(cluster)


@pytest.mark.parametrize("is_fenced", [True, False])
def test_a_hub_of_hubs_is_fenced(is_fenced):
    def edit(cluster):
        _edit(cluster["n3"], f"@{cluster['n4'].address}", f"@{cluster['n5'].address}")

    with behind("hub of hubs", edit=edit) as (cluster, (_, second, top)):
        if not is_fenced:
            cluster.patch.setattr(ReceivedFences, "add", lambda *_: None)
        fail_over(cluster, top, top, [second])
        cluster.heal()
        cluster.advance(3)
        assert any("dropped 1 late message " in each for each in cluster.log) == is_fenced
        assert stored(cluster) == 2 - is_fenced


def test_a_server_without_signals_is_fenced_by_its_pong():
    with behind("cluster") as (cluster, hubs):
        ignore_signals(hubs[0])
        fail_over(cluster, "n4", "n4", ["n5", "n6"])
        cluster.heal()
        cluster.advance(1)
        assert cluster.client("n4").publish("S.a")["seq"] == 2
        assert_nothing_is_left(cluster)


def test_a_path_that_ends_is_no_longer_awaited():
    with behind("cluster") as (cluster, hubs):
        fail_over(cluster, "n4", "n4", ["n5", "n6"])
        fence = cluster.leader_of().server.jetstream.accounts["A"].streams["S"].fence
        assert not fence.is_lifted
        for each in hubs[1:]:
            cluster.network.reset(hubs[0].address, each.address)
        assert_nothing_is_left(cluster)
        assert fence.is_lifted


def test_a_route_that_ends_before_its_pong_is_no_longer_awaited():
    with Cluster(3) as cluster:
        cluster.client().stream()
        old = cluster.leader_of()
        cluster.partition(old)
        cluster.until(lambda: {*cluster.serving()} - {old})
        (new,) = {*cluster.serving()} - {old}
        fence = new.server.jetstream.accounts["A"].streams["S"].fence
        assert not fence.is_lifted
        cluster.network.reset(new.address, old.address)
        cluster.advance(0.5)
        assert fence.is_lifted


def cut_off(cluster, hubs):
    """End the connections of n2 and n3 to their hubs; return what allows new ones."""
    pairs = [(each.address, hub.address) for each in cluster.machines[1:3] for hub in hubs]
    for pair in pairs:
        cluster.network.reset(*pair)
        cluster.network.block(*pair)
    cluster.advance(0.1)

    def reconnect():
        for it in 1, 2:
            cluster.network.unblock(cluster.machines[it].address, hubs[it].address)
        cluster.until(lambda: all(cluster[it].server.leafs.linked() for it in ("n2", "n3")), 60)
        cluster.advance(1)

    return reconnect


@pytest.mark.parametrize("cut", ["before the election", "before the answer"])
@pytest.mark.parametrize("is_fenced", [True, False])
def test_a_hub_that_connects_after_the_election_is_fenced(cut, is_fenced):
    with behind("cluster") as (cluster, hubs):
        if not is_fenced:
            cluster.patch.setattr(MarkerRelay, "hub_linked", lambda *_: None)
        for each in hubs[1:]:
            cluster.client(each).listen("S.>")
        if cut == "before the election":
            cut_off(cluster, hubs)
        fail_over(cluster, "n4", "n4", ["n5", "n6"])
        cut_off(cluster, hubs)()
        assert [cluster.client(each).publish("S.a")["seq"] for each in ("n5", "n6")] == [2, 3]
        cluster.heal()
        cluster.advance(1)
        assert stored(cluster) == 4 - is_fenced
        assert cluster.client("n4").publish("S.a")["seq"] == 5 - is_fenced
        assert_nothing_is_left(cluster)


def test_a_reconnection_keeps_what_waits_behind_the_hub():
    with behind("cluster") as (cluster, hubs):
        cluster.client().stream()
        if cluster.leader_of().name != "n2":
            cluster.client().request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": "n2"}})
        cluster.advance(1)
        cluster.block(["n4"], ["n5"])
        cluster.client("n4").connection.publish("S.a")
        cut_off(cluster, hubs)()
        assert stored(cluster) == 0
        cluster.heal()
        cluster.advance(1)
        assert stored(cluster) == 1


def use_pools(cluster):
    for each in cluster.machines[3:]:
        _edit(each, "pool_size: 1", "pool_size: 3")


def count_first_messages(cluster, hubs):
    """Create streams through each hub; return how many take a message right after that."""
    for each in hubs:
        # Such interest does not wait for the stream.
        cluster.client(each).listen("first.>")
    cluster.advance(1)
    acks = []
    for number, hub in enumerate(hubs * 3):
        client, name = cluster.client(hub), f"S{number}"
        body = b'{"name":"%b","subjects":["first.%b"]}' % (name.encode(), name.encode())
        created = client.begin(f"$JS.edge.API.STREAM.CREATE.{name}", body)
        cluster.until(created.__len__)
        acks += client.send(f"first.{name}")
    return len(acks)


@pytest.mark.parametrize("old", [[], [0], [0, 1], [0, 1, 2]], ids=str)
def test_a_new_stream_takes_its_first_message_from_any_hub(old):
    with behind("cluster", edit=use_pools) as (cluster, hubs):
        for each in old:
            ignore_signals(hubs[each])
        assert count_first_messages(cluster, hubs) == 9
        assert_nothing_is_left(cluster)


@pytest.mark.parametrize("waits", [True, False])
def test_its_creation_waits_for_distant_hubs(waits):
    """An answer takes another gateway than the request of the fence."""
    with behind("supercluster") as (cluster, hubs):
        if not waits:
            cluster.patch.setattr(InterestFlush, "behind_hubs", InterestFlush.gateways)
        for one in hubs[:3]:
            for other in hubs[:3]:
                cluster.network.shape(one.address, other.address, 0.1, 0)
        assert (count_first_messages(cluster, hubs[3:] * 2) == 6) == waits


@pytest.mark.parametrize("is_fenced", [True, False])
def test_a_stream_that_has_moved_drops_what_was_late_on_a_gateway(is_fenced):
    with Cluster(6, start=False) as cluster:
        _link_by_gateways(cluster, "EEEWWW")
        _turn_off(sender := cluster["n6"])
        _start(cluster)
        if not is_fenced:
            cluster.patch.setattr(ReceivedFences, "add", lambda *_: None)
        (gateway,) = sender.server.gateways.table.outbound.values()
        entry, operator = cluster[gateway.peer_name()], cluster.client("n4")
        operator.stream(placement={"cluster": "W"}, num_replicas=2)
        cluster.client(entry).listen("S.>")
        cluster.advance(1)
        cluster.block([sender], [entry])
        assert cluster.client(sender).publish("S.a")["seq"] == 1
        operator.patience = 60
        moved = config(num_replicas=2, placement={"cluster": "E"})
        assert "error" not in operator.request("STREAM.UPDATE.S", moved)
        cluster.until(lambda: {*cluster.serving()} & {*cluster.machines[:3]}, 60)
        cluster.advance(3)
        assert cluster.leader_of() is not entry
        cluster.heal()
        cluster.advance(1)
        assert stored(cluster) == 2 - is_fenced


def test_a_hub_bounds_the_fences_of_a_leaf_node():
    with behind("cluster") as (cluster, hubs):
        cluster.patch.setattr("pubsub.cluster.fences._MAX_OPEN", 5)
        cluster.block([hubs[1]], [hubs[0]])
        (leaf,), (at_hub,) = (each.server.leafs.linked() for each in (cluster["n1"], hubs[0]))
        with cluster["n1"].process.entered():
            requests = [leaf.fence(lambda: None, is_far=True) for _ in range(20)]
            for each in b"fence,1,x", b"fenced,1", b"fencing,9", b"late,3", b"late,":
                leaf.signal(each)
        cluster.advance(1)
        assert len(at_hub.received_fences._open) == sum(it.is_open for it in requests) == 5
        cluster.heal()
        assert_nothing_is_left(cluster)
