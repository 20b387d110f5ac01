"""Notifies consumers, and the readers of mirrors and sources, of changed subscriptions."""

from __future__ import annotations

from collections import deque
from itertools import repeat
from typing import TYPE_CHECKING

from pubsub.jetstream.patterns import PatternTree
from pubsub.steps import for_each

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.jetstream.interfaces import InterestObserver
    from pubsub.steps import Slices, Steps

__all__ = ["InterestObservers"]


class InterestObservers:
    """Objects that depend on the subscriptions to some subject of an account.

    The notifications are in the order of the changes, and in steps: thousands of consumers may
    deliver to the clients of one leaf node.

    :ivar is_used: whether there is an observer.
    """

    def __init__(self, slices: Slices) -> None:
        self._slices = slices
        self._observers: PatternTree[InterestObserver] = PatternTree()
        #: the changes whose observers are not notified yet
        self._changes: deque[tuple[Iterable[InterestObserver], int]] = deque()
        self._busy = self.is_used = False
        #: whether one of the changes is that of :meth:`reach_changed`
        self._asks_all = False

    def add(self, subject: str, observer: InterestObserver) -> None:
        """Notify an observer of changes from now on."""
        self._observers.add(subject, observer)
        self.is_used = True

    def remove(self, subject: str, observer: InterestObserver) -> None:
        """Stop notifying an observer. It may still receive earlier changes."""
        self._observers.remove(subject, observer)
        self.is_used = not self._observers.is_empty

    def subscriptions_changed(self, subject: str, change: int) -> None:
        """Notify the observers of all subjects that match this one.

        :param change: the number of new subscriptions, negative for removed ones; 0 if those of an
            importing account have changed.
        """
        if change and subject.partition(".")[0] in ("*", ">"):
            # such a subscription is neither a consumer's subscriber nor the server of an origin
            return
        is_literal = "*" not in subject and ">" not in subject
        find = self._observers.matching if is_literal else self._observers.overlapping
        if observers := dict.fromkeys(find(subject)):
            self._add_change(observers, change)

    def reach_changed(self) -> None:
        """Notify all observers with the change 0: imports or gateways have changed. A cluster in
        optimistic mode causes this for each subject that it refuses, so calls are combined."""
        if not self._asks_all and any(True for _ in self._observers.overlapping(">")):
            self._asks_all = True
            self._add_change(self._all(), 0)

    def _all(self) -> Iterable[InterestObserver]:
        self._asks_all = False
        yield from dict.fromkeys(self._observers.overlapping(">"))

    def _add_change(self, observers: Iterable[InterestObserver], change: int) -> None:
        self._changes.append((observers, change))
        if not self._busy:
            self._busy = True
            self._slices.run(self._notify())

    def _notify(self) -> Steps[None]:
        # With a step for each change, the queue would grow beside any work in longer steps.
        try:
            yield from for_each(self._due(), lambda each: each[0].interest_changed(each[1]))
        finally:
            self._busy = False

    def _due(self) -> Iterable[tuple[InterestObserver, int]]:
        while self._changes:
            observers, change = self._changes.popleft()
            yield from zip(observers, repeat(change))
