"""``python -m bench.replicas``: measures streams with three replicas, each in its own process."""

from __future__ import annotations

import argparse
import dataclasses
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from bench.replicas.cluster import running_cluster
from bench.replicas.rows import ROWS, Work
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "main"]

_TITLE = "Three replicas"
#: the end of the key of a peer that syncs each write
_SYNCED = "-always"
#: the title and format of each metric
_METRICS = {
    "rate": ("messages per second", "{:,.0f}"),
    "cpu": ("µs of CPU time for each, all servers", "{:,.1f}"),
    "seconds": ("seconds", "{:,.2f}"),
    "errors": ("failed publishes", "{:,.0f}"),
    "worst": ("slowest acknowledgement, ms", "{:,.0f}"),
    "load": ("% of a core, all servers", "{:,.1f}"),
    "memory": ("MiB, all servers", "{:,.0f}"),
}


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.replicas",
        description="Measure streams with three replicas: rates, failover, catch-up, idle cost.",
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    names, usual = [row.name for row in ROWS], [row.name for row in ROWS if row.usual]
    add("--rows", metavar="NAME", nargs="+", choices=names, default=usual, help="%(choices)s")
    add("--seconds", type=float, default=2.0, help="of a run that stores (default: %(default)s)")
    add("--scale", type=int, metavar="N", default=1, help="do only one N-th of the other rows")
    options = parser.parse_args(argv)
    if options.scale < 1 or options.seconds <= 0:
        parser.error("--scale must be at least 1, and --seconds above 0")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    work = Work(options.seconds, options.scale)
    chosen = (row for row in ROWS if row.name in options.rows)
    rows = {row.title.format(f"{work.part_of(row.count):,}"): row for row in chosen}
    servers = chosen_servers(options)
    synced = [
        dataclasses.replace(peer, key=peer.key + _SYNCED, label=f"{peer.label}, sync always")
        for peer in servers
        if not peer.ours
    ]

    def run(title: str, server: Server) -> Mapping[str, float]:
        row = rows[title]
        if server in synced and not row.synced:
            return {}
        more = "sync_interval: always" if server in synced else ""
        with (
            tempfile.TemporaryDirectory(prefix="pubsub-replicas-") as directory,
            running_cluster(server, Path(directory), more) as cluster,
        ):
            return row.measure(cluster, work, work.part_of(row.count))

    plan = plan_for(list(rows), [*servers, *synced], run, options.seconds)
    return dataclasses.replace(plan, versions=plan.versions[: len(servers)])


def _tables(found: Rounds) -> dict[str, str]:
    return {_TITLE: found.comparison(_METRICS)}


BENCHMARK = Benchmark("replicas", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
