"""What one stream, or a program that reads, does to the database costs the others nothing."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from pubsub.store_interfaces import ConsumerProgress, PendingAck, StoreFailed
from tests.jetstream.store.model import messages_of, progress_of
from tests.jetstream.store.stores import Sqlite

LARGEST = 2**64 - 1


def test_numbers_of_64_bits_are_values() -> None:
    place = Sqlite()
    stream = place.create(first_seq=2**63 - 2)
    for time in (1, 2, 2**63, LARGEST):
        stream.append(time, b"a", b"", b"")
    stream.skip(LARGEST - stream.last_seq - 1)
    assert stream.append(LARGEST, b"a", b"", b"") == LARGEST
    pair, pending = (LARGEST, LARGEST - 1), {LARGEST: PendingAck(LARGEST, 2**63)}
    stream.add_consumer("C", b"").replace(ConsumerProgress(pair, pair, pending, {2**63: LARGEST}))
    expected = messages_of(stream), progress_of(stream)
    place.reopen()
    stream = place.streams["S"]
    assert (messages_of(stream), progress_of(stream)) == expected
    assert stream.remove_before(2**63 + 1) == 3
    place.reopen()
    assert [*messages_of(place.streams["S"])] == [2**63 + 1, LARGEST]
    assert place.store._reader.execute("SELECT count(*) FROM messages").fetchall() == [(2,)]
    assert place.store.problems() == []
    place.close()


@pytest.mark.parametrize("fault", ["text that is not Unicode", "no room"])
def test_stream_that_cannot_be_written_fails_alone(fault: str) -> None:
    place = Sqlite()
    bad, good = place.create("BAD"), place.create("GOOD")
    place.reopen()
    bad, good = place.streams["BAD"], place.streams["GOOD"]
    if fault == "no room":
        bad.append(1, b"a", b"", bytes(100_000))
    else:
        bad.add_consumer("\ud800", b"")
    good.append(1, b"a", b"", b"small")
    with place.full_disk():
        failed, done = bad.commit(), good.commit()
        assert place.settle(failed).check(StoreFailed)
        assert place.settle(done) is None
    place.reopen()
    assert (place.streams["BAD"].messages, place.streams["GOOD"].messages) == (0, 1)
    place.close()


def test_small_rows_are_found_without_reading_large_ones() -> None:
    """With their pages cut off, SQLite would report damage if it read them."""
    place = Sqlite()
    for name in "SL":
        place.create(name).add_consumer("C", b"")
    place.reopen()
    small, large = place.streams["S"], place.streams["L"]
    large.update(b"\xff" * 50_000)
    large.add_consumer("large", b"\xff" * 50_000)
    for _ in range(8):
        large.append(1, b"l", b"", b"\xff" * 50_000)
    assert place.settle(large.commit()) is None
    place.store._open.upkeep.checkpoint(empty=True)
    with open(f"{place.directory.name}/streams.sqlite", "r+b") as file:
        data = file.read()
        for at in range(0, len(data), 4096):
            if data[at + 4 : at + 4096] == b"\xff" * 4092:
                file.seek(at)
                file.write(b"\x7f\xff\xff\xff")
    place.store._database.execute("PRAGMA shrink_memory")
    small.append(1, b"s", b"", b"small")
    small.add_consumer("D", b"").delivered(1, 1, 1, 1)
    large.append(1, b"l", b"", b"small")
    assert [place.settle(each.commit()) for each in (small, large)] == [None, None]
    assert (small.load(1).payload, large.load(9).payload) == (b"small", b"small")
    with pytest.raises(StoreFailed):
        large.load(1)
    place.abandon()


@pytest.mark.parametrize("how", ["purge", "every other", "delete"])
def test_large_removal_is_committed_before_its_rows_are_deleted_in_steps(how: str) -> None:
    place = Sqlite()
    stream, other = place.create("S"), place.create("T")
    for _ in range(100):
        stream.append(1, b"a", b"", bytes(100_000))
    assert place.settle(stream.commit()) is None

    def rows() -> int:
        sql = "SELECT count(*) FROM messages WHERE subject = X'61'"
        return int(place.store._reader.execute(sql).fetchall()[0][0])

    def work() -> None:
        place.clock.advance(0)
        place.threads.step()
        place.clock.advance(0)

    place.threads.hold()
    if how == "purge":
        stream.remove_before(101)
    elif how == "every other":
        stream.remove_all(range(1, 101, 2))
    done = stream.destroy() if how == "delete" else stream.commit()
    work()
    assert (done.called, rows()) == (True, 100)
    other.append(1, b"b", b"", b"")
    done = other.commit()
    work()
    work()
    assert done.called
    assert 80 < rows() < 100
    place.crash(0)
    left = [*range(2, 101, 2)] if how == "every other" else []
    assert ("S" in place.streams) == (how != "delete")
    assert [*messages_of(place.streams.get("S") or place.create("U"))] == left
    place.clock.pump([1] * 3)
    assert (rows(), place.store.problems()) == (len(left), [])
    size = sum(path.stat().st_size for path in Path(place.directory.name).iterdir())
    assert size < len(left) * 105_000 + 1_200_000
    place.close()


@pytest.mark.parametrize("then", ["waits", "is killed"])
def test_erasing_ends_after_a_reader_has_left(then: str) -> None:
    place = Sqlite()
    stream = place.create()
    stream.append(1, b"a", b"", b"the secret")
    assert place.settle(stream.commit()) is None

    def leaks() -> bool:
        files = Path(place.directory.name).iterdir()
        return any(b"the secret" in path.read_bytes() for path in files)

    statements: list[str] = []
    place.store._database.set_trace_callback(statements.append)
    with closing(sqlite3.connect(f"{place.directory.name}/streams.sqlite")) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM messages").fetchall()
        stream.remove(1, erase=True)
        for _ in range(5):
            assert place.settle(stream.commit()) is None
            stream.append(1, b"a", b"", b"")
        # one short wait, not one for each commit
        at = statements.index("PRAGMA wal_checkpoint(TRUNCATE)")
        assert statements[at - 1] == "PRAGMA busy_timeout = 10"
        assert sum("TRUNCATE" in each for each in statements) == 1
        place.clock.pump([1] * 3)
        assert leaks()
    place.clock.advance(1) if then == "waits" else place.crash(0)
    assert not leaks()
    place.close()
