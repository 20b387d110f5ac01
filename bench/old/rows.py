"""The rows, and how one of them is measured."""

from __future__ import annotations

import contextlib
import statistics
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from bench.old.buckets import Even, Expiring, HotAndCold, Log, Ring
from bench.old.copies import CatchUp, Mirror, Restore
from bench.old.mqtt import Mqtt
from bench.old.queues import OrderPerKey, Priorities, Queue, SubjectPerJob, Turns
from bench.old.site import MIB, open_site
from bench.old.workload import Size, Workload
from bench.procfs import cpu_time
from bench.servers import Server

__all__ = ["ROWS", "Figures", "Row", "measure"]

#: By ``young`` or ``old``, and then by the name of the figure.
Figures = dict[str, dict[str, float]]
Show = Callable[[str], None]

#: Seconds without work that count as rest: after a history, and after an operation or a start.
_LONG_REST, _SHORT_REST = 3.0, 0.03
_ROUNDS, _STARTS = 9, 3


@dataclass(frozen=True)
class Row:
    """A workload on one kind of store."""

    name: str
    workload: type[Workload]
    size: Size
    #: see :func:`bench.old.site.open_site`
    storage: str = "file"

    def runs_on(self, server: Server) -> bool:
        """Whether a server has the row's store."""
        return server.ours or self.storage not in ("sqlite", "postgresql")

    def sizes(self, scale: int) -> dict[str, Size]:
        """Return the sizes by age. Both numbers shrink, so their ratio remains."""
        live = max(self.size.live // scale, 2)
        if self.size.apart == 1:
            return {"old": Size(live, live)}
        return {"young": Size(live, live), "old": Size(live, live * self.size.apart)}


# A block of the index has 4,096 sequences. These leave one or two messages in each.
_COLD = Size(5000, 5000 * 2048)
_LEFT = Size(500, 500 * 4000)
_BACKUP = Size(10_000, 10_000 * 4096)
_EVEN = Size(50_000, 10_000_000)
_RING = Size(10_000, 2_000_000)

ROWS = (
    Row("hot-cold", HotAndCold, _COLD),
    Row("hot-cold-memory", HotAndCold, _COLD, "memory"),
    Row("hot-cold-replicas", HotAndCold, _COLD, "replicas"),
    Row("even", Even, _EVEN),
    Row("even-memory", Even, _EVEN, "memory"),
    Row("ttl", Expiring, Size(2500, 2500 * 4097)),
    Row("queue", Queue, _LEFT),
    Row("subjects", SubjectPerJob, _LEFT),
    Row("subjects-memory", SubjectPerJob, _LEFT, "memory"),
    Row("subjects-replicas", SubjectPerJob, Size(250, 250 * 4000), "replicas"),
    Row("subjects-sqlite", SubjectPerJob, Size(250, 250 * 2000), "sqlite"),
    Row("order", OrderPerKey, _LEFT),
    Row("turns", Turns, Size(250, 250 * 4000)),
    Row("priorities", Priorities, _LEFT),
    Row("ring", Ring, _RING),
    Row("ring-memory", Ring, _RING, "memory"),
    Row("ring-postgresql", Ring, _RING, "postgresql"),
    Row("mqtt", Mqtt, Size(1000, 1000 * 301)),
    Row("restore", Restore, _BACKUP),
    Row("mirror", Mirror, _BACKUP),
    Row("catch-up", CatchUp, _BACKUP, "replicas"),
    Row("log", Log, Size(10_000_000, 10_000_000)),
)


def _at_rest(work: Workload) -> dict[str, float]:
    site = work.site
    work.check()
    site.rest(_LONG_REST)
    figures = {"memory": site.memory()}
    if site.storage != "memory":
        figures["disk"] = site.disk()
    if isinstance(work, Restore):
        figures["peak"] = site.memory(peak=True)
    return figures


def _operate(work: Workload) -> dict[str, float]:
    """Return the microseconds of CPU time for a message of each operation."""
    site, figures = work.site, {}
    for name, operation in work.operations().items():
        work.prepare()
        site.rest(_SHORT_REST)
        before = site.cpu()
        count = sum(operation() for _ in range(work.calls))
        site.rest(_SHORT_REST)
        figures[name] = 1e6 * (site.cpu() - before) / count
    return figures


def _restart(work: Workload) -> dict[str, float]:
    member = work.site.restart()
    work.check()
    work.site.rest(10 * _SHORT_REST)
    return {"start": cpu_time(member.pid), "restarted": work.site.memory_of(member)}


def _in_turns(
    works: Mapping[str, Workload], step: Callable[[Workload], dict[str, float]], rounds: int
) -> Figures:
    """Return the medians. The sites take turns, so that a busy machine slows both alike."""
    found: dict[str, dict[str, list[float]]] = {age: defaultdict(list) for age in works}
    for _ in range(rounds):
        for age, work in works.items():
            for name, value in step(work).items():
                found[age][name].append(value)
    return {
        age: {name: statistics.median(values) for name, values in figures.items()}
        for age, figures in found.items()
    }


def measure(row: Row, server: Server, scale: int, show: Show) -> Figures:
    """Build the sites of a row, and return their figures.

    :param show: is called with the progress.
    """
    with contextlib.ExitStack() as stack:
        works = {}
        for age, size in row.sizes(scale).items():
            site = open_site(server, row.storage, stack, mqtt=row.workload.needs_mqtt)
            works[age] = row.workload(site, size)
            for share in works[age].fill():
                site.maintain()
                show(f"{age}, {min(share, 1):.0%} written")
        if row.workload is Log:
            works["old"].site.rest(_LONG_REST)
            memory = _restart(works["old"])["restarted"]
            return {"old": {"message": memory * MIB / works["old"].size.live}}
        # Operations precede the starts, since a start also ends what slows a server down.
        steps = {"resting": (_at_rest, 1)}
        steps["operations"] = (_operate, _ROUNDS if row.workload.calls > 1 else _STARTS)
        if row.storage != "memory":
            steps["starts"] = (_restart, _STARTS)
        figures: Figures = {age: {} for age in works}
        for title, (step, rounds) in steps.items():
            show(title)
            for age, found in _in_turns(works, step, rounds).items():
                figures[age].update(found)
        return figures
