"""Consumers and readers of origins are notified of changed subscriptions, in order and in steps."""

from __future__ import annotations

import gc
from unittest.mock import Mock

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.interest import InterestObservers
from pubsub.steps import Slices
from tests.conftest import LoggedFailures


class _Observer:
    """Records the changes, and can fail."""

    def __init__(self, *, broken: bool = False) -> None:
        self.changes: list[int] = []
        self._broken = broken

    def interest_changed(self, change: int) -> None:
        self.changes.append(change)
        if self._broken:
            raise ValueError


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def interest(clock: Clock) -> InterestObservers:
    return InterestObservers(Slices(clock))


def test_gains_and_losses_are_added_up_and_the_latest_comes_last(clock, interest):
    one, other, ended = _Observer(), _Observer(), _Observer()
    interest.add("a.b", one)
    interest.add("a.c", other)
    interest.add("a.b", ended)
    interest.remove("a.b", ended)
    for subject, change in (("a.*", 1), ("a.b", -1), ("x", 5), ("a.>", 2), (">", 3), ("a.b", -2)):
        interest.subscriptions_changed(subject, change)
    assert one.changes == []
    clock.advance(0)
    assert one.changes == [3, -3]
    assert other.changes == [3]
    assert ended.changes == []
    for change in 1, -1, 1:
        interest.subscriptions_changed("a.b", change)
    clock.advance(0)
    assert one.changes[2:] == [-1, 2]


def test_a_flood_of_changes_leaves_at_most_three_for_each_observer(clock, interest):
    observers = [_Observer() for _ in range(100)]
    for number, observer in enumerate(observers):
        interest.add(f"_INBOX.{number}", observer)
    for _ in range(200):
        for change in 0, -1, 1:
            interest.subscriptions_changed("_INBOX.>", change)
        interest.reach_changed()
    for _ in observers:
        clock.advance(0)
    assert [each.changes for each in observers] == [[-200, 200, 0]] * 100


def test_an_error_does_not_prevent_later_notifications(
    clock: Clock, interest: InterestObservers, logged_failures: LoggedFailures
) -> None:
    broken = _Observer(broken=True)
    interest.add("a", broken)
    for change in (1, 2):
        interest.subscriptions_changed("a", change)
        clock.advance(0)
    assert broken.changes == [1, 2]
    # a Deferred logs its error when it is collected
    gc.collect(1)
    assert logged_failures.flush()


def test_changes_share_a_step() -> None:
    """A busy stream deletes 64 consumers in one step, and they stay in memory until notified."""
    slices, notified = Mock(), Mock()
    observers = InterestObservers(slices)
    for number in range(130):
        observers.add(f"a.{number}", Mock(interest_changed=notified))
        observers.subscriptions_changed(f"a.{number}", 1)
    (steps,) = slices.run.call_args.args
    assert [notified.call_count for _ in steps] == [64, 128]
    assert notified.call_count == 130
