"""What the smaller benchmarks share: servers take turns for some rounds, and the results are
printed and saved."""

from __future__ import annotations

import argparse
import dataclasses
import json
import shlex
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bench import publishing
from bench.generator import Failure
from bench.machine import describe, one_line
from bench.publishing import ROUNDS, Conditions
from bench.report import ratio_cell, table
from bench.servers import Server, ServerFailed, named_version
from bench.stats import Quotient, Spread, quotient, spread

__all__ = ["Benchmark", "Plan", "Rounds", "add_round_options", "plan_for"]

Figures = Mapping[str, float]


@dataclass(frozen=True)
class Plan:
    """The runs of a round: each row on each server."""

    rows: Sequence[str]
    #: the titles of the servers, by their keys; this server is the first
    labels: Mapping[str, str]
    versions: Sequence[str]
    #: makes one run, given a row and a key
    measure: Callable[[str, str], Figures]
    #: see :class:`bench.publishing.Conditions`
    seconds: float | None = None
    #: the most rounds of the rows that take too long for all
    most_rounds: Mapping[str, int] = field(default_factory=dict)
    #: is called after the last run, also after an error
    close: Callable[[], None] = lambda: None


def plan_for(
    rows: Sequence[str],
    servers: Sequence[Server],
    measure: Callable[[str, Server], Figures],
    seconds: float | None = None,
) -> Plan:
    """Return the plan for NATS servers."""
    by_key = {server.key: server for server in servers}
    labels = {server.key: server.label for server in servers}
    versions = [named_version(server) for server in servers]
    return Plan(rows, labels, versions, lambda row, key: measure(row, by_key[key]), seconds)


@dataclass
class Rounds:
    """The results, as ``runs[row][key][round][metric]``."""

    conditions: Conditions
    labels: Mapping[str, str]
    runs: dict[str, dict[str, list[Figures]]] = field(default_factory=dict)
    #: see :class:`Plan`
    most_rounds: Mapping[str, int] = field(default_factory=dict)

    def rounds(self, row: str) -> int:
        """Return the number of rounds that a row needs."""
        return min(self.conditions.rounds, self.most_rounds.get(row, self.conditions.rounds))

    def is_complete(self, row: str, key: str) -> bool:
        """Whether a server has all rounds of a row."""
        return len(self.runs[row].get(key, ())) == self.rounds(row)

    def values(self, row: str, key: str, metric: str) -> list[float]:
        """Return a metric of each round; nothing if a round is missing."""
        runs = self.runs[row][key] if self.is_complete(row, key) else []
        return [run[metric] for run in runs if metric in run]

    def spread(self, row: str, key: str, metric: str) -> Spread | None:
        """Return the median and range of :meth:`values`, if there are any."""
        values = self.values(row, key, metric)
        return spread(values) if values else None

    def rows(self) -> list[str]:
        """Return the rows that are complete on some server."""
        return [row for row in self.runs if any(self.is_complete(row, key) for key in self.labels)]

    def medians(self, forms: Mapping[str, str]) -> list[list[str]]:
        """Return a line of a table for each row and server, given the format of each metric."""
        return [
            [row, label]
            + [
                form.format(found.median) if (found := self.spread(row, key, metric)) else "–"
                for metric, form in forms.items()
            ]
            for row in self.rows()
            for key, label in self.labels.items()
        ]

    def ratio(self, row: str, peer: str, metric: str) -> Quotient | None:
        """Return the ratio of this server to a peer."""
        ours = next(iter(self.labels))
        return quotient(self.values(row, ours, metric), self.values(row, peer, metric))

    def figure(self, row: str, key: str, metric: str, form: Callable[[float], str]) -> str:
        """Return the cell with a server's median."""
        found = self.spread(row, key, metric)
        # calls that time out lower the rate of a peer, which flatters this server
        note = " (with errors)" if any(self.values(row, key, "failed")) else ""
        return form(found.median) + note if found else "–"

    def header(self, title: str = "") -> list[str]:
        """Return the header for lines of a title and :meth:`cells`."""
        ours, *peers = self.labels.values()
        return [title, ours, *(cell for peer in peers for cell in (peer, "ratio"))]

    def cells(self, row: str, metric: str, form: Callable[[float], str]) -> list[str]:
        """Return our median, and for each peer its median and the ratio."""
        ours, *peers = self.labels
        line = [self.figure(row, ours, metric, form)]
        for key in peers:
            line += self.figure(row, key, metric, form), ratio_cell(self.ratio(row, key, metric))
        return line

    def comparison(self, metrics: Mapping[str, tuple[str, str]]) -> str:
        """Return a table with the ratio to each peer, given the title and format of each metric."""
        lines = [
            [f"{row}: {title}", *self.cells(row, metric, form.format)]
            for row in self.rows()
            for metric, (title, form) in metrics.items()
            if any(self.values(row, key, metric) for key in self.labels)
        ]
        return table(self.header(), lines)

    def caption(self, quote: str = "`") -> str:
        """Return the conditions, with the rounds that the rows really have."""
        counts = {self.rounds(row) for row in self.runs}
        conditions = dataclasses.replace(self.conditions, rounds=max(counts))
        return conditions.text(quote, fewer=len(counts) > 1)

    def missing(self) -> list[str]:
        """Name the rows and servers that lack a round."""
        return [
            f"{row} on {label}"
            for row in self.runs
            for key, label in self.labels.items()
            if not self.is_complete(row, key)
        ]


def _count(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def add_round_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that :meth:`Benchmark.run` reads."""
    add = parser.add_argument
    add("--rounds", type=_count, metavar="N", default=ROUNDS, help="(default: %(default)s)")
    add("--publish", action="store_true", help="save each run for python -m bench.pages")
    add("--resume", action="store_true", help="begin with the saved runs, and add the missing ones")
    add("--again", metavar="ROW", nargs="+", default=[], help="resume, and replace these rows")
    add("--replay", action="store_true", help="measure nothing: use the saved runs")


@dataclass(frozen=True)
class Benchmark:
    """A program ``python -m bench.NAME``, whose published runs are in ``results/NAME.json``."""

    name: str
    #: prepares the measurement; may raise ``ServerFailed`` or ``ValueError``
    plan: Callable[[argparse.Namespace], Plan]
    #: returns results of :func:`bench.report.table`, by their titles
    tables: Callable[[Rounds], Mapping[str, str]]
    #: is called with the results after the tables
    finish: Callable[[Rounds, argparse.Namespace], None] = lambda found, options: None
    #: replaces the name in that of the file, for a program with several benchmarks
    saved_as: str = ""

    @property
    def file(self) -> Path:
        """The file of the published runs."""
        return publishing.path(f"bench/results/{self.saved_as or self.name}.json")

    def run(self, options: argparse.Namespace, argv: Sequence[str] | None) -> int:
        """Do what the options say; return 1 if a run is missing, and 2 for wrong usage."""
        try:
            found = self.load() if options.replay else self._measure(options, argv)
            for title, text in self.tables(found).items():
                print(f"{title}\n\n{text}\n")
            print(found.caption())
            self.finish(found, options)
        except (ServerFailed, ValueError, OSError) as error:
            print(f"bench.{self.name}: {error}", file=sys.stderr)
            return 2
        for what in found.missing():
            print(f"no figures, since rounds are missing: {what}", file=sys.stderr)
        return int(bool(found.missing()))

    def load(self) -> Rounds:
        """Return the published runs."""
        saved = json.loads(self.file.read_text(encoding="utf-8"))
        return Rounds(**{**saved, "conditions": Conditions(**saved["conditions"])})

    def _save(self, found: Rounds) -> None:
        unfinished = self.file.with_suffix(".tmp")
        unfinished.write_text(json.dumps(dataclasses.asdict(found), indent=1) + "\n")
        unfinished.replace(self.file)

    def _measure(self, options: argparse.Namespace, argv: Sequence[str] | None) -> Rounds:
        plan = self.plan(options)
        words = [word for word in (sys.argv[1:] if argv is None else argv) if word != "--resume"]
        if "--again" in words:
            at = words.index("--again")
            del words[at : at + 1 + len(options.again)]
        command = shlex.join(["python", "-m", f"bench.{self.name}", *words])
        conditions = Conditions(
            command, one_line(describe()), list(plan.versions), options.rounds, plan.seconds
        )
        if options.publish:
            conditions.check()
        found = Rounds(conditions, plan.labels, {row: {} for row in plan.rows}, plan.most_rounds)
        if options.resume or options.again:
            saved = self.load()
            if saved.conditions != conditions:
                raise ValueError(f"the saved runs have other conditions: {saved.conditions.text()}")
            found.runs.update(saved.runs)
        for row in options.again:
            if row not in plan.rows:
                raise ValueError(f"there is no row {row!r}, only: {'; '.join(plan.rows)}")
            found.runs[row] = {}
        # the same as Ctrl-C, so that the servers are stopped, too
        before = signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            for row in plan.rows:
                self._take_turns(plan, row, found, save=options.publish)
        except KeyboardInterrupt:
            print("\ninterrupted: what was measured is kept", file=sys.stderr)
        finally:
            plan.close()
            signal.signal(signal.SIGTERM, before)
        return found

    def _take_turns(self, plan: Plan, row: str, found: Rounds, *, save: bool) -> None:
        """Measure a row, in another order each round. A server that fails gets no further round."""
        keys = list(plan.labels)
        place = f"[{plan.rows.index(row) + 1}/{len(plan.rows)}]"
        for number in range(found.rounds(row)):
            first = number % len(keys)
            for key in (*keys[first:], *keys[:first]):
                runs = found.runs[row].setdefault(key, [])
                if len(runs) != number:
                    continue
                try:
                    runs.append(plan.measure(row, key))
                except (Failure, ServerFailed, OSError) as error:
                    print(f"FAILED: {row} on {plan.labels[key]}: {error}", file=sys.stderr)
                    continue
                shown = {name: round(value, 3) for name, value in runs[-1].items()}
                print(f"{place} {number + 1} {plan.labels[key]}, {row}: {shown}", file=sys.stderr)
                if save:
                    self._save(found)
