"""Only timeouts are rerun, only once, and never unnoticed."""

from __future__ import annotations

import re
import subprocess

import pytest

from pubsub.testing.child import ServerFailed
from tests.support.failures import is_timeout
from tests.support.inner_suite import like_ours
from tests.support.patience import WaitTimedOut

_SUITE = """
    import pathlib, pytest

    @pytest.fixture
    def is_first(request):
        with pathlib.Path(request.node.name).open("a") as runs:
            runs.write("x")
            return runs.tell() == 1

    def test_flaky(is_first):
        if is_first:
            raise TimeoutError

    def test_stuck(is_first):
        raise TimeoutError

    def test_wrong(is_first):
        assert not is_first

    def test_wrong_in_teardown(is_first, request):
        if is_first:
            request.addfinalizer(lambda: 1 / 0)
            raise TimeoutError
"""


@pytest.mark.parametrize(
    ("options", "runs", "status"),
    [
        (["-n1", "-k", "flaky"], {"flaky": 2}, 0),
        (["-k", "stuck"], {"stuck": 2}, 1),
        (["-k", "not stuck"], {"flaky": 2, "wrong": 1, "wrong_in_teardown": 1}, 1),
    ],
)
def test_a_run_passes_only_if_each_failure_was_one_timeout(
    pytester: pytest.Pytester, options: list[str], runs: dict[str, int], status: int
) -> None:
    like_ours(pytester, _SUITE)
    listed = pytester.makefile(".txt", flaky="")
    options = [*options, "--list-failures=failed.txt"]
    result = pytester.runpytest_subprocess("--tier=rest", "--rerun-timeouts=flaky.txt", *options)
    assert result.ret == status
    assert {it.name[5:]: len(it.read_text()) for it in pytester.path.glob("test_*")} == runs
    assert listed.read_text() == "tests/test_suite.py::test_flaky\n" * ("flaky" in runs)
    result.stdout.fnmatch_lines(["FAILED * (call)", "*= FAILURES =*", "RERUN *"])
    failed = (pytester.path / "failed.txt").read_text()
    assert {*re.findall(r"(?m)^FAILED \S+::test_(\w+) - \w", failed)} == runs.keys() - {"flaky"}


def test_a_file_that_cannot_be_collected_is_listed(pytester: pytest.Pytester) -> None:
    like_ours(pytester, "1 / 0")
    assert pytester.runpytest_subprocess("-n1", "--list-failures=failed.txt").ret
    failed = (pytester.path / "failed.txt").read_text()
    assert re.fullmatch(r"FAILED tests/test_suite.py - .*ZeroDivisionError.*\n", failed)


@pytest.mark.parametrize(
    ("error", "directory", "expected"),
    [
        (subprocess.TimeoutExpired("go", 1), "crash", True),
        (ServerFailed("the server was not ready after 30 s: pubsub-server"), "crash", True),
        (ServerFailed("the server ended with code 1: pubsub-server\nafter 3 s"), "server", False),
        (WaitTimedOut(), "server", True),
        (WaitTimedOut(), "crash", False),
        (AssertionError("timeout"), "server", False),
    ],
)
def test_a_wrong_result_is_no_timeout(error: Exception, directory: str, expected: bool) -> None:
    assert is_timeout(error, f"tests/{directory}/test_a.py::test_a") is expected


def test_a_timeout_does_not_hide_the_wrong_result_before_it() -> None:
    error = TimeoutError()
    error.__context__ = AssertionError()
    assert not is_timeout(error, "tests/test_a.py::test_a")
