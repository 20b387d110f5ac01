"""The members of a cluster stay one JetStream while a rolling restart changes their domain."""

from __future__ import annotations

import re

import pytest

from tests.jetstream.catalog.kit import formed, health, logged, meta_of, stored
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def set_domain(machine: Machine, domain: str) -> None:
    line = "jetstream {" + (domain and f" domain: {domain}")
    machine.config = re.sub(r"(?m)^jetstream \{.*", line, machine.config)


@pytest.mark.parametrize(
    ("before", "after"),
    [("", "hub"), *(pytest.param("hub", each, marks=pytest.mark.slow) for each in ("new", ""))],
)
def test_each_request_gets_one_answer_at_each_step(before: str, after: str) -> None:
    with Cluster(4, start=False) as cluster:
        *members, plain = cluster
        plain.config = plain.config.replace("jetstream {", "jetstream { enabled: false")
        plain.start()
        for machine in members:
            set_domain(machine, before)
            machine.start()
        cluster.settle()
        cluster.client().stream()
        cluster.client().consumer()
        for machine in members:
            machine.stop()
            cluster.until(lambda: not all(each.is_up for each in members))
            set_domain(machine, after)
            machine.start()
            formed(cluster, members)
            cluster.advance(2)
            assert [health(each) for each in members] == [""] * 3
            cluster.client(machine).stream(machine.name)
            for client in map(cluster.client, cluster):
                assert client.publish("S.a")["seq"] == stored(cluster, client.machine)
                assert "missing" not in client.request("STREAM.LIST")
                (message,) = cluster.until(client.pull().copy)
                assert len(client.send(message.reply)) == 1
            # each server that takes a request publishes an advisory
            audits = cluster.client(plain).listen("$JS.EVENT.ADVISORY.API")
            cluster.advance(0.1)
            cluster.client(plain).request("STREAM.PURGE.n1")
            cluster.advance(0.5)
            assert len(audits) == 1
        assert cluster.client().request("INFO").get("domain", "") == after
        assert {*logged(cluster, "give all of them the same domain")} == {"n1", "n2", "n3"}


def test_servers_that_begin_with_different_domains_stay_apart() -> None:
    with Cluster(4, start=False) as cluster:
        for machine, domain in zip(cluster, "aabb", strict=True):
            set_domain(machine, domain)
            machine.start()
        for half in (cluster.machines[:2], cluster.machines[2:]):
            assert len(meta_of(formed(cluster, half)).catalog.servers) == 2
        cluster.client("n1").stream(num_replicas=2)
        assert cluster.client("n3").request("INFO")["streams"] == 0
