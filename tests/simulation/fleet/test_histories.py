"""Identical sites on bad links lose nothing, and the simulation would notice if they did.

``python -m tests.simulation --fleet --seed N --log 200`` shows what has happened in a history.
"""

from __future__ import annotations

import pytest

from tests.simulation.fleet.controls import FLEET_CONTROLS
from tests.simulation.fleet.simulation import EVENTS, FleetSimulation
from tests.simulation.search import is_exposed
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

_SEEDS = (18, 20, 23, 25)
_FINDINGS = {
    "copy-a-message-twice": "20: .* twice or out of order",
    "skip-a-message": "20: .*(lacks|is not copied)",
    "report-no-gap": "20: .* are lost, and 0 are reported",
    "locate-a-restore-by-times": "20: the hub lacks",
    "continue-an-epoch-after-a-start": "20: the hub (lacks|has .* twice)",
    "announce-no-epoch": "20: .* has diverged",
    "acknowledge-no-copy": "21: s1 QUEUE keeps",
    "keep-the-consumers-of-a-removed-source": "21: consumers are left behind",
    "name-consumers-by-the-present-sources": "22: .* changes its name",
    "accept-the-acknowledgements-of-other-sites": "22: no worker has finished",
    "let-mirrors-share-acknowledgements": "22: no worker has finished .*PLAN",
    "send-acknowledgements-to-all-sites": "23: an acknowledgement within",
    "repeat-each-heartbeat": "23: .* has carried",
    "take-a-long-transfer-for-silence": "23: a large message is sent again",
    "close-the-link-for-a-large-message": "24: ",
}


@pytest.mark.parametrize("seed", _SEEDS)
def test_a_history_keeps_all_invariants(seed: int) -> None:
    fleet = FleetSimulation(seed)
    fleet.live()
    assert fleet.totals["acks"] > 20
    assert fleet.totals["jobs done at sites"]


def test_the_histories_have_each_event_and_setting() -> None:
    fleets = [*map(FleetSimulation, _SEEDS)]
    assert {event for each in fleets for event in each.events} == set(EVENTS)
    assert len({(each.is_isolated, each.is_narrow) for each in fleets}) == 4
    assert {each.large for each in fleets} >= {"RAW", "QUEUE"}
    for setting in ("long_acks", "has_gaps", "heartbeat"):
        assert {bool(getattr(each, setting)) for each in fleets} == {False, True}


@pytest.mark.parametrize("control", FLEET_CONTROLS)
def test_a_history_exposes_a_control(control: str) -> None:
    assert is_exposed(FLEET_CONTROLS[control], _FINDINGS[control], FleetSimulation, range(20))
