"""Notifies consumers, and the readers of mirrors and sources, of changed subscriptions."""

from __future__ import annotations

from collections import OrderedDict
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

    The notifications are in steps: thousands of consumers may deliver to the clients of one leaf
    node. Meanwhile, the changes for an observer are added up by their signs, so at most three wait
    for it. A loss never cancels a gain, and the latest change comes last: a reader has to learn
    that its origin was gone, and whether it is back.

    :ivar is_used: whether there is an observer.
    """

    def __init__(self, slices: Slices) -> None:
        self._slices = slices
        self._observers: PatternTree[InterestObserver] = PatternTree()
        #: for each observer that is not notified yet, the sums of its changes by their signs
        self._changes: OrderedDict[InterestObserver, dict[int, int]] = OrderedDict()
        self._busy = self.is_used = False
        #: whether :meth:`reach_changed` has yet to add its changes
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
        self._add_change(dict.fromkeys(find(subject)), change)

    def reach_changed(self) -> None:
        """Notify all observers with the change 0: imports or gateways have changed. A cluster in
        optimistic mode causes this for each subject that it refuses, so calls are combined."""
        if self.is_used:
            self._asks_all = True
            self._start()

    def _add_change(self, observers: Iterable[InterestObserver], change: int) -> None:
        waiting, sign = self._changes, (change > 0) - (change < 0)
        for observer in observers:
            if (changes := waiting.get(observer)) is None:
                waiting[observer] = {sign: change}
            else:
                changes[sign] = changes.pop(sign, 0) + change
        if waiting:
            self._start()

    def _start(self) -> None:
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
        while self._changes or self._asks_all:
            if self._asks_all:
                self._asks_all = False
                self._add_change(self._observers.overlapping(">"), 0)
            # One round at a time, or each step of a flood would search all observers again.
            for _ in range(len(self._changes)):
                observer, changes = self._changes.popitem(last=False)
                yield from zip(repeat(observer), changes.values())
