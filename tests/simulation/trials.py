"""What has to hold *while* one part is slow or dead: invariants 17 and 18.

Random faults overlap, so nobody can say what should work during them. A trial begins with a sound
cluster, and keeps up one condition. That is either a *fault* of one server, which the others have
to get over; or a *strain* on all, which is no reason for an election.
"""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any

from pubsub.consensus.group import RaftGroup
from tests.simulation.hooks import Hooks
from tests.simulation.model import require

if TYPE_CHECKING:
    from tests.jetstream.world import Received
    from tests.simulation.cluster import Cluster
    from tests.simulation.machine import Machine

__all__ = ["FAULTS", "STRAINS", "Trial"]

FAULTS = ("hanging_disk", "hanging_log", "slow_disk", "isolation", "deafness", "pause")
STRAINS = ("nothing", "long_links", "equally_slow_disks", "upload", "large_message", "core_traffic")

#: Seconds after which a fault of one server must not matter any more.
_BOUND = 10.0
#: Seconds that a handover may add to this. The small files of simulations need many syncs.
_HANDOVER = 40.0
#: Seconds in which a prompt answer arrives: less than one sync of a slow disk takes.
_PROMPT = 0.5
#: Seconds after a hand-over in which an election counts as planned.
_PLANNED = 15.0


def _succeeded(answers: list[Received]) -> bool:
    return any(each.payload and "error" not in each.json for each in answers)


def _is_handing_over(machine: Machine) -> bool:
    replicas = machine.server.jetstream.cluster.homes.replicas()
    return any(each._handover._is_resigning for each in replicas if each.account_name == "B")


class Trial:
    """Has the streams ``PROBE`` and ``BULK`` until :meth:`end`.

    :param rate: the bytes a second of narrow links. Bulk data fills them for five seconds.
    :param run: lets time pass, like ``Scheduler.run``.
    :ivar meanwhile: called now and then, unless the links are narrow.
    :ivar leader: that of ``PROBE`` at the beginning.
    """

    def __init__(
        self, cluster: Cluster, chance: Random, rate: int, run: Callable[..., bool] | None = None
    ) -> None:
        self._cluster, self._chance, self._rate = cluster, chance, rate
        self._run = run or cluster.scheduler.run
        self.meanwhile: Callable[[], object] = lambda: None
        self._hooks = hooks = Hooks(cluster.patch, Counter())
        #: by group: the term at the beginning of a strain, and the time of the last hand-over
        self._terms: dict[int, int] = {}
        self._planned: dict[int, float] = {}
        #: the answers to each publish that has to be acknowledged
        self._owed: list[list[Received]] = []
        hooks.before(RaftGroup, "hand_over", self._handing_over)
        hooks.before(RaftGroup, "_set_leader", self._leader_changing)
        for name in "PROBE", "BULK":
            cluster.client(account="B").stream(name)
        self._run(1)
        self.leader = cluster.leader_of("PROBE", "B")

    @property
    def _now(self) -> float:
        return self._cluster.scheduler.now

    def hold(self, condition: str) -> None:
        """Keep up one of ``FAULTS`` or ``STRAINS``, which lasts until :meth:`mend`.

        :raises Violation: the cluster does not bear it.
        """
        cluster = self._cluster
        if condition in FAULTS:
            meta_leaders = [each for each in cluster if each.meta.leads]
            machine = self._chance.choice([self.leader] * 8 + meta_leaders * 3 + cluster.machines)
            cluster.note(f"TRIAL: {condition}", machine.name)
            getattr(self, condition)(machine)
            self.require_progress(machine)
        else:
            cluster.note(f"TRIAL: {condition}")
            getattr(self, condition)()
            self.require_calm()

    def mend(self) -> None:
        """End the condition."""
        self._cluster.note("THE TRIAL ENDS")
        self._cluster.heal()
        self._cluster.links()
        for machine in self._cluster:
            machine.slow_syncs(0)
            machine.pause(False)

    def end(self) -> None:
        """Delete the streams."""
        for name in "PROBE", "BULK":
            self._cluster.client(account="B").request(f"STREAM.DELETE.{name}")

    # the invariants

    def require_progress(self, faulty: Machine) -> None:
        """Publishes and changes of the catalog are prompt again within the bound, and stay so."""
        client = self._cluster.client(self._chance.choice(self._cluster.others(faulty)), "B")
        config = {"name": "BULK", "subjects": ["BULK.>"], "num_replicas": 3}
        end, prompt, late = self._now + _BOUND, 0, 0
        while prompt < 4:
            self.meanwhile()
            began = self._now
            # A handover from a disk that makes progress waits for its commits, as none may be lost.
            is_slow = 0 < faulty.disk_seconds("") < math.inf
            is_excused = is_slow and began < end + _HANDOVER and _is_handing_over(faulty)
            update = json.dumps(config | {"description": str(began)}).encode()
            published = client.begin("PROBE.a")
            updated = client.begin("$JS.API.STREAM.UPDATE.BULK", update)
            self._run(_PROMPT)
            is_prompt = _succeeded(published)
            self._run(_PROMPT, updated.__len__)
            if is_prompt and _succeeded(updated):
                prompt += 1
            else:
                # one may meet a planned hand-over, or bad luck with all delays
                prompt, late = 0, late + (began > end and not is_excused)
                what = f"an update gets {updated}" if is_prompt else "a publish is late"
                require(late < 2, 17, f"{what}, although only {faulty} has had a fault, for long")

    def require_calm(self, seconds: float = 8) -> float:
        """No election happens that was not planned, and each publish is acknowledged. Return the
        longest time that one has taken."""
        cluster, findings = self._cluster, self._hooks.findings
        groups = [group for each in cluster for group in each.meta.host.groups.values()]
        self._terms = {group.id: group.term for group in groups if group.leads}
        end, longest = self._now + seconds, 0.0
        while self._now < end and not findings:
            self.meanwhile()
            began = self._now
            self._owed.append(answers := cluster.client(self.leader, "B").begin("PROBE.a"))
            self._run(3 * _BOUND, lambda: answers or findings)
            longest = max(longest, self._now - began)
            self._run(0.3)
        self._run(6 * _BOUND, lambda: all(self._owed) or findings)
        self._terms = {}
        if findings:
            raise findings[0]
        lost = sum(not _succeeded(each) for each in self._owed)
        require(not lost, 17, f"{lost} publishes are not acknowledged, although nothing has failed")
        return longest

    def _handing_over(self, group: RaftGroup, *_: Any) -> None:
        self._planned[group.id] = self._now
        require(not (self._terms and group._host.is_slow), 18, "one of equal disks counts as slow")

    def _leader_changing(self, group: RaftGroup, leader: int, term: int) -> None:
        if term > self._terms.get(group.id, term):
            self._terms[group.id] = term
            is_planned = self._now < self._planned.get(group.id, -_PLANNED) + _PLANNED
            require(is_planned, 18, f"group {group.id:x} has an election without a fault")

    # faults

    def hanging_disk(self, machine: Machine) -> None:
        machine.slow_syncs()

    def hanging_log(self, machine: Machine) -> None:
        machine.slow_syncs(under=machine.meta.log._directory)

    def slow_disk(self, machine: Machine) -> None:
        machine.slow_syncs(self._chance.choice((0.6, 1.5, 3.0)))

    def isolation(self, machine: Machine) -> None:
        self._cluster.partition(machine)

    def deafness(self, machine: Machine) -> None:
        self._cluster.block(self._cluster.others(machine), [machine])

    def pause(self, machine: Machine) -> None:
        machine.pause()

    # strains

    def nothing(self) -> None:
        pass

    def long_links(self) -> None:
        self._cluster.links(delay=self._chance.choice((0.04, 0.15, 0.3)))

    def equally_slow_disks(self) -> None:
        seconds = self._chance.choice((0.15, 0.5, 2.0))
        for machine in self._cluster:
            machine.slow_syncs(seconds * self._chance.uniform(0.8, 1.2))

    def _narrow(self) -> None:
        self.meanwhile = lambda: None
        self._cluster.links(delay=0.005, rate=self._rate)

    def upload(self, messages: int = 100) -> None:
        client = self._cluster.client(self._cluster.leader_of("BULK", "B"), "B")
        self._narrow()
        payload = bytes(5 * self._rate // messages)
        self._owed += [client.begin("BULK.a", payload) for _ in range(messages)]

    def large_message(self) -> None:
        self.upload(1)

    def core_traffic(self) -> None:
        """In the system account, which shares its connections with replication."""
        for machine in self._cluster.others(self.leader):
            self._cluster.client(machine, "SYS").listen("flood")
        self._run(0.5)
        self._narrow()
        for _ in range(100):
            connection = self._cluster.client(self.leader, "SYS").connection
            connection.publish("flood", bytes(self._rate // 20))
