"""A stream has all its features after its leader has crashed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams import scheduler
from tests.jetstream.replicas.failover import SECOND, STORAGES, Failover, failover, in_both, seq_of
from tests.jetstream.world import loader


@pytest.fixture(params=STORAGES)
def world(request: pytest.FixtureRequest) -> Iterator[Failover]:
    with failover(request.param) as started:
        yield started


def _subjects(world: Failover, name: str = "S") -> Any:
    info = world.client.request(f"STREAM.INFO.{name}", {"subjects_filter": ">"})
    return info["state"].get("subjects", {})


def _count_loads(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return the list that will contain the sequences of all messages that are read."""
    loaded: list[int] = []
    for kind in (FileStream, MemoryStream):
        real = getattr(kind, loader(kind))

        def load(store: Any, seq: int, real: Any = real, **more: Any) -> Any:
            loaded.append(seq)
            return real(store, seq, **more)

        monkeypatch.setattr(kind, loader(kind), load)

    def read_header(
        store: Any, name: bytes, seq: int, end: int, real: Any = FileStream.read_header
    ) -> Any:
        found = real(store, name, seq, end)
        loaded.extend(range(seq, found[-1]))
        return found

    monkeypatch.setattr(FileStream, "read_header", read_header)
    return loaded


@pytest.mark.parametrize("retention", ["limits", "workqueue", "interest"])
def test_ids_are_known_even_without_their_messages(world: Failover, retention: str) -> None:
    client = world.client
    world.stream(retention=retention, duplicate_window=60 * SECOND)
    client.consumer(filter_subject="S.a")
    for name, subject in (("consumed", "S.a"), ("kept", "S.a"), ("deleted", "S.a"), ("b", "S.b")):
        client.publish(subject, b"x", f"Nats-Msg-Id: {name}")
    world.confirm(client.pull()[0])
    assert client.request("STREAM.MSG.DELETE.S", {"seq": 3})["success"]
    world.crash()
    for seq, name in enumerate(("consumed", "kept", "deleted", "b"), 1):
        answer = client.publish("S.a", b"x", f"Nats-Msg-Id: {name}")
        assert answer == {"stream": "S", "seq": seq, "duplicate": True}
    assert client.publish("S.a", b"x", "Nats-Expected-Last-Msg-Id: b")["seq"] == 5
    world.cluster.advance(60)
    assert client.publish("S.a", b"x", "Nats-Msg-Id: kept") == {"stream": "S", "seq": 6}


@in_both
def test_the_id_of_a_message_that_was_replaced_at_once_is_known(world: Failover) -> None:
    world.stream(max_msgs_per_subject=1)
    for name in "abc":
        answers = world.client.begin("S.a", b"x", [f"Nats-Msg-Id: {name}"])
    world.cluster.until(lambda: answers)
    world.crash()
    seqs = [world.client.publish("S.a", b"x", f"Nats-Msg-Id: {name}")["seq"] for name in "abcd"]
    assert seqs == [1, 2, 3, 4]


def test_a_restarted_replica_reads_the_older_ids_before_it_leads(
    world: Failover, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = world.client
    world.stream(retention="workqueue")
    client.consumer()
    for name in "ab":
        client.publish("S.a", b"x", f"Nats-Msg-Id: {name}")
    world.confirm(client.pull()[0])
    restarted = world.crash()
    restarted.start()
    world.wait_for_followers()
    client.publish("S.a", b"x", "Nats-Msg-Id: c")
    world.step_down(to=restarted)
    loaded = _count_loads(monkeypatch)
    answers = [client.publish("S.a", b"x", f"Nats-Msg-Id: {name}") for name in "abcd"]
    assert loaded == []
    assert [(each["seq"], "duplicate" in each) for each in answers] == [
        (1, True),
        (2, True),
        (3, True),
        (4, False),
    ]


@pytest.mark.parametrize("feature", [{"allow_msg_schedules": True}, {"sources": [{"name": "O"}]}])
def test_a_new_leader_reads_no_old_messages(
    world: Failover, monkeypatch: pytest.MonkeyPatch, feature: dict[str, Any]
) -> None:
    monkeypatch.setattr(scheduler, "_MANY", 10)
    client = world.client
    world.stream("O")
    world.stream(allow_msg_ttl=True, duplicate_window=60 * SECOND, **feature)
    for number in range(300):
        client.begin("S.a", b"x", [f"Nats-Msg-Id: {number}", "Nats-TTL: 30s"])
    assert client.publish("S.a")["seq"] == 301
    world.avoid_client()
    loaded = _count_loads(monkeypatch)
    world.crash()
    assert client.publish("S.a", b"x", "Nats-Msg-Id: 7")["seq"] == 8
    assert len(loaded) < 20
    world.cluster.advance(31)
    assert world.state()["messages"] == 1


@pytest.mark.parametrize("restarts", [pytest.param(False, marks=pytest.mark.slow), True])
def test_messages_expire_and_leave_markers(world: Failover, restarts: bool) -> None:
    client = world.client
    world.stream(allow_msg_ttl=True, max_age=40 * SECOND, subject_delete_marker_ttl=5 * SECOND)
    began = world.cluster.scheduler.now
    client.publish("S.never", b"x", "Nats-TTL: never")
    client.publish("S.short", b"x", "Nats-TTL: 20s")
    client.publish("S.aging", b"x")
    old = world.crash()
    if restarts:
        old.start()
        world.step_down(to=old)

    def at(seconds: float) -> Any:
        world.cluster.advance(began + seconds - world.cluster.scheduler.now)
        return sorted(_subjects(world)), world.state()["last_seq"]

    assert at(19) == (["S.aging", "S.never", "S.short"], 3)
    assert at(22) == (["S.aging", "S.never", "S.short"], 4)
    assert at(30) == (["S.aging", "S.never"], 4)
    assert at(50) == (["S.never"], 5)


def test_a_schedule_publishes_each_message_once(world: Failover) -> None:
    world.stream(allow_msg_schedules=True)
    began = world.cluster.scheduler.now
    world.client.publish("S.a", b"x", "Nats-Schedule: @every 10s", "Nats-Schedule-Target: S.t")
    world.cluster.advance(11)
    world.crash()
    world.cluster.advance(began + 35 - world.cluster.scheduler.now)
    assert _subjects(world) == {"S.a": 1, "S.t": 3}


def test_a_counter_goes_on(world: Failover) -> None:
    world.stream(allow_msg_counter=True)
    assert world.client.publish("S.a", b"", "Nats-Incr: +40")["val"] == "40"
    world.crash()
    assert world.client.publish("S.a", b"", "Nats-Incr: +2")["val"] == "42"


def test_limits_conditions_and_republishing_apply(world: Failover) -> None:
    client = world.client
    world.stream(max_msgs_per_subject=1, allow_direct=True, republish={"src": ">", "dest": "R.>"})
    again = client.listen("R.>")
    client.publish("S.a", b"1")
    world.crash()
    wrong = client.publish("S.a", b"2", "Nats-Expected-Last-Subject-Sequence: 0")
    assert wrong["error"]["err_code"] == 10071
    assert client.publish("S.a", b"2", "Nats-Expected-Last-Subject-Sequence: 1")["seq"] == 2
    assert [each.payload for each in client.send("$JS.API.DIRECT.GET.S.S.a")] == [b"2"]
    assert [each.payload for each in again] == [b"1", b"2"]
    assert world.state()["messages"] == 1


def test_no_direct_get_goes_to_a_leader_that_has_lost_its_power(world: Failover) -> None:
    def answers() -> set[int]:
        gets = [world.client.begin("$JS.API.DIRECT.GET.S.S.a") for _ in range(20)]
        world.cluster.advance(0.1)
        return {*map(len, gets)}

    world.stream(allow_direct=True)
    world.client.publish("S.a")
    old = world.leader()
    old.power_cut()
    world.leader()
    assert answers() == {1}
    old.start()
    world.cluster.settle()
    world.stream(
        "M",
        subjects=None,
        mirror={"name": "S"},
        mirror_direct=True,
        metadata={"pubsub.reads": "local"},
    )
    world.client.send("$JS.API.DIRECT.GET.S.S.a")
    world.cluster.advance(1)
    assert answers() == {1}


def test_a_long_rollup_is_completed(world: Failover, monkeypatch: pytest.MonkeyPatch) -> None:
    client = world.client
    world.stream(allow_rollup_hdrs=True)
    for _ in range(300):
        client.begin("S.a")
    client.publish("S.b")
    rollups = world.replica(world.leader()).hosted.stream.retention.rollups
    monkeypatch.setattr(rollups, "_plan", lambda: None)
    client.publish("S.a", b"all", "Nats-Rollup: sub")
    assert _subjects(world) == {"S.a": 301, "S.b": 1}
    world.crash()
    assert _subjects(world) == {"S.a": 1, "S.b": 1}


def _batch(name: str, number: int, *, commit: bool = False) -> list[str]:
    end = ["Nats-Batch-Commit: 1"] if commit else []
    return [f"Nats-Batch-Id: {name}", f"Nats-Batch-Sequence: {number}", *end]


def test_open_batches_end_with_their_leader(world: Failover) -> None:
    client = world.client
    world.stream(allow_atomic=True, allow_batched=True)
    fast = client.listen("fast.>")
    assert [each.payload for each in client.send("S.a", b"", _batch("open", 1))] == [b""]
    client.connection.publish("S.b", b"", reply="fast.f.4.fail.1.0.$FI")
    world.cluster.until(lambda: fast)
    world.crash()
    refused = client.publish("S.a", b"", *_batch("open", 2, commit=True))
    assert refused["error"]["err_code"] == 10176
    client.connection.publish("S.b", b"", reply="fast.f.4.fail.2.1.$FI")
    world.cluster.advance(0.1)
    assert json.loads(fast[-1].payload)["error"]["err_code"] == 10208
    assert _subjects(world) == {"S.b": 1}


@pytest.mark.slow
def test_an_atomic_batch_is_whole_whenever_its_leader_crashes() -> None:
    sizes = set()
    for steps in (1, 3, 40):
        with failover() as world:
            world.stream(allow_atomic=True)
            leader = world.leader()
            for number in range(1, 6):
                got = world.client.begin(
                    "S.a", bytes(200_000), _batch("b", number, commit=number == 5)
                )
            world.cluster.advance(steps * 0.0002)
            leader.crash()
            world.leader()
            sizes.add(messages := world.state()["messages"])
            assert messages == 5 or not got
    assert sizes == {0, 5}


@pytest.mark.parametrize("crashes", ["O", "S"])
@pytest.mark.parametrize(
    ("kind", "retention"),
    [
        ("mirror", "limits"),
        pytest.param("sources", "limits", marks=pytest.mark.slow),
        ("sources", "workqueue"),
    ],
)
def test_a_copy_gets_each_message_once(
    world: Failover, kind: str, retention: str, crashes: str
) -> None:
    client = world.client
    world.stream("O", retention=retention)
    origin: Any = {"name": "O"} if kind == "mirror" else [{"name": "O"}]
    world.stream(subjects=None, **{kind: origin})
    client.consumer()
    for number in range(3):
        client.publish("O.a", b"%d" % number)
    world.crash(crashes)
    world.leader("O")
    for number in range(3, 6):
        client.publish("O.a", b"%d" % number)
    world.leader()
    got = client.pull({"batch": 10})
    world.cluster.until(lambda: len(got) >= 6, 10)
    world.cluster.advance(1)
    assert [(seq_of(each), each.payload) for each in got] == [(n + 1, b"%d" % n) for n in range(6)]
