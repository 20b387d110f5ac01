"""Bounds the requests that are answered in steps.

:class:`~pubsub.steps.Slices` advances all its generators in turn. With one for each request of a
flood, none would end in time, each would hold a part of its answer, and other work would starve.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from twisted.logger import Logger

if TYPE_CHECKING:
    from pubsub.steps import Slices, Steps

__all__ = ["BURST", "SHORT_WAIT", "Growth", "WorkQueue"]

#: Seconds for which a queue may grow, and that a request may wait in one that grows for longer.
#: Clients usually time out after five.
BURST = 4.0
#: The wait from the first refusal on, so that answers are still of use.
SHORT_WAIT = 0.5
#: A queue grows while it exceeds its peak by so many requests within so many seconds. Less is a
#: trickle of new clients, and a longer rest separates two bursts.
_STEP, _REST = 8, 2.0
#: The memory of all waiting requests: the default of ``max_pending``, which bounds their answers.
_MAX_BYTES = 64 * 1024 * 1024
#: The memory that a waiting request needs besides its own bytes.
_OVERHEAD = 1024


class Growth:
    """Tells overload from a backlog, for as long as one queue is not empty.

    The age of a request cannot: a batch job beside a slow disk waits long, and is content. But a
    burst ends, and clients that wait for their answers add no more than the server finishes. Only
    under overload does the number of unanswered requests keep reaching new peaks.

    :ivar refused: the refusals so far. They count as unanswered, or they would hide the overload.
    """

    def __init__(self) -> None:
        self.refused = self._peak = 0
        self._began = self._peaked = -inf

    def note(self, unanswered: int, now: float) -> None:
        """Take account of the requests that wait or are in flight after an arrival."""
        if unanswered + self.refused >= self._peak + _STEP:
            if now - self._peaked > _REST:
                self._began = now
            self._peak, self._peaked = unanswered + self.refused, now

    def is_lasting(self, now: float) -> bool:
        """Whether the queue has grown for longer than a burst takes, and still does."""
        return now - self._peaked <= _REST and self._peaked - self._began >= BURST


class _Waiting(NamedTuple):
    steps: Steps[None]
    size: int
    refuse: Callable[[], object]
    since: float


class WorkQueue:
    """Runs a few requests at a time. The others wait in order, within a limit of memory. The
    oldest are refused while the queue keeps growing.

    :param max_running: how many run at a time, including those that wait for a Deferred.
    :param max_wait: the seconds after which a request is of no use, since its sender repeats it.
    """

    _log = Logger()

    def __init__(self, slices: Slices, max_running: int, max_wait: float = inf) -> None:
        self._slices = slices
        self._free = max_running
        #: empty while ``_free`` is above 0
        self._waiting: deque[_Waiting] = deque()
        self._bytes = 0
        self._max_wait = max_wait
        self._growth = Growth()

    def add(self, steps: Steps[None], size: int, refuse: Callable[[], object]) -> None:
        """Run a request to its end, or call ``refuse`` without beginning it.

        :param size: the bytes of the request.
        """
        if self._free:
            self._free -= 1
            self._slices.start(self._serve(steps))
            return
        size += _OVERHEAD
        if self._bytes + size > _MAX_BYTES:
            self._growth.refused += 1
            refuse()
        else:
            self._bytes += size
            self._waiting.append(_Waiting(steps, size, refuse, self._slices.seconds()))
        self._growth.note(len(self._waiting), self._slices.seconds())
        # Two for each new one, so that the queue shrinks even while the running requests hang.
        if self._refuse_overdue():
            self._refuse_overdue()

    def _serve(self, steps: Steps[None]) -> Steps[None]:
        while True:
            try:
                yield from steps
            except Exception:  # noqa: BLE001  the other requests still need their answers
                self._log.failure("Error answering a request")
            if self._waiting:
                yield
                while self._refuse_overdue():
                    yield
            if not self._waiting:
                break
            steps = self._pop().steps
        self._free += 1
        self._growth = Growth()

    def _refuse_overdue(self) -> bool:
        """Refuse the oldest request if it has waited too long; return whether it has."""
        now, growth, limit = self._slices.seconds(), self._growth, self._max_wait
        if growth.is_lasting(now):
            limit = min(limit, SHORT_WAIT if growth.refused else BURST)
        if not self._waiting or now - self._waiting[0].since <= limit:
            return False
        growth.refused += 1
        self._pop().refuse()
        return True

    def _pop(self) -> _Waiting:
        first = self._waiting.popleft()
        self._bytes -= first.size
        return first
