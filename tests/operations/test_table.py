"""The ordinary actions of an operator never hurt an application.

``actions.py`` has the rows. They are one test, since they share one deployment. ``-s`` shows each
row as it ends, ``PUBSUB_ROWS`` selects rows by a regular expression, and ``--pubsub-command`` names
another server, such as an earlier release.
"""

from __future__ import annotations

import asyncio
import os
import re
import resource
import shlex
import sys
import time
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from unittest.mock import Mock

import pytest

from pubsub.config.table import TABLE
from pubsub.monitor.pages import Pages
from pubsub.testing.child import OWN_COMMAND
from pubsub.testing.logged import logged_exception
from tests.interop.programs import go_program  # noqa: F401 - a fixture
from tests.operations.actions import PATHS, ROWS
from tests.operations.changes import NOT_CHANGED, paths
from tests.operations.deployment import SERVERS
from tests.operations.runner import running
from tests.support.needs.engine import needs_engine
from tests.support.needs.programs import program

#: the crowd has over 700 connections
_FILES = 2048


@pytest.fixture
def _many_files() -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, _FILES), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


async def _failed_rows(directory: Path, command: Sequence[str], go: str, cli: str) -> list[str]:
    failed, began = [], time.monotonic()
    async with running(directory, command, go, cli) as runner:
        for row in ROWS:
            if re.search(os.environ.get("PUBSUB_ROWS", ""), row.name):
                faults = await runner.run(row)
                text = "\n    ".join([row.name, *faults])
                failed += [text] if faults else []
                # at once, so that the report has it even if a later row exceeds the time limit
                verdict = "FAILED" if faults else "ok"
                sys.stdout.write(f"{time.monotonic() - began:5.1f} s {verdict} {text}\n")
        for server in SERVERS:
            if found := logged_exception(runner.deployment.log(server)):
                failed.append(f"{server} has logged an exception: {found}")
    return failed


@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.time_limit(900)
@needs_engine
@pytest.mark.usefixtures("_many_files")
def test_no_action_hurts_more_than_it_names(
    go_program: str,  # noqa: F811
    tmp_path: Path,
    request: pytest.FixtureRequest,
) -> None:
    cli, given = program("NATS_CLI", "nats"), request.config.getoption("--pubsub-command")
    command = shlex.split(given) if given else OWN_COMMAND
    if failed := asyncio.run(_failed_rows(tmp_path, command, go_program, cli)):
        pytest.fail("\n".join(failed), pytrace=False)


def test_each_reloadable_option_has_a_row_or_a_reason() -> None:
    changed = {path for row in ROWS for patch in row.patches for path in paths(patch)}
    left = {each.path for each in TABLE if each.reloadable and not each.unsupported} - changed
    excused = {
        pattern: {each for each in left if fnmatchcase(each, pattern)} for pattern in NOT_CHANGED
    }
    assert sorted(left.difference(*excused.values())) == []
    assert [pattern for pattern in excused if not excused[pattern]] == []


def test_each_monitoring_page_has_a_row() -> None:
    served = Pages(Mock(), Mock())._pages
    assert served.keys() - {path.partition("?")[0] for path in PATHS} == set()
