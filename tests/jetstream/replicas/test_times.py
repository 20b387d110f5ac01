"""Times across a change of leader."""

from __future__ import annotations

import pytest

from pubsub.jetstream.store.server_records import OwnRecord
from tests.jetstream.replicas.failover import SECOND, failover, seq_of


@pytest.mark.parametrize(
    ("storage", "skew"), [("file", 86400), ("memory", 86400), ("file", -86400)]
)
def test_wrong_clock_of_one_leader_does_not_affect_the_next(storage: str, skew: int) -> None:
    with failover(storage) as world:
        client = world.client
        world.stream(max_age=9 * SECOND, allow_msg_ttl=True)
        client.consumer(ack_wait=SECOND)
        world.leader().skew = skew
        for _ in range(2):
            client.publish("S.a")
            client.publish("S.a", b"", "Nats-TTL: 5")
            if world.leader().skew:
                assert client.pull()
                world.step_down()
        world.cluster.advance(2)
        assert world.state()["messages"] == 4
        assert seq_of(client.pull()[0]) == 1
        for messages in (2, 0):
            world.cluster.advance(4)
            assert world.state()["messages"] == messages
        assert any("ahead of this server's clock" in line for line in world.cluster.log)


def test_new_leader_knows_when_a_consumer_was_active_and_serves_nothing_expired() -> None:
    with failover() as world:
        client = world.client
        world.stream(allow_msg_ttl=True)
        client.consumer()
        client.publish("S.a")
        world.confirm(client.pull()[0])

        def times() -> list[str]:
            info = world.consumer_info()
            return [info[part]["last_active"] for part in ("delivered", "ack_floor")]

        before = times()
        world.step_down()
        assert times() == before
        world.avoid_client()
        client.publish("S.a", b"", "Nats-TTL: 30")
        for machine in world.cluster.machines:
            machine.skew = 40
        world.crash()
        assert "error" in client.request("STREAM.MSG.GET.S", {"seq": 2})
        assert times() == before
        store = world.replica(world.leader()).store
        assert store is not None
        assert OwnRecord.ACTIVITY.each(store)
        client.request("CONSUMER.DELETE.S.c")
        assert not OwnRecord.ACTIVITY.each(store)
