"""Objects in memory by their type."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from pubsub.errors import PubSubError
from pubsub.monitor import live_objects as module
from pubsub.monitor.live_objects import live_objects
from pubsub.monitor.stacks import Call
from pubsub.steps import Collected
from tests.support.finished import finished


class Kept:
    """Objects of this class are counted."""


@pytest.fixture(autouse=True)
def no_collections() -> Iterator[None]:
    """Objects get older only when a test wants it."""
    gc.disable()
    yield
    gc.enable()


KEPT = (Call(f"{__name__}.Kept", "", 0),)


def test_objects_are_counted_with_their_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "MAX_BLOCKS", 10**9)
    kept = [Kept() for _ in range(100)]
    count, size = finished(live_objects(recent=False))[KEPT]
    assert count == len(kept)
    assert size >= 1600


def test_lists_of_other_requests_stay_as_they_are() -> None:
    """They are emptied when they are not needed any more."""
    page = {"rows": Collected([1, 2])}
    finished(live_objects(recent=True))
    assert page == {"rows": [1, 2]}


class Odd(Kept):
    def __sizeof__(self) -> int:
        raise LookupError("no size")


def test_object_without_a_size_counts_as_empty() -> None:
    kept = [Odd()]
    assert finished(live_objects(recent=True))[(Call(f"{__name__}.Odd", "", 0),)] == [len(kept), 0]


def test_recent_objects_are_those_since_the_latest_collections() -> None:
    kept = [Kept() for _ in range(10)]
    gc.collect()
    kept += [Kept() for _ in range(3)]
    assert finished(live_objects(recent=True))[KEPT][0] == 3


def test_too_many_objects_are_not_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "MAX_BLOCKS", 1000)
    with pytest.raises(PubSubError, match=r"too many memory blocks .* use the allocs"):
        finished(live_objects(recent=False))
    assert finished(live_objects(recent=True))
