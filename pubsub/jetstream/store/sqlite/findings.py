"""What is wrong with a database: for the log, and for ``IReportingStore``."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress

from twisted.logger import Logger

from pubsub.health.conditions import SYNC_FAILED, WRITE_FAILED, RecentProblems
from pubsub.store_interfaces import StoreFailed, StoreProblem

__all__ = ["SUSPECT", "DatabaseFindings"]

#: the suffix of an empty file which tells the next start to examine the structures of the database
SUSPECT = "-suspect"


class DatabaseFindings:
    """The present problems of one database.

    :param path: the file of the database.
    :param changes: whether files may be created, and problems logged.
    :param seconds: returns the time in seconds.
    :ivar recent: the failures to write that have ended.
    """

    _log = Logger()

    def __init__(
        self, path: str, *, changes: bool = True, seconds: Callable[[], float] = float
    ) -> None:
        self.recent = RecentProblems(seconds)
        self._path = path
        self._changes = changes
        #: by the id of a stream, or by a word
        self.problems: dict[int | str, StoreProblem] = {}

    def report(self, topic: int | str, problem: StoreProblem) -> None:
        """Add a problem, or replace the earlier one about the same topic."""
        place = f"stream {problem.account} > {problem.stream}: " if problem.stream else ""
        problem = problem._replace(text=f"{self._path}: {place}{problem.text}")
        if self._changes and self.problems.get(topic) != problem:
            self._log.error("{text}", text=problem.text)
        self.problems[topic] = problem

    def end(self, topic: int | str) -> None:
        """Remove a problem, if there is one."""
        self.problems.pop(topic, None)

    def write_failed(self, topic: str, failure: StoreFailed) -> None:
        """Report a fault of the disk, until :meth:`written` is called with the same topic."""
        problem = WRITE_FAILED.problem(f"{self._path}: {failure}")
        # Failures and successes may alternate with each commit.
        if self.problems.get(topic) != problem and problem not in self.recent.problems():
            self._log.error("{text}", text=problem.text)
        self.problems[topic] = problem

    def written(self, topic: str) -> None:
        """Turn a fault of the disk into a warning, which outlasts the interval of a probe."""
        if (problem := self.problems.pop(topic, None)) is not None:
            self.recent.add(SYNC_FAILED.problem(problem.text))

    def suspect(self, reason: object) -> None:
        """Report that the structures of SQLite may be damaged, and let the next start mend them."""
        if SUSPECT in self.problems:
            return
        text = f"{reason}; restart the server, which then rebuilds the database if it is damaged"
        self.report(SUSPECT, StoreProblem(text))
        if self._changes:
            with suppress(OSError):
                os.close(os.open(self._path + SUSPECT, os.O_CREAT | os.O_WRONLY, 0o600))
