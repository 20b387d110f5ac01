"""What the file store keeps in memory is small, and so is what its jobs take for a moment."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import disk, hint_writer, rollover
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.stores import EncryptedFiles, Files

_KIB = 1024


def _commit(files: Files, stream: Any) -> None:
    assert files.settle(stream.commit()) is None
    stream.settle()
    for _ in range(200):
        files.clock.advance(0)


def _reopened(files: Files) -> Any:
    files.reopen()
    ((_, stream),) = files.store.recover()
    return stream


@pytest.mark.parametrize("has_limit", [True, False])
@pytest.mark.parametrize("kind", [Files, EncryptedFiles])
def test_segments_and_joins_follow_the_limit_of_memory(
    monkeypatch: pytest.MonkeyPatch, kind: Callable[[], Files], has_limit: bool
) -> None:
    monkeypatch.setattr(disk, "_PIECE", 10_000)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 64 * _KIB)
    files = kind()
    files.disk.free = 1 << 40
    files.store.backlog.follow(16 * 64 * _KIB * has_limit)
    stream: Any = files.create()
    for number in range(1000):
        stream.append(number, b"%d" % number, b"", bytes(_KIB))
        if number % 20 == 19:
            _commit(files, stream)
    assert (max(each.size for each in stream.log.segments.values()) < 100 * _KIB) == has_limit
    before = len(stream.log.segments)
    stream.remove_all([seq for seq in range(1, 1001) if seq % 3])
    _commit(files, stream)
    if has_limit:
        assert len(stream.log.segments) < before
        assert max(each.size for each in stream.log.segments.values()) < 100 * _KIB
    expected = contents(stream)
    assert contents(_reopened(files)) == expected


def test_a_hint_is_written_without_many_copies_of_its_subjects(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    write, peaks = hint_writer.write_hint, []

    def measured(*arguments: Any) -> Any:
        tracemalloc.start()
        try:
            return write(*arguments)
        finally:
            peaks.append(tracemalloc.get_traced_memory()[1])
            tracemalloc.stop()

    monkeypatch.setattr(hint_writer, "write_hint", measured)
    monkeypatch.setattr(disk, "_PIECE", 10_000)
    monkeypatch.setattr("pubsub.jetstream.store.files.placed._PACKED", 50)
    files = Files()
    stream = files.create()
    for number in range(2000):
        stream.append(number, b"%01000d" % number, b"", b"")
    _commit(files, stream)
    # two of the copies belong to the test's disk
    assert 2000 * 1000 < max(peaks) < 4.5 * 2000 * 1000


@pytest.mark.parametrize("sequences", [10 * BLOCK, BLOCK // 2], ids=["active", "in two segments"])
def test_whole_blocks_are_compressed_on_demand(
    monkeypatch: pytest.MonkeyPatch, sequences: int
) -> None:
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", sequences)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 1 << 30)
    files, random = Files(), Random(1)
    stream: Any = files.create()
    for number in range(3 * BLOCK):
        stream.append(number, b"%d" % random.randrange(50), b"", bytes(random.randrange(40)))
        if number % 1024 == 1023:
            _commit(files, stream)
    expected, before = contents(stream), stream.nbytes
    for _ in stream.compact_memory(has_shrunk=False):
        pass
    # the first block lacks the sequence 0, and the last one is not full
    assert before - stream.nbytes > 2 * 14 * BLOCK
    assert contents(stream) == expected
    # hints are written from such blocks, and removals find the segments of their messages
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 1)
    stream.append(3 * BLOCK, b"last", b"", b"")
    _commit(files, stream)
    stream.remove(BLOCK + 5)
    stream.remove_all(range(2 * BLOCK, 3 * BLOCK))
    _commit(files, stream)
    expected = contents(stream)
    assert contents(_reopened(files)) == expected
