"""``python -m bench.streams``: measures memory, disk space and start time of servers with many
messages or streams."""

from __future__ import annotations

import argparse
import dataclasses
import fnmatch
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from bench.report import table
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers
from bench.streams.costs import ROWS, Row, measure

__all__ = ["BENCHMARK", "main"]

_TITLE = "For each message or stream"
#: the title and format of each field of :class:`bench.streams.costs.Costs`
_COLUMNS = {
    "disk": ("bytes on disk", "{:,.1f}"),
    "memory": ("bytes of memory", "{:,.1f}"),
    "restarted": ("after a restart", "{:,.1f}"),
    "ready": ("ready after", "{:.2f} s"),
}


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.streams",
        description="Measure what stored messages and idle streams cost a server.",
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--store", metavar="NAME", default="file", help="of this server (default: %(default)s)")
    add("--rows", metavar="PATTERN", default="*", help="measure only these rows")
    add("--scale", type=int, metavar="N", default=1, help="do only one N-th of each row")
    add("--list", action="store_true", help="list the rows and exit")
    options = parser.parse_args(argv)
    if options.scale < 1:
        parser.error("--scale must be at least 1")
    return options


def _rows(options: argparse.Namespace) -> dict[str, Row]:
    """Return the selected rows by their titles."""
    return {
        f"{max(row.count // options.scale, 1):,} {row.name}": row
        for row in ROWS
        if fnmatch.fnmatch(row.name, f"*{options.rows}*")
    }


def _plan(options: argparse.Namespace) -> Plan:
    rows = _rows(options)
    if not rows:
        raise ValueError(f"there is no row {options.rows}")

    def run(title: str, server: Server) -> dict[str, float]:
        more = f"backend: {options.store}" if server.ours else ""
        with tempfile.TemporaryDirectory(prefix="pubsub-streams-") as directory:
            costs = measure(server, rows[title], Path(directory), options.scale, more)
        return dataclasses.asdict(costs)

    return plan_for(list(rows), chosen_servers(options), run)


def _tables(found: Rounds) -> dict[str, str]:
    header = ["", "server", *(title for title, _ in _COLUMNS.values())]
    forms = {metric: form for metric, (_, form) in _COLUMNS.items()}
    return {_TITLE: table(header, found.medians(forms))}


BENCHMARK = Benchmark("streams", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    options = _arguments(argv)
    if options.list:
        print("\n".join(_rows(options)))
        return 0
    return BENCHMARK.run(options, argv)


if __name__ == "__main__":
    sys.exit(main())
