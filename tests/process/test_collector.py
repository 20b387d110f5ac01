"""The garbage collector never has to look at many young objects at once."""

from __future__ import annotations

import gc
import platform
import subprocess
import sys
from collections.abc import Iterator

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.progress import KeptProgress
from pubsub.process.collector import YOUNG, FreeMemory, OldObjects, YoungObjects

pytestmark = pytest.mark.skipif(
    platform.python_implementation() != "CPython", reason="there is nothing to set elsewhere"
)


def test_settle_freezes_objects_and_raises_the_threshold() -> None:
    """In a child process: the settings of this one belong to the tests."""
    program = (
        "import gc; from pubsub.process.collector import settle;"
        "from twisted.internet.task import Clock; clock = Clock(); settle(clock);"
        "print(gc.get_threshold()[0], gc.get_freeze_count() > 1000, len(clock.getDelayedCalls()))"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout.split() == [str(YOUNG), "True", "3" if sys.platform == "linux" else "2"]


@pytest.fixture
def threshold() -> Iterator[None]:
    """The threshold of a server."""
    before = gc.get_threshold()
    gc.set_threshold(YOUNG)
    yield
    gc.set_threshold(*before)


@pytest.mark.usefixtures("threshold")
def test_objects_that_replace_others_are_collected() -> None:
    clock = Clock()
    YoungObjects(clock).check()
    kept = [[number] for number in range(4 * YOUNG)]
    gc.collect(0)
    for number in range(len(kept)):
        kept[number] = [number]
    # Python itself has not collected them
    assert len(gc.get_objects(0)) >= len(kept)
    clock.advance(1)
    assert len(gc.get_objects(0)) < YOUNG


def test_compiled_redelivery_leaves_nothing_to_collect():
    store = KeptProgress()
    store.delivered(1, 7, 1000, 1)
    store.delivered(1, 7, 2000, 2)
    pending = store.progress().pending[7]
    assert (pending.consumer_seq, pending.time) == (1, 2000)
    assert gc.is_tracked(pending) is not COMPILED


@pytest.mark.parametrize(("share", "interval"), [(0.0, 0.5), (1.0, 0.1)])
def test_an_idle_process_is_checked_less_often(share: float, interval: float) -> None:
    clock = Clock()
    YoungObjects(clock, lambda: clock.seconds() * share).check()
    clock.advance(1)
    (call,) = clock.getDelayedCalls()
    assert call.getTime() == pytest.approx(1 + interval)


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([(0, 90), (0, 110), (0, 120)], [(0, 110), (0, 120)]),
        ([(live, 0) for live in range(0, 1000, 10)], [(110, 0), (230, 0), (470, 0), (950, 0)]),
        ([(900, 0), (900, 890), (10, 1700), (900, 910)], [(900, 0), (900, 910)]),
    ],
    ids=["small", "growing", "large"],
)
def test_old_cycles_are_collected_when_the_heap_has_doubled(monkeypatch, steps, expected):
    """A step has the live blocks and the garbage, in thousands."""
    clock, heap, collected = Clock(), {"frozen": 300}, []
    with monkeypatch.context() as patch:
        patch.setattr(gc, "collect", lambda: collected.append((heap["live"], heap.pop("garbage"))))
        OldObjects(clock, lambda: 1000 * sum(heap.values())).check()
        for live, garbage in steps:
            heap.update(live=live, garbage=garbage)
            clock.advance(300)
    assert collected == expected


@pytest.mark.parametrize(
    ("shares", "mib", "releases"),
    [
        ([0, 0, 0], 50, []),
        ([1, 1, 1], 50, []),
        ([1, 1, 0, 0, 0.1, 0, 1, 0], 50, [3, 8]),
        ([1, 1, 0], 300, []),
        ([1] * 70, 50, [31, 62]),
        ([0.25] * 130, 50, [121]),
        ([1] * 70, 300, []),
    ],
)
def test_free_memory_is_returned_once_after_work(
    shares: list[float], mib: int, releases: list[int]
) -> None:
    clock, found = Clock(), []
    FreeMemory(
        clock,
        lambda: sum(shares[: int(clock.seconds())]),
        lambda: mib << 20,
        lambda: found.append(clock.seconds()),
    ).check()
    clock.pump([1] * len(shares))
    assert found == releases
