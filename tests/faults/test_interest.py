"""Interest stays correct on every server through random faults, on real sockets.

``tests/cluster/test_model.py`` repeats the same a thousand times with transports in memory.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable

from tests.faults.ears import Ear, Ears
from tests.support.patience import wait_for
from tests.support.relay import Relay
from tests.support.servers import Cluster

NAMES = "abc"
SUBJECTS = ["foo", "foo.bar", "foo.*", "foo.>", "bar q", "bar p", "bar.* q"]
STEPS = 150
#: steps between two checks
CHECK_EVERY = 50


class Run:
    """The subscriptions of clients, and random changes of clients and servers."""

    def __init__(
        self, cluster: Cluster, relay_to: Callable[..., Relay], ears: Ears, router: str
    ) -> None:
        self.cluster = cluster
        self.ears = ears
        self.random = random.Random(20261123)
        self.relays: list[Relay] = []
        for name in NAMES:
            self._start(name, router, relay_to)
        #: by server: its clients, each with its subscriptions by number
        self.clients: dict[str, list[tuple[Ear, dict[int, str]]]] = {name: [] for name in NAMES}

    def _start(self, name: str, router: str, relay_to: Callable[..., Relay]) -> None:
        """Start a server; ``b`` and ``c`` connect to the earlier ones by links that can be
        interrupted."""
        relays = [relay_to(self.cluster.port(other)) for other in NAMES if other < name]
        self.relays += relays
        self.cluster.join(name, router, *(relay.port for relay in relays))

    def step(self) -> None:
        """Make one random change."""
        name = self.random.choice(NAMES)
        actions = {
            self.connect: 2, self.subscribe: 10, self.unsubscribe: 6, self.disconnect: 1,
            self.snap: 2, self.die: 0.2,
        }  # fmt: skip
        (action,) = self.random.choices(list(actions), list(actions.values()))
        action(name)

    def connect(self, name: str) -> None:
        self.clients[name].append((self.ears.listen(self.cluster.servers[name]), {}))

    def subscribe(self, name: str) -> None:
        if not self.clients[name]:
            self.connect(name)
        ear, wanted = self.random.choice(self.clients[name])
        subject = self.random.choice(SUBJECTS)
        wanted[ear.subscribe(subject)] = subject

    def unsubscribe(self, name: str) -> None:
        if self.clients[name]:
            ear, wanted = self.random.choice(self.clients[name])
            if wanted:
                sid = self.random.choice(sorted(wanted))
                ear.unsubscribe(sid)
                del wanted[sid]

    def disconnect(self, name: str) -> None:
        if self.clients[name]:
            ear, _ = self.clients[name].pop(self.random.randrange(len(self.clients[name])))
            ear.hang_up()

    def snap(self, name: str) -> None:
        self.random.choice(self.relays).snap()

    def die(self, name: str) -> None:
        self.cluster.servers[name].kill()
        self.cluster.servers[name].start()
        self.clients[name] = []

    def wanted(self, name: str) -> list[str]:
        """Return the subscriptions of all clients of a server."""
        return [each for _, wanted in self.clients[name] for each in wanted.values()]

    def check(self) -> None:
        """Check that each server has exactly the interest of the others."""
        cluster = self.cluster
        truth = {
            name: Counter({(*subject.split(), "")[:2]: 1 for subject in self.wanted(name)})
            for name in NAMES
        }
        for name in NAMES:
            expected = {other: truth[other] for other in NAMES if other != name}
            wait_for(lambda name=name, expected=expected: cluster.remote_interest(name) == expected)
            own = sorted(" ".join(each.split()) for each in self.wanted(name))
            wait_for(lambda name=name, own=own: self._own(name) == own)

    def _own(self, name: str) -> list[str]:
        """Return the subscriptions that a server reports for its own clients."""
        page = self.cluster.page(name, "subsz?acc=$G&subs=1&limit=1000")
        rows = page.get("subscriptions_list", [])
        routes = {route["rid"] for route in self.cluster.page(name, "routez")["routes"]}
        return sorted(
            f"{row['subject']} {row.get('qgroup', '')}".strip()
            for row in rows
            if row["cid"] not in routes
        )


def test_each_server_knows_the_interest_of_the_others(
    cluster: Cluster, relay_to: Callable[..., Relay], ears: Ears, kind: str
) -> None:
    run = Run(cluster, relay_to, ears, kind)
    wait_for(cluster.meshed)
    for step in range(1, STEPS + 1):
        run.step()
        if step % CHECK_EVERY == 0:
            run.check()
    for name in NAMES:
        while run.clients[name]:
            run.disconnect(name)
    run.check()
