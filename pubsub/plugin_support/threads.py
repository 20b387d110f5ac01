"""The threads of one plugin, so that a service that hangs delays only the work that needs it."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from threading import Condition
from typing import Any, TypeVar

from twisted.internet.defer import Deferred, fail
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.errors import PubSubError, temporary
from pubsub.runtime.threads import OwnedThread

__all__ = ["MAX_THREADS", "MAX_WAITING", "PATIENCE", "PluginThreads"]

_T = TypeVar("_T")

#: As many as Twisted's own pool has.
MAX_THREADS = 10
#: This only bounds memory: the time limit of a login decides which calls are too late.
MAX_WAITING = 8192
#: Seconds for which a server that stops waits for calls that were not cancelled.
PATIENCE = 5.0
#: Above so many waiting calls the newest go first. In their order, each would begin when its time
#: is almost over, and no login would succeed.
_FEW = 16


class PluginThreads:
    """Runs functions like ``deferToThread``. Cancelling a Deferred drops a call that has not begun.

    The threads are daemons, so one that hangs does not keep the process. They start on demand.

    :param show_failure: is told when the queue is full.
    """

    _log = Logger()

    def __init__(
        self, reactor: Any, name: str, show_failure: Callable[[str], None] = lambda text: None
    ) -> None:
        self._reactor, self._name, self._show_failure = reactor, name, show_failure
        #: guards all fields below
        self._changed = Condition()
        self._waiting: OrderedDict[Deferred[Any], Callable[[], object]] = OrderedDict()
        #: the calls, waiting or running, that have neither ended nor been cancelled
        self._wanted: set[Deferred[Any]] = set()
        self._threads = self._idle = 0
        self._is_closed = False
        self._drained: Deferred[None] | None = None

    def run(
        self, function: Callable[..., _T], *arguments: object, **keywords: object
    ) -> Deferred[_T]:
        """Call a function in a thread; fail with a temporary error if too many calls wait."""
        result: Deferred[_T] = Deferred(self._forget)
        with self._changed:
            if self._is_closed or len(self._waiting) >= MAX_WAITING:
                why = "have ended" if self._is_closed else f"have {MAX_WAITING} waiting calls"
                self._show_failure(text := f"the threads of plugin {self._name} {why}")
                return fail(temporary(PubSubError(text)))
            if len(self._waiting) >= self._idle and self._threads < MAX_THREADS:
                OwnedThread(target=self._work, name=f"pubsub plugin {self._name}").start()
                self._threads += 1
            self._waiting[result] = partial(function, *arguments, **keywords)
            self._wanted.add(result)
            self._changed.notify()
        return result

    def _work(self) -> None:
        while self._run_next():
            pass

    def _run_next(self) -> bool:
        with self._changed:
            self._idle += 1
            self._changed.wait_for(lambda: self._waiting or self._is_closed)
            self._idle -= 1
            if self._is_closed:
                return False
            result, call = self._waiting.popitem(last=len(self._waiting) > _FEW)
        try:
            outcome = call()
        except BaseException:  # noqa: BLE001 (third-party code; the Deferred gets it)
            outcome = Failure()
        if result in self._wanted:
            self._reactor.callFromThread(self._ended, result, outcome)
        return True

    def _ended(self, result: Deferred[Any], outcome: object) -> None:
        if not result.called:
            # with a Failure, this calls the errbacks; they may add the next call
            result.callback(outcome)
        self._forget(result)

    def _forget(self, result: Deferred[Any]) -> None:
        with self._changed:
            self._waiting.pop(result, None)
            self._wanted.discard(result)
        if not self._wanted and self._drained is not None and not self._drained.called:
            self._drained.callback(None)

    def close(self) -> Deferred[None]:
        """Let the threads end, after the calls that are still wanted or after :data:`PATIENCE`."""
        drained = self._drained = Deferred()
        if self._wanted:
            drained.addTimeout(PATIENCE, self._reactor)
        else:
            drained.callback(None)
        return drained.addBoth(self._end)

    def _end(self, _: object) -> None:
        if self._wanted:
            text = "Plugin {name} has not finished {count} calls in its threads"
            self._log.warn(text, name=self._name, count=len(self._wanted))
        with self._changed:
            self._is_closed = True
            self._waiting.clear()
            self._wanted.clear()
            self._changed.notify_all()
