"""One stream in a database: its index in memory, and its reads."""

from __future__ import annotations

import pytest

from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.stores import Sqlite


def test_messages_are_in_memory_until_they_are_in_the_database() -> None:
    place = Sqlite()
    stream = place.create()
    place.threads.hold()
    done = []
    for number in range(3):
        stream.append(number, b"a", b"", b"%d" % number)
        done.append(stream.commit())
        place.clock.advance(0)
        assert stream.load(number + 1).payload == b"%d" % number
    assert len(stream._fresh) == 3
    place.threads.release()
    for each in done:
        assert place.settle(each) is None
    assert stream._fresh == {}
    assert [stream.load(seq).payload for seq in (1, 2, 3)] == [b"0", b"1", b"2"]
    place.close()


def test_message_that_another_program_has_deleted_is_reported() -> None:
    place = Sqlite()
    stream = place.create()
    stream.append(1, b"a", b"", b"")
    assert place.settle(stream.commit()) is None
    place.store._database.execute("DELETE FROM messages")
    with pytest.raises(StoreFailed, match="message 1 of stream S is damaged"):
        stream.load(1)
    assert (stream.lost, stream.messages) == ([1], 0)
    place.close()


def test_reading_a_deleted_stream_finds_no_damage() -> None:
    place = Sqlite()
    stream = place.create()
    stream.append(1, b"a", b"", b"")
    assert place.settle(stream.commit()) is None
    assert place.settle(place.streams.pop("S").destroy()) is None
    with pytest.raises(StoreFailed, match="stream S is deleted"):
        stream.load(1)
    assert place.store.problems() == []
    place.close()


def test_small_messages_in_order_are_read_in_groups() -> None:
    place = Sqlite()
    stream = place.create()
    payloads = [bytes(2000) if seq == 300 else b"%d" % seq for seq in range(1, 501)]
    for payload in payloads:
        stream.append(1, b"a", b"", payload)
    assert place.settle(stream.commit()) is None
    statements: list[str] = []
    place.store._reader.set_trace_callback(statements.append)
    assert [stream.load(seq).payload for seq in range(1, 501)] == payloads
    assert len(statements) < 40
    place.close()


def test_configuration_is_reverted_when_it_cannot_be_written() -> None:
    place = Sqlite()
    stream = place.create()
    assert place.settle(stream.commit()) is None
    with place.full_disk():
        stream.update(bytes(100_000))
        assert place.settle(stream.commit()).check(StoreFailed)
    assert stream.config == b"{}"
    place.reopen()
    assert place.streams["S"].config == b"{}"
    place.close()


def test_stream_whose_deletion_failed_is_deleted_with_the_next_transaction() -> None:
    """Otherwise, a restart would find two streams with one name."""
    place = Sqlite()
    old = place.create()
    old.append(1, b"old", b"", b"")
    assert place.settle(old.commit()) is None
    place.store._database.execute("PRAGMA query_only = ON")
    assert place.settle(old.destroy()).check(StoreFailed)
    place.store._database.execute("PRAGMA query_only = OFF")
    new = place.create()
    new.append(2, b"new", b"", b"")
    assert place.settle(new.commit()) is None
    assert place.store._database.execute("SELECT count(*) FROM streams").fetchall() == [(1,)]
    assert place.store._database.execute("SELECT subject FROM messages").fetchall() == [(b"new",)]
    place.close()
