"""The store on a key-value database, beyond the tests and histories of all stores."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.task import Clock
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.errors import UnfitPlugin
from pubsub.interfaces import IMetricsSource
from pubsub.jetstream.store.keyvalue import cache, layout
from pubsub.jetstream.store.keyvalue.interfaces import IOrderedDatabase
from pubsub.jetstream.streams.search import last_up_to
from pubsub.store_interfaces import (
    ConsumerProgress,
    IFetchingStreamStore,
    IReportingStore,
    IStoreBackend,
    PendingAck,
    StoredMessage,
    StoreFailed,
)
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.stores import CREATED, DictBackend, KeyValue, Threads

FORMAT_1 = Path(__file__).parents[2] / "testdata" / "stores" / "key-value-1.json"


@pytest.fixture
def place() -> Iterator[KeyValue]:
    made = KeyValue()
    yield made
    made.abandon()


def filled(place: KeyValue, count: int, name: str = "S", payload: bytes = b"text") -> Any:
    """A stream whose messages are not cached."""
    stream = place.create(name)
    for number in range(count):
        stream.append(number, b"a", b"", payload)
    place.reopen()
    place.clock.advance(0)
    return place.streams[name]


def away(_: object) -> None:
    raise ConnectionError("away")


def texts(place: KeyValue) -> list[str]:
    return [each.text for each in place.store.problems()]


def opened(backend: DictBackend, directory: Path) -> Any:
    return backend.open(str(directory), clock := Clock(), Threads(clock))


def test_interfaces(place: KeyValue) -> None:
    verifyObject(IStoreBackend, place.backend)
    verifyObject(IOrderedDatabase, place.backend)
    verifyObject(IReportingStore, place.store)
    verifyObject(IFetchingStreamStore, place.create())


def test_format_1_opens(tmp_path: Path) -> None:
    backend = DictBackend()
    pairs = json.loads(FORMAT_1.read_text()).items()
    backend.data |= {bytes.fromhex(key): bytes.fromhex(value) for key, value in pairs}
    ((account, stream),) = opened(backend, tmp_path).recover()
    assert (account, stream.name, stream.config, stream.created) == ("A", "S", b"{}", CREATED)
    assert [*messages_of(stream).values()] == [StoredMessage(301, 7, b"b", b"head", b"body")]
    assert (stream.first_seq, stream.last_seq, stream.last_time) == (301, 303, 7)
    ((name, (config, kept)),) = stream.consumers().items()
    progress = ConsumerProgress((4, 301), (1, 1), {301: PendingAck(4, 9)}, {1: 5, 301: 2})
    assert (name, config, kept.progress()) == ("C", b"config", progress)


@pytest.mark.parametrize(
    ("data", "reason"),
    [({b"version": b"2", b"sx": b"new"}, "format 2, of a newer"), ({b"x": b"y"}, "other data")],
)
def test_newer_or_foreign_database_is_refused_untouched(
    data: dict[bytes, bytes], reason: str, tmp_path: Path
) -> None:
    backend = DictBackend()
    backend.data |= data
    for _ in range(2):
        with pytest.raises(StoreFailed, match=reason):
            opened(backend, tmp_path)
    assert backend.data == data


def test_second_server_and_vanished_database_are_refused(place: KeyValue) -> None:
    directory = Path(place.directory.name)
    with pytest.raises(StoreFailed, match="in use by another server"):
        opened(place.backend, directory)
    place.close()
    with pytest.raises(StoreFailed, match="put it back"):
        opened(DictBackend(), directory)
    place.open(str(directory))


def test_method_that_would_not_run_is_refused(tmp_path: Path) -> None:
    class Awaiting(DictBackend):
        async def write(self, changes: Any) -> None:
            pass

    with pytest.raises(UnfitPlugin, match="write"):
        opened(Awaiting(), tmp_path)


@pytest.mark.parametrize("is_missing", [False, True])
@pytest.mark.parametrize("kind", [layout.STATE, layout.INDEX, layout.POSITION])
def test_damaged_record_stops_the_start(
    kind: bytes, is_missing: bool, place: KeyValue, tmp_path: Path
) -> None:
    filled(place, 3).add_consumer("C", b"{}")
    place.reopen()
    key = min(key for key in place.backend.data if key.startswith(kind))
    value = place.backend.data.pop(key)
    place.backend.data |= {} if is_missing else {key: value + b"0"}
    with pytest.raises(StoreFailed, match="stream 'A > S'"):
        opened(place.backend, tmp_path)


def test_damaged_message_is_lost_until_a_purge(place: KeyValue) -> None:
    stream = filled(place, 3)
    place.backend.data[stream.contents_key(1)] += b"!"
    for _ in range(2):
        assert place.settle(stream.fetch(1)) is None
        with pytest.raises(StoreFailed, match="damaged"):
            stream.load(1)
        assert (stream.lost, [*messages_of(stream)], len(texts(place))) == ([1], [2, 3], 1)
        with place.full_disk():
            stream.remove_before(3)
            assert place.settle(stream.commit()).check(StoreFailed)
        assert (stream.lost, [*messages_of(stream)]) == ([1], [2, 3])
        place.reopen()
        stream = place.streams["S"]
    assert [*messages_of(stream)] == [2, 3]
    stream.remove_before(2)
    assert texts(place) == []
    place.reopen()
    assert ([*messages_of(place.streams["S"])], place.streams["S"].lost) == ([2, 3], [])


def test_only_fetch_and_commit_call_the_database(place: KeyValue) -> None:
    stream = filled(place, 300)
    place.threads.hold()
    place.backend.faults = {"get": away, "write": away}
    place.create("new").add_consumer("C", b"{}")
    assert (stream.time_of(5), stream.size_at(5), stream.seq_at(9)) == (4, 35, 10)
    assert last_up_to(stream, b"a", 7) == 7
    ready = [stream.fetch(1), stream.fetch(1)]
    place.clock.advance(0)
    assert len(place.threads.held) == 1
    place.backend.faults.clear()
    place.threads.release()
    assert [place.settle(each) for each in ready] == [None, None]
    assert stream.fetch(1) is None


def test_reader_in_order_gets_messages_ahead_and_another_one_does_not(place: KeyValue) -> None:
    stream, read, fetches = filled(place, 600), [], 0
    place.backend.faults["get"] = read.append
    place.settle(stream.fetch(500))
    assert len(read) == 1
    for seq in range(1, 258):
        if (ready := stream.fetch(seq)) is not None:
            fetches += place.settle(ready) is None
    assert (fetches, len(read)) == (3, 258)


def test_cache_is_bounded_but_has_room_for_two_large_messages(
    place: KeyValue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cache, "GENERATION", 1000)
    stream = filled(place, 9, payload=bytes(300_000))
    for seq in range(1, 10):
        place.settle(stream.fetch(seq))
    assert [seq for seq in range(1, 10) if stream.fetch(seq) is None] == [8, 9]


def test_failed_read_is_a_problem_and_no_loss(place: KeyValue) -> None:
    stream = filled(place, 1)
    place.backend.faults["get"] = away
    assert "away" in str(place.settle(stream.fetch(1)))
    assert (stream.lost, texts(place)) == ([], ["cannot read the database: ConnectionError: away"])
    place.backend.faults.clear()
    assert place.settle(stream.fetch(1)) is None
    assert (stream.load(1).payload, texts(place)) == (b"text", [])


def test_database_that_hangs_is_a_problem_and_its_messages_count_as_memory(place: KeyValue) -> None:
    stream = filled(place, 1)
    place.threads.hold()
    stream.append(1, b"a", b"", bytes(10**6))
    done = stream.commit()
    place.clock.pump([0, 10])
    assert texts(place) == ["the database has not answered for 10 s"]
    assert stream.nbytes > 10**6
    place.threads.release()
    assert place.settle(done) is None
    assert (texts(place), stream.nbytes) == ([], stream.message_index.nbytes)


def test_streams_share_a_write_but_not_its_failure(place: KeyValue) -> None:
    streams, writes = [place.create("small"), place.create("large")], []

    def limit(changes: dict[bytes, bytes | None]) -> None:
        writes.append(changes)
        if any(len(value or b"") > 1000 for value in changes.values()):
            raise ValueError("too large")

    place.backend.faults["write"] = limit
    assert [place.settle(each) for each in [each.commit() for each in streams]] == [None, None]
    assert len(writes) == 1
    for stream, size in zip(streams, (1, 2000), strict=True):
        stream.append(1, b"a", b"", bytes(size))
    small, large = (place.settle(each) for each in [each.commit() for each in streams])
    assert (small, "too large" in str(large.value)) == (None, True)
    assert [each.stream for each in place.store.problems()] == ["large"]
    assert streams[1].append(1, b"a", b"", b"") == 1
    assert (place.settle(streams[1].commit()), texts(place)) == (None, [])


def test_changes_behind_a_failed_commit_fail_too(place: KeyValue) -> None:
    stream = filled(place, 1)
    place.threads.hold()
    commits = []
    for _ in range(2):
        stream.append(5, b"a", b"", b"")
        commits.append(stream.commit())
        place.clock.advance(0)
    stream.append(6, b"a", b"", b"")
    with place.full_disk():
        place.threads.release()
    assert all(place.settle(each).check(StoreFailed) for each in commits)
    assert place.settle(stream.commit()).check(StoreFailed)
    assert (stream.last_seq, stream.last_time, place.settle(stream.commit())) == (1, 0, None)


def test_write_that_fails_after_it_took_effect_stops_the_store(place: KeyValue) -> None:
    stream = filled(place, 2)
    place.backend.faults["written"] = away
    stream.remove(1)
    stream.append(1, b"a", b"", b"in doubt")
    assert place.settle(stream.commit()).check(StoreFailed)
    place.backend.faults.clear()
    stream.skip()
    assert "restart the server" in str(place.settle(stream.commit()).value)
    assert "restart the server" in str(place.settle(stream.fetch(1)))
    assert stream.lost == []
    place.crash(0)
    assert [*messages_of(place.streams["S"])] == [2, 3]


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_removed_data_is_deleted_in_steps(place: KeyValue, is_interrupted: bool) -> None:
    purged, writes = filled(place, 2500), []
    consumer = purged.add_consumer("C", b"{}")
    consumer.delivered(1, 1, 1, 1)
    filled(place, 1500, "deleted").add_consumer("C", b"{}").delivered(1, 1, 1, 1)
    place.reopen()
    purged = place.streams["S"]
    place.backend.faults["write"] = writes.append
    purged.remove_before(2500)
    purged.consumer("C").destroy()
    ends = [purged.commit(), place.streams.pop("deleted").destroy()]
    if is_interrupted:
        place.backend.faults["write"] = lambda changes: (
            writes.append(changes) or (len(writes) >= 3 and away(None))
        )
    assert [place.settle(each) for each in ends] == [None, None]
    if is_interrupted:
        assert "cannot delete removed data" in texts(place)[0]
        place.backend.faults.clear()
        place.crash(0)
        assert [*messages_of(place.streams["S"])] == [2500]
    place.clock.advance(0)
    assert sorted(key[:1] for key in place.backend.data) == [b"i", b"m", b"s", b"t", b"v", b"w"]
    assert max(map(len, writes)) <= 2002


def test_full_database_is_emptied_in_smaller_steps_and_again_after_an_outage(
    place: KeyValue,
) -> None:
    stream = filled(place, 300)
    stream.remove_before(301)
    place.backend.faults["write"] = lambda changes: stream.contents_key(1) in changes and away(None)
    assert place.settle(stream.commit()) is None
    assert len(texts(place)) == 1
    place.backend.faults["write"] = lambda changes: len(changes) > 10 and away(None)
    place.clock.advance(5)
    assert (len(place.backend.data), texts(place)) == (4, [])


def test_metrics_of_the_plugin_are_those_of_its_store(place: KeyValue, tmp_path: Path) -> None:
    @implementer(IMetricsSource)
    class Measured(DictBackend):
        def collect(self) -> list[str]:
            return ["metric"]

    assert IMetricsSource(opened(Measured(), tmp_path)).collect() == ["metric"]
    assert not IMetricsSource.providedBy(place.store)


def test_failed_deletion_does_not_leave_two_streams_of_a_name(place: KeyValue) -> None:
    stream = filled(place, 1)
    with place.full_disk():
        assert place.settle(stream.destroy()).check(StoreFailed)
    assert place.settle(place.create(first_seq=5).commit()) is None
    assert sum(key.startswith(layout.STREAM) for key in place.backend.data) == 1
    place.crash(0)
    assert place.streams["S"].first_seq == 5


def test_new_stream_is_written_by_its_first_successful_commit(place: KeyValue) -> None:
    stream = place.create()
    with place.full_disk():
        assert place.settle(stream.commit()).check(StoreFailed)
    place.reopen()
    assert [*place.streams] == ["S"]
