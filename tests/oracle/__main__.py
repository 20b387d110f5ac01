"""Runs random histories against this server and nats-server, and compares what they answer.

    python -m tests.oracle --minutes 20
    python -m tests.oracle --seed 17

NATS_SERVER is the path of a nats-server of the version that this server follows. Each finding is
printed as a short history; ``steps.py`` explains its placeholders. The exit status is 1 after a
finding. ``intended.py`` lists the differences that are no findings, and ``avoided.py`` the steps
that are left out.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import sys
import time
from collections import Counter
from collections.abc import Sequence
from itertools import count

from pubsub._version import NATS_VERSION
from tests.interop.conftest import version_of
from tests.oracle.findings import explore, is_confirmed, shrink
from tests.oracle.run import Programs

#: Seconds between two lines of progress.
_PROGRESS = 30.0


def _say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.oracle",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seed", type=int, help="the first seed; by default a random one")
    parser.add_argument("--minutes", type=float, help="go on with the next seeds for this long")
    parser.add_argument("--show", action="store_true", help="print all steps of each history")
    options = parser.parse_args(arguments)
    command = os.environ.get("NATS_SERVER") or shutil.which("nats-server")
    if not command or ".".join(map(str, version_of(command))) != NATS_VERSION:
        parser.error(f"set NATS_SERVER to the path of nats-server {NATS_VERSION}")
    first = random.randrange(10**9) if options.seed is None else options.seed
    return _search(Programs([command]), first, 60 * (options.minutes or 0), show=options.show)


def _search(programs: Programs, first: int, seconds: float, *, show: bool) -> int:
    began = reported = time.monotonic()
    findings: Counter[str] = Counter()
    steps = unrepeated = 0
    for seed in count(first):
        history = explore(programs, seed)
        steps += len(history.steps)
        if show:
            _say(f"seed {seed}, {history}")
        if (mismatch := history.mismatch) and not is_confirmed(programs, history):
            unrepeated += 1
            _say(f"seed {seed} differed once, but not when repeated: {mismatch.differences[0]}")
        elif mismatch:
            findings[mismatch.kind] += 1
            is_new = findings[mismatch.kind] == 1
            _say(f"FINDING of seed {seed}: {mismatch.kind}")
            _say(f"{shrink(programs, history)}\n" if is_new else "(like an earlier one)")
        now = time.monotonic()
        if now >= min(reported + _PROGRESS, began + seconds):
            reported = now
            _say(
                f"{now - began:.0f} s: seeds {first} to {seed}, {steps} steps,"
                f" {findings.total()} findings, {unrepeated} not repeated"
            )
        if now >= began + seconds:
            break
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
