"""Starts and publishers that need uncached messages. ``blocking.py`` checks each test."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any

import pytest

from pubsub.jetstream import errors
from pubsub.jetstream.store.files import backlog
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.values.jetstream import NO_LIMITS
from tests.jetstream.cold import GET, Cold, numbers

SCHEDULE = "Nats-Schedule: @every 5s", "Nats-Schedule-Target: S.b"


def disable(world: Cold) -> None:
    world.limits = None
    world.jetstream.account_changed("A")
    world.advance()


def enable(world: Cold) -> None:
    world.chill()
    world.limits = NO_LIMITS
    world.jetstream.account_changed("A")


def replace_headers(world: Cold, lines: bytes) -> None:
    hook: Any = SimpleNamespace(storing=lambda *_: (b"NATS/1.0\r\n%b\r\n\r\n" % lines, b""))
    world.hook = hook


def test_a_late_stream_finds_its_position_before_it_removes_messages() -> None:
    world = Cold(size=0, sources=[{"name": "O"}], max_msgs=1, retention="workqueue")
    world.stream("O")
    world.consumer()
    world.publish("O.a", b"1")
    world.advance(10)
    (first,) = world.pull()
    disable(world)
    # as after a crash, only the message has the position
    for _, record in OwnRecord.SOURCE.each(world.messages).values():
        record.passed(0, 0)
    enable(world)
    stored, pulled = world.begin("S.a", b"2"), world.pull()
    assert world.send(first.reply, b"+ACK")
    info = world.ask("STREAM.INFO.S")
    assert (stored, info, world.messages.messages) == ([], [], 1)
    world.thaw()
    world.advance(10)
    assert (stored[0].json["seq"], numbers(pulled), world.messages.last_seq) == (2, [2], 2)
    assert info[0].json["sources"][0]["seq"] == 1


@pytest.mark.parametrize("event", ["nothing", "read error", "disabled", "shutdown"])
def test_publishers_wait_for_the_schedules_of_a_late_stream(event: str) -> None:
    world = Cold(size=0, allow_msg_schedules=True)
    world.publish("S.a", b"7", *SCHEDULE)
    world.publish("S.c")
    disable(world)
    enable(world)
    got = [world.send("S.c") for _ in range(2)]
    world.advance(6)
    assert not any(got)
    if event == "read error":
        world.fail_reads()
    elif event == "disabled":
        disable(world)
    elif event == "shutdown":
        world.jetstream.close()
    world.thaw()
    world.advance(1)
    assert bool(world.jetstream.closed) == (event == "read error")
    if event == "nothing":
        assert [each.json["seq"] for (each,) in got] == [3, 4]
        assert numbers(world.ask(GET, last_by_subj="S.b")) == [7]
    else:
        codes = {each.json["error"]["err_code"] for (each,) in got}
        assert codes == {errors.CLUSTER_NOT_AVAIL.number}


@pytest.mark.parametrize("cause", ["limit", "rollup"])
def test_removals_that_a_crash_has_interrupted_wait_for_the_ids(cause: str) -> None:
    world = Cold(size=0, max_msgs=1 if cause == "limit" else -1)
    world.publish("S.a", b"1", "Nats-Msg-Id: 1")
    disable(world)
    world.messages.append(world.now(), b"S.a", b"", b"2")
    if cause == "rollup":
        OwnRecord.ROLLUP.add(world.messages, b"S.a", "2")
    world.messages.commit()
    world.advance()
    for _ in range(2):
        enable(world)
        got = world.send("S.a", headers=["Nats-Msg-Id: 1"])
        world.thaw()
        assert (got[0].json["duplicate"], world.messages.first_seq) == (True, 2)
        disable(world)


@pytest.mark.parametrize("kind", ["plain", "compiled"])
def test_a_source_retries_unreadable_ids(kind: str) -> None:
    world = Cold(kind, size=0, sources=[{"name": "O"}], duplicate_window=600 * 10**9)
    world.stream("O", storage="memory")
    world.publish("S.a", b"", "Nats-Msg-Id: 1")
    world.publish("O.a")
    world.advance(10)
    disable(world)
    enable(world)
    world.fail_reads()
    world.advance()
    world.thaw()
    for number in (1, 2):
        world.publish("O.a", b"", f"Nats-Msg-Id: {number}")
    world.advance(5)
    assert "no luck" in json.dumps(world.request("STREAM.INFO.S")["sources"])
    world.disk.on_call = lambda name, path: None
    for _ in range(30):
        world.advance(2)
    assert world.messages.last_seq == 3


def test_a_hook_adds_the_first_id() -> None:
    world = Cold()
    disable(world)
    enable(world)
    replace_headers(world, b"Nats-Msg-Id: 1")
    got = [world.send("S.a") for _ in range(2)]
    world.thaw()
    assert [each.json["seq"] for (each,) in got] == [13, 13]


def test_a_hook_ends_a_schedule() -> None:
    world = Cold(size=0, allow_msg_schedules=True)
    world.publish("S.a", b"7", *SCHEDULE)
    world.publish("S.plain")
    world.chill()
    for subject, seq in ((b"S.plain", 0), (b"S.a", 3)):
        replace_headers(world, b"Nats-Schedule-Next: purge\r\nNats-Scheduler: " + subject)
        assert world.publish("S.c")["seq"] == seq
    assert world.messages.first_seq == 2


@pytest.mark.parametrize("size", [0, 3])
def test_a_random_transform_picks_the_counter(size: int) -> None:
    transform = {"src": "S.*", "dest": "S.{{random(8)}}"}
    world = Cold(size=0, allow_msg_counter=True, allow_atomic=True, subject_transform=transform)
    world.chill()
    world.readers.release()
    for number in range(60):
        headers = ["Nats-Incr: 1"]
        if size:
            headers += ["Nats-Batch-Id: b", f"Nats-Batch-Sequence: {number % size + 1}"]
            headers += ["Nats-Batch-Commit: 1"] * (number % size == size - 1)
        world.send("S.a", headers=headers)
    *totals, _ = world.ask(GET, multi_last=["S.*"])
    assert sum(int(each.json["val"]) for each in totals) == 60


def test_a_stream_stops_while_publishers_wait_for_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "BUDGET", 5_000)
    world = Cold(size=0)
    got = []
    for _ in range(3):
        got.append(world.begin("S.a", bytes(10_000)))
        world.router.flush()
    assert world.messages.last_seq < 3
    world.close()
    assert [each.json["seq"] for (each,) in got] == [1, 2, 3]


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("stop", [Cold.close, disable])
@pytest.mark.parametrize("needed", ["total", "ids"])
def test_a_stream_that_stops_refuses_the_messages_that_wait_for_a_read(
    needed: str, stop: Any, count: int
) -> None:
    world = Cold(size=0, allow_msg_counter=True)
    world.publish("S.a", b"", "Nats-Incr: 5", "Nats-Msg-Id: first")
    world.advance(1)
    if needed == "ids":
        disable(world)
        enable(world)
    else:
        world.chill()
    got = [world.send("S.a", headers=["Nats-Incr: 1"]) for _ in range(count)]
    assert not any(got)
    stop(world)
    world.thaw()
    codes = [each.json["error"]["err_code"] for (each,) in got]
    assert (codes, world.messages.last_seq) == ([10008] * count, 1)
