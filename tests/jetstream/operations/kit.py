"""What the tests of operations on replicated streams share."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine


@contextmanager
def tagged(size: int, seed: int = 1, jetstream: str = "") -> Iterator[Cluster]:
    """A cluster whose servers have their names as tags, and log no exception."""
    with Cluster(size, seed, jetstream, more='server_tags: ["{name}", "any"]') as cluster:
        yield cluster
        assert not cluster.failures


def filled(cluster: Cluster, **config: Any) -> Any:
    """Create ``S`` with three messages, and the consumer ``c``, which has got the first one; return
    the configuration."""
    client = cluster.client()
    created = client.stream(**config)
    client.consumer(ack_wait=3600 * 10**9)
    for _ in range(3):
        client.publish("S.a")
    assert len(client.pull({"batch": 1})) == 1
    cluster.advance(0.2)
    return created["config"]


def running(cluster: Cluster) -> Client:
    """A client of the first server that runs."""
    return cluster.client(next(each for each in cluster if each.is_up))


def servers(cluster: Cluster) -> set[str]:
    """The names of the servers that the info of ``S`` shows."""
    info = running(cluster).request("STREAM.INFO.S")["cluster"]
    return {info["leader"], *(each["name"] for each in info.get("replicas", ()))}


def copies(cluster: Cluster) -> set[str]:
    """The names of the running servers that have data of ``S``."""

    def has_copy(machine: Machine) -> bool:
        home = machine.server.jetstream.cluster.homes.find("A", "S")
        return home is not None and home.copy is not None

    return {each.name for each in cluster if each.is_up and has_copy(each)}


def at_rest(cluster: Cluster, messages: int = 3) -> set[str]:
    """Wait for the end of a change, check that it has lost nothing of :func:`filled`, and return
    the servers of the stream."""
    client = running(cluster)
    for _ in range(30):
        cluster.advance(0.5)
        if "desired" not in client.request("STREAM.INFO.S")["cluster"]:
            break
    cluster.advance(1)
    info = client.request("STREAM.INFO.S")
    assert "desired" not in info["cluster"]
    assert all(each["current"] for each in info["cluster"].get("replicas", ()))
    assert info["state"]["messages"] == messages
    assert client.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 1
    assert copies(cluster) == servers(cluster)
    return servers(cluster)
