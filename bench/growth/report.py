"""The table of the results."""

from __future__ import annotations

from dataclasses import dataclass

from bench.growth.rows import ROWS, Row
from bench.report import table, times
from bench.rounds import Rounds
from bench.stats import quotient

__all__ = ["Result", "render", "results"]


@dataclass(frozen=True)
class Result:
    """The medians of a row, by the names of the sizes. A server that failed has none."""

    row: Row
    rounds: int
    sizes: dict[str, float]
    ours: dict[str, float]
    #: of the first peer
    theirs: dict[str, float]
    #: our figures divided by the peer's
    ratios: dict[str, float]
    #: our large figure divided by the small one
    growth: float | None

    @property
    def heading(self) -> str:
        """What the server holds."""
        counts = " / ".join(f"{size:,.0f}" for size in self.sizes.values() if size)
        return f"{counts} {self.row.content.noun}".strip()


def results(found: Rounds) -> list[Result]:
    """Return the rows that are complete on some server."""
    ours, *peers = found.labels

    def medians(row: Row, keys: list[str], prefix: str = "") -> dict[str, float]:
        return {
            size: figures.median
            for key in keys
            for size in row.content.sizes(1)
            if (figures := found.spread(row.name, key, prefix + size))
        }

    def growth(row: Row) -> float | None:
        ratio = quotient(*(found.values(row.name, ours, size) for size in ("large", "small")))
        return ratio.value if ratio else None

    return [
        Result(
            row,
            found.rounds(row.name),
            medians(row, [ours, *peers], "n "),
            medians(row, [ours]),
            medians(row, peers[:1]),
            {
                size: ratio.value
                for size in row.content.sizes(1)
                if peers and (ratio := found.ratio(row.name, peers[0], size))
            },
            growth(row),
        )
        for row in ROWS
        if row.name in found.rows()
    ]


def _figures(medians: dict[str, float], unit: str) -> str:
    texts = [f"{value:,.0f}" if value >= 100 else f"{value:.3g}" for value in medians.values()]
    return f"{' / '.join(texts)} {unit}" if texts else "–"


def render(found: Rounds) -> str:
    """Return the table."""
    ours, peer = [*found.labels.values(), "peer"][:2]
    lines, heading = [], ""
    for each in results(found):
        if each.heading != heading:
            heading = each.heading
            lines.append([f"**{heading}**", *[""] * 5])
        title = each.row.title.replace("*.key", "``*.key``")
        needed = 10 if each.row.touches_all else 1
        lines.append(
            [
                f"{title} (``{each.row.name}``)",
                _figures(each.ours, each.row.unit),
                _figures(each.theirs, each.row.unit),
                " / ".join(map(times, each.ratios.values())) or "–",
                f"{each.growth:.1f}× ({needed}×)" if each.growth else "–",
                str(each.rounds),
            ]
        )
    return table(["", ours, peer, "ratio", "growth (of the job)", "rounds"], lines)
