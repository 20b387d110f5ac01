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

from bench.servers import free_ports

__all__ = ["main"]

_PROGRAMS = Path(sys.executable).parent
#: The messages between two acknowledgements.
_IN_FLIGHT = 1000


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


def main(arguments: Sequence[str] | None = None) -> None:
    """Print the seconds of both runs."""
    parser = argparse.ArgumentParser(prog="python -m bench.move", description=__doc__)
    parser.add_argument("--peer", default="nats-server", help="the path of nats-server")
    parser.add_argument("--messages", type=int, default=500_000)
    parser.add_argument("--size", type=int, default=4000, help="the bytes of each")
    options, urls = parser.parse_args(arguments), []
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        for program, port in zip(
            (options.peer, _PROGRAMS / "pubsub-server"), free_ports(2), strict=True
        ):
            flags = "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", f"{directory}/{port}"
            server = stack.enter_context(
                subprocess.Popen([program, *flags], stderr=subprocess.DEVNULL)
            )
            stack.callback(server.terminate)
            urls.append(f"nats://127.0.0.1:{port}")
        move = [
            str(_PROGRAMS / "pubsub-admin"),
            "move",
            "--from",
            urls[0],
            "--to",
            urls[1],
            "--yes",
        ]
        for title, count in (("First", options.messages), ("Last", options.messages // 100 or 1)):
            asyncio.run(_change(urls, count, options.size, options.messages))
            began = time.monotonic()
            subprocess.run(move, check=True)
            sys.stdout.write(f"{title} run: {time.monotonic() - began:.1f} s\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
