"""``/debug/vars``: the command line, and statistics of memory, in the form of Go's ``expvar``.

Programs that read this page expect the fields of Go's ``runtime.MemStats``. Those without a
counterpart in Python are 0.
"""

from __future__ import annotations

import gc
import re
import sys
from collections.abc import Iterable, Iterator
from typing import Any

from pubsub.logs.redaction import REDACTED, is_secret_name, redact
from pubsub.state.interfaces import IServerState

__all__ = ["expvarz", "safe_arguments"]

#: the fields of ``runtime.MemStats`` that are integers, in their order
_NUMBERS = (
    "Alloc", "TotalAlloc", "Sys", "Lookups", "Mallocs", "Frees", "HeapAlloc", "HeapSys", "HeapIdle",
    "HeapInuse", "HeapReleased", "HeapObjects", "StackInuse", "StackSys", "MSpanInuse", "MSpanSys",
    "MCacheInuse", "MCacheSys", "BuckHashSys", "GCSys", "OtherSys", "NextGC", "LastGC",
    "PauseTotalNs",
)  # fmt: skip
#: those that contain the resident memory of the process
_MEMORY = ("Alloc", "TotalAlloc", "Sys", "HeapAlloc", "HeapSys", "HeapInuse")
#: the length of Go's ring buffers for the latest garbage collections
_PAUSES = 256
#: ``--auth`` is a token
_AUTH = "auth"


def expvarz(state: IServerState) -> dict[str, Any]:
    """Create the page, as a dictionary."""
    return {"cmdline": list(safe_arguments(sys.argv)), "memstats": _memstats(state)}


def _memstats(state: IServerState) -> dict[str, Any]:
    blocks = sys.getallocatedblocks()
    return {
        **dict.fromkeys(_NUMBERS, 0),
        **dict.fromkeys(_MEMORY, state.usage().rss),
        **dict.fromkeys(("Mallocs", "HeapObjects"), blocks),
        "PauseNs": [0] * _PAUSES,
        "PauseEnd": [0] * _PAUSES,
        "NumGC": sum(generation["collections"] for generation in gc.get_stats()),
        "NumForcedGC": 0,
        "GCCPUFraction": 0,
        "EnableGC": gc.isenabled(),
        "DebugGC": bool(gc.get_debug()),
        "BySize": [],
    }


def safe_arguments(arguments: Iterable[str]) -> Iterator[str]:
    """Yield the arguments of a command line, with secrets replaced: those in URLs, and the values
    of options such as ``--pass`` and ``--db-password``."""
    is_value = False
    for argument in arguments:
        name, equals, _ = argument.partition("=")
        words = re.split("[-_]", name) if argument.startswith("-") else ()
        if is_value:
            is_value = False
            yield REDACTED
        elif any(word == _AUTH or is_secret_name(word) for word in words):
            is_value = not equals
            yield f"{name}={REDACTED}" if equals else argument
        else:
            yield redact(argument)
