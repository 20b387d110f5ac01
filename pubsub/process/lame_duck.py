"""Lame duck mode: moves clients to other servers gradually, not all at once.

Theory of operation, which is nats-server's ``lameDuckMode``:

1. The client listeners close.
2. If no client is connected, the server stops at once.
3. Clients receive INFO with ``ldm``, so that they can move to another server.
4. After ``lame_duck_grace_period`` the others are closed one by one, spread evenly over the rest of
   ``lame_duck_duration``, but never more than a second apart. Each pause is random, between half of
   and the whole interval. When there are more clients than nanoseconds, several are closed at once.
5. After the last client, the server stops.

A shutdown can interrupt this at any time: :meth:`LameDuck.cancel`.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any, NamedTuple

from twisted.internet.defer import maybeDeferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.errors import ClosedState
from pubsub.process import startup
from pubsub.state.interfaces import ILameDuckServer

__all__ = ["LameDuck", "Pace", "pace"]

_SECOND = 1_000_000_000
_ENTERING = startup.Line("Entering lame duck mode, stop accepting new clients")
_CLOSING = startup.Line("Closing existing clients")


class Pace(NamedTuple):
    """The rate at which clients are closed."""

    #: maximum nanoseconds of a pause
    interval: int
    #: clients closed between two pauses
    batch: int


def pace(clients: int, duration: float, grace_period: float) -> Pace:
    """Return the rate for closing that many clients.

    :param clients: more than 0.
    :param duration: ``lame_duck_duration`` in seconds, including the grace period.
    """
    left = round(duration * _SECOND) - round(grace_period * _SECOND)
    if left <= 0:
        left = _SECOND
    interval = left // clients
    if interval < 1:
        return Pace(1, clients // left)
    return Pace(min(interval, _SECOND), 1)


class LameDuck:
    """Lame duck mode of one server.

    :param server: the server that enters lame duck mode.
    :param clock: schedules the end of the grace period and of the pauses.
    :param randrange: ``random.randrange``, or a fixed function in tests.
    """

    _log = Logger()

    def __init__(
        self,
        server: ILameDuckServer,
        clock: IReactorTime,
        randrange: Callable[[int], int] = random.randrange,
    ) -> None:
        self._server = server
        self._clock = clock
        self._randrange = randrange
        #: True after lame duck mode has begun
        self.active = False
        self._cancelled = False
        self._call: IDelayedCall | None = None
        self._clients: list[Any] = []
        self._closed = 0
        self._pace = Pace(1, 1)

    def enter(self, duration: float, grace_period: float) -> None:
        """Begin lame duck mode, unless it has already begun.

        :param duration: approximate seconds until all clients are closed.
        :param grace_period: seconds before the first one is closed.
        """
        if self.active or self._cancelled:
            return
        self.active = True
        startup.log_lines(self._log, _ENTERING)
        stopped = maybeDeferred(self._server.stop_listening)
        stopped.addErrback(self._not_stopped)
        stopped.addCallback(lambda _: self._warn(duration, grace_period))

    def cancel(self) -> None:
        """End lame duck mode, because the server stops for another reason."""
        self._cancelled = True
        call, self._call = self._call, None
        if call is not None and call.active():
            call.cancel()

    def _not_stopped(self, failure: Failure) -> None:
        # Continue: notifying the clients is more important.
        self._log.failure("Error closing the client listener", failure)

    def _warn(self, duration: float, grace_period: float) -> None:
        if self._cancelled:
            return
        self._clients = list(self._server.connections())
        if not self._clients:
            self._finish()
            return
        self._pace = pace(len(self._clients), duration, grace_period)
        self._server.send_lame_duck_info()
        self._call = self._clock.callLater(grace_period, self._begin)

    def _begin(self) -> None:
        startup.log_lines(self._log, _CLOSING)
        self._close_some()

    def _close_some(self) -> None:
        """Close clients up to the next pause."""
        self._call = None
        while not self._cancelled:
            index = self._closed
            self._closed += 1
            try:
                self._server.close_connection(self._clients[index], ClosedState.SERVER_SHUTDOWN)
            except Exception:  # noqa: BLE001  one client must not keep the others from leaving
                self._log.failure("Error closing a client in lame duck mode")
            if self._closed == len(self._clients):
                self._finish()
                return
            if index % self._pace.batch == 0:
                interval = self._pace.interval
                pause = max(self._randrange(interval), interval // 2)
                self._call = self._clock.callLater(pause / _SECOND, self._close_some)
                return

    def _finish(self) -> None:
        self._clients = []
        if not self._cancelled:
            self._server.shutdown()
