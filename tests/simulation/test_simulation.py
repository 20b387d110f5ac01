"""Clusters keep the promises of replication in random histories with faults.

``python -m tests.simulation --seed N --log 200`` shows what has happened in one of them.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter

import pytest

from tests.simulation.command import COMMAND
from tests.simulation.simulation import Simulation
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine

#: Together they have each workload, files and memory, a key, both routers, and 3 to 5 servers.
_SEEDS = (3, 4, 7, 14, 26, 41, 45, 48)
#: What these have to reach, or they would prove little.
_PATHS = (
    *("acks", "duplicates", "confirmations", "reads", "purges", "erasures", "streams created"),
    *("promotions", "changes of members", "catch-ups completed", "catalogs fetched"),
    *("files of Raft logs recycled", "segments joined", "frames lost"),
    *("acks without an id or a retry", "retries of administrators", "checks of administrators"),
    *("requests from the top server", "requests from the plain server"),
)


@pytest.mark.time_limit(900)
def test_histories_keep_all_invariants_and_take_the_rare_paths() -> None:
    totals: Counter[str] = Counter()
    for seed in _SEEDS:
        simulation = Simulation(seed)
        sys.stdout.write(f"seed {seed}: {simulation}\n")
        simulation.live()
        totals += simulation.totals
    assert [path for path in _PATHS if not totals[path]] == []


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(1000, rounds(1001, 1100)))
@pytest.mark.slow
def test_a_further_history_keeps_all_invariants(seed: int) -> None:
    Simulation(seed).live()


@pytest.mark.slow
def test_a_seed_gives_the_same_history_in_another_process() -> None:
    simulation = Simulation(7, details=True)
    simulation.live()
    done = subprocess.run(
        [*COMMAND, "--seed", "7", "--details", "--log", "100000"],
        env={**os.environ, "PYTHONHASHSEED": "1"},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    log = simulation.cluster.log
    assert len(log) > 100
    assert done.stdout.splitlines()[: len(log)] == log
