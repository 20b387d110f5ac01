"""Streams in files lose nothing, and keep no erased message, with many things under way at once."""

from __future__ import annotations

import re
from collections import Counter
from contextlib import nullcontext

import pytest

from pubsub.jetstream.store.files.commit import GroupCommit
from pubsub.jetstream.store.files.upkeep import SegmentUpkeep
from tests.crash.server import erase_unowned, forget_copies
from tests.jetstream.store.interleavings import STORES, Interleaving, use_small_segments
from tests.jetstream.store.stores import Files
from tests.support.thorough import rounds


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_segments(monkeypatch)


@pytest.mark.parametrize("seed", range(rounds(3, 60)))
def test_all_remaining_messages_are_read_back(seed: int) -> None:
    totals: Counter[str] = Counter()
    Interleaving(STORES[seed % len(STORES)], seed, totals).run(rounds(1200, 3000))
    assert totals["messages"] > 100


def test_erasing_in_a_segment_that_was_replaced_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    erase_unowned(monkeypatch.setattr)

    def loses_messages(seed: int) -> bool:
        # this fault also keeps erased messages, which may be noticed first
        try:
            Interleaving(Files, seed).run(1200)
        except AssertionError as error:
            return bool(re.search("is lost|has changed|has vanished", str(error)))
        return False

    assert any(map(loses_messages, range(20)))


@pytest.mark.parametrize("jobs_know", [True, False])
def test_late_failures_of_writes_lose_nothing(monkeypatch, logged_failures, jobs_know):
    """In the control, the work on segments builds on changes that were reverted."""
    if not jobs_know:
        never = property(lambda _: 0, lambda *_: None)
        monkeypatch.setattr(SegmentUpkeep, "reverts", never, raising=False)
    totals: Counter[str] = Counter()
    with nullcontext() if jobs_know else pytest.raises(AssertionError):
        for seed in range(rounds(4, 100) if jobs_know else 100):
            history = Interleaving(STORES[seed % 2 * 2], seed, totals)
            history.log_faults = 0.15
            history.run(2000)
    assert totals["reverts"]
    if not jobs_know:
        logged_failures.flush(Exception)


def test_copy_of_an_erased_message_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    forget_copies(monkeypatch.setattr)
    with pytest.raises(AssertionError, match="has the erased messages"):  # noqa: PT012
        for seed in range(30):
            Interleaving(Files, seed).run(600)


@pytest.mark.parametrize("is_control", [False, True])
def test_delayed_writes_outlast_crashes_and_failed_writes(monkeypatch, is_control):
    """In the control, a journal is removed before its writes are in their segments."""
    if is_control:
        monkeypatch.setattr(GroupCommit, "_write_delayed", lambda self: (yield) or set())
    totals: Counter[str] = Counter()
    with pytest.raises(AssertionError) if is_control else nullcontext():
        for seed in range(30 if is_control else rounds(3, 60)):
            history = Interleaving(STORES[seed % len(STORES)], seed, totals, delays=True)
            history.log_faults = 0.0 if is_control else 0.25 * (seed % 3 > 0)
            history.run(2000)
    assert totals["crashes with delayed writes"]
    assert is_control or totals["reverts with delayed writes"]
