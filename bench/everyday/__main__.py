"""``python -m bench.everyday``: measures what applications do, on one and three servers."""

from __future__ import annotations

import argparse
import dataclasses
import sys
from collections.abc import Mapping, Sequence

from bench.everyday.report import comparison
from bench.everyday.rows import OPERATIONS, RECIPES, SETUPS, build_load, measure
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "main"]

_USUAL, _SYNCED = "Everyday work", "Everyday work, with sync_interval: always on nats-server"
#: the key of the first peer when it syncs each write
_ALWAYS = "always"


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.everyday",
        description="Measure many connections of the Go client with one call under way on each.",
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--setups", metavar="NAME", nargs="+", choices=SETUPS, default=SETUPS, help="%(choices)s")
    add("--rows", metavar="NAME", nargs="+", choices=OPERATIONS + RECIPES, help="%(choices)s")
    add("--seconds", type=float, default=2.0, help="of a run (default: %(default)s)")
    options = parser.parse_args(argv)
    if options.seconds <= 0:
        parser.error("--seconds must be above 0")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    servers = chosen_servers(options)
    if options.publish and len(servers) < 2:
        raise ValueError("--publish needs a peer")
    synced = [
        dataclasses.replace(peer, key=_ALWAYS, label=f"{peer.label}, sync always")
        for peer in servers[1:2]
    ]
    program = build_load()

    def run(row: str, server: Server) -> Mapping[str, float]:
        name, operation = row.split()
        if server in synced and operation not in SETUPS[name].synced:
            return {}
        more = "sync_interval: always" if server in synced else ""
        return measure(program, SETUPS[name], operation, server, options.seconds, more)

    rows = [
        f"{name} {each}" for name in options.setups for each in options.rows or SETUPS[name].usual
    ]
    plan = plan_for(rows, [*servers, *synced], run, options.seconds)
    return dataclasses.replace(plan, versions=plan.versions[: len(servers)])


def _tables(found: Rounds) -> dict[str, str]:
    first, *others = list(found.labels)[1:] or [""]
    titles = {key: _SYNCED if key == _ALWAYS else f"Beside {found.labels[key]}" for key in others}
    return {title: comparison(found, key) for key, title in {first: _USUAL, **titles}.items()}


BENCHMARK = Benchmark("everyday", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
