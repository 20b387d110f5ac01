"""A suite with this project's conftest, for the tests of its plugins."""

from __future__ import annotations

import shutil
from textwrap import dedent

import pytest

from tests.support.paths import ROOT

_TESTS = shutil.ignore_patterns("test_*", "__pycache__")


def like_ours(pytester: pytest.Pytester, suite: str) -> None:
    """Create a directory of tests with this project's conftest."""
    folder = pytester.mkdir("tests")
    shutil.copy(ROOT / "tests/conftest.py", folder)
    for name in ("macos", "support"):
        shutil.copytree(ROOT / "tests" / name, folder / name, ignore=_TESTS)
    folder.joinpath("test_suite.py").write_text(dedent(suite))
