"""The removals that a consumer may have skipped before they were durable."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from pubsub.jetstream.consumers.cursor import Gaps


def _commits() -> Any:
    return SimpleNamespace(begun=0, durable=0, failed_last=0)


def test_lowest_sequence_of_a_failed_commit_and_later_ones_is_taken_once() -> None:
    gaps = Gaps(commits := _commits())
    for seq in (7, 5, 9):
        gaps.add(seq)
    commits.begun = commits.failed_last = 1
    gaps.add(6)
    assert [gaps.take_lost(), gaps.take_lost()] == [5, 0]


def test_removals_of_an_earlier_commit_stay_while_it_is_under_way() -> None:
    gaps = Gaps(commits := _commits())
    for seq in (3, 8):
        gaps.add(seq)
        commits.begun += 1
    commits.failed_last = 2
    assert gaps.take_lost() == 8
    commits.failed_last = 1
    assert gaps.take_lost() == 3


def test_durable_removals_are_forgotten() -> None:
    gaps = Gaps(commits := _commits())
    for number in range(1, 100):
        gaps.add(number)
        commits.begun, commits.durable = number, number - 2
    assert gaps.take_lost() == 97
