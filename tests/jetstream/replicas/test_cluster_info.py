"""Answers and advisories show the leader and the replicas of a stream."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.jetstream.replicas.failover import Failover, failover

_EVENTS = "$JS.EVENT.ADVISORY.*.{}.>"


@pytest.fixture
def world() -> Iterator[Failover]:
    with failover() as started:
        yield started


def _cluster(world: Failover) -> Any:
    return world.client.request("STREAM.INFO.S")["cluster"]


def test_a_stream_and_its_consumers_show_their_group(world: Failover) -> None:
    assert world.stream()["cluster"]["leader"]
    world.client.consumer()
    leader, shown = world.leader(), _cluster(world)
    assert [*shown] == [
        "name",
        "raft_group",
        "leader",
        "leader_since",
        "system_account",
        "traffic_account",
        "replicas",
    ]
    assert (shown["name"], shown["leader"], shown["traffic_account"]) == ("C", leader.name, "SYS")
    assert re.fullmatch(r"S-R3F-\w{8}", shown["raft_group"])
    assert [each["name"] for each in shown["replicas"]] == [
        each.name for each in world.cluster.others(leader)
    ]
    # nats-server has this id for a server with the name n1
    assert shown["replicas"][0] == {**shown["replicas"][0], "current": True, "peer": "fjFyEjc1"}
    assert [*shown["replicas"][0]] == ["name", "current", "active", "peer"]
    for other in (
        world.consumer_info(),
        world.client.request("STREAM.LIST")["streams"][0],
        world.client.request("CONSUMER.LIST.S")["consumers"][0],
    ):
        assert {**other["cluster"], "replicas": []} == {**shown, "replicas": []}


def test_a_single_stream_shows_its_server(world: Failover) -> None:
    world.client.stream(num_replicas=1)
    expected = {"name": "C", "leader": world.leader().name}
    assert (_cluster(world), world.client.consumer()["cluster"]) == (expected, expected)


def test_a_lost_replica_is_offline_and_behind(world: Failover) -> None:
    world.stream()
    lost = world.crash()
    world.client.publish("S.a")
    world.cluster.advance(5)
    (peer,) = (each for each in _cluster(world)["replicas"] if each["name"] == lost.name)
    assert (peer["current"], peer["offline"], peer["lag"] > 0) == (False, True, True)


def test_a_change_of_members_shows_what_it_waits_for(world: Failover) -> None:
    config = world.client.stream(num_replicas=1)["config"]
    leader = world.leader()
    late = world.cluster.others(leader, world.client.machine)[0]
    late.pause()
    assert "error" not in world.client.request("STREAM.UPDATE.S", {**config, "num_replicas": 3})
    world.cluster.advance(1)
    shown = _cluster(world)
    assert [each["name"] for each in shown["desired"]["replicas"]] == ["n1", "n2", "n3"]
    assert shown["desired"]["status"]["type"] in ("catchup", "quorum")
    assert [each["pending"] for each in shown["replicas"] if each["name"] == late.name] == [True]
    late.pause(False)
    world.wait_for_followers()
    world.cluster.advance(1)
    assert "desired" not in _cluster(world)


def test_a_new_leader_is_announced_in_both_accounts(world: Failover) -> None:
    world.stream()
    own = world.client.listen(_EVENTS.format("LEADER_ELECTED"))
    world.client.consumer()
    assert [each.json["consumer"] for each in own] == ["c"]
    own.clear()
    system = world.cluster.client("n1", "SYS").listen(_EVENTS.format("LEADER_ELECTED"))
    leader = world.step_down()
    for got, account in ((own, None), (system, "A")):
        assert [(each.subject, each.json["type"]) for each in got] == [
            (
                f"$JS.EVENT.ADVISORY.{kind.upper()}.LEADER_ELECTED.{names}",
                f"io.nats.jetstream.advisory.v1.{kind}_leader_elected",
            )
            for kind, names in (("stream", "S"), ("consumer", "S.c"))
        ]
        for event in (each.json for each in got):
            assert (event.get("account"), event["leader"]) == (account, leader.name)
            assert [each["name"] for each in event["replicas"]] == ["n1", "n2", "n3"]


def test_a_follower_without_a_quorum_reports_that_and_describes_the_stream(world: Failover) -> None:
    world.stream()
    world.client.consumer()
    world.client.publish("S.a")
    world.client.pull()
    events = world.client.listen(_EVENTS.format("QUORUM_LOST"))
    world.cluster.advance(1)
    for other in world.cluster.others(world.client.machine):
        other.crash()
    world.cluster.advance(9)
    assert events == []
    world.cluster.advance(6)
    assert [each.json.get("consumer") for each in events] == [None, "c"]
    stream, consumer = world.client.request("STREAM.INFO.S"), world.consumer_info()
    assert (stream["state"]["messages"], stream["state"]["consumer_count"]) == (1, 1)
    assert consumer["num_ack_pending"] == 1
    assert "leader" not in stream["cluster"]
    assert ["offline" in each for each in stream["cluster"]["replicas"]] == [False, True, True]
