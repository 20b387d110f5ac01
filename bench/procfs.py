"""CPU time and memory of a process and its children, read from ``/proc``."""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

__all__ = [
    "ProcessStat",
    "Sample",
    "cpu_time",
    "is_waiting",
    "parse_stat",
    "parse_status",
    "sample",
    "total",
]

_TICKS = os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class ProcessStat:
    """The required fields of a line of ``/proc/PID/stat``."""

    pid: int
    parent: int
    #: CPU time of its threads and of ended children, user and system
    cpu_ticks: int


@dataclass(frozen=True)
class Sample:
    """The CPU time and memory (in bytes) of a process and its descendants."""

    cpu_seconds: float
    rss: int
    hwm: int


def cpu_time(pid: int) -> float:
    """Return the CPU time of all threads of one process in seconds, exact to a nanosecond.
    ``/proc`` counts in hundredths of a second.

    :raises OSError: the process has ended.
    """
    # the result of clock_getcpuclockid(3) on Linux, which Python does not offer
    return time.clock_gettime(~pid << 3 | 2)


def is_waiting(pid: int, proc: Path = Path("/proc")) -> bool:
    """Whether no thread of a process is running, or waits for a processor or a disk."""
    for thread in (proc / str(pid) / "task").iterdir():
        with contextlib.suppress(OSError):  # the thread has ended in the meantime
            if (thread / "stat").read_text().rpartition(")")[2].split()[0] in ("R", "D"):
                return False
    return True


def total(samples: Sequence[Sample]) -> Sample:
    """Return the total of several processes."""
    return Sample(
        sum(one.cpu_seconds for one in samples),
        sum(one.rss for one in samples),
        sum(one.hwm for one in samples),
    )


def parse_stat(text: str) -> ProcessStat:
    """Parse a ``/proc/PID/stat`` (proc(5)); the name may contain spaces and brackets."""
    head, _, tail = text.rpartition(")")
    fields = tail.split()
    # after the name: state, ppid, …; utime, stime, cutime, cstime are fields 14 to 17
    return ProcessStat(int(head.split("(", 1)[0]), int(fields[1]), sum(map(int, fields[11:15])))


def parse_status(text: str) -> tuple[int, int]:
    """Return VmRSS and VmHWM of a ``/proc/PID/status`` in bytes; 0 for a process without memory."""
    found = dict(re.findall(r"^(VmRSS|VmHWM):\s+(\d+) kB$", text, re.MULTILINE))
    return 1024 * int(found.get("VmRSS", 0)), 1024 * int(found.get("VmHWM", 0))


def _stats(proc: Path) -> dict[int, ProcessStat]:
    stats = {}
    for entry in proc.iterdir():
        if entry.name.isdigit():
            try:
                stat = parse_stat((entry / "stat").read_text())
            except OSError, ValueError, IndexError:
                continue  # the process has ended in the meantime
            stats[stat.pid] = stat
    return stats


def _family(pid: int, stats: dict[int, ProcessStat]) -> list[int]:
    family = [pid] if pid in stats else []
    for member in family:
        family.extend(stat.pid for stat in stats.values() if stat.parent == member)
    return family


def sample(pid: int, proc: Path = Path("/proc")) -> Sample:
    """Return the CPU time and memory of ``pid`` and its descendants; zeros if the process has
    ended."""
    stats = _stats(proc)
    ticks = rss = hwm = 0
    for member in _family(pid, stats):
        ticks += stats[member].cpu_ticks
        try:
            one_rss, one_hwm = parse_status((proc / str(member) / "status").read_text())
        except OSError:
            continue
        rss += one_rss
        hwm += one_hwm
    return Sample(ticks / _TICKS, rss, hwm)
