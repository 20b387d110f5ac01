"""A cluster whose clients work while faults happen, and that must keep its promises after them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from random import Random

from pubsub.testing.child import ServerFailed
from pubsub.testing.relays import RouteRelays
from tests.crash.clients import Totals
from tests.crash.cluster.machines import Machine, create_machines
from tests.crash.cluster.requests import RECOVERY, Connections, Unknown, eventually
from tests.crash.cluster.workloads import Bucket, Log, OrderedQueue, Queue, Workload
from tests.crash.lab import Broken
from tests.crash.model import Found
from tests.crash.requests import Refused, read_stream
from tests.support.pages import health

__all__ = ["Fault", "Scenario"]

Fault = Callable[["Scenario"], Awaitable[None]]


class Scenario:
    """Servers, their network and their clients.

    :param library: the recorder.
    :ivar replicas: the number that the streams should have.
    :ivar fragile: the servers that may lose synced data: a minority of every stream.
    """

    def __init__(
        self,
        directory: Path,
        library: Path,
        seed: int,
        totals: Totals,
        *,
        servers: int = 3,
        replicas: int = 3,
        encrypted: bool = False,
    ) -> None:
        self.chance = chance = Random(seed)
        self.totals = totals
        self.replicas = replicas
        #: whether the streams have been scaled to one replica
        self.was_single = False
        self.network = RouteRelays()
        options = f'key: "{"0123456789abcdef" * 2}"' if encrypted else ""
        self.machines = create_machines(directory, library, self.network, servers, options)
        self.fragile = chance.sample(self.machines, (replicas - 1) // 2)
        ports = [machine.port for machine in self.machines]
        self.clients = Connections(ports, chance)
        self.operator = Connections(ports, chance, user="system", password="p")
        kinds = Log, Queue, Bucket, OrderedQueue
        self.workloads = [kind(self.clients, chance, totals) for kind in kinds]
        self._tasks: list[asyncio.Task[None]] = []
        self._is_working = True

    def run(self, faults: Iterable[Fault]) -> None:
        """Let each fault happen, and the cluster recover from it; then check all replicas.

        :raises Broken: a promise was not kept.
        """
        try:
            asyncio.run(self._run(faults))
        except ServerFailed as error:
            raise Broken(f"a server failed: {error}"[-3000:]) from None
        finally:
            for machine in self.machines:
                machine.server.kill()
            self.network.close()

    async def _run(self, faults: Iterable[Fault]) -> None:
        # the tasks of nats.py complain about the end of a server
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)
        try:
            await self.heal()
            for workload in self.workloads:
                await eventually(
                    f"creating {workload.name}", partial(workload.create, self.replicas)
                )
            operations = [each for workload in self.workloads for each in workload.clients()]
            self._tasks = [asyncio.create_task(self._repeat(each)) for each in operations]
            await self.progress()
            for fault in faults:
                await fault(self)
                self.totals.add(f"fault: {fault.__name__.replace('_', ' ')}")
                await self.heal()
                await self.progress()
            self._is_working = False
            await asyncio.gather(*self._tasks)
            await self._check()
        finally:
            self._is_working = False
            await self.clients.close()
            await self.operator.close()

    async def _repeat(self, operation: Callable[[], Awaitable[None]]) -> None:
        while self._is_working:
            await operation()
            await asyncio.sleep(self.chance.uniform(0, 0.04))

    # for faults

    async def each(self, machines: Sequence[Machine], action: Callable[[Machine], object]) -> None:
        """Do something with several machines at once, while the clients go on."""
        await asyncio.gather(*(asyncio.to_thread(action, machine) for machine in machines))

    async def start(self, machines: Sequence[Machine]) -> None:
        await self.each(machines, Machine.start)
        for connections in (self.clients, self.operator):
            await connections.connect([machine.number for machine in machines])

    async def heal(self) -> None:
        """End all faults."""
        self.network.block(())
        await self.start(self.machines)

    async def progress(self, count: int = 10) -> None:
        """Wait until each stream has acknowledged more messages."""
        goals = [(workload, workload.progress + count) for workload in self.workloads]

        async def reached() -> None:
            for task in self._tasks:
                if task.done():
                    task.result()
            for machine in self.machines:
                machine.check()
            if stuck := [each.name for each, goal in goals if each.progress < goal]:
                raise Unknown(f"{stuck} acknowledge nothing")

        await eventually("publishing", reached)

    async def members(self, workload: Workload) -> list[Machine]:
        """The servers of a stream, with its leader first, as soon as all are current."""

        async def current() -> list[Machine]:
            info = await self.clients.api(f"STREAM.INFO.{workload.name}")
            cluster = info["cluster"]
            others = cluster.get("replicas", [])
            names = [cluster.get("leader"), *(each["name"] for each in others if each["current"])]
            if not names[0] or not len(names) == len(others) + 1 == self.replicas:
                raise Unknown(f"not all replicas are current: {cluster}")
            if "desired" in cluster:
                raise Unknown(f"the members are changing: {cluster}")
            return [self.machines[int(name[1:])] for name in names]

        return await eventually(f"the replicas of {workload.name}", current)

    async def lead(self, workload: Workload, machine: Machine) -> None:
        """Make a server the leader of a stream."""

        async def step_down() -> None:
            if (await self.members(workload))[0] is not machine:
                subject = f"STREAM.LEADER.STEPDOWN.{workload.name}"
                await self.clients.api(subject, placement={"preferred": machine.name})
                raise Unknown(f"{machine.name} does not lead yet")

        await eventually(f"handing over {workload.name}", step_down)

    async def read_replicas(self, workload: Workload) -> list[dict[int, Found]]:
        """The messages of each replica."""
        return [await self._read(workload, each) for each in await self.members(workload)]

    # the end

    async def _check(self) -> None:
        for workload in self.workloads:
            copies = await self.read_replicas(workload)
            if any(each != copies[0] for each in copies):
                sizes = [len(each) for each in copies]
                raise Broken(f"the replicas of {workload.name} differ: they have {sizes} messages")
            await workload.check(copies[0])
            self.totals.add("messages checked", sum(map(len, copies)))
        for machine in self.machines:
            if machine.needs_repair:
                await self.each([machine], Machine.repair)
                await self.start([machine])
            if machine.may_set_aside:
                await self.each([machine], Machine.remove_notices)
                await self.start([machine])
            await eventually(f"the health of {machine.name}", partial(self._is_healthy, machine))
        await self.each(self.machines, Machine.stop)

    async def _read(self, workload: Workload, machine: Machine) -> dict[int, Found]:
        """All messages of one replica."""

        async def read() -> dict[int, Found]:
            await self.lead(workload, machine)
            reading = read_stream(self.clients.any(machine.number), workload.name)
            try:
                found = await asyncio.wait_for(reading, RECOVERY / 6)
            except TimeoutError:
                raise Unknown("the reading has stopped") from None
            if (await self.members(workload))[0] is not machine:
                # a leader that finds damage steps down
                raise Unknown(f"{machine.name} leads no longer")
            return found

        return await eventually(f"reading {workload.name} from {machine.name}", read)

    async def _is_healthy(self, machine: Machine) -> None:
        if error := await asyncio.to_thread(health, machine.server):
            raise Refused(0, error)
