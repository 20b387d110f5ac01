"""A full segment stays open while the progress of consumers is encoded, but not for ever."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pubsub.jetstream.large_dicts import RANGE_BITS, PlainSequenceDict, SequenceDict
from pubsub.jetstream.store.files import consumers, rollover
from tests.jetstream.store.model import progress_of
from tests.jetstream.store.stores import Files

pytestmark = pytest.mark.skipif(
    SequenceDict is PlainSequenceDict, reason="needs the compiled modules: pip install -e ."
)

RANGE = 1 << RANGE_BITS
#: the number of messages in a full segment, and of the ranges with pending messages
FULL, RANGES = 10, 8


@pytest.fixture
def files(monkeypatch: pytest.MonkeyPatch) -> Files:
    """A stream whose next message fills its segment. Each commit encodes two ranges."""
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", FULL)
    monkeypatch.setattr(consumers, "MOST_ENCODED", 2 * RANGE)
    made = Files()
    stream = made.create()
    kept = stream.add_consumer("C", b"")
    for seq in range(RANGE, (RANGES + 1) * RANGE):
        kept.delivered(seq, seq, 1, 1)
    for _ in range(FULL):
        stream.append(1, b"a", b"", b"")
    assert made.settle(stream.commit()) is None
    return made


def commits_until_rollover(files: Files, change: Callable[[Any, int], object]) -> int:
    """Commit one message and one change at a time, until a new segment begins."""
    stream = files.streams["S"]
    segment = stream.log.active
    for commits in range(1, 100):
        stream.append(1, b"a", b"", b"")
        change(stream.consumers()["C"][1], commits)
        assert files.settle(stream.commit()) is None
        if stream.log.active is not segment:
            return commits
    pytest.fail("no new segment")


def acknowledge_in_each_range(kept: Any, offset: int) -> None:
    kept.acknowledged(range(RANGE + offset, (RANGES + 1) * RANGE, RANGE), (0, 0))


def test_segment_begins_when_the_progress_is_encoded(files: Files) -> None:
    assert commits_until_rollover(files, lambda *_: None) == RANGES // 2 + 1
    # the next one uses the same ranges
    assert commits_until_rollover(files, lambda *_: None) == FULL + 1


def test_changes_in_the_meantime_are_in_the_new_segment(files: Files) -> None:
    def change(kept: Any, commits: int) -> None:
        if commits == RANGES // 2 + 1:
            acknowledge_in_each_range(kept, 5)
            kept.delivered(1, RANGE, 2, 2)

    commits_until_rollover(files, change)
    expected = progress_of(files.streams["S"])
    assert len(expected["C"].pending) == RANGES * (RANGE - 1)
    files.reopen()
    assert progress_of(files.streams["S"]) == expected


def test_segment_has_at_most_four_times_its_messages(files: Files) -> None:
    assert commits_until_rollover(files, acknowledge_in_each_range) == 3 * FULL + 1


def test_number_of_attempts_is_limited(files: Files, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollover, "MOST_COMMITS", 7)
    assert commits_until_rollover(files, acknowledge_in_each_range) == 8
