"""Sites of a clustered hub with ``isolate_leafnode_interest`` get no messages from each other."""

from __future__ import annotations

import pytest

from tests.jetstream.clustered.topologies import _edit, _turn_off
from tests.jetstream.replicas.handovers import leaf_of
from tests.simulation.cluster import Cluster


@pytest.mark.parametrize("isolates", [True, False])
@pytest.mark.parametrize("dialler", ["hub", "site", "site without a name"])
def test_a_message_stays_with_the_hub_whichever_end_has_connected(dialler, isolates):
    with Cluster(2, start=False) as cluster:
        hubs, sites = [*cluster], [cluster.add(), cluster.add()]
        option = f"isolate_leafnode_interest: {isolates}"
        for hub, site in zip(hubs, sites, strict=True):
            if dialler == "hub":
                _edit(site, r"cluster \{.*", f"leafnodes {{ host: {site.address}, port: 7422 }}")
                hub.config += leaf_of(site).replace("A}]", f"A, hub: true}}], {option}")
            else:
                _edit(site, r"cluster \{.*", leaf_of(hub))
                hub.config += f"leafnodes {{ host: {hub.address}, port: 7422, {option} }}\n"
            if dialler == "site without a name":
                _edit(site, r"server_name: \w+", "")
        for each in cluster:
            _turn_off(each)
            each.start()
        cluster.advance(3)
        got = [cluster.client(each).listen("news") for each in cluster]
        cluster.advance(1)
        cluster.client(sites[0]).connection.publish("news", b"of a site")
        cluster.advance(1)
        assert [len(each) for each in got] == [1, 1, 1, not isolates]
        cluster.client(hubs[0]).connection.publish("news", b"of the hub")
        cluster.advance(1)
        assert [len(each) for each in got] == [2, 2, 2, 1 + (not isolates)]
