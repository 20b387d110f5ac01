"""The metrics of the process: memory, descriptors, garbage collection, and pauses of the reactor.

The names that begin with ``process`` and ``python`` are those of all programs that Prometheus
watches.
"""

from __future__ import annotations

import gc
import os
import sys
import time
from typing import TYPE_CHECKING, Any

from pubsub.monitor.metrics.table import (
    COUNTER,
    HISTOGRAM,
    Labelled,
    Metric,
    MetricGroup,
    one_row,
)

if TYPE_CHECKING:
    from pubsub.monitor.metrics.table import Rows, Scrape

__all__ = ["GARBAGE", "PAUSES", "PROCESS"]

_DESCRIPTORS = "/proc/self/fd" if os.path.isdir("/proc/self/fd") else "/dev/fd"
#: The number of descriptors that are counted at once.
_COUNTED = 256


def _process(scrape: Scrape) -> Rows:
    limit = None
    if sys.platform != "win32":
        import resource

        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    descriptors = yield from count_descriptors()
    yield Labelled(
        (),
        {
            "rss": scrape.state.usage().rss,
            "cpu": time.process_time(),
            "descriptors": descriptors,
            "limit": limit,
        },
    )


def count_descriptors(directory: str = _DESCRIPTORS) -> Any:
    """Count a directory of open descriptors in steps; ``None`` without such a directory.

    Linux 6.2 and later has the number of open descriptors as the size of their directory.
    """
    try:
        known = os.stat(directory).st_size
        if known and sys.platform == "linux":
            return known
        number = 0
        with os.scandir(directory) as found:
            for _ in found:
                number += 1
                if number % _COUNTED == 0:
                    yield None
    except OSError:
        return None
    # one of them was for the directory
    return number - 1


PROCESS = MetricGroup(
    "process",
    "The process",
    (),
    (
        Metric(
            "process_resident_memory_bytes", "Resident memory in bytes.", lambda each: each["rss"]
        ),
        Metric(
            "process_cpu_seconds_total",
            "CPU time of the process in seconds.",
            lambda each: each["cpu"],
            COUNTER,
        ),
        Metric(
            "process_open_fds",
            "Open descriptors: connections and files.",
            lambda each: each["descriptors"],
        ),
        Metric("process_max_fds", "The limit of open descriptors.", lambda each: each["limit"]),
    ),
    _process,
)


def _garbage(scrape: Scrape) -> Rows:
    # PyPy's collector has other statistics
    found = gc.get_stats() if sys.implementation.name == "cpython" else ()
    for generation, stats in enumerate(found):
        yield Labelled((str(generation),), stats)


GARBAGE = MetricGroup(
    "garbage",
    "Garbage collection",
    ("generation",),
    (
        Metric(
            "python_gc_collections_total",
            "Garbage collections.",
            lambda stats: stats["collections"],
            COUNTER,
        ),
        Metric(
            "python_gc_objects_collected_total",
            "Objects that garbage collections have freed.",
            lambda stats: stats["collected"],
            COUNTER,
        ),
    ),
    _garbage,
)

PAUSES = MetricGroup(
    "pauses",
    "Pauses",
    (),
    (
        Metric(
            "pubsub_event_loop_lag_seconds",
            "How late timers ran: how long a client may have waited.",
            lambda pauses: pauses.lag,
            HISTOGRAM,
        ),
        Metric(
            "pubsub_event_loop_turn_seconds",
            "Length of sampled turns of the reactor.",
            lambda pauses: pauses.turns,
            HISTOGRAM,
        ),
        Metric(
            "pubsub_gc_pause_seconds",
            "Length of garbage collections.",
            lambda pauses: pauses.collections,
            HISTOGRAM,
        ),
    ),
    one_row(lambda scrape: scrape.pauses),
)
