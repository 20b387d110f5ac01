"""``python -m bench.pages``: writes all published tables from the runs in ``bench/results/``."""

from __future__ import annotations

import argparse
import importlib
import sys
import textwrap
from collections.abc import Iterator, Mapping, Sequence

from bench import headlines, published, publishing, results
from bench.alternatives import report as alternatives
from bench.alternatives.systems import all_systems
from bench.cloud.__main__ import COLD, WRITES
from bench.headlines import Line
from bench.old import report as old
from bench.old.rows import ROWS as OLD_ROWS
from bench.report import table, times
from bench.rounds import Benchmark, Rounds

__all__ = ["PERFORMANCE", "RESULTS", "main", "rendered"]

PERFORMANCE, RESULTS = "docs/topics/performance.rst", "bench/RESULTS.rst"
_PROGRAMS = ("everyday", "replicas", "mqtt", "hub", "bystanders", "alternatives")
Saved = Mapping[str, Rounds]


def _benchmarks() -> Iterator[Benchmark]:
    for name in (*(f"{each}.__main__" for each in _PROGRAMS), "move", "backups", "grants", "surge"):
        yield importlib.import_module(f"bench.{name}").BENCHMARK
    yield from (WRITES, COLD)


def _check(saved: Saved) -> None:
    first = saved["latest"].conditions
    for name, found in saved.items():
        own = found.conditions
        if own.machine != first.machine or not {*first.versions} <= {*own.versions}:
            raise ValueError(f"{name}.json and latest.json are of different versions or machines")
        if missing := found.missing():
            raise ValueError(f"{name}.json lacks rounds: {'; '.join(missing)}")


def _cells(saved: Saved, line: Line) -> list[str]:
    found = saved.get(line.saved)
    if not found or line.row not in found.runs or found.rounds(line.row) < publishing.MIN_ROUNDS:
        raise ValueError(f"{line.saved}.json lacks {publishing.MIN_ROUNDS} rounds of {line.row!r}")
    keys = {label: key for key, label in found.labels.items()}
    cells = [line.title, found.figure(line.row, next(iter(found.labels)), line.metric, line.form)]
    _, *peers = saved["latest"].labels.values()
    for key in (keys.get(label, "") for label in peers):
        ratio = found.ratio(line.row, key, line.metric)
        cells.append(found.figure(line.row, key, line.metric, line.form))
        cells.append(times(ratio.value) if ratio else "–")
    return cells


def _short_table(saved: Saved, lines: Sequence[Line], quote: str) -> str:
    """Return a table without the columns that no line has a figure for."""
    synced = f"nats-server, {quote}sync_interval: always{quote}"
    header = ["", "pubsub", "nats-server, default", "ratio", synced, "ratio"]
    rows = [_cells(saved, line) for line in lines]
    width = 1 + max(at for row in rows for at, cell in enumerate(row) if cell != "–")
    return table(header[:width], [row[:width] for row in rows])


def _conditions(saved: Saved, lines: Sequence[Line]) -> str:
    counts = sorted({saved[line.saved].rounds(line.row) for line in lines})
    common = saved["latest"].conditions
    text = (
        f"Medians of {' or '.join(map(str, counts))} rounds of {' and '.join(common.versions)}."
        f" Servers and clients share one machine: {common.machine}."
    )
    return textwrap.fill(text, 110, break_on_hyphens=False)


def _commands(saved: Saved, lines: Sequence[Line]) -> str:
    rounds = {
        saved[line.saved].conditions.command: saved[line.saved].rounds(line.row) for line in lines
    }
    return "\n".join(f"| {count} rounds of ``{command}``" for command, count in rounds.items())


def _csv_table(markdown: str) -> str:
    header, _, *rows = (
        ", ".join('"' + cell.strip().replace('"', '""') + '"' for cell in line.split("|")[1:-1])
        for line in markdown.splitlines()
    )
    return "\n   ".join([".. csv-table::", f":header: {header}\n", *rows])


def _old_servers() -> str:
    """Return the tables of ``bench.old``. Its runs may be of another version than the others."""
    found = old.Results.load(publishing.path("bench/results/old.json"))
    rows = [row.name for row in OLD_ROWS]
    if found.scale != 1 or [*found.of(old.OURS, rows)] != rows:
        raise ValueError("old.json lacks rows, or is not of the full size")
    parts = [
        _csv_table(text).replace("::", f":: {title}", 1)
        for title, text in old.tables(found, rows).items()
    ]
    verdict = f"{old.verdict(list(old.checks(found, rows)))} Machine: {found.machine}."
    command = "python -m bench.old --results bench/results/old.json"
    return "\n\n".join([*parts, textwrap.fill(verdict, 110), f"| ``{command}``"])


def _alternatives(found: Rounds | None) -> str:
    """Return the comparison with other systems; without saved runs, how to make it."""
    if found is None:
        return "``python -m bench.alternatives`` compares all five systems on your machine."
    text = (
        f"One node of each system stores messages of {alternatives.SIZE} bytes from a Go client,"
        " which then reads them. The client can be the bottleneck, so compare these rates only"
        " with each other. The `method <../../bench/README.rst#alternatives>`__ has the details."
    )
    short = _csv_table(alternatives.short_table(found, all_systems("", "")))
    return "\n\n".join([textwrap.fill(text, 110), short, found.caption("``")])


def _filled(page: str, parts: Mapping[str, str]) -> str:
    """Return a page with new text between the marks of each part."""
    text = publishing.path(page).read_text(encoding="utf-8")
    form, gap = (
        ("<!-- {}: {} -->", "\n") if page.endswith(".md") else (".. measured {}, {}", "\n\n")
    )
    for name, body in parts.items():
        begin, end = form.format(name, "begin"), form.format(name, "end")
        head, _, rest = text.partition(begin)
        _, found, tail = rest.partition(end)
        if not found:
            raise ValueError(f"{page} lacks the lines {begin!r} and {end!r}")
        text = gap.join([head + begin, body, end + tail])
    return text


def rendered() -> dict[str, str]:
    """Return the text that each page should have, by its path in the repository.

    :raises ValueError: runs or marks are missing, or the runs differ in version or machine.
    """
    present = {each.file.stem: each for each in _benchmarks() if each.file.exists()}
    latest = published.as_rounds(results.load(publishing.path("bench/results/latest.json")))
    saved = {"latest": latest} | {name: each.load() for name, each in present.items()}
    _check(saved)
    tables: dict[str, Mapping[str, str]] = {"latest": published.tables(latest)}
    tables |= {name: each.tables(saved[name]) for name, each in present.items()}
    full = "\n\n".join(
        f"{title}\n{'-' * len(title)}\n\n{_csv_table(text)}\n\n{saved[name].caption('``')}"
        for name in saved
        for title, text in tables[name].items()
    )
    sections = {
        name: f"{_csv_table(_short_table(saved, lines, '``'))}\n\n{_commands(saved, lines)}"
        for name, lines in headlines.SECTIONS.items()
    }
    shown = [line for lines in headlines.SECTIONS.values() for line in lines]
    readme = _short_table(saved, headlines.README, "`"), _conditions(saved, headlines.README)
    sections |= {"old": _old_servers(), "alternatives": _alternatives(saved.get("alternatives"))}
    parts = {
        "README.md": {"benchmarks": "\n\n".join(readme)},
        PERFORMANCE: {"conditions": _conditions(saved, shown), **sections},
        RESULTS: {"tables": full},
    }
    return {page: _filled(page, own) for page, own in parts.items()}


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line; return 2, and change no page, if the runs are not fit to publish."""
    argparse.ArgumentParser(prog="python -m bench.pages", description=__doc__).parse_args(argv)
    try:
        for page, text in rendered().items():
            publishing.path(page).write_text(text, encoding="utf-8")
            print(f"wrote {page}")
    except (ValueError, OSError) as error:
        print(f"bench.pages: {error}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
