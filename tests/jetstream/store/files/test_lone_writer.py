"""The sync of a stream that is the only one to commit begins right after its write."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater

from pubsub.jetstream.store.files import commit, disk
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.store_interfaces import StoreFailed


class Syncs:
    """Stands for the thread without Python; a sync ends when the test says so.

    :ivar begun: the number of files of each sync.
    """

    def __init__(self) -> None:
        self.clock = Clock()
        self.begun: list[int] = []
        self.early_writes = 0
        self.ended: Callable[[list[int]], object] | None = None

    def in_thread(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        return deferLater(self.clock, 0, function, *arguments)

    def start_writing(self, descriptor: int) -> None:
        assert self.ended is None
        self.early_writes += 1

    def sync(self, descriptors: list[int], ended: Callable[[list[int]], object]) -> None:
        assert self.ended is None
        self.begun.append(len(descriptors))
        self.ended = ended

    def end(self, error: int = 0) -> None:
        ended, self.ended = self.ended, None
        assert ended is not None
        ended([error] * self.begun[-1])

    def end_all(self) -> None:
        self.clock.advance(0)
        while self.ended is not None:
            self.end()
            self.clock.advance(0)

    def stop(self) -> None:
        assert self.ended is None


Opened = tuple[Syncs, FileStream, FileStream]


def publish(stream: FileStream, size: int = 1) -> list[Any]:
    """Return a list that gets the result of the commit."""
    results: list[Any] = []
    stream.append(1, b"a", b"", bytes(size))
    stream.commit().addBoth(results.append)
    return results


@pytest.fixture
def opened(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Opened]:
    """Two streams, of which the first had the last sync."""
    syncs = Syncs()
    monkeypatch.setattr(commit, "compiled_syncer", lambda clock, disk: syncs)
    store = FileStore(str(tmp_path), syncs.clock, syncs.in_thread)
    first, second = (store.create("A", name, b"", 1, 1) for name in "ST")
    for stream in (second, first):
        publish(stream)
        syncs.end_all()
    syncs.begun.clear()
    yield syncs, first, second
    for each in (first, second, store):
        each.close().addErrback(lambda failure: failure.trap(StoreFailed))
        syncs.end_all()


def test_commit_waits_for_one_sync_that_begins_at_once(opened: Opened) -> None:
    syncs, stream, _ = opened
    for count in range(1, 4):
        result = publish(stream)
        assert (syncs.begun, result) == ([1] * count, [])
        syncs.end()
        assert result == [None]


def test_sync_does_not_confirm_later_writes(opened: Opened) -> None:
    syncs, stream, _ = opened
    first, second = publish(stream), publish(stream)
    syncs.end()
    assert (first, second) == ([None], [])
    syncs.end()
    assert second == [None]


def test_commit_that_begins_a_segment_waits_for_that_too(opened: Opened) -> None:
    syncs, stream, _ = opened
    stream.append(1, b"a", b"", bytes(300_000))
    stream.remove(stream.last_seq)
    result = publish(stream)
    assert len(stream.log.segments) == 2
    syncs.end()
    assert not result
    syncs.end_all()
    assert result == [None]


def test_streams_that_commit_together_share_syncs_again(opened: Opened) -> None:
    syncs, *streams = opened
    for _ in range(3):
        results = [publish(stream) for stream in streams]
        syncs.end_all()
        assert results == [[None]] * 2
    assert syncs.begun == [1, 1, 2, 2]


def test_failed_sync_loses_its_messages(opened: Opened) -> None:
    syncs, stream, _ = opened
    results = [publish(stream), publish(stream)]
    syncs.end(errno.EIO)
    assert all(failure.check(StoreFailed) for (failure,) in results)
    assert stream.last_seq == 1


def test_only_small_writes_over_zeros_go_to_the_disk_before_their_sync(opened: Opened) -> None:
    syncs, stream, _ = opened
    path = Path(stream.log.active.path)
    for size in [1000] * 150 + [33_000]:
        length, early = path.stat().st_size, syncs.early_writes
        result = publish(stream, size)
        assert syncs.early_writes - early == (size == 1000 and path.stat().st_size == length)
        assert not result
        syncs.end()
    assert syncs.early_writes > 100


def test_idle_streams_leave_the_descriptors_to_busy_ones(
    opened: Opened, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a descriptor, a sync takes the long way through a thread of Python."""
    syncs, *streams = opened
    monkeypatch.setattr(disk, "MOST_HELD", 1)
    for stream in streams * 2:
        syncs.clock.pump([commit.SETTLED] * 3)
        result = publish(stream)
        syncs.end_all()
        assert result == [None]
    assert syncs.begun == [1] * 4
