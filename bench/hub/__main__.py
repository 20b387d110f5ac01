"""``python -m bench.hub``: measures the CPU time that a hub needs to restart under its sites."""

from __future__ import annotations

import argparse
import contextlib
import json
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from bench import publishing
from bench.generator import Failure
from bench.procfs import cpu_time
from bench.replicas.cluster import acknowledged
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import (
    RunningServer,
    Server,
    add_server_options,
    chosen_servers,
    free_ports,
    raise_file_limit,
    running,
)

__all__ = ["BENCHMARK", "main"]

_TITLE = "A hub restarts"
_METRICS = {
    "cpu": ("seconds of CPU time", "{:.2f}"),
    "sites": ("without the start of an empty hub", "{:.2f}"),
}
_HUB = """server_name: hub, jetstream {{ domain: hub, store_dir: "{}/hub" }}
leafnodes {{ listen: "127.0.0.1:{}", isolate: {}, authorization {{ timeout: 60 }} }}"""


def _wait_for(hub: RunningServer, messages: int) -> None:
    """The info of the stream would list all sources, which costs the hub time."""
    request = json.dumps({"seq": messages}).encode()
    acknowledged(hub, "$JS.API.STREAM.MSG.GET.ALL", request, every=0.25)


def _measure(server: Server, count: int, is_isolated: bool) -> dict[str, float]:
    raise_file_limit()
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pubsub-bench-")))
        (port,) = free_ports(1)
        config = _HUB.format(directory, port, json.dumps(is_isolated))
        sources = [{"name": "OUT", "external": {"api": f"$JS.site{n}.API"}} for n in range(count)]

        def store() -> None:
            assert sites.stdin is not None
            assert sites.stdout is not None
            sites.stdin.write(b"\n")
            if not sites.stdout.readline():
                raise Failure("the sites have ended")

        with running(server, directory, more=config) as hub:
            acknowledged(hub, "$JS.API.INFO", every=0.25)
            empty = cpu_time(hub.pid)
            sites = subprocess.Popen(
                [sys.executable, "-m", "bench.hub.sites", str(port), str(count), str(directory)],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                cwd=publishing.ROOT,
            )
            stack.enter_context(sites)
            stack.callback(sites.kill)
            store()
            stream = json.dumps({"name": "ALL", "sources": sources}).encode()
            acknowledged(hub, "$JS.API.STREAM.CREATE.ALL", stream, every=5)
            _wait_for(hub, count)
        store()
        with running(server, directory, more=config) as hub:
            _wait_for(hub, 2 * count)
            used = cpu_time(hub.pid)
    return {"cpu": used, "sites": used - empty}


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.hub", description="Restart a hub that sources from all its sites."
    )
    add_server_options(parser)
    add_round_options(parser)
    for flag, default in (("--sites", [100]), ("--isolated", [100, 1000])):
        text = "a row for each number of leaf nodes (default: %(default)s)"
        parser.add_argument(flag, type=int, metavar="N", nargs="*", default=default, help=text)
    options = parser.parse_args(argv)
    if min((*options.sites, *options.isolated), default=0) < 1:
        parser.error("each row needs at least one site")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    rows = {f"{count:,} sites": (count, False) for count in options.sites}
    rows |= {f"{count:,} isolated sites": (count, True) for count in options.isolated}
    return plan_for([*rows], chosen_servers(options), lambda row, it: _measure(it, *rows[row]))


def _tables(found: Rounds) -> dict[str, str]:
    return {_TITLE: found.comparison(_METRICS)}


BENCHMARK = Benchmark("hub", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
