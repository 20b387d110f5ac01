"""Handles signals, with the same effects as in nats-server.

=========== ===========================================================
``SIGINT``  shut down, exit code 0
``SIGTERM`` the same, but ignored in lame duck mode
``SIGHUP``  read the configuration again
``SIGUSR1`` open the log file again
``SIGUSR2`` enter lame duck mode
=========== ===========================================================

Twisted installs its own handlers for SIGINT and SIGTERM in ``reactor.run``. So either call that
with ``installSignalHandlers=False``, or call :meth:`Signals.install` after it has started
(``reactor.callWhenRunning``).
"""

from __future__ import annotations

import signal
from collections.abc import Callable

from twisted.internet.defer import maybeDeferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.errors import PubSubError
from pubsub.process import startup
from pubsub.state.interfaces import IServerControl

__all__ = ["Signals"]


#: Go's names of the signals, which nats-server logs
_NAMES = {
    "SIGINT": "interrupt",
    "SIGTERM": "terminated",
    "SIGBREAK": "interrupt",
    "SIGHUP": "hangup",
    "SIGUSR1": "user defined signal 1",
    "SIGUSR2": "user defined signal 2",
}


class Signals:
    """Converts signals to calls of an :class:`IServerControl`.

    :param schedule: runs a function soon, outside of the signal handler
        (``reactor.callFromThread``, which also wakes the reactor up).
    :param install: sets a handler (``signal.signal``).
    """

    _log = Logger()

    def __init__(
        self,
        control: IServerControl,
        schedule: Callable[[Callable[[], None]], object],
        install: Callable[[int, Callable[[int, object], None]], object] = signal.signal,
    ) -> None:
        self._control = control
        self._schedule = schedule
        self._install = install
        self._actions = {
            "SIGINT": self._interrupted,
            # Ctrl+Break, on Windows
            "SIGBREAK": self._interrupted,
            "SIGTERM": self._terminated,
            "SIGHUP": self._reload,
            "SIGUSR1": self._control.reopen_log,
            "SIGUSR2": self._control.enter_lame_duck,
        }

    def install(self) -> None:
        """Set the handlers for those signals that this system supports."""
        for name in self._actions:
            number = getattr(signal, name, None)
            if number is not None:
                self._install(number, self._trapped)

    def received(self, name: str) -> None:
        """Perform the action of a signal, given by its name (``"SIGHUP"``)."""
        startup.log_lines(self._log, startup.Line(f'Trapped "{_NAMES[name]}" signal'))
        self._actions[name]()

    def _trapped(self, number: int, frame: object) -> None:
        # A signal handler can interrupt any instruction, so it only schedules the action.
        name = signal.Signals(number).name
        self._schedule(lambda: self.received(name))

    def _interrupted(self) -> None:
        self._control.shutdown()

    def _terminated(self) -> None:
        if not self._control.lame_duck:
            self._control.shutdown()

    def _reload(self) -> None:
        # an optional member of the control
        reload = getattr(self._control, "reload_in_background", self._control.reload)
        maybeDeferred(reload).addErrback(self._not_reloaded)

    def _not_reloaded(self, failure: Failure) -> None:
        if failure.check(PubSubError):
            self._log.error("Failed to reload server configuration: {error}", error=failure.value)
        else:
            self._log.failure("Failed to reload server configuration", failure)
