"""Handles failures in long runs: shows each at once, and reruns a test that has only timed out.

With ``--rerun-timeouts=FILE``, a test that timed out waiting for another process runs once more
after all others, alone. If it passes then, it is appended to the file as flaky. A wrong result is
never rerun. ``--list-failures=FILE`` appends the tests that remain failed to a file.
"""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from collections.abc import Generator
from pathlib import Path

import pytest

#: More timeouts than this are not caused by a busy machine.
MOST_RERUNS = 5
#: lines at the end of a failure's report that are shown at once
_LINES = 30
#: characters of an error in the list of failures
_WIDTH = 160
#: the timeouts among the errors of ``pubsub.testing``
_SERVER_TIMEOUT = re.compile(r"[^:\n]* (after|within|did not end) [\d.]+ s\b")
#: These look for lost messages, so a response that never arrives is a wrong result.
_STRICT = ("tests/crash/", "tests/linearizability/", "tests/releases/", "tests/simulation/")


def is_timeout(error: BaseException, test: str) -> bool:
    """Whether a test has failed only because another process was too slow."""
    # late, since these install the reactor
    from pubsub.testing.child import ServerFailed
    from tests.support.patience import WaitTimedOut

    earlier = error.__context__
    while earlier is not None:
        # the cleanup after a wrong result may time out, too
        if type(earlier) in (AssertionError, pytest.fail.Exception):
            return False
        earlier = earlier.__context__
    if isinstance(error, ServerFailed):
        return bool(_SERVER_TIMEOUT.match(str(error)))
    if isinstance(error, WaitTimedOut | TimeoutError | asyncio.TimeoutError):
        return not test.startswith(_STRICT)
    return isinstance(error, subprocess.TimeoutExpired)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rerun-timeouts",
        type=Path,
        metavar="FILE",
        help="rerun tests that timed out waiting for a process; list the flaky ones in FILE",
    )
    parser.addoption(
        "--list-failures", type=Path, metavar="FILE", help="append each failed test to FILE"
    )


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Failures(config))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Classify the error in the worker, since xdist passes on only the report."""
    report = yield
    if report.failed and call.excinfo:
        report.is_timeout = is_timeout(call.excinfo.value, item.nodeid)
    return report


def _line(report: pytest.TestReport | pytest.CollectReport) -> str:
    """The name of a failed test, and the beginning of its error."""
    crash = getattr(report.longrepr, "reprcrash", None)
    error = crash.message if crash else report.longreprtext.rpartition("\n")[2]
    return f"FAILED {report.nodeid} - {' '.join(error.split())[:_WIDTH]}\n"


class _Failures:
    """The part that runs in the main process."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._failed: list[pytest.TestReport | pytest.CollectReport] = []

    def _show(self, text: str) -> None:
        terminal = self._config.get_terminal_writer()
        terminal.line(f"\n{text}")
        terminal.flush()

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._failed.append(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._failed.append(report)
            is_long = self._config.option.tier or sys.platform == "win32"
            if is_long or self._config.getoption("numprocesses", None):
                lines = report.longreprtext.splitlines()[-_LINES:]
                self._show("\n    ".join([f"FAILED {report.nodeid} ({report.when})", *lines]))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> Generator[None]:
        """Rerun after pytest's summary, when the workers have ended."""
        yield
        flaky = self._rerun(session)
        if path := self._config.option.list_failures:
            with path.open("a", encoding="utf-8") as file:
                file.writelines(_line(each) for each in self._failed if each.nodeid not in flaky)

    def _rerun(self, session: pytest.Session) -> list[str]:
        """Return the flaky tests."""
        is_complete = not (session.shouldfail or session.shouldstop)
        has_failed = session.exitstatus == pytest.ExitCode.TESTS_FAILED
        if not (self._config.option.rerun_timeouts and is_complete and has_failed):
            return []
        wrong = {each.nodeid for each in self._failed if not getattr(each, "is_timeout", False)}
        late = sorted({each.nodeid for each in self._failed} - wrong)
        if len(late) > MOST_RERUNS:
            self._show(f"{len(late)} tests timed out, which is too many to rerun")
            return []
        flaky = [test for test in late if self._passes_alone(test)]
        # the session also counts errors of collection
        if session.testsfailed == sum(each.nodeid in flaky for each in self._failed):
            session.exitstatus = pytest.ExitCode.OK
        return flaky

    def _passes_alone(self, test: str) -> bool:
        self._show(f"RERUN {test}")
        # Like this run: under tox, `-m pytest` would import the checkout instead of the wheel.
        program = sys.argv[:1] if Path(sys.argv[0]).name == "pytest" else ["-m", "pytest"]
        command = [sys.executable, *program, "--slow", "--color=no", test]
        done = subprocess.run(command, cwd=self._config.rootpath, stdout=subprocess.PIPE, text=True)
        # a skipped test has status 0, too
        if done.returncode or not re.search(r"\b1 passed", done.stdout):
            self._show(done.stdout)
            return False
        self._show(f"FLAKY {test}")
        with self._config.option.rerun_timeouts.open("a") as file:
            file.write(f"{test}\n")
        return True
