"""Retries and dead letters keep their promises in random histories with faults."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.simulation.jobs import JOB_CONTROLS, JobSimulation
from tests.simulation.search import is_exposed
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine

_PATHS = ("jobs moved", "jobs kept", "jobs terminated", "retries timed", "retries overtaken")


def test_histories_keep_all_invariants_and_have_each_kind_of_failure() -> None:
    totals: Counter[str] = Counter()
    for seed in range(1, 30):
        # Any change of timing gives a seed another history, which may miss a rare path.
        if seed >= rounds(3, 30) and all(totals[path] for path in _PATHS):
            break
        simulation = JobSimulation(seed)
        # the trials take most of the time, and other histories have them
        simulation.trial, simulation.seconds = "", 5
        simulation.live()
        totals += simulation.totals
    assert [path for path in _PATHS if not totals[path]] == []


@pytest.mark.parametrize(("invariant", "control"), [*enumerate(JOB_CONTROLS, 25)])
def test_random_faults_expose_a_control(invariant: int, control: str) -> None:
    assert is_exposed(JOB_CONTROLS[control], f"invariant {invariant}", JobSimulation, range(1, 20))
