"""``python -m bench.bystanders``: measures how long a client waits for PONG while another one is
hostile."""

from __future__ import annotations

import argparse
import dataclasses
import fnmatch
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from bench.bystanders.action import Action
from bench.bystanders.actions import ACTIONS, NOTHING
from bench.bystanders.bystander import measure
from bench.report import ratio_cell, table
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers
from bench.stats import Spread

__all__ = ["BENCHMARK", "main"]

#: The fields of :class:`bench.bystanders.bystander.Waits`, each in a table of its own.
TITLES = {"longest": "The longest wait", "p999": "99.9 % of the waits", "p50": "The median wait"}
#: Milliseconds for the longest wait. A miss is reported, but is no failure.
AIM = 20.0


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.bystanders",
        description="Measure how long a client waits for PONG while another one is hostile.",
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--actions", metavar="PATTERN", nargs="+", default=["*"], help="measure only these actions")
    add("--scale", type=int, metavar="N", default=1, help="do only one N-th of each action")
    add("--list", action="store_true", help="list the actions and exit")
    options = parser.parse_args(argv)
    if options.scale < 1:
        parser.error("--scale must be at least 1")
    return options


def _actions(options: argparse.Namespace) -> dict[str, Action]:
    return {
        action.name: action
        for action in (NOTHING, *ACTIONS)
        if any(fnmatch.fnmatch(action.name, f"*{pattern}*") for pattern in options.actions)
    }


def _plan(options: argparse.Namespace) -> Plan:
    actions = _actions(options)
    for pattern in options.actions:
        if not fnmatch.filter(actions, f"*{pattern}*"):
            raise ValueError(f"there is no action {pattern}")

    def run(name: str, server: Server) -> dict[str, float]:
        with tempfile.TemporaryDirectory(prefix="pubsub-bystanders-") as directory:
            waits = measure(server, actions[name], Path(directory), options.scale)
        return dataclasses.asdict(waits)

    return plan_for(list(actions), chosen_servers(options), run)


def _cell(found: Spread | None) -> str:
    if found is None:
        return "–"
    median, low, high = (
        f"{value:.{2 if value < 10 else 1 if value < 100 else 0}f}"
        for value in (found.median, found.minimum, found.maximum)
    )
    return f"{median} ms ({low}–{high})"


def _table(found: Rounds, metric: str) -> str:
    """Return medians with their range, and ratios to peers."""
    ours, *peers = found.labels
    lines = []
    for action in found.rows():
        line = [action, *[_cell(found.spread(action, key, metric)) for key in found.labels]]
        line += [ratio_cell(found.ratio(action, peer, metric)) for peer in peers]
        lines.append(line)
    header = ["meanwhile", *found.labels.values()]
    return table([*header, *[f"{ours} / {found.labels[peer]}" for peer in peers]], lines)


def _tables(found: Rounds) -> dict[str, str]:
    return {title: _table(found, metric) for metric, title in TITLES.items()}


def _report_misses(found: Rounds, options: argparse.Namespace) -> None:
    ours = next(iter(found.labels))
    waits = {row: wait for row in found.rows() if (wait := found.spread(row, ours, "longest"))}
    misses = [[row, _cell(wait)] for row, wait in waits.items() if wait.median > AIM]
    print(f"\n{len(misses)} of {len(waits)} measured actions miss the aim of {AIM:g} ms")
    if misses:
        print(f"\n{table(['meanwhile', found.labels[ours]], misses)}")


BENCHMARK = Benchmark("bystanders", _plan, _tables, _report_misses)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    options = _arguments(argv)
    if options.list:
        print("\n".join(_actions(options)))
        return 0
    return BENCHMARK.run(options, argv)


if __name__ == "__main__":
    sys.exit(main())
