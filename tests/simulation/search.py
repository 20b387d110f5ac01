"""Searches histories for the violation that a control should cause."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any

import pytest

from tests.simulation.model import Violation
from tests.simulation.simulation import Simulation
from tests.support.hints import any_seed

__all__ = ["is_exposed"]


def is_exposed(
    control: Callable[[Any], None],
    finding: str,
    create: Callable[[int], Simulation],
    seeds: Iterable[int],
) -> bool:
    """Whether one of the seeds gives a violation that matches ``finding``.

    Scheduling decides which consequence of a control shows first, so others are passed over.

    :raises Violation: such a seed also breaks an invariant with intact servers.
    """

    def only_its_faults(simulation: Simulation) -> None:
        with pytest.MonkeyPatch.context() as undone:
            undone.setattr(getattr(simulation, "watch", simulation).hooks, "_patch", undone)
            control(simulation)

    def exposes(seed: int) -> bool:
        try:
            create(seed).live(control)
        except Violation as violation:
            if re.search(finding, str(violation)):
                return True
        else:
            return False
        create(seed).live(only_its_faults)
        return False

    return any_seed(exposes, seeds)
