"""The conditions of a published measurement."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

__all__ = ["MIN_ROUNDS", "ROUNDS", "Conditions", "path"]

ROOT = Path(__file__).parent.parent

#: With five rounds, two disturbed ones do not change the median.
ROUNDS = 5
MIN_ROUNDS = 3
#: Shorter runs depend on how fast buffers and caches fill.
MIN_SECONDS = 2.0
_WIDTH = 100


@dataclass(frozen=True)
class Conditions:
    """What a reader needs to repeat a measurement."""

    command: str
    #: see :func:`bench.machine.one_line`
    machine: str
    #: the measured programs, each with its version
    versions: Sequence[str]
    rounds: int
    #: the length of a run; ``None`` if a run is a fixed amount of work
    seconds: float | None

    def check(self) -> None:
        """Refuse a measurement that is too short for the manual.

        :raises ValueError: it is too short.
        """
        if self.rounds < MIN_ROUNDS or (self.seconds is not None and self.seconds < MIN_SECONDS):
            raise ValueError(f"--publish needs at least {MIN_ROUNDS} rounds of {MIN_SECONDS:g} s")

    def text(self, quote: str = "`", *, fewer: bool = False) -> str:
        """Return the paragraph under a table, with the command between ``quote``.

        :param fewer: whether some rows have fewer rounds, and say so.
        """
        count = f"as many interleaved rounds as a row names, or else {self.rounds}"
        count = count if fewer else f"{self.rounds} interleaved rounds"
        length = "" if self.seconds is None else f" of {self.seconds:g} s"
        sentences = (
            f"Medians of {count}{length}: {', '.join(self.versions)}. Machine: {self.machine}."
        )
        lines = textwrap.wrap(sentences, _WIDTH, break_on_hyphens=False)
        return "\n".join([*lines, f"Command: {quote}{self.command}{quote}"])


def path(name: str) -> Path:
    """Return the path of a file of the repository."""
    return ROOT / name
