"""The simulated machines behave like real ones. Only one of the servers has JetStream here."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.simulation.client import NO_RESPONDERS
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3, jetstream="sync_interval: 1h", start=False) as cluster:
        for machine in cluster.others("n1"):
            machine.config = machine.config.replace("jetstream {", "jetstream { enabled: false")
        for machine in cluster:
            machine.start()
        cluster.settle()
        cluster.client("n2").stream(num_replicas=1)
        yield cluster


def test_a_killed_server_keeps_what_it_has_not_synced(cluster: Cluster) -> None:
    client = cluster.client("n2")
    client.publish("S.a")
    cluster["n1"].crash()
    cluster.advance(0.1)
    assert client.send("S.a")[0].headers[0] == NO_RESPONDERS
    cluster["n1"].start()
    assert cluster.leader_of("S") is cluster["n1"]
    assert client.publish("S.a")["seq"] == 2


def test_a_power_cut_is_silent_and_takes_what_was_not_synced(cluster: Cluster) -> None:
    client = cluster.client("n2")
    cluster["n1"].disk.sync_all()
    for _ in range(20):
        client.publish("S.a", bytes(2000))
    cluster["n1"].power_cut()
    assert client.send("S.a") == []
    cluster["n1"].start()
    cluster.advance(5)
    assert client.request("STREAM.INFO.S")["state"]["messages"] < 20


def test_a_wiped_server_has_no_streams(cluster: Cluster) -> None:
    cluster["n1"].wipe()
    cluster["n1"].start()
    assert cluster.client("n1").refused("STREAM.INFO.S") == 10059


def test_a_server_answers_nothing_after_the_call_of_the_disk_at_which_it_stops(
    cluster: Cluster,
) -> None:
    cluster["n1"].crash_at(1)
    assert cluster.client("n1").send("S.a") == []
    assert not cluster["n1"].is_up


def test_messages_wait_while_a_server_is_paused_or_cut_off(cluster: Cluster) -> None:
    client = cluster.client("n2")
    cluster["n1"].pause()
    first = client.send("S.a")
    cluster.block(["n1"], ["n2"])
    cluster["n1"].pause(False)
    cluster.advance(1)
    assert cluster.client("n3").request("STREAM.INFO.S")["state"]["messages"] == 1
    assert first == []
    cluster.heal()
    cluster.advance(0.1)
    assert first[0].json["seq"] == 1


@needs_engine
def test_long_links_narrow_links_and_slow_syncs_take_their_simulated_time() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream("S")
        client = cluster.client(cluster.leader_of("S"))

        def seconds(size: int = 1) -> float:
            cluster.advance(3)
            began = cluster.scheduler.now
            client.publish("S.a", bytes(size))
            return cluster.scheduler.now - began

        cluster.links(delay=0.1)
        assert 0.2 < seconds() < 0.3
        cluster.links(rate=100_000)
        assert 0.5 < seconds(50_000) < 0.6
        cluster.links()
        for machine in cluster:
            machine.slow_syncs(0.03)
        assert 0.05 < seconds() < 0.1
