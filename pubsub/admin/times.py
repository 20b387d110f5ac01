"""The times that flags take."""

from __future__ import annotations

import time
from contextlib import suppress
from datetime import datetime

from pubsub.config.durations import parse_with_days
from pubsub.errors import UsageError
from pubsub.jetstream.fields import InvalidField, parse_moment

__all__ = ["parse_time"]


def parse_time(flag: str, text: str) -> int:
    """Return a time, or an age, in nanoseconds since 1970.

    :raises UsageError: it is neither.
    """
    with suppress(InvalidField):
        return parse_moment(text)
    with suppress(ValueError, OverflowError):
        return round(datetime.fromisoformat(text).timestamp() * 1e6) * 1000
    with suppress(ValueError):
        if (ago := parse_with_days(text)) >= 0:
            return time.time_ns() - round(ago * 1e9)
    raise UsageError(
        f"{flag} needs a time such as 2026-01-31T14:00:00Z, or an age such as 2h or 7d"
    )
