"""``python -m bench``: measures servers, compares them, and saves the results. See ``--help``."""

from __future__ import annotations

import argparse
import dataclasses
import datetime as dt
import json
import signal
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from bench import compare, generator, published, report, selftest, summary
from bench.machine import describe, one_line
from bench.progress import Progress
from bench.results import Results, load, save
from bench.rows import ROWS, Row, select
from bench.runner import Runner, Settings, server_info
from bench.servers import (
    ServerFailed,
    add_server_options,
    chosen_servers,
    mixed_servers,
    running,
)

__all__ = ["arguments", "exit_status", "main"]

HERE = Path(__file__).parent

#: Exit statuses, the most severe first.
FAILED, USAGE, REGRESSED, MISSED, FINE = 1, 2, 4, 3, 0

_EPILOG = """\
exit status: 0 success; 1 a run failed or lost messages; 2 wrong usage, or a server did not
start; 3 a target was missed (not with --quick); 4 --compare found a regression."""


def arguments(argv: Sequence[str] | None = None) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        description="Compare the performance of this server with others on this machine.",
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add_server_options(parser)
    add = parser.add_argument
    add(
        "--backends",
        default="native,python",
        help='router backends to measure; "" starts CMD without --router (default: %(default)s)',
    )
    add("--no-mixed", action="store_true", help="no systems of both servers")
    add(
        "--rows",
        metavar="PATTERN",
        action="append",
        default=[],
        help="measure only these rows or groups",
    )
    add("--rounds", type=int, metavar="N", help="runs of each row with each server (default: 5)")
    add("--seconds", type=float, metavar="S", help="length of a run (default: 2)")
    add("--quick", action="store_true", help="one short round with less work")
    add("--list", action="store_true", help="list the rows and exit")
    add("--self-test", action="store_true", help="check that the generator detects faults")
    add("--json", action="store_true", help="print the results as JSON instead of a table")
    add("--compare", metavar="OLD.json", type=Path, help="report rows that are 5 %% worse")
    add(
        "--replay",
        metavar="FILE.json",
        type=Path,
        help="measure nothing: print the tables of saved results",
    )
    add("--output", metavar="DIR", type=Path, default=HERE / "results", help="%(default)s")
    add("--name", metavar="STEM", help="file name of the results (default: date and time)")
    add(
        "--publish",
        action="store_true",
        help='measure the published rows, and save them as "latest" for python -m bench.pages',
    )
    add(
        "--resume",
        action="store_true",
        help="keep the saved results of --name: measure only incomplete rows, or those of --rows",
    )
    options = parser.parse_args(argv)
    if options.rounds is not None and options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.publish:
        options.name, options.no_mixed = options.name or "latest", True
    if options.resume and not options.name:
        parser.error("--resume needs --name or --publish")
    return options


def _settings(options: argparse.Namespace) -> Settings:
    settings = Settings()
    if options.quick:
        settings = Settings(rounds=1, seconds=0.5, warmup=0.1, scale=0.1)
    if options.rounds:
        settings = dataclasses.replace(settings, rounds=options.rounds)
    if options.seconds:
        warmup = min(settings.warmup, options.seconds / 4)
        settings = dataclasses.replace(settings, seconds=options.seconds, warmup=warmup)
    return settings


def _rows(options: argparse.Namespace) -> list[Row]:
    selected = select(options.rows)
    if not options.publish:
        return list(selected)
    names = {row.name for row in selected}
    return [row for row in published.published_rows() if row.name in names]


def _resume(results: Results, saved: Results, rows: Sequence[Row], *, again: bool) -> list[Row]:
    """Add the saved rows that stay to ``results``; return the rows to measure.

    :param again: whether complete rows are measured, too.
    :raises ValueError: the saved rows cannot stand in one table with new ones.
    """
    then, now = (
        (one.settings, one.servers, one.mixed, one_line(one.machine)) for one in (saved, results)
    )
    if then != now:
        raise ValueError("the saved results are of other settings, servers or hardware")
    left = [row for row in rows if again or not published.is_complete(saved, row)]
    results.runs, results.failures, results.skipped = saved.runs, saved.failures, saved.skipped
    for row in left:
        for by_row in (results.runs, results.failures, results.skipped):
            by_row.pop(row.name, None)
    return left


def _measure(options: argparse.Namespace, rows: Sequence[Row], path: Path) -> Results:
    """Measure the rows, and save the results after each one."""
    settings = _settings(options)
    program = generator.build()
    servers = chosen_servers(options, [name for name in options.backends.split(",") if name])
    mixed = [] if options.no_mixed else mixed_servers(servers)
    results = Results(
        machine=describe(),
        settings={**dataclasses.asdict(settings), "quick": options.quick},
        servers=[server_info(server) for server in servers],
        mixed=[server_info(server) for server in mixed],
    )
    if options.publish:
        published.conditions_of(results)
    if options.resume:
        rows = _resume(results, load(path), rows, again=bool(options.rows))
    progress = Progress(results, rows, settings.rounds)
    with tempfile.TemporaryDirectory(prefix="pubsub-bench-") as directory:
        for server in servers:
            # reports at once if a server cannot start, and fills the disk caches
            with running(server, Path(directory)):
                pass
        runner = Runner([*servers, *mixed], settings, program, Path(directory), results, progress)
        # the same as Ctrl-C, so that the servers are stopped, too
        before = signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            runner.run(rows, after_row=lambda: save(results, path, {}))
        except KeyboardInterrupt:
            print("\ninterrupted: what was measured is kept", file=sys.stderr)
        finally:
            signal.signal(signal.SIGTERM, before)
    return results


def _replay(options: argparse.Namespace) -> Results:
    results = load(options.replay)
    if options.publish:
        # before the saved results are replaced
        published.conditions_of(results)
    return results


def _derived(results: Results) -> dict[str, object]:
    return {
        "figures": [dataclasses.asdict(figure) for figure in summary.figures(results)],
        "ratios": [dataclasses.asdict(ratio) for ratio in summary.ratio_table(results)],
        "verdicts": [dataclasses.asdict(verdict) for verdict in summary.verdicts(results)],
    }


def _path(options: argparse.Namespace) -> Path | None:
    """Return the JSON file for the results, if they are to be saved."""
    if options.replay and not options.name:
        return None
    stem = options.name or dt.datetime.now().strftime("%Y%m%d-%H%M%S")
    directory: Path = options.output
    directory.mkdir(parents=True, exist_ok=True)
    return directory / f"{stem}.json"


def _keep(results: Results, options: argparse.Namespace, path: Path) -> None:
    """Write JSON and Markdown; for the manual, only the runs."""
    if options.publish:
        save(results, path, {})
        return
    save(results, path, _derived(results))
    path.with_suffix(".md").write_text(report.full_report(results))


def exit_status(results: Results, regressions: int) -> int:
    """Return the most severe status. Targets are ignored in quick runs, which are too short."""
    if any(results.failures.values()):
        return FAILED
    if regressions:
        return REGRESSED
    missed = [verdict for verdict in summary.verdicts(results) if not verdict.met]
    return MISSED if missed and not results.settings.get("quick") else FINE


def _report(results: Results, options: argparse.Namespace, path: Path | None) -> int:
    regressions = 0
    if options.json:
        print(json.dumps({**dataclasses.asdict(results), **_derived(results)}, indent=1))
    else:
        print(report.headline_table(results))
        if mixed := report.mixed_table(results):
            print(f"\n{mixed}")
        for row, servers in results.failures.items():
            for server, text in servers.items():
                print(f"FAILED: {row} on {server}: {text.splitlines()[0]}")
        for row, why in results.skipped.items():
            print(f"not measured: {row}: {why}")
    unpublished = published.incomplete(results) if options.publish else []
    if unpublished:
        print(f"rounds are missing: {' '.join(unpublished)}", file=sys.stderr)
    if options.compare:
        changes = compare.changes(load(options.compare), results)
        regressions = sum(change.regression for change in changes)
        print(compare.render(changes), file=sys.stderr if options.json else sys.stdout)
    if path:
        more = "" if options.publish else f" and {path.with_suffix('.md').name}"
        print(f"saved as {path}{more}", file=sys.stderr)
    return FAILED if unpublished else exit_status(results, regressions)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status."""
    options = arguments(argv)
    if options.list:
        for row in ROWS:
            print(f"{row.name:16} {row.group:10} {row.title}")
        return FINE
    try:
        if options.self_test:
            return FINE if selftest.run(generator.build()) else FAILED
        rows, path = _rows(options), _path(options)
        results = _measure(options, rows, path) if path and not options.replay else _replay(options)
        if path:
            _keep(results, options, path)
        return _report(results, options, path)
    except (generator.GeneratorMissing, ServerFailed, ValueError, OSError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return USAGE


if __name__ == "__main__":
    sys.exit(main())
