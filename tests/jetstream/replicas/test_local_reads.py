"""With ``pubsub.reads: "local"``, each current replica answers the direct gets of its clients."""

from __future__ import annotations

import json

import pytest

from pubsub.jetstream.replicas.local_reads import LocalReads
from pubsub.jetstream.streams import direct
from tests.jetstream.replicas.recovering import replica_of
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

LOCAL = {"pubsub.reads": "local"}
GET = "$JS.API.DIRECT.GET.S"


@pytest.fixture
def cluster():
    with Cluster() as started:
        yield started
        assert not started.failures


def bucket(cluster, metadata=LOCAL, **config):
    """Store one value; return the configuration, the leader and a follower."""
    shown = cluster.client().stream(allow_direct=True, metadata=metadata, **config)["config"]
    leader = cluster.leader_of()
    cluster.client(leader).publish("S.k", b"old")
    for machine in cluster:
        cluster.client(machine).listen("warm")
    cluster.advance(1)
    return shown, leader, cluster.others(leader)[0]


def get(cluster, machine, seconds=0.05):
    """The values in all answers that arrive in some time."""
    answers = cluster.client(machine).begin(f"{GET}.S.k")
    cluster.advance(seconds)
    return [each.payload for each in answers if each.payload]


@pytest.mark.parametrize("storage", ["file", "memory"])
@pytest.mark.parametrize("metadata", [LOCAL, {}])
def test_a_get_crosses_no_route_only_with_the_option(cluster, metadata, storage):
    _, leader, _ = bucket(cluster, metadata, storage=storage)
    cluster.links(delay=0.04)
    for machine in cluster.others(leader) * 5:
        assert get(cluster, machine) == [b"old"] * bool(metadata)
    assert get(cluster, leader, 1) == [b"old"]
    # a quorum has just confirmed it
    answers = cluster.client(leader).begin(f"{GET}.S.k")
    cluster.until(lambda: answers)
    assert get(cluster, leader) == [b"old"] * bool(metadata)


def test_no_replica_shows_what_is_not_committed(cluster):
    _, leader, follower = bucket(cluster, max_msgs_per_subject=1)
    # the entry reaches the followers, and their answers do not return
    cluster.block(cluster.others(leader), [leader])
    cluster.client(leader).begin("S.k", b"new")
    cluster.advance(0.1)
    assert (get(cluster, follower), get(cluster, leader)) == ([b"old"], [])
    cluster.heal()
    cluster.advance(3)
    assert [get(cluster, each) for each in cluster] == [[b"new"]] * 3


@pytest.mark.parametrize("checks", [True, False])
@pytest.mark.parametrize("is_idle", [True, False])
def test_a_follower_that_has_lost_its_leader_answers_nothing(cluster, checks, is_idle):
    _, leader, follower = bucket(cluster)
    if not checks:
        cluster.patch.setattr(LocalReads, "_is_current", lambda _: True)
    cluster.advance(10 * is_idle)
    cluster.partition(follower)
    cluster.client(leader).publish("S.k", b"new")
    cluster.advance(1)
    assert get(cluster, follower, 1) == [b"old"] * (not checks)
    cluster.heal()
    cluster.advance(5)
    cluster.links(delay=0.04)
    assert get(cluster, follower) == [b"new"]


def test_a_leader_that_is_cut_off_answers_nothing(cluster):
    _, leader, _ = bucket(cluster)
    cluster.partition(leader)
    for _ in range(8):
        cluster.advance(0.5)
        assert get(cluster, leader, 0.5) == []


def test_a_follower_that_is_behind_passes_gets_on(cluster):
    _, leader, follower = bucket(cluster)
    cluster.patch.setattr(replica_of(follower).store, "ahead_until", 10**6)
    assert get(cluster, follower) == [b"old"]
    cluster.links(delay=0.04)
    assert get(cluster, follower) == []
    cluster.links()
    with follower.process.entered():
        replica_of(follower).store.ahead_until = 0
        replica_of(follower).group.pause(True)
    cluster.client(leader).publish("S.k", b"new")
    cluster.advance(1)
    assert [get(cluster, follower) for _ in range(5)] == [[b"new"]] * 5


def test_the_option_follows_updates_changes_of_leader_and_deletion(cluster):
    config, leader, follower = bucket(cluster, {})
    for metadata in LOCAL, {}, LOCAL:
        cluster.client().request("STREAM.UPDATE.S", config | {"metadata": metadata})
        cluster.client().request("STREAM.LEADER.STEPDOWN.S")
        leader = cluster.leader_of()
        cluster.advance(1)
        assert [get(cluster, each) for each in cluster] == [[b"old"]] * 3
        cluster.links(delay=0.04)
        for follower in cluster.others(leader):
            assert get(cluster, follower) == [b"old"] * bool(metadata)
        cluster.links()
        cluster.advance(1)
    cluster.client().request("STREAM.DELETE.S")
    cluster.advance(1)
    for machine in cluster:
        (answer,) = cluster.client(machine).send(f"{GET}.S.k")
        assert "503" in answer.headers[0]


def test_a_server_without_a_replica_gets_one_answer():
    with Cluster(4) as cluster:
        bucket(cluster)
        (other,) = [each for each in cluster if replica_of(each) is None]
        assert [get(cluster, other) for _ in range(20)] == [[b"old"]] * 20


@pytest.mark.parametrize(
    "body",
    [
        {"seq": 2},
        {"seq": 99},
        {"last_by_subj": "S.*"},
        {"next_by_subj": "S.1", "seq": 3},
        {"batch": 40, "next_by_subj": "S.>"},
        {"multi_last": ["S.*"], "up_to_seq": 30},
        {"start_time": "2000-01-01T00:00:00Z"},
        {"seq": 1, "last_by_subj": "S.k"},
    ],
)
def test_a_follower_answers_each_kind_of_get_like_the_leader(cluster, body):
    _, leader, follower = bucket(cluster)
    for number in range(50):
        cluster.client(leader).begin(f"S.{number % 5}", b"%d" % number)
    cluster.advance(1)
    expected = cluster.client(leader).send(GET, json.dumps(body).encode())
    cluster.links(delay=0.04)
    answers = cluster.client(follower).begin(GET, json.dumps(body).encode())
    cluster.advance(0.05)
    assert expected
    assert [(a.headers, a.payload) for a in answers] == [(e.headers, e.payload) for e in expected]


def test_values_that_are_replaced_during_a_long_get_are_still_sent(cluster):
    cluster.patch.setattr(direct, "_TOGETHER", 1)
    cluster.patch.setattr(direct, "_TOGETHER_COMPILED", 1)
    _, leader, follower = bucket(cluster, max_msgs_per_subject=1)
    for key in "ab":
        cluster.client(leader).publish(f"S.{key}", b"old")
    cluster.advance(1)
    slices, paused = replica_of(follower).account.slices, []
    with cluster.patch.context() as patch:
        patch.setattr(slices, "start", paused.append)
        answers = cluster.client(follower).begin(GET, b'{"multi_last":["S.*"]}')
        (steps,) = cluster.until(lambda: paused)
    with follower.process.entered():
        while not replica_of(follower)._reads._view.watchers:
            next(steps)
    for key in "kab":
        cluster.client(leader).publish(f"S.{key}", b"new")
    cluster.advance(1)
    with follower.process.entered():
        slices.run(steps)
    cluster.advance(1)
    assert [each.payload for each in answers] == [b"old", b"old", b"old", b""]


@pytest.mark.parametrize(
    ("value", "allow_direct", "warns"),
    [("local", True, False), ("Local", True, True), ("local", False, True)],
)
def test_the_option_gets_a_warning_if_it_has_no_effect(value, allow_direct, warns):
    with Cluster(1) as cluster:
        metadata = {"pubsub.reads": value}
        cluster.client().stream(num_replicas=1, allow_direct=allow_direct, metadata=metadata)
        assert any("without effect: 'pubsub.reads'" in line for line in cluster.log) == warns
