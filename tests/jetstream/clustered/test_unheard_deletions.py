"""A stream is deleted while its servers are cut off, and go on serving it."""

import pytest

from pubsub.jetstream.replicas import home
from tests.jetstream.catalog.kit import health
from tests.jetstream.clustered.looking import ask, code, config, holders, kept_aside, messages
from tests.jetstream.clustered.takers import create_at
from tests.jetstream.clustered.topologies import _link_by_gateways, _start
from tests.jetstream.clustered.ways_in import WAYS
from tests.simulation.cluster import Cluster

TAGS = "server_tags: [{name}]"


def follower(cluster):
    return next(each for each in cluster.machines[:3] if not each.meta.leads)


def delete_unheard(cluster, storage="file"):
    """Return the server of the stream, which is still cut off, and a client of another one."""
    alone = follower(cluster)
    cluster.client(alone).stream(num_replicas=1, storage=storage, placement={"tags": [alone.name]})
    cluster.partition(alone)
    cluster.advance(7)
    assert cluster.client(alone).publish("S.a", b"before")["seq"] == 1
    client = cluster.client(cluster.others(alone)[0])
    assert client.request("STREAM.DELETE.S")["success"]
    return alone, client


def heal(cluster):
    cluster.heal()
    cluster.until(lambda: not any(each.meta.catalog.tombstones for each in cluster))
    cluster.advance(3)


def has_kept(machine, payload):
    tree = machine.disk.tree
    return any(file and payload in file for path, file in tree.items() if "lost+found" in path)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("is_recreated", [False, True])
def test_later_messages_are_set_aside(is_recreated, restarts):
    with Cluster(3, more=TAGS) as cluster:
        alone, client = delete_unheard(cluster)
        if is_recreated:
            client.stream(num_replicas=1)
        assert cluster.client(alone).publish("S.a", b"afterwards")["seq"] == 2
        if restarts:
            alone.power_cut()
            alone.start()
        heal(cluster)
        assert has_kept(alone, b"afterwards")
        assert "in lost+found, with 2 messages" in health(alone)
        assert alone not in holders(cluster)
        if not is_recreated:
            cluster.client(alone).stream(num_replicas=3)
        assert cluster.client(alone).publish("S.a")["seq"] == messages(client) == 1


def test_without_the_rule_they_are_lost(monkeypatch):
    monkeypatch.setattr(home.Home, "_has_gone_on", lambda *_: False)
    with Cluster(3, more=TAGS) as cluster:
        alone, _ = delete_unheard(cluster)
        cluster.client(alone).publish("S.a", b"afterwards")
        heal(cluster)
        assert (kept_aside(alone), health(alone)) == ([], "")


def test_a_copy_without_later_messages_is_deleted():
    with Cluster(3, more=TAGS) as cluster:
        alone, _ = delete_unheard(cluster)
        heal(cluster)
        assert (holders(cluster), kept_aside(alone), health(alone)) == ([], [], "")


@pytest.mark.parametrize("storage", ["memory", "file"])
def test_a_store_without_lost_and_found_reports_the_loss(storage, monkeypatch):
    with Cluster(3, more=TAGS) as cluster:
        alone, _ = delete_unheard(cluster, storage)
        cluster.client(alone).publish("S.a")
        if storage == "file":
            # Simulated servers have no database.
            monkeypatch.setattr(home, "IReplicatingStore", home.IReplicatedStream)
        heal(cluster)
        assert "the copy is gone, with 2 messages" in health(alone)
        assert (holders(cluster), kept_aside(alone)) == ([], [])


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_deletion_among_publishers_keeps_nothing_although_a_server_is_down(replicas):
    with Cluster(3) as cluster:
        follower(cluster).crash()
        cluster.advance(1)
        running = [each for each in cluster if each.is_up]
        client = cluster.client(running[0])
        client.stream(num_replicas=replicas)
        answers = ask(client, "STREAM.DELETE.S")
        while not answers:
            cluster.client(running[1]).begin("S.a")
            cluster.advance(0.0002)
        cluster.advance(2)
        assert (code(answers), [kept_aside(each) for each in running]) == (0, [[], []])


@pytest.mark.slow
def test_a_region_keeps_what_its_replicas_have_acknowledged():
    with Cluster(7, start=False) as cluster:
        _link_by_gateways(cluster, "EEEWWWT")
        _start(cluster)
        east, near, far = [*cluster][:3], cluster.client("n1"), cluster.client("n4")
        near.stream()
        cluster.partition(*east)
        cluster.advance(20)
        assert far.request("STREAM.DELETE.S")["success"]
        far.stream()
        assert near.publish("S.a", b"afterwards")["seq"] == 1
        heal(cluster)
        assert any(has_kept(each, b"afterwards") and "set-aside" in health(each) for each in east)
        assert near.publish("S.a")["seq"] == messages(far) == 1


@pytest.mark.parametrize("has_rule", [True, False])
def test_a_server_that_hears_of_a_meta_leader_does_not_confirm_a_creation(has_rule, monkeypatch):
    with WAYS["plain member"]() as remote:
        cluster, leader = remote.cluster, remote.meta_leader
        alone = follower(cluster)
        old = create_at(remote, alone, 1).request("STREAM.INFO.S")
        cluster.block([alone], [leader])
        cluster.advance(8)
        assert remote.ask("STREAM.DELETE.S") == 0
        if not has_rule:
            monkeypatch.setattr(
                type(alone.meta), "others_have_leader", property(lambda _: False, lambda *_: None)
            )
        # The client gets only the first response.
        for each in cluster.others(alone, remote.machine):
            cluster.network.shape(each.address, remote.machine.address, 0.5, 0)
        body = config(num_replicas=1)
        answers = [
            remote.send("STREAM.CREATE.S", body),
            ask(cluster.client(alone), "STREAM.CREATE.S", body),
        ]
        cluster.advance(2)
        stale = [[it.json.get("created") == old["created"] for it in each] for each in answers]
        assert stale == ([[False], []] if has_rule else [[True], [True]])
