"""Metrics, health checks and the dashboard show retries, dead letters and full streams."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.defer import Deferred

from pubsub.jetstream.consumers.dead_letters import SUBJECT
from pubsub.jetstream.consumers.retries import DELAYS
from pubsub.jetstream.fields import parse_moment
from pubsub.jetstream.streams import fetching
from pubsub.monitor.dashboard.incidents import failing_consumers, stuck_consumers
from pubsub.monitor.dashboard.samples import figures
from pubsub.monitor.dashboard.streams import ConsumerTable
from pubsub.monitor.fullness import reached_limit
from pubsub.monitor.healthz import HealthzOptions, healthz
from pubsub.monitor.metrics.page import MetricsPage
from pubsub.monitor.query import Query
from pubsub.values.jetstream import JetStreamLimits
from tests.jetstream.replicas.failover import failover
from tests.jetstream.world import World
from tests.monitor.metrics.everything import Everything, page_of, samples
from tests.support.finished import finished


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
    assert len(finished(stuck_consumers(world.jetstream))) == (not metadata)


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


AGE = "pubsub_consumer_oldest_unfinished_age_seconds"


@pytest.mark.parametrize("metadata", [{}, {"pubsub.max_ack_pending_per_key": "1"}])
def test_age_is_that_of_the_oldest_message_that_the_consumer_still_needs(metadata: Any) -> None:
    server = Everything("A")
    world = server.world
    world.stream()
    world.consumer(filter_subject="S.a.*", metadata={DELAYS: "1h", **metadata})

    def age() -> int:
        (seconds,) = samples(page_of(server))[AGE].values()
        return round(seconds)

    assert age() == 0
    for subject in "S.other", "S.a.x", "S.other", "S.a.x", "S.a.y":
        world.publish(subject)
        world.advance(100)
    assert age() == 400
    (first,) = world.pull()
    world.send(first.reply, b"-NAK")
    # With order per key, this is the last message, which overtakes one.
    (second,) = world.pull()
    assert age() == 400
    world.send(first.reply, b"+ACK")
    assert age() == 200
    world.send(second.reply, b"+ACK")
    assert age() == (200 if metadata else 100)
    world.send(world.pull()[0].reply, b"+ACK")
    assert age() == 0


@pytest.mark.parametrize("hangs", [False, True])
def test_age_waits_for_the_disk_unless_it_hangs(hangs: bool, monkeypatch: Any) -> None:
    server = Everything("A")
    world, usual = server.world, fetching.time_now
    ready: Deferred[Any] = Deferred()
    world.stream()
    world.consumer()
    world.publish("S.a")
    page_of(server)

    def time_now(store: Any, seq: int) -> int:
        if not ready.called:
            raise fetching.NotCached(ready)
        return usual(store, seq)

    monkeypatch.setattr(fetching, "time_now", time_now)
    steps = MetricsPage(server, server.clock).answer()
    waiting = next(filter(None, steps))
    if not hangs:
        ready.callback(None)
    world.advance(2)
    assert waiting.called
    found = samples(b"".join(finished(steps)[1]).decode())
    assert (AGE in found, "jetstream_consumer_num_pending" in found) == (not hangs, True)


def test_info_has_the_attempts_and_deadlines_of_the_listed_messages() -> None:
    world = World()
    world.stream()
    world.consumer(metadata={DELAYS: "1s,1h"})
    for _ in range(3):
        world.publish("S.a")
    for answer in b"+ACK", b"-NAK", b"-NAK":
        world.send(world.pull()[0].reply, answer)
        world.advance(2)
    world.pull()
    info = world.request("CONSUMER.INFO.S.c", None, f"Pubsub-Deliveries: 0,1,2, 3,{'9' * 19}")
    for each in info["deliveries"]:
        each["due"] = round((parse_moment(each["due"]) - parse_moment(info["ts"])) / 1e9)
    assert info["deliveries"] == [
        {"stream_seq": 2, "num_delivered": 2, "waiting_retry": True, "due": 3598},
        {"stream_seq": 3, "num_delivered": 1, "waiting_retry": False, "due": 30},
    ]
    assert "deliveries" not in world.request("CONSUMER.INFO.S.c")
    for invalid in "x", "-1", "1," * 256 + "1":
        assert world.refused("CONSUMER.INFO.S.c", None, f"Pubsub-Deliveries: {invalid}") == 10003


def test_consumer_is_failing_during_retries_and_for_a_while_after_a_dead_letter() -> None:
    world = World()
    world.stream()
    world.stream("D")
    world.consumer(metadata={DELAYS: "1s", SUBJECT: "D.a"})
    world.publish("S.a")
    assert finished(failing_consumers(world.jetstream)) == []
    for answer, expected in (b"-NAK", (1, False)), (b"+TERM", (0, True)):
        world.send(world.pull()[0].reply, answer)
        (row,) = finished(failing_consumers(world.jetstream))
        assert (row["retrying"], row["has_dead_letters"]) == expected
        world.advance(601)
    assert finished(failing_consumers(world.jetstream)) == []
