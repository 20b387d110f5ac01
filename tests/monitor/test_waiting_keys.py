"""Metrics and the dashboard show the keys that wait."""

from __future__ import annotations

import pytest

from pubsub.jetstream.consumers.key_rule import LIMIT
from pubsub.monitor.dashboard.streams import ConsumerTable
from pubsub.monitor.query import Query
from tests.monitor.metrics.everything import Everything, page_of, samples
from tests.support.finished import finished


@pytest.fixture
def stuck() -> Everything:
    """Two messages of one key wait in the consumer ``c``; ``plain`` has no limit for keys."""
    server = Everything("A")
    world = server.world
    world.stream()
    world.consumer(metadata={LIMIT: "1"})
    world.consumer("plain")
    for key in ("<b>", "<b>", "<b>", "other"):
        world.publish(f"S.{key}")
    world.pull({"batch": 4})
    return server


def test_metrics_count_them_only_for_consumers_with_a_limit(stuck: Everything) -> None:
    found, labels = samples(page_of(stuck)), ("A", "A", "A", "c", "true", "true", "S")
    assert found["jetstream_consumer_waiting_keys"] == {labels: 1}
    assert found["jetstream_consumer_waiting_keys_num_pending"] == {labels: 2}


def test_dashboard_names_them(stuck: Everything) -> None:
    stuck.clock.advance(1)
    table = ConsumerTable(stuck, stuck.clock, Query(b"account=A&stream=S"))
    rows = {row["name"]: row.get("waiting_keys") for row in finished(table.update())["rows"]}
    longest = [{"key": "S.<b>", "num_pending": 2, "num_ack_pending": 1, "next_seq": 2}]
    assert rows == {"c": {"num_keys": 1, "num_pending": 2, "longest": longest}, "plain": None}
