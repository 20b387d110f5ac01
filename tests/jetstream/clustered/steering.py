"""Decides which simulated server creates or leads a stream, and which one lags."""

from __future__ import annotations

from typing import Any

from pubsub.jetstream.replicas.assignments import Assignments
from tests.jetstream.clustered.looking import messages
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine


def prefer(cluster: Cluster, founder: Machine) -> None:
    """Let one server create the streams for as long as it seems to run."""

    def first(homes: Assignments, servers: tuple[int, ...], storage: str) -> int:
        key: int = founder.meta.server
        return key if homes.meta.is_in_reach(key) else servers[0]

    cluster.patch.setattr(Assignments, "first", first)


def prepare(cluster):
    """Return the leader of a stream, and clients of the other two servers."""
    cluster.client().stream()
    cluster.client().consumer()
    leader = cluster.leader_of()
    clients = [*map(cluster.client, cluster.others(leader))]
    assert [*map(messages, clients)] == [0, 0]
    return leader, *clients


def _delay_account(source: Machine, target: Machine) -> Any:
    """Let a server not read what another one sends in account A; return the connection."""
    members: Any = target.server.cluster.members
    (route,) = (each for each in members.carriers("A") if each.remote_name == source.name)
    route.transport.pauseProducing()
    return route.transport
