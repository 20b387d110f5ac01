"""Limits slow checks of passwords: a few run at a time, and a limited number wait.

Checking a hash takes a twentieth of a second of CPU time, by design. A client that sends wrong
passwords as fast as it can must not use up the threads, the memory, or the time of other clients:

* :data:`PARALLEL` checks run at once;
* the hosts of the clients take turns;
* if many checks wait, the newest go first, since the time of the oldest is almost over, and a
  thread takes its next one itself, since a busy reactor would start only a few in each turn;
* at most :data:`PER_HOST` checks of one host and :data:`IN_ALL` in total can wait; further
  clients are told to try again, and the log names the host;
* if a client disconnects, its waiting check is dropped, but a running one continues.
"""

from __future__ import annotations

import time
from collections import OrderedDict, deque
from collections.abc import Callable
from functools import partial
from threading import Lock
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.logger import Logger
from twisted.python.failure import Failure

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
#: A thread returns its results after so many checks, which the reactor finishes in one turn, or
#: after so many seconds.
_BATCH, _BATCH_SECONDS = 16, 0.05

#: Stands for the host of connections that are checked again. They come a few at a time, and are
#: never refused: a flood of logins must not keep a changed password in force.
_CONNECTED = "connected"

#: seconds between two lines about refusals
_LOG_INTERVAL = 1.0


def host_of(attempt: ConnectionAttempt) -> str:
    """Return the host of a client: its address without the port, or ``""``."""
    return _CONNECTED if attempt.connected else attempt.host or attempt.peer.rpartition(":")[0]


_Job = tuple["Deferred[Any]", Callable[..., Any], tuple[Any, ...]]
_Outcome = tuple["Deferred[Any]", object]


class SlowWork:
    """Runs functions in threads, with the limits above.

    :param defer_to_thread: where they run.
    :param seconds: returns the time from any clock, in any thread.
    """

    _log = Logger()

    def __init__(
        self, defer_to_thread: DeferToThread, seconds: Callable[[], float] = time.monotonic
    ) -> None:
        self._defer_to_thread = defer_to_thread
        self._seconds = seconds
        self._running = 0
        #: guards the next two
        self._lock = Lock()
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
        result: Deferred[Any] = Deferred(partial(self._withdraw, host))
        if not self._add(host, (result, function, arguments)):
            self._refused(host)
            reason = "too many passwords are waiting to be checked"
            return fail(temporary(AuthenticationFailed(reason, LoginNotChecked())))
        self._next()
        return result

    def _add(self, host: str, job: _Job) -> bool:
        """Let a check wait, if there is room."""
        with self._lock:
            queue = self._queues.get(host, deque())
            if len(queue) >= PER_HOST or (self._waiting >= IN_ALL and host != _CONNECTED):
                return False
            self._queues.setdefault(host, queue).append(job)
            self._waiting += 1
            if self._waiting > _FEW and len(queue) == 1:
                self._queues.move_to_end(host, last=False)
            return True

    def _take(self, keep: int = 0) -> _Job | None:
        """Remove a check of the next host, which then becomes the last in turn, unless at most
        ``keep`` checks wait."""
        with self._lock:
            if self._waiting <= keep:
                return None
            host, queue = next(iter(self._queues.items()))
            job = queue.pop() if self._waiting > _FEW else queue.popleft()
            self._waiting -= 1
            if queue:
                self._queues.move_to_end(host)
            else:
                del self._queues[host]
            return job

    def _next(self) -> None:
        while self._running < PARALLEL and (job := self._take()):
            self._running += 1
            working = self._defer_to_thread(self._work, job)
            working.addErrback(lambda failure, result: [(result, failure)], job[0])
            working.addCallback(self._ended)

    def _work(self, job: _Job | None) -> list[_Outcome]:
        """Run a batch of checks, in a thread."""
        outcomes: list[_Outcome] = []
        end = self._seconds() + _BATCH_SECONDS
        while job:
            result, function, arguments = job
            try:
                outcomes.append((result, function(*arguments)))
            except Exception:  # noqa: BLE001  it belongs to the client of this check
                outcomes.append((result, Failure()))
            job = self._take(_FEW) if len(outcomes) < _BATCH and self._seconds() < end else None
        return outcomes

    def _ended(self, outcomes: list[_Outcome]) -> None:
        self._running -= 1
        for result, outcome in outcomes:
            if not result.called:
                result.callback(outcome)  # with a Failure, this calls the errbacks
        self._next()

    def _withdraw(self, host: str, result: Deferred[Any]) -> None:
        """Remove a cancelled check if it is waiting. A running check keeps its thread."""
        with self._lock:
            queue = self._queues.get(host, deque())
            for job in queue:
                if job[0] is result:
                    queue.remove(job)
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
