"""Crashes a store at each operation of its disk, and opens it again."""

from __future__ import annotations

from random import Random

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.store.files import reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from tests.jetstream.store.files.crashes import Life, check, contents
from tests.jetstream.store.stores import Files, Threads, use_small_blocks


def small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use small segments, so that few messages fill many of them."""
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 1500)
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 500)
    monkeypatch.setattr(reclaim, "_LITTLE", 100)
    monkeypatch.setattr(reclaim, "_SLICE", 2)
    monkeypatch.setattr(reclaim, "_TOGETHER", 2)


def lives(seed: int) -> int:
    """The number of disk operations in the life with this seed."""
    files = Files()
    first = files.disk.calls
    life = Life(files, seed)
    assert life.live()
    assert life.confirmed is not None
    assert life.confirmed.messages == life.model.messages
    return files.disk.calls - first


def open_again(files: Files) -> None:
    """Restart the server after a crash."""
    files.clock = Clock()
    files.threads = Threads(files.clock)
    files.open()


def after_crash(seed: int, call: int, chance: Random) -> tuple[Files, Life]:
    """Run a life until a given disk operation, and simulate a power failure there."""
    files = Files()
    files.disk.last_call = files.disk.calls + call
    life = Life(files, seed)
    assert not life.live()
    files.disk.crash(chance)
    return files, life


def check_all_crashes(seed: int) -> bool:
    """Crash at each disk operation of a life, and check the recovered stream."""
    chance = Random(seed)
    for call in range(1, lives(seed) + 1):
        files, life = after_crash(seed, call, chance)
        open_again(files)
        assert files.store.problems() == []
        stream = files.streams.get("S")
        if life.confirmed is None:
            continue
        assert stream is not None
        check(stream, life.confirmed, life.model)
        # the recovered stream also stores new messages
        before = contents(stream)[2]
        seq = stream.append(1, b"later", b"", b"")
        assert files.settle(stream.commit()) is None
        files.disk.crash(chance)
        open_again(files)
        assert files.store.problems() == []
        after = contents(files.streams["S"])[2]
        assert after.pop(seq).subject == b"later"
        assert after == before
    return True
