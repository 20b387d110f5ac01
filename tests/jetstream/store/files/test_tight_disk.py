"""A bucket that takes most of its disk can be overwritten at any speed."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred, fail
from twisted.internet.task import deferLater

from pubsub.jetstream.store.files import reclaim, reserve, rollover
from tests.jetstream.store.files.small_disk import MEGABYTE, commit, rest, small
from tests.jetstream.store.stores import Files, Threads

_DISK, _VALUE = 16 * MEGABYTE, bytes(4000)


def overwrite(files: Any, share: float, rounds: float = 2) -> Iterator[None]:
    """Fill a share of the disk with keys, and overwrite random ones. Yield before each commit."""
    stream, chance = files.create(), Random(1)
    count, seqs = int(share * files.disk.capacity / len(_VALUE)), {}
    keys = [*range(count), *chance.choices(range(count), k=int(rounds * count))]
    for start in range(0, len(keys), 25):
        yield
        for key in keys[start : start + 25]:
            stream.remove(seqs.get(key, 0))
            seqs[key] = stream.append(1, b"k.%d" % key, b"", _VALUE)
        files.settle(stream.commit())


def is_ever_full(share: float) -> bool:
    files = small(capacity=_DISK)
    for _ in overwrite(files, share):
        while files.store._group.backlog.is_congested:
            files.clock.advance(0.01)
        if files.store.is_full():
            return True
    return False


@pytest.mark.parametrize("share", [0.59, 0.72])
def test_disk_never_fills(share: float) -> None:
    assert not is_ever_full(share)


@pytest.mark.parametrize("change", [(reserve, "LEAST_GAIN", 1), (rollover, "_LEAST_SEGMENTS", 1)])
def test_it_would_with_loose_compaction_or_large_segments(
    monkeypatch: pytest.MonkeyPatch, change: tuple[object, str, int]
) -> None:
    monkeypatch.setattr(*change)
    assert is_ever_full(0.72)


def test_a_disk_with_room_keeps_loose_compaction_and_holds_no_publisher() -> None:
    files = small(capacity=_DISK)
    group = files.store._group
    for _ in overwrite(files, 0.2, 5):
        assert (group.reserve.least_gain, group.backlog.is_congested) == (1, False)


@pytest.mark.parametrize("free", ["unknown", "outdated", "little"])
def test_a_new_look_at_the_disk_decides_whether_publishers_wait(
    monkeypatch: pytest.MonkeyPatch, free: str
) -> None:
    files, held, run = small(capacity=4 * MEGABYTE), [], Threads.__call__
    stream = files.create()
    for _ in range(12):
        for _ in range(25):
            stream.append(1, b"k", b"", _VALUE)
        commit(files, stream)
    rest(files)
    join = reclaim.join_segments

    def note_and_join(*arguments: Any) -> Any:
        held.append(files.store._group.backlog.is_congested)
        return join(*arguments)

    monkeypatch.setattr(reclaim, "join_segments", note_and_join)
    # a real thread has not looked yet when the call returns
    monkeypatch.setattr(Threads, "__call__", lambda *call: deferLater(files.clock, 0, run, *call))
    if free != "unknown":
        files.disk.capacity -= files.disk.free_bytes("") - MEGABYTE // 4
        files.store._group.reserve.look()
        rest(files)
    if free == "outdated":
        files.disk.capacity = _DISK
    with monkeypatch.context() as patch:
        if free == "unknown":
            patch.setattr(reclaim.Reclaimer, "_begin_join", lambda *_: fail(CancelledError()))
        stream.remove_all([seq for seq in range(1, 300) if seq % 10 != 1])
        commit(files, stream)
        rest(files)
    if free == "unknown":
        files.reopen()
        rest(files)
    assert held[0] == (free == "little")


def test_publishers_wait_for_a_join_but_not_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    files = small(capacity=_DISK)
    backlog, join = files.store._group.backlog, reclaim.Reclaimer._join

    def never_end_if_urgent(reclaimer: reclaim.Reclaimer, run: Any) -> Any:
        return Deferred() if backlog.compacting else join(reclaimer, run)

    monkeypatch.setattr(reclaim.Reclaimer, "_join", never_end_if_urgent)
    assert any(backlog.is_congested for _ in overwrite(files, 0.72))
    files.clock.pump([0.1] * 15)
    assert backlog.is_congested
    files.clock.pump([0.1] * 7)
    assert not backlog.is_congested


def test_full_disk_has_the_reserve_to_copy_a_segment_with_a_fifth_removed() -> None:
    files = small(Files, 64 * MEGABYTE)
    stream = files.create()
    for _ in range(160):
        for _ in range(25):
            stream.append(1, b"k", b"", _VALUE)
        commit(files, stream)
    rest(files)
    files.disk.fill()
    stream.remove_all(range(5, 4000, 5))
    commit(files, stream)
    rest(files)
    assert not files.store.is_full()
    assert files.disk.free_bytes("") > 2 * MEGABYTE
