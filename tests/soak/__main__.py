"""Searches for bugs with new seeds, within a time budget: ``make soak MINUTES=60``.

    python -m tests.soak --minutes 60
    python -m tests.soak --minutes 10 simulation fleet

The searches share the time. Each finishes the history that it has begun, so a short run exceeds
its budget. build/soak/ has the log of each search, and seeds.txt with its commit, result and
command. The exit status is 1 if a search has failed.
"""

from __future__ import annotations

import argparse
import math
import random
import signal
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from tests.support.processors import usable_processors

ROOT = Path(__file__).parents[2]
#: relative to the root
LOGS = "build/soak"
#: Seconds beyond its share after which a search counts as hung.
GRACE = 1800.0
#: Seconds for a hung search to stop its servers.
_STOPPING = 30.0
#: The crash test begins with its negative controls, which a shorter share has no time for.
_CONTROLS_FROM = 300.0

_TIMED = "--seed {seed} --minutes {minutes:.3f}"
_FUZZ = "-seed={seed} -max_total_time={seconds} -artifact_prefix={logs}/"
_FUZZED = {"router": 2, "mqtt": 2, "frames": 1, "connect": 1, "proxy": 1, "config": 1}
#: The weight and module of each search. The long ones are first, so that all jobs end together.
SEARCHES = {
    "thorough": (20, f"tests.soak.sample {_TIMED}"),
    "simulation": (16, f"tests.simulation {_TIMED}"),
    "crash-cluster": (16, f"tests.crash.cluster {_TIMED} --keep {{logs}}/crash-cluster"),
    "endurance": (12, f"tests.soak.endurance {_TIMED} --keep {{logs}}/endurance"),
    "sanitize": (12, f"tests.sanitize {_TIMED}"),
    "crash": (10, f"tests.crash {_TIMED} --keep {{logs}}/crash"),
    "mqtt": (8, f"tests.simulation --mqtt {_TIMED}"),
    "fleet": (8, f"tests.simulation --fleet {_TIMED}"),
    "oracle-cluster": (6, f"tests.oracle --servers 3 {_TIMED}"),
    "retries": (2, f"tests.simulation --retries {_TIMED}"),
    "turns": (2, f"tests.simulation --turns {_TIMED}"),
    "volumes": (2, f"tests.simulation --volumes {_TIMED}"),
    "oracle": (4, f"tests.oracle {_TIMED}"),
    "interleavings": (4, f"tests.jetstream.store.interleavings {_TIMED}"),
    **{
        f"fuzz-{target}": (weight, f"tests.fuzz.fuzz_parser {target} {_FUZZ}")
        for target, weight in _FUZZED.items()
    },
}


def shares(names: Sequence[str], seconds: float, jobs: int) -> dict[str, float]:
    """Return the seconds of each search, such that the busiest job ends with the budget."""
    weights = {name: weight for name, (weight, _) in SEARCHES.items() if name in names}
    loads = [0] * min(jobs, len(weights))
    for weight in weights.values():
        loads[loads.index(min(loads))] += weight
    return {name: seconds * weight / max(loads) for name, weight in weights.items()}


def command_of(name: str, seed: int, seconds: float) -> str:
    # To libFuzzer, 0 seconds mean no limit.
    times = {"minutes": seconds / 60, "seconds": math.ceil(seconds)}
    command = SEARCHES[name][1].format(seed=seed, logs=LOGS, **times)
    return command + " --no-controls" * (name == "crash" and seconds < _CONTROLS_FROM)


def _run(command: str, log: Path, timeout: float) -> str:
    with log.open("w") as output:
        process = subprocess.Popen(
            [sys.executable, "-u", "-m", *command.split()], cwd=ROOT, stdout=output, stderr=output
        )
    try:
        return "FAILED" if process.wait(timeout) else "passed"
    except subprocess.TimeoutExpired:
        process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            process.wait(_STOPPING)
        process.kill()
        process.wait()
        return "HUNG"


def _search(name: str, seconds: float, seed: int, commit: str) -> bool:
    command, log = command_of(name, seed, seconds), ROOT / LOGS / f"{name}-{seed}.log"
    result = _run(command, log, seconds + GRACE)
    text = f"{commit} {result} python -m {command}\n"
    with log.with_name("seeds.txt").open("a") as seeds:
        seeds.write(text)
    if result != "passed":
        text += f"{log.read_text(errors='replace')[-3000:]}\nThe whole log is {log}\n"
    sys.stdout.write(text)
    sys.stdout.flush()
    return result == "passed"


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.soak",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("names", nargs="*", default=[*SEARCHES], metavar="SEARCH", help=", ".join(SEARCHES))
    add("--minutes", type=float, default=60, help="for all searches together (60)")
    add("--jobs", type=int, default=usable_processors(), help="searches at the same time")
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.names if name not in SEARCHES]:
        parser.error(f"no search {unknown[0]}; there are: {', '.join(SEARCHES)}")
    if not 0 < options.minutes < math.inf or options.jobs < 1:
        parser.error("--minutes and --jobs must be positive")
    (ROOT / LOGS).mkdir(parents=True, exist_ok=True)
    describe = ["git", "describe", "--always", "--dirty", "--exclude=*"]
    commit = subprocess.run(describe, cwd=ROOT, capture_output=True, text=True).stdout.strip()
    seed = random.SystemRandom().randrange(1, 10**9)
    planned = shares(options.names, 60 * options.minutes, options.jobs)
    with ThreadPoolExecutor(options.jobs) as pool:
        passed = [*pool.map(lambda each: _search(*each, seed, commit or "-"), planned.items())]
    return int(not all(passed))


if __name__ == "__main__":
    sys.exit(main())
