"""Writes the log in a thread, so that a frozen disk or a full pipe does not stop the server.

While the destination keeps up, the caller waits for its line: a process that is killed has logged
what it has done. After a timeout, lines are queued without waiting until the thread has caught up.

Trace lines are the exception. Each message has several, and a switch of threads costs more than a
line, so the caller waits only when some have collected.
"""

from __future__ import annotations

import signal
from collections import deque
from collections.abc import Callable
from threading import Condition

from pubsub.runtime.threads import OwnedThread

__all__ = ["LogWriter"]

#: Seconds for which a caller waits: less than the delay that any client may cause for others.
_TIMEOUT = 0.015
#: The bytes in the queue above which lines are dropped: about 20,000 lines.
_MOST = 8 * 2**20
#: about the memory that a queued line takes beside its text
_OVERHEAD = 300
#: The number of trace lines that are queued without waiting; a killed process can lose them.
_UNAWAITED = 32
#: Seconds after which an idle thread ends: system calls are cheaper in a process without threads.
_IDLE = 1.0


class LogWriter:
    """Makes calls in their order. Any thread may use it.

    :param report: writes a line about the number of dropped ones.
    :ivar dropped: the number of those that are not reported yet.
    """

    def __init__(self, report: Callable[[int], object]) -> None:
        self._report = report
        self._changed = Condition()
        #: the calls with their sizes; the first one is in flight
        self._queue: deque[tuple[Callable[[], object], int]] = deque()
        self._size = self.dropped = 0
        self._is_running = self._is_behind = self._is_closed = False

    def call(
        self, function: Callable[[], object], length: int = 0, *, is_trace: bool = False
    ) -> None:
        """Queue a call. One that writes a line, of this length, may be dropped."""
        with self._changed:
            if length and (self.dropped or self._size > _MOST):
                self.dropped += 1
                return
            if not self._is_running and (self._is_closed or not self._start()):
                function()
                return
            self._queue.append((function, length + _OVERHEAD))
            self._size += length + _OVERHEAD
            queued = len(self._queue)
            if queued == 1:
                self._changed.notify_all()
            if not self._is_behind and (not is_trace or queued > _UNAWAITED):
                self._changed.wait_for(lambda: not self._queue, _TIMEOUT)
                self._is_behind = len(self._queue) >= queued

    def close(self) -> None:
        """Wait for all calls; later ones are made at once."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self._is_running)

    def _start(self) -> bool:
        # The thread inherits the mask. It must not get the signals that the main thread holds back.
        mask = getattr(signal, "pthread_sigmask", None)
        before = mask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM}) if mask else ()
        try:
            OwnedThread(target=self._serve, name="pubsub log").start()
            self._is_running = True
        except RuntimeError:
            # the process may have no further thread
            pass
        finally:
            if mask:
                mask(signal.SIG_SETMASK, before)
        return self._is_running

    def _serve(self) -> None:
        changed, queue = self._changed, self._queue
        with changed:
            try:
                while changed.wait_for(lambda: queue or self._is_closed, _IDLE) and queue:
                    changed.release()
                    try:
                        queue[0][0]()
                    finally:
                        changed.acquire()
                        self._size -= queue.popleft()[1]
                    if not queue:
                        self._caught_up()
            finally:
                self._is_running = False
                changed.notify_all()

    def _caught_up(self) -> None:
        dropped, self.dropped = self.dropped, 0
        if dropped:
            self._queue.append((lambda: self._report(dropped), 0))
        else:
            self._is_behind = False
            self._changed.notify_all()
