"""The end of a process that runs only a server, and its exit code."""

from __future__ import annotations

from typing import Any

from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.errors import PubSubError

__all__ = ["Outcome", "StartInterrupted"]


class StartInterrupted(PubSubError):
    """The server was stopped before its start had ended."""


class Outcome:
    """Ends the process, with its exit code.

    :param reactor: stopped by the first call of :meth:`stop` or :meth:`fail`.
    :ivar code: the exit code.
    """

    _log = Logger()

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor
        self._over = False
        self.code = 0

    def stop(self) -> None:
        """End the process after the server has stopped normally."""
        if not self._over:
            self._over = True
            self._reactor.stop()

    def fail(self, failure: Failure) -> None:
        """End the process after the server failed to start, and log the reason in one line."""
        # a stop during the start is a normal end
        if not failure.check(StartInterrupted):
            self._log.critical("{reason}", reason=failure.getErrorMessage())
            self.code = 1
        self.stop()
