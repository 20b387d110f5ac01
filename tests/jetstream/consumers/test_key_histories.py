"""Random histories of a consumer that delivers in order per key, against a small model."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.jetstream.consumers import keys
from pubsub.jetstream.consumers.key_progress import KeyProgress
from pubsub.jetstream.consumers.progress import Progress
from tests.jetstream.consumers.key_histories import History, short_lines
from tests.support.thorough import THOROUGH

__all__ = ["short_lines"]


# 35: a purge fails after the limit was removed
@pytest.mark.parametrize("seed", range(100) if THOROUGH else [*range(5), 35])
def test_consumer_delivers_what_the_model_allows_and_nothing_less(
    seed: int, tmp_path: Path
) -> None:
    History(seed, tmp_path).run(80)


@pytest.mark.parametrize(
    ("owner", "name", "broken"),
    [
        (Progress, "store_mark", lambda progress, seq: None),
        (keys, "find_blocked", lambda found, held, lines, limit, most: ([], min(len(found), most))),
        (keys.KeyOrder, "_released", lambda order, released: None),
        pytest.param(keys.KeyOrder, "removing", lambda *_: None, marks=pytest.mark.slow),
        (KeyProgress, "floor", lambda kept: kept._progress.last()),
    ],
    ids=["marks", "limit", "release", "removals", "floor"],
)
def test_model_notices_a_fault(
    owner: object, name: str, broken: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(owner, name, broken)
    with pytest.raises(AssertionError):  # noqa: PT012
        for seed in range(20):
            History(seed, tmp_path / str(seed)).run(80)
