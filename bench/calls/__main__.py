"""``python -m bench.calls``: prints the Python calls of all servers for each operation of a row."""

from __future__ import annotations

import argparse
import dataclasses
import json
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from math import inf
from pathlib import Path

from bench import go_programs
from bench.calls import server as profiled
from bench.everyday.rows import OPERATIONS, RECIPES, SETUPS, Setup, build_load, clients_of, running
from bench.servers import STOP_TIMEOUT, Server, ServerFailed

__all__ = ["count_calls", "main"]


def count_calls(
    program: Path, setup: Setup, row: str, source: Path, seconds: float
) -> dict[str, float]:
    """Return the calls for one operation by function, the most frequent first.

    :param source: the directory that contains the package ``pubsub``.
    :raises ServerFailed: a server or a call has failed.
    """
    with tempfile.TemporaryDirectory(prefix="pubsub-calls-") as name:
        argv, env = (sys.executable, profiled.__file__, name), (("PYTHONPATH", str(source)),)
        server = Server("profiled", "pubsub", argv, "", "native", ours=True, env=env)
        flags = f"-t={seconds}", f"-c={clients_of(setup, row)}", f"-signal={profiled.SIGNAL:d}"
        with running(program, setup, server) as (members, access):
            found = json.loads(go_programs.output(program, *access, *flags, row))
            files = [Path(name, f"{each.pid}.json") for each in members]
            deadline = time.monotonic() + STOP_TIMEOUT
            while not all(each.exists() for each in files):
                if time.monotonic() > deadline:
                    raise ServerFailed("a server has not written its counts")
                time.sleep(0.02)
        if found["error"]:
            raise ServerFailed(f"{found['failed']} calls failed: {found['error'][0]}")
        calls: Counter[str] = Counter()
        for each in files:
            calls.update(json.loads(each.read_text(encoding="utf-8")))
    return {function: count / found["operations"] for function, count in calls.most_common()}


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed."""
    parser = argparse.ArgumentParser(prog="python -m bench.calls", description=__doc__)
    add, unpaced = parser.add_argument, [name for name, each in SETUPS.items() if not each.rate]
    add("--setup", metavar="NAME", choices=unpaced, default="three-tls", help="%(choices)s")
    add("--rows", metavar="NAME", nargs="+", choices=OPERATIONS + RECIPES, help="%(choices)s")
    add("--clients", type=int, default=0, help="(default: those of the setup)")
    add("--seconds", type=float, default=2.0, help="of a run (default: %(default)s)")
    add("--top", type=int, default=0, metavar="N", help="also list the N most called functions")
    add("--source", type=Path, default=Path(__file__).parents[2], help="another built checkout")
    options = parser.parse_args(argv)
    if not 0 < options.seconds < inf or options.clients < 0 or options.top < 0:
        parser.error("--seconds must be above 0, and --clients and --top must not be negative")
    if not (options.source / "pubsub" / "__main__.py").is_file():
        parser.error(f"{options.source} does not contain the package pubsub")
    setup, program = SETUPS[options.setup], build_load()
    setup = dataclasses.replace(setup, clients=options.clients or setup.clients)
    for row in options.rows or setup.usual:
        try:
            calls = count_calls(program, setup, row, options.source.resolve(), options.seconds)
        except ServerFailed as error:
            print(f"{row}: {error}", file=sys.stderr)
            return 1
        print(f"{sum(calls.values()):9.1f}  {row}", flush=True)
        for function, count in [*calls.items()][: options.top]:
            print(f"{count:13.1f}  {function}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
