"""The calls after commits keep their order, and share the time of a turn."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.streams.due_calls import DueCalls
from pubsub.steps import Slices
from pubsub.values.links import TURN


class Turns:
    """A reactor, and calls that take a tenth of a turn each."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.slices = Slices(self.clock)
        self.called: list[int] = []

    def call(self, number: int, seconds: float = TURN / 10) -> None:
        self.clock.rightNow += seconds
        self.called.append(number)

    def calls(self, *numbers: int) -> list[Callable[[], object]]:
        return [partial(self.call, number) for number in numbers]

    def turn(self) -> int:
        """Run what is scheduled, but not what that schedules; return the number of calls."""
        before = len(self.called)
        timers: list[Any] = [*self.clock.getDelayedCalls()]
        for timer in timers:
            function, arguments = timer.func, timer.args
            timer.cancel()
            function(*arguments)
        return len(self.called) - before


@pytest.fixture
def turns() -> Turns:
    return Turns()


@pytest.fixture
def due(turns: Turns) -> DueCalls:
    return DueCalls(turns.slices, turns.clock)


def test_few_calls_need_no_turn_and_no_timer(turns: Turns, due: DueCalls) -> None:
    due.add(turns.calls(1, 2))
    assert (turns.called, turns.clock.getDelayedCalls(), due.busy) == ([1, 2], [], False)


def test_few_calls_in_each_turn_never_wait(turns: Turns, due: DueCalls) -> None:
    for number in range(100):
        due.add(turns.calls(0, number))
        assert turns.called[-1] == number
        assert turns.turn() == 0


def test_many_calls_are_made_in_several_turns_in_order(turns: Turns, due: DueCalls) -> None:
    for first in range(0, 100, 2):
        due.add(turns.calls(first, first + 1))
    assert len(turns.called) <= 11
    assert max(turns.turn() for _ in range(30)) <= 11
    assert (turns.called, due.busy) == ([*range(100)], False)


def test_streams_share_the_time_of_a_turn(turns: Turns) -> None:
    for number in range(100):
        DueCalls(turns.slices, turns.clock).add(turns.calls(number))
    assert len(turns.called) <= 11
    assert max(turns.turn() for _ in range(30)) <= 11
    assert sorted(turns.called) == [*range(100)]


def test_call_that_is_added_by_a_call_is_the_last(turns: Turns, due: DueCalls) -> None:
    due.add([partial(due.add, turns.calls(2)), *turns.calls(1)])
    assert turns.called == [1, 2]


def test_calls_do_not_pile_up_if_they_come_faster_than_turns_allow(
    turns: Turns, due: DueCalls
) -> None:
    made = []
    for _ in range(1000):
        due.add(turns.calls(*range(20)))
        made.append(turns.turn())
    assert 0 < made[100] < 10
    assert made[-10:] == [20] * 10


def test_remaining_calls_are_made_at_the_end(turns: Turns, due: DueCalls) -> None:
    turns.slices.stop()
    due.add(turns.calls(*range(100)))
    due.finish()
    assert turns.called == [*range(100)]


def test_failed_call_does_not_stop_the_others(
    turns: Turns, due: DueCalls, logged_failures: Any
) -> None:
    due.add([lambda: 1 / 0, *turns.calls(1)])
    assert (turns.called, due.busy) == ([1], False)
    assert len(logged_failures.flush(ZeroDivisionError)) == 1
