"""A planned change of leader leaves no client waiting."""

from __future__ import annotations

from functools import partial

import pytest
from twisted.internet.defer import succeed

from pubsub.jetstream.replicas.handover import Handover
from pubsub.jetstream.replicas.leadership import Leadership
from tests.jetstream.replicas.failover import Failover, failover


def unanswered(world: Failover, stop: bool) -> int:
    """Publish and read through a follower during a hand-over; count the lost requests."""
    world.stream(allow_direct=True)
    world.wait_for_followers()
    client, old, publishes, gets = world.client, world.leader(), [], []
    client.publish("S.a")
    for number in range(200):
        if number == 20:
            old.stop() if stop else world.begin_step_down()
        publishes.append(client.begin("S.a"))
        gets.append(client.begin("$JS.API.DIRECT.GET.S.S.a"))
        world.cluster.advance(0.0002)
    world.cluster.advance(3)
    assert world.leader() is not old
    stored = [each[0].json["seq"] for each in publishes if each and each[0].payload]
    assert stored == [*range(2, world.state()["last_seq"] + 1)]
    return sum(len(each) != 1 for each in (*publishes, *gets))


def without_a_buffer(patch: pytest.MonkeyPatch) -> None:
    """As after an overflow, the leader only withdraws its interest, and drains."""

    async def step_down(handover: Handover, server: int, _: object) -> bool:
        return await handover._replica.transfer(server, conceal=True)

    patch.setattr(Handover, "_step_down", step_down)


@pytest.mark.parametrize("stop", [False, True])
@pytest.mark.parametrize("has_buffer", [False, True])
def test_each_publish_and_direct_get_is_answered(stop: bool, has_buffer: bool, monkeypatch) -> None:
    if not has_buffer:
        without_a_buffer(monkeypatch)
    with failover() as world:
        assert unanswered(world, stop) == 0


def test_they_are_not_if_the_leader_unsubscribes_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    without_a_buffer(monkeypatch)
    monkeypatch.setattr(Leadership, "conceal", lambda self: succeed(None))
    with failover() as world:
        assert unanswered(world, stop=False) > 0


@pytest.mark.slow
def test_a_server_that_leads_again_gets_messages_again() -> None:
    with failover() as world:
        world.stream()
        first = world.leader()
        for seq in 1, 2:
            world.wait_for_followers()
            results = [world.begin_step_down() for _ in range(2)]
            world.cluster.until(partial(all, results))
            world.step_down(to=first)
            assert world.client.publish("S.a")["seq"] == seq


@pytest.mark.slow
def test_pings_end_the_lost_gets_of_a_stream_with_a_mirror() -> None:
    with failover() as world:
        for machine in world.cluster:
            machine.config = machine.config.replace("name: C,", 'name: C, ping_interval: "2s",')
            machine.restart()
        world.cluster.settle()
        world.stream(allow_direct=True)
        world.client.request("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
        world.client.publish("S.a")
        world.wait_for_followers()
        world.leader().power_cut()
        world.cluster.advance(7)
        gets = [world.client.begin("$JS.API.DIRECT.GET.S.S.a") for _ in range(20)]
        world.cluster.advance(1)
        assert all(gets)


def test_an_update_that_begins_during_a_hand_over_is_answered() -> None:
    with failover() as world:
        config = world.stream()["config"]
        client = world.cluster.client(world.leader())
        client.publish("S.a")
        world.cluster.links(delay=0.01)
        handed = world.begin_step_down()
        assert "error" not in client.request("STREAM.UPDATE.S", {**config, "max_msgs": 5})
        assert world.cluster.until(handed.copy) == [True]
