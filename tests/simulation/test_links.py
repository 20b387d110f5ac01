"""Each guarantee against each kind of link, and each guarantee without its mechanism."""

from __future__ import annotations

import json
from functools import partial
from random import Random

import pytest

from pubsub.cluster.fences import ReceivedFences
from pubsub.cluster.relay import MarkerRelay
from pubsub.connection.backpressure import FullSignals, Pause
from pubsub.jetstream.lifecycle.fence import Fence
from pubsub.jetstream.replicas.handover_buffer import HandoverBuffer
from tests.jetstream.replicas.handovers import warnings
from tests.simulation.links import Link, connections, linked
from tests.simulation.model import Violation
from tests.simulation.routine import Routine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

_API = "$JS.edge.API"
#: The bytes a second of a narrow link or a slow reader: more than a paused publisher sends.
_RATE = 6e6
ROUTE, GATEWAY, HUB, LEAF = map(Link, ("route", "gateway", "hub", "leaf"))
#: Routes and gateways have no WebSocket, and gateways no compression.
LINKS = [
    ROUTE,
    Link("route", ("compression",)),
    Link("route", ("TLS",)),
    GATEWAY,
    Link("gateway", ("TLS",)),
    *(
        Link(far, traits)
        for far in ("hub", "leaf")
        for traits in (
            (),
            ("WebSocket",),
            ("compression",),
            ("TLS",),
            ("dialled by the hub",),
            ("dialled by the hub", "WebSocket", "compression", "TLS"),
        )
    ),
]


def handover(link, start):
    """Clients that never retry notice no step-down."""
    with start() as cluster:
        routine = Routine(cluster, Random(1))
        for each in "n4", "n6":
            routine.add_user(each, "A", _API).is_at_hub = link.far == "hub"
        routine.during(partial(routine.step_down, cluster.others(routine.leader)[0].name))
        return not warnings(cluster)


def _lead(cluster, machine):
    """Let a server lead the stream S."""
    if (leader := cluster.leader_of()) is not machine:
        body = json.dumps({"placement": {"preferred": machine.name}}).encode()
        answers = cluster.client(leader).begin("$JS.API.STREAM.LEADER.STEPDOWN.S", body)
        cluster.until(lambda: answers and cluster.serving() == [machine], 60)
    cluster.advance(0.5)


def _with_late_copies(link, cluster, send):
    """Let a far client send something to one leader, whose successor gets its copy late. For each
    place of the delay, yield whether that copy has had no effect."""
    n1, n2, n3, n4, n5, n6 = cluster
    if link.far == "gateway":
        # A gateway and a leaf node carry one copy. The server at their end makes the others.
        entry = cluster[connections(n4, link)[0].peer_name()]
        origin, (old, new) = n4, cluster.others(entry)[:2]
        delays = [(entry, new)]
    else:
        origin, old, new = n6 if link.far == "leaf" else n4, n1, n2
        delays = {"route": [(n4, n2)], "leaf": [(n3, n2)], "hub": [(n5, n2), (n4, n5)]}[link.far]
    cluster.client(old).stream()
    cluster.client(new).listen("S.>")
    for source, target in delays:
        _lead(cluster, old)
        cluster.block([source], [target])
        assert "error" not in send(cluster.client(origin))
        cluster.client(old).publish("S.a", b"newer")
        _lead(cluster, new)
        before = cluster.client(new).request("STREAM.INFO.S")["state"]
        cluster.heal()
        cluster.advance(1)
        yield cluster.client(new).request("STREAM.INFO.S")["state"] == before
        assert "error" not in send(cluster.client(origin))


def fence(link, start):
    """A message without an id is stored once, although the next leader gets a late copy."""
    with start() as cluster:
        return all(_with_late_copies(link, cluster, lambda it: it.publish("S.a")))


def one_run_of_a_change(link, start):
    """The same for a purge."""
    with start() as cluster:
        return all(
            _with_late_copies(link, cluster, lambda it: it.publish(f"{_API}.STREAM.PURGE.S"))
        )


def isolation(link, start, option="isolate_leafnode_interest: true"):
    """A site reaches each server of the hub, and no other site, also over a route."""
    with start(leafnodes=option) as cluster:
        got = [cluster.client(each).listen("news") for each in cluster]
        cluster.advance(1)
        for each in "n2", "n4":
            cluster.client(each).connection.publish("news")
        cluster.advance(1)
        return [len(each) for each in got] == [2, 2, 2, 2, 1, 1]


def fair_queue_groups(link, start):
    """Each worker has the same chance, whichever member the publisher uses."""
    with start() as cluster:
        counts = {"n4": 1, "n5": 3, "n6": 2}
        got = [
            cluster.client(name).listen("jobs", "workers")
            for name, count in counts.items()
            for _ in range(count)
        ]
        cluster.advance(1)
        shares = []
        for each in cluster.machines[:3]:
            for _ in range(1200):
                cluster.client(each).connection.publish("jobs")
            cluster.advance(0.5)
            assert sum(map(len, got)) == 1200
            shares += map(len, got)
            for jobs in got:
                jobs.clear()
        # four standard deviations
        return all(abs(each - 200) < 52 for each in shares)


def _read_slowly(cluster, connection):
    receive, transport = connection.dataReceived, connection.transport

    def received(data):
        receive(data)
        transport.pauseProducing()
        cluster.scheduler.after(len(data) / _RATE, transport.resumeProducing)

    connection.dataReceived = received


def backpressure(link, start):
    """A publisher that outruns the link, and then a reader behind it, loses and closes nothing."""
    payload, count = Random(1).randbytes(30_000), 200
    with start(more="max_pending: 2MB, stall_remote_publishers: true") as cluster:
        before, got = connections(cluster["n4"], link), cluster.client().listen("feed")
        publisher = cluster.client("n4").connection
        cluster.advance(0.5)

        def flood():
            got.clear()
            for _ in range(count):
                publisher.publish("feed", payload)
                cluster.advance(0.001)
                # as a socket blocks
                cluster.until(lambda: publisher.transport.pending_bytes < 2**16)
            return cluster.scheduler.run(3, lambda: len(got) == count)

        cluster.links("n4", rate=_RATE)
        has_passed = flood() and any("n4 Publishers are slowed" in it for it in cluster.log)
        cluster.links("n4")
        _read_slowly(cluster, cluster.client().connection)
        return has_passed and flood() and connections(cluster["n4"], link) == before


GUARANTEES = handover, fence, one_run_of_a_change, isolation, fair_queue_groups, backpressure
#: The cells that do not apply, and why.
LEFT_OUT = {
    (isolation, "route"): "Only leaf nodes are isolated. Their cells cross a route of each kind.",
    (isolation, "gateway"): "The protocol of gateways does not say that interest is a leaf node's.",
    (isolation, "hub"): "The cluster is one site. The cells of leaf nodes have the same links.",
}


def _name(value):
    return getattr(value, "__name__", str(value))


@pytest.mark.parametrize(
    ("guarantee", "link"),
    [(it, link) for it in GUARANTEES for link in LINKS if (it, link.far) not in LEFT_OUT],
    ids=_name,
)
def test_a_guarantee_holds(guarantee, link, tmp_path):
    assert guarantee(link, partial(linked, link, tmp_path))


def _nothing(*_, **__):
    return False


@pytest.mark.parametrize(
    ("guarantee", "link", "mechanism"),
    [
        (handover, GATEWAY, (HandoverBuffer, "replay")),
        (handover, HUB, (MarkerRelay, "_mark")),
        *((fence, each, (Fence, "__contains__")) for each in (ROUTE, GATEWAY, LEAF)),
        (fence, HUB, (ReceivedFences, "add")),
        *((one_run_of_a_change, each, (Fence, "__contains__")) for each in (ROUTE, GATEWAY)),
        (one_run_of_a_change, HUB, (ReceivedFences, "add")),
        *((backpressure, each, (FullSignals, "add")) for each in (ROUTE, GATEWAY, HUB, LEAF)),
        (backpressure, LEAF, (Pause, "add")),
    ],
    ids=lambda it: it[1] if type(it) is tuple else _name(it),
)
def test_it_does_not_without_its_mechanism(guarantee, link, mechanism, tmp_path, monkeypatch):
    monkeypatch.setattr(*mechanism, _nothing)
    if guarantee is handover:
        with pytest.raises(Violation, match="invariant 19"):
            guarantee(link, partial(linked, link, tmp_path))
    else:
        assert not guarantee(link, partial(linked, link, tmp_path))


def test_sites_are_not_isolated_without_the_option(tmp_path):
    assert not isolation(LEAF, partial(linked, LEAF, tmp_path), "")


@pytest.mark.parametrize("has_weights", [True, False])
def test_queue_groups_of_the_python_router_are_fair_by_weights(has_weights, tmp_path, monkeypatch):
    if not has_weights:
        monkeypatch.setattr("pubsub.router.python.groups.MOST_WEIGHT", 1)
    start = partial(linked, LEAF, tmp_path, more="router: python")
    assert fair_queue_groups(LEAF, start) == has_weights
