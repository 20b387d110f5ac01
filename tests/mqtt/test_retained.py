"""Retained messages."""

from __future__ import annotations

import base64

from tests.mqtt.conftest import Site, Start
from tests.mqtt.device import SUBACK, sized, text
from tests.support.patience import wait_for


def test_a_session_gets_what_was_retained_just_before_it_subscribes(site: Site) -> None:
    device = site.session("a")
    assert (device.subscribe("none/#"), device.unread()) == ([1], 0)
    for topic in "abc":
        subscribe = b"\x82" + sized(b"\0\1" + text("none") + b"\1" + text(f"{topic}/#") + b"\1")
        device.socket.sendall(b"\x31" + sized(text(topic) + b"x") + subscribe)
        device.expect(SUBACK)
        assert device.receive()[:4] == (topic, b"x", 0, True)


def test_a_new_subscription_gets_the_last_message_of_each_topic(site: Site) -> None:
    sender = site.device()
    for topic, payload, qos in (
        ("a", b"old", 1),
        ("a", b"new", 0),
        ("a/gone", b"x", 1),
        ("a/gone", b"", 1),
        ("$a", b"hidden", 1),
        ("a/b c", b"two", 2),
    ):
        sender.publish(topic, payload, qos, retain=True)
    site.crash()
    for device, wanted in ((site.device(), "#"), (site.session("kept"), "a/#")):
        device.subscribe("none", wanted)
        assert device.receive()[:4] == ("a", b"new", 0, True)
        assert device.receive(acknowledge=False)[:4] == ("a/b c", b"two", 1, True)
        assert device.unread() == 0
    assert site.session("kept").receive()[:5] == ("a/b c", b"two", 1, True, True)
    last = {"last_by_subj": "$MQTT.rmsgs.a"}
    answer = site.nats().request("$JS.API.STREAM.MSG.GET.$MQTT_rmsgs", last)
    assert base64.b64decode(answer["message"]["data"]) == b"new"


def test_retain_handling_decides_whether_they_are_sent(site: Site) -> None:
    device = site.device(version=5)
    device.offer("t", b"x", 1)
    counts = []
    for wanted, handling in (("t", 1), ("t", 1), ("t", 0), ("+", 2), ("$share/g/t", 0)):
        device.subscribe(wanted, options=handling << 4)
        counts.append(device.unread())
    assert counts == [1, 1, 2, 2, 2]


def test_more_than_max_pending_arrive_at_the_pace_of_the_client(start: Start) -> None:
    site = start("max_pending: 1MB", mqtt="max_ack_pending: 10")
    sender, device = site.device(), site.device()
    for number in range(1, 1000):
        sender.offer(f"t/{number}", bytes(4000), 3, number)
    for _ in range(1, 1000):
        sender.read()
    device.subscribe("t/+")
    sender.publish("t/999", b"replaced", retain=True)
    received = [device.receive() for _ in range(999)]
    assert [each.topic for each in received if each.retain] == [f"t/{n}" for n in range(1, 999)]
    assert device.unread() == 0


def test_a_session_gets_the_rest_on_its_next_connection(start: Start) -> None:
    site = start(mqtt="max_ack_pending: 10")
    sender, device = site.device(), site.session("a")
    for number in range(1, 1001):
        sender.offer(f"{'tu'[number > 900]}/{number}", b"%d" % number, 3, number)
    for _ in range(1000):
        sender.read()
    device.subscribe("t/+", "+/1000", "u/+")
    device.receive(acknowledge=False)
    device.unsubscribe("+/1000")
    assert site.figures()["messages"] <= 512, "they are copied only as the client takes them"
    site.crash()
    device = site.session("a")
    assert ([*map(int, device.payloads(1000))], device.unread()) == ([*range(1, 1001)], 0)
    nats, info = site.nats(), "$JS.API.STREAM.INFO.$MQTT_state"
    wait_for(lambda: nats.request(info)["state"]["messages"] == 2, "only the session's records")


def test_subscribers_of_one_moment_each_get_their_own(site: Site) -> None:
    sender, devices = site.device(), [site.device() for _ in range(40)]
    for number in range(5, len(devices), 7):
        sender.publish(f"config/{number}", b"%d" % number, retain=True)
    site.server.pause()
    for number, device in enumerate(devices):
        device.send(0x82, b"\0\1" + text("other") + b"\0" + text(f"config/{number}") + b"\0")
    site.server.resume()
    for number, device in enumerate(devices):
        device.expect(SUBACK)
        sender.publish(f"config/{number}", b"live", 0)
        expected = [b"%d" % number] * (number % 7 == 5) + [b"live"]
        assert device.payloads(len(expected)) == expected


def test_reject_qos2_publish_lowers_the_qos_of_retained_messages(start: Start) -> None:
    site = start(mqtt="reject_qos2_publish: true")
    devices = [site.device(), site.session("a")]
    site.nats().request("$MQTT.pub.t", 1, "Nmqtt-Pub:2\r\nNmqtt-Retain:1")
    for device in devices:
        assert device.subscribe("t", options=2) == [2]
        assert device.receive()[:4] == ("t", b"1", 1, True)


def test_a_message_that_a_source_replaces_during_the_reading_arrives(start: Start) -> None:
    config = """accounts {
      A { jetstream: on, users: [{user: a, password: secret}]
          exports: [{service: "$JS.API.>", response_type: stream}, {stream: "to.>"}] }
      B { jetstream: on, users: [{user: b, password: secret}]
          imports: [{service: {account: A, subject: "$JS.API.>"}, to: "A.>"}
                    {stream: {account: A, subject: "to.>"}}] } }"""
    site = start(config, "max_ack_pending: 1")
    far, near, device = (site.device(user=user, password="secret") for user in "abb")
    for number in range(20):
        near.publish(f"t/{number}", bytes(500_000), retain=True)
    nats, api = site.nats("b"), "$JS.API.STREAM.{}.$MQTT_rmsgs".format
    far.publish("t/far", b"old", retain=True)
    sources = [{"name": "$MQTT_rmsgs", "external": {"api": "A", "deliver": "to"}}]
    nats.request(api("UPDATE"), nats.request(api("INFO"))["config"] | {"sources": sources})
    wait_for(lambda: nats.request(api("INFO"))["state"]["last_seq"] == 21)
    # the reading waits for this client's acknowledgements
    device.subscribe("t/#")
    near.publish("t/near", b"live", retain=True)
    far.publish("t/far", b"new", retain=True)
    wait_for(lambda: nats.request(api("INFO"))["state"]["last_seq"] == 23)
    assert [each for each in device.payloads(22) if len(each) < 9] == [b"live", b"new"]
