"""``python -m bench.stores``: compares the example store on LMDB with the SQLite store."""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from statistics import median

from bench import generator
from bench.machine import describe
from bench.progress import Progress
from bench.report import table
from bench.results import Results
from bench.rows import ROWS, STORE, Row
from bench.runner import Runner, Settings, server_info
from bench.servers import our_servers

__all__ = ["main"]

_EXAMPLE = Path(__file__).parents[1] / "examples" / "store"
_STORES = ("sqlite", "lmdb")
_ROWS = ("store-4096", "store-1", "store-bucket", "consume-in-order", "consume-acked")


def _with_store(row: Row, store: str) -> Row:
    config = f'jetstream {{ store_dir: "{STORE}", backend: {store} }}'
    return replace(row, name=f"{row.name}/{store}", config=config)


def _cells(results: Results, row: Row) -> list[str]:
    (runs,) = results.runs[row.name].values()
    rate, cpu = (median(run[metric] for run in runs) for metric in ("rate", "cpu"))
    return [f"{rate:,.0f}", f"{cpu:.1f}"]


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.stores", description=__doc__)
    add = parser.add_argument
    add("--rounds", type=int, metavar="N", default=3, help="default: %(default)s")
    add("--seconds", type=float, metavar="S", default=2.0, help="of a run (default: %(default)s)")
    add("--rows", nargs="+", choices=_ROWS, default=_ROWS, metavar="ROW", help=", ".join(_ROWS))
    options = parser.parse_args(argv)
    # The rows that consume read 100,000 messages, which is more than the example store caches.
    settings = Settings(options.rounds, options.seconds, options.seconds / 4, scale=0.2)
    chosen = [row for row in ROWS if row.name in options.rows]
    rows = [_with_store(row, store) for row in chosen for store in _STORES]
    path = os.pathsep.join(filter(None, (str(_EXAMPLE), os.environ.get("PYTHONPATH"))))
    (server,) = our_servers(f"{sys.executable} -m pubsub", ["native"])
    server = replace(server, env=(("PYTHONPATH", path),))
    results = Results(describe(), {}, [server_info(server)])
    with tempfile.TemporaryDirectory(prefix="pubsub-bench-") as directory:
        progress = Progress(results, rows, settings.rounds)
        Runner([server], settings, generator.build(), Path(directory), results, progress).run(rows)
    if failures := {name: each for name, each in results.failures.items() if each}:
        print(f"FAILED: {failures}", file=sys.stderr)
        return 1
    header = [f"{store}, {unit}" for store in _STORES for unit in ("messages/s", "CPU µs each")]
    lines = [
        [row.title, *(cell for each in _STORES for cell in _cells(results, _with_store(row, each)))]
        for row in chosen
    ]
    print(table(["", *header], lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
