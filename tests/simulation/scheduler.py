"""One clock for all servers, and a reactor for each that runs on it.

Nothing happens by itself: :meth:`Scheduler.step` runs the next event, and all delays come from one
seed. A reactor works in turns like a real one: first the timers that are due, then the input that
has arrived. A function "in a thread" runs as a whole between two turns, and its result arrives
later. A slow call of the disk delays that result, or, if a turn has made it, the next turn.
"""

from __future__ import annotations

import heapq
import itertools
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

from twisted.internet.base import DelayedCall
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from tests.support.disk import Crash

__all__ = ["Reactor", "Scheduler"]

_NEVER = float("inf")


class Scheduler:
    """Simulated time.

    :ivar running: the reactor whose code runs; ``None`` for that of the test.
    :ivar passes: seconds that pass whenever a server reads its clock, as if its work took long.
    :ivar after_turn: called after each turn of a reactor and each function of its threads.
    """

    def __init__(self, chance: Random) -> None:
        self.chance = chance
        self.now = 0.0
        self.passes = 0.0
        self.running: Reactor | None = None
        self.after_turn: Callable[[Reactor], None] = lambda reactor: None
        self._events: list[tuple[float, int, Callable[..., object], tuple[Any, ...]]] = []
        self._numbers = itertools.count()

    def at(self, time: float, function: Callable[..., object], *arguments: Any) -> None:
        """Call a function at a time, after those that were planned for it earlier."""
        heapq.heappush(self._events, (time, next(self._numbers), function, arguments))

    def after(self, seconds: float, function: Callable[..., object], *arguments: Any) -> None:
        """Call a function later."""
        self.at(self.now + seconds, function, *arguments)

    def delay(self, usual: float) -> float:
        """Draw a duration: mostly about ``usual``, and sometimes twenty times as long."""
        drawn = self.chance.random()
        return usual * (2 * drawn if drawn < 0.97 else 20 * self.chance.random())

    def step(self, end: float = _NEVER) -> bool:
        """Run the next event; return whether there was one up to ``end``."""
        if not self._events or self._events[0][0] > end:
            return False
        time, _, function, arguments = heapq.heappop(self._events)
        self.now = max(self.now, time)
        function(*arguments)
        return True

    def run(self, seconds: float, until: Callable[[], object] = bool) -> bool:
        """Let time pass, at most until a condition holds; return whether it does."""
        end = self.now + seconds
        while not until():
            if not self.step(end):
                self.now = max(self.now, end)
                return False
        return True


@implementer(IReactorTime)
class Reactor:
    """The reactor and the threads of one process.

    :ivar thread_delay: the usual seconds until a thread runs, and until its result arrives.
    :ivar is_alive: false when the process has ended; nothing of it runs any more.
    """

    _log = Logger()

    def __init__(self, scheduler: Scheduler) -> None:
        self.scheduler = scheduler
        #: its clock shows the scheduler's time multiplied by the rate, plus the offset
        self._rate, self._offset = 1.0, 0.0
        self.thread_delay = 0.0005
        self.is_alive = True
        self.is_paused = self._is_frozen = False
        #: for each slow call that the running code has made: returns the seconds that it takes
        self.slow_calls: list[Callable[[], float]] = []
        self._is_blocked = False
        self._timers: list[tuple[float, int, Any]] = []
        self._numbers = itertools.count()
        self._input: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._paused_threads: list[tuple[Any, ...]] = []
        #: when the next turn is planned; minus infinity during a turn
        self._planned = _NEVER

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Run the test's calls as code of this process."""
        outer, self.scheduler.running = self.scheduler.running, self
        try:
            yield
        finally:
            self.scheduler.running = outer

    def arrive(self, function: Callable[..., object], *arguments: Any) -> None:
        """Call a function in the next turn, as if a socket was ready."""
        if self.is_alive:
            self._input.append((function, arguments))
            self._plan(self.scheduler.now)

    def pause(self, paused: bool) -> None:
        """Stop the process as SIGSTOP does, or let it go on."""
        self.is_paused = paused
        if not paused:
            waiting, self._paused_threads = self._paused_threads, []
            for each in waiting:
                self.scheduler.after(0, self._in_thread, *each)
            self._plan(self.scheduler.now)

    def freeze(self, frozen: bool = True) -> None:
        """Let threads wait before they do anything, as on a frozen file system; or go on."""
        self._is_frozen = frozen
        self.pause(self.is_paused)

    def jump(self, seconds: float) -> None:
        """Move the clock of this process forward."""
        self._offset += seconds
        self._plan(self.scheduler.now)

    def set_rate(self, rate: float) -> None:
        """Let the clock of this process go slower or faster; 1.0 is right."""
        self._offset += self.scheduler.now * (self._rate - rate)
        self._rate = rate
        self._plan(self.scheduler.now)

    def _now(self) -> float:
        return self.scheduler.now * self._rate + self._offset

    def _when(self, time: float) -> float:
        """The scheduler's time at which this clock will show a time."""
        return (time - self._offset) / self._rate

    # what the server calls

    def seconds(self) -> float:
        scheduler = self.scheduler
        if scheduler.running is self:
            scheduler.now += scheduler.passes
        return self._now()

    def callLater(self, delay: float, function: Any, /, *args: Any, **kw: Any) -> Any:
        assert delay >= 0, delay
        time = self._now() + delay
        call = DelayedCall(time, function, args, kw, id, self._add, self.seconds)
        self._add(call)
        return call

    def getDelayedCalls(self) -> Any:
        return [call for time, _, call in self._timers if call.active() and call.time == time]

    def callFromThread(self, function: Callable[..., object], *arguments: Any) -> None:
        delay = self.scheduler.delay(self.thread_delay)
        self.scheduler.after(delay, self.arrive, function, *arguments)

    def getThreadPool(self) -> Reactor:
        return self

    def callInThreadWithCallback(self, done: Any, function: Any, *arguments: Any) -> None:
        # a thread may be done before the reactor's next turn, or not have begun
        delay = self.scheduler.chance.choice((0.0, self.scheduler.delay(self.thread_delay)))
        self.scheduler.after(delay, self._in_thread, done, function, arguments)

    # turns

    def _add(self, call: Any) -> None:
        if self.is_alive:
            heapq.heappush(self._timers, (call.time, next(self._numbers), call))
            self._plan(self._when(call.time))

    def _plan(self, time: float) -> None:
        if time < self._planned:
            self._planned = time
            self.scheduler.at(time, self._turn, time)

    def _turn(self, planned: float) -> None:
        if planned != self._planned:
            return
        scheduler = self.scheduler
        if self.is_paused or self._is_blocked or not self.is_alive:
            self._planned = _NEVER
            return
        self._planned = -_NEVER
        scheduler.running = self
        for call in self._due():
            if call.active() and not call.delayed_time:
                call.called = 1
                self._call(call.func, *call.args, **call.kw)
            elif call.active():
                call.activate_delay()
                self._add(call)
        for _ in range(len(self._input)):
            function, arguments = self._input.popleft()
            self._call(function, *arguments)
        scheduler.running = None
        self._planned = _NEVER
        if self.slow_calls:
            self._is_blocked = True
            self._after_slow_calls(self._unblock)
        timers = self._timers
        while timers and not timers[0][2].active():
            heapq.heappop(timers)
        if self._input or timers:
            first = 0.0 if self._input else self._when(timers[0][0])
            self._plan(max(first, scheduler.now + 1e-6 + scheduler.delay(5e-5)))
        scheduler.after_turn(self)

    def _unblock(self) -> None:
        self._is_blocked = False
        self._plan(self.scheduler.now)

    def _after_slow_calls(self, function: Callable[..., object], *arguments: Any) -> None:
        """Let the time of the slow calls pass, which a test may change meanwhile."""
        calls, self.slow_calls, began = self.slow_calls, [], self.scheduler.now

        def look() -> None:
            left = began + sum(seconds() for seconds in calls) - self.scheduler.now
            if left < 1e-9:
                with self.entered():
                    function(*arguments)
            elif self.is_alive:
                self.scheduler.after(min(left, 0.1), look)

        look()

    def _due(self) -> list[Any]:
        # the margin covers what the conversions have rounded away
        now, timers, due = self._now() + 1e-9, self._timers, []
        while timers and timers[0][0] <= now:
            time, _, call = heapq.heappop(timers)
            if call.time == time:
                due.append(call)
        return due

    def _call(self, function: Callable[..., object], /, *arguments: Any, **named: Any) -> None:
        if not self.is_alive:
            return
        try:
            function(*arguments, **named)
        except Crash:
            pass
        except Exception:  # noqa: BLE001  (what reactors do)
            self._log.failure("Unhandled error in the reactor")

    def _in_thread(self, done: Any, function: Any, arguments: tuple[Any, ...]) -> None:
        if self.is_paused or self._is_frozen:
            self._paused_threads.append((done, function, arguments))
            return
        if not self.is_alive:
            return
        with self.entered():
            try:
                result = True, function(*arguments)
            except Crash:
                return
            except Exception:  # noqa: BLE001  (what threads do)
                result = False, Failure()
        self._after_slow_calls(done, *result)
        self.scheduler.after_turn(self)
