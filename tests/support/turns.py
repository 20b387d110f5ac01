"""Reactors whose turns a test runs one by one."""

from __future__ import annotations

from typing import Any

from twisted.internet.task import Clock


class Turns(Clock):
    """A reactor whose turns are started by the test."""

    def next(self) -> None:
        """Run one turn: calls scheduled in it wait for another turn."""
        calls, self.calls = self.calls, []
        for call in calls:
            call.called = 1
            call.func(*call.args, **call.kw)

    def finish(self) -> None:
        """Run turns until nothing is scheduled."""
        while self.calls:
            self.next()


def turn(clock: Clock) -> None:
    """Run one turn of the reactor; ``Clock.advance`` would also run calls that are added during the
    turn."""
    (call,) = clock.getDelayedCalls()
    act: Any = call
    function, arguments = act.func, act.args
    call.cancel()
    function(*arguments)
