"""Ranges of sequences behave like a sorted set."""

from __future__ import annotations

from random import Random

from pubsub.jetstream.store.files.ranges import SequenceRanges


def test_random_changes_have_the_same_result_as_in_a_set() -> None:
    chance, ranges, model = Random(1), SequenceRanges(), set[int]()
    for _ in range(500):
        first = chance.randint(1, 40)
        last = first + chance.randint(-1, 6)
        if chance.random() < 0.5:
            ranges.add(first, last)
            model |= {*range(first, last + 1)}
        else:
            ranges.discard(first, last)
            model -= {*range(first, last + 1)}
        assert ([*ranges], len(ranges), bool(ranges)) == (sorted(model), len(model), bool(model))
        assert {seq for seq in range(50) if seq in ranges} == model
        assert len(ranges.pairs()) == sum(seq - 1 not in model for seq in model)


def test_huge_range_takes_no_space() -> None:
    ranges = SequenceRanges([(5, 2**50)])
    assert (len(ranges), ranges[0], 2**49 in ranges) == (2**50 - 4, 5, True)
