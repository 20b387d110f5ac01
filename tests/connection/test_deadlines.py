"""Many deadlines share one timer."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock

from pubsub.connection.deadlines import Deadlines
from pubsub.values.links import TURN
from tests.support.turns import turn


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def deadlines(clock):
    return Deadlines(clock)


def test_callbacks_run_in_order_of_time(clock, deadlines):
    met = []
    for delay in (3, 1, 2):
        deadlines.add(delay, met.append, delay)
    clock.advance(2)
    assert met == [1, 2]
    clock.advance(1)
    assert met == [1, 2, 3]


def test_all_deadlines_share_one_delayed_call(clock, deadlines):
    for delay in range(1, 100):
        deadlines.add(delay, print, None)
    deadlines.add(0.5, print, None)
    assert len(clock.getDelayedCalls()) == 1


def test_cancelled_deadline_does_not_run(clock, deadlines):
    met = []
    deadline = deadlines.add(1, met.append, 1)
    assert deadline.active
    deadlines.cancel(deadline)
    assert not deadline.active
    deadlines.cancel(deadline)
    deadlines.cancel(None)
    assert len(deadlines) == 0
    clock.advance(2)
    assert met == []


def test_cancelled_deadlines_do_not_wake_the_reactor(clock, deadlines):
    last = deadlines.add(100, print, None)
    for deadline in [deadlines.add(delay, print, None) for delay in range(1, 100)]:
        deadlines.cancel(deadline)
    clock.advance(1)
    assert [call.getTime() for call in clock.getDelayedCalls()] == [100]
    deadlines.cancel(last)
    clock.advance(100)
    assert not clock.getDelayedCalls()
    assert len(deadlines) == 0


def test_deadline_that_has_run_cannot_be_cancelled(clock, deadlines):
    deadline = deadlines.add(1, lambda _: None, None)
    clock.advance(1)
    assert not deadline.active
    deadlines.cancel(deadline)
    assert len(deadlines) == 0


def test_callback_may_add_and_cancel_deadlines(clock, deadlines):
    met = []

    def again(count):
        met.append(count)
        deadlines.cancel(other)
        if count < 3:
            deadlines.add(1, again, count + 1)

    other = deadlines.add(1, met.append, "other")
    deadlines.add(0.5, again, 1)
    for _ in range(10):
        clock.advance(0.5)
    assert met == [1, 2, 3]


def test_exception_in_a_callback_does_not_stop_others(clock, deadlines, logged_failures):
    met = []
    deadlines.add(1, lambda _: 1 / 0, None)
    deadlines.add(1, met.append, 2)
    clock.advance(1)
    assert met == [2]
    assert len(logged_failures.flush(ZeroDivisionError)) == 1


def test_cancelled_deadlines_are_removed_when_there_are_many(clock, deadlines):
    met = []
    some = [deadlines.add(1000, met.append, index) for index in range(2000)]
    kept = some[7]
    for deadline in some:
        if deadline is not kept:
            deadlines.cancel(deadline)
    assert len(deadlines) == 1
    assert len(deadlines._heap) < 1100
    clock.advance(1000)
    assert met == [7]


def test_spread_splits_long_work_over_several_turns(clock, deadlines):
    """Other deadlines run in between."""
    done = []
    deadlines.spread(done.append, range(40))
    assert done == list(range(16))
    deadlines.add(0, done.append, "other")
    clock.advance(0)
    assert done.index("other") < done.index(39)
    assert [each for each in done if each != "other"] == list(range(40))


def test_stop_cancels_all_deadlines(clock, deadlines):
    met = []
    deadlines.add(1, met.append, 1)
    deadlines.stop()
    deadlines.stop()
    clock.advance(2)
    assert met == []
    deadlines.add(1, met.append, 2)
    clock.advance(1)
    assert met == [2]


def test_deadline_has_no_dict(deadlines):
    deadline = deadlines.add(1.5, print, None)
    assert not hasattr(deadline, "__dict__")


@given(
    st.lists(st.tuples(st.floats(0, 100), st.booleans(), st.floats(0, 5)), min_size=1, max_size=40)
)
def test_each_deadline_runs_once_at_its_time_unless_cancelled(steps):
    clock = Clock()
    deadlines = Deadlines(clock)
    met: list[int] = []
    expected = []
    for index, (delay, cancel, advance) in enumerate(steps):
        due = clock.seconds() + delay
        deadline = deadlines.add(delay, met.append, index)
        if cancel:
            deadlines.cancel(deadline)
        else:
            expected.append((due, index))
        clock.advance(advance)
        assert sorted(met) == sorted(i for when, i in expected if when <= clock.seconds())
    clock.advance(200)
    assert sorted(met) == sorted(index for _, index in expected)
    assert len(deadlines) == 0


def test_many_deadlines_take_several_turns(clock, deadlines):
    met = []

    def work(number):
        met.append(number)
        clock.rightNow += TURN / 4

    for number in range(10):
        deadlines.add(1, work, number)
    clock.rightNow += 1
    turns = []
    while len(met) < 10:
        turn(clock)
        turns.append(len(met))
    assert turns == [2, 4, 6, 8, 10]
    assert clock.getDelayedCalls() == []
