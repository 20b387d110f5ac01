"""What a server uses of memory, descriptors and disk, and whether that stays level.

A run has four quarters. The first fills streams and caches, and does not count. Each of the others
is represented by its median, which ignores the peaks of events. A resource is *level* unless

- it rises by more than its ``drift`` from the second quarter to the third, and again to the fourth,
- or by more than its ``step`` from the second to the fourth.

A leak rises twice, while a heap that has met a larger surge than before rises once. The Raft log
grows by design until it recycles its files, so it is held to its documented size instead.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import NamedTuple

_MIB = 2**20
#: A shorter run is still filling streams and caches after its first quarter.
MIN_SECONDS = 80 * 60
#: MiB: the documented size, and four files that wait to be recycled.
MAX_RAFT_LOG = 256 + 16


class Tolerance(NamedTuple):
    drift: int
    step: int


TOLERANCES = {
    "memory": Tolerance(drift=4, step=64),
    "descriptors": Tolerance(drift=2, step=16),
    "disk": Tolerance(drift=2, step=16),
}


class Sample(NamedTuple):
    """Sizes are in MiB. ``descriptors`` and ``disk`` exclude the files of the Raft log."""

    seconds: float
    memory: float
    descriptors: int
    disk: float
    raft_log: float

    def __str__(self) -> str:
        return (
            f"memory {self.memory:.1f} MiB, descriptors {self.descriptors}, "
            f"disk {self.disk:.1f} MiB, Raft log {self.raft_log:.0f} MiB"
        )


def measure(seconds: float, pid: int, store: Path) -> Sample:
    """Return the anonymous memory and descriptors of a process, and the blocks of its store."""
    raft, others = [], []
    for directory, _, names in os.walk(store):
        for name in ".", *names:
            # The server removes files meanwhile.
            with suppress(FileNotFoundError):
                size = 512 * Path(directory, name).stat().st_blocks / _MIB
                (raft if name.endswith(".raft") else others).append(size)
    assert raft, f"{store} has no Raft log"
    descriptors = len(os.listdir(f"/proc/{pid}/fd")) - len(raft)
    # The kernel drops the pages of programs and libraries at any time, and reads them again.
    (kib,) = re.findall(r"(?m)^RssAnon:\s+(\d+) kB$", Path(f"/proc/{pid}/status").read_text())
    return Sample(seconds, int(kib) / 1024, descriptors, sum(others), sum(raft))


def judge(samples: Sequence[Sample], seconds: float) -> tuple[bool, list[str]]:
    """Return whether a run of that length has passed, and the lines of the verdict."""
    if seconds < MIN_SECONDS:
        return True, [f"growth NOT JUDGED: that takes at least {MIN_SECONDS // 60} minutes"]
    quarters = [[each for each in samples if 4 * each.seconds // seconds == n] for n in (1, 2, 3)]
    if not all(quarters):
        return False, ["a quarter of the run has no samples"]
    passed, lines = True, []
    for name in *TOLERANCES, "raft_log":
        second, third, fourth = (median(getattr(each, name) for each in q) for q in quarters)
        if name in TOLERANCES:
            drift, step = TOLERANCES[name]
            grows = min(third - second, fourth - third) > drift or fourth - second > step
            verdict = "GROWS" if grows else "is level"
        else:
            grows = max(second, third, fourth) > MAX_RAFT_LOG
            verdict = "GROWS beyond its limit" if grows else "is within its limit"
        passed &= not grows
        lines.append(f"{name} {verdict}: medians {second:.1f}, {third:.1f}, {fourth:.1f}")
    return passed, lines
