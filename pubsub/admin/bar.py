"""A progress bar on a terminal."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TextIO

from pubsub.admin.terminal import printable

__all__ = ["ProgressBar"]

#: seconds between two changes of the bar
_INTERVAL = 0.1
_WIDTH = 30
_MIB = 2**20
#: moves to the beginning of the line, and erases it
_CLEAR = "\r\x1b[K"


class ProgressBar:
    """Shows how much of some work is done: ``ORDERS  [=======>     ]  58 %  120 MiB/s``.

    :param output: nothing is written unless it is a terminal.
    :param total: the number of bytes to process.
    :param seconds: a monotonic clock.
    """

    def __init__(
        self, output: TextIO, total: int, seconds: Callable[[], float] = time.monotonic
    ) -> None:
        self.label = ""
        self._output = output
        self._total = max(total, 1)
        self._seconds = seconds
        self._done = 0
        self._start = seconds()
        self._next = self._start + _INTERVAL
        self._shown = False
        self._enabled = output.isatty()

    def add(self, size: int) -> None:
        """Count processed bytes."""
        self._done += size
        if self._enabled and self._seconds() >= self._next:
            self._next = self._seconds() + _INTERVAL
            speed = self._done / _MIB / max(self._seconds() - self._start, 1e-9)
            self.show(self._done / self._total, f"{speed:.0f} MiB/s")

    def show(self, share: float, note: str) -> None:
        """Draw the bar at once, also for work that is not measured in bytes."""
        if not self._enabled:
            return
        share = min(share, 1.0)
        filled = round(share * _WIDTH)
        bar = ("=" * filled + ">")[:_WIDTH].ljust(_WIDTH)
        self._output.write(_CLEAR + printable(f"{self.label}  [{bar}] {share:4.0%}  {note}"))
        self._output.flush()
        self._shown = True

    def clear(self) -> None:
        """Erase the bar, so that something else can be written."""
        if self._shown:
            self._output.write(_CLEAR)
            self._output.flush()
            self._shown = False
