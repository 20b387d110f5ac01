"""The progress of long work: a bar on a terminal, and otherwise a line from time to time."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pubsub.admin.bar import progress_bar
from pubsub.admin.terminal import printable

if TYPE_CHECKING:
    from pubsub.admin.backups.pieces import Progress

__all__ = ["in_units", "showing_progress"]

#: Seconds between two lines.
_LOG_INTERVAL = 10.0


def in_units(size: float) -> str:
    """Bytes for people."""
    for unit in ("KiB", "MiB", "GiB"):
        if (size := size / 1024) < 1024 or unit == "GiB":
            break
    return f"{size:,.1f} {unit}"


@contextmanager
def showing_progress(label: str, size: int) -> Iterator[Progress]:
    """Yield a function that gets bytes, of about ``size`` in all."""
    done, next_line = 0, time.monotonic() + _LOG_INTERVAL

    def log(more: int) -> None:
        nonlocal done, next_line
        done += more
        if time.monotonic() >= next_line:
            next_line = time.monotonic() + _LOG_INTERVAL
            text = f"{label}: {in_units(done)} of about {in_units(max(size, done))}"
            sys.stderr.write(printable(text) + "\n")

    if sys.stderr.isatty():
        with progress_bar(label, size) as bar:
            yield bar.update
    else:
        yield log
