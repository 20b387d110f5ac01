"""A leaf node whose link to its hub breaks again and again."""

from __future__ import annotations

import os
from collections.abc import Callable

from tests.faults.ears import Ears, publish
from tests.hostile.peers import Peer
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.relay import Relay
from tests.support.servers import Processes, needs_proc

pytestmark = needs_proc

BREAKS = 200
#: number of interruptions after which caches and pools have their final size
WARM = 50
#: The maximum growth in 150 interruptions; leaking a connection each time would take 40 KiB each.
MOST_GROWTH = 3 << 20


def linked(processes: Processes, name: str) -> bool:
    """Whether the link is registered."""
    return len(processes.page(name, "leafz").get("leafs") or []) == 1


def figures(processes: Processes, name: str) -> dict[str, object]:
    """Return the numbers that must be the same after all interruptions."""
    return {
        "subscriptions": processes.page(name, "subsz")["num_subscriptions"],
        "leafs": len(processes.page(name, "leafz")["leafs"]),
        "interest": sorted(
            subject
            for leaf in processes.page(name, "leafz?subs=1")["leafs"]
            for subject in leaf.get("subscriptions_list", [])
            if not subject.startswith("$LDS.")
        ),
        "clients": processes.page(name, "connz")["num_connections"],
        "open": len(os.listdir(f"/proc/{processes.servers[name].pid}/fd")),
    }


def published(publisher: Peer, subject: str, payload: bytes) -> bool:
    """Publish a message."""
    publish(publisher, subject, payload)
    return True


def break_it(processes: Processes, relay: Relay, turn: int) -> None:
    """Interrupt the link once, in some cases before its handshake is complete."""
    accepted = relay.accepted
    relay.snap()
    wait_for(lambda: relay.accepted > accepted, "it tries to come back")
    if turn % 4:
        wait_for(lambda: linked(processes, "spoke"), "it is back")


def test_two_hundred_disconnects_leave_nothing(
    cluster: Processes, relay_to: Callable[..., Relay], ears: Ears, kind: str
) -> None:
    """No subscriptions, connections, descriptors or memory; messages pass in between."""
    port = free_port()
    hub = cluster.start("hub", kind, f'leafnodes {{ listen: "127.0.0.1:{port}" }}')
    relay = relay_to(port)
    remote = f'{{ url: "127.0.0.1:{relay.port}", ignore_discovered_servers: true }}'
    spoke = cluster.start("spoke", kind, f"leafnodes {{ reconnect: 20ms, remotes [ {remote} ] }}\n")
    up, down = ears.listen(hub, "a.>", "work q"), ears.listen(spoke, "b", "work q", "c.*.d")
    at_hub, at_spoke = ears.publisher(hub), ears.publisher(spoke)
    wait_for(lambda: linked(cluster, "spoke") and linked(cluster, "hub"))

    def get_across(turn: int) -> None:
        payload = b"%d" % turn
        for _ in ("until interest is there", "and once more"):
            wait_for(lambda: published(at_spoke, "a.x", payload) and payload in up.payloads("a.x"))
            wait_for(lambda: published(at_hub, "b", payload) and payload in down.payloads("b"))

    get_across(-1)
    before = {name: figures(cluster, name) for name in ("hub", "spoke")}
    memory = {}
    for turn in range(BREAKS):
        break_it(cluster, relay, turn)
        if turn % 40 == 39:
            get_across(turn)
        if turn == WARM:
            memory = {name: cluster.servers[name].resident() for name in before}
    get_across(BREAKS)
    for name, expected in before.items():
        wait_for(lambda name=name, expected=expected: figures(cluster, name) == expected)
    grown = {name: cluster.servers[name].resident() - was for name, was in memory.items()}
    assert max(grown.values()) < MOST_GROWTH, grown
