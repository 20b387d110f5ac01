"""The table of leaf node links."""

from __future__ import annotations

from pubsub.state.traffic import routed_traffic
from tests.cluster.leafnodes.world import World


def test_traffic_of_closed_links_stays_in_the_table(world: World) -> None:
    hub, spoke = world.pair()
    hub.client().subscribe("s")
    for _ in range(2):
        spoke.client().publish("s", b"hello")
        assert routed_traffic(hub.table).in_msgs >= 1
        world.cut()
        world.pass_time(1.1)
    assert routed_traffic(hub.table)[:2] == (2, 10)
    assert spoke.table.past[2:4] == (2, 10)
