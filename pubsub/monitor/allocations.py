"""Measures which lines of the source allocate memory that stays in use, with ``tracemalloc``.

Everything that Python allocates meanwhile takes several times as long. Compiled routers allocate
the memory for messages themselves, so it is neither delayed nor measured.

``tracemalloc`` returns the list of all blocks at once, for which all clients wait. So the
measurement ends as soon as there are :data:`MOST` bytes of records. Blocks that were freed have no
record, so a leak appears among the first ones.
"""

from __future__ import annotations

import gc
import tracemalloc
from typing import TYPE_CHECKING, TypeAlias

from twisted.internet.task import deferLater

from pubsub.errors import PubSubError
from pubsub.steps import for_each

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.steps import Steps

__all__ = ["MOST", "Lines", "allocations"]

#: Bytes of tracemalloc's records, which need 50 to 90 bytes each. So many are listed in 10 ms.
MOST = 1_500_000
#: Seconds between two looks at the records.
_CHECK = 0.05

#: number and bytes of the blocks, by file and line
Lines: TypeAlias = "dict[tuple[str, int], list[int]]"


def allocations(clock: IReactorTime, seconds: float) -> Steps[tuple[float, Lines]]:
    """Return the blocks that were allocated from now on and are in use at the end, and the duration
    of the measurement.

    :param seconds: the longest duration.
    :raises PubSubError: this is not possible now.
    """
    if tracemalloc.is_tracing():
        raise PubSubError("memory is already being measured")
    start = clock.seconds()
    tracemalloc.start()
    try:
        while (left := start + seconds - clock.seconds()) > 0 and _records() < MOST:
            yield deferLater(clock, min(left, _CHECK))
        passed = clock.seconds() - start
        if _records() > 2 * MOST:
            raise PubSubError(f"too many blocks were allocated within {_CHECK} seconds")
        traces = _snapshot().traces
    finally:
        tracemalloc.stop()
    lines: Lines = {}

    def add(trace: tracemalloc.Trace) -> None:
        frame = trace.traceback[0]
        row = lines.setdefault((frame.filename, frame.lineno), [0, 0])
        row[0] += 1
        row[1] += trace.size

    yield from for_each(traces, add)
    return passed, lines


def _records() -> int:
    return tracemalloc.get_tracemalloc_memory()


def _snapshot() -> tracemalloc.Snapshot:
    """Return the records. The garbage collector would double the time for this."""
    collects = gc.isenabled()
    gc.disable()
    try:
        return tracemalloc.take_snapshot()
    finally:
        if collects:
            gc.enable()
