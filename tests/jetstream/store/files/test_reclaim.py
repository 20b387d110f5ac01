"""The disk space of removed messages is reclaimed soon."""

from __future__ import annotations

from random import Random

import pytest

from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import size_of
from tests.jetstream.store.stores import EncryptedFiles, Files, use_small_blocks


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use small segments, so that few messages fill many of them."""
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    # entries lie across the ends of the reads
    monkeypatch.setattr("pubsub.jetstream.store.files.reclaim._WINDOW", 333)
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 1000)
    monkeypatch.setattr(reclaim, "_LITTLE", 800)
    monkeypatch.setattr(reclaim, "_SORTED", 3)


def let_work(files: Files) -> None:
    for _ in range(100):
        files.clock.advance(0)


def test_oldest_messages_give_their_files_back() -> None:
    files = Files()
    stream = files.create()
    for number in range(500):
        stream.append(number, b"a", b"", bytes(100))
        if stream.messages > 20:
            stream.remove(stream.first_seq)
        assert files.settle(stream.commit()) is None
    let_work(files)
    assert size_of(files) < 3 * 4000
    expected = contents(stream)
    files.reopen()
    assert contents(files.streams["S"]) == expected


def test_purge_gives_everything_back() -> None:
    files = Files()
    stream = files.create()
    for _ in range(100):
        stream.append(1, b"a", b"", bytes(1000))
        assert files.settle(stream.commit()) is None
    assert size_of(files) > 100_000
    stream.remove_before(stream.last_seq + 1)
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert size_of(files) < 1000
    files.reopen()
    assert contents(files.streams["S"]) == (101, 100, {})


@pytest.mark.parametrize("seed", range(5))
def test_bucket_takes_little_more_than_its_keys(seed: int) -> None:
    """A few keys change constantly, others never."""
    files = Files()
    stream = files.create()
    chance = Random(seed)
    for number in range(50):
        stream.append(number, b"cold.%d" % number, b"", bytes(50))
    for number in range(1500):
        subject = b"hot.%d" % chance.randint(0, 10)
        if chance.random() < 0.01:
            subject = b"cold.%d" % chance.randint(0, 49)
        before = stream.subject_state(subject)
        stream.append(number, subject, b"", bytes(50))
        if before:
            stream.remove(before.first)
        if not number % 3:
            assert files.settle(stream.commit()) is None
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert stream.messages == 61
    assert size_of(files) < 6 * stream.size
    assert len([path for path in files.disk.tree if path.endswith(".log")]) < 16
    assert not [path for path in files.disk.tree if path.endswith(".new")]
    expected = contents(stream)
    files.reopen()
    assert contents(files.streams["S"]) == expected


@pytest.mark.parametrize("kind", [Files, EncryptedFiles])
def test_readers_find_their_files_between_a_rename_and_its_result(kind: type[Files]) -> None:
    files = kind()
    stream = files.create()
    for number in range(100):
        stream.append(number, b"a", b"", bytes([number]) * 100)
        assert files.settle(stream.commit()) is None
    for seq in range(2, 95):
        stream.remove(seq)
    expected, renamed = contents(stream), 0
    files.threads.hold()
    stream.commit()
    for _ in range(40):
        files.clock.advance(0)
        files.threads.step()
        for segment in stream.log.closed():
            renamed += segment.path not in files.disk.tree
            stream.log.files.forget(segment.path)
        assert contents(stream) == expected
    assert renamed


@pytest.mark.parametrize(("most", "is_bounded"), [(500, True), (50_000, False)])
def test_filtered_purge_joins_no_more_messages_than_a_full_segment_has(
    monkeypatch: pytest.MonkeyPatch, most: int, is_bounded: bool
) -> None:
    """The memory for a join and its hint grows with the messages of the new segment."""
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 500)
    monkeypatch.setattr(reclaim, "MOST_SEQUENCES", most)
    files = Files()
    stream = files.create()
    for number in range(3000):
        stream.append(number, b"a", b"", b"x" * 50)
        if number % 50 == 49:
            assert files.settle(stream.commit()) is None
    let_work(files)
    before = len(stream.log.segments)
    for seq in range(1, 3001):
        if seq % 3:
            stream.remove(seq)
    assert files.settle(stream.commit()) is None
    stream.settle()
    let_work(files)
    assert len(stream.log.segments) < before
    kept = [each.last_seq // 3 - each.base // 3 for each in stream.log.closed()]
    assert (max(kept) <= 500) == is_bounded


def test_join_leaves_thin_blocks_packed(monkeypatch):
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 4 * BLOCK)
    files, kept = Files(), []
    stream = files.create()
    for number in range(40):
        kept.append(stream.append(number, b"seldom", b"", b"x"))
        busy = [stream.append(number, b"busy", b"", b"x") for _ in range(50)]
        stream.skip(BLOCK)
        stream.remove_all(busy)
        assert files.settle(stream.commit()) is None
        stream.settle()
        let_work(files)
    counts = [sum(each.base < seq <= each.last_seq for seq in kept) for each in stream.log.closed()]
    assert max(counts) > 8
    assert [block.room for _, block in stream.message_index.blocks_from(1)][:39] == [1] * 39
    assert [stream.load(seq).subject for seq in kept] == [b"seldom"] * 40


@pytest.mark.parametrize(("most", "is_copied"), [(50, False), (5000, True)])
def test_one_removal_does_not_copy_full_segments(
    monkeypatch: pytest.MonkeyPatch, most: int, is_copied: bool
) -> None:
    """Segments of 50 messages are joined only if they are small compared with a full one."""
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 50)
    monkeypatch.setattr(reclaim, "MOST_SEQUENCES", most)
    files = Files()
    stream = files.create()
    for number in range(700):
        stream.append(number, b"a", b"", b"")
        assert files.settle(stream.commit()) is None
    let_work(files)
    before = len(stream.log.segments)
    stream.remove(300)
    assert files.settle(stream.commit()) is None
    stream.settle()
    let_work(files)
    assert (len(stream.log.segments) < before) == is_copied


@pytest.mark.parametrize(("free", "is_copied"), [(1 << 40, False), (100 << 20, True)])
def test_segments_that_empty_within_a_second_are_copied_only_on_a_tight_disk(
    free: int, is_copied: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    files, joins, join = Files(), [], reclaim.join_segments
    files.disk.free = free
    monkeypatch.setattr(type(files.disk), "can_reserve", True)
    monkeypatch.setattr(reclaim, "join_segments", lambda *args: joins.append(1) or join(*args))
    files.reopen()
    stream = files.create()
    for seq in range(1, 400):
        stream.append(seq, b"a", b"", bytes(100))
        stream.remove_before(seq - 10)
        assert files.settle(stream.commit()) is None
        files.clock.advance(0.01)
    assert stream.log.active.number > 3
    assert bool(joins) == is_copied

    # A message that stays does not keep its segment.
    kept = stream.last_seq
    for seq in range(400, 700):
        stream.append(seq, b"a", b"", bytes(100))
        stream.remove(seq)
        assert files.settle(stream.commit()) is None
        files.clock.advance(0.01)
    for _ in range(5):
        files.clock.advance(1)
        let_work(files)
    assert joins
    assert size_of(files) < 3 * 4000
    assert stream.load(kept) is not None
