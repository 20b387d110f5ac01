"""Each way in which an API request can reach a simulated cluster of n1 to n3 from elsewhere."""

import json
from collections import Counter
from contextlib import contextmanager
from functools import partial

from tests.jetstream.clustered.topologies import _edit, _link_by_gateways, _start, _turn_off
from tests.jetstream.replicas.handovers import leaf_of, share
from tests.jetstream.replicas.hubs import behind, ignore_signals
from tests.simulation.cluster import Cluster

_DOMAIN = "$JS.edge.API"


class Remote:
    """A client elsewhere, and one of n1 that sees which requests the cluster has answered."""

    def __init__(self, cluster, machine, account="A", prefix=_DOMAIN):
        self.cluster, self.members, self.machine = cluster, cluster.machines[:3], machine
        self.client, self._prefix = cluster.client(machine, account), prefix
        self.near = cluster.client("n1")
        self._audits = self.near.listen("$JS.EVENT.ADVISORY.API")
        assert self.client.connection.is_open
        cluster.advance(0.5)

    @property
    def meta_leader(self):
        return self.cluster.until(
            lambda: next(
                (it for it in self.members if it.is_ready and it.meta and it.meta.leads), None
            )
        )

    def send(self, api, body=None):
        """Return the list that will contain the answers."""
        payload = b"" if body is None else json.dumps(body).encode()
        return self.client.begin(f"{self._prefix}.{api}", payload)

    def ask(self, api, body=None):
        """Return the error code of the first answer; 0 for a success, and ``None`` for none."""
        answers = self.send(api, body)
        self.cluster.scheduler.run(5, answers.__len__)
        return answers[0].json.get("error", {}).get("err_code", 0) if answers else None

    def runs(self):
        """By API subject, how often a server has answered since the last call."""
        subjects = [each.json["subject"].removeprefix("$JS.API.") for each in self._audits]
        self._audits.clear()
        return Counter(subjects)

    def delay(self, *members, seconds):
        """Delay what the other servers send to some members; 0 ends it."""
        for source in self.cluster.machines[3:]:
            for each in members:
                self.cluster.network.shape(source.address, each.address, seconds, 0)

    def stall(self, *members):
        """The same, until the cluster heals."""
        self.cluster.block(self.cluster.machines[3:], members)


@contextmanager
def _hubs(kind, *, has_markers=True, **options):
    with behind(kind, **options) as (cluster, hubs):
        if not has_markers:
            ignore_signals(hubs[0])
        yield Remote(cluster, hubs[-1])


@contextmanager
def _import_at_hub():
    def edit(cluster):
        share(cluster["n4"])
        cluster["n4"].config = cluster["n4"].config.replace("$JS.API.>", f"{_DOMAIN}.>")

    with behind("one", edit=edit) as (cluster, (hub,)):
        yield Remote(cluster, hub, "B", "JS.A")


@contextmanager
def _import_at_members():
    def edit(cluster):
        for each in cluster.machines[:3]:
            _edit(each, r"account: A\}\]", "account: B}]")
            share(each)

    with behind("one", edit=edit) as (cluster, (hub,)):
        yield Remote(cluster, hub, "A", "JS.A")


@contextmanager
def _hub_of_plain_member():
    def edit(cluster):
        plain = cluster.add()
        plain.config += leaf_of(cluster["n4"])
        _edit(plain, "domain: edge", "domain: edge, enabled: false")

    with behind("one", edit=edit) as (cluster, (hub,)):
        yield Remote(cluster, hub)


@contextmanager
def _beside(clusters="", *, has_jetstream=False, imports=False, leaf_at=""):
    with Cluster(4, jetstream="domain: edge", start=False) as cluster:
        machine = cluster["n4"]
        if clusters:
            _link_by_gateways(cluster, clusters)
        if not has_jetstream:
            _edit(machine, "domain: edge", "domain: edge, enabled: false")
        for each in cluster if imports else ():
            share(each)
        if leaf_at:
            cluster[
                leaf_at
            ].config += f"leafnodes {{ host: {cluster[leaf_at].address}, port: 7422 }}"
            _edit(machine := cluster.add(), r"cluster \{.*", leaf_of(cluster[leaf_at]))
            _turn_off(machine)
        _start(cluster)
        cluster.network.latency = 0.005
        yield Remote(cluster, machine, *(("B", "JS.A") if imports else ()))


WAYS = {
    "hub": partial(_hubs, "one"),
    "hub without markers": partial(_hubs, "one", has_markers=False),
    "hub, Python router": partial(_hubs, "one", more="router: python"),
    "cluster of hubs": partial(_hubs, "cluster"),
    "supercluster of hubs": partial(_hubs, "supercluster"),
    "hub of hubs": partial(_hubs, "hub of hubs"),
    "import at the hub": _import_at_hub,
    "import at the members": _import_at_members,
    "hub, also of a plain member": _hub_of_plain_member,
    "plain member": _beside,
    "import at a plain member": partial(_beside, imports=True),
    "gateway of a plain server": partial(_beside, "EEEW"),
    "gateway of a JetStream server": partial(_beside, "EEEW", has_jetstream=True),
    "leaf node": partial(_beside, leaf_at="n2"),
    "leaf node of a plain member": partial(_beside, leaf_at="n4"),
}
