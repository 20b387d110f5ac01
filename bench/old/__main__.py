"""``python -m bench.old``: compares old servers with young ones that hold the same data."""

from __future__ import annotations

import argparse
import compileall
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import pubsub
from bench import databases, publishing
from bench.cgroups import Cgroups, NoCgroups, find_cgroups
from bench.generator import Failure
from bench.machine import describe, one_line
from bench.old.limited import Outcome, judge, run_limited
from bench.old.report import OURS, PEER, Results, checks, misses, tables, verdict
from bench.old.rows import ROWS, Row, measure
from bench.servers import Server, ServerFailed, add_server_options, chosen_servers, named_version

__all__ = ["main"]

#: Seconds between two lines of progress.
_PROGRESS = 10
#: Automake's status for a skipped test.
_SKIPPED = 77


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.old",
        description="Compare the memory, disk space and CPU time of old and young servers.",
    )
    add_server_options(parser)
    add, names = parser.add_argument, [row.name for row in ROWS]
    add("--rows", metavar="NAME", nargs="+", choices=names, default=names, help="%(choices)s")
    add("--scale", type=int, metavar="N", default=1, help="divide history and live data by N")
    add("--only-peer", action="store_true", help="leave out this server; --peer '' is the opposite")
    add(
        "--results",
        metavar="FILE",
        type=Path,
        default=publishing.path("bench/build/old.json"),
        help="is written after each row (default: bench/build/old.json)",
    )
    saved = parser.add_mutually_exclusive_group().add_argument
    saved("--resume", action="store_true", help="keep the saved rows, and add the missing ones")
    saved("--again", action="store_true", help="keep the saved rows, but replace those of --rows")
    saved("--replay", action="store_true", help="measure nothing: judge the saved rows")
    saved(
        "--limits",
        metavar="MIB",
        type=int,
        nargs="+",
        help="measure nothing: check that the old servers work under these limits of a cgroup",
    )
    options = parser.parse_args(argv)
    if options.limits and (options.only_peer or min(options.limits) < 1):
        parser.error("--limits must be at least 1, and does not go with --only-peer")
    if options.scale < 1:
        parser.error("--scale must be at least 1")
    return options


def _servers(options: argparse.Namespace) -> dict[str, Server]:
    ours, *peers = chosen_servers(options)
    if len(peers) > 1 or (options.only_peer and not peers):
        raise ValueError("the table needs one peer")
    sides = dict(zip((OURS, PEER), (ours, *peers), strict=False))
    return {PEER: sides[PEER]} if options.only_peer else sides


def _results(options: argparse.Namespace, servers: dict[str, Server]) -> Results:
    results = Results(one_line(describe()), options.scale)
    if options.resume or options.again:
        saved = Results.load(options.results)
        if (saved.machine, saved.scale) != (results.machine, results.scale):
            raise ValueError(f"the saved rows have --scale {saved.scale}, on {saved.machine}")
        results = saved
    for side, server in servers.items():
        if results.versions.setdefault(side, named_version(server)) != named_version(server):
            raise ValueError(f"the saved rows are of {results.versions[side]}")
    return results


def _progress(place: str) -> Callable[[str], None]:
    shown = time.monotonic()

    def show(text: str) -> None:
        nonlocal shown
        if time.monotonic() - shown >= _PROGRESS:
            shown = time.monotonic()
            print(f"{place}: {text}", file=sys.stderr)

    return show


def _measure(row: Row, server: Server, scale: int, place: str) -> dict[str, dict[str, float]]:
    show, began = _progress(place), sum(os.times()[:4])
    if row.storage == "postgresql" and (reason := databases.missing()):
        raise Failure(reason)
    figures = {
        age: {name: round(value, 3) for name, value in found.items()}
        for age, found in measure(row, server, scale, show).items()
    }
    print(f"{place}: {figures}, in {sum(os.times()[:4]) - began:.0f} CPU s", file=sys.stderr)
    return figures


def _run(options: argparse.Namespace) -> tuple[Results, bool]:
    """Return the results, and whether no run has failed."""
    servers = _servers(options)
    results, is_complete = _results(options, servers), True
    runs = [
        (row, side)
        for row in ROWS
        for side, server in servers.items()
        if row.name in options.rows and row.runs_on(server)
        if not (options.resume and side in results.runs.get(row.name, {}))
    ]
    # As pip does. With PYTHONDONTWRITEBYTECODE, each start would compile the edited modules.
    compileall.compile_dir(Path(pubsub.__file__).parent, quiet=2)
    # the same as Ctrl-C, so that the servers are stopped, too
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        for number, (row, side) in enumerate(runs, 1):
            place = f"[{number}/{len(runs)}] {row.name} on {servers[side].label}"
            saved = results.runs.setdefault(row.name, {})
            saved.pop(side, None)
            try:
                saved[side] = _measure(row, servers[side], options.scale, place)
            except (Failure, ServerFailed, OSError) as error:
                print(f"FAILED: {place}: {error}", file=sys.stderr)
                is_complete = False
            results.save(options.results)
    except KeyboardInterrupt:
        print("\ninterrupted: --resume measures the remaining rows", file=sys.stderr)
        is_complete = False
    finally:
        signal.signal(signal.SIGTERM, before)
    return results, is_complete


def _run_limited(row: Row, scale: int, cgroups: Cgroups, server: Server, mib: int) -> Outcome:
    if row.storage == "postgresql" and (reason := databases.missing()):
        return Outcome(reason)
    show = _progress(f"{row.name} on {server.label} with {mib} MiB")
    return run_limited(row, server, scale, cgroups, mib, show)


def _check_limits(options: argparse.Namespace) -> int:
    try:
        cgroups = find_cgroups()
    except NoCgroups as reason:
        print(f"bench.old: the limits are skipped: {reason}", file=sys.stderr)
        return _SKIPPED
    servers, status = _servers(options), 0
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        for mib in options.limits:
            for row in (each for each in ROWS if each.name in options.rows):
                run = partial(_run_limited, row, options.scale, cgroups)
                passes, text = judge(row, servers[OURS], servers.get(PEER), mib, run)
                result = "passed" if passes else "FAILED"
                print(f"{mib:5} MiB  {row.name:18} {result}: {text}", flush=True)
                status = status if passes else 3
    finally:
        signal.signal(signal.SIGTERM, before)
    return status


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command; return 1 if a run failed, 2 for wrong usage, 3 for a new or worse miss,
    and 77 if the machine cannot set limits."""
    options = _arguments(argv)
    try:
        if options.limits:
            return _check_limits(options)
        results, is_complete = (
            (Results.load(options.results), True) if options.replay else _run(options)
        )
    except (ServerFailed, ValueError, OSError) as error:
        print(f"bench.old: {error}", file=sys.stderr)
        return 2
    found = list(checks(results, options.rows))
    for title, text in {**tables(results, options.rows), "Misses": misses(found)}.items():
        if text:
            print(f"{title}\n\n{text}\n")
    print(verdict(found))
    return 1 if not is_complete else 3 if any(each.blocks_release for each in found) else 0


if __name__ == "__main__":
    sys.exit(main())
