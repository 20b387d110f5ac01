"""A cluster of three simulated servers, whose streams change their leaders."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pubsub.consensus import library
from pubsub.jetstream.replicas.replica import Replica
from tests.jetstream.world import Received
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine

__all__ = ["SECOND", "STORAGES", "in_both", "Failover", "failover", "seq_of"]

SECOND = 1_000_000_000
#: the parameters of a fixture ``world``
STORAGES = ["file", pytest.param("memory", marks=pytest.mark.slow)]
#: for the tests whose code differs most between the two stores
in_both = pytest.mark.parametrize("world", ["file", "memory"], indirect=True)


def seq_of(delivery: Received) -> int:
    """The stream sequence of a delivered message."""
    tokens = delivery.reply.split(".")
    return int(tokens[5] if len(tokens) == 9 else tokens[7])


class Failover:
    """The stream ``S`` in a cluster.

    :ivar client: a client of a server that does not lead ``S`` at first, and never crashes.
    """

    def __init__(self, cluster: Cluster, storage: str) -> None:
        self.cluster = cluster
        self.storage = storage
        self.client: Client = cluster.client("n1")

    def stream(self, name: str = "S", *subjects: str, **config: Any) -> Any:
        """Create a stream with three replicas."""
        answer = self.client.stream(name, *subjects, **{"storage": self.storage, **config})
        self.avoid_client(name)
        return answer

    def replica(self, machine: Machine, name: str = "S") -> Replica:
        """The replica of a stream on a server."""
        found: Replica = machine.server.jetstream.cluster.homes.replica("A", name)
        return found

    def leader(self, name: str = "S") -> Machine:
        """Wait until a server runs a stream, and return it."""
        return self.cluster.leader_of(name)

    def begin_step_down(self, name: str = "S", to: Machine | None = None) -> list[bool]:
        """Let the leader step down; return the list that will contain the result."""
        (leader,) = self.cluster.serving(name)
        results: list[bool] = []
        server = self.replica(to, name).site.host.server if to is not None else 0
        with leader.process.entered():
            self.replica(leader, name).step_down(server).addCallback(results.append)
        return results

    def step_down(self, name: str = "S", to: Machine | None = None) -> Machine:
        """Hand a stream to another server, and return that."""
        self.wait_for_followers(name)
        assert self.cluster.until(self.begin_step_down(name, to).copy) == [True]
        return self.leader(name)

    def wait_for_followers(self, name: str = "S") -> None:
        """Wait until all replicas are current voters."""
        leader = self.replica(self.leader(name), name)

        def are_current() -> bool:
            peers = leader.cluster_info().get("replicas", ())
            return len(peers) == 2 and leader.is_settled and all(each["current"] for each in peers)

        self.cluster.until(are_current)

    def avoid_client(self, name: str = "S") -> Machine:
        """Let another server lead a stream than that of the client, and return it."""
        leader = self.leader(name)
        return self.step_down(name) if leader is self.client.machine else leader

    def crash(self, name: str = "S") -> Machine:
        """Cut the power of the leader, and return it when another server has taken over."""
        old = self.avoid_client(name)
        self.wait_for_followers(name)
        old.power_cut()
        self.cluster.network.reset(old.address, self.client.machine.address)
        self.leader(name)
        return old

    def state(self, name: str = "S") -> Any:
        """The state of a stream."""
        return self.client.request(f"STREAM.INFO.{name}")["state"]

    def consumer_info(self, name: str = "c") -> Any:
        """The info of a consumer of ``S``."""
        return self.client.request(f"CONSUMER.INFO.S.{name}")

    def confirm(self, delivery: Received, payload: bytes = b"+ACK") -> None:
        """Acknowledge a message, and wait for the confirmation."""
        assert [each.headers for each in self.client.send(delivery.reply, payload)] == [[]]


@contextmanager
def failover(storage: str = "file", **options: Any) -> Iterator[Failover]:
    """Start the cluster. No server may log an exception."""
    if (missing := library.missing()) is not None:
        pytest.skip(missing)
    with Cluster(3, **options) as cluster:
        yield Failover(cluster, storage)
        assert cluster.failures == []
