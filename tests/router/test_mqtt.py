"""MQTT links of both routers, from exact bytes."""

from __future__ import annotations

import gc
import itertools
import sys
import weakref
from dataclasses import replace

import pytest
from twisted.internet.task import Clock
from zope.interface.verify import verifyObject

from pubsub.errors import MaximumPayloadViolation, SlowConsumer
from pubsub.interfaces import IRouterBackend, ResponsePermission, RouterSettings
from pubsub.router.mqtt_filters import MAX_DEEP_LEVELS, MAX_SHAPES
from pubsub.router.mqtt_interfaces import IMqttLink, ITickets
from pubsub.router.mqtt_keepers import KEPT_BYTES, RETAINED, SESSIONS
from pubsub.wire.mqtt.headers import parse_reply
from pubsub.wire.mqtt.reasons import NotCommitted
from pubsub.wire.mqtt.topics import parse_filter
from tests.router.devices import OPTIONS, PING, PONG, REFUSED, STORED, Fleet, ack, publish
from tests.support.needs.router import native_backend

QOS1, QOS2, RETAIN, DUP = 2, 4, 1, 8
PUBACK, PUBREC, PUBREL, PUBCOMP = 0x40, 0x50, 0x62, 0x70


@pytest.fixture
def fleet(backend: IRouterBackend) -> Fleet:
    return Fleet(backend)


def calls(fleet: Fleet, method: str) -> list[tuple[object, ...]]:
    return [call[2:] for call in fleet.calls() if call[1] == method]


def test_interfaces_are_provided(fleet: Fleet) -> None:
    # A declaration on the router would import MQTT into every server.
    assert verifyObject(ITickets, fleet.tickets)
    assert verifyObject(IMqttLink, fleet.device().mqtt)


@pytest.mark.parametrize("piece", [1, 3, 100])
def test_devices_and_nats_clients_reach_each_other(fleet: Fleet, piece: int) -> None:
    old, new = fleet.device(3), fleet.device(5)
    assert old.subscribe(b"a/+") == new.subscribe(b"a/#") == 0
    fleet.attach("n").feed(b"SUB a.b 1\r\nPUB a.c 1\r\nx\r\nPUB a 0\r\n\r\n")
    data = b"\x30\x07\0\3a/bhi" + PING
    for at in range(0, len(data), piece):
        old.link.feed(data[at : at + piece])
    assert fleet.output("n") == b"HMSG a.b 1 25 27\r\nNATS/1.0\r\nNmqtt-Pub:0\r\n\r\nhi\r\n"
    assert old.say() == b"\x30\x06\0\3a/cx\x30\x07\0\3a/bhi" + PONG
    assert new.say() == b"\x30\x07\0\3a/c\0x\x30\x04\0\1a\0\x30\x08\0\3a/b\0hi"


def test_the_handler_gets_all_packets_until_the_start(fleet: Fleet) -> None:
    assert fleet.device(0).say(b"\x10\1c" + PING) == b""
    assert calls(fleet, "packet_received") == [(0x10, b"c"), (0xC0, b"")]
    stranger = fleet.device(0)
    assert stranger.say(b"G") == b""
    assert stranger.link.closed


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\x30\x80\x80\x80\x80", 0x81),
        (b"\x30\xff\xff\xff\x7f", 0x95),
        (b"\x20\0", 0x82),
        (b"\x80\0", 0x81),
        (b"\xc0\1x", 0x81),
        (b"\x30\3\0\2a", 0x81),
        (publish(b"a", flags=6, v5=b""), 0x81),
        (publish(b"a", flags=DUP, v5=b""), 0x81),
        (publish(b"a", flags=QOS1, pid=0, v5=b""), 0x82),
        (publish(b"a", flags=QOS2, v5=b""), 0x9B),
        (publish(b"a", flags=RETAIN, v5=b""), 0x9A),
        (publish(b"", v5=b""), 0x82),
        (publish(b"a/+", v5=b""), 0x81),
        (publish(b"a\0", v5=b""), 0x81),
        (publish(b"\xed\xa0\x80", v5=b""), 0x81),
        (publish(b"\xc0\xaf", v5=b""), 0x81),
        (publish(b"/" * 2048, v5=b""), 0x90),
        (publish(b"a", v5=b"\x23\0\3"), 0x94),
        (publish(b"", v5=b"\x23\0\1"), 0x82),
        (publish(b"a", v5=b"\1\1\1\1"), 0x82),
        (publish(b"a", v5=b"\x0b\1"), 0x82),
        (publish(b"a", v5=b"\x08\0\1#"), 0x82),
        (publish(b"a", v5=b"\x26\0\0\0\0" * 1025), 0x97),
        (ack(PUBACK, 1, b"\x05"), 0x82),
    ],
    ids=lambda value: value[:12].hex() if isinstance(value, bytes) else hex(value),
)
def test_a_bad_packet_ends_the_connection(fleet: Fleet, data: bytes, reason: int) -> None:
    device = fleet.device(5, aliases_in=2, max_qos=1)
    device.subscribe(b"#")
    assert device.say(PING + data + PING) == PONG
    assert [fault.reason for fault in device.faults] == [reason]


def test_max_payload_counts_the_header(fleet: Fleet) -> None:
    device = fleet.device()
    device.subscribe(b"a")
    largest = publish(b"a", bytes(OPTIONS.max_payload - 25))
    assert device.say(largest[:70_000]) + device.say(largest[70_000:]) == largest
    assert device.say(publish(b"a", bytes(OPTIONS.max_payload - 24))) == b""
    assert isinstance(device.faults[0], MaximumPayloadViolation)


@pytest.mark.parametrize("flags", [QOS1, QOS2, RETAIN])
def test_no_copy_exceeds_max_payload(fleet: Fleet, flags: int) -> None:
    fleet.keep()
    for size in range(0, 300, 3):
        device = fleet.device(5, session=b"K" * 20)
        device.link.options = replace(OPTIONS, max_payload=300)
        properties = b"\x26\0\x0bNats-Msg-Id\0\x09=========" * (size % 2)
        device.say(publish(b"s/1", bytes(size), flags, v5=properties))
    assert 250 < max(len(headers + payload) for _, _, headers, payload in fleet.kept) <= 300


def test_only_mqtt_3_1_may_set_unused_flags(fleet: Fleet) -> None:
    fleet.device(0).say(b"\x14\x06\0\4MQTT")
    fleet.device(0).say(b"\x14\x08\0\6MQIsdp")
    assert calls(fleet, "packet_received") == [(0x14, b"\0\6MQIsdp")]
    assert [fleet.device(version).say(b"\xc2\0") for version in (3, 4)] == [PONG, b""]


def test_wildcards_skip_dollar_topics_and_subjects_without_a_topic(fleet: Fleet) -> None:
    device = fleet.device()
    for text in (b"#", b"+/a", b"$b/#"):
        device.subscribe(text)
    for subject in (b"$a.a", b"a.+", b"a/b", b"\xff", b"$b.a"):
        fleet.router.publish("$G", subject, b"", b"", b"x")
    assert device.say() == publish(b"$b/a")


def test_overlapping_filters_give_one_copy_with_all_options(fleet: Fleet) -> None:
    device, other = fleet.device(5), fleet.device()
    device.subscribe(b"a", 1 | 4, 7)
    device.subscribe(b"a/#", 0, 8)
    other.say(publish(b"a", flags=QOS2))
    assert device.say() == publish(b"a", flags=QOS1, v5=b"\x0b\7\x0b\x08")
    assert device.mqtt.granted(b"a") == (1, False, False, (7, 8))
    assert device.say(publish(b"a", v5=b"")) == publish(b"a", v5=b"\x0b\x08")
    assert device.mqtt.unsubscribe(parse_filter(b"a/#"))
    assert device.say(publish(b"a", v5=b"")) == b""


def test_members_of_a_shared_subscription_take_turns(fleet: Fleet) -> None:
    one, two, apart = fleet.device(), fleet.device(), fleet.device()
    for device, text in ((one, b"$share/g/a"), (two, b"$share/g/a"), (apart, b"$share/g/+")):
        device.subscribe(text)
    assert apart.say(publish(b"a") * 20) == publish(b"a") * 20
    shares = [one.say(), two.say()]
    assert all(shares)
    assert b"".join(shares) == publish(b"a") * 20


def test_permissions_and_limits_apply(fleet: Fleet) -> None:
    fleet.keep()
    device = fleet.device(5)
    device.link.options = replace(OPTIONS, max_subscriptions=2)
    device.link.set_permissions(*[lambda subject, *_: subject != b"no"] * 3)
    wanted = (b"no/#", b"$MQTT/msgs/#", b"#", b"a/#", b"a", b"a")
    assert [device.subscribe(text) for text in wanted] == [0x87, 0x87, 0, 0x97, 0, 0]
    for topic in (b"no", b"$MQTT/msgs/a"):
        assert device.say(publish(topic, flags=QOS1 | RETAIN, v5=b"")) == ack(PUBACK, 1, b"\x87")
    assert device.mqtt.send(b"no", b"", b"", 0) == -1
    assert fleet.kept == []


def test_the_shapes_of_filters_are_limited(fleet: Fleet) -> None:
    device = fleet.device()
    codes = [device.subscribe(b"a/" * n + b"a") for n in range(MAX_SHAPES + 1)]
    assert codes == [0] * MAX_SHAPES + [0x97]
    assert device.subscribe(b"b") == 0


def test_the_levels_of_deep_filters_are_limited(fleet: Fleet) -> None:
    device, most = fleet.device(), MAX_DEEP_LEVELS // 2000
    filters = [b"%d" % n + b"/" * 2015 for n in range(most + 1)]
    assert [*map(device.subscribe, filters)] == [0] * most + [0x97]
    assert device.subscribe(filters[0]) == device.subscribe(b"a/usual/+") == 0
    assert device.mqtt.unsubscribe(parse_filter(filters[0]))
    assert device.subscribe(filters[-1]) == 0


def test_topic_aliases_work_in_both_directions(fleet: Fleet) -> None:
    device = fleet.device(5, aliases_in=1, aliases_out=1)
    device.subscribe(b"#")
    data = publish(b"a", v5=b"\x23\0\1") + publish(b"b", v5=b"") + publish(b"", v5=b"\x23\0\1")
    assert device.say(data) == data


def test_requests_cross_in_both_directions(fleet: Fleet) -> None:
    device = fleet.device(5, inbox=b"_INBOX.d")
    device.subscribe(b"ask")
    device.link.set_permissions(b"svc".__eq__, None, None, ResponsePermission(1, 0))
    fleet.attach("n").feed(b"SUB svc 1\r\nSUB r.1 2\r\nPUB ask r.1 1\r\nx\r\n")
    assert device.say(publish(b"r/1", v5=b"") * 2) == publish(b"ask", v5=b"\x08\0\3r/1")
    assert fleet.output("n").count(b"HMSG r.1") == 1
    device.say(publish(b"svc", v5=b"\x08\0\3a b\x09\0\1\xff"))
    token = fleet.output("n").split()[3].removeprefix(b"_INBOX.d.")
    assert parse_reply(token) == (b"a b", b"\xff")


# --- the window -------------------------------------------------------------------------


def test_messages_wait_for_the_window_and_can_expire_there(fleet: Fleet) -> None:
    reader, writer = fleet.device(5, window=1), fleet.device(5)
    reader.subscribe(b"+", 2)
    writer.say(publish(b"a", flags=QOS2, v5=b""))
    for seconds in (5, 60):
        writer.say(publish(b"b", flags=QOS1, pid=2, v5=b"\2\0\0\0%c" % seconds))
    assert reader.say() == publish(b"a", flags=QOS2, v5=b"")
    fleet.now += 10
    reader.mqtt.wants_room = True
    assert reader.say(ack(PUBREC)) == ack(PUBREL)
    assert reader.say(ack(PUBCOMP)) == publish(b"b", flags=QOS1, pid=2, v5=b"\2\0\0\0%c" % 50)
    assert calls(fleet, "acknowledged") == []
    reader.say(ack(PUBACK, 2))
    assert (calls(fleet, "acknowledged"), reader.mqtt.room, reader.mqtt.held_bytes) == ([()], 1, 0)


def test_a_client_that_never_acknowledges_is_a_slow_consumer(backend: IRouterBackend) -> None:
    fleet = Fleet(backend, RouterSettings(max_pending=10_000))
    reader, writer = fleet.device(window=1), fleet.device()
    reader.subscribe(b"a", 1)
    assert writer.say(publish(b"a", flags=QOS1) * 100) == ack(PUBACK) * 100
    assert [type(fault) for fault in reader.faults] == [SlowConsumer]
    assert calls(fleet, "stall")


def test_packet_ids_wrap_around_those_in_use(fleet: Fleet) -> None:
    device = fleet.device()
    assert [device.mqtt.reserve() for _ in range(65535)] == list(range(1, 65536))
    with pytest.raises(ValueError, match="in use"):
        device.mqtt.reserve()
    assert device.mqtt.send(b"+", b"", b"", QOS1, (), 1, 7) == -1
    assert device.mqtt.reserve() == 7


def test_a_store_commits_pubrec_before_pubrel(fleet: Fleet) -> None:
    device = fleet.device()
    assert device.mqtt.send(b"a", b"", b"x", QOS2 | DUP, (), 77, 9) == 9
    assert device.say(ack(PUBREC, 9) * 2) == publish(b"a", flags=QOS2 | DUP, pid=9)
    device.mqtt.release(9, 77)
    assert device.say(ack(PUBCOMP, 9) + b"\xe0\0") == ack(PUBREL, 9)
    assert [call[2:] for call in fleet.calls()] == [(5, 9, 77), (7, 9, 77), (0xE0, b"")]


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize(
    ("flags", "packets", "releases"),
    [
        (QOS1, [PUBREC, PUBCOMP], 1),
        (QOS1, [PUBREC, PUBACK, PUBREC, PUBCOMP], 2),
        (QOS1, [PUBCOMP, PUBACK], 0),
        (QOS2, [PUBACK, PUBCOMP, PUBREC], 0),
    ],
)
def test_an_acknowledgement_of_another_qos_ends_neither_the_connection_nor_the_delivery(
    fleet: Fleet, version: int, flags: int, packets: list[int], releases: int
) -> None:
    device = fleet.device(version)
    device.mqtt.send(b"a", b"", b"x", flags, (), 77, 9)
    device.say()
    assert device.say(b"".join(ack(each, 9) for each in packets[:-1])) == ack(PUBREL, 9) * releases
    assert fleet.calls() == []
    assert device.say(ack(packets[-1], 9) + PING) == PONG
    assert calls(fleet, "acknowledged") == [(packets[-1] >> 4, 9, 77)]


def test_a_packet_above_the_clients_maximum_is_left_out(fleet: Fleet) -> None:
    device = fleet.device(5, max_packet_out=7)
    device.subscribe(b"a")
    assert device.say(publish(b"a", b"xy", v5=b"") + publish(b"a", v5=b"")) == b"\x30\5\0\1a\0x"
    assert device.say(publish(b"a", b"xy", QOS1, v5=b"")) == ack(PUBACK)
    assert [(each.closes, "Maximum Packet Size" in str(each)) for each in device.faults] == [
        (False, True)
    ]


def test_a_stored_subscription_gets_only_what_the_store_does_not_have(fleet: Fleet) -> None:
    device = fleet.device()
    device.subscribe(b"a", 1, 0, True)
    assert device.say(publish(b"a", flags=QOS1) + publish(b"a")) == ack(PUBACK) + publish(b"a")
    fleet.attach("n").publish(b"a", b"", b"NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n", b"x")
    assert device.say() == publish(b"a")


# --- tickets ----------------------------------------------------------------------------


@pytest.mark.parametrize("order", list(itertools.permutations(range(3))))
def test_puback_waits_for_each_keeper_and_leaves_in_order(
    fleet: Fleet, order: tuple[int, ...]
) -> None:
    fleet.keep()
    device = fleet.device()
    assert (
        device.say(publish(b"s/1", flags=QOS1 | RETAIN) + publish(b"b", flags=QOS1, pid=2)) == b""
    )
    assert [each[0] for each in fleet.kept[:3]] == [b"s.1", b"$MQTT.rmsgs.s.1", b"$MQTT.msgs.s.1"]
    assert fleet.kept[1][2].endswith(b"Nmqtt-RTopic:s/1\r\nNmqtt-RFlags:3\r\n\r\n")
    for place in (3, *order):
        fleet.answer(place, b"the answer of a service")
        assert device.say() == b""
        fleet.answer(place)
        fleet.answer(place)
    assert device.say() == ack(PUBACK, 1) + ack(PUBACK, 2)


def test_a_stream_of_another_domain_does_not_answer_for_the_own_one(fleet: Fleet) -> None:
    fleet.keep()
    fleet.tickets.domain, fleet.tickets.sessions = b"edge", b""
    device = fleet.device(5)
    device.say(publish(b"s/a", flags=QOS1, v5=b""))
    fleet.answer(0, b'{"stream":"S","domain":"hub","seq":1}')
    assert device.say() == b""
    fleet.answer(0, b'{"stream":"S","domain":"edge","seq":1}')
    assert device.say() == ack(PUBACK, 1)


def test_only_the_own_domain_answers_for_sessions(fleet: Fleet) -> None:
    fleet.keep()
    fleet.tickets.domain = b"edge"
    device = fleet.device(5)
    device.say(publish(b"a", flags=QOS1, v5=b""))
    fleet.answer(0)
    fleet.answer(0, b'{"stream":"S","domain":"hub","seq":1}')
    assert device.say() == b""
    fleet.answer(0, b'{"stream":"S","domain":"edge","seq":0}')
    assert device.say() == ack(PUBACK, 1, b"\x10")


@pytest.mark.parametrize("cause", ["error", "silence", "absence"])
def test_a_failed_commit_is_never_acknowledged(fleet: Fleet, cause: str) -> None:
    fleet.keep()
    if cause == "absence":
        fleet.peers["keeper"].link.close()
    old, new = fleet.device(), fleet.device(5)
    old.link.feed(publish(b"a", flags=QOS1))
    new.link.feed(publish(b"a", flags=QOS1, v5=b""))
    if cause == "error":
        fleet.answer(0, REFUSED)
        fleet.answer(1, REFUSED)
    elif cause == "silence":
        fleet.tickets.expire()
        assert not old.link.closed
        fleet.tickets.expire()
    assert (old.say(), old.link.closed) == (b"", True)
    assert new.say(PING) == ack(PUBACK, 1, b"\x80") + PONG
    assert isinstance(new.faults[0], NotCommitted)


def test_copies_wait_for_a_keeper_and_keep_their_order(fleet: Fleet) -> None:
    fleet.keep()
    fleet.peers["keeper"].link.close()
    fleet.tickets.is_patient = True
    device = fleet.device()
    device.say(publish(b"a", flags=RETAIN) + publish(b"b", flags=QOS2 | RETAIN))
    assert (fleet.tickets.resume(RETAINED), fleet.tickets.is_suspended(RETAINED)) == (False, True)
    fleet.keep()
    device.say(publish(b"c", flags=QOS1, pid=2))
    assert not any(map(fleet.tickets.resume, (RETAINED, SESSIONS)))
    assert [each[0][6:] for each in fleet.kept] == [b"rmsgs.a", b"rmsgs.b", b"msgs.b", b"msgs.c"]
    for place in range(4):
        fleet.answer(place)
    assert device.say() == ack(PUBREC, 1) + ack(PUBACK, 2)


@pytest.mark.parametrize(
    ("flags", "session", "is_overtaken", "reason"),
    [
        (QOS1, b"", False, b""),
        (QOS2, b"K", False, b""),
        (QOS2, b"", False, b"\x80"),
        (QOS1, b"", True, b"\x80"),
    ],
)
def test_the_next_leader_gets_a_copy_again_unless_that_does_harm(
    fleet: Fleet, flags: int, session: bytes, is_overtaken: bool, reason: bytes
) -> None:
    fleet.keep()
    fleet.tickets.is_patient = True
    device = fleet.device(5, session=session)
    device.say(publish(b"a", flags=flags, v5=b"") + publish(b"b", flags=QOS1, pid=2, v5=b""))
    fleet.answer(1, STORED if is_overtaken else b'{"stream":"S","seq":0}')
    fleet.tickets.rewind(SESSIONS)
    fleet.tickets.resume(SESSIONS)
    assert fleet.kept[2:] == ([] if reason else fleet.kept[:1])
    fleet.answer(0)
    assert device.say().startswith(ack(PUBACK if flags == QOS1 else PUBREC, 1, reason))


def test_waiting_copies_are_bounded_in_bytes_and_time(fleet: Fleet) -> None:
    fleet.keep()
    fleet.tickets.is_patient = True
    device, count = fleet.device(5), KEPT_BYTES // 90_000 + 2
    for _ in range(2):
        fleet.tickets.suspend(RETAINED)
        for _ in range(count):
            device.say(publish(b"a", b"x" * 90_000, RETAIN, v5=b""))
        while fleet.tickets.resume(RETAINED):
            pass
        assert count - 20 < len(fleet.kept) < count
        fleet.kept.clear()
        while fleet.tickets.expire() or fleet.tickets.expire():
            pass
    assert [type(each) for each in device.faults] == [NotCommitted] * 2 * count


def test_a_full_ring_pauses_the_input(fleet: Fleet) -> None:
    fleet.keep()
    device = fleet.device(receive_maximum=2)
    device.say(b"".join(publish(b"a", flags=QOS1, pid=n) for n in range(1, 10)))
    assert len(fleet.kept) == 3
    for place in range(9):
        fleet.answer(place)
    assert device.say() == b"".join(ack(PUBACK, n) for n in range(1, 10))


def test_qos_2_is_published_once_until_its_release(fleet: Fleet) -> None:
    device, reader = fleet.device(), fleet.device()
    reader.subscribe(b"a")
    message = publish(b"a", flags=QOS2)
    answers = device.say(message * 2 + ack(PUBREL) + message)
    assert answers == ack(PUBREC) * 2 + ack(PUBCOMP) + ack(PUBREC)
    assert reader.say() == publish(b"a") * 2


def _refusal(code: int, number: int, text: bytes) -> bytes:
    return b'{"error":{"code":%d,"err_code":%d,"description":"%b"},"seq":0}' % (code, number, text)


@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize(
    ("keeper", "refusal", "is_final"),
    [
        (0, _refusal(400, 10054, b"message size exceeds maximum allowed"), True),
        (1, _refusal(400, 10054, b"message size exceeds maximum allowed"), True),
        (0, _refusal(400, 10003, b"no valid order"), True),
        (2, _refusal(503, 10077, b"subject too long"), True),
        (0, _refusal(400, 10003, b"hook schema failed"), False),
        (0, _refusal(400, 10002, b"resource limits exceeded for account"), False),
        (0, _refusal(503, 10077, b"maximum messages exceeded"), False),
        (2, _refusal(400, 10071, b"wrong last sequence: 1"), False),
    ],
)
def test_mqtt_3_gets_an_acknowledgement_only_for_a_final_refusal(
    fleet: Fleet, qos: int, keeper: int, refusal: bytes, is_final: bool
) -> None:
    fleet.keep()
    device = fleet.device(session=b"name")
    device.say(publish(b"s/a", flags=qos << 1 | 1))
    for place, _ in enumerate(fleet.kept):
        fleet.answer(place, *[refusal] * (place == keeper))
    assert fleet.output(device.name) == ack(0x30 + 16 * qos) * is_final


def test_a_session_holds_a_packet_id_only_after_the_stream_has_the_message(fleet: Fleet) -> None:
    fleet.keep()
    device = fleet.device(session=b"K")
    device.mqtt.restore([4], 10)
    data = b"".join(publish(b"s/1", flags=QOS2, pid=n) for n in (4, 5)) + PING
    assert device.say(data) == ack(PUBREC, 4)
    [(_, _, headers, _)] = fleet.kept
    assert b"Nats-Msg-Id: $MQTT.K.5.2000\r\n" in headers
    fleet.answer(0)
    assert device.say() == PONG
    assert fleet.kept[1][2] == b"NATS/1.0\r\nNmqtt-Pub:2\r\nNmqtt-Session:K 5 11\r\n\r\n"
    fleet.answer(1)
    assert device.say(ack(PUBREL, 5)) == ack(PUBREC, 5)
    assert calls(fleet, "released") == [(5,)]
    device.mqtt.complete(5)
    assert device.say() == ack(PUBCOMP, 5)


@pytest.mark.parametrize("cut", [0, 1, 2, 5, 9])
def test_a_message_for_a_stream_waits_for_its_reservation(fleet: Fleet, cut: int) -> None:
    """That covers the new packet ids behind it. Without a number, the running one is used."""
    fleet.keep()
    device, asked = fleet.device(session=b"K"), []
    device.reserve = lambda ids: (asked.append(ids), device.link.pause_input())
    device.mqtt.restore([4], 10)
    data = b"".join(publish(b"s/1", flags=QOS2, pid=n) for n in (5, 4, 6, 5))
    data += publish(b"a", flags=QOS1, pid=7) + publish(b"s/1", flags=QOS2, pid=8)[:-1]
    assert device.say(data[:cut]) + device.say(data[cut:]) == b""
    assert (asked, fleet.kept, device.link.counters().in_msgs) == ([[5, 6]], [], 0)
    device.mqtt.reservations[5] = 77
    device.link.resume_input()
    fleet.answer(0)
    ids = [headers.split()[-1] for subject, _, headers, _ in fleet.kept if subject == b"s.1"]
    assert (ids, asked) == ([b"$MQTT.K.5.77", b"$MQTT.K.6.12"], [[5, 6]])


def test_a_refusal_waits_until_its_packet_id_is_released(fleet: Fleet) -> None:
    fleet.keep()
    device = fleet.device(5, session=b"K")
    device.say(publish(b"s/1", flags=QOS2, pid=5, v5=b""))
    fleet.answer(0, b'{"error":{"code":400},"stream":"S","seq":0}')
    assert (device.say(), calls(fleet, "released")) == (b"", [(5,)])
    device.mqtt.complete(5)
    assert device.say() == ack(PUBREC, 5, b"\x80")


@pytest.mark.parametrize(("version", "reason"), [(4, b""), (5, b"\x92")])
def test_pubcomp_reports_an_unknown_packet_id(fleet: Fleet, version: int, reason: bytes) -> None:
    assert fleet.device(version, session=b"K").say(ack(PUBREL, 6)) == ack(PUBCOMP, 6, reason)


def test_a_repeated_pubrel_succeeds_in_a_resumed_session_until_a_refusal(fleet: Fleet) -> None:
    device = fleet.device(5, session=b"K")
    device.mqtt.restore([], 1)
    assert device.say(ack(PUBREL, 6)) == ack(PUBCOMP, 6)
    device.say(publish(b"$MQTT/a", flags=QOS2, pid=7, v5=b""))
    device.mqtt.complete(7)
    # Paho releases a refused message, and would report success.
    assert device.say(ack(PUBREL, 7)) == ack(PUBREC, 7, b"\x87") + ack(PUBCOMP, 7, b"\x92")


OVER_QUOTA = _refusal(503, 10077, b"maximum messages per prefix exceeded: 's.1' has reached ...")


@pytest.mark.parametrize("session", [b"", b"K"])
@pytest.mark.parametrize("qos", [1, 2])
def test_a_message_over_its_quota_gets_that_code(fleet: Fleet, qos: int, session: bytes) -> None:
    fleet.keep()
    device = fleet.device(5, session=session)
    device.say(publish(b"s/1", flags=qos << 1, v5=b""))
    fleet.answer(0, OVER_QUOTA)
    if qos == 2 and session:
        device.mqtt.complete(1)
    assert device.say(PING) == ack(0x30 + 16 * qos, 1, b"\x97") + PONG


def test_a_repeated_pubrel_never_releases_the_next_message(fleet: Fleet) -> None:
    fleet.keep()
    device = fleet.device(session=b"K")
    device.mqtt.restore([5], 1)
    device.say(ack(PUBREL, 5) + publish(b"a", flags=QOS1) + ack(PUBREL, 5))
    device.mqtt.complete(5)
    assert device.say(ack(PUBREL, 5) + publish(b"a", flags=QOS2, pid=5)) == ack(PUBCOMP, 5)
    fleet.answer(0)
    fleet.answer(1)
    assert device.say() == ack(PUBACK) + ack(PUBCOMP, 5) + ack(PUBREC, 5)
    assert calls(fleet, "released") == [(5,)]


# --- time and memory --------------------------------------------------------------------


@pytest.mark.skipif(
    sys.implementation.name != "cpython", reason="needs reference counts: use CPython"
)
def test_a_closed_client_is_freed_without_the_collector(fleet: Fleet) -> None:
    gc.disable()
    try:
        device = fleet.device(window=1)
        device.subscribe(b"a/#", 1)
        device.say(publish(b"a", flags=QOS1) * 3 + b"\x30\x10")
        device.link.close()
        freed = weakref.ref(fleet.peers.pop(device.name))
        del device.link, device.mqtt, device
        assert freed() is None
    finally:
        gc.enable()


def test_a_long_input_takes_several_turns(fleet: Fleet) -> None:
    device, clock = fleet.device(), Clock()
    device.subscribe(b"a")
    fleet.router.share_turns(clock, 0.0, 1)
    device.link.feed(publish(b"a") * 10)
    assert device.link.counters().in_msgs == 1
    clock.advance(0)
    assert device.say() == publish(b"a") * 10


def test_the_compiled_router_calls_no_python_for_a_message() -> None:
    fleet = Fleet(native_backend())
    fleet.router.monotonic = float
    device = fleet.device(5, inbox=b"i")
    device.subscribe(b"a/+", 2, 1)
    device.subscribe(b"#", 1)
    properties = b"\x26\0\1k\0\1v\x08\0\1r\x09\0\1c"
    data = PING
    for n in range(1, 50):
        data += publish(b"a/%d" % n, flags=QOS2, pid=n, v5=properties)
        data += ack(PUBREL, n) + ack(PUBREC, n) + ack(PUBCOMP, n)
    called = []
    sys.setprofile(lambda frame, event, _: event == "call" and called.append(frame.f_code.co_name))
    try:
        device.link.feed(data)
    finally:
        sys.setprofile(None)
    assert (called, device.link.counters().out_msgs) == ([], 49)
