"""Changes that have waited in a frozen member do not undo what came after their retry."""

from __future__ import annotations

import json

import pytest

from pubsub.parts.freezes import FreezeWatch
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

_STREAM = {"name": "S", "subjects": ["S.>"], "num_replicas": 3}
_LEAF = """
leafnodes { remotes: [{url: "nats://A:secret@%s:7422", account: A}] }
accounts { A { users: [{user: A, password: secret}] } }
default_js_domain { A: "" }
"""


def _consumer(name: str, **config: object) -> bytes:
    fields = {"durable_name": name, "ack_policy": "explicit", **config}
    return json.dumps({"stream_name": "S", "config": fields}).encode()


def _delay_input(cluster: Cluster, server: Machine, client: Client, seconds: float) -> None:
    """Let a client's requests arrive after the routes' input, as retransmitted ones may."""
    if client.machine is not server:
        cluster.block([client.machine], [server])
        cluster.scheduler.after(seconds, cluster.heal)
        return
    client.connection.transport.write(b"PING\r\n")
    cluster.advance(0.1)
    with server.process.entered():
        for each in server.server.registry.open.values():
            each.hold(seconds)


@pytest.mark.parametrize(
    ("role", "is_watched"),
    [("leader", True), ("follower", True), ("hub", True), ("follower", False), ("hub", False)],
)
def test_waiting_changes_are_refused_and_other_work_goes_on(role: str, is_watched: bool) -> None:
    with Cluster(3, more="leafnodes { port: 7422 }") as cluster:
        if not is_watched:
            cluster.patch.setattr(FreezeWatch, "_check", lambda watch: None)
        cluster.client().stream()
        cluster.client().consumer()
        leader = cluster.leader_of()
        entry = frozen = leader if role == "leader" else cluster.others(leader)[0]
        if role == "hub":
            entry = Machine("leaf", "203.0.113.1", _LEAF % frozen.address, cluster.network)
            cluster.machines.append(entry)
            entry.start()
            cluster.advance(2)
        client, other = cluster.client(entry), cluster.client(cluster.others(frozen)[0])
        assert "seq" in client.publish("S.old")
        _delay_input(cluster, frozen, client, 8)
        frozen.pause()
        late = [
            client.begin("$JS.API.STREAM.PURGE.S"),
            client.begin("$JS.API.STREAM.UPDATE.S", json.dumps(_STREAM | {"max_msgs": 1}).encode()),
            client.begin("$JS.API.CONSUMER.CREATE.S.c", _consumer("c", max_deliver=1)),
        ]
        patient = [
            client.begin("$JS.API.CONSUMER.CREATE.S.new", _consumer("new")),
            client.begin("$JS.API.STREAM.CREATE.T", b'{"name": "T"}'),
        ]
        cluster.advance(6)
        cluster.leader_of()
        assert other.request("STREAM.PURGE.S")["purged"] == 1
        assert [other.publish("S.new")["seq"] for _ in range(3)] == [2, 3, 4]
        frozen.pause(False)
        cluster.advance(6)
        codes = [each.json.get("error", {}).get("err_code") for [each] in late + patient]
        assert codes == [10167 if is_watched else None] * 3 + [None] * 2
        assert other.request("STREAM.INFO.S")["state"]["messages"] == 3 * is_watched
        assert client.request("STREAM.DELETE.S")["success"]
        warnings = frozen.server.registry.late_deliveries.problems()
        assert any("refused 2 deletions" in str(each) for each in warnings) == is_watched
