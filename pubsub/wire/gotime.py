"""Times in the format of Go's JSON, which clients and tools parse."""

from __future__ import annotations

import time
from functools import lru_cache

__all__ = ["nanoseconds", "rfc3339"]

_SECOND = 1_000_000_000


def nanoseconds(seconds: float) -> int:
    """Convert a duration to nanoseconds, as in the JSON of Go's ``time.Duration``."""
    return round(seconds * _SECOND)


def rfc3339(seconds: float) -> str:
    """Format a time as Go's ``RFC3339Nano`` in UTC: RFC 3339 with as many decimals as necessary.

    :param seconds: since the epoch. A float has the precision of microseconds for current times, so
        the text has at most these.
    """
    whole, fraction = divmod(round(seconds * 1_000_000), 1_000_000)
    decimals = f".{fraction:06d}".rstrip("0") if fraction else ""
    return f"{_second(whole)}{decimals}Z"


@lru_cache(maxsize=1024)
def _second(seconds: int) -> str:
    """The text for a second. Monitoring pages often have many times in the same one."""
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))
