"""The log of one stream: buffered entries, entries on disk, and rollbacks."""

from __future__ import annotations

import errno

import pytest

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.disk import OpenFiles
from pubsub.jetstream.store.files.log import Segment, StreamLog
from pubsub.jetstream.store.files.placed import offset_of, segment_of
from tests.jetstream.store.disk import TestDisk


@pytest.fixture
def log() -> StreamLog:
    made = StreamLog(OpenFiles(TestDisk()), "/store", b"12345678")
    made.begin_segment()
    return made


def add(log: StreamLog, text: bytes) -> int:
    return log.add(records.MESSAGE, 1, 2, text)


def text_at(log: StreamLog, place: int) -> bytes:
    record = records.read_record(log.read(place, records.FIXED + 3), 0, log.salt)
    assert record is not None
    return record.subject


def test_entry_can_be_read_before_and_after_it_is_written(log: StreamLog) -> None:
    place = add(log, b"one")
    assert (segment_of(place), offset_of(place)) == (1, records.HEADER_SIZE)
    assert text_at(log, place) == b"one"
    assert log.write()
    assert not log.write()
    assert text_at(log, place) == b"one"


def test_a_group_gets_its_size_when_it_ends(log: StreamLog) -> None:
    log.write()
    add(log, b"one")
    place = log.add(records.GROUP)
    size = add(log, b"two") - place
    log.end_group(place)
    log.write()
    record = records.read_record(log.read(place, records.FIXED), 0, log.salt)
    assert record is not None
    assert (record.kind, record.entry, record.time) == (records.GROUP, 1, size + 3)


def test_entries_written_before_a_sync_are_on_disk_after_it(log: StreamLog) -> None:
    add(log, b"one")
    log.write()
    size = log.active.size
    work = log.begin_sync()
    assert list(work.paths) == ["/store/00000001.log"]
    assert work.directories == ["/store"]
    add(log, b"two")
    log.write()
    log.end_sync(succeeded=True)
    assert offset_of(log.synced) == size
    assert not log.is_synced
    assert log.begin_sync().directories == []
    log.end_sync(succeeded=True)
    assert log.is_synced
    assert offset_of(log.synced) == log.active.size


def test_zeros_are_ahead_of_small_writes_until_these_end(log: StreamLog) -> None:
    disk = log.files.disk
    sizes = []
    for _ in range(20):
        add(log, b"one")
        log.write()
        sizes.append(disk.size(log.files.descriptor(log.active.path)) - log.active.size)
    assert sizes[:15] == [0] * 15
    assert min(sizes[15:]) > 0
    log.shorten()
    assert disk.size(log.files.descriptor(log.active.path)) == log.active.size
    place = add(log, b"two")
    log.write()
    assert text_at(log, place) == b"two"


def test_large_writes_have_no_zeros_ahead(log: StreamLog) -> None:
    for _ in range(20):
        log.add(records.MESSAGE, 1, 2, b"one", b"", bytes(40_000))
        log.write()
    assert log.files.disk.size(log.files.descriptor(log.active.path)) == log.active.size


def test_entries_that_cannot_be_written_are_reverted(log: StreamLog) -> None:
    add(log, b"one")
    log.write()
    entry, size = log.entry, log.active.size
    disk = log.files.disk
    assert isinstance(disk, TestDisk)
    disk.free = 5
    add(log, b"two")
    with pytest.raises(OSError, match="No space") as raised:
        log.write()
    assert raised.value.errno == errno.ENOSPC
    log.revert()
    assert not log.cut()
    file = disk.tree["/store/00000001.log"]
    assert file is not None
    assert (log.entry, log.active.size, len(file.data)) == (entry, size, size)


def test_new_segment_that_cannot_be_written_is_removed(log: StreamLog) -> None:
    disk = log.files.disk
    assert isinstance(disk, TestDisk)
    disk.free = 5
    add(log, b"one")
    with pytest.raises(OSError, match="No space"):
        log.write()
    log.revert()
    assert log.cut()
    assert "/store/00000001.log" not in disk.tree
    log.begin_segment()
    assert log.active.number == 1


def test_joined_segment_ends_where_the_next_one_begins(log: StreamLog) -> None:
    for _ in range(3):
        add(log, b"one")
        log.write()
        log.begin_segment()
    first, second, *_ = log.in_order()
    header = records.parse_header(log.joined_header([first, second]))
    assert header is not None
    assert (header.number, header.last_number) == (1, 2)
    assert (header.first_entry, header.end_entry) == (0, 2)
    log.own([first, second])
    joined = log.add_joined([first, second], "/store/00000001.new", 100)
    assert isinstance(joined, Segment)
    assert joined.key not in (1, 2, 3)
    log.write()
    assert log.begin_segment() is None
    assert log.active.number == 5
