"""Persistent sessions and shared subscriptions, also across ``kill -9``."""

from __future__ import annotations

import struct

import pytest

from tests.mqtt.conftest import Site, Start
from tests.mqtt.device import PINGRESP, PUBACK, PUBCOMP, PUBREC, PUBREL, LastWill, expiry
from tests.support.patience import wait_for


def _stored(site: Site) -> int:
    return int(site.page("jsz")["messages"])


@pytest.mark.parametrize("config", ["", "router: python, jetstream { backend: sqlite }"])
def test_what_was_acknowledged_survives_a_crash(start: Start, config: str) -> None:
    site = start(config)
    site.offline("a", "t/#", "+/x", "gone")
    sender = site.device()
    sender.publish("t", b"0")
    site.offline("late", "t/#")
    site.offline("discarded", "t/#")
    for number, topic in enumerate(["t/x", "other", "$a/x", "t/y/z"], 1):
        sender.publish(topic, b"%d" % number, 2)
    site.session("a").unsubscribe("gone")
    site.device("discarded")
    site.crash()
    site.device().publish("gone")
    first, late = site.session("a"), site.session("late")
    assert (first.present, first.payloads(3), first.unread()) == (True, [b"0", b"1", b"4"], 0)
    assert (late.payloads(2), late.unread()) == ([b"1", b"4"], 0)
    assert not site.session("discarded").present
    for client_id in ("a", "late", "discarded"):
        site.device(client_id)
    wait_for(lambda: _stored(site) == 0, "the removal of all records")


def test_a_resumed_session_gets_unacknowledged_messages_first(site: Site) -> None:
    device, sender = site.session("a"), site.device()
    device.subscribe("t")
    for number in range(3):
        sender.publish("t", b"%d" % number)
    sent = [device.receive(acknowledge=number == 1) for number in range(3)]
    device.leave()
    sender.publish("t", b"new")
    site.server.restart()
    device = site.session("a", 5, properties=expiry(60) + b"\x21\x00\x01")
    for message in (sent[0], sent[2]):
        assert device.receive(acknowledge=False) == message._replace(dup=True)
        assert device.unread() == 0, "its Receive Maximum is 1"
        device.answer(PUBACK, message.packet_id)
    assert device.receive()[1:5] == (b"new", 1, False, False)


def test_qos_2_is_delivered_once_with_a_crash_after_each_step(site: Site) -> None:
    site.offline("to", "t", options=2)
    site.nats().request("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["t"]})
    sender = site.session("from")
    sender.offer("t", b"once", 4, 7)
    sender.expect(PUBREC)
    message = site.session("to").receive(acknowledge=False)
    site.crash()
    sender, receiver = site.session("from"), site.session("to")
    sender.offer("t", b"once", 12, 7)
    sender.expect(PUBREC)
    sender.answer(PUBREL, 7)
    sender.expect(PUBCOMP)
    assert receiver.receive(acknowledge=False) == message._replace(dup=True)
    receiver.answer(PUBREC, message.packet_id)
    release = receiver.expect(PUBREL)
    site.crash()
    receiver = site.session("to")
    assert receiver.expect(PUBREL) == release
    receiver.answer(PUBCOMP, message.packet_id)
    site.session("from").publish("t", b"next", 2, packet_id=7)
    assert (receiver.payloads(1), receiver.unread()) == ([b"next"], 0)
    assert site.nats().request("$JS.API.STREAM.INFO.S")["state"]["messages"] == 2


def test_the_options_of_a_subscription_apply_to_stored_messages(site: Site) -> None:
    device, sender = site.session("a", 5), site.device(version=5)
    device.subscribe("t/#", options=1 | 4 | 8, properties=b"\x0b\x01")
    device.subscribe("t/both", options=2 | 4, properties=b"\x0b\x02")
    device.publish("t/own")
    sender.publish("t/both", qos=2, retain=True)
    message = device.receive()
    assert (message[:4], sorted(message.properties)) == (("t/both", b"x", 2, True), [1, 2, 11, 11])
    sender.publish("t", qos=0)
    assert (device.receive().qos, device.unread()) == (0, 0)


def test_sessions_wills_and_messages_have_their_times(site: Site) -> None:
    def will(topic: str, delay: int) -> LastWill:
        return LastWill(topic, qos=1, properties=struct.pack(">BI", 0x18, delay))

    site.offline("watcher", "#")
    site.device(version=5).publish("stale", properties=struct.pack(">BI", 2, 1))
    site.session("back", 5, will=will("never", 3600)).close()
    site.session("back", 5).leave(b"\x00\x05" + expiry(0))
    site.session("brief", 5, properties=expiry(2), will=will("expired", 3600)).unread()
    site.session("away", 5, will=will("delayed", 1)).unread()
    site.crash()
    wait_for(lambda: site.figures().get("sessions") == 2, "the expiry")
    watcher = site.session("watcher")
    assert [watcher.receive().topic for _ in range(2)] == ["delayed", "expired"]
    assert [site.session(each).present for each in ("back", "brief", "away")] == [0, 0, 1]


@pytest.mark.parametrize("end", [pytest.param("crash", marks=pytest.mark.slow), "restart"])
def test_each_will_that_is_due_is_published_once_after_a_start(start: Start, end: str) -> None:
    site = start(mqtt="js_api_timeout: 5s")
    names = ["clean", "left", "persistent"]
    devices = [
        site.device(name, clean=name != "persistent", will=LastWill(name, b"off", 1, True))
        for name in names
    ]
    devices[1].leave()
    for name in names:
        site.device().publish(name, b"on", retain=True)
    site.offline("watcher", "#", options=1 | 32, version=5)
    site.crash() if end == "crash" else site.server.restart()
    watcher = site.session("watcher", 5)
    assert sorted(watcher.receive()[:2] for _ in range(2)) == [(n, b"off") for n in names[::2]]
    watcher.leave()
    site.server.restart()
    assert site.session("watcher").unread() == 0
    reader = site.device()
    reader.subscribe("#")
    retained = dict(reader.receive()[:2] for _ in names)
    assert retained == {"clean": b"off", "left": b"on", "persistent": b"off"}


def test_a_will_from_before_a_crash_precedes_the_return_of_its_client(site: Site) -> None:
    site.offline("watcher", "status")
    site.device("a", will=LastWill("status", b"off", 1, True))
    site.crash()
    site.device("a").publish("status", b"on", retain=True)
    assert site.session("watcher").payloads(2) == [b"off", b"on"]
    reader = site.device()
    reader.subscribe("status")
    assert reader.payloads(1) == [b"on"]


def test_limits_refuse_or_report_what_exceeds_them(start: Start) -> None:
    site = start("jetstream { max_file_store: 100KB }", mqtt="max_queued: 2, max_sessions: 1")
    site.offline("a", "t")
    site.session("b", 5, code=0x97)
    sender, nats = site.device(version=5), site.nats()
    nats.subscribe("$JS.EVENT.ADVISORY.MQTT.DROPPED")
    assert [sender.publish("t", b"%d" % number) for number in range(5)] == [0] * 5
    assert sender.publish("t", bytes(200_000)) == 0x80
    assert b'"client_id":"a"' in nats.receive()[3]
    assert site.figures()["dropped"] == 3
    assert site.session("a").payloads(2) == [b"3", b"4"]
    site.session("a").leave()
    site.server.reload(site.config("jetstream { max_file_store: 100KB }", "session_expiry: 1s"))
    wait_for(lambda: site.figures()["sessions"] == 0, "the expiry of an earlier session")


def test_a_backlog_of_large_messages_makes_no_slow_consumer(start: Start) -> None:
    site = start("max_pending: 1MB")
    site.offline("a", "t")
    sender, payloads = site.device(), [bytes([number]) * 200_000 for number in range(40)]
    for payload in payloads:
        sender.publish("t", payload)
    device = site.session("a")
    assert device.unread() <= 2
    assert device.payloads(40) == payloads


@pytest.mark.parametrize(("clean", "router"), [(False, "auto"), (True, "auto"), (True, "python")])
def test_ack_wait_repeats_a_message_only_in_version_3(
    start: Start, clean: bool, router: str
) -> None:
    site = start(f"router: {router}", mqtt="ack_wait: 20ms")
    old, new = site.device("old", clean=clean), site.device("new", 5, clean=clean)
    assert old.subscribe("t") == new.subscribe("t")
    site.device().publish("t")
    message = old.receive(acknowledge=False)
    assert old.receive(acknowledge=False) == old.receive() == message._replace(dup=True)
    assert new.unread() == 1
    for _ in range(old.unread()):
        old.receive(acknowledge=False)
    site.device().publish("t", b"next")
    assert {old.receive(acknowledge=False).payload for _ in range(3)} == {b"next"}


@pytest.mark.parametrize("router", ["auto", "python"])
def test_ack_wait_repeats_pubrel_until_pubcomp(start: Start, router: str) -> None:
    site = start(f"router: {router}", mqtt="ack_wait: 20ms")
    for name in ("clean", "shared", "persistent", "resumed"):
        device = site.device(name, clean=name in ("clean", "shared"))
        device.subscribe("$share/g/" * (name == "shared") + name, options=2)
        site.device().publish(name, qos=2)
        packet_id = device.receive(acknowledge=False).packet_id
        device.answer(PUBREC, packet_id)
        first = device.expect(PUBREL)
        if name == "resumed":
            device = site.session(name)
        assert [device.expect(PUBREL) for _ in range(3)] == [first] * 3
        device.answer(PUBCOMP, packet_id)
        site.device().publish(name)
        device.send(0xC0)
        while device.read()[0] >> 4 != PINGRESP:
            pass
        # the repeats of the next message show that time passes
        assert PUBREL not in {device.read()[0] >> 4 for _ in range(4)}
        device.close()


def test_many_filters_and_many_sessions_get_one_copy_each(site: Site) -> None:
    device = site.session("wide", 5)
    assert set(device.subscribe(*(f"t/{number}" for number in range(10_000)), options=0x21)) == {1}
    assert device.subscribe("one/more") == [0x97]
    for number in range(300):
        site.offline(str(number), "t/#", "t/+")
    device.publish("t/9999")
    assert device.receive().topic == "t/9999"
    assert {each["queued"] for each in site.figures("sessions=1&offset=1")["session_list"]} == {1}


def test_the_members_of_a_shared_subscription_take_turns(site: Site) -> None:
    members = [site.device(), site.session("kept"), site.device(version=5)]
    for qos, member in enumerate(members):
        assert member.subscribe("$share/g/t", options=qos) == [qos]
    sender = site.device()
    for number in range(6):
        sender.publish("t", b"%d" % number, 2)
    assert [member.unread() for member in members] == [2, 2, 2]
    assert (members[0].payloads(2), members[2].payloads(2)) == ([b"0", b"3"], [b"2", b"5"])
    members[0].leave()
    members[1].close()
    assert [members[2].receive(acknowledge=False).payload for _ in range(2)] == [b"1", b"4"]
    members[2].leave()
    sender.publish("t", b"waits")
    site.crash()
    kept = site.session("kept")
    assert (kept.payloads(1), kept.unread()) == ([b"waits"], 0)
    site.device("kept")
    wait_for(lambda: _stored(site) == 0, "the removal of the group")


def test_deleted_streams_are_created_again(site: Site) -> None:
    kept, clean, nats = site.session("a", 5), site.device(), site.nats()
    for name in ("rmsgs", "state"):
        assert nats.request(f"$JS.API.STREAM.DELETE.$MQTT_{name}")["success"]
    assert kept.end() == 0x89
    assert not site.session("a").present
    assert clean.publish("t", retain=True) == 0
