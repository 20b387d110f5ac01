"""The table and the picture of the comparison."""

from __future__ import annotations

from collections.abc import Sequence

from bench.alternatives.measure import METRICS
from bench.alternatives.systems import System
from bench.plots import Bar, Line, Picture
from bench.report import table
from bench.rounds import Rounds
from bench.stats import quotient, spread

__all__ = ["ROW", "TITLES", "picture", "tables"]

#: The only row: one run measures all metrics.
ROW = "storing and reading"
#: The title of each table, by ``System.durable``.
TITLES = {True: "Confirmed when on disk", False: "Confirmed before that"}

#: the metrics in the picture
_DRAWN = {
    "stored together": "together",
    "stored one at a time": "alone",
    "read": "read",
}
_SERIES = {"nats": "nats-server", "redis": "Redis", "kafka": "Kafka", "rabbitmq": "RabbitMQ"}
#: the keys of this server, with confirmed messages on disk and without
_OURS = ("pubsub", "pubsub-later")
_PLACES = {"quorum": "rabbitmq", "stream": "rabbitmq"}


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


def picture(found: Rounds, systems: Sequence[System]) -> Picture:
    """Return the ratios of this server's speed to those of the others."""
    others = [one for one in systems if one.key not in _OURS and found.is_complete(ROW, one.key)]
    present = {_PLACES.get(each.client, each.client) for each in others}
    names = [name for name in _SERIES if name in present]
    lines = []
    for label, metric in _DRAWN.items():
        for durable, ours, text in zip(
            (True, False), _OURS, ("on disk", "on disk later"), strict=True
        ):
            bars = []
            for each in others:
                ratio = quotient(*(found.values(ROW, key, metric) for key in (ours, each.key)))
                if each.durable is durable and ratio:
                    series = names.index(_PLACES.get(each.client, each.client))
                    bars.append(Bar(series, ratio))
            if bars:
                lines.append(Line(f"{label}, {text}", tuple(bars), None, 0))
    series_titles = tuple((f"pubsub / {_SERIES[name]}", name == "nats") for name in names)
    title = "Messages per second: pubsub compared with other systems"
    return Picture("alternatives", title, True, series_titles, tuple(lines))
