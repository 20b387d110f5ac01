"""Declared quotas for subject prefixes, on three servers."""

from __future__ import annotations

from tests.monitor.clustered.probes import reload, warnings
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

DECLARED = """
streams { S { account: A, subjects: ["S.>"], num_replicas: 3
  metadata { "pubsub.max_msgs_per_prefix": "2", "pubsub.prefix_tokens": "2" } } }
buckets { B { account: A, num_replicas: 3, history: 2, max_keys_per_prefix: 2 } }
"""


def declare(cluster, old="", new=""):
    first = cluster["n1"]
    first.config = first.config.replace(old, new) if old else first.config + DECLARED
    reload(first)
    cluster.advance(3)


def subjects(client):
    return [*client.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]["subjects"]]


def test_quotas_hold_after_handovers_and_crashes():
    with Cluster() as cluster:
        declare(cluster)
        client = cluster.client()
        for subject in ("S.ann.0", "S.bob.0", "$KV.B.bob.kept", "$KV.B.bob.0"):
            client.publish(subject, b"x")
        for turn, name in enumerate(["S", "KV_B"] * 2, 1):
            client.publish(f"$KV.B.bob.{turn - 1}", b"", "KV-Operation: DEL")
            leader = cluster.leader_of(name)
            if turn <= 2:
                assert client.request(f"STREAM.LEADER.STEPDOWN.{name}")["success"]
            else:
                leader.crash()
            cluster.advance(10)
            assert cluster.leader_of(name) is not leader
            client = cluster.client(cluster.others(leader)[0])
            client.publish(f"S.bob.{turn}")
            assert subjects(client) == ["S.ann.0", f"S.bob.{turn - 1}", f"S.bob.{turn}"]
            answers = [client.publish(f"$KV.B.bob.{key}", b"x") for key in (turn, "kept", "more")]
            assert ["error" in each for each in answers] == [False, False, True]
            if turn > 2:
                leader.start()
                cluster.settle()
        assert client.request("STREAM.INFO.KV_B")["state"]["num_subjects"] == 4
        assert not cluster.failures


def test_a_reload_of_a_declared_quota_removes_no_message():
    with Cluster() as cluster:
        client, first = cluster.client(), cluster["n1"]
        declare(cluster)
        for number in range(3):
            client.publish(f"S.bob.{number}")
        declare(cluster, 'per_prefix": "2"', 'per_prefix": "1"')
        assert warnings(first) == {("change_rejected", "S")}
        declare(cluster, 'per_prefix": "1"', 'per_prefix": "3"')
        client.publish("S.bob.3")
        assert (warnings(first), len(subjects(client))) == (set(), 3)
