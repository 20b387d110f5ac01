"""A consumer keeps the order of each key, and loses nothing, while its server has power failures.

The clients and their checks are those of the crash test of clusters.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from random import Random

import pytest

from pubsub.testing.child import ChildServer
from tests.crash.child import CrashServer
from tests.crash.clients import Totals
from tests.crash.cluster import requests
from tests.crash.cluster.requests import Connections
from tests.crash.cluster.workloads import OrderedQueue
from tests.crash.lab import Broken
from tests.crash.requests import read_stream
from tests.support.patience import PATIENCE
from tests.support.thorough import THOROUGH

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


def _server(directory: Path, fault: str) -> ChildServer:
    (disk := directory / "disk").mkdir()
    config = f'jetstream {{ store_dir: "{disk}" }}\n'
    return CrashServer(directory, config, variables={"PUBSUB_DISK": str(disk)}, fault=fault)


async def _work(queue: OrderedQueue, totals: Totals, server: ChildServer, jobs: int) -> None:
    """Kill the server when some more jobs have come, while others wait for their keys."""
    goal, is_killed = totals.get("jobs in order", 0) + jobs, False

    async def repeat(operation) -> None:
        while not is_killed:
            await operation()
            await asyncio.sleep(0.002)

    for _ in range(10):
        await queue._publish_many()
    tasks = [asyncio.ensure_future(repeat(each)) for each in queue.clients()]
    for _ in range(int(PATIENCE / 0.005)):
        if totals.get("jobs in order", 0) >= goal or any(task.done() for task in tasks):
            break
        await asyncio.sleep(0.005)
    server.kill()
    is_killed = True
    await asyncio.gather(*tasks)


async def _scenario(server: ChildServer, crashes: int) -> Totals:
    chance, totals, ports = Random(1), Totals(), [0]
    connections = Connections(ports, chance)
    queue = OrderedQueue(connections, chance, totals)
    try:
        for number in range(crashes + 1):
            await connections.close()
            ports[0] = int(server.url.rpartition(":")[2])
            await connections.connect([0])
            if not number:
                await queue.create(1)
            if number < crashes:
                await _work(queue, totals, server, chance.randint(20, 80))
                server.start()
        await queue.check(await read_stream(connections.any(), queue.name))
    finally:
        await connections.close()
    return totals


@pytest.mark.slow
def test_each_key_keeps_its_order_and_all_its_messages(tmp_path: Path) -> None:
    with _server(tmp_path, "-") as server:
        totals = asyncio.run(_scenario(server, 12 if THOROUGH else 2))
    assert totals["jobs in order"] >= totals["messages acknowledged"] > 50


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["forgets marks", "releases keys early"])
def test_a_fault_is_detected(fault: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(requests, "RECOVERY", 15.0)
    with _server(tmp_path, fault) as server, pytest.raises(Broken, match=r"out of order|are lost"):
        asyncio.run(_scenario(server, 12))
