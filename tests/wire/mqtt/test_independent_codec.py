"""The library ``mqtt5`` writes what our codec and routers read, and reads what they write."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pubsub.router.python.backend import PythonBackend
from pubsub.steps import complete
from pubsub.wire.headers import parse_headers
from pubsub.wire.mqtt import packets
from pubsub.wire.mqtt.properties import Property
from pubsub.wire.mqtt.reasons import Reason
from tests.router.devices import Fleet
from tests.support.needs.router import native_backend

mqtt5 = pytest.importorskip("mqtt5", reason="pip install -e '.[test]'")

LETTERS = "ab/. *>:=%é😀"
TOPICS = st.text(LETTERS, min_size=1)
TEXTS = st.text(LETTERS + "+#") | st.sampled_from(["Nats-Rollup", "Nats-Msg-Id", "Nmqtt-Session"])
MESSAGES = st.fixed_dictionaries(
    {"topic": TOPICS, "payload": st.binary()},
    optional={
        "message_expiry_interval": st.integers(0, 2**32 - 1),
        "content_type": TEXTS,
        "response_topic": TOPICS,
        "correlation_data": st.binary(),
        "user_properties": st.lists(st.tuples(TEXTS, TEXTS)),
    },
)


def body_of(packet: Any) -> bytes:
    data = packet.write()
    return data[slice(*packets.parse_length(data[:5], len(data)))]


def read(data: bytes) -> Any:
    packet, size = mqtt5.read(memoryview(bytearray(data)))
    assert size == len(data)
    return packet


@settings(deadline=None, derandomize=True)
@given(fields=MESSAGES)
def check_message(backend: Any, fields: Any) -> None:
    fleet = Fleet(backend)
    fleet.keep()
    device = fleet.device(5)
    device.subscribe(b"#", 1 | packets.RETAIN_AS_PUBLISHED)
    sent = mqtt5.PublishPacket(**fields, qos=mqtt5.QoS.AT_LEAST_ONCE, packet_id=1, retain=True)
    assert read(device.say(sent.write())) == sent
    subject, _, headers, payload = fleet.kept[0]
    names = dict(parse_headers(headers).fields)
    assert not [name for name in names if name.startswith((b"Nats-", b"Nmqtt-Session"))]
    device.mqtt.send(subject.removeprefix(b"$MQTT.rmsgs."), headers, payload, 3, (), 1, 1)
    assert read(device.say()) == sent


@pytest.mark.parametrize("backend", [PythonBackend, native_backend])
def test_messages_arrive_unchanged_and_forge_no_header(backend: Any) -> None:
    check_message(backend())


def test_packets_of_clients_are_understood() -> None:
    will = mqtt5.Will("t", payload=b"w", qos=mqtt5.QoS.EXACTLY_ONCE, will_delay_interval=3)
    connect = mqtt5.ConnectPacket("é", password=b"p", will=will, receive_max=7, max_packet_size=99)
    assert packets.parse_connect(body_of(connect)) == packets.Connect(
        5, "é".encode(), False, 0, None, b"p",
        (b"t", b"w", 2, False, {Property.WILL_DELAY_INTERVAL: 3}),
        {Property.RECEIVE_MAXIMUM: 7, Property.MAXIMUM_PACKET_SIZE: 99},
    )  # fmt: skip
    wanted = mqtt5.TopicFilter("a/#", no_local=True, retain_as_published=False)
    subscribe = body_of(mqtt5.SubscribePacket(9, [wanted], subscription_id=300))
    assert complete(packets.parse_subscribe(subscribe, 5)) == (
        9,
        [(b"a/#", 2 | packets.NO_LOCAL)],
        300,
    )
    assert complete(packets.parse_unsubscribe(body_of(mqtt5.UnsubscribePacket(9, ["a"])), 5)) == (
        9,
        [b"a"],
    )
    disconnect = body_of(mqtt5.DisconnectPacket(session_expiry_interval=5))
    assert packets.parse_disconnect(disconnect, 5) == (0, {Property.SESSION_EXPIRY_INTERVAL: 5})
    auth = body_of(mqtt5.AuthPacket(authentication_method="m"))
    assert packets.parse_auth(auth) == (0, {Property.AUTHENTICATION_METHOD: b"m"})


def test_packets_of_the_server_are_understood() -> None:
    properties = {Property.ASSIGNED_CLIENT_IDENTIFIER: b"i", Property.SERVER_KEEP_ALIVE: 9}
    assert read(packets.connack(5, 0, True, properties)) == mqtt5.ConnAckPacket(
        session_present=True, assigned_client_id="i", server_keep_alive=9
    )
    codes = read(packets.suback(5, 1, [Reason.NOT_AUTHORIZED])).reason_codes
    assert codes == [mqtt5.SubAckReasonCode.NOT_AUTHORIZED]
    codes = read(packets.unsuback(5, 1, [Reason.NO_SUBSCRIPTION_EXISTED])).reason_codes
    assert codes == [mqtt5.UnsubAckReasonCode.NO_SUBSCRIPTION_EXISTED]
    code = read(packets.disconnect(Reason.SESSION_TAKEN_OVER)).reason_code
    assert code == mqtt5.DisconnectReasonCode.SESSION_TAKEN_OVER
    auth = packets.auth(Reason.CONTINUE_AUTHENTICATION, {Property.AUTHENTICATION_METHOD: b"m"})
    assert read(auth).authentication_method == "m"
