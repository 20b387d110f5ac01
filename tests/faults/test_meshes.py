"""Many servers form a cluster, and restart one after the other under load."""

from __future__ import annotations

import threading
from contextlib import suppress

from tests.faults.ears import Ear, Ears
from tests.hostile.peers import Peer
from tests.support.patience import wait_for
from tests.support.servers import Cluster

#: connections between two servers: the pool, and one for the system account
CONNECTIONS = 4


def test_chain_of_nine_servers_becomes_a_full_mesh(cluster: Cluster, kind: str) -> None:
    """Each is configured with the previous one. A row of the benchmarks measures the time."""
    names = "abcdefghi"
    for name, before in zip(names, [None, *names], strict=False):
        cluster.join(name, kind, *([before] if before else []))
    for name in names:
        wait_for(lambda name=name: cluster.peers(name) == set(names) - {name}, f"{name} knows all")
    # and without duplicates
    for name in names:
        wait_for(
            lambda name=name: len(cluster.page(name, "routez")["routes"]) == 8 * CONNECTIONS,
            "all pools are full",
        )
        assert cluster.page(name, "varz")["remotes"] == 8


class Babble:
    """Clients of several servers that publish numbers until they are stopped."""

    def __init__(self, publishers: dict[str, Peer]) -> None:
        self._publishers = publishers
        self.published = dict.fromkeys(publishers, 0)
        self._done = threading.Event()
        self._thread = threading.Thread(target=self._publish, daemon=True)
        self._thread.start()

    def _publish(self) -> None:
        with suppress(OSError):
            while not self._done.wait(0.002):
                for name, publisher in self._publishers.items():
                    number = b"%d" % self.published[name]
                    publisher.send(
                        b"PUB said.%b %d\r\n%b\r\n" % (name.encode(), len(number), number)
                    )
                    self.published[name] += 1

    def stop(self) -> None:
        """Stop publishing."""
        self._done.set()
        self._thread.join()
        for publisher in self._publishers.values():
            publisher.ping()


def test_rolling_restart_loses_no_message_between_other_servers(
    cluster: Cluster, ears: Ears, kind: str
) -> None:
    """Five servers, each restarted in turn: by SIGTERM, and every other one by ``kill -9``."""
    names = "abcde"
    for name in names:
        cluster.join(name, kind, *[other for other in "ab" if other < name])
    wait_for(cluster.meshed)
    for turn, victim in enumerate(names):
        others = names.replace(victim, "")
        listeners = {name: ears.listen(cluster.servers[name], "said.*") for name in others}
        wait_for(lambda others=others: _informed(cluster, others), "all know who wants to hear")
        babble = Babble({name: ears.publisher(cluster.servers[name]) for name in others})
        wait_for(lambda babble=babble: min(babble.published.values()) > 20)
        if turn % 2:
            cluster.servers[victim].kill()
            cluster.servers[victim].start()
        else:
            cluster.servers[victim].restart()
        wait_for(cluster.meshed, f"{victim} is back")
        babble.stop()
        for listener in listeners.values():
            _has_all(listener, babble.published)
            listener.hang_up()


def _informed(cluster: Cluster, names: str) -> bool:
    """Whether each of these servers has the interest of all the others."""
    return all(
        cluster.remote_interest(name)[other]["said.*", ""] == 1
        for name in names
        for other in names
        if other != name
    )


def _has_all(listener: Ear, published: dict[str, int]) -> None:
    """Check that a subscriber receives all messages in order, without duplicates."""
    wait_for(lambda: len(listener.received) >= sum(published.values()), "all came")
    for name, count in published.items():
        assert listener.payloads(f"said.{name}") == [b"%d" % number for number in range(count)]
