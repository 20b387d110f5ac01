"""The order of each key outlasts the leader of a stream."""

from __future__ import annotations

import pytest

from pubsub.jetstream.consumers.key_rule import LIMIT
from tests.jetstream.replicas.failover import STORAGES, failover, seq_of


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
