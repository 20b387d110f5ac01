"""The order of each key outlasts the leader of a stream."""

from __future__ import annotations

import pytest

from pubsub.jetstream.consumers.key_rule import LIMIT
from tests.jetstream.replicas.failover import SECOND, STORAGES, failover, seq_of


@pytest.mark.parametrize("storage", STORAGES)
def test_next_leader_knows_which_messages_wait(storage: str) -> None:
    with failover(storage) as world:
        client = world.client
        world.stream(retention="workqueue")
        for key in "aaabbc":
            client.publish(f"S.{key}")
        client.consumer(metadata={LIMIT: "1"})
        a, b, c = client.pull({"batch": 3})
        world.confirm(b)
        world.confirm(c)
        world.crash()
        info = world.consumer_info()
        assert (info["num_pending"], info["waiting_keys"]["num_keys"]) == (3, 2)
        got = client.pull({"batch": 5})
        assert [*map(seq_of, got)] == [5]
        world.confirm(a)
        world.cluster.until(lambda: len(got) == 2)
        assert [*map(seq_of, got)] == [5, 2]
        assert world.state()["messages"] == 3


def test_a_delivery_that_a_partition_has_delayed_shows_by_its_sequence() -> None:
    """No server can call it back, so the how-to lets workers skip it."""
    with failover() as world:
        client, cluster = world.client, world.cluster
        world.stream()
        client.consumer(metadata={LIMIT: "1"}, deliver_subject="work", ack_wait=SECOND)
        seen = client.listen("work")
        for _ in range(3):
            client.publish("S.a")
        cluster.until(seen.copy)
        old = world.leader()
        world.state()
        cluster.partition(old)
        cluster.client(old).connection.publish(seen[0].reply, b"-NAK")
        for count in 2, 3, 4:
            cluster.until(lambda: len(seen) == count)  # noqa: B023
            world.confirm(seen[-1])
        cluster.heal()
        cluster.advance(1)
        assert [*map(seq_of, seen)] == [1, 1, 2, 3, 1]
        world.confirm(seen[-1])
        assert world.consumer_info()["ack_floor"]["stream_seq"] == 3
