"""A server whose disk is full leaves its streams to the others, and gets no new ones."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pubsub.jetstream.replicas.room import Room
from tests.jetstream.catalog.kit import health
from tests.jetstream.replicas.recovering import converge, logged, replica_of
from tests.simulation import surroundings
from tests.simulation.cluster import Cluster
from tests.support.disk import SmallDisk
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


@contextmanager
def with_reserves(size: int) -> Iterator[Cluster]:
    """A cluster on disks with a reserve, so that no write fails when they are full."""
    with Cluster(size, jetstream="balance_leaders: true", start=False) as cluster:
        cluster.patch.setattr(surroundings._ProcessDisk, "can_reserve", True)
        machine: Any
        for machine in cluster:
            machine.disk = SmallDisk(2**30)
            machine.start()
        cluster.settle()
        yield cluster


def fill(cluster: Cluster, *machines: Any) -> None:
    """Let other programs take all space, and the stores notice it."""
    for machine in machines:
        machine.disk.fill()
    cluster.client().publish("S.a", bytes(9000))
    cluster.until(lambda: all("is full" in health(each) for each in machines))
    cluster.advance(3)


@pytest.mark.parametrize(("size", "is_control"), [(3, False), (5, False), (3, True)])
def test_it_hands_over_and_leads_again_only_when_it_has_room(
    monkeypatch: pytest.MonkeyPatch, size: int, is_control: bool
) -> None:
    if is_control:
        monkeypatch.setattr(Room, "is_disk_full", False)
    with with_reserves(size) as cluster:
        client = cluster.client()
        client.stream(num_replicas=size)
        first: Any = cluster.leader_of()
        full = [first, *cluster.others(first)][: size // 2]
        fill(cluster, *full)
        assert ("error" in client.publish("S.a")) == is_control
        if is_control:
            return
        for _ in range(4):
            assert client.request("STREAM.LEADER.STEPDOWN.S")["success"]
            assert cluster.leader_of() not in full
        assert len(logged(cluster, "this server is out of storage")) == 1
        for machine in full:
            machine.disk.capacity += 2**30
        cluster.advance(3)
        client.request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": first.name}})
        assert cluster.leader_of() is first
        assert client.publish("S.a")["seq"] == len(converge(cluster, size).messages) == 3


@pytest.mark.slow
def test_it_is_given_only_streams_in_memory() -> None:
    with with_reserves(3) as cluster:
        client, full = cluster.client(), cluster["n1"]
        client.stream()
        fill(cluster, full)
        before = len(cluster.log)
        for name, replicas in zip("ABCDEF", (1, 1, 2, 3, 3, 3), strict=True):
            assert client.stream(name, num_replicas=replicas)["cluster"]["leader"] != "n1"
            assert client.publish(f"{name}.a")["seq"] == 1
        assert not replica_of(full, "C")
        # the time that the balance of leaders takes
        cluster.advance(70)
        assert not [
            each for each in cluster.log[before:] if " n1 " in each and "its leader" in each
        ]
        assert client.stream("M", storage="memory")["cluster"]["leader"] == "n1"
        cluster.advance(3)
        assert cluster.leader_of("M") is full


@pytest.mark.parametrize(("replicas", "count"), [(2, 1), (3, 2), (3, 3)])
def test_without_a_quorum_that_has_room_it_stays_and_accepts_a_purge(
    replicas: int, count: int
) -> None:
    with with_reserves(3) as cluster:
        client = cluster.client()
        client.stream(num_replicas=replicas)
        client.publish("S.a", bytes(300_000))
        cluster.advance(11)
        leader = cluster.leader_of()
        fill(cluster, *[leader, *cluster.others(leader)][:count])
        assert cluster.leader_of() is leader
        assert "error" in client.publish("S.a")
        if count > 1:
            answer = client.request("STREAM.CREATE.T", {"name": "T", "num_replicas": 3})
            assert "insufficient storage" in answer["error"]["description"]
        assert client.request("STREAM.PURGE.S")["success"]
        cluster.until(lambda: not any(map(health, cluster)))
        assert client.publish("S.a")["seq"] == 3
