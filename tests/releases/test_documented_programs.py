"""The sessions, configurations and programs in the user docs of the last release still run.

That release's own ``tests/docs/test_examples.py`` runs them, with the package of this checkout.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow]

ROOT = Path(__file__).parents[2]
#: With the helpers of its tests, which find the pages beside themselves.
_EXPORTED = ("*.md", "*.rst", "examples", "tests", ":!tests/conftest.py", ":!tests/testdata")
#: By the id of each case that fails on purpose, such as ``README.md:44``, the news fragment with
#: its upgrade step. A release empties this.
UPGRADED: dict[str, str] = {}
_CONFIGURATIONS = "configuration or session"
_CONFTEST = """
import pytest

@pytest.fixture
def free_port():
    from tests.support import ports

    return ports.free_port
"""


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the pages and examples of the last release that NEWS has a commit for."""
    commit = re.findall(r"Commit ``(\w+)``", (ROOT / "NEWS.rst").read_text("utf-8"))[0]
    git = ["env", "git", "-C", str(ROOT), "archive", commit, *_EXPORTED]
    archive = subprocess.run(git, capture_output=True, check=False)
    if archive.returncode:
        end = pytest.fail if os.environ.get("CI") else pytest.skip
        end(f"needs a clone with the commit {commit}")
    tree = tmp_path_factory.mktemp("release")
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=tree, check=True)
    (tree / "conftest.py").write_text(_CONFTEST)
    return tree


def failures(directory: Path, *arguments: str) -> tuple[set[str], str]:
    """Run pytest; return the ids of the cases that fail without an upgrade step, and the output."""
    # last, so that the checkout does not hide an installed wheel
    path = os.pathsep.join([*filter(None, sys.path), str(ROOT)])
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-rfE", "-p", "no:cacheprovider", *arguments],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": path},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert re.search(r"\b\d+ passed", result.stdout), result.stdout
    failed = {*re.findall(r"(?m)^(?:FAILED|ERROR) (?:\S+?\[)?([^\s\]]+)", result.stdout)}
    return failed - UPGRADED.keys(), result.stdout


def run_examples(release: Path, selection: str) -> tuple[set[str], str]:
    plugins = ("-p", "pytester", "-p", "no:asyncio", "-p", "no:anyio", "-p", "no:django")
    return failures(release, *plugins, "-k", selection, "tests/docs/test_examples.py")


def test_configurations_and_sessions_work_or_have_an_upgrade_step(release: Path) -> None:
    failed, output = run_examples(release, _CONFIGURATIONS)
    assert not failed, output


@pytest.mark.gate
@pytest.mark.time_limit(900)
def test_programs_run(release: Path) -> None:
    failed, output = run_examples(release, f"not ({_CONFIGURATIONS})")
    assert not failed, output


@pytest.mark.gate
@pytest.mark.parametrize("example", ["embedded", "failover", "schema_hook"])
def test_test_suite_of_an_example_passes(release: Path, example: str) -> None:
    failed, output = failures(release / "examples" / example)
    assert not failed, output
