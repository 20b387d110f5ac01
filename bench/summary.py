"""Summarizes the runs: values, ratios and targets."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from bench.results import Results, ServerInfo
from bench.rows import ROWS, Row
from bench.stats import Quotient, Spread, quotient, spread
from bench.targets import TARGETS, Target

__all__ = [
    "Figure",
    "Ratio",
    "Verdict",
    "figures",
    "generator_bound",
    "headline_metrics",
    "main_server",
    "measured_rows",
    "mixed_ratio",
    "ratio",
    "ratio_table",
    "row_named",
    "verdicts",
]


#: Metrics that are not compared, but show whether the server or the generator was the bottleneck.
DIAGNOSTICS = ("server_cpu", "client_cpu")

#: CPU load above which a thread counts as the bottleneck.
BUSY = 0.9


@dataclass(frozen=True)
class Figure:
    """One metric of one server over all rounds."""

    row: str
    metric: str
    server: str
    spread: Spread


@dataclass(frozen=True)
class Ratio:
    """The ratio of this server to one peer, over all rounds."""

    row: str
    metric: str
    ours: str
    peer: str
    quotient: Quotient


@dataclass(frozen=True)
class Verdict:
    """A target and whether it was met. ``peer`` is empty for absolute targets, and the other row
    for those that compare two rows of this server."""

    target: Target
    ours: str
    peer: str
    value: float
    met: bool


def row_named(name: str) -> Row:
    """Return the row with this name.

    :raises KeyError: there is no such row.
    """
    return {row.name: row for row in ROWS}[name]


def measured_rows(results: Results) -> list[Row]:
    """Return the rows with any results, in the order of the table of rows."""
    return [row for row in ROWS if results.runs.get(row.name)]


def headline_metrics(row: Row) -> list[str]:
    """Return the metrics of a row in the short table: its first one, those with targets, and
    selected ones."""
    shown = {target.metric for target in TARGETS if target.row == row.name}
    return [name for name in row.metrics if name in {row.metrics[0], *row.also, *shown}]


def main_server(results: Results) -> ServerInfo | None:
    """Return the variant of this server for the short table: the native backend if it was
    measured."""
    preferred = sorted(results.ours, key=lambda server: server.backend != "native")
    return preferred[0] if preferred else None


def figures(results: Results) -> list[Figure]:
    """Return all metrics of all servers, by row."""
    return [
        Figure(row.name, metric, server.key, spread(values))
        for row in measured_rows(results)
        for metric in (*row.metrics, *DIAGNOSTICS)
        for server in [*results.servers, *results.mixed]
        if (values := results.values(row.name, server.key, metric))
    ]


def _busy(results: Results, row: str, server: str, metric: str) -> bool:
    values = results.values(row, server, metric)
    return bool(values) and spread(values).median > BUSY


def generator_bound(results: Results) -> list[str]:
    """Return the rows in which the load generator was the bottleneck, not this server.

    If both were fully busy, the result is a measurement of the server.
    """
    return [
        row.name
        for row in measured_rows(results)
        if any(
            _busy(results, row.name, server.key, "client_cpu")
            and not _busy(results, row.name, server.key, "server_cpu")
            for server in results.ours
        )
    ]


def ratio(results: Results, row: str, metric: str, ours: str, peer: str) -> Quotient | None:
    """Return the ratio of this server to a peer, ``None`` if one of them has no values."""
    return quotient(results.values(row, ours, metric), results.values(row, peer, metric))


def mixed_ratio(results: Results, row: str, metric: str, mixed: ServerInfo) -> Quotient | None:
    """Return the ratio of a mixed system to one of only its peer, ``None`` if one of them has no
    values."""
    peers = {peer.key for peer in results.peers}
    return next(
        (ratio(results, row, metric, mixed.key, key) for key in mixed.members if key in peers),
        None,
    )


def ratio_table(results: Results, metrics: Sequence[str] = ()) -> list[Ratio]:
    """Return the ratios of each variant of this server to each peer, for these metrics or all of a
    row."""
    return [
        Ratio(row.name, metric, ours.key, peer.key, found)
        for row in measured_rows(results)
        for metric in (metrics or row.metrics)
        for ours in results.ours
        for peer in results.peers
        if (found := ratio(results, row.name, metric, ours.key, peer.key))
    ]


def _judge(results: Results, target: Target, ours: ServerInfo) -> list[Verdict]:
    if target.versus:
        share = quotient(
            results.values(target.row, ours.key, target.metric),
            results.values(target.versus, ours.key, target.metric),
        )
        found = [(target.versus, share.value)] if share else []
    elif target.absolute:
        values = results.values(target.row, ours.key, target.metric)
        found = [("", spread(values).median)] if values else []
    else:
        found = [
            (peer.key, one.value)
            for peer in results.peers
            if (one := ratio(results, target.row, target.metric, ours.key, peer.key))
        ]
    return [Verdict(target, ours.key, peer, value, target.met(value)) for peer, value in found]


def verdicts(results: Results) -> list[Verdict]:
    """Return the result for each target, once per peer. Targets of failed rows are skipped."""
    return [
        verdict
        for target in TARGETS
        for ours in results.ours
        if ours.backend == target.backend
        for verdict in _judge(results, target, ours)
    ]
