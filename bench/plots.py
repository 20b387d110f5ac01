"""Selects the pictures of the ratios, and their content.

Bars start at 1× on a logarithmic axis, so that factors of 2 and 0.5 have the same length.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from bench.metrics import METRICS
from bench.results import Results
from bench.rows import Row
from bench.stats import Quotient
from bench.summary import measured_rows, ratio
from bench.targets import Target, target_for

__all__ = [
    "Bar",
    "Line",
    "Picture",
    "axis_range",
    "axis_ticks",
    "can_draw",
    "draw",
    "pictures",
    "save",
]


@dataclass(frozen=True)
class Bar:
    """One ratio; ``series`` is an index into ``Picture.series``."""

    series: int
    ratio: Quotient


@dataclass(frozen=True)
class Line:
    """The bars of one label on the left."""

    label: str
    bars: tuple[Bar, ...]
    target: Target | None
    #: the number of first bars to which the target applies
    judged: int


@dataclass(frozen=True)
class Picture:
    """The content of one picture file."""

    name: str
    title: str
    higher_is_better: bool
    #: ``"pubsub native / nats-server 2.9.10"``, and whether it is the main comparison
    series: tuple[tuple[str, bool], ...]
    lines: tuple[Line, ...]


@dataclass(frozen=True)
class _Plan:
    """The file name and title of a picture, and its metrics with their groups of rows."""

    name: str
    title: str
    contents: tuple[tuple[str, tuple[str, ...]], ...]


_TRAFFIC = ("publish", "flow", "requests")

_PLANS = (
    _Plan("throughput", "Messages per second", (("rate", ("publish", "flow")),)),
    _Plan(
        "rates",
        "Requests, connections and subscriptions per second",
        (("rate", ("requests", "connections", "scale")),),
    ),
    _Plan(
        "systems",
        "Over routes, gateways and leaf nodes: per second",
        (("rate", ("cluster",)),),
    ),
    _Plan("cpu", "Server CPU per message", (("cpu", _TRAFFIC),)),
    _Plan(
        "latency",
        "Request latency",
        tuple((name, ("requests",)) for name in ("p50", "p99", "p999")),
    ),
    _Plan(
        "memory",
        "Resident memory (for each, or at its peak)",
        (("bytes_each", ("scale",)), ("hwm", (*_TRAFFIC, "scale"))),
    ),
)


def _label(row: Row, metric: str, plan: _Plan) -> str:
    return row.title if len(plan.contents) == 1 else f"{row.title}: {row.metric_title(metric)}"


def _contents(results: Results, plan: _Plan) -> Iterator[tuple[Row, str]]:
    for row in measured_rows(results):
        for metric, groups in plan.contents:
            # the total is redundant if there is a value for each item
            doubled = metric == "hwm" and "bytes_each" in row.metrics
            if row.group in groups and metric in row.metrics and not doubled:
                yield row, metric


def _picture(results: Results, plan: _Plan) -> Picture:
    pairs = [(ours, peer) for ours in results.ours for peer in results.peers]
    lines = []
    for row, metric in _contents(results, plan):
        bars = tuple(
            Bar(number, found)
            for number, (ours, peer) in enumerate(pairs)
            if (found := ratio(results, row.name, metric, ours.key, peer.key))
        )
        target = target_for(row.name, metric, "native", absolute=False)
        judged = sum(pairs[bar.series][0].backend == "native" for bar in bars)
        if bars:
            lines.append(Line(_label(row, metric, plan), bars, target, judged))
    series = tuple(
        (f"{ours.label} / {peer.label}", ours.backend == "native") for ours, peer in pairs
    )
    better = METRICS[plan.contents[0][0]].higher_is_better
    return Picture(plan.name, plan.title, better, series, tuple(lines))


def pictures(results: Results) -> list[Picture]:
    """Return all pictures that are not empty."""
    return [picture for plan in _PLANS if (picture := _picture(results, plan)).lines]


def axis_range(picture: Picture) -> tuple[float, float]:
    """Return the limits of the axis, with space for all bars and the labels at their ends."""
    values = [1.0]
    for line in picture.lines:
        values += [line.target.bound] if line.target else []
        for bar in line.bars:
            values += [bar.ratio.minimum, bar.ratio.maximum]
    return min(values) / 1.5, max(values) * 1.5


def axis_ticks(low: float, high: float) -> list[float]:
    """Return 1, 2 and 5 times the powers of ten in this range; fewer for a large range."""
    steps = [1.0, 2.0, 5.0] if high / low < 300 else [1.0]
    ticks = [step * 10.0**power for power in range(-4, 8) for step in steps]
    return [tick for tick in ticks if low <= tick <= high]


def can_draw() -> bool:
    """Whether matplotlib is installed. If not, say so."""
    from bench import plot_matplotlib  # imports the classes above

    if not plot_matplotlib.available():
        print("no pictures, since matplotlib is missing: pip install matplotlib", file=sys.stderr)
        return False
    return True


def save(by_stem: Mapping[Path, Picture]) -> list[Path]:
    """Draw pictures, and return their files. Without matplotlib, say so and return none."""
    from bench import plot_matplotlib  # imports the classes above

    if by_stem and not can_draw():
        return []
    return [plot_matplotlib.save(picture, stem) for stem, picture in by_stem.items()]


def draw(results: Results, directory: Path, stem: str) -> list[Path]:
    """Draw all pictures into ``directory``, and return their files."""
    return save({directory / f"{stem}-{picture.name}": picture for picture in pictures(results)})
