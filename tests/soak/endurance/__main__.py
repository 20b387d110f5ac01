"""Runs one real cluster under an application, with a surge or a restart every ten minutes.

Nothing acknowledged may be lost. On the server that is never restarted, memory, descriptors and
disk use must stay level. A run of less than 80 minutes has shorter intervals, and does not judge
growth. This needs Linux and Go. The exit status is 1 after a finding.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
import shutil
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.soak.endurance.run import Run
from tests.soak.endurance.usage import judge
from tests.support.patience import make_nats_py_patient

#: The certificates of the deployment are valid for a day.
_MAX_MINUTES = 23 * 60


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser("python -m tests.soak.endurance", description=__doc__)
    add = parser.add_argument
    add("--seed", type=int, default=1, help="of the order of events (1)")
    add("--minutes", type=float, default=120, help="without the start and the last checks (120)")
    add("--keep", type=Path, default="build/soak/endurance", help="for the files of a failed run")
    options = parser.parse_args(arguments)
    if not 0 < options.minutes <= _MAX_MINUTES:
        parser.error(f"--minutes must be above 0, and at most {_MAX_MINUTES}")
    if sys.platform != "linux":
        parser.error("the measurements need Linux")
    make_nats_py_patient()
    logging.basicConfig(stream=sys.stdout, format="%(asctime)s %(message)s", datefmt="%X")
    # It warns whenever nats-py closes a TLS connection.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    options.keep.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix=f"{options.seed}-", dir=options.keep)).resolve()
    run, passed = Run(directory, options.seed, 60 * options.minutes), False
    run.say(f"seed {options.seed}, {options.minutes:g} minutes, in {directory}")
    try:
        asyncio.run(run.run())
        passed, lines = judge(run.samples, 60 * options.minutes)
        for line in f"interruptions of the application: {run.interruptions}", *lines:
            run.say(line)
    finally:
        run.say("passed" if passed else f"FAILED; the logs and stores are in {directory}")
    if passed:
        shutil.rmtree(directory)
    return int(not passed)


if __name__ == "__main__":
    sys.exit(main())
