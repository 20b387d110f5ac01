"""The saved figures, their limits, and their tables."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bench.old.rows import Figures
from bench.report import table, times

__all__ = ["OURS", "PEER", "Check", "Results", "checks", "misses", "tables", "verdict"]

#: An old server must stay within this factor of a young one, plus the allowance of the figure.
MUST, AIM = 1.5, 1.1
#: The title and the allowance of each figure.
_FIGURES = {
    "memory": ("memory, MiB", 16),
    "restarted": ("after a start, MiB", 16),
    "disk": ("disk, MiB", 64),
    "start": ("start, s", 0),
    "write": ("write, µs", 0),
    "read": ("read, µs", 0),
    "peak": ("peak memory, MiB", 16),
}
#: The misses that the manual publishes, by row and figure. They block a release only above these
#: factors of the young server's figure: the highest ones measured, plus a third for noise.
_KNOWN_MISSES = {("restore", "write"): 9, ("mirror", "write"): 12.5, ("catch-up", "write"): 7}
#: The factors of the peer's figure that an old server must stay within, by row and figure.
_AGAINST_PEER = {
    ("hot-cold", "memory"): 1.5,
    ("hot-cold", "restarted"): 1.5,
    ("restore", "peak"): 1.0,
}
_PEER_AIM = 0.5
#: The bytes of memory for a message in a file, after a start. The first is the figure of 0.6.0.
_MESSAGE_MUST, _MESSAGE_AIM = 5.4, 1.0
OURS, PEER = "ours", "peer"


@dataclass
class Results:
    """The figures, as ``runs[row][OURS or PEER][age][figure]``."""

    machine: str
    scale: int
    #: the programs with their versions, by ``OURS`` or ``PEER``
    versions: dict[str, str] = field(default_factory=dict)
    runs: dict[str, dict[str, Figures]] = field(default_factory=dict)

    @classmethod
    def load(cls, path: Path) -> Results:
        """Return saved results."""
        return cls(**json.loads(path.read_text(encoding="utf-8")))

    def save(self, path: Path) -> None:
        """Replace the file."""
        path.parent.mkdir(parents=True, exist_ok=True)
        unfinished = path.with_suffix(".tmp")
        unfinished.write_text(json.dumps(dataclasses.asdict(self), indent=1) + "\n")
        unfinished.replace(path)

    def of(self, side: str, rows: Sequence[str]) -> dict[str, Figures]:
        """Return the figures of a server, for those of the rows that have any."""
        return {row: self.runs[row][side] for row in rows if side in self.runs.get(row, {})}


@dataclass(frozen=True)
class Check:
    """A figure of our old server, with its limits."""

    row: str
    figure: str
    #: what the limits are derived from
    against: str
    value: float
    must: float
    aim: float
    #: up to which a miss is a known one
    known: float = 0

    @property
    def is_missed(self) -> bool:
        """Whether the figure is above its must."""
        return self.value > self.must

    @property
    def blocks_release(self) -> bool:
        """Whether it is a new miss, or a known one that has become worse."""
        return self.value > max(self.must, self.known)


def checks(results: Results, rows: Sequence[str]) -> Iterator[Check]:
    """Yield all limits that apply. Those that are not relative to a young server need full size."""
    peer = results.of(PEER, rows) if results.scale == 1 else {}
    for row, ages in results.of(OURS, rows).items():
        for figure, value in ages["old"].items():
            if figure in _FIGURES:
                young = max(ages["young"][figure], 0)
                must = MUST * young + _FIGURES[figure][1]
                known = _KNOWN_MISSES.get((row, figure), 0) * young
                yield Check(row, figure, "young", value, must, AIM * young, known)
            elif results.scale == 1:
                yield Check(row, figure, "0.6.0", value, _MESSAGE_MUST, _MESSAGE_AIM)
            if (factor := _AGAINST_PEER.get((row, figure))) and row in peer:
                theirs = peer[row]["old"][figure]
                yield Check(row, figure, "peer", value, factor * theirs, _PEER_AIM * theirs)


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:.1f}" if value >= 1 else f"{value:.2f}"


def _comparison(runs: dict[str, Figures], missed: set[tuple[str, str]]) -> str:
    runs = {row: ages for row, ages in runs.items() if "young" in ages}
    shown = [name for name in _FIGURES if any(name in ages["old"] for ages in runs.values())]

    def cell(row: str, figure: str) -> str:
        if figure not in runs[row]["old"]:
            return "–"
        young, old = (max(runs[row][age][figure], 0) for age in ("young", "old"))
        text = f"{_number(young)} / {_number(old)}"
        return f"**{text}**" if (row, figure) in missed else text

    lines = [[f"``{row}``", *(cell(row, figure) for figure in shown)] for row in runs]
    return table(["young / old", *(_FIGURES[name][0] for name in shown)], lines) if runs else ""


def _other_limits(results: Results, found: list[Check]) -> str:
    lines = []
    for each in found:
        theirs = results.runs[each.row].get(PEER, {}).get("old", {}).get(each.figure)
        title = _FIGURES.get(each.figure, ("memory for a message after a start, bytes",))[0]
        value = f"**{_number(each.value)}**" if each.is_missed else _number(each.value)
        others = ("–" if one is None else _number(one) for one in (theirs, each.must, each.aim))
        lines.append([f"``{each.row}``: {title}", value, *others])
    return table(["old", "pubsub", "nats-server", "must", "aim"], lines) if lines else ""


def tables(results: Results, rows: Sequence[str]) -> dict[str, str]:
    """Return the tables by their titles. A figure that misses its must is bold."""
    found = list(checks(results, rows))
    missed = {(one.row, one.figure) for one in found if one.against == "young" and one.is_missed}
    texts = {
        version: _comparison(results.of(side, rows), missed if side == OURS else set())
        for side, version in sorted(results.versions.items())
    }
    texts["Other limits"] = _other_limits(results, [one for one in found if one.against != "young"])
    return {title: text for title, text in texts.items() if text}


def verdict(found: Sequence[Check]) -> str:
    """Return a sentence with the numbers of figures that meet the musts and the aims."""
    musts = sum(not each.is_missed for each in found)
    aims = sum(each.value <= each.aim for each in found)
    return f"Of {len(found)} figures, {musts} meet their must, and {aims} their aim."


def misses(found: Sequence[Check]) -> str:
    """Return a table of the figures that miss their aim; those that miss the must come first."""
    lines = [
        [
            f"{each.row}: {each.figure}, against {each.against}",
            *map(_number, (each.value, each.must, each.aim)),
            times(each.value / each.aim) if each.aim else "–",
            "MUST" if each.blocks_release else "must (known)" if each.is_missed else "aim",
        ]
        for each in sorted(found, key=lambda each: not each.is_missed)
        if each.value > each.aim
    ]
    return table(["", "old", "must", "aim", "old / aim", "misses"], lines) if lines else ""
