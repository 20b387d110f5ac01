"""A lazy heap loses no valid entry, stays in order, and stays small, in short steps."""

from __future__ import annotations

from heapq import heappop, heappush
from random import Random

import pytest

from pubsub.jetstream import lazy_heap
from pubsub.jetstream.lazy_heap import LazyHeap


class Owner:
    """It is also the slices, whose later steps only run when a test says so."""

    def __init__(self) -> None:
        self.heap: LazyHeap[int] = LazyHeap()
        self.valid: set[int] = set()
        self.steps: list = []
        self.checks = 0

    def start(self, steps) -> None:
        if next(steps, True) is None:
            self.steps.append(steps)

    def empty(self, items) -> None:
        pass

    def step(self) -> None:
        self.steps = [each for each in self.steps if next(each, True) is None]

    def is_valid(self, entry: int) -> bool:
        self.checks += 1
        return entry in self.valid

    def add(self, entry: int) -> None:
        self.valid.add(entry)
        heappush(self.heap, entry)
        self.prune()

    def prune(self, others: int = 0) -> None:
        self.heap.prune(len(self.valid) + others, self.is_valid, self)


@pytest.mark.parametrize("seed", range(10))
def test_valid_entries_leave_in_order_during_sweeps(seed: int, monkeypatch) -> None:
    monkeypatch.setattr(lazy_heap, "_STEP", 3)
    monkeypatch.setattr(lazy_heap, "_SLACK", 4)
    chance, owner = Random(seed), Owner()
    heap, valid = owner.heap, owner.valid
    for entry in chance.sample(range(10_000), 1500):
        owner.add(entry)
        if len(valid) > 60:
            valid -= {*chance.sample(sorted(valid), chance.choice((1, 1, 1, 1, 40)))}
        if chance.random() < 0.2:
            lowest = min(valid)
            while (first := heappop(heap)) not in valid:
                pass
            assert first == lowest
            valid.remove(first)
        if chance.random() < 0.3:
            owner.step()
        assert valid <= {*heap}
        assert all(heap[(at - 1) // 2] <= heap[at] for at in range(1, len(heap)))


@pytest.mark.parametrize("direction", [1, -1])
def test_it_stays_small_at_a_constant_cost_without_time_for_steps(direction: int) -> None:
    owner = Owner()
    for number in range(30_000):
        before = owner.checks
        owner.valid.discard((number - 1000) * direction)
        owner.add(number * direction)
        assert len(owner.heap) < 4000
        assert owner.checks - before <= lazy_heap._STEP
    assert owner.checks < 4 * 30_000


def test_a_useless_estimate_does_not_let_it_grow() -> None:
    owner = Owner()
    for number in range(5000):
        owner.valid = {number}
        heappush(owner.heap, number)
        owner.prune(others=10**6)
        assert len(owner.heap) < 100


def test_it_shrinks_in_steps_when_most_entries_end_at_once() -> None:
    owner = Owner()
    for number in range(5000):
        owner.add(number)
    while owner.steps:
        owner.step()
    owner.valid = {7}
    owner.prune()
    assert len(owner.heap) == 5000 - lazy_heap._STEP
    while owner.steps:
        owner.step()
    assert owner.heap == [7]


def test_a_heap_that_was_freed_checks_nothing() -> None:
    owner = Owner()
    owner.heap += range(1000)
    owner.prune()
    owner.heap.free(owner)
    owner.step()
    assert (owner.checks, owner.steps) == (lazy_heap._STEP, [])
