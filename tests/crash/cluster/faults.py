"""What happens to a cluster. The scenario heals it after each fault."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from random import Random

from tests.crash.cluster.machines import Machine
from tests.crash.cluster.requests import Unknown, eventually
from tests.crash.cluster.scenario import Fault, Scenario
from tests.crash.requests import Refused

#: Seconds after which a silent leader is replaced.
ELECTION = 2.5


async def crash(scenario: Scenario, machines: Sequence[Machine], *, power: bool = False) -> None:
    """Kill servers at the same moment, perhaps together with their machines."""
    for machine in machines:
        machine.pause()
    await scenario.each(machines, Machine.kill)
    seed = scenario.chance.random()
    await scenario.each(
        machines, lambda each: each.settle(Random(seed + each.number) if power else None)
    )


def isolate(scenario: Scenario, machines: Sequence[Machine], *, closes: bool = False) -> None:
    """Separate some servers from the others."""
    inside = {machine.number for machine in machines}
    pairs = {(a, b) for a in inside for b in range(len(scenario.machines)) if b not in inside}
    scenario.network.block(pairs | {(b, a) for a, b in pairs}, closes=closes)


async def _leader(scenario: Scenario) -> Machine:
    """A leader without which all streams have a quorum: no wiped server is still joining one."""
    await _all_current(scenario)
    return (await scenario.members(scenario.chance.choice(scenario.workloads)))[0]


def _some(scenario: Scenario) -> list[Machine]:
    return scenario.chance.sample(
        scenario.machines, scenario.chance.randint(1, len(scenario.machines) - 1)
    )


async def _a_while(scenario: Scenario) -> None:
    """Wait for less or more time than an election takes."""
    await asyncio.sleep(scenario.chance.uniform(0, 1.5 * ELECTION))


async def kill_of_a_leader(scenario: Scenario) -> None:
    await crash(scenario, [await _leader(scenario)])
    await scenario.progress()


async def kill_of_some(scenario: Scenario) -> None:
    await crash(scenario, _some(scenario))
    await _a_while(scenario)


async def restart_of_each(scenario: Scenario) -> None:
    for machine in scenario.machines:
        await scenario.each([machine], Machine.stop)
        await scenario.each([machine], Machine.settle)
        await scenario.start([machine])


async def power_cut_of_one(scenario: Scenario) -> None:
    await crash(scenario, [scenario.chance.choice(scenario.machines)], power=True)
    await _a_while(scenario)


async def power_cut_of_all(scenario: Scenario) -> None:
    await crash(scenario, scenario.machines, power=True)


async def pause_of_a_leader(scenario: Scenario) -> None:
    (await _leader(scenario)).pause()
    await scenario.progress()


async def pause_of_some(scenario: Scenario) -> None:
    for machine in _some(scenario):
        machine.pause()
    await _a_while(scenario)


async def partition_of_a_leader(scenario: Scenario) -> None:
    isolate(scenario, [await _leader(scenario)], closes=scenario.chance.random() < 0.5)
    await scenario.progress()


async def random_partition(scenario: Scenario) -> None:
    """Any directions of any pairs."""
    numbers = range(len(scenario.machines))
    scenario.network.block(
        {(a, b) for a in numbers for b in numbers if scenario.chance.random() < 0.4}
    )
    await _a_while(scenario)


async def power_cut_of_the_only_witness(scenario: Scenario) -> None:
    """A bare quorum has the latest entries. One of its followers loses power, and then forms
    a quorum with the servers that lack them."""
    await _all_current(scenario)
    leader, witness, *others = await scenario.members(scenario.workloads[0])
    absent = others[: scenario.replicas // 2]
    isolate(scenario, absent, closes=True)
    await scenario.progress()
    silent = [leader, *others[len(absent) :]]
    for machine in silent:
        machine.pause()
    await crash(scenario, [witness], power=True)
    isolate(scenario, silent, closes=True)
    await scenario.start([witness])
    await asyncio.sleep(ELECTION)


async def full_disk(scenario: Scenario) -> None:
    control = (await _leader(scenario)).storage.control
    control.full = 1
    await scenario.progress(100)
    control.full = 0


async def failing_sync(scenario: Scenario) -> None:
    machine = scenario.chance.choice(scenario.fragile)
    await _all_current(scenario)
    machine.storage.control.failing_syncs = 1
    await scenario.progress(50)
    # an operator has to look at such a disk
    await crash(scenario, [machine], power=True)
    machine.storage.control.failing_syncs = 0


async def _all_current(scenario: Scenario) -> None:
    for workload in scenario.workloads:
        await scenario.members(workload)


async def damage(scenario: Scenario, is_wanted: Callable[[str], bool], *, all_down=False) -> None:
    """Change bits of some files of the fragile servers, or cut the files short."""
    chance = scenario.chance
    await _all_current(scenario)
    await crash(scenario, scenario.machines if all_down else scenario.fragile)
    for machine in scenario.fragile:
        paths = machine.files(is_wanted)
        for path in chance.sample(paths, min(len(paths), chance.randint(1, 3))):
            chance.choice((machine.flip, machine.flip, machine.cut))(path, chance)
            machine.needs_repair |= path.endswith(".journal")
            machine.may_set_aside |= scenario.was_single and "/streams/" in path
            scenario.totals.add("damaged files")
    # they have the best chance to be elected
    await scenario.start(scenario.fragile)


async def damage_of_any_file(scenario: Scenario) -> None:
    # without these two, a server refuses to guess what its directory is
    await damage(scenario, lambda path: not path.endswith(("/format", "/keys")))


async def damage_of_segments(scenario: Scenario) -> None:
    await damage(
        scenario, lambda path: "/streams/" in path and path.endswith(".log"), all_down=True
    )


async def wipe(scenario: Scenario) -> None:
    await _all_current(scenario)
    await crash(scenario, scenario.fragile)
    for machine in scenario.fragile:
        machine.wipe()


async def step_down(scenario: Scenario) -> None:
    for workload in scenario.workloads:
        await scenario.lead(workload, scenario.chance.choice(await scenario.members(workload)))
    await eventually("a step-down", partial(scenario.operator.api, "META.LEADER.STEPDOWN"))


async def step_down_beside_a_stalled_route(scenario: Scenario) -> None:
    """A plain subscriber draws copies to the successor, which arrive when that leads."""
    await _all_current(scenario)
    log = scenario.workloads[0]
    leader, successor, sender, *_ = await scenario.members(log)
    watcher = await scenario.clients.any(successor.number).subscribe(f"{log.name}.>")
    await scenario.progress()
    scenario.network.block({(sender.number, successor.number)})
    await scenario.progress(30)
    with suppress(Refused, Unknown):
        subject, placement = f"STREAM.LEADER.STEPDOWN.{log.name}", {"preferred": successor.name}
        await scenario.clients.api(subject, through=leader.number, placement=placement)
    await asyncio.sleep(ELECTION)
    await watcher.unsubscribe()


async def _disturb(scenario: Scenario) -> None:
    """Hit a change of members while it is under way."""
    await asyncio.sleep(scenario.chance.uniform(0, 0.1))
    if scenario.chance.random() < 0.5:
        await kill_of_some(scenario)
    else:
        await random_partition(scenario)


async def scale(scenario: Scenario, replicas: int) -> None:
    """Ask for another number of replicas, and do not wait for them."""
    scenario.replicas = replicas
    scenario.was_single |= replicas == 1
    for workload in scenario.workloads:
        update = partial(scenario.clients.api, f"STREAM.UPDATE.{workload.name}")
        await eventually(f"scaling {workload.name}", partial(update, **workload.config(replicas)))


async def scaling(scenario: Scenario) -> None:
    replicas = scenario.replicas
    await _all_current(scenario)
    other = scenario.chance.choice(
        [n for n in (1, 3, 5) if replicas != n <= len(scenario.machines)]
    )
    if other < replicas:
        # the reading makes each replica find its damage, before it may be the only one
        for workload in scenario.workloads:
            await scenario.read_replicas(workload)
    for count in (other, replicas):
        await scale(scenario, count)
        await _disturb(scenario)
        await scenario.heal()
        await _all_current(scenario)


async def peer_removal(scenario: Scenario) -> None:
    """Replace a replica by one on a spare server."""
    if scenario.replicas < len(scenario.machines):
        workload = scenario.chance.choice(scenario.workloads)
        peer = scenario.chance.choice(await scenario.members(workload))
        with suppress(Refused, Unknown):
            await scenario.clients.api(f"STREAM.PEER.REMOVE.{workload.name}", peer=peer.name)
        await _disturb(scenario)


FAULTS: Sequence[Fault] = (
    kill_of_a_leader,
    kill_of_some,
    restart_of_each,
    power_cut_of_one,
    power_cut_of_all,
    power_cut_of_the_only_witness,
    pause_of_a_leader,
    pause_of_some,
    partition_of_a_leader,
    random_partition,
    full_disk,
    failing_sync,
    damage_of_any_file,
    damage_of_segments,
    wipe,
    step_down,
    step_down_beside_a_stalled_route,
    scaling,
    peer_removal,
)
