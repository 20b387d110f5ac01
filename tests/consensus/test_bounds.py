"""Memory, frames and the log stay bounded, whatever a follower or a disk does."""

from __future__ import annotations

from random import Random

import pytest
from twisted.internet.defer import Deferred, fail

from pubsub.consensus.limits import HostLimits
from tests.consensus.kit import ListMachine, RaftCluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

MIB = 1 << 20


def sizes_to(cluster: RaftCluster, name: str) -> list[int]:
    sizes: list[int] = []
    cluster.tap = lambda sender, receiver, frame: receiver == name and sizes.append(len(frame))
    return sizes


def test_a_large_entry_and_a_large_answer_travel_once_and_in_bounded_frames() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster.latency = lambda: 0.2
    sizes = sizes_to(cluster, "b")
    body = Random(1).randbytes(MIB) * 20
    cluster.commit(7, b"before", body, b"after")
    cluster.until(lambda: machines["b"].bodies == [b"before", body, b"after"])
    assert cluster.wait(machines["a"].group.request(cluster["b"].key, body)) == body[::-1]
    assert max(sizes) <= MIB // 2
    assert sum(sizes) < 40.1 * MIB


def test_a_large_entry_arrives_although_a_part_was_lost() -> None:
    cluster = RaftCluster("ab", limits=HostLimits(frame=1000))
    machines = cluster.create(7)
    frames: list[bytes] = []

    def lose_the_third(sender: str, receiver: str, frame: bytes) -> None:
        frames.append(frame)
        cluster.loss = len(frames) == 3

    cluster.tap = lose_the_third
    cluster.commit(7, Random(1).randbytes(9000))
    cluster.until(lambda: machines["b"].bodies == machines["a"].bodies)


def test_a_follower_that_stalls_costs_bounded_memory_and_goes_on_from_the_log() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    sizes = sizes_to(cluster, "c")
    cluster["c"].stall(1.2)
    body = bytes(MIB // 4)
    for _ in range(100):
        cluster.commit(7, body)
        assert cluster["a"].host.statistics()["queued_bytes"] < 3 * MIB
    assert MIB // 4 < sum(sizes) <= MIB
    cluster.until(lambda: len(machines["c"].bodies) == 100)
    assert cluster["a"].log.reads > 50
    assert sum(sizes) < 26 * MIB


def test_a_silent_server_gets_only_heartbeats() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    cluster.isolate("c")
    cluster.run(2)
    sizes = sizes_to(cluster, "c")
    for _ in range(10):
        cluster.commit(7, b"x")
        cluster.run(0.1)
    assert len(set(sizes)) == 1
    assert cluster["a"].host.statistics()["queued_bytes"] == 0


def test_a_follower_with_a_slow_disk_holds_few_unsynced_bytes() -> None:
    cluster = RaftCluster(limits=HostLimits(unsynced=10_000))
    machines = cluster.create(7)
    cluster["c"].log.delay = lambda: 1
    for _ in range(100):
        cluster.commit(7, bytes(1000))
        assert cluster["c"].host.statistics()["unsynced_bytes"] <= 11_000
    cluster["c"].log.delay = cluster.sync_time
    cluster.until(lambda: len(machines["c"].bodies) == 100)


def test_a_leader_applies_nothing_ahead_of_its_disk_so_its_machine_gets_backpressure() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    cluster["a"].log.delay = lambda: 1
    cluster.commit(7, bytes(1000))
    assert cluster["a"].host.statistics()["unsynced_bytes"] == 0


def test_a_follower_that_waits_for_the_leaders_disk_delays_no_commit() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster.isolate("c")
    cluster.commit(7, b"missed")
    cluster.run(2)
    cluster["a"].log.read_delay = 5
    cluster.cut.clear()
    for _ in range(20):
        cluster.commit(7, b"later")
        cluster.run(0.1)
    assert (len(machines["b"].bodies), machines["c"].bodies) == (21, [])
    cluster["a"].log.read_delay = 0.01
    cluster.until(lambda: machines["c"].bodies == machines["a"].bodies)


def test_a_paused_follower_takes_few_entries() -> None:
    cluster = RaftCluster(limits=HostLimits(backlog=10_000))
    paused = cluster.create(7)["c"]
    paused.group.pause(True)
    for _ in range(100):
        cluster.commit(7, bytes(1000))
    assert paused.group.log_range[1] - paused.group.applied.index < 30
    paused.group.pause(False)
    cluster.until(lambda: len(paused.bodies) == 100)


def test_entries_are_released_only_after_the_machine_has_synced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = RaftCluster()
    machine = cluster.create(7)["a"]
    cluster.commit(7, b"1", b"2", b"3")
    synced: Deferred[int] = Deferred()
    results = [fail(OSError("no space")), synced]
    monkeypatch.setattr(machine, "sync", lambda: results.pop(0))
    cluster["a"].log.crowd(keep=1)
    cluster.run(10)
    assert (results, machine.group.log_range[0]) == ([], 1)
    synced.callback(machine.group.applied.index)
    cluster.run(2)
    assert [body for _, body in cluster["a"].log.durable[7].entries.values()] == [b"3"]


@pytest.mark.parametrize(("kept", "catches_up"), [(MIB, False), (1000, True)])
def test_the_log_is_kept_for_a_slow_follower_within_a_bound(kept: int, catches_up: bool) -> None:
    cluster = RaftCluster(limits=HostLimits(kept=kept))
    slow = cluster.create(7)["c"]
    slow.calls.clear()
    cluster.cut = {("a", "c")}
    cluster.commit(7, *[bytes(1000)] * 10)
    cluster["a"].log.crowd()
    cluster.run(0.5)
    cluster.cut.clear()
    cluster.until(lambda: len(slow.bodies) == 10)
    assert ("catch_up" in slow.calls) == catches_up
    cluster.until(lambda: not cluster["a"].log.written[7].entries, 2)


def test_the_log_is_kept_for_a_catch_up_for_a_bounded_time() -> None:
    cluster = RaftCluster(limits=HostLimits(keep_ticks=50))
    group = cluster.create(7)["b"].group
    position = group.keep_log(1)
    cluster.commit(7, b"1")
    cluster.run(0.1)
    cluster["b"].log.crowd()
    cluster.run(4)
    assert group.log_range == (position.index, position.index + 1)
    cluster.run(2)
    assert group.log_range == (position.index + 1, position.index + 1)


@pytest.mark.parametrize(
    ("limits", "durable"), [(HostLimits(entries=40), True), (HostLimits(memory=200_000), False)]
)
def test_a_log_that_the_disk_does_not_bound_stays_short(limits: HostLimits, durable: bool) -> None:
    cluster = RaftCluster(limits=limits)
    machines = cluster.create(7, durable=durable)
    for _ in range(200):
        cluster.commit(7, bytes(1000))
        for machine in machines.values():
            base, last = machine.group.log_range
            assert last - base <= 40


def test_erasing_releases_all_applied_entries() -> None:
    cluster = RaftCluster()
    machine = cluster.create(7)["a"]
    cluster.commit(7, b"secret")
    cluster.run(0.1)
    machine.group.keep_log(1)
    cluster.wait(machine.group.erase())
    assert cluster["a"].stores[7][1] == (b"secret",)
    assert not cluster["a"].log.durable[7].entries


def has_secret(cluster: RaftCluster) -> bool:
    return any(body == b"secret" for _, body in cluster["a"].log.durable[7].entries.values())


@pytest.mark.parametrize(
    ("end", "seconds"),
    [("confirms", 4), ("hangs", 10), ("crashes", 1), ("hand-over", 0.1), ("close", 0.1)],
)
def test_erasing_waits_for_a_slow_follower_within_a_bound(end: str, seconds: float) -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    group = machines["a"].group
    cluster["c"].log.delay = lambda: 2 if end == "confirms" else 1000
    cluster.commit(7, b"secret")
    cluster.wait(group.erase())
    cluster.run(1)
    assert has_secret(cluster)
    cluster["a"].log.erased.clear()
    ends = {"crashes": cluster["c"].crash, "hand-over": group.transfer, "close": group.close}
    ends.get(end, list)()
    cluster.until(lambda: not has_secret(cluster), seconds)
    assert cluster["a"].log.erased == [7]


def lengths(cluster: RaftCluster, name: str) -> dict[int, int]:
    groups = cluster[name].host.groups
    return {number: each.log_range[1] - each.log_range[0] for number, each in groups.items()}


@pytest.mark.parametrize("durable", [True, False])
@pytest.mark.parametrize(("memory", "is_bounded"), [(400_000, True), (96 * MIB, False)])
def test_all_groups_share_one_budget(memory: int, is_bounded: bool, durable: bool) -> None:
    cluster = RaftCluster(limits=HostLimits(memory=memory))
    for number in range(1, 11):
        cluster.create(number, durable=durable)
    for number in [*range(1, 11)] * 5:
        cluster.commit(number, *[b"x"] * 10)
    cluster.run(1)
    assert [sum(lengths(cluster, name).values()) < 170 for name in "abc"] == [is_bounded] * 3


def test_the_budget_ends_the_wait_for_a_follower_in_the_largest_log_first() -> None:
    cluster = RaftCluster(limits=HostLimits(memory=400_000))
    busy, quiet = cluster.create(7)["c"], cluster.create(8)["c"]
    del busy.calls[:], quiet.calls[:]
    cluster.cut = {("a", "c")}
    cluster.commit(8, *[b"x"] * 50)
    sums = []
    for _ in range(100):
        cluster.commit(7, *[b"x"] * 10)
        sums.append(sum(lengths(cluster, "a").values()))
    assert 450 < max(sums) < 570
    cluster.cut.clear()
    cluster.until(lambda: (len(busy.bodies), len(quiet.bodies)) == (1000, 50))
    assert ("catch_up" in busy.calls, "catch_up" in quiet.calls) == (True, False)
    assert [node.host.budget.cached for node in cluster.nodes.values()] == [0] * 3


def test_entries_are_erased_at_the_start_and_when_their_replica_ends() -> None:
    cluster = RaftCluster("a")
    cluster.create(7)["a"].group.close(forget=True)
    assert cluster["a"].log.erased == [None, 7]


def test_a_long_log_is_replayed_in_several_turns() -> None:
    cluster = RaftCluster("a")
    cluster.create(7)
    cluster.commit(7, *[b"x"] * 2000)
    cluster.run(2)
    cluster["a"].crash()
    cluster["a"].start()
    machine = cluster["a"].open(7)
    cluster.until(lambda: machine.bodies)
    assert len(machine.bodies) < 600
    cluster.until(lambda: len(machine.bodies) == 2000)


def test_a_leader_with_a_full_disk_hands_over_and_resumes_by_itself() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster["a"].log.is_full = True
    machines["a"].group.propose(b"1")
    cluster.until(lambda: cluster.leader(7) is not machines["a"], 0.1)
    assert cluster["a"].host.problem == "no space left"
    sizes = sizes_to(cluster, "a")
    for _ in range(400):
        cluster.commit(7, bytes(1000))
    cluster.run(5)
    assert sum(sizes) < 350_000
    assert cluster["a"].host.statistics()["unsynced_bytes"] == 1 + 512
    assert not machines["a"].group.is_current
    cluster["a"].log.is_full = False
    cluster.until(lambda: len(machines["a"].bodies) == 401, 3)
    assert cluster["a"].host.problem is None


def test_a_full_disk_gives_no_quorum() -> None:
    cluster = RaftCluster()
    leader = cluster.create(7)["a"]
    cluster["b"].log.is_full = True
    cluster["c"].crash()
    leader.group.propose(b"1")
    cluster.run(10)
    assert leader.bodies == []
    cluster["b"].log.is_full = False
    cluster.until(lambda: leader.bodies == [b"1"], 2)


def test_a_sole_voter_resumes_after_a_full_disk() -> None:
    cluster = RaftCluster("a")
    machine = cluster.create(7)["a"]
    cluster["a"].log.is_full = True
    for body in b"1", b"2":
        machine.group.propose(body)
        cluster.run(3)
    assert machine.bodies == []
    cluster["a"].log.is_full = False
    cluster.until(lambda: machine.bodies == [b"1", b"2"], 2)


def test_groups_in_memory_do_not_need_the_disk() -> None:
    cluster = RaftCluster()
    cluster.create(7)
    machines = cluster.create(8, durable=False)
    for node in cluster.nodes.values():
        node.log.is_full = True
    cluster.leader(7).group.propose(b"1")
    cluster.run(1)
    cluster.commit(8, b"2")
    assert machines["a"].bodies == [b"2"]


def restart(cluster: RaftCluster, name: str) -> ListMachine:
    cluster[name].start()
    return cluster[name].open(7)


def test_a_follower_catches_up_when_the_leader_cannot_read_an_applied_entry() -> None:
    cluster = RaftCluster()
    leader = cluster.create(7)["a"]
    cluster["c"].crash()
    cluster.commit(7, b"1", b"2")
    cluster["a"].log.damaged.add((7, leader.group.applied.index))
    machine = restart(cluster, "c")
    cluster.until(lambda: machine.bodies == [b"1", b"2"])
    assert (leader.leads, "catch_up" in machine.calls) == (True, True)


def test_a_replica_that_cannot_read_an_entry_to_apply_joins_anew() -> None:
    cluster = RaftCluster()
    earlier = cluster.create(7)["c"].group
    cluster.commit(7, b"1")
    cluster.run(2)
    cluster["c"].crash()
    machine = restart(cluster, "c")
    cluster["c"].log.damaged.add((7, earlier.applied.index))
    cluster.until(lambda: machine.end)
    assert machine.end == "the Raft log is damaged: a wrong checksum"
    machine = cluster["c"].open(7)
    cluster.until(lambda: machine.bodies == [b"1"] and machine.group.is_settled)
    assert machine.group.replica != earlier.replica
