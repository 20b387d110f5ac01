"""What the stage shows while it works, and how it waits."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

#: Seconds for any one step. A rolling restart of five pods takes minutes on a busy machine.
PATIENCE = 600
#: Seconds between two signs of life during a wait.
_REMINDER = 30
_BEGAN = time.monotonic()


class Unavailable(Exception):
    """This machine cannot run the stage, or a scenario. The text is the reason."""


def say(text: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - _BEGAN), 60)
    sys.stdout.write(f"[{minutes:3}:{seconds:02}] {text}\n")
    sys.stdout.flush()


def wait_for(condition: Callable[[], T], what: str, patience: float = PATIENCE) -> T:
    """Return the first true result of ``condition``."""
    began = reminded = time.monotonic()
    pause = 0.02
    while not (result := condition()):
        now = time.monotonic()
        if now - began > patience:
            raise TimeoutError(f"waited {patience} s for {what}")
        if now - reminded > _REMINDER:
            reminded = now
            say(f"    still waiting for {what}")
        time.sleep(pause := min(2 * pause, 1))
    return result
