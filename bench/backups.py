"""``python -m bench.backups``: ``pubsub-admin backup`` and ``restore``, against ``nats backup``."""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import nats
from nats.aio.client import Client

from bench.generator import Failure
from bench.rounds import Benchmark, Plan, Rounds, add_round_options
from bench.servers import (
    Server,
    environment,
    free_ports,
    named_version,
    our_servers,
)

__all__ = ["BENCHMARK", "main"]

_ADMIN = str(Path(sys.executable).parent / "pubsub-admin")
#: The bytes between two acknowledgements.
_IN_FLIGHT = 4 * 2**20
_METRICS = {
    "backup": ("full backup, MB/s", "{:.0f}"),
    "restore": ("restore, MB/s", "{:.0f}"),
    "merged": ("restore with the increment, MB/s", "{:.0f}"),
    "increment": ("written after 1 % has changed, % of a full copy", "{:.2f}"),
    "memory": ("peak memory, MiB", "{:.0f}"),
}


class _Row(NamedTuple):
    keys: int
    size: int


class _Bucket:
    """A server with one bucket of random values."""

    def __init__(self, server: Server, row: _Row, stack: ExitStack) -> None:
        self.row, directory = row, stack.enter_context(tempfile.TemporaryDirectory())
        (port,) = free_ports(1)
        flags = "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", directory
        process = subprocess.Popen([*server.argv, *flags], stderr=subprocess.DEVNULL)
        stack.callback(stack.enter_context(process).terminate)
        self.url = f"nats://127.0.0.1:{port}"
        asyncio.run(self.put(range(row.keys)))

    async def _connect(self) -> Client:
        async def ignore(error: Exception) -> None:
            """The server is still starting."""

        return await nats.connect(self.url, error_cb=ignore)

    async def put(self, keys: Iterable[int]) -> None:
        async with await self._connect() as client:
            js, size = client.jetstream(timeout=300), self.row.size
            await js.add_stream(name="KV_b", subjects=["$KV.b.>"], max_msgs_per_subject=1)
            for number, key in enumerate(keys):
                publish = client.publish if number % (_IN_FLIGHT // (size + 200)) else js.publish
                await publish(f"$KV.b.key{key}", os.urandom(size))
            await js.publish("$KV.b.key0", os.urandom(size))

    async def stored(self, *, delete: bool = False) -> int:
        """Check that it has all keys; return its bytes."""
        async with await self._connect() as client:
            js = client.jetstream(timeout=300)
            state = (await js.stream_info("KV_b")).state
            if state.messages != self.row.keys:
                raise Failure(f"the bucket has {state.messages} keys")
            if delete:
                await js.delete_stream("KV_b")
        return int(state.bytes)


def _run(*command: str) -> tuple[float, float]:
    """Return the seconds of a command, and its peak memory in MiB."""
    with tempfile.TemporaryFile("w+") as output:
        began = time.monotonic()
        process = subprocess.Popen(command, stdout=output, stderr=output, env=environment())
        _, status, usage = os.wait4(process.pid, 0)
        seconds, process.returncode = time.monotonic() - began, status
        if status:
            output.seek(0)
            raise Failure(output.read())
    return seconds, usage.ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)


def _written(place: str) -> int:
    return sum(each.stat().st_size for each in Path(place).rglob("*") if each.is_file())


def _measure(bucket: _Bucket, tool: str) -> dict[str, float]:
    backup: Sequence[str]
    restore: Sequence[str]
    with tempfile.TemporaryDirectory() as place:
        if tool == "nats":
            cli = "nats", "--no-context", "--timeout=5m", "-s", bucket.url, "backup"
            backup, restore = (*cli, "stream", "KV_b", place), (*cli, "restore", "stream", place)
        else:
            backup = _ADMIN, "backup", "-s", bucket.url, "--to", place
            restore = _ADMIN, "restore", "-s", bucket.url, "--from", place
        runs = {"backup": _run(*backup)}
        size, full, found, peak = asyncio.run(bucket.stored()), _written(place), {}, 0.0
        if tool != "nats":
            keys, at = range(bucket.row.keys), datetime.now(UTC).isoformat()
            asyncio.run(bucket.put(random.Random(0).sample(keys, len(keys) // 100)))
            _, peak = _run(*backup)
            found["increment"] = 100 * (_written(place) - full) / full
            asyncio.run(bucket.stored(delete=True))
            runs["merged"], restore = _run(*restore), (*restore, "--at", at)
        asyncio.run(bucket.stored(delete=True))
        runs["restore"] = _run(*restore)
        asyncio.run(bucket.stored())
    found["memory"] = max(peak, *(memory for _, memory in runs.values()))
    return found | {name: size / 1e6 / seconds for name, (seconds, _) in runs.items()}


def _plan(options: argparse.Namespace) -> Plan:
    server, stack, buckets = (
        our_servers(options.server, ["native"])[0],
        ExitStack(),
        dict[str, _Bucket](),
    )
    rows = {f"{row.keys:,} keys of {row.size:,} B": row for row in options.bucket}

    def measure(row: str, tool: str) -> dict[str, float]:
        if row not in buckets:
            stack.close()
            buckets[row] = _Bucket(server, rows[row], stack)
        return _measure(buckets[row], tool)

    tools = {"admin": "pubsub-admin"} | ({} if options.alone else {"nats": "nats backup"})
    return Plan(list(rows), tools, [named_version(server)], measure, close=stack.close)


def _tables(found: Rounds) -> dict[str, str]:
    return {"Backups of a bucket": found.comparison(_METRICS)}


BENCHMARK = Benchmark("backups", _plan, _tables)


def _row(text: str) -> _Row:
    keys, _, size = text.partition("x")
    row = _Row(int(keys), int(size))
    if row.keys < 1 or not 0 <= row.size <= 10**6:
        raise argparse.ArgumentTypeError("needs a key, and values of at most 1 MB")
    return row


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    parser = argparse.ArgumentParser(prog="python -m bench.backups", description=__doc__)
    add_round_options(parser)
    add, rows = parser.add_argument, [_Row(250_000, 4000), _Row(2_000_000, 128)]
    add("--bucket", metavar="KEYSxBYTES", type=_row, nargs="+", default=rows, help="a row for each")
    text = "the command that starts this server (default: %(default)s)"
    add("--server", metavar="CMD", default=f"{sys.executable} -m pubsub", help=text)
    add("--alone", action="store_true", help="leave out the nats tool")
    return BENCHMARK.run(parser.parse_args(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
