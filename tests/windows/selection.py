"""The tests that run on Windows, and a plugin that leaves out and lists those that cannot."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

import pytest

#: Directories and files below ``tests/``.
TESTS = (
    "windows",
    "embedding",
    "testing",
    "client",
    "transport",
    "jetstream/store/files",
)
#: By reason: files, which are not even imported, and patterns for the names of tests.
LEFT_OUT = {}

_ROOT = Path(__file__).parents[1]
_found: dict[str, dict[str, None]] = {}


def _is_left_out(name: str) -> bool:
    for reason, patterns in LEFT_OUT.items():
        for pattern in patterns:
            if fnmatchcase(name, pattern.replace("[", "[[]")) or name.startswith(f"{pattern}["):
                _found.setdefault(reason, {})[pattern] = None
                return True
    return False


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    if _ROOT in collection_path.parents:
        return _is_left_out(collection_path.relative_to(_ROOT).as_posix()) or None
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    groups: dict[bool, list[pytest.Item]] = {True: [], False: []}
    for item in items:
        groups[_is_left_out(item.nodeid.removeprefix("tests/"))].append(item)
    config.hook.pytest_deselected(items=groups[True])
    items[:] = groups[False]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if _found:
        terminalreporter.section("left out on Windows")
    for reason, patterns in _found.items():
        terminalreporter.line("\n    ".join([f"{reason}:", *patterns]))
