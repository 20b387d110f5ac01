"""What works on each side of a cut between regions, as the manual's table says."""

import re
from pathlib import Path

import pytest

from pubsub.mqtt.names import STATE_STREAM
from tests.jetstream.clustered.looking import ask, code, config
from tests.jetstream.clustered.topologies import _link_by_gateways, _start
from tests.mqtt.device import text
from tests.simulation.cluster import Cluster
from tests.simulation.mqtt.connection import PORT, MqttConnection

PAGE = Path(__file__).parents[3] / "docs/topics/superclusters.rst"


def operations(own, other):
    """By row of the table, its requests and the error code of their right answer."""
    consumer = {"stream_name": own, "config": {"durable_name": "c"}}
    return {
        "Publish, get, purge and stream info": [
            (f"STREAM.MSG.GET.{own}", {"last_by_subj": f"{own}.a"}, 0),
            (f"STREAM.PURGE.{own}", None, 0),
            (f"STREAM.INFO.{own}", None, 0),
        ],
        "Create, use and delete consumers": [
            (f"CONSUMER.CREATE.{own}.c", consumer, 0),
            (f"CONSUMER.LIST.{own}", None, 0),
            (f"CONSUMER.DELETE.{own}.c", None, 0),
        ],
        "Create or update a stream, unchanged": [
            (f"STREAM.{verb}.{own}", config(own), 0) for verb in ("CREATE", "UPDATE")
        ],
        "Look up a stream by one of its subjects": [
            ("STREAM.NAMES", {"subject": f"{own}.{rest}"}, 0) for rest in ("a", "*", ">")
        ],
        "Account info": [("INFO", None, 0)],
        "Look up a missing stream or subject": [
            ("STREAM.INFO.X", None, 10059),
            ("STREAM.NAMES", {"subject": "x"}, 0),
        ],
        "List streams": [("STREAM.NAMES", body, 0) for body in (None, {"subject": "*.a"})],
        "Add, change or delete a stream": [
            ("STREAM.CREATE.N", config("N", num_replicas=1), 0),
            (f"STREAM.UPDATE.{own}", config(own, max_msgs=5), 0),
            (f"STREAM.DELETE.{own}", None, 0),
        ],
        "Use a stream of the other side": [(f"STREAM.INFO.{other}", None, 0)],
    }


def check_side(client, own, other, has_majority):
    rows = re.findall(r"\* - (.*)\n +- (yes|no)\n +- (yes|no)\n", PAGE.read_text())
    assert "error" not in client.publish(f"{own}.a")
    assert client.request("STREAM.NAMES", {"subject": f"{own}.a"})["streams"] == [own]
    found = {
        row: {
            "yes"
            if client.request(api, body).get("error", {}).get("err_code", 0) == right
            else "no"
            for api, body, right in requests
        }
        for row, requests in operations(own, other).items()
    }
    assert found == {row: {cells[has_majority]} for row, *cells in rows}


@pytest.mark.slow
@pytest.mark.parametrize("regions", ["EEEWWW", "EEEWWWT"])
def test_table(regions):
    with Cluster(len(regions), start=False) as cluster:
        _link_by_gateways(cluster, regions)
        _start(cluster)
        for name, server in ("E", "n1"), ("W", "n4"):
            cluster.client(server).request(f"STREAM.CREATE.{name}", config(name))
        east = [*cluster][:3]
        cluster.partition(*east)
        cluster.advance(7)
        first = ask(cluster.client("n2"), "STREAM.NAMES", {"subject": "E.a"})
        cluster.advance(15)
        assert code(first) == 0
        check_side(cluster.client("n5"), "W", "E", "T" in regions)
        for each in east:
            check_side(cluster.client(each), "E", "W", has_majority=False)
        (old := cluster.leader_of("E")).restart()
        cluster.advance(15)
        check_side(cluster.client(old), "E", "W", has_majority=False)


def test_leader_without_its_quorum_confirms_nothing():
    with Cluster(6, start=False) as cluster:
        _link_by_gateways(cluster, "EEEWWW")
        _start(cluster)
        cluster.client().request("STREAM.CREATE.S", config())
        for each in [*cluster][3:]:
            each.crash()
        cluster.advance(7)
        client = cluster.client(cluster.leader_of())
        requests = ("STREAM.NAMES", {"subject": "S.a"}), ("STREAM.CREATE.S", config())
        assert all("error" not in client.request(*each) for each in requests)
        cluster.partition(client.machine)
        answers = [ask(client, *each) for each in requests]
        cluster.advance(1)
        assert answers == [[], []]


def test_mqtt_session_survives_a_failover_without_the_meta_group():
    def connect(machine):
        hello = text("MQTT") + b"\x04\xc0\x00\x00" + text("d") + text("A") + text("secret")
        packets = []
        connection = MqttConnection(machine, hello, lambda _, body: packets.append(body))
        cluster.until(packets.__len__)
        connection.leave(silently=False)
        return packets

    with Cluster(6, more=f"mqtt {{ port: {PORT}, stream_replicas: 3 }}", start=False) as cluster:
        _link_by_gateways(cluster, "EEEWWW")
        _start(cluster)
        assert connect(cluster["n1"]) == [b"\x00\x00"]
        cluster.partition("n1", "n2", "n3")
        cluster.advance(12)
        (old := cluster.leader_of(STATE_STREAM)).crash()
        cluster.advance(6)
        # The flag says that the session is present.
        assert [connect(each) for each in cluster.others(old)[:2]] == [[b"\x01\x00"]] * 2
