"""``python -m bench.surge``: measures what servers still do under overload, and their recovery."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import sys
from collections.abc import Iterator, Sequence

from bench import go_programs, procfs
from bench.everyday.rows import SETUPS, build_load, running
from bench.report import table
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "ROWS", "main"]

#: The rows of ``everyday/load/surge.go``.
ROWS = ("publish", "jobs", "kv-lock", "kv-history", "info", "declare")
_SETUPS = ("one", "three")
_ACCOUNTS = """accounts {
    crowd { jetstream: enabled, users: [{ user: crowd, password: crowd }] }
    bystander { jetstream: enabled, users: [{ user: bystander, password: bystander }] }
}"""
_COLUMNS = {
    "capacity": ("capacity per second", "{:,.0f}"),
    "offered": ("offered per second", "{:,.0f}"),
    "served": ("served per second", "{:,.0f}"),
    "goodput": ("goodput", "{:.2f}"),
    "recovery": ("recovery, s", "{:.0f}"),
    "harmed": ("bystander: failed calls", "{:.0f}"),
    "p99": ("bystander: 99 % ms", "{:,.0f}"),
    "peak": ("peak MiB", "{:,.0f}"),
    "disconnects": ("disconnects", "{:.0f}"),
}


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.surge", description="Offer servers more calls than they can serve."
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--setups", metavar="NAME", nargs="+", choices=_SETUPS, default=_SETUPS, help="%(choices)s")
    add("--rows", metavar="NAME", nargs="+", choices=ROWS, default=ROWS, help="%(choices)s")
    add("--seconds", type=float, default=15.0, help="of the surge; scales all phases (default: 15)")
    add("--factor", type=float, default=3.0, help="times the capacity (default: 3)")
    add("--clients", type=int, default=64, help="connections (default: %(default)s)")
    options = parser.parse_args(argv)
    if min(options.seconds, options.factor, options.clients) <= 0:
        parser.error("--seconds, --factor and --clients must be above 0")
    return options


@contextlib.contextmanager
def _on_cores(cores: Sequence[int]) -> Iterator[None]:
    """Confine the processes that start meanwhile. Otherwise the load takes the servers' time."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


def _plan(options: argparse.Namespace) -> Plan:
    servers = chosen_servers(options)
    if options.publish and len(servers) < 2:
        raise ValueError("--publish needs a peer")
    program, cores = build_load(), sorted(os.sched_getaffinity(0))
    flags = f"-surge={options.factor}", f"-t={options.seconds}", f"-c={options.clients}"

    def run(row: str, server: Server) -> dict[str, float]:
        setup, operation = row.split()
        with (
            _on_cores(cores[:1]),
            running(program, SETUPS[setup], server, users=_ACCOUNTS) as (members, access),
            _on_cores(cores[1:] or cores),
        ):
            # the recovery may take three times as long as the surge
            printed = go_programs.output(
                program, *access, *flags, operation, seconds=5 * options.seconds
            )
            peak = max(procfs.sample(each.pid).hwm for each in members)
        return {**json.loads(printed), "peak": peak / 2**20}

    rows = [f"{setup} {row}" for setup in options.setups for row in options.rows]
    return plan_for(rows, servers, run, options.seconds)


def _tables(found: Rounds) -> dict[str, str]:
    lines = []
    for row in found.rows():
        setup, operation = row.split()
        cells = (
            " / ".join(found.figure(row, key, metric, form.format) for key in found.labels)
            for metric, (_, form) in _COLUMNS.items()
        )
        lines.append([f"{SETUPS[setup].title}: {operation}", *cells])
    header = [" / ".join(found.labels.values()), *(title for title, _ in _COLUMNS.values())]
    return {"Surge": table(header, lines)}


BENCHMARK = Benchmark("surge", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
