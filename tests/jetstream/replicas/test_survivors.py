"""A stream gets a new group when the old one can never have a quorum again."""

from __future__ import annotations

import json
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from pubsub.consensus import host
from pubsub.consensus.limits import HostLimits
from pubsub.consensus.members import Members
from pubsub.jetstream.replicas.pieces import Standing
from pubsub.jetstream.replicas.survivors import Census, has_all_entries, has_ended, most_advanced
from tests.jetstream.replicas.recovering import (
    converge,
    payloads,
    publish,
    published,
    replica_of,
    text,
)
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

A, B, C, NEW_A, NEW_B = 1 << 32, 2 << 32, 3 << 32, 1 << 32 | 1, 2 << 32 | 1
OLD = Members((A, B, C)).encode()


def census(*standings: Standing) -> Census:
    ends = {each.replica >> 32: each.applied for each in standings}
    return Census(frozenset((1, 2, 3)), {each.replica >> 32: each for each in standings}, ends)


def empty(replica: int) -> Standing:
    return Standing(replica, 0, 0, 0, b"")


def at(replica: int, index: int, members: bytes = OLD, leader: int = 0) -> Standing:
    return Standing(replica, leader, index, index, members)


@pytest.mark.parametrize(
    ("found", "is_stable", "heir"),
    [
        (census(empty(NEW_A), empty(NEW_B), at(C, 5)), False, 3),
        (census(empty(NEW_A), at(B, 5), at(C, 5)), True, 0),
        # a learner that has caught up is no voter, but the most advanced one
        (census(at(NEW_A, 6), empty(NEW_B), at(C, 5)), False, 1),
        (census(at(NEW_A, 6), empty(NEW_B), at(C, 7, Members((NEW_A, B, C)).encode())), True, 0),
        (census(empty(NEW_A), empty(NEW_B), at(C, 5, Members((C,)).encode())), True, 0),
        (census(empty(NEW_A), empty(NEW_B), at(C, 5, leader=C)), True, 0),
        # the third server is out of reach, and may be the only voter during a change
        (census(empty(NEW_A), empty(NEW_B)), True, 2),
        (census(empty(NEW_A), empty(NEW_B)), False, 0),
        (census(at(NEW_A, 6), empty(NEW_B)), True, 0),
        (census(at(C, 5)), True, 0),
    ],
)
def test_group_has_ended_only_if_it_cannot_have_a_quorum(
    found: Census, is_stable: bool, heir: int
) -> None:
    assert (most_advanced(found) if has_ended(found, found, is_stable=is_stable) else 0) == heir


def test_answers_that_were_never_true_together_do_not_count() -> None:
    earlier, later = census(empty(A), empty(NEW_B)), census(empty(NEW_A), empty(NEW_B))
    assert not has_ended(earlier, later, is_stable=True)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as started:
        started.client().stream(storage="memory")
        publish(started, 1, 8)
        converge(started)
        yield started


@needs_engine
@pytest.mark.parametrize("survivor", ["leader", "busy leader", "follower"])
def test_survivor_passes_its_messages_on(cluster: Cluster, survivor: str) -> None:
    kept = cluster.leader_of()
    kept = cluster.others(kept)[0] if survivor == "follower" else kept
    advisories = cluster.client(kept).listen("$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST.S")
    for machine in cluster.others(kept):
        machine.power_cut()
    last = 9 if survivor == "busy leader" else 8
    if last == 9:
        cluster.client(kept).begin("S.4", text(9))
    cluster.advance(4)
    for machine in cluster.others(kept):
        machine.start()
    cluster.advance(3)
    assert payloads(converge(cluster)) == published(last)
    assert advisories
    publish(cluster, last + 1, 12)


@needs_engine
@pytest.mark.parametrize("third", ["away", pytest.param("restarted", marks=pytest.mark.slow)])
def test_busy_leader_goes_on_if_its_only_follower_is_behind_its_log(
    monkeypatch: pytest.MonkeyPatch, third: str
) -> None:
    monkeypatch.setattr(host, "HostLimits", lambda: HostLimits(entries=16))
    with Cluster() as cluster:
        cluster.client().stream(storage="memory")
        leader = cluster.leader_of()
        behind, current = cluster.others(leader)
        client = cluster.client(leader)
        cluster.partition(behind)
        cluster.advance(4)
        for number in range(1, 41):
            client.publish(f"S.{number % 5}", text(number))
        current.power_cut()
        client.begin("S.1", text(41))
        cluster.heal()
        if third == "restarted":
            current.start()
        cluster.advance(25)
        assert client.publish("S.2", text(42))["seq"] == 42
        if third == "away":
            current.start()
        assert payloads(converge(cluster)) == published(42)


@needs_engine
def test_stream_begins_empty_when_all_servers_have_restarted(cluster: Cluster) -> None:
    for machine in cluster:
        machine.restart()
    publish(cluster, 1, 2)
    assert payloads(converge(cluster)) == published(2)


@needs_engine
def test_majority_that_is_only_out_of_reach_keeps_its_group(cluster: Cluster) -> None:
    group = replica_of(cluster["n1"]).group_id
    cluster["n1"].restart()
    cluster["n2"].pause()
    cluster.advance(40)
    cluster["n2"].pause(False)
    assert payloads(converge(cluster)) == published(8)
    assert replica_of(cluster["n1"]).group_id == group


@needs_engine
@pytest.mark.slow
def test_survivor_that_is_out_of_reach_for_a_moment_is_waited_for(cluster: Cluster) -> None:
    cluster["n3"].pause()
    for machine in cluster.others("n3"):
        machine.restart()
    cluster.advance(7)
    cluster["n3"].pause(False)
    cluster.advance(3)
    assert payloads(converge(cluster)) == published(8)


@needs_engine
@pytest.mark.slow
def test_stream_goes_on_without_a_survivor_that_stays_away(cluster: Cluster) -> None:
    cluster["n3"].pause()
    for machine in cluster.others("n3"):
        machine.restart()
    cluster.advance(20)
    publish(cluster, 1, 2)
    cluster["n3"].pause(False)
    assert payloads(converge(cluster)) == published(2)


@needs_engine
@pytest.mark.slow
def test_stream_that_was_being_moved_begins_again() -> None:
    """A server that has lost its replica, and is not wanted, opens none that could answer."""
    with Cluster(4) as cluster:
        cluster.client().stream(storage="memory")
        (new,) = (machine for machine in cluster if not replica_of(machine))
        old = cluster.others(cluster.leader_of(), new)[0]
        request = json.dumps({"server": old.name}).encode()
        cluster.client(old, "SYS").begin("$JS.API.ACCOUNT.STREAM.MOVE.A.S", request)
        cluster.until(lambda: replica_of(new))
        for machine in cluster:
            machine.restart()
        publish(cluster, 1, 2)
        assert payloads(converge(cluster)) == published(2)


@needs_engine
@pytest.mark.parametrize("replicas", [2, 3])
@pytest.mark.slow
def test_stream_in_files_goes_on_by_itself_only_if_it_loses_nothing(replicas: int) -> None:
    with Cluster(5) as cluster:
        cluster.client().stream(num_replicas=replicas)
        publish(cluster, 1, 8)
        leader = cluster.leader_of()
        kept, *others = (machine for machine in cluster.others(leader) if replica_of(machine))
        answers = cluster.client(leader).begin("S.4", text(9))
        cluster.until(lambda: answers)
        # it has yet to learn that the entry is committed
        kept.power_cut()
        for machine in (leader, *others):
            machine.wipe()
        for machine in (kept, leader, *others):
            machine.start()
        if replicas == 2:
            assert payloads(converge(cluster, 2)) == published(9)
        else:
            cluster.advance(30)
            assert cluster.serving() == []


@pytest.mark.parametrize(
    ("voters", "outgoing", "changes", "expected"),
    [
        ((1, 2), (), 0, True),
        # the other voter was lost while a third one was being added
        ((1, 2), (), 1, True),
        ((1, 2), (), 2, False),
        ((1, 2, 3), (1, 2), 0, True),
        ((1, 2, 3), (1, 2), 1, False),
        ((1, 2, 3), (), 0, False),
    ],
)
def test_one_of_two_voters_has_all_entries_until_joint_consensus_may_have_ended(
    voters, outgoing, changes, expected
):
    entries = [SimpleNamespace(kind=kind) for kind in (0, *[2] * changes)]
    members = SimpleNamespace(voters=voters, outgoing=outgoing)
    group = SimpleNamespace(replica=1, members=members, unapplied=lambda: entries)
    assert has_all_entries(group) is expected
