"""Duplicate server names, and connections to the wrong port."""

from __future__ import annotations

import json

import pytest

from tests.faults.doors import CONNECTS, open_house
from tests.faults.ears import Ears, publish
from tests.hostile.peers import Peer
from tests.support.patience import wait_for
from tests.support.servers import Cluster


def test_second_server_with_the_same_name_is_refused(
    cluster: Cluster, ears: Ears, kind: str
) -> None:
    """The first refuses it, each continues alone, and a new name solves it."""
    a = cluster.join("a", kind)
    twin = cluster.join("twin", kind, "a", top="server_name: a")
    wait_for(lambda: 'Remote server has a duplicate name: "a"' in a.log)
    wait_for(lambda: "Duplicate Server Name" in a.log)
    here, there = ears.listen(a, "x"), ears.listen(twin, "x")
    publish(ears.publisher(a), "x", b"for a")
    publish(ears.publisher(twin), "x", b"for its twin")
    wait_for(lambda: here.payloads("x") == [b"for a"])
    wait_for(lambda: there.payloads("x") == [b"for its twin"])
    assert cluster.page("a", "varz")["remotes"] == 0
    assert cluster.page("a", "routez")["routes"] == []

    twin.stop()
    path = twin.directory / "server.conf"
    path.write_text(path.read_text().replace("server_name: a\n", ""))
    twin.start()
    wait_for(cluster.meshed, "they have different names now")
    there = ears.listen(twin, "y")
    wait_for(lambda: cluster.remote_interest("a")["twin"]["y", ""] == 1)
    publish(ears.publisher(a), "y", b"for both")
    wait_for(lambda: there.payloads("y") == [b"for both"])


#: port, kind of peer, and the answer before the connection is closed
WRONG_DOORS = [
    ("route", "client", b"-ERR 'attempted to connect to route port'\r\n"),
    ("leaf", "client", b"-ERR 'attempted to connect to leaf node port'\r\n"),
    (
        "route",
        "gateway",
        b"-ERR 'Rejecting connection from gateway \"G\" on the Route port'\r\n",
    ),
    (
        "leaf",
        "gateway",
        b"-ERR 'Rejecting connection from gateway \"G\" on the leafnode port'\r\n",
    ),
    ("gateway", "client", b"-ERR 'attempted to connect to gateway port'\r\n"),
    ("gateway", "route", b"-ERR 'attempted to connect to gateway port'\r\n"),
    ("gateway", "leaf", b"-ERR 'attempted to connect to gateway port'\r\n"),
    ("client", "route", b"-ERR 'Unknown Protocol Operation'\r\n"),
    ("client", "leaf", b"-ERR 'Unknown Protocol Operation'\r\n"),
]
#: further lines after CONNECT
NEXT = {"route": b"RS+ $G foo\r\n", "leaf": b"LS+ foo\r\n"}


@pytest.mark.compared
@pytest.mark.parametrize("router", ["native", "python", "newer"])
def test_connection_to_the_wrong_port_gets_an_error(
    cluster: Cluster, ears: Ears, router: str
) -> None:
    a, doors = open_house(cluster, router)
    listener, publisher = ears.listen(a, "x"), ears.publisher(a)
    for number, (door, kind, answer) in enumerate(WRONG_DOORS):
        with Peer(doors[door]) as peer:
            peer.send(b"CONNECT %b\r\n" % json.dumps(CONNECTS[kind]).encode() + NEXT.get(kind, b""))
            assert peer.rest().endswith(answer), (door, kind)
        publish(publisher, "x", b"%d" % number)
    numbers = [b"%d" % number for number in range(len(WRONG_DOORS))]
    wait_for(lambda: listener.payloads("x") == numbers)


def test_servers_configured_with_wrong_ports_log_it(
    cluster: Cluster, ears: Ears, kind: str
) -> None:
    """Their routes lead to all ports except that for routes, and so on."""
    a, doors = open_house(cluster, kind)
    listener = ears.listen(a, "x")
    wrong = {name: [port for door, port in doors.items() if door != name] for name in doors}
    remotes = ", ".join(f'{{ url: "127.0.0.1:{port}" }}' for port in wrong["leaf"])
    gateways = ", ".join(
        f'{{ name: G{port}, url: "127.0.0.1:{port}" }}' for port in wrong["gateway"]
    )
    top = (
        f"leafnodes {{ remotes [ {remotes} ] }}\n"
        f'gateway {{ name: C, listen: "127.0.0.1:-1", gateways [ {gateways} ] }}\n'
    )
    b = cluster.join("b", kind, *wrong["route"], top=top)
    wait_for(lambda: b.log.count("Attempted to connect to a port that is not for routes") >= 3)
    wait_for(lambda: b.log.count("attempted to connect to wrong port") >= 3)
    for port in wrong["gateway"]:
        text = f'Attempt to connect to gateway "G{port}" using wrong port'
        wait_for(lambda text=text: text in b.log, text)
    for name in "ab":
        assert cluster.page(name, "routez")["routes"] == []
        assert cluster.page(name, "leafz")["leafs"] == []
        assert cluster.page(name, "gatewayz")["inbound_gateways"] == {}
    publish(ears.publisher(a), "x", b"end")
    wait_for(lambda: listener.payloads("x") == [b"end"])
