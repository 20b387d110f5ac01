"""Turns and priorities keep their promises in random histories with faults."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.simulation.search import is_exposed
from tests.simulation.turns import TURN_CONTROLS, TurnSimulation
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine

_PATHS = ("turns taken", "priorities kept", "orders switched")


def _short(seed: int) -> TurnSimulation:
    simulation = TurnSimulation(seed)
    # the trials take most of the time, and other histories have them
    simulation.trial, simulation.seconds = "", 4
    return simulation


def test_histories_keep_all_invariants_and_have_both_orders() -> None:
    totals: Counter[str] = Counter()
    for seed in range(1, 20):
        if seed >= rounds(2, 20) and all(totals[path] for path in _PATHS):
            break
        simulation = _short(seed)
        simulation.live()
        totals += simulation.totals
    assert [path for path in _PATHS if not totals[path]] == []


@pytest.mark.parametrize(
    ("invariant", "control"), [*zip(("33", "34", "(6|35)"), TURN_CONTROLS, strict=True)]
)
def test_random_faults_expose_a_control(invariant: str, control: str) -> None:
    assert is_exposed(TURN_CONTROLS[control], f"invariant {invariant}", _short, range(1, 20))
