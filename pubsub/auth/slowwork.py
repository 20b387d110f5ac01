"""Limits slow checks of passwords: a few run at a time, and a limited number wait.

Checking a hash takes a twentieth of a second of CPU time, by design. A client that sends wrong
passwords as fast as it can must not use up the threads, the memory, or the time of other clients:

* :data:`PARALLEL` checks run at once;
* the hosts of the clients take turns;
* if many checks wait, the newest go first, since the time of the oldest is almost over;
* at most :data:`PER_HOST` checks of one host and :data:`IN_ALL` in total can wait; further
  clients are told to try again, and the log names the host;
* if a client disconnects, its waiting check is dropped, but a running one continues.
"""

from __future__ import annotations

import time
from collections import OrderedDict, deque
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.logger import Logger

from pubsub.errors import AuthenticationFailed, LoginNotChecked, temporary
from pubsub.interfaces import ConnectionAttempt

__all__ = ["IN_ALL", "PARALLEL", "PER_HOST", "DeferToThread", "SlowWork", "host_of"]

#: ``twisted.internet.threads.deferToThread``, which is injected: it needs the reactor
DeferToThread = Callable[..., "Deferred[Any]"]

#: Maximum number of running checks, so that they do not occupy all of the reactor's ten threads.
PARALLEL = 4
#: Maximum number of waiting checks. It only bounds memory: hashes differ a hundredfold in cost, so
#: the time limit of a login decides which checks are too late.
IN_ALL = 8192
#: Maximum number of waiting checks of one host, which may be a proxy with all clients behind it.
PER_HOST = IN_ALL // 2
#: Up to so many waiting checks are done in time in any order.
_FEW = 16

#: Stands for the host of connections that are checked again. They come a few at a time, and are
#: never refused: a flood of logins must not keep a changed password in force.
_CONNECTED = "connected"

#: seconds between two lines about refusals
_LOG_INTERVAL = 1.0


def host_of(attempt: ConnectionAttempt) -> str:
    """Return the host of a client: its address without the port, or ``""``."""
    return _CONNECTED if attempt.connected else attempt.host or attempt.peer.rpartition(":")[0]


_Job = tuple["Deferred[Any]", Callable[..., Any], tuple[Any, ...]]


class SlowWork:
    """Runs functions in threads, with the limits above.

    :param defer_to_thread: where they run.
    :param seconds: returns the time from any clock, to limit log lines.
    """

    _log = Logger()

    def __init__(
        self, defer_to_thread: DeferToThread, seconds: Callable[[], float] = time.monotonic
    ) -> None:
        self._defer_to_thread = defer_to_thread
        self._seconds = seconds
        self._running = 0
        self._waiting = 0
        self._queues: OrderedDict[str, deque[_Job]] = OrderedDict()
        self._last_logged = float("-inf")
        self._not_logged = 0

    @classmethod
    def on(cls, defer_to_thread: DeferToThread) -> SlowWork:
        """Return ``defer_to_thread`` if it is a SlowWork already, since the built-in authenticators
        share one."""
        return defer_to_thread if isinstance(defer_to_thread, SlowWork) else cls(defer_to_thread)

    def __call__(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Run a function that does not belong to a client."""
        return self._run("", function, *arguments)

    def of(self, host: str) -> DeferToThread:
        """Return a function like ``deferToThread`` for the checks of ``host``.

        Its Deferred fails at once with :class:`pubsub.errors.AuthenticationFailed` if too many
        checks wait.
        """
        return partial(self._run, host)

    def _run(self, host: str, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        if self._running < PARALLEL and not self._waiting:
            result: Deferred[Any] = Deferred(_abandoned)
            self._begin(result, function, arguments)
            return result
        queue = self._queues.setdefault(host, deque())
        if len(queue) >= PER_HOST or (self._waiting >= IN_ALL and host != _CONNECTED):
            if not queue:
                del self._queues[host]
            self._refused(host)
            reason = "too many passwords are waiting to be checked"
            return fail(temporary(AuthenticationFailed(reason, LoginNotChecked())))
        result = Deferred(partial(self._withdraw, host))
        queue.append((result, function, arguments))
        self._waiting += 1
        if self._waiting > _FEW and len(queue) == 1:
            self._queues.move_to_end(host, last=False)
        return result

    def _begin(
        self, result: Deferred[Any], function: Callable[..., Any], arguments: tuple[Any, ...]
    ) -> None:
        self._running += 1

        def ended(outcome: Any) -> None:
            self._running -= 1
            if not result.called:
                result.callback(outcome)  # with a Failure, this calls the errbacks
            self._next()

        self._defer_to_thread(function, *arguments).addBoth(ended)

    def _next(self) -> None:
        """Start a check of the next host, which then becomes the last in turn."""
        while self._waiting and self._running < PARALLEL:
            host, queue = next(iter(self._queues.items()))
            result, function, arguments = queue.pop() if self._waiting > _FEW else queue.popleft()
            self._waiting -= 1
            if queue:
                self._queues.move_to_end(host)
            else:
                del self._queues[host]
            self._begin(result, function, arguments)

    def _withdraw(self, host: str, result: Deferred[Any]) -> None:
        """Remove a cancelled check if it is waiting. A running check keeps its thread."""
        queue = self._queues.get(host, ())
        for job in queue:
            if job[0] is result:
                queue.remove(job)  # type: ignore[union-attr]
                self._waiting -= 1
                if not queue:
                    del self._queues[host]
                return

    def _refused(self, host: str) -> None:
        self._not_logged += 1
        now = self._seconds()
        if now - self._last_logged >= _LOG_INTERVAL:
            self._log.warn(
                "Too many logins: refused {count} without a check, the last one from {host}",
                count=self._not_logged,
                host=host or "an unknown host",
            )
            self._last_logged, self._not_logged = now, 0


def _abandoned(result: Deferred[Any]) -> None:
    """Do nothing: a thread cannot be stopped. Twisted fires the Deferred, and the result of the
    thread is ignored."""
