"""Finds the exceptions in the log of a server."""

from __future__ import annotations

import re

__all__ = ["logged_exception"]

#: The server's own mark (:mod:`pubsub.logs.formats`), and what Python or twistd's log writes.
_SIGNS = re.compile(r"\[exception\]|Traceback \(most recent call last\)")
#: Enough for a traceback.
_SHOWN = 3000


def logged_exception(log: str) -> str:
    """Return the log from the line of its first exception on, shortened; ``""`` if it has none."""
    found = _SIGNS.search(log)
    return log[log.rfind("\n", 0, found.start()) + 1 : found.end() + _SHOWN] if found else ""
