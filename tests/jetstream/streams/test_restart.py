"""A restart or a crash changes nothing that a publisher can observe, in any store."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import Deferred

from pubsub.jetstream.store import memory
from pubsub.jetstream.store.server_records import all_records
from pubsub.jetstream.streams import id_records, ids, intake
from pubsub.jetstream.streams.duplicates import IdColumns
from tests.jetstream.streams.restarting import Server, is_known
from tests.jetstream.world import World

_SECOND = 10**9
_ID = "Nats-Msg-Id: invoice-1"
_LAST = "Nats-Expected-Last-Msg-Id: invoice-1"


@pytest.fixture(params=["crash", "sqlite"])
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Server]:
    made = Server(tmp_path if request.param == "sqlite" else None, crashes=request.param == "crash")
    yield made
    made.world.close()


def consume(world: World, count: int = 1) -> None:
    world.consumer()
    *others, last = world.pull({"batch": count})
    for message in others:
        world.client().publish(message.reply.encode(), b"+ACK")
    world.send(last.reply, b"+ACK")


def publish_all(world: World, numbers: range, subjects: int = 1) -> None:
    for number in numbers:
        headers = b"NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n" % number
        world.client().publish(b"S.%d" % (number % subjects), b"", b"", headers)
    world.advance()


_ROLLUPS = {"allow_rollup_hdrs": True}
#: the configuration of a stream, and what removes its first message
_REMOVALS: dict[str, tuple[dict[str, Any], Callable[[World], object]]] = {
    "consumed": ({"retention": "workqueue"}, consume),
    "deleted": ({}, lambda w: w.request("STREAM.MSG.DELETE.S", {"seq": 1, "no_erase": True})),
    "erased": ({}, lambda w: w.request("STREAM.MSG.DELETE.S", {"seq": 1})),
    "purged": ({}, lambda w: w.request("STREAM.PURGE.S")),
    "purged by subject": ({}, lambda w: w.request("STREAM.PURGE.S", {"filter": "S.a"})),
    "purged beyond the end": ({}, lambda w: w.request("STREAM.PURGE.S", {"seq": 50})),
    "expired": ({"allow_msg_ttl": True}, lambda w: w.advance(11)),
    "never needed": ({"retention": "interest"}, lambda w: None),
    "discarded": ({"max_msgs": 1}, lambda w: w.publish("S.b")),
    "replaced": ({"max_msgs_per_subject": 1}, lambda w: w.publish("S.a")),
    "rolled up": (_ROLLUPS, lambda w: w.publish("S.a", b"", "Nats-Rollup: sub")),
    "all rolled up": (_ROLLUPS, lambda w: w.publish("S.b", b"", "Nats-Rollup: all")),
}


def store_and_remove(server: Server, how: str, *, restart_before: bool = False) -> World:
    config, remove = _REMOVALS[how]
    server.world.stream(**config)
    server.world.publish("S.a", b"", _ID, *(["Nats-TTL: 10"] if how == "expired" else []))
    remove(server.restart() if restart_before else server.world)
    assert server.world.refused("STREAM.MSG.GET.S", {"seq": 1}) == 10037
    return server.restart()


@pytest.mark.parametrize("restart_before", [False, True])
@pytest.mark.parametrize("how", _REMOVALS)
def test_the_id_of_a_removed_message_counts_until_its_window_ends(
    server: Server, how: str, restart_before: bool
) -> None:
    world = store_and_remove(server, how, restart_before=restart_before)
    world.advance(119 - world.clock.seconds())
    assert world.publish("S.a", b"", _ID) == {"stream": "S", "seq": 1, "duplicate": True}
    world.advance(1)
    assert "duplicate" not in world.publish("S.a", b"", _ID)


@pytest.mark.parametrize("how", [*_REMOVALS][:8])
def test_the_last_id_outlasts_its_message_and_its_window(server: Server, how: str) -> None:
    world = store_and_remove(server, how)
    world.advance(1000)
    world = server.restart()
    assert world.publish("S.a", b"", _LAST + "0")["error"]["err_code"] == 10070
    assert "error" not in world.publish("S.a", b"", _LAST)
    assert server.restart().publish("S.a", b"", _LAST)["error"]["err_code"] == 10070


@pytest.mark.parametrize("max_age", [0, 200 * _SECOND])
def test_the_last_id_is_that_of_a_message_older_than_the_window(
    server: Server, max_age: int
) -> None:
    server.world.stream(max_age=max_age)
    server.world.publish("S.a", b"", _ID)
    server.world.advance(1000)
    assert server.restart().publish("S.a", b"", _LAST)["seq"] == 2


def test_many_ids_are_known_whatever_has_removed_their_messages(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ids, "_TOGETHER", 16)
    monkeypatch.setattr(id_records, "_FULL", 512)
    world = server.world
    world.stream(max_msgs_per_subject=20, **_ROLLUPS)
    publish_all(world, range(200), subjects=7)
    world.request("STREAM.PURGE.S", {"filter": "S.3"})
    world = server.restart()
    for seq in range(199, 120, -2):
        world.request("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})
    publish_all(world, range(200, 300), subjects=9)
    assert world.publish("S.a", b"", "Nats-Rollup: all")["seq"] == 301
    world = server.restart()
    for number in range(300):
        assert world.publish("S.x", b"", f"Nats-Msg-Id: {number}")["seq"] == number + 1


@pytest.mark.parametrize("seed", range(15))
def test_a_crash_at_any_moment_keeps_the_ids_of_exactly_the_stored_messages(seed: int) -> None:
    """Each message has the next sequence as its id, so the last sequence tells which are stored."""
    random, server = Random(seed), Server(crashes=True)
    server.world.stream(max_msgs=random.choice([2, 9]), max_msgs_per_subject=2, **_ROLLUPS)
    last = 0

    def work() -> None:
        for seq in range(last + 1, last + 16):
            rollup = random.choice([[], [], [], ["Nats-Rollup: sub"], ["Nats-Rollup: all"]])
            server.world.begin(f"S.{random.randrange(5)}", b"", [f"Nats-Msg-Id: {seq}", *rollup])
            if random.random() < 0.2:
                server.world.begin("$JS.API.STREAM.PURGE.S")
            if random.random() < 0.4:
                server.world.advance()

    for _ in range(3):
        server.disk.crash_at(random.randrange(1, 12), work)
        world = server.restart()
        last = world.request("STREAM.INFO.S")["state"]["last_seq"]
        assert all(is_known(world, seq) for seq in range(1, last + 1))
        expected = f"Nats-Expected-Last-Msg-Id: {last or ''}"
        last += 1
        answer = world.publish("S.a", b"", f"Nats-Msg-Id: {last}", expected)
        assert answer == {"stream": "S", "seq": last}


def test_the_store_of_a_plugin_gets_an_id_before_the_removal_of_its_message(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A crash may keep only the first changes of a commit."""
    recorded = []

    class PluginStream(memory.MemoryStream):
        def remove(self, seq: int, erase: bool = False) -> bytes:
            recorded.append(any(b"invoice-1" in data for data, _ in all_records(self).values()))
            return super().remove(seq, erase)

    monkeypatch.setattr(memory, "MemoryStream", PluginStream)
    world = World(files=lambda clock: memory.MemoryStore())
    world.stream(max_msgs_per_subject=1)
    world.publish("S.a", b"", _ID)
    world.publish("S.a")
    assert recorded == [True]


def test_a_removal_after_a_start_finds_the_id_in_memory() -> None:
    server = Server()
    server.world.stream(max_msgs=500)
    publish_all(server.world, range(500))
    world = server.restart()
    assert len(world.jetstream.accounts["A"].streams["S"].stream.context.ids.recent) == 500
    server.disk.drop_cache()
    world.publish("S.a")
    world = server.restart()
    assert is_known(world, 0)


def test_a_stream_that_keeps_its_messages_stores_no_ids_besides_them() -> None:
    server = Server()
    server.world.stream("S", max_age=121 * _SECOND)
    publish_all(server.world, range(100))
    server.world.publish("S.a")
    server.world.advance(200)
    assert server.records() == {"server.ids": b"{}"}


def test_a_stream_without_ids_has_no_records() -> None:
    server = Server()
    server.world.stream(retention="workqueue")
    server.world.publish("S.a")
    consume(server.world)
    assert server.records() == {}


def test_the_records_stay_few_and_end_with_the_window() -> None:
    server = Server()
    world = server.world
    world.stream(max_msgs=1, duplicate_window=10 * _SECOND)
    for number in range(200):
        world.publish("S.a", b"", f"Nats-Msg-Id: {number}")
    assert 1 < len(server.records()) <= 33
    for _ in range(6):
        world.advance(2.5)
    assert server.records() == {"server.ids": b"{}"}


def test_a_full_disk_does_not_wait_for_ids_to_be_written() -> None:
    server = Server()
    world = server.world
    world.stream()
    publish_all(world, range(50))
    free, server.disk.free = server.disk.free, 0
    assert "error" in world.publish("S.a", bytes(200_000), "Nats-Msg-Id: refused")
    server.disk.free = free
    assert world.request("STREAM.PURGE.S")["purged"] == 50
    assert server.records() == {"server.ids": b"{}"}
    world.advance(1)
    world = server.restart()
    assert all(is_known(world, number) for number in range(50))
    assert not is_known(world, "refused")


def test_a_purge_leaves_the_reserve_of_a_full_disk_to_its_removals() -> None:
    server = Server()
    world = server.world
    world.stream()
    publish_all(world, range(1000))
    checks = world.jetstream.accounts["A"]._is_full
    checks["file"] = lambda: True
    assert world.request("STREAM.PURGE.S")["purged"] == 1000
    world.advance(1)
    assert server.records() == {"server.ids": b"{}"}
    del checks["file"]
    world.publish("S.a")
    world.advance(1)
    assert is_known(server.restart(), 999)


def test_ids_of_sequences_that_the_stream_does_not_have_are_dropped() -> None:
    """A backup can contain them. Otherwise their messages could never be stored."""
    server = Server()
    world = server.world
    world.stream()
    world.publish("S.a", b"", _ID)
    context = world.jetstream.accounts["A"].streams["S"].stream.context
    context.ids._records.add(IdColumns([1, 2], [world.now()] * 2, [b"invoice-1", b"later"]))
    world.request("STREAM.PURGE.S")
    server.restart().publish("S.a")
    world = server.restart()
    assert is_known(world, "invoice-1")
    assert not is_known(world, "later")


@pytest.mark.parametrize("data", [b"", b"\x02" + bytes(60), b"\x01" + b"\xff" * 60])
def test_an_unreadable_record_costs_only_its_own_ids(data: bytes) -> None:
    server = Server()
    server.world.stream(max_msgs=1)
    publish_all(server.world, range(2))
    store = server.world.jetstream.accounts["A"].streams["S"].stream.store
    store.add_consumer("server.ids.99", data)
    assert is_known(server.restart(), 0)


def test_a_rollup_that_was_acknowledged_is_completed_after_a_crash() -> None:
    server = Server(crashes=True)
    world = server.world
    world.stream(**_ROLLUPS)
    publish_all(world, range(600), subjects=2)
    # other work keeps the rollup from beginning
    context = world.jetstream.accounts["A"].streams["S"].stream.context
    context.work.run(lambda: (each for each in [Deferred()]))
    assert world.publish("S.0", b"", "Nats-Rollup: sub")["seq"] == 601
    assert context.store.messages == 601
    state = server.restart().request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert state["subjects"] == {"S.0": 1, "S.1": 300}
    assert not any("rollup" in name for name in server.records())


def test_a_rollup_whose_message_was_not_stored_removes_nothing() -> None:
    server = Server()
    world = server.world
    world.stream(**_ROLLUPS)
    publish_all(world, range(300))
    busy: Deferred[None] = Deferred()
    context = world.jetstream.accounts["A"].streams["S"].stream.context
    context.work.run(lambda: (each for each in [busy]))
    free, server.disk.free = server.disk.free, 0
    assert "error" in world.publish("S.0", bytes(200_000), "Nats-Rollup: sub")
    server.disk.free = free
    busy.callback(None)
    world.advance(2)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 300


def test_a_ttl_stays_when_the_ttl_of_markers_changes(server: Server) -> None:
    config = server.world.stream(subject_delete_marker_ttl=10 * _SECOND)["config"]
    server.world.publish("S.a", b"", "Nats-TTL: 1")
    server.world.request("STREAM.UPDATE.S", {**config, "subject_delete_marker_ttl": 50 * _SECOND})
    world = server.restart()
    world.advance(9)
    assert "error" not in world.request("STREAM.MSG.GET.S", {"seq": 1})
    world.advance(1)
    assert world.refused("STREAM.MSG.GET.S", {"seq": 1}) == 10037


def test_a_stream_starts_with_a_copied_message_whose_ttl_is_invalid(server: Server) -> None:
    server.world.stream(allow_msg_ttl=True)
    store = server.world.jetstream.accounts["A"].streams["S"].stream.store
    store.append(server.world.now(), b"S.a", b"NATS/1.0\r\nNats-TTL: soon\r\n\r\n", b"")
    server.world.publish("S.b", b"", "Nats-TTL: 5")
    world = server.restart()
    world.advance(5)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 1


def test_a_schedule_stays_ended_when_the_message_that_ended_it_is_gone(server: Server) -> None:
    world = server.world
    world.stream(allow_msg_schedules=True)
    world.publish("S.plan", b"", "Nats-Schedule: @every 5s", "Nats-Schedule-Target: S.due")
    world.publish("S.plan")
    world.request("STREAM.MSG.DELETE.S", {"seq": 2})
    world = server.restart()
    world.advance(6)
    assert world.request("STREAM.INFO.S")["state"]["last_seq"] == 2


def test_a_counter_continues(server: Server) -> None:
    server.world.stream(allow_msg_counter=True, max_msgs_per_subject=1)
    for number in range(3):
        server.world.publish("S.a", b"", "Nats-Incr: 5", f"Nats-Msg-Id: {number}")
    world = server.restart()
    assert world.publish("S.a", b"", "Nats-Incr: 5", "Nats-Msg-Id: 0")["duplicate"]
    assert world.publish("S.a", b"", "Nats-Incr: 1")["val"] == "16"


@pytest.mark.parametrize("later", [[], ["Nats-Schedule: @every 5s", "Nats-Schedule-Target: S.due"]])
def test_the_end_of_a_schedule_does_not_remove_later_messages_at_a_start(
    server: Server, later: list[str]
) -> None:
    server.world.stream(allow_msg_schedules=True)
    server.world.publish("S.end", b"", "Nats-Schedule-Next: purge", "Nats-Scheduler: S.plan")
    server.world.publish("S.plan", b"", *later)
    # as in a stream that was imported: the start reads all messages
    stream = server.world.jetstream.accounts["A"].streams["S"].stream
    for _, record in stream.store.consumers().values():
        record.destroy()
    server.world.publish("S.other")
    world = server.restart()
    world.advance(5)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == (4 if later else 3)


def test_a_batch_with_ids_and_a_long_rollup_is_stored_whole(server: Server) -> None:
    world = server.world
    world.stream(allow_atomic=True, **_ROLLUPS)
    publish_all(world, range(4), subjects=4)
    world.send("S.*", b"", ["Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Rollup: sub", _ID])
    world.publish("S.a", b"", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
    world = server.restart()
    state = world.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert state["subjects"] == {"S.*": 1, "S.a": 1}
    assert all(is_known(world, each) for each in (0, 3, "invoice-1"))


@pytest.mark.parametrize("headers", [(), (_ID,)])
def test_a_backlog_is_searched_for_ids_once_and_not_in_each_turn(
    monkeypatch: pytest.MonkeyPatch, headers: tuple[str, ...]
) -> None:
    server, searched, search = Server(), [], intake._contains
    server.world.stream("S", "a", storage="file")
    server.world.publish("a")
    world = server.restart()
    monkeypatch.setattr(intake, "_contains", lambda *each: searched.append(1) or search(*each))
    for number in range(2):
        got = [world.begin("a", headers=headers if number else ()) for _ in range(20)]
        world.clock.passes = 0.001
        world.advance()
        world.clock.passes = 0.0
        assert len(searched) == number + 1
    assert [each.json["seq"] for (each,) in got] == ([22] * 20 if headers else [*range(22, 42)])
