"""The table of the results. A row is named ``SETUP OPERATION``."""

from __future__ import annotations

from statistics import geometric_mean

from bench.everyday.rows import OPERATIONS, RECIPES, SETUPS
from bench.report import table, times
from bench.rounds import Rounds

__all__ = ["comparison"]

_FORMS = {"rate": "{:,.0f}", "cpu": "{:,.0f}", "p50": "{:.1f}", "p99": "{:.1f}"}


def _pair(found: Rounds, row: str, peer: str, metric: str) -> list[float]:
    """The medians of this server and of a peer, as far as they exist."""
    keys = next(iter(found.labels)), peer
    return [each.median for key in keys if (each := found.spread(row, key, metric))]


def _ratios(found: Rounds, setup: str, peer: str) -> dict[str, float]:
    """The quotients of the median rates, by operation."""
    rows = [row for row in found.rows() if row.split()[0] == setup]
    ratios = {row.split()[1]: found.ratio(row, peer, "rate") for row in rows}
    return {name: ratio.value for name, ratio in ratios.items() if ratio}


def comparison(found: Rounds, peer: str) -> str:
    """Return all rows that were measured on this server and a peer, or without one for ``""``."""
    lines = []
    for name, setup in SETUPS.items():
        ratios = _ratios(found, name, peer)
        own = [each for each in OPERATIONS + RECIPES if f"{name} {each}" in found.rows()]
        if shown := list(ratios) if peer else own:
            lines.append([f"**{setup.title}**", *[""] * 5])
        for operation in shown:
            row = f"{name} {operation}"
            rates, *costs = (
                " / ".join(map(form.format, _pair(found, row, peer, metric)))
                for metric, form in _FORMS.items()
            )
            # calls that time out lower the rate of a round, which flatters this server
            failures = sum(map(bool, found.values(row, peer, "failed")))
            title = operation + (
                f" (rounds with errors of the peer: {failures})" if failures else ""
            )
            ratio = times(ratios[operation]) if peer and not setup.rate else "–"
            lines.append([title, rates, ratio, *costs])
        if (
            len(ratios) > 1
            and set(ratios) in (set(setup.usual), set(OPERATIONS))
            and not setup.rate
        ):
            lines.append(["geometric mean", "", times(geometric_mean(ratios.values())), "", "", ""])
    title = "pubsub / peer" if peer else ""
    return table([title, "per second", "ratio", "µs of CPU time", "median ms", "99 % ms"], lines)
