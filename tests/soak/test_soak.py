"""The soak keeps to its budget, uses new seeds, and reports each search that fails or hangs."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.soak import __main__ as soak


@pytest.mark.parametrize("jobs", [1, 2, 3, 64])
@pytest.mark.parametrize("names", [[*soak.SEARCHES], ["oracle", "fleet", "crash"]])
def test_the_last_search_ends_with_the_budget(names: list[str], jobs: int) -> None:
    planned, ends = soak.shares(names, 600, jobs), [0.0] * jobs
    for seconds in planned.values():
        ends[ends.index(min(ends))] += seconds
    assert {*planned} == {*names}
    assert max(ends) == pytest.approx(600)


@pytest.mark.parametrize("name", soak.SEARCHES)
def test_each_search_gets_the_seed_and_a_limit(name: str) -> None:
    command = soak.command_of(name, 77, 0.6)
    assert "--seed 77 --minutes 0.010" in command or "-seed=77 -max_total_time=1 " in command
    module = soak.ROOT / command.split()[0].replace(".", "/")
    assert module.with_suffix(".py").exists() or (module / "__main__.py").exists()


def test_results_are_recorded_with_new_seeds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scripts = {"bad": "1 / 0", "good": "", "stuck": "import time; time.sleep(60)"}
    for name, script in scripts.items():
        (tmp_path / f"{name}.py").write_text(script)
    monkeypatch.setattr(soak, "ROOT", tmp_path)
    monkeypatch.setattr(soak, "SEARCHES", {name: (1, name + " {seed}") for name in scripts})
    assert soak.main(["good"]) == 0
    assert soak.main(["--jobs=1", "bad", "good"]) == 1
    monkeypatch.setattr(soak, "GRACE", 0)
    monkeypatch.setattr(soak, "_STOPPING", 0)
    assert soak.main(["--minutes=0.001", "stuck"]) == 1
    rows = [line.split() for line in (tmp_path / "build/soak/seeds.txt").read_text().splitlines()]
    assert [row[1] for row in rows] == ["passed", "FAILED", "passed", "HUNG"]
    assert len({row[-1] for row in rows}) == 3
