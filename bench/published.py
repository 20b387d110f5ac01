"""The rows that ``python -m bench --publish`` measures, and their tables in README and manual."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from statistics import median

from bench import publishing
from bench.machine import one_line
from bench.publishing import Conditions
from bench.report import figure_cell, headline_table, line_title, ratio_cell, table, times
from bench.results import Results
from bench.rows import Row
from bench.runner import participants
from bench.servers import named_version
from bench.summary import ratio, row_named

__all__ = [
    "SECTIONS",
    "complete_part",
    "conditions_of",
    "is_complete",
    "publish",
    "published_rows",
    "tables",
]

#: The tables of the manual, by the name in their marks. Together they take about 25 minutes. Rows
#: in which this server is slower stay when the list is shortened.
SECTIONS = {
    "messages": (
        *("publish-128", "flow-1-1-128", "flow-1-4-128", "flow-4-4-128", "flow-1-1-4096"),
        *("queue-1-4", "wildcard", "tls-1-1"),
    ),
    "requests": ("requests-1", "requests-16"),
    "websocket": ("websocket-1-1", "websocket-requests"),
    "accounts": ("permitted-128", "imported-1-1"),
    "servers": (
        *("routed-1-1", "routed-requests-1", "propagation", "death", "mesh-9", "gateway-1-1"),
        "leaf-1-1",
    ),
    "workers": ("workers-1-1", "workers-reconnect"),
    "streams": (
        *("store-4096", "store-always", "store-1", "store-1-always", "store-64-single"),
        *("store-1024", "store-full", "store-bucket", "postgresql-4096"),
        *("postgresql-1", "consume-in-order", "consume-acked", "consume-queue"),
        *("consume-keys-plain", "consume-keys-ordered"),
    ),
    "connections": (
        *("idle", "idle-tls", "reconnect-1", "reconnect-64", "reconnect-tls", "reconnect-tls-rsa"),
        *("subscriptions", "startup", "shutdown"),
    ),
}
#: The rows that are also measured without compiled modules.
WITHOUT_COMPILER = ("flow-1-1-128", "requests-16", "routed-1-1", "store-4096", "store-1")

#: Row, metric, backend and title of each line in the README: the good ones and the bad ones.
README_LINES = (
    ("flow-1-1-128", "rate", "native", "128 B from one publisher to one subscriber"),
    ("flow-1-1-4096", "rate", "native", "the same with 4 KiB"),
    ("tls-1-1", "rate", "native", "128 B with TLS"),
    ("routed-1-1", "rate", "native", "128 B between two servers of a cluster"),
    ("requests-16", "rate", "native", "requests of 16 clients"),
    ("requests-1", "p50", "native", "latency of a request"),
    ("store-4096", "rate", "native", "stored, 4,096 in flight; only pubsub waits for the disk"),
    ("store-1", "rate", "native", "stored, one at a time; only pubsub waits for the disk"),
    (
        "store-1-always",
        "rate",
        "native",
        "stored, one at a time; both with `sync_interval: always`",
    ),
    ("flow-1-1-128", "rate", "python", "without a compiler: 128 B to one subscriber"),
    ("store-4096", "rate", "python", "without a compiler: stored, 4,096 in flight"),
    ("idle", "bytes_each", "native", "memory of an idle connection"),
    ("startup", "rss", "native", "memory at the start"),
    ("startup", "ready", "native", "time to start"),
)


def published_rows() -> list[Row]:
    """Return the rows, those of the README first, each with the backends that the tables show."""
    names = [line[0] for line in README_LINES]
    names += [name for section in SECTIONS.values() for name in section]
    return [
        row_named(name)
        if name in WITHOUT_COMPILER
        else replace(row_named(name), backends=("native",))
        for name in dict.fromkeys(names)
    ]


def is_complete(results: Results, row: Row) -> bool:
    """Whether each server of a row has all rounds."""
    runs = results.runs.get(row.name, {})
    return all(
        len(runs.get(server.key, ())) == results.settings["rounds"]
        for server in participants(row, results.servers)
    )


def complete_part(results: Results) -> Results:
    """Return the results of only those published rows that are complete."""
    names = [row.name for row in published_rows() if is_complete(results, row)]
    return replace(results, runs={name: results.runs[name] for name in names})


def conditions_of(results: Results) -> Conditions:
    """Return the conditions for the text under each table.

    :raises ValueError: the results are not fit for the manual.
    """
    if {server.key for server in results.ours} != {"native", "python"} or len(results.peers) != 1:
        raise ValueError("--publish needs both backends, and one peer")
    found = Conditions(
        "python -m bench --publish",
        one_line(results.machine),
        list(dict.fromkeys(map(named_version, results.servers))),
        results.settings["rounds"],
        results.settings["seconds"],
    )
    found.check()
    if results.settings.get("quick"):
        raise ValueError("--publish needs the whole work of each row, not --quick")
    return found


def _readme_table(results: Results, names: Collection[str]) -> str:
    (peer,) = results.peers
    lines = []
    for name, metric, backend, title in README_LINES:
        if name in names:
            keys = backend, peer.key
            cells = [figure_cell(results, name, metric, key) for key in keys]
            ours, theirs = (results.values(name, key, metric) for key in keys)
            # the quotient of the two cells, which a reader can check
            found = times(median(ours) / median(theirs)) if ours and theirs else "–"
            lines.append([title, *cells, found])
    return table(["", "pubsub", peer.label, "ratio"], lines)


def _without_compiler(results: Results, names: Sequence[str]) -> str:
    (peer,) = results.peers
    lines = [
        [
            line_title(row_named(name), "rate"),
            figure_cell(results, name, "rate", "python"),
            *(
                ratio_cell(ratio(results, name, "rate", "python", to))
                for to in ("native", peer.key)
            ),
        ]
        for name in names
    ]
    return table(["", "pubsub python", "python / native", f"python / {peer.label}"], lines)


def tables(results: Results, names: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each table in the manual that has one of these rows."""
    compiled = replace(results, servers=[one for one in results.servers if one.key != "python"])
    for section, rows in SECTIONS.items():
        if runs := {name: results.runs[name] for name in rows if name in names}:
            yield section, headline_table(replace(compiled, runs=runs), targets=False)
    if slow := [name for name in WITHOUT_COMPILER if name in names]:
        yield "without a compiler", _without_compiler(results, slow)


def publish(results: Results) -> list[str]:
    """Write the complete rows into the README and the manual; return the names of the others.

    :raises ValueError: the results are not fit for the manual, or a page lacks its marks.
    """
    conditions = conditions_of(results)
    names = complete_part(results).runs
    if names:
        publishing.write(publishing.RESULTS_PAGE, dict(tables(results, names)), conditions)
        publishing.write("README.md", {"benchmarks": _readme_table(results, names)}, conditions)
    return [row.name for row in published_rows() if row.name not in names]
