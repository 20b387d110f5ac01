"""``jetstream { election_timeout }``: which outages a cluster rides out, and what that costs."""

from __future__ import annotations

import pytest

from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def _cluster(*timeouts: str) -> Cluster:
    """Return a cluster whose servers have these timeouts; ``""`` is the default."""
    cluster = Cluster(len(timeouts))
    for machine, timeout in zip(cluster, timeouts, strict=True):
        if timeout:
            option = f'jetstream {{ election_timeout: "{timeout}"'
            machine.config = machine.config.replace("jetstream {", option, 1)
    return cluster


def _terms(cluster: Cluster) -> list[int]:
    return [group.term for each in cluster for group in each.meta.host.groups.values()]


@pytest.mark.parametrize(
    ("timeout", "outage", "holds"), [("", 4, False), ("5s", 4, True), ("10s", 8, True)]
)
def test_an_outage_within_the_timeout_costs_no_leader_and_no_message(
    timeout: str, outage: int, holds: bool
) -> None:
    with _cluster(timeout, timeout, timeout) as cluster:
        cluster.client().stream()
        leader, clients = cluster.leader_of(), [*map(cluster.client, cluster)]
        cluster.advance(2)
        before, answers, is_online = _terms(cluster), [], True
        cluster.partition(leader)
        for _ in range(2 * outage):
            answers += [client.begin("S.a") for client in clients]
            cluster.advance(0.5)
            is_online &= all(each.meta.is_online(leader.meta.server) for each in cluster)
        cluster.heal()
        cluster.advance(2)
        assert (_terms(cluster) == before) == holds
        assert all(each and "seq" in each[0].json for each in answers) == holds
        assert is_online


def test_only_a_silent_failure_waits_for_a_long_timeout() -> None:
    with _cluster("60s", "60s", "60s") as cluster:
        assert cluster.scheduler.now < 10
        cluster.client().stream()
        # Whose turn it is to campaign depends on the server that fails.
        for machine in cluster:
            machine.crash()
            cluster.until(cluster.serving, 3)
            machine.start()
            cluster.settle(5)
        for machine in cluster:
            machine.crash()
        for machine in cluster:
            machine.start()
        cluster.until(cluster.serving, 5)
        cluster.settle()
        cluster.leader_of().power_cut()
        cluster.advance(55)
        assert not cluster.serving()
        cluster.until(cluster.serving, 10)


def test_members_with_different_timeouts_fail_over_and_lose_nothing() -> None:
    with _cluster("1s", "", "5s") as cluster:
        cluster.client().stream()
        for count, machine in enumerate(cluster):
            if cluster.leader_of() is not machine:
                body = {"placement": {"preferred": machine.name}}
                cluster.client(machine).request("STREAM.LEADER.STEPDOWN.S", body)
            assert cluster.leader_of() is machine
            assert cluster.client(machine).publish("S.a")["seq"] == 2 * count + 1
            cluster.partition(machine)
            (successor,) = cluster.until(lambda it=machine: {*cluster.serving()} - {it}, 8)
            assert cluster.client(successor).publish("S.a")["seq"] == 2 * count + 2
            cluster.heal()
            cluster.settle()
            cluster.advance(2)
        terms = _terms(cluster)
        cluster.advance(15)
        assert _terms(cluster) == terms


def test_a_request_that_its_client_has_given_up_does_not_wait_for_a_long_timeout() -> None:
    with _cluster("10s", "10s", "10s") as cluster:
        cluster.client().stream()
        leader = cluster.leader_of()
        entry = cluster.others(leader)[0]
        assert cluster.client(entry).publish("S.a")["seq"] == 1
        cluster.partition(leader)
        cluster.client(entry).begin("$JS.API.STREAM.PURGE.S", b"")
        cluster.advance(5)
        cluster.heal()
        cluster.advance(2)
        assert cluster.client(entry).request("STREAM.INFO.S")["state"]["messages"] == 1
