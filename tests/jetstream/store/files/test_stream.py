"""Streams in files: operations other than storing messages."""

from __future__ import annotations

import pytest

from pubsub.jetstream.store.files import rollover
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.stores import Files


def fill(files: Files, count: int) -> None:
    stream = files.create()
    for number in range(count):
        stream.append(number, b"a", b"", bytes(100))
        assert files.settle(stream.commit()) is None


def test_damage_that_is_found_later_is_reported() -> None:
    files = Files()
    fill(files, 5)
    stream = files.streams["S"]
    file = files.disk.tree[stream.log.active.path]
    assert file is not None
    place = stream._index.place_of(3)
    file.data[place % 2**32 + 50] ^= 1
    assert list(stream.lost) == []
    assert [stream.next_message(None, seq).seq for seq in (1, 2, 3)] == [1, 2, 4]
    assert list(stream.lost) == [3]
    with pytest.raises(StoreFailed, match="message 3 of stream S is damaged"):
        stream.load(3)
    assert stream.messages == 4
    stream.remove_before(4)
    assert files.settle(stream.commit()) is None
    assert list(stream.lost) == []


def test_new_messages_are_read_at_once() -> None:
    """The zeros that are written ahead must not be read ahead, as messages replace them."""
    files = Files()
    stream = files.create()
    for number in range(1, 101):
        stream.append(number, b"a", b"", b"%d" % number)
        assert files.settle(stream.commit()) is None
        message = stream.load(number)
        assert message is not None
        assert message.payload == b"%d" % number
    assert list(stream.lost) == []


def test_segments_are_closed_by_size_and_by_count(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 4000)
    files = Files()
    fill(files, 100)
    assert 3 <= len(files.streams["S"].log.segments) <= 5
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 10)
    files = Files()
    fill(files, 100)
    assert len(files.streams["S"].log.segments) == 10


@pytest.mark.parametrize(
    ("pause", "free", "largest"),
    [(0.0, 1 << 40, 32 << 20), (0.4, 1 << 40, 256 << 10), (0.0, 100 << 20, 256 << 10)],
    ids=["busy", "slow", "little space"],
)
def test_a_busy_key_gets_larger_segments_until_it_rests(
    pause: float, free: int, largest: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = Files()
    files.disk.free = free
    monkeypatch.setattr(type(files.disk), "can_reserve", True)
    files.reopen()
    stream, sizes = files.create(), []
    for seq in range(1, 100 + largest // 60_000):
        stream.append(seq, b"key", b"", bytes(60_000))
        stream.remove_before(seq)
        assert files.settle(stream.commit()) is None
        files.clock.advance(pause)
        sizes.append(stream.log.active.size)
    assert largest - 70_000 < max(sizes) <= largest
    for _ in range(10):
        files.clock.advance(1)
    assert sum(each.size for each in stream.log.segments.values()) < 200_000


@pytest.mark.parametrize(("young", "segments"), [(1.0, range(3, 6)), (0.0, range(15, 100))])
def test_a_busy_ring_begins_one_segment_a_second(
    young: float, segments: range, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its messages are as large as a segment would be. The second case is the negative control."""
    monkeypatch.setattr(rollover, "_YOUNG", young)
    files = Files()
    files.disk.free = 1 << 40
    monkeypatch.setattr(type(files.disk), "can_reserve", True)
    files.reopen()
    stream = files.create()
    for seq in range(1, 300):
        stream.append(seq, b"key", b"", bytes(30_000))
        stream.remove_before(seq - 10)
        assert files.settle(stream.commit()) is None
        files.clock.advance(0.01)
    assert stream.log.active.number in segments


def test_segment_with_many_consumers_is_not_closed_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each new segment begins with the state of all consumers."""
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    files = Files()
    stream = files.create()
    for number in range(50):
        stream.add_consumer(f"c{number}", bytes(100))
        assert files.settle(stream.commit()) is None
    before = stream.log.active.number
    for number in range(100):
        stream.append(number, b"a", b"", b"")
        assert files.settle(stream.commit()) is None
    assert stream.log.active.number <= before + 1


def test_hint_waits_for_removals_that_are_not_committed(monkeypatch: pytest.MonkeyPatch) -> None:
    """A crash would restore the message, so no hint may describe it as removed."""
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    files = Files()
    fill(files, 100)
    stream = files.streams["S"]
    expected = contents(stream)
    stream.remove(10)
    stream.log.in_order()[0].hinted = False
    stream._upkeep.wake()
    for _ in range(5):
        files.clock.advance(0.01)
    files.disk.kill()
    files.restart()
    assert contents(files.streams["S"]) == expected
