"""``python -m bench.replay``: the rate and the memory of ``pubsub-admin replay`` on one server."""

from __future__ import annotations

import argparse
import asyncio
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

import nats

from bench import procfs
from bench.generator import Failure
from bench.rounds import Benchmark, Plan, Rounds, add_round_options
from bench.servers import (
    Server,
    add_server_options,
    chosen_servers,
    environment,
    free_ports,
    named_version,
)

__all__ = ["BENCHMARK", "main"]

#: The letters between two acknowledgements.
_IN_FLIGHT = 1000
#: Seconds between two readings of the command's memory.
_POLL_INTERVAL = 0.02
_METRICS = {
    "rate": ("letters per second", "{:,.0f}"),
    "memory": ("peak memory of the command, MiB", "{:.1f}"),
    "command": ("CPU of the command, µs per letter", "{:.0f}"),
    "server": ("CPU of the server, µs per letter", "{:.0f}"),
}


async def _fill(url: str, letters: int, size: int) -> None:
    async def ignore(error: Exception) -> None:
        """The server is still starting."""

    async with await nats.connect(url, error_cb=ignore) as client:
        js = client.jetstream(timeout=60)
        await js.add_stream(name="JOBS", retention="workqueue")
        await js.add_stream(name="FAILED")
        await js.add_consumer("JOBS", durable_name="workers")
        origin = {"Stream": "JOBS", "Subject": "JOBS", "Consumer": "workers", "Deliveries": "4"}
        for left in reversed(range(letters)):
            fields = {"Reason": f"KeyError: {left}", "Sequence": str(letters - left), **origin}
            headers = {f"Dead-Letter-{name}": value for name, value in fields.items()}
            publish = client.publish if left % _IN_FLIGHT else js.publish
            await publish("FAILED", os.urandom(size), headers=headers)


async def _counts(url: str) -> list[int]:
    async with await nats.connect(url) as client:
        js = client.jetstream(timeout=60)
        return [(await js.stream_info(name)).state.messages for name in ("JOBS", "FAILED")]


def _replay(url: str) -> int:
    """Run the command, and return its peak memory. ``ru_maxrss`` would include its parent's."""
    words = [str(Path(sys.executable).with_name("pubsub-admin")), "replay", "-s", url, "FAILED"]
    peak = 0
    with subprocess.Popen(words, stdout=subprocess.DEVNULL, env=environment()) as command:
        while command.poll() is None:
            with suppress(OSError):
                status = Path(f"/proc/{command.pid}/status").read_text()
                peak = procfs.parse_status(status)[1] or peak
            time.sleep(_POLL_INTERVAL)
    if command.returncode:
        raise Failure(f"the replay has ended with status {command.returncode}")
    return peak


def _measure(chosen: Server, letters: int, size: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        (port,) = free_ports(1)
        words = [*chosen.argv, "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", directory]
        server = stack.enter_context(subprocess.Popen(words, stderr=subprocess.DEVNULL))
        stack.callback(server.terminate)
        url = f"nats://127.0.0.1:{port}"
        asyncio.run(_fill(url, letters, size))

        def clocks() -> tuple[float, ...]:
            children = os.times().children_user + os.times().children_system
            return time.monotonic(), children, procfs.cpu_time(server.pid)

        before, peak = clocks(), _replay(url)
        wall, own, served = ((b - a) / letters for a, b in zip(before, clocks(), strict=True))
        if (counts := asyncio.run(_counts(url))) != [letters, 0]:
            raise Failure(f"the queue and the dead letters have {counts} messages")
    return {"rate": 1 / wall, "memory": peak / 2**20, "command": own * 1e6, "server": served * 1e6}


def _plan(options: argparse.Namespace) -> Plan:
    if min(options.letters) < 1 or options.size < 0:
        raise ValueError("a replay needs at least one letter, and no negative size")
    servers = {each.key: each for each in chosen_servers(options)}
    rows = {f"{count:,} letters of {options.size:,} B": count for count in options.letters}
    return Plan(
        list(rows),
        {key: each.label for key, each in servers.items()},
        [*map(named_version, servers.values())],
        lambda row, key: _measure(servers[key], rows[row], options.size),
    )


def _tables(found: Rounds) -> dict[str, str]:
    return {"A replay of dead letters": found.comparison(_METRICS)}


BENCHMARK = Benchmark("replay", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    parser = argparse.ArgumentParser(prog="python -m bench.replay", description=__doc__)
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--letters", type=int, nargs="+", default=[10_000, 100_000], help="a row for each")
    add("--size", type=int, default=512, help="of a payload, in bytes (default: %(default)s)")
    return BENCHMARK.run(parser.parse_args(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
