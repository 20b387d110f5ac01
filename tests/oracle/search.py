"""Examines random histories in other processes, which cannot import from ``__main__``."""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from itertools import count, islice
from typing import NamedTuple

from tests.oracle.findings import explore, is_confirmed, shrink
from tests.oracle.run import Programs


class Outcome(NamedTuple):
    steps: int
    #: the reason of an early end
    ended: str
    #: ``finding``, ``once`` for a difference that did not repeat, or ``same``
    verdict: str
    text: str


def _examine(programs: Programs, seed: int, options: argparse.Namespace) -> Outcome:
    history = explore(programs, seed, servers=options.servers, way=options.way)
    verdict, lines = "same", [f"seed {seed}, {history}"] if options.show else []
    if (mismatch := history.mismatch) and is_confirmed(programs, history):
        verdict = "finding"
        lines += [f"FINDING of seed {seed}: {mismatch.kind}", f"{shrink(programs, history)}\n"]
    elif mismatch:
        verdict = "once"
        lines.append(f"seed {seed} differed once, but not when repeated: {mismatch.differences[0]}")
    return Outcome(len(history.steps), history.ended, verdict, "\n".join(lines))


def search(
    programs: Programs, first: int, seconds: float, options: argparse.Namespace
) -> Iterator[Outcome]:
    """Begin histories until the time is over, and finish all that were begun."""
    deadline = time.monotonic() + seconds
    with ProcessPoolExecutor(options.jobs) as pool:
        begun = (pool.submit(_examine, programs, seed, options) for seed in count(first))
        running = {*islice(begun, options.jobs if seconds else 1)}
        while running:
            done, running = wait(running, return_when=FIRST_COMPLETED)
            if time.monotonic() < deadline:
                running |= {*islice(begun, len(done))}
            yield from (each.result() for each in done)
