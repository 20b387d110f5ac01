"""Connections of MQTT clients, and their messages from and to NATS clients."""

from __future__ import annotations

import re
import socket
import struct
import time

import pytest

from pubsub._release import VERSION
from pubsub.monitor.metrics.mqtt import MQTT
from pubsub.testing.interfaces import ServerFactory
from tests.mqtt.conftest import Site, Start
from tests.mqtt.device import CONNACK, PUBACK, SUBACK, LastWill, sized, text
from tests.support.patience import wait_for


@pytest.mark.parametrize("router", ["auto", "python"])
def test_devices_of_all_versions_and_nats_clients_exchange_messages(
    start: Start, router: str
) -> None:
    site = start(f"router: {router}")
    nats = site.nats()
    nats.subscribe("up.>")
    for version in (3, 4, 5):
        device = site.device(f"any id.*> {version}", version)
        assert device.subscribe("down/#", options=2) == [2]
        nats.publish("down.a", b"plain")
        assert device.receive()[:3] == ("down/a", b"plain", 0)
        for qos in range(3):
            assert device.publish("up/a.b", b"hi", qos) == device.publish("down", b"own", qos) == 0
            headers = b"NATS/1.0\r\nNmqtt-Pub:%d\r\n\r\n" % qos
            assert nats.receive()[:4] == ("up.a//b", "", headers, b"hi")
            assert device.receive()[:3] == ("down", b"own", qos)
        assert device.unsubscribe("down/#", "other") == ([0, 0x11] if version == 5 else [])
        device.publish("down")
        assert device.unread() == 0
    state = nats.request("$JS.API.STREAM.INFO.$MQTT_state")["state"]
    assert state["last_seq"] == 0, "clean sessions write nothing"


def test_packets_that_follow_connect_at_once_are_processed_in_order(site: Site) -> None:
    connect = b"\x10" + sized(text("MQTT") + b"\x04\x02\x00\x00" + text(""))
    data = connect + b"\x82\x06\x00\x01\x00\x01t\x01" + b"\x32\x06\x00\x01t\x00\x02x"
    for size in (len(data), 1):
        device = site.open()
        for at in range(0, len(data), size):
            device.socket.sendall(data[at : at + size])
        answers = [device.expect(kind) for kind in (CONNACK, SUBACK, PUBACK)]
        assert answers == [b"\x00\x00", b"\x00\x01\x01", b"\x00\x02"]
        assert device.payloads(1) == [b"x"]
    brief = site.open()
    brief.socket.sendall(connect + b"\x30\x04\x00\x01ty\xe0\x00")
    brief.close()
    assert device.payloads(1) == [b"y"]


def test_bad_packets_end_only_their_own_connection(site: Site) -> None:
    bystander = site.device()
    site.device("x", version=2, code=1)
    site.device("x", version=6, code=0x84)
    site.device("", clean=False, code=2)
    site.device("x", 5, properties=b"\x15" + text("SCRAM-SHA-1"), code=0x8C)
    site.device("x", 5, will=LastWill("$MQTT/msgs/a"), code=0x87)
    for first, body, reason in (
        (0x10, text("MQTT") + b"\x05\x02\x00\x00\x00" + text("again"), 0x82),
        (0x82, b"\x00\x01\x00" + text(b"\xff") + b"\x00", 0x81),
        (0xE0, b"\x00\x05\x11\x00\x00\x00\x01", 0x82),
        (0xF0, b"\x19" + sized(b"\x15" + text("nkey")), 0x82),
    ):
        device = site.device(version=5)
        device.send(first, body)
        assert device.end() == reason
    assert bystander.subscribe("$MQTT/#", "a") == [0x80, 1]


def test_the_will_is_published_at_each_end_without_disconnect(start: Start) -> None:
    site = start('mappings { "old.*": "will.$1" }')
    watcher = site.session("watcher")
    watcher.subscribe("will/+")
    site.device(will=LastWill("will/never", qos=1)).leave()
    site.device(will=LastWill("old/closed", qos=1)).close()
    assert watcher.receive()[:3] == ("will/closed", b"gone", 1)
    site.device(version=5, will=LastWill("will/wanted")).leave(b"\x04")
    assert watcher.receive().topic == "will/wanted"
    first = site.device("twin", 5, will=LastWill("will/replaced"))
    site.device("twin", will=LastWill("will/stopped", qos=1, retain=True))
    assert (first.end(), watcher.receive().topic) == (0x8E, "will/replaced")
    silent = site.device(version=5, keepalive=1, will=LastWill("will/silent"))
    assert (silent.end(), watcher.receive().topic) == (0x8D, "will/silent")
    site.server.restart()
    assert site.session("watcher").receive().topic == "will/stopped"
    assert site.figures()["retained"] == 1


def test_connack_tells_the_limits_of_the_server(start: Start) -> None:
    limits = "max_keepalive: 60s, session_expiry: 10s, receive_maximum: 7, max_topic_aliases: 3"
    qos = "reject_qos2_publish: true, downgrade_qos2_subscribe: true"
    site = start("max_payload: 2000", mqtt=f"{limits}, {qos}")
    device = site.session("a", 5)
    expected = struct.pack(
        ">BHBHBIBIBHBB", 0x22, 3, 0x13, 60, 0x11, 10, 0x27, 1488, 0x21, 7, 0x24, 1
    )
    assert device.properties == expected
    assert device.subscribe("t", options=2) == [1]
    device.offer("t", b"", 4)
    assert device.end() == 0x9B
    device = site.device(version=5)
    device.offer("t", bytes(1482), 0)
    assert device.end() == 0x95


def test_puback_waits_for_the_stream_on_the_subject(site: Site) -> None:
    device, nats = site.device(version=5), site.nats()
    config = {"name": "S", "subjects": ["s.*"], "max_msgs": 1, "discard": "new"}
    assert "error" not in nats.request("$JS.API.STREAM.CREATE.S", config)
    assert [device.publish("s/1"), device.publish("s/2"), device.publish("t")] == [0, 0x80, 0]
    with pytest.raises(ConnectionError):
        site.device().publish("s/3")
    assert nats.request("$JS.API.STREAM.DELETE.S")["success"]
    assert device.publish("s/4") == 0


def test_a_device_at_its_quota_blocks_no_other(site: Site) -> None:
    device, nats = site.device(version=5), site.nats()
    quota = {"pubsub.max_msgs_per_prefix": "1", "pubsub.prefix_tokens": "2"}
    config = {"name": "Q", "subjects": ["q.>"], "metadata": quota, "discard": "new"}
    assert "error" not in nats.request("$JS.API.STREAM.CREATE.Q", config)
    assert [*map(device.publish, ("q/a/1", "q/a/2", "q/b/1"))] == [0, 0x97, 0]
    assert site.session("a", 5).publish("q/a/3", qos=2) == 0x97
    with pytest.raises(ConnectionError):
        site.device().publish("q/a/4")
    # Only the end of a connection is logged.
    wait_for(lambda: "was not stored" in site.server.log)
    assert site.server.log.count("was not stored") == 1
    sessions = nats.request("$JS.API.STREAM.INFO.$MQTT_state")["config"] | {"metadata": quota}
    answer = nats.request("$JS.API.STREAM.UPDATE.$MQTT_state", sessions)
    assert "MQTT sessions" in answer["error"]["description"]


def test_requests_go_in_both_directions(site: Site) -> None:
    device, nats = site.device(version=5), site.nats()
    nats.subscribe("time")
    device.subscribe("answers", "state")
    device.publish("time", properties=b"\x08" + text("answers") + b"\x09" + text(b"\x00\xff"))
    nats.publish(nats.receive()[1], b"noon")
    answer = device.receive()
    assert (*answer[:2], answer.properties) == ("answers", b"noon", b"\x09" + text(b"\x00\xff"))
    nats.publish("state", b"?", reply="back.1")
    assert device.receive().properties == b"\x08" + text("back/1")


def test_a_nats_client_publishes_with_qos_and_retain(site: Site) -> None:
    site.offline("valve", "cmd/#", options=2)
    nats = site.nats()
    assert nats.request("$MQTT.pub.cmd.a", 1)["stream"] == "$MQTT_state"
    assert nats.request("$MQTT.pub.cmd.b", 2, "A: b\r\nNmqtt-Retain: 1\r\nNmqtt-Pub: 2")["seq"]
    for subject, headers in (("cmd.c", "Nmqtt-Pub: 3"), ("$JS.API.INFO", ""), ("cmd.+", "")):
        assert "error" in nats.request(f"$MQTT.pub.{subject}", 3, headers)
    valve = site.session("valve", 5)
    first, second = valve.receive(), valve.receive()
    assert (first[:3], second[:3]) == (("cmd/a", b"1", 1), ("cmd/b", b"2", 2))
    assert second.properties == b"\x26" + text("A") + text("b")
    assert (valve.unread(), site.figures()["retained"]) == (0, 1)


def test_sparkplug_births_are_retained_and_deaths_get_their_time(site: Site) -> None:
    node = site.device(will=LastWill("spBv1.0/g/NDEATH/n", b"\x08\x01\x18\x07"))
    node.publish("spBv1.0/g/NBIRTH/n", b"born")
    host, before = site.device(), time.time()
    host.subscribe("$sparkplug/#", "spBv1.0/#")
    assert host.receive()[:4] == ("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", b"born", 1, True)
    node.close()
    key, *digits, other, value = host.receive().payload
    assert (key, other, value) == (8, 0x18, 7)
    assert sum((digit & 127) << 7 * at for at, digit in enumerate(digits)) >= int(before * 1000)


def test_lame_duck_mode_sends_clients_to_another_server(start: Start) -> None:
    site = start("lame_duck_grace_period: 10ms, lame_duck_duration: 30s")
    device = site.device(version=5)
    site.server.lame_duck()
    assert device.end() == 0x9C
    site.server.wait()


def test_the_fixture_keeps_its_mqtt_port(pubsub_server_factory: ServerFactory) -> None:
    server = pubsub_server_factory(mqtt=True)
    url = server.mqtt_url
    server.reload("max_payload: 1000")
    server.restart()
    assert server.mqtt_url == url == f"mqtt://127.0.0.1:{server.mqtt_port}"
    with pytest.raises(ValueError, match="would replace"):
        pubsub_server_factory("mqtt { port: -1 }", mqtt=True)


def test_operators_see_and_delete_sessions(start: Start) -> None:
    site = start("accounts { $SYS { users: [{user: sys, password: secret}] } }")
    site.offline("<b>", "a/#")
    device = site.session("other", 5)
    device.publish("a", retain=True)
    assert site.page("varz")["mqtt"]["port"] == site.port
    (row,) = site.page("connz?mqtt_client=other")["connections"]
    assert (row["type"], row["mqtt_client"]) == ("mqtt", "other")
    figures = site.figures("sessions=1&limit=1")
    assert [figures[name] for name in ("clients", "sessions", "messages")] == [1, 2, 1]
    (session,) = figures["session_list"]
    assert (session["client_id"], session["queued"], session["connected"]) == ("<b>", 1, False)
    assert session["filters"] == [{"subject": "a.>", "qos": 1}]
    assert site.page("metrics").count("\npubsub_mqtt_") == len(MQTT.metrics)
    system = site.nats("sys")
    for client_id, field in (("<b>", "data"), ("other", "data"), ("other", "error")):
        assert system.request("$SYS.REQ.SERVER.PING.MQTT_DELETE", {"client_id": client_id})[field]
    assert device.end() == 0x98
    assert system.request("$SYS.REQ.SERVER.PING.MQTTZ")["data"]["accounts"][0]["sessions"] == 0


def test_connack_is_one_that_the_client_can_read(site: Site) -> None:
    site.offline("old", "a", version=3)
    assert not site.session("old", 3).present, "MQTT 3.1 has no such flag"
    assert site.session("old", 4).present
    site.device("small", 5, code=0x95, properties=b"\x27\0\0\0\x08")


def test_a_nats_client_may_be_the_first_to_use_mqtt(site: Site) -> None:
    nats, watcher = site.nats(), site.nats()
    watcher.subscribe("t")
    assert not nats.request("$JS.API.STREAM.NAMES")["streams"]
    for number in range(500):
        nats.publish("$MQTT.pub.t", b"%d" % number, headers="Nmqtt-Retain:1")
    assert nats.request("$MQTT.pub.t", 500, "Nmqtt-Retain:1")["seq"] == 501
    assert [int(watcher.receive()[3]) for _ in range(501)] == [*range(501)]
    (device := site.device()).subscribe("t")
    assert device.payloads(1) == [b"500"]


def test_input_that_arrives_while_a_client_waits_is_not_lost(site: Site) -> None:
    watcher = site.device()
    watcher.subscribe("t")
    for number in range(20):
        device = site.open()
        device.request(str(number), clean=False)
        device.send(0x82, b"\0\1" + text("own") + b"\1")
        device.offer("t", bytes(100_000), 0)
        device.socket.shutdown(socket.SHUT_WR)
        assert watcher.payloads(1) == [bytes(100_000)]


@pytest.mark.parametrize("is_bridge", [True, False])
def test_a_bridge_gets_no_echo_and_keeps_retain(site: Site, is_bridge: bool) -> None:
    device = site.device("bridge", 4 | is_bridge << 7)
    device.subscribe("t")
    device.publish("t", b"own")
    site.device().publish("t", b"other", retain=True)
    expected = [(b"other", True)] if is_bridge else [(b"own", False), (b"other", False)]
    messages = [device.receive() for _ in expected]
    assert [(each.payload, each.retain) for each in messages] == expected
    assert device.unread() == 0


def test_the_packets_of_a_device_that_closes_at_once_count(site: Site) -> None:
    """Its socket answers the first SUBACK with a reset, while the other packets wait."""
    watcher = site.device()
    watcher.subscribe("s/#", options=0)
    packets = [(0x82, b"\x00%c" % n + text(f"cmd/{n}") + b"\x01") for n in (1, 2, 3)]
    packets += [(0x30, text("s/t") + b"reading"), (0xE0, b"")]
    for number in range(5):
        device = site.session(f"d{number}", will=LastWill("s/status"))
        device.socket.sendall(b"".join(bytes([first]) + sized(body) for first, body in packets))
        device.close()
        assert watcher.payloads(1) == [b"reading"]
    assert watcher.unread() == 0


@pytest.mark.parametrize("qos", [1, 2])
def test_what_a_stream_refuses_for_good_is_acknowledged_in_version_3(site: Site, qos: int) -> None:
    config = {"name": "S", "subjects": ["t"], "max_msg_size": 400}
    assert "error" not in site.nats().request("$JS.API.STREAM.CREATE.S", config)
    sender, receiver = site.session("sender"), site.session("receiver")
    receiver.subscribe("t")
    payloads = [bytes(500), b"fits"]
    assert [sender.publish("t", each, qos) for each in payloads] == [0, 0]
    assert (receiver.payloads(2), receiver.unread()) == (payloads, 0)
    assert site.nats().request("$JS.API.STREAM.INFO.S")["state"]["messages"] == 1
    wait_for(lambda: "exceeds maximum" in site.server.log, "the line")
    assert site.page("varz")["mqtt_refused_msgs"] == 1


def test_health_checks_read_the_statistics_of_their_account(start: Start) -> None:
    site = start("accounts { A { jetstream: on, users: [{user: a, password: p}] }"
                 ", B { jetstream: on, users: [{user: b, password: p}] } }")  # fmt: skip
    check, everything, _ = (site.device(user=name, password="p") for name in "aab")
    assert everything.subscribe("#") == check.subscribe("$SYS/broker/+/connected") == [1]
    assert check.receive()[:4] == ("$SYS/broker/clients/connected", b"2", 0, True)
    check.subscribe("$SYS/broker/+")
    version, uptime = check.payloads(2)
    assert version == b"pubsub version " + VERSION.encode()
    assert re.fullmatch(rb"\d+ seconds", uptime)
    assert (check.unread(), everything.unread()) == (0, 0)
