"""After any events, each server knows the interest of other clusters, and messages arrive once.

A model of two clusters of two servers: clients subscribe, unsubscribe and disconnect, connections
break, servers end and restart, in any order. After some time, the interest that each server has
received from the other cluster is correct. A message reaches each subscription once, and one member
of each queue group, preferably in the cluster of the publisher. This is also tested with the
protocol of servers before 2.9.
"""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from tests.cluster.gateways.world import World
from tests.cluster.network import Client
from tests.support.needs.router import native_backend
from tests.support.thorough import rounds

pytestmark = pytest.mark.thorough

CLUSTERS = {"A": "ab", "B": "xy"}
NAMES = "abxy"
#: subjects of subscriptions, each with a matching subject for publishing
SUBJECTS = {"foo": "foo", "bar.*": "bar.1", "bar.1": "bar.1"}
PLACES = st.sampled_from(NAMES)
#: seconds after which all connections are restored
HEALING = 6.0


def cluster_of(name: str) -> str:
    """Return the cluster of a server."""
    return next(cluster for cluster, names in CLUSTERS.items() if name in names)


class Supercluster(RuleBasedStateMachine):
    """The random events in a supercluster."""

    @initialize(old=st.sampled_from(["", "AB", "A"]))
    def begin(self, old: str) -> None:
        self.world = self.new_world()
        self.old = old
        self.clients: dict[str, list[tuple[Client, dict[str, tuple[str, str]]]]] = {}
        self.sids = 0
        for name in NAMES:
            self._start(name)
        self.world.settle(HEALING)

    def new_world(self) -> World:
        """Return a world without servers."""
        return World()

    def _start(self, name: str) -> None:
        cluster = cluster_of(name)
        others = CLUSTERS[cluster].replace(name, "")
        to = {other: tuple(names) for other, names in CLUSTERS.items()}
        interest_only = cluster not in self.old
        self.world.server(name, cluster, others, to=to, interest_only=interest_only).start()
        self.clients[name] = []

    @rule(place=PLACES)
    def connect(self, place: str) -> None:
        self.clients[place].append((self.world.nodes[place].client(), {}))

    @rule(
        place=PLACES,
        subject=st.sampled_from(sorted(SUBJECTS)),
        queue=st.sampled_from(["", "q"]),
    )
    def subscribe(self, place: str, subject: str, queue: str) -> None:
        if not self.clients[place]:
            self.connect(place)
        client, subscriptions = self.clients[place][-1]
        self.sids += 1
        client.send(f"SUB {subject} {queue} {self.sids}")
        subscriptions[str(self.sids)] = subject, queue

    @rule(place=PLACES, data=st.data())
    def unsubscribe(self, place: str, data: st.DataObject) -> None:
        for client, subscriptions in self.clients[place]:
            if subscriptions:
                sid = data.draw(st.sampled_from(sorted(subscriptions)))
                client.send(f"UNSUB {sid}")
                del subscriptions[sid]

    @rule(place=PLACES)
    def disconnect(self, place: str) -> None:
        if self.clients[place]:
            client, _ = self.clients[place].pop()
            client.close()

    @rule(place=PLACES, subject=st.sampled_from(["foo", "bar.1"]))
    def publish(self, place: str, subject: str) -> None:
        """Publish a message; old servers thereby find subjects without interest."""
        writer = self.world.nodes[place].client()
        writer.send(f"PUB {subject} 1", "x")
        self.world.settle(0.1)
        writer.close()

    @rule(data=st.data())
    def break_a_connection(self, data: st.DataObject) -> None:
        there = [cable for cable in self.world.cables if cable.connected]
        if there:
            data.draw(st.sampled_from(there)).abortConnection()

    @rule(place=PLACES)
    def restart(self, place: str) -> None:
        self.world.kill(place)
        self._start(place)

    @rule(seconds=st.sampled_from([0.01, 0.3, 1.5]))
    def wait(self, seconds: float) -> None:
        self.world.settle(seconds)

    def teardown(self) -> None:
        """Check the state again at the end."""
        if hasattr(self, "world"):
            self.check_interest()

    @rule()
    def check_interest(self) -> None:
        """Check that each server knows the interest of the other cluster, and delivers messages."""
        self.world.settle(HEALING)
        for name, server in self.world.nodes.items():
            (other,) = set(CLUSTERS) - {cluster_of(name)}
            assert list(server.outbound()) == [other]
            expected = {("$G", *each) for each in self._expected_interest(other)}
            announced = server.remote_interest(other)
            if cluster_of(name) in self.old or other in self.old:
                assert {each for each in announced if each[2]} == {
                    each for each in expected if each[2]
                }
            else:
                assert announced == expected
        for name in NAMES:
            self._send_from(name)

    def _expected_interest(self, cluster: str) -> Counter[tuple[str, str]]:
        """Return the number of subscriptions by subject and queue group in a cluster."""
        return Counter(
            subscription
            for name in CLUSTERS[cluster]
            for _, subscriptions in self.clients[name]
            for subscription in subscriptions.values()
        )

    def _send_from(self, name: str) -> None:
        writer = self.world.nodes[name].client()
        for each in self.clients.values():
            for client, _ in each:
                client.received()
        for subject in sorted(set(SUBJECTS.values())):
            writer.send(f"PUB {subject} 1", "x")
        self.world.settle(0.3)
        writer.close()
        plain: Counter[str] = Counter()
        queues: dict[str, Counter[str]] = {}
        for place, there in self.clients.items():
            for client, subscriptions in there:
                for line in client.received():
                    if line.startswith("MSG "):
                        _, subject, sid, _ = line.split(" ")
                        if subscriptions[sid][1]:
                            queues.setdefault(subject, Counter())[cluster_of(place)] += 1
                        else:
                            plain[sid] += 1
        expected = {
            sid
            for there in self.clients.values()
            for _, subscriptions in there
            for sid, (_, queue) in subscriptions.items()
            if not queue
        }
        assert plain == Counter(expected)
        self._one_of_each_group(cluster_of(name), queues)

    def _one_of_each_group(self, local_cluster: str, received: dict[str, Counter[str]]) -> None:
        """Check that one member of each queue group received the message; members on different
        matching subjects count as one group."""
        for subject in set(SUBJECTS.values()):
            members = {
                cluster: sum(
                    number
                    for (pattern, queue), number in self._expected_interest(cluster).items()
                    if queue and SUBJECTS[pattern] == subject
                )
                for cluster in CLUSTERS
            }
            counts = received.get(subject, Counter())
            assert sum(counts.values()) == bool(sum(members.values())), (subject, members, counts)
            if members[local_cluster]:
                assert counts[local_cluster] == 1

    @invariant()
    def no_connection_remains(self) -> None:
        if hasattr(self, "world"):
            for server in self.world.nodes.values():
                assert server.gateways.alive >= len(server.gateways.open)


class NativeSupercluster(Supercluster):
    """The same with the native router."""

    def new_world(self) -> World:
        """Return a world without servers."""
        return World(native_backend())


TestSupercluster = Supercluster.TestCase
TestSupercluster.settings = settings(
    max_examples=rounds(15, 60), stateful_step_count=30, deadline=None
)
TestNativeSupercluster = NativeSupercluster.TestCase
TestNativeSupercluster.settings = TestSupercluster.settings
