"""The tiers together run every test exactly once."""

from __future__ import annotations

import re

import pytest
import yaml

from tests.support.inner_suite import like_ours
from tests.support.tiers import (
    GATE,
    NO_REPEATS,
    PACKAGING,
    QUICK,
    RELEASE,
    TESTS,
    TIERS,
    is_repeat,
    may_contain,
    tier_of,
)
from tests.wheels import VERSIONS

_SUITE = """
import pytest

@pytest.mark.parametrize("case", ["fast", pytest.param("slow", marks=pytest.mark.slow)])
def test_a(case): pass
"""


def test_every_test_is_collected_by_its_tier() -> None:
    for file in TESTS.rglob("test_*.py"):
        path = file.relative_to(TESTS)
        names = re.findall(r"(?i)\btest\w+", file.read_text())
        tiers = {tier_of(f"{path}::{name}", is_slow=it) for name in names for it in (True, False)}
        for each in (path, *path.parents[:-1]):
            assert all(may_contain(each.as_posix(), tier) for tier in tiers), path


def _collected(pytester: pytest.Pytester) -> dict[str, list[tuple[str, str]]]:
    found = {}
    for tier in TIERS:
        output = pytester.runpytest_subprocess("--collect-only", "-q", f"--tier={tier}").stdout
        found[tier] = sorted(re.findall(r"test_(\w+)\.py::test_a\[(\w+)", output.str()))
    return found


def test_pytest_selects_each_case_in_one_tier(pytester: pytest.Pytester) -> None:
    like_ours(pytester, _SUITE)
    for name in ("wire", "bench"):
        (pytester.mkdir(f"tests/{name}") / f"test_{name}.py").write_text(_SUITE)
    assert _collected(pytester) == {
        "quick": [("wire", "fast")],
        "rest": [("suite", "fast"), ("suite", "slow"), ("wire", "slow")],
        "release": [("bench", "fast"), ("bench", "slow")],
    }


def test_the_mark_gate_moves_a_case_only_if_the_gate_collects_it(pytester: pytest.Pytester) -> None:
    suite = _SUITE.replace("slow", "gate")
    like_ours(pytester, suite)
    (listed := pytester.path / "tests" / GATE[0]).mkdir(parents=True)
    (listed / "test_listed.py").write_text(suite)
    assert _collected(pytester) == {
        "quick": [],
        "rest": [("listed", "fast"), ("suite", "fast"), ("suite", "gate")],
        "release": [("listed", "gate")],
    }


def test_no_repeat_imports_a_server_or_a_compiled_twin() -> None:
    """Such a file belongs in ``NO_REPEATS``, or CI would not run it without compiled modules."""
    switched = re.compile(
        r"(?m)^ *(from|import) (tests\.(cluster|jetstream|mqtt|server)|pubsub\.("
        r"embed|runtime\.extensions|jetstream|mqtt|server|testing|transport"
        r"|router\.(choose|large_dicts)|wire\.(crc32|frames|highwayhash|s2|sectors)))\b"
    )
    files = [each for each in TESTS.rglob("*.py") if is_repeat(each.relative_to(TESTS).as_posix())]
    assert files
    for package in ("config", "router/python"):
        files += (TESTS.parent / "pubsub" / package).rglob("*.py")
    assert [each for each in files if switched.search(each.read_text())] == []
    assert not any(map(is_repeat, (*NO_REPEATS, "router", "router/native", "wire")))


def test_each_entry_exists() -> None:
    """A renamed test would silently leave its tier."""
    for entry in (*QUICK, *RELEASE, *PACKAGING, *GATE, *NO_REPEATS):
        path, _, function = entry.partition("::")
        assert (TESTS / path).exists()
        assert not function or f"def {function}(" in (TESTS / path).read_text(), entry


def test_the_quick_tier_has_tests_of_every_package() -> None:
    packages = [each.parent.name for each in TESTS.parent.glob("pubsub/*/__init__.py")]
    assert packages
    assert [name for name in packages if not may_contain(name, "quick")] == []


def test_each_tier_has_a_command() -> None:
    make, ci = ((TESTS.parent / name).read_text() for name in ("Makefile", ".ci/run"))
    assert {*re.findall(r"--tier=(\w+)", make + ci)} == {*TIERS}
    assert "--tier=rest" in ci
    listed = _stages("STAGES") + _stages("RELEASE") + _stages("OTHERS")
    stages = {each.partition("-")[0] for each in listed}
    assert stages == {*re.findall(r"(?m)^stage_(\w+)\(\)", ci)}


def _stages(name: str) -> list[str]:
    return re.search(rf"(?ms)^{name}=\((.*?)\)", (TESTS.parent / ".ci/run").read_text())[1].split()


def test_workflows_cover_each_release_stage_and_python() -> None:
    def matrix(workflow, job):
        text = (TESTS.parent / f".github/workflows/{workflow}.yml").read_text()
        return yaml.safe_load(text)["jobs"][job]["strategy"]["matrix"]

    jobs = {each["stage"]: each["python"] for each in matrix("release-tier", "stage")["include"]}
    assert [*jobs] == _stages("RELEASE") + _stages("OTHERS")
    assert jobs["newest"] == jobs[f"tox-py{VERSIONS[-1].replace('.', '')}-native"] == VERSIONS[-1]
    usual = (TESTS.parent / ".python-version").read_text().strip()
    assert f"image: python:{usual}-" in (TESTS.parent / ".github/workflows/ci.yml").read_text()
    assert {usual, jobs["newest"]} == {*VERSIONS}
    assert matrix("ci", "linux")["shard"] == ["1/2", "2/2"]
    minors = ",".join(each.removeprefix("3.") for each in VERSIONS)
    assert f'build = "cp3{{{minors}}}-*"' in (TESTS.parent / "pyproject.toml").read_text()
