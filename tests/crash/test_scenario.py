"""Random streams survive crashes, and the scenarios notice servers with faults.

``python -m tests.crash --minutes 60`` runs many more.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest

from tests.crash.campaign import CONTROLS, MIXED
from tests.crash.clients import Totals
from tests.crash.lab import Broken
from tests.crash.recording import build_recorder
from tests.crash.scenario import Plan, Scenario
from tests.support.databases import missing
from tests.support.hints import any_seed
from tests.support.needs.router import native_backend

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="uses LD_PRELOAD"),
    pytest.mark.skipif(
        shutil.which("cc") is None, reason="needs a C compiler: apt-get install gcc"
    ),
]


def run(directory: Path, plan: Plan, *goals: str) -> Totals:
    plan = plan._replace(goals=goals)
    if plan.router == "native":
        native_backend()
    totals = Totals()
    (directory / "scenario").mkdir()
    Scenario(directory / "scenario", build_recorder(), plan, totals).run()
    return totals


@pytest.mark.parametrize(
    "plan",
    [
        Plan(1, kinds=("large", "latest", "queue", "short")),
        pytest.param(
            Plan(2, "python", kinds=("large",), archived=True, compressed=True, encrypted=True),
            marks=pytest.mark.slow,
        ),
    ],
    ids=["plain", "packed"],
)
def test_many_requests_at_once_survive_crashes(tmp_path: Path, plan: Plan) -> None:
    plan = plan._replace(crowd=12, crashes=2, seconds=1.5, regular=True)
    totals = run(tmp_path, plan, "messages checked", "messages erased")
    assert totals["messages checked"]
    assert totals["messages erased"]


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["file", "sqlite"])
@pytest.mark.parametrize("router", ["native", "python"])
def test_streams_survive_crashes(tmp_path: Path, router: str, backend: str) -> None:
    plan = Plan(1, router, backend, crashes=3, seconds=1.0)
    totals = run(tmp_path, plan, "messages acknowledged", "messages checked")
    assert totals["messages acknowledged"]
    assert totals["messages checked"]


@pytest.mark.slow
@pytest.mark.skipif(bool(missing()), reason=missing())
@pytest.mark.parametrize("router", ["native", "python"])
def test_streams_in_postgresql_survive_crashes(tmp_path: Path, router: str) -> None:
    plan = Plan(1, router, "postgresql", crashes=3, seconds=1.0, faults=0.0)
    totals = run(tmp_path, plan, "messages acknowledged", "messages checked")
    assert totals["messages acknowledged"]
    assert totals["messages checked"]


@pytest.mark.slow
@pytest.mark.parametrize("router", ["native", "python"])
def test_encrypted_and_compressed_streams_survive_crashes(tmp_path: Path, router: str) -> None:
    plan = Plan(2, router, crashes=3, seconds=1.0, encrypted=True, compressed=True)
    assert run(tmp_path, plan, "messages checked")["messages checked"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("power", "goal"), [(0.0, "async messages kept without a sync"), (1.0, "async messages lost")]
)
def test_only_async_streams_lose_messages_and_only_with_the_power(
    tmp_path: Path, power: float, goal: str
) -> None:
    assert run(tmp_path, MIXED._replace(power=power), goal)[goal]


#: This fault takes long to notice, so ``python -m tests.crash`` looks for it. With the
#: simulated disk, tests/jetstream/store/files/test_recovery.py notices it at once.
RARE = "separates batches"


@pytest.mark.slow
@pytest.mark.parametrize(
    "plan", [plan for plan in CONTROLS if plan.fault != RARE], ids=lambda plan: plan.fault
)
def test_fault_is_noticed(tmp_path: Path, plan: Plan) -> None:
    def is_noticed(seed: int) -> bool:
        (directory := tmp_path / str(seed)).mkdir()
        try:
            run(directory, plan._replace(seed=seed))
        except Broken:
            return True
        return False

    assert any_seed(is_noticed, range(20))
