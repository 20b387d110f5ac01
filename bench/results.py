"""The results of a benchmark, run by run, and their file format."""

from __future__ import annotations

import dataclasses
import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

__all__ = ["Results", "ServerInfo", "load", "save"]

#: Increased when files of the previous format can no longer be read.
FORMAT = 1


@dataclass(frozen=True)
class ServerInfo:
    """One column of the tables."""

    key: str
    label: str
    version: str
    command: str
    ours: bool
    backend: str = ""
    #: keys of the two servers of a mixed system, in alternating order
    members: tuple[str, ...] = ()


@dataclass
class Results:
    """The values as ``runs[row][server][round][metric]``, and the reasons for missing ones."""

    machine: dict[str, Any]
    settings: dict[str, Any]
    servers: list[ServerInfo]
    #: mixed systems of this server and a peer, which only some rows have
    mixed: list[ServerInfo] = field(default_factory=list)
    runs: dict[str, dict[str, list[dict[str, float]]]] = field(default_factory=dict)
    #: ``failures[row][server]``: lost messages, an unexpected end of a server, a timeout
    failures: dict[str, dict[str, str]] = field(default_factory=dict)
    #: rows that could not be measured here, with the reason
    skipped: dict[str, str] = field(default_factory=dict)

    def values(self, row: str, server: str, metric: str) -> list[float]:
        """Return one metric of all rounds, the earliest first; empty if there is none."""
        runs = self.runs.get(row, {}).get(server, [])
        return [run[metric] for run in runs if metric in run]

    @property
    def ours(self) -> list[ServerInfo]:
        """The variants of this server."""
        return [server for server in self.servers if server.ours]

    @property
    def peers(self) -> list[ServerInfo]:
        """The other servers, for comparison."""
        return [server for server in self.servers if not server.ours]


def _server(document: dict[str, Any]) -> ServerInfo:
    return ServerInfo(**{**document, "members": tuple(document.get("members", ()))})


def save(results: Results, path: Path, extra: dict[str, Any]) -> None:
    """Write the results as JSON; ``extra`` contains the derived tables, for readers of the file."""
    document = {"format": FORMAT, **dataclasses.asdict(results), **extra}
    # an interruption must not cost the rows that were saved before
    unfinished = path.with_suffix(".tmp")
    unfinished.write_text(json.dumps(document, indent=1) + "\n")
    unfinished.replace(path)


def load(path: Path) -> Results:
    """Read a file of :func:`save`, without the derived tables, which are computed when needed.

    :raises ValueError: this is not such a file.
    """
    document = json.loads(path.read_text())
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise ValueError(f"{path}: not a benchmark result of format {FORMAT}")
    try:
        return Results(
            machine=document["machine"],
            settings=document["settings"],
            servers=[_server(server) for server in document["servers"]],
            mixed=[_server(server) for server in document.get("mixed", [])],
            runs=document["runs"],
            failures=document["failures"],
            skipped=document["skipped"],
        )
    except (KeyError, TypeError) as error:
        raise ValueError(f"{path}: {error!r}") from error
