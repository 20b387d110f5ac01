"""``python -m bench.cloud``: measures writes and cold reads on an emulated cloud volume."""

from __future__ import annotations

import argparse
import dataclasses
import sys
from collections.abc import Mapping, Sequence

from bench.cloud import cold
from bench.cloud.disk import cloud_disk
from bench.everyday import rows as everyday
from bench.report import table
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["COLD", "WRITES", "main"]

_COLD, _WRITES = "Cold reads", "Writes on a cloud disk"
#: the key of the first peer when it syncs each write
_ALWAYS = "always"
_WRITING = ("publish", "publish-streams", "jobs", "kv-update", "objects")
#: Room for three replicas of what a run can write. Only written blocks take memory.
_GIGABYTES = 8
#: the title and format of each metric of the cold rows
_METRICS = {
    "start": ("seconds to start", "{:,.2f}"),
    "ready": ("seconds to start and acknowledge", "{:,.2f}"),
    "rate": ("messages per second", "{:,.0f}"),
    "median": ("another client's PING, median ms", "{:,.2f}"),
    "worst": ("another client's PING, worst ms", "{:,.0f}"),
}


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.cloud",
        description="Measure streams on a disk that takes 1 ms for each read and write.",
    )
    parts = parser.add_subparsers(dest="part", required=True)
    reads = parts.add_parser("cold", help="restarts, and reads that miss the page cache")
    writes = parts.add_parser("writes", help="the everyday rows that write")
    for part, rows, usual, seconds in (
        (reads, tuple(cold.ROWS), tuple(cold.ROWS), 4.0),
        (writes, everyday.OPERATIONS, _WRITING, 2.0),
    ):
        add_server_options(part)
        add_round_options(part)
        add = part.add_argument
        add("--rows", metavar="NAME", nargs="+", choices=rows, default=usual, help="%(choices)s")
        add("--seconds", type=float, default=seconds, help="of a row (default: %(default)s)")
        add("--most-rounds", type=int, choices=range(1, 5), help="a limit for --rounds")
    reads.add_argument("--messages", type=int, default=1_000_000, help="(default: %(default)s)")
    writes.add_argument(
        "--setups", nargs="+", choices=everyday.SETUPS, default=("one", "three-tls")
    )
    options = parser.parse_args(argv)
    if options.seconds <= 0:
        parser.error("--seconds must be above 0")
    if options.part == "cold" and options.messages < cold.SUBJECTS:
        parser.error(f"--messages must be at least {cold.SUBJECTS}")
    return options


def _limited(plan: Plan, options: argparse.Namespace) -> Plan:
    most = dict.fromkeys(plan.rows, options.most_rounds or options.rounds)
    return dataclasses.replace(plan, most_rounds=most)


def _cold_plan(options: argparse.Namespace) -> Plan:
    def run(_: str, server: Server) -> Mapping[str, float]:
        return cold.measure(server, options.rows, options.messages, options.seconds)

    rows = [f"{options.messages:,} messages of 1 KiB"]
    return _limited(plan_for(rows, chosen_servers(options), run, options.seconds), options)


def _writes_plan(options: argparse.Namespace) -> Plan:
    ours, *peers = chosen_servers(options)
    synced = [
        dataclasses.replace(peer, key=_ALWAYS, label=f"{peer.label}, sync always")
        for peer in peers[:1]
    ]
    program = everyday.build_load()

    def run(row: str, server: Server) -> Mapping[str, float]:
        name, operation = row.split()
        more = "sync_interval: always" if server in synced else ""
        with cloud_disk(_GIGABYTES) as disk:
            return everyday.measure(
                program, everyday.SETUPS[name], operation, server, options.seconds, more, disk.path
            )

    rows = [f"{name} {each}" for name in options.setups for each in options.rows]
    plan = plan_for(rows, [ours, *peers, *synced], run, options.seconds)
    return _limited(dataclasses.replace(plan, versions=plan.versions[: 1 + len(peers)]), options)


def _cold_tables(found: Rounds) -> dict[str, str]:
    (run,) = found.runs
    lines = [
        [f"{row}: {title}", *found.cells(run, f"{row} {metric}", form.format)]
        for row in cold.ROWS
        for metric, (title, form) in _METRICS.items()
        if any(found.values(run, key, f"{row} {metric}") for key in found.labels)
    ]
    return {_COLD: table(found.header(run), lines)}


def _writes_tables(found: Rounds) -> dict[str, str]:
    lines = []
    for row in found.rows():
        name, operation = row.split()
        title = f"{everyday.SETUPS[name].title}: {operation}"
        lines.append([title, *found.cells(row, "rate", "{:,.0f}".format)])
    return {_WRITES: table(found.header("per second"), lines)}


COLD = Benchmark("cloud", _cold_plan, _cold_tables, saved_as="cold")
WRITES = Benchmark("cloud", _writes_plan, _writes_tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    options = _arguments(argv)
    return (COLD if options.part == "cold" else WRITES).run(options, argv)


if __name__ == "__main__":
    sys.exit(main())
