"""The tables for the manual and the README. A row is named ``SETUP OPERATION``."""

from __future__ import annotations

from statistics import geometric_mean

from bench.everyday.rows import OPERATIONS, SETUPS
from bench.report import table, times
from bench.rounds import Rounds

__all__ = ["comparison", "headlines"]

#: The lines of the README, by setup and operation. Its table adds the slowest row of each setup.
_HEADLINES = {
    "three-tls": ("publish", "jobs", "kv-get"),
    "one": ("publish", "jobs"),
    "one-tls": ("request",),
}
_FORMS = {"rate": "{:,.0f}", "cpu": "{:,.0f}", "p50": "{:.1f}", "p99": "{:.1f}"}


def _pair(found: Rounds, row: str, peer: str, metric: str) -> list[float]:
    """The medians of this server and of a peer, as far as they exist."""
    keys = next(iter(found.labels)), peer
    return [each.median for key in keys if (each := found.spread(row, key, metric))]


def _ratios(found: Rounds, setup: str, peer: str) -> dict[str, float]:
    """The quotients of the median rates, by operation."""
    rows = [row for row in found.rows() if row.split()[0] == setup]
    pairs = {row.split()[1]: _pair(found, row, peer, "rate") for row in rows}
    return {name: pair[0] / pair[1] for name, pair in pairs.items() if len(pair) == 2}


def comparison(found: Rounds, peer: str) -> str:
    """Return all rows that were measured on this server and a peer, or without one for ``""``."""
    lines = []
    for name, setup in SETUPS.items():
        ratios = _ratios(found, name, peer)
        own = [each for each in OPERATIONS if f"{name} {each}" in found.rows()]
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
        if len(ratios) > 2 and not setup.rate:
            lines.append(["geometric mean", "", times(geometric_mean(ratios.values())), "", "", ""])
    return table(["", "per second", "ratio", "µs of CPU time", "median ms", "99 % ms"], lines)


def headlines(found: Rounds, peer: str) -> str:
    """Return the short table."""
    lines = []
    for name, operations in _HEADLINES.items():
        ratios, title = _ratios(found, name, peer), SETUPS[name].title
        slowest = min(ratios, key=ratios.__getitem__, default="")
        for each in (each for each in ratios if each in (*operations, slowest)):
            rates = (f"{rate:,.0f}/s" for rate in _pair(found, f"{name} {each}", peer, "rate"))
            note = ", the worst row" if each == slowest and len(ratios) > 1 else ""
            lines.append([f"{title}: `{each}`{note}", *rates, times(ratios[each])])
        if len(ratios) == len(OPERATIONS):
            mean = times(geometric_mean(ratios.values()))
            lines.append([f"{title}: geometric mean of {len(ratios)} rows", "", "", mean])
    return table(["", "pubsub", found.labels[peer], "ratio"], lines)
