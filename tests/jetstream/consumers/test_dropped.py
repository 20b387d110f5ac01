"""Deleted consumers are freed at once, and restarted ones take little for each pending message."""

from __future__ import annotations

import gc
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from pubsub.jetstream.consumers import consumer
from tests.jetstream.consumers.hindered import Full, numbers
from tests.jetstream.world import World

SECOND = 10**9


@pytest.fixture
def without_collector() -> Iterator[None]:
    # What the test freezes stays frozen: gc.unfreeze() would also undo the work of conftest.py.
    gc.collect()
    gc.disable()
    yield
    gc.set_debug(0)
    gc.garbage.clear()
    gc.enable()


def _left_behind(world: World, config: dict[str, Any]) -> Counter[str]:
    """The objects of consumers and stores that only the garbage collector frees."""
    world.stream()
    world.publish("S.a")
    world.listen("to")
    # leaves out the garbage of earlier tests
    gc.freeze()
    world.consumer(**config)
    world.pull({"batch": 5, "group": "g"})
    assert world.request("CONSUMER.DELETE.S.c")["success"]
    world.advance(1)
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    kinds = (type(each) for each in gc.garbage)
    return Counter(kind.__name__ for kind in kinds if str(kind.__module__).startswith("pubsub."))


@pytest.mark.parametrize(
    "config",
    [
        {"filter_subject": "S.*"},
        {"metadata": {"pubsub.max_ack_pending_per_key": "1"}},
        {"priority_policy": "pinned_client", "priority_groups": ["g"]},
        {"deliver_subject": "to", "flow_control": True, "idle_heartbeat": SECOND},
        {"mem_storage": True, "deliver_policy": "last_per_subject", "filter_subject": "S.>"},
    ],
)
@pytest.mark.usefixtures("without_collector")
def test_deleted_consumer_leaves_no_cycle(world: World, config: dict[str, Any]) -> None:
    assert not _left_behind(world, config)


@pytest.mark.usefixtures("without_collector")
def test_strong_references_would_leave_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(consumer, "weakly", lambda method: method)
    assert _left_behind(World(), {})["Consumer"] == 1


def test_messages_that_were_delivered_together_share_a_deadline_after_a_restart(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    server = Full()
    world = server.world
    world.stream()
    for _ in range(30):
        world.publish("S.a")
    world.consumer(ack_wait=10 * SECOND)
    for _ in range(3):
        assert len(world.pull({"batch": 10})) == 10
        world.advance(1)
    world.close()
    # the time of day goes on
    monkeypatch.setattr(World, "skew", world.clock.seconds())
    world = server.start()
    world.advance()
    restarted = world.jetstream.accounts["A"].streams["S"].consumers["c"]
    assert len(restarted._progress._deadlines) == 3
    got = world.pull({"batch": 30})
    while not got:
        world.advance(0.5)
    assert numbers(got) == [*range(1, 11)]
    world.close()
