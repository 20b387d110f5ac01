"""Measures one system: stores messages, and reads them again."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import Any

from bench import go_programs
from bench.alternatives.systems import System, running
from bench.procfs import sample

__all__ = ["METRICS", "build", "measure"]

HERE = Path(__file__).parent
#: the figures of each system, with their units
METRICS = {
    "alone": "one at a time: messages per second",
    "alone-p50": "one at a time: ms until confirmed, median",
    "alone-p99": "one at a time: ms until confirmed, 99 %",
    "together": "together: messages per second",
    "together-p50": "together: ms until confirmed, median",
    "together-p99": "together: ms until confirmed, 99 %",
    "cpu": "together: µs of CPU time for each message",
    "read": "read: messages per second",
    "memory": "MB of memory at the end",
    "disk": "bytes on disk for each message",
}
#: Clients whose speed of reading says nothing. RabbitMQ sends a stream in the parts in which it was
#: stored. These are small here, and each needs 40 ms, until TCP acknowledges the one before.
_NOT_READ = ("stream",)
#: Seconds of load before the measurement, if a system needs more than the others.
_WARMING = {"kafka": 10}


def build(folder: Path) -> Path:
    """Build the program that uses the systems; return its path.

    :raises ServerFailed: that is not possible.
    """
    return go_programs.build(HERE / "load", folder)


def _load(program: Path, *arguments: str) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(go_programs.output(program, *arguments))
    return found


def _size(folder: Path) -> int:
    """The bytes that the files of a folder occupy."""
    return sum(512 * path.stat().st_blocks for path in folder.rglob("*") if path.is_file())


def measure(
    system: System, program: Path, publishers: int, size: int, seconds: float
) -> dict[str, float]:
    """Return the figures of one system, by the names in :data:`METRICS`.

    A figure that could not be measured is missing.

    :param publishers: how many messages wait for their confirmation when they are sent together.
    :raises ServerFailed: the system does not work.
    """
    with (
        tempfile.TemporaryDirectory(prefix="pubsub-alternatives-") as directory,
        running(system, Path(directory)) as (pid, address),
    ):
        client = ("-system", system.client, "-address", address, "-size", str(size))
        empty = _size(Path(directory, "data"))
        # creates the stream, and lets virtual machines compile their code
        warming = str(max(seconds, _WARMING.get(system.client, 0)))
        first = _load(program, *client, "-seconds", warming, "-publishers", str(publishers))
        started = sample(pid)
        together = _load(program, *client, "-seconds", str(seconds), "-publishers", str(publishers))
        ended, full = sample(pid), _size(Path(directory, "data"))
        alone = _load(program, *client, "-seconds", str(seconds))
        count = first["messages"] + together["messages"]
        read = {}
        if system.client not in _NOT_READ:
            read = _load(program, *client, "-read", str(count))
        memory = sample(pid).rss
    stored = together["messages"]
    figures = {
        "alone": alone["messages"] / alone["seconds"],
        "alone-p50": alone["p50"],
        "alone-p99": alone["p99"],
        "together": stored / together["seconds"],
        "together-p50": together["p50"],
        "together-p99": together["p99"],
        "cpu": 1e6 * (ended.cpu_seconds - started.cpu_seconds) / stored,
        "memory": memory / 1e6,
        "disk": (full - empty) / count,
    }
    return {**figures, "read": count / read["seconds"]} if read else figures
