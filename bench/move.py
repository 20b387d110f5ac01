"""``python -m bench.move``: the downtime of a move from nats-server, after 1 % has changed."""

from __future__ import annotations

import argparse
import asyncio
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import nats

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

_PROGRAMS = Path(sys.executable).parent
#: The messages between two acknowledgements.
_IN_FLIGHT = 1000
_METRICS = {
    "first": ("first run, seconds", "{:.1f}"),
    "last": ("last run, seconds", "{:.1f}"),
}


async def _change(urls: Sequence[str], count: int, size: int, most: int) -> None:
    """Publish random data, of which the stream keeps ``most`` messages, and consume some."""

    async def ignore(error: Exception) -> None:
        """The server is still starting."""

    await (await nats.connect(urls[1], error_cb=ignore)).close()
    async with await nats.connect(urls[0], error_cb=ignore) as client:
        js = client.jetstream(timeout=60)
        await js.add_stream(name="S", max_msgs=most)
        for left in reversed(range(count)):
            await (client.publish if left % _IN_FLIGHT else js.publish)("S", os.urandom(size))
        for message in await (await js.pull_subscribe("S", "worker")).fetch(min(count, 100), 60):
            await message.ack_sync(60)


def _measure(source: Server, target: Server, messages: int, size: int) -> dict[str, float]:
    urls, seconds = [], {}
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        for each, port in zip((source, target), free_ports(2), strict=True):
            flags = "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", f"{directory}/{port}"
            server = stack.enter_context(
                subprocess.Popen([*each.argv, *flags], stderr=subprocess.DEVNULL)
            )
            stack.callback(server.terminate)
            urls.append(f"nats://127.0.0.1:{port}")
        move = [str(_PROGRAMS / "pubsub-admin"), "move", "--from", urls[0], "--to", urls[1]]
        for name, count in (("first", messages), ("last", messages // 100 or 1)):
            asyncio.run(_change(urls, count, size, messages))
            began = time.monotonic()
            done = subprocess.run(
                [*move, "--yes"], capture_output=True, text=True, check=False, env=environment()
            )
            if done.returncode:
                raise Failure(done.stdout + done.stderr)
            seconds[name] = time.monotonic() - began
    return seconds


def _plan(options: argparse.Namespace) -> Plan:
    ours, *peers = chosen_servers(options)
    if len(peers) != 1 or options.messages < 1 or min(options.size) < 0:
        raise ValueError("a move needs one peer, at least one message, and no negative size")
    sizes = {f"{options.messages:,} messages of {size:,} B": size for size in options.size}
    return Plan(
        list(sizes),
        {ours.key: ours.label},
        [named_version(ours), named_version(peers[0])],
        lambda row, _: _measure(peers[0], ours, options.messages, sizes[row]),
    )


def _tables(found: Rounds) -> dict[str, str]:
    return {"A move from nats-server": found.comparison(_METRICS)}


BENCHMARK = Benchmark("move", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    parser = argparse.ArgumentParser(prog="python -m bench.move", description=__doc__)
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--messages", type=int, default=250_000, help="(default: %(default)s)")
    add("--size", type=int, nargs="+", default=[4000, 128], help="in bytes; a row for each")
    return BENCHMARK.run(parser.parse_args(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
