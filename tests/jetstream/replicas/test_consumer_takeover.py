"""Consumers of every kind go on after the leader of their stream has crashed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from twisted.internet.defer import Deferred

from pubsub.jetstream.consumers.dead_letters import SUBJECT
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.streams.commits import CONFIRMED
from tests.jetstream.replicas.failover import SECOND, STORAGES, Failover, failover, in_both, seq_of


@pytest.fixture(params=STORAGES)
def world(request: pytest.FixtureRequest) -> Iterator[Failover]:
    with failover(request.param) as started:
        yield started


def _fill(world: Failover, count: int, **config: Any) -> None:
    world.stream(**config)
    for _ in range(count):
        world.client.publish("S.a")


def _create(world: Failover, **config: Any) -> Any:
    return world.client.request("CONSUMER.CREATE.S", {"stream_name": "S", "config": config})


@in_both
def test_a_confirmed_acknowledgement_is_not_undone(world: Failover) -> None:
    client = world.client
    _fill(world, 4, retention="workqueue")
    client.consumer(ack_wait=5 * SECOND)
    first, second, third = client.pull({"batch": 3})
    world.confirm(second)
    world.crash()
    # the new leader accepts the acknowledgement of an earlier delivery
    world.confirm(third)
    got = client.pull({"batch": 5})
    world.cluster.until(lambda: len(got) == 2)
    assert sorted(map(seq_of, got)) == [seq_of(first), 4]
    assert (world.state()["messages"], world.consumer_info()["num_redelivered"]) == (2, 1)


def test_interest_keeps_a_message_for_the_other_consumer(world: Failover) -> None:
    client = world.client
    world.stream(retention="interest")
    for name in "ab":
        client.consumer(name)
    client.publish("S.a")
    world.confirm(client.pull(name="a")[0])
    world.crash()
    assert world.state()["messages"] == 1
    world.confirm(client.pull(name="b")[0])
    assert world.state()["messages"] == 0


def test_the_messages_of_a_deleted_consumer_are_removed_by_the_next_leader(
    world: Failover, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = world.client
    world.stream(retention="interest")
    for name in "ab":
        client.consumer(name, filter_subject=f"S.{name}")
        client.publish(f"S.{name}")
    retention = world.replica(world.leader()).hosted.stream.retention
    monkeypatch.setattr(retention, "_remove_released", lambda: None)
    assert client.request("CONSUMER.DELETE.S.a")["success"]
    assert world.state()["messages"] == 2
    world.crash()
    assert (world.state()["messages"], world.state()["first_seq"]) == (1, 2)


@pytest.mark.parametrize(("filters", "left"), [([], 0), ([""], 3), (["S.a"], 2)])
def test_the_next_leader_completes_a_change_to_interest_and_keeps_unselected_messages(
    world: Failover, monkeypatch: pytest.MonkeyPatch, filters: list[str], left: int
) -> None:
    client = world.client
    world.stream()
    for key in "abaa":
        client.publish(f"S.{key}")
    for subject in filters:
        client.consumer(filter_subject=subject)
        for _ in range(4 - left):
            world.confirm(client.pull()[0])

    def stall(*_: object) -> Iterator[Deferred[None]]:
        yield Deferred()

    old = world.replica(world.leader()).hosted.stream
    config = client.request("STREAM.INFO.S")["config"] | {"retention": "interest"}
    monkeypatch.setattr(old.retention, "_remove_unneeded", stall)
    client.begin("$JS.API.STREAM.UPDATE.S", json.dumps(config).encode())
    world.cluster.until(lambda: old.config.retention == "interest")
    world.cluster.advance(1)
    assert old.context.store.messages == 4
    world.crash()
    world.cluster.advance(11)
    assert world.state()["messages"] == left


@pytest.mark.parametrize("change", [Failover.step_down, Failover.crash])
def test_last_per_subject_still_counts_each_later_message(world: Failover, change) -> None:
    client = world.client
    _fill(world, 2)
    client.consumer(deliver_policy="last_per_subject", filter_subject="S.*")
    for _ in range(2):
        client.publish("S.a")
    change(world)
    assert world.consumer_info()["num_pending"] == 3
    got = client.pull({"batch": 3})
    world.cluster.until(lambda: len(got) == 3)
    assert [*map(seq_of, got)] == [2, 3, 4]


def test_a_backup_by_the_next_leader_keeps_pending_acknowledgements(world: Failover) -> None:
    client = world.client
    _fill(world, 4)
    client.consumer(ack_wait=20 * SECOND)
    world.confirm(client.pull({"batch": 3})[1])
    world.crash().start()
    world.cluster.settle()
    chunks = client.listen("backup")
    saved = client.request("STREAM.SNAPSHOT.S", {"deliver_subject": "backup"})
    world.cluster.until(lambda: chunks and not chunks[-1].payload)
    assert client.request("STREAM.DELETE.S")["success"]
    target = client.request("STREAM.RESTORE.S", {"config": saved["config"]})["deliver_subject"]
    for chunk in chunks:
        assert client.send(target, chunk.payload)
    world.cluster.settle()
    info = world.consumer_info()
    assert (info["delivered"]["stream_seq"], info["num_ack_pending"]) == (3, 2)
    got = client.pull({"batch": 3})
    world.cluster.until(lambda: len(got) == 3)
    assert sorted(map(seq_of, got)) == [1, 3, 4]


def test_a_delay_of_a_nak_is_kept(world: Failover) -> None:
    client = world.client
    _fill(world, 1)
    client.consumer(ack_wait=SECOND)
    world.confirm(client.pull()[0], b'-NAK {"delay": %d}' % (20 * SECOND))
    began = world.cluster.scheduler.now
    world.crash()
    got = client.pull()
    world.cluster.until(lambda: got)
    assert world.cluster.scheduler.now - began == pytest.approx(20, abs=0.2)


def test_a_pause_lasts_until_its_time(world: Failover) -> None:
    client = world.client
    _fill(world, 1)
    client.consumer()
    began, until = world.cluster.scheduler.now, client.machine.wall() + 20 * SECOND
    assert client.request("CONSUMER.PAUSE.S.c", {"pause_until": render_moment(until)})["paused"]
    world.crash()
    got = client.pull()
    world.cluster.until(lambda: got)
    assert world.cluster.scheduler.now - began == pytest.approx(20, abs=0.2)


def test_the_pinned_client_stays_pinned_until_it_is_unpinned(world: Failover) -> None:
    client = world.client
    _fill(world, 3)
    client.consumer(
        priority_policy="pinned_client", priority_groups=["g"], priority_timeout=60 * SECOND
    )
    (first,) = client.pull({"group": "g"})
    pin = first.headers[-1].removeprefix("Nats-Pin-Id: ")
    world.confirm(first)
    world.crash().start()
    assert client.pull({"group": "g", "expires": SECOND})[0].headers[0].startswith("NATS/1.0 408")
    assert client.pull({"group": "g", "id": pin})[0].headers[-1] == first.headers[-1]
    assert "error" not in client.request("CONSUMER.UNPIN.S.c", {"group": "g"})
    world.crash()
    assert "pinned_client_id" not in world.consumer_info()["priority_groups"][0]


@pytest.mark.parametrize(
    "config",
    [
        {"durable_name": "c", "ack_policy": "explicit"},
        {"ack_policy": "none"},
        {
            "ack_policy": "none",
            "mem_storage": True,
            "num_replicas": 1,
            "flow_control": True,
            "idle_heartbeat": 50 * SECOND,
        },
    ],
    ids=["durable", "ephemeral", "ordered"],
)
def test_a_push_consumer_goes_on(world: Failover, config: dict[str, Any]) -> None:
    client = world.client
    _fill(world, 2)
    got = client.listen("pushed")
    name = config.get("durable_name", "e")
    body = {"stream_name": "S", "config": {"deliver_subject": "pushed", **config}}
    assert "error" not in client.request(f"CONSUMER.CREATE.S.{name}", body)
    world.cluster.advance(0.2)
    world.crash()
    client.publish("S.a")
    world.cluster.advance(CONFIRMED)
    assert [*map(seq_of, got)] == [1, 2, 3]
    assert world.consumer_info(name)["delivered"]["consumer_seq"] == 3


def test_an_inactive_consumer_ends_on_all_replicas(world: Failover) -> None:
    world.stream()
    name = _create(world, inactive_threshold=10 * SECOND)["name"]
    world.crash().start()
    assert world.consumer_info(name)["name"] == name
    world.cluster.advance(11)
    assert world.state()["consumer_count"] == 0
    world.step_down()
    assert world.state()["consumer_count"] == 0


@pytest.mark.slow
def test_a_dead_letter_waits_until_its_stream_has_a_leader() -> None:
    with failover() as world:
        client = world.client
        _fill(world, 1)
        client.consumer(ack_wait=SECOND, max_deliver=1, metadata={SUBJECT: "D.a"})
        world.stream("D")
        (third,) = world.cluster.others(world.leader(), client.machine)
        if world.leader("D") is not third:
            world.step_down("D", to=third)
        client.pull()
        world.cluster.advance(0.9)
        third.power_cut()
        world.cluster.advance(10)
        assert (world.state("D")["messages"], world.consumer_info()["num_ack_pending"]) == (0, 1)
        world.cluster.advance(25)
        assert (world.state("D")["messages"], world.consumer_info()["num_ack_pending"]) == (1, 0)


def test_the_replicas_of_a_consumer_have_to_fit_its_stream() -> None:
    with failover() as world:
        world.stream()
        world.stream("W", retention="workqueue")

        def refused(stream: str, replicas: int) -> int:
            config = {"ack_policy": "explicit", "num_replicas": replicas}
            body = {"stream_name": stream, "config": config}
            answer = world.client.request(f"CONSUMER.CREATE.{stream}", body)
            return int(answer.get("error", {}).get("err_code", 0))

        assert [refused("S", replicas) for replicas in (0, 1, 2, 3, 5)] == [0, 0, 0, 0, 10126]
        assert [refused("W", replicas) for replicas in (1, 3)] == [10134, 0]


def test_the_new_leader_ends_a_request_that_was_waiting(world: Failover) -> None:
    client = world.client
    _fill(world, 1)
    client.consumer()
    served = client.pull()
    waiting = client.begin("$JS.API.CONSUMER.MSG.NEXT.S.c")
    world.cluster.advance(1)
    world.crash()
    assert [each.headers for each in waiting] == [["NATS/1.0 409 Leadership Change"]]
    assert [*map(seq_of, served)] == [1]
