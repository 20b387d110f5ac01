"""The positions of messages, and the amount of data left in each segment."""

from __future__ import annotations

from array import array

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.placed import (
    Liveness,
    PlacedIndex,
    offset_of,
    place_at,
    segment_of,
)
from tests.jetstream.store.stores import use_small_blocks


@pytest.fixture
def index(monkeypatch: pytest.MonkeyPatch) -> PlacedIndex:
    """An index of two segments with ten messages of 100 bytes each, and a third with some."""
    use_small_blocks(monkeypatch)
    made = PlacedIndex()
    for segment in (1, 2, 3):
        for offset in range(10):
            made.append(b"s.%d" % (offset % 3), 100, place_at(segment, 100 * offset))
        if segment < 3:
            made.seal(segment)
    made.keep()
    return made


def test_place_is_a_segment_and_an_offset() -> None:
    place = place_at(7, 1000)
    assert (segment_of(place), offset_of(place)) == (7, 1000)


def test_removed_messages_leave_their_segment(index: PlacedIndex) -> None:
    assert index.live == {1: 1000, 2: 1000}
    index.remove(3)
    index.remove(11)
    index.remove(25)
    assert (index.live, index.freed) == ({1: 900, 2: 900}, 300)
    index.revert()
    assert index.live == {1: 1000, 2: 1000}
    index.clear()
    assert index.live == {1: 0, 2: 0}
    index.revert()
    assert index.live == {1: 1000, 2: 1000}
    assert index.messages == 30


def test_moved_messages_are_found_in_their_new_place(index: PlacedIndex) -> None:
    index.remove(2)
    index.live[9] = 0
    assert index.move([(1, 48), (2, 148), (3, 248)], 9) == [(2, 148)]
    assert index.find(3) == (b"s.2", place_at(9, 248))
    assert index.live == {1: 700, 2: 1000, 9: 200}


def test_liveness_is_that_of_its_moment(index: PlacedIndex) -> None:
    index.remove(2)
    is_live = Liveness()
    assert [*index.copy_liveness(0, 20, is_live)] == []
    index.remove(3)
    assert [seq for seq in range(1, 6) if is_live(seq)] == [1, 3, 4, 5]


def test_block_that_has_changed_keeps_its_columns(index: PlacedIndex) -> None:
    (whole,) = index.cut_out(15, 31)
    assert (whole.start, len(whole.columns[0])) == (16, 16)
    index.remove(20)
    index.adopt([whole], {whole.start: whole.version}, 5)
    assert index.find(20) is None
    assert index.find(21) == (b"s.0", place_at(3, 0))


@pytest.mark.skipif(not COMPILED, reason="only compiled code skips entries: build the extensions")
@pytest.mark.parametrize(("size", "is_packed"), [(10, False), (10, True), (20_000, False)])
def test_skipping_removed_messages_stops_at_a_live_or_damaged_one(
    size: int, is_packed: bool
) -> None:
    data = bytearray()
    for seq in range(4):
        records.add_record(data, records.MESSAGE, seq, seq, 0, payload=bytes(size), salt=7)
    each, liveness = len(data) // 4, Liveness()
    packed = array("I", [0, 1]), array("H", [1, 3])
    liveness.rows[0] = packed if is_packed else (array("I", [0, 0, 0, 1]), None)
    assert liveness.skip_removed(bytes(data), 0, 7) == 3 * each
    assert Liveness().skip_removed(bytes(data), each, 7) == 4 * each
    assert Liveness().skip_removed(bytes(data[:-1]), 0, 7) == 3 * each
    for at in range(each, each + records.FIXED + 1):
        data[at] ^= 0xFF
        assert liveness.skip_removed(bytes(data), 0, 7) == each
        data[at] ^= 0xFF
