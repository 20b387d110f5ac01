"""Finds the exceptions in the log of a server."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

__all__ = ["LogFiles", "logged_exception"]

#: The server's own mark (:mod:`pubsub.logs.formats`), and what Python or twistd's log writes.
_SIGNS = re.compile(r"\[exception\]|Traceback \(most recent call last\)")
#: Enough for a traceback.
_SHOWN = 3000


def logged_exception(log: str) -> str:
    """Return the log from the line of its first exception on, shortened; ``""`` if it has none."""
    found = _SIGNS.search(log)
    return log[log.rfind("\n", 0, found.start()) + 1 : found.end() + _SHOWN] if found else ""


class LogFiles:
    """The files that a server logs to because of ``log_file``, without what they had before."""

    def __init__(self) -> None:
        self._offsets: dict[Path, int] = {}

    def add(self, path: Path) -> None:
        """Include what is appended to a file from now on."""
        self._offsets.setdefault(path, path.stat().st_size if path.is_file() else 0)

    def read(self) -> str:
        """Return the new text of all files."""
        texts = []
        for path, offset in self._offsets.items():
            # Reading a device or a pipe would block.
            if path.is_file():
                with suppress(OSError):
                    data = path.read_bytes()
                    # A file that has shrunk was rotated.
                    texts.append(data[offset:] if len(data) >= offset else data)
        return b"".join(texts).decode(errors="replace")
