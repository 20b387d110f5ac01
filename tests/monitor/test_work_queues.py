"""Metrics, health checks and the dashboard show retries, dead letters and full streams."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.consumers.dead_letters import SUBJECT
from pubsub.jetstream.consumers.retries import DELAYS
from pubsub.monitor.dashboard.incidents import stuck_consumers
from pubsub.monitor.dashboard.samples import figures
from pubsub.monitor.dashboard.streams import ConsumerTable
from pubsub.monitor.fullness import reached_limit
from pubsub.monitor.healthz import HealthzOptions, healthz
from pubsub.monitor.query import Query
from pubsub.values.jetstream import JetStreamLimits
from tests.finished import finished
from tests.jetstream.replicas.failover import failover
from tests.jetstream.world import World
from tests.monitor.metrics.everything import Everything, page_of, samples


def test_metrics_and_dashboard_count_retries_and_dead_letters() -> None:
    server = Everything("A")
    world = server.world
    world.stream()
    world.stream("D", max_msgs=2, discard="new")
    world.consumer(metadata={DELAYS: "1h", SUBJECT: "D.a"})
    world.consumer("plain")
    for answer in (b"-NAK", b"+TERM") * 3:
        world.publish("S.a")
        world.send(world.pull()[0].reply, answer)
    found, labels = samples(page_of(server)), ("A", "A", "A", "c", "true", "true", "S")
    assert found["pubsub_consumer_waiting_retries"] == {labels: 3}
    for name, count in ("total", 2), ("blocked", 1), ("lost_total", 0):
        assert found[f"pubsub_consumer_dead_letters_{name}"] == {labels: count}
    assert {key[-1]: each for key, each in found["pubsub_stream_full"].items()} == {"S": 0, "D": 1}
    server.clock.advance(1)
    table = ConsumerTable(server, server.clock, Query(b"account=A&stream=S&sort=retrying"))
    first, plain = finished(table.update())["rows"]
    assert (first["retrying"], first["dead_letters"]["sent"], plain["retrying"]) == (3, 2, None)


@pytest.mark.parametrize("metadata", [{}, {DELAYS: "1h"}])
def test_consumer_whose_jobs_wait_for_a_retry_is_not_stuck(metadata: Any) -> None:
    world = World()
    world.stream()
    world.consumer(metadata=metadata)
    world.publish("S.a")
    world.send(world.pull()[0].reply, b"-NAK")
    world.advance(100)
    assert len(finished(stuck_consumers(world.jetstream, 100))) == (not metadata)


@pytest.mark.parametrize("discard", ["old", "new"])
@pytest.mark.parametrize("config", [{"max_msgs": 3}, {"max_bytes": 500}, {}])
def test_stream_is_full_exactly_when_it_rejects_publishes(config: Any, discard: str) -> None:
    world = World(limits=JetStreamLimits(max_storage=1000))
    world.stream(discard=discard, **config)
    for _ in range(12):
        limit = reached_limit(world.jetstream.accounts["A"].streams["S"])
        assert bool(limit) == ("error" in world.publish("S.a", b"x" * 100))
    assert limit == ("" if config and discard == "old" else next(iter(config), "storage limit"))


def test_cluster_counts_the_traffic_of_clients_and_warns_of_a_dead_letter() -> None:
    with failover() as world:
        world.stream()
        world.stream("D", max_msg_size=1)
        world.client.consumer(metadata={SUBJECT: "D.a"})
        before = sum(figures(each.server)["in_msgs"] for each in world.cluster)
        world.client.publish("S.a")
        assert sum(figures(each.server)["in_msgs"] for each in world.cluster) == before + 1
        assert world.client.send(world.client.pull()[0].reply, b"+TERM") == []
        leader = world.leader()
        with leader.process.entered():
            health = finished(healthz(leader.server, HealthzOptions()))
        (warning,) = health.page["warnings"]
        assert (health.code, warning["condition"]) == (200, "dead_letters_blocked")
        assert warning["warning"].endswith("message size exceeds maximum allowed")
