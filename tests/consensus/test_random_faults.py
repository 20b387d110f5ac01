"""Groups under random faults: the machines of the kit check each entry and each leader."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from twisted.python.failure import Failure

from pubsub.consensus.interfaces import NotLeader
from pubsub.consensus.limits import HostLimits
from tests.consensus.kit import ListMachine, RaftCluster, RaftNode
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine

NAMES = "abcde"
GROUPS = 7, 8


class Storm:
    """One history. Each server learns late which servers are wanted, as from a catalog."""

    def __init__(self, seed: int) -> None:
        self.random = random = Random(seed)
        limits = HostLimits(frame=2000, window=40000, entries=64, kept=30000, keep_ticks=30)
        self.cluster = cluster = RaftCluster(NAMES, seed, limits)
        self.wanted = dict.fromkeys(GROUPS, "abc")
        for group in GROUPS:
            cluster.create(group, "abc")
        self.counts: Counter[str] = Counter()
        self.rates = {name: random.choice([0, 1, 1, 4]) for name in self.FAULTS}
        cluster.loss = random.choice([0, 0, 0.02, 0.1])
        cluster.repetition = cluster.disorder = random.choice([0, 0.05])

    FAULTS = "crash", "partition", "stall", "fill", "move", "wipe", "transfer", "decline", "reopen"

    def crash(self, node: RaftNode) -> None:
        everything = self.random.random() < 0.1
        for each in self.cluster.nodes.values() if everything else [node]:
            if each.is_up:
                each.crash(noticed=self.random.random() < 0.5)

    def partition(self, node: RaftNode) -> None:
        self.cluster.cut.clear()
        self.cluster.isolate({node.name, self.random.choice(NAMES)})
        if self.random.random() < 0.4:
            self.cluster.cut = {
                pair for pair in sorted(self.cluster.cut) if self.random.random() < 0.5
            }

    def stall(self, node: RaftNode) -> None:
        node.stall(self.random.uniform(0, 4))

    def fill(self, node: RaftNode) -> None:
        node.log.is_full = True

    def move(self, node: RaftNode) -> None:
        names = self.random.sample(NAMES, self.random.choice([1, 3, 3, 3, 5]))
        self.wanted[self.random.choice(GROUPS)] = "".join(names)

    def wipe(self, node: RaftNode) -> None:
        """Only a minority of voters may lose their logs."""
        for group in GROUPS:
            machines = self.cluster.machines(group)
            if len(self.wanted[group]) < 3 or len(machines) != len(self.wanted[group]):
                return
            alive = tuple(sorted(each.group.replica for each in machines))
            for each in machines:
                if each.group.members.voters != alive or not each.group.is_settled:
                    return
                if each.group.log_range[1] != each.group.applied.index:
                    return
        node.crash()
        node.wipe()
        self.counts["wiped"] += 1
        # Scaling down to that server now would be the loss of a majority.
        self.rates["move"] = 0

    def transfer(self, node: RaftNode) -> None:
        for machine in node.machines.values():
            machine.group.transfer()

    def decline(self, node: RaftNode) -> None:
        for machine in node.machines.values():
            machine.group.decline(True)
            node.later(self.random.uniform(0, 5), machine.group.decline, False)

    def reopen(self, node: RaftNode) -> None:
        for machine in node.machines.values():
            if not machine.is_catching_up:
                machine.group.close()

    def tend(self, node: RaftNode) -> None:
        node.log.is_full = False
        if not node.is_up:
            node.start()
        for group, wanted in self.wanted.items():
            machine = node.machines.get(group)
            if machine is not None and not machine.group.is_closed:
                machine.group.want(self.cluster.keys(wanted))
            elif node.name in wanted or group in node.host.closed_groups():
                assert machine is None or not machine.end, machine.end
                node.open(group, wanted)

    def work(self, machine: ListMachine) -> None:
        if machine.leads:
            self.counts["proposed"] += 1
            size = self.random.choice([1, 1, 1, 100, 600])
            machine.group.propose(b"%d," % self.counts["proposed"] * size)
        committed = max(self.cluster.history[machine.id])

        def check(result: Failure | None) -> None:
            if result is None:
                self.counts["reads"] += 1
                self.counts["stale reads"] += machine.group.applied.index < committed
            else:
                result.trap(NotLeader)

        if self.random.random() < 0.2:
            machine.group.read().addBoth(check)

    def run(self) -> None:
        cluster, random = self.cluster, self.random
        is_busy = True
        for _ in range(600):
            is_busy ^= random.random() < 0.03
            node = cluster[random.choice(NAMES)]
            for name, rate in self.rates.items():
                if node.is_up and random.random() < 0.006 * rate:
                    getattr(self, name)(node)
            if random.random() < 0.03:
                cluster.cut.clear()
            if random.random() < 0.4:
                self.tend(cluster[random.choice(NAMES)])
            for group in GROUPS if is_busy else ():
                for machine in cluster.machines(group):
                    self.work(machine)
            cluster.run(random.choice([0.001, 0.004, 0.03, 0.2]))

    def is_calm(self, group: int) -> bool:
        machines = self.cluster.machines(group)
        alive = tuple(sorted(each.group.replica for each in machines))
        return all(
            each.group.is_settled and each.group.members.voters == alive and each.group.is_current
            for each in machines
        )

    def recover(self) -> None:
        cluster = self.cluster
        cluster.cut.clear()
        cluster.loss = cluster.repetition = cluster.disorder = 0
        for _ in range(12):
            for node in cluster.nodes.values():
                self.tend(node)
            cluster.run(1)
        for group in GROUPS:
            cluster.until(lambda group=group: self.is_calm(group), 10)
            cluster.commit(group, b"end")
        cluster.run(2)


@pytest.mark.parametrize("seed", range(rounds(2, 200)))
def test_nothing_is_lost_and_all_groups_settle_and_sleep_when_the_faults_end(seed: int) -> None:
    storm = Storm(seed)
    storm.run()
    storm.recover()
    cluster = storm.cluster
    assert not storm.counts["stale reads"]
    for group in GROUPS:
        applied = [body for _, (_, _, body) in sorted(cluster.history[group].items()) if body]
        machines = cluster.machines(group)
        assert [each.bodies for each in machines] == [applied] * len(storm.wanted[group])
    assert cluster.busy_frames(1) == 0


def test_a_seed_determines_every_frame() -> None:
    first, second = Storm(3), Storm(3)
    first.run()
    second.run()
    assert first.cluster.trace == second.cluster.trace
    assert first.counts["reads"] > 0
