"""Counts the objects in memory by their type.

Python does not record where objects were created, and recording it would make the server many times
slower. The types usually show which part of the server needs memory.
"""

from __future__ import annotations

import gc
import sys

from pubsub.errors import PubSubError
from pubsub.monitor.stacks import Call
from pubsub.steps import Steps, for_each

__all__ = ["MAX_BLOCKS", "live_objects"]

#: The maximum number of allocated blocks with which all objects are listed. About half of them are
#: objects that the garbage collector knows, and to list those takes 10 ms at most.
MAX_BLOCKS = 600_000
#: The generations of the garbage collector for recent objects. The server limits their number.
_RECENT = (0, 1)
#: The number of references that are dropped in one step.
_FREED = 4096


def live_objects(*, recent: bool) -> Steps[dict[tuple[Call, ...], list[int]]]:
    """Return the number and bytes of the objects that were created since the start, in steps.

    The garbage collector does not know strings, numbers, and other objects without references.

    :param recent: count only objects that are younger than the latest garbage collections.
    :raises PubSubError: there are too many objects to count all of them.
    """
    blocks = sys.getallocatedblocks()
    if not recent and blocks > MAX_BLOCKS:
        raise PubSubError(f"too many memory blocks ({blocks}); use the allocs profile instead")
    objects: list[object] = []
    if recent:
        for generation in _RECENT:
            objects += gc.get_objects(generation)
    else:
        objects += gc.get_objects()
    counts: dict[type, list[int]] = {}

    def count(each: object) -> None:
        row = counts.setdefault(type(each), [0, 0])
        row[0] += 1
        row[1] += _size(each)

    yield from for_each(objects, count)
    # not `discard`, which would also empty lists that other parts of the server are using
    while objects:
        del objects[-_FREED:]
        yield
    return {
        (Call(f"{kind.__module__}.{kind.__qualname__}", "", 0),): row
        for kind, row in counts.items()
    }


def _size(value: object) -> int:
    try:
        return sys.getsizeof(value)
    except Exception:  # noqa: BLE001  code of any library
        return 0
