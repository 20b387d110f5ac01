"""The leader of a replicated stream notifies only the consumers that select a message."""

from __future__ import annotations

import pytest

from pubsub.jetstream.consumers.consumer import Consumer
from tests.jetstream.replicas.failover import SECOND, failover, seq_of

MANY = 12


def test_next_leader_has_the_index(monkeypatch: pytest.MonkeyPatch) -> None:
    notified: set[str] = set()
    added = Consumer.added

    def record(self: Consumer) -> bool:
        notified.add(self.name)
        return added(self)

    with failover("file") as world:
        client = world.client
        world.stream(retention="workqueue")
        for number in range(MANY):
            client.consumer(f"c{number}", filter_subject=f"S.{number}.*", ack_wait=3600 * SECOND)
        client.publish("S.3.a")
        (first,) = client.pull(name="c3")
        world.crash()
        client.publish("S.none")
        waiting = [client.pull({"batch": 5}, name=f"c{number}") for number in (3, 4)]
        monkeypatch.setattr(Consumer, "added", record)
        client.publish("S.3.b")
        world.cluster.until(lambda: bool(waiting[0]))
        assert (notified, seq_of(waiting[0][0])) == ({"c3"}, 3)
        world.confirm(first)
        assert world.state()["messages"] == 2
