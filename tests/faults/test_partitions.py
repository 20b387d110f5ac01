"""A link that stops carrying data, in one direction or both, while its TCP connection stays
open.

Afterwards, both ends have exactly the interest of the other, and receive messages once.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

import pytest

from tests.faults.ears import Ears, publish
from tests.support.patience import wait_for
from tests.support.relay import Relay
from tests.support.servers import Cluster

#: detect a silent peer soon, or never, so that a busy machine does not cause it by chance
SOON, NEVER = "ping_max: 2", "ping_max: 1000"
PINGS = f'ping_interval: "200ms", {SOON}'


@pytest.mark.parametrize("ways", ["forth back", "forth", "back"])
def test_silent_link_is_replaced(
    cluster: Cluster, relay_to: Callable[..., Relay], ears: Ears, kind: str, ways: str
) -> None:
    b = cluster.join("b", kind, extra=PINGS)
    relay = relay_to(cluster.port("b"))
    a = cluster.join("a", kind, relay.port, extra=PINGS)
    far, near = ears.listen(b, "x.far", "x.old", "work q"), ears.listen(a, "x.near", "work q")
    gone = ears.listen(b, "x.gone")
    to_b = {("x.far", ""): 1, ("x.old", ""): 1, ("x.gone", ""): 1, ("work", "q"): 1}
    wait_for(lambda: cluster.remote_interest("a").get("b") == Counter(to_b), "a knows b")
    wait_for(lambda: cluster.remote_interest("b").get("a") == {("x.near", ""): 1, ("work", "q"): 1})

    directions = [getattr(relay, way) for way in ways.split()]
    relay.hold(*directions)
    # an end that receives nothing closes the connection, and a new one cannot be registered while
    # the link is interrupted
    for name in "ab":
        wait_for(lambda name=name: not cluster.peers(name), f"{name} notices")
    far.unsubscribe(2)
    far.subscribe("x.new")
    gone.hang_up()
    near.subscribe("x.late", "x.late")
    alone = ears.publisher(a)
    publish(alone, "x.near", b"during")

    for name in "ab":
        cluster.reload(name, SOON, NEVER)
    relay.release(*directions)
    to_b = {("x.far", ""): 1, ("x.new", ""): 1, ("work", "q"): 1}
    to_a = {("x.near", ""): 1, ("x.late", ""): 1, ("work", "q"): 1}
    wait_for(lambda: cluster.remote_interest("a").get("b") == Counter(to_b), "a knows b again")
    wait_for(lambda: cluster.remote_interest("b").get("a") == Counter(to_a), "b knows a again")

    before = near.counts() + far.counts()
    here, there = ears.publisher(a), ears.publisher(b)
    for number in range(50):
        payload = b"%d" % number
        publish(here, "x.far", payload)
        publish(there, "x.late", payload)
        publish(there, "work", payload)
    numbers = [b"%d" % number for number in range(50)]
    wait_for(lambda: len(far.payloads("x.far")) == 50, "all came")
    wait_for(lambda: near.counts()["x.late"] == 100, "all came, to both subscriptions")
    wait_for(lambda: near.counts()["work"] + far.counts()["work"] == 50, "each was worked on")
    near.settle()
    far.settle()
    after = near.counts() + far.counts() - before
    assert after == {"x.far": 50, "x.late": 100, "work": 50}
    assert far.payloads("x.far") == numbers
    assert cluster.meshed()

    def connections(name: str) -> tuple[int, int]:
        return len(cluster.page(name, "routez")["routes"]), cluster.page(name, "varz")["routes"]

    # The messages needed only one connection of the pool; the others may still be connecting.
    wait_for(lambda: connections("a") == connections("b") == (4, 4), "each connection exists once")
