"""A consumer ignores the acknowledgements for equally named ones in other domains."""

from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred

from pubsub.interfaces import RouterSettings
from pubsub.jetstream.consumers import namesakes
from pubsub.jetstream.consumers.acks import Delivery, write_delivery
from pubsub.jetstream.streams.fetching import NotCached
from tests.jetstream.world import START, World
from tests.simulation.cluster import Cluster
from tests.support.needs.router import native_backend


def _foreign(reply: str) -> str:
    head, time, pending = reply.rsplit(".", 2)
    return f"{head}.{int(time) + 1}.{pending}"


def _site(jobs: int, **config: str) -> tuple[World, list[str]]:
    world = World(domain="a")
    world.stream(retention="interest")
    world.consumer(**config)
    for _ in range(jobs):
        world.publish("S.a")
    return world, [each.reply for each in world.pull({"batch": jobs})]


def _pending(client: World) -> int:
    return client.request("CONSUMER.INFO.S.c")["num_ack_pending"]


def _forget(world: World) -> None:
    world.jetstream.accounts["A"].streams["S"].consumers["c"].answers.own.times.clear()


@pytest.mark.parametrize("router", ["", "router: python"])
@pytest.mark.parametrize("policy", ["explicit", "all"])
def test_only_its_own_acknowledgements_count_also_after_a_restart(policy: str, router: str) -> None:
    with Cluster(1, jetstream="domain: a", more=router, start=False) as cluster:
        machine, client = cluster["n1"], cluster.client()
        machine.config = machine.config.replace("cluster {", "# {")
        machine.start()
        client.stream(num_replicas=1)
        client.consumer(ack_policy=policy)
        for _ in range(3):
            client.publish("S.a")
        for left, job in zip((2, 1), client.pull({"batch": 2}), strict=True):
            payloads = b"", b"-NAK", b"+WPI", b"+TERM", b"+NXT"
            answers = [client.begin(_foreign(job.reply), each) for each in payloads]
            cluster.advance(0.1)
            assert (_pending(client), any(answers)) == (left, False)
            assert len(client.send(job.reply)) == 1
            assert _pending(client) == left - 1
            machine.restart()


def test_repeated_and_handwritten_acknowledgements_are_confirmed() -> None:
    world, (first, second) = _site(2)
    for reply in (first, first, second.replace(str(START), "0")):
        assert len(world.send(reply)) == 1
        _forget(world)
    assert _pending(world) == 0


def test_the_acknowledgement_of_a_deleted_message_finishes_others_only_if_it_is_known() -> None:
    world, replies = _site(4, ack_policy="all")
    for seq in (2, 4):
        world.request("STREAM.MSG.DELETE.S", {"seq": seq})
    world.send(replies[1])
    _forget(world)
    world.send(_foreign(replies[3]))
    assert _pending(world) == 1


def test_a_check_that_waits_for_the_disk_delays_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    world, (first, second) = _site(2)
    _forget(world)
    ready, real = Deferred(), namesakes.time_now

    def time_now(store, seq):
        if seq == 1 and not ready.called:
            raise NotCached(ready)
        return real(store, seq)

    monkeypatch.setattr(namesakes, "time_now", time_now)
    answers = [world.send(each) for each in (_foreign(first), first, second)]
    assert [*map(len, answers)] == [0, 0, 1]
    ready.callback(None)
    world.advance()
    assert [*map(len, answers)] == [0, 1, 1]


@pytest.mark.parametrize("zeros", [b"", bytes([31, 0, 7, 2])])
def test_compiled_code_marks_and_checks_by_itself(
    zeros: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    begin = namesakes.OwnDeliveries.__init__

    def as_on_a_mirror(own, stream):
        begin(own, stream)
        own.zeros = zeros

    monkeypatch.setattr(namesakes.OwnDeliveries, "__init__", as_on_a_mirror)
    world = World(domain="a", router=native_backend().create(RouterSettings(seed=1)))
    world.stream(storage="memory")
    world.consumer()
    world.publish("S.a")
    (job,) = world.pull()
    assert job.reply == f"$JS.ACK.S.c.{write_delivery(Delivery(1, 1, 1), START, 0, zeros).decode()}"
    for other in (job.reply + "0", job.reply.replace("c.", "c.0")):
        assert not world.send(other)
    monkeypatch.delattr(namesakes.OwnDeliveries, "includes")
    assert len(world.send(job.reply)) == 1


def test_the_remembered_times_are_bounded() -> None:
    world, _ = _site(1)
    for _ in range(100):
        world.publish("S.a")
        world.send(world.pull()[0].reply)
    own = world.jetstream.accounts["A"].streams["S"].consumers["c"].answers.own
    assert len(own.times) + len(own.older) < 40
