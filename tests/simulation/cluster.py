"""Whole servers in one process, on simulated time, disks and networks::

    with Cluster(3) as cluster:
        cluster.client("n1").stream("S")
        cluster.leader_of("S").power_cut()
        survivor = cluster.leader_of("S")
        assert cluster.client(survivor).publish("S.a")["seq"] == 1

The servers are real ones, with their routes, their system account and the library for consensus.
One seed always gives the same history. ``machine`` has what can happen to one of them.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import DebugInfo
from twisted.logger import LogEvent, LogLevel, formatEvent, globalLogPublisher

from tests.simulation.client import Client
from tests.simulation.machine import Machine
from tests.simulation.network import Network
from tests.simulation.scheduler import Scheduler
from tests.simulation.surroundings import running, surround
from tests.support import blocking
from tests.support import disk as disks

__all__ = ["Cluster"]

_CONFIG = """
server_name: {name}
host: {address}
cluster {{ name: C, {port}, pool_size: 1, routes: [{routes}] }}
jetstream {{
  store_dir: "/store"
  max_file_store: 1GB
  max_memory_store: 1GB
  {jetstream}
}}
system_account: SYS
accounts {{
  A {{ jetstream: enabled, users: [{{user: A, password: secret}}] }}
  B {{ jetstream: enabled, users: [{{user: B, password: secret}}] }}
  SYS {{ users: [{{user: SYS, password: secret}}] }}
}}
{more}
"""


def _is_crash(failure: Any) -> bool:
    return failure is not None and not issubclass(failure.type, Exception)


class Cluster:
    """The servers ``n1``, ``n2``, … with the accounts ``A``, ``B`` and ``SYS``.

    It is a context manager, and only one can be open at a time. If its block fails, the end of the
    log is printed.

    :param jetstream: more lines for that block of the configuration.
    :param more: more lines for its top level; ``{name}`` is the name of the server.
    :param start: false to leave the machines off, so that a test can change their ``config``.
    :ivar log: what the servers have logged, with the time and the name.
    :ivar failures: the lines of the log that are about exceptions.
    """

    def __init__(
        self, size: int = 3, seed: int = 1, jetstream: str = "", more: str = "", start: bool = True
    ) -> None:
        self.scheduler = Scheduler(Random(seed))
        self.network = Network(self.scheduler)
        self.patch = pytest.MonkeyPatch()
        self.log: list[str] = []
        self.failures: list[str] = []
        self.machines: list[Machine] = []
        self._clients: dict[tuple[Machine, str], Client] = {}
        self._starts = start
        self._size, self._jetstream, self._more = size, jetstream, more
        for _ in range(size):
            self.add()

    def add(self) -> Machine:
        """Add a machine, which is off. It has routes to the first ones."""
        number = len(self.machines) + 1
        name, address = f"n{number}", f"192.0.2.{number}"
        others = [each for each in range(1, self._size + 1) if each != number]
        config = _CONFIG.format(
            name=name,
            address=address,
            # Tests change the routes at will, and a small cluster has too few to list its members.
            port=f"host: {address}, port: 6222, allow_anonymous: true",
            routes=", ".join(f'"nats://192.0.2.{each}:6222"' for each in others),
            jetstream=self._jetstream,
            more=self._more.replace("{name}", name),
        )
        self.machines.append(Machine(name, address, config, self.network))
        return self.machines[-1]

    def __enter__(self) -> Cluster:
        surround(self.scheduler, self.patch)
        self._publish = globalLogPublisher._observers
        self.patch.setattr(globalLogPublisher, "_observers", [self._observe])
        try:
            if self._starts:
                for machine in self.machines:
                    machine.start()
                self.settle()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, kind: Any, *_: object) -> None:
        # a Deferred reports an unhandled error when it is collected
        gc.collect(1)
        for machine in self.machines:
            machine.crash()
        if any(process.has_halted for machine in self for process in machine.processes):
            # or a later test would see them
            for each in gc.get_objects():
                if type(each) is DebugInfo and _is_crash(each.failResult):
                    each.failResult = None
        self.patch.undo()
        disks.DISCARDED.update(machine.disk for machine in self.machines)
        if kind is not None:
            sys.stdout.writelines(f"{line}\n" for line in self.log[-200:])
        elif calls := blocking.take():
            raise AssertionError(calls)

    def _observe(self, event: LogEvent) -> None:
        process, failure = running(), event.get("log_failure")
        if process is not None and not process.is_alive:
            return
        # The crash of a machine has passed through a Deferred, which logs a title and the failure.
        if event.get("log_format") == "Unhandled error in Deferred:" or _is_crash(failure):
            return
        if event["log_level"] is not LogLevel.debug:
            name = "--" if process is None else process.machine.name
            trace = "" if failure is None else f"\n{failure.getTraceback()}"
            self.note(f"{formatEvent(event)}{trace}", name)
            if failure is not None:
                self.failures.append(self.log[-1])
        for observer in self._publish:
            observer(event)

    def note(self, text: str, name: str = "--") -> None:
        """Add a line to the log."""
        self.log.append(f"{self.scheduler.now:9.4f} {name} {text}")

    def __getitem__(self, name: str | Machine) -> Machine:
        return next(each for each in self.machines if name in (each, each.name))

    def __iter__(self) -> Iterator[Machine]:
        return iter(self.machines)

    def others(self, *machines: str | Machine) -> list[Machine]:
        """All machines but these."""
        return [each for each in self if each not in map(self.__getitem__, machines)]

    def client(self, machine: str | Machine = "n1", account: str = "A") -> Client:
        """The client of an account on a server."""
        key = self[machine], account
        if key not in self._clients:
            self._clients[key] = Client(*key)
        return self._clients[key]

    # time

    def advance(self, seconds: float) -> None:
        """Let time pass."""
        self.scheduler.run(seconds)

    def until(self, condition: Callable[[], Any], seconds: float = 30.0) -> Any:
        """Let time pass until a condition holds, which it must; return its value."""
        assert self.scheduler.run(seconds, condition), f"{condition} is false for {seconds} s"
        return condition()

    def settle(self, seconds: float = 30.0) -> None:
        """Wait until :meth:`is_settled`."""
        self.until(self.is_settled, seconds)
        self.advance(0.1)

    def is_settled(self) -> bool:
        """Whether the servers that run are connected, and are voters of one meta group."""
        active = self._active()
        if not all(each.is_ready for each in active):
            return False
        if any(len(each.server.cluster.members.remotes) < len(active) - 1 for each in active):
            return False
        metas = [each.meta for each in active if each.server.jetstream]
        if sum("enabled: false" not in each.config for each in self) < 2:
            return True
        return all(
            meta and meta.is_current and meta.group.is_current and meta.group.is_settled
            for meta in metas
        ) and all(
            one.leader == other.leader
            and one.server in other.catalog.servers
            and other.is_online(one.server)
            for one in metas
            for other in metas
        )

    def _active(self) -> list[Machine]:
        return [each for each in self if each.is_up and not each.process.is_paused]

    def serving(self, stream: str = "S", account: str = "A") -> list[Machine]:
        """The servers that run a stream at the moment, without paused ones."""
        services = ((each, each.server.jetstream) for each in self._active())
        return [
            machine
            for machine, service in services
            if service and account in service.accounts
            if stream in service.accounts[account].streams
        ]

    def leader_of(self, stream: str = "S", account: str = "A") -> Machine:
        """Wait until exactly one server runs a stream, and the others know; return it."""
        while True:
            self.until(lambda: len(self.serving(stream, account)) == 1)
            (leader,) = self.serving(stream, account)
            self.advance(0.1)
            if self.serving(stream, account) == [leader]:
                return leader

    # the network

    def partition(self, *machines: str | Machine) -> None:
        """Separate some machines from the others, without closing connections."""
        rest = self.others(*machines)
        self.block(machines, rest)
        self.block(rest, machines)

    def block(self, sources: Iterable[str | Machine], targets: Sequence[str | Machine]) -> None:
        """Deliver nothing from some machines to others."""
        for source in sources:
            for target in targets:
                self.network.block(self[source].address, self[target].address)

    def links(self, *machines: str | Machine, delay: float = 0.0, rate: float = 0.0) -> None:
        """Make the links of some machines, or of all, long or narrow; by default neither.

        :param delay: seconds in each direction.
        :param rate: bytes a second in each direction, for all connections of two machines.
        """
        for one in map(self.__getitem__, machines or self):
            for other in self.others(one):
                self.network.shape(one.address, other.address, delay, rate)
                self.network.shape(other.address, one.address, delay, rate)

    def heal(self) -> None:
        """End all partitions."""
        self.network.heal()
