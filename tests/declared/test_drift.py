"""The warnings about streams and consumers that differ from their declarations."""

from __future__ import annotations

import pytest

from pubsub.declared import drift
from pubsub.jetstream.advisories import Advisories
from tests.monitor.clustered.pages import get
from tests.monitor.clustered.probes import reload
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

#: The server fills in or rewrites most of these values.
ENTRIES = """
streams { S {
  account: A, subjects: [a, b], num_replicas: %d, max_age: 30d, max_msgs: 0, duplicate_window: 0
  discard: OLD, no_ack: false, republish { dest: "c.>" }, metadata { owner: shop }, placement {}
  sources: [{ name: KV_b, opt_start_time: 2026-01-02T03:04:05Z }]
  consumers { c {
    ack_wait: 9s, backoff: [1s], max_deliver: 5, max_ack_pending: 0, filter_subjects: [a]
    pause_until: 2001-01-01T00:00:00Z
  } }
} }
buckets { b { account: A, history: 2, protected: true } }
"""


def expect(cluster, *texts):
    cluster.advance(1)
    for machine in cluster:
        code, page = get(machine, "/healthz")
        found = page.get("warnings", ())
        assert (code, [w["condition"] for w in found]) == (200, ["config_drift"] * len(texts)), page
        for text, warning in zip(texts, found, strict=True):
            assert text in str(warning)
            assert sum(f" {machine.name} " in line and text in line for line in cluster.log) == 1


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=needs_engine)])
def test_a_difference_is_a_warning_that_names_the_field(size):
    with Cluster(size, more=ENTRIES % size) as cluster:
        cluster.advance(12)
        expect(cluster)
        assert not any("declar" in line for line in cluster.log)
        client = cluster.client()
        stream, consumer = (
            client.request(verb)["config"] for verb in ("STREAM.INFO.S", "CONSUMER.INFO.S.c")
        )
        audits = client.listen("$JS.EVENT.ADVISORY.API")
        cluster.advance(6)
        assert not audits
        client.request("STREAM.UPDATE.S", stream | {"max_msgs": 7, "metadata": {}})
        client.consumer(**consumer | {"max_deliver": 6})
        texts = "max_msgs is 7 (declared: -1), metadata.owner is unset", "max_deliver is 6"
        expect(cluster, *texts)
        reload(cluster["n1"])
        expect(cluster, *texts)
        client.request("STREAM.UPDATE.S", stream | {"subjects": ["b", "a"], "description": "x"})
        expect(cluster, texts[1])
        client.consumer(**consumer)
        expect(cluster)
        client.request("CONSUMER.DELETE.S.c")
        expect(cluster, "A > S > c is declared, but does not exist")
        client.request("STREAM.DELETE.S")
        expect(cluster, "A > S is declared, but does not exist")
        reload(cluster["n1"])
        expect(cluster)
        assert not cluster.failures


def test_a_lost_advisory_only_delays_the_warning(monkeypatch):
    monkeypatch.setattr(Advisories, "publish", lambda *_: None)
    monkeypatch.setattr(drift, "_INTERVAL", 10)
    with Cluster(1, more=ENTRIES % 1) as cluster:
        expect(cluster)
        cluster.client().request("STREAM.DELETE.S")
        expect(cluster)
        cluster.advance(10)
        expect(cluster, "does not exist")


def test_only_an_explicit_false_ends_a_declared_protection():
    with Cluster(1) as cluster:
        machine, base = cluster["n1"], cluster["n1"].config
        for entry in "protected: true", "", "max_msgs: 2", "protected: false, max_msgs: 1":
            machine.config = f"{base} streams {{ S {{ account: A, {entry} }} }}"
            reload(machine)
            cluster.advance(1)
            assert "warnings" not in get(machine, "/healthz")[1]
            answer = cluster.client().request("STREAM.DELETE.S")
            assert ("error" not in answer) == ("false" in entry)
