"""Clusters whose servers come back empty keep their promises in random histories."""

from __future__ import annotations

import pytest

from tests.simulation.search import is_exposed
from tests.simulation.volumes import VOLUME_CONTROLS, VolumeSimulation
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine


def short(seed):
    simulation = VolumeSimulation(seed)
    # Other histories have more faults before the volumes are lost.
    simulation.seconds = 0.5
    return simulation


@pytest.mark.parametrize("seed", range(1, rounds(5, 81)))
def test_a_history_keeps_all_invariants(seed):
    simulation = short(seed)
    simulation.live()
    may_bootstrap = simulation.absence in ("none", "unlisted")
    assert simulation.totals["clusters bootstrapped anew"] == may_bootstrap


@pytest.mark.parametrize(("invariant", "control"), [*enumerate(VOLUME_CONTROLS, 31)])
def test_a_history_exposes_a_control(invariant, control):
    assert is_exposed(VOLUME_CONTROLS[control], f"invariant {invariant}", short, range(3, 12))
