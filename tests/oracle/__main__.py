"""Runs random histories against this server and nats-server, and compares what they answer.

    python -m tests.oracle --minutes 20 --jobs 2
    python -m tests.oracle --seed 17
    python -m tests.oracle --servers 3 --minutes 20
    python -m tests.oracle --way gateway --minutes 20

NATS_SERVER is the path of a nats-server of the version that this server follows. Each finding is
printed as a short history; ``steps.py`` explains its placeholders. The exit status is 1 after a
finding. ``intended.py`` lists the intended differences, ``incomparable.py`` what depends on the
moment, ``clustered.py`` both for three servers, and ``avoided.py`` the steps that are left out.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence

from pubsub._release import NATS_VERSION
from tests.oracle.run import Programs
from tests.oracle.search import Outcome, search
from tests.oracle.ways import WAYS
from tests.support.needs.programs import version_of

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
    parser.add_argument("--jobs", type=int, default=1, help="histories at the same time")
    parser.add_argument("--servers", type=int, choices=(1, 3), default=1, help="on each side")
    parser.add_argument("--way", choices=WAYS, default="direct", help="from clients to streams")
    parser.add_argument("--show", action="store_true", help="print all steps of each history")
    options = parser.parse_args(arguments)
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    command = os.environ.get("NATS_SERVER") or shutil.which("nats-server")
    if not command or ".".join(map(str, version_of(command))) != NATS_VERSION:
        parser.error(f"set NATS_SERVER to the path of nats-server {NATS_VERSION}")
    first = random.randrange(10**9) if options.seed is None else options.seed
    seconds = 60 * (options.minutes or 0)
    return _report(first, search(Programs([command]), first, seconds, options))


def _report(first: int, outcomes: Iterator[Outcome]) -> int:
    began = reported = time.monotonic()
    verdicts: Counter[str] = Counter()
    ends: Counter[str] = Counter()
    steps = 0

    def summary() -> str:
        return (
            f"{time.monotonic() - began:.0f} s: {verdicts.total()} histories from seed {first},"
            f" {steps} steps, {verdicts['finding']} findings,"
            f" {verdicts['once']} differed once without repeating, {ends.total()} ended early"
        )

    for outcome in outcomes:
        steps += outcome.steps
        verdicts[outcome.verdict] += 1
        ends.update(filter(None, [outcome.ended]))
        if outcome.text:
            _say(outcome.text)
        if time.monotonic() >= reported + _PROGRESS:
            reported = time.monotonic()
            _say(summary())
    _say("\n".join([summary(), *(f"{n:6}  {reason}" for reason, n in ends.most_common())]))
    return 1 if verdicts["finding"] else 0


if __name__ == "__main__":
    sys.exit(main())
