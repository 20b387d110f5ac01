"""Configures and checks simulated clusters whose leaders hand over."""

from __future__ import annotations

from tests.jetstream.clustered.topologies import _edit


def warnings(cluster):
    return [line.rpartition("failover: ")[2] for line in cluster.log if "its handover" in line]


def assert_clean(cluster):
    """No buffer is left, and no server has logged an exception."""
    cluster.advance(3)
    services = [each.server.jetstream for each in cluster if each.is_up]
    for site in [each.cluster.homes.site().handovers for each in services if each and each.cluster]:
        assert (site.size, site.links.markers.watchers, site.links.relay.watchers) == (0, {}, {})
    assert cluster.failures == []


def share(machine):
    """Let B import the subjects of A, over another connection of the pool."""
    services = ["R.>", "$JS.ACK.>"]
    exports = [f'{{service: "{each}", response: stream}}' for each in ["$JS.API.>", *services]]
    imports = [f'{{service: {{account: A, subject: "{each}"}}}}' for each in services]
    imports += ['{service: {account: A, subject: "$JS.API.>"}, to: "JS.A.>"}']
    imports += ['{stream: {account: A, subject: "to.>"}}']
    _edit(machine, r"A \{", f'A {{ exports: [{", ".join(exports)}, {{stream: "to.>"}}],')
    _edit(machine, r"B \{", f"B {{ imports: [{', '.join(imports)}],")
    machine.config = machine.config.replace("pool_size: 1", "pool_size: 2")


def leaf_of(hub):
    return f'leafnodes {{ remotes: [{{url: "nats://A:secret@{hub.address}:7422", account: A}}] }}\n'
