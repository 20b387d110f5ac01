"""Random histories of a leader and its followers, with lost leaderships, crashes and full disks."""

from __future__ import annotations

from collections import Counter

import pytest

from pubsub.jetstream.store import proposals
from pubsub.jetstream.store.files import held
from tests.jetstream.store.interleavings import use_small_segments
from tests.jetstream.store.replica_histories import History
from tests.jetstream.store.stores import (
    ArchivedFiles,
    CompressedFiles,
    EncryptedFiles,
    Files,
    Memory,
)
from tests.support.thorough import rounds


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_segments(monkeypatch)
    monkeypatch.setattr(proposals, "UNDER_WAY", 2)


@pytest.mark.parametrize("kind", [Files, EncryptedFiles, CompressedFiles, ArchivedFiles, Memory])
def test_replicas_at_one_index_are_equal(kind: type) -> None:
    seen: Counter[str] = Counter()
    for seed in range(rounds(3 if kind in (Files, Memory) else 1, 150)):
        history = History(kind, seed)
        history.run(400)
        seen += history.seen
    expected = {"shared entries", "reopened", "ahead"}
    assert seen.keys() == expected | (set() if kind is Memory else {"held writes", "stalled"})


def test_write_before_the_commit_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    hold = held.HeldWrites.hold

    def write_at_once(self: held.HeldWrites) -> None:
        self.unstamped = None
        hold(self)
        self.flush()

    monkeypatch.setattr(held.HeldWrites, "hold", write_at_once)
    with pytest.raises(AssertionError, match="State"):
        History(Files, 0).run(400)
