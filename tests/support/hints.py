"""What an earlier run has learned: the slow files, and the seed that exposed each negative control.

``tests/hints.json`` changes only the order of tests and of seeds, so outdated hints cost time, but
no coverage. ``--record-hints=FILE`` writes new ones.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Generator, Iterable
from functools import cache
from pathlib import Path

import pytest

__all__ = ["any_seed", "recorded"]

#: Seconds from which a phase of a test counts towards the time of its file.
_SLOW = 2.0

#: the test that this process runs
_running: list[pytest.Item] = []


@cache
def recorded(table: str) -> dict[str, int]:
    """Return ``seconds`` by file, or ``seeds`` by test."""
    path = Path(__file__).parents[1] / "hints.json"
    return json.loads(path.read_text())[table] if path.exists() else {}


def any_seed(succeeds: Callable[[int], object], seeds: Iterable[int]) -> bool:
    """Whether one of the seeds succeeds. The one that did so last time is tried first."""
    if not _running:
        return any(map(succeeds, seeds))
    if (last := recorded("seeds").get(_running[-1].nodeid)) is not None:
        seeds = sorted(seeds, key=lambda seed: seed != last)
    for seed in seeds:
        if succeeds(seed):
            _running[-1].user_properties.append(("seed", seed))
            return True
    return False


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--record-hints", type=Path, metavar="FILE", help="write a new tests/hints.json to FILE"
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.option.record_hints and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    _running.append(item)
    try:
        return (yield)
    finally:
        _running.pop()


class _Recorder:
    """The part that runs in the main process."""

    def __init__(self) -> None:
        self._seconds: Counter[str] = Counter()
        self._seeds: dict[str, object] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.duration >= _SLOW:
            self._seconds[report.fspath] += round(report.duration)
        if (seed := dict(report.user_properties).get("seed")) is not None:
            self._seeds[report.nodeid] = seed

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        hints = {"seconds": self._seconds, "seeds": self._seeds}
        text = json.dumps(hints, indent=1, sort_keys=True)
        session.config.option.record_hints.write_text(f"{text}\n")
