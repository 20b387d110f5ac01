"""Measures the start and the reset of the test fixtures: ``python -m bench.fixtures [ROUNDS]``.

The first cluster of a test run also waits for the imports of the process that forks the servers.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from pubsub.testing.child import ChildServer
from pubsub.testing.cluster import ChildCluster

_DECLARED = "streams { A { subjects: [a], consumers { c {} } } }, buckets { b {} }"


def _cpu_seconds(servers: Sequence[ChildServer]) -> float:
    """Return the CPU time of all their threads, or 0 on other systems than Linux."""
    files = [
        path for each in servers for path in Path(f"/proc/{each.pid}").glob("task/*/schedstat")
    ]
    return sum(int(path.read_text().split()[0]) for path in files) / 1e9


def _measure_reset(name: str, fixture: ChildServer | ChildCluster, rounds: int) -> None:
    elapsed, used = [], []
    with fixture:
        servers = fixture.servers if isinstance(fixture, ChildCluster) else [fixture]
        for _ in range(rounds):
            began, own = time.monotonic(), time.process_time()
            fixture.reset()
            elapsed.append(time.monotonic() - began)
            used.append(time.process_time() - own + _cpu_seconds(servers))
    wall, cpu = (1000 * statistics.median(each) for each in (elapsed, used))
    print(f"reset of {name}: {wall:.0f} ms, {cpu:.0f} ms of CPU time")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rounds", type=int, nargs="?", default=5)
    rounds = parser.parse_args().rounds
    for number in range(1, rounds + 1):
        with tempfile.TemporaryDirectory() as directory:
            began = time.monotonic()
            with ChildCluster(directory):
                ready = time.monotonic()
            stop = time.monotonic() - ready
        print(f"cluster {number}: ready in {ready - began:.2f} s, stopped in {stop:.2f} s")
    for name, config in (("a server", None), ("a server with declared streams", _DECLARED)):
        with tempfile.TemporaryDirectory() as directory:
            server = ChildServer(directory, config, ["-m", "-1"], jetstream=True)
            _measure_reset(name, server, rounds)
    with tempfile.TemporaryDirectory() as directory:
        _measure_reset("a cluster", ChildCluster(directory), rounds)


if __name__ == "__main__":
    main()
