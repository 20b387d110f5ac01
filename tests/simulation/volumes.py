"""One random history in which servers come back without their volumes. Besides 1 to 9:

31. Empty servers bootstrap a cluster if, and only if, they have reached all their routes, and none
    of those servers has data, nor one that has shown them data since their start.
32. Volumes that return, and a member that was absent, bring every acknowledged message back. No
    stream of either cluster is deleted or set aside.
"""

from __future__ import annotations

from pubsub.jetstream.catalog.founding import Founding
from pubsub.parts.replication import Replication
from tests.jetstream.catalog.kit import logged, route
from tests.simulation.controls import only
from tests.simulation.model import require
from tests.simulation.simulation import Simulation

__all__ = ["ABSENCES", "VOLUME_CONTROLS", "VolumeSimulation"]

#: What the member does that keeps its volume. The routes of the others lack only an unlisted one.
ABSENCES = ("none", "down", "frozen", "unlisted")
#: Seconds in which empty servers would have bootstrapped a cluster.
_PATIENCE = 14.0
_ANEW = "bootstrap a new, empty cluster"


def _has_new_stream(disk):
    return any("/streams/B/NEW." in path for path in disk.tree)


class VolumeSimulation(Simulation):
    """The history of one seed, whose remainders choose the absence, and whether the new cluster
    takes a stream."""

    _SERVERS = (3, 3, 4, 5)

    def __init__(self, seed, *, details=False):
        super().__init__(seed, details=details)
        self.absence, self.fills = ABSENCES[seed % 4], seed % 8 < 4
        self.trial, self.seconds, self.late.is_chosen = "", 2, False
        #: the disks that have a stream of the new cluster
        self._filled = []
        faults = self.faults
        # Nothing is promised if one server damages its data while the others lack theirs.
        damage = faults.wipe, faults.flipped_bit, faults.failing_disk
        faults.kinds = [kind for kind in faults.kinds if kind not in damage]

    def _disturb(self):
        super()._disturb()
        cluster, chance = self.cluster, self.chance
        self.totals[f"absence: {self.absence}"] += 1
        self._old = cluster["n1"].meta.membership
        configs = {each: each.config for each in cluster}
        last, *others = chance.sample(cluster.machines, len(cluster.machines))
        empty = self._unmount(last, others)
        if self.absence != "none":
            self.run(_PATIENCE)
            require(not logged(cluster, _ANEW), 31, f"a cluster begins while {last} has data")
        if self.absence == "unlisted":
            self._forget(empty)
        if self.absence in ("none", "unlisted"):
            self._bootstrap(empty)
        self._return(configs)

    def _unmount(self, last, others):
        """Let the others learn the id of their cluster from the last one; return the empty ones."""
        self.cluster.note("THE OTHERS LOSE THEIR VOLUMES", last.name)
        for machine in others:
            self.chance.choice((machine.crash, machine.power_cut))()
            machine.unmount()
            if self.absence == "unlisted":
                route(machine, *(int(each.name[1:]) for each in others))
        for machine in others:
            self.faults.start(machine)
            self.run(self.chance.random())
        self.wait(
            lambda: all(each.meta and each.meta.membership == self._old for each in others),
            "the empty servers know their cluster",
        )
        if self.absence == "frozen":
            last.pause()
        else:
            self.chance.choice((last.crash, last.power_cut))()
        if self.absence != "none":
            return others
        last.unmount()
        self.faults.start(last)
        return [*others, last]

    def _forget(self, empty):
        """The remedy for a server that is gone for good."""
        for machine in empty:
            machine.crash()
            self.faults.start(machine)

    def _bootstrap(self, empty):
        def is_formed():
            metas = [each.meta for each in empty]
            is_new = all(meta and meta.membership != self._old for meta in metas)
            return is_new and self.cluster.is_settled()

        # After a power cut, the routes to the dead process may stay open for a long time.
        for machine in self.cluster:
            for other in self.cluster.others(machine) if not machine.is_up else ():
                self.cluster.network.reset(machine.address, other.address)
        require(self.run(2 * _PATIENCE, is_formed), 31, f"{empty} bootstrap no cluster")
        self.totals["clusters bootstrapped anew"] += 1
        if self.fills:
            client = self.cluster.client(empty[0], "B")
            client.stream("NEW", num_replicas=min(len(empty), 3))
            client.publish("NEW.a", b"of the new cluster")
            self._filled = [each.disk for each in empty if _has_new_stream(each.disk)]
            assert self._filled
            self.totals["streams of a new cluster"] += 1

    def _return(self, configs):
        cluster = self.cluster
        for machine in self.chance.sample(cluster.machines, len(cluster.machines)):
            cluster.note("RETURNS WITH ITS VOLUME", machine.name)
            self._require_kept()
            machine.config = configs[machine]
            machine.pause(False)
            if machine.volume is not None:
                machine.mount()
            if not machine.is_up:
                self.faults.start(machine)
            self.run(self.chance.choice((0.0, 0.3, 3.0, 8.0)))
        self.wait(cluster.is_settled, "the old cluster is whole again")
        self.run(2)
        self._require_kept()
        for workload in self.workloads:
            is_known = cluster["n1"].meta.catalog.find("A", workload.name)
            require(is_known, 32, f"{workload.name} has not come back")
            self._require_commit(workload)
        self.watch.wait_until_well()

    def _require_kept(self):
        for machine in self.cluster:
            paths = [path for path in machine.disk.tree if "/set-aside/" in path]
            require(not paths, 32, f"{machine} has {paths}")
        require(all(map(_has_new_stream, self._filled)), 32, "a replica of NEW is gone")


def bootstrap_a_later_generation(simulation):
    def found(_, founding, old):
        return founding._found(old._replace(group=old.group + 1, generation=old.generation + 1))

    simulation.absence, simulation.fills = "none", False
    only(simulation, "kill").around(Founding, "_found_anew", found)


def take_a_frozen_server_for_an_empty_one(simulation):
    simulation.absence = "frozen"
    hooks = only(simulation, "kill")
    hooks.around(Replication, "silent", lambda *_: [])
    hooks.around(Founding, "_note_holders", lambda *_: None)


VOLUME_CONTROLS = {
    control.__name__.replace("_", "-"): control
    for control in (take_a_frozen_server_for_an_empty_one, bootstrap_a_later_generation)
}
