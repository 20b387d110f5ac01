"""A rollup removes pending messages as a purge does: without advisories."""

from __future__ import annotations

import pytest

from tests.jetstream.world import World


@pytest.mark.parametrize("count", [1, 3, 300])
def test_a_rollup_causes_no_advisories(world: World, count: int) -> None:
    world.stream(allow_rollup_hdrs=True)
    for _ in range(count):
        world.publish("S.a")
    world.consumer()
    assert len(world.pull({"batch": count})) == count
    events = world.listen("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>")
    world.publish("S.a", b"", "Nats-Rollup: sub")
    world.advance(1)
    info = world.request("CONSUMER.INFO.S.c")
    assert (info["num_ack_pending"], info["num_pending"], events) == (0, 1, [])
