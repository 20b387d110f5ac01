"""Hints describe segments for the next start, and a wrong hint does no harm."""

from __future__ import annotations

from random import Random

import pytest

from pubsub.jetstream.store.files import hints, reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from tests.jetstream.store.files.hinted import everything, hints_of, let_work, reopen
from tests.jetstream.store.stores import Files, use_small_blocks


@pytest.fixture(autouse=True)
def _small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 4000)


def fill(files: Files, seed: int = 1) -> None:
    """Write many segments, with new and removed subjects."""
    chance = Random(seed)
    stream = files.create()
    for number in range(700):
        subject = b"s.%d" % chance.randint(number // 10, number // 5)
        stream.append(number, subject, b"", bytes(chance.choice((10, 10, 300))))
        if number % 5 == 0:
            stream.remove(chance.randint(stream.first_seq, stream.last_seq))
        if number % 7 == 0:
            assert files.settle(stream.commit()) is None
    assert files.settle(stream.commit()) is None
    let_work(files)


def test_segments_with_hints_are_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    files = Files()
    fill(files)
    expected = everything(files.streams["S"])
    assert len(hints_of(files)) > 8
    assert reopen(files, monkeypatch) == 1
    assert everything(files.streams["S"]) == expected


@pytest.mark.parametrize("kept", [0, 300, 1 << 20])
def test_a_start_keeps_only_so_many_subjects_and_reads_the_others_again(
    monkeypatch: pytest.MonkeyPatch, kept: int
) -> None:
    files, again, read = Files(), [], hints.read_hint
    fill(files)
    expected = everything(files.streams["S"])
    monkeypatch.setattr(hints, "_KEPT_SUBJECTS", kept)
    monkeypatch.setattr(hints, "read_hint", lambda *a, **k: again.append(a) or read(*a, **k))
    assert reopen(files, monkeypatch) == 1
    assert everything(files.streams["S"]) == expected
    assert bool(again) == (kept < 1000)


@pytest.mark.parametrize("seed", range(5))
def test_stream_goes_on_after_a_start_with_hints(seed: int) -> None:
    files = Files()
    fill(files, seed)
    chance = Random(seed)
    for _ in range(4):
        files.reopen()
        stream = files.streams["S"]
        for number in range(200):
            stream.append(number, b"s.%d" % chance.randint(60, 200), b"", bytes(30))
            stream.remove(chance.randint(stream.first_seq, stream.last_seq))
        assert files.settle(stream.commit()) is None
        let_work(files)
        expected = everything(stream)
    files.reopen()
    assert everything(files.streams["S"]) == expected


def test_segment_without_its_hint_gets_a_new_one(monkeypatch: pytest.MonkeyPatch) -> None:
    files = Files()
    fill(files)
    expected = everything(files.streams["S"])
    removed = hints_of(files)[3]
    files.disk.remove(removed)
    assert reopen(files, monkeypatch) > 1
    assert everything(files.streams["S"]) == expected
    let_work(files)
    assert removed in hints_of(files)
    assert reopen(files, monkeypatch) == 1
    assert everything(files.streams["S"]) == expected


def test_damaged_hint_is_not_believed() -> None:
    whole = Files()
    fill(whole)
    whole.reopen()
    expected = everything(whole.streams["S"])
    chance = Random(1)
    for path in hints_of(whole):
        files = whole.copy()
        file = files.disk.tree[path]
        assert file is not None
        file.data[chance.randrange(len(file.data))] ^= 1
        files.disk.kill()
        files.restart()
        assert everything(files.streams["S"]) == expected


def test_subject_is_kept_after_the_segment_with_its_text(monkeypatch: pytest.MonkeyPatch) -> None:
    """The text of the subject is then read from one of its messages."""
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 500)
    monkeypatch.setattr(reclaim, "_LITTLE", 100)
    files = Files()
    stream = files.create()
    for number in range(600):
        stream.append(number, b"s.%d" % (number % 30), b"", bytes(30))
        if number % 5 == 0:
            assert files.settle(stream.commit()) is None
    let_work(files)
    first = hints_of(files)[0]
    stream.remove_before(300)
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert first not in hints_of(files)
    expected = everything(stream)
    assert reopen(files, monkeypatch) == 1
    assert everything(files.streams["S"]) == expected


def test_subject_can_come_back_after_its_messages_were_removed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It has another number then, and the old one is still in a hint."""
    files = Files()
    stream = files.create()
    for subject in (b"a", b"b", b"a", b"b"):
        stream.append(1, subject, b"", bytes(4000))
        assert files.settle(stream.commit()) is None
        let_work(files)
        if subject == b"a":
            stream.append(1, b"c", b"", b"")
            stream.remove(stream.subject_state(b"a").first)
    stream.append(1, b"a", b"", bytes(4000))
    assert files.settle(stream.commit()) is None
    stream.append(1, b"a", b"", b"last")
    assert files.settle(stream.commit()) is None
    let_work(files)
    expected = everything(stream)
    assert reopen(files, monkeypatch) == 1
    stream = files.streams["S"]
    assert everything(stream) == expected
    while stream.messages:
        assert stream.remove(stream.first_seq)
    assert stream.subject_count == 0
