"""What goes wrong during a simulation, and what the operator does meanwhile.

Any number of servers may crash, lose power, pause or be cut off. Only one, the *victim*, loses or
damages its data, as nothing is promised otherwise. A run with a victim has no stream with one
replica.
"""

from __future__ import annotations

import errno
import math
import re
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from pubsub.consensus.interfaces import server_key
from tests.simulation.machine import READS, WRITES

if TYPE_CHECKING:
    from tests.simulation.machine import Machine
    from tests.simulation.simulation import Simulation

__all__ = ["Faults"]

_FREE = 2**40


def _make_room(machine: Machine) -> None:
    machine.disk.is_full, machine.disk.free = False, _FREE


class Faults:
    """The faults of one run, which uses a random part of all kinds.

    :ivar loss: the share of frames that are lost, and of those that are repeated or late.
    :ivar interval: the mean seconds between two faults.
    :ivar read_only: the machine whose clients do not publish at present.
    :ivar ailing: the machines whose disk is full or failing, or has a flipped bit. Their servers
        may refuse to start.
    :ivar damaged: those whose disk has ever failed, or had a flipped bit.
    :ivar started_full: those that have started with a full disk, and may not have opened a stream.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._cluster = simulation.cluster
        # its own, so that another kind of fault does not change the cluster of each seed
        self._chance = chance = Random(simulation.chance.getrandbits(64))
        self.loss = 0.0
        self.read_only: Machine | None = None
        self.ailing: dict[Machine, str] = {}
        self.damaged: set[Machine] = set()
        self._damaged_journals: set[Machine] = set()
        self.started_full: set[Machine] = set()
        self.is_active = self.has_skewed = False
        self.victim = chance.choice(self._cluster.machines) if chance.random() < 0.5 else None
        self.scales_to_one = self.victim is None and chance.random() < 0.4
        kinds: list[Callable[[Machine], None]] = [
            *(self.kill, self.power_cut, self.crash_at_a_disk_call, self.power_cut_of_all),
            *(self.shutdown, self.pause, self.isolation, self.partition, self.one_way_partition),
            *(self.reset, self.lossy_network, self.clock_jump, self.slow_disk, self.full_disk),
            *(
                self.deafness,
                self.wrong_clock_rate,
                self.unnoticed_isolation,
                self.lame_duck,
                self.step_down,
                self.scaling,
            ),
            *[self.scaling, self.move, self.move] * (len(self._cluster.machines) > 3),
            *[self.scaling, self.scaling, self.peer_removal] * self.scales_to_one,
        ]
        self.kinds = [kind for kind in kinds if chance.random() < 0.6] or kinds
        damage = [self.wipe, self.flipped_bit, self.flipped_bit, self.failing_disk]
        self.kinds += chance.sample(damage, 2) * 2 if self.victim else []
        self.interval = chance.choice((0.3, 1.0, 1.0, 2.5))
        self._eagerness = chance.choice((0.0, 0.05, 0.3))
        self.kinds += [kind for kind in (self.slow_syncs, self.slow_links) if chance.random() < 0.6]
        waits = self.slow_reads, self.slow_writes, self.frozen_disk, self.dropped_cache
        self.kinds += [kind for kind in waits if chance.random() < 0.5]

    def begin(self) -> None:
        """Let faults happen from now on."""
        self.is_active = True
        self._next()
        self._revive()

    def end(self) -> None:
        """End all faults, but start no server."""
        self.is_active, self.loss, self.read_only = False, 0.0, None
        self._cluster.heal()
        self._cluster.links()
        for machine in self._cluster:
            machine.slow_syncs(0)
            machine.process.freeze(False)
            machine.disk.last_call = 2**63
            _make_room(machine)
            machine.pause(False)
            machine.process.set_rate(1.0)
            machine.process.thread_delay = self._simulation.thread_delay
            if self.ailing.get(machine) == "failing":
                self._mend(machine)
            elif self.scales_to_one and machine in self.started_full and machine.is_ready:
                # no peer rebuilds a single stream that could not be opened, so it needs a restart
                problems = machine.server.jetstream_problems()
                if any(re.match("cannot recover .*No space", each.text) for each in problems):
                    machine.crash()

    def _next(self) -> None:
        if self.is_active:
            self._simulation.burst()
            self._simulation.after(self._chance.random() ** 3 / 50, self._strike)
            self._simulation.after(self._chance.expovariate(1 / self.interval), self._next)

    def opportunity(self, machine: Machine) -> None:
        """Something rare has begun on a machine: perhaps disturb it."""
        if self._chance.random() < self._eagerness:
            target = machine if self._chance.random() < 0.5 else None
            self._simulation.after(self._chance.random() ** 2 / 30, self._strike, target)

    def _strike(self, machine: Machine | None = None) -> None:
        if not self.is_active:
            return
        leaders = self._cluster.serving(self._chance.choice(self._simulation.workloads).name)
        machine = machine or self._chance.choice([*leaders * 3, *self._cluster])
        kind = self._chance.choice(self.kinds)
        if kind in (self.wipe, self.flipped_bit, self.failing_disk):
            assert self.victim is not None
            machine = self.victim
        name = kind.__name__.replace("_", " ")
        self._simulation.totals[f"fault: {name}"] += 1
        self._cluster.note(f"FAULT: {name}", machine.name)
        kind(machine)

    def _later(self, function: Callable[..., object], *arguments: Any, least: float = 0) -> None:
        """End a fault: before the others notice it, about when they do, or long after."""
        seconds = least + self._chance.random() * self._chance.choice((0.3, 2.5, 2.5, 6.0))
        self._simulation.after(seconds, lambda: self.is_active and function(*arguments))

    def _revive(self) -> None:
        if self.is_active:
            for machine in self._cluster:
                if not machine.is_up and self._chance.random() < 0.15:
                    self.start(machine)
            self._simulation.after(0.15, self._revive)

    def start(self, machine: Machine) -> None:
        """Start a server. If it refuses because of a flipped bit, replace its disk."""
        if self.is_active and self._chance.random() < 0.1:
            machine.crash_at(self._chance.randint(1, 150), power=self._chance.random() < 0.5)
        self._cluster.note("START", machine.name)
        is_full = machine.disk.is_full
        if is_full:
            self.started_full.add(machine)
        refusal = machine.start(may_refuse=is_full or machine in self.ailing)
        machine.process.thread_delay = self._simulation.thread_delay
        if refusal:
            self._simulation.totals["refused starts"] += 1
            self._cluster.note(f"REFUSED: {refusal}", machine.name)
            if not is_full and self.ailing[machine] == "flipped":
                self.wipe(machine)
                self.start(machine)

    # processes

    def kill(self, machine: Machine) -> None:
        machine.crash()

    def power_cut(self, machine: Machine) -> None:
        machine.power_cut()

    def crash_at_a_disk_call(self, machine: Machine) -> None:
        calls = self._chance.randint(1, self._chance.choice((5, 40, 300)))
        machine.crash_at(calls, power=self._chance.random() < 0.7)

    def power_cut_of_all(self, machine: Machine) -> None:
        for each in self._cluster:
            each.power_cut()

    def shutdown(self, machine: Machine) -> None:
        machine.stop()

    def lame_duck(self, machine: Machine) -> None:
        machine.stop(gently=True)

    def pause(self, machine: Machine) -> None:
        machine.pause()
        self._later(machine.process.pause, False)

    def clock_jump(self, machine: Machine) -> None:
        if self._chance.random() < 0.5:
            machine.process.jump(self._chance.choice((0.5, 3.0, 30.0)))
        else:
            self.has_skewed = True
            machine.skew = self._chance.uniform(-60, 60)

    def wrong_clock_rate(self, machine: Machine) -> None:
        machine.process.set_rate(self._chance.choice((0.1, 0.5, 2.0, 5.0)))
        self._later(machine.process.set_rate, 1.0)

    # the network

    def unnoticed_isolation(self, machine: Machine) -> None:
        """With its clock almost stopped, a leader goes on beside its successor. Its clients only
        read, as one write would hold back all later answers."""

        def end() -> None:
            self.read_only = None
            machine.process.set_rate(1.0)
            self._heal()

        self.read_only = machine
        self._simulation.after(0.1, lambda: self.is_active and self._cluster.partition(machine))
        machine.process.set_rate(0.1)
        self._later(end, least=2.5)

    def isolation(self, machine: Machine) -> None:
        self._cluster.partition(machine)
        self._later(self._heal)

    def partition(self, machine: Machine) -> None:
        """Cut a random part of the machines off, perhaps with a bridge that reaches both sides."""
        machines = self._chance.sample(self._cluster.machines, len(self._cluster.machines))
        cut = self._chance.randint(1, len(machines) // 2)
        one, other = machines[:cut], machines[cut + self._chance.randrange(2) :]
        self._cluster.note(f"{one} | {other}")
        self._cluster.block(one, other)
        self._cluster.block(other, one)
        self._later(self._heal)

    def one_way_partition(self, machine: Machine) -> None:
        others = self._cluster.others(machine)
        sides = [[machine], self._chance.sample(others, self._chance.randint(1, len(others)))]
        self._chance.shuffle(sides)
        self._cluster.note(f"{sides[0]} cannot reach {sides[1]}")
        self._cluster.block(*sides)
        self._later(self._heal)

    def deafness(self, machine: Machine) -> None:
        """The followers of such a leader have entries whose outcome it never learns."""
        self._cluster.block(self._cluster.others(machine), [machine])
        self._simulation.burst()
        self._later(self._heal, least=1.0)

    def _heal(self) -> None:
        self._cluster.note("HEALED")
        if self._chance.random() < 0.3:
            self.reset(self._chance.choice(self._cluster.machines))
        self._cluster.heal()

    def reset(self, machine: Machine) -> None:
        other = self._chance.choice(self._cluster.others(machine))
        self._cluster.network.reset(machine.address, other.address)

    def lossy_network(self, machine: Machine) -> None:
        self.loss = self._chance.choice((0.02, 0.1, 0.3))
        self._later(setattr, self, "loss", 0.0)

    def slow_links(self, machine: Machine) -> None:
        machines, choice = self._chance.choice(([machine], [])), self._chance.choice
        self._cluster.links(*machines, delay=choice((0.005, 0.1, 1)), rate=choice((0, 1e4, 1e5)))
        self._later(self._cluster.links, *machines, least=1.0)

    def carry(self, deliver: Callable[[], object], later: Callable[..., object]) -> None:
        """Deliver a frame: at once, never, twice, or after later ones."""
        fate = self._chance.random() / self.loss if self.loss else 3.0
        if fate >= 2:
            deliver()
        if 1 <= fate < 3:
            self._simulation.after(self._chance.random() ** 4 * 3, later, deliver)
        if fate < 3:
            self._simulation.totals[
                ("frames lost", "frames late", "frames repeated")[int(fate)]
            ] += 1

    # disks

    def slow_disk(self, machine: Machine) -> None:
        machine.process.thread_delay = self._chance.choice((0.02, 0.1, 0.5))
        self._later(setattr, machine.process, "thread_delay", self._simulation.thread_delay)

    def slow_syncs(self, machine: Machine) -> None:
        choice = self._chance.choice
        under = choice(("", "/store/pubsub/raft", "/store/pubsub/streams"))
        machine.slow_syncs(choice((0.2, 1.0, math.inf, math.inf)), under)
        self._later(machine.slow_syncs, 0, least=choice((0, 6)))

    def slow_reads(self, machine: Machine) -> None:
        self.dropped_cache(machine)
        machine.slow_disk(READS, self._chance.choice((0.001, 0.05, math.inf)))
        self._later(machine.slow_disk, READS, 0)

    def slow_writes(self, machine: Machine) -> None:
        choice = self._chance.choice
        under = choice(("", "/store/pubsub/raft", "/store/pubsub/streams"))
        machine.slow_disk(WRITES, choice((0.001, 0.2, math.inf)), under)
        self._later(machine.slow_disk, WRITES, 0)

    def frozen_disk(self, machine: Machine) -> None:
        machine.process.freeze()
        self._later(machine.process.freeze, False)

    def dropped_cache(self, machine: Machine) -> None:
        """Sometimes the machine has no memory for a cache from now on."""
        machine.disk.drop_cache()
        machine.disk.has_cache = self._chance.random() < 0.5

    def full_disk(self, machine: Machine) -> None:
        # some file systems need space even to overwrite
        machine.disk.is_full, machine.disk.free = True, self._chance.choice((0, 100, _FREE, _FREE))
        self._later(_make_room, machine)

    def failing_disk(self, machine: Machine) -> None:
        def fail(name: str, path: str) -> None:
            if name in ("write", "sync") and self._chance.random() < 0.2:
                raise OSError(errno.EIO, "Input/output error")

        if machine not in self.ailing:
            self.ailing[machine] = "failing"
            self.damaged.add(machine)
            machine.disk.on_call = fail
            self._later(self._mend, machine)

    def _mend(self, machine: Machine) -> None:
        """A server trusts no disk after a failed sync, so the operator restarts it."""
        if self.ailing.get(machine) == "failing":
            del self.ailing[machine]
            self._cluster.note("MENDED", machine.name)
            self._chance.choice((machine.crash, machine.power_cut))()

    def wipe(self, machine: Machine) -> None:
        self.ailing.pop(machine, None)
        machine.wipe()

    def flipped_bit(self, machine: Machine) -> None:
        files = {
            path: file
            for path, file in machine.disk.tree.items()
            if file and file.read() != bytes(file.size)
        }
        if files and self.ailing.setdefault(machine, "flipped") == "flipped":
            self.damaged.add(machine)
            path = self._chance.choice([*files])
            at = self._chance.randrange(len(files[path].data.rstrip(b"\0")))
            bit = 1 << self._chance.randrange(8)
            self._cluster.note(f"byte {at} of {path}", machine.name)
            if path.endswith(".journal"):
                self._damaged_journals.add(machine)
            for data in (files[path].data, files[path].durable):
                if at < len(data):
                    data[at] ^= bit

    # the operator

    def acknowledge_journal(self, machine: Machine) -> None:
        """Do what ``pubsub-admin repair`` does for a journal with a flipped bit. It may have had
        the only copy of any stream's last messages, so a server reports it until then."""
        if machine in self._damaged_journals:
            store = machine.server.jetstream.stores["file"]
            if any("a journal was damaged" in each.text for each in store.problems()):
                with machine.process.entered():
                    self._cluster.note(", ".join(store.acknowledge()), machine.name)

    def _operate(self, api: str, body: Any, account: str = "A") -> None:
        def answered(what: str, answer: Any) -> None:
            self._cluster.note(f"{api} {answer.get('error', 'has succeeded')}")
            self._simulation.totals[f"operator: {what}"] += "error" not in answer

        self._cluster.note(f"{api} {(body or {}).get('num_replicas', body)}")
        names = {"A", *(each.name for each in self._simulation.workloads)}
        what = ".".join(token for token in api.split(".") if token not in names)
        self._simulation.ask(api, body, partial(answered, what), account)

    def step_down(self, machine: Machine) -> None:
        if self._chance.random() < 0.2:
            self._operate("META.LEADER.STEPDOWN", None, "SYS")
        else:
            name = self._chance.choice(self._simulation.workloads).name
            self._operate(f"STREAM.LEADER.STEPDOWN.{name}", None)

    def scaling(self, machine: Machine) -> None:
        workload = self._chance.choice(self._simulation.workloads)
        sizes = [size for size in (3, 3, 4, 5, 5) if size <= len(self._cluster.machines)]
        replicas = self._chance.choice(sizes + [1, 1] * self.scales_to_one)
        workload.model.was_single |= replicas == 1
        self._operate(
            f"STREAM.UPDATE.{workload.name}", workload.config | {"num_replicas": replicas}
        )

    def move(self, machine: Machine) -> None:
        name = self._chance.choice(self._simulation.workloads).name
        if self._chance.random() < 0.5:
            self._operate(f"STREAM.PEER.EVACUATE.{name}", {"peer": machine.name})
        else:
            self._operate(f"ACCOUNT.STREAM.MOVE.A.{name}", {"server": machine.name}, "SYS")
        if self._chance.random() < 0.3:
            delay = self._chance.random() ** 3
            self._simulation.after(delay, self._operate, f"STREAM.CANCEL_MOVE.{name}", None)

    def peer_removal(self, machine: Machine) -> None:
        """Without a spare server, the group becomes smaller."""
        workload = self._chance.choice(self._simulation.workloads)
        workload.model.was_single = True
        # to remove an offline server is to give up the messages that only it has
        metas = [each.meta for each in self._cluster if each.is_ready and each.meta]
        is_online = all(meta.is_online(server_key(machine.name)) for meta in metas)
        verb = "REMOVE" if is_online else "EVACUATE"
        self._operate(f"STREAM.PEER.{verb}.{workload.name}", {"peer": machine.name})
