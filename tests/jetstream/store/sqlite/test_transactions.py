"""The changes of all streams are written in one transaction, in a thread."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.jetstream.store.sqlite import upkeep
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.stores import Sqlite


def trace(place: Sqlite) -> list[str]:
    """A list that will contain the statements executed from now on."""
    statements: list[str] = []
    place.store._database.set_trace_callback(statements.append)
    return statements


def test_streams_that_commit_together_share_a_transaction() -> None:
    place = Sqlite()
    statements = trace(place)
    done = []
    for number in range(20):
        stream = place.create(f"S{number}")
        stream.append(1, b"a", b"", b"")
        done.append(stream.commit())
    assert statements == []
    for each in done:
        assert place.settle(each) is None
    assert statements.count("COMMIT") == 1
    place.close()


def test_commits_wait_for_the_transaction_before() -> None:
    place = Sqlite()
    stream = place.create()
    statements = trace(place)
    ended: list[int] = []
    place.threads.hold()
    for number in range(5):
        stream.append(1, b"a", b"", b"")
        stream.commit().addCallback(lambda _, number=number: ended.append(number))
        place.clock.advance(0)
    assert ended == []
    place.threads.release()
    for _ in range(4):
        place.clock.advance(0)
    assert ended == [0, 1, 2, 3, 4]
    assert statements.count("COMMIT") == 2
    place.close()


def test_full_disk_fails_the_streams_that_change_and_no_others() -> None:
    place = Sqlite()
    stream, other = place.create("S"), place.create("T")
    other.append(1, b"a", b"", b"")
    for each in (stream, other):
        assert place.settle(each.commit()) is None
    with place.full_disk():
        stream.append(1, b"a", b"", bytes(100_000))
        first = stream.commit()
        stream.append(1, b"lost with the one before", b"", b"")
        failure = place.settle(first)
        assert failure.check(StoreFailed)
        assert failure.value.full
        assert place.settle(stream.commit()).check(StoreFailed)
        assert messages_of(stream) == {}
        assert other.load(1).subject == b"a"
    assert stream.append(1, b"works again", b"", b"") == 1
    assert place.settle(stream.commit()) is None
    place.reopen()
    assert place.streams["S"].load(1).subject == b"works again"
    place.close()


def test_stream_whose_first_commit_failed_is_made_with_the_next() -> None:
    place = Sqlite()
    with place.full_disk():
        stream = place.create()
        stream.append(1, b"a", b"", bytes(100_000))
        consumer = stream.add_consumer("C", b"{}")
        consumer.delivered(1, 1, 1, 1)
        assert place.settle(stream.commit()).check(StoreFailed)
    assert stream.consumers() == {}
    stream.append(2, b"b", b"", b"")
    assert place.settle(stream.commit()) is None
    place.reopen()
    stream = place.streams["S"]
    assert [each.subject for each in messages_of(stream).values()] == [b"b"]
    assert stream.consumers() == {}
    place.close()


def test_space_is_returned_to_the_file_system(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upkeep, "_SPARE", 10)
    place = Sqlite()
    stream = place.create()
    for _ in range(100):
        stream.append(1, b"a", b"", bytes(20_000))
    assert place.settle(stream.commit()) is None
    stream.remove_before(stream.last_seq + 1)
    assert place.settle(stream.commit()) is None
    place.close()
    assert Path(place.directory.name, "streams.sqlite").stat().st_size < 200_000


def test_erased_message_is_in_no_file() -> None:
    place = Sqlite()
    stream = place.create()
    for number in range(9):
        stream.append(1, b"a", b"", b"the secret" * 50 if number == 4 else b"else")
        assert place.settle(stream.commit()) is None

    def leaks() -> bool:
        files = Path(place.directory.name).iterdir()
        return any(b"the secret" in path.read_bytes() for path in files)

    assert leaks()
    assert stream.remove(5, erase=True) == b"a"
    assert place.settle(stream.commit()) is None
    assert not leaks()
    place.close()


def test_commits_of_an_interval_share_one_sync() -> None:
    place = Sqlite(sync_interval=2.0)
    stream = place.create()
    statements = trace(place)
    for _ in range(3):
        stream.append(1, b"a", b"", b"")
        assert place.settle(stream.commit()) is None
        place.clock.advance(0.5)
    assert not any("wal_checkpoint" in each for each in statements)
    place.clock.advance(0.5)
    assert sum("wal_checkpoint" in each for each in statements) == 1
    ((level,),) = place.store._database.execute("PRAGMA synchronous").fetchall()
    assert level == 1
    place.close()


def test_commits_are_synced_without_an_interval() -> None:
    place = Sqlite()
    ((level,),) = place.store._database.execute("PRAGMA synchronous").fetchall()
    assert level == 2
    place.close()
