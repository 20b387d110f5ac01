"""The durable consumers of a stream in memory outlast its messages."""

from __future__ import annotations

from random import Random

import pytest

from pubsub.jetstream.replicas import durables
from tests.jetstream.catalog.kit import logged
from tests.jetstream.replicas.failover import SECOND, Failover, failover, seq_of


def restart_all(world: Failover) -> list[str]:
    """Return the names of the consumers afterwards."""
    world.cluster.advance(1.5)
    for machine in world.cluster:
        machine.power_cut()
    for machine in world.cluster:
        machine.start()
    world.cluster.settle()
    world.leader()
    world.cluster.advance(1)
    return [*world.client.request("CONSUMER.NAMES.S")["consumers"]]


@pytest.mark.parametrize("replicas", [1, 3])
def test_they_begin_again_with_their_last_configuration(replicas: int) -> None:
    with failover() as world:
        client = world.client
        client.stream(storage="memory", num_replicas=replicas)
        client.publish("S.a")
        client.consumer("c", deliver_policy="new")
        client.consumer("deleted")
        client.consumer("named", durable_name="", inactive_threshold=3600 * SECOND)
        if replicas > 1:
            world.step_down()
        before = client.consumer("c", deliver_policy="new", max_deliver=7)
        client.request("CONSUMER.DELETE.S.deleted")
        for _ in range(2):
            assert restart_all(world) == ["c"]
            after = world.consumer_info()
            assert (after["config"], after["created"]) == (before["config"], before["created"])
            assert client.publish("S.a")["seq"] == 1
            assert [*map(seq_of, client.pull({"batch": 1}))] == [1]


def test_those_that_do_not_fit_into_the_catalog_are_reported(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(durables, "_MOST", 1000)
    with failover() as world:
        world.client.stream(storage="memory", num_replicas=1)
        for name in "abc":
            noise = Random(name).randbytes(50_000).hex()
            world.client.consumer(name, metadata={"noise": noise})
        assert restart_all(world) == ["a"]
        assert len(logged(world.cluster, "those from b on are lost")) == 1
