"""A work queue keeps the messages that a consumer has passed without an acknowledgement."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from pubsub.jetstream.backups.packing import PACKERS
from tests.jetstream.origins.copying import restored
from tests.jetstream.origins.worlds import add, wait
from tests.jetstream.streams.restarting import Server
from tests.jetstream.world import World


def _source_with_a_sequence(world: World) -> None:
    add(world, sources=[{"name": "S", "opt_start_seq": 3}])


def _mirror_with_a_time(world: World) -> None:
    time = world.request("STREAM.MSG.GET.S", {"seq": 3})["message"]["time"]
    add(world, mirror={"name": "S", "opt_start_time": time})


def _reset(world: World) -> None:
    world.consumer()
    assert world.request("CONSUMER.RESET.S.c", {"seq": 3})["reset_seq"] == 3
    world.send(world.pull()[0].reply)


def _wider_filter(world: World) -> None:
    world.consumer(filter_subject="S.b")
    world.send(world.pull()[0].reply)
    world.consumer(filter_subject="S.*")


@pytest.mark.parametrize("then", ["time", "crash", "sqlite", *PACKERS])
@pytest.mark.parametrize(
    "skip", [_source_with_a_sequence, _mirror_with_a_time, _reset, _wider_filter]
)
def test_skipped_messages_stay(skip: Callable[[World], None], then: str, tmp_path: Path) -> None:
    server = Server(tmp_path if then == "sqlite" else None, crashes=then == "crash")
    world = server.world
    world.stream(retention="workqueue")
    for subject in ("S.a", "S.a", "S.b"):
        world.publish(subject)
        world.advance(1)
    skip(world)
    wait(world, 3)
    if then in ("crash", "sqlite"):
        world = server.restart()
    elif then != "time":
        world = restored(world, then)
    wait(world, 12)
    state = world.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    assert (state.get("subjects"), state["consumer_count"]) == ({"S.a": 2}, 1)
    world.close()


def test_an_acknowledgement_removes_a_message_that_a_reset_has_passed(world: World) -> None:
    world.stream(retention="workqueue")
    for _ in range(3):
        world.publish("S.a")
    world.consumer()
    first, _ = world.pull({"batch": 2})
    world.request("CONSUMER.RESET.S.c", {"seq": 3})
    assert len(world.send(first.reply, b"+ACK")) == 1
    state = world.request("STREAM.INFO.S")["state"]
    assert (state["first_seq"], state["messages"]) == (2, 2)


def test_an_acknowledgement_does_not_remove_a_message_that_is_still_to_come(world: World) -> None:
    world.stream(retention="workqueue")
    for _ in range(2):
        world.publish("S.a")
    world.consumer(deliver_subject="d", flow_control=True, idle_heartbeat=10**9)
    world.send("$JS.ACK.S.c.1.2.2.1.0", b"+ACK")
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 2


def test_older_messages_of_a_subject_stay_if_a_reader_takes_the_last_ones(world: World) -> None:
    world.stream(retention="workqueue")
    for subject in ("S.b", "S.a", "S.b", "S.b"):
        world.publish(subject)
    got = world.listen("out")
    config = {"deliver_policy": "last_per_subject", "filter_subject": "S.*", "direct": True}
    config |= {"deliver_subject": "out", "ack_policy": "none"}
    world.request("CONSUMER.CREATE.S", {"stream_name": "S", "config": config})
    wait(world, 12)
    assert len(got) == 2
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 2
