"""Runs the old server of each row under a memory limit that the kernel enforces.

A row may be refused or killed only if the peer does not complete it within two thirds of that
limit. So the peer runs only after a failure.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable
from dataclasses import dataclass, replace

from bench.cgroups import Cgroups, MemoryLimit, new_cgroup
from bench.generator import Failure
from bench.old.rows import Row
from bench.old.site import MIB, Site, open_site
from bench.procfs import sample
from bench.servers import Server, ServerFailed

__all__ = ["Outcome", "judge", "run_limited"]

#: A server logs the first refusal of each kind. The rows ask for few answers, and a mirror or a
#: catch-up only waits.
_REFUSAL = re.compile(r".*(insufficient \w* ?resources|drops messages).*")
#: The share of its limit at which Go's collector is told to work harder, as is usual.
_GO_SHARE = 0.9


@dataclass
class Outcome:
    """How a run has ended.

    :ivar failure: ``""`` if it is complete.
    :ivar peak: the most resident memory of any server, in MiB.
    """

    failure: str = ""
    peak: int = 0

    def __str__(self) -> str:
        return self.failure.partition("\n")[0] or f"complete in {self.peak} MiB"


def _inspect(site: Site, limit: MemoryLimit, outcome: Outcome) -> None:
    """:raises Failure: a server was killed, or has refused work."""
    if limit.kills():
        raise Failure("killed")
    for member in site.members:
        if refusal := _REFUSAL.search(member.log_text()):
            raise Failure(f"refused: {refusal[0]}")
        outcome.peak = max(outcome.peak, sample(member.pid).hwm // MIB)


def _endure(row: Row, site: Site, scale: int, inspect: Callable[[str], None]) -> None:
    """The history, each operation, and a start."""
    work = row.workload(site, row.sizes(scale)["old"])
    for share in work.fill():
        site.maintain()
        inspect(f"{min(share, 1):.0%} written")
    work.check()
    for name, operation in work.operations().items():
        inspect(name)
        work.prepare()
        for _ in range(work.calls):
            operation()
    if row.storage != "memory":
        inspect("start")
        site.restart()
        work.check()
    site.rest(0.3)
    inspect("complete")


def run_limited(
    row: Row, server: Server, scale: int, cgroups: Cgroups, mib: int, show: Callable[[str], None]
) -> Outcome:
    """Run a row with so many MiB for each server.

    :param show: is called with the progress.
    """
    outcome = Outcome()
    with contextlib.ExitStack() as stack:
        cgroup = stack.enter_context(new_cgroup(cgroups.parents["memory"], f"old-{os.getpid()}"))
        limit = MemoryLimit(cgroups.version, cgroup, mib * MIB)
        variables = () if server.ours else (("GOMEMLIMIT", f"{int(mib * _GO_SHARE)}MiB"),)
        server = replace(server, argv=(*limit.command, *server.argv), env=server.env + variables)

        def inspect(progress: str) -> None:
            _inspect(site, limit, outcome)
            show(progress)

        try:
            site = open_site(server, row.storage, stack, mqtt=row.workload.needs_mqtt)
            _endure(row, site, scale, inspect)
        except (Failure, ServerFailed, OSError) as error:
            outcome.failure = "killed" if limit.kills() else str(error) or repr(error)
    return outcome


def judge(
    row: Row, ours: Server, peer: Server | None, mib: int, run: Callable[[Server, int], Outcome]
) -> tuple[bool, str]:
    """Return whether a row passes, and why. Without the peer's store, it has to be complete.

    :param run: runs the row on a server with so many MiB.
    """
    outcome = run(ours, mib)
    if not outcome.failure or peer is None or not row.runs_on(peer):
        return not outcome.failure, str(outcome)
    theirs = run(peer, mib * 2 // 3)
    # any other failure of the peer says nothing about the memory that the row needs
    is_excused = theirs.failure == "killed" or "insufficient" in theirs.failure
    return is_excused, f"{outcome}; {peer.label} with {mib * 2 // 3} MiB: {theirs}"
