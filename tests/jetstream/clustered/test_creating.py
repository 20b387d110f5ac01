"""Creating a stream takes few round trips, and does not depend on a server that has frozen."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.defer import Deferred
from zope.interface.verify import verifyObject

from pubsub.jetstream.lifecycle.interfaces import IStreamHomes
from pubsub.jetstream.streams.rules import check_stream
from pubsub.steps import awaited
from tests.jetstream.clustered.looking import ask, code, config
from tests.jetstream.clustered.steering import prefer
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine

_ROUND_TRIP = 0.08


def by_role(cluster: Cluster) -> list[Machine]:
    """The meta leader, and then the others."""
    return sorted(cluster, key=lambda each: not each.meta.leads)


def test_the_round_trips_of_a_creation(cluster: Cluster) -> None:
    leader, one, other = by_role(cluster)
    assert verifyObject(IStreamHomes, leader.server.jetstream.accounts["A"].homes)
    cluster.links(delay=_ROUND_TRIP / 2)
    counts = []
    for entry, founder in (leader, leader), (one, one), (one, leader), (one, other):
        prefer(cluster, founder)
        name = f"S{len(counts)}"
        answers = ask(cluster.client(entry), f"STREAM.CREATE.{name}", config(name))
        began = cluster.scheduler.now
        assert code(cluster.until(answers.copy)) == 0
        # the rest is the time of the disks
        counts.append((cluster.scheduler.now - began) // (_ROUND_TRIP / 2) / 2)
        assert [each["current"] for each in answers[0].json["cluster"]["replicas"]] == [True, True]
        cluster.advance(0.5)
    # an announcement is repeated if the disk of its server was faster than that of the founder
    assert counts == pytest.approx([5, 6.5, 7, 8.5], abs=0.5)


@pytest.mark.parametrize("replicas", [3, pytest.param(1, marks=pytest.mark.slow)])
@pytest.mark.parametrize("role", [1, pytest.param(0, marks=pytest.mark.slow)])
def test_a_creation_is_answered_just_after_a_server_has_frozen(
    cluster: Cluster, role: int, replicas: int
) -> None:
    frozen, client = by_role(cluster)[role], cluster.client(by_role(cluster)[2])
    prefer(cluster, frozen)
    frozen.pause()
    answers = ask(client, "STREAM.CREATE.S", config(num_replicas=replicas))
    cluster.until(answers.copy, 4)
    assert client.publish("S.a")["seq"] == 1
    client.request("STREAM.DELETE.S")
    frozen.pause(False)
    cluster.advance(2)
    assert code(answers) == 0
    assert client.refused("STREAM.INFO.S") == 10059


def test_a_catalog_that_is_behind_refuses_nothing(cluster: Cluster) -> None:
    leader, late, _ = by_role(cluster)
    prefer(cluster, leader)
    cluster.client(late).stream("OLD", "S.>", max_bytes=900_000_000)
    prefer(cluster, late)
    cluster.block([leader], [late])
    assert cluster.client(leader).request("STREAM.DELETE.OLD")["success"]
    answers = ask(cluster.client(late), "STREAM.CREATE.S", config(max_bytes=900_000_000))
    cluster.advance(0.05)
    cluster.heal()
    assert code(cluster.until(answers.copy)) == 0


def test_a_creation_waits_for_a_stream_that_appears_during_its_check(cluster: Cluster) -> None:
    founder = cluster["n1"]
    prefer(cluster, founder)
    streams = founder.server.jetstream.accounts["A"].streams
    checked: Deferred[None] = Deferred()
    started: Deferred[None] = Deferred()
    pauses = [checked, None]

    def slowly(*arguments: Any, **named: Any) -> Any:
        yield pauses.pop() if pauses else None
        return (yield from check_stream(*arguments, **named))

    cluster.patch.setattr("pubsub.jetstream.lifecycle.operations.check_stream", slowly)
    clients = [Client(founder, "A") for _ in range(2)]
    assert all(each.connection for each in clients)
    first, second = (ask(each, "STREAM.CREATE.S", config()) for each in clients)
    assert code(cluster.until(first.copy)) == 0
    streams["S"].stream.context.work.run(awaited, started)
    checked.callback(None)
    cluster.advance(0.5)
    assert not second
    started.callback(None)
    assert code(cluster.until(second.copy)) == 0
