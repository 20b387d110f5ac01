"""Receives the names of signals on standard input, one per line.

On Windows, one process cannot send a signal to another, so the test fixtures use a pipe.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable

__all__ = ["read_signals"]


def read_signals(received: Callable[[str], object]) -> None:
    """Call ``received`` with each name, in a thread, since Windows cannot select on a pipe."""
    # While a thread reads a pipe, Windows blocks each other call on it. Loading a library and
    # starting a program make such calls on standard input, so that has to be another file.
    pipe = os.dup(0)
    nothing = os.open(os.devnull, os.O_RDONLY)
    os.dup2(nothing, 0)
    os.close(nothing)

    def read() -> None:
        # A buffered file has a lock, which a daemon thread must not hold when Python ends.
        with open(pipe, "rb", buffering=0) as lines:
            for line in lines:
                received(line.decode().strip())

    threading.Thread(target=read, name="pubsub signals", daemon=True).start()
