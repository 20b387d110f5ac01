"""The log of one stream: buffered entries, entries on disk, and rollbacks."""

from __future__ import annotations

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.disk import OpenFiles
from pubsub.jetstream.store.files.log import Segment, StreamLog
from pubsub.jetstream.store.files.placed import offset_of, segment_of
from tests.jetstream.store.stores import Files
from tests.support.disk import TestDisk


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


def commit(files, stream, size=3):
    """Store a message; return the result, and the bytes behind the entries in the file."""
    stream.append(1, b"a", b"", bytes(size))
    result, active = files.settle(stream.commit()), stream.log.active
    file = files.disk.tree.get(active.path)
    return result, file and len(file.data) - active.size


def test_entries_written_before_a_sync_are_on_disk_after_it() -> None:
    files = Files()
    stream, calls = files.create(), []
    files.disk.on_call = lambda name, path: calls.append((name, path))
    files.threads.hold()
    stream.commit()
    files.clock.advance(0)
    log, size = stream.log, stream.log.active.size
    stream.append(1, b"a", b"", b"")
    stream.commit()
    files.threads.step()
    files.clock.advance(0)
    assert (offset_of(log.synced), log.is_synced) == (size, False)
    files.threads.release()
    files.clock.advance(0)
    assert (offset_of(log.synced), log.is_synced) == (log.active.size, True)
    assert calls.count(("sync", log.active.path)) == 2
    assert calls.count(("sync_directory", log.directory)) == 1


def test_zeros_are_ahead_of_small_writes_until_these_end() -> None:
    files = Files()
    stream = files.create()
    sizes = [commit(files, stream)[1] for _ in range(20)]
    assert sizes[:15] == [0] * 15
    assert min(sizes[15:]) > 0
    files.clock.pump([1] * 3)
    assert commit(files, stream) == (None, 0)
    assert stream.load(21).payload == bytes(3)


def test_large_writes_have_no_zeros_ahead() -> None:
    files = Files()
    stream = files.create()
    assert {commit(files, stream, 40_000) for _ in range(60)} == {(None, 0)}


def test_entries_that_cannot_be_written_are_reverted() -> None:
    files = Files()
    stream = files.create()
    commit(files, stream)
    before, files.disk.free = (stream.log.entry, stream.log.active.size), 5
    failure, remains = commit(files, stream)
    assert (failure.value.full, remains) == (True, 0)
    assert (stream.log.entry, stream.log.active.size) == before


def test_new_segment_that_cannot_be_written_is_removed() -> None:
    files = Files()
    stream, files.disk.free = files.create(), 5
    failure, remains = commit(files, stream)
    assert (failure.value.full, remains, stream.log.active.number) == (True, None, 1)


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


@pytest.mark.skipif(not COMPILED, reason="not compiled: pip install -e .")
@pytest.mark.parametrize("headed", [None, 0, 1, 2, 3])
def test_segment_knows_whether_its_hint_needs_its_headers(log: StreamLog, headed) -> None:
    for number in range(4):
        log.add(records.STREAM, headers=b"an account")
        log.add(records.MESSAGE, 1, 2, b"a", b"NATS/1.0\r\n\r\n" * (number == headed))
        if number % 2:
            log.write()
    assert log.active.lacks_headers == (headed is None)
