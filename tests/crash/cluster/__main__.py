"""Lets random faults happen to clusters of three and five real servers, while clients work.

    python -m tests.crash.cluster --minutes 20
    python -m tests.crash.cluster --seed 7 --faults wipe scaling --keep failed

The seed determines the cluster and its faults, but not their timing. The exit status is 1 if
a promise was broken.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from itertools import count
from pathlib import Path
from random import Random

from tests.crash.campaign import say
from tests.crash.clients import Totals
from tests.crash.cluster.faults import FAULTS
from tests.crash.cluster.scenario import Fault, Scenario
from tests.crash.lab import Broken
from tests.crash.recording import build_recorder

_BY_NAME = {fault.__name__: fault for fault in FAULTS}
#: servers and replicas
_SIZES = ((3, 3), (3, 3), (5, 3), (5, 5))


def _announced(faults: Sequence[Fault], began: float) -> Iterator[Fault]:
    for fault in faults:
        say(f"{(time.monotonic() - began) / 60:6.1f} min    {fault.__name__}")
        yield fault


def _attempt(seed: int, given: argparse.Namespace, totals: Totals, began: float) -> bool:
    """Run one scenario; return whether all promises were kept."""
    chance = Random(seed)
    (servers, replicas), encrypted = chance.choice(_SIZES), chance.random() < 0.25
    faults = [_BY_NAME[name] for name in given.faults] or chance.choices(FAULTS, k=8)
    say(f"seed {seed}: {servers} servers, {replicas} replicas{', encrypted' * encrypted}")
    with tempfile.TemporaryDirectory(prefix="pubsub-crash-") as name:
        directory = Path(name)
        sizes = {"servers": servers, "replicas": replicas, "encrypted": encrypted}
        scenario = Scenario(directory, build_recorder(), seed, totals, **sizes)
        try:
            scenario.run(_announced(faults, began))
        except Broken as error:
            say(f"BROKEN: {str(error)[:4000]}")
            if given.keep is not None:
                shutil.copytree(directory, given.keep / str(seed), dirs_exist_ok=True)
                (given.keep / str(seed) / "violation.txt").write_text(str(error))
            return False
    return True


def main() -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.crash.cluster",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--minutes", type=float, default=0, help="go on with the next seeds for this long")
    add("--seed", type=int, default=1, help="the seed of the first scenario")
    add("--faults", nargs="+", default=(), choices=_BY_NAME, metavar="NAME", help="%(choices)s")
    add("--keep", type=Path, help="keep the files of failed scenarios in this directory")
    given, totals, began = parser.parse_args(), Totals(), time.monotonic()
    for seed in count(given.seed):
        totals.add("broken promises", not _attempt(seed, given, totals, began))
        totals.add("scenarios")
        if time.monotonic() - began >= 60 * given.minutes:
            break
    say("\n".join(f"{number:10,}  {name}" for name, number in sorted(totals.items())))
    return 1 if totals["broken promises"] else 0


if __name__ == "__main__":
    sys.exit(main())
