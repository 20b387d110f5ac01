"""A clustered JetStream answers once through plain servers, gateways, leaf nodes and imports."""

from __future__ import annotations

import json

import pytest

from tests.jetstream.clustered.looking import config, holders, messages
from tests.jetstream.clustered.topologies import (
    _edit,
    _link_by_gateways,
    _start,
    _turn_off,
)
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster


def _use(client: Client, name: str, replicas: int, prefix: str = "$JS.API") -> None:
    """Send requests of each kind, which must have one answer each."""

    def request(api: str, body: object = None) -> dict[str, object]:
        payload = b"" if body is None else json.dumps(body).encode()
        answer: dict[str, object] = client.publish(f"{prefix}.{api}", payload)
        return answer

    assert "error" in request(f"STREAM.INFO.{name}")
    assert request(f"STREAM.CREATE.{name}", config(name, num_replicas=replicas))["did_create"]
    assert client.publish(f"{name}.a")["seq"] == 1
    consumer = {"stream_name": name, "config": {"durable_name": "c"}}
    assert request(f"CONSUMER.CREATE.{name}.c", consumer)["num_pending"] == 1
    assert len(client.send(f"{prefix}.CONSUMER.MSG.NEXT.{name}.c")) == 1
    assert request(f"STREAM.MSG.GET.{name}", {"seq": 1})["message"]
    assert "missing" not in request("STREAM.LIST")
    assert request("INFO")["consumers"] == request("STREAM.NAMES")["total"]


def test_clients_of_a_server_without_jetstream() -> None:
    with Cluster(4, start=False) as cluster:
        _turn_off(cluster["n4"])
        _start(cluster)
        for number, each in enumerate(("n4", "n4", "n4", "n1")):
            _use(cluster.client(each), f"S{number}", 1 + number % 2 * 2)
        for account in ("N", "SYS"):
            for api in ("INFO", "STREAM.NAMES", "CONSUMER.INFO.S0.c"):
                assert {cluster.client(each, account).refused(api) for each in cluster} == {10039}


@pytest.mark.parametrize(("servers", "behind"), [(1, None), (3, [])])
def test_empty_pages_of_names_have_the_form_of_nats_server(servers, behind):
    with Cluster(servers) as cluster:
        client = cluster.client()
        assert client.request("STREAM.NAMES")["streams"] is None
        client.stream(num_replicas=servers)
        assert client.request("STREAM.NAMES", {"subject": "other"})["streams"] is None
        for body in ({"offset": 1}, {"offset": 9, "subject": "S.a"}):
            assert client.request("STREAM.NAMES", body)["streams"] == behind


def test_refusals_of_the_system_account_have_the_types_of_nats_server():
    error = {"code": 503, "err_code": 10039, "description": "JetStream not enabled for account"}
    kinds = {"INFO": "account_info", "STREAM.NAMES": "system", "CONSUMER.INFO.S.c": "system"}
    with Cluster(3) as cluster:
        client = cluster.client(cluster["n1"], "SYS")
        for api, kind in kinds.items():
            expected = {"type": f"io.nats.jetstream.api.v1.{kind}_response", "error": error}
            assert client.publish(f"$JS.API.{api}") == expected


def test_streams_are_placed_in_the_cluster_of_their_client() -> None:
    with Cluster(6, start=False) as cluster:
        _link_by_gateways(cluster, "EEEWWP")
        _turn_off(cluster["n6"])
        _start(cluster)
        east, west, plain = map(cluster.client, ("n1", "n4", "n6"))
        _use(east, "E", 3)
        _use(west, "W", 2)
        _use(west, "X", 3)
        _use(plain, "P", 1)
        homes = [east.request(f"STREAM.INFO.{name}")["cluster"]["name"] for name in "EWX"]
        assert homes == ["E", "W", "E"]
        assert [messages(each, "W") for each in (east, west, plain)] == [1, 1, 1]
        moved = config("W", num_replicas=2, placement={"cluster": "E"})
        assert "error" not in west.request("STREAM.UPDATE.W", moved)
        cluster.advance(3)
        assert {each.name for each in holders(cluster, "W")} <= {"n1", "n2", "n3"}
        assert west.publish("W.a")["seq"] == 2


@pytest.mark.parametrize("has_own", [pytest.param(False, marks=pytest.mark.slow), True])
def test_clients_of_a_leaf_node_reach_the_domain(has_own: bool) -> None:
    with Cluster(3, jetstream="domain: hub", start=False) as cluster:
        for each in cluster:
            each.config += f"leafnodes {{ host: {each.address}, port: 7422 }}"
        leaf = cluster.add()
        remote = '{url: "nats://A:secret@192.0.2.2:7422", account: A}'
        _edit(leaf, r"cluster \{.*", f"leafnodes {{ remotes: [{remote}] }}")
        _edit(leaf, "domain: hub", "domain: edge")
        if not has_own:
            _turn_off(leaf)
        _start(cluster)
        for number in range(3):
            _use(cluster.client(leaf), f"S{number}", 1 + number, "$JS.hub.API")
        _use(cluster.client("n1"), "T", 3, "$JS.hub.API")
        if has_own:
            mirror = {"name": "S2", "external": {"api": "$JS.hub.API"}}
            cluster.client(leaf).stream("M", subjects=[], num_replicas=1, mirror=mirror)
            cluster.advance(1)
            assert messages(cluster.client(leaf), "M") == 1


def test_another_account_imports_the_api() -> None:
    exports = '[{service: "$JS.API.>", response: stream}, {service: "*.a"}]'
    imports = (
        '[{service: {account: A, subject: "$JS.API.>"}, to: "JS.A.>"}, '
        '{service: {account: A, subject: "*.a"}}]'
    )
    with Cluster(4, start=False) as cluster:
        for each in cluster:
            _edit(each, r"A \{", f"A {{ exports: {exports},")
            _edit(each, r"B \{", f"B {{ imports: {imports},")
        _turn_off(cluster["n4"])
        _start(cluster)
        for number, each in enumerate(cluster):
            client = cluster.client(each, "B")
            assert client.publish(f"JS.A.STREAM.CREATE.S{number}", b'{"name": "S%d"}' % number)
            assert client.publish("JS.A.STREAM.NAMES")["total"] == number + 1
            assert client.publish("JS.A.STREAM.INFO.S0")["state"]["messages"] == 0
            assert client.request("STREAM.NAMES")["total"] == 0


def _link_as_leaf(cluster, account="A"):
    _edit(cluster["n1"], r"cluster \{.*", "leafnodes { host: 192.0.2.1, port: 7422 }")
    remote = f'{{url: "nats://{account}:secret@192.0.2.1:7422", account: {account}}}'
    _edit(cluster["n2"], r"cluster \{.*", f"leafnodes {{ remotes: [{remote}] }}")


@pytest.mark.parametrize("second", ["domain: west", ""])
@pytest.mark.parametrize("link", ["route", "gateway", "leaf"])
def test_domains_keep_streams_and_consumers_of_the_same_name_apart(link, second):
    with Cluster(2, jetstream="domain: east", start=False) as cluster:
        _edit(cluster["n2"], "domain: east", second)
        if link == "gateway":
            _link_by_gateways(cluster, "EW")
        elif link == "leaf":
            _link_as_leaf(cluster)
        _start(cluster)
        east, west = clients = [cluster.client(each) for each in cluster]
        for client, name in ((east, "east"), (west, "west")):
            # with such a subscriber, all messages have a reason to cross
            client.listen(">")
            client.stream("S", name, retention="workqueue", num_replicas=1, allow_direct=True)
            client.stream("KV_B", "$KV.B.>", num_replicas=1)
            client.consumer()
            client.publish(name, name.encode())
        cluster.advance(0.1)
        for _ in range(8):
            assert [each.payload for each in east.send("$JS.API.DIRECT.GET.S.east")] == [b"east"]
        east.publish("$KV.B.key")
        assert [messages(each, "KV_B") for each in clients] == [1, 0]
        (first,), (other,) = east.pull(), west.pull()
        assert (first.payload, other.payload) == (b"east", b"west")
        # as nats-server in another domain would send it
        west.begin("$JS.ACK.S.c.1.1.1.1.0")
        assert len(east.send(first.reply)) == 1
        assert [messages(each, "S") for each in clients] == [0, 1]
        assert first.reply.startswith("$JS.ACK.S.c.")

        west.request("CONSUMER.DELETE.S.c")
        cluster.advance(0.1)
        east.publish("east")
        (alone,) = east.pull()
        assert alone.reply.startswith("$JS.ACK.S.c.")
        west.send(alone.reply)
        assert messages(east, "S") == 0


@pytest.mark.parametrize(
    ("hub", "leaf", "account", "warnings"),
    [("a", "a", "SYS", 2), ("", "", "SYS", 2), ("a", "b", "SYS", 0), ("", "", "A", 0)],
)
def test_a_leaf_node_that_would_extend_its_hub_gets_a_warning(hub, leaf, account, warnings):
    with Cluster(2, jetstream="DOMAIN", start=False) as cluster:
        for machine, domain in zip(cluster, (hub, leaf), strict=True):
            _edit(machine, "DOMAIN", domain and f"domain: {domain}")
        _link_as_leaf(cluster, account)
        _start(cluster)
        assert cluster["n1"].server.leafs.linked()
        assert sum("does not extend" in line for line in cluster.log) == warnings
