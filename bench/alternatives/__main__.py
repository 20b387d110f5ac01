"""``python -m bench.alternatives``: compares streams with those of Redis, Kafka and RabbitMQ."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from bench import publishing
from bench.alternatives.measure import build, measure
from bench.alternatives.report import PUBLISHERS, ROW, SIZE, tables
from bench.alternatives.systems import System, all_systems
from bench.rounds import Benchmark, Plan, add_round_options

__all__ = ["BENCHMARK", "main"]


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.alternatives",
        description="Compare streams with those of Redis, Kafka and RabbitMQ on this machine.",
    )
    add_round_options(parser)
    add = parser.add_argument
    add("--server", metavar="CMD", default="", help="the command that starts this server")
    add("--kafka", metavar="DIR", default="", help="the directory with Kafka's libraries")
    add("--only", metavar="KEY", action="append", help="measure only this system; can be repeated")
    add("--seconds", type=float, default=2.0, help="how long to store messages (%(default)s)")
    add("--publishers", type=int, default=PUBLISHERS, help="messages in flight (%(default)s)")
    add("--size", type=int, default=SIZE, help="bytes of a message (%(default)s)")
    add("--list", action="store_true", help="list the systems and exit")
    add("--load", metavar="FILE", type=Path, help="the clients, if they are built already")
    options = parser.parse_args(argv)
    if options.publish and (options.publishers, options.size) != (PUBLISHERS, SIZE):
        parser.error("--publish needs the default --publishers and --size, which the manual names")
    return options


def _systems(options: argparse.Namespace) -> list[System]:
    known = all_systems(options.server, options.kafka)
    return [each for each in known if not options.only or each.key in options.only]


def _plan(options: argparse.Namespace) -> Plan:
    systems = {}
    for each in _systems(options):
        if each.missing:
            print(f"without {each.label}: {each.missing}", file=sys.stderr)
        else:
            systems[each.key] = each
    if not systems:
        raise ValueError("there is no such system: see --list")
    program = options.load or build(publishing.path("bench/build/clients"))
    given = options.publishers, options.size, options.seconds
    return Plan(
        [ROW],
        {key: each.label for key, each in systems.items()},
        list(dict.fromkeys(each.version() for each in systems.values())),
        lambda row, key: measure(systems[key], program, *given),
        options.seconds,
    )


BENCHMARK = Benchmark("alternatives", _plan, lambda found: tables(found, all_systems("", "")))


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    options = _arguments(argv)
    if options.list:
        print(
            *(f"{each.key}: {each.missing or each.label}" for each in _systems(options)), sep="\n"
        )
        return 0
    return BENCHMARK.run(options, argv)


if __name__ == "__main__":
    sys.exit(main())
