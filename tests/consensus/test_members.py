"""Scaling, moves, wiped servers and lost logs are one procedure."""

from __future__ import annotations

import pytest

from pubsub.consensus.frames import MEMBERSHIP, RecordKind
from pubsub.consensus.interfaces import server_of
from pubsub.consensus.members import Members, decode_members
from tests.consensus.kit import ListMachine, RaftCluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def want(cluster: RaftCluster, names: str) -> None:
    for machine in cluster.machines(7):
        machine.group.want(cluster.keys(names))
    for name in names:
        if name not in [machine.node.name for machine in cluster.machines(7)]:
            cluster[name].open(7, names)


def settle(cluster: RaftCluster, names: str, limit: float = 5) -> list[ListMachine]:
    """Run until the replicas on these servers are the only ones, and all are voters."""

    def is_settled() -> bool:
        machines = cluster.machines(7)
        members = Members(tuple(sorted(each.group.replica for each in machines)))
        return [each.node.name for each in machines] == sorted(names) and all(
            each.group.members == members and each.group.is_settled for each in machines
        )

    cluster.until(is_settled, limit)
    return cluster.machines(7)


def wipe(cluster: RaftCluster, name: str) -> ListMachine:
    cluster[name].crash()
    cluster[name].wipe()
    cluster[name].start()
    return cluster[name].open(7)


@pytest.mark.parametrize(
    ("before", "after"),
    [("a", "abc"), ("abc", "abcde"), ("abcde", "bcd"), ("abc", "c"), ("abc", "def"), ("a", "f")],
)
def test_a_group_moves_to_the_wanted_servers_while_it_is_written(before: str, after: str) -> None:
    cluster = RaftCluster("abcdef")
    old = cluster.create(7, before)
    bodies = [b"%d" % number for number in range(40)]
    cluster.commit(7, bodies[0])
    want(cluster, after)
    while len(cluster.leader(7).bodies) < len(bodies):
        leader = cluster.leader(7)
        size = len(leader.bodies)
        leader.group.propose(bodies[size])
        cluster.until(lambda: len(leader.bodies) > size or not leader.leads, 1)  # noqa: B023
    machines = settle(cluster, after)
    cluster.until(lambda: all(each.bodies == bodies for each in machines))
    for name in set(before) - set(after):
        assert old[name].end == ""
        assert not cluster[name].log.written


def test_a_voter_stays_until_its_successor_is_current() -> None:
    cluster = RaftCluster("abcd")
    machines = cluster.create(7, "abc")
    cluster.isolate("d")
    want(cluster, "abd")
    cluster.run(5)
    assert machines["c"].group.replica in machines["a"].group.members.voters
    assert not machines["a"].group.is_settled
    cluster.cut.clear()
    settle(cluster, "abd")


@pytest.mark.parametrize("obeys", [True, False])
def test_a_leader_that_is_not_wanted_is_asked_to_resign_before_it_is_replaced(
    obeys: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = RaftCluster()
    leader = cluster.create(7)["a"]
    if not obeys:
        monkeypatch.setattr(leader, "resign", lambda: leader.calls.append("resign"))
    want(cluster, "bc")
    assert (cluster.until(lambda: not leader.leads, 32) < 0.1) == obeys
    assert "resign" in leader.calls


def test_a_dead_voter_is_removed() -> None:
    cluster = RaftCluster("abcd")
    cluster.create(7, "abc")
    cluster["c"].crash()
    want(cluster, "abd")
    settle(cluster, "abd")


def test_a_group_does_not_shrink_to_a_server_that_is_down() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    cluster["c"].crash()
    want_c = cluster.keys("c")
    for machine in cluster.machines(7):
        machine.group.want(want_c)
    cluster.run(5)
    cluster.commit(7, b"1")
    assert len(cluster.leader(7).group.members.voters) == 3


@pytest.mark.parametrize("name", "ab")
def test_a_wiped_server_replaces_its_earlier_replica(name: str) -> None:
    cluster = RaftCluster()
    earlier = cluster.create(7)[name].group.replica
    cluster.commit(7, b"1")
    cluster.run(2)
    machine = wipe(cluster, name)
    settle(cluster, "abc")
    assert machine.group.replica != earlier
    assert machine.bodies == [b"1"]


@pytest.mark.parametrize("witness", "ac")
def test_another_server_may_die_as_soon_as_a_wiped_one_counts_as_current(witness: str) -> None:
    """A rolling restart waits for that. Until joint consensus ends, the earlier voters decide."""
    cluster = RaftCluster("abc")
    leader = cluster.create(7)["a"].group
    group = wipe(cluster, "c").group

    def is_current() -> bool:
        if witness == "c":
            return group.is_current
        return any(f.replica == group.replica and f.is_voter for f in leader.followers())

    cluster.until(is_current, 5)
    cluster["b"].crash()
    index = leader.log_range[1]
    leader.propose(b"next")
    cluster.until(lambda: leader.applied.index > index, 5)


def test_a_wiped_server_gives_no_vote_in_the_name_of_its_earlier_replica() -> None:
    """Otherwise the replica that lacks the committed entry would be elected."""
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster.isolate("c")
    cluster.commit(7, b"1")
    cluster["a"].crash()
    wipe(cluster, "b")
    cluster.cut.clear()
    cluster.run(20)
    assert "lead" not in machines["c"].calls
    cluster["a"].start()
    cluster["a"].open(7)
    assert [each.bodies for each in settle(cluster, "abc")] == [[b"1"]] * 3


def test_a_server_that_is_wiped_again_while_it_joins_gets_in() -> None:
    cluster = RaftCluster()
    leader = cluster.create(7)["a"]
    for _ in range(4):
        replica = wipe(cluster, "c").group.replica
        cluster.until(lambda: replica in leader.group.members.learners)  # noqa: B023
    settle(cluster, "abc")


@pytest.mark.parametrize("is_down", [False, True])
def test_the_late_announcement_of_an_ended_replica_displaces_nothing(is_down: bool) -> None:
    cluster = RaftCluster()
    earlier = cluster.create(7)["c"].group.replica
    replica = wipe(cluster, "c").group.replica
    settle(cluster, "abc")
    host = cluster["c"].host
    if is_down:
        cluster["c"].machines[7].group.close()
        cluster.run(1)
    host.peer(cluster["a"].key).send_urgent(RecordKind.ANNOUNCEMENT, MEMBERSHIP.pack(7, earlier, 0))
    cluster.run(2)
    if is_down:
        cluster["c"].open(7)
    assert settle(cluster, "abc")[2].group.replica == replica


def test_a_replica_that_has_missed_its_removal_disturbs_nothing_and_ends() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster["c"].crash()
    want(cluster, "ab")
    settle(cluster, "ab")
    term = machines["a"].group.term
    cluster["c"].start()
    removed = cluster["c"].open(7, "abc")
    cluster.run(20)
    assert (machines["a"].group.term, machines["a"].leads, removed.end) == (term, True, None)
    removed.group.want(cluster.keys("ab"))
    cluster.until(lambda: removed.end == "", 2)


def test_a_removed_replica_returns_with_its_id_when_it_is_wanted_again() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    for name in "ab":
        machines[name].group.want(cluster.keys("ab"))
    cluster.until(lambda: machines["a"].group.is_settled)
    cluster.commit(7, b"1")
    want(cluster, "abc")
    assert settle(cluster, "abc")[2] is machines["c"]
    assert machines["c"].bodies == [b"1"]


@pytest.mark.parametrize("steps", range(0, 60, 6))
def test_the_loss_of_the_leader_at_any_step_of_a_change_leaves_a_quorum(steps: int) -> None:
    """The replica on its way out must neither be missed, nor block elections with its log."""
    cluster = RaftCluster("abcd", seed=steps)
    leader = cluster.create(7, "abc")["a"]
    cluster["b"].log.delay = lambda: 0.02
    want(cluster, "abd")
    cluster.until(lambda: cluster["d"].machines[7].position)
    for step in range(steps):
        leader.group.propose(b"%d" % step)
        cluster.run(0.0005)
        if leader.group.members.outgoing:
            cluster.cut = {("a", "b")}
    cluster["a"].crash()
    cluster.run(3)
    cluster.commit(7, b"last")
    assert cluster.leader(7).bodies[: len(leader.bodies)] == leader.bodies


def test_a_replica_on_its_way_out_does_not_get_the_longest_log() -> None:
    """Only c learns that the joint state has ended. So b and d still need its vote."""
    cluster = RaftCluster("abcd")
    leader = cluster.create(7, "abc")["a"].group
    want(cluster, "abd")
    joining = cluster["d"].machines[7].group
    cluster.until(lambda: leader.members.outgoing and joining.log_range[1] > leader.applied.index)
    cluster.cut = {("a", "b"), ("a", "d")}
    cluster.until(lambda: not leader.members.outgoing)
    leader.propose(b"lost")
    cluster.run(0.1)
    assert joining.members.outgoing
    assert cluster["c"].machines[7].group.members.learners
    cluster["a"].crash()
    cluster.run(3)
    assert cluster.leader(7, 0).bodies == []


def test_nothing_is_proposed_behind_a_change_until_it_is_complete() -> None:
    cluster = RaftCluster("abcd")
    leader = cluster.create(7, "abc")["a"]
    cluster.history[7].clear()
    want(cluster, "abd")
    while not leader.group.is_settled:
        leader.group.propose(b"x")
        cluster.run(0.001)
    joint = [
        body for position, _, body in cluster.history[7].values() if _is_joint(position.members)
    ]
    assert joint == [b""]


def _is_joint(members: bytes) -> bool:
    return bool(decode_members(members).outgoing)


def test_a_lost_log_beside_a_whole_machine_needs_no_catch_up() -> None:
    cluster = RaftCluster()
    earlier = cluster.create(7)["c"]
    cluster.commit(7, b"1")
    cluster.run(1)
    earlier.sync()
    node = cluster["c"]
    node.crash()
    node.log.durable.clear()
    node.log.is_full = True
    node.start()
    machine = node.open(7)
    settle(cluster, "abc")
    assert machine.group.replica != earlier.group.replica
    assert "catch_up" not in machine.calls


@pytest.mark.parametrize("is_stored", [False, True])
def test_a_log_that_has_lost_confirmed_entries_ends_the_id(is_stored: bool) -> None:
    """The machine shows the loss at the start; if it does not, the leader's heartbeat does."""
    cluster = RaftCluster()
    earlier = cluster.create(7)["c"]
    cluster.commit(7, b"1")
    cluster.run(2)
    if is_stored:
        earlier.sync()
    node = cluster["c"]
    node.crash()
    node.log.durable[7].entries.popitem()
    node.start()
    machine = node.open(7)
    if not is_stored:
        cluster.until(lambda: machine.end)
        assert "has confirmed entry" in (machine.end or "")
        machine = node.open(7)
    settle(cluster, "abc")
    assert (machine.group.replica != earlier.group.replica, machine.bodies) == (True, [b"1"])


def test_a_replica_that_knows_no_members_wakes_the_leader_that_has_given_it_up() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    cluster.commit(7, b"1")
    cluster["c"].machines[7].group.close()
    cluster.run(2)
    cluster["c"].stores.clear()
    machine = cluster["c"].open(7)
    machine.is_catching_up = True
    cluster.until(lambda: machine.group.leader, 1)


def test_a_lost_machine_beside_a_whole_log_keeps_its_id_and_its_vote() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster.commit(7, b"1")
    cluster.run(2)
    for name in "ac":
        cluster[name].crash()
    cluster["c"].stores.clear()
    cluster["c"].start()
    machine = cluster["c"].open(7)
    cluster.commit(7, b"2")
    cluster.until(lambda: machine.bodies == [b"1", b"2"])
    assert machine.group.replica == machines["c"].group.replica


def test_a_crash_between_the_swap_of_a_state_and_its_report_keeps_the_id() -> None:
    cluster = RaftCluster()
    replica = cluster.create(7)["c"].group.replica
    node = cluster["c"]
    node.crash()
    cluster.commit(7, b"1", b"2")
    cluster.run(2)
    cluster["a"].log.crowd()
    cluster.run(1)
    node.start()
    machine = node.open(7)
    cluster.until(lambda: machine.bodies)
    assert machine.group.applied != machine.position
    node.crash()
    node.start()
    assert node.open(7).group.replica == replica
    cluster.commit(7, b"3")
    cluster.until(lambda: node.machines[7].bodies == [b"1", b"2", b"3"])


def test_a_state_from_within_the_log_is_followed_by_the_entries_after_it() -> None:
    cluster = RaftCluster()
    machine = cluster.create(7)["a"]
    cluster.commit(7, b"1")
    position = machine.group.applied
    cluster.commit(7, b"2")
    machine.group.pause(True)
    machine.position, machine.bodies = position, [b"1"]
    machine.group.restored(position)
    machine.group.pause(False)
    cluster.until(lambda: machine.bodies == [b"1", b"2"])
    assert machine.calls.count("follow") == 1


def test_a_restarted_replica_in_memory_joins_anew() -> None:
    cluster = RaftCluster()
    earlier = cluster.create(7, durable=False)["a"].group.replica
    cluster.commit(7, b"1")
    cluster["a"].crash()
    cluster["a"].start()
    machine = cluster["a"].open(7, durable=False)
    settle(cluster, "abc")
    assert (machine.bodies, server_of(machine.group.replica)) == ([b"1"], server_of(earlier))
    assert machine.group.replica != earlier


def test_joint_members_need_both_majorities() -> None:
    members = decode_members(Members((1, 2, 4), (1, 2, 3), (5,), (3,)).encode())
    assert members.replicas == [1, 2, 3, 4, 5]
    assert members.can_elect(1, {1, 3, 4})
    assert not members.can_elect(1, {1, 4, 5})
    assert not members.can_elect(5, {1, 2, 5})
