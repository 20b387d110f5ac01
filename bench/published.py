"""The rows that ``python -m bench --publish`` measures, and their full table."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from bench.machine import one_line
from bench.metrics import format_value
from bench.publishing import Conditions
from bench.report import table
from bench.results import Results
from bench.rounds import Rounds
from bench.rows import Row
from bench.runner import Settings, participants
from bench.servers import named_version
from bench.summary import headline_metrics, row_named

__all__ = ["as_rounds", "conditions_of", "incomplete", "is_complete", "published_rows", "tables"]

#: Rows in which this server is slower stay when the list is shortened.
NAMES = (
    *("flow-1-1-128", "flow-1-1-4096", "tls-1-1", "websocket-1-1", "routed-1-1", "requests-16"),
    *("store-4096", "store-1", "consume-acked", "idle", "reconnect-tls", "startup"),
)
#: The rows that are also measured without compiled modules.
WITHOUT_COMPILER = ("flow-1-1-128", "routed-1-1", "store-4096")
#: The same work with ``sync_interval: always``, which only the peer needs.
_SYNCED = {"store-4096": "store-always", "store-1": "store-1-always"}


def published_rows() -> list[Row]:
    """Return the rows, each with the servers that the tables show."""
    return [
        replace(row_named(name), backends=() if name in WITHOUT_COMPILER else ("native",))
        for name in NAMES
    ] + [replace(row_named(synced), beside=name) for name, synced in _SYNCED.items()]


def is_complete(results: Results, row: Row) -> bool:
    """Whether each server of a row has all rounds."""
    runs = results.runs.get(row.name, {})
    return all(
        len(runs.get(server.key, ())) == results.settings["rounds"]
        for server in participants(row, results.servers)
    )


def incomplete(results: Results) -> list[str]:
    """Return the names of the published rows that lack a round."""
    return [row.name for row in published_rows() if not is_complete(results, row)]


def conditions_of(results: Results) -> Conditions:
    """Return the conditions for the text under each table.

    :raises ValueError: the results are not fit for the manual.
    """
    if {server.key for server in results.ours} != {"native", "python"} or len(results.peers) != 1:
        raise ValueError("--publish needs both backends, and one peer")
    flags = "".join(
        f" --{name} {results.settings[name]:g}"
        for name in ("rounds", "seconds")
        if results.settings[name] != getattr(Settings(), name)
    )
    found = Conditions(
        f"python -m bench{flags} --publish",
        one_line(results.machine),
        list(dict.fromkeys(map(named_version, results.servers))),
        results.settings["rounds"],
        results.settings["seconds"],
    )
    found.check()
    if results.settings.get("quick"):
        raise ValueError("--publish needs the whole work of each row, not --quick")
    return found


def as_rounds(results: Results) -> Rounds:
    """Return the results in the form of the other programs. ``NAME python`` has no compiler.

    :raises ValueError: the results are not fit for the manual.
    """
    conditions = conditions_of(results)
    if names := incomplete(results):
        raise ValueError(f"rounds are missing: {' '.join(names)}")
    (peer,) = results.peers
    labels = {"ours": "pubsub", "peer": peer.label, "always": f"{peer.label}, sync always"}
    found = Rounds(conditions, labels)
    for backend, suffix, rows in (("native", "", NAMES), ("python", " python", WITHOUT_COMPILER)):
        for name in rows:
            synced = results.runs.get(_SYNCED.get(name, ""), {})
            found.runs[name + suffix] = {
                "ours": [*results.runs[name][backend]],
                "peer": [*results.runs[name][peer.key]],
                "always": [*synced.get(peer.key, [{}] * conditions.rounds)],
            }
    return found


def tables(found: Rounds) -> dict[str, str]:
    """Return the table of :func:`as_rounds`, by its title."""
    lines = []
    for key in found.rows():
        name, _, backend = key.partition(" ")
        row = row_named(name)
        title = row.title + (", without a compiler" if backend else "")
        for metric in headline_metrics(row):
            cells = found.cells(key, metric, partial(format_value, metric))
            lines.append([f"{title}: {row.metric_title(metric)}", *cells])
    return {"Messages, streams and connections": table(found.header(), lines)}
