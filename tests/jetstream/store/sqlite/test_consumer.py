"""The progress of a consumer as rows of a database."""

from __future__ import annotations

from pubsub.store_interfaces import ConsumerProgress, PendingAck, StoreFailed
from tests.jetstream.store.model import progress_of
from tests.jetstream.store.stores import Sqlite


def rows_of(place: Sqlite) -> list[tuple[object, ...]]:
    sql = "SELECT consumer, seq, number, time, count FROM deliveries ORDER BY seq"
    rows: list[tuple[object, ...]] = place.store._reader.execute(sql).fetchall()
    return rows


def test_each_pending_message_has_a_row() -> None:
    place = Sqlite()
    stream = place.create()
    kept = stream.add_consumer("C", b"")
    kept.delivered(1, 5, 100, 1)
    kept.delivered(2, 6, 101, 1)
    kept.delivered(3, 5, 102, 2)
    assert place.settle(stream.commit()) is None
    assert rows_of(place) == [("C", 5, 3, 102, 2), ("C", 6, 2, 101, None)]
    kept.acknowledged([5], (0, 0))
    assert place.settle(stream.commit()) is None
    assert rows_of(place) == [("C", 6, 2, 101, None)]
    kept.replace(ConsumerProgress((9, 9), (8, 8), {9: PendingAck(9, 103)}, {7: 4}))
    assert place.settle(stream.commit()) is None
    assert rows_of(place) == [("C", 7, None, None, 4), ("C", 9, 9, 103, None)]
    expected = progress_of(stream)
    place.reopen()
    assert progress_of(place.streams["S"]) == expected
    place.close()


def test_message_that_is_acknowledged_before_the_commit_needs_no_row() -> None:
    place = Sqlite()
    stream = place.create()
    kept = stream.add_consumer("C", b"")
    kept.delivered(1, 1, 100, 1)
    assert place.settle(stream.commit()) is None
    statements: list[str] = []
    place.store._database.set_trace_callback(statements.append)
    for seq in (1, 2, 3):
        kept.delivered(seq, seq, 200, 1)
    kept.acknowledged([1, 2], (2, 2))
    assert place.settle(stream.commit()) is None
    assert rows_of(place) == [("C", 3, 3, 200, None)]
    assert sum("deliveries" in each for each in statements) == 2
    place.close()


def test_progress_that_could_not_be_written_is_written_later() -> None:
    place = Sqlite()
    stream = place.create()
    kept = stream.add_consumer("C", b"")
    assert place.settle(stream.commit()) is None
    with place.full_disk():
        kept.delivered(1, 1, 100, 1)
        stream.append(1, b"a", b"", bytes(100_000))
        assert place.settle(stream.commit()).check(StoreFailed)
    assert kept.progress().pending == {1: PendingAck(1, 100)}
    assert place.settle(stream.commit()) is None
    assert rows_of(place) == [("C", 1, 1, 100, None)]
    place.close()


def test_consumer_that_could_not_be_removed_is_kept() -> None:
    place = Sqlite()
    stream = place.create()
    stream.add_consumer("C", b"one").delivered(1, 1, 100, 1)
    assert place.settle(stream.commit()) is None
    with place.full_disk():
        stream.consumers()["C"][1].destroy()
        stream.append(1, b"a", b"", bytes(100_000))
        assert place.settle(stream.commit()).check(StoreFailed)
    assert progress_of(stream)["C"].pending == {1: PendingAck(1, 100)}
    place.reopen()
    assert progress_of(place.streams["S"])["C"].pending == {1: PendingAck(1, 100)}
    place.close()


def test_only_the_lost_changes_are_written_after_a_failed_commit() -> None:
    place = Sqlite()
    stream = place.create()
    kept = stream.add_consumer("C", b"")
    for seq in range(1, 101):
        kept.delivered(seq, seq, 100, 1)
    assert place.settle(stream.commit()) is None
    with place.full_disk():
        for seq in (1, 2):
            kept.acknowledged([seq], (seq, seq))
            stream.append(1, b"a", b"", bytes(100_000))
            assert place.settle(stream.commit()).check(StoreFailed)
    before = place.store._database.total_changes
    assert place.settle(stream.commit()) is None
    assert place.store._database.total_changes - before < 10
    assert [row[1] for row in rows_of(place)] == [*range(3, 101)]
    place.close()
