"""The tables of the comparison."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bench.alternatives.measure import METRICS
from bench.alternatives.systems import System
from bench.metrics import format_value
from bench.publishing import MIN_ROUNDS
from bench.report import table
from bench.rounds import Rounds
from bench.stats import spread

__all__ = ["PUBLISHERS", "ROW", "SIZE", "TITLES", "short_table", "tables"]

#: The only row: one run measures all metrics.
ROW = "storing and reading"
#: The title of each table, by ``System.durable``.
TITLES = {True: "Confirmed when on disk", False: "Confirmed before that"}
#: The messages in flight, and the bytes of each, in a published run.
PUBLISHERS, SIZE = 256, 512

_RATE = partial(format_value, "rate")
#: The columns of the short table: the title, the metric and its format.
_COLUMNS = (
    ("Store, one at a time", "alone", _RATE),
    (f"Store, {PUBLISHERS} in flight", "together", _RATE),
    ("Read", "read", _RATE),
    ("Memory", "memory", "{:,.0f} MB".format),
)


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def _cell(values: Sequence[float]) -> str:
    """The median, and the range of several rounds."""
    if not values:
        return "–"
    found = spread(values)
    if len(values) < 2:
        return _number(found.median)
    return f"{_number(found.median)} ({_number(found.minimum)}–{_number(found.maximum)})"


def tables(found: Rounds, systems: Sequence[System]) -> dict[str, str]:
    """Return a table for each kind of durability, with a column for each system."""
    by_title = {}
    for durable, title in TITLES.items():
        keys = [one.key for one in systems if one.durable is durable and one.key in found.labels]
        lines = [
            [text, *(_cell(found.values(ROW, key, name)) for key in keys)]
            for name, text in METRICS.items()
        ]
        by_title[title] = table(["", *(found.labels[key] for key in keys)], lines)
    return by_title


def short_table(found: Rounds, systems: Sequence[System]) -> str:
    """Return the table of the manual, with a line for each system.

    :raises ValueError: a system was not measured, or too few times.
    """
    if absent := [
        one.label for one in systems if len(found.values(ROW, one.key, "alone")) < MIN_ROUNDS
    ]:
        raise ValueError(f"alternatives.json lacks {MIN_ROUNDS} rounds of {'; '.join(absent)}")
    lines = [
        [found.labels[one.key], "yes" if one.durable else "no"]
        + [found.figure(ROW, one.key, metric, form) for _, metric, form in _COLUMNS]
        for one in systems
    ]
    return table(["", "Waits for fsync", *(title for title, _, _ in _COLUMNS)], lines)
