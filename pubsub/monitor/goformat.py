"""Durations and numbers in Go's format, which tools that read /varz expect."""

from __future__ import annotations

import math
from functools import lru_cache

from pubsub.config.durations import format_nanoseconds
from pubsub.wire.gotime import nanoseconds

__all__ = [
    "number",
    "rtt",
    "uptime",
]


def number(value: float) -> float | int:
    """A ``float64`` as in Go's JSON: whole numbers have no fraction."""
    return int(value) if math.isfinite(value) and value == int(value) else value


def rtt(seconds: float) -> str:
    """A round trip time as in /connz: values below a millisecond have no nanoseconds."""
    nanos = nanoseconds(seconds)
    if 1_000 < nanos < 1_000_000:
        nanos -= nanos % 1_000
    return format_nanoseconds(nanos)


@lru_cache(maxsize=1024)
def uptime(seconds: int) -> str:
    """nats-server's own format for long times: ``1y2d3h4m5s``, ``4m5s``, ``0s``.

    Many connections on a page have the same.
    """
    minutes, secs = divmod(max(0, seconds), 60)
    hours, mins = divmod(minutes, 60)
    days, hrs = divmod(hours, 24)
    years, ds = divmod(days, 365)
    if years:
        return f"{years}y{ds}d{hrs}h{mins}m{secs}s"
    if days:
        return f"{days}d{hrs}h{mins}m{secs}s"
    if hours:
        return f"{hrs}h{mins}m{secs}s"
    return f"{mins}m{secs}s" if minutes else f"{secs}s"
