"""Writes tables of results into the README and the manual, each with its conditions."""

from __future__ import annotations

import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

__all__ = ["RESULTS_PAGE", "Conditions", "marks", "path", "write"]

ROOT = Path(__file__).parent.parent
RESULTS_PAGE = "docs/topics/benchmark-results.rst"

#: With five rounds, two disturbed ones do not change the median.
MIN_ROUNDS = 5
#: Shorter runs depend on how fast buffers and caches fill.
MIN_SECONDS = 2.0
_WIDTH = 100


@dataclass(frozen=True)
class Conditions:
    """What a reader needs to repeat a measurement."""

    command: str
    #: see :func:`bench.machine.one_line`
    machine: str
    #: the measured programs, each with its version
    versions: Sequence[str]
    rounds: int
    #: the length of a run; ``None`` if a run is a fixed amount of work
    seconds: float | None

    def check(self) -> None:
        """Refuse a measurement that is too short for the manual.

        :raises ValueError: it is too short.
        """
        if self.rounds < MIN_ROUNDS or (self.seconds is not None and self.seconds < MIN_SECONDS):
            raise ValueError(f"--publish needs at least {MIN_ROUNDS} rounds of {MIN_SECONDS:g} s")

    def text(self, quote: str = "`", *, fewer: bool = False) -> str:
        """Return the paragraph under a table, with the command between ``quote``.

        :param fewer: whether some rows have fewer rounds, and say so.
        """
        count = f"as many interleaved rounds as a row names, or else {self.rounds}"
        count = count if fewer else f"{self.rounds} interleaved rounds"
        length = "" if self.seconds is None else f" of {self.seconds:g} s"
        sentences = (
            f"Medians of {count}{length}: {', '.join(self.versions)}. Machine: {self.machine}."
        )
        lines = textwrap.wrap(sentences, _WIDTH, break_on_hyphens=False)
        return "\n".join([*lines, f"Command: {quote}{self.command}{quote}"])


def path(name: str) -> Path:
    """Return the path of a file of the repository."""
    return ROOT / name


def marks(page: str, name: str) -> tuple[str, str]:
    """Return the comments before and after a table of this page."""
    form = "<!-- {}: {} -->" if page.endswith(".md") else ".. measured {}, {}"
    return form.format(name, "begin"), form.format(name, "end")


def _csv_table(markdown: str) -> str:
    header, _, *rows = (
        ", ".join('"' + cell.strip().replace('"', '""') + '"' for cell in line.split("|")[1:-1])
        for line in markdown.splitlines()
    )
    return "\n   ".join([".. csv-table::", f":header: {header}\n", *rows])


def write(
    page: str, tables: Mapping[str, str], conditions: Conditions, *, fewer: bool = False
) -> None:
    """Replace the text between the :func:`marks` of each table. After an error, the page is
    unchanged.

    :param page: a Markdown or reStructuredText file, relative to the repository.
    :param tables: results of :func:`bench.report.table`, by the name in their marks.
    :raises ValueError: the measurement is too short, or marks are missing.
    """
    conditions.check()
    text = path(page).read_text(encoding="utf-8")
    for name, table in tables.items():
        begin, end = marks(page, name)
        head, _, rest = text.partition(begin)
        _, found, tail = rest.partition(end)
        if not found:
            raise ValueError(f"{page} lacks the lines {begin!r} and {end!r}")
        if page.endswith(".md"):
            body = f"\n{table}\n\n{conditions.text(fewer=fewer)}\n"
        else:
            body = f"\n\n{_csv_table(table)}\n\n{conditions.text('``', fewer=fewer)}\n\n"
        text = f"{head}{begin}{body}{end}{tail}"
    path(page).write_text(text, encoding="utf-8")
