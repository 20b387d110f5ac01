"""Readers whose messages are not in the page cache. ``blocking.py`` checks each test, too."""

from __future__ import annotations

import errno
from collections.abc import Callable

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.store.files import cold_reads
from pubsub.jetstream.streams.fetching import load_now, retrying
from pubsub.steps import complete
from tests.jetstream.cold import API_GET, ARCHIVES, GET, Cold, consume, numbers
from tests.jetstream.store.interleavings import use_small_segments
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import Received
from tests.support import blocking
from tests.support.disk import TestDisk

SECOND = 10**9


TENTH = "2026-01-02T03:04:14Z"
#: each reader, what it gets, and what it gets if message 10 is deleted while it waits
READERS: list[tuple[Callable[[Cold], list[Received]], list[int], list[int]]] = [
    (lambda world: world.ask(GET, seq=10), [10], []),
    (lambda world: world.ask(GET, seq=10, no_hdr=True), [10], []),
    (lambda world: world.ask(GET, last_by_subj="S.1"), [10], [7]),
    (lambda world: world.ask(GET, last_by_subj="*.1"), [10], [7]),
    (lambda world: world.ask(GET, start_time=TENTH), [10], [11]),
    (lambda world: world.ask(GET, seq=9, batch=3), [9, 10, 11], [9, 11, 12]),
    (lambda world: world.ask(GET, multi_last=["S.*"]), [10, 11, 12], [7, 11, 12]),
    (lambda world: world.ask(GET, multi_last=["S.*"], up_to_seq=10), [8, 9, 10], [7, 8, 9]),
    (lambda world: world.ask(API_GET, seq=10), [10], []),
    (lambda world: world.ask(API_GET, last_by_subj="S.1"), [10], [7]),
    (lambda world: world.ask(API_GET, start_time=TENTH), [10], [11]),
    (lambda world: consume(world, filter_subject="S.1"), [1, 4, 7, 10], [1, 4, 7]),
]


@pytest.mark.parametrize("deletes", [False, True])
@pytest.mark.parametrize("kind", ["plain", "compiled", "encrypted", "s2", *ARCHIVES])
def test_a_read_that_has_waited_returns_the_present_messages(
    kind: str, deletes: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_small_segments(monkeypatch)
    world = Cold(kind)
    world.chill()
    got = [read(world) for read, *_ in READERS]
    if deletes:
        assert world.request("STREAM.MSG.DELETE.S", {"seq": 10})["success"]
    else:
        assert not any(got)
    world.thaw()
    assert [*map(numbers, got)] == [each[1 + deletes] for each in READERS]
    world.close()
    assert not world.disk.open_files


@pytest.mark.parametrize("change", ["erased", "compacted"])
def test_a_read_is_dropped_if_its_segment_changes_before_the_reactor_gets_it(change: str) -> None:
    world = Cold(size=20_000)
    path = world.messages.log.active.path
    world.messages.renew()
    world.advance(2)
    world.chill()
    # this thread reads at once, but its result waits for another clock
    late = Clock()
    world.store._cold.in_thread = Threads(late)
    first = world.ask(GET, seq=1)
    world.store._cold.in_thread = Threads(world.clock)
    for seq in [1] if change == "erased" else range(1, 10):
        world.request("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": change != "erased"})
    world.clock.pump([1] * 3)
    assert not first
    late.advance(0)
    world.advance()
    assert "404" in first[0].headers[0]
    assert [numbers(world.ask(GET, seq=seq)) for seq in (10, 11, 12)] == [[10], [11], [12]]
    stored = world.disk.copy_of(path)
    for (_, start), data in world.store._cold._data.items():
        assert stored.startswith(data, start), "the cache has bytes that the file has lost"
    assert not world.store.problems()


def test_a_plain_load_waits_for_the_disk_but_the_server_must_not() -> None:
    world = Cold()
    world.chill()
    assert world.messages.load(3).seq == 3
    assert not blocking.take()
    assert complete(retrying(load_now, world.messages, 7)).seq == 7  # type: ignore[union-attr]
    assert "read in" in blocking.take()


@pytest.mark.parametrize("kind", ["plain", "compiled", "encrypted"])
def test_a_cached_read_needs_no_thread(kind: str) -> None:
    world = Cold(kind)
    world.readers.hold()
    assert [numbers(read(world)) for read, *_ in READERS] == [each[1] for each in READERS]
    world.disk.drop_cache()
    assert not world.ask(GET, seq=1)


def test_a_key_that_is_overwritten_during_the_read_is_never_absent() -> None:
    world = Cold(max_msgs_per_subject=1)
    world.chill()
    bodies = {"last_by_subj": "S.1"}, {"next_by_subj": "S.1"}, {"multi_last": ["S.1"]}
    got = [world.ask(GET, **each) for each in (*bodies, {"next_by_subj": "S.1", "batch": 5})]
    assert world.publish("S.1", b"13")["seq"] == 13
    world.thaw()
    assert [*map(numbers, got)] == [[13]] * 4


def test_a_message_that_expires_during_the_read_is_not_returned() -> None:
    world = Cold(max_age=20 * SECOND)
    world.chill()
    got = [read(world) for read, *_ in READERS]
    for _ in range(25):
        world.advance(1)
    world.thaw()
    assert not any(map(numbers, got))
    assert all(got[:-1])


def test_a_read_error_lets_no_message_expire_early() -> None:
    world = Cold(max_age=20 * SECOND)
    world.chill()
    world.readers.release()
    world.fail_reads()
    for _ in range(10):
        world.advance(1)
    assert world.messages.first_seq <= 4
    assert "500" in world.ask(GET, seq=12)[0].headers[0]
    assert "error" in world.request(API_GET, {"seq": 12})
    assert world.store.problems()
    world.disk.on_call = lambda name, path: None
    assert numbers(world.ask(GET, seq=12)) == [12]
    assert not world.store.problems()


def test_info_and_new_consumers_wait_for_times() -> None:
    world = Cold()
    world.request("STREAM.PURGE.S", {"seq": 10})
    world.chill()
    info, listed = world.ask("STREAM.INFO.S"), world.ask("STREAM.LIST")
    got = consume(
        world, deliver_policy="by_start_time", opt_start_time=TENTH, replay_policy="original"
    )
    world.thaw()
    assert info[0].json["state"]["first_ts"] == TENTH
    assert listed[0].json["streams"][0]["state"]["first_ts"] == TENTH
    assert numbers(got) == [10]
    world.advance(1)
    assert numbers(got) == [10, 11]


def test_counters_wait_for_their_totals_in_order() -> None:
    world = Cold(size=0, allow_msg_counter=True)
    world.stream("T", allow_msg_counter=True, sources=[{"name": "S"}])
    world.publish("S.a", b"", "Nats-Incr: 5")
    world.advance(1)
    world.chill()
    got = [world.send(each, headers=["Nats-Incr: 1"]) for each in ("S.a", "S.b", "S.a")]
    assert not any(got)
    world.thaw()
    assert [(each.json["seq"], each.json["val"]) for (each,) in got] == [
        (2, "6"),
        (3, "1"),
        (4, "7"),
    ]
    last = [world.request(f"STREAM.MSG.GET.{name}", {"seq": 4})["message"] for name in "ST"]
    assert last[0]["data"] == last[1]["data"]


def test_a_schedule_waits_for_its_message() -> None:
    world = Cold(size=0, allow_msg_schedules=True)
    world.publish("S.a", b"7", "Nats-Schedule: @every 5s", "Nats-Schedule-Target: S.b")
    world.chill()
    world.advance(6)
    world.thaw()
    assert numbers(world.ask(GET, last_by_subj="S.b")) == [7]
    world.chill()
    got = world.send("S.c", headers=["Nats-Schedule-Next: purge", "Nats-Scheduler: S.a"])
    world.thaw()
    assert got[0].json["seq"] == 3


def test_a_consumer_prefetches_only_its_own_messages() -> None:
    world = Cold(size=20_000)
    world.chill()
    got = consume(world, filter_subject="S.1")
    world.readers.step()
    world.advance()
    assert numbers(got) == [1, 4, 7, 10]
    assert world.store._cold._size < 5 * 20_000
    world.clock.pump([5] * 3)
    assert not world.store._cold.kept


def test_messages_that_are_larger_than_the_cache_arrive(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cold_reads, "_KEPT", 100)
    world = Cold()
    world.chill()
    got = [read(world) for read, *_ in READERS]
    world.thaw()
    assert [*map(numbers, got)] == [each[1] for each in READERS]
    assert len(world.store._cold._data) == 1


def test_streams_take_turns_and_a_hanging_disk_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cold_reads, "READERS", 2)
    monkeypatch.setattr(cold_reads, "_MOST_WAITING", 11)
    world = Cold()
    world.stream("T", allow_direct=True)
    world.publish("T.a", b"1")
    world.chill()
    many = [world.ask(GET, seq=seq) for seq in range(1, 13)]
    other = world.ask("DIRECT.GET.T", seq=1)
    assert world.publish("S.a")["seq"] == 13
    world.advance(5)
    assert "too many reads" in many.pop()[0].headers[0]
    assert "has not ended" in world.store.problems()[0].text
    for _ in range(2):
        world.readers.step()
        world.advance()
    assert (numbers(other), sum(map(len, many))) == ([1], 3)
    world.thaw()
    world.advance(5)
    assert not world.store.problems()


def test_a_burst_of_gets_is_refused_only_once_reads_are_late(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cold_reads, "_MOST_LATE", 4)
    world = Cold()
    world.chill()
    burst = [world.ask(GET, seq=seq) for seq in range(1, 12)]
    world.advance(5)
    late = world.ask(GET, seq=12)
    world.advance(1)
    assert "too many reads" in late[0].headers[0]
    world.thaw()
    assert all(map(numbers, burst))


def test_a_stream_can_be_deleted_while_it_is_read() -> None:
    world = Cold()
    world.disk.drop_cache()
    world.readers.hold()
    got = [read(world) for read, *_ in READERS]
    assert world.request("STREAM.DELETE.S")["success"]
    world.thaw()
    assert not any(map(numbers, got))
    assert not any("/streams/" in path for path, _ in world.disk._open.values())


@pytest.mark.parametrize("in_memory", [False, True])
def test_without_reports_of_misses_only_recent_data_counts_as_cached(
    in_memory: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> bytes:
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    monkeypatch.setattr(TestDisk, "read_cached", refuse)
    monkeypatch.setattr(TestDisk, "is_in_memory", lambda *_: in_memory)
    world = Cold()
    world.disk.is_guarded = False
    world.messages.renew()
    world.publish("S.a", b"13")
    assert numbers(world.ask(GET, seq=5)) == [5]
    world.readers.hold()
    assert numbers(world.ask(GET, seq=13)) == [13]
    assert numbers(world.ask(GET, seq=2)) == [2] * in_memory
