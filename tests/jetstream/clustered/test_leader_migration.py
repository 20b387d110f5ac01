"""``jetstream_cluster_migrate``: streams leave a server that has lost its hub."""

from __future__ import annotations

from pubsub.jetstream.replicas import balance
from tests.jetstream.clustered.steering import prefer
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine

REMOTES = """
leafnodes {
  ping_interval: "500ms", ping_max: 1
  remotes: [
    { url: "nats://192.0.2.9:7422", account: A, js_cluster_migrate { leader_migrate_delay: "4s" } }
    { url: "nats://192.0.2.9:7423", account: B }
  ]
}
"""


def test_streams_go_to_the_server_that_has_the_hub_and_stay_if_none_has() -> None:
    with Cluster(3, jetstream="balance_leaders: true", more=REMOTES) as cluster:
        cluster.patch.setattr(balance, "_CALM", 1.0)
        cluster.patch.setattr(balance, "_LASTING", 1.0)
        cluster.patch.setattr(balance, "_LOOKS", 0)
        n1, _, n3 = cluster
        prefer(cluster, n1)
        cluster.client().stream("S")
        cluster.client(account="B").stream("S")
        # no server is connected
        cluster.advance(6)
        assert cluster.serving("S") == [n1]
        for name in "TU":
            cluster.client().stream(name)

        hub = Machine("hub", "192.0.2.9", "leafnodes { port: 7422 }", cluster.network)
        for machine in cluster.others(n3):
            cluster.network.block(machine.address, hub.address)
        try:
            hub.start()
            streams = n3.server.jetstream.accounts["A"].streams
            cluster.until(lambda: len(streams) == 3)
            # neither the balance nor a remote without the option moves a stream
            cluster.patch.setattr(balance, "_LOOKS", 32)
            cluster.advance(0.5)
            elections = cluster.client().listen("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.>")
            cluster.advance(6)
            cluster.patch.setattr(balance, "_LOOKS", 0)
            assert (len(streams), elections) == (3, [])
            assert cluster.serving("S", "B") == [n1]
            assert cluster.client().publish("S.a")["seq"] == 1

            cluster.heal()
            cluster.until(lambda: n1.server.leafs.linked())
            cluster.network.block(n3.address, hub.address)
            cluster.until(lambda: not n3.server.leafs.linked())
            cluster.advance(3)
            assert len(streams) == 3
            cluster.until(lambda: not streams)
            assert cluster.leader_of("S") is not n3
        finally:
            hub.crash()
        assert cluster.failures == []
