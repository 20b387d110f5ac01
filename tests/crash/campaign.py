"""Runs random scenarios for a given time, and writes a report."""

from __future__ import annotations

import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.crash.clients import KINDS, Totals
from tests.crash.lab import Broken
from tests.crash.recording import build_recorder
from tests.crash.requests import Refused
from tests.crash.scenario import BACKENDS, ROUTERS, Plan, Scenario

__all__ = ["CONTROLS", "MIXED", "Campaign"]

MEGABYTE = 1 << 20
#: Async and durable streams in one store.
MIXED = Plan(0, kinds=("async", "large", "queue"), crashes=2, seconds=0.7, regular=True, faults=0.0)
#: Faults on purpose, which the scenarios have to notice.
CONTROLS = (
    Plan(0, fault="ignores syncs"),
    MIXED._replace(fault="acknowledges before writing", power=0.0),
    MIXED._replace(fault="defers all syncs", power=1.0),
    Plan(0, fault="skips syncs of the journal", pause=0.0, faults=0.0, seconds=1.0, regular=True),
    Plan(0, "python", fault="trusts all bytes", decay=0.45, decaying=(".log",)),
    Plan(0, fault="trusts indexes", decay=0.45, decaying=(".hint",)),
    Plan(0, fault="deletes by name", kinds=("large", "short")),
    Plan(
        0, fault="erases in replaced files", kinds=("large",), crowd=32, pause=0.3, batches=0.0,
        faults=0.0, crashes=2, seconds=4.0, regular=True,
    ),
    # only a power failure during a sync separates a batch
    Plan(
        0, fault="separates batches", kinds=("large",), pause=0.0, batches=1.0, faults=0.0,
        crashes=12, seconds=0.7, regular=True, delay=50_000, power=1.0, tears=True,
    ),
)  # fmt: skip
#: the maximum number of scenarios until a fault is noticed
_ATTEMPTS = 20


def say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


class Violation(NamedTuple):
    """A broken promise."""

    plan: Plan
    text: str


class Campaign:
    """Random scenarios, one after the other.

    :param seed: the seed of the first scenario; each has its own.
    :param share: the share of one processor core to use on average.
    :param keep: a directory for the files of scenarios that failed.
    """

    def __init__(self, seed: int, share: float, keep: Path | None = None) -> None:
        self.seed = seed
        self.share = share
        self.keep = keep
        self.totals = Totals()
        self.scenarios = 0
        self.violations: list[Violation] = []
        self.noticed: dict[str, str] = {}
        #: the memory of the last server before each crash
        self.memory: list[int] = []
        self._started = time.monotonic()
        self._used_before = _processor_time()

    @property
    def seconds(self) -> float:
        """The duration so far."""
        return time.monotonic() - self._started

    def run(self, seconds: float) -> None:
        """Run scenarios for a time."""
        end = self.seconds + seconds
        while self.seconds < end:
            violation = self._attempt(self._plan(self.seed + self.scenarios))
            if violation is not None:
                self.violations.append(violation)
                say(f"BROKEN: {violation.text}\n    {violation.plan}")
            self.scenarios += 1

    def soak(self, seconds: float) -> None:
        """Let one server work for a long time, and crash once a minute."""
        crashes = max(1, round(seconds / 60))
        plan = Plan(self.seed, crashes=crashes, seconds=60, regular=True, pause=0.2)
        violation = self._attempt(plan)
        self.scenarios = 1
        if violation is not None:
            self.violations.append(violation)
        elif grown := _growth(self.memory):
            self.violations.append(Violation(plan, grown))

    def check_controls(self) -> None:
        """Run scenarios with faults on purpose until these are noticed."""
        for control in CONTROLS:
            totals, self.totals = self.totals, Totals()
            noticed = ""
            for seed in range(_ATTEMPTS):
                violation = self._attempt(control._replace(seed=self.seed + seed))
                if violation is not None:
                    noticed = violation.text.splitlines()[0]
                    break
            self.totals = totals
            self.noticed[control.fault] = noticed
            say(f"a server that {control.fault}: {noticed or 'NOT NOTICED'}")

    @property
    def failed(self) -> bool:
        """Whether a promise was broken, or a fault was not noticed."""
        return bool(self.violations) or not all(self.noticed.values())

    def summary(self) -> str:
        crashes = sum(count for name, count in self.totals.items() if name.startswith("crashes"))
        acknowledged = self.totals.get("messages acknowledged", 0)
        return f"{crashes} crashes  {acknowledged:,} messages  {len(self.violations)} violations"

    def _plan(self, seed: int) -> Plan:
        chance = Random(seed)
        backend = chance.choice(BACKENDS)
        plan = Plan(
            seed,
            chance.choice(ROUTERS),
            backend,
            crashes=chance.randint(3, 8),
            seconds=chance.choice((0.5, 2.0, 5.0)),
            kinds=chance.sample(sorted(KINDS), chance.randint(1, len(KINDS))),
            decay=0.1 if backend == "file" else 0.0,
            faults=chance.choice((0.05, 0.5)),
        )
        if chance.random() < 0.7:
            # with few streams, the requests meet in the same segments
            crowd, pause = chance.choice(((8, 0.04), (32, 0.3)))
            kinds = plan.kinds[: chance.choice((1, 4))]
            plan = plan._replace(crowd=crowd, pause=pause, batches=0.03, kinds=kinds)
        if backend == "file" and chance.random() < 0.3:
            plan = plan._replace(archived=True, decay=0.0)
        encrypted, compressed = chance.random() < 0.3, chance.random() < 0.3
        if backend != "file" or not (encrypted or compressed):
            return plan
        # there, one changed bit damages several messages
        return plan._replace(encrypted=encrypted, compressed=compressed, decay=0.0)

    def _attempt(self, plan: Plan) -> Violation | None:
        """Run a scenario; return the promise that was broken, if any."""
        with tempfile.TemporaryDirectory(prefix="pubsub-crash-") as directory:
            scenario = Scenario(Path(directory), build_recorder(), plan, self.totals)
            try:
                scenario.run(self._rest)
            except (Broken, Refused) as error:
                if self.keep is not None and plan.fault == "-":
                    target = self.keep / f"{plan.seed}"
                    self.keep.mkdir(parents=True, exist_ok=True)
                    subprocess.run(["cp", "-r", directory, str(target)], check=True)
                return Violation(plan, str(error))
            finally:
                self.memory = scenario.memory
        return None

    def _rest(self) -> None:
        """Sleep until this process and its servers have used no more than their share of time."""
        say(f"{self.seconds / 60:6.1f} min  {self.scenarios} scenarios  {self.summary()}")
        used = _processor_time() - self._used_before
        time.sleep(max(0.0, used / self.share - self.seconds))


def _processor_time() -> float:
    """The time that this process and its children have used, in seconds."""
    users = resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN
    return sum(sum(resource.getrusage(user)[:2]) for user in users)


def _growth(memory: list[int]) -> str:
    """How the memory of a server has grown from one crash to the next, ``""`` if it has not.

    The first values are ignored, since the streams are still filling up to their limits.
    """
    third = len(memory) // 3
    if not third:
        return ""
    middle, end = sorted(memory[third : 2 * third]), sorted(memory[-third:])
    before, after = middle[third // 2], end[third // 2]
    if after < 1.2 * before:
        return ""
    return f"the memory of the server grew from {before // MEGABYTE} to {after // MEGABYTE} MB"
