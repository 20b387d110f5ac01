"""``python -m bench.links``: measures a leaf node whose connection to the hub is slow, with and
without compression."""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from bench.links.traffic import measure
from bench.report import table
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "main"]

_MODES = ("off", "s2_auto", "s2_fast", "s2_best")
_TITLE = "From a leaf node to its hub"


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.links",
        description="Measure a leaf node whose connection to the hub is slow.",
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--modes", default=",".join(_MODES), help="(default: %(default)s)")
    add("--megabits", type=float, default=20.0, help="bandwidth per second (default: %(default)s)")
    add("--delay", type=float, default=20.0, metavar="MS", help="one way (default: %(default)s)")
    add("--seconds", type=float, default=2.0, help="length of a run (default: %(default)s)")
    return parser.parse_args(argv)


def _plan(options: argparse.Namespace) -> Plan:
    def run(mode: str, server: Server) -> dict[str, float]:
        with tempfile.TemporaryDirectory(prefix="pubsub-links-") as directory:
            return measure(
                server,
                mode,
                Path(directory),
                rate=options.megabits * 1e6 / 8,
                delay=options.delay / 1e3,
                seconds=options.seconds,
            )._asdict()

    return plan_for(options.modes.split(","), chosen_servers(options), run, options.seconds)


def _tables(found: Rounds) -> dict[str, str]:
    header = ["compression", "server", "messages/s", "bytes per message", "CPU µs per message"]
    lines = found.medians({"rate": "{:,.0f}", "size": "{:.0f}", "cpu": "{:.1f}"})
    return {_TITLE: table(header, lines)}


BENCHMARK = Benchmark("links", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
