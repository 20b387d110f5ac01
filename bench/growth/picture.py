"""Draws all rows as one PNG with matplotlib, an optional extra.

Each server has a line from its figure at the small size to that at the large one. The axes are
logarithmic, so the length of a line is the growth, and the distance of two lines their ratio.
"""

from __future__ import annotations

import importlib
import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from bench.growth.report import Result
from bench.growth.rows import CPU, MEMORY
from bench.plot_matplotlib import COLOURS, INK
from bench.plots import axis_ticks
from bench.report import times

__all__ = ["save"]

_AXES = {
    CPU: "CPU time of the server, logarithmic: to the left is better",
    MEMORY: "resident memory in MiB, logarithmic: to the left is better",
}
#: of this server and of the peer
_SHADES = COLOURS[True][0], COLOURS[False][0]
#: in inches: the height of a row, the space for an axis, and that for the title and the legend
_ROW, _AXIS, _TOP = 0.27, 0.65, 1.0
#: the left edges of the texts beside a panel, in widths of the panel
_HEADINGS, _TITLES, _RATIOS = -1.36, -0.6, 1.03


def _tick(value: float, unit: str) -> str:
    if unit != CPU:
        return f"{value:,g}"
    return f"{value / 1000:g} s" if value >= 1000 else f"{value:g} ms"


def _draw_row(axes: Any, place: int, result: Result) -> None:
    sides = zip((result.ours, result.theirs), _SHADES, (place - 0.17, place + 0.17), strict=True)
    for figures, shade, y in sides:
        axes.plot(list(figures.values()), [y] * len(figures), color=shade, linewidth=2)
        for size, value in figures.items():
            face = shade if size == "large" else "white"
            axes.plot(value, y, "o", color=shade, markerfacecolor=face, markersize=5)
    beside = {"transform": axes.get_yaxis_transform(), "va": "center", "fontsize": 9}
    axes.text(_TITLES, place, result.row.title, **beside)
    ratio = times(result.ratios["large"]) if result.ratios else "–"
    axes.text(_RATIOS, place, ratio, color=INK, **beside)


def _draw_panel(axes: Any, unit: str, results: Sequence[Result]) -> None:
    rows = axes.get_yaxis_transform()
    for place, result in enumerate(results):
        _draw_row(axes, place, result)
        if not place or result.heading != results[place - 1].heading:
            style = {"va": "center", "fontsize": 9, "fontweight": "bold"}
            axes.text(_HEADINGS, place, result.heading, transform=rows, **style)
            rule = {"color": "#bbbbbb", "linewidth": 0.6, "clip_on": False}
            axes.plot([_HEADINGS, 1.36], [place - 0.5] * 2, transform=rows, **rule)
    values = [value for each in results for value in (*each.ours.values(), *each.theirs.values())]
    low = 10.0 ** math.floor(math.log10(min(values)))
    high = 10.0 ** math.ceil(math.log10(max(values) * 1.1))
    ticks = axis_ticks(low, high)
    axes.set_xscale("log")
    axes.set_xlim(low, high)
    axes.set_ylim(len(results) - 0.5, -0.5)
    axes.set_xticks(ticks, [_tick(tick, unit) for tick in ticks], fontsize=9)
    axes.set_xticks([], minor=True)
    axes.set_yticks([])
    axes.set_xlabel(_AXES[unit], fontsize=9)
    axes.grid(axis="x", color="#dddddd", linewidth=0.8)
    for side in ("top", "right", "left"):
        axes.spines[side].set_visible(False)


def _draw_title(axes: Any, labels: Sequence[str], height: float) -> None:
    """Write above the first panel, whose height is in inches."""
    line = importlib.import_module("matplotlib.lines").Line2D
    handles = [
        line([], [], color=shade, linewidth=2, label=label)
        for label, shade in zip(labels, _SHADES, strict=False)
    ] + [
        line([], [], color=INK, marker="o", markerfacecolor=face, linestyle="none", label=label)
        for face, label in (("white", "small size"), (INK, "ten times as large"))
    ]
    place = {"loc": "lower left", "bbox_to_anchor": (_HEADINGS, 1), "borderaxespad": 0.2}
    axes.legend(handles=handles, ncols=len(handles), frameon=False, fontsize=9, **place)
    above = {"transform": axes.transAxes, "va": "bottom"}
    title = "What JetStream costs at ten times the size: a longer line is more growth"
    axes.text(_HEADINGS, 1 + 0.4 / height, title, fontsize=13, fontweight="bold", **above)
    axes.text(_RATIOS, 1 + 0.05 / height, "pubsub / peer,\nlarge size", fontsize=9, **above)


def save(results: Sequence[Result], labels: Sequence[str], path: Path) -> None:
    """Write the picture, given the names of the servers.

    :raises ImportError: matplotlib is not installed.
    """
    panels = {
        unit: rows for unit in _AXES if (rows := [one for one in results if one.row.unit == unit])
    }
    total = _TOP + _ROW * len(results) + _AXIS * len(panels)
    figure_class = importlib.import_module("matplotlib.figure").Figure
    figure = figure_class(figsize=(12.5, total), dpi=130, facecolor="white")
    top = total - _TOP
    for unit, rows in panels.items():
        height = _ROW * len(rows)
        axes = figure.add_axes((0.52, (top - height) / total, 0.37, height / total))
        _draw_panel(axes, unit, rows)
        if top == total - _TOP:
            _draw_title(axes, labels, height)
        top -= height + _AXIS
    figure.savefig(path, bbox_inches="tight", pad_inches=0.15)
