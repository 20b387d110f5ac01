"""Elections and sleep, on a simulated clock."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.consensus.kit import ListMachine, RaftCluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def next_commit(cluster: RaftCluster, old: ListMachine, group: int = 7) -> float:
    """The seconds until another leader has committed an entry."""
    start = cluster.clock.seconds()
    cluster.until(lambda: any(each.leads and each is not old for each in cluster.machines(group)))
    cluster.commit(group, b"next")
    return cluster.clock.seconds() - start


def create(cluster: RaftCluster, is_asleep: bool) -> dict[str, ListMachine]:
    machines = cluster.create(7)
    cluster.commit(7, b"first")
    cluster.run(2 + cluster.random.random() if is_asleep else 0.02)
    return machines


@pytest.mark.parametrize("is_asleep", [False, True])
@pytest.mark.parametrize("names", ["abc", "abcde"])
@pytest.mark.parametrize("seed", range(3))
def test_a_closed_route_starts_an_election_at_once(seed: int, names: str, is_asleep: bool) -> None:
    cluster = RaftCluster(names, seed)
    old = create(cluster, is_asleep)["a"]
    cluster.latency = lambda: cluster.random.uniform(0.001, 0.004)
    cluster["a"].crash()
    assert next_commit(cluster, old) < 0.15
    assert cluster.leader(7).group.term == old.group.term + 1


@pytest.mark.parametrize("lagging", "bc")
def test_the_replica_with_the_longer_log_does_not_wait_for_its_turn(lagging: str) -> None:
    cluster = RaftCluster()
    old = cluster.create(7)["a"]
    cluster.cut = {("a", lagging)}
    cluster.commit(7, b"1")
    cluster["a"].crash()
    assert next_commit(cluster, old) < 0.05


@pytest.mark.parametrize("is_asleep", [False, True])
@pytest.mark.parametrize("cut", ["both ways", "to it", "from it"])
def test_a_leader_that_is_cut_off_is_replaced(cut: str, is_asleep: bool) -> None:
    cluster = RaftCluster()
    old = create(cluster, is_asleep)["a"]
    cluster.cut |= {("b", "a"), ("c", "a")} if cut != "from it" else set()
    cluster.cut |= {("a", "b"), ("a", "c")} if cut != "to it" else set()
    assert 1 < next_commit(cluster, old) < 2.1
    cluster.until(lambda: not old.leads, 3.5)


@pytest.mark.parametrize("is_asleep", [False, True])
def test_a_follower_that_loses_only_its_own_route_deposes_no_leader(is_asleep: bool) -> None:
    cluster = RaftCluster()
    machines = create(cluster, is_asleep)
    term = machines["a"].group.term
    cluster.cut = {("a", "b"), ("b", "a")}
    cluster["b"].host.disconnected(cluster["a"].key)
    cluster.run(20)
    cluster.cut.clear()
    cluster.until(lambda: machines["b"].group.is_current, 1)
    assert (machines["a"].leads, machines["a"].group.term) == (True, term)


def test_a_restart_that_no_server_notices_wakes_the_followers() -> None:
    cluster = RaftCluster()
    old = create(cluster, True)["a"]
    cluster["a"].crash(noticed=False)
    cluster["a"].start()
    cluster["a"].found(8, "abc")
    assert next_commit(cluster, old) < 1


def test_the_lost_notice_of_a_closing_leader_wakes_the_followers() -> None:
    cluster = RaftCluster()
    old = create(cluster, True)["a"]
    cluster.loss = 1
    old.group.close()
    cluster.run(0.01)
    cluster.loss = 0
    assert next_commit(cluster, old) < 1


def test_a_sleeping_leader_steps_down_without_a_quorum() -> None:
    cluster = RaftCluster()
    leader = create(cluster, True)["a"]
    cluster["b"].crash()
    cluster.run(5)
    assert leader.leads
    assert cluster.busy_frames(5) == 0
    cluster["c"].crash()
    cluster.until(lambda: not leader.leads, 3.5)


def test_a_group_sleeps_while_a_server_has_yet_to_open_its_replica() -> None:
    cluster = RaftCluster()
    create(cluster, True)["c"].group.close()
    cluster.commit(7, b"missed")
    cluster.run(2)
    assert cluster.busy_frames(5) == 0
    machine = cluster["c"].open(7)
    cluster.until(lambda: machine.bodies == [b"first", b"missed"], 0.05)


def test_idle_groups_cost_no_frames_and_no_syncs_and_all_get_new_leaders() -> None:
    cluster = RaftCluster()
    groups = range(1, 21)
    for group in groups:
        cluster.create(group)
    assert cluster.busy_frames(3) > 0
    syncs = cluster["a"].log.syncs
    assert (cluster.busy_frames(10), cluster["a"].log.syncs) == (0, syncs)
    cluster["a"].crash()
    cluster.run(0.2)
    leaders = Counter(cluster.leader(group, 0).node.name for group in groups)
    assert leaders == {"b": 10, "c": 10}


def test_the_engine_is_not_ticked_while_all_groups_sleep() -> None:
    cluster = RaftCluster()
    create(cluster, True)
    turns = cluster["a"].host.turns
    cluster.run(5)
    assert cluster["a"].host.turns == turns


def test_a_follower_is_current_while_it_lags_only_for_a_moment() -> None:
    cluster = RaftCluster()
    follower = create(cluster, True)["c"].group
    assert follower.is_current
    cluster["c"].log.delay = lambda: 2
    cluster.commit(7, b"1")
    cluster.run(0.2)
    assert follower.is_current
    cluster.run(0.6)
    assert not follower.is_current
    cluster.until(lambda: follower.is_current, 2)


def test_a_restarted_follower_is_not_current_before_it_has_caught_up() -> None:
    cluster = RaftCluster()
    create(cluster, True)
    cluster["c"].crash()
    cluster.commit(7, b"missed")
    cluster["c"].start()
    cluster["c"].log.delay = lambda: 0.05
    machine = cluster["c"].open(7)
    cluster.until(lambda: machine.group.is_current)
    assert machine.bodies == [b"first", b"missed"]


def test_one_entry_after_another_takes_one_frame_each_way_and_one_sync() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    for node in cluster.nodes.values():
        node.log.delay = lambda: 0.001
    for _ in range(10):
        cluster.commit(7, b"x")
    frames: Counter[str] = Counter()
    cluster.tap = lambda sender, receiver, frame: frames.update([sender + receiver])
    syncs = cluster["b"].log.syncs
    for _ in range(100):
        cluster.commit(7, b"x")
    assert 100 <= frames["ab"] <= 103
    assert 100 <= frames["ba"] <= 103
    assert cluster["b"].log.syncs - syncs == 100
    assert cluster.until(lambda: len(machines["b"].bodies) == 110) < 0.07
    assert cluster["b"].log.syncs - syncs == 100


def test_followers_apply_a_rare_entry_without_delay() -> None:
    cluster = RaftCluster()
    machines = create(cluster, True)
    cluster.commit(7, b"rare")
    assert cluster.until(lambda: machines["b"].bodies[-1] == b"rare") < 0.004


def test_a_read_does_not_wait_for_the_timer_of_a_busy_follower() -> None:
    cluster = RaftCluster()
    follower = cluster.create(7)["b"]
    for _ in range(50):
        cluster.commit(7, b"x")
    assert len(follower.bodies) < 50
    read = follower.group.read()
    assert cluster.until(lambda: read.called) < 0.0045
    assert len(follower.bodies) == 50


@pytest.mark.parametrize(("latency", "questions"), [(0.001, 2), (0.02, 5)])
def test_reads_wait_for_a_confirmation_in_flight_only_between_near_servers(
    latency: float, questions: int
) -> None:
    cluster = RaftCluster()
    cluster.latency = lambda: latency
    group = cluster.create(7)["a"].group
    for _ in range(3):
        cluster.wait(group.read())
    cluster.run(0.1)
    first, reads = group._question, []
    for _ in range(5):
        reads.append(group.read())
        cluster.run(0.0002)
    cluster.until(lambda: all(read.called for read in reads))
    assert group._question - first == questions


@pytest.mark.parametrize("may_lag", [False, True])
@pytest.mark.parametrize("end", ["time", "read", "election"])
def test_a_busy_follower_collects_entries_until_they_are_needed(may_lag: bool, end: str) -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    for machine in machines.values():
        machine.group.may_lag = may_lag
    follower, lags = machines["b"], []
    for count in range(4, 404, 4):
        cluster.commit(7, *[b"x"] * 4)
        lags.append(count - len(follower.bodies))
    assert (max(lags) > 32, max(lags) < 80, follower.group.is_current) == (may_lag, True, True)
    if end == "time":
        cluster.run(0.5)
    elif end == "read":
        cluster.wait(follower.group.read(), 0.01)
    else:
        machines["a"].group.transfer(cluster["b"].key)
        cluster.until(lambda: follower.leads, 0.05)
    assert len(follower.bodies) == 400


def test_the_leader_sends_before_its_own_sync_has_ended() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    cluster.run(0.1)
    for node in cluster.nodes.values():
        node.log.delay = lambda: 0.05
    start = cluster.clock.seconds()
    cluster.commit(7, b"x")
    assert cluster.clock.seconds() - start < 0.06


def test_a_stalled_follower_does_not_take_its_own_pause_for_silence() -> None:
    cluster = RaftCluster()
    machines = create(cluster, False)
    term = machines["a"].group.term
    for _ in range(3):
        cluster["b"].stall(10)
        cluster.run(11)
    assert (machines["a"].calls.count("lead"), machines["a"].group.term) == (1, term)
    assert machines["b"].group.is_current


def test_a_stall_of_all_servers_causes_no_election() -> None:
    cluster = RaftCluster()
    leader = create(cluster, False)["a"]
    for node in cluster.nodes.values():
        node.stall(30)
    cluster.run(35)
    assert [each for each in leader.calls if each in ("lead", "follow")] == ["lead"]


def test_elections_end_although_each_new_leader_stalls(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = RaftCluster()
    old = cluster.create(7)["a"]
    lead = ListMachine.lead
    monkeypatch.setattr(ListMachine, "lead", lambda self: (lead(self), self.node.stall(2.5)))
    old.group.transfer()
    cluster.run(30)
    term = old.group.term
    cluster.run(30)
    assert cluster.leader(7, 0).group.term == term


@pytest.mark.parametrize("seconds", [0.5, 1, 3])
def test_elections_end_although_each_sync_is_slow(seconds: float) -> None:
    cluster = RaftCluster()
    old = cluster.create(7)["a"]
    for node in cluster.nodes.values():
        node.log.delay = lambda: cluster.random.uniform(seconds / 2, seconds)
    cluster["a"].crash()
    assert next_commit(cluster, old) < 10 * seconds
