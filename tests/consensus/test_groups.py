"""A group elects, commits, reads, and survives the loss of a minority."""

from __future__ import annotations

import pytest
from zope.interface.verify import verifyObject

from pubsub.consensus.interfaces import IGroup, IHost, IRaftLog, NoAnswer, NotLeader, server_of
from pubsub.consensus.memory import MemoryRaftLog
from tests.consensus.kit import RaftCluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def agree(cluster: RaftCluster, bodies: list[bytes], count: int = 3) -> None:
    cluster.until(lambda: [each.bodies for each in cluster.machines(7)] == [bodies] * count)


def test_the_classes_provide_their_interfaces() -> None:
    cluster = RaftCluster("a")
    assert verifyObject(IGroup, cluster["a"].found(7).group)
    assert verifyObject(IHost, cluster["a"].host)
    assert verifyObject(IRaftLog, MemoryRaftLog(1))


@pytest.mark.parametrize("durable", [True, False])
@pytest.mark.parametrize("names", ["a", "abc", "abcde"])
def test_all_replicas_apply_the_proposals_in_their_order(names: str, durable: bool) -> None:
    cluster = RaftCluster(names)
    cluster.create(7, durable=durable)
    bodies = [b"%d" % number for number in range(50)]
    cluster.commit(7, *bodies)
    agree(cluster, bodies, len(names))
    assert all(each.group.is_current for each in cluster.machines(7))
    assert bool(cluster["a"].log.written) == durable


def test_a_new_group_is_settled_without_waiting_for_a_tick() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    assert cluster.clock.seconds() < 0.1


def test_only_the_leader_takes_proposals() -> None:
    machines = RaftCluster().create(7)
    with pytest.raises(NotLeader):
        machines["b"].group.propose(b"x")
    with pytest.raises(ValueError, match="0 bytes"):
        machines["a"].group.propose(b"")


def test_nothing_is_applied_before_a_quorum_has_synced_it() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster["b"].log.delay = cluster["c"].log.delay = lambda: 0.5
    machines["a"].group.propose(b"x")
    assert cluster.until(lambda: machines["a"].bodies) >= 0.5


def test_a_restarted_replica_keeps_its_id_and_gets_what_it_has_missed() -> None:
    cluster = RaftCluster()
    before = cluster.create(7)["a"].group.replica
    cluster.commit(7, b"1")
    cluster["a"].crash()
    cluster.commit(7, b"2")
    cluster["a"].start()
    machine = cluster["a"].open(7)
    agree(cluster, [b"1", b"2"])
    assert machine.group.replica == before
    assert "catch_up" not in machine.calls


def test_a_power_cut_of_all_loses_nothing_that_was_applied() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    cluster.commit(7, b"1", b"2")
    for node in cluster.nodes.values():
        node.crash(noticed=False)
    for node in cluster.nodes.values():
        node.start()
        node.open(7)
    assert cluster.leader(7).bodies == [b"1", b"2"]


def test_a_replica_can_be_closed_and_opened_in_one_process() -> None:
    cluster = RaftCluster()
    closed = cluster.create(7)["a"]
    cluster.commit(7, b"1")
    closed.group.close()
    assert list(cluster["a"].host.closed_groups()) == [7]
    calls = list(closed.calls)
    assert cluster.until(lambda: cluster.leader(7)) < 0.1
    assert cluster["a"].open(7).group.replica == closed.group.replica
    agree(cluster, [b"1"])
    assert closed.calls == calls


def test_a_deposed_leader_follows_before_it_applies_the_entries_of_another() -> None:
    cluster = RaftCluster()
    old = cluster.create(7)["a"]
    cluster.isolate("a")
    old.group.propose(b"lost")
    cluster.until(lambda: cluster.leader(7) is not old)
    cluster.commit(7, b"kept")
    cluster.cut.clear()
    agree(cluster, [b"kept"])
    assert not old.leads


@pytest.mark.parametrize("name", "ab")
def test_a_read_waits_for_all_that_was_committed(name: str) -> None:
    cluster = RaftCluster()
    machine = cluster.create(7)[name]
    cluster["b"].log.delay = lambda: 0.2
    cluster.commit(7, b"1")
    assert cluster.wait(machine.group.read().addCallback(lambda _: machine.bodies[:])) == [b"1"]


def test_a_leader_that_is_cut_off_answers_no_read() -> None:
    cluster = RaftCluster()
    old = cluster.create(7)["a"]
    cluster.isolate("a")
    with pytest.raises(NotLeader):
        cluster.wait(old.group.read())


def test_a_lost_read_is_repeated() -> None:
    cluster = RaftCluster()
    follower = cluster.create(7)["b"]
    cluster.cut = {("b", "a")}
    read = follower.group.read()
    cluster.run(0.1)
    assert not read.called
    cluster.cut.clear()
    assert cluster.wait(read, 1) is None


def test_a_transfer_commits_the_entries_under_way_first() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    machines["a"].group.propose(b"1")
    assert cluster.wait(machines["a"].group.transfer(cluster["c"].key), 0.1)
    assert machines["a"].bodies == [b"1"]
    assert cluster.leader(7) is machines["c"]


def test_proposals_wait_for_a_transfer_that_fails() -> None:
    cluster = RaftCluster()
    leader = cluster.create(7)["a"]
    cluster.isolate("c")
    transfer = leader.group.transfer(cluster["c"].key)
    leader.group.propose(b"1")
    assert cluster.wait(transfer) is False
    assert (leader.bodies, leader.calls.count("lead")) == ([b"1"], 1)
    assert cluster.wait(leader.group.transfer(cluster["c"].key), 0) is False


def test_a_replica_that_declines_hands_over_and_is_not_elected() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    machines["a"].group.decline(True)
    cluster.until(lambda: cluster.leader(7) is not machines["a"], 0.1)
    cluster.leader(7).node.crash()
    cluster.commit(7, b"1")
    assert machines["a"].calls.count("lead") == 1


def test_a_replica_that_declines_passes_on_the_longest_log() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    machines["b"].group.decline(True)
    cluster.isolate("c")
    cluster.commit(7, b"1")
    cluster["a"].crash()
    cluster.cut.clear()
    assert cluster.leader(7) is machines["c"]
    assert machines["c"].bodies == [b"1"]
    assert "lead" not in machines["b"].calls


def test_a_paused_replica_counts_for_the_quorum_and_applies_later() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    machines["b"].group.pause(True)
    cluster["c"].crash()
    cluster.commit(7, b"1")
    cluster.run(1)
    assert machines["b"].bodies == []
    assert not any(each.is_current for each in machines["a"].group.followers())
    machines["b"].group.pause(False)
    agree(cluster, [b"1"], 2)


def test_the_leader_describes_its_followers() -> None:
    cluster = RaftCluster()
    leader = cluster.create(7)["a"]
    cluster["c"].crash()
    cluster.commit(7, b"1", b"2")
    found = {server_of(each.replica): each for each in leader.group.followers()}
    up, down = found[cluster["b"].key], found[cluster["c"].key]
    assert (up.is_voter, up.is_current, up.lag, up.silence is None) == (True, True, 0, False)
    assert (down.is_voter, down.is_current, down.lag, down.silence) == (True, False, 2, None)


def test_machines_answer_requests() -> None:
    cluster = RaftCluster("abcd")
    group = cluster.create(7, "abc")["b"].group
    cluster["d"].found(8, "d")
    assert cluster.wait(group.request(cluster["c"].key, b"abc")) == b"cba"
    with pytest.raises(NoAnswer, match="no such replica"):
        cluster.wait(group.request(cluster["d"].key, b"abc"), 0.1)
    cluster["c"].crash()
    with pytest.raises(NoAnswer, match="out of reach"):
        cluster.wait(group.request(cluster["c"].key, b"abc"), 0.1)


def test_a_lost_request_fails() -> None:
    cluster = RaftCluster()
    group = cluster.create(7)["b"].group
    cluster.loss = 1
    request = group.request(cluster["c"].key, b"abc")
    cluster.run(0.1)
    cluster.loss = 0
    with pytest.raises(NoAnswer, match="in time"):
        cluster.wait(request)
