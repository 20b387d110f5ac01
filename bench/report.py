"""Creates the tables as Markdown that is also readable in a terminal."""

from __future__ import annotations

from collections.abc import Sequence

from bench.machine import one_line
from bench.metrics import format_value
from bench.results import Results, ServerInfo
from bench.rows import Row
from bench.stats import Quotient, spread
from bench.summary import (
    figures,
    generator_bound,
    headline_metrics,
    main_server,
    measured_rows,
    mixed_ratio,
    ratio,
    row_named,
    verdicts,
)
from bench.targets import Target, target_for

__all__ = [
    "full_report",
    "headline_table",
    "mixed_table",
    "ratio_cell",
    "table",
    "times",
]


def table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table with padded columns; all but the first are aligned to the right."""
    lines = [list(header), *[list(row) for row in rows]]
    widths = [max(len(line[i]) for line in lines) for i in range(len(header))]

    def padded(line: Sequence[str]) -> str:
        cells = [
            cell.ljust(width) if i == 0 else cell.rjust(width)
            for i, (cell, width) in enumerate(zip(line, widths, strict=True))
        ]
        return f"| {' | '.join(cells)} |"

    rule = [f"{'-' * (width + 1)}{':' if i else '-'}" for i, width in enumerate(widths)]
    return "\n".join([padded(header), f"|{'|'.join(rule)}|", *map(padded, rows)])


def times(value: float) -> str:
    """Return a ratio with at least two significant digits."""
    if value == 0:
        return "0×"
    if value >= 10_000:
        # the other one has done next to nothing
        return "≥ 10000×"
    digits = 0 if value >= 100 else 1 if value >= 10 else 2 if value >= 0.1 else 3
    digits += value < 0.01
    return f"{value:.{digits}f}×"


def ratio_cell(found: Quotient | None) -> str:
    """Return a ratio with its range; a dash if there is none."""
    if found is None:
        return "–"
    if found.minimum == found.maximum:
        return f"**{times(found.value)}**"
    return f"**{times(found.value)}** ({times(found.minimum)}–{times(found.maximum)})"


def figure_cell(results: Results, row: str, metric: str, server: str) -> str:
    """Return the median of a metric with its unit."""
    if server in results.failures.get(row, {}):
        return "FAILED"
    values = results.values(row, server, metric)
    return format_value(metric, spread(values).median) if values else "–"


def _bound(target: Target) -> str:
    sign = "≥" if target.at_least else "≤"
    if target.versus:
        return f"{sign} {target.bound:g}× of {target.versus}"
    if target.absolute:
        return f"{target.backend} {sign} {format_value(target.metric, target.bound)}"
    return f"{sign} {target.bound:g}×"


def _promise_cell(results: Results, row: Row, metric: str) -> str:
    """Return all targets for one line of the table, with a mark for met or missed."""
    judged: dict[Target, bool] = {}
    for verdict in verdicts(results):
        if (verdict.target.row, verdict.target.metric) == (row.name, metric):
            judged[verdict.target] = judged.get(verdict.target, True) and verdict.met
    return ", ".join(f"{_bound(target)} {'✓' if met else '✗'}" for target, met in judged.items())


def line_title(row: Row, metric: str) -> str:
    """Return the first cell of a line."""
    return f"{row.title}: {row.metric_title(metric)}"


def headline_table(results: Results) -> str:
    """Return the short table: medians, ratios with their range, and targets."""
    ours = main_server(results)
    header = ["", *[server.label for server in results.servers]]
    if ours:
        header += [f"{ours.backend or ours.label} / {peer.label}" for peer in results.peers]
    lines = []
    for row in measured_rows(results):
        for metric in headline_metrics(row):
            line = [line_title(row, metric)]
            line += [
                figure_cell(results, row.name, metric, server.key) for server in results.servers
            ]
            if ours:
                line += [
                    ratio_cell(ratio(results, row.name, metric, ours.key, peer.key))
                    for peer in results.peers
                ]
            lines.append([*line, _promise_cell(results, row, metric)])
    return table([*header, "target"], lines)


def _mixed_cell(results: Results, row: Row, metric: str, mixed: ServerInfo) -> str:
    cell = figure_cell(results, row.name, metric, mixed.key)
    found = mixed_ratio(results, row.name, metric, mixed)
    return f"{cell} (**{times(found.value)}**)" if found else cell


def mixed_table(results: Results) -> str:
    """Return the table of mixed systems of this server and a peer: medians, and ratios to the same
    system of only that peer. Empty if there are none."""
    lines = [
        [
            line_title(row, metric),
            *[_mixed_cell(results, row, metric, mixed) for mixed in results.mixed],
        ]
        for row in measured_rows(results)
        if row.mixed
        for metric in headline_metrics(row)
    ]
    if not lines or not results.mixed:
        return ""
    return table(["", *[mixed.label for mixed in results.mixed]], lines)


def _mixed_section(results: Results) -> list[str]:
    mixed = mixed_table(results)
    if not mixed:
        return []
    return [
        "",
        "Ours and a nats-server in one system, in turn: publishers and requesters are at the",
        "first. In brackets: by a system of that nats-server alone.",
        "",
        mixed,
    ]


def _problems(results: Results) -> list[str]:
    lines = [
        f"- **{row}** failed on {server}: {text}"
        for row, servers in results.failures.items()
        for server, text in servers.items()
    ]
    lines += [f"- {row} was not measured: {why}" for row, why in results.skipped.items()]
    lines += [
        f"- {row}: the load generator was busy all the time; the server can do more"
        for row in generator_bound(results)
    ]
    return ["", *lines] if lines else []


def _verdict_table(results: Results) -> str:
    labels = {server.key: server.label for server in results.servers}
    lines = []
    for verdict in verdicts(results):
        target = verdict.target
        value = (
            format_value(target.metric, verdict.value)
            if target.absolute and not target.versus
            else times(verdict.value)
        )
        against = labels.get(verdict.peer, "–")
        promise = _bound(target)
        name = line_title(row_named(target.row), target.metric)
        lines.append([name, against, promise, value, "met" if verdict.met else "MISSED"])
    return table(["target", "against", "bound", "median", ""], lines)


def _figure_table(results: Results) -> str:
    labels = {server.key: server.label for server in [*results.servers, *results.mixed]}
    lines = []
    for figure in figures(results):
        s = figure.spread
        cells = [s.median, s.minimum, s.lower_quartile, s.upper_quartile, s.maximum]
        lines.append(
            [
                line_title(row_named(figure.row), figure.metric),
                labels[figure.server],
                *[format_value(figure.metric, cell) for cell in cells],
            ]
        )
    return table(["", "server", "median", "min", "25 %", "75 %", "max"], lines)


def _ratio_lines(results: Results) -> str:
    lines = []
    for row in measured_rows(results):
        for metric in row.metrics:
            for ours in results.ours:
                for peer in results.peers:
                    found = ratio(results, row.name, metric, ours.key, peer.key)
                    if found is None:
                        continue
                    target = target_for(row.name, metric, ours.backend, absolute=False)
                    met = "" if target is None else "✓" if target.met(found.value) else "✗"
                    cells = [found.value, found.minimum, found.maximum]
                    lines.append(
                        [
                            line_title(row, metric),
                            f"{ours.label} / {peer.label}",
                            *[times(cell) for cell in cells],
                            f"{_bound(target)} {met}" if target else "",
                        ]
                    )
    return table(["", "ratio of", "medians", "min", "max", "target"], lines)


def full_report(results: Results) -> str:
    """Return the complete report: the short table, targets, and all values."""
    settings = results.settings
    parts = [
        "# Benchmark",
        "",
        f"Medians of {settings['rounds']} interleaved rounds of {settings['seconds']:g} s.",
        "A ratio is the quotient of two medians; the range of single rounds is in brackets.",
        one_line(results.machine) + ".",
        "",
        headline_table(results),
        *_mixed_section(results),
        *_problems(results),
        "",
        "## Targets",
        "",
        _verdict_table(results),
        "",
        "## Ratios",
        "",
        _ratio_lines(results),
        "",
        "## Figures",
        "",
        _figure_table(results),
        "",
        "## Servers",
        "",
        *[f"- {s.label}: `{s.command}`, version {s.version}" for s in results.servers],
        "",
    ]
    return "\n".join(parts)
