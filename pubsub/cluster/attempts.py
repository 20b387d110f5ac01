"""Repeated attempts to connect to another server or cluster until one succeeds.

The delay between two attempts is one second. With ``connect_backoff``, it doubles after each
attempt, up to 30 seconds. (nats-server: connectToRoute, reConnectToRoute, solicitGateway,
reconnectGateway.)
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import maybeDeferred
from twisted.internet.error import TimeoutError as TimedOut
from twisted.python.failure import Failure

if TYPE_CHECKING:
    from random import Random

    from twisted.internet.defer import Deferred

    from pubsub.cluster.context import LinkContext
    from pubsub.connection.deadlines import Deadline

__all__ = ["ATTEMPT_DELAY", "Attempts", "reason_of", "reconnect_delay"]

#: Seconds: nats-server's DEFAULT_ROUTE_CONNECT, DEFAULT_ROUTE_CONNECT_MAX, DEFAULT_ROUTE_RECONNECT
ATTEMPT_DELAY = 1.0
LONGEST_DELAY = 30.0
RECONNECT_DELAY = 1.0
RECONNECT_JITTER = 0.1


def reconnect_delay(random: Random, *, configured: bool) -> float:
    """Seconds until the first attempt after a connection was lost.

    The delay is partly random, so that the two servers do not connect to each other at the same
    time.

    :param configured: the server or cluster is in the configuration.
    """
    return random.random() * RECONNECT_JITTER + (RECONNECT_DELAY if configured else 0.0)


def reason_of(failure: Failure) -> str:
    """Return why a connection could not be opened: ``connection refused``.

    Twisted's text also has the reason in other words, and the number of the error.
    """
    if failure.check(TimedOut):
        return "timeout"
    number = getattr(failure.value, "osError", None)
    if isinstance(number, int) and number > 0:
        return os.strerror(number).lower()
    return failure.getErrorMessage()


class Attempts:
    """All attempts to reach one server or cluster.

    :param again: an earlier connection was lost.
    :ivar count: number of attempts, or of rounds through all addresses, so far.
    """

    def __init__(self, context: LinkContext, *, again: bool) -> None:
        self.context = context
        self.again = again
        self.count = 0
        self._delay = ATTEMPT_DELAY
        self._deadline: Deadline | None = None
        self._connecting: Deferred[Any] | None = None

    def attempt(self) -> None:
        """Make the next attempt: call :meth:`connect`."""
        raise NotImplementedError

    def succeeded(self) -> None:
        """End the attempts after a connection was made."""
        raise NotImplementedError

    def failed(self, reason: str) -> None:
        """Handle a failed attempt: wait, or give up."""
        raise NotImplementedError

    def wait(self, delay: float) -> None:
        """Make the next attempt after ``delay`` seconds."""
        self._deadline = self.context.deadlines.add(delay, Attempts._due, self)

    def wait_longer(self, *, backoff: bool) -> None:
        """Make the next attempt after the usual delay.

        :param backoff: the delay grows with each attempt.
        """
        delay = self._delay
        if backoff:
            self._delay = min(delay * 2, LONGEST_DELAY)
        self.wait(delay)

    def hurry(self) -> None:
        """Make the next attempt now, unless one is under way."""
        if self._deadline is not None:
            self.context.deadlines.cancel(self._deadline)
            self.wait(0.0)

    def _due(self) -> None:
        self._deadline = None
        self.attempt()

    def stop(self) -> None:
        """Make no more attempts."""
        self.context.deadlines.cancel(self._deadline)
        connecting, self._connecting = self._connecting, None
        if connecting is not None:
            connecting.cancel()

    def connect(self, connect: Callable[..., Deferred[Any]], *arguments: Any) -> None:
        """Call a function that connects. The address may come from another server and be invalid,
        so the function may raise any error."""
        connecting = self._connecting = maybeDeferred(connect, *arguments)
        connecting.addCallbacks(self._connected, self._failed)

    def _connected(self, protocol: object) -> None:
        self._connecting = None
        self.succeeded()

    def _failed(self, failure: Failure) -> None:
        # After stop() the attempt was cancelled.
        if self._connecting is not None:
            self._connecting = None
            self.failed(reason_of(failure))

    def is_reported(self, destination: object, *, configured: bool) -> bool:
        """Whether to log this attempt above debug level, by ``connect_error_reports`` and
        ``reconnect_error_reports``.

        :param configured: the destination is in the configuration. Otherwise another server has
            announced it; these lines are limited, since a server can announce any number of
            addresses.
        """
        options = self.context.options
        every = options.reconnect_error_reports if self.again else options.connect_error_reports
        due = self.count == 1 or bool(every and self.count % every == 0)
        return due and (configured or self.context.faults.admits(destination))
